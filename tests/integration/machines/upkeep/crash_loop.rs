//! Tests a change after whose reboot a service keeps exiting, or does not start.

use super::advice::run;
use super::has;
use crate::machines::talos_1_14;
use crate::machines::{NewCluster, ground};
use anyhow::{Result, ensure};
use ichor_crds::conditions::CHANGE_FAILED;
use ichor_crds::conditions::machine::{CONVERGED, REBOOT_REQUIRED};
use ichor_crds::{AUTOMATIC, TalosOperation};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{ensure_eq, eventually};
use ichor_simulator::NodeHandle;
use kube::Api;
use kube::api::ListParams;
use serde_json::json;

const FLAG: &str = "no-such-flag";
const ETCD_PATCH: &str = "cluster: {etcd: {extraArgs: {no-such-flag: a}}}";

impl NewCluster {
    /// Waits until one machine has booted the flag, and its change has failed.
    async fn broken_machine(&self) -> Result<NodeHandle> {
        let broken = eventually("a machine to boot the change", async || {
            let mut nodes = self.fleet.nodes().iter();
            Ok(nodes.find(|node| has(node, FLAG).unwrap_or(false)).cloned())
        })
        .await?;
        self.condition_says(&broken, CHANGE_FAILED, &format!("in patch {}", self.name))
            .await?;
        Ok(broken)
    }

    /// Waits until the cluster is healthy without the flag. Only the broken machine may have rebooted.
    async fn has_healed(&self) -> Result<()> {
        self.all_report(CONVERGED).await?;
        self.all_agree(FLAG, false).await?;
        let mut reboots = self.calls("Reboot");
        reboots.retain(|count| *count > 0);
        ensure_eq!(reboots, [2]);
        Ok(())
    }
}

#[tokio::test]
async fn a_crashing_etcd_fails_its_change_and_one_reboot_heals_it_after_the_revert() -> Result<()> {
    let hosts = ["exits-cp-1", "exits-cp-2", "exits-cp-3"];
    let cluster = NewCluster::with_kubernetes(talos_1_14("exits"), &hosts).await?;
    cluster.settled().await?;
    cluster.patch(ETCD_PATCH).await?;
    cluster.all_report(REBOOT_REQUIRED).await?;
    let spec = json!({"kind": "reboot", "rollingReboot": {"onlyRequired": true}});
    let rolling = cluster.request(spec).await?;
    let broken = cluster.broken_machine().await?;
    rolling.says("its service etcd has failed to start").await?;

    cluster.delete_patch().await?;
    let advice = format!(
        "Reboot the machine: ichor machine reboot {}",
        broken.hostname()
    );
    cluster.wait_for_message(&broken, &advice).await?;
    let saved = broken.persistent_config().unwrap_or_default();
    ensure!(!saved.contains(FLAG), "the revert is not staged");
    let spec = json!({"kind": "reboot", "node": {"name": broken.hostname()}});
    cluster.request(spec).await?.completes().await?;
    cluster.has_healed().await
}

#[tokio::test]
async fn an_argument_of_etcd_that_talos_forbids_fails_its_reboot_and_the_advice_shows_why()
-> Result<()> {
    let hosts = ["denied-cp-1", "denied-cp-2", "denied-cp-3"];
    let cluster = NewCluster::with_kubernetes(talos_1_14("denied"), &hosts).await?;
    cluster.settled().await?;
    let denied = "cluster: {etcd: {extraArgs: {listen-client-urls: 'https://0.0.0.0:2379', no-such-flag: a}}}";
    cluster.patch(denied).await?;
    cluster.all_report(REBOOT_REQUIRED).await?;
    let spec = json!({"kind": "reboot", "rollingReboot": {"onlyRequired": true}});
    let rolling = cluster.request(spec).await?;
    let broken = cluster.broken_machine().await?;
    let advice = format!("ichor machine logs {} etcd", broken.hostname());
    rolling.says(&advice).await?;
    let log = run(&advice).await?;
    ensure!(
        log.err.contains("\"listen-client-urls\" is not allowed"),
        "{log:?}"
    );
    Ok(())
}

#[tokio::test]
async fn the_reboot_policy_heals_a_crashing_etcd_and_kubelet_after_the_revert() -> Result<()> {
    let kubelet = "machine: {env: {BOOT: a}}\n---\n{apiVersion: v1alpha1, kind: KubeletConfig, extraArgs: {no-such-flag: a}}";
    tokio::try_join!(
        heals_by_policy(
            "loops",
            &["loops-cp-1", "loops-cp-2", "loops-cp-3"],
            ETCD_PATCH
        ),
        heals_by_policy("dies", &["dies-cp", "dies-worker"], kubelet),
    )?;
    Ok(())
}

async fn heals_by_policy(name: &'static str, hosts: &[&str], patch: &str) -> Result<()> {
    let cluster = NewCluster::with_kubernetes(talos_1_14(name), hosts).await?;
    cluster.set(&json!({"rebootPolicy": "rolling"})).await?;
    cluster.settled().await?;
    cluster.patch(patch).await?;
    cluster.broken_machine().await?;
    cluster.delete_patch().await?;
    cluster.has_healed().await?;

    let client = ground().await?.plane.client().await?;
    let operations = Api::<TalosOperation>::namespaced(client, NAMESPACE)
        .list(&ListParams::default().labels(AUTOMATIC))
        .await?;
    let count = operations
        .iter()
        .filter(|operation| operation.spec.cluster_ref.name == name)
        .count();
    ensure!(count <= 2, "the policy has created {count} operations");
    Ok(())
}
