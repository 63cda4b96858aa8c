//! Tests the rotations that need Talos 1.15: to ML-DSA, and of the CA of etcd.

use super::{Home, passes, restores_older};
use crate::cli::terminal::check_output;
use anyhow::{Context as _, Result, ensure};
use ichor_crds::TalosOperationStatus;
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{ExistingMachine, ensure_eq};
use ichor_simulator::NodeSpec;
use ichor_simulator::pki::Algorithm;
use serde_json::json;

fn machine(name: &str) -> ExistingMachine {
    ExistingMachine::new(name, "v1.15", "v1.15.0", &[])
}

/// [rotate-in-passes] [restart-etcd-with-quorum] [never-weaken-a-ca]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn etcd_keeps_its_quorum_in_a_rotation_and_an_ml_dsa_ca_is_not_lowered_by_mistake()
-> Result<()> {
    let home = Home::start(&["cp-1", "cp-2", "cp-3"].map(machine)).await?;
    let (fleet, first, last) = (&home.cluster.fleet, home.node("cp-1")?, home.node("cp-3")?);
    let rotate = "ichor cluster rotate-ca home --talos --etcd --out new --yes";
    last.stop_etcd();
    let started = home.desk.sh(&format!("{rotate} --with-pqc"), "").await?;
    let plan = [
        "The Talos CA has P-384, and the new one has ML-DSA-65.",
        "Ichor 0.12",
        "The etcd CA has P-384, and the new one has P-384.",
    ];
    check_output(&started, 0, &plan)?;
    ensure_eq!(home.paused_for("is not healthy").await?, "etcd-accept");
    ensure_eq!(passes(&first), 3);
    let contradicting = format!("{rotate} --with-pqc=false --dry-run");
    check_output(
        &home.desk.sh(&contradicting, "").await?,
        1,
        &["contradicts"],
    )?;

    last.start_etcd();
    let starts = || {
        anyhow::Ok(Vec::from_iter(
            fleet.etcd_members("home")?.iter().map(|it| it.starts),
        ))
    };
    home.completed().await?;
    ensure_eq!((starts()?, fleet.etcd_outages("home")?), (vec![3, 3, 4], 0));
    home.have_only("new/secrets.yaml")?;
    home.converged(3).await?;
    ensure!(fleet.nodes().iter().all(|node| passes(node) == 6));
    home.shows_no_key("new/secrets.yaml", &format!("{started:?}"))
        .await?;

    let lower = "ichor cluster rotate-ca home --talos --dry-run";
    for (flag, words) in [
        ("", "new one has ML-DSA-65."),
        ("--with-pqc=false", "P-384, which is WEAKER"),
    ] {
        check_output(
            &home.desk.sh(&format!("{lower} {flag}"), "").await?,
            0,
            &[words],
        )?;
    }
    let from_git = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosOperation", "metadata": {"name": "lower"},
        "spec": {"clusterRef": {"name": "home"}, "kind": "caRotation", "caRotation": {"secretRef": {"name": "weaker"}, "talos": true}},
    });
    std::fs::write(
        home.desk.path("weaker.yaml"),
        ichor_simulator::Bundle::with_os_ca(Algorithm::P384)?.yaml()?,
    )?;
    home.ok(&format!(
        "kubectl delete talosoperations --all -n {NAMESPACE} && kubectl create secret generic weaker -n {NAMESPACE} --from-file=bundle=weaker.yaml"
    ))
    .await?;
    home.ok(&format!(
        "echo '{from_git}' | kubectl create -n {NAMESPACE} -f -"
    ))
    .await?;
    let failure = home.until(|status| status.failure_reason.clone()).await?;
    ensure!(failure.contains("allowWeaker"), "{failure}");
    ensure_eq!(passes(&first), 6);
    Ok(())
}

/// The cluster is adopted from a talosconfig with the largest certificates, and has one control plane.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_with_an_ml_dsa_ca_is_restored_from_before_and_after_a_rotation_of_etcd()
-> Result<()> {
    let only = ExistingMachine {
        os_ca: Some(Algorithm::MlDsa87),
        ..machine("cp-1")
    };
    let mut home = Home::start(&[only]).await?;
    let older = home.desk.listed().await?.remove(0);
    let started = home
        .desk
        .sh("ichor cluster rotate-ca home --etcd --out new --yes", "")
        .await?;
    check_output(&started, 0, &["the Kubernetes API is down"])?;
    home.completed().await?;
    restores_older(&mut home, &older, "new/secrets.yaml").await?;
    home.converged(1).await?;
    home.have_only("new/secrets.yaml")?;
    ensure_eq!(passes(&home.node("cp-1")?), 0);

    home.ok("ichor backup now home").await?;
    home.world.controller.kill().await?;
    home.node("cp-1")?.power_off();
    home.cluster.fleet.destroy_etcd("home")?;
    let spare = NodeSpec {
        name: "spare-cp".to_owned(),
        address: home.cluster.spare,
        talos_version: "v1.15.0".to_owned(),
        ..NodeSpec::default()
    };
    let new = home.cluster.fleet.add(spare).await?;
    let serial = new.disks().first().context("a disk")?.serial.clone();
    let restore = format!(
        "rm -r ichor-restore && ichor backup restore --from {}/backups/prod --ca-file ca.crt -i key.txt --yes --control-planes {1} --fingerprint {1}={2} --disk {1}={serial}",
        home.desk.s3.endpoint,
        new.address(),
        new.fingerprint()
    );
    check_output(&home.desk.sh(&restore, "").await?, 0, &["etcd is restored"])?;
    home.have_only("new/secrets.yaml")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_printed_command_restarts_a_pod_network_with_on_delete() -> Result<()> {
    let home = Home::start(&[machine("cp-1")]).await?;
    let mut proxy = home
        .node("cp-1")?
        .manifests()
        .into_iter()
        .next()
        .context("kube-proxy")?;
    proxy["spec"]["updateStrategy"] = json!({"type": "OnDelete"});
    home.world.plane.kubectl().apply(&proxy.to_string()).await?;
    home.ok("ichor cluster rotate-ca home --kubernetes --out new --yes")
        .await?;
    let advice = |status: &TalosOperationStatus| {
        let message = status.machines.first()?.message.as_ref()?;
        let (_, command) = message.split_once("with the new kubeconfig (")?;
        Some(command.trim_end_matches(')').to_owned())
    };
    home.ok(&home.until(advice).await?).await?;
    home.completed().await?;
    home.have_only("new/secrets.yaml")
}
