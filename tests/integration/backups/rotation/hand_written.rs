//! Tests the life of a cluster whose keys are where a much-copied template has them, with another name for its encryption key
//! [protect-values].

use super::{Home, LONG};
use crate::cli::terminal::{check_output, one_line};
use crate::common::ichor;
use anyhow::{Context as _, Result, ensure};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::wait::within;
use ichor_ground::{ExistingCluster, ExistingMachine, World, ensure_eq, eventually};
use ichor_machineconfig::{Config, Encryption, Issuers, Patch};
use ichor_simulator::{NodeHandle, NodeSpec};
use serde_json::{Value, json};

fn rewrite(node: &NodeHandle, bundle: &Value, endpoint: &str) -> Result<()> {
    let certs = &bundle["certs"];
    let mut documents = vec![json!({"cluster": {
        "ca": certs["k8s"], "aggregatorCA": certs["k8saggregator"], "serviceAccount": certs["k8sserviceaccount"],
        "clusterName": "home", "controlPlane": {"endpoint": endpoint},
    }})];
    for kind in [
        "APIServerCA",
        "AggregatorCA",
        "ServiceAccount",
        "Cluster",
        "EtcdEncryption",
    ] {
        documents.push(json!({"apiVersion": "v1alpha1", "kind": format!("Kube{kind}Config"), "$patch": "delete"}));
    }
    let key = json!({"name": "key1", "secret": bundle["secrets"]["secretboxencryptionsecret"]});
    documents.push(json!({"apiVersion": "v1alpha1", "kind": "KubeEtcdEncryptionConfig", "config": {"resources": [
        {"resources": ["secrets"], "providers": [{"secretbox": {"keys": [key]}}, {"identity": {}}]},
    ]}}));
    let texts: Vec<_> = documents.iter().map(Value::to_string).collect();
    let config = Patch::parse(&texts.join("\n---\n"))?.apply(&config(node)?)?;
    node.edit_config(&config.to_yaml())
}

fn config(node: &NodeHandle) -> Result<Config> {
    Ok(Config::parse(&node.config().context("no configuration")?)?)
}

fn meaning(node: &NodeHandle) -> Result<(Encryption, Option<Issuers>)> {
    let config = config(node)?;
    Ok((Encryption::of(&config), Issuers::of(&config)))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hand_written_cluster_keeps_its_encryption_through_a_rotation_a_restore_and_an_export()
-> Result<()> {
    let flags = [
        ("--operation-watch-interval", "500ms"),
        ("--operation-silence", "1s"),
        ("--machine-watch-interval", "1s"),
    ];
    let world = World::start_with(ichor(), &[&flags[..], &super::LEASES].concat()).await?;
    let machines = [ExistingMachine::new("cp-1", "v1.14", "v1.14.0", &[])];
    let cluster = ExistingCluster::start_beating(&world.plane, "home", &machines).await?;
    cluster.fleet.set_etcd_data("home", world.plane.etcd())?;
    let first = cluster.fleet.node("cp-1")?;
    let bundle: Value = serde_saphyr::from_str(&cluster.fleet.bundle("home")?)?;
    rewrite(&first, &bundle, world.plane.url())?;
    let wanted = meaning(&first)?;
    world
        .plane
        .kubectl()
        .create_node("stray", "11111111-2222-3333-4444-555555555555")
        .await?;
    let mut home = Home::adopt(world, cluster, 1).await?;
    ensure!(first.calls_of("ApplyConfiguration").is_empty());
    eventually("the status to name the other Node", async || {
        let status = one_line(&home.desk.sh("ichor status", "").await?);
        ensure!(
            ["stray", "ichor adopt", "ichor machine reclaim"]
                .iter()
                .all(|text| status.contains(text)),
            "{status}"
        );
        Ok(Some(()))
    })
    .await?;
    home.ok("kubectl delete node stray").await?;

    let patch = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosConfigPatch", "metadata": {"name": "swap", "namespace": NAMESPACE},
        "spec": {"clusterRef": {"name": "home"}, "patch": "machine: {sysctls: {vm.swappiness: '1'}}"},
    });
    home.world.plane.kubectl().put(&patch).await?;
    home.ok("kubectl wait talosconfigpatch swap -n ichor-system --for=condition=Ready")
        .await?;
    home.ok("ichor cluster rotate-ca home --talos --kubernetes --yes --out new")
        .await?;
    home.completed().await?;
    ensure!(
        !config(&first)?.has_split_format() && config(&first)?.to_yaml().contains("vm.swappiness")
    );

    let second = Box::pin(add_control_plane(&mut home)).await?;
    Box::pin(export(&home, &bundle)).await?;
    Box::pin(restore(&mut home, &second)).await?;
    ensure_eq!(meaning(&first)?, wanted);
    ensure_eq!(meaning(&second)?, wanted);
    home.have_only("new/secrets.yaml")
}

async fn add_control_plane(home: &mut Home) -> Result<NodeHandle> {
    let spec = NodeSpec::maintenance("cp-2", &home.cluster.spare.to_string())?;
    let node = home.cluster.fleet.add(spec).await?;
    let uuid = node.uuid().to_lowercase();
    let machine = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosMachine", "metadata": {"name": uuid, "namespace": NAMESPACE},
        "spec": {
            "clusterRef": {"name": "home"}, "approval": "Approved", "role": "controlplane", "hostname": "cp-2",
            "identity": {"uuid": uuid, "serial": node.serial(), "macs": node.macs()}, "endpoint": node.address().to_string(),
            "install": {"disk": "/dev/sda"}, "maintenanceFingerprint": node.fingerprint(),
        },
    });
    within(LONG, "the approval", async || {
        home.world.plane.kubectl().put(&machine).await.map(Some)
    })
    .await?;
    home.converged(2).await?;
    ensure_eq!(meaning(&node)?, meaning(&home.node("cp-1")?)?);
    Ok(node)
}

async fn export(home: &Home, bundle: &Value) -> Result<()> {
    let desk = &home.desk;
    desk.ok("ichor cluster export --out plain && ichor cluster export --for-git --out git")
        .await?;
    desk.ok("ichor config bundle - --out complete.yaml <plain/machines/cp-1.yaml && cmp complete.yaml plain/secrets.yaml").await?;
    check_output(
        &desk
            .sh(
                "ichor config bundle plain/machines/cp-2.yaml --out complete.yaml",
                "",
            )
            .await?,
        1,
        &["exists"],
    )?;
    let key = &bundle["secrets"]["secretboxencryptionsecret"];
    let with_key = desk.ok(&format!("grep -rlF -e {key} plain | sort")).await?;
    ensure_eq!(
        with_key,
        "plain/machines/cp-1.yaml\nplain/machines/cp-2.yaml\nplain/secrets.yaml"
    );
    desk.ok("grep -q encryptionconfig new/secrets.yaml && grep -rq encryptionconfig git")
        .await?;
    let without_keys =
        "grep -rl 'kind: Secret' git | xargs rm; find git -name kustomization.yaml -delete";
    let edit =
        "cp -r git next; grep -rl swappiness next | xargs sed -i s/swappiness/overcommit_memory/";
    let diff = desk
        .sh(
            &format!("{without_keys}; {edit}; ichor config diff --objects next --against git"),
            "",
        )
        .await?;
    check_output(
        &diff,
        1,
        &["2 of 2 machines change", "vm.overcommit_memory"],
    )
}

/// The second control plane has lost its disk, and gets its configuration from the restore.
async fn restore(home: &mut Home, second: &NodeHandle) -> Result<()> {
    home.ok("ichor backup now home").await?;
    home.world.controller.kill().await?;
    second.wipe();
    ichor_ground::promptly("maintenance mode", || {
        second.in_maintenance() && second.serving()
    })
    .await?;
    let restore = format!(
        "ichor backup restore --from {}/backups/prod --ca-file ca.crt -i key.txt --yes --fingerprint {}={} --disk {1}=DISK-cp-2",
        home.desk.s3.endpoint,
        second.address(),
        second.fingerprint()
    );
    let incomplete = format!(
        "grep -v encryptionconfig complete.yaml >incomplete.yaml; {restore} --bundle incomplete.yaml"
    );
    check_output(
        &home.desk.sh(&incomplete, "").await?,
        1,
        &["the name of one", "ichor config bundle"],
    )?;
    check_output(&home.desk.sh(&restore, "").await?, 0, &["etcd is restored"])
}
