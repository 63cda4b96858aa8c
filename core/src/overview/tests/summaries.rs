//! Tests what the statuses say for kubectl, and the second line of a cluster in `ichor status`.

use super::outages::{at_step, on_machine, running};
use super::*;
use crate::HasConditions as _;
use crate::cluster::add_health;
use crate::overview::alerts::machine::sickness;
use crate::talos::membership::{is_healthy, is_ready};
use ichor_crds::{TalosCluster, TalosClusterStatus, TalosMachine, TalosOperation};

fn prod() -> TalosCluster {
    serde_json::from_value(cluster()).expect("a cluster")
}

fn parse_operation(spec: &Value, status: &Value) -> TalosOperation {
    let mut object = json!({"metadata": {"name": "x"}, "spec": spec, "status": status});
    object["spec"]["clusterRef"] = json!({"name": "prod"});
    serde_json::from_value(object).expect("an operation")
}

/// Returns the reason of the machine's condition `Healthy`, and the count of its cluster.
fn health_for_kubectl(machine: &TalosMachine) -> (String, String) {
    let mut status = TalosClusterStatus::default();
    add_health(&mut status, &prod(), &[machine], now());
    let healthy = machine.condition("Healthy").expect("a condition");
    assert_eq!(healthy.status == "True", healthy.reason == "Healthy");
    (
        healthy.reason.clone(),
        status.healthy_machines.expect("a count"),
    )
}

#[test]
fn a_machine_that_an_operation_has_down_is_unhealthy_only_for_kubectl() {
    let talos = json!({"kind": "talosUpgrade", "talosUpgrade": {"version": "v1.14.0"}});
    let rebooting = at_step(Some("rebooting"), Some("Reboot"));
    let mut failed = rebooting.clone();
    failed["failureReason"] = "it has not begun to reboot".into();
    let stopped = |boot: &str| {
        let entry = json!({"name": "a", "phase": "Stopped", "bootID": boot, "stoppedAt": now(), "acceptedAt": now()});
        json!({"phase": "ShutDown", "machines": [entry]})
    };
    #[rustfmt::skip]
    let cases = [
        (&talos, at_step(Some("draining"), None), false),
        (&talos, rebooting.clone(), true),
        (&talos, at_step(Some("uncordoning"), Some("Reboot")), false),
        (&talos, failed, false),
        (&on_machine("reboot"), rebooting, true),
        (&on_machine("reset"), at_step(Some("resetting"), Some("Reset")), true),
        (&json!({"kind": "shutdown"}), stopped("boot-1"), true),
        (&json!({"kind": "shutdown"}), stopped("an earlier boot"), false),
    ];
    let machine: TalosMachine = serde_json::from_value(running("Converged")).expect("a machine");
    for (spec, status, is_down) in cases {
        let operation = parse_operation(spec, &status);
        let changed = |machine, operations: &[&TalosOperation]| {
            Summary::of(&prod(), &[machine], operations, now())
                .machines
                .pop()
        };
        let down = changed(&machine, &[&operation]);
        assert_eq!(down.is_some(), is_down, "{spec} {status}");
        let Some(down) = down else { continue };
        assert_eq!(
            health_for_kubectl(&down),
            ("DownForOperation".into(), "0/1".into())
        );
        // Guards and alerts read these.
        assert!(is_healthy(&down) && is_ready(&down) && sickness(&down).is_none());
        assert_eq!(changed(&down, &[&operation]), None, "it is written once");
        let back = changed(&down, &[]).expect("the end of the outage");
        assert_eq!(health_for_kubectl(&back), ("Healthy".into(), "1/1".into()));
    }
}

#[test]
fn the_summary_of_a_cluster_has_the_words_of_the_list_and_is_written_once() {
    let mut on_trial = running("Converged");
    on_trial["status"]["conditions"][0]["reason"] = "Applied".into();
    on_trial["status"]["trial"] = json!({"startedAt": EARLIER});
    let mut failed = with_health(machine("a", "Unhealthy"), false);
    set_condition(&mut failed, "ChangeFailed", "True", "Unhealthy");
    let upgrade = parse_operation(
        &json!({"kind": "talosUpgrade", "talosUpgrade": {"version": "v1.14.0"}}),
        &at_step(Some("rebooting"), Some("Reboot")),
    );
    #[rustfmt::skip]
    let cases = [
        (running("Converged"), None, "healthy", "up to date"),
        (running("ChangePending"), None, "healthy", "change in progress"),
        (running("TryingKubelet"), None, "healthy", "change in progress"),
        (on_trial, None, "healthy", "change in progress"),
        (failed, None, "0 of 1 healthy", "change failed"),
        (running("Converged"), Some(&upgrade), "0 of 1 healthy", "Talos upgrade v1.14.0 in progress"),
    ];
    for (machine, operation, health, state) in cases {
        let machine = serde_json::from_value(machine).expect("a machine");
        let summarize = |cluster| Summary::of(cluster, &[&machine], operation.as_slice(), now());
        let stored = prod();
        let first = summarize(&stored);
        assert_eq!(first.is_at_rest, state == "up to date");
        let written = first.cluster.expect("a new status");
        let summary = json!(written)["status"]["summary"].take();
        assert_eq!(summary, json!({"health": health, "state": state}));
        assert_eq!(summarize(&written).cluster, None);
    }
}

#[test]
fn a_cluster_shows_its_newest_snapshot_and_its_first_expiry() {
    let valid = "CAs valid until 2036-01-01";
    #[rustfmt::skip]
    let cases = [
        (vec![], "2036", format!("No snapshot, {valid}")),
        (vec!["12-01T11:15"], "2036", format!("Last snapshot 45m ago, {valid}")),
        (vec!["12-01T03:00", "11-20T03:00"], "2036", format!("Last snapshot 9h ago, {valid}")),
        (vec!["11-20T03:00"], "2026", "Last snapshot 11d ago, first CA expired on 2026-01-01".to_owned()),
    ];
    for (snapshots, year, want) in cases {
        let mut prod = cluster();
        prod["status"]["caExpiry"]["etcd"] = format!("{year}-01-01T00:00:00Z").into();
        let mut all = inventory(prod, &[]);
        for time in snapshots {
            let backup = json!({
                "metadata": {"name": "nightly"}, "status": {"lastSuccessfulTime": format!("2026-{time}:00Z")},
                "spec": {"clusterRef": {"name": "prod"}, "schedule": "0 3 * * *", "destination": {}, "suspend": true},
            });
            all.agenda
                .add_backup(&serde_json::from_value(backup).expect("a backup"));
        }
        assert_eq!(all.snapshot_and_expiry("prod", now()), Some(want));
    }
    let mut all = inventory(cluster(), &[]);
    all.set_forbidden("TalosEtcdBackup", true);
    let want = format!("Last snapshot not known, {valid}");
    assert_eq!(all.snapshot_and_expiry("prod", now()), Some(want));
}
