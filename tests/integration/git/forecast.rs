//! `config diff --objects` predicts what the controller then does [forecast-has-no-rules].

use super::repository::{Repository, Tool};
use anyhow::{Result, ensure};
use ichor_ground::{ensure_eq, eventually};
use serde_json::json;

#[tokio::test]
async fn a_reboot_an_acceptance_and_an_upgrade_happen_as_predicted() -> Result<()> {
    let mut git = Repository::adopt("ahead", Tool::Flux).await?;
    git.take_over().await?;
    git.add_patch(
        "risky",
        "machine: {env: {A: b}, features: {kubePrism: {port: 7999}}, network: {kubespan: {enabled: false, mtu: 1400}}}",
    );
    for name in ["nbd", "zfs"] {
        let file = json!({"op": "create", "path": format!("/var/{name}"), "content": name});
        let patch = json!({"machine": {"files": [file], "kernel": {"modules": [{"name": name}]}}});
        git.add_patch(name, &patch.to_string());
    }
    let spec = &mut git.file("ahead")?["spec"];
    spec["drain"] = json!({"enabled": false});
    spec["rebootPolicy"] = json!("rolling");
    spec["upgradePolicy"] = json!("automatic");
    spec["talosVersion"] = json!("v1.13.10");
    let predicted = git.predict(1).await?[0].take();
    ensure_eq!(predicted["machines"], json!(["ahead-cp", "ahead-worker"]));
    ensure_eq!(predicted["reboot"], json!("automatic"));
    ensure_eq!(predicted["upgrades"][0]["automatic"], json!(true));
    ensure_eq!(predicted["accept"][1]["setting"], json!("withoutTry"));

    git.commit().await?;
    let nodes = git.cluster.fleet.nodes().to_vec();
    for node in &nodes {
        eventually("the upgrade, and the wait for the acceptance", async || {
            let status = git
                .stored("TalosMachine", &node.uuid().to_lowercase())
                .await?["status"]
                .take();
            ensure!(
                status["talosVersion"] == predicted["upgrades"][0]["new"],
                "{status}"
            );
            let awaited = status["awaitingAcceptance"]
                .as_array()
                .into_iter()
                .flatten();
            let entries: Vec<_> = awaited
                .map(|risk| json!({"setting": risk["setting"], "value": risk["value"]}))
                .collect();
            ensure_eq!(json!(entries), predicted["accept"]);
            Ok(Some(()))
        })
        .await?;
    }

    let boots: Vec<_> = nodes
        .iter()
        .map(ichor_simulator::NodeHandle::boot_id)
        .collect();
    git.file("ahead")?["spec"]["accept"] = predicted["accept"].clone();
    git.commit().await?;
    for (node, boot) in nodes.iter().zip(boots) {
        eventually("the reboot into the patch", async || {
            let has_patch = node
                .config()
                .is_some_and(|config| config.contains("port: 7999"));
            Ok((has_patch && node.boot_id() != boot).then_some(()))
        })
        .await?;
    }
    Box::pin(other_names_need_no_reboot(&mut git)).await
}

/// One commit reorders files and modules, gives the disks other names, and sets a sysctl [compare-by-meaning].
async fn other_names_need_no_reboot(git: &mut Repository) -> Result<()> {
    git.machines_say("Converged").await?;
    git.file("ahead-nbd")?["metadata"]["name"] = json!("ahead-zz");
    git.add_patch("later", "machine: {sysctls: {vm.later: '1'}}");
    let nodes = git.cluster.fleet.nodes().to_vec();
    let mut boots = Vec::new();
    for node in &nodes {
        let link = format!("/dev/disk/by-id/virtio-DISK-{}", node.name());
        git.file(&node.uuid().to_lowercase())?["spec"]["install"]["disk"] = json!(link);
        boots.push(node.boot_id());
    }
    let predicted = git.predict(1).await?[0].take();
    // Only the machine can tell that the disk is the same.
    ensure_eq!(predicted["reboot"], json!("reinstall"));
    ensure_eq!(predicted["waits"], json!([]));
    ensure_eq!(predicted["settings"].as_array().map(Vec::len), Some(2));

    git.commit().await?;
    for (node, boot) in nodes.iter().zip(boots) {
        let config = eventually("the sysctl", async || {
            Ok(node.config().filter(|config| config.contains("vm.later")))
        })
        .await?;
        ensure!(
            config.contains("by-id/virtio-DISK"),
            "the disk has its old name"
        );
        ensure!(
            config.find("/var/nbd") < config.find("/var/zfs"),
            "the files were reordered"
        );
        ensure_eq!(node.boot_id(), boot);
    }
    Ok(())
}
