//! `ichor cluster shutdown` (record 0067).

use crate::actions::find::machines_of;
use crate::actions::plan::Plan;
use crate::cli::operation::{EXIT_CODES, StartArgs, start};
use crate::cli::outcome::Outcome;
use crate::cli::scope::{self, ClusterName};

/// Arguments of `ichor cluster shutdown`.
#[derive(Debug, clap::Args)]
#[command(after_long_help = EXIT_CODES)]
pub struct ShutdownArgs {
    #[command(flatten)]
    cluster: ClusterName,
    /// Do not ask for the name of the cluster, which must then be on the command line.
    #[arg(long, requires = scope::NAMED)]
    yes: bool,
    #[command(flatten)]
    start: StartArgs,
}

/// Shuts down a cluster.
pub async fn shutdown(args: &ShutdownArgs) -> anyhow::Result<Outcome> {
    let kube = &args.start.watch.end.kube;
    let client = kube.client().await?;
    let namespace = kube.namespace();
    let name = &scope::or_only(&client, namespace, args.cluster.given()).await?;
    let machines = machines_of(&client, namespace, name).await?;
    let plan = Plan::shutdown(name, namespace, &machines).unless(args.yes);
    Box::pin(start(&client, &plan, &args.start)).await
}
