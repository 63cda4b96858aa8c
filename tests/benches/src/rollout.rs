//! Measures the time and the memory that Ichor needs for a rolling reboot and for upgrades, in addition to the time of the machines.

use crate::fleet::{self, CLUSTER};
use crate::scale::{memory_of, restart};
use crate::upkeep::converged;
use anyhow::{Result, ensure};
use ichor_core::operations::Procedure;
use ichor_crds::{OperationPhase, TalosCluster, TalosMachine, TalosOperation};
use ichor_ground::World;
use ichor_ground::controller::NAMESPACE;
use ichor_simulator::{NodeHandle, Stage};
use kube::Api;
use kube::api::{ListParams, PostParams};
use serde_json::{Value, json};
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

/// Reboots and upgrades a cluster of each size with a new control plane, and prints a table.
pub async fn run(args: Args) -> Result<()> {
    let mut out = std::io::stdout();
    writeln!(
        out,
        "| machines | operation | batches | time | of the machines | added per batch | peak memory |\n|---|---|---|---|---|---|---|"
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
    let mut rows = Vec::new();
    for (name, spec) in [
        (
            "reboot",
            json!({"kind": "reboot", "rollingReboot": {"maxUnavailable": batch}}),
        ),
        (
            "talos",
            json!({"kind": "talosUpgrade", "talosUpgrade": {"version": "v1.14.9", "maxUnavailable": batch}}),
        ),
        (
            "kubernetes",
            json!({"kind": "kubernetesUpgrade", "kubernetesUpgrade": {"version": "v1.37.9", "maxUnavailable": batch}}),
        ),
    ] {
        rows.push(roll(world, fleet.nodes(), name, spec).await?);
    }
    Ok(rows.join("\n"))
}

/// Carries out one operation, and returns its row. The peak of the memory includes the operations before it.
async fn roll(world: &World, nodes: &[NodeHandle], name: &str, mut spec: Value) -> Result<String> {
    spec["clusterRef"] = json!({"name": CLUSTER});
    let operation = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosOperation",
        "metadata": {"name": name, "namespace": NAMESPACE}, "spec": spec,
    });
    let operation: TalosOperation = serde_json::from_value(operation)?;
    let client = world.plane.client().await?;
    let cluster = Api::<TalosCluster>::namespaced(client.clone(), NAMESPACE)
        .get(CLUSTER)
        .await?;
    let machines = Api::<TalosMachine>::namespaced(client.clone(), NAMESPACE)
        .list(&ListParams::default())
        .await?;
    let plan = Procedure::of(&operation.spec, &cluster, &machines.items, None)
        .map_err(anyhow::Error::msg)?;
    let (count, batches) = (nodes.len(), u16::try_from(plan.batches.len())?);
    let api: Api<TalosOperation> = Api::namespaced(client, NAMESPACE);
    let begin = Instant::now();
    api.create(&PostParams::default(), &operation).await?;
    // A simulated component of Kubernetes restarts at once.
    let away = if name == "kubernetes" {
        Duration::ZERO
    } else {
        time_away(nodes, begin).await?
    };
    loop {
        let status = api.get(name).await?.status.unwrap_or_default();
        if status.phase == OperationPhase::Completed {
            break;
        }
        ensure!(
            status.failure_reason.is_none() && begin.elapsed() < TIMEOUT,
            "{:?}",
            status.conditions
        );
        tokio::time::sleep(POLL * 50).await;
    }
    let (total, away) = (begin.elapsed().as_secs_f64(), away.as_secs_f64());
    let added = (total - away) / f64::from(batches);
    let peak = memory_of(&world.controller)?.peak;
    Ok(format!(
        "| {count} | {name} | {batches} | {total:.0} s | {away:.0} s | {added:.2} s | {peak:.0} MiB |"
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
