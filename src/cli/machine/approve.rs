//! `ichor machine approve` and `ichor machine reject`.

use super::wait::until_ready;
use crate::actions::api::find::{find_machine, find_new_machine};
use crate::actions::api::permission;
use crate::actions::machine::approval::{
    self, Approval, ApprovalRequest, Installation, MIN_TYPED_CHARS,
};
use crate::actions::machine::approval::{confirms_fingerprint, fingerprint, hardware_rows};
use crate::actions::text::rows::{Row, row, visible};
use crate::actions::text::{WIDTH, ichor_command, lay_out, machine_words, shell_quoted};
use crate::cli::answers::Answers;
use crate::cli::connect::KubeArgs;
use crate::cli::errors;
use crate::cli::outcome::Outcome;
use crate::cli::output::resource_name;
use crate::cli::screen::{Label, Line, Screen};
use crate::runtime::{duration, names};
use anyhow::Context as _;
use ichor_crds::{Acceptance, MachineRole, NodeAddress, TalosMachine, node_name};
use kube::{Client, ResourceExt as _};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

/// The description of `ichor machine approve` in its help text.
pub const LONG_ABOUT: &str = "\
Approve a machine, so that Ichor installs Talos on it and adds it to its cluster.

Before you start, open the console of the machine. Its last line \"server certificate issued\" has the
fingerprint of the machine's certificate. Earlier lines, including the talosctl command, may be out of date.

Steps:
  1. The command shows the machine and the settings for its configuration. Check everything, because other
     users may have set some of them.
  2. Type at least the first 16 characters of the fingerprint from the console. This proves that the cluster's
     keys go to this machine.
  3. The command shows the disk to install Talos on, and other disks on which Talos may create volumes.
  4. Type the serial number of the disk to install Talos on. Everything on it will be lost.
  5. The command writes the approval with your permissions. You need the verb \"approve\" on
     talosmachines.ichor.maesh.dev, which the role ichor-approver has.

Nothing is changed before the last step. Scripts pass --fingerprint and --disk instead of typing. With --wait,
the command then prints the machine's progress until it is a member of its cluster.

With several machines, you confirm each of them before the first approval is written. Give --hostname,
--fingerprint and --disk once for each machine, in the order of the names. One --disk applies to all.";

/// What to do about a fingerprint that differs.
const OTHER_FINGERPRINT: &str = "Talos issues a new certificate at each boot, and with each new address or host name. Use the last line \"server \
    certificate issued\" on the console. If Ichor has not seen that one yet, run ichor machine discover, and try again. If they still differ, \
    another machine may be responding at its address";

/// Arguments of `ichor machine approve`.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  # A worker with one disk, in the cluster that found it
  ichor machine approve 4c4c4544-0042-3510-8052-b4c04f463138 --role worker

  # A machine with several disks
  ichor machine approve NAME --role worker --hostname worker-8 --disk S4YNNE0N801234

  # A worker with a static address
  ichor machine approve NAME --role worker --addresses 10.5.0.11/24 --gateways 10.5.0.1

  # Three workers; the command asks for the fingerprint of each
  ichor machine approve NAME NAME NAME --role worker --hostname worker-1,worker-2,worker-3

  # Follow the machine until it is a member of its cluster
  ichor machine approve NAME --role worker --wait

Exit codes: 0 approved, 1 refused or failed, 2 wrong usage, 3 the fingerprint, the disk or a loss was not confirmed.
With --wait: 0 the machine has joined, 3 you have to act, 4 --timeout passed, but Ichor continues.")]
pub struct ApproveArgs {
    /// Names of the machines, which are their UUIDs. Their host names work as well.
    #[arg(value_name = "NAME", value_parser = names::machine, required = true)]
    names: Vec<String>,
    /// Cluster that the machine joins [default: the one in the TalosMachine].
    #[arg(long, value_name = "NAME", value_parser = names::object)]
    cluster: Option<String>,
    /// Role of the machine.
    #[arg(long, value_name = "controlplane|worker", value_parser = role)]
    role: Option<MachineRole>,
    /// Host name. The part before the first dot becomes the name of the Kubernetes Node [default: chosen by Talos].
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    hostname: Vec<String>,
    /// Disk to install Talos on, by its serial number, WWID or path. Required if the machine has several.
    #[arg(long, value_name = "DISK")]
    disk: Vec<String>,
    /// Name or MAC address of the link to configure. Static addresses require it if the machine has several links.
    #[arg(long, value_name = "LINK")]
    link: Option<String>,
    /// Static addresses with their prefix lengths, instead of DHCP.
    #[arg(long, value_name = "CIDR,...", value_delimiter = ',')]
    addresses: Vec<String>,
    /// Gateways for the default routes.
    #[arg(long, value_name = "ADDRESS,...", value_delimiter = ',')]
    gateways: Vec<NodeAddress>,
    /// Name servers. A machine with static addresses gets none from DHCP.
    #[arg(long, value_name = "ADDRESS,...", value_delimiter = ',', value_parser = approval::name_server)]
    nameservers: Vec<std::net::IpAddr>,
    /// The whole fingerprint from the console, for scripts. Do not copy it from the TalosMachine, because an impostor's fingerprint would then pass, too.
    #[arg(long, value_name = "FINGERPRINT", value_parser = fingerprint)]
    fingerprint: Vec<String>,
    /// For scripts: install an image that lacks this extension, although the machine has booted with it. May be repeated.
    #[arg(long, value_name = "removeFromImage=EXTENSION", value_parser = removed_extension)]
    accept: Vec<String>,
    /// Follow the machine until it is a member of its cluster.
    #[arg(long)]
    wait: bool,
    /// Time limit for --wait.
    #[arg(long, value_name = "DURATION", default_value = "30m", value_parser = duration::parse)]
    timeout: Duration,
    #[command(flatten)]
    kube: KubeArgs,
}

/// Arguments of `ichor machine reject`.
#[derive(Debug, clap::Args)]
pub struct RejectArgs {
    /// Name of the machine, which is its UUID. Its host name works as well.
    #[arg(value_name = "NAME", value_parser = names::machine)]
    name: String,
    /// Cluster of the machine, if several clusters have a machine with this name.
    #[arg(long, value_name = "NAME", value_parser = names::object)]
    cluster: Option<String>,
    #[command(flatten)]
    kube: KubeArgs,
}

/// Parses the role of a machine.
pub fn role(text: &str) -> Result<MachineRole, String> {
    match text {
        "controlplane" => Ok(MachineRole::ControlPlane),
        "worker" => Ok(MachineRole::Worker),
        _ => Err("must be controlplane or worker".to_owned()),
    }
}

/// Parses the value of `--accept`, and returns the name of its extension.
fn removed_extension(text: &str) -> Result<String, String> {
    match text.split_once('=') {
        Some((Acceptance::REMOVE_FROM_IMAGE, name)) if !name.is_empty() => Ok(name.to_owned()),
        _ => Err(format!(
            "must be {}=EXTENSION",
            Acceptance::REMOVE_FROM_IMAGE
        )),
    }
}

/// Rejects a machine.
pub async fn reject(args: &RejectArgs) -> anyhow::Result<Outcome> {
    let (client, namespace) = (args.kube.client().await?, args.kube.namespace());
    let machine = find_machine(&client, namespace, args.cluster.as_deref(), &args.name).await?;
    let rejected = approval::reject(&client, &machine).await?;
    let text = format!(
        "{} rejected; Ichor does nothing with this machine",
        resource_name(&rejected)
    );
    Screen::on_stdout().print(&[Line::step(Label::Done, text)])?;
    Ok(Outcome::Done)
}

/// Approves machines after a person has confirmed the fingerprint and the disk of each [compare-at-the-console].
pub async fn approve(args: &ApproveArgs) -> anyhow::Result<Outcome> {
    if let Err(error) = args.check() {
        errors::print(&error);
        return Ok(Outcome::WrongUsage);
    }
    let (client, namespace) = (args.kube.client().await?, args.kube.namespace());
    let mut machines: Vec<TalosMachine> = Vec::new();
    for name in &args.names {
        let machine = find_new_machine(&client, namespace, args.cluster.as_deref(), name).await?;
        let is_new = machines.iter().all(|it| it.uid() != machine.uid());
        permission::require::<TalosMachine>(
            &client,
            namespace,
            &["approve"],
            machine.metadata.name.as_deref(),
        )
        .await?;
        anyhow::ensure!(is_new, "{} is named twice", resource_name(&machine));
        machines.push(machine);
    }
    let mut dialogue = Dialogue {
        screen: Screen::on_stdout(),
        answers: Answers::new(),
    };
    let mut confirmed = Vec::new();
    for (at, machine) in machines.iter().enumerate() {
        if at > 0 {
            dialogue.screen.print(&[Line::Plain(String::new())])?;
        }
        let request = args.request(at);
        let planned = dialogue.plan(&client, machine, &request).await;
        if planned.is_err() && machines.len() > 1 {
            let text = format!("{} cannot be approved, so no machine was", args.names[at]);
            dialogue.screen.print(&[Line::step(Label::Refused, text)])?;
        }
        let (approval, installation) = planned?;
        let (fingerprint, disk) = (args.fingerprint.get(at), request.disk.as_deref());
        let has_all_answers = fingerprint.is_some() && disk == Some(approval.disk_name().1);
        let is_script = has_all_answers || !dialogue.answers.on_terminal();
        if is_script && let Some(flags) = args.missing_acceptances(&installation) {
            let text = "nothing was changed, because a script must name the extensions that a machine loses. Keep them as shown above, or to go on without them, add:";
            let lines = [
                Line::step(Label::Waiting, text),
                Line::Plain(format!("  {flags}")),
            ];
            dialogue.screen.print_last(&lines);
            return Ok(Outcome::Waiting);
        }
        let disks = installation.describe(&approval.disk);
        if let Some(outcome) = dialogue
            .confirm(fingerprint, disk, &approval, &disks)
            .await?
        {
            return Ok(outcome);
        }
        confirmed.push((request, approval));
    }
    let screen = &mut dialogue.screen;
    for (at, (request, approval)) in confirmed.iter().enumerate() {
        let written = Box::pin(approval::approve(&client, &machines[at], request, approval)).await;
        if written.is_err() && machines.len() > 1 {
            let left = format!("not approved: {}", args.names[at..].join(" "));
            screen.print(&[Line::step(Label::Refused, left)])?;
        }
        machines[at] = written?;
        let text = format!("{} approved", resource_name(&machines[at]));
        screen.print(&[Line::step(Label::Done, text)])?;
    }
    if args.wait {
        return Box::pin(wait(&client, &machines, screen, args.timeout)).await;
    }
    let (whose, show) = match machines.as_slice() {
        [one] => ("its", format!("machine show {}", machine_words(one))),
        _ => ("their", "machine list".to_owned()),
    };
    let show = ichor_command(&show, namespace);
    let next = format!("\nTo see {whose} progress:\n  {show}");
    screen.print(&[Line::Plain(next)])?;
    Ok(Outcome::Done)
}

/// Follows the machines in turn, until one of them needs a person or the time is over.
async fn wait(
    client: &Client,
    machines: &[TalosMachine],
    screen: &mut Screen,
    timeout: Duration,
) -> anyhow::Result<Outcome> {
    let began = Instant::now();
    // Workers wait for a control plane, so its problems must be shown first.
    let mut machines: Vec<_> = machines.iter().collect();
    machines.sort_by_key(|it| it.spec.role != Some(MachineRole::ControlPlane));
    for machine in &machines {
        if machines.len() > 1 {
            screen.print(&[Line::Plain(format!("\n{}", resource_name(*machine)))])?;
        }
        let left = timeout.saturating_sub(began.elapsed());
        let outcome = until_ready(client, machine, screen, left).await?;
        if outcome != Outcome::Done {
            return Ok(outcome);
        }
    }
    Ok(Outcome::Done)
}

impl ApproveArgs {
    /// Requires that each value of a flag belongs to one machine.
    fn check(&self) -> anyhow::Result<()> {
        let count = self.names.len();
        for (flag, given, for_all) in [
            ("--hostname", self.hostname.len(), 0),
            ("--fingerprint", self.fingerprint.len(), 0),
            ("--disk", self.disk.len(), 1),
        ] {
            anyhow::ensure!(
                given <= for_all || given == count,
                "repeat {flag} once for each machine, in the order of their names (machines: {count}, values: {given})"
            );
        }
        let nodes: BTreeSet<_> = self.hostname.iter().map(|it| node_name(it)).collect();
        anyhow::ensure!(
            nodes.len() == self.hostname.len(),
            "give each machine another --hostname"
        );
        anyhow::ensure!(
            count == 1 || self.addresses.is_empty(),
            "--addresses is for one machine; approve machines with static addresses one at a time"
        );
        Ok(())
    }

    /// Returns the flags for the lost extensions that `--accept` does not name, if there are any
    /// [scripts-name-findings].
    fn missing_acceptances(&self, installation: &Installation) -> Option<String> {
        let setting = Acceptance::REMOVE_FROM_IMAGE;
        let names = installation.lost_extensions()?.names.iter();
        let flags: Vec<_> = names
            .filter(|name| !self.accept.contains(name))
            .map(|name| format!("--accept {setting}={}", shell_quoted(name)))
            .collect();
        (!flags.is_empty()).then(|| flags.join(" "))
    }

    /// Returns the request for the machine at this position.
    fn request(&self, at: usize) -> ApprovalRequest {
        ApprovalRequest {
            cluster: self.cluster.clone(),
            role: self.role,
            hostname: self.hostname.get(at).cloned(),
            disk: self.disk.get(at).or(self.disk.first()).cloned(),
            link: self.link.clone(),
            addresses: self.addresses.clone(),
            gateways: self.gateways.clone(),
            nameservers: self.nameservers.clone(),
        }
    }
}

/// Prompts for the approver. Each returns the outcome of the command unless it is answered correctly.
pub struct Dialogue {
    pub screen: Screen,
    pub answers: Answers,
}

impl Dialogue {
    pub fn show(&mut self, rows: &[Row]) -> std::io::Result<()> {
        let lines = rows.iter().flat_map(Row::lines).map(Line::Plain);
        self.screen.print(&lines.collect::<Vec<_>>())
    }

    /// Shows a machine and its settings. Returns its approval, and how Talos is installed on it.
    async fn plan(
        &mut self,
        client: &Client,
        machine: &TalosMachine,
        request: &ApprovalRequest,
    ) -> anyhow::Result<(Approval, Installation)> {
        self.show(&hardware_rows(machine))?;
        let approval = request.plan(machine)?;
        let installation = Box::pin(Installation::read(client, machine, &approval)).await;
        let installation = installation.context("the disks that Talos will use are not known")?;
        self.show(&approval.rows_with(machine, &installation))?;
        Ok((approval, installation))
    }

    /// A flag with the complete answer replaces its prompt. `disks` describes the effect on the disks.
    pub async fn confirm(
        &mut self,
        given: Option<&String>,
        disk: Option<&str>,
        approval: &Approval,
        disks: &str,
    ) -> anyhow::Result<Option<Outcome>> {
        let (kind, name) = approval.disk_name();
        let is_disk_named = disk == Some(name);
        if let Some(typed) = given {
            anyhow::ensure!(
                *typed == approval.fingerprint,
                "this is not the fingerprint that Ichor has seen, so nothing was changed. {OTHER_FINGERPRINT}"
            );
        }
        if !(self.answers.on_terminal() || given.is_some() && is_disk_named) {
            let fingerprint = "--fingerprint with the whole fingerprint from the machine's console";
            let disk = format!("--disk with the {kind} of the disk");
            let flags = match (given, is_disk_named) {
                (Some(_), _) => disk,
                (None, true) => fingerprint.to_owned(),
                (None, false) => format!("{fingerprint}, and {disk}"),
            };
            let text =
                format!("standard input is not a terminal, so nothing was changed. Add {flags}");
            self.screen.print_last(&[Line::step(Label::Waiting, text)]);
            return Ok(Some(Outcome::Waiting));
        }
        if given.is_none() {
            let question = format!(
                "\nType the fingerprint that the machine's console shows, at least {MIN_TYPED_CHARS} characters: "
            );
            let wrong = format!(
                "these are not the first {MIN_TYPED_CHARS} characters of the fingerprint that Ichor has seen. {OTHER_FINGERPRINT}"
            );
            let right = |typed: &str| confirms_fingerprint(typed, &approval.fingerprint);
            let ended = self
                .answers
                .ask(&mut self.screen, &question, &wrong, right)
                .await?;
            if ended.is_some() {
                return Ok(ended);
            }
            self.show(&[row("fingerprint", approval.fingerprint.clone())])?;
        }
        let text = lay_out(disks, WIDTH).join("\n");
        self.screen.print(&[Line::Plain(format!("\n{text}"))])?;
        if is_disk_named {
            return Ok(None);
        }
        if !disks.contains(name) {
            self.show(&[row(kind, visible(name))])?;
        }
        let question = format!("Type the {kind} of this disk: ");
        let wrong = format!("this is not the {kind} of the disk");
        // Serial numbers of disks from the same batch often share a prefix.
        self.answers
            .ask(&mut self.screen, &question, &wrong, |typed| typed == name)
            .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::Cli;
    use clap::Parser as _;
    use clap::error::ErrorKind;

    const PRINT: &str = "5MyYvGEYNLhaDCqSeI9zIZPmSsO3a7hQnaMsmcjM2aU=";

    #[test]
    fn several_machines_need_different_host_names() {
        #[derive(clap::Parser)]
        struct Command {
            #[command(flatten)]
            args: ApproveArgs,
        }
        for (names, is_valid) in [("w1,w2", true), ("w1,w1", false), ("w1.a,W1.b", false)] {
            let command = Command::parse_from(["approve", "a", "b", "--hostname", names]);
            assert_eq!(command.args.check().is_ok(), is_valid, "{names}");
        }
    }

    #[test]
    fn usage() {
        for (flags, want) in [
            ("x --role worker", None),
            (&format!("x --fingerprint {PRINT} --disk S1"), None),
            (
                "x --role controlplane --addresses 10.5.0.7/24 --gateways 10.5.0.1,fd00::1",
                None,
            ),
            ("x --role init", Some(ErrorKind::ValueValidation)),
            // A script that copies a prefix from somewhere confirms nothing.
            (
                "x --fingerprint 5MyYvGEYNLhaDCqS",
                Some(ErrorKind::ValueValidation),
            ),
            ("x --accept removeFromImage=zfs", None),
            ("x --accept overlay=none", Some(ErrorKind::ValueValidation)),
            ("x --role worker --wait --timeout 5m", None),
            // Nothing replaces the comparison with the console.
            ("x --yes", Some(ErrorKind::UnknownArgument)),
        ] {
            let words = ["ichor", "machine", "approve"].into_iter();
            let parsed = Cli::try_parse_from(words.chain(flags.split(' ')));
            assert_eq!(parsed.err().map(|error| error.kind()), want, "{flags}");
        }
    }
}
