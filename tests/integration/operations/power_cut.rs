//! Tests the shutdown with a deadline, and the policy that starts it for a UPS [shutdown-fits-a-battery].

use super::upsd::Upsd;
use super::{Target, condition, failure, phase};
use crate::cli::terminal::{check_output, run};
use crate::common::{self, budget::run_needed_pod};
use anyhow::{Context as _, Result, bail, ensure};
use ichor_core::cluster::mains_power;
use ichor_crds::conditions::{COMPLETE, WAITING};
use ichor_crds::{AUTOMATIC, OperationPhase, TalosCluster, TalosOperation};
use ichor_ground::controller::{NAMESPACE, free_address};
use ichor_ground::{
    ClusterSetup, ControlPlane, Controller, GroundCluster, Kubectl, World, ensure_eq, eventually,
};
use ichor_simulator::{Action, Fault, NodeHandle};
use kube::api::{ListParams, PostParams};
use kube::{Api, ResourceExt as _};
use serde_json::{Value, json};

async fn are_off(nodes: &[&NodeHandle]) -> Result<()> {
    eventually("the machines to be off", async || {
        Ok(nodes.iter().all(|node| !node.is_on()).then_some(()))
    })
    .await
}

async fn is_called(node: &NodeHandle, method: &str) -> Result<()> {
    eventually(method, async || {
        Ok((!node.calls_of(method).is_empty()).then_some(()))
    })
    .await
}

#[tokio::test]
async fn a_deadline_holds_against_a_budget_a_hanging_worker_and_an_upgrade() -> Result<()> {
    let target = Target::start("hurried", 1, 3).await?;
    let [control_plane, upgraded, needed, hanging] = target.cluster.fleet.nodes() else {
        bail!("not four machines");
    };
    run_needed_pod(&target.cluster, &needed.hostname()).await?;
    upgraded.fault(Fault::on("Upgrade", Action::Hang).times(1));
    let one = json!({"machines": [upgraded.uuid().to_lowercase()]});
    let upgrade =
        json!({"kind": "talosUpgrade", "talosUpgrade": {"version": "v1.15.1", "target": one}});
    target.request("hurried-upgrade", upgrade).await?;
    is_called(upgraded, "Upgrade").await?;
    hanging.fault(Fault::always(Action::Hang));

    let line = "cluster shutdown hurried --within 40s -o name";
    let line: Vec<_> = line.split(' ').collect();
    let created = run(target.cluster.kubectl(), &line, "hurried\n").await?;
    check_output(
        &created,
        0,
        &["WITHOUT a drain", "After 20s, all remaining"],
    )?;
    let name = created.out.trim().rsplit('/').next().unwrap_or_default();
    are_off(&[control_plane, upgraded, needed]).await?;
    let shutdown = target.operations.get(name).await?;
    let begun = shutdown.creation_timestamp().context("no time")?.0;
    for node in [control_plane, upgraded, needed] {
        let [call] = &node.calls_of("Shutdown")[..] else {
            bail!("{} was not asked once", node.name());
        };
        ensure_eq!(call.request["force"], json!(true));
        let second = begun.duration_until(call.time).as_secs();
        ensure!((20..40).contains(&second), "asked after {second} s");
    }

    hanging.power_off();
    hanging.clear_faults();
    let nodes = target.cluster.fleet.nodes();
    nodes.iter().for_each(NodeHandle::power_on);
    target.completed(name).await?;
    let says_why = |upgrade: &TalosOperation| failure(upgrade).is_some();
    target.seen("hurried-upgrade", says_why).await?;
    ensure_eq!(upgraded.calls_of("Upgrade").len(), 1);
    Ok(())
}

/// [notice-dead-api-servers]
#[cfg(target_os = "linux")]
#[tokio::test]
async fn every_living_machine_is_asked_although_the_api_server_dies_with_the_mains() -> Result<()> {
    let (plane, options) = World::exclusive(common::ichor()).await?;
    let servers = ichor_ground::dead_server::ApiServers::start(plane.url()).await?;
    let mut options = options.with("--ups-interval", "200ms");
    options
        .flags
        .retain(|flag| !flag.starts_with("--lease-") && !flag.starts_with("--lock-"));
    options.server = Some(servers.url.clone());
    let controller = Controller::start(&plane, &options).await?;
    let setup = ClusterSetup {
        control_planes: 3,
        workers: 1,
        orphans: 0,
        ..ClusterSetup::with_talos_1_14("rack")
    };
    let rack = Rack::start(&plane, &setup).await?;
    let [dead, first, second, worker] = rack.target.cluster.fleet.nodes() else {
        bail!("not four machines");
    };
    rack.ups.play("mains")?;
    rack.set(json!({"ups": rack.ups.address, "within": "1m"}))
        .await?;
    rack.only_reports("OnMains").await?;

    dead.fault(Fault::always(Action::Hang));
    servers.kill_one()?;
    rack.ups.play("low battery")?;
    // The webhook has only dead connections for its reads.
    rack.set(json!({"warnOnly": false})).await?;
    let stopped = are_off(&[first, second, worker]).await;
    stopped.map_err(|error| controller.explain(&error))?;
    ensure_eq!(rack.calls(), [0, 1, 1, 1]);
    // A shutdown sends nothing after its deadline, so a single one was in time.
    let [name] = &rack.new_shutdowns().await?[..] else {
        bail!("not one shutdown");
    };
    let shown = run(
        rack.target.cluster.kubectl(),
        &["operation", "show", name],
        "",
    )
    .await?;
    check_output(
        &shown,
        0,
        &["Not asked to shut down, so still running unless already off: rack-cp-1"],
    )?;
    ensure_eq!(controller.get("/readyz").await?.0, 200);
    Ok(())
}

/// [notice-an-unreachable-webhook]
#[tokio::test]
async fn without_the_webhook_a_low_battery_stops_the_cluster_and_the_status_says_why() -> Result<()>
{
    let (plane, options) = World::exclusive(common::ichor()).await?;
    let options = options
        .with("--ups-interval", "200ms")
        .with("--webhook-check-interval", "500ms");
    let controller = Controller::start(&plane, &options).await?;
    let setup = ClusterSetup {
        workers: 1,
        orphans: 0,
        ..ClusterSetup::with_talos_1_14("rack")
    };
    let mut rack = Rack::start(&plane, &setup).await?;
    rack.ups.play("mains")?;
    rack.set(json!({"ups": rack.ups.address, "within": "3m"}))
        .await?;
    rack.only_reports("OnMains").await?;
    let kubectl = plane.kubectl();
    let status_is = async |is_broken: bool| {
        eventually("the state of the webhook", async || {
            let status = run(&kubectl, &["status"], "").await?;
            let (_, metrics) = controller.get("/metrics").await?;
            let is_counted = metrics.contains("ichor_webhook_unreachable 1");
            let is_shown = status.out.contains("Ichor's webhook");
            Ok((is_counted == is_broken && is_shown == is_broken).then_some(status))
        })
        .await
    };

    point_webhooks_at(&kubectl, free_address()?.port()).await?;
    let words = [
        "Cluster rack: healthy",
        "BROKEN Ichor's webhook",
        "troubleshooting.md#failed-calling-webhook",
    ];
    check_output(&status_is(true).await?, 1, &words)?;
    only_the_shutdown_of_the_policy_is_admitted(&kubectl).await?;

    rack.ups.play("low battery")?;
    let name = rack.shuts_down().await?;
    let nodes: Vec<_> = rack.target.cluster.fleet.nodes().iter().collect();
    let stopped = are_off(&nodes).await;
    stopped.map_err(|error| controller.explain(&error))?;
    ensure_eq!(rack.calls(), [1, 1]);
    let shutdown = rack.target.operations.get(&name).await?;
    ensure_eq!(shutdown.metadata.annotations, None);
    let shown = run(&kubectl, &["operation", "show", &name], "").await?;
    check_output(&shown, 0, &["created by the power-cut policy"])?;

    point_webhooks_at(&kubectl, options.webhook.port()).await?;
    status_is(false).await?;
    only_an_export_is_a_copy(&rack.target.operations, shutdown).await
}

/// Creates the shutdown of the policy again: as a controller with another user name would, and from
/// an export.
async fn only_an_export_is_a_copy(
    operations: &Api<TalosOperation>,
    mut shutdown: TalosOperation,
) -> Result<()> {
    shutdown.metadata.name = Some("power-cut-exported".to_owned());
    shutdown.metadata.resource_version = None;
    for (manager, is_copy) in [("ichor-controller", false), ("kubectl-create", true)] {
        let params = PostParams {
            dry_run: true,
            field_manager: Some(manager.to_owned()),
        };
        let created = operations.create(&params, &shutdown).await?;
        ensure_eq!(ichor_crds::is_copied(&created), is_copy);
    }
    Ok(())
}

/// Makes the API server call Ichor's webhooks at this port.
async fn point_webhooks_at(kubectl: &Kubectl, port: u16) -> Result<()> {
    for kind in ["mutating", "validating"] {
        let object = format!("{kind}webhookconfiguration/ichor");
        let replace = |index| {
            let path = format!("/webhooks/{index}/clientConfig/service/port");
            json!({"op": "replace", "path": path, "value": port})
        };
        let patch: Value = (0..ichor_crds::all_crds().len()).map(replace).collect();
        let patch = patch.to_string();
        kubectl
            .run(&["patch", &object, "--type=json", "-p", &patch])
            .await?;
    }
    Ok(())
}

/// Tries the shutdown of the policy, and each request that differs from it in one point.
async fn only_the_shutdown_of_the_policy_is_admitted(kubectl: &Kubectl) -> Result<()> {
    const ACCOUNT: &str = "system:serviceaccount:ichor-system:ichor-controller";
    const UNREACHABLE: Option<&str> = Some("failed calling webhook");
    let deadline = |within| json!({"kind": "shutdown", "shutdown": {"within": within}});
    let reboot = json!({"kind": "reboot", "node": {"name": "rack-worker-1"}});
    for (user, label, mut spec, refusal) in [
        (ACCOUNT, AUTOMATIC, deadline("3m"), None),
        (ACCOUNT, AUTOMATIC, deadline("soon"), Some("is invalid")),
        ("alice", AUTOMATIC, deadline("3m"), UNREACHABLE),
        (ACCOUNT, "other", deadline("3m"), UNREACHABLE),
        (ACCOUNT, AUTOMATIC, json!({"kind": "shutdown"}), UNREACHABLE),
        (ACCOUNT, AUTOMATIC, reboot, UNREACHABLE),
    ] {
        spec["clusterRef"] = json!({"name": "rack"});
        let operation = json!({
            "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosOperation",
            "metadata": {"name": "tried", "namespace": NAMESPACE, "labels": {label: "true"}}, "spec": spec,
        });
        let user = format!("--as={user}");
        let group = "--as-group=system:masters";
        let create = ["create", "--dry-run=server", &user, group, "-f", "-"];
        let output = kubectl.pipe(&create, &operation.to_string()).await?;
        let is_expected = refusal.map_or(output.ok, |text| output.err.contains(text));
        ensure!(is_expected, "{user} {operation}: {output:?}");
    }
    Ok(())
}

/// A cluster with a UPS.
struct Rack {
    target: Target,
    ups: Upsd,
    clusters: Api<TalosCluster>,
    /// The names of the shutdowns that were seen.
    shutdowns: Vec<String>,
}

impl Rack {
    async fn start(plane: &ControlPlane, setup: &ClusterSetup) -> Result<Self> {
        let cluster = GroundCluster::start(plane, plane, setup).await?;
        cluster.settled().await?;
        let client = plane.client().await?;
        Ok(Self {
            target: Target {
                cluster,
                operations: Api::namespaced(client.clone(), NAMESPACE),
                machines: Api::namespaced(client.clone(), NAMESPACE),
                nodes: Api::all(client.clone()),
            },
            ups: Upsd::start().await?,
            clusters: Api::namespaced(client, NAMESPACE),
            shutdowns: Vec::new(),
        })
    }

    async fn set(&self, power_cut: Value) -> Result<()> {
        let change = json!({"spec": {"powerCut": power_cut}});
        let kubectl = self.target.cluster.kubectl();
        let changed = kubectl.merge("taloscluster", "rack", &change, &[]).await?;
        ensure!(changed.ok, "{changed:?}");
        Ok(())
    }

    /// Waits until the reason or the message of the condition has this text. There must be no new shutdown.
    async fn only_reports(&self, text: &str) -> Result<()> {
        eventually(text, async || {
            let status = self.clusters.get("rack").await?.status;
            let power = format!("{:?}", status.as_ref().and_then(mains_power));
            ensure!(power.contains(text), "{power}");
            Ok(Some(()))
        })
        .await?;
        ensure_eq!(self.new_shutdowns().await?, Vec::<String>::new());
        Ok(())
    }

    async fn new_shutdowns(&self) -> Result<Vec<String>> {
        let all = self.target.operations.list(&ListParams::default()).await?;
        let names = all.iter().map(TalosOperation::name_any);
        let new = names.filter(|name| name.starts_with("power-cut-"));
        Ok(new.filter(|name| !self.shutdowns.contains(name)).collect())
    }

    /// Waits for one new shutdown, and returns its name.
    async fn shuts_down(&mut self) -> Result<String> {
        let name = eventually("a shutdown", async || Ok(self.new_shutdowns().await?.pop())).await?;
        self.shutdowns.push(name.clone());
        Ok(name)
    }

    /// Waits until an operation has a true condition with this reason.
    async fn has(&self, name: &str, kind: &str, reason: &str) -> Result<()> {
        eventually(reason, async || {
            let operation = self.target.operations.get(name).await?;
            let found = condition(&operation, kind).filter(|one| one.status == "True");
            let has_reason = found.is_some_and(|one| one.reason == reason);
            ensure!(has_reason, "{:?}", operation.status);
            Ok(Some(()))
        })
        .await
    }

    fn calls(&self) -> Vec<usize> {
        let nodes = self.target.cluster.fleet.nodes().iter();
        nodes.map(|node| node.calls_of("Shutdown").len()).collect()
    }
}

#[tokio::test]
async fn a_ups_shuts_its_cluster_down_once_for_each_outage_and_never_after_a_boot() -> Result<()> {
    let (plane, options) = World::exclusive(common::ichor()).await?;
    let options = options
        .with("--operation-watch-interval", "200ms")
        .with("--operation-silence", "1s")
        .with("--ups-interval", "200ms")
        .with("--ups-silence", "1s");
    let mut controller = Controller::start(&plane, &options).await?;
    let setup = ClusterSetup {
        workers: 2,
        orphans: 0,
        ..ClusterSetup::with_talos_1_14("rack")
    };
    let mut rack = Rack::start(&plane, &setup).await?;
    let nodes = rack.target.cluster.fleet.nodes().to_vec();
    let [control_plane, worker, spare] = &nodes[..] else {
        bail!("not three machines");
    };
    Box::pin(warn_and_withdraw(&mut rack, &controller, worker)).await?;

    // The battery dies while a worker still stops. After the boot, the server of the UPS is not back yet.
    worker.fault(Fault::on("Shutdown", Action::Stall { serving: true }).times(1));
    rack.ups.play("low battery")?;
    let interrupted = rack.shuts_down().await?;
    is_called(worker, "Shutdown").await?;
    are_off(&[spare]).await?;
    controller.kill_with_lease(&plane).await?;
    nodes.iter().for_each(NodeHandle::power_off);
    rack.ups.go_down();
    nodes.iter().for_each(NodeHandle::power_on);
    controller = Controller::start(&plane, &options).await?;
    rack.has(&interrupted, COMPLETE, "ShutdownIncomplete")
        .await?;
    rack.only_reports("would not notice").await?;
    ensure_eq!(rack.calls(), [0, 1, 1]);
    let follow = ["operation", "follow", &interrupted];
    let followed = run(rack.target.cluster.kubectl(), &follow, "").await?;
    check_output(&followed, 1, &["Not asked to stop: rack-cp-1"])?;

    // The UPS falls silent on battery. The mains return after the first request.
    rack.target.cluster.settled().await?;
    rack.ups.play("battery")?;
    rack.only_reports("about 15 minutes left").await?;
    worker.forget_calls();
    rack.ups.play("stale data")?;
    let first = rack.shuts_down().await?;
    is_called(worker, "Shutdown").await?;
    rack.ups.play("mains, forced shutdown still set")?;
    are_off(&[control_plane, worker, spare]).await?;
    controller.kill_with_lease(&plane).await?;
    control_plane.power_on();
    worker.power_on();
    controller = Controller::start(&plane, &options).await?;
    eventually("two machines to be back", async || {
        let status = format!("{:?}", rack.target.operations.get(&first).await?.status);
        Ok((status.matches("phase: Completed").count() == 2).then_some(()))
    })
    .await?;
    rack.only_reports("OnMains").await?;
    ensure_eq!(rack.calls(), [1, 1, 2]);

    // One machine has stayed off, so the last shutdown is not completed.
    rack.ups.play("little time left")?;
    let second = rack.shuts_down().await?;
    let stopped = are_off(&[control_plane, worker]).await;
    stopped.map_err(|error| controller.explain(&error))?;
    for name in [&first, &second] {
        let operation = rack.target.operations.get(name).await?;
        ensure_eq!(phase(&operation), OperationPhase::ShutDown);
    }
    rack.only_reports(&second).await?;
    ensure_eq!(rack.calls(), [2, 2, 2]);
    rack.set(Value::Null).await?;
    rack.only_reports("None").await?;
    rack.ups.was_only_read()
}

/// Goes through the cases in which no machine is stopped.
async fn warn_and_withdraw(
    rack: &mut Rack,
    controller: &Controller,
    worker: &NodeHandle,
) -> Result<()> {
    rack.ups.play("low battery")?;
    rack.set(json!({"ups": rack.ups.address, "within": "3m", "warnOnly": true}))
        .await?;
    rack.only_reports("would have shut the cluster down")
        .await?;
    let show = ["cluster", "show", "rack"];
    let shown = run(rack.target.cluster.kubectl(), &show, "").await?;
    check_output(&shown, 0, &["power UPS rack@127.0.0.1"])?;
    eventually("the metric", async || {
        let (_, metrics) = controller.get("/metrics").await?;
        let series = r#"ichor_ups_state{taloscluster="rack",state="PowerCut"} 1"#;
        Ok(metrics.contains(series).then_some(()))
    })
    .await?;

    rack.ups.play("mains, battery still low")?;
    rack.only_reports("OnMains").await?;
    rack.set(json!({"warnOnly": null})).await?;
    rack.ups.play("no driver")?;
    rack.only_reports("no current data").await?;

    // A reboot holds the lock, so the shutdown has sent nothing when the mains return.
    worker.fault(Fault::on("Reboot", Action::Stall { serving: false }).times(1));
    let reboot = json!({"kind": "reboot", "node": {"name": worker.hostname()}});
    rack.target.request("reboot", reboot).await?;
    is_called(worker, "Reboot").await?;
    rack.ups.play("forced shutdown")?;
    let withdrawn = rack.shuts_down().await?;
    rack.has(&withdrawn, WAITING, "ClusterTransitioning")
        .await?;
    rack.ups.play("mains")?;
    rack.has(&withdrawn, COMPLETE, "Withdrawn").await?;
    ensure_eq!(rack.calls(), [0, 0, 0]);
    worker.power_off();
    worker.power_on();
    rack.has("reboot", COMPLETE, "Completed").await
}
