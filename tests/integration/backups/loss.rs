//! Tests the restore without a controller, and what Ichor does in its own cluster afterwards [restores-start-nothing].

use super::{Desk, calls, ichor};
use crate::cli::terminal::{check_output, one_line};
use anyhow::{Context as _, Result, ensure};
use ichor_ground::controller::{NAMESPACE, delete_leader_lease};
use ichor_ground::{
    ClusterSetup, Controller, ExistingCluster, ExistingMachine, GroundCluster, World, ensure_eq,
    eventually, promptly,
};
use ichor_simulator::{NodeHandle, NodeSpec};
use serde_json::json;
use std::process::Stdio;

fn has(node: &NodeHandle, text: &str) -> bool {
    node.config().is_some_and(|it| it.contains(text))
}

#[tokio::test]
#[allow(
    clippy::too_many_lines,
    reason = "one story, because a control plane takes seconds to start"
)]
async fn a_cluster_that_manages_itself_returns_on_a_new_machine_and_its_old_objects_start_nothing()
-> Result<()> {
    let (plane, options) = World::without_controller(ichor()).await?;
    let mut controller = Controller::start(&plane, &options).await?;
    let time = "machine: {time: {servers: [old.example.com]}}";
    let password = "machine: {registries: {config: {r.example.com: {auth: {username: puller, password: correct-horse}}}}}";
    // A harmful value that the machines run stops neither the adoption, nor an edit, nor the restore.
    let harmful = "machine: {kubelet: {clusterDNS: ['10.96.0']}}";
    let machines = ["own-cp", "own-worker"]
        .map(|name| ExistingMachine::new(name, "v1.13", "v1.13.9", &[time, password, harmful]));
    let mut cluster = ExistingCluster::start(&plane, "own", &machines).await?;
    cluster.fleet.set_etcd_data("own", plane.etcd())?;
    let (kubectl, [broken, worker]) = (
        plane.kubectl(),
        ["own-cp", "own-worker"].map(|it| cluster.fleet.node(it)),
    );
    let (broken, worker) = (broken?, worker?);
    let adopt = [
        "adopt",
        "--cluster",
        "own",
        "--yes",
        &format!("--talosconfig={}", cluster.talosconfig().display()),
    ];
    check_output(
        &crate::cli::terminal::run(&kubectl, &adopt, "").await?,
        0,
        &["manages 2 machines"],
    )?;
    let get = async |what: &str, field: &str| {
        kubectl
            .run(&[
                "get",
                what,
                "-n",
                NAMESPACE,
                "-o",
                &format!("jsonpath={{{field}}}"),
            ])
            .await
    };
    let matched = async || {
        Ok((get("talosmachines", ".items[*].status.matchedAt")
            .await?
            .split_whitespace()
            .count()
            == 2)
            .then_some(()))
    };
    eventually("the machines to match their objects", matched).await?;

    // The reboot waits for its window in the snapshot, and would start in the restored cluster.
    let closed =
        json!({"spec": {"maintenanceWindows": [{"schedule": "0 0 29 2 *", "duration": "1m"}]}});
    ensure!(kubectl.merge("taloscluster", "own", &closed, &[]).await?.ok);
    let reboot = json!({"apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosOperation", "metadata": {"name": "old", "namespace": NAMESPACE},
        "spec": {"clusterRef": {"name": "own"}, "kind": "reboot", "rollingReboot": {}}});
    kubectl.apply(&reboot.to_string()).await?;
    let desk = Desk::new(&plane, "own").await?;
    has_versions_without_a_status(&desk).await?;
    desk.ok(&format!("kubectl delete talosoperation old -n {NAMESPACE}"))
        .await?;
    check_output(
        &desk
            .sh("ichor backup restore own -i key.txt --yes", "")
            .await?,
        1,
        &["ichor backup restore --from URL"],
    )?;
    let edit = json!({"spec": {"patch": "machine: {time: {servers: [new.example.com]}}"}});
    ensure!(
        kubectl
            .merge("talosconfigpatch", "own-time", &edit, &[])
            .await?
            .ok
    );
    promptly("the newer patch", || has(&worker, "new.example.com")).await?;

    let new = cluster
        .fleet
        .add(NodeSpec {
            name: "spare".to_owned(),
            address: cluster.spare,
            ..NodeSpec::default()
        })
        .await?;
    let commands = desk
        .guide("### The cluster in which Ichor runs, or a full loss")?
        .replace("10.5.0.21", &new.address().to_string());
    check_output(
        &desk.sh(&commands, "").await?,
        1,
        &["SNAPSHOT", "still runs, and would keep the old etcd"],
    )?;
    controller.kill().await?;
    broken.power_off();
    cluster.fleet.destroy_etcd("own")?;
    let serial = new.disks().first().context("a disk")?.serial.clone();
    let commands = format!(
        "{commands} --fingerprint {0}={1} --disk {0}={serial}",
        new.address(),
        new.fingerprint()
    );
    check_output(
        &desk.sh(&commands, "").await?,
        3,
        &[
            "own-cp at",
            "(new)",
            "gets a harmful value",
            "nothing was changed",
        ],
    )?;
    ensure!(new.in_maintenance() && new.calls_of("ApplyConfiguration").is_empty());

    // The command is killed after the wipe, and continues without the store.
    let restore = commands.lines().last().context("a command")?.to_owned();
    let mut first = desk
        .shell(&format!("exec {restore} --yes"))
        .stdout(Stdio::null())
        .kill_on_drop(true)
        .spawn()?;
    promptly("the wipe", || !new.calls_of("Reset").is_empty()).await?;
    first.kill().await?;
    std::fs::remove_dir_all(desk.s3.path("prod"))?;
    check_output(
        &desk
            .sh(&restore.replace("--identity key.txt", ""), "")
            .await?,
        1,
        &["encrypted"],
    )?;
    let output = desk.sh(&restore, "own\n").await?;
    check_output(&output, 0, &["continues it", "etcd is restored from own-"])?;
    ensure!(
        !one_line(&output).contains("correct-horse")
            && has(&new, "correct-horse")
            && new.hostname() == "own-cp"
    );
    let both = [new.clone(), worker.clone()];
    ensure_eq!(
        (
            calls(&both, "Reset"),
            calls(&both, "Bootstrap"),
            calls(&both, "ServiceRestart")
        ),
        (vec![1, 0], vec![1, 0], vec![1, 1])
    );
    ensure_eq!(new.calls_of("ApplyConfiguration").len(), 1);

    // The snapshot has the mark, too, so a restore by talosctl would have the same effect.
    let marks = desk
        .ok(&format!(
            "kubectl get lease ichor-restored -n {NAMESPACE} -o yaml --show-managed-fields"
        ))
        .await?;
    // Two managers own the holder. From the second snapshot on, the API server no longer knows the name of the controller.
    ensure!(
        marks.matches("f:holderIdentity").count() == 2 && marks.contains("manager: ichor-restore"),
        "{marks}"
    );
    delete_leader_lease(&plane).await?;
    let controller = Controller::start(&plane, &options).await?;
    let state = async |node: &NodeHandle, reason: &str| {
        let name = format!("talosmachine/{}", node.uuid().to_lowercase());
        let seen = async || {
            let ready = get(&name, ".status.conditions[?(@.type=='Ready')]").await?;
            ensure!(ready.contains(reason), "{ready}");
            Ok(Some(()))
        };
        eventually(reason, seen)
            .await
            .map_err(|it| controller.explain(&it))
    };
    state(&worker, "AwaitingAcceptance").await?;
    ensure!(
        get("talosoperation/old", ".status.failureReason")
            .await?
            .contains("etcd was restored")
    );

    for command in output.out.lines().filter(|it| it.starts_with("  kubectl ")) {
        eventually(command, async || desk.ok(command).await.map(Some)).await?;
    }
    state(&new, "\"status\":\"True\"").await?;
    ensure!(
        has(&worker, "new.example.com")
            && calls(&both, "Reboot") == [0, 0]
            && new.calls_of("ApplyConfiguration").len() == 1
    );
    check_output(
        &desk.sh(&restore, "own\n").await?,
        1,
        &["an earlier run has restored"],
    )
}

#[tokio::test]
async fn snapshots_of_talosctl_and_talos_backup_are_restored_on_the_old_machines() -> Result<()> {
    let (plane, options) = World::exclusive(ichor()).await?;
    let mut controller = Controller::start(&plane, &options).await?;
    let setup = ClusterSetup {
        control_planes: 2,
        orphans: 1,
        adjust: |node| {
            let has_partition = node.name.ends_with('2');
            node.separate_partitions
                .extend(has_partition.then(|| "ETCD".to_owned()));
        },
        ..ClusterSetup::new("plain")
    };
    let cluster = GroundCluster::start(&plane, &plane, &setup).await?;
    cluster.settled().await?;
    let (desk, nodes) = (Desk::new(&plane, "plain").await?, cluster.fleet.nodes());
    controller.kill().await?;
    std::fs::copy(
        ichor_ground::etcd::GeneratedSnapshot::new(&cluster.bundle)?.path()?,
        desk.path("etcd.snapshot"),
    )?;
    std::fs::write(
        desk.path("secrets.yaml"),
        format!("\u{feff}{}", cluster.bundle.yaml()?.replace('\n', "\r\n")),
    )?;
    let [one, two, worker] = [0, 1, 2].map(|at| nodes[at].address().to_string());
    let restore = desk.guide("### A snapshot of talosctl or talos-backup")?;
    for (command, want) in [
        (restore.replace("10.5.0.2", &one), "still runs"),
        (restore.replace("10.5.0.2", &worker), "is a worker"),
        (
            restore
                .replace("10.5.0.2", &one)
                .replace("--bundle secrets.yaml", ""),
            "add --bundle FILE",
        ),
        (
            restore
                .replace("10.5.0.2", &one)
                .replace("etcd.snapshot", "secrets.yaml"),
            "not a snapshot of etcd",
        ),
    ] {
        check_output(&desk.sh(&format!("{command} --yes"), "").await?, 1, &[want])?;
    }
    ensure_eq!(cluster.resets(), 0);

    let restore = restore.replace("10.5.0.2", &format!("{one},{two} --workers {worker}"));
    asks_about_an_unreadable_ca(&desk, &restore, &nodes[1]).await?;
    check_output(
        &desk
            .sh(&format!("{restore} --dry-run --state-dir ."), "")
            .await?,
        0,
        &["RESTORE etcd of cluster plain from etcd.snapshot"],
    )?;
    let copies = desk.ok("find . -name etcd.snapshot").await?;
    ensure_eq!(copies.trim(), "./etcd.snapshot");
    let name = "plain-2026-01-31T03:00:00Z.snap.zst.age";
    desk.ok(&format!(
        "zstd -c etcd.snapshot | age -r $(age-keygen -y key.txt) -o {name}"
    ))
    .await?;
    desk.s3
        .write(&format!("theirs/{name}"), &std::fs::read(desk.path(name))?)?;
    let from = format!(
        "{}/backups/theirs --ca-file ca.crt -i key.txt",
        desk.s3.endpoint
    );
    check_output(
        &desk
            .sh(&restore.replace("etcd.snapshot", &from), "plain\n")
            .await?,
        0,
        &["etcd is restored from", name],
    )?;
    ensure_eq!(
        [nodes[0].wiped(), nodes[1].wiped()],
        [["EPHEMERAL"], ["ETCD"]]
    );
    ensure_eq!(
        (
            calls(nodes, "Reset"),
            calls(nodes, "Bootstrap"),
            calls(nodes, "ServiceRestart")
        ),
        (vec![1, 1, 0], vec![1, 0, 0], vec![1, 1, 1])
    );
    ensure_eq!(cluster.fleet.etcd_members("plain")?.len(), 2);
    Ok(())
}

/// Gives a control plane more documents than Ichor reads.
async fn asks_about_an_unreadable_ca(desk: &Desk, restore: &str, node: &NodeHandle) -> Result<()> {
    let config = node.config().context("no configuration")?;
    node.edit_config(&format!("{config}\n{}", "---\n".repeat(1001)))?;
    let unanswered = desk.sh(&format!("{restore} --yes"), "").await?;
    check_output(&unanswered, 3, &["cannot read the Kubernetes CA"])?;
    ensure_eq!(node.calls_of("Reset").len(), 0);
    node.edit_config(&config)
}

/// Takes a snapshot while the statuses of the machines have no versions, as right after an adoption.
async fn has_versions_without_a_status(desk: &Desk) -> Result<()> {
    let status = json!({"status": {"talosVersion": null, "kubernetesVersion": null}});
    let controller = format!(
        "--as=system:serviceaccount:{NAMESPACE}:ichor-controller --as-group=system:masters"
    );
    let machines = format!("$(kubectl get talosmachines -n {NAMESPACE} -o name)");
    desk.ok(&format!("kubectl patch {machines} -n {NAMESPACE} --subresource=status --type=merge -p '{status}' {controller}")).await?;
    check_output(&desk.now().await?, 0, &["stored"])?;
    let newest = desk.status().await?.snapshots.remove(0);
    ensure!(
        newest.talos_version.is_some() && newest.kubernetes_version.is_some(),
        "{newest:?}"
    );
    Ok(())
}
