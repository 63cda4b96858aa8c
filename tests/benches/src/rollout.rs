//! Measures the time, the memory and the writes that Ichor needs for rolling reboots and for upgrades.

use crate::audit::NewEvents;
use crate::figures::number;
use crate::fleet::{self, CLUSTER};
use crate::idle::is_write;
use crate::scale::{memory_of, restart};
use crate::upkeep::{all_report, converged};
use anyhow::{Result, ensure};
use ichor_core::operations::Procedure;
use ichor_crds::conditions::machine::REBOOT_REQUIRED;
use ichor_crds::{OperationPhase, TalosCluster, TalosMachine, TalosOperation};
use ichor_ground::World;
use ichor_ground::controller::NAMESPACE;
use ichor_ground::wait::within;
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
/// Name of the operation that reboots the machines into a patch.
const PATCH: &str = "patch";
/// A variable that only the patch sets. Talos needs a reboot for it.
const VARIABLE: &str = "BENCHMARK";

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
    /// Measure only this operation.
    #[arg(long, value_parser = ["reboot", "talos", "kubernetes", PATCH])]
    only: Option<String>,
}

/// Reboots and upgrades a cluster of each size with a new control plane, and prints a table.
pub async fn run(args: Args) -> Result<()> {
    let mut out = std::io::stdout();
    writeln!(
        out,
        "| machines | operation | batches | time | of the machines | added per batch | peak memory | writes per machine | writes | final status |\n|---|---|---|---|---|---|---|---|---|---|"
    )?;
    for &count in &args.machines {
        let mut world = World::start_unaudited(&args.ichor).await?;
        let row = measure(&mut world, count, &args).await;
        world.stop().await?;
        writeln!(out, "{}", row?)?;
    }
    Ok(())
}

async fn measure(world: &mut World, count: u16, args: &Args) -> Result<String> {
    // By default, a machine that reboots is checked every five seconds, and the result would be this interval.
    world.options = world
        .options
        .clone()
        .with("--operation-watch-interval", "100ms");
    restart(world).await?;
    let (fleet, objects) = fleet::start(&world.plane, count).await?;
    objects.create(&world.plane).await?;
    converged(&world.controller, count).await?;
    let batch = args.batch;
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
        (
            PATCH,
            json!({"kind": "reboot", "rollingReboot": {"maxUnavailable": batch, "onlyRequired": true}}),
        ),
    ] {
        if args.only.as_ref().is_none_or(|only| only == name) {
            rows.push(roll(world, fleet.nodes(), name, spec).await?);
        }
    }
    Ok(rows.join("\n"))
}

/// Returns a TalosOperation for the cluster.
pub fn operation(name: &str, mut spec: Value) -> Value {
    spec["clusterRef"] = json!({"name": CLUSTER});
    json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosOperation",
        "metadata": {"name": name, "namespace": NAMESPACE}, "spec": spec,
    })
}

/// Creates or edits a patch for all machines, which needs a reboot for each new `value`.
pub async fn require_reboots(world: &World, value: &str) -> Result<()> {
    let patch = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosConfigPatch",
        "metadata": {"name": CLUSTER, "namespace": NAMESPACE},
        "spec": {"clusterRef": {"name": CLUSTER}, "patch": format!("machine: {{env: {{{VARIABLE}: {value}}}}}")},
    });
    let kubectl = world.plane.kubectl();
    kubectl.apply(&patch.to_string()).await.map(drop)
}

/// Whether a machine runs the patch of [`require_reboots`] with this value.
pub fn runs_patch(node: &NodeHandle, value: &str) -> bool {
    node.config()
        .is_some_and(|config| config.contains(&format!("{VARIABLE}: {value}")))
}

/// Carries out one operation, and returns its row. The peak of the memory includes the operations before it. The writes include those for
/// the patch, and those after the operation until all machines are up to date.
async fn roll(world: &World, nodes: &[NodeHandle], name: &str, spec: Value) -> Result<String> {
    let count = u16::try_from(nodes.len())?;
    let events = NewEvents::of(world.plane.audit_log())?;
    if name == PATCH {
        require_reboots(world, PATCH).await?;
        within(TIMEOUT, "all machines to require a reboot", async || {
            Ok(all_report(&world.controller, count, REBOOT_REQUIRED)
                .await?
                .then_some(()))
        })
        .await?;
    }
    let operation: TalosOperation = serde_json::from_value(operation(name, spec))?;
    let client = world.plane.client().await?;
    let cluster = Api::<TalosCluster>::namespaced(client.clone(), NAMESPACE)
        .get(CLUSTER)
        .await?;
    let machines = Api::<TalosMachine>::namespaced(client.clone(), NAMESPACE)
        .list(&ListParams::default())
        .await?;
    let plan = Procedure::of(&operation.spec, &cluster, &machines.items, None)
        .map_err(anyhow::Error::msg)?;
    let batches = u16::try_from(plan.batches.len())?;
    let api: Api<TalosOperation> = Api::namespaced(client, NAMESPACE);
    let begin = Instant::now();
    api.create(&PostParams::default(), &operation).await?;
    // A simulated component of Kubernetes restarts at once.
    let away = if name == "kubernetes" {
        Duration::ZERO
    } else {
        time_away(nodes, begin).await?
    };
    let status = loop {
        let status = api.get(name).await?.status.unwrap_or_default();
        if status.phase == OperationPhase::Completed {
            break status;
        }
        ensure!(
            status.failure_reason.is_none() && begin.elapsed() < TIMEOUT,
            "{:?}",
            status.conditions
        );
        tokio::time::sleep(POLL * 50).await;
    };
    let (total, away) = (begin.elapsed().as_secs_f64(), away.as_secs_f64());
    let added = (total - away) / f64::from(batches);
    let peak = memory_of(&world.controller)?.peak;
    converged(&world.controller, count).await?;
    ensure!(
        name != PATCH || nodes.iter().all(|node| runs_patch(node, PATCH)),
        "a machine has rebooted without the patch"
    );
    let writes = write_columns(events, count)?;
    let size = number(serde_json::to_vec(&status)?.len()) / 1000.0;
    Ok(format!(
        "| {count} | {name} | {batches} | {total:.0} s | {away:.0} s | {added:.2} s | {peak:.0} MiB | {writes} | {size:.0} kB |"
    ))
}

/// Returns the writes per machine, and the writes by resource. Leases are left out, because their renewals depend only on the time.
fn write_columns(events: NewEvents, machines: u16) -> Result<String> {
    let mut writes = events.count()?;
    writes.retain(|what, _| is_write(what) && !what.ends_with(" leases"));
    let per_machine = number(writes.values().sum()) / f64::from(machines);
    let by_resource: Vec<String> = writes
        .iter()
        .map(|(what, times)| format!("{times} × {what}"))
        .collect();
    Ok(format!("{per_machine:.1} | {}", by_resource.join(", ")))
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
