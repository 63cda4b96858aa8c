//! Tests which addresses are probed, and how often.

use crate::setup::discovery::{
    CONFIGURED, LastRound, Reason, covers_all, is_due, next_round, settings, targets,
};
use ichor_crds::{Discovery, TalosCluster};
use serde_json::json;
use std::net::IpAddr;
use std::time::Duration;

fn discovery(addresses: &[&str], cidrs: &[&str]) -> Discovery {
    let settings = json!({"addresses": addresses, "cidrs": cidrs});
    serde_json::from_value(settings).expect("settings")
}

#[test]
fn each_address_is_probed_once_and_their_number_is_bounded() {
    for (what, addresses, cidrs, allow_local, want) in [
        ("a network", vec![], vec!["10.5.0.0/24"], false, 256),
        (
            "the largest one that admission accepts",
            vec![],
            vec!["10.5.0.0/16"],
            false,
            65_536,
        ),
        (
            "in a list and a network",
            vec!["10.5.0.7", "10.6.0.7"],
            vec!["10.5.0.0/24"],
            false,
            257,
        ),
        ("host bits", vec![], vec!["10.5.0.7/30"], false, 4),
        ("IPv6", vec!["FD00::1"], vec!["fd00::/120"], false, 256),
        (
            "larger than admission accepts",
            vec![],
            vec!["fd00::/64"],
            false,
            66_560,
        ),
        ("local", vec!["127.0.0.1"], vec!["127.1.0.0/24"], false, 0),
        (
            "local and allowed",
            vec!["127.0.0.1"],
            vec!["127.1.0.0/24"],
            true,
            257,
        ),
        ("no addresses", vec!["worker-7"], vec!["worker-7"], false, 0),
    ] {
        let targets = targets(&discovery(&addresses, &cidrs), allow_local);
        assert_eq!(targets.len(), want, "{what}");
    }
    let network = targets(&discovery(&[], &["10.5.0.4/30"]), false);
    assert!((4..8).all(|last| network.contains(&IpAddr::from([10, 5, 0, last]))));
}

#[test]
fn an_event_is_repeated_after_half_an_hour_or_with_another_reason() {
    let minutes = Duration::from_mins;
    for (last, due) in [
        (None, true),
        (Some((Reason::Orphan, minutes(29))), false),
        (Some((Reason::Orphan, minutes(30))), true),
        (Some((Reason::AlreadyConfigured, minutes(1))), true),
    ] {
        assert_eq!(is_due(last, &[Reason::Orphan]), due, "{last:?}");
    }
    assert!(!is_due(Some((Reason::Orphan, minutes(1))), &CONFIGURED));
}

#[test]
fn a_round_covers_all_addresses_after_the_interval_and_when_users_ask() {
    let settings = discovery(&["10.5.0.7"], &[]);
    let last = |age, addresses| LastRound {
        settings: discovery(addresses, &[]),
        age: Duration::from_mins(age),
    };
    let interval = Duration::from_mins(5);
    for (what, last, requested, all) in [
        ("the first one", None, false, true),
        ("early", Some(last(4, &["10.5.0.7"])), false, false),
        (
            "after the interval",
            Some(last(5, &["10.5.0.7"])),
            false,
            true,
        ),
        ("other settings", Some(last(4, &["10.5.0.8"])), false, true),
        ("a request", Some(last(0, &["10.5.0.7"])), true, true),
    ] {
        assert_eq!(
            covers_all(last.as_ref(), &settings, interval, requested),
            all,
            "{what}"
        );
    }
}

#[test]
fn events_are_repeated_in_time_if_the_interval_is_long() {
    let minutes = Duration::from_mins;
    for (interval, age, reported, want) in [
        (5, 1, None, 4),
        (5, 9, None, 0),
        (5, 1, Some(1), 4),
        (120, 1, None, 119),
        (120, 1, Some(1), 29),
    ] {
        let next = next_round(minutes(interval), minutes(age), reported.map(minutes));
        assert_eq!(next, minutes(want), "{interval} {age} {reported:?}");
    }
}

#[test]
fn a_cluster_in_conflict_looks_for_no_machines() {
    let networks = || json!({"cidrs": ["10.5.0.0/24"]});
    for (discovery, reason, deleted, looks) in [
        (networks(), "Ready", None, true),
        (networks(), "SecretsBundleUnavailable", None, true),
        (networks(), "Conflict", None, false),
        (networks(), "Ready", Some("2026-11-30T00:00:00Z"), false),
        (json!({"interval": "5m"}), "Ready", None, false),
    ] {
        let condition = json!({
            "type": "Ready", "status": "True", "reason": reason, "message": "",
            "lastTransitionTime": "2026-11-30T00:00:00Z",
        });
        let cluster = json!({
            "metadata": {"name": "prod", "deletionTimestamp": deleted},
            "spec": {
                "endpoint": "https://10.5.0.2:6443", "talosVersion": "v1.14.3", "kubernetesVersion": "v1.36.1",
                "secretsBundleRef": {"name": "prod-bundle"}, "kubernetesAccess": "self", "discovery": discovery,
            },
            "status": {"conditions": [condition]},
        });
        let cluster: TalosCluster = serde_json::from_value(cluster).expect("a cluster");
        assert_eq!(settings(&cluster).is_some(), looks, "{cluster:?}");
    }
}
