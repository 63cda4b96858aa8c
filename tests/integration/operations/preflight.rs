//! Tests the wiring of the preflight. Each test has its own Kubernetes API, because the findings depend on all its Nodes.

use super::storage::Storage;
use super::{Target, failure, ground};
use crate::cli::terminal::{check_output, run};
use crate::common;
use anyhow::{Result, ensure};
use ichor_crds::OperationKind;
use ichor_crds::conditions::operation::{DATA_LOSS_UNCONFIRMED, FINDING_UNCONFIRMED};
use ichor_ground::kubectl::CommandOutput;
use ichor_ground::pki::KubernetesCa;
use ichor_ground::{ClusterSetup, ControlPlane, Kubectl, ensure_eq, eventually, terminal};
use ichor_simulator::{Action, Fault};
use kube::ResourceExt;
use kube::api::ListParams;
use serde_json::{Value, json};
use tokio::process::Command;

async fn start(name: &str, workers: u8) -> Result<(Target, ControlPlane)> {
    ground().await?;
    let kubernetes = ControlPlane::start_unaudited(KubernetesCa::generate()?).await?;
    let setup = ClusterSetup {
        access: "bundle",
        workers,
        orphans: 0,
        kubernetes: "v1.35.0",
        adjust: |node| "v1.14.0".clone_into(&mut node.talos_version),
        ..ClusterSetup::with_talos_1_14(name)
    };
    Ok((Target::start_in(&kubernetes, &setup).await?, kubernetes))
}

async fn ichor(target: &Target, line: &str) -> Result<CommandOutput> {
    let words: Vec<_> = line.split(' ').collect();
    run(target.cluster.kubectl(), &words, "").await
}

/// Runs the only Pod of a `StatefulSet`. With a claim, a budget forbids its eviction.
async fn run_pod(kubectl: &Kubectl, name: &str, node: &str, claim: Option<&str>) -> Result<()> {
    let labels = json!({"app": name});
    let selector = json!({"matchLabels": labels});
    let mut metadata = json!({"name": name, "namespace": "default", "labels": labels});
    let volumes =
        claim.map(|claim| json!([{"name": "data", "persistentVolumeClaim": {"claimName": claim}}]));
    let pod = json!({"nodeName": node, "containers": [{"name": "main", "image": "example.com/app"}], "volumes": volumes});
    let set = json!({
        "apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": metadata,
        "spec": {"selector": selector, "template": {"metadata": {"labels": labels}, "spec": pod}},
    });
    kubectl.apply(&set.to_string()).await?;
    if claim.is_some() {
        let spec = json!({"minAvailable": 1, "selector": selector});
        let budget = json!({"apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": metadata, "spec": spec});
        kubectl.apply(&budget.to_string()).await?;
    }
    let uid = get(kubectl, &format!("statefulset/{name}"), "{.metadata.uid}").await?;
    metadata["ownerReferences"] = json!([{"apiVersion": "apps/v1", "kind": "StatefulSet", "name": name, "uid": uid, "controller": true}]);
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": pod});
    kubectl.apply(&pod.to_string()).await?;
    wait(kubectl, &format!("pod/{name}"), "condition=Ready").await
}

async fn get(kubectl: &Kubectl, object: &str, path: &str) -> Result<String> {
    let format = format!("jsonpath={path}");
    kubectl
        .run(&["get", object, "-n", "default", "-o", &format])
        .await
}

async fn wait(kubectl: &Kubectl, object: &str, condition: &str) -> Result<()> {
    let condition = format!("--for={condition}");
    let wait = ["wait", object, "-n", "default", &condition, "--timeout=90s"];
    kubectl.run(&wait).await.map(drop)
}

async fn add_volume(kubectl: &Kubectl, claim: &str, mut spec: Value) -> Result<()> {
    spec["capacity"] = json!({"storage": "1Gi"});
    spec["accessModes"] = json!(["ReadWriteOnce"]);
    spec["claimRef"] = json!({"namespace": "default", "name": claim});
    let volume = json!({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": claim}, "spec": spec});
    kubectl.apply(&volume.to_string()).await.map(drop)
}

/// [unknown-is-not-safe]
#[tokio::test]
async fn work_from_kubectl_waits_until_a_finding_is_gone_or_confirmed() -> Result<()> {
    let (target, kubernetes) = start("held", 2).await?;
    let kubectl = kubernetes.kubectl();
    let healthy = target.cluster.node("worker-1")?;
    let sick = target.cluster.node("worker-2")?;
    sick.set_pod_network(false);
    wait(&kubectl, "node/held-worker-2", "condition=Ready=false").await?;
    let finding = "leaves no healthy Node, because these are not ready: held-worker-2";
    check_output(
        &ichor(&target, "cluster reboot held --dry-run").await?,
        0,
        &[finding],
    )?;
    let reboot = json!({"kind": "reboot", "node": {"name": "held-worker-1"}});
    target.request("held", reboot.clone()).await?;
    target.waits("held", FINDING_UNCONFIRMED, finding).await?;
    let shown = ichor(&target, "status").await?;
    ensure!(
        shown
            .out
            .contains("To go on anyway: ichor operation confirm held"),
        "{shown:?}"
    );
    check_output(
        &ichor(&target, "cluster accept held").await?,
        0,
        &["ichor operation confirm held"],
    )?;
    let repair = ichor(&target, "node reboot held-worker-2 --yes --watch").await?;
    check_output(&repair, 0, &["has rebooted"])?;
    ensure!(!target.is_cordoned(&healthy).await?, "it was cordoned");
    sick.set_pod_network(true);
    target.completed("held").await?;
    ensure_eq!(target.reboots(), [0, 1, 1]);

    run_pod(&kubectl, "db", "held-worker-1", Some("photos")).await?;
    a_dry_run_accepts_only_what_its_flags_name(&target).await?;
    target.request("held-budget", reboot).await?;
    target
        .waits("held-budget", FINDING_UNCONFIRMED, "default/db")
        .await?;
    ensure!(!target.is_cordoned(&healthy).await?, "it was cordoned");
    let followed = ichor(&target, "operation follow held-budget").await?;
    check_output(&followed, 3, &["ichor operation confirm held-budget"])?;
    let confirmed = ichor(&target, "operation confirm held-budget --yes").await?;
    check_output(&confirmed, 0, &["allows no eviction", "confirmed"])?;
    target.says("held-budget", "cannot be evicted").await?;
    target.set(json!({"drain": {"enabled": false}})).await?;
    target.completed("held-budget").await?;
    ensure!(!target.is_cordoned(&healthy).await?, "it is still cordoned");

    kubectl
        .run(&["delete", "pdb", "db", "-n", "default"])
        .await?;
    add_volume(
        &kubectl,
        "photos",
        json!({"hostPath": {"path": "/var/lib/photos"}}),
    )
    .await?;
    let reset =
        json!({"kind": "reset", "node": {"name": "held-worker-1", "confirm": "held-worker-1"}});
    target.request("held-reset", reset).await?;
    target
        .waits(
            "held-reset",
            DATA_LOSS_UNCONFIRMED,
            "may destroy the data of default/photos",
        )
        .await?;
    ensure_eq!(target.cluster.resets(), 0);
    let cancelled = ichor(&target, "operation cancel held-reset --yes").await?;
    check_output(&cancelled, 0, &[])?;
    only_a_terminal_or_a_flag_confirms_a_loss(&target).await
}

/// [scripts-name-findings]
async fn a_dry_run_accepts_only_what_its_flags_name(target: &Target) -> Result<()> {
    let line = "node reboot held-worker-1 --dry-run -o yaml";
    let flag = "--accept closedBudget=default/db";
    let plan = ichor(target, line).await?;
    check_output(&plan, 0, &["default/db allows no eviction", flag])?;
    ensure!(!plan.out.contains("closedBudget"), "{plan:?}");
    let plan = ichor(target, &format!("{line} {flag}")).await?;
    check_output(&plan, 0, &["setting: closedBudget"])?;
    ensure!(!plan.err.contains("--accept"), "{plan:?}");
    Ok(())
}

/// [scripts-name-findings]
async fn only_a_terminal_or_a_flag_confirms_a_loss(target: &Target) -> Result<()> {
    // The pause keeps each operation from wiping the machine.
    target.set(json!({"paused": true})).await?;
    let (user, host) = (target.cluster.kubectl(), "held-worker-1");
    let reset = ["machine", "reset", host];
    let flag = ["--confirm-data-loss", "default/photos"];
    let stopped = run(user, &reset, host).await?;
    check_output(&stopped, 3, &["nothing was changed", &flag.join(" ")])?;

    let cancel_confirmed_reset = async || {
        let own = ListParams::default().fields("spec.clusterRef.name=held");
        let mut resets = target.operations.list(&own).await?.items;
        resets.retain(|operation| {
            operation.spec.kind == OperationKind::Reset
                && operation.metadata.deletion_timestamp.is_none()
        });
        ensure_eq!(resets.len(), 1);
        ensure_eq!(resets[0].spec.confirm_data_loss, ["default/photos"]);
        let cancel = format!("operation cancel {} --yes", resets[0].name_any());
        check_output(&ichor(target, &cancel).await?, 0, &[])
    };
    let named = run(user, &[&reset[..], &flag].concat(), host).await?;
    check_output(&named, 0, &["created"])?;
    cancel_confirmed_reset().await?;

    let mut command = Command::new(common::ichor());
    command.args(reset);
    let typed = terminal::run(user, command, Some(host)).await?;
    check_output(&typed, 0, &["created"])?;
    cancel_confirmed_reset().await
}

#[tokio::test]
async fn the_only_node_upgrades_by_policy_and_stays_schedulable_after_a_failed_drain() -> Result<()>
{
    let (target, kubernetes) = start("alone", 1).await?;
    let kubectl = kubernetes.kubectl();
    let worker = target.cluster.node("worker-1")?;
    let storage = Storage::install(kubernetes.kubectl()).await?;
    let csi = |driver: &str| json!({"csi": {"driver": driver, "volumeHandle": "pvc-1"}});
    tokio::try_join!(
        storage.node("alone-worker-1"),
        storage.volume("healthy"),
        storage.replica(1, "alone-worker-1"),
        storage.ceph(2999),
        add_volume(&kubectl, "data", csi("driver.longhorn.io")),
        add_volume(&kubectl, "share", csi("nfs.csi.k8s.io")),
        run_pod(&kubectl, "app", "alone-worker-1", Some("data")),
        run_pod(&kubectl, "provisioner", "alone-worker-1", None),
    )?;
    let policy = json!({"upgradePolicy": "automatic", "talosVersion": "v1.14.3", "drain": {"timeout": "10s"}});
    target.set(policy).await?;
    eventually("the upgrade", async || {
        let is_done = worker.talos_version() == "v1.14.3" && !target.is_cordoned(&worker).await?;
        Ok(is_done.then_some(()))
    })
    .await?;
    ensure_eq!(
        get(&kubectl, "pod/provisioner", "{.metadata.deletionTimestamp}").await?,
        ""
    );

    kubectl
        .run(&[
            "run",
            "bare",
            "-n",
            "default",
            "--image=example.com/app",
            r#"--overrides={"spec":{"nodeName":"alone-worker-1"}}"#,
        ])
        .await?;
    let accept = json!([{"setting": "closedBudget", "value": "default/app"}, {"setting": "lastReplica", "value": "shop/db"}]);
    let power_off =
        json!({"kind": "powerOff", "node": {"name": "alone-worker-1"}, "accept": accept});
    target.request("alone-off", power_off).await?;
    target
        .seen("alone-off", |seen| {
            failure(seen).is_some_and(|why| why.contains("default/bare"))
        })
        .await?;
    ensure!(!target.is_cordoned(&worker).await?, "no Node takes Pods");
    Ok(())
}

/// [a-failed-pull-waits] [pods-move-once]
#[tokio::test]
async fn an_automatic_upgrade_goes_on_when_its_obstacles_are_gone() -> Result<()> {
    let (target, kubernetes) = start("self-help", 2).await?;
    let kubectl = kubernetes.kubectl();
    let storage = Storage::install(kubernetes.kubectl()).await?;
    let first = target.cluster.node("cp-1")?;
    let bare = [
        "run",
        "bare",
        "-n",
        "default",
        "--image=example.com/app",
        r#"--overrides={"spec":{"nodeName":"self-help-cp-1"}}"#,
    ];
    tokio::try_join!(
        storage.volume("healthy"),
        storage.replica(1, "self-help-cp-1"),
        storage.database("self-help-cp-1"),
        kubectl.run(&bare)
    )?;
    let unavailable = || Action::Refuse {
        code: 2,
        message: "503 Service Unavailable".to_owned(),
    };
    first.fault(Fault::on("Pull", unavailable()));
    target
        .cluster
        .node("worker-1")?
        .fault(Fault::on("Pull", Action::Hold).times(1));
    target
        .set(json!({"upgradePolicy": "automatic", "talosVersion": "v1.14.3"}))
        .await?;
    let own = ListParams::default().fields("spec.clusterRef.name=self-help");
    let name = &eventually("the operation", async || {
        Ok(target.operations.list(&own).await?.items.pop())
    })
    .await?
    .name_any();
    for object in [
        "default/bare",
        "default/db-1",
        "default/db-primary",
        "last replica of shop/db",
    ] {
        target.says(name, object).await?;
    }
    storage.replica(2, "self-help-worker-2").await?;
    kubectl
        .run(&["delete", "pod", "bare", "db-1", "-n", "default", "--force"])
        .await?;
    target.waits(name, "PullFailed", "503").await?;
    ensure!(!target.is_cordoned(&first).await?, "it was cordoned");
    check_output(
        &ichor(&target, "machine reboot self-help-cp-1 --yes --watch").await?,
        0,
        &["has rebooted"],
    )?;

    first.clear_faults();
    let has_taints = async |want: &str| {
        eventually("the taints", async || {
            let nodes = target.nodes.list(&ListParams::default()).await?;
            let tainted = nodes.iter().filter(|node| {
                json!(node.spec)
                    .to_string()
                    .contains("ichor.maesh.dev/upcoming")
            });
            ensure_eq!(
                tainted
                    .map(ResourceExt::name_any)
                    .collect::<Vec<_>>()
                    .join(" "),
                want
            );
            Ok(Some(()))
        })
        .await
    };
    has_taints("self-help-worker-1 self-help-worker-2").await?;
    eventually("the upgrade", async || {
        Ok((first.talos_version() == "v1.14.3").then_some(()))
    })
    .await?;
    check_output(
        &ichor(&target, &format!("operation cancel {name} --yes")).await?,
        0,
        &[],
    )?;
    has_taints("").await?;
    target.cluster.node("worker-1")?.clear_faults();
    Ok(())
}

#[tokio::test]
async fn disk_pressure_shows_and_holds_the_drain_of_the_other_worker() -> Result<()> {
    let (target, kubernetes) = start("pressure", 2).await?;
    let full = target.cluster.node("worker-2")?;
    full.set_disk_pressure(true);
    let reported = [
        "wait",
        "node",
        &full.hostname(),
        "--for=condition=DiskPressure",
        "--timeout=120s",
    ];
    kubernetes.kubectl().run(&reported).await?;
    target
        .request(
            "pressure",
            json!({"kind": "reboot", "node": {"name": "pressure-worker-1"}}),
        )
        .await?;
    target
        .says("pressure", "these have DiskPressure: pressure-worker-2")
        .await?;
    // After an edit, the Nodes are read at once.
    let edit = json!({"spec": {"driftPolicy": "warnOnly"}});
    target
        .cluster
        .kubectl()
        .merge("taloscluster", "pressure", &edit, &[])
        .await?;
    eventually("the warning", async || {
        let output = ichor(&target, "status --cluster pressure").await?;
        check_output(
            &output,
            3,
            &["pressure-worker-2: the Node has DiskPressure"],
        )
        .map(Some)
    })
    .await?;
    full.set_disk_pressure(false);
    target.completed("pressure").await?;
    drop(target);
    kubernetes.stop().await
}
