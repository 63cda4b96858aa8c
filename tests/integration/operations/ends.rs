//! Tests that each step ends when its effect is there, and that a deleted operation leaves nothing in the way.

use super::{Target, condition, failure};
use crate::cli::terminal::{check_output, run};
use crate::common::budget::run_needed_pod;
use anyhow::{Result, ensure};
use ichor_crds::TalosOperation;
use ichor_crds::conditions::WAITING;
use ichor_ground::controller::{NAMESPACE, SHORT_DEADLINE};
use ichor_ground::{ClusterSetup, ensure_eq, eventually, promptly};
use ichor_simulator::{Action, Fault};
use serde_json::json;

fn says(text: &str) -> impl Fn(&TalosOperation) -> bool {
    move |operation| {
        let mut machines = operation.status.iter().flat_map(|it| &it.machines);
        machines.any(|it| it.message.as_ref().is_some_and(|it| it.contains(text)))
    }
}

async fn delete(target: &Target, name: &str) -> Result<()> {
    let delete = ["delete", "talosoperation", name, "-n", NAMESPACE];
    target.cluster.kubectl().run(&delete).await.map(drop)
}

#[tokio::test]
async fn a_healthy_control_plane_leaves_etcd_by_itself_and_its_reset_waits_for_the_node()
-> Result<()> {
    let target = Target::start("leaves", 3, 0).await?;
    let (kubectl, machine) = (target.cluster.kubectl(), target.cluster.node("cp-3")?);
    let name = machine.hostname();
    let finalizers = async |all| {
        kubectl
            .merge(
                "node",
                &name,
                &json!({"metadata": {"finalizers": all}}),
                &[],
            )
            .await
    };
    finalizers(json!(["example.com/inventory"])).await?;
    let reset = json!({"kind": "reset", "node": {"name": name, "confirm": name}});
    target.request("leaves", reset).await?;
    target.seen("leaves", says("example.com/inventory")).await?;
    finalizers(json!(null)).await?;
    target.completed("leaves").await?;
    let resets = machine.calls_of("Reset");
    ensure!(
        resets.len() == 1 && resets[0].request["graceful"] == true,
        "{resets:?}"
    );
    let calls = machine.calls();
    let position = |method| calls.iter().position(|it| it.name() == method);
    let forfeit = position("EtcdForfeitLeadership");
    ensure!(forfeit.is_some() && forfeit < position("Reset"));
    ensure_eq!(target.cluster.fleet.etcd_members("leaves")?.len(), 2);
    let mut nodes = target.cluster.fleet.nodes().iter();
    ensure!(nodes.all(|node| node.calls_of("EtcdRemoveMemberByID").is_empty()));
    Ok(())
}

#[tokio::test]
async fn a_pod_that_tolerates_the_cordon_is_evicted_once() -> Result<()> {
    let target = Target::start("returns", 1, 1).await?;
    let (kubectl, worker) = (target.cluster.kubectl(), target.cluster.node("worker-1")?);
    let labels = json!({"app": "returns"});
    let set = json!({
        "apiVersion": "apps/v1", "kind": "ReplicaSet", "metadata": {"name": "returns", "namespace": "default"},
        "spec": {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": {
            "nodeName": worker.hostname(), "tolerations": [{"operator": "Exists"}], "containers": [{"name": "main", "image": "example.com/app"}],
        }}},
    });
    target.cluster.kubectl().create(&set).await?;
    let get = [
        "get",
        "pods",
        "-n",
        "default",
        "-l",
        "app=returns",
        "-o",
        "name",
    ];
    let first = eventually("the pod", async || {
        Ok(Some(kubectl.run(&get).await?).filter(|it| !it.is_empty()))
    })
    .await?;
    let reboot = json!({"kind": "reboot", "node": {"name": worker.hostname()}});
    target.request("returns", reboot).await?;
    target.completed("returns").await?;
    let left = kubectl.run(&get).await?;
    ensure!(
        !left.is_empty() && !left.contains(first.trim()),
        "{first} and {left}"
    );
    ensure_eq!(worker.calls_of("Reboot").len(), 1);
    Ok(())
}

#[tokio::test]
async fn a_deleted_operation_leaves_no_cordon_and_lets_its_machine_be_repaired() -> Result<()> {
    let target = Target::start("hung", 1, 2).await?;
    let (blocked, stuck) = (
        target.cluster.node("worker-1")?,
        target.cluster.node("worker-2")?,
    );
    let reboot = |name: String| json!({"kind": "reboot", "node": {"name": name}});
    crate::common::budget::run_needed_pod(&target.cluster, &blocked.hostname()).await?;
    target
        .request("hung-drain", reboot(blocked.hostname()))
        .await?;
    target
        .seen("hung-drain", says("PodDisruptionBudget hung"))
        .await?;
    delete(&target, "hung-drain").await?;
    eventually("the cordon to be taken back", async || {
        Ok((!target.is_cordoned(&blocked).await?).then_some(()))
    })
    .await?;

    stuck.fault(Fault::on("Reboot", Action::Stall { serving: false }).times(1));
    target
        .request("hung-reboot", reboot(stuck.hostname()))
        .await?;
    target.seen("hung-reboot", says("does not respond")).await?;
    delete(&target, "hung-reboot").await?;
    let without_drain =
        json!({"kind": "reboot", "node": {"name": blocked.hostname(), "noDrain": true}});
    target.request("hung-other", without_drain.clone()).await?;
    let waits_for_deleted = |message: &str| message.contains("which was deleted");
    let waits = |it: &TalosOperation| {
        condition(it, WAITING).is_some_and(|it| waits_for_deleted(&it.message))
    };
    target.seen("hung-other", waits).await?;
    target
        .request("hung-repair", reboot(stuck.hostname()))
        .await?;
    let has_its_turn = |it: &TalosOperation| {
        condition(it, WAITING)
            .is_some_and(|it| it.status == "True" && !waits_for_deleted(&it.message))
    };
    target.seen("hung-repair", has_its_turn).await?;
    stuck.power_off();
    stuck.power_on();
    target.completed("hung-repair").await?;
    target.completed("hung-other").await?;
    ensure!(stuck.calls_of("Reboot")[1].time < blocked.calls_of("Reboot")[0].time);

    // Without a repair, the others wait until the machine is back.
    stuck.fault(Fault::on("Reboot", Action::Stall { serving: false }).times(1));
    target
        .request("hung-again", reboot(stuck.hostname()))
        .await?;
    target.seen("hung-again", says("does not respond")).await?;
    delete(&target, "hung-again").await?;
    target.request("hung-next", without_drain).await?;
    target.seen("hung-next", waits).await?;
    stuck.power_off();
    stuck.power_on();
    target.completed("hung-next").await?;
    Ok(())
}

#[tokio::test]
async fn a_machine_reboots_without_a_drain_while_the_kubernetes_api_is_down() -> Result<()> {
    let setup = ClusterSetup {
        workers: 1,
        orphans: 0,
        access: "bundle",
        ..ClusterSetup::new("down")
    };
    let target = Target::start_as(&setup).await?;
    let worker = target.cluster.node("worker-1")?;
    let nowhere = json!({"spec": {"endpoint": "https://127.0.0.1:1"}});
    let changed = target
        .cluster
        .kubectl()
        .merge("taloscluster", "down", &nowhere, &[])
        .await?;
    ensure!(changed.ok, "{changed:?}");
    target
        .request(
            "down",
            json!({"kind": "reboot", "node": {"name": worker.hostname()}}),
        )
        .await?;
    let waits = |it: &TalosOperation| {
        condition(it, WAITING).is_some_and(|it| it.message.contains("--no-drain"))
    };
    target.seen("down", waits).await?;
    delete(&target, "down").await?;
    let reboot = json!({"kind": "reboot", "node": {"name": worker.hostname(), "noDrain": true}});
    target.request("down-now", reboot).await?;
    target.completed("down-now").await?;
    ensure_eq!(worker.calls_of("Reboot").len(), 1);
    Ok(())
}

#[tokio::test]
async fn a_machine_that_starts_again_is_not_reported_as_powered_off() -> Result<()> {
    // The boot must end before the machine counts as off.
    let _ground = super::own_ground("--operation-silence", SHORT_DEADLINE).await?;
    let target = Target::start("wakes", 1, 1).await?;
    let worker = target.cluster.node("worker-1")?;
    worker.fault(Fault::on("Shutdown", Action::Stall { serving: true }).times(1));
    target
        .request(
            "wakes",
            json!({"kind": "powerOff", "node": {"name": worker.hostname()}}),
        )
        .await?;
    promptly("the request", || {
        worker
            .calls_of("Shutdown")
            .iter()
            .any(|it| it.code.is_some())
    })
    .await?;
    worker.power_off();
    worker.power_on();
    target
        .seen("wakes", |it| {
            failure(it).is_some_and(|why| why.contains("runs again"))
        })
        .await?;
    target.retry("wakes").await?;
    target.completed("wakes").await?;
    ensure!(!worker.is_on(), "{:?}", worker.stage());
    Ok(())
}

/// [a-pause-stops-a-wipe]
#[tokio::test]
async fn a_reset_that_is_paused_in_its_drain_wipes_nothing_until_the_pause_ends() -> Result<()> {
    let target = Target::start("halted", 1, 1).await?;
    let kubectl = target.cluster.kubectl();
    let worker = target.cluster.node("worker-1")?;
    let name = worker.hostname();
    let pause = async |is_paused: bool| {
        let change = json!({"spec": {"paused": is_paused}});
        let machine = worker.uuid().to_lowercase();
        let merged = kubectl
            .merge("talosmachine", &machine, &change, &[])
            .await?;
        ensure!(merged.ok, "{merged:?}");
        Ok(())
    };
    run_needed_pod(&target.cluster, &name).await?;
    let reset = json!({"kind": "reset", "node": {"name": name, "confirm": name}});
    target.request("halted", reset).await?;
    target
        .seen("halted", says("PodDisruptionBudget halted"))
        .await?;
    pause(true).await?;
    target.waits("halted", "Paused", "machine").await?;

    // Nothing blocks the drain any more. The pause of the cluster shows that Ichor has looked since.
    kubectl
        .run(&["delete", "pdb", "halted", "-n", "default"])
        .await?;
    target.set(json!({"paused": true})).await?;
    target.waits("halted", "Paused", "cluster").await?;
    let status = run(kubectl, &["status", "--cluster", "halted"], "").await?;
    let words = ["The Node stays cordoned", "ichor operation cancel halted"];
    check_output(&status, 3, &words)?;
    ensure!(target.is_cordoned(&worker).await?, "it is not cordoned");
    ensure_eq!(worker.calls_of("Reset").len(), 0);

    pause(false).await?;
    target.set(json!({"paused": false})).await?;
    target.completed("halted").await?;
    ensure_eq!(worker.calls_of("Reset").len(), 1);
    ensure!(worker.in_maintenance(), "{:?}", worker.stage());
    Ok(())
}
