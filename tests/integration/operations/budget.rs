//! Tests the shutdown of a cluster whose worker cannot be drained. It needs a controller with a short time limit for workers.

use crate::common;
use crate::operations::{Target, failure, phase};
use anyhow::{Result, ensure};
use ichor_crds::{OperationPhase, TalosOperation};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{ClusterSetup, Controller, GroundCluster, World, ensure_eq, eventually};
use ichor_simulator::{NodeHandle, Timings};
use kube::Api;
use serde_json::json;

const HOUR: u64 = 3_600_000;

/// Waits until the operation `blocked` is as wanted.
async fn seen(
    target: &Target,
    controller: &Controller,
    wanted: impl Fn(&TalosOperation) -> bool,
) -> Result<TalosOperation> {
    let seen = eventually("the operation", async || {
        let operation = target.operations.get("blocked").await?;
        ensure!(wanted(&operation), "{:?}", operation.status);
        Ok(Some(operation))
    });
    seen.await.map_err(|error| controller.explain(&error))
}

#[tokio::test]
async fn record_0067_a_shutdown_that_a_budget_blocks_pauses_and_names_it() -> Result<()> {
    let (plane, options) = World::exclusive(common::ichor()).await?;
    let options = options
        .with("--operation-watch-interval", "200ms")
        .with("--operation-silence", "1s")
        .with("--operation-workers-timeout", "5s");
    let controller = Controller::start(&plane, &options).await?;
    let setup = ClusterSetup {
        workers: 1,
        orphans: 0,
        timings: Timings {
            cordon: HOUR,
            drain: HOUR,
            ..Timings::default()
        },
        ..ClusterSetup::new("blocked")
    };
    let cluster = GroundCluster::start(&plane, &plane, &setup).await?;
    cluster.settled().await?;
    let client = plane.client().await?;
    let target = Target {
        cluster,
        operations: Api::namespaced(client.clone(), NAMESPACE),
        machines: Api::namespaced(client.clone(), NAMESPACE),
        nodes: Api::all(client),
    };
    let nodes = target.cluster.fleet.nodes();
    let control_plane = target.cluster.node("cp-1")?;
    let worker = target.cluster.node("worker-1")?;
    crate::common::budget::run_needed_pod(&target.cluster, &worker.hostname()).await?;

    let shutdown = json!({"kind": "shutdown"});
    target.request("blocked", shutdown).await?;
    let names_budget =
        |it: &TalosOperation| failure(it).is_some_and(|why| why.contains("default/blocked"));
    let paused = seen(&target, &controller, names_budget).await?;
    ensure_eq!(phase(&paused), OperationPhase::Paused);
    ensure!(worker.is_on(), "it did not wait for its pod");
    ensure_eq!(control_plane.calls_of("Shutdown").len(), 0);

    let delete = ["delete", "pdb", "blocked", "-n", "default"];
    target.cluster.kubectl().run(&delete).await?;
    eventually("the worker to be off", async || {
        Ok((!worker.is_on()).then_some(()))
    })
    .await?;
    target.retry("blocked").await?;
    let stopped = eventually("all machines to be off", async || {
        Ok(nodes.iter().all(|node| !node.is_on()).then_some(()))
    });
    stopped.await.map_err(|error| controller.explain(&error))?;

    nodes.iter().for_each(NodeHandle::power_on);
    let is_completed = |it: &TalosOperation| phase(it) == OperationPhase::Completed;
    seen(&target, &controller, is_completed).await?;
    for node in nodes {
        ensure_eq!(node.calls_of("Shutdown").len(), 1);
    }
    Ok(())
}
