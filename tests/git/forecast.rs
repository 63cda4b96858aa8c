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
        "machine: {env: {A: b}, features: {kubePrism: {port: 7999}}}",
    );
    let spec = &mut git.file("ahead")?["spec"];
    spec["drain"] = json!({"enabled": false});
    spec["rebootPolicy"] = json!("rolling");
    spec["upgradePolicy"] = json!("automatic");
    spec["talosVersion"] = json!("v1.13.10");
    let predicted = git.predict(1).await?[0].take();
    ensure_eq!(predicted["machines"], json!(["ahead-cp", "ahead-worker"]));
    ensure_eq!(predicted["reboot"], json!("automatic"));
    ensure_eq!(predicted["upgrades"][0]["automatic"], json!(true));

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
    Ok(())
}
