//! Counts the reconciles of a machine (record 0060). It is the only one of its controller, so the metrics describe no other.

use super::reasons::{NAME, create, objects, start};
use super::set_spec;
use crate::common;
use crate::machines::NewCluster;
use anyhow::{Result, ensure};
use ichor_core::config::configuration::hash;
use ichor_crds::conditions::machine::{
    CLUSTER_NOT_FOUND, CONVERGED, INSTALL_DISK_REFUSED, PAUSED, RENDER_FAILED,
    SECRETS_BUNDLE_UNAVAILABLE, TALOS_CLIENT_NOT_CONFIGURED,
};
use ichor_ground::{Controller, Kubectl, World, ensure_eq, eventually};
use ichor_simulator::{Action, ClusterSpec, Fault, NodeHandle};
use kube::ResourceExt as _;
use serde_json::json;

/// Result of a reconcile that is repeated after an interval.
const REQUEUED: &str = "requeue_after";
/// Result of a reconcile that is only repeated after an event.
const NOT_REQUEUED: &str = "success";
/// Number of reconciles of the converged machine.
const RECONCILES: u64 = 1000;
/// Number of these reconciles that share one time limit.
const BATCH: u64 = 50;

/// [read-live-before-acting] [steady-state-writes-nothing]
#[tokio::test]
async fn record_0060_a_machine_is_requeued_by_its_reason_and_then_not_written() -> Result<()> {
    let (plane, options) = World::exclusive(common::ichor()).await?;
    let options = options
        .with("--machine-watch-interval", "500ms")
        .with("--recheck-interval", "200ms");
    let mut controller = Controller::start(&plane, &options).await?;
    let cluster = start(&plane, std::iter::once("only-cp"), ClusterSpec::default()).await?;
    let machine = OnlyMachine {
        node: cluster.fleet.node("only-cp")?,
        kubectl: plane.kubectl(),
        cluster,
    };
    let checked = Box::pin(machine.check_objects(&controller)).await;
    checked.map_err(|error| controller.explain(&error))?;

    let mut strict = options.clone();
    strict
        .flags
        .retain(|flag| flag != "--allow-local-addresses");
    controller.kill_with_lease(&plane).await?;
    controller = Controller::start(&plane, &strict).await?;
    let checked = Box::pin(machine.check_missing_flag(&controller)).await;
    checked.map_err(|error| controller.explain(&error))?;

    let mut fast = options.with("--machine-probe-interval", "1ms");
    fast.env.push(("ICHOR_LOG".to_owned(), "info".to_owned()));
    controller.kill_with_lease(&plane).await?;
    controller = Controller::start(&plane, &fast).await?;
    let checked = Box::pin(machine.check_steady_state(&controller)).await;
    checked.map_err(|error| controller.explain(&error))?;

    let other = fast
        .with("--machine-probe-interval", "2ms")
        .with("--machine-concurrency", "3")
        .with("--machine-settle-time", "2s");
    controller.kill_with_lease(&plane).await?;
    controller = Controller::start(&plane, &other).await?;
    let checked = Box::pin(machine.check_same_configuration(&controller)).await;
    checked.map_err(|error| controller.explain(&error))
}

/// A control plane that starts in maintenance mode, without any objects.
struct OnlyMachine {
    cluster: NewCluster,
    node: NodeHandle,
    kubectl: Kubectl,
}

impl OnlyMachine {
    /// Checks the reasons for missing and wrong objects. Afterwards, only a pause keeps the machine from its configuration.
    async fn check_objects(&self, controller: &Controller) -> Result<()> {
        let Self {
            cluster,
            node,
            kubectl,
        } = self;
        let of_kind = |kind: &str| {
            let mut all = objects(cluster)?;
            all.retain(|object| object["kind"] == kind);
            anyhow::Ok(all)
        };
        create(kubectl, Vec::new(), std::slice::from_ref(node)).await?;
        self.check_polled(controller, CLUSTER_NOT_FOUND).await?;
        create(kubectl, of_kind("TalosCluster")?, &[]).await?;
        self.check_polled(controller, SECRETS_BUNDLE_UNAVAILABLE)
            .await?;

        // A reconcile reads the cluster before it calls the machine. So this one decides without knowing about the pause.
        node.fault(Fault::always(Action::Hold));
        create(kubectl, of_kind("Secret")?, &[]).await?;
        eventually("a call to the machine", async || {
            Ok((!node.calls().is_empty()).then_some(()))
        })
        .await?;
        set_spec(kubectl, "taloscluster", NAME, &json!({"paused": true})).await?;
        node.clear_faults();
        cluster.gets_reason(node, PAUSED).await?;

        let name = node.uuid().to_lowercase();
        for (install, reason) in [
            (json!({"disk": "/dev/sdz"}), INSTALL_DISK_REFUSED),
            // Talos has no selector for names.
            (
                json!({"disk": null, "diskSelector": {"name": "sda"}}),
                RENDER_FAILED,
            ),
        ] {
            set_spec(kubectl, "talosmachine", &name, &json!({"install": install})).await?;
            self.check_polled(controller, reason).await?;
        }
        ensure_eq!(cluster.calls("ApplyConfiguration"), [0]);
        let corrected = json!({"install": {"disk": "/dev/sda", "diskSelector": null}});
        set_spec(kubectl, "talosmachine", &name, &corrected).await
    }

    /// Checks that the machine has this reason, and is reconciled more often than events explain.
    async fn check_polled(&self, controller: &Controller, reason: &str) -> Result<()> {
        self.cluster.gets_reason(&self.node, reason).await?;
        wait_for_requeues(controller, 5).await
    }

    /// Checks that a controller that may not dial the address of the machine does not try again.
    async fn check_missing_flag(&self, controller: &Controller) -> Result<()> {
        let Self { cluster, node, .. } = self;
        cluster
            .gets_reason(node, TALOS_CLIENT_NOT_CONFIGURED)
            .await?;
        eventually("a reconcile that is not repeated", async || {
            Ok((reconciles(controller, NOT_REQUEUED).await? > 0).then_some(()))
        })
        .await?;
        ensure_eq!(reconciles(controller, REQUEUED).await?, 0);
        Ok(())
    }

    /// Ends the pause, and checks that neither the converged machine nor its object is changed.
    async fn check_steady_state(&self, controller: &Controller) -> Result<()> {
        let Self {
            cluster,
            node,
            kubectl,
        } = self;
        cluster.gets_reason(node, PAUSED).await?;
        set_spec(kubectl, "taloscluster", NAME, &json!({"paused": null})).await?;
        cluster.gets_reason(node, CONVERGED).await?;
        // The machine may still report the end of its boot.
        wait_for_requeues(controller, BATCH).await?;
        let before = cluster.stored(node).await?;
        let end = reconciles(controller, REQUEUED).await? + RECONCILES;
        while reconciles(controller, REQUEUED).await? < end {
            wait_for_requeues(controller, BATCH).await?;
        }
        let after = cluster.stored(node).await?;
        let is_unchanged = after.resource_version() == before.resource_version();
        ensure!(is_unchanged, "{before:?} became {after:?}");
        ensure_eq!(cluster.calls("ApplyConfiguration"), [1]);
        Ok(())
    }

    /// Checks that a new process with other flags renders the text that the machine runs [same-input-same-bytes].
    async fn check_same_configuration(&self, controller: &Controller) -> Result<()> {
        let Self { cluster, node, .. } = self;
        wait_for_requeues(controller, BATCH).await?;
        cluster.gets_reason(node, CONVERGED).await?;
        let status = cluster.stored(node).await?.status.unwrap_or_default();
        ensure_eq!(status.config_hash, node.config().as_deref().map(hash));
        ensure_eq!(cluster.calls("ApplyConfiguration"), [1]);
        Ok(())
    }
}

async fn wait_for_requeues(controller: &Controller, number: u64) -> Result<()> {
    let wanted = reconciles(controller, REQUEUED).await? + number;
    eventually("more reconciles of the machine", async || {
        Ok((reconciles(controller, REQUEUED).await? >= wanted).then_some(()))
    })
    .await
}

/// Returns the number of reconciles of machines with this result.
async fn reconciles(controller: &Controller, result: &str) -> Result<u64> {
    let labels = format!("controller=\"talosmachine\",result=\"{result}\"");
    let series = format!("controller_runtime_reconcile_total{{{labels}}} ");
    let (_, metrics) = controller.get("/metrics").await?;
    let value = metrics
        .lines()
        .find_map(|line| line.strip_prefix(series.as_str()));
    Ok(value.unwrap_or("0").parse()?)
}
