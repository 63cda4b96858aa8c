//! Tests that a change which needs a reboot reaches the disk of a machine only with that reboot [send-with-reboot].

use super::mistakes::sent;
use super::reasons::{NAME, PATCH, create, objects, start, wait_for_readings};
use super::requests::Operation;
use super::{has, registered_in, set_spec};
use crate::cli::terminal::check_output;
use crate::common;
use crate::machines::{NewCluster, ground};
use anyhow::{Context as _, Result, ensure};
use ichor_crds::OperationPhase;
use ichor_crds::conditions::CHANGE_FAILED;
use ichor_crds::conditions::machine::{CONVERGED, REBOOT_REQUIRED};
use ichor_ground::{Controller, World, ensure_eq, eventually, promptly};
use ichor_simulator::{Action, Fault, Mode, NodeHandle};
use serde_json::{Value, json};

/// Needs a reboot, after which the kubelet does not start.
const FATAL_PATCH: &str = "machine: {env: {FATAL: a}}\n---\n{apiVersion: v1alpha1, kind: KubeletConfig, config: {maxPods: many}}";

/// A text that only configurations with [`FATAL_PATCH`] contain.
const FATAL: &str = "FATAL";

/// The controller of Talos that fails with [`FATAL_PATCH`].
const KUBELET: &str = "k8s.KubeletSpecController";

fn required_reboots() -> Value {
    json!({"kind": "reboot", "rollingReboot": {"onlyRequired": true}})
}

/// Fails unless the next boot of a machine has its running configuration.
fn check_nothing_staged(node: &NodeHandle) -> Result<()> {
    let is_clean = node.persistent_config() == node.config();
    ensure!(is_clean, "{} has a staged configuration", node.name());
    Ok(())
}

impl NewCluster {
    /// Waits until Ichor has withdrawn its stage from a machine, and has noted that.
    async fn is_withdrawn(&self, node: &NodeHandle) -> Result<()> {
        eventually("the withdrawal", async || {
            let status = self.stored(node).await?.status.unwrap_or_default();
            ensure!(status.staged.is_none(), "{}", json!(status));
            check_nothing_staged(node).map(Some)
        })
        .await
    }

    /// Switches all machines on, and waits until Ichor has seen their new boots.
    async fn power_on(&self) -> Result<()> {
        let boots = self.boots();
        self.fleet.nodes().iter().for_each(NodeHandle::power_on);
        for (node, earlier) in self.fleet.nodes().iter().zip(boots) {
            eventually("the status to show the boot", async || {
                let boot = node.boot_id();
                let status = self.stored(node).await?.status.unwrap_or_default();
                Ok((boot != earlier && status.boot_id == Some(boot)).then_some(()))
            })
            .await?;
        }
        Ok(())
    }

    async fn cut_power(&self) -> Result<()> {
        self.fleet.nodes().iter().for_each(NodeHandle::power_off);
        self.power_on().await
    }

    /// Lets Ichor shut the cluster down, and switches it on again.
    async fn shut_down_and_start(&self) -> Result<Operation> {
        let shutdown = self.request(json!({"kind": "shutdown"})).await?;
        shutdown.reaches(OperationPhase::ShutDown).await?;
        eventually("all machines to be off", async || {
            let is_any_on = self.fleet.nodes().iter().any(NodeHandle::is_on);
            Ok((!is_any_on).then_some(()))
        })
        .await?;
        self.power_on().await?;
        Ok(shutdown)
    }
}

#[tokio::test]
async fn a_power_cut_and_a_shutdown_boot_no_machine_into_a_pending_change() -> Result<()> {
    let hosts = ["cut-cp-1", "cut-cp-2", "cut-cp-3", "cut-worker"];
    let cluster = NewCluster::with_kubernetes("cut", &hosts).await?;
    let nodes = cluster.fleet.nodes();
    let (control_planes, worker) = (&nodes[..3], &nodes[3]);
    let check_spared = |spared: &[NodeHandle]| {
        for node in spared {
            ensure!(!has(node, FATAL)?, "{} runs the change", node.name());
            ensure_eq!(sent(node), []);
        }
        anyhow::Ok(())
    };
    cluster.settled().await?;
    cluster.patch(FATAL_PATCH).await?;
    cluster.all_report(REBOOT_REQUIRED).await?;
    cluster.cut_power().await?;
    cluster.all_report(REBOOT_REQUIRED).await?;
    cluster.shut_down_and_start().await?.completes().await?;
    cluster.all_report(REBOOT_REQUIRED).await?;
    check_spared(nodes)?;

    let reboot = cluster.request(required_reboots()).await?;
    cluster.wait_for_message(worker, KUBELET).await?;
    ensure_eq!(cluster.calls("Reboot"), [0, 0, 0, 1]);
    cluster
        .condition_says(worker, CHANGE_FAILED, KUBELET)
        .await?;
    reboot.cancel().await?;
    Box::pin(a_held_change_is_left_out(&cluster, control_planes)).await?;
    cluster.cut_power().await?;
    check_spared(control_planes)?;
    let shutdown = cluster.shut_down_and_start().await?;
    check_spared(control_planes)?;

    // The revert is staged without an operation, so that the power button heals the worker.
    cluster.delete_patch().await?;
    eventually("the revert to be staged", async || {
        let saved = worker.persistent_config().context("a configuration")?;
        ensure!(!saved.contains(FATAL), "{:?}", cluster.ready(worker).await?);
        Ok(Some(()))
    })
    .await?;
    worker.power_off();
    worker.power_on();
    shutdown.completes().await?;
    cluster.all_report(CONVERGED).await?;
    ensure!(!has(worker, FATAL)?, "the worker still runs the change");
    check_spared(control_planes)
}

/// A reboot of the machines that require one skips them, and a plain reboot goes without the change.
async fn a_held_change_is_left_out(cluster: &NewCluster, held: &[NodeHandle]) -> Result<()> {
    let cause = "has failed on machine cut-worker";
    for node in held {
        cluster.wait_for_message(node, cause).await?;
    }
    let required = cluster.request(required_reboots()).await?;
    required.completes().await?;
    required.says("skipped, because its change is held").await?;
    ensure_eq!(cluster.calls("Reboot"), [0, 0, 0, 1]);

    let plain = cluster.request_reboot(&held[0]).await?;
    let status = plain.completes().await?;
    let skipped = status.machines[0].skipped_change.as_deref();
    ensure!(skipped.is_some_and(|why| why.contains(cause)), "{status:?}");
    plain.says("rebooted without its pending change").await?;
    ensure_eq!(cluster.calls("Reboot"), [1, 0, 0, 1]);
    Ok(())
}

#[tokio::test]
async fn a_paused_and_a_cancelled_reboot_leave_no_change_on_the_disk() -> Result<()> {
    let cluster = NewCluster::joined_with("halted", &["halted-cp", "halted-worker"]).await?;
    let worker = cluster.fleet.node("halted-worker")?;
    cluster.settled().await?;
    cluster.patch("machine: {env: {HALTED: a}}").await?;
    cluster.all_report(REBOOT_REQUIRED).await?;
    let held_stage = Fault::on("ApplyConfiguration", Action::Hold).except_dry_runs();
    // The operation reads the machine between the stage and the reboot, so a held read stops it there.
    let stop_after_stage = async || {
        eventually("the stage", async || {
            Ok((sent(&worker).last() == Some(&Mode::Staged)).then_some(()))
        })
        .await?;
        worker.clear_faults();
        worker.fault(Fault::on("Version", Action::Hold));
        cluster.is_saved(&worker, "HALTED").await
    };

    worker.fault(held_stage.clone());
    let reboot = cluster.request_reboot(&worker).await?;
    stop_after_stage().await?;
    reboot.set_paused(true).await?;
    worker.clear_faults();
    cluster.is_withdrawn(&worker).await?;

    worker.fault(held_stage);
    reboot.set_paused(false).await?;
    stop_after_stage().await?;
    reboot.cancel().await?;
    worker.clear_faults();
    cluster.is_withdrawn(&worker).await?;
    ensure_eq!(cluster.calls("Reboot"), [0, 0]);

    // A withdrawn change has not failed, so the next reboot delivers it.
    cluster.cut_power().await?;
    cluster.all_report(REBOOT_REQUIRED).await?;
    cluster.all_agree("HALTED", false).await?;
    cluster.request_reboot(&worker).await?.completes().await?;
    ensure!(has(&worker, "HALTED")?, "the change was not delivered");
    Ok(())
}

#[tokio::test]
async fn an_accepted_stage_is_saved_on_all_machines_until_its_change_fails() -> Result<()> {
    let hosts = ["saved-cp-1", "saved-cp-2", "saved-worker"];
    let cluster = NewCluster::joined_with("saved", &hosts).await?;
    let nodes = cluster.fleet.nodes();
    let (control_planes, worker) = (&nodes[..2], &nodes[2]);
    cluster.settled().await?;
    cluster.patch(FATAL_PATCH).await?;
    cluster.all_report(REBOOT_REQUIRED).await?;
    let stage_everywhere = async || {
        cluster.stage(worker, FATAL).await?;
        for node in control_planes {
            cluster.is_saved(node, FATAL).await?;
        }
        anyhow::Ok(())
    };
    stage_everywhere().await?;
    cluster.set(&json!({"accept": null})).await?;
    for node in nodes {
        cluster.is_withdrawn(node).await?;
    }

    stage_everywhere().await?;
    worker.power_off();
    worker.power_on();
    cluster
        .condition_says(worker, CHANGE_FAILED, KUBELET)
        .await?;
    for node in control_planes {
        cluster.is_withdrawn(node).await?;
        ensure!(!has(node, FATAL)?, "{} runs the change", node.name());
    }

    // Without etcd, Ichor reboots no control plane. The status offers to stage what may be their repair.
    control_planes.iter().for_each(NodeHandle::stop_etcd);
    cluster.patch("machine: {env: {REPAIR: a}}").await?;
    for node in control_planes {
        cluster.wait_for_message(node, "let Ichor stage it").await?;
        check_nothing_staged(node)?;
    }
    let unnamed = cluster.accept(&["--yes"], "").await?;
    check_output(&unnamed, 3, &["cluster accept saved --only stage"])?;
    let accepted = cluster.accept(&["--only", "stage", "--yes"], "").await?;
    ensure!(accepted.ok, "{accepted:?}");
    for node in nodes {
        cluster.is_saved(node, "REPAIR").await?;
    }
    cluster.cut_power().await?;
    cluster.all_report(CONVERGED).await?;
    ensure_eq!(cluster.calls("Reboot"), [0; 3]);
    Ok(())
}

#[tokio::test]
async fn a_pause_keeps_a_good_stage_and_loses_a_deleted_or_failed_one() -> Result<()> {
    let hosts = ["resting-cp", "resting-worker-1", "resting-worker-2"];
    let cluster = NewCluster::joined_with("resting", &hosts).await?;
    let nodes: Vec<_> = cluster.fleet.nodes().iter().collect();
    let (control_plane, first, second) = (nodes[0], nodes[1], nodes[2]);
    cluster.settled().await?;
    let running: Vec<_> = nodes.iter().map(|node| node.config()).collect();
    let stage_and_pause = async || {
        cluster.set(&json!({"paused": null})).await?;
        cluster.patch(FATAL_PATCH).await?;
        cluster.stage(first, FATAL).await?;
        for node in &nodes {
            cluster.is_saved(node, FATAL).await?;
        }
        cluster.set(&json!({"paused": true})).await?;
        wait_for_readings(&nodes, 2).await?;
        for node in &nodes {
            cluster.is_saved(node, FATAL).await?;
        }
        anyhow::Ok(())
    };
    stage_and_pause().await?;
    cluster.delete_patch().await?;
    for (node, config) in nodes.iter().zip(&running) {
        cluster.is_withdrawn(node).await?;
        ensure!(node.config() == *config, "{} was changed", node.name());
    }

    // A person edits one machine with talosctl, which replaces its stage.
    stage_and_pause().await?;
    let by_hand = second.config().context("a configuration")?;
    let by_hand = by_hand.replacen("machine:\n", "machine:\n  sysctls: {vm.own: '1'}\n", 1);
    second.edit_config(&by_hand)?;
    second.forget_calls();
    first.power_off();
    first.power_on();
    cluster
        .condition_says(first, CHANGE_FAILED, KUBELET)
        .await?;
    cluster.is_withdrawn(control_plane).await?;
    wait_for_readings(&[second], 2).await?;
    ensure_eq!(sent(second), []);
    cluster.cut_power().await?;
    ensure!(control_plane.config() == running[0], "it was changed");
    ensure!(has(second, "vm.own")? && !has(second, FATAL)?);
    Ok(())
}

/// Talos 1.12 installs and reboots in one call. From 1.13 on, Ichor installs first, and then reboots.
#[tokio::test]
async fn a_talos_upgrade_delivers_a_pending_change_with_its_only_reboot() -> Result<()> {
    let hosts = ["along-cp", "along-worker"];
    let spec = registered_in(&ground().await?.plane)?;
    let cluster = NewCluster::start_with("along", &hosts, spec, |node| {
        "v1.12.9".clone_into(&mut node.talos_version);
    })
    .await?;
    let old = json!({"bootstrap": true, "talosVersion": "v1.12.9", "kubernetesVersion": "v1.35.0"});
    cluster.approve_in(&old).await?;
    cluster.use_kubernetes().await?;
    for (version, setting, reboots) in [("v1.13.9", "FIRST", 0), ("v1.14.3", "SECOND", 1)] {
        cluster.settled().await?;
        let patch = format!("machine: {{env: {{{setting}: a}}}}");
        cluster.patch(&patch).await?;
        cluster.all_report(REBOOT_REQUIRED).await?;
        let upgrade = json!({"kind": "talosUpgrade", "talosUpgrade": {"version": version}});
        cluster.request(upgrade).await?.completes().await?;
        cluster.all_report(CONVERGED).await?;
        for node in cluster.fleet.nodes() {
            ensure_eq!(node.talos_version(), version);
            ensure!(has(node, setting)?, "{} lacks {setting}", node.name());
            ensure_eq!(node.waits_for_boot().len(), 0);
        }
        ensure_eq!(cluster.calls("Upgrade"), [1; 2]);
        ensure_eq!(cluster.calls("Reboot"), [reboots; 2]);
    }
    Ok(())
}

#[tokio::test]
async fn the_only_machine_gets_its_change_with_one_reboot_that_stops_ichor() -> Result<()> {
    let (plane, options) = World::exclusive(common::ichor()).await?;
    let options = options
        .with_watching("500ms", "2m")
        .with("--operation-own-node", "inside-cp");
    let mut controller = Controller::start(&plane, &options).await?;
    let cluster = start(&plane, ["inside-cp"].into_iter(), registered_in(&plane)?).await?;
    let node = cluster.fleet.node("inside-cp")?;
    let kubectl = plane.kubectl();
    create(&kubectl, objects(&cluster)?, cluster.fleet.nodes()).await?;
    cluster.gets_reason(&node, CONVERGED).await?;
    // The drain of the last Node needs an endpoint that responds.
    let accept = json!([{"setting": "endpoint", "value": plane.url()}]);
    let inside = json!({"kubernetesAccess": "self", "endpoint": plane.url(), "accept": accept});
    set_spec(&kubectl, "taloscluster", NAME, &inside).await?;
    cluster.is_saved(&node, plane.url()).await?;
    cluster.gets_reason(&node, CONVERGED).await?;
    let patch = json!({"patch": PATCH.replace("KEPT_SETTING", "INSIDE")});
    set_spec(&kubectl, "talosconfigpatch", NAME, &patch).await?;
    cluster.gets_reason(&node, REBOOT_REQUIRED).await?;
    node.forget_calls();

    node.hold_restart(true);
    let reboot = Operation::create(&plane, NAME, required_reboots()).await?;
    let stopped = promptly("the machine to stop", || !node.serving()).await;
    stopped.map_err(|error| controller.explain(&error))?;
    controller.kill_with_lease(&plane).await?;
    node.hold_restart(false);
    let controller = Controller::start(&plane, &options).await?;
    let completed = reboot.completes().await;
    completed.map_err(|error| controller.explain(&error))?;
    cluster.gets_reason(&node, CONVERGED).await?;
    ensure!(has(&node, "INSIDE")?, "the change was not delivered");
    ensure_eq!(sent(&node), [Mode::Staged]);
    ensure_eq!(cluster.calls("Reboot"), [1]);
    Ok(())
}
