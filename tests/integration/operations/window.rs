//! Tests what people read while changes wait for a maintenance window, and the order in which these then run.

use super::kubernetes::Home;
use crate::cli::terminal::{check_order, check_output, one_line, run};
use anyhow::{Context as _, Result, ensure};
use ichor_crds::OperationKind::{KubernetesUpgrade, Reboot, TalosUpgrade};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{ensure_eq, eventually};
use kube::ResourceExt as _;
use serde_json::json;

impl Home {
    /// Waits until a command of Ichor prints these words in this order.
    async fn prints(&self, line: &str, words: &[&str]) -> Result<()> {
        eventually(line, async || {
            check_order(&self.ichor(line).await?, words).map(Some)
        })
        .await
    }

    /// Waits until the table of kubectl has these words in this order.
    async fn lists(&self, kind: &str, words: &[&str]) -> Result<()> {
        let kubectl = self.world.plane.kubectl();
        eventually(kind, async || {
            let table = kubectl.try_run(&["get", kind, "-n", NAMESPACE]).await?;
            check_order(&table, words).map(Some)
        })
        .await
    }

    async fn patch(&self, name: &str, text: &str) -> Result<()> {
        let patch = json!({
            "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosConfigPatch", "metadata": {"name": name, "namespace": NAMESPACE},
            "spec": {"clusterRef": {"name": "home"}, "patch": text},
        });
        let kubectl = self.world.plane.kubectl();
        kubectl.apply(&patch.to_string()).await.map(drop)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn healthy_machines_wait_for_their_window_and_the_work_runs_as_listed() -> Result<()> {
    let home = Home::start(&["cp-1", "worker-1"], &[]).await?;
    let worker = home.cluster.fleet.node("worker-1")?;
    let never = json!([{"schedule": "0 0 29 2 *", "duration": "1m"}]);
    home.set(json!({"rebootPolicy": "rolling", "upgradePolicy": "automatic", "maintenanceWindows": never})).await?;
    home.patch("pending", "machine: {env: {PENDING: '1'}}")
        .await?;

    let scheduled = "healthy, reboot scheduled";
    for (is_sick, word, count, message) in [
        (false, "Scheduled", "2/2", scheduled),
        (true, "Broken", "1/2", "1 of 2 healthy, needs repair"),
        (false, "Scheduled", "2/2", scheduled),
    ] {
        worker.set_disk_full(is_sick);
        let is_healthy = if is_sick { "False" } else { "True" };
        home.prints("status", &[&format!("Cluster home: {message}")])
            .await?;
        home.prints(
            "cluster list",
            &["AGE STATE HEALTHY", &format!("{word} {count}")],
        )
        .await?;
        home.prints(
            "machine list",
            &["worker-1", &format!("{word} v1.13.9 {is_healthy}")],
        )
        .await?;
        home.prints("cluster show", &[&format!("state {message}")])
            .await?;
        home.lists(
            "talosclusters",
            &[
                "NAME HEALTH STATE",
                &message.replace(',', ""),
                &format!("{count} v1.13.9 v1.32.3"),
            ],
        )
        .await?;
        home.lists(
            "talosmachines",
            &["AGE HEALTHY TALOS", &format!("{is_healthy} v1.13.9")],
        )
        .await?;
    }
    // The older patch is applied, although no machine is ready.
    let status = one_line(&home.ichor("status").await?);
    ensure!(!status.contains("Patch "), "{status}");

    // The operations must differ in their times of creation, which have whole seconds.
    let first = home.operations().await?.remove(0);
    let created = first.creation_timestamp().context("a time")?.0;
    let is_later = || ichor::runtime::clock::now().as_second() > created.as_second();
    eventually("the next second", async || Ok(is_later().then_some(()))).await?;
    home.set(json!({"talosVersion": "v1.14.3", "kubernetesVersion": "v1.33.1"}))
        .await?;
    let listed = [
        "UPCOMING",
        "-02-29 00:00 UTC Reboot",
        "Talos upgrade v1.14.3",
        "Kubernetes upgrade v1.33.1",
    ];
    home.prints("status", &listed).await?;
    home.prints("cluster show", &listed[1..]).await?;
    home.prints(
        "operation list",
        &["PHASE AGE STATE", "Scheduled", "Scheduled"],
    )
    .await?;
    home.lists(
        "talosoperations",
        &["NAME STATE", "Scheduled", "Paused", "Scheduled", "Paused"],
    )
    .await?;
    home.set(json!({"maintenanceWindows": [{"schedule": "* * * * *", "duration": "1h"}]}))
        .await?;
    home.converged("v1.14.3", "v1.33.1-slim").await?;
    let ended = eventually("the operations to end", async || {
        let all = home.operations().await?.into_iter();
        let ends = all.map(|it| Some((it.status?.completed_at?, it.spec.kind)));
        Ok(ends.collect::<Option<Vec<_>>>())
    });
    let mut ended = ended.await?;
    ended.sort_by_key(|(time, _)| time.0);
    let kinds: Vec<_> = ended.into_iter().map(|(_, kind)| kind).collect();
    ensure_eq!(kinds, [Reboot, TalosUpgrade, KubernetesUpgrade]);

    home.set(json!({"maintenanceWindows": never})).await?;
    Box::pin(only_an_owner_starts_a_rollout_now(&home)).await?;
    home.world.stop().await
}

async fn only_an_owner_starts_a_rollout_now(home: &Home) -> Result<()> {
    let reboot = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosOperation", "metadata": {"name": "urgent", "namespace": NAMESPACE},
        "spec": {"clusterRef": {"name": "home"}, "kind": "reboot", "rollingReboot": {"target": {"role": "worker"}}},
    });
    let admin = home.world.plane.kubectl();
    admin.apply(&reboot.to_string()).await?;
    home.prints(
        "operation show urgent",
        &["Scheduled", "window opens on", "--now"],
    )
    .await?;
    home.kubectl(&format!(
        "create rolebinding olga --clusterrole=ichor-operator --user=olga -n {NAMESPACE}"
    ))
    .await?;
    admin
        .granted("olga", &[], "patch", "talosoperations")
        .await?;
    let operator = home.world.plane.kubectl_as("olga", &[])?;
    let refused = run(&operator, &["operation", "resume", "urgent", "--now"], "").await?;
    check_output(&refused, 1, &["requires verb \"update\" on talosclusters"])?;
    check_output(&home.ichor("operation resume urgent --now").await?, 0, &[])?;
    home.prints("operation show urgent", &["Completed 1 of 1"])
        .await
}
