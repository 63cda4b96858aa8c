//! Tests the operation `etcdRestore` [verify-before-wiping].

use super::{Desk, calls, ichor};
use crate::cli::terminal::check_output;
use crate::operations::storage::Storage;
use anyhow::{Context as _, Result, ensure};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::etcd::GeneratedSnapshot;
use ichor_ground::pki::KubernetesCa;
use ichor_ground::{
    ClusterSetup, ControlPlane, Controller, GroundCluster, World, ensure_eq, eventually, promptly,
};
use ichor_simulator::{Action, Bundle, Fault, NodeHandle};
use serde_json::json;

const WRONG_KEY: &str = "ichor backup restore far -i other.txt --dry-run";

#[tokio::test]
async fn record_0095_a_destroyed_etcd_is_restored_and_a_failed_restore_is_resumed() -> Result<()> {
    let (plane, options) = World::exclusive(ichor()).await?;
    let options = options.with("--operation-watch-interval", "500ms");
    let mut controller = Controller::start(&plane, &options).await?;
    let kubernetes = ControlPlane::start_unaudited(KubernetesCa::generate()?).await?;
    let setup = ClusterSetup {
        access: "bundle",
        control_planes: 3,
        workers: 1,
        orphans: 0,
        ..ClusterSetup::new("far")
    };
    let cluster = GroundCluster::start_with_real_etcd(&plane, &kubernetes, &setup).await?;
    cluster.settled().await?;
    let (theirs, nodes) = (kubernetes.kubectl(), cluster.fleet.nodes());
    let run = async |line: &str| {
        anyhow::Ok(
            theirs
                .run(&line.split(' ').collect::<Vec<_>>())
                .await?
                .trim()
                .to_owned(),
        )
    };
    run("create configmap before -n kube-system --from-literal=answer=42").await?;
    for (name, label) in [("proxy", "k8s-app=kube-proxy"), ("other", "app=other")] {
        let pod = format!("run {name} -n kube-system --image=example.com/app --labels={label}");
        eventually("a Pod", async || run(&pod).await.map(Some)).await?;
    }
    let storage = Storage::install(kubernetes.kubectl()).await?;
    storage.volume("healthy").await?;
    for (number, node) in nodes[..3].iter().enumerate() {
        storage.replica(number, &node.hostname()).await?;
    }
    let mut desk = outside(&plane).await?;
    run("create configmap after -n kube-system").await?;

    refuses_bad_snapshots_and_keys(&desk).await?;
    ensure_eq!(cluster.resets(), 0);

    delete_after_the_wipe(&desk, &cluster)
        .await
        .map_err(|it| controller.explain(&it))?;
    // Only the copy of the deleted restore is left.
    desk.s3.kill().await?;
    check_output(
        &desk.sh(WRONG_KEY, "").await?,
        1,
        &["none of spec.encryption.recipients"],
    )?;

    let first = nodes.first().context("a node")?;
    first.fault(
        Fault::on(
            "EtcdRecover",
            Action::Refuse {
                code: 13,
                message: "no space left on device".to_owned(),
            },
        )
        .times(1),
    );
    let restore = desk.guide("### A cluster that Ichor manages from outside")?;
    let killed = async {
        promptly("the second wipe", || cluster.resets() == 6).await?;
        controller.kill_with_lease(&plane).await?;
        controller = Controller::start(&plane, &options).await?;
        anyhow::Ok(())
    };
    let (paused, ()) = tokio::try_join!(desk.sh(&restore, "far\n"), killed)?;
    check_output(
        &paused,
        3,
        &[
            "is LOST",
            "MAY LOSE THEIR DATA: shop/db",
            "no space left on device",
        ],
    )?;

    let name = desk
        .ok(&format!(
            "kubectl get talosoperations -n {NAMESPACE} -o jsonpath={{.items[0].metadata.name}}"
        ))
        .await?;
    check_output(
        &desk
            .sh(&format!("ichor operation pause {name}"), "")
            .await?,
        1,
        &["cannot be paused"],
    )?;
    let resumed = desk
        .sh(&format!("ichor operation resume {name} --watch"), "")
        .await?;
    check_output(
        &resumed,
        0,
        &["etcd is restored from", "lost their data: shop/db"],
    )
    .map_err(|it| controller.explain(&it))?;

    ensure_eq!(
        run("get configmap before -n kube-system -o jsonpath={.data.answer}").await?,
        "42"
    );
    ensure_eq!(
        run("get configmap after -n kube-system --ignore-not-found").await?,
        ""
    );
    ensure_eq!(run("get pods -n kube-system -o name").await?, "pod/other");
    ensure_eq!(cluster.fleet.etcd_members("far")?.len(), 3);
    ensure_eq!(
        (calls(nodes, "Reset"), calls(nodes, "Bootstrap")),
        (vec![2, 2, 2, 0], vec![1, 0, 0, 0])
    );
    ensure_eq!(calls(nodes, "ServiceRestart"), [1, 1, 1, 1]);
    ensure!(nodes.iter().all(|it| !it.in_maintenance()));
    ensure!(
        !desk
            .ok("ichor cluster show far")
            .await?
            .contains("EtcdWiped")
    );
    cluster.settled().await
}

async fn refuses_bad_snapshots_and_keys(desk: &Desk) -> Result<()> {
    let good = desk.listed().await?.remove(0);
    let bytes = desk.s3.read(&format!("prod/{good}"))?;
    let mut flipped = bytes.clone();
    flipped[bytes.len() / 2] ^= 1;
    desk.ok("ichor backup download far -i key.txt --file plain; age-keygen -o other.txt")
        .await?;
    let plain = std::fs::read(desk.path("plain"))?;
    let foreign = std::fs::read(GeneratedSnapshot::new(&Bundle::generate()?)?.path()?)?;
    for (content, want) in [
        (&bytes[..bytes.len() - 100], "truncated"),
        (&plain[..plain.len() - 4096], "corrupted"),
        (&plain[..plain.len() - 100], "it is truncated"),
        (&flipped, "corrupted"),
        (&foreign, "belongs to another cluster"),
    ] {
        desk.s3.write("prod/bad.snap", content)?;
        let refused = desk
            .sh(
                "ichor backup restore far --snapshot bad -i key.txt --yes --watch",
                "",
            )
            .await?;
        check_output(&refused, 3, &["snapshot bad.snap cannot be used", want])?;
        desk.ok(&format!(
            "kubectl delete talosoperations --all -n {NAMESPACE}"
        ))
        .await?;
    }
    check_output(
        &desk.sh(WRONG_KEY, "").await?,
        1,
        &["encrypted for another key"],
    )?;

    // With kubectl, only the controller tries the key.
    let operation = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosOperation", "metadata": {"name": "by-hand", "namespace": NAMESPACE},
        "spec": {"clusterRef": {"name": "far"}, "kind": "etcdRestore", "confirmDataLoss": ["shop/db"], "etcdRestore": {
            "backupRef": {"name": "far"}, "snapshot": good.replace(".snap.zst.age", ""), "identitySecretRef": {"name": "other"}, "confirm": "far",
        }},
    });
    desk.ok(&format!(
        "kubectl create secret generic other -n {NAMESPACE} --from-file=identity=other.txt"
    ))
    .await?;
    desk.kubectl.create(&operation).await?;
    let paused = desk.sh("ichor operation follow by-hand", "").await?;
    check_output(
        &paused,
        3,
        &["encrypted for another key", "Put the right key"],
    )?;
    desk.ok(&format!(
        "kubectl delete talosoperation by-hand -n {NAMESPACE}"
    ))
    .await?;
    Ok(())
}

/// Starts a restore, and deletes it when it has wiped etcd [restore-outlives-deletion].
async fn delete_after_the_wipe(desk: &Desk, cluster: &GroundCluster) -> Result<()> {
    let nodes = cluster.fleet.nodes();
    // Two members lose their data, and the third keeps the old etcd.
    nodes[..2].iter().for_each(NodeHandle::lose_etcd_data);
    let refusal = Action::Refuse {
        code: 13,
        message: "not this time".to_owned(),
    };
    nodes[0].fault(Fault::on("EtcdRecover", refusal));
    desk.ok(&format!(
        "kubectl create rolebinding olga -n {NAMESPACE} --clusterrole=ichor-operator --user=olga; ichor backup restore far -i key.txt --yes"
    ))
    .await?;
    promptly("the first wipe", || cluster.resets() == 3).await?;

    let delete = format!("kubectl delete talosoperations --all -n {NAMESPACE}");
    let refused = desk.sh(&format!("{delete} --as=olga"), "").await?;
    check_output(
        &refused,
        1,
        &["cannot delete a restore", "requires verb \"wipe\""],
    )?;
    check_output(
        &desk.sh(&delete, "").await?,
        0,
        &["Warning", "has begun to wipe etcd"],
    )?;
    for kind in ["talosclusters", "talosmachines"] {
        let conditions = format!("kubectl get {kind} -n {NAMESPACE} -o jsonpath={{..conditions}}");
        eventually("the advice to restore again", async || {
            let text = desk.ok(&conditions).await?;
            ensure!(text.contains("was deleted; restore again"), "{text}");
            Ok(Some(()))
        })
        .await?;
    }
    nodes[0].clear_faults();
    Ok(())
}

/// Returns a desk whose store is outside the cluster, after a restore from one at its endpoint was refused.
async fn outside(plane: &ControlPlane) -> Result<Desk> {
    let inside = Desk::new(plane, "far").await?;
    check_output(
        &inside
            .sh("ichor backup restore far -i key.txt --yes --watch", "")
            .await?,
        3,
        &["the store is in the cluster that would be wiped"],
    )?;
    inside.ok(&format!("kubectl delete talosoperations,talosetcdbackups --all -n {NAMESPACE}; kubectl delete secret far-s3 -n {NAMESPACE}")).await?;
    Desk::with(
        plane,
        "far",
        ichor_ground::S3::start_at([127, 0, 0, 2].into()).await?,
    )
    .await
}
