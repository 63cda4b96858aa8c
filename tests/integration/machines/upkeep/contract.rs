//! Tests that a cluster and its patches get a new contract together [contract-with-patches] [migrate-with-proof].

use super::{NewCluster, ground};
use crate::cli::terminal::{check_output, run};
use crate::machines::talos_1_14;
use anyhow::{Context as _, Result, ensure};
use ichor_crds::conditions::machine::CONVERGED;
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{ensure_eq, eventually};
use ichor_simulator::ClusterSpec;
use serde_json::json;

const PATCHES: [&str; 10] = [
    "machine: {kubelet: {extraConfig: {maxPods: 211}}}",
    "machine: {kubelet: {extraArgs: {rotate-server-certificates: 'true'}}}",
    "machine: {nodeLabels: {rack: r7}}",
    "machine: {network: {searchDomains: [example.com]}}",
    "machine: {sysctls: {vm.swappiness: '1'}}",
    "machine: {features: {hostDNS: {resolveMemberNames: true}}}",
    "cluster: {allowSchedulingOnControlPlanes: true}",
    "cluster: {apiServer: {certSANs: [api.example.com]}}",
    "cluster: {scheduler: {extraArgs: {bind-address: 127.0.0.1}}}",
    "cluster: {proxy: {disabled: true}}",
];

/// How the new objects get into the cluster.
#[derive(Clone, Copy, PartialEq)]
enum Way {
    PatchesFirst,
    ClusterFirst,
    Command,
}

#[tokio::test]
async fn a_contract_changes_with_its_patches() -> Result<()> {
    change_contract("contract", Way::ClusterFirst).await
}

#[tokio::test]
async fn a_contract_changes_after_its_patches() -> Result<()> {
    change_contract("contract-last", Way::PatchesFirst).await
}

#[tokio::test]
async fn a_contract_changes_with_its_stored_patches() -> Result<()> {
    change_contract("contract-stored", Way::Command).await
}

async fn change_contract(name: &'static str, way: Way) -> Result<()> {
    let hosts = ["cp", "worker"].map(|it| format!("{name}-{it}"));
    let cluster = NewCluster::start(talos_1_14(name), &[&hosts[0], &hosts[1]]).await?;
    let kubectl = ground().await?.plane.kubectl();
    let patches = PATCHES.iter().enumerate().map(|(number, text)| {
        let patch = json!({
            "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosConfigPatch",
            "metadata": {"name": format!("{name}-{number}"), "namespace": NAMESPACE},
            "spec": {"clusterRef": {"name": name}, "patch": text},
        });
        Ok(serde_saphyr::to_string(&patch)?)
    });
    let patches = patches.collect::<Result<Vec<_>>>()?.join("---\n");
    kubectl.apply(&patches).await?;
    let older =
        json!({"bootstrap": true, "versionContract": "v1.13", "kubernetesVersion": "v1.36.1"});
    cluster.approve_in(&older).await?;
    cluster.joined().await?;

    let folder = tempfile::tempdir()?;
    let stored = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosCluster",
        "metadata": {"name": name, "namespace": NAMESPACE}, "spec": cluster.clusters.get(name).await?.spec,
    });
    let paths = ["cluster.yaml", "patches.yaml"].map(|it| folder.path().join(it));
    std::fs::write(&paths[0], serde_saphyr::to_string(&stored)?)?;
    std::fs::write(&paths[1], patches)?;
    let mut command = vec!["config", "migrate", "--contract", "v1.14", "--write"];
    match way {
        Way::Command => command.extend(["--cluster", name]),
        _ => command.push(folder.path().to_str().context("a path")?),
    }
    let output = run(&kubectl, &command, "").await?;
    check_output(&output, 0, &["9 converted", "1 unchanged", "Wrote"])?;
    ensure!(!format!("{output:?}").contains("is invalid"), "{output:?}");
    check_output(
        &run(&kubectl, &command, "").await?,
        0,
        &["Nothing to change"],
    )?;

    if way != Way::Command {
        let mut texts = [
            std::fs::read_to_string(&paths[0])?,
            std::fs::read_to_string(&paths[1])?,
        ];
        if way == Way::PatchesFirst {
            texts.reverse();
        }
        let all = texts.join("---\n");
        let tried = kubectl
            .pipe(&["apply", "--dry-run=server", "-f", "-"], &all)
            .await?;
        ensure!(tried.ok, "{tried:?}");
        // However long the second half takes, no machine gets a mixture.
        let first = texts[0]
            .split_once("\n---\n")
            .filter(|_| way == Way::ClusterFirst);
        kubectl.apply(first.map_or(&texts[0], |it| it.1)).await?;
        for node in cluster.fleet.nodes() {
            cluster
                .wait_for_message(node, &format!("TalosConfigPatch {name}-"))
                .await?;
        }
        if way == Way::ClusterFirst {
            // Now no patch is of the old contract, but the one that keeps the old behaviour is still missing.
            kubectl.apply(&texts[1]).await?;
            for node in cluster.fleet.nodes() {
                cluster
                    .wait_for_message(node, "9 of 10 patches for contract v1.14 exist")
                    .await?;
            }
        }
        ensure_eq!(cluster.calls("ApplyConfiguration"), [1, 1]);
        kubectl.apply(&all).await?;
    }
    for node in cluster.fleet.nodes() {
        eventually("the configuration in the new format", async || {
            let config = node.config().context("a configuration")?;
            ensure!(
                config.contains("kind: KubeletConfig"),
                "{:?}",
                cluster.ready(node).await?
            );
            ensure!(config.contains("maxPods: 211") && !config.contains("workloadIsolation"));
            ensure_eq!(
                config.contains("api.example.com"),
                node.name().ends_with("cp")
            );
            Ok(Some(()))
        })
        .await?;
        cluster.reports(node, CONVERGED).await?;
    }
    Ok(())
}

/// The bundle is one that Talos 1.15 has generated, with P-384 CAs.
#[tokio::test]
async fn a_new_cluster_gets_the_contract_of_its_talos() -> Result<()> {
    let bundle = include_str!("../../../../machineconfig/tests/golden/v1.15/secrets.yaml");
    let spec = ClusterSpec {
        bundle: Some(bundle.to_owned()),
        ..ClusterSpec::default()
    };
    let cluster = NewCluster::start_with("newest", &["newest-cp", "newest-worker"], spec, |node| {
        "v1.15.0".clone_into(&mut node.talos_version);
    })
    .await?;
    cluster
        .approve_in(&json!({"bootstrap": true, "talosVersion": "v1.15.0"}))
        .await?;
    // The bundle is older than the cluster, so a person must say that it has no etcd yet.
    cluster
        .wait_for_message(&cluster.fleet.node("newest-cp")?, "retry=true")
        .await?;
    cluster.retry().await?;
    cluster.joined().await?;
    let spec = cluster.clusters.get("newest").await?.spec;
    ensure_eq!(spec.version_contract.as_deref(), Some("v1.15"));
    for node in cluster.fleet.nodes() {
        let config = node.config().context("a configuration")?;
        ensure!(config.contains("kind: WorkloadResourceConfig"));
        ensure_eq!(
            config.contains("kind: EtcdCAConfig"),
            node.name().ends_with("cp")
        );
    }
    Ok(())
}
