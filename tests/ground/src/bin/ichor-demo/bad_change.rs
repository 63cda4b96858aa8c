//! The end of the fifth part of the demo: a bad patch stops at one machine, and its revert heals it.

use crate::person::Person;
use crate::print;
use crate::step::Step;
use anyhow::{Context as _, Result, ensure};
use ichor_ground::eventually;
use ichor_simulator::{Fleet, NodeHandle};

const FILE: &str = "more-pods.yaml";
/// Talos accepts this field of the kubelet, but cannot build the kubelet's configuration with it.
const TYPO: &str = "maxPod";
const PATCH: &str = "apiVersion: ichor.maesh.dev/v1alpha1
kind: TalosConfigPatch
metadata: {name: more-pods}
spec:
  clusterRef: {name: edge}
  patch: |
    {apiVersion: v1alpha1, kind: KubeletConfig, config: {maxPod: 200}}
";

const STATUS: &str = "ichor status --cluster edge";
const OTHERS_WAIT: &str = "These machines wait: edge-cp-1, edge-cp-2, edge-cp-3";

/// Runs the steps, and fails at the first one with an unexpected result.
pub(crate) async fn run(alice: &Person, fleet: &Fleet) -> Result<()> {
    print(
        "\nHer next patch for all machines says maxPod for maxPods. Talos accepts that, but would boot without a kubelet. She ignores the warning.",
    );
    alice.save(FILE, PATCH)?;
    alice.run(&format!("kubectl apply -f {FILE}")).await?;
    // The other machines report their wait only after the first one has reported its failure.
    wait_for_status(alice, OTHERS_WAIT).await?;

    print("\nThe bad change stops at the first machine.");
    let shown = [
        "Cluster edge: ",
        "BROKEN",
        "Patch more-pods has failed",
        OTHERS_WAIT,
        "Revert patch",
        "kubectl delete ",
    ];
    let status = alice
        .show(Step::new(STATUS).exiting(1).showing(&shown))
        .await?;
    let reached = machines_with_typo(fleet);
    ensure!(reached == ["edge-worker-1"], "the typo is on {reached:?}");

    print("\nalice reverts the patch, and Ichor repairs the machine.");
    let revert = status
        .lines()
        .find_map(|line| line.get(line.find("kubectl delete ")?..))
        .context("the status advises no revert")?;
    alice.run(revert).await?;
    wait_for_status(alice, "healthy, up to date").await?;
    let left = machines_with_typo(fleet);
    ensure!(left.is_empty(), "the typo is still on {left:?}");
    print("All four machines are healthy again, and three of them never got the typo.");
    Ok(())
}

async fn wait_for_status(alice: &Person, text: &str) -> Result<()> {
    eventually(text, async || {
        let status = alice.exec(STATUS, None).await?.out;
        ensure!(status.contains(text), "{status}");
        Ok(Some(()))
    })
    .await
}

fn machines_with_typo(fleet: &Fleet) -> Vec<&str> {
    fleet
        .nodes()
        .iter()
        .filter(|node| node.config().is_some_and(|config| config.contains(TYPO)))
        .map(NodeHandle::name)
        .collect()
}
