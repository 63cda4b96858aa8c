//! `ichor init`: creates a cluster that runs Ichor and manages itself.
//!
//! This module parses the flags, asks for fingerprints and disks, and prints the progress. The work
//! is done in `actions::cluster::init`.

use super::answers::Answers;
use super::cluster::SettingsArgs;
use super::machine::{Dialogue, fingerprint};
use super::outcome::Outcome;
use super::screen::{Label, Line, Screen};
use crate::actions::cluster::init::{
    Candidate, Event, Init, InitError, MachineRequest, NAMESPACE, Request,
};
use crate::actions::config::parse_patches;
use crate::actions::machine::approval::hardware_rows;
use crate::actions::text::rows::row;
use crate::runtime::{clock, duration, file, names};
use anyhow::{Context as _, bail, ensure};
use ichor_crds::{AccessMode, MachineRole, NodeAddress, TalosCluster, TalosConfigPatch};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

/// The description of the command in its help text.
pub const LONG_ABOUT: &str = "\
Create a cluster that runs Ichor and manages itself, from machines in maintenance mode.

You need no Kubernetes cluster. Before you start, open the console of each machine.

Steps:
  1. For each machine, type at least the first 16 characters of the fingerprint from its console, and the
     serial number of the disk to install Talos on. Everything on this disk will be lost.
  2. The command saves the cluster's keys in the state folder, and adds a context to your talosconfig and to
     your kubeconfig.
  3. It configures the control planes one at a time, bootstraps etcd once, and configures the workers.
  4. It installs Ichor in the namespace ichor-system, and lets it adopt the cluster.

Nothing is changed before step 2. If the command stops, run it again with the same flags, and it continues.";

/// The container image of this release of Ichor. `None` in a build that is not a release.
const RELEASE_IMAGE: Option<&str> = option_env!("ICHOR_RELEASE_IMAGE");

/// The port of the API server on a control plane.
const KUBERNETES_API_PORT: u16 = 6443;

/// The argument of a flag of the form `ADDRESS=VALUE`, which sets a value for one machine.
pub type MachineValue = (NodeAddress, String);

/// Arguments of `ichor init`.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  # One machine, with the image from your own registry
  ichor init lab --control-planes 10.5.0.11 --image registry.internal/ichor:v0.13.0

  # Three control planes behind a load balancer
  ichor init prod --control-planes 10.5.0.2,10.5.0.3,10.5.0.4 --endpoint https://10.5.0.9:6443

Exit codes: 0 the cluster manages itself, 1 refused or failed, 2 wrong usage, 3 you have to act, 4 --timeout passed.")]
pub struct InitArgs {
    /// Name of the cluster.
    #[arg(value_name = "NAME", value_parser = names::object)]
    name: String,
    /// Addresses of the control planes. One is enough.
    #[arg(
        long,
        value_name = "ADDRESS,...",
        value_delimiter = ',',
        required = true
    )]
    control_planes: Vec<NodeAddress>,
    /// Addresses of the workers.
    #[arg(long, value_name = "ADDRESS,...", value_delimiter = ',')]
    workers: Vec<NodeAddress>,
    /// Container image of Ichor, which the machines must be able to pull. In a released binary, the default is the image of that release.
    #[arg(long, value_name = "IMAGE", value_parser = parse_image, default_value = RELEASE_IMAGE, required = RELEASE_IMAGE.is_none())]
    image: String,
    /// URL of the cluster's Kubernetes API: a load balancer, or a virtual IP address from a patch. Required with several control planes
    /// [default: port 6443 of the control plane].
    #[arg(long, value_name = "URL")]
    endpoint: Option<String>,
    /// Host name of a machine [default: chosen by Talos].
    #[arg(long, value_name = "ADDRESS=NAME", value_parser = parse_machine_value)]
    hostname: Vec<MachineValue>,
    /// Disk to install Talos on, by its serial number, WWID or path. Required for a machine that has several.
    #[arg(long, value_name = "ADDRESS=DISK", value_parser = parse_machine_value)]
    disk: Vec<MachineValue>,
    /// The whole fingerprint from the console of a machine, for scripts.
    #[arg(long, value_name = "ADDRESS=FINGERPRINT", value_parser = parse_machine_fingerprint)]
    fingerprint: Vec<MachineValue>,
    /// File with a Talos patch for all machines, or with TalosConfigPatches.
    #[arg(long, value_name = "FILE", value_parser = super::config::patch_file())]
    patch: Vec<PathBuf>,
    #[command(flatten)]
    settings: SettingsArgs,
    /// Folder in which the command saves the cluster's keys and its own progress [default: ichor-NAME].
    #[arg(long, value_name = "FOLDER")]
    state_dir: Option<PathBuf>,
    /// Kubeconfig to which the new context is added [default: the one that kubectl uses].
    #[arg(long, value_name = "FILE")]
    kubeconfig: Option<PathBuf>,
    /// Talosconfig to which the new context is added [default: the one that talosctl uses].
    #[arg(long, value_name = "FILE")]
    talosconfig: Option<PathBuf>,
    /// Send a configuration or an etcd bootstrap again, if an earlier run tried to send it and the machines show that it had no effect.
    #[arg(long)]
    retry: bool,
    /// Time limit for each step.
    #[arg(long, value_name = "DURATION", default_value = "20m", value_parser = duration::parse)]
    timeout: Duration,
    /// Allow loopback and link-local addresses of machines.
    #[arg(long)]
    allow_local_addresses: bool,
}

/// Parses `ADDRESS=VALUE`.
pub fn parse_machine_value(text: &str) -> Result<MachineValue, String> {
    let (address, value) = text
        .split_once('=')
        .filter(|(_, value)| !value.is_empty())
        .ok_or("must be the address of a machine, \"=\" and the value")?;
    let address = address
        .parse::<NodeAddress>()
        .map_err(|error| error.to_string())?;
    Ok((address, value.to_owned()))
}

/// Parses `ADDRESS=FINGERPRINT`.
pub fn parse_machine_fingerprint(text: &str) -> Result<MachineValue, String> {
    let (address, value) = parse_machine_value(text)?;
    Ok((address, fingerprint(&value)?))
}

fn parse_image(text: &str) -> Result<String, String> {
    if text.is_empty() || text.contains("://") || text.contains(char::is_whitespace) {
        return Err("must be an image such as registry.internal/ichor:v0.13.0".to_owned());
    }
    Ok(text.to_owned())
}

/// Runs the command.
pub async fn init(args: &InitArgs) -> anyhow::Result<Outcome> {
    let request = args.request()?;
    let mut dialogue = Dialogue {
        screen: Screen::on_stdout(),
        answers: Answers::new(),
    };
    let mut summary = vec![
        row("cluster", args.name.clone()),
        row("endpoint", request.cluster.spec.endpoint.clone()),
        row(
            "kubernetes",
            request.cluster.spec.kubernetes_version.clone(),
        ),
    ];
    dialogue.screen.show_spinner("reading the machines");
    let planned = async {
        let mut init = Init::open(request)?;
        Box::pin(init.plan())
            .await
            .map(|candidates| (init, candidates))
    }
    .await;
    dialogue.screen.clear_spinner();
    let (mut init, candidates) = planned?;
    if init.is_finished() {
        let text = "an earlier run has completed this cluster; nothing was changed";
        dialogue.screen.print(&[Line::step(Label::Done, text)])?;
        return Ok(Outcome::Done);
    }
    summary.insert(2, row("talos", init.talos_version().to_owned()));
    dialogue.show(&summary)?;
    for candidate in &candidates {
        if let Some(outcome) =
            confirm_machine(&args.fingerprint, &args.disk, candidate, &mut dialogue).await?
        {
            return Ok(outcome);
        }
    }
    let screen = &mut dialogue.screen;
    screen.print(&[Line::Plain(String::new())])?;
    let ended = Box::pin(init.run(&mut progress_printer(screen))).await;
    let (label, text, outcome) = match ended {
        Ok(kubectl) => {
            let text = format!("cluster {} runs Ichor and manages itself", args.name);
            let use_context = format!("kubectl config use-context {}\n  ", kubectl.context);
            let next = format!(
                "\nThe cluster's keys are in {}. Back the file up, and then delete its folder.\nTo see the cluster:\n  {}ichor cluster show {}",
                init.bundle().display(),
                if kubectl.is_current { "" } else { &use_context },
                args.name
            );
            screen.print(&[Line::step(Label::Done, text), Line::Plain(next)])?;
            return Ok(Outcome::Done);
        }
        Err(InitError::NeedsUser(text)) => (Label::Waiting, text, Outcome::Waiting),
        Err(InitError::TimedOut(text)) => {
            let text = format!("--timeout has passed: {text}. To continue, run the command again");
            (Label::Wait, text, Outcome::Continues)
        }
        Err(InitError::Failed(error)) => return Err(error),
    };
    screen.print_last(&[Line::step(label, text)]);
    Ok(outcome)
}

/// Returns a callback that prints each progress event with the time since the start. It is for
/// commands that do their work on this computer, and so have no operation to follow.
pub fn progress_printer(screen: &mut Screen) -> impl FnMut(Event) {
    let started_at = clock::monotonic();
    move |event| {
        let (label, text) = match event {
            Event::Done(text) => (Label::Done, text),
            Event::Waiting(text) => (Label::Wait, text),
        };
        // Ignore write errors, so that a closed output does not interrupt the work.
        screen
            .print(&[Line::Step(
                label,
                text,
                Some(clock::monotonic() - started_at),
            )])
            .ok();
    }
}

/// Shows a new machine, and asks for its fingerprint and its disk, as `ichor machine approve` does
/// [compare-at-the-console]. Returns `None` if the user has confirmed the machine, and otherwise
/// the outcome with which the command ends.
pub async fn confirm_machine(
    fingerprints: &[MachineValue],
    disks: &[MachineValue],
    candidate: &Candidate,
    dialogue: &mut Dialogue,
) -> anyhow::Result<Option<Outcome>> {
    let approval = &candidate.approval;
    let installation = &candidate.installation;
    dialogue.screen.print(&[Line::Plain(String::new())])?;
    let hardware = hardware_rows(&candidate.machine);
    dialogue.show(
        &[
            hardware,
            approval.rows_with(&candidate.machine, installation),
        ]
        .concat(),
    )?;
    let given_fingerprint = value_for(fingerprints, candidate.address);
    let given_disk = value_for(disks, candidate.address).map(String::as_str);
    let description = installation.describe(&approval.disk);
    dialogue
        .confirm(given_fingerprint, given_disk, approval, &description)
        .await
}

/// Returns the first value that is assigned to the machine at `address`.
fn value_for(values: &[MachineValue], address: NodeAddress) -> Option<&String> {
    values
        .iter()
        .find(|(machine, _)| *machine == address)
        .map(|(_, value)| value)
}

impl InitArgs {
    fn request(&self) -> anyhow::Result<Request> {
        self.settings.check()?;
        let endpoint = match (&self.endpoint, self.control_planes.as_slice()) {
            (Some(endpoint), _) => endpoint.clone(),
            (None, [only]) => format!(
                "https://{}",
                SocketAddr::new(only.ip(), KUBERNETES_API_PORT)
            ),
            (None, _) => bail!(
                "several control planes require --endpoint: a load balancer, or a virtual IP address (see docs/guides/init.md)"
            ),
        };
        let mut spec = self
            .settings
            .spec(endpoint, format!("{}-bundle", self.name));
        spec.kubernetes_access = AccessMode::OwnCluster;
        let mut cluster = TalosCluster::new(&self.name, spec);
        cluster.metadata.namespace = Some(NAMESPACE.to_owned());
        let folder = self.state_dir.clone();
        Ok(Request {
            cluster,
            has_talos_version: self.settings.has_talos_version(),
            with_pqc: self.settings.with_pqc,
            machines: self.machine_requests()?,
            patches: self.read_patches()?,
            image: self.image.clone(),
            folder: folder.unwrap_or_else(|| format!("ichor-{}", self.name).into()),
            kubeconfig: self.kubeconfig.clone(),
            talosconfig: self.talosconfig.clone(),
            retry: self.retry,
            timeout: self.timeout,
            allow_local_addresses: self.allow_local_addresses,
        })
    }

    /// Fails if an `ADDRESS=VALUE` flag names an unknown machine, or gives a machine two values.
    fn check_machine_values(&self) -> anyhow::Result<()> {
        for (flag, values) in [
            ("--hostname", &self.hostname),
            ("--disk", &self.disk),
            ("--fingerprint", &self.fingerprint),
        ] {
            for (address, given) in values {
                ensure!(
                    self.control_planes.contains(address) || self.workers.contains(address),
                    "{flag} names {address}, which is neither in --control-planes nor in --workers"
                );
                let equals_first = value_for(values, *address) == Some(given);
                ensure!(equals_first, "{flag} has two values for {address}");
            }
        }
        Ok(())
    }

    fn machine_requests(&self) -> anyhow::Result<Vec<MachineRequest>> {
        self.check_machine_values()?;
        let roles = [
            (MachineRole::ControlPlane, &self.control_planes),
            (MachineRole::Worker, &self.workers),
        ];
        let machines = roles.into_iter().flat_map(|(role, addresses)| {
            addresses.iter().map(move |&address| MachineRequest {
                address,
                role,
                hostname: value_for(&self.hostname, address).cloned(),
                disk: value_for(&self.disk, address).cloned(),
            })
        });
        Ok(machines.collect())
    }

    fn read_patches(&self) -> anyhow::Result<Vec<TalosConfigPatch>> {
        let mut patches = Vec::new();
        for (number, path) in (1..).zip(&self.patch) {
            // Plain patches are applied in the order of their names, so a number in front of the
            // name keeps the order of the `--patch` flags.
            let name = format!("{number:02}-{}", file::name(path));
            let parsed = parse_patches(file::input(path, "patch")?, &name, &self.name, &[], &[]);
            patches.extend(parsed.with_context(|| format!("{} cannot be used", file::name(path)))?);
        }
        Ok(patches)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::{Cli, Command};
    use clap::Parser as _;

    fn request(flags: &str) -> anyhow::Result<Request> {
        let words = format!("ichor init lab --image ichor:v1 --control-planes {flags}");
        match Cli::try_parse_from(words.split(' '))?.command {
            Command::Init(args) => args.request(),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_single_control_plane_is_the_endpoint() {
        for (address, want) in [
            ("10.5.0.11", "https://10.5.0.11:6443"),
            ("fd00::11", "https://[fd00::11]:6443"),
        ] {
            let request = request(address).expect(address);
            assert_eq!(request.cluster.spec.endpoint, want);
        }
    }

    /// None of these requests gets as far as a folder or a machine.
    #[test]
    #[rustfmt::skip]
    fn mistakes_are_refused_before_a_machine_is_read() {
        for (flags, want) in [
            ("10.5.0.11,10.5.0.12", "require --endpoint"),
            ("10.5.0.11 --workers 10.5.0.11", "address 10.5.0.11 is given twice"),
            ("10.5.0.11 --disk S1", "must be the address of a machine"),
            ("10.5.0.11 --disk 10.5.0.12=S1", "--disk names 10.5.0.12"),
            ("10.5.0.11 --disk 10.5.0.11=S1 --disk 10.5.0.11=S2", "two values"),
            ("10.5.0.11 --fingerprint 10.5.0.11=5MyYvGEYNLhaDCqS", "the whole fingerprint"),
            ("10.5.0.11 --hostname 10.5.0.11=CP_1", "\"CP_1\" is not a name"),
            ("10.5.0.11 --workers 10.5.0.12 --hostname 10.5.0.11=a.x --hostname 10.5.0.12=a.y", "host name a is given twice"),
            ("10.5.0.11 --endpoint 10.5.0.10", "must be a URL"),
            ("10.5.0.11 --workers 10.100.0.7", "10.100.0.7 is inside the service network"),
            ("10.5.0.11 --pod-cidrs 10.96.0.0/16", "overlaps"),
            ("10.5.0.11 --talos-version v1.12.0", "supports Kubernetes v1.30 to v1.35"),
            ("10.5.0.11 --talos-version v1.12.0 --kubernetes-version v1.30.9", "Ichor runs only on Kubernetes v1.31 or later"),
            ("127.0.0.1", "--allow-local-addresses"),
        ] {
            let error = request(flags).and_then(Init::open).err().expect(flags);
            assert!(error.to_string().contains(want), "{flags}: {error}");
        }
    }
}
