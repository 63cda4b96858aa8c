//! Tests operations that stop or remove machines (records 0067 and 0095).

mod budget;
mod ends;
mod hardware;
mod health;
mod images;
mod kubernetes;
mod own_controller;
mod power_cut;
mod preflight;
mod releases;
mod repeats;
mod restarts;
mod rollouts;
pub mod storage;
mod surprises;
mod time;
mod upgrades;
mod upsd;
mod volumes;
mod window;

use crate::common;
use anyhow::{Context as _, Result, ensure};
use ichor_core::git::repeats::Harm;
use ichor_crds::conditions::machine::{CLUSTER_SHUTTING_DOWN, CLUSTER_TRANSITIONING};
use ichor_crds::conditions::{SHUTDOWN, WAITING};
use ichor_crds::{ABANDON, OperationPhase, RETRY, TalosMachine, TalosOperation};
use ichor_ground::controller::{NAMESPACE, SHORT_DEADLINE};
use ichor_ground::{
    ClusterSetup, ControlPlane, GroundCluster, OwnWorld, SharedWorld, World, ensure_eq, eventually,
};
use ichor_simulator::{Action, Fault, NodeHandle};
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::{Api, ResourceExt};
use serde_json::{Value, json};

/// Flags with which the controller checks operations often.
const INTERVALS: &[(&str, &str)] = &[
    ("--operation-watch-interval", "500ms"),
    ("--operation-silence", "1s"),
];

/// Returns the world of the calling test. It is shared, unless the test has called [`own_ground`].
async fn ground() -> Result<&'static World> {
    static GROUND: SharedWorld = SharedWorld::new();
    GROUND
        .get(World::start_with(common::ichor(), INTERVALS))
        .await
}

/// Gives the test of an expiry its own world, in which that deadline is short.
async fn own_ground(deadline: &str, value: &str) -> Result<OwnWorld> {
    let flags = [INTERVALS, &[(deadline, value)]].concat();
    OwnWorld::start(common::ichor(), &flags).await
}

/// A cluster, and the operations on it.
struct Target {
    cluster: GroundCluster,
    operations: Api<TalosOperation>,
    machines: Api<TalosMachine>,
    nodes: Api<Node>,
}

impl Target {
    async fn start(name: &str, control_planes: u8, workers: u8) -> Result<Self> {
        let setup = ClusterSetup {
            control_planes,
            workers,
            orphans: 0,
            ..ClusterSetup::new(name)
        };
        Self::start_as(&setup).await
    }

    async fn start_as(setup: &ClusterSetup) -> Result<Self> {
        Self::start_in(&ground().await?.plane, setup).await
    }

    /// Starts a cluster whose Nodes are in `kubernetes`.
    async fn start_in(kubernetes: &ControlPlane, setup: &ClusterSetup) -> Result<Self> {
        let plane = &ground().await?.plane;
        let cluster = GroundCluster::start(plane, kubernetes, setup).await?;
        cluster.settled().await?;
        let client = plane.client().await?;
        Ok(Self {
            cluster,
            operations: Api::namespaced(client.clone(), NAMESPACE),
            machines: Api::namespaced(client, NAMESPACE),
            nodes: Api::all(kubernetes.client().await?),
        })
    }

    /// Creates an operation on the cluster.
    async fn request(&self, name: &str, mut spec: Value) -> Result<()> {
        spec["clusterRef"] = json!({"name": self.cluster.name});
        let operation = json!({
            "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosOperation",
            "metadata": {"name": name, "namespace": NAMESPACE}, "spec": spec,
        });
        let kubectl = self.cluster.kubectl();
        let kind = serde_json::from_value(operation["spec"]["kind"].clone())?;
        // The cluster has just been applied, so an applied wipe would be a copy.
        if Harm::of(kind) == Some(Harm::Wipe) {
            return kubectl.create(&operation).await.map(drop);
        }
        kubectl.apply(&operation.to_string()).await.map(drop)
    }

    /// Hides that the cluster was applied. That replaces the wait for the hour in which each applied wipe is a copy.
    async fn skip_first_hour(&self) -> Result<()> {
        let (kubectl, name) = (self.cluster.kubectl(), &self.cluster.name);
        let change = json!({"metadata": {"managedFields": [{}]}});
        let changed = kubectl.merge("taloscluster", name, &change, &[]).await?;
        ensure!(changed.ok, "{changed:?}");
        Ok(())
    }

    async fn change(&self, name: &str, change: &Value) -> Result<()> {
        let kubectl = self.cluster.kubectl();
        let changed = kubectl.merge("talosoperation", name, change, &[]).await?;
        ensure!(changed.ok, "{changed:?}");
        Ok(())
    }

    /// Runs the failed step of an operation again.
    async fn retry(&self, name: &str) -> Result<()> {
        let change = json!({"metadata": {"annotations": {RETRY: "true"}}});
        self.change(name, &change).await
    }

    /// Waits until an operation is as wanted.
    async fn seen(
        &self,
        name: &str,
        wanted: impl Fn(&TalosOperation) -> bool,
    ) -> Result<TalosOperation> {
        let seen = eventually(name, async || {
            let operation = self.operations.get(name).await?;
            ensure!(wanted(&operation), "{:?}", operation.status);
            Ok(Some(operation))
        });
        let controller = &ground().await?.controller;
        seen.await.map_err(|error| controller.explain(&error))
    }

    /// Waits until the status of an operation has this text.
    async fn says(&self, name: &str, text: &str) -> Result<()> {
        let has_text = |seen: &TalosOperation| format!("{:?}", seen.status).contains(text);
        self.seen(name, has_text).await.map(drop)
    }

    async fn completed(&self, name: &str) -> Result<TalosOperation> {
        let is_completed = |it: &TalosOperation| phase(it) == OperationPhase::Completed;
        self.seen(name, is_completed).await
    }

    async fn is_cordoned(&self, node: &NodeHandle) -> Result<bool> {
        let node = self.nodes.get(&node.hostname()).await?;
        Ok(node.spec.and_then(|spec| spec.unschedulable) == Some(true))
    }

    /// Whether a machine has neither a Kubernetes Node nor a TalosMachine.
    async fn is_removed(&self, node: &NodeHandle) -> Result<bool> {
        let machine = self.machines.get_opt(&node.uuid().to_lowercase()).await?;
        let node = self.nodes.get_opt(&node.hostname()).await?;
        Ok(machine.is_none() && node.is_none())
    }
}

fn phase(operation: &TalosOperation) -> OperationPhase {
    let status = operation.status.as_ref();
    status.map_or_default(|status| status.phase)
}

fn failure(operation: &TalosOperation) -> Option<&str> {
    operation.status.as_ref()?.failure_reason.as_deref()
}

fn condition<'a>(operation: &'a TalosOperation, kind: &str) -> Option<&'a Condition> {
    let mut conditions = operation.status.as_ref()?.conditions.iter();
    conditions.find(|one| one.type_ == kind)
}

/// [at-most-once]
#[tokio::test]
async fn record_0095_a_reboot_that_failed_runs_again_only_on_request() -> Result<()> {
    let _ground = own_ground("--operation-observe-timeout", SHORT_DEADLINE).await?;
    let target = Target::start("rebooted", 1, 1).await?;
    let worker = target.cluster.node("worker-1")?;
    let (name, boot) = (worker.hostname(), worker.boot_id());
    // Talos accepts the first reboot and does not carry it out.
    worker.fault(Fault::on("Reboot", Action::Ignore).times(1));
    let reboot = json!({"kind": "reboot", "paused": true, "node": {"name": name}});
    target.request("rebooted", reboot).await?;
    let is_paused = |it: &TalosOperation| phase(it) == OperationPhase::Paused;
    target.seen("rebooted", is_paused).await?;
    ensure_eq!(worker.calls_of("Reboot").len(), 0);

    let resumed = json!({"spec": {"paused": false}});
    target.change("rebooted", &resumed).await?;
    let has_failed = |it: &TalosOperation| failure(it).is_some();
    let failed = target.seen("rebooted", has_failed).await?;
    ensure_eq!(phase(&failed), OperationPhase::Paused);
    ensure_eq!(worker.calls_of("Reboot").len(), 1);
    ensure_eq!(worker.boot_id(), boot);

    target.retry("rebooted").await?;
    let completed = target.completed("rebooted").await?;
    ensure_eq!(worker.calls_of("Reboot").len(), 2);
    ensure!(worker.boot_id() != boot, "it has not rebooted");
    ensure!(
        !completed.annotations().contains_key(RETRY),
        "{completed:?}"
    );
    let status = completed.status.context("a status")?;
    ensure!(status.last_retry.is_some(), "{status:?}");
    let node = target.nodes.get(&name).await?;
    let cordoned = node.spec.and_then(|spec| spec.unschedulable);
    ensure!(cordoned != Some(true), "the Node is still cordoned");
    Ok(())
}

/// [one-disruption-at-a-time]
#[tokio::test]
async fn of_two_operations_created_at_once_one_waits_for_the_other() -> Result<()> {
    let target = Target::start("both", 1, 2).await?;
    let workers = [
        target.cluster.node("worker-1")?,
        target.cluster.node("worker-2")?,
    ];
    let names = ["both-1", "both-2"];
    for worker in &workers {
        worker.fault(Fault::on("Reboot", Action::Stall { serving: false }));
    }
    let reboot = |number: usize| {
        let node = json!({"name": workers[number].hostname()});
        target.request(names[number], json!({"kind": "reboot", "node": node}))
    };
    tokio::try_join!(reboot(0), reboot(1))?;
    let waiting = eventually("one of them to wait for the other", async || {
        for (number, name) in names.iter().enumerate() {
            let operation = target.operations.get(name).await?;
            let waits = condition(&operation, WAITING);
            if waits.is_some_and(|one| one.reason == CLUSTER_TRANSITIONING) {
                return Ok(Some(number));
            }
        }
        Ok(None)
    })
    .await?;
    // The other one may not have sent its request yet, which would be lost if the machine were switched off now.
    let away = &workers[1 - waiting];
    eventually("the other machine to stop", async || {
        Ok((!away.serving()).then_some(()))
    })
    .await?;
    ensure_eq!(workers[waiting].calls_of("Reboot").len(), 0);

    workers.iter().for_each(NodeHandle::clear_faults);
    away.power_off();
    away.power_on();
    for (name, worker) in names.iter().zip(&workers) {
        target.completed(name).await?;
        ensure_eq!(worker.calls_of("Reboot").len(), 1);
    }
    Ok(())
}

/// The Node from before a change of the host name has the same system UUID.
#[tokio::test]
async fn a_worker_is_drained_wiped_and_removed() -> Result<()> {
    let target = Target::start("smaller", 1, 1).await?;
    let worker = target.cluster.node("worker-1")?;
    let kubectl = target.cluster.kubectl();
    let stale = "smaller-stale";
    kubectl.create_node(stale, worker.uuid()).await?;
    let name = worker.hostname();
    crate::common::budget::run_needed_pod(&target.cluster, &name).await?;
    let node = json!({"name": name, "confirm": name});
    let remove = json!({"kind": "remove", "node": node});
    target.request("smaller", remove).await?;
    let names_it = |it: &TalosOperation| failure(it).is_some_and(|why| why.contains(stale));
    target.seen("smaller", names_it).await?;
    kubectl.run(&["delete", "node", stale]).await?;
    target.retry("smaller").await?;
    let names_budget = |it: &TalosOperation| {
        let machines = it.status.iter().flat_map(|status| &status.machines);
        let mut messages = machines.filter_map(|machine| machine.message.as_deref());
        messages.any(|text| text.contains("PodDisruptionBudget smaller"))
    };
    target.seen("smaller", names_budget).await?;
    ensure_eq!(worker.calls_of("Reset").len(), 0);
    let delete = ["delete", "pdb", "smaller", "-n", "default"];
    kubectl.run(&delete).await?;
    target.completed("smaller").await?;
    ensure_eq!(worker.calls_of("Reset").len(), 1);
    ensure!(worker.in_maintenance(), "{:?}", worker.stage());
    ensure!(target.is_removed(&worker).await?, "its objects are left");
    Ok(())
}

/// For example after a reset.
#[tokio::test]
async fn a_machine_in_maintenance_mode_is_removed() -> Result<()> {
    let target = Target::start("idle", 1, 1).await?;
    let worker = target.cluster.node("worker-1")?;
    let name = worker.hostname();
    let node = json!({"name": name, "confirm": name});
    let reset = json!({"kind": "reset", "node": node});
    target.request("idle-reset", reset).await?;
    target.completed("idle-reset").await?;
    ensure!(worker.in_maintenance(), "{:?}", worker.stage());
    let remove = json!({"kind": "remove", "node": node});
    target.request("idle-remove", remove).await?;
    target.completed("idle-remove").await?;
    ensure_eq!(worker.calls_of("Reset").len(), 1);
    ensure!(target.is_removed(&worker).await?, "its objects are left");
    Ok(())
}

/// Otherwise, its pods would run twice. At first, the machine has another UUID, as after the replacement of its board.
#[tokio::test]
async fn a_machine_is_only_gone_if_it_does_not_answer() -> Result<()> {
    let target = Target::start("gone", 1, 1).await?;
    let worker = target.cluster.node("worker-1")?;
    let name = worker.hostname();
    worker.fault(Fault::wrong_identity(
        "7d0e8d7c-1111-4222-8333-0123456789ac",
    ));
    let mut node = json!({"name": name, "confirm": name});
    let remove = json!({"kind": "remove", "node": node});
    target.request("gone-board", remove).await?;
    let fails = |text: &'static str| {
        move |it: &TalosOperation| failure(it).is_some_and(|why| why.contains(text))
    };
    target.seen("gone-board", fails(ABANDON)).await?;
    node["unreachable"] = json!(true);
    let remove = json!({"kind": "remove", "node": node});
    target.request("gone", remove).await?;
    target.seen("gone", fails("responds")).await?;
    worker.clear_faults();

    let off = json!({"kind": "powerOff", "node": {"name": name}});
    target.request("gone-off", off).await?;
    target.completed("gone-off").await?;
    ensure!(!worker.is_on(), "{:?}", worker.stage());

    target.retry("gone").await?;
    target.completed("gone").await?;
    ensure_eq!(worker.calls_of("Reset").len(), 0);
    ensure!(target.is_removed(&worker).await?, "its objects are left");
    Ok(())
}

#[tokio::test]
async fn record_0067_a_shutdown_completes_when_all_machines_are_back() -> Result<()> {
    let target = Target::start("night", 3, 1).await?;
    let nodes = target.cluster.fleet.nodes();
    target.request("night", json!({"kind": "shutdown"})).await?;
    let is_shut_down = |it: &TalosOperation| phase(it) == OperationPhase::ShutDown;
    target.seen("night", is_shut_down).await?;
    eventually("all machines to be off", async || {
        Ok(nodes.iter().all(|node| !node.is_on()).then_some(()))
    })
    .await?;
    for node in nodes {
        // Only workers are drained.
        let calls = node.calls_of("Shutdown");
        let forced: Vec<_> = calls.iter().map(|it| it.request["force"] == true).collect();
        ensure_eq!(forced, [node.name().contains("cp")]);
    }

    // A second one would power off all machines again as soon as they are back.
    let again = json!({"kind": "shutdown"});
    target.request("night-again", again).await?;
    target.completed("night-again").await?;

    // Other operations wait for it, and then go on by themselves.
    let worker = target.cluster.node("worker-1")?;
    let reboot = json!({"kind": "reboot", "node": {"name": worker.hostname()}});
    target.request("morning", reboot).await?;
    let waits = |it: &TalosOperation| {
        condition(it, WAITING).is_some_and(|one| one.reason == CLUSTER_SHUTTING_DOWN)
    };
    target.seen("morning", waits).await?;

    nodes.iter().for_each(NodeHandle::power_on);
    let completed = target.completed("night").await?;
    let mark = condition(&completed, SHUTDOWN).context("a condition Shutdown")?;
    ensure_eq!(mark.status, "False");
    target.completed("morning").await?;
    ensure_eq!(worker.calls_of("Reboot").len(), 1);
    for node in nodes {
        ensure_eq!(node.calls_of("Shutdown").len(), 1);
    }
    Ok(())
}
