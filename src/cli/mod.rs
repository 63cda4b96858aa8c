//! The command line. The name of the program selects the command: `kubectl-ichor` is the same as `ichor`, and
//! `kubectl-create-machinereclaim` is the kubectl command of this name [work-as-kubectl-plugin].

mod access;
mod adopt;
mod answers;
mod backup;
mod cluster;
#[cfg(test)]
mod commands_tests;
mod completion;
mod config;
mod connect;
mod create;
mod creation;
mod direct;
mod dry_run;
mod errors;
mod etcd;
mod etcd_status;
mod follow;
mod history;
mod init;
mod interrupt;
mod machine;
mod node;
mod objects;
mod offline;
mod operation;
mod outcome;
mod output;
mod reclaim;
#[cfg(test)]
mod reference;
mod scope;
mod screen;
mod secret;
mod snapshot_flags;
mod status;
mod support;
mod ui;
mod upgrade;
mod version;
mod warnings;
mod watch;

use crate::controller;
use anyhow::Context as _;
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use outcome::Outcome;
use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

/// The name under which kubectl finds `kubectl ichor`.
const KUBECTL_PLUGIN: &str = "kubectl-ichor";
/// The name under which kubectl finds `kubectl create machinereclaim`.
const KUBECTL_CREATE_PLUGIN: &str = "kubectl-create-machinereclaim";

/// Ichor runs Talos Linux clusters from Kubernetes objects.
#[derive(Debug, Parser)]
#[command(name = "ichor", version, propagate_version = true, after_help = scope::HELP)]
pub struct Cli {
    /// The subcommand.
    #[command(subcommand)]
    pub command: Command,
}

/// The subcommands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create a cluster that runs Ichor, from machines in maintenance mode.
    #[command(long_about = init::LONG_ABOUT)]
    Init(Box<init::InitArgs>),
    /// Let Ichor manage a cluster that already runs.
    #[command(long_about = adopt::LONG_ABOUT)]
    Adopt(Box<adopt::AdoptArgs>),
    /// Show what is broken, what needs manual action, and what is in progress.
    #[command(long_about = status::LONG_ABOUT)]
    Status(status::StatusArgs),
    /// List what has happened to a cluster or a machine, who did it, and when.
    #[command(long_about = history::LONG_ABOUT)]
    History(Box<history::HistoryArgs>),
    /// Create clusters, show their state, reboot them, and shut them down.
    #[command(subcommand)]
    Cluster(Box<ClusterCommand>),
    /// Find, approve, inspect, reboot and remove machines.
    #[command(subcommand)]
    Machine(Box<MachineCommand>),
    /// The same as "machine".
    #[command(subcommand, hide = true)]
    Node(Box<MachineCommand>),
    /// Upgrade Talos, Kubernetes, or the objects of the bootstrap manifests.
    #[command(subcommand)]
    Upgrade(Box<upgrade::UpgradeCommand>),
    /// Back up etcd, and restore it.
    #[command(subcommand)]
    Backup(Box<backup::BackupCommand>),
    /// Show the members of etcd, and defragment it.
    #[command(subcommand)]
    Etcd(Box<etcd::EtcdCommand>),
    /// Show, pause, resume, cancel and follow operations.
    #[command(subcommand)]
    Operation(Box<OperationCommand>),
    /// Change the settings of machines with patches, and preview, check or show their configurations.
    #[command(subcommand)]
    Config(Box<config::ConfigCommand>),
    /// Get a short-lived talosconfig, with the secrets bundle or the approval of another person.
    Talosconfig(Box<access::TalosconfigArgs>),
    /// Get a short-lived kubeconfig of an administrator, with the secrets bundle or the role os:admin.
    Kubeconfig(Box<access::KubeconfigArgs>),
    /// List, approve and deny requests for access to the Talos API.
    #[command(subcommand)]
    Access(Box<access::AccessCommand>),
    /// Write an archive for a bug report.
    #[command(long_about = support::LONG_ABOUT)]
    Support(Box<support::SupportArgs>),
    /// Serve the web UI and its API.
    Ui(Box<ui::UiArgs>),
    /// Run the reconcilers and the admission webhook.
    #[command(hide = true)]
    Controller(Box<controller::ControllerArgs>),
    /// Run only the admission webhook.
    #[command(hide = true)]
    Webhook(Box<controller::WebhookArgs>),
    /// Print the versions of the CLI and of the controller.
    Version(connect::KubeArgs),
    /// Print the completion script for a shell.
    Completion(completion::CompletionArgs),
}

/// The subcommands for clusters.
#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Create a cluster with its secrets.
    #[command(long_about = cluster::LONG_ABOUT)]
    Create(Box<cluster::CreateArgs>),
    /// List clusters.
    List(objects::ListArgs),
    /// Show a cluster, its state, and the next step.
    Show(objects::ShowClusterArgs),
    /// Show the waiting changes that could make a cluster unreachable, and accept them.
    Accept(cluster::AcceptArgs),
    /// Print the links of the ISO, the disk image and PXE for new machines of a cluster.
    Media(cluster::MediaArgs),
    /// Reboot the machines of a cluster, one batch after the other.
    Reboot(Box<cluster::RebootArgs>),
    /// Replace the CAs of Talos, Kubernetes or etcd, which invalidates all certificates from the old ones.
    RotateCa(Box<cluster::RotateArgs>),
    /// Shut down all machines of a cluster.
    Shutdown(cluster::ShutdownArgs),
    /// Write the keys, a talosconfig, the configurations and the patches of a cluster, for talosctl.
    Export(cluster::ExportArgs),
    /// Export a cluster, and remove its objects from Ichor. The machines are not changed.
    Leave(cluster::LeaveArgs),
}

/// The subcommands for machines.
#[derive(Debug, Subcommand)]
pub enum MachineCommand {
    /// List machines.
    List(objects::ClusterListArgs),
    /// Show a machine, its state, services and load, and the next step.
    #[command(mut_arg("name", |name| name.help("Name of the machine: its UUID, its host name, or the name or address of its Kubernetes Node")))]
    Show(objects::ShowMachineArgs),
    /// Print the log of a service, or of the kernel.
    Logs(machine::LogsArgs),
    /// Look for new machines in a cluster's discovery addresses and networks.
    Discover(Box<machine::DiscoverArgs>),
    /// Add an address to a cluster's discovery list, and look for a machine there.
    Add(Box<machine::AddArgs>),
    /// Approve a machine, so that Ichor installs Talos on it and adds it to its cluster.
    #[command(long_about = machine::APPROVE_ABOUT)]
    Approve(Box<machine::ApproveArgs>),
    /// Reject a machine, so that Ichor does nothing with it.
    Reject(machine::RejectArgs),
    /// Wipe a machine, so that it comes back in maintenance mode.
    #[command(long_about = reclaim::LONG_ABOUT)]
    Reclaim(Box<reclaim::ReclaimArgs>),
    /// The operations on one machine.
    #[command(flatten)]
    Operate(Box<node::NodeCommand>),
}

/// The subcommands for operations.
#[derive(Debug, Subcommand)]
pub enum OperationCommand {
    /// List operations.
    List(objects::ClusterListArgs),
    /// Show an operation, its progress, and the next step.
    #[command(mut_arg("name", |name| name.help("Name of the operation")))]
    Show(objects::ShowArgs),
    /// Pause an operation before its next request to a machine.
    Pause(operation::PauseArgs),
    /// Resume an operation. If a step has failed, it runs again.
    Resume(operation::ResumeArgs),
    /// Cancel the remaining steps of an operation, and delete the operation.
    Cancel(operation::CancelArgs),
    /// Let an operation go on after a failed preflight check, such as a PVC that a wipe would destroy.
    Confirm(operation::ConfirmArgs),
    /// Follow an operation until it is completed or you have to act.
    Follow(operation::FollowArgs),
}

/// Parses the command line and runs the command. Returns the exit code of the process.
pub fn main() -> ExitCode {
    // kube and tonic take the provider of the process. This fails only if there is one already.
    ichor_certs::crypto_provider().install_default().ok();
    run(std::env::args_os().collect())
}

fn run(args: Vec<OsString>) -> ExitCode {
    let program = args.first().map(program_name);
    match program.as_deref() {
        Some(KUBECTL_CREATE_PLUGIN) => create::main(&create::CreateCli::parse_from(args)),
        Some(KUBECTL_PLUGIN) => dispatch(Cli::command().bin_name("kubectl ichor"), args),
        _ => dispatch(Cli::command(), args),
    }
}

fn dispatch(command: clap::Command, args: Vec<OsString>) -> ExitCode {
    let default = std::env::var_os(scope::VARIABLE);
    let default = default.as_ref().map(|name| name.to_string_lossy());
    let matches = scope::parse(command, args, default.as_deref());
    match matches.and_then(|matches| Cli::from_arg_matches(&matches)) {
        Ok(cli) => execute(cli.command),
        Err(error) => error.exit(),
    }
}

fn execute(command: Command) -> ExitCode {
    match command {
        Command::Init(args) => exit_code(block_on(init::init(&args))),
        Command::Ui(args) => exit_code(ui::main(&args)),
        Command::Controller(args) => controller::main(&args),
        Command::Webhook(args) => controller::webhook(&args),
        Command::Completion(args) => completion::main(&args),
        Command::Version(args) => exit_code(block_on(version::run(&args))),
        Command::Adopt(args) => exit_code(block_on(adopt::run(&args))),
        Command::Status(args) => exit_code(block_on(status::run(&args))),
        Command::History(args) => exit_code(block_on(history::run(&args))),
        Command::Cluster(command) => exit_code(match *command {
            ClusterCommand::Create(args) => block_on(cluster::create(&args)),
            ClusterCommand::List(args) => block_on(objects::list_clusters(&args)),
            ClusterCommand::Show(args) => block_on(objects::show_cluster(&args)),
            ClusterCommand::Accept(args) => block_on(cluster::accept(&args)),
            ClusterCommand::Media(args) => block_on(cluster::media(&args)),
            ClusterCommand::Reboot(args) => block_on(cluster::reboot(&args)),
            ClusterCommand::RotateCa(args) => block_on(cluster::rotate(&args)),
            ClusterCommand::Shutdown(args) => block_on(cluster::shutdown(&args)),
            ClusterCommand::Export(args) => block_on(cluster::export(&args)),
            ClusterCommand::Leave(args) => block_on(cluster::leave(&args)),
        }),
        Command::Machine(command) | Command::Node(command) => exit_code(match *command {
            MachineCommand::List(args) => block_on(objects::list_machines(&args)),
            MachineCommand::Show(args) => block_on(objects::show_machine(&args)),
            MachineCommand::Logs(args) => block_on(machine::logs(&args)),
            MachineCommand::Operate(command) => block_on(node::run(&command)),
            MachineCommand::Discover(args) => block_on(machine::discover(&args)),
            MachineCommand::Add(args) => block_on(machine::add(&args)),
            MachineCommand::Approve(args) => block_on(machine::approve(&args)),
            MachineCommand::Reject(args) => block_on(machine::reject(&args)),
            MachineCommand::Reclaim(args) => block_on(reclaim::reclaim(*args)),
        }),
        Command::Upgrade(command) => exit_code(block_on(upgrade::run(&command))),
        Command::Backup(command) => exit_code(block_on(backup::run(&command))),
        Command::Etcd(command) => exit_code(block_on(etcd::run(&command))),
        Command::Support(args) => exit_code(block_on(support::run(&args))),
        Command::Operation(command) => exit_code(match *command {
            OperationCommand::List(args) => block_on(objects::list_operations(&args)),
            OperationCommand::Show(args) => block_on(objects::show_operation(&args)),
            OperationCommand::Pause(args) => block_on(operation::pause(&args)),
            OperationCommand::Resume(args) => block_on(operation::resume(&args)),
            OperationCommand::Cancel(args) => block_on(operation::cancel(&args)),
            OperationCommand::Confirm(args) => block_on(operation::confirm_findings(&args)),
            OperationCommand::Follow(args) => block_on(operation::follow(&args)),
        }),
        Command::Talosconfig(args) => exit_code(block_on(access::talosconfig(&args))),
        Command::Kubeconfig(args) => exit_code(block_on(access::kubeconfig(&args))),
        Command::Access(command) => exit_code(block_on(access::run(&command))),
        Command::Config(command) => config::main(&command),
    }
}

/// Returns the exit code of a command of a user, and prints its error.
fn exit_code(ended: anyhow::Result<Outcome>) -> ExitCode {
    let outcome = ended.unwrap_or_else(|error| {
        errors::print(&error);
        Outcome::Failed
    });
    outcome.into()
}

/// Runs a command of a user. It mostly waits, so one thread is enough.
fn block_on<T>(command: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_all().build();
    let runtime = runtime.context("starting the runtime")?;
    let ended = runtime.block_on(command);
    // A credentials plugin may still wait for input, and dropping the runtime would wait for it.
    runtime.shutdown_background();
    ended
}

/// Returns the file name with which the program was started, without the suffix of programs on Windows.
fn program_name(first: &OsString) -> String {
    let name = Path::new(first).file_name().unwrap_or(first);
    let name = name.to_string_lossy();
    name.strip_suffix(".exe").unwrap_or(&name).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_well_formed() {
        Cli::command().debug_assert();
        create::CreateCli::command().debug_assert();
    }

    #[test]
    fn machine_and_node_have_the_same_subcommands() {
        for noun in ["machine", "node"] {
            for verb in ["show", "logs", "reboot", "power-off"] {
                let parsed = Cli::try_parse_from(["ichor", noun, verb, "worker-7"]);
                assert!(parsed.is_ok(), "{noun} {verb}");
            }
        }
    }

    /// A credentials plugin may block such a thread.
    #[test]
    fn a_command_does_not_wait_for_blocked_threads() {
        let (_sender, input) = std::sync::mpsc::channel::<()>();
        let ended = block_on(async {
            let (start, started) = tokio::sync::oneshot::channel();
            tokio::task::spawn_blocking(move || {
                start.send(()).ok();
                input.recv()
            });
            started.await?;
            anyhow::Ok(())
        });
        ended.expect("the command has ended");
    }

    /// The namespace becomes a part of URLs.
    #[test]
    fn the_namespace_of_the_controller_is_a_name() {
        for (namespace, taken) in [("ichor-system", true), ("a/secrets", false), ("..", false)] {
            for role in ["controller", "webhook"] {
                let words = ["ichor", role, "--namespace", namespace];
                assert_eq!(Cli::try_parse_from(words).is_ok(), taken, "{words:?}");
            }
        }
    }

    #[test]
    fn the_name_of_the_program_is_recognised() {
        for (first, want) in [
            ("ichor", "ichor"),
            ("/usr/local/bin/kubectl-ichor", KUBECTL_PLUGIN),
            ("./kubectl-create-machinereclaim", KUBECTL_CREATE_PLUGIN),
            ("kubectl-ichor.exe", KUBECTL_PLUGIN),
        ] {
            assert_eq!(program_name(&OsString::from(first)), want);
        }
    }
}
