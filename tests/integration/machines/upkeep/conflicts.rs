//! Tests that the controller reaches the same end if another client changes an object whenever the controller is about to write it. During a
//! reboot, the leader changes as well.

use super::reasons::{NAME, PATCH, create, edit, objects, start, wait_for_readings};
use super::{has, is_tainted, registered_in, set_spec, sysctl};
use crate::common;
use crate::machines::{NewCluster, machine};
use anyhow::{Result, ensure};
use ichor_core::config::configuration::hash;
use ichor_crds::conditions::VERSIONS_DIFFER;
use ichor_crds::conditions::machine::{CLUSTER_TRANSITIONING, CONVERGED, REBOOT_REQUIRED};
use ichor_ground::controller::{ControllerOptions, NAMESPACE};
use ichor_ground::proxy::{Gate, Proxy, Seen, Verdict, When};
use ichor_ground::{ControlPlane, Controller, Kubectl, World, ensure_eq, eventually};
use ichor_simulator::{Action, Call, Fault, NodeHandle};
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::Node;
use kube::Api;
use serde_json::{Value, json};
use std::collections::HashSet;
use std::sync::{Arc, Mutex, PoisonError};

/// Part of the error of the API server for a conflict.
const CONFLICT: &str = "the object has been modified";

/// Description of the write that records the request for a reboot.
const REBOOT_RECORD: &str = "the record of a reboot";

/// Descriptions of the writes that had a conflict.
type Conflicts = Arc<Mutex<HashSet<String>>>;

/// The name of an object whose writes all have a conflict.
type Contested = Arc<Mutex<Option<String>>>;

/// Makes every second write to each TalosMachine, TalosCluster, TalosOperation, disruption lock and Node fail with a conflict. It succeeds when it is repeated.
fn interfere(client: kube::Client, conflicts: Conflicts, contested: Contested) -> Gate {
    let disturbed: Arc<Mutex<HashSet<String>>> = Arc::default();
    Arc::new(move |seen: Seen| {
        let path = seen.path.split('?').next().unwrap_or_default();
        let object = path.trim_end_matches("/status").to_owned();
        let kinds = [
            "/talosmachines/",
            "/talosclusters/",
            "/talosoperations/",
            "/leases/ichor-disruption-",
            "/nodes/",
        ];
        let is_cordon = seen.method == "PATCH" && object.contains("/nodes/");
        let is_update = seen.method == "PUT" && kinds.iter().any(|kind| object.contains(kind));
        let is_write = seen.when == When::Before && (is_cordon || is_update);
        let must_fail = is_write && {
            let mut disturbed = disturbed.lock().unwrap_or_else(PoisonError::into_inner);
            // A cordon that is not repeated must not let the next update of its Node pass.
            let write = format!("{} {object}", seen.method);
            let contested = contested.lock().unwrap_or_else(PoisonError::into_inner);
            contested.iter().any(|name| object.ends_with(name))
                || (!disturbed.remove(&write) && disturbed.insert(write))
        };
        if must_fail {
            let mut conflicts = conflicts.lock().unwrap_or_else(PoisonError::into_inner);
            conflicts.insert(describe(&seen));
        }
        let client = client.clone();
        Box::pin(async move {
            // A cordon has no resource version.
            if must_fail && is_cordon {
                return Verdict::Answer(409);
            }
            if must_fail {
                touch(&client, &object, &seen).await.ok();
            }
            Verdict::Pass
        })
    })
}

fn describe(seen: &Seen) -> String {
    let reboot = seen.json()["status"]["machines"][0].clone();
    if reboot["recordedAt"].is_string() && reboot["acceptedAt"].is_null() {
        REBOOT_RECORD.to_owned()
    } else {
        seen.label()
    }
}

/// Gives an object another resource version.
async fn touch(client: &kube::Client, object: &str, seen: &Seen) -> Result<()> {
    let version = seen.json()["metadata"]["resourceVersion"].take();
    let change = json!({"metadata": {"annotations": {"example.com/version": version}}});
    let request = http::Request::patch(object)
        .header("content-type", "application/merge-patch+json")
        .body(change.to_string().into_bytes())?;
    client.request::<Value>(request).await?;
    Ok(())
}

/// Returns how often a machine got a configuration.
pub(super) fn configured(node: &NodeHandle) -> usize {
    let calls = node.calls_of("ApplyConfiguration");
    let is_sent = |call: &&Call| !call.is_dry_run();
    calls.iter().filter(is_sent).count()
}

#[tokio::test]
async fn a_conflict_on_every_write_changes_nothing_about_the_end() -> Result<()> {
    let (plane, options) = World::exclusive(common::ichor()).await?;
    let conflicts = Conflicts::default();
    let contested = Contested::default();
    let client = plane.client().await?;
    let gate = interfere(client, Arc::clone(&conflicts), Arc::clone(&contested));
    let proxy = Proxy::start(&plane, gate).await?;
    let mut options = options
        .with("--machine-watch-interval", "500ms")
        .with("--operation-watch-interval", "500ms")
        .with("--machine-probe-interval", "1s");
    options.server = Some(proxy.url());
    let mut controller = Controller::start(&plane, &options).await?;
    let cluster = start(&plane, ["cp", "worker"].into_iter(), registered_in(&plane)?).await?;
    let (cp, worker) = (cluster.fleet.node("cp")?, cluster.fleet.node("worker")?);
    let joined = async {
        let mut all = objects(&cluster)?;
        let mut approved = machine(NAME, &worker);
        approved["spec"]["install"]["image"] = json!("example.com/installer:v1.14.9");
        all.push(approved);
        create(&plane.kubectl(), all, std::slice::from_ref(&cp)).await?;
        cluster.gets_reason(&cp, CONVERGED).await?;
        cluster.gets_reason(&worker, CONVERGED).await?;
        ensure_eq!((configured(&cp), configured(&worker)), (1, 1));
        ensure_eq!(cluster.calls("Bootstrap"), [1, 0]);

        edit(&worker, "vm.kept", "vm.drift")?;
        eventually("the correction to be recorded", async || {
            let stored = cluster.machines.get(&worker.uuid().to_lowercase()).await?;
            let applied = stored.status.unwrap_or_default().applied_hash;
            let runs = worker.config().as_deref().map(hash);
            let is_corrected = has(&worker, "vm.kept")? && applied == runs;
            Ok(is_corrected.then_some(()))
        })
        .await?;
        cluster.gets_reason(&worker, CONVERGED).await?;
        ensure_eq!((configured(&cp), configured(&worker)), (1, 2));
        check_order(&cluster, &plane.kubectl(), &contested).await
    };
    let joined = Box::pin(joined).await;
    joined.map_err(|error| controller.explain(&error))?;
    ensure!(controller.log().contains(CONFLICT), "no write has failed");

    // It got the Talos version of the control plane, and another tag in its spec is no difference [keep-what-runs].
    ensure!(has(&worker, "example.com/installer:v1.14.0-beta.1")?);
    let stored = cluster.machines.get(&worker.uuid().to_lowercase()).await?;
    let conditions = stored.status.unwrap_or_default().conditions;
    ensure!(conditions.iter().all(|one| one.type_ != VERSIONS_DIFFER));

    let begun = Box::pin(begin_reboot(&cluster, &plane.kubectl())).await;
    let down = begun.map_err(|error| controller.explain(&error))?;
    let next = if down.name() == cp.name() {
        &worker
    } else {
        &cp
    };
    controller.kill_with_lease(&plane).await?;
    controller = Controller::start(&plane, &options).await?;
    let ended = async {
        check_waiting(&cluster, next).await?;
        revert_while_down(&cluster, &plane, &down).await?;
        ensure_eq!((reboots(&down), reboots(next)), (2, 0));
        taint(&plane, &worker).await
    };
    let ended = Box::pin(ended).await;
    ended.map_err(|error| controller.explain(&error))?;
    let conflicts = conflicts
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
        .clone();
    for write in ["PATCH nodes", "PUT nodes", "PUT leases", REBOOT_RECORD] {
        ensure!(conflicts.contains(write), "no {write} in {conflicts:?}");
    }

    options.server = None;
    Box::pin(check_next_leader(&cluster, &plane, controller, &options)).await
}

/// A worker that cannot store the record of its change keeps its place before the control plane [order-by-harm].
async fn check_order(cluster: &NewCluster, kubectl: &Kubectl, contested: &Contested) -> Result<()> {
    let (cp, worker) = (cluster.fleet.node("cp")?, cluster.fleet.node("worker")?);
    let contest = |name| *contested.lock().unwrap_or_else(PoisonError::into_inner) = name;
    contest(Some(worker.uuid().to_lowercase()));
    let patch = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosConfigPatch", "metadata": {"name": "ordered", "namespace": NAMESPACE},
        "spec": {"clusterRef": {"name": NAME}, "patch": sysctl("vm.ordered")},
    });
    kubectl.apply(&patch.to_string()).await?;
    wait_for_readings(&[&cp], 8).await?;
    ensure!(!has(&cp, "vm.ordered")?, "the control plane went first");
    contest(None);
    eventually("the control plane to follow", async || {
        Ok(has(&cp, "vm.ordered")?.then_some(()))
    })
    .await?;
    ensure!(has(&worker, "vm.ordered")?, "the worker was left out");
    cluster.gets_reason(&worker, CONVERGED).await?;
    cluster.gets_reason(&cp, CONVERGED).await
}

/// The next leader does not pass on a change after which a machine has rebooted by itself.
async fn check_next_leader(
    cluster: &NewCluster,
    plane: &ControlPlane,
    mut controller: Controller,
    options: &ControllerOptions,
) -> Result<()> {
    let (cp, worker) = (cluster.fleet.node("cp")?, cluster.fleet.node("worker")?);
    set_spec(
        &plane.kubectl(),
        "taloscluster",
        NAME,
        &json!({"rebootPolicy": null}),
    )
    .await?;
    cluster.observed().await?;
    let boot = worker.boot_id();
    controller.kill_with_lease(plane).await?;
    // Only the correction causes a reboot.
    edit(&worker, "vm.kept", "vm.reboots")?;
    worker.reboot_for(&["machine.sysctls"]);
    controller = Controller::start(plane, options).await?;
    eventually("the worker to reboot", async || {
        Ok((worker.boot_id() != boot).then_some(()))
    })
    .await?;
    controller.kill_with_lease(plane).await?;
    edit(&cp, "vm.kept", "vm.reboots")?;
    controller = Controller::start(plane, options).await?;
    let waits = cluster.gets_reason(&cp, REBOOT_REQUIRED).await;
    waits.map_err(|error| controller.explain(&error))?;
    ensure!(has(&cp, "vm.reboots")?, "the change was passed on");
    Ok(())
}

fn reboots(node: &NodeHandle) -> usize {
    node.calls_of("Reboot").len()
}

/// Makes all machines need a reboot. Returns the first one that reboots, which stays down.
async fn begin_reboot(cluster: &NewCluster, kubectl: &Kubectl) -> Result<NodeHandle> {
    let machines = cluster.fleet.nodes();
    for node in machines {
        node.fault(Fault::on("Reboot", Action::Stall { serving: false }).times(1));
    }
    // With its own account, the controller writes Nodes through the proxy.
    let rolling = json!({"rebootPolicy": "rolling", "kubernetesAccess": "self"});
    set_spec(kubectl, "taloscluster", NAME, &rolling).await?;
    cluster.observed().await?;
    let patch = json!({"patch": PATCH.replace("KEPT_SETTING", "REVERTED")});
    set_spec(kubectl, "talosconfigpatch", NAME, &patch).await?;
    eventually("a machine to be down", async || {
        Ok(machines.iter().find(|node| !node.serving()).cloned())
    })
    .await
}

/// Checks that a machine is neither drained nor rebooted while another one is down [reboot-under-lock].
async fn check_waiting(cluster: &NewCluster, node: &NodeHandle) -> Result<()> {
    // A drain would be recorded by then, despite conflicts.
    wait_for_readings(&[node], 4).await?;
    let record = cluster
        .stored(node)
        .await?
        .status
        .unwrap_or_default()
        .reboot;
    let is_drained = record
        .as_ref()
        .is_some_and(|it| it.drain_started_at.is_some());
    ensure!(!is_drained, "{}: {record:?}", node.name());
    cluster.gets_reason(node, CLUSTER_TRANSITIONING).await
}

/// The machine boots with a change that was reverted in the meantime. Ichor reboots it again, and leaves no cordon and no lock.
async fn revert_while_down(
    cluster: &NewCluster,
    plane: &ControlPlane,
    down: &NodeHandle,
) -> Result<()> {
    let patch = json!({"patch": PATCH});
    set_spec(&plane.kubectl(), "talosconfigpatch", NAME, &patch).await?;
    down.power_off();
    down.power_on();
    let client = plane.client().await?;
    let nodes: Api<Node> = Api::all(client.clone());
    let locks: Api<Lease> = Api::namespaced(client, NAMESPACE);
    eventually("the end of the second reboot", async || {
        for node in cluster.fleet.nodes() {
            let name = node.name();
            let is_reverted = !has(node, "REVERTED")? && node.waits_for_boot().is_empty();
            ensure!(is_reverted, "{name} has the change");
            let reason = cluster.reason(node).await?;
            ensure!(reason == CONVERGED, "{name}: {reason}");
            let spec = nodes.get(name).await?.spec.unwrap_or_default();
            ensure!(spec.unschedulable != Some(true), "{name} is cordoned");
        }
        let lease = locks.get(&format!("ichor-disruption-{NAME}")).await?;
        let holder = lease.spec.and_then(|spec| spec.holder_identity);
        let holder = holder.unwrap_or_default();
        ensure!(holder.is_empty(), "{holder} holds the lock");
        Ok(Some(()))
    })
    .await
}

/// Adds a taint, for which the controller replaces the whole Node.
async fn taint(plane: &ControlPlane, worker: &NodeHandle) -> Result<()> {
    let name = worker.uuid().to_lowercase();
    let spec = json!({"taints": [{"key": "gpu", "effect": "NoSchedule"}]});
    set_spec(&plane.kubectl(), "talosmachine", &name, &spec).await?;
    let nodes: Api<Node> = Api::all(plane.client().await?);
    eventually("the taint of the Node", async || {
        Ok(is_tainted(&nodes, worker).await?.then_some(()))
    })
    .await
}
