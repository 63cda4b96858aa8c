//! The flags and the help texts of `ichor config`.

use crate::cli::connect::ConnectArgs;
use crate::runtime::names;
use clap::{Args, Subcommand, ValueEnum};
use std::path::PathBuf;

/// The subcommands for configurations.
#[derive(Debug, Subcommand)]
pub enum ConfigCommand {
    /// Print the configuration that Ichor renders for a machine.
    #[command(after_long_help = "Examples:
  # Secrets and strings from patches are hidden
  ichor config render worker-7

  # With a patch that is not stored yet
  ichor config render worker-7 --patch patch.yaml

  # With everything, for talosctl apply-config
  ichor config render worker-7 --show-secrets")]
    Render(RenderArgs),
    /// Compare the configuration that a machine runs with the rendered one, or preview a patch.
    ///
    /// Each line has a field, its value on the machine, and the rendered value. Strings that may be secret are hidden. Ichor keeps the
    /// versions and the installer image that the machine runs, because only operations change them.
    ///
    /// With --cluster and no MACHINE, the patch is tested like a new TalosConfigPatch, without storing it. You need permission to create one. For each machine
    /// to which it applies, the output shows what it would change, and whether this requires a reboot. No machine is read.
    #[command(after_long_help = "Examples:
  ichor config diff worker-7
  ichor config diff worker-7 --patch patch.yaml
  ichor config diff worker-7 --talosconfig ~/.talos/config --context prod

  # Preview a patch on all machines, or on just two
  ichor config diff --patch patch.yaml --cluster prod
  ichor config diff --patch patch.yaml --cluster prod --machine worker-7 --machine worker-8

Exit codes, as for kubectl diff:
  0  no difference
  1  there are differences
  2  wrong usage, or an error")]
    Diff(DiffArgs),
}

/// Arguments of `ichor config render`.
#[derive(Debug, Args)]
pub struct RenderArgs {
    /// Format of the output.
    #[arg(short, long, value_enum, default_value_t)]
    pub output: Format,
    /// Also print secrets and strings from patches. You must be allowed to get the secrets bundle of the cluster.
    #[arg(long, conflicts_with = "talosconfig")]
    pub show_secrets: bool,
    /// Name or hostname of a TalosMachine.
    #[arg(value_name = "MACHINE", value_parser = names::machine)]
    pub name: String,
    /// Cluster of the machine, if several clusters have a machine with this name.
    #[arg(long, value_name = "NAME", value_parser = names::object)]
    pub cluster: Option<String>,
    /// Flags of all commands.
    #[command(flatten)]
    pub common: CommonArgs,
}

/// Arguments of `ichor config diff`.
#[derive(Debug, Args)]
pub struct DiffArgs {
    /// Name or hostname of a TalosMachine.
    #[arg(value_name = "MACHINE", value_parser = names::machine, required_unless_present_all = ["cluster", "patch"])]
    pub name: Option<String>,
    /// Cluster of the machine. Without MACHINE, show what the patch would change on all its machines.
    #[arg(long, value_name = "NAME", value_parser = names::object)]
    pub cluster: Option<String>,
    /// With --cluster, show only this machine; may be given several times.
    #[arg(
        long = "machine",
        value_name = "MACHINE",
        value_parser = names::machine,
        requires = "cluster",
        conflicts_with_all = ["name", "talosconfig"]
    )]
    pub machines: Vec<String>,
    /// Flags of all commands.
    #[command(flatten)]
    pub common: CommonArgs,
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
    #[arg(long, value_name = "FILE")]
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
            ("diff", Some(ErrorKind::MissingRequiredArgument)),
            (
                "diff --cluster prod",
                Some(ErrorKind::MissingRequiredArgument),
            ),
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
}
