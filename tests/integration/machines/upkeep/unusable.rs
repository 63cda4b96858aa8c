//! Tests settings that Talos accepts and cannot use [ask-talos-about-use], and a patch beside an operation [one-control-plane-at-a-time].

use super::reasons::wait_for_readings;
use super::{has, set_spec, sysctl};
use crate::machines::talos_1_14;
use crate::machines::{NewCluster, ground};
use anyhow::{Context as _, Result, ensure};
use ichor_crds::conditions::machine::{CONVERGED, REBOOT_REQUIRED};
use ichor_crds::conditions::{CHANGE_FAILED, CONTROLLER_WARNING, LINK_MISSING, WORKER_FIRST};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{World, ensure_eq, eventually};
use ichor_simulator::{Action, ClusterSpec, Fault, NodeHandle, NodeSpec, Stage};
use serde_json::json;

const KUBELET: &str = "k8s.KubeletSpecController";

fn max_pods(value: &str) -> String {
    format!("{{apiVersion: v1alpha1, kind: KubeletConfig, config: {{maxPods: {value}}}}}")
}

impl NewCluster {
    /// Stores the only patch of the cluster in a Secret.
    pub(super) async fn secret_patch(&self, text: &str) -> Result<()> {
        let metadata = json!({"name": self.name, "namespace": NAMESPACE});
        let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": {"patch": text}});
        let patch = json!({
            "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosConfigPatch", "metadata": metadata,
            "spec": {"clusterRef": {"name": self.name}, "secretRef": {"name": self.name}},
        });
        let kubectl = ground().await?.plane.kubectl();
        kubectl.apply(&secret.to_string()).await?;
        kubectl.apply(&patch.to_string()).await.map(drop)
    }

    async fn message_of(&self, node: &NodeHandle, kind: &str) -> Result<Option<String>> {
        let status = self.stored(node).await?.status.unwrap_or_default();
        let mut all = status.conditions.into_iter();
        Ok(all.find(|one| one.type_ == kind).map(|one| one.message))
    }

    /// Waits until a condition of a machine has a text in its message.
    pub(super) async fn condition_says(
        &self,
        node: &NodeHandle,
        kind: &str,
        text: &str,
    ) -> Result<()> {
        eventually(text, async || {
            let message = self
                .message_of(node, kind)
                .await?
                .context("the condition")?;
            ensure!(message.contains(text), "{kind}: {message}");
            Ok(Some(()))
        })
        .await
    }

    async fn loses_condition(&self, node: &NodeHandle, kind: &str) -> Result<()> {
        eventually("the condition to go", async || {
            let message = self.message_of(node, kind).await?;
            ensure!(message.is_none(), "{kind}: {message:?}");
            Ok(Some(()))
        })
        .await
    }
}

#[tokio::test]
async fn a_setting_that_talos_cannot_use_stays_on_one_machine_and_is_not_quoted() -> Result<()> {
    let hosts = ["unusable-cp", "unusable-worker"];
    let cluster = NewCluster::joined_with("unusable", &hosts).await?;
    let other = cluster.fleet.node(hosts[0])?;
    let first = cluster.fleet.node(hosts[1])?;
    first.set_clock_offset(-10).await?;
    cluster.settled().await?;
    wait_for_readings(&[&first, &other], 2).await?;
    ensure_eq!(cluster.calls("Logs"), [0, 0]);

    for marker in ["hunter7", "hunter8"] {
        cluster.secret_patch(&max_pods(marker)).await?;
        eventually(marker, async || Ok(has(&first, marker)?.then_some(()))).await?;
        cluster
            .condition_says(&first, CHANGE_FAILED, KUBELET)
            .await?;
        let failed = "has failed on machine unusable-worker";
        cluster.wait_for_message(&other, failed).await?;
        wait_for_readings(&[&first, &other], 2).await?;
        ensure!(!has(&other, "hunter")?, "{marker} has spread");
    }
    let command = "ichor machine logs unusable-worker controller-runtime";
    for text in ["patch unusable", command] {
        cluster.condition_says(&first, CHANGE_FAILED, text).await?;
    }
    let World {
        plane, controller, ..
    } = ground().await?;
    let get = [
        "get",
        "talosclusters,talosmachines,talosconfigpatches,events",
        "-n",
        NAMESPACE,
        "-o=json",
    ];
    let said = plane.kubectl().run(&get).await? + &controller.log();
    ensure!(!said.contains("hunter"), "a value of the Secret is shown");

    cluster.secret_patch(&max_pods("217")).await?;
    cluster.all_have("maxPods: 217").await?;
    cluster.settled().await?;
    cluster.loses_condition(&first, CHANGE_FAILED).await
}

#[tokio::test]
async fn silent_time_servers_stay_on_one_machine_until_their_revert() -> Result<()> {
    let hosts = ["clockless-cp", "clockless-worker"];
    let cluster = NewCluster::joined_with("clockless", &hosts).await?;
    let other = cluster.fleet.node(hosts[0])?;
    let first = cluster.fleet.node(hosts[1])?;
    cluster.settled().await?;

    cluster
        .patch("{apiVersion: v1alpha1, kind: TimeSyncConfig, ntp: {servers: [silent.example]}}")
        .await?;
    for text in ["patch clockless", "responds any more (silent.example)"] {
        cluster.condition_says(&first, CHANGE_FAILED, text).await?;
    }
    let failed = "has failed on machine clockless-worker";
    cluster.wait_for_message(&other, failed).await?;
    ensure!(!has(&other, "silent.example")?, "the change has spread");

    cluster.patch(&sysctl("vm.reverted")).await?;
    cluster.loses_condition(&first, CHANGE_FAILED).await?;
    ensure!(!has(&first, "silent.example")?, "the revert is missing");
    cluster.all_have("vm.reverted").await
}

#[tokio::test]
async fn a_reboot_into_a_failing_controller_waits_for_a_person() -> Result<()> {
    let cluster = NewCluster::joined_with("byhand", &["byhand-cp", "byhand-worker"]).await?;
    let node = cluster.fleet.node("byhand-worker")?;
    cluster.patch_role("worker", &max_pods("217")).await?;
    eventually("the patch", async || {
        Ok(has(&node, "maxPods: 217")?.then_some(()))
    })
    .await?;
    cluster.settled().await?;
    cluster.set(&json!({"driftPolicy": "warnOnly"})).await?;
    let config = node.config().context("a configuration")?;
    node.edit_config(&config.replace("maxPods: 217", "maxPod: 217"))?;

    let boot = node.boot_id();
    let reboot = cluster.request_reboot(&node).await?;
    reboot.says(KUBELET).await?;
    ensure_eq!(node.boot_id(), boot);
    let accept = json!({"accept": [{"setting": "failingController", "value": "byhand-worker"}]});
    let kubectl = ground().await?.plane.kubectl();
    set_spec(&kubectl, "talosoperation", &reboot.name, &accept).await?;
    eventually("the reboot", async || {
        Ok((node.boot_id() != boot).then_some(()))
    })
    .await
}

#[tokio::test]
async fn an_automatic_upgrade_goes_on_when_a_patch_replaces_the_dead_time_server() -> Result<()> {
    let cluster = NewCluster::with_kubernetes(talos_1_14("retimed"), &["retimed-cp"]).await?;
    let node = cluster.fleet.node("retimed-cp")?;
    cluster.settled().await?;
    node.set_servers(true, false);
    let upgrade = json!({"upgradePolicy": "automatic", "talosVersion": "v1.14.3"});
    cluster.set(&upgrade).await?;
    let kubectl = ground().await?.plane.kubectl();
    let findings = "-o=jsonpath={.items[*].status.findings}";
    eventually("the upgrade to be held", async || {
        let get = ["get", "talosoperations", "-n", NAMESPACE, findings];
        let found = kubectl.run(&get).await?;
        let text = "retimed-cp may not come back: none of its time servers responds";
        Ok(found.contains(text).then_some(()))
    })
    .await?;
    ensure_eq!(cluster.calls("Reboot"), [0]);

    cluster
        .patch("{apiVersion: v1alpha1, kind: TimeSyncConfig, ntp: {servers: [spare.example]}}")
        .await?;
    eventually("the machine to run the new Talos", async || {
        let is_back = node.talos_version() == "v1.14.3" && node.stage() == Stage::Running;
        Ok(is_back.then_some(()))
    })
    .await
}

#[tokio::test]
async fn a_sysctl_and_a_link_that_do_not_exist_are_warnings() -> Result<()> {
    let cluster = NewCluster::joined_with("warned", &["warned-cp", "warned-worker"]).await?;
    let node = cluster.fleet.node("warned-worker")?;
    cluster.settled().await?;
    let link = "{apiVersion: v1alpha1, kind: LinkConfig, name: eth7, addresses: [{address: 198.51.100.7/24}]}";
    // Here, a trial may end before Talos has tried again, so only the second change is sure to find the failure.
    for other in ["vm.first", "vm.second"] {
        cluster
            .patch(&format!(
                "machine: {{sysctls: {{no.such: '1', {other}: '1'}}}}"
            ))
            .await?;
        cluster.all_have(other).await?;
    }
    cluster
        .condition_says(&node, CONTROLLER_WARNING, "a sysctl")
        .await?;

    let dhcp = "{apiVersion: v1alpha1, kind: DHCPv4Config, name: eth0}";
    cluster
        .patch_role("worker", &format!("{link}\n---\n{dhcp}"))
        .await?;
    cluster
        .condition_says(&node, LINK_MISSING, "links: eth0")
        .await?;
    cluster.loses_condition(&node, CONTROLLER_WARNING).await?;
    let accept = json!([{"setting": "removeAddress", "value": "198.51.100.7"}]);
    cluster.set(&json!({"accept": accept})).await?;
    cluster.patch_role("worker", dhcp).await?;
    cluster.loses_condition(&node, LINK_MISSING).await
}

#[tokio::test]
async fn a_patch_waits_while_an_operation_has_another_control_plane() -> Result<()> {
    let hosts = ["beside-cp-1", "beside-cp-2", "beside-cp-3"];
    let cluster = NewCluster::joined_with("beside", &hosts).await?;
    let rebooted = cluster.fleet.node(hosts[0])?;
    cluster.settled().await?;
    // The machine stays healthy, so only the operation shows what is about to happen.
    rebooted.fault(Fault::on("Reboot", Action::Hold));
    let reboot = cluster.request_reboot(&rebooted).await?;
    reboot.says("recordedAt").await?;
    cluster.patch(&sysctl("vm.beside")).await?;
    for host in &hosts[1..] {
        let other = cluster.fleet.node(host)?;
        let waits = format!(
            "operation {} has another control plane in progress",
            reboot.name
        );
        cluster.wait_for_message(&other, &waits).await?;
        ensure!(!has(&other, "vm.beside")?, "{host} is changed");
    }
    rebooted.clear_faults();
    cluster.all_have("vm.beside").await
}

/// [order-by-harm]
#[tokio::test]
async fn a_staged_typo_stops_at_a_worker_before_the_only_control_plane() -> Result<()> {
    let cluster = NewCluster::with_kubernetes("canary", &["canary-cp", "canary-worker"]).await?;
    let worker = cluster.fleet.node("canary-worker")?;
    cluster.settled().await?;
    let typo = max_pods("many");
    cluster
        .patch(&format!("machine: {{env: {{CANARY: a}}}}\n---\n{typo}"))
        .await?;
    for node in cluster.fleet.nodes() {
        cluster.has_reason(node, REBOOT_REQUIRED).await?;
    }
    let required = json!({"kind": "reboot", "rollingReboot": {"onlyRequired": true}});
    let reboot = cluster.request(required).await?;
    reboot.says(WORKER_FIRST).await?;
    cluster.wait_for_message(&worker, KUBELET).await?;
    ensure_eq!(cluster.calls("Reboot"), [0, 1]);

    // The revert gets through although the operation still waits for the worker.
    cluster.delete_patch().await?;
    eventually("the revert to be staged", async || {
        let saved = worker.persistent_config().context("a configuration")?;
        ensure!(
            !saved.contains("CANARY"),
            "{:?}",
            cluster.ready(&worker).await?
        );
        Ok(Some(()))
    })
    .await?;
    worker.power_off();
    worker.power_on();
    reboot.completes().await?;
    cluster.all_report(CONVERGED).await?;
    ensure_eq!(cluster.calls("Reboot"), [0, 1]);
    Ok(())
}

#[tokio::test]
async fn subnets_without_an_address_hold_their_patch_and_then_the_reboot() -> Result<()> {
    let cluster = NewCluster::joined_with("subnets", &["subnets-cp", "subnets-worker"]).await?;
    let node = cluster.fleet.node("subnets-worker")?;
    cluster.settled().await?;
    // The machine has no link eth7, so its address must not count.
    let link = "{apiVersion: v1alpha1, kind: LinkConfig, name: eth7, addresses: [{address: 198.51.100.7/24}]}";
    let dhcp = "{apiVersion: v1alpha1, kind: DHCPv4Config, name: eth0}";
    let links = format!("{link}\n---\n{dhcp}");
    cluster.patch_role("worker", &links).await?;
    cluster.condition_says(&node, LINK_MISSING, "eth0").await?;
    cluster.settled().await?;
    let patch = |subnet: &str| {
        format!(
            "{links}\n---\n{{apiVersion: v1alpha1, kind: KubeNodeConfig, nodeIP: {{validSubnets: [{subnet}]}}}}"
        )
    };
    let wrong = "198.51.100.0/24";
    cluster.patch_role("worker", &patch(wrong)).await?;
    cluster.wait_for_message(&node, "outsideSubnets").await?;
    ensure!(!has(&node, wrong)?, "the list was sent");

    let accept = json!([{"setting": "outsideSubnets", "value": format!("validSubnets={wrong}")}]);
    cluster.set(&json!({"accept": accept})).await?;
    eventually("the list", async || Ok(has(&node, wrong)?.then_some(()))).await?;
    cluster.settled().await?;
    let boot = node.boot_id();
    let reboot = cluster.request_reboot(&node).await?;
    reboot.says("validSubnets selects none").await?;
    ensure_eq!(node.boot_id(), boot);

    cluster.patch_role("worker", &patch("127.0.0.0/8")).await?;
    eventually("the reboot", async || {
        Ok((node.boot_id() != boot).then_some(()))
    })
    .await
}

#[tokio::test]
async fn a_boot_that_is_stuck_at_a_file_is_rebooted_into_its_revert() -> Result<()> {
    let hosts = ["stuckfile-cp", "stuckfile-worker"];
    let older = |node: &mut NodeSpec| "v1.13.9".clone_into(&mut node.talos_version);
    let cluster = NewCluster::start_with(
        talos_1_14("stuckfile"),
        &hosts,
        ClusterSpec::default(),
        older,
    )
    .await?;
    cluster
        .approve_in(
            &json!({"bootstrap": true, "talosVersion": "v1.13.9", "kubernetesVersion": "v1.36.1"}),
        )
        .await?;
    cluster.joined().await?;
    let node = cluster.fleet.node(hosts[1])?;
    cluster.patch_role("worker", "machine: {files: [{op: overwrite, path: /etc/no-such-file, content: a, permissions: 0o644}]}").await?;
    cluster.has_reason(&node, REBOOT_REQUIRED).await?;
    cluster.stage(&node, "no-such-file").await?;
    node.power_off();
    node.power_on();
    cluster
        .condition_says(&node, CHANGE_FAILED, "k8s.KubeletServiceController")
        .await?;

    cluster.delete_patch().await?;
    cluster.wait_for_message(&node, "requires a reboot").await?;
    cluster.request_reboot(&node).await?;
    cluster.has_reason(&node, CONVERGED).await?;
    ensure_eq!(cluster.calls("Reboot"), [0, 1]);
    Ok(())
}
