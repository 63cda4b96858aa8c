//! Fills a real etcd until it has the alarm NOSPACE, and repairs it [disarm-only-nospace].

use super::{Desk, calls, ichor};
use crate::cli::terminal::{check_output, run};
use anyhow::{Context as _, Result, ensure};
use ichor_ground::controller::{NAMESPACE, free_address, install};
use ichor_ground::pki::KubernetesCa;
use ichor_ground::quota::SmallEtcd;
use ichor_ground::{
    ControlPlane, Controller, ControllerOptions, ExistingCluster, ExistingMachine, Kubectl, World,
    ensure_eq, eventually,
};
use ichor_simulator::Timings;
use serde_json::json;
use std::os::unix::fs::PermissionsExt as _;

const QUOTA: u64 = 32 << 20;

fn control_planes(cluster: &str) -> [ExistingMachine; 3] {
    let quota = format!("cluster: {{etcd: {{extraArgs: {{quota-backend-bytes: '{QUOTA}'}}}}}}");
    [1, 2, 3].map(|it| {
        ExistingMachine::new(&format!("{cluster}-cp-{it}"), "v1.13", "v1.13.9", &[&quota])
    })
}

async fn adopt(kubectl: &Kubectl, cluster: &ExistingCluster) -> Result<()> {
    let talosconfig = format!("--talosconfig={}", cluster.talosconfig().display());
    let adopt = ["adopt", "--cluster", &cluster.name, "--yes", &talosconfig];
    check_output(&run(kubectl, &adopt, "").await?, 0, &["manages 3 machines"])
}

/// Waits until `ichor cluster show` has these words.
async fn shows(kubectl: &Kubectl, cluster: &str, words: &[&str]) -> Result<()> {
    eventually("the view of the cluster", async || {
        let shown = run(kubectl, &["cluster", "show", cluster], "").await?;
        check_output(&shown, 0, words).map(Some)
    })
    .await
}

async fn accepts_writes(kubectl: &Kubectl) -> Result<bool> {
    let written = kubectl.try_run(&["create", "configmap", "written"]).await?;
    ensure!(
        written.ok || written.err.contains("database space exceeded"),
        "{written:?}"
    );
    Ok(written.ok)
}

async fn fill(etcd: &SmallEtcd) -> Result<()> {
    let etcd = etcd.clone();
    tokio::task::spawn_blocking(move || etcd.fill().and_then(|()| etcd.compact())).await?
}

#[tokio::test]
async fn a_full_etcd_is_reported_backed_up_and_repaired() -> Result<()> {
    let (plane, options) = World::exclusive(ichor()).await?;
    let options = options
        .with("--operation-watch-interval", "200ms")
        .with("--machine-probe-interval", "1s");
    let controller = Controller::start(&plane, &options).await?;
    let kubernetes = ControlPlane::start_with_quota(KubernetesCa::generate()?, QUOTA).await?;
    let (planes, machines) = ((&*plane, &kubernetes), control_planes("full"));
    let cluster =
        ExistingCluster::start_behind_vip(planes, "full", &machines, Timings::default()).await?;
    let (etcd, kubectl) = (SmallEtcd(kubernetes.etcd()), plane.kubectl());
    cluster.fleet.set_etcd_data("full", etcd.clone())?;
    adopt(&kubectl, &cluster).await?;
    // The policy waits for a window. The repair of a full etcd does not.
    let closed = json!({"spec": {"defragmentPolicy": "automatic", "maintenanceWindows": [{"schedule": "0 0 29 2 *", "duration": "1m"}]}});
    ensure!(
        kubectl
            .merge("taloscluster", "full", &closed, &[])
            .await?
            .ok
    );
    shows(
        &kubectl,
        "full",
        &["of a quota of 32 MiB", "every machine is healthy"],
    )
    .await?;

    fill(&etcd).await?;
    ensure!(!accepts_writes(&kubernetes.kubectl()).await?);
    shows(
        &kubectl,
        "full",
        &["alarm NOSPACE", "ichor etcd defragment --cluster full"],
    )
    .await?;
    let desk = Desk::new(&plane, "full").await?;

    let repaired = desk
        .sh("ichor etcd defragment --cluster full --watch", "full\n")
        .await?;
    let order = "1 full-cp-2 defragmenting etcd 2 full-cp-3 the same 3 full-cp-1 the same";
    check_output(&repaired, 0, &[order, "The alarm NOSPACE is disarmed"])
        .map_err(|it| controller.explain(&it))?;
    ensure!(accepts_writes(&kubernetes.kubectl()).await?);
    let nodes = cluster.fleet.nodes();
    ensure_eq!(calls(nodes, "EtcdDefragment"), [1, 1, 1]);
    ensure_eq!(calls(nodes, "EtcdForfeitLeadership"), [1, 0, 0]);
    ensure_eq!(calls(nodes, "EtcdAlarmDisarm").iter().sum::<usize>(), 1);
    let snapshots = format!(
        "kubectl get talosoperations -n {NAMESPACE} -o 'jsonpath={{.items[*].status.snapshot}}'"
    );
    let recorded = desk.ok(&snapshots).await?;
    ensure!(desk.listed().await?.contains(&recorded), "{recorded}");
    shows(&kubectl, "full", &["every machine is healthy"]).await?;

    // Only the record of the first defragmentation would keep the policy from starting another one today.
    desk.ok(&format!(
        "kubectl delete talosoperations --all -n {NAMESPACE}"
    ))
    .await?;
    fill(&etcd).await?;
    let open = json!({"spec": {"maintenanceWindows": null}});
    ensure!(kubectl.merge("taloscluster", "full", &open, &[]).await?.ok);
    eventually("the policy to repair etcd", async || {
        let disarmed: usize = calls(nodes, "EtcdAlarmDisarm").iter().sum();
        Ok((disarmed == 2).then_some(()))
    })
    .await?;
    ensure_eq!(calls(nodes, "EtcdDefragment"), [2, 2, 2]);
    Ok(())
}

#[tokio::test]
async fn the_command_line_repairs_the_full_etcd_that_stores_the_objects() -> Result<()> {
    let plane = ControlPlane::start_with_quota(KubernetesCa::generate()?, QUOTA).await?;
    let (kubectl, options) = (
        plane.kubectl(),
        ControllerOptions::new(ichor(), free_address()?),
    );
    install(&kubectl, options.webhook.port()).await?;
    let mut controller = Controller::start(&plane, &options).await?;
    let cluster = ExistingCluster::start_recorded(&plane, "own", &control_planes("own")).await?;
    let (etcd, nodes) = (SmallEtcd(plane.etcd()), cluster.fleet.nodes());
    cluster.fleet.set_etcd_data("own", etcd.clone())?;
    adopt(&kubectl, &cluster).await?;
    shows(&kubectl, "own", &["every machine is healthy"]).await?;
    let folder = tempfile::tempdir()?;
    let snapshots = format!("--snapshot-dir={}", folder.path().display());
    let defragment = async |flags: &[&str], typed: &str| {
        let command = [&["etcd", "defragment", &snapshots], flags].concat();
        run(&kubectl, &command, typed).await
    };
    let addresses: Vec<_> = nodes.iter().map(|it| it.address().to_string()).collect();
    let bundle = format!(
        "--bundle={}",
        cluster.folder().join("secrets.yaml").display()
    );
    let all = format!("--control-planes={}", addresses.join(","));
    check_output(
        &defragment(&["--dry-run"], "").await?,
        0,
        &["Ichor defragments the members"],
    )?;
    check_output(
        &defragment(&[&bundle, &all], "").await?,
        1,
        &["does not have the alarm NOSPACE"],
    )?;

    // A controller would lose its lease.
    controller.kill().await?;
    fill(&etcd).await?;
    ensure!(!accepts_writes(&kubectl).await?);
    let one = format!("--control-planes={}", addresses[0]);
    check_output(
        &defragment(&[&bundle, &one], "").await?,
        1,
        &["only 1 of the 3 members"],
    )?;
    check_output(
        &defragment(&[], "").await?,
        3,
        &["cannot store an operation"],
    )?;
    ensure_eq!(calls(nodes, "EtcdDefragment"), [0, 0, 0]);
    let repaired = defragment(&[], "own\n").await?;
    check_output(
        &repaired,
        0,
        &["snapshot saved as", "The alarm NOSPACE is disarmed"],
    )?;
    ensure!(accepts_writes(&kubectl).await?);
    ensure_eq!(calls(nodes, "EtcdDefragment"), [1, 1, 1]);
    ensure_eq!(calls(nodes, "EtcdForfeitLeadership"), [1, 0, 0]);
    let saved = std::fs::read_dir(folder.path())?
        .next()
        .context("a folder")??;
    ensure_eq!(saved.metadata()?.permissions().mode() & 0o777, 0o700);
    let from = format!("--from={}", saved.path().display());
    let restore = ["backup", "restore", &from, &bundle, &all, "--dry-run"];
    let state = format!("--state-dir={}", folder.path().join("restore").display());
    let planned = run(&kubectl, &[&restore[..], &[&state]].concat(), "").await?;
    check_output(&planned, 0, &["RESTORE etcd of cluster own from etcd-"])?;

    fill(&etcd).await?;
    let repaired = defragment(&[&bundle, &all, "--yes"], "").await?;
    check_output(&repaired, 0, &["The alarm NOSPACE is disarmed"])
}
