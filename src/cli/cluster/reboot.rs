//! `ichor cluster reboot`: starts a rolling reboot of the machines of a cluster.

use crate::actions::api::cluster::find_cluster;
use crate::actions::operation::ClusterRequest;
use crate::actions::view::plan::Plan;
use crate::cli::operation::{EXIT_CODES, RolloutArgs, StartArgs, start};
use crate::cli::outcome::Outcome;
use crate::cli::scope::{self, ClusterName};
use ichor_crds::OperationKind;
use kube::ResourceExt as _;

/// Arguments of `ichor cluster reboot`.
#[derive(Debug, clap::Args)]
#[command(after_long_help = EXIT_CODES)]
pub struct RebootArgs {
    #[command(flatten)]
    cluster: ClusterName,
    #[command(flatten)]
    rollout: RolloutArgs,
    /// Only the machines whose new configuration requires a reboot.
    #[arg(long)]
    required: bool,
    /// Do not ask for the name of the cluster, which must then be on the command line.
    #[arg(long, requires = scope::CLUSTER_NAME_GROUP)]
    yes: bool,
    #[command(flatten)]
    start: StartArgs,
}

/// Reboots the machines of a cluster.
pub async fn reboot(args: &RebootArgs) -> anyhow::Result<Outcome> {
    let kube = &args.start.watch.end.kube;
    let client = kube.client().await?;
    let cluster = find_cluster(&client, kube.namespace(), args.cluster.given()).await?;
    let name = &cluster.name_any();
    let rollout = args
        .rollout
        .request(&client, kube.namespace(), name)
        .await?;
    let request = ClusterRequest {
        only_required: args.required,
        ..rollout
    };
    let operation = request.build(OperationKind::Reboot, name, kube.namespace());
    let plan = Plan::of_cluster(operation, &cluster).without_questions_if(args.yes);
    Box::pin(start(&client, &plan, &args.start)).await
}
