//! Measures `ichor history` beside `kubectl get`, and what a full history adds to the memory of the controller.

use crate::confirm::now;
use crate::figures::median;
use crate::fleet::{self, CLUSTER};
use crate::rollout::operation;
use crate::scale::{restart, settled_memory};
use crate::small::time;
use crate::upkeep::converged;
use anyhow::{Context as _, Result};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use ichor_crds::{
    ApprovalRecord, ChangeContent, ChangedSetting, ClusterChange, ClusterHistory, DriftCorrection,
    HISTORY_MAX, MachineHistory, Receipt, TalosCluster, TalosMachine, TalosOperation,
    VersionChange, VersionedComponent,
};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{World, control_plane, eventually};
use jiff::Timestamp;
use kube::api::{ListParams, Patch, PatchParams, PostParams};
use kube::{Api, Client, ResourceExt as _};
use serde_json::{Value, json};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Number of measured runs of each command.
const RUNS: usize = 11;
/// Number of starts of the controller after which its memory is measured.
const STARTS: usize = 3;
/// Number of completed rollouts, each with an entry for every machine.
const ROLLOUTS: usize = 3;

/// Arguments of the measurement.
#[derive(clap::Args)]
pub struct Args {
    /// The program to measure.
    #[arg(long)]
    ichor: PathBuf,
    /// Sizes of the clusters.
    #[arg(long, value_delimiter = ',', default_value = "6,1000")]
    machines: Vec<u16>,
}

/// Measures a cluster of each size with a new control plane, and prints a table.
pub async fn run(args: Args) -> Result<()> {
    let mut out = std::io::stdout();
    writeln!(
        out,
        "| machines | `ichor history` | with `--machine` | `kubectl get talosmachines` | ratio | memory without a history | with a full one | ratio |\n|---|---|---|---|---|---|---|---|"
    )?;
    for &count in &args.machines {
        let mut world = World::start_unaudited(&args.ichor).await?;
        let row = measure(&mut world, count, &args.ichor).await;
        world.stop().await?;
        writeln!(out, "{}", row?)?;
    }
    Ok(())
}

async fn measure(world: &mut World, count: u16, ichor: &Path) -> Result<String> {
    world.options = world.options.clone().with("--machine-probe-interval", "2m");
    restart(world).await?;
    let (_fleet, objects) = fleet::start(&world.plane, count).await?;
    objects.create(&world.plane).await?;
    converged(&world.controller, count).await?;
    let client = as_controller(world).await?;
    let machines = Api::<TalosMachine>::namespaced(client.clone(), NAMESPACE);
    add_rollouts(
        world,
        &client,
        &machines.list(&ListParams::default()).await?.items,
    )
    .await?;
    let empty = memory_after_start(world, count).await?;

    // Fifty real rollouts would take hours, so their records are written directly.
    let last = last_change()?;
    fill_cluster(&client, &last).await?;
    stream::iter(machines.list(&ListParams::default()).await?)
        .map(|machine| fill_machine(&machines, machine.name_any(), &last))
        .buffer_unordered(8)
        .try_collect::<()>()
        .await?;
    let full = memory_after_start(world, count).await?;

    let kubectl = world.plane.kubectl().bin().join("kubectl");
    let commands: [(&Path, &[&str]); 3] = [
        (ichor, &["history"]),
        (ichor, &["history", "--machine", "node-4"]),
        (&kubectl, &["get", "talosmachines", "--all-namespaces"]),
    ];
    let mut times = [const { Vec::new() }; 3];
    for _ in 0..=RUNS {
        for ((program, arguments), times) in commands.iter().zip(&mut times) {
            times.push(time(world, program, arguments, 0).await?);
        }
    }
    // The first run fills kubectl's cache of the API's resources.
    let [all, one, peer] = times.map(|times| median(times.into_iter().skip(1)));
    Ok(format!(
        "| {count} | {all:.0} ms | {one:.0} ms | {peer:.0} ms | {:.2} | {empty:.1} MiB | {full:.1} MiB | {:.2} |",
        all / peer,
        full / empty
    ))
}

/// Returns the median memory of a new controller that has read all machines, in MiB.
async fn memory_after_start(world: &mut World, count: u16) -> Result<f64> {
    let mut samples = Vec::new();
    for _ in 0..STARTS {
        restart(world).await?;
        converged(&world.controller, count).await?;
        tokio::time::sleep(Duration::from_millis(20) * count.into()).await;
        samples.push(settled_memory(&world.controller).await?.now);
    }
    Ok(median(samples))
}

/// Returns a client that may write statuses [only-controller-writes-status].
async fn as_controller(world: &World) -> Result<Client> {
    let name = format!("system:serviceaccount:{NAMESPACE}:ichor-controller");
    let kubectl = world.plane.kubectl_as(&name, &["system:masters"])?;
    control_plane::client(kubectl.kubeconfig()).await
}

/// Stores completed rolling reboots. They are paused, so that the controller begins none of them.
async fn add_rollouts(world: &World, client: &Client, machines: &[TalosMachine]) -> Result<()> {
    let time = &machines
        .first()
        .context("a machine")?
        .metadata
        .creation_timestamp;
    let entry = |machine: &TalosMachine| {
        json!({
            "name": machine.name_any(), "hostname": machine.hostname(), "phase": "Completed", "batch": 1, "attempt": 1,
            "bootID": machine.name_any(), "recordedRequest": "Reboot", "wasHealthy": true,
            "startedAt": time, "recordedAt": time, "acceptedAt": time, "completedAt": time,
        })
    };
    let entries: Vec<Value> = machines.iter().map(entry).collect();
    let status = json!({"status": {"format": 1, "phase": "Completed", "startedAt": time, "completedAt": time, "machines": entries}});
    let operations = Api::<TalosOperation>::namespaced(client.clone(), NAMESPACE);
    let as_person = Api::<TalosOperation>::namespaced(world.plane.client().await?, NAMESPACE);
    for number in 0..ROLLOUTS {
        let name = format!("reboot-{number}");
        let spec = json!({"kind": "reboot", "rollingReboot": {}, "paused": true});
        let request = serde_json::from_value(operation(&name, spec))?;
        eventually("a rollout to be admitted", async || {
            Ok(Some(
                as_person.create(&PostParams::default(), &request).await?,
            ))
        })
        .await?;
        operations
            .patch_status(&name, &PatchParams::default(), &Patch::Merge(&status))
            .await?;
    }
    Ok(())
}

/// Returns the ID of the edit in a repeated change.
fn edit_id(number: usize) -> i64 {
    500_000_000_000 + i64::try_from(number).unwrap_or_default()
}

/// Returns the newest change of the history.
fn last_change() -> Result<ClusterChange> {
    let now = now().strftime("%FT%TZ").to_string();
    let edit = json!({"id": edit_id(HISTORY_MAX), "kind": "Patch", "name": "tuning", "action": "Edited", "by": "alice", "at": now});
    let setting = json!({"path": "machine.sysctls.vm.max_map_count", "value": "262144"});
    Ok(serde_json::from_value(json!({
        "number": HISTORY_MAX, "seenAt": now, "content": {"edits": [edit], "settings": [setting]},
        "outcome": "Applied", "machines": 1, "changedMachines": 1,
    }))?)
}

/// Fills each list in the history of the cluster. Every earlier change has as many settings as are listed.
async fn fill_cluster(client: &Client, last: &ClusterChange) -> Result<()> {
    let clusters = Api::<TalosCluster>::namespaced(client.clone(), NAMESPACE);
    let setting = |number| ChangedSetting {
        path: format!("machine.sysctls.net.core.setting_{number}"),
        value: Some("262144".to_owned()),
        removed: false,
    };
    let content = ChangeContent {
        settings: (0..ChangeContent::SETTINGS_MAX).map(setting).collect(),
        ..last.content.clone()
    };
    let earlier = |number: usize| {
        let mut change = ClusterChange {
            number: i64::try_from(number).unwrap_or_default(),
            seen_at: day_before(last.seen_at.0).into(),
            content: content.clone(),
            ..last.clone()
        };
        change.content.edits[0].id = edit_id(number);
        change
    };
    let changes = (1..HISTORY_MAX)
        .map(earlier)
        .chain([last.clone()])
        .collect();
    let correction = |number| DriftCorrection {
        at: last.seen_at.clone(),
        machine: format!("removed-{number}"),
        hostname: None,
        failed: false,
        content: ChangeContent {
            edits: Vec::new(),
            ..content.clone()
        },
    };
    let corrections = (0..HISTORY_MAX).map(correction).collect();
    let approval = |number| ApprovalRecord {
        at: last.seen_at.clone(),
        machine: format!("removed-{number}"),
        hostname: None,
        role: None,
        adopted: false,
        by: Some("alice".to_owned()),
    };
    let history = ClusterHistory {
        changes,
        corrections,
        approvals: (0..HISTORY_MAX).map(approval).collect(),
    };
    let status = Patch::Merge(json!({"status": {"history": history}}));
    clusters
        .patch_status(CLUSTER, &PatchParams::default(), &status)
        .await?;
    Ok(())
}

/// Fills the history of a machine.
async fn fill_machine(
    machines: &Api<TalosMachine>,
    name: String,
    last: &ClusterChange,
) -> Result<()> {
    let receipt = |number| Receipt {
        at: match number {
            HISTORY_MAX => last.seen_at.clone(),
            _ => day_before(last.seen_at.0).into(),
        },
        edits: [edit_id(number)].into(),
        failed: false,
    };
    let receipts: Vec<_> = (1..=HISTORY_MAX).map(receipt).collect();
    let change =
        json!({"seenAt": last.seen_at, "receivedAt": last.seen_at, "content": last.content});
    let version = VersionChange {
        at: day_before(last.seen_at.0).into(),
        component: VersionedComponent::Talos,
        from: "v1.14.2".to_owned(),
        to: "v1.14.3".to_owned(),
    };
    let versions = vec![version; MachineHistory::VERSIONS_MAX];
    let status = Patch::Merge(
        json!({"status": {"history": {"lastChange": change, "receipts": receipts, "versions": versions}}}),
    );
    machines
        .patch_status(&name, &PatchParams::default(), &status)
        .await?;
    Ok(())
}

fn day_before(time: Timestamp) -> Timestamp {
    time - Duration::from_hours(24)
}
