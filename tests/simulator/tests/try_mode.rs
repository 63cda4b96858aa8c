//! Tests mode TRY: its timer, and what stops it.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, missing_docs)]

use serde_json::json;

use crate::configuration::{apply, read, reboot, send, with, worker};
use crate::support::{Caller, call, eventually};
use ichor_simulator::proto::machine::ApplyConfigurationRequest;
use ichor_simulator::{Mode, NodeHandle};

fn labelled(node: &NodeHandle, value: &str) -> String {
    with(node, "nodeLabels", json!({"row": value}))
}

fn request(config: &str, millis: Option<i32>) -> ApplyConfigurationRequest {
    ApplyConfigurationRequest {
        data: config.into(),
        mode: Mode::Try.into(),
        dry_run: false,
        try_mode_timeout: millis.map(|millis| prost_types::Duration {
            seconds: 0,
            nanos: millis * 1_000_000,
        }),
    }
}

#[tokio::test]
async fn a_try_changes_only_the_active_configuration() {
    let (fleet, node) = worker("v1.14.0").await;
    let (before, tried) = (node.config().unwrap(), labelled(&node, "a"));
    let (mode, details) = send(&fleet, &request(&tried, None)).await.unwrap();
    assert!(
        mode == Mode::Try && details.ends_with("back in 1m0s"),
        "{details}"
    );
    assert_eq!(read(&fleet, "v1alpha1").await.unwrap(), tried);
    assert_eq!(read(&fleet, "persistent").await.unwrap(), before);
    node.end_try();
    assert_eq!(read(&fleet, "v1alpha1").await.unwrap(), before);
}

#[tokio::test]
async fn a_try_ends_after_its_timeout() {
    let (fleet, node) = worker("v1.9.6").await;
    let before = node.config();
    for millis in [50, 0, -1] {
        let request = request(&labelled(&node, "a"), Some(millis));
        let (_, details) = send(&fleet, &request).await.unwrap();
        assert!(details.ends_with("back in 0s"), "{details}");
        eventually("the rollback", async || node.config() == before).await;
        assert!(!node.is_trying());
    }
}

#[tokio::test]
async fn every_other_mode_stops_the_timer_but_only_a_confirmation_saves() {
    let (fleet, node) = worker("v1.14.0").await;
    let (before, tried) = (node.config().unwrap(), labelled(&node, "a"));
    for (config, mode, dry_run, stops, saved) in [
        (tried.as_str(), Mode::NoReboot, false, true, &tried),
        (tried.as_str(), Mode::Auto, true, true, &before),
        ("invalid", Mode::NoReboot, false, true, &before),
        (tried.as_str(), Mode::Reboot, false, true, &before),
        (before.as_str(), Mode::Staged, false, true, &before),
        (tried.as_str(), Mode::Try, true, false, &before),
        ("invalid", Mode::Try, false, false, &before),
    ] {
        node.edit_config(&before).unwrap();
        node.forget_calls();
        apply(&fleet, &tried, Mode::Try, false).await.unwrap();
        apply(&fleet, config, mode, dry_run).await.ok();
        assert_eq!(node.applies(), [(Mode::Try, false), (mode, dry_run)]);
        assert_eq!(node.is_trying(), !stops, "{mode:?} {dry_run}");
        node.end_try();
        let active = if stops { &tried } else { &before };
        assert_eq!(node.config().as_ref(), Some(active), "{mode:?} {dry_run}");
        assert_eq!(
            node.persistent_config().as_ref(),
            Some(saved),
            "{mode:?} {dry_run}"
        );
    }
}

#[tokio::test]
async fn a_second_try_returns_to_the_first_and_a_reboot_to_the_saved_configuration() {
    let (fleet, node) = worker("v1.14.0").await;
    let (before, first, second) = (node.config(), labelled(&node, "a"), labelled(&node, "b"));
    apply(&fleet, &first, Mode::Try, false).await.unwrap();
    apply(&fleet, &second, Mode::Try, false).await.unwrap();
    node.end_try();
    assert_eq!(node.config(), Some(first));

    apply(&fleet, &second, Mode::Try, false).await.unwrap();
    reboot(&fleet, &node).await;
    assert_eq!((node.config(), node.is_trying()), (before, false));
}

#[tokio::test]
async fn older_versions_do_not_try_a_change_that_needs_a_reboot() {
    for (version, is_tried) in [("v1.13.9", false), ("v1.14.0", true)] {
        let (fleet, node) = worker(version).await;
        let changed = with(&node, "env", json!({"A": "b"}));
        let applied = apply(&fleet, &changed, Mode::Try, false).await;
        assert_eq!(
            (applied.is_ok(), node.is_trying()),
            (is_tried, is_tried),
            "{applied:?}"
        );
    }
}

#[tokio::test]
async fn a_try_in_maintenance_mode_is_permanent_or_strands_the_machine() {
    for (version, is_permanent) in [("v1.12.11", true), ("v1.13.9", false)] {
        let (_fleet, node) = worker(version).await;
        let request = request(&node.config().unwrap(), None);
        node.lose_state();
        eventually("maintenance mode", async || node.in_maintenance()).await;
        let path = "/machine.MachineService/ApplyConfiguration";
        assert_eq!(
            call(&node, &Caller::anonymous(), path, &request).await.code,
            0
        );
        let runs = async || node.stage() == ichor_simulator::Stage::Running;
        eventually("the machine to run", runs).await;
        node.end_try();
        let found = (node.persistent_config().is_some(), node.serving());
        assert_eq!(found, (is_permanent, is_permanent), "{version}");
    }
}
