//! Tests machines with a newer Talos than Ichor knows, and their way back [one-release-ahead] [go-back-one-minor].

use super::ground;
use crate::cli::terminal::{check_output, run};
use anyhow::{Context as _, Result, ensure};
use ichor_crds::{ALLOW_UNKNOWN, TalosMachine};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::kubectl::CommandOutput;
use ichor_ground::{ExistingCluster, ExistingMachine, ensure_eq, eventually};
use ichor_simulator::NodeHandle;
use kube::Api;
use serde_json::json;

/// The values of the invented settings.
const HIDDEN: [&str; 2] = ["tiger-in-the-tank", "90210471"];
const OF_1_15: &str = "{apiVersion: v1alpha1, kind: DiskSMARTConfig, interval: 30m0s}";
const OF_1_16: &str = "machine: {features: {future: 90210471}}\n---\n{apiVersion: v1alpha1, kind: FutureConfig, image: tiger-in-the-tank}";

/// A control plane and a worker.
struct Pair(ExistingCluster);

impl Pair {
    async fn start(name: &str, talos: &'static str, patches: &[&str]) -> Result<Self> {
        let kubernetes = ["machine: {kubelet: {image: 'ghcr.io/siderolabs/kubelet:v1.35.0'}}"];
        let patches = [patches, &kubernetes].concat();
        let machines = ["cp", "worker"]
            .map(|role| ExistingMachine::new(&format!("{name}-{role}"), "v1.13", talos, &patches));
        let plane = &ground().await?.plane;
        Ok(Self(
            ExistingCluster::start_recorded(plane, name, &machines).await?,
        ))
    }

    /// Runs a command, checks its exit code and its words, and that it prints no unknown value.
    async fn ichor(&self, line: &str, code: i32, words: &[&str]) -> Result<CommandOutput> {
        let kubectl = ground().await?.plane.kubectl();
        let line = line.replace("TALOSCONFIG", &self.0.talosconfig().to_string_lossy());
        let arguments: Vec<_> = line.split(' ').collect();
        let output = run(&kubectl, &arguments, &format!("{}\n", self.0.name)).await?;
        check_output(&output, code, words).with_context(|| line.clone())?;
        let text = format!("{output:?}");
        ensure!(!HIDDEN.iter().any(|value| text.contains(value)), "{text}");
        Ok(output)
    }

    /// Stores a patch for the worker.
    async fn patch(&self, name: &str, text: &str, allowed: &str) -> Result<String> {
        let patch = json!({
            "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosConfigPatch",
            "metadata": {"name": name, "namespace": NAMESPACE, "annotations": {ALLOW_UNKNOWN: allowed}},
            "spec": {"clusterRef": {"name": self.0.name}, "target": {"role": "worker"}, "patch": text},
        });
        ground()
            .await?
            .plane
            .kubectl()
            .apply(&patch.to_string())
            .await
    }

    /// Waits until the status of a machine has this text, and checks that it has no unknown value.
    async fn says(node: &NodeHandle, words: &[&str]) -> Result<()> {
        let machines: Api<TalosMachine> =
            Api::namespaced(ground().await?.plane.client().await?, NAMESPACE);
        let status = eventually(&words.join(", "), async || {
            let status = json!(machines.get(&node.uuid().to_lowercase()).await?.status).to_string();
            ensure!(words.iter().all(|word| status.contains(word)), "{status}");
            Ok(Some(status))
        })
        .await?;
        ensure!(
            !HIDDEN.iter().any(|value| status.contains(value)),
            "{status}"
        );
        Ok(())
    }

    async fn has(node: &NodeHandle, text: &str) -> Result<()> {
        eventually(text, async || {
            Ok(node
                .config()
                .filter(|config| config.contains(text))
                .map(drop))
        })
        .await?;
        Self::says(node, &["Converged"]).await
    }
}

#[tokio::test]
async fn an_unknown_release_is_managed_with_an_acceptance_and_loses_no_setting() -> Result<()> {
    let pair = Pair::start("ahead", "v1.16.0", &[OF_1_15, OF_1_16]).await?;
    let worker = &pair.0.fleet.nodes()[1];
    let adopt = "adopt --cluster ahead --talosconfig=TALOSCONFIG";
    pair.ichor(adopt, 1, &["--untested-talos v1.16"]).await?;
    let words = [
        "does not know machine.features.future",
        "manages 2 machines",
    ];
    pair.ichor(&format!("{adopt} --untested-talos v1.16"), 0, &words)
        .await?;
    let named = r#""unknown":["document FutureConfig","machine.features.future"]"#;
    Pair::says(worker, &["Converged", named]).await?;
    ensure!(worker.calls_of("ApplyConfiguration").is_empty());

    pair.patch("ahead-known", "machine: {sysctls: {vm.ahead: '1'}}", "")
        .await?;
    Pair::has(worker, "vm.ahead").await?;
    let unknown = "machine: {kubelet: {later: tiger-in-the-tank}}";
    let refused = pair.patch("ahead-unknown", unknown, "").await.err();
    let refused = format!("{:?}", refused.context("a refusal")?);
    ensure!(
        refused.contains("allow-unknown: machine.kubelet.later"),
        "{refused}"
    );
    pair.patch("ahead-unknown", unknown, "machine.kubelet.later")
        .await?;
    Pair::says(worker, &["AwaitingAcceptance", "machine.kubelet.later"]).await?;
    pair.ichor("config diff ahead-worker", 1, &["machine.kubelet.later"])
        .await?;
    pair.ichor("cluster accept ahead", 0, &["machine.kubelet.later"])
        .await?;
    Pair::has(worker, "later: ").await?;

    pair.ichor("config render ahead-worker", 0, &[]).await?;
    pair.ichor(
        "machine show ahead-worker",
        0,
        &["document FutureConfig (kept)"],
    )
    .await?;
    pair.ichor("node reboot ahead-worker --yes --watch", 0, &[])
        .await?;
    let upgrade = "upgrade talos v1.16.1 --cluster ahead --role worker --watch";
    pair.ichor(upgrade, 0, &["and run v1.16.1"]).await?;
    let config = worker.config().context("a configuration")?;
    ensure!(config.contains("future: 90210471") && config.contains("kind: FutureConfig"));
    let back = "upgrade talos v1.15.0 --cluster ahead --role worker --downgrade";
    pair.ichor(back, 1, &["which Ichor does not know"]).await?;
    pair.ichor(
        "upgrade talos v1.17.0 --cluster ahead",
        1,
        &["supports Talos v1.9 to v1.15"],
    )
    .await?;
    Ok(())
}

#[tokio::test]
async fn talos_1_15_gets_its_own_documents_and_goes_back_without_them() -> Result<()> {
    let pair = Pair::start("onward", "v1.15.0", &[]).await?;
    let [control_plane, worker] = pair.0.fleet.nodes() else {
        anyhow::bail!("two machines");
    };
    pair.ichor("adopt --cluster onward --talosconfig=TALOSCONFIG", 0, &[])
        .await?;
    Pair::says(worker, &["Converged"]).await?;
    pair.patch("onward-smart", OF_1_15, "").await?;
    Pair::has(worker, "DiskSMARTConfig").await?;
    pair.ichor("node reboot onward-worker --yes --watch", 0, &[])
        .await?;
    let upgrade = "upgrade talos v1.15.1 --cluster onward --role worker --watch";
    pair.ichor(upgrade, 0, &["v1.15 is a preview", "and run v1.15.1"])
        .await?;

    let back = "upgrade talos v1.14.3 --cluster onward --role worker --watch";
    pair.ichor(back, 1, &["--downgrade"]).await?;
    let back = format!("{back} --downgrade");
    let why = "has document DiskSMARTConfig, which Talos v1.14 cannot read";
    pair.ichor(&back, 1, &[why]).await?;
    pair.patch("onward-smart", "machine: {sysctls: {vm.onward: '1'}}", "")
        .await?;
    Pair::has(worker, "vm.onward").await?;
    Pair::says(worker, &[r#""minimumTalos":"v1.12""#]).await?;
    pair.ichor(&back, 0, &["and run v1.14.3"]).await?;
    ensure_eq!(
        [control_plane, worker].map(NodeHandle::talos_version),
        ["v1.15.0", "v1.14.3"]
    );
    Ok(())
}
