//! The flags and the help text of `ichor machine reclaim`.

use crate::cli::connect::ConnectArgs;
use crate::cli::output::OutputFormat;
use crate::runtime::duration;
use crate::runtime::names;
use ichor_crds::NodeAddress;
use std::path::PathBuf;
use std::time::Duration;

/// The description of the command in its help text.
pub const LONG_ABOUT: &str = "\
Wipe a machine, so that it comes back in maintenance mode.

This command is for orphans: machines that have the configuration of a cluster that Ichor manages, but no
approved TalosMachine. With --talosconfig, it can also wipe machines of clusters that Ichor does not manage.

Steps:
  1. The command creates a MachineReclaim with your permissions. You need the verb \"reclaim\" on
     machinereclaims.ichor.maesh.dev, which the role ichor-operator has.
  2. Ichor's controller dials the machine. The command shows the identity of the machine, the volumes that a
     wipe destroys and keeps, and all warnings. Nothing on the machine has changed so far.
  3. You type the machine's UUID, and with --force also the cluster's name. That is your consent.
  4. The controller resets the machine once. A control plane leaves etcd first. STATE and EPHEMERAL are wiped,
     and so are separate partitions ETCD, KUBELET, CRI and LOG. The machine reboots into maintenance mode. Its
     Kubernetes Node is deleted if its system UUID matches.
  5. The command adds the address of the machine to the discovery of the cluster, so that Ichor finds it.

The controller does the work. If this command ends or loses its connection, the request remains, and
--request NAME shows it again and continues.";

/// Arguments of `ichor machine reclaim`.
#[derive(Debug, clap::Args)]
#[command(
    override_usage = "ichor machine reclaim ADDRESS --cluster NAME [OPTIONS]
       ichor machine reclaim ADDRESS --talosconfig FILE [--context CONTEXT] [--cluster NAME] [OPTIONS]
       ichor machine reclaim ADDRESS --credential-secret NAME [--cluster NAME] [OPTIONS]
       ichor machine reclaim --request NAME [OPTIONS]",
    after_long_help = "Examples:
  # An orphan of the managed cluster prod, dialled with the cluster's own credentials
  ichor machine reclaim 10.5.0.7 --cluster prod

  # A machine of another cluster, dialled with your talosconfig
  ichor machine reclaim 10.5.0.7 --talosconfig ~/.talos/config --context lab

  # The same, but the address is also added to the discovery of the managed cluster prod
  ichor machine reclaim 10.5.0.7 --talosconfig ~/.talos/config --context lab --cluster prod

  # Continue with an existing request
  ichor machine reclaim --request reclaim-x7k2p

  # From a script: the UUID is read from standard input, the object is printed at the end
  echo \"$UUID\" | ichor machine reclaim 10.5.0.7 --cluster prod --timeout 30m -o json

Exit codes:
  0  done: wiped, in maintenance mode, and registered
  1  failed or refused
  2  wrong usage
  3  you have to act: nothing is wiped until somebody types the UUID
  4  the reclaim continues, but --timeout passed or a signal stopped the command
  129, 130, 143  stopped by a signal (HUP, Ctrl-C, TERM), and no request is known to continue;
     created objects were deleted, or the output has the command that deletes them"
)]
pub struct ReclaimArgs {
    /// IP address of the machine.
    #[arg(value_name = "ADDRESS", required_unless_present = "request")]
    pub address: Option<NodeAddress>,
    /// Managed cluster of the machine. Its credentials are used unless others are given, and the address is added to its discovery.
    #[arg(long, value_name = "NAME", value_parser = names::object, required_unless_present_any = ["talosconfig", "credential_secret", "request"])]
    pub cluster: Option<String>,
    /// Dial the machine with a talosconfig, or "-" for standard input. Only the selected context is stored, in a Secret that is deleted when the request ends.
    #[arg(long, value_name = "FILE", conflicts_with = "credential_secret")]
    pub talosconfig: Option<PathBuf>,
    /// Context of the talosconfig [default: its current one].
    #[arg(long, value_name = "CONTEXT", requires = "talosconfig")]
    pub context: Option<String>,
    /// Dial the machine with the talosconfig in this Secret, which you must be allowed to get.
    #[arg(long, value_name = "NAME", value_parser = names::object)]
    pub credential_secret: Option<String>,
    /// Wipe even if etcd loses its quorum or its last control plane; you must also type the name of the cluster.
    #[arg(long)]
    pub force: bool,
    /// Wipe a control plane that cannot leave etcd first, because its cluster does not respond.
    #[arg(long)]
    pub force_ungraceful: bool,
    /// Show this request and continue with it, instead of creating one.
    #[arg(long, value_name = "NAME", value_parser = names::object, conflicts_with_all = ["address", "cluster", "talosconfig", "credential_secret", "force", "force_ungraceful"])]
    pub request: Option<String>,
    /// Maximum time to wait for Ichor and the machine, without the time that you take to type at a terminal.
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = duration::parse)]
    pub timeout: Duration,
    /// Print the request as an object at the end; all other output goes to standard error.
    #[arg(
        short,
        long,
        value_name = "json|yaml|name",
        hide_possible_values = true
    )]
    pub output: Option<OutputFormat>,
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

    fn refused(line: &str) -> Option<ErrorKind> {
        let words = ["ichor", "machine", "reclaim"]
            .into_iter()
            .chain(line.split(' '));
        Cli::try_parse_from(words).err().map(|error| error.kind())
    }

    #[test]
    fn usage() {
        for (line, want) in [
            ("10.5.0.7 --cluster prod", None),
            ("10.5.0.7 --talosconfig f", None),
            (
                "10.5.0.7 --talosconfig f --context lab --cluster prod --force --force-ungraceful",
                None,
            ),
            ("10.5.0.7 --credential-secret s", None),
            ("--request reclaim-x7k2p", None),
            (
                "--request reclaim-x7k2p --timeout 30m -o json -n other",
                None,
            ),
            // Without --talosconfig, --cluster is required (record 0136).
            ("10.5.0.7", Some(ErrorKind::MissingRequiredArgument)),
            ("--cluster prod", Some(ErrorKind::MissingRequiredArgument)),
            (
                "10.5.0.7 --cluster prod --context lab",
                Some(ErrorKind::MissingRequiredArgument),
            ),
            (
                "10.5.0.7 --talosconfig f --credential-secret s",
                Some(ErrorKind::ArgumentConflict),
            ),
            (
                "10.5.0.7 --request reclaim-x7k2p",
                Some(ErrorKind::ArgumentConflict),
            ),
            (
                "--request reclaim-x7k2p --force",
                Some(ErrorKind::ArgumentConflict),
            ),
            ("worker-7 --cluster prod", Some(ErrorKind::ValueValidation)),
            (
                "--request ../../../../api/v1/secrets",
                Some(ErrorKind::ValueValidation),
            ),
            ("--request x?watch=1", Some(ErrorKind::ValueValidation)),
            (
                "--request x -n ichor-system/secrets",
                Some(ErrorKind::ValueValidation),
            ),
            (
                "10.5.0.7 --cluster prod/status",
                Some(ErrorKind::ValueValidation),
            ),
            (
                "10.5.0.7 --credential-secret a/b",
                Some(ErrorKind::ValueValidation),
            ),
            (
                "10.5.0.7 --cluster prod --timeout soon",
                Some(ErrorKind::ValueValidation),
            ),
        ] {
            assert_eq!(refused(line), want, "{line}");
        }
    }
}
