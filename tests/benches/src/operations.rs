//! Measures the time that operations need in addition to that of their machines.

use crate::admission::milliseconds;
use crate::confirm::now;
use crate::figures::quantile;
use crate::report::Table;
use crate::scale::create;
use anyhow::Result;
use ichor_crds::{OperationPhase, TalosOperation};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{ClusterSetup, World, eventually, promptly};
use ichor_simulator::{NodeHandle, Stage};
use kube::Api;
use serde_json::{Value, json};
use std::iter::once;
use std::time::{Duration, Instant};

/// Flags of the controller. By default, it checks a machine that reboots every five seconds, and the result would be this interval.
pub const FLAGS: &[&str] = &["--operation-watch-interval=100ms"];
/// Name of the cluster.
const CLUSTER: &str = "rebooted";
/// Number of workers that are rebooted.
const WORKERS: u8 = 20;

/// The results, in ascending order.
pub struct Operations {
    /// Times from the creation of an operation until the machine gets the request.
    requested: Vec<Duration>,
    /// Times from the return of a machine until its operation is completed.
    completed: Vec<Duration>,
}

/// Reboots the workers of a cluster, one after the other.
pub async fn measure(world: &World) -> Result<Operations> {
    let setup = ClusterSetup {
        workers: WORKERS,
        orphans: 0,
        ..ClusterSetup::with_talos_1_14(CLUSTER)
    };
    let cluster = world.cluster(&setup).await?;
    cluster.settled().await?;
    let api: Api<TalosOperation> = Api::namespaced(world.plane.client().await?, NAMESPACE);
    let (mut requested, mut completed) = (Vec::new(), Vec::new());
    for number in 1..=WORKERS {
        let worker = cluster.node(&format!("worker-{number}"))?;
        let (request, end) = reboot(&api, &worker).await?;
        requested.push(request);
        completed.push(end);
    }
    requested.sort_unstable();
    completed.sort_unstable();
    Ok(Operations {
        requested,
        completed,
    })
}

/// Reboots a machine. Returns both times.
async fn reboot(api: &Api<TalosOperation>, node: &NodeHandle) -> Result<(Duration, Duration)> {
    let (name, boot) = (node.hostname(), node.boot_id());
    let begin = now();
    create(api, once(operation(&name))).await?;
    let requested = eventually("the request for a reboot", async || {
        Ok(node.calls_of("Reboot").first().map(|call| call.time))
    })
    .await?;
    promptly("the machine to return", || {
        node.boot_id() != boot && node.stage() == Stage::Running
    })
    .await?;
    let returned = Instant::now();
    eventually("the operation to complete", async || {
        let status = api.get(&name).await?.status.unwrap_or_default();
        Ok((status.phase == OperationPhase::Completed).then_some(()))
    })
    .await?;
    let completed = returned.elapsed();
    Ok((begin.duration_until(requested).unsigned_abs(), completed))
}

fn operation(node: &str) -> Value {
    json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosOperation",
        "metadata": {"name": node, "namespace": NAMESPACE},
        "spec": {"clusterRef": {"name": CLUSTER}, "kind": "reboot", "node": {"name": node}},
    })
}

/// Returns the table of the report.
pub fn table(operations: &Operations) -> Table {
    let times = [
        (
            "from the creation of the operation to the request at the machine",
            &operations.requested,
        ),
        (
            "from the return of the machine to the end of the operation",
            &operations.completed,
        ),
    ];
    let at =
        |times: &[Duration], permille| format!("{:.0}", milliseconds(quantile(times, permille)));
    Table {
        title: format!("Reboots of {WORKERS} machines, one after the other"),
        summary: format!(
            "Half of the machines get the request within {} ms. Half of the operations end within {} ms after the return of the machine.",
            at(&operations.requested, 500),
            at(&operations.completed, 500)
        ),
        head: vec!["time", "p50, ms", "maximum, ms"],
        rows: times
            .map(|(what, times)| vec![what.to_owned(), at(times, 500), at(times, 1000)])
            .into(),
    }
}
