//! The flags of commands that start, change or follow an operation.

use super::consent::ConsentArgs;
use crate::cli::connect::KubeArgs;
use crate::cli::output::OutputFormat;
use crate::runtime::{duration, names};
use std::time::Duration;

/// The exit codes of commands with `--watch`, for their help texts.
pub const EXIT_CODES: &str = "\
Exit codes:
  0  done; with --watch: the operation is completed
  1  failed or refused
  2  wrong usage
  3  you have to act: you did not confirm the plan or a failed check, or the operation is paused
  4  --timeout passed, but the operation continues
130  you pressed Ctrl-C, but the operation continues";

/// Arguments of `ichor operation pause`.
#[derive(Debug, clap::Args)]
pub struct PauseArgs {
    /// Name of the operation.
    #[arg(value_name = "NAME", value_parser = names::object)]
    pub name: String,
    /// Flags of the connection.
    #[command(flatten)]
    pub kube: KubeArgs,
}

/// Arguments of `ichor operation cancel`.
#[derive(Debug, clap::Args)]
pub struct CancelArgs {
    /// Do not ask for the name of the cluster.
    #[arg(long)]
    pub(super) yes: bool,
    #[command(flatten)]
    pub(super) operation: PauseArgs,
}

/// Arguments of `ichor operation resume`.
#[derive(Debug, clap::Args)]
pub struct ResumeArgs {
    /// Let a rollout run outside its maintenance window. Health checks and locks still apply. Requires "update" on the TalosCluster.
    #[arg(long)]
    pub(super) now: bool,
    #[command(flatten)]
    pub(super) operation: ContinueArgs,
}

/// Arguments of commands that let an operation continue.
#[derive(Debug, clap::Args)]
#[command(after_long_help = EXIT_CODES)]
pub struct ContinueArgs {
    /// Name of the operation.
    #[arg(value_name = "NAME", value_parser = names::object)]
    pub name: String,
    /// Flags to follow the operation.
    #[command(flatten)]
    pub watch: WatchArgs,
}

/// Arguments of `ichor operation follow`.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Exit codes:
  0  the operation is completed
  1  failed, for example because the operation was deleted
  2  wrong usage
  3  you have to act: the operation is paused
  4  --timeout passed, but the operation continues
130  you pressed Ctrl-C, but the operation continues")]
pub struct FollowArgs {
    /// Name of the operation.
    #[arg(value_name = "NAME", value_parser = names::object)]
    pub name: String,
    /// Flags of the output.
    #[command(flatten)]
    pub end: EndArgs,
}

/// Flags of commands that start an operation.
#[derive(Debug, clap::Args)]
pub struct StartArgs {
    /// Only print the plan. With -o, also print the operation.
    #[arg(long, conflicts_with = "watch")]
    pub dry_run: bool,
    #[command(flatten)]
    pub(super) consent: ConsentArgs,
    /// Flags to follow the operation.
    #[command(flatten)]
    pub watch: WatchArgs,
}

/// Flags of commands after which an operation continues.
#[derive(Debug, clap::Args)]
pub struct WatchArgs {
    /// Follow the operation until it is completed or you have to act.
    #[arg(long)]
    pub watch: bool,
    /// Flags of the output.
    #[command(flatten)]
    pub end: EndArgs,
}

/// Flags for the end of a command.
#[derive(Debug, clap::Args)]
pub struct EndArgs {
    /// Maximum time to follow the operation.
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = duration::parse)]
    pub timeout: Duration,
    /// At the end, print the TalosOperation in this format. All other output then goes to standard error.
    #[arg(
        short,
        long,
        value_name = "json|yaml|name",
        hide_possible_values = true
    )]
    pub output: Option<OutputFormat>,
    /// Flags of the connection.
    #[command(flatten)]
    pub kube: KubeArgs,
}

/// Arguments of `ichor operation confirm`.
#[derive(Debug, clap::Args)]
pub struct ConfirmArgs {
    /// Do not ask for the name of the operation.
    #[arg(long)]
    pub(super) yes: bool,
    #[command(flatten)]
    pub(super) operation: ContinueArgs,
}

#[cfg(test)]
mod tests {
    use crate::cli::Cli;
    use clap::Parser as _;
    use clap::error::ErrorKind;

    #[test]
    fn usage() {
        for (line, want) in [
            ("operation list --cluster prod -o name", None),
            ("operation show reboot-x7k2p9wd", None),
            ("operation pause reboot-x7k2p9wd", None),
            (
                "operation resume reboot-x7k2p9wd --watch --timeout 5m",
                None,
            ),
            ("operation resume reboot-x7k2p9wd --now --watch", None),
            (
                "operation confirm reboot-x7k2p9wd --now",
                Some(ErrorKind::UnknownArgument),
            ),
            // A script whose variable is empty must not succeed.
            (
                "upgrade kubernetes --yes",
                Some(ErrorKind::MissingRequiredArgument),
            ),
            ("operation follow reboot-x7k2p9wd -o json", None),
            ("cluster shutdown prod --yes --watch", None),
            ("node reboot worker-7 --yes -o name", None),
            ("node power-off fc00:22::2", None),
            ("node reset worker-7 --force", None),
            ("node remove 10.5.0.7 --unreachable", None),
            (
                "operation follow ../secrets",
                Some(ErrorKind::ValueValidation),
            ),
            (
                "node reboot a,metadata.name=b",
                Some(ErrorKind::ValueValidation),
            ),
            // The typed name is the consent (record 0095).
            (
                "node reset worker-7 --yes",
                Some(ErrorKind::UnknownArgument),
            ),
            (
                "node remove worker-7 --yes",
                Some(ErrorKind::UnknownArgument),
            ),
            (
                "node reset worker-7 --unreachable",
                Some(ErrorKind::UnknownArgument),
            ),
        ] {
            let words = std::iter::once("ichor").chain(line.split(' '));
            let refused = Cli::try_parse_from(words).err().map(|error| error.kind());
            assert_eq!(refused, want, "{line}");
        }
    }
}
