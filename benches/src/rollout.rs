//! Measures the time and the memory that Ichor needs for a rolling reboot, in addition to the time of the machines.

use crate::fleet::{self, CLUSTER};
use crate::scale::{memory_of, restart};
use crate::upkeep::converged;
use anyhow::{Context as _, Result, ensure};
use ichor_crds::{OperationPhase, TalosOperation};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{World, eventually};
use ichor_simulator::{NodeHandle, Stage};
use kube::Api;
use serde_json::json;
use std::io::Write as _;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// Interval at which the machines are looked at.
const POLL: Duration = Duration::from_millis(10);
/// Maximum duration of a rollout.
const TIMEOUT: Duration = Duration::from_mins(30);

/// Arguments of the measurement.
#[derive(clap::Args)]
pub struct Args {
    /// The program to measure.
    #[arg(long)]
    ichor: PathBuf,
    /// Sizes of the clusters.
    #[arg(long, value_delimiter = ',', default_value = "100,1000")]
    machines: Vec<u16>,
    /// Number of workers in a batch.
    #[arg(long, default_value_t = 10)]
    batch: u8,
}

/// Reboots a cluster of each size with a new control plane, and prints a table.
pub async fn run(args: Args) -> Result<()> {
    let mut out = std::io::stdout();
    writeln!(
        out,
        "| machines | batches | time | of the machines | added per batch | peak memory |\n|---|---|---|---|---|---|"
    )?;
    for count in args.machines {
        let mut world = World::start_unaudited(&args.ichor).await?;
        let row = measure(&mut world, count, args.batch).await;
        world.stop().await?;
        writeln!(out, "{}", row?)?;
    }
    Ok(())
}

async fn measure(world: &mut World, count: u16, batch: u8) -> Result<String> {
    // By default, a machine that reboots is checked every five seconds, and the result would be this interval.
    world.options = world
        .options
        .clone()
        .with("--operation-watch-interval", "100ms");
    restart(world).await?;
    let (fleet, objects) = fleet::start(&world.plane, count).await?;
    objects.create(&world.plane).await?;
    converged(&world.controller, count).await?;
    let operation = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosOperation",
        "metadata": {"name": CLUSTER, "namespace": NAMESPACE},
        "spec": {"clusterRef": {"name": CLUSTER}, "kind": "reboot", "rollingReboot": {"maxUnavailable": batch}},
    });
    let begin = Instant::now();
    world.plane.kubectl().apply(&operation.to_string()).await?;
    let away = time_away(fleet.nodes(), begin).await?;
    let api: Api<TalosOperation> = Api::namespaced(world.plane.client().await?, NAMESPACE);
    let status = eventually("the end of the rollout", async || {
        Ok(api
            .get(CLUSTER)
            .await?
            .status
            .filter(|it| it.phase == OperationPhase::Completed))
    })
    .await?;
    let (total, away) = (begin.elapsed().as_secs_f64(), away.as_secs_f64());
    let batches = status
        .machines
        .last()
        .and_then(|it| it.batch)
        .context("a batch")?;
    let added = (total - away) / f64::from(batches);
    let peak = memory_of(&world.controller)?.peak;
    Ok(format!(
        "| {count} | {batches} | {total:.0} s | {away:.0} s | {added:.2} s | {peak:.0} MiB |"
    ))
}

/// Waits until every machine has rebooted. Returns the time in which at least one was not running.
async fn time_away(nodes: &[NodeHandle], begin: Instant) -> Result<Duration> {
    let mut left: Vec<_> = nodes.iter().map(|node| (node, node.boot_id())).collect();
    let mut away = Duration::ZERO;
    while !left.is_empty() {
        ensure!(
            begin.elapsed() < TIMEOUT,
            "{} machines have not rebooted",
            left.len()
        );
        let before = Instant::now();
        tokio::time::sleep(POLL).await;
        let mut is_away = false;
        left.retain(|(node, boot)| {
            let runs = node.serving() && node.stage() == Stage::Running;
            is_away |= !runs;
            !runs || node.boot_id() == *boot
        });
        if is_away {
            away += before.elapsed();
        }
    }
    Ok(away)
}
