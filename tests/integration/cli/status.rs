//! Tests that `ichor status`, the lists and `show` agree. The test has its own control plane, because the command reads a whole namespace.

use crate::cli::terminal::{check_order, check_output, one_line, run};
use crate::common::ichor;
use anyhow::{Result, ensure};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::kubectl::CommandOutput;
use ichor_ground::{ClusterSetup, Kubectl, World, eventually};
use serde_json::{Value, json};

pub(super) async fn ichor_as(person: &Kubectl, line: &str) -> Result<CommandOutput> {
    run(person, &line.split(' ').collect::<Vec<_>>(), "").await
}

/// Waits until `ichor status` prints these words, and returns its output.
pub(super) async fn status_with(person: &Kubectl, words: &str) -> Result<CommandOutput> {
    eventually(words, async || {
        let output = ichor_as(person, "status").await?;
        Ok(one_line(&output).contains(words).then_some(output))
    })
    .await
}

#[tokio::test]
async fn a_viewer_sees_one_state_of_machines_clusters_and_the_controller() -> Result<()> {
    let flags = [
        ("--machine-probe-interval", "1s"),
        ("--operation-watch-interval", "200ms"),
        ("--operation-silence", "1s"),
    ];
    let mut world = World::start_with(ichor(), &flags).await?;
    let setup = ClusterSetup {
        workers: 1,

        ..ClusterSetup::new("prod")
    };
    let cluster = world.cluster(&setup).await?;

    cluster.settled().await?;
    let (admin, worker) = (world.plane.kubectl(), cluster.node("worker-1")?);
    let viewer = world.plane.kubectl_as("viewer", &[])?;
    let unknown = ["NOT KNOWN", "Namespace ichor-system", "name that with -n"];
    let refused = ichor_as(&viewer, "status").await?;
    check_output(&refused, 1, &unknown)?;
    ensure!(
        refused.out.matches("ichor-viewer").count() == 1,
        "{refused:?}"
    );
    let binding = [
        "create",
        "rolebinding",
        "viewer",
        "--clusterrole=ichor-viewer",
        "--user=viewer",
        "-n",
        NAMESPACE,
    ];
    admin.run(&binding).await?;
    admin
        .granted("viewer", &[], "list", "talosclusters")
        .await?;

    let output = status_with(&viewer, "Cluster prod: healthy, only watched").await?;
    let headline = "needs you: no backup No snapshot, CAs valid until";
    let task = "WAITING FOR MANUAL ACTION Cluster prod etcd has no backup";
    check_output(&output, 3, &[headline, task])?;
    let external =
        json!({"metadata": {"annotations": {"ichor.maesh.dev/external-backup": "true"}}});
    ensure!(
        admin
            .merge("taloscluster", "prod", &external, &[])
            .await?
            .ok
    );
    let output = ichor_as(&viewer, "status -o json").await?;
    let status: Value = serde_json::from_str(&output.out)?;
    ensure!(
        output.ok && status["state"] == "Working" && status["items"] == json!([]),
        "{output:?}"
    );
    ensure!(status["clusters"]["prod"]["state"] == "Working", "{status}");
    a_storage_without_machines_is_listed(&admin, &viewer).await?;

    check_output(
        &ichor_as(&viewer, "version").await?,
        0,
        &[concat!("controller ", env!("CARGO_PKG_VERSION"))],
    )?;
    let orphan = cluster.node("orphan-1")?.address().to_string();
    a_waiting_reclaim_has_its_command(&admin, &orphan).await?;
    let name = worker.hostname();
    check_output(
        &ichor_as(&admin, &format!("node power-off {name} --yes")).await?,
        0,
        &[],
    )?;
    let output = status_with(&viewer, &format!("POWERED OFF {name}")).await?;
    check_order(
        &output,
        &[
            "Cluster prod: 1 of 2 healthy, waits for power",
            "Powered off by",
        ],
    )?;
    let output = ichor_as(&viewer, "cluster list").await?;
    check_order(&output, &["READY", "STATE", "prod", "False", "PoweredOff"])?;
    check_output(
        &ichor_as(&viewer, "cluster show").await?,
        0,
        &["ready no: 1 of 2"],
    )?;
    let output = ichor_as(&viewer, &format!("machine show {name}")).await?;
    check_output(&output, 0, &["state powered off", "power it on"])?;

    worker.power_on();
    status_with(&viewer, "Cluster prod: healthy, only watched").await?;
    worker.power_off();
    let output = status_with(&viewer, &format!("BROKEN {name}")).await?;
    check_output(&output, 1, &["Unreachable, and not ready since"])?;
    let hint = format!("ichor machine show {name} --cluster prod");
    let output = ichor_as(&viewer, "status prod").await?;
    check_output(&output, 1, &[&hint])?;

    // The Lease is made older, so that the test does not wait for a minute.
    world.controller.kill().await?;
    let old = json!({"spec": {"renewTime": "2026-01-02T03:04:05.000000Z"}});
    ensure!(
        admin
            .merge("lease", "ichor-controller", &old, &[])
            .await?
            .ok
    );
    let stopped = "Ichor's controller has not run since 2026-01-02 03:04 UTC; this state is old";
    check_output(&ichor_as(&viewer, "status").await?, 1, &[stopped])?;
    for line in ["cluster list", "machine list"] {
        check_output(
            &ichor_as(&viewer, line).await?,
            0,
            &["Unknown", "NotKnown", stopped],
        )?;
    }
    check_output(
        &ichor_as(&viewer, "cluster show prod").await?,
        0,
        &["state not known", stopped],
    )?;
    let output = ichor_as(&admin, "cluster reboot prod --yes").await?;
    check_output(&output, 1, &["Ichor's webhook does not respond"])?;
    drop(cluster);
    world.plane.stop().await
}

async fn a_waiting_reclaim_has_its_command(admin: &Kubectl, orphan: &str) -> Result<()> {
    let spec =
        json!({"address": orphan, "clusterRef": {"name": "prod"}, "clusterCredentials": true});
    admin.put(&json!({"apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "MachineReclaim", "metadata": {"name": "old"}, "spec": spec})).await?;
    let output = status_with(admin, "nothing is wiped until").await?;
    check_output(
        &output,
        3,
        &[
            "Reclaim of",
            "To review and confirm it: ichor machine reclaim --request old",
        ],
    )?;
    check_output(
        &ichor_as(admin, "config diff --cluster prod").await?,
        1,
        &["is only watched"],
    )?;
    let listed = format!("reclaims Reclaim of {orphan} (old): waiting for manual action");
    check_output(&ichor_as(admin, "cluster show prod").await?, 0, &[&listed])?;
    admin
        .run(&["delete", "machinereclaim", "old", "-n", NAMESPACE])
        .await?;
    Ok(())
}

async fn a_storage_without_machines_is_listed(admin: &Kubectl, viewer: &Kubectl) -> Result<()> {
    let volume =
        json!({"name": "cache", "diskSelector": {"match": "!system_disk"}, "minSize": "1GiB"});
    let target = json!({"selector": {"matchLabels": {"rack": "none"}}});
    let spec = json!({"clusterRef": {"name": "prod"}, "target": target, "volumes": [volume]});
    admin.put(&json!({"apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosStorage", "metadata": {"name": "cache"}, "spec": spec})).await?;
    let output = status_with(viewer, "WARNING Storage cache").await?;
    check_output(&output, 0, &["does not apply to any", "spec.target"])?;
    let status: Value = serde_json::from_str(&ichor_as(viewer, "status -o json").await?.out)?;
    ensure!(
        status["state"] == "Working" && status["items"][0]["state"] == "Inactive",
        "{status}"
    );
    admin
        .run(&["delete", "talosstorage", "cache", "-n", NAMESPACE])
        .await?;
    Ok(())
}
