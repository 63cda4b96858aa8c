//! The flags and the help texts of `ichor config`.

use crate::cli::connect::{ConnectArgs, KubeArgs};
use crate::cli::machine::role;
use crate::cli::offline::{OFFLINE_GROUP, OfflineArgs};
use crate::cli::watch::WatchArgs;
use crate::runtime::names;
use clap::builder::{PathBufValueParser, TypedValueParser};
use clap::{Args, Subcommand, ValueEnum};
use ichor_core::common::version::{Minor, NEWEST_TALOS, OLDEST_TALOS};
use ichor_core::migration::{PARTS, TARGETS};
use ichor_crds::MachineRole;
use std::path::{Path, PathBuf};

/// The subcommands for configurations.
#[derive(Debug, Subcommand)]
pub enum ConfigCommand {
    /// Print the configuration that Ichor renders for a machine.
    #[command(after_long_help = "Examples:
  # Hides the values that a diff hides
  ichor config render worker-7

  # With a patch that is not stored yet
  ichor config render worker-7 --patch patch.yaml

  # With everything, for talosctl apply-config
  ichor config render worker-7 --show-secrets

  # While the API server is down
  ichor config render cp-1 --objects clusters/prod --bundle secrets.yaml --show-secrets --file cp-1.yaml")]
    Render(RenderArgs),
    /// Compare the configuration that a machine runs with the rendered one, or preview a patch or a commit.
    ///
    /// Each line has a field, its value on the machine, and the rendered value. Values from inline patches are shown. Credentials, values from
    /// Secrets and other strings that may be secret are hidden. Ichor keeps the versions and the installer image that the machine runs, because
    /// only operations change them.
    ///
    /// With only --cluster, all its machines are compared.
    ///
    /// With --cluster, --patch and no MACHINE, the patch is tested like a new TalosConfigPatch, without storing it. You need permission to create one. For each machine
    /// to which it applies, the output shows what it would change, and whether this requires a reboot. No machine is read.
    ///
    /// With --objects, the output shows what these files would do to each machine: changed settings, reboots, upgrades, and the entries that spec.accept lacks. With
    /// --against, this needs no cluster, no keys and no network.
    #[command(after_long_help = "Examples:
  ichor config diff worker-7
  ichor config diff worker-7 --patch patch.yaml
  ichor config diff worker-7 --talosconfig ~/.talos/config --context prod

  # Preview a commit, against an earlier checkout or against the stored objects
  ichor config diff --objects talos/prod --against ../main/talos/prod -o markdown
  ichor config diff --objects talos/prod

  # Preview a patch on all machines, or on just two
  ichor config diff --patch patch.yaml --cluster prod
  ichor config diff --patch patch.yaml --cluster prod --machine worker-7 --machine worker-8

  # Preview the configuration format of another release of Talos
  ichor config diff --contract v1.14 --cluster prod

Exit codes, as for kubectl diff:
  0  no difference
  1  there are differences, or an effect is unknown
  2  wrong usage, an error, or an update that would be refused")]
    Diff(DiffArgs),
    /// Store a plain Talos patch file as a TalosConfigPatch, after showing what it changes.
    ///
    /// If the TalosConfigPatch exists, its text is replaced. The patch keeps its target and its priority, unless flags set them. A text with a credential, such as a password or a private key, is stored in a Secret with the name of the patch. Users with the role ichor-operator or ichor-approver can read any other text.
    #[command(after_long_help = "Examples:
  ichor config patch time-servers time.yaml --watch
  ichor config patch hugepages hugepages.yaml --cluster prod --role worker

  # Write a file for Git instead
  ichor config patch bond bond.yaml --machine worker-7 --print")]
    Patch(PatchArgs),
    /// Check files with objects of Ichor, without a cluster and without secrets.
    ///
    /// Each object is checked against its CRD and the admission rules, as if all other objects already existed. Then the configuration of each approved machine is rendered with sample secrets. Every mistake is printed with its file and line. Objects of other projects are skipped.
    ///
    /// A setting that Talos will reject is an error, and so is an unencrypted key or credential in a file that Git would commit.
    #[command(after_long_help = "Examples:
  ichor config validate clusters/prod
  kubectl kustomize clusters/prod | ichor config validate -

Exit codes:
  0  no errors; there may be warnings
  1  there are errors, or with --strict warnings
  2  wrong usage, a path that cannot be read, or no object of Ichor")]
    Validate(ValidateArgs),
    /// Move patches to the configuration format of a newer Talos, and prove that no machine's settings change.
    ///
    /// The files may have TalosConfigPatches, with their TalosCluster and TalosMachines, or plain Talos patches. No cluster and no secret is
    /// needed. The output is a diff that hides values that may be secret.
    ///
    /// The new format enables some features by default, so the command adds a patch that keeps them off. If any patch cannot be migrated, nothing is written.
    #[command(after_long_help = "Examples:
  ichor config migrate --contract v1.15 clusters/prod
  ichor config migrate --contract v1.15 clusters/prod --keep-old kubelet --write

  # The stored patches and their cluster
  ichor config migrate --contract v1.15 --cluster prod --write

Exit codes:
  0  all patches can be moved, or were moved
  1  something is refused
  2  wrong usage, or an error")]
    Migrate(MigrateArgs),
    /// Write the complete secrets bundle from the configuration of a control plane.
    ///
    /// Unlike talosctl gen secrets, this command also keeps the names of encryption keys, any additional keys, and the issuers of service account tokens. It needs no
    /// cluster, and overwrites no file.
    #[command(after_long_help = "Examples:
  # From a running control plane
  talosctl -n 10.5.0.2 get machineconfig v1alpha1 -o jsonpath='{.spec}' >controlplane.yaml
  ichor config bundle controlplane.yaml --out complete.yaml")]
    Bundle(BundleArgs),
}

/// The flags of `ichor config bundle`.
#[derive(Debug, Args)]
pub struct BundleArgs {
    /// The configuration of a control plane, or - for standard input.
    #[arg(value_name = "FILE")]
    pub config: PathBuf,
    /// The new file for the bundle.
    #[arg(long, value_name = "FILE")]
    pub out: PathBuf,
}

/// Arguments of `ichor config migrate`.
#[derive(Debug, Args)]
pub struct MigrateArgs {
    /// Files, or folders with all their .yaml, .yml and .json files.
    #[arg(value_name = "PATH", required_unless_present = "cluster")]
    pub paths: Vec<PathBuf>,
    /// Configuration format (contract) to move to: v1.14 or v1.15.
    #[arg(long, value_name = "VERSION", value_parser = new_contract)]
    pub contract: String,
    /// Move the stored patches of this cluster instead of files.
    #[arg(long, value_name = "NAME", value_parser = names::object, conflicts_with_all = ["paths", "role", "kubernetes_version"])]
    pub cluster: Option<String>,
    /// Change the files or the stored objects.
    #[arg(long)]
    pub write: bool,
    /// Keep this component's settings in the old format, if you use a field that the new format lacks; may be given several times.
    #[arg(long, value_name = "PART", value_delimiter = ',', value_parser = PARTS.each_ref().map(|it| it.name))]
    pub keep_old: Vec<String>,
    /// Configuration format in which the patches are written, if the files have no TalosCluster that specifies it [default for plain files: v1.13, or v1.14 if they have its documents].
    #[arg(long, value_name = "VERSION", value_parser = contract)]
    pub from: Option<String>,
    /// Role of the machines that get the plain patches [default: both].
    #[arg(long, value_name = "controlplane|worker", value_parser = role)]
    pub role: Option<MachineRole>,
    /// Version of Kubernetes for the images of the components in --keep-old, if the files have no TalosCluster that specifies it.
    #[arg(long, value_name = "VERSION", value_parser = kubernetes_version)]
    pub kubernetes_version: Option<String>,
    /// Flags of the connection.
    #[command(flatten)]
    pub kube: KubeArgs,
}

/// Arguments of `ichor config validate`.
#[derive(Debug, Args)]
pub struct ValidateArgs {
    /// Files, folders with all their .yaml, .yml and .json files, or "-" for standard input.
    #[arg(value_name = "PATH", required = true)]
    pub paths: Vec<PathBuf>,
    /// Namespace of Ichor, and of the objects that have none.
    #[arg(short, long, env = "ICHOR_NAMESPACE", value_name = "NAMESPACE", default_value = "ichor-system", value_parser = names::namespace)]
    pub namespace: String,
    /// Exit with 1 also for warnings.
    #[arg(long)]
    pub strict: bool,
    /// Allow loopback and link-local addresses, as the controller of the demo does.
    #[arg(long)]
    pub allow_local_addresses: bool,
}

/// Arguments of `ichor config patch`.
#[derive(Debug, Args)]
pub struct PatchArgs {
    /// Name of the TalosConfigPatch.
    #[arg(value_name = "NAME", value_parser = names::object)]
    pub name: String,
    /// File with a strategic merge patch or a JSON patch, as for talosctl, or "-" for standard input.
    #[arg(value_name = "FILE", value_parser = patch_file())]
    pub file: PathBuf,
    /// Cluster of the patch [default: that of the stored patch, or the only one].
    #[arg(long, value_name = "NAME", value_parser = names::object)]
    pub cluster: Option<String>,
    /// Patch only machines with this role.
    #[arg(long, value_name = "controlplane|worker", value_parser = role)]
    pub role: Option<MachineRole>,
    /// Patch only the machine with this name or hostname; may be given several times.
    #[arg(long = "machine", value_name = "MACHINE", value_parser = names::machine)]
    pub machines: Vec<String>,
    /// Priority from -1000 to 1000. A higher one overrides a lower one [default: 0].
    #[arg(long, value_name = "NUMBER", allow_negative_numbers = true, value_parser = clap::value_parser!(i32).range(-1000..=1000))]
    pub priority: Option<i32>,
    /// Do not ask before storing the patch.
    #[arg(long)]
    pub yes: bool,
    /// Change nothing, and print the TalosConfigPatch, unless it has a credential. The differences go to standard error.
    #[arg(long, visible_alias = "dry-run", conflicts_with_all = ["yes", "watch", "timeout"])]
    pub print: bool,
    /// Flags to follow the change.
    #[command(flatten)]
    pub follow: WatchArgs,
    /// Flags of the connection.
    #[command(flatten)]
    pub kube: KubeArgs,
}

/// Arguments of `ichor config render`.
#[derive(Debug, Args)]
#[command(mut_arg("talosconfig", |flag| flag.conflicts_with(OFFLINE_GROUP)))]
pub struct RenderArgs {
    /// Format of the output.
    #[arg(short, long, value_enum, default_value_t)]
    pub output: Format,
    /// Also print the hidden values. You must be allowed to get the secrets bundle of the cluster.
    #[arg(long, conflicts_with = "talosconfig")]
    pub show_secrets: bool,
    /// Write this file, which only you can read, instead of printing. An existing file is overwritten only if it holds a machine configuration.
    #[arg(long, value_name = "FILE", requires = "show_secrets")]
    pub file: Option<PathBuf>,
    /// Name or hostname of a TalosMachine. With --objects or --from, also its address.
    #[arg(value_name = "MACHINE", value_parser = names::machine_or_address)]
    pub name: String,
    /// Cluster of the machine, if several clusters have a machine with this name, or if --objects has several clusters.
    #[arg(long, value_name = "NAME", value_parser = names::object)]
    pub cluster: Option<String>,
    /// Flags that replace the API server.
    #[command(flatten)]
    pub offline: OfflineArgs,
    /// Flags of all commands.
    #[command(flatten)]
    pub common: CommonArgs,
}

/// Arguments of `ichor config diff`.
#[derive(Debug, Args)]
pub struct DiffArgs {
    /// Name or hostname of a TalosMachine.
    #[arg(value_name = "MACHINE", value_parser = machine_and_no_file)]
    pub name: Option<String>,
    /// Cluster of the machine. Without MACHINE, compare all its machines, or show what --patch would change on them.
    #[arg(long, value_name = "NAME", value_parser = names::object)]
    pub cluster: Option<String>,
    /// Show what this spec.versionContract would change on the machines of the cluster, and which patches it breaks.
    #[arg(long, value_name = "VERSION", value_parser = contract, conflicts_with_all = ["name", "patch", "talosconfig"])]
    pub contract: Option<String>,
    /// With --cluster, show only this machine; may be given several times.
    #[arg(
        long = "machine",
        value_name = "MACHINE",
        value_parser = names::machine,
        requires = "cluster",
        conflicts_with_all = ["name", "talosconfig"]
    )]
    pub machines: Vec<String>,
    /// Show what the objects in this file or folder, or "-" for standard input, would do; may be given several times.
    #[arg(long, value_name = "NEW", conflicts_with_all = ["name", "cluster", "contract", "machines", "patch", "talosconfig"])]
    pub objects: Vec<PathBuf>,
    /// Compare --objects with this file, folder or "-"; may be given several times [default: the stored objects].
    #[arg(long, value_name = "OLD", requires = "objects")]
    pub against: Vec<PathBuf>,
    /// Format of the output for --objects [default: text].
    #[arg(short, long, value_enum, requires = "objects")]
    pub output: Option<ForecastFormat>,
    /// With --objects, allow loopback and link-local addresses, as the controller of the demo does.
    #[arg(long, requires = "objects")]
    pub allow_local_addresses: bool,
    /// Flags of all commands.
    #[command(flatten)]
    pub common: CommonArgs,
}

/// Parses the name of a machine. No host name ends like a file of YAML.
fn machine_and_no_file(name: &str) -> Result<String, String> {
    let extension = Path::new(name).extension().and_then(|end| end.to_str());
    if name.contains('/') || matches!(extension, Some("yaml" | "yml" | "json")) {
        return Err(
            "this is a path. For a Talos patch, use --patch FILE, and for objects, --objects PATH"
                .to_owned(),
        );
    }
    names::machine(name)
}

/// The formats of the preview of a commit.
#[derive(Clone, Copy, Debug, Default, ValueEnum)]
pub enum ForecastFormat {
    /// For a terminal.
    #[default]
    Text,
    /// For a comment on a pull request.
    Markdown,
    /// For programs.
    Json,
}

/// The formats of a configuration.
#[derive(Clone, Copy, Debug, Default, ValueEnum)]
pub enum Format {
    /// The format of Talos.
    #[default]
    Yaml,
}

/// Flags of all commands that render a configuration.
#[derive(Debug, Args)]
pub struct CommonArgs {
    /// Also apply the patch in this file, or "-" for standard input. The file contains TalosConfigPatches, which replace the stored ones with the
    /// same names, or only the text of spec.patch, which is applied after all stored patches.
    #[arg(long, value_name = "FILE", value_parser = patch_file())]
    pub patch: Option<PathBuf>,
    /// Read the machine with this talosconfig (role os:admin; "-" for standard input), instead of reading the secrets bundle of its cluster.
    #[arg(long, value_name = "FILE", requires = "name")]
    pub talosconfig: Option<PathBuf>,
    /// Context of the talosconfig [default: its current one].
    #[arg(long, value_name = "CONTEXT", requires = "talosconfig")]
    pub context: Option<String>,
    /// Context of the kubeconfig to use.
    #[arg(long, value_name = "CONTEXT", help_heading = "Connection")]
    pub kube_context: Option<String>,
    /// Flags of the connection.
    #[command(flatten)]
    pub connect: ConnectArgs,
}

fn contract(text: &str) -> Result<String, String> {
    let numbers: Vec<_> = text
        .trim()
        .trim_start_matches('v')
        .split('.')
        .take(2)
        .collect();
    let minor = Minor::of(&format!("v{}.0", numbers.join("."))).filter(|it| it.is_known_talos());
    minor
        .map(|it| it.to_string())
        .ok_or_else(|| format!("must be a release of Talos from {OLDEST_TALOS} to {NEWEST_TALOS}"))
}

fn new_contract(text: &str) -> Result<String, String> {
    let known = contract(text)
        .ok()
        .filter(|it| TARGETS.contains(&it.as_str()));
    known.ok_or_else(|| format!("patches can be moved only to {}", TARGETS.join(" or ")))
}

fn kubernetes_version(text: &str) -> Result<String, &'static str> {
    let version = format!("v{}", text.trim().trim_start_matches('v'));
    Minor::of(&version).ok_or("must be a version such as v1.36.1")?;
    Ok(version)
}

/// Parses the path of a patch. Users of talosctl write `@FILE`.
pub fn patch_file() -> impl TypedValueParser<Value = PathBuf> {
    PathBufValueParser::new().map(
        |path| match path.to_str().and_then(|it| it.strip_prefix('@')) {
            Some(file) if !path.exists() => file.into(),
            _ => path,
        },
    )
}

impl ConfigCommand {
    /// Whether the command has `--context` without a talosconfig. clap does not require
    /// `--talosconfig` beside a flag that conflicts with it, such as `--objects`.
    pub(super) fn ignores_context(&self) -> bool {
        let common = match self {
            Self::Render(args) => &args.common,
            Self::Diff(args) => &args.common,
            Self::Bundle(_) | Self::Validate(_) | Self::Migrate(_) | Self::Patch(_) => {
                return false;
            }
        };
        common.context.is_some() && common.talosconfig.is_none()
    }
}

#[cfg(test)]
mod tests {
    use crate::cli::Cli;
    use clap::Parser as _;
    use clap::error::ErrorKind;

    #[test]
    fn usage() {
        for (line, want) in [
            ("render worker-7", None),
            ("render worker-7 -o yaml --show-secrets --patch p", None),
            ("render worker-7 --talosconfig f --context lab", None),
            ("diff worker-7 --talosconfig f -n other", None),
            ("diff --patch p --cluster prod", None),
            (
                "diff --patch - --cluster prod --machine a --machine b",
                None,
            ),
            ("diff --contract 1.14", None),
            ("diff --contract v1.14.3 --cluster prod --machine a", None),
            ("diff --contract v1.99", Some(ErrorKind::ValueValidation)),
            (
                "diff worker-7 --contract v1.14",
                Some(ErrorKind::ArgumentConflict),
            ),
            ("patch a a.yaml --role worker --priority -5 --yes", None),
            ("patch a", Some(ErrorKind::MissingRequiredArgument)),
            ("patch a - --yes --print", Some(ErrorKind::ArgumentConflict)),
            ("migrate --contract 1.14 a b --keep-old kubelet,proxy", None),
            ("migrate --contract v1.14 --cluster prod --write", None),
            (
                "migrate --contract v1.13 a",
                Some(ErrorKind::ValueValidation),
            ),
            (
                "migrate --contract v1.14",
                Some(ErrorKind::MissingRequiredArgument),
            ),
            (
                "migrate --contract v1.14 a --cluster prod",
                Some(ErrorKind::ArgumentConflict),
            ),
            ("render", Some(ErrorKind::MissingRequiredArgument)),
            ("render worker-7 -o json", Some(ErrorKind::InvalidValue)),
            ("render a/status", Some(ErrorKind::ValueValidation)),
            (
                "render worker-7 --talosconfig f --show-secrets",
                Some(ErrorKind::ArgumentConflict),
            ),
            (
                "diff worker-7 --context lab",
                Some(ErrorKind::MissingRequiredArgument),
            ),
            (
                "diff worker-7 --show-secrets",
                Some(ErrorKind::UnknownArgument),
            ),
            ("diff", None),
            (
                "render a --objects b --objects - --bundle c --show-secrets --file d",
                None,
            ),
            ("render a --from b --identity c", None),
            (
                "render a --bundle c",
                Some(ErrorKind::MissingRequiredArgument),
            ),
            (
                "render a --file c",
                Some(ErrorKind::MissingRequiredArgument),
            ),
            (
                "render a --objects b --from c --identity d",
                Some(ErrorKind::ArgumentConflict),
            ),
            (
                "render a --objects b --talosconfig c",
                Some(ErrorKind::ArgumentConflict),
            ),
            ("diff --cluster prod", None),
            (
                "diff worker-7 --patch p --machine worker-8",
                Some(ErrorKind::ArgumentConflict),
            ),
            ("diff worker-7 --patch p --cluster prod", None),
            ("diff worker-7 --cluster prod --talosconfig f", None),
            ("render worker-7 --cluster prod", None),
            (
                "diff --patch p --cluster prod --talosconfig f",
                Some(ErrorKind::MissingRequiredArgument),
            ),
        ] {
            let words = ["ichor", "config"].into_iter().chain(line.split(' '));
            let refused = Cli::try_parse_from(words).err().map(|error| error.kind());
            assert_eq!(refused, want, "{line}");
        }
    }

    #[test]
    fn a_context_without_a_talosconfig_is_reported() {
        #[derive(clap::Parser)]
        struct Line {
            #[command(subcommand)]
            command: super::ConfigCommand,
        }
        for (line, is_ignored) in [
            ("diff --objects a --context lab", true),
            ("render worker-7 --objects a --context lab", true),
            ("diff --objects a --kube-context lab", false),
            ("diff worker-7 --talosconfig f --context lab", false),
        ] {
            let parsed = Line::try_parse_from(["config"].into_iter().chain(line.split(' ')));
            let command = parsed.expect("a valid command").command;
            assert_eq!(command.ignores_context(), is_ignored, "{line}");
        }
    }
}
