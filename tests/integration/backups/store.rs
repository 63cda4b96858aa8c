//! Tests what is stored, and what is left after a failure.

use super::{Desk, calls, ichor};
use crate::cli::terminal::check_output;
use anyhow::{Context as _, Result, ensure};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::etcd::GeneratedSnapshot;
use ichor_ground::{
    ClusterSetup, Controller, GroundCluster, Sentinels, World, ensure_eq, eventually, promptly,
};
use ichor_simulator::{Action, Fault};
use serde_json::json;
use std::time::Duration;
use tempfile::TempDir;
use tokio::net::TcpListener;

fn setup(name: &str) -> ClusterSetup {
    ClusterSetup {
        orphans: 0,
        ..ClusterSetup::with_talos_1_14(name)
    }
}

/// [never-show-secrets]
#[tokio::test]
#[allow(
    clippy::too_many_lines,
    reason = "one story, because a control plane takes seconds to start"
)]
async fn snapshots_are_stored_verified_and_pruned_and_the_store_is_the_truth() -> Result<()> {
    let ((plane, options), claims) = (World::exclusive(ichor()).await?, TempDir::new()?);
    let options = options
        .with("--backup-claims-dir", &claims.path().display().to_string())
        .with("--backup-egress-ports", "443");
    let controller = Controller::start(&plane, &options).await?;
    let cluster = GroundCluster::start(&plane, &plane, &setup("kept")).await?;
    cluster.settled().await?;
    let mut desk = Desk::new(&plane, "kept").await?;
    let checked = desk.sh(&desk.guide("## Check it")?, "").await?;
    check_output(
        &checked,
        0,
        &[
            "SNAPSHOT TIME SIZE",
            "is whole",
            "matches the secrets bundle",
            "is in etcd.snapshot",
        ],
    )?;

    uses_the_proxy(&desk).await?;
    uses_the_region_of_the_environment(&desk).await?;

    // The files open without Ichor.
    let newest = desk.status().await?.snapshots.remove(0);
    let file = desk
        .s3
        .path(&format!("prod/{}", newest.name))
        .display()
        .to_string();
    desk.ok(&format!(
        "age -d -i key.txt {file} | zstd -d | cmp - etcd.snapshot"
    ))
    .await?;
    let hash = desk
        .ok("head -c -32 etcd.snapshot | sha256sum | cut -c1-64")
        .await?;
    ensure!(
        newest.hash == Some(hash) && newest.revision > Some(1) && newest.encrypted,
        "{newest:?}"
    );
    let objects = file.replace(".snap.zst", ".objects.json");
    let names = desk
        .ok(&format!(
            "age -d -i key.txt {objects} | kubectl create --dry-run=client -o name -f -"
        ))
        .await?;
    ensure!(
        ["secret/kept-bundle", "talosmachine.", "taloscluster."]
            .iter()
            .all(|it| names.contains(it)),
        "{names}"
    );

    // Retention leaves the files of another backup, of another cluster, and of another program.
    let foreign = [
        "kept-2-20200101T000000Z.snap.zst.age",
        "kept-20200101T000000Z.snap.zst.age",
        "kept-20200102T000000Z.snap.zst.age",
    ];
    for (name, id) in foreign
        .iter()
        .zip([newest.cluster_id.as_deref(), Some("another"), None])
    {
        desk.s3.write(&format!("prod/{name}"), b"theirs")?;
        let record =
            json!({"name": name, "clusterID": id, "takenAt": "2020-01-01T00:00:00Z"}).to_string();
        id.map(|_| {
            desk.s3.write(
                &format!("prod/{}", name.replace("snap.zst.age", "json")),
                record.as_bytes(),
            )
        })
        .transpose()?;
    }
    desk.change(json!({"retention": {"count": 2}})).await?;
    check_output(&desk.now().await?, 0, &["stored"])?;
    let (listed, keys) = (desk.listed().await?, desk.s3.keys()?);
    ensure!(
        listed.len() == 2 && listed[1] == newest.name && keys.len() == 2 * 3 + 5,
        "{listed:?} {keys:?}"
    );
    ensure!(
        foreign
            .iter()
            .all(|it| keys.contains(&format!("prod/{it}"))),
        "{keys:?}"
    );

    // Talos ends a truncated stream with OK.
    let node = cluster.node("cp-1")?;
    desk.change(json!({"suspend": true})).await?;
    for (action, want) in [
        (Action::CutSnapshot { bytes: 8192 }, "truncated"),
        (Action::FlipSnapshot { offset: 9000 }, "corrupted"),
    ] {
        node.fault(Fault::on("EtcdSnapshot", action).times(1));
        check_output(&desk.now().await?, 1, &[want])?;
        ensure_eq!(desk.s3.keys()?, keys);
    }
    let metrics = controller.get("/metrics").await?.1;
    for series in ["ready", "stale"]
        .map(|it| format!("ichor_backup_{it}{{talosetcdbackup=\"kept\",taloscluster=\"kept\"}} 0"))
    {
        ensure!(
            metrics.contains(&series)
                && metrics.contains("ichor_backup_last_success_timestamp_seconds{"),
            "{series}"
        );
    }

    let mut again = desk.backups.get("kept").await?;
    desk.ok(&format!(
        "kubectl delete talosetcdbackup kept -n {NAMESPACE}"
    ))
    .await?;
    (again.metadata, again.status, again.spec.suspend) = (
        kube::api::ObjectMeta {
            name: again.metadata.name,
            ..Default::default()
        },
        None,
        None,
    );
    desk.backups
        .create(&kube::api::PostParams::default(), &again)
        .await?;
    desk.ready("Scheduled").await?;
    ensure_eq!(desk.listed().await?, listed);
    a_second_backup_in_the_folder_takes_no_first_snapshot(&desk).await?;

    let secret = |key: &str| {
        format!(
            "kubectl patch secret kept-s3 -n {NAMESPACE} -p '{}'",
            json!({"stringData": {"secretAccessKey": key}})
        )
    };
    desk.ok(&secret("mistyped")).await?;
    check_output(
        &desk.now().await?,
        1,
        &["SignatureDoesNotMatch; check the credentials"],
    )?;
    desk.ok(&secret(&format!("{}\r\n", desk.s3.secret_key)))
        .await?;
    desk.ready("Scheduled").await?;
    desk.s3.kill().await?;
    check_output(&desk.now().await?, 1, &["networkPolicy.egressPorts"])?;

    desk.change(
        json!({"destination": {"s3": null, "volume": {"claimName": "nfs"}}, "encryption": null, "noEncryption": true}),
    )
    .await?;
    ensure!(
        desk.ready("ClaimNotMounted")
            .await?
            .contains("backups.claims")
    );
    // A destination without a snapshot gets one at once, without a request.
    std::fs::create_dir(claims.path().join("nfs"))?;
    desk.ready("Scheduled").await?;
    ensure_eq!(desk.listed().await?.len(), 1);
    check_output(
        &desk.sh("ichor backup list", "").await?,
        0,
        &["kept", "in the cluster that it protects"],
    )?;
    let verified = desk
        .sh(
            &format!(
                "ichor backup verify --from {}/nfs/kept",
                claims.path().display()
            ),
            "",
        )
        .await?;
    check_output(&verified, 0, &[".snap.zst is whole", "needs --bundle"])?;

    let mut sentinels = Sentinels::default();
    sentinels.add_all("bundle", &cluster.bundle.yaml()?)?;
    sentinels.add("access key", &desk.s3.access_key);
    sentinels.add("secret key", &desk.s3.secret_key);
    let events = desk
        .ok(&format!("kubectl get events -n {NAMESPACE} -o yaml"))
        .await?;
    ensure!(events.contains("SnapshotTaken") && events.contains("PortBlocked"));
    sentinels.ensure_absent("the log and the Events", &(controller.log() + &events))
}

/// After a full loss, etcd may be empty, and a restore would choose its snapshot.
async fn a_second_backup_in_the_folder_takes_no_first_snapshot(desk: &Desk) -> Result<()> {
    let keys = desk.s3.keys()?;
    let create = format!(
        "ichor backup create second --to {}/backups/prod --ca-file ca.crt --credentials-secret kept-s3 --no-encryption",
        desk.s3.endpoint
    );
    let advice = ["took no snapshot", "ichor backup now second"];
    check_output(&desk.sh(&create, "").await?, 0, &advice)?;
    ensure_eq!(desk.s3.keys()?, keys);

    // A file with recipients replaces the `noEncryption` that the command has set.
    let encryption = desk.backups.get("kept").await?.spec.encryption;
    let file = json!({"apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosEtcdBackup", "spec": {"encryption": encryption}});
    let how = kube::api::PatchParams::apply("kustomize-controller");
    let applied = desk
        .backups
        .patch("second", &how, &kube::api::Patch::Apply(file))
        .await?;
    ensure_eq!(
        (applied.spec.encryption, applied.spec.no_encryption),
        (encryption, None::<bool>)
    );
    desk.ok(&format!(
        "kubectl delete talosetcdbackup second -n {NAMESPACE}"
    ))
    .await?;
    Ok(())
}

/// The store refuses a signature for another region.
async fn uses_the_region_of_the_environment(desk: &Desk) -> Result<()> {
    let list = format!(
        "AWS_REGION=garage ichor backup list --from {}/backups/prod --ca-file ca.crt",
        desk.s3.endpoint
    );
    check_output(&desk.sh(&list, "").await?, 1, &["check the region"])?;
    let with_flag = format!("{list} --region {}", desk.s3.region);
    desk.ok(&with_flag).await.map(drop)
}

/// Shows what `docs/reference/runtime.md` says about `HTTPS_PROXY`.
async fn uses_the_proxy(desk: &Desk) -> Result<()> {
    let proxy = TcpListener::bind("127.0.0.1:0").await?;
    let list = format!(
        "HTTPS_PROXY=http://{} ichor backup list --from {}/backups/prod --ca-file ca.crt",
        proxy.local_addr()?,
        desk.s3.endpoint
    );
    desk.ok(&format!("NO_PROXY=127.0.0.1 {list}")).await?;
    let list = format!("NO_PROXY=example.com {list}");
    let closed = async move {
        tokio::time::timeout(Duration::from_mins(1), proxy.accept())
            .await
            .map(drop)
    };
    let (listed, asked) = tokio::join!(desk.sh(&list, ""), closed);
    ensure!(asked.is_ok() && !listed?.ok, "the proxy was not used");
    Ok(())
}

#[tokio::test]
async fn an_upload_that_is_interrupted_lists_no_file_and_deletes_none() -> Result<()> {
    let (plane, options) = World::exclusive(ichor()).await?;
    let mut controller = Controller::start(&plane, &options).await?;
    let cluster = GroundCluster::start(&plane, &plane, &setup("cut")).await?;
    cluster.settled().await?;
    let mut desk = Desk::new(&plane, "cut").await?;
    desk.change(json!({"retention": {"count": 1}})).await?;
    let (node, keys, first) = (cluster.node("cp-1")?, desk.s3.keys()?, desk.listed().await?);
    let request = format!(
        "kubectl annotate talosetcdbackup cut -n {NAMESPACE} ichor.maesh.dev/backup-now=true"
    );
    let hold = || {
        node.fault(Fault::on(
            "EtcdSnapshot",
            Action::HoldSnapshot { bytes: 900_000 },
        ));
    };
    cluster.fleet.set_etcd_data(
        "cut",
        GeneratedSnapshot::new(&cluster.bundle)?.padded(1_000_000),
    )?;

    hold();
    desk.ok(&request).await?;
    promptly("the first pause", || node.holds_snapshot()).await?;
    desk.s3.kill().await?;
    node.clear_faults();
    let why = desk.ready("SnapshotFailed").await?;
    ensure!(why.to_lowercase().contains("connection"), "{why}");
    ensure_eq!(
        (desk.s3.keys()?, desk.listed().await?),
        (keys.clone(), first.clone())
    );

    // Ichor tries again by itself.
    hold();
    desk.s3.restart().await?;
    promptly("the second pause", || node.holds_snapshot()).await?;
    let mark = format!(
        "kubectl get lease ichor-restored -n {NAMESPACE} -o jsonpath={{.spec.holderIdentity}}"
    );
    eventually("the mark of a restore to be removed", async || {
        Ok(desk.ok(&mark).await?.is_empty().then_some(()))
    })
    .await?;
    controller.kill_with_lease(&plane).await?;
    ensure_eq!(
        (desk.s3.keys()?, desk.listed().await?),
        (keys, first.clone())
    );

    node.clear_faults();
    let controller = Controller::start(&plane, &options).await?;
    desk.ready("Scheduled").await?;
    let listed = desk.listed().await?;
    ensure!(
        listed.len() == 1 && listed != first && desk.s3.keys()?.len() == 3,
        "{listed:?} {:?}",
        desk.s3.keys()
    );
    ensure!(!controller.log().contains("etcd was restored"));
    Ok(())
}

#[tokio::test]
async fn record_0067_an_upgrade_takes_a_snapshot_first_and_a_shutdown_takes_none() -> Result<()> {
    let (plane, options) = World::exclusive(ichor()).await?;
    let options = options
        .with("--operation-watch-interval", "500ms")
        .with("--operation-silence", "1s");
    let _controller = Controller::start(&plane, &options).await?;
    let cluster = GroundCluster::start(&plane, &plane, &setup("first")).await?;
    cluster.settled().await?;
    let (desk, nodes) = (Desk::new(&plane, "first").await?, cluster.fleet.nodes());
    // Beside the snapshot of another program, the backup takes no first snapshot by itself.
    desk.s3.write("empty/talos-backup.snap", b"theirs")?;
    desk.change(json!({"destination": {"s3": {"prefix": "empty"}}}))
        .await?;
    eventually("an empty list", async || {
        Ok(desk.listed().await?.is_empty().then_some(()))
    })
    .await?;
    desk.change(json!({"destination": {"s3": {"bucket": "missing"}}}))
        .await?;
    desk.ready("StoreUnavailable").await?;

    desk.ok("ichor upgrade talos v1.14.3 --cluster first --yes")
        .await?;
    let operation = |field: &str| {
        format!(
            "kubectl get talosoperations -n {NAMESPACE} -o jsonpath='{{.items[0].status.{field}}}'"
        )
    };
    let waits = async || {
        Ok(desk
            .ok(&operation("conditions"))
            .await?
            .contains("set spec.suspend of TalosEtcdBackup first")
            .then_some(()))
    };
    eventually("the upgrade to wait", waits).await?;
    ensure_eq!(calls(nodes, "Pull"), [0]);
    desk.change(json!({"destination": {"s3": {"bucket": "backups"}}}))
        .await?;
    eventually("the upgrade", async || {
        Ok((desk.ok(&operation("phase")).await? == "Completed").then_some(()))
    })
    .await?;
    let noted = desk.ok(&operation("snapshot")).await?;
    ensure!(desk.listed().await?.contains(&noted), "{noted}");

    // The status still lists a recent snapshot, but its files are gone.
    for key in desk.s3.keys()? {
        std::fs::remove_file(desk.s3.path(&key))?;
    }
    let restore = desk
        .sh("ichor backup restore first -i key.txt --dry-run", "")
        .await?;
    check_output(&restore, 1, &["has vanished"])?;
    desk.ok(&format!("kubectl delete talosoperations --all -n {NAMESPACE}; ichor upgrade talos v1.14.2 --cluster first --yes --watch"))
        .await?;
    let renewed = desk.ok(&operation("snapshot")).await?;
    ensure!(
        renewed != noted && desk.s3.keys()?.contains(&format!("empty/{renewed}")),
        "{renewed}"
    );
    check_output(
        &desk.sh("ichor backup list first", "").await?,
        0,
        &["has vanished"],
    )?;
    let events = desk
        .ok(&format!("kubectl get events -n {NAMESPACE}"))
        .await?;
    ensure!(events.contains("SnapshotMissing"), "{events}");

    let taken = calls(nodes, "EtcdSnapshot");
    desk.ok("ichor cluster shutdown first --yes").await?;
    let node = nodes.first().context("a node")?;
    promptly("the shutdown", || !node.is_on()).await?;
    ensure_eq!(calls(nodes, "EtcdSnapshot"), taken);
    Ok(())
}
