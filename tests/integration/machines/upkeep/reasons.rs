//! Tests which failures end by themselves, and which need a person (record 0060).

use super::has;
use crate::common;
use crate::machines::{NewCluster, ground, machine};
use anyhow::{Context as _, Result, ensure};
use ichor_crds::conditions::machine::{
    APPLY_FAILED, CLUSTER_LOCK_HELD, CLUSTER_NOT_FOUND, CLUSTER_TRANSITIONING, CONFIG_DIFF_FAILED,
    CONTROL_PLANE_OVER_CAP, CONVERGED, CURRENT_CONFIG_UNAVAILABLE, DRY_RUN_FAILED,
    IDENTITY_MISMATCH, INSTALL_TIME_ONLY_CHANGE, JOINING, NODE_DRIFTED, REBOOT_REQUIRED,
    RENDER_FAILED, SECRETS_BUNDLE_UNAVAILABLE, TALOS_CONNECT_FAILED, UNSUPPORTED_TALOS_VERSION,
};
use ichor_crds::conditions::reclaim::KUBERNETES_UNAVAILABLE;
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{ControlPlane, Controller, Kubectl, World, ensure_eq, eventually};
use ichor_simulator::{Action, ClusterSpec, Fault, Fleet, FleetSpec, NodeHandle, NodeSpec, Subnet};
use kube::Api;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::timeout;

/// Neither Secrets nor locks are watched.
#[tokio::test]
async fn record_0060_a_machine_goes_on_when_its_objects_are_corrected() -> Result<()> {
    let cluster = NewCluster::start("late", &["late-cp"]).await?;
    let node = cluster.fleet.node("late-cp")?;
    let kubectl = ground().await?.plane.kubectl();
    kubectl.apply(&machine("late", &node).to_string()).await?;
    cluster.has_reason(&node, CLUSTER_NOT_FOUND).await?;
    let fields = json!({"bootstrap": true, "secretsBundleRef": {"name": "later"}});
    cluster.approve_in(&fields).await?;
    cluster
        .has_reason(&node, SECRETS_BUNDLE_UNAVAILABLE)
        .await?;
    let secret = json!({
        "apiVersion": "v1", "kind": "Secret", "metadata": {"name": "later", "namespace": NAMESPACE},
        "stringData": {"bundle": cluster.fleet.bundle("late")?},
    });
    kubectl.apply(&secret.to_string()).await?;
    cluster.joined().await?;

    // Talos has no selector for names.
    for (install, reason) in [
        (
            json!({"disk": null, "diskSelector": {"name": "sda"}}),
            RENDER_FAILED,
        ),
        (json!({"disk": "/dev/sda", "diskSelector": null}), CONVERGED),
    ] {
        let (name, change) = (
            node.uuid().to_lowercase(),
            json!({"spec": {"install": install}}),
        );
        let changed = kubectl.merge("talosmachine", &name, &change, &[]).await?;
        ensure!(changed.ok, "{changed:?}");
        cluster.has_reason(&node, reason).await?;
    }

    let lock = json!({
        "apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
        "metadata": {"name": "ichor-disruption-late", "namespace": NAMESPACE},
        "spec": {"holderIdentity": "person/alice 1", "leaseDurationSeconds": 3600},
    });
    kubectl.apply(&lock.to_string()).await?;
    cluster.set(&json!({"rebootPolicy": "rolling"})).await?;
    cluster.patch("machine: {env: {LATE: \"yes\"}}").await?;
    cluster.has_reason(&node, CLUSTER_LOCK_HELD).await?;
    let release = ["delete", "lease", "ichor-disruption-late", "-n", NAMESPACE];
    kubectl.run(&release).await?;
    // This is the next obstacle, because nothing answers at the endpoint of the cluster.
    cluster.has_reason(&node, KUBERNETES_UNAVAILABLE).await
}

/// Makes something fail on a worker. The controller does not notice it by itself.
type Failure = fn(&NodeHandle) -> Result<()>;

/// The workers, with their failures, the reasons, and whether the machines are soon read again.
const FAILURES: [(&str, Failure, &str, bool); 9] = [
    (
        "off",
        |node| {
            node.power_off();
            Ok(())
        },
        CURRENT_CONFIG_UNAVAILABLE,
        true,
    ),
    (
        "forbids",
        |node| {
            node.fault(Fault::always(refuse(PERMISSION_DENIED)));
            Ok(())
        },
        TALOS_CONNECT_FAILED,
        true,
    ),
    (
        "unreadable",
        |node| {
            node.fault(Fault::always(Action::UnreadableConfig));
            Ok(())
        },
        CONFIG_DIFF_FAILED,
        true,
    ),
    (
        "rejects",
        |node| {
            node.fault(Fault::on("ApplyConfiguration", refuse(INVALID_ARGUMENT)));
            edit(node, "vm.kept", "vm.drift")
        },
        DRY_RUN_FAILED,
        true,
    ),
    (
        "busy",
        |node| {
            // Each dry run succeeds.
            for _ in 0..100 {
                let fault = Fault::on("ApplyConfiguration", refuse(FAILED_PRECONDITION));
                node.fault(fault.after(1).times(1));
            }
            edit(node, "vm.kept", "vm.drift")
        },
        APPLY_FAILED,
        true,
    ),
    (
        "boots",
        |node| edit(node, "KEPT_SETTING", "OTHER_SETTING"),
        REBOOT_REQUIRED,
        false,
    ),
    (
        "disk",
        |node| {
            let config = node.config().context("a configuration")?;
            let volume = "kind: VolumeConfig\nname: IMAGECACHE\nprovisioning:\n  maxSize: 9GiB";
            node.edit_config(&format!("{config}---\napiVersion: v1alpha1\n{volume}\n"))
        },
        INSTALL_TIME_ONLY_CHANGE,
        false,
    ),
    (
        ALONE,
        |node| edit(node, "vm.kept", "vm.drift"),
        NODE_DRIFTED,
        false,
    ),
    (
        REPLACED,
        |node| {
            node.fault(Fault::wrong_identity(
                "5f0c7a1e-93b4-4d62-8a57-c1e2d3f4a6b8",
            ));
            edit(node, "vm.kept", "vm.drift")
        },
        IDENTITY_MISMATCH,
        false,
    ),
];
/// The worker at whose address another machine answers.
const REPLACED: &str = "replaced";
/// The worker with the `driftPolicy` "warnOnly".
const ALONE: &str = "alone";
/// The machine that was booted with an old version of Talos.
const OLD: &str = "old";

/// Codes of gRPC.
const INVALID_ARGUMENT: i32 = 3;
pub(super) const PERMISSION_DENIED: i32 = 7;
const FAILED_PRECONDITION: i32 = 9;

pub(super) fn refuse(code: i32) -> Action {
    let message = "not now".to_owned();
    Action::Refuse { code, message }
}

/// Changes the configuration of a machine by hand.
pub(super) fn edit(node: &NodeHandle, from: &str, to: &str) -> Result<()> {
    let config = node.config().context("a configuration")?;
    ensure!(config.contains(from), "{from} is not configured");
    node.edit_config(&config.replace(from, to))
}

pub(super) const NAME: &str = "quiet";
/// The patch of all machines. Its second setting needs a reboot.
pub(super) const PATCH: &str = "machine: {sysctls: {vm.kept: \"1\"}, env: {KEPT_SETTING: \"1\"}}";
/// Time until all machines are ready after the whole cluster was started.
const START: Duration = Duration::from_secs(35);

/// A machine, the reason why it is not ready, and whether it is soon read again.
type Row = (NodeHandle, &'static str, bool);

/// A machine that runs is read again after an hour here, so only the reason of a failure can make that sooner.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn record_0060_only_what_time_can_fix_is_tried_again() -> Result<()> {
    let (plane, options) = World::exclusive(common::ichor()).await?;
    let options = options.with("--machine-watch-interval", "500ms");
    let mut controller = Controller::start(&plane, &options).await?;
    let others = ["cp-1", "cp-2", "cp-3", "cp-4", OLD].into_iter();
    let names = others.chain(FAILURES.map(|(name, ..)| name));
    let cluster = start(&plane, names, ClusterSpec::default()).await?;
    let failed = Box::pin(fail_and_recover(&cluster, &plane.kubectl())).await;
    failed.map_err(|error| controller.explain(&error))?;

    // The whole cluster is started after the controller.
    let nodes = cluster.fleet.nodes().iter();
    let members: Vec<_> = nodes.filter(|node| node.config().is_some()).collect();
    let changes = ["ApplyConfiguration", "Bootstrap", "Reboot"];
    let before = changes.map(|method| cluster.calls(method));
    for node in &members {
        node.power_off();
    }
    controller.kill_with_lease(&plane).await?;
    // Its own flags are no reason to change a machine.
    let mut options = options
        .with("--machine-probe-interval", "30m")
        .with("--machine-settle-time", "2s")
        .with("--machine-concurrency", "7");
    // This takes a minute longer, and the time limit requires an idle machine.
    if std::env::var("ICHOR_DEFAULT_INTERVALS").is_ok_and(|value| value == "1") {
        let flags = &mut options.flags;
        flags.retain(|flag| !flag.starts_with("--machine-") && !flag.starts_with("--recheck-"));
    }
    controller = Controller::start(&plane, &options).await?;
    for node in &members {
        cluster
            .gets_reason(node, CURRENT_CONFIG_UNAVAILABLE)
            .await?;
    }
    for node in &members {
        node.power_on();
    }
    eventually("the machines to answer", async || {
        Ok(members.iter().all(|node| node.serving()).then_some(()))
    })
    .await?;
    let ready = async {
        for node in &members {
            cluster.gets_reason(node, CONVERGED).await?;
        }
        anyhow::Ok(())
    };
    let ready = timeout(START, Box::pin(ready)).await;
    let ready = ready.unwrap_or_else(|late| Err(late.into()));
    ready.map_err(|error| controller.explain(&error))?;
    let in_the_past = Box::pin(lose_time(&cluster, &plane.kubectl())).await;
    in_the_past.map_err(|error| controller.explain(&error))?;
    ensure_eq!(changes.map(|method| cluster.calls(method)), before);
    Ok(())
}

/// The battery of a machine is empty, so its clock starts in about 2011, until the machine finds a time server.
async fn lose_time(cluster: &NewCluster, kubectl: &Kubectl) -> Result<()> {
    const OFFSET: i64 = -15 * 365 * 86_400;
    let node = cluster.fleet.node("off")?;
    node.set_clock_offset(OFFSET).await?;
    look(kubectl, Some(false)).await?;
    cluster.gets_reason(&node, TALOS_CONNECT_FAILED).await?;
    let ready = cluster.ready(&node).await?.context("a condition Ready")?;
    let names_clocks = ready.message.contains("compare the clocks");
    ensure!(names_clocks, "{}", ready.message);
    node.set_clock_offset(0).await?;
    cluster.gets_reason(&node, CONVERGED).await
}

/// Starts machines with these names, whose objects will be in `plane`.
pub(super) async fn start(
    plane: &ControlPlane,
    names: impl Iterator<Item = &'static str>,
    spec: ClusterSpec,
) -> Result<NewCluster> {
    let subnet = Subnet::claim()?;
    let nodes = (1_u8..).zip(names).map(|(number, name)| {
        let mut node = NodeSpec::maintenance(name, &subnet.address(number).to_string())?;
        let version = if name == OLD {
            "v1.13.0"
        } else {
            ichor_ground::TALOS_1_14
        };
        version.clone_into(&mut node.talos_version);
        Ok(node)
    });
    let fleet = Fleet::start(FleetSpec {
        clusters: vec![ClusterSpec {
            name: NAME.to_owned(),
            bootstrapped: Some(false),
            ..spec
        }],
        nodes: nodes.collect::<Result<_>>()?,
        ..FleetSpec::default()
    });
    let client = plane.client().await?;
    Ok(NewCluster {
        _objects: ichor_ground::leftovers::Objects::new(plane, NAME),
        name: NAME,
        talos: ichor_ground::TALOS_1_14,
        fleet: fleet.await?,
        endpoint: format!("https://{}:6443", subnet.address(200)),
        machines: Api::namespaced(client.clone(), NAMESPACE),
        clusters: Api::namespaced(client, NAMESPACE),
    })
}

/// Makes machines fail, checks which of them are read again, and ends the failures.
async fn fail_and_recover(cluster: &NewCluster, kubectl: &Kubectl) -> Result<()> {
    let node = |name: &str| cluster.fleet.node(name);
    let mut rows: Vec<Row> = Vec::new();
    for (name, _, reason, again) in FAILURES {
        rows.push((node(name)?, reason, again));
    }
    let mut members = vec![node("cp-1")?];
    members.extend(rows.iter().map(|(worker, ..)| worker.clone()));
    create(kubectl, objects(cluster)?, &members).await?;
    for member in &members {
        cluster.gets_reason(member, CONVERGED).await?;
    }

    // If machines are created in the same second, their names decide which of them joins first.
    let mut later = [node("cp-2")?, node("cp-3")?, node("cp-4")?];
    later.sort_by_key(|node| node.uuid().to_lowercase());
    let [joins, waits, surplus] = later.clone();
    joins.hold_etcd(true);
    create(kubectl, Vec::new(), &later).await?;
    create(kubectl, Vec::new(), &[node(OLD)?]).await?;
    rows.extend([
        (joins, JOINING, true),
        (waits, CLUSTER_TRANSITIONING, true),
        // It is read again as rarely as a machine that runs.
        (surplus, CONTROL_PLANE_OVER_CAP, false),
        (node(OLD)?, UNSUPPORTED_TALOS_VERSION, false),
    ]);

    let mut edited = Vec::new();
    for (name, fail, _, again) in FAILURES {
        let worker = node(name)?;
        let config = worker.config().context("a configuration")?;
        fail(&worker)?;
        if !again {
            edited.push((worker, config));
        }
    }
    look(kubectl, Some(false)).await?;
    for (machine, reason, _) in &rows {
        cluster.gets_reason(machine, reason).await?;
    }
    check_readings(&rows).await?;
    let is_unchanged = has(&node(REPLACED)?, "vm.drift")?;
    ensure!(is_unchanged, "another machine got the configuration");

    let recovering = || rows.iter().filter(|(.., again)| *again);
    for (machine, ..) in recovering() {
        machine.clear_faults();
        machine.power_on();
        machine.hold_etcd(false);
    }
    for (machine, ..) in recovering() {
        cluster.gets_reason(machine, CONVERGED).await?;
    }
    for (worker, config) in &edited {
        worker.edit_config(config)?;
        worker.clear_faults();
    }
    look(kubectl, None).await?;
    for (worker, _) in &edited {
        cluster.gets_reason(worker, CONVERGED).await?;
    }
    Ok(())
}

/// Returns the cluster with its secrets and its patch.
pub(super) fn objects(cluster: &NewCluster) -> Result<Vec<Value>> {
    let metadata = json!({"name": NAME, "namespace": NAMESPACE});
    Ok(vec![
        json!({
            "apiVersion": "v1", "kind": "Secret", "metadata": metadata,
            "stringData": {"bundle": cluster.fleet.bundle(NAME)?},
        }),
        json!({
            "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosCluster", "metadata": metadata,
            "spec": {
                "endpoint": cluster.endpoint, "talosVersion": "v1.14.0", "kubernetesVersion": "v1.37.2",
                "secretsBundleRef": {"name": NAME}, "kubernetesAccess": "bundle", "bootstrap": true,
            },
        }),
        json!({
            "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosConfigPatch", "metadata": metadata,
            "spec": {"clusterRef": {"name": NAME}, "patch": PATCH},
        }),
    ])
}

/// Creates objects, and approves machines.
pub(super) async fn create(
    kubectl: &Kubectl,
    mut objects: Vec<Value>,
    machines: &[NodeHandle],
) -> Result<()> {
    objects.extend(machines.iter().map(|node| {
        let mut machine = machine(NAME, node);
        if node.name() == ALONE {
            machine["spec"]["driftPolicy"] = json!("warnOnly");
        }
        machine
    }));
    let list = json!({"apiVersion": "v1", "kind": "List", "items": objects});
    kubectl.apply(&list.to_string()).await.map(drop)
}

/// Makes the controller read all machines once, by a change of their cluster that has no other effect.
async fn look(kubectl: &Kubectl, paused: Option<bool>) -> Result<()> {
    let change = json!({"spec": {"paused": paused}});
    let changed = kubectl.merge("taloscluster", NAME, &change, &[]).await?;
    ensure!(changed.ok, "{changed:?}");
    Ok(())
}

/// Checks that a machine is read again only if time can end its failure.
async fn check_readings(rows: &[Row]) -> Result<()> {
    let are_read = |soon: bool| {
        let rows = rows.iter().filter(move |(.., again)| *again == soon);
        let machines = rows.map(|(machine, ..)| machine);
        machines.filter(|it| it.is_on()).collect::<Vec<_>>()
    };
    let (soon, later) = (are_read(true), are_read(false));
    // The last event may have woken all of them.
    wait_for_readings(&soon, 1).await?;
    let before = connections(&later);
    wait_for_readings(&soon, 3).await?;
    ensure_eq!(connections(&later), before);
    Ok(())
}

/// Waits until each machine was read this number of times.
pub(super) async fn wait_for_readings(machines: &[&NodeHandle], number: u64) -> Result<()> {
    let before = connections(machines);
    eventually("the machines to be read again", async || {
        let is_read = |(node, before): (&&NodeHandle, &u64)| {
            let calls = node.calls();
            let numbers = || calls.iter().map(|call| call.connection);
            // The earlier calls may have been forgotten.
            let forgotten = numbers().min().unwrap_or_default().saturating_sub(1);
            numbers().max() >= Some(forgotten.max(*before) + number)
        };
        Ok(machines.iter().zip(&before).all(is_read).then_some(()))
    })
    .await
}

/// Returns the number of the last connection to each machine. Every reading has its own.
fn connections(machines: &[&NodeHandle]) -> Vec<u64> {
    let last = |node: &&NodeHandle| {
        let calls = node.calls();
        let numbers = calls.iter().map(|call| call.connection);
        numbers.max().unwrap_or_default()
    };
    machines.iter().map(last).collect()
}
