//! Tests that a person who pastes the first command of `ichor status` repeats no harm, and gets a cluster that converges [remedies-are-values].

use crate::common;
use crate::machines::talos_1_14;
use crate::machines::{NewCluster, ground, own_ground};
use anyhow::{Context as _, Result, ensure};
use ichor_crds::conditions::machine::{NETWORK_TRY_FAILED, REBOOT_REQUIRED};
use ichor_ground::controller::SHORT_DEADLINE;
use ichor_ground::kubectl::CommandOutput;
use ichor_ground::{ensure_eq, eventually};
use ichor_simulator::{Action, Fault, Mode};
use serde_json::Value;
use std::time::Duration;
use tokio::process::Command;

const NAME: &str = "advised";

/// Runs a line of `ichor` or `kubectl`, and types the name of the cluster if it asks.
pub(super) async fn run(line: &str) -> Result<CommandOutput> {
    let kubectl = ground().await?.plane.kubectl();
    let words: Vec<_> = line.split(' ').collect();
    if words[0] == "kubectl" {
        return kubectl.try_run(&words[1..]).await;
    }
    kubectl
        .exec(Command::new(common::ichor()), &words[1..], "advised\n")
        .await
}

async fn paste(line: &str) -> Result<String> {
    let output = run(line).await?;
    ensure!(output.ok, "{line}: {output:?}");
    Ok(output.out.split_whitespace().collect::<Vec<_>>().join(" "))
}

/// Returns the items of the status. The Kubernetes API has a Node of no machine, and this cluster has no backup.
/// Its machines run an older Talos from the start, which counts only when nothing else is left.
async fn items() -> Result<Vec<Value>> {
    let status: Value = serde_json::from_str(&run("ichor status advised -o json").await?.out)?;
    let mut all = status["items"].as_array().context("the items")?.clone();
    let has_others = all.iter().any(|item| item["kind"] != "TalosCluster");
    all.retain(|item| {
        item["kind"] != "TalosCluster" || (!has_others && item["reason"] == "VersionsDiffer")
    });
    Ok(all)
}

/// Waits until the first command of the status starts with these words, and returns it.
async fn first_advice(start: &str) -> Result<String> {
    eventually(start, async || {
        let all = items().await?;
        let mut steps = all
            .iter()
            .filter_map(|item| item["next"].as_array())
            .flatten();
        let command = steps
            .find_map(|step| step["command"].as_str())
            .unwrap_or_default();
        ensure!(command.starts_with(start), "{all:?}");
        Ok(Some(command.to_owned()))
    })
    .await
}

async fn a_lockout_is_reverted(cluster: &NewCluster) -> Result<()> {
    cluster
        .patch(&super::mistakes::firewall("192.0.2.0/24"))
        .await?;
    eventually("the try to name its patch", async || {
        let all = Value::from(items().await?).to_string();
        Ok(all
            .contains("trying new settings in patch advised")
            .then_some(()))
    })
    .await?;
    cluster.all_report(NETWORK_TRY_FAILED).await?;
    let nodes = cluster.fleet.nodes();
    let tried = nodes
        .iter()
        .find(|node| !super::mistakes::sent(node).is_empty());
    let tried = tried.context("no machine has tried the change")?.name();
    let revert = first_advice("kubectl delete talosconfigpatch advised").await?;
    for line in [
        "ichor status advised".to_owned(),
        format!("ichor machine show {tried}"),
    ] {
        let text = run(&line).await?.out;
        let (first, second) = (text.find(&revert), text.find("ichor cluster accept"));
        ensure!(
            first.is_some() && first < second && !text.contains("by itself"),
            "{text}"
        );
    }
    let text = run("ichor status advised").await?.out;
    ensure!(
        text.contains(&format!("Patch advised has failed on {tried}\n")),
        "{text}"
    );
    paste(&revert).await?;
    cluster.all_report("Converged").await?;
    ensure_eq!(
        nodes
            .iter()
            .flat_map(super::mistakes::sent)
            .collect::<Vec<_>>(),
        [Mode::Try]
    );
    Ok(())
}

async fn a_running_reboot_is_only_followed(cluster: &NewCluster) -> Result<()> {
    cluster
        .patch("machine: {files: [{op: create, path: /var/advised, content: a, permissions: 420}]}")
        .await?;
    cluster.all_report(REBOOT_REQUIRED).await?;
    let boots = cluster.boots();
    cluster.fleet.nodes()[0].delay_boots(Duration::from_secs(4));
    paste(&first_advice("ichor cluster reboot advised --required").await?).await?;
    let follow = first_advice("ichor operation follow").await?;
    let watch = async {
        while cluster.rebooted(&boots) < boots.len() {
            let all = items().await?;
            let stored = paste("kubectl get talosmachines -n ichor-system --field-selector spec.clusterRef.name=advised -o yaml").await?;
            ensure!(
                all.iter().all(|item| item["state"] == "InProgress"),
                "{all:?}"
            );
            ensure!(!stored.contains("--unreachable"), "{stored}");
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        Ok(())
    };
    tokio::try_join!(paste(&follow), watch)?;
    cluster.fleet.nodes()[0].delay_boots(Duration::ZERO);
    cluster.all_report("Converged").await
}

async fn a_cancelled_installation_holds_nothing(cluster: &NewCluster) -> Result<()> {
    let nodes = cluster.fleet.nodes();
    let version = "v1.14.0";
    let upgrade = format!("ichor upgrade talos {version}");
    for node in nodes {
        node.fault(Fault::on("Upgrade", Action::Hold));
    }
    paste(&first_advice(&upgrade).await?).await?;
    let installing = eventually("an installation", async || {
        Ok(nodes
            .iter()
            .find(|node| !node.calls_of("Upgrade").is_empty()))
    })
    .await?;
    let follow = first_advice("ichor operation follow").await?;
    let cancelled = paste(&follow.replace("follow", "cancel")).await?;
    ensure!(
        cancelled.contains(&format!("Talos {version} on {}", installing.name())),
        "{cancelled}"
    );
    nodes
        .iter()
        .for_each(ichor_simulator::NodeHandle::clear_faults);
    let plan = paste(&format!(
        "ichor machine reboot {} --dry-run",
        installing.name()
    ))
    .await?;
    ensure!(
        plan.contains(&format!("the reboot starts Talos {version}")),
        "{plan}"
    );

    paste(&first_advice(&upgrade).await?).await?;
    paste(&first_advice("ichor operation follow").await?).await?;
    cluster.all_report("Converged").await?;
    for node in nodes {
        ensure_eq!(
            (node.talos_version(), node.installs().len()),
            (version.to_owned(), 1)
        );
    }
    eventually("a status without advice", async || {
        Ok(items().await?.is_empty().then_some(()))
    })
    .await
}

#[tokio::test]
async fn the_first_advice_works_after_a_lockout_during_reboots_and_after_a_cancelled_upgrade()
-> Result<()> {
    let _ground = own_ground("--machine-try-timeout", SHORT_DEADLINE).await?;
    let cluster = NewCluster::with_kubernetes(
        talos_1_14(NAME),
        &["advised-cp-1", "advised-cp-2", "advised-cp-3"],
    )
    .await?;
    cluster.settled().await?;
    Box::pin(a_lockout_is_reverted(&cluster)).await?;
    Box::pin(a_running_reboot_is_only_followed(&cluster)).await?;
    Box::pin(a_cancelled_installation_holds_nothing(&cluster)).await
}
