//! Tests a patch from a Secret, which can change without admission.

use crate::machines::{NewCluster, ground};
use anyhow::{Result, ensure};
use ichor_crds::conditions::machine::{CONVERGED, RENDER_FAILED};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::ensure_eq;
use serde_json::json;

const NAME: &str = "sealed";

async fn store(text: &str) -> Result<()> {
    let secret = json!({
        "apiVersion": "v1", "kind": "Secret", "metadata": {"name": "sealed-patch", "namespace": NAMESPACE},
        "stringData": {"patch": text},
    });
    let kubectl = ground().await?.plane.kubectl();
    kubectl.apply(&secret.to_string()).await.map(drop)
}

async fn all_report(cluster: &NewCluster, reason: &str, text: &str) -> Result<()> {
    for node in cluster.fleet.nodes() {
        cluster.has_reason(node, reason).await?;
        cluster.wait_for_message(node, text).await?;
    }
    Ok(())
}

#[tokio::test]
async fn machines_follow_the_secret_of_a_patch() -> Result<()> {
    let cluster = NewCluster::start(NAME, &["sealed-cp", "sealed-worker"]).await?;
    let kubectl = ground().await?.plane.kubectl();
    let patch = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosConfigPatch",
        "metadata": {"name": NAME, "namespace": NAMESPACE},
        "spec": {"clusterRef": {"name": NAME}, "secretRef": {"name": "sealed-patch"}},
    });
    kubectl.apply(&patch.to_string()).await?;
    cluster.approve().await?;
    let (first, missing) = (
        cluster.fleet.node("sealed-cp")?,
        "Secret sealed-patch does not exist",
    );
    cluster.has_reason(&first, RENDER_FAILED).await?;
    cluster.wait_for_message(&first, missing).await?;
    ensure_eq!(cluster.calls("ApplyConfiguration"), [0, 0]);

    for value in ["hunter2", "hunter3"] {
        store(&format!("machine: {{sysctls: {{vm.sealed: {value}}}}}")).await?;
        cluster.all_have(value).await?;
        all_report(&cluster, CONVERGED, "").await?;
    }
    cluster.patch_is_reported().await?;
    // The comma makes a key of the value's end.
    store("machine: {sysctls: {vm.sealed: hunter5,hunter6}}").await?;
    cluster.all_have("hunter5").await?;
    all_report(&cluster, CONVERGED, "").await?;
    let applied = cluster.calls("ApplyConfiguration");

    store("machine: {token: hunter4}").await?;
    all_report(&cluster, RENDER_FAILED, "it may not change machine.token").await?;
    let address = cluster
        .endpoint
        .trim_start_matches("https://")
        .replace("200:6443", "40");
    let link = "apiVersion: v1alpha1\nkind: LinkConfig\nname: eth0";
    store(&format!("{link}\naddresses: [{{address: {address}/24}}]")).await?;
    all_report(&cluster, RENDER_FAILED, "both have address (hidden)").await?;
    let delete = ["delete", "secret", "sealed-patch", "-n", NAMESPACE];
    kubectl.run(&delete).await?;
    all_report(&cluster, RENDER_FAILED, missing).await?;
    ensure_eq!(cluster.calls("ApplyConfiguration"), applied);

    let kinds = "talosmachines,talosconfigpatches,events";
    let said = kubectl
        .run(&["get", kinds, "-n", NAMESPACE, "-o", "json"])
        .await?;
    ensure!(!said.contains("hunter"), "a value of the Secret is shown");
    let log = ground().await?.controller.log();
    ensure!(!log.contains("hunter"), "a value of the Secret is logged");
    Ok(())
}
