//! Tests that a mistake stops at one machine although each machine has its own value [one-gate], and that nothing sends
//! it further unless a person names that [accept-risky-changes]. `core` tests the rules.

use super::advice::run;
use super::has;
use super::reasons::wait_for_readings;
use crate::cli::terminal::check_output;
use crate::machines::{NewCluster, ground};
use anyhow::{Result, ensure};
use ichor_crds::conditions::machine::{AWAITING_ACCEPTANCE, CONVERGED};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{ensure_eq, eventually};
use ichor_simulator::NodeHandle;
use serde_json::json;

/// The kubelet knows only `providerID`.
const TYPO: &str = "providerId";

impl NewCluster {
    /// Commits a patch for each machine, in which this setting of the kubelet has the machine's name.
    async fn commit_template(&self, setting: &str) -> Result<()> {
        let patch_for = |node: &NodeHandle| {
            let name = node.name();
            let text = format!(
                "{{apiVersion: v1alpha1, kind: KubeletConfig, config: {{{setting}: 'proxmox://lab/{name}'}}}}"
            );
            json!({
                "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosConfigPatch", "metadata": {"name": name, "namespace": NAMESPACE},
                "spec": {"clusterRef": {"name": self.name}, "target": {"machines": [node.uuid().to_lowercase()]}, "patch": text},
            })
        };
        let patches: Vec<_> = self.fleet.nodes().iter().map(patch_for).collect();
        let list = json!({"apiVersion": "v1", "kind": "List", "items": patches});
        let kubectl = ground().await?.plane.kubectl();
        kubectl.apply(&list.to_string()).await.map(drop)
    }

    /// Returns the machines that run the typo, and then the others.
    fn split_by_typo(&self) -> (Vec<&NodeHandle>, Vec<&NodeHandle>) {
        let nodes = self.fleet.nodes().iter();
        nodes.partition(|node| has(node, TYPO).is_ok_and(|has_it| has_it))
    }

    /// Waits until the typo has failed on this many machines, and the others name one of those and its patch.
    async fn has_failed_on(&self, number: usize) -> Result<()> {
        eventually("the typo to arrive", async || {
            Ok((self.split_by_typo().0.len() >= number).then_some(()))
        })
        .await?;
        let (_, spared) = self.split_by_typo();
        for node in &spared {
            self.wait_for_message(node, "has failed on machine template-worker")
                .await?;
            self.wait_for_message(node, "patch template-worker").await?;
        }
        wait_for_readings(&spared, 2).await?;
        ensure_eq!(self.split_by_typo().0.len(), number);
        Ok(())
    }

    async fn accepted_settings(&self) -> Result<Vec<String>> {
        let entries = self.clusters.get(self.name).await?.spec.accept;
        Ok(entries.into_iter().map(|entry| entry.setting).collect())
    }
}

#[tokio::test]
async fn a_typo_in_a_template_stops_at_one_machine_until_it_is_corrected() -> Result<()> {
    let hosts = [
        "template-cp",
        "template-worker-1",
        "template-worker-2",
        "template-worker-3",
    ];
    let cluster = NewCluster::joined_with("template", &hosts).await?;
    cluster.settled().await?;
    cluster.commit_template(TYPO).await?;
    cluster.has_failed_on(1).await?;
    let first = cluster.split_by_typo().0[0];
    cluster
        .wait_for_message(first, "KubeletSpecController")
        .await?;

    // The advice reverts all patches, and the failed one last.
    let spared = hosts.iter().filter(|host| **host != first.name());
    let names: Vec<_> = spared.copied().chain([first.name()]).collect();
    let revert = format!("kubectl delete talosconfigpatch {} -n", names.join(" "));
    eventually(&revert, async || {
        let status = run("ichor status template").await?.out;
        ensure!(status.contains(&revert), "{status}");
        ensure_eq!(status.matches("kubectl delete").count(), 1);
        Ok(Some(()))
    })
    .await?;

    let refused = cluster.accept(&["--yes"], "").await?;
    check_output(&refused, 3, &["cluster accept template --only tryAgain"])?;
    ensure_eq!(cluster.accepted_settings().await?, [""; 0]);
    let accepted = cluster.accept(&["--only", "tryAgain", "--yes"], "").await?;
    ensure!(accepted.ok, "{accepted:?}");
    cluster.has_failed_on(2).await?;

    // A person would send this render with talosctl, which passes no gate.
    let lost = cluster.fleet.node(hosts[0])?;
    let render = format!("ichor config render {} --show-secrets", lost.name());
    lost.power_off();
    let refused = run(&render).await?;
    check_output(
        &refused,
        1,
        &["patch template-worker", "nothing was rendered"],
    )?;
    lost.power_on();

    cluster.commit_template("providerID").await?;
    for node in cluster.fleet.nodes() {
        let own = format!("providerID: proxmox://lab/{}", node.name());
        eventually(&own, async || Ok(has(node, &own)?.then_some(()))).await?;
    }
    cluster.all_report(CONVERGED).await?;
    cluster.patch("machine: {env: {PENDING: a}}").await?;
    lost.power_off();
    check_output(&run(&render).await?, 0, &["PENDING", "providerID"])
}

#[tokio::test]
async fn an_acceptance_of_another_change_does_not_send_a_failed_one_again() -> Result<()> {
    let hosts = ["named-cp", "named-worker-1", "named-worker-2"];
    let cluster = NewCluster::joined_with("named", &hosts).await?;
    let control_plane = cluster.fleet.node(hosts[0])?;
    cluster.settled().await?;
    let typo = format!("{{apiVersion: v1alpha1, kind: KubeletConfig, config: {{{TYPO}: a}}}}");
    cluster.patch_role("worker", &typo).await?;
    let spared = eventually("the typo to arrive", async || {
        let (failed, mut spared) = cluster.split_by_typo();
        Ok(spared.pop().filter(|_| !failed.is_empty()))
    })
    .await?;
    cluster.wait_for_message(spared, "has failed on").await?;
    let port = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosConfigPatch", "metadata": {"name": "named-port", "namespace": NAMESPACE},
        "spec": {"clusterRef": {"name": "named"}, "target": {"role": "controlplane"}, "patch": "{apiVersion: v1alpha1, kind: KubePrismConfig, port: 7446}"},
    });
    let kubectl = ground().await?.plane.kubectl();
    kubectl.apply(&port.to_string()).await?;
    cluster
        .has_reason(&control_plane, AWAITING_ACCEPTANCE)
        .await?;

    let printed = cluster.accept(&["--print"], "").await?;
    let is_only_port = printed.out.contains("kubePrism") && !printed.out.contains("tryAgain");
    ensure!(is_only_port, "{printed:?}");
    let accepted = cluster.accept(&[], "named\n").await?;
    check_output(&accepted, 0, &["--only tryAgain"])?;
    ensure_eq!(cluster.accepted_settings().await?, ["kubePrism"]);
    wait_for_readings(&[spared], 2).await?;
    ensure_eq!(cluster.split_by_typo().0.len(), 1);
    Ok(())
}
