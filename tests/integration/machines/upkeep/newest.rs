//! Tests what Talos 1.15 does differently [restart-etcd-with-quorum] [test-tpm-volumes-by-boot].

use super::super::{NewCluster, Site, ground, machine, own_ground};
use super::mistakes::sent;
use super::{has, registered_in};
use anyhow::{Result, ensure};
use ichor_crds::conditions::CHANGE_FAILED;
use ichor_crds::conditions::machine::{CHANGE_UNDONE, CONVERGED, REBOOT_REQUIRED};
use ichor_ground::controller::SHORT_DEADLINE;
use ichor_ground::{NEWEST_TALOS, ensure_eq, eventually};
use ichor_simulator::{DiskSpec, Mode, NodeHandle, Subnet};
use serde_json::json;
use std::time::Duration;

impl NewCluster {
    /// Starts a cluster with Talos 1.15, Secure Boot and enforcing `SELinux`, whose machines have joined it.
    async fn newest(name: &'static str, hosts: &[&str]) -> Result<Self> {
        let spec = registered_in(&ground().await?.plane)?;
        let cluster = Self::start_with(name, hosts, spec, |node| {
            node.image.secure_boot = true;
            node.image.enforces_selinux = true;
        })
        .await?;
        cluster.approve().await?;
        cluster.use_kubernetes().await?;
        for node in cluster.fleet.nodes() {
            node.attach_disk(DiskSpec::virtio("vdb", "DATA"));
        }
        cluster.all_report(CONVERGED).await?;
        Ok(cluster)
    }

    /// Cuts the power of all machines, and waits until exactly these lack a kubelet.
    async fn cycle_power(&self, without_kubelet: &[&str]) -> Result<()> {
        self.fleet.nodes().iter().for_each(NodeHandle::power_off);
        self.fleet.nodes().iter().for_each(NodeHandle::power_on);
        eventually("the kubelets", async || {
            let lacking = self.fleet.nodes().iter().filter(|it| !it.runs_kubelet());
            ensure_eq!(
                Vec::from_iter(lacking.map(NodeHandle::name)),
                without_kubelet
            );
            Ok(Some(()))
        })
        .await
    }

    /// Waits until one machine has the text in its configuration, and returns that machine.
    async fn first_with(&self, text: &str) -> Result<NodeHandle> {
        eventually(text, async || {
            let mut nodes = self.fleet.nodes().iter();
            Ok(nodes.find(|node| has(node, text).unwrap_or(false)).cloned())
        })
        .await
    }
}

fn tpm_volume(serial: &str) -> String {
    json!({
        "apiVersion": "v1alpha1", "kind": "UserVolumeConfig", "name": "sealed",
        "provisioning": {"diskSelector": {"match": format!("disk.serial == {serial:?}")}, "minSize": "1GiB"},
        "encryption": {"provider": "luks2", "keys": [{"slot": 0, "tpm": {}}]},
    })
    .to_string()
}

fn etcd_arguments(names: &[&str]) -> String {
    let arguments: serde_json::Map<_, _> = names
        .iter()
        .map(|name| ((*name).to_owned(), json!("5000")))
        .collect();
    json!({"apiVersion": "v1alpha1", "kind": "EtcdMemberConfig", "extraArgs": arguments})
        .to_string()
}

#[tokio::test]
async fn a_tpm_volume_with_a_wrong_selector_stops_one_kubelet_until_its_revert() -> Result<()> {
    let hosts = ["tpm-cp-1", "tpm-cp-2", "tpm-cp-3", "tpm-worker"];
    let cluster = NewCluster::newest("tpm", &hosts).await?;
    let worker = cluster.fleet.node("tpm-worker")?;
    cluster.fleet.node("tpm-cp-1")?.await_etcd_in_boot();
    cluster.patch(&tpm_volume("TYPO")).await?;
    cluster.all_report(REBOOT_REQUIRED).await?;
    cluster.set(&json!({"rebootPolicy": "rolling"})).await?;
    cluster
        .wait_for_message(&worker, "volume sealed has failed")
        .await?;
    cluster.cycle_power(&["tpm-worker"]).await?;
    cluster
        .wait_for_message(&worker, "volume sealed has failed")
        .await?;

    let boots = cluster.boots();
    cluster.delete_patch().await?;
    cluster.all_report(CONVERGED).await?;
    ensure!(cluster.fleet.nodes().iter().all(NodeHandle::runs_kubelet));
    ensure_eq!(cluster.rebooted(&boots), 0);
    ensure_eq!(cluster.calls("Reboot"), [0, 0, 0, 1]);
    Ok(())
}

#[tokio::test]
async fn the_only_control_plane_boots_only_a_tpm_volume_that_has_passed_its_try() -> Result<()> {
    let cluster = NewCluster::newest("sealed", &["sealed-cp"]).await?;
    let node = cluster.fleet.node("sealed-cp")?;
    cluster.set(&json!({"kubernetesAccess": "self"})).await?;
    cluster.patch(&tpm_volume("TYPO")).await?;
    cluster.has_reason(&node, REBOOT_REQUIRED).await?;
    let reboot = cluster.request_reboot(&node).await?;
    reboot.says("would hang in its boot").await?;
    ensure!(
        !node
            .persistent_config()
            .is_some_and(|it| it.contains("TYPO"))
    );
    reboot.cancel().await?;

    cluster.patch(&tpm_volume("DATA")).await?;
    cluster.set(&json!({"rebootPolicy": "rolling"})).await?;
    eventually("the reboot", async || {
        Ok((cluster.calls("Reboot") == [1]).then_some(()))
    })
    .await?;
    cluster.has_reason(&node, CONVERGED).await?;
    ensure!(node.runs_kubelet() && has(&node, "DATA")?);
    Ok(())
}

#[tokio::test]
async fn arguments_of_etcd_restart_one_member_at_a_time_and_a_bad_one_stays_there() -> Result<()> {
    let hosts = ["live-cp-1", "live-cp-2", "live-cp-3", "live-worker"];
    let cluster = NewCluster::newest("live", &hosts).await?;
    let members = &cluster.fleet.nodes()[..3];
    let boots = cluster.boots();
    let good = etcd_arguments(&["snapshot-count"]);
    let edits = async {
        cluster.patch_role("controlplane", &good).await?;
        eventually("all members to run with the argument", async || {
            let has_it = |node: &NodeHandle| node.etcd_argument("snapshot-count").is_some();
            Ok(members.iter().all(has_it).then_some(()))
        })
        .await?;
        for (bad, why) in [
            ("no-such-flag", "has not stayed healthy"),
            ("listen-client-urls", "etcd.ServiceController"),
        ] {
            cluster.all_report(CONVERGED).await?;
            cluster
                .patch_role("controlplane", &etcd_arguments(&["snapshot-count", bad]))
                .await?;
            let first = cluster.first_with(bad).await?;
            cluster.condition_says(&first, CHANGE_FAILED, why).await?;
            for other in members.iter().filter(|it| it.name() != first.name()) {
                cluster.wait_for_message(other, first.name()).await?;
                ensure!(!has(other, bad)?, "{bad} has spread");
            }
            cluster.patch_role("controlplane", &good).await?;
            cluster.all_agree(bad, false).await?;
        }
        cluster.all_report(CONVERGED).await
    };
    let two_are_down = async {
        while members.iter().filter(|it| !it.etcd_running()).count() < 2 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::select! {
        result = edits => result?,
        () = two_are_down => anyhow::bail!("two members of etcd are down"),
    }
    ensure_eq!(cluster.rebooted(&boots), 0);
    Ok(())
}

#[tokio::test]
async fn a_machine_with_enforcing_selinux_is_upgraded() -> Result<()> {
    let cluster = NewCluster::newest("enforcing", &["enforcing-cp"]).await?;
    let upgrade = json!({"kind": "talosUpgrade", "talosUpgrade": {"version": "v1.15.1"}});
    cluster.request(upgrade).await?.completes().await?;
    ensure_eq!(
        cluster.fleet.node("enforcing-cp")?.talos_version(),
        "v1.15.1"
    );
    Ok(())
}

#[tokio::test]
async fn settings_that_need_the_version_of_their_commit_arrive_after_one_reboot() -> Result<()> {
    let site = Site {
        name: "both",
        talos: "v1.14.9",
    };
    let cluster = NewCluster::with_kubernetes(site, &["both-cp"]).await?;
    let node = cluster.fleet.node("both-cp")?;
    cluster.set(&json!({"talosVersion": NEWEST_TALOS})).await?;
    let limit = "{apiVersion: v1alpha1, kind: WorkloadResourceConfig, reserved: {memory: 2GiB}}";
    cluster.patch(limit).await?;
    cluster
        .wait_for_message(&node, "wait for the upgrade")
        .await?;
    cluster.set(&json!({"upgradePolicy": "automatic"})).await?;
    cluster.all_have("WorkloadResourceConfig").await?;
    cluster.has_reason(&node, CONVERGED).await?;
    ensure_eq!(node.talos_version(), NEWEST_TALOS);
    ensure_eq!(cluster.calls("Reboot"), [1]);
    Ok(())
}

#[tokio::test]
async fn a_removed_member_that_has_rebooted_is_not_taken_for_running_and_can_be_removed()
-> Result<()> {
    let hosts = ["ousted-cp-1", "ousted-cp-2", "ousted-cp-3"];
    let cluster = NewCluster::newest("ousted", &hosts).await?;
    let node = cluster.fleet.node("ousted-cp-3")?;
    node.remove_from_etcd()?;
    node.power_off();
    node.power_on();
    cluster.wait_for_message(&node, "etcd").await?;
    let block = json!({"name": node.name(), "confirm": node.name()});
    let removal = cluster
        .request(json!({"kind": "remove", "node": block}))
        .await?;
    removal.completes().await?;
    ensure!(node.in_maintenance());
    ensure_eq!(node.sequence_errors(), [""; 0]);
    Ok(())
}

#[tokio::test]
async fn a_bad_argument_of_the_only_etcd_is_undone_by_talos() -> Result<()> {
    let _ground = own_ground("--machine-api-try-timeout", SHORT_DEADLINE).await?;
    let cluster = NewCluster::with_kubernetes("sole", &["sole-cp"]).await?;
    let node = cluster.fleet.node("sole-cp")?;
    cluster.set(&json!({"kubernetesAccess": "self"})).await?;
    cluster.settled().await?;
    let bad = etcd_arguments(&["no-such-flag"]);
    cluster.patch_role("controlplane", &bad).await?;
    cluster.has_reason(&node, CHANGE_UNDONE).await?;
    ensure_eq!(sent(&node), [Mode::Try]);

    let good = etcd_arguments(&["snapshot-count"]);
    cluster.patch_role("controlplane", &good).await?;
    cluster.is_saved(&node, "snapshot-count").await?;
    ensure_eq!(sent(&node), [Mode::Try, Mode::Try, Mode::NoReboot]);
    ensure_eq!(cluster.calls("Reboot"), [0]);
    Ok(())
}

#[tokio::test]
async fn a_learner_starts_over_after_a_reboot_and_leaves_by_itself() -> Result<()> {
    let hosts = ["pupil-cp-1", "pupil-cp-2"];
    let mut cluster = NewCluster::with_kubernetes("pupil", &hosts).await?;
    let address = Subnet::claim()?.address(1).to_string();
    let learner = cluster.blank("pupil-cp-3", &address)?;
    let learner = cluster.fleet.add(learner).await?;
    learner.hold_promotion(true);
    let approved = machine(cluster.name, &learner).to_string();
    ground().await?.plane.kubectl().apply(&approved).await?;
    cluster
        .wait_for_message(&learner, "copying etcd data")
        .await?;
    let first_id = learner.etcd_member_id();
    learner.power_off();
    learner.power_on();
    eventually("a new member", async || {
        Ok(learner.etcd_member_id().filter(|id| Some(*id) != first_id))
    })
    .await?;

    let block = json!({"name": learner.name(), "confirm": learner.name()});
    let removal = json!({"kind": "remove", "node": block});
    cluster.request(removal).await?.completes().await?;
    ensure!(learner.in_maintenance());
    ensure_eq!(cluster.fleet.etcd_members("pupil")?.len(), 2);
    ensure_eq!(cluster.calls("EtcdRemoveMemberByID"), [0; 3]);
    Ok(())
}
