//! Tests the settings that Talos accepts and cannot use, and the log that names their controllers.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, missing_docs)]

mod machine;
mod mistakes;

use std::time::Duration;

use jiff::Timestamp;

use crate::support::{eventually, skip};
use ichor_simulator::{Action, Fault};
use machine::{Machine, NEW, OLD};

const KUBELET: &str = "k8s.KubeletSpecController";
const TYPO: &str = "{kind: KubeletConfig, config: {maxPod: 200}}";

#[tokio::test]
async fn a_failed_controller_sees_a_correction_only_at_its_next_start() {
    let machine = Machine::start(NEW).await;
    let node = &machine.node;
    node.set_controller_pause(Some(Duration::from_mins(10)));
    machine.apply(TYPO);
    machine.apply("{kind: KubeletConfig, config: {maxPodz: 200}}");
    let lines = machine.lines(KUBELET).await;
    assert_eq!(lines.len(), 3, "{lines:?}");
    assert!(lines[0].contains("\x1b[35mDEBUG\x1b[0m controller starting {"));
    assert!(lines[1].contains("\x1b[31mERROR\x1b[0m controller failed {"));
    assert!(lines[2].contains("restarting controller in 10m0s {"));

    skip(Duration::from_mins(10)).await;
    machine.apply("{kind: KubeletConfig, config: {maxPods: 200}}");
    assert!(machine.lines(KUBELET).await[4].contains("maxPodz"));
    assert_eq!(node.failing_controllers(), [KUBELET]);
    assert_eq!(node.kubelet_restart(), None);

    skip(Duration::from_mins(10)).await;
    let lines = machine.lines(KUBELET).await;
    assert_eq!(lines.len(), 7, "{lines:?}");
    assert!(lines[6].contains("controller starting"));
    assert!(node.failing_controllers().is_empty() && node.kubelet_restart().is_some());
}

#[tokio::test]
async fn the_pause_grows_to_its_limit_and_a_success_resets_it() {
    let machine = Machine::start(NEW).await;
    machine.apply(TYPO);
    for _ in 0..8 {
        skip(Duration::from_secs(2)).await;
    }
    machine.apply("");
    skip(Duration::from_secs(2)).await;
    machine.apply(TYPO);
    let seconds = |line: &String| {
        let pause = line.split_once("controller in ")?.1.split(' ').next()?;
        Some(pause.parse::<jiff::SignedDuration>().ok()?.as_secs_f64())
    };
    let lines = machine.lines(KUBELET).await;
    let pauses: Vec<f64> = lines.iter().filter_map(seconds).collect();
    let is_first = |pause: &f64| (0.25..=0.75).contains(pause);
    let is_late = |pause: &f64| (0.66..=2.0).contains(pause);
    assert!(is_first(&pauses[0]), "{pauses:?}");
    assert!(pauses[3..9].iter().all(is_late), "{pauses:?}");
    assert!(pauses[9..].iter().any(is_first), "{pauses:?}");
}

#[tokio::test]
async fn the_log_and_the_configuration_have_the_time_of_the_machine() {
    let machine = Machine::start(NEW).await;
    let updated = async || {
        let config = machine.get("config", "MachineConfigs.config", "v1alpha1");
        let time = config.await.unwrap().metadata.unwrap().updated.unwrap();
        Timestamp::new(time.seconds, time.nanos).unwrap()
    };
    let started = updated().await;
    machine.node.set_clock_offset(600).await.unwrap();
    machine.apply(TYPO);
    // The client would reject a certificate from the future.
    machine.node.set_clock_offset(0).await.unwrap();
    let applied = updated().await;
    assert!(applied.duration_since(started).as_secs() >= 600);
    let lines = machine.lines(KUBELET).await;
    let failed: Timestamp = lines[1].split(' ').next().unwrap().parse().unwrap();
    assert!(failed.as_millisecond() >= applied.as_millisecond());

    machine.apply(TYPO);
    let repeated = updated().await;
    assert!(started < repeated && repeated < applied);
    machine.boot_with("").await;
    assert!(updated().await > repeated);
    assert!(!machine.has_failed(KUBELET).await);
}

#[tokio::test]
async fn a_healthy_boot_has_harmless_failures_that_end() {
    let machine = Machine::start(OLD).await;
    machine.boot_with("").await;
    eventually("the API server", async || machine.node.runs_api_server()).await;
    for controller in ["KubeletStaticPod", "NodeApply", "ManifestApply"] {
        assert!(machine.has_failed(controller).await, "{controller}");
        eventually("the last start", async || {
            let last = machine.lines(controller).await.pop().unwrap();
            last.contains("controller starting")
        })
        .await;
    }
    assert!(machine.node.failing_controllers().is_empty());
}

#[tokio::test]
async fn a_fault_makes_the_log_unreadable() {
    let machine = Machine::start(NEW).await;
    let refuse = Action::Refuse {
        code: 13,
        message: "no log".to_owned(),
    };
    machine.node.fault(Fault::on("Logs", refuse).times(1));
    assert_eq!(machine.read_log().await.code, 13);
    assert_eq!(machine.read_log().await.code, 0);
}

#[tokio::test]
async fn some_valid_changes_restart_the_kubelet() {
    let toml = "{kind: CRICustomizationConfig, name: a, content: 'key = false'}";
    let taint = "machine: {nodeTaints: {a: 'b:NoSchedule'}}";
    let schedulable = "cluster: {allowSchedulingOnControlPlanes: true}";
    for (version, patch, restarts) in [
        (NEW, "{kind: KubeletConfig, config: {maxPods: 9}}", true),
        (NEW, "{kind: KubeletConfig, config: {}}", false),
        (NEW, "{kind: KubeNodeConfig, taints: {a: NoExecute}}", true),
        (NEW, "machine: {nodeLabels: {a: b}}", false),
        (NEW, toml, true),
        (NEW, taint, true),
        (OLD, taint, false),
        (OLD, schedulable, true),
        (OLD, "machine: {kubelet: {extraConfig: {maxPods: 9}}}", true),
    ] {
        let machine = Machine::start(version).await;
        let cri = machine.service("cri").await;
        let kubelet = machine.service("kubelet").await;
        machine.apply(patch);
        assert_eq!(machine.service("cri").await != cri, patch == toml);
        let has_restarted = machine.service("kubelet").await != kubelet;
        assert_eq!(has_restarted, restarts, "{version}: {patch}");
        assert!(machine.node.failing_controllers().is_empty(), "{patch}");
    }
}

#[tokio::test]
async fn an_api_server_with_probes_is_not_ready_while_it_starts() {
    for (patch, has_probes) in [
        ("{kind: KubeAPIServerConfig}", true),
        ("{kind: KubeAPIServerConfig, startupProbes: false}", false),
        ("cluster: {apiServer: {extraArgs: {v: '2'}}}", false),
    ] {
        let machine = Machine::start(NEW).await;
        machine.node.delay_api_server(Duration::from_mins(10));
        machine.apply(patch);
        eventually("the stop", async || !machine.node.runs_api_server()).await;
        skip(Duration::from_secs(1)).await;
        let id = "kube-system/kube-apiserver-cp";
        let status = machine.get("k8s", "StaticPodStatuses.kubernetes", id);
        let status = status.await.unwrap().spec.unwrap().yaml_spec;
        assert_eq!(status.contains("ready: false"), has_probes, "{patch}");
        assert_eq!(machine.is_ready().await, !has_probes, "{patch}");
        skip(Duration::from_mins(11)).await;
        assert!(machine.is_ready().await, "{patch}");
    }
}
