//! `ichor etcd`.

use crate::actions::cluster::find_cluster;
use crate::actions::plan::Plan;
use crate::cli::operation::{EXIT_CODES, StartArgs, start};
use crate::cli::outcome::Outcome;
use crate::runtime::names;

/// The subcommands for etcd.
#[derive(Debug, clap::Subcommand)]
pub enum EtcdCommand {
    /// Release the unused space in the database of etcd, and disarm the alarm NOSPACE.
    Defragment(DefragmentArgs),
}

/// Arguments of `ichor etcd defragment`.
#[derive(Debug, clap::Args)]
#[command(after_long_help = EXIT_CODES)]
pub struct DefragmentArgs {
    /// Name of the cluster, if there are several.
    #[arg(long, value_name = "NAME", value_parser = names::object)]
    cluster: Option<String>,
    /// Do not wait for a maintenance window, the health checks, or a paused rollout. This is the default if etcd is full.
    #[arg(long)]
    now: bool,
    /// Do not ask for the name of the cluster.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    start: StartArgs,
}

/// Runs the command.
pub async fn run(EtcdCommand::Defragment(args): &EtcdCommand) -> anyhow::Result<Outcome> {
    let kube = &args.start.watch.end.kube;
    let (client, namespace) = (kube.client().await?, kube.namespace());
    let cluster = find_cluster(&client, namespace, args.cluster.as_deref()).await?;
    let plan = Plan::defragment(&cluster, args.now).unless(args.yes);
    Box::pin(start(&client, &plan, &args.start)).await
}
