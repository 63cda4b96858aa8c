//! Tests operations on machines that are not as their objects say.

use crate::cli::terminal::{check_output, run};
use crate::operations::{Target, condition, failure, phase};
use anyhow::{Result, ensure};
use ichor_crds::conditions::WAITING;
use ichor_crds::conditions::operation::COPIED;
use ichor_crds::{OperationPhase, REQUESTED_BY, TalosOperation};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::kubectl::retry_if_late;
use ichor_ground::{ensure_eq, eventually, paths, promptly};
use ichor_simulator::{Action, Fault, KubernetesNode, NodeHandle, Subnet};
use serde_json::json;
use tokio::process::Command;

/// Flags of kubectl to write a status.
const AS_CONTROLLER: [&str; 3] = [
    "--subresource=status",
    "--as=system:serviceaccount:ichor-system:ichor-controller",
    "--as-group=system:masters",
];

async fn swap_addresses(one: &NodeHandle, other: &NodeHandle) -> Result<()> {
    let (first, second) = (one.address(), other.address());
    one.move_to(Subnet::claim()?.address(1)).await?;
    other.move_to(first).await?;
    one.move_to(second).await
}

/// Returns how often all machines together have received a request.
fn calls(target: &Target, method: &str) -> usize {
    let nodes = target.cluster.fleet.nodes().iter();
    nodes.map(|node| node.calls_of(method).len()).sum()
}

/// [same-connection]
#[tokio::test]
async fn an_operation_does_not_wipe_another_machine_at_the_same_address() -> Result<()> {
    let target = Target::start("swapped", 1, 2).await?;
    let meant = target.cluster.node("worker-1")?;
    let other = target.cluster.node("worker-2")?;
    // Their Nodes keep the old addresses, so Ichor cannot follow the machines.
    for node in [&meant, &other] {
        node.register_as(KubernetesNode {
            internal_ip: Some(node.address().to_string()),
            ..KubernetesNode::default()
        });
    }
    swap_addresses(&meant, &other).await?;
    let name = meant.hostname();
    let reset = json!({"kind": "reset", "node": {"name": name, "confirm": name}});
    target.request("swapped", reset).await?;
    let waits = |it: &TalosOperation| {
        condition(it, WAITING).is_some_and(|one| one.message.contains("but of another one"))
    };
    target.seen("swapped", waits).await?;
    ensure_eq!(calls(&target, "Reset"), 0);

    swap_addresses(&meant, &other).await?;
    target.completed("swapped").await?;
    ensure_eq!(meant.calls_of("Reset").len(), 1);
    ensure_eq!(other.calls_of("Reset").len(), 0);
    Ok(())
}

/// [copies-start-nothing]
#[tokio::test]
async fn restored_operations_and_machines_stop_and_block_nothing() -> Result<()> {
    let target = Target::start("restored", 1, 1).await?;
    let kubectl = target.cluster.kubectl();
    let nodes = target.cluster.fleet.nodes().iter();
    let machines: Vec<String> = nodes.map(|node| node.uuid().to_lowercase()).collect();
    let no_status = json!({"status": null});
    for machine in &machines {
        let changed = kubectl.merge("talosmachine", machine, &no_status, &AS_CONTROLLER);
        let changed = changed.await?;
        ensure!(changed.ok, "{changed:?}");
    }
    let worker = target.cluster.node("worker-1")?.hostname();
    let remove = json!({"kind": "remove", "node": {"name": worker, "confirm": worker}});
    for (name, mut spec) in [
        ("restored-remove", remove),
        ("restored-shutdown", json!({"kind": "shutdown"})),
    ] {
        spec["clusterRef"] = json!({"name": "restored"});
        let copy = json!({
            "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosOperation",
            "metadata": {"name": name, "namespace": NAMESPACE, "annotations": {REQUESTED_BY: "alice"}},
            "spec": spec,
        });
        target.cluster.kubectl().create(&copy).await?;
        let is_copy =
            |it: &TalosOperation| condition(it, WAITING).is_some_and(|one| one.reason == COPIED);
        target.seen(name, is_copy).await?;
    }
    // A new label wakes the reconciler, like the creation of the object.
    let label = json!({"metadata": {"labels": {"restored": "yes"}}});
    for machine in &machines {
        let changed = kubectl.merge("talosmachine", machine, &label, &[]).await?;
        ensure!(changed.ok, "{changed:?}");
    }
    target.cluster.settled().await?;

    let reboot = json!({"kind": "reboot", "node": {"name": worker}});
    target.request("restored", reboot).await?;
    target.completed("restored").await?;
    let methods = ["Reboot", "Reset", "Shutdown", "Bootstrap"];
    ensure_eq!(methods.map(|method| calls(&target, method)), [1, 0, 0, 0]);
    Ok(())
}

/// [git-repeats-nothing]
#[tokio::test]
async fn a_reset_from_flux_runs_once_although_its_object_is_deleted() -> Result<()> {
    let target = Target::start("repeated", 1, 1).await?;
    target.skip_first_hour().await?;
    let (kubectl, worker) = (target.cluster.kubectl(), target.cluster.node("worker-1")?);
    let name = worker.hostname();
    let reset = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosOperation",
        "metadata": {"name": "repeated", "namespace": NAMESPACE},
        "spec": {"clusterRef": {"name": "repeated"}, "kind": "reset", "node": {"name": name, "confirm": name}},
    });
    let (flux, commit) = (paths::gitops()?, json!({"new": [reset]}).to_string());
    let sync = async || {
        let output = retry_if_late(|| kubectl.exec(Command::new(&flux), &["sync"], &commit));
        check_output(&output.await?, 0, &[])
    };
    sync().await?;
    target.completed("repeated").await?;
    ensure_eq!(calls(&target, "Reset"), 1);

    let delete = ["delete", "talosoperation", "repeated", "-n", NAMESPACE];
    let deleted = kubectl.try_run(&delete).await?;
    check_output(&deleted, 0, &["Warning: ", "Remove that file, too"])?;
    for _ in 0..2 {
        sync().await?;
        target.says("repeated", "Remove its file from Git").await?;
    }
    let copy = target.operations.get("repeated").await?;
    ensure!(ichor_crds::is_copied(&copy), "{copy:?}");
    ensure_eq!(phase(&copy), OperationPhase::Pending);
    let shown = ["Stalled", "Reconciling", "Failed"].map(|kind| condition(&copy, kind).is_some());
    ensure_eq!(shown, [true, false, false]);
    let resumed = run(kubectl, &["operation", "resume", "repeated"], "").await?;
    check_output(&resumed, 0, &["inactive copy", "ichor.maesh.dev/copied-"])?;
    ensure_eq!(calls(&target, "Reset"), 1);

    // A person can start it, and Flux does not bring the mark back.
    let start = json!({"metadata": {"annotations": {ichor_crds::COPIED: null}}});
    target.change("repeated", &start).await?;
    sync().await?;
    target.completed("repeated").await.map(drop)
}

/// [never-by-name-alone]
#[tokio::test]
async fn a_reboot_completes_if_the_machine_returns_with_another_node() -> Result<()> {
    let target = Target::start("renamed", 1, 1).await?;
    let worker = target.cluster.node("worker-1")?;
    let stale = worker.hostname();
    worker.fault(Fault::on("Reboot", Action::Stall { serving: false }).times(1));
    let reboot = json!({"kind": "reboot", "node": {"name": stale}});
    target.request("renamed", reboot).await?;
    promptly("the worker to stop", || !worker.serving()).await?;
    worker.power_off();
    worker.rename("renamed-new");
    worker.power_on();
    target.completed("renamed").await?;
    ensure_eq!(worker.calls_of("Reboot").len(), 1);
    let kept = target.nodes.get_opt(&stale).await?;
    ensure!(kept.is_some(), "the stale Node was deleted");
    Ok(())
}

/// [keep-quorum]
#[tokio::test]
async fn a_control_plane_that_is_gone_leaves_etcd_through_another_one() -> Result<()> {
    let target = Target::start("dead", 3, 0).await?;
    let dead = target.cluster.node("cp-3")?;
    let name = dead.hostname();
    dead.power_off();
    let node = json!({"name": name, "confirm": name, "unreachable": true});
    let remove = json!({"kind": "remove", "node": node});
    target.request("dead", remove).await?;
    let kubectl = target.cluster.kubectl();
    let silent = json!({"status": {"conditions": [{"type": "Ready", "status": "Unknown"}]}});
    eventually("the removal", async || {
        let operation = target.operations.get("dead").await?;
        // Kubernetes needs almost a minute to notice that a kubelet is silent.
        if failure(&operation).is_some_and(|why| why.contains("is ready")) {
            let status = ["--subresource=status"];
            let changed = kubectl.merge("node", &name, &silent, &status).await?;
            ensure!(changed.ok, "{changed:?}");
            target.retry("dead").await?;
        }
        let is_completed = phase(&operation) == OperationPhase::Completed;
        ensure!(is_completed, "{:?}", operation.status);
        Ok(Some(()))
    })
    .await?;
    let members = target.cluster.fleet.etcd_members("dead")?;
    let left: Vec<&str> = members.iter().map(|member| member.node.as_str()).collect();
    ensure_eq!(left.join(" "), "dead-cp-1 dead-cp-2");
    ensure_eq!(calls(&target, "EtcdRemoveMemberByID"), 1);
    ensure_eq!(calls(&target, "Reset"), 0);
    ensure!(target.is_removed(&dead).await?, "its objects are left");
    Ok(())
}
