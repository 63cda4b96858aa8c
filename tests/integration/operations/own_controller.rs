//! Tests that hold the requests of a controller or kill it, so each of them needs its own one.

use crate::common;
use crate::operations::{Target, condition, failure, phase};
use anyhow::{Context as _, Result, bail, ensure};
use ichor_core::operations::{Entry, OperationFacts, entry};
use ichor_crds::conditions::machine::CLUSTER_SHUTTING_DOWN;
use ichor_crds::conditions::{SHUTDOWN, WAITING};
use ichor_crds::{OperationPhase, RETRY, TalosOperation};
use ichor_ground::controller::{NAMESPACE, SHORT_DEADLINE};
use ichor_ground::proxy::{Gate, Proxy, Seen, Verdict, When};
use ichor_ground::{
    ClusterSetup, ControlPlane, Controller, GroundCluster, World, ensure_eq, eventually, promptly,
};
use ichor_simulator::{Action, Fault, NodeHandle, Stage, Subnet};
use kube::{Api, ResourceExt};
use serde_json::json;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::{Mutex, Semaphore};

/// The tests use the same control plane one after the other, because another one needs seconds of processor time to start.
static TURN: Mutex<()> = Mutex::const_new(());

/// Returns a cluster with one control plane.
fn setup(name: &str, workers: u8) -> ClusterSetup {
    ClusterSetup {
        workers,
        orphans: 0,
        ..ClusterSetup::new(name)
    }
}

/// Starts a cluster whose objects are in `plane`.
async fn start(plane: &ControlPlane, setup: &ClusterSetup) -> Result<Target> {
    let cluster = GroundCluster::start(plane, plane, setup).await?;
    cluster.settled().await?;
    let client = plane.client().await?;
    Ok(Target {
        cluster,
        operations: Api::namespaced(client.clone(), NAMESPACE),
        machines: Api::namespaced(client.clone(), NAMESPACE),
        nodes: Api::all(client),
    })
}

/// Waits until an operation is as wanted.
async fn seen(
    target: &Target,
    controller: &Controller,
    name: &str,
    wanted: impl Fn(&TalosOperation) -> bool,
) -> Result<TalosOperation> {
    let seen = eventually(name, async || {
        let operation = target.operations.get(name).await?;
        ensure!(wanted(&operation), "{:?}", operation.status);
        Ok(Some(operation))
    });
    seen.await.map_err(|error| controller.explain(&error))
}

/// Returns the answer of a machine that does not carry out a request, because another sequence runs.
fn refusal() -> Action {
    Action::Refuse {
        code: 9,
        message: "another sequence is in progress".to_owned(),
    }
}

/// Holds the patches of operations until `held` is closed. `first` decides about the first one.
fn hold_patches(held: Arc<Semaphore>, first: Verdict) -> Gate {
    let is_first = Arc::new(AtomicBool::new(true));
    Arc::new(move |seen: Seen| {
        let (held, is_first) = (Arc::clone(&held), Arc::clone(&is_first));
        Box::pin(async move {
            let is_patch = seen.method == "PATCH" && seen.path.contains("/talosoperations/");
            if is_patch && seen.when == When::Before {
                held.acquire().await.ok();
                if is_first.swap(false, Ordering::Relaxed) {
                    return first;
                }
            }
            Verdict::Pass
        })
    })
}

/// The times in a status have a resolution of one second.
#[test]
fn record_0095_two_requests_in_the_same_second_are_two_retries() -> Result<()> {
    let operation = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosOperation",
        "metadata": {"name": "twice", "annotations": {RETRY: "true"}},
        "spec": {"clusterRef": {"name": "prod"}, "kind": "reboot", "node": {"name": "worker-7"}},
        "status": {"phase": "Paused", "failureReason": "no answer", "lastRetry": "2026-10-27T10:00:00Z"},
    });
    let snapshot = OperationFacts {
        superseded_by: None,
        now: "2026-10-27T10:00:00.5Z".parse()?,
        operation: serde_json::from_value(operation)?,
        cluster: None,
        machines: Vec::new(),
        own_node: None,
        is_own_cluster: false,
        known: Duration::ZERO,
        leads_since: "2026-10-27T09:00:00Z".parse()?,
    };
    let begins = entry(&snapshot);
    ensure!(matches!(begins, Entry::Retry(_)), "{begins:?}");
    Ok(())
}

/// "a concurrent edit is not overwritten (the patch fails and the reconcile retries)", and "any value other than `true` is ignored and left in
/// place".
#[tokio::test]
async fn record_0095_an_edit_during_a_retry_is_kept_and_the_step_runs_once() -> Result<()> {
    let _turn = TURN.lock().await;
    let (plane, mut options) = World::exclusive(common::ichor()).await?;
    let removal = Arc::new(Semaphore::new(0));
    let gate = hold_patches(Arc::clone(&removal), Verdict::Pass);
    let proxy = Proxy::start(&plane, gate).await?;
    options.server = Some(proxy.url());
    let controller = Controller::start(&plane, &options).await?;
    let target = start(&plane, &setup("edited", 1)).await?;
    let worker = target.cluster.node("worker-1")?;
    worker.fault(Fault::on("Reboot", refusal()));
    let reboot = json!({"kind": "reboot", "node": {"name": worker.hostname()}});
    target.request("edited", reboot).await?;
    let has_failed = |it: &TalosOperation| failure(it).is_some();
    seen(&target, &controller, "edited", has_failed).await?;
    ensure_eq!(worker.calls_of("Reboot").len(), 1);

    target.retry("edited").await?;
    // Now the controller removes the request, which is held.
    let is_retried = |it: &TalosOperation| failure(it).is_none();
    seen(&target, &controller, "edited", is_retried).await?;
    let edit = json!({"metadata": {"annotations": {RETRY: "later"}}});
    target.change("edited", &edit).await?;
    removal.close();
    let failed = seen(&target, &controller, "edited", has_failed).await?;
    ensure_eq!(worker.calls_of("Reboot").len(), 2);
    let value = failed.annotations().get(RETRY);
    ensure_eq!(value.map(String::as_str), Some("later"));
    Ok(())
}

/// "If the removal fails, … the step is never run twice for one request". The cache of the controller keeps the request until the end
/// [read-live-before-acting].
#[tokio::test]
async fn record_0095_a_failed_removal_and_a_stale_cache_repeat_no_step() -> Result<()> {
    let _turn = TURN.lock().await;
    let (plane, options) = World::exclusive(common::ichor()).await?;
    let mut options = options.with("--operation-watch-interval", "200ms");
    let removal = Arc::new(Semaphore::new(0));
    let gate = hold_patches(Arc::clone(&removal), Verdict::Answer(500));
    let proxy = Proxy::start(&plane, gate).await?;
    options.server = Some(proxy.url());
    let controller = Controller::start(&plane, &options).await?;
    let target = start(&plane, &setup("behind", 1)).await?;
    let worker = target.cluster.node("worker-1")?;
    worker.fault(Fault::on("Reboot", refusal()).times(1));
    let reboot = json!({"kind": "reboot", "node": {"name": worker.hostname()}});
    target.request("behind", reboot).await?;
    let has_failed = |it: &TalosOperation| failure(it).is_some();
    seen(&target, &controller, "behind", has_failed).await?;

    target.retry("behind").await?;
    let is_retried = |it: &TalosOperation| failure(it).is_none();
    seen(&target, &controller, "behind", is_retried).await?;
    proxy.mute_watches();
    removal.close();
    let is_completed = |it: &TalosOperation| phase(it) == OperationPhase::Completed;
    let completed = seen(&target, &controller, "behind", is_completed).await?;
    ensure_eq!(worker.calls_of("Reboot").len(), 2);
    let is_left = completed.annotations().contains_key(RETRY);
    ensure!(!is_left, "{completed:?}");
    Ok(())
}

/// The controller runs on a worker, and does not know this from `kubernetesAccess`. Another worker rejects the first request, and returns at a new
/// address. The last one is off from the start. The control plane rejects its first request, too.
#[tokio::test]
async fn record_0067_a_controller_inside_the_cluster_completes_its_shutdown() -> Result<()> {
    let _turn = TURN.lock().await;
    let (plane, options) = World::exclusive(common::ichor()).await?;
    let mut options = options
        .with("--operation-watch-interval", "200ms")
        .with("--operation-silence", "1s");
    let own_node = ("NODE_NAME".to_owned(), "inside-worker-1".to_owned());
    options.env.push(own_node);
    let mut controller = Controller::start(&plane, &options).await?;
    let inside = ClusterSetup {
        access: "bundle",
        ..setup("inside", 3)
    };
    let target = start(&plane, &inside).await?;
    let nodes = target.cluster.fleet.nodes();
    let [control_plane, own, busy, off] = nodes else {
        bail!("not four machines");
    };
    busy.fault(Fault::on("Shutdown", refusal()).times(1));
    control_plane.fault(Fault::on("Shutdown", refusal()).times(1));
    busy.move_at_boot(Subnet::claim()?.address(1));
    off.power_off();
    target
        .request("inside", json!({"kind": "shutdown"}))
        .await?;
    let stops = || own.stage() == Stage::ShuttingDown;
    let stopped = promptly("the machine of the controller to stop", stops).await;
    stopped.map_err(|error| controller.explain(&error))?;
    controller.kill_with_lease(&plane).await?;
    eventually("all machines to be off", async || {
        Ok(nodes.iter().all(|node| !node.is_on()).then_some(()))
    })
    .await?;
    let asked = |node: &NodeHandle| node.calls_of("Shutdown").last().map(|call| call.time);
    let is_last = asked(control_plane) < asked(own);
    ensure!(is_last, "the control plane was asked after it");

    // The workers return first.
    nodes.iter().rev().for_each(NodeHandle::power_on);
    controller = Controller::start(&plane, &options).await?;
    let is_completed = |it: &TalosOperation| phase(it) == OperationPhase::Completed;
    let completed = seen(&target, &controller, "inside", is_completed).await?;
    let mark = condition(&completed, SHUTDOWN).context("a condition Shutdown")?;
    ensure_eq!(mark.status, "False");
    let requests = nodes.iter().map(|node| node.calls_of("Shutdown").len());
    ensure_eq!(requests.collect::<Vec<_>>(), [2, 1, 2, 0]);
    Ok(())
}

/// A worker loses its network for a moment while its pods are evicted. Later it is switched off, and never comes back.
#[tokio::test]
async fn record_0067_a_shutdown_that_cannot_finish_is_deleted() -> Result<()> {
    let _turn = TURN.lock().await;
    let (plane, options) = World::exclusive(common::ichor()).await?;
    let options = options
        .with("--operation-watch-interval", "200ms")
        .with("--operation-silence", SHORT_DEADLINE);
    let controller = Controller::start(&plane, &options).await?;
    let target = start(&plane, &setup("lost", 1)).await?;
    let (control_plane, worker) = (
        target.cluster.node("cp-1")?,
        target.cluster.node("worker-1")?,
    );
    let stalls = Action::Stall { serving: true };
    worker.fault(Fault::on("Shutdown", stalls).times(1));
    target.request("lost", json!({"kind": "shutdown"})).await?;
    let stops = || worker.stage() == Stage::ShuttingDown;
    promptly("the worker to stop", stops).await?;
    worker.fault(Fault::always(Action::CloseConnections).times(3));
    let is_over = || worker.faults().is_empty();
    promptly("the end of the network loss", is_over).await?;
    let last = || worker.calls().last().map(|call| call.connection);
    let before = last();
    let looks_again = || last() > before.map(|number| number + 1);
    promptly("the controller to look again", looks_again).await?;
    ensure_eq!(control_plane.calls_of("Shutdown").len(), 0);

    worker.power_off();
    let is_shut_down = |it: &TalosOperation| phase(it) == OperationPhase::ShutDown;
    seen(&target, &controller, "lost", is_shut_down).await?;
    promptly("the control plane to be off", || !control_plane.is_on()).await?;
    control_plane.power_on();
    let reboot = json!({"kind": "reboot", "node": {"name": control_plane.hostname()}});
    target.request("lost-reboot", reboot).await?;
    let waits = |it: &TalosOperation| {
        condition(it, WAITING).is_some_and(|one| one.reason == CLUSTER_SHUTTING_DOWN)
    };
    seen(&target, &controller, "lost-reboot", waits).await?;

    let delete = ["delete", "talosoperation", "lost", "-n", NAMESPACE];
    target.cluster.kubectl().run(&delete).await?;
    let is_completed = |it: &TalosOperation| phase(it) == OperationPhase::Completed;
    seen(&target, &controller, "lost-reboot", is_completed).await?;
    ensure_eq!(worker.calls_of("Shutdown").len(), 1);
    Ok(())
}

/// Its Pods have no budget left, as on a single machine.
#[tokio::test]
async fn ichor_reboots_its_own_machine_last_and_does_not_evict_itself() -> Result<()> {
    let _turn = TURN.lock().await;
    let (plane, options) = World::exclusive(common::ichor()).await?;
    let options = options
        .with("--operation-watch-interval", "200ms")
        .with("--operation-own-node", "home-cp-1");
    let controller = Controller::start(&plane, &options).await?;
    let target = start(&plane, &setup("home", 1)).await?;
    let labels = json!({"app.kubernetes.io/name": "ichor", "app": "home"});
    let metadata = json!({"name": options.name, "namespace": NAMESPACE, "labels": labels});
    let container = json!({
        "name": "main", "image": "example.com/ichor",
        "securityContext": {"allowPrivilegeEscalation": false, "runAsNonRoot": true, "capabilities": {"drop": ["ALL"]}, "seccompProfile": {"type": "RuntimeDefault"}},
    });
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": {"nodeName": "home-cp-1", "containers": [container]}});
    let uid = target
        .cluster
        .kubectl()
        .create(&pod)
        .await?
        .metadata
        .uid
        .context("a UID")?;
    let budget = json!({
        "apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": metadata,
        "spec": {"maxUnavailable": 0, "selector": {"matchLabels": labels}},
    });
    target.cluster.kubectl().create(&budget).await?;
    let kubectl = target.cluster.kubectl();
    let plan =
        crate::cli::terminal::run(kubectl, &["cluster", "reboot", "home", "--dry-run"], "").await?;
    crate::cli::terminal::check_order(
        &plan,
        &["1 home-worker-1 draining", "2 home-cp-1 the same"],
    )?;
    target
        .request("home", json!({"kind": "reboot", "rollingReboot": {}}))
        .await?;
    seen(&target, &controller, "home", |it| {
        phase(it) == OperationPhase::Completed
    })
    .await?;
    let rebooted = |name: &str| {
        anyhow::Ok(
            target
                .cluster
                .node(name)?
                .calls_of("Reboot")
                .first()
                .context("a reboot")?
                .time,
        )
    };
    ensure!(rebooted("worker-1")? < rebooted("cp-1")?);
    let get = [
        "get",
        "pod",
        &options.name,
        "-n",
        NAMESPACE,
        "-o",
        "jsonpath={.metadata.uid}{.metadata.deletionTimestamp}",
    ];
    ensure_eq!(kubectl.run(&get).await?, uid);
    Ok(())
}
