//! `ichor cluster shutdown` (record 0067).

use crate::actions::find::machines_of;
use crate::actions::plan::Plan;
use crate::cli::operation::{EXIT_CODES, StartArgs, start};
use crate::cli::outcome::Outcome;
use crate::runtime::names;

/// Arguments of `ichor cluster shutdown`.
#[derive(Debug, clap::Args)]
#[command(after_long_help = EXIT_CODES)]
pub struct ShutdownArgs {
    /// Name of the cluster.
    #[arg(value_name = "NAME", value_parser = names::object)]
    name: String,
    /// Do not ask for the name of the cluster.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    start: StartArgs,
}

/// Shuts down a cluster.
pub async fn shutdown(args: &ShutdownArgs) -> anyhow::Result<Outcome> {
    let (name, kube) = (&args.name, &args.start.watch.end.kube);
    let (client, namespace) = (kube.client().await?, kube.namespace());
    let machines = machines_of(&client, namespace, name).await?;
    let plan = Plan::shutdown(name, namespace, &machines).unless(args.yes);
    Box::pin(start(&client, &plan, &args.start)).await
}
