//! Tests reboots of many machines, with maintenance windows and health checks.

use super::{Target, condition, failure};
use crate::cli::terminal::{check_order, check_output, run};
use anyhow::{Context as _, Result, ensure};
use ichor_crds::TalosOperation;
use ichor_crds::conditions::machine::{HEALTH_CHECK_FAILED, OUTSIDE_WINDOW};
use ichor_crds::conditions::{COMPLETE, NEEDS_MANUAL_ACTION, WAITING};
use ichor_ground::{ensure_eq, promptly};
use ichor_simulator::{Action, Fault, NodeHandle};
use serde_json::{Value, json};

impl Target {
    pub(super) async fn set(&self, spec: Value) -> Result<()> {
        let (kubectl, change) = (self.cluster.kubectl(), json!({"spec": spec}));
        let changed = kubectl
            .merge("taloscluster", &self.cluster.name, &change, &[])
            .await?;
        ensure!(changed.ok, "{changed:?}");
        Ok(())
    }

    pub(super) async fn waits(&self, name: &str, reason: &str, text: &str) -> Result<()> {
        let waits = |it: &TalosOperation| {
            condition(it, WAITING)
                .is_some_and(|it| it.reason == reason && it.message.contains(text))
        };
        self.seen(name, waits).await.map(drop)
    }

    pub(super) fn reboots(&self) -> Vec<usize> {
        let nodes = self.cluster.fleet.nodes().iter();
        nodes.map(|node| node.calls_of("Reboot").len()).collect()
    }
}

fn restart(node: &NodeHandle) {
    node.clear_faults();
    node.power_off();
    node.power_on();
}

#[tokio::test]
async fn a_cluster_reboots_in_the_order_of_its_plan() -> Result<()> {
    let target = Target::start("rolled", 3, 3).await?;
    let kubectl = target.cluster.kubectl();
    let ichor =
        async |line: &str| run(kubectl, &line.split(' ').collect::<Vec<_>>(), "rolled\n").await;
    let pod = json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": {"name": "rolled", "namespace": "default"},
        "spec": {"nodeName": "rolled-worker-3", "containers": [{"name": "main", "image": "example.com/app"}]},
    });
    target.cluster.kubectl().create(&pod).await?;
    let plan = ichor("cluster reboot rolled --max-unavailable 2 --dry-run").await?;
    let words = [
        "1 rolled-cp-1 draining, rebooting, uncordoning",
        "3 rolled-cp-3 the same",
        "4 rolled-worker-1, rolled-worker-2 the same",
        "5 rolled-worker-3 the same",
        "a drain would be blocked",
        "default/rolled",
    ];
    check_order(&plan, &words)?;
    check_output(
        &ichor("cluster reboot rolled -l rack=7").await?,
        1,
        &["no approved machine of the cluster matches"],
    )?;
    check_output(
        &ichor("cluster reboot rolled --required").await?,
        0,
        &["no selected machine needs a reboot"],
    )?;
    ensure_eq!(target.reboots(), [0; 6]);

    target.set(json!({"drain": {"force": true}})).await?;
    let done = ichor("cluster reboot rolled --max-unavailable 2 --watch").await?;
    check_output(&done, 0, &["6 of 6 selected machines were rebooted"])?;
    ensure_eq!(target.reboots(), [1; 6]);
    let nodes = target.cluster.fleet.nodes().iter();
    let times: Vec<_> = nodes.map(|node| node.calls_of("Reboot")[0].time).collect();
    ensure!(
        times[..4].is_sorted() && times[3].max(times[4]) < times[5],
        "{times:?}"
    );
    for node in target.cluster.fleet.nodes() {
        ensure!(
            !target.is_cordoned(node).await?,
            "{} is cordoned",
            node.name()
        );
    }
    Ok(())
}

#[tokio::test]
async fn a_rollout_waits_for_its_window_and_its_checks_and_holds_nobody_up() -> Result<()> {
    let target = Target::start("gated", 1, 2).await?;
    let (first, second) = (
        target.cluster.node("worker-1")?,
        target.cluster.node("worker-2")?,
    );
    let closed = json!({"maintenanceWindows": [{"schedule": "0 0 29 2 *", "duration": "1m"}]});
    let check = json!({"apiVersion": "v1", "kind": "ConfigMap", "namespace": "default", "name": "gated", "expression": "object.data.health == 'OK'"});
    target.set(closed.clone()).await?;
    target.set(json!({"healthChecks": [check]})).await?;
    let workers = json!({"kind": "reboot", "rollingReboot": {"target": {"role": "worker"}}});
    target.request("gated", workers).await?;
    target
        .waits("gated", OUTSIDE_WINDOW, "-02-29 00:00 UTC")
        .await?;
    let kubectl = target.cluster.kubectl();
    let one = run(
        kubectl,
        &["node", "reboot", "gated-worker-2", "--yes", "--watch"],
        "",
    )
    .await?;
    check_output(&one, 0, &["gated-worker-2 has rebooted"])?;

    let open = json!({"maintenanceWindows": [{"schedule": "* * * * *", "duration": "1h"}]});
    target.set(open.clone()).await?;
    target
        .waits(
            "gated",
            HEALTH_CHECK_FAILED,
            "no ConfigMap matches the check",
        )
        .await?;
    let health = |value: &str| {
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "gated", "namespace": "default"}, "data": {"health": value}}).to_string()
    };
    kubectl.apply(&health("WARN")).await?;
    target
        .waits("gated", HEALTH_CHECK_FAILED, "for ConfigMap default/gated")
        .await?;
    ensure_eq!(target.reboots(), [0, 0, 1]);

    // The check uses up the window.
    target.set(closed.clone()).await?;
    target.waits("gated", OUTSIDE_WINDOW, "").await?;
    let status = run(kubectl, &["status", "--cluster", "gated"], "").await?;
    let cause = [
        "used up the last maintenance window",
        "ConfigMap default/gated",
        "resume --now",
    ];
    check_output(&status, 3, &cause)?;
    target.set(open).await?;

    // The window closes while a machine is down.
    first.fault(Fault::on("Reboot", Action::Stall { serving: false }));
    kubectl.apply(&health("OK")).await?;
    promptly("the first worker to be down", || !first.serving()).await?;
    target.set(closed).await?;
    restart(&first);
    target.waits("gated", OUTSIDE_WINDOW, "").await?;
    let scheduled = target.operations.get("gated").await?;
    ensure_eq!(condition(&scheduled, NEEDS_MANUAL_ACTION), None);
    ensure!(!target.is_cordoned(&first).await?, "it was not finished");
    ensure_eq!(second.calls_of("Reboot").len(), 1);
    target.set(json!({"maintenanceWindows": null})).await?;
    target.completed("gated").await?;
    ensure_eq!(target.reboots(), [0, 1, 2]);
    Ok(())
}

#[tokio::test]
async fn a_failed_rollout_finishes_its_batch_and_lets_a_person_remove_the_machine() -> Result<()> {
    let target = Target::start("mended", 1, 3).await?;
    let (broken, other) = (
        target.cluster.node("worker-1")?,
        target.cluster.node("worker-2")?,
    );
    let (code, message) = (9, "another sequence is in progress".to_owned());
    broken.fault(Fault::on("Reboot", Action::Refuse { code, message }));
    let block = json!({"target": {"role": "worker"}, "maxUnavailable": 2});
    target
        .request("mended", json!({"kind": "reboot", "rollingReboot": block}))
        .await?;
    let has_failed =
        |it: &TalosOperation| failure(it).is_some_and(|why| why.starts_with("mended-worker-1: "));
    target.seen("mended", has_failed).await?;
    ensure_eq!(target.reboots(), [0, 1, 1, 0]);
    ensure!(!target.is_cordoned(&other).await?, "it was not finished");

    let remove = ["node", "remove", "mended-worker-1", "--watch"];
    let removed = run(target.cluster.kubectl(), &remove, "mended-worker-1\n").await?;
    check_output(&removed, 0, &["is wiped and removed"])?;
    target.retry("mended").await?;
    let completed = target.completed("mended").await?;
    let result = &condition(&completed, COMPLETE).context("a result")?.message;
    ensure_eq!(
        result,
        "2 of 3 selected machines were rebooted. Check mended-worker-1 (it has left the cluster)"
    );
    ensure_eq!(target.reboots(), [0, 1, 1, 1]);
    Ok(())
}

#[tokio::test]
async fn the_reboot_of_one_of_two_control_planes_has_a_warning() -> Result<()> {
    let target = Target::start("pair", 2, 1).await?;
    for (name, warns) in [("pair-cp-2", true), ("pair-worker-1", false)] {
        let plan = run(
            target.cluster.kubectl(),
            &["node", "reboot", name, "--dry-run"],
            "",
        )
        .await?;
        check_output(&plan, 0, &[])?;
        ensure_eq!(plan.out.contains("etcd has no quorum"), warns);
    }
    Ok(())
}
