mod notes;
mod outages;
mod summaries;

use super::controller::controller;
use super::*;
use Level::{Broken, InProgress, Inactive, NotKnown, PoweredOff, Waiting, Working};
use ichor_crds::{EXTERNAL_BACKUP, REQUESTED_BY};
use serde_json::{Value, json};

const EARLIER: &str = "2026-12-01T10:00:00Z";

pub(super) fn now() -> Timestamp {
    "2026-12-01T12:00:00Z".parse().expect("a time")
}

pub(super) fn condition(kind: &str, status: &str, reason: &str, message: &str) -> Value {
    json!({"type": kind, "status": status, "reason": reason, "message": message, "lastTransitionTime": EARLIER})
}

/// An approved control plane that has joined. `Converged` means ready.
pub(super) fn machine(name: &str, reason: &str) -> Value {
    let status = if reason == "Converged" {
        "True"
    } else {
        "False"
    };
    json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosMachine", "metadata": {"name": name},
        "spec": {"approval": "Approved", "role": "controlplane", "identity": {"uuid": name}, "clusterRef": {"name": "prod"}},
        "status": {"nodeName": name, "bootID": "boot-1", "conditions": [condition("Ready", status, reason, "why")]},
    })
}

pub(super) fn cluster() -> Value {
    json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosCluster", "metadata": {"name": "prod"},
        "spec": {
            "endpoint": "https://10.5.0.10:6443", "talosVersion": "v1.14.0", "kubernetesVersion": "v1.37.0",
            "secretsBundleRef": {"name": "bundle"}, "kubernetesAccess": "bundle", "bootstrap": true,
        },
        "status": {"caExpiry": {"talos": "2036-01-01T00:00:00Z"}, "conditions": [condition("Ready", "True", "Ready", "")]},
    })
}

pub(super) fn other(kind: &'static str, level: Level) -> Item {
    Item {
        kind,
        names: vec!["x".to_owned()],
        cluster: "prod".to_owned(),
        subject: kind.to_owned(),
        assessment: Assessment::new(level, kind, ""),
    }
}

pub(super) fn operation(kind: &str, status: &Value) -> Digest {
    let operation = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosOperation",
        "metadata": {"name": "x", "annotations": {REQUESTED_BY: "alice"}},
        "spec": {"clusterRef": {"name": "prod"}, "kind": kind, "node": {"name": "a"}}, "status": status,
    });
    let activities = Activities::of(
        &serde_json::from_value(operation).expect("an operation"),
        now(),
    );
    Digest::Operation(other("TalosOperation", Working), activities, Vec::new())
}

/// An inventory with a running controller and a working backup.
pub(super) fn inventory(cluster: Value, machines: &[Value]) -> Inventory {
    let mut all = Inventory::new(Assessment::new(Working, "Running", ""));
    let cluster = serde_json::from_value(cluster).expect("a cluster");
    all.insert("prod", Digest::Cluster(ClusterDigest::of(&cluster)));
    all.insert("x", Digest::Other(other("TalosEtcdBackup", Working)));
    for machine in machines {
        let name = machine["metadata"]["name"].as_str().expect("a name");
        let machine = serde_json::from_value(machine.clone()).expect("a machine");
        all.insert(name, Digest::Machine(MachineDigest::of(&machine)));
    }
    all
}

fn reasons(inventory: &Inventory) -> Vec<String> {
    let items = inventory.items(now()).into_iter();
    items.map(|it| it.assessment.reason).collect()
}

#[test]
fn a_fault_is_never_shown_as_progress() {
    for (reason, want) in [
        ("Converged", Working),
        // These have lasted for two hours.
        ("Installing", Broken),
        ("Joining", Broken),
        ("HealthCheckFailed", Waiting),
        ("ChangePending", InProgress),
        ("ClusterTransitioning", InProgress),
        ("OutsideMaintenanceWindow", InProgress),
        ("RebootRequired", Waiting),
        ("AwaitingAcceptance", Waiting),
        ("Paused", Waiting),
        ("CurrentConfigUnavailable", Broken),
        ("TalosConnectFailed", Broken),
        ("NotRunning", Broken),
        ("Unhealthy", Broken),
        ("RenderFailed", Broken),
        ("DryRunFailed", Broken),
        ("DrainBlocked", Waiting),
        ("FindingUnconfirmed", Waiting),
        ("IdentityMismatch", Broken),
        ("OfALaterRelease", Broken),
    ] {
        let all = inventory(
            cluster(),
            &[machine("a", reason), machine("b", "Converged")],
        );
        assert_eq!(all.machine("a", now()).level, want, "{reason}");
        assert_eq!(all.cluster("prod", now()).level, want, "{reason}");
        assert_eq!(
            all.items(now()).len(),
            usize::from(want != Working),
            "{reason}"
        );
    }
}

fn with_health(mut machine: Value, is_healthy: bool) -> Value {
    let health = if is_healthy {
        condition("Healthy", "True", "Healthy", "")
    } else {
        condition("Healthy", "False", "Unhealthy", "the kubelet is dead")
    };
    let conditions = machine["status"]["conditions"].as_array_mut();
    conditions.expect("conditions").push(health);
    machine
}

#[test]
fn health_and_a_waiting_change_are_two_facts() {
    let window = "2 of 2 machines healthy. Waiting for the maintenance window: a";
    let outdated = "2 of 2 machines healthy. Not up to date: a";
    let sick = "1 of 2 machines healthy. Not healthy: a";
    for (reason, is_healthy, word, message) in [
        ("Converged", true, "Working", "every machine is healthy"),
        ("OutsideMaintenanceWindow", true, "Scheduled", window),
        ("RebootRequired", true, "Waiting", outdated),
        ("ClusterLockHeld", true, "InProgress", outdated),
        ("ClusterLockHeld", false, "Broken", sick),
        ("Unhealthy", false, "Broken", sick),
    ] {
        let machines = [
            with_health(machine("a", reason), is_healthy),
            with_health(machine("b", "Converged"), true),
        ];
        let all = inventory(cluster(), &machines);
        let whole = all.cluster("prod", now());
        assert_eq!(all.machine("a", now()).word, word, "{reason}");
        assert_eq!((whole.word, whole.message.as_str()), (word, message));
    }
}

#[test]
fn a_change_does_not_turn_an_older_fault_into_a_start() {
    for (sick_since, want) in [("11:45", Broken), ("11:59", InProgress)] {
        let mut sick = with_health(machine("a", "Unhealthy"), false);
        sick["status"]["appliedAt"] = "2026-12-01T11:58:00Z".into();
        sick["status"]["conditions"][1]["lastTransitionTime"] =
            format!("2026-12-01T{sick_since}:00Z").into();
        let found = inventory(cluster(), &[sick]).machine("a", now());
        assert_eq!(found.level, want, "{sick_since}");
    }
}

#[test]
fn the_agenda_has_operations_then_policies_and_a_backup_at_its_time() {
    let mut windowed = cluster();
    windowed["spec"]["maintenanceWindows"] =
        json!([{"schedule": "0 3 * * sat", "duration": "4h", "timeZone": "Europe/Berlin"}]);
    let mut agenda = Agenda::default();
    agenda.add_cluster(
        &serde_json::from_value(windowed).expect("a cluster"),
        ["Kubernetes".to_owned()].into_iter(),
    );
    for (name, created, phase) in [
        ("younger", "11:00", "Paused"),
        ("older", "10:00", "Paused"),
        ("done", "09:00", "Completed"),
    ] {
        let operation = json!({
            "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosOperation",
            "metadata": {"name": name, "creationTimestamp": format!("2026-12-01T{created}:00Z")},
            "spec": {"clusterRef": {"name": "prod"}, "kind": "reboot", "rollingReboot": {}}, "status": {"phase": phase},
        });
        let operation = serde_json::from_value(operation).expect("an operation");
        agenda.add_operation(
            &operation,
            name.to_owned(),
            &Assessment::new(InProgress, "", ""),
        );
    }
    let backup = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosEtcdBackup", "metadata": {"name": "nightly"},
        "spec": {"clusterRef": {"name": "prod"}, "schedule": "0 3 * * *", "destination": {}},
        "status": {"nextScheduleTime": "2026-12-02T03:00:00Z"},
    });
    agenda.add_backup(&serde_json::from_value(backup).expect("a backup"));
    let found = agenda.of("prod", now()).into_iter();
    let found: Vec<_> = found
        .map(|it| format!("{}: {}", it.when, it.subject))
        .collect();
    let want = [
        "Wed 2026-12-02 03:00 UTC: Backup nightly",
        "Sat 2026-12-05 02:00 UTC: older",
        "Sat 2026-12-05 02:00 UTC: younger",
        "Sat 2026-12-05 02:00 UTC: Kubernetes",
    ];
    assert_eq!(found, want);
}

#[test]
fn an_approval_waits_for_a_person_and_is_no_fault_of_the_cluster() {
    for (approval, want) in [("Pending", Waiting), ("Rejected", Inactive)] {
        let mut new = machine("a", "AwaitingApproval");
        new["spec"]["approval"] = approval.into();
        let all = inventory(cluster(), &[new, machine("b", "Converged")]);
        assert_eq!(all.machine("a", now()).level, want);
        assert_eq!(all.cluster("prod", now()).level, Working);
    }
}

#[test]
fn a_machine_has_a_limited_time_to_start() {
    for (applied, has_joined, want) in [
        ("11:56", true, InProgress),
        ("11:54", true, Broken),
        ("11:31", false, InProgress),
        ("11:29", false, Broken),
    ] {
        let mut starting = machine("a", "NotRunning");
        starting["status"]["appliedAt"] = format!("2026-12-01T{applied}:00Z").into();
        starting["status"]["nodeName"] = json!(has_joined.then_some("a"));
        assert_eq!(
            inventory(cluster(), &[starting]).machine("a", now()).level,
            want,
            "{applied}"
        );
    }
}

#[test]
fn a_machine_that_ichor_has_never_changed_gets_no_time_to_start() {
    for (applied, want) in [(Some(EARLIER), InProgress), (None, Broken)] {
        let mut sick = machine("a", "Unhealthy");
        sick["status"]["joinedAt"] = "2026-12-01T11:59:00Z".into();
        sick["status"]["appliedAt"] = json!(applied);
        let found = inventory(cluster(), &[sick]).machine("a", now());
        assert_eq!(found.level, want, "{applied:?}");
    }
}

#[test]
fn the_reason_is_not_all_that_a_status_says() {
    let (mut adopted, mut waiting) = (
        machine("a", "Converged"),
        machine("a", "OutsideMaintenanceWindow"),
    );
    let (mut installing, mut without_cni) = (machine("a", "Installing"), adopted.clone());
    adopted["status"]["maintenanceFingerprint"] = "from before its configuration".into();
    set_condition(&mut waiting, "Healthy", "False", "Unhealthy");
    installing["status"]["appliedAt"] = "2026-12-01T11:40:00Z".into();
    set_condition(
        &mut without_cni,
        "AwaitingPodNetwork",
        "True",
        "AwaitingPodNetwork",
    );
    for (machine, level, want) in [
        (adopted, Working, &[][..]),
        (waiting, Broken, &["Unhealthy"]),
        (installing, InProgress, &["Installing"]),
        (without_cni, Working, &["NoPodNetwork"]),
    ] {
        let all = inventory(cluster(), &[machine]);
        assert_eq!(all.machine("a", now()).level, level, "{want:?}");
        assert_eq!(reasons(&all), want);
    }
}

#[test]
fn a_status_from_before_a_reboot_asks_for_no_other_one() {
    for (rebooted_on, level) in [("boot-1", InProgress), ("boot-0", Waiting)] {
        let done = json!({"name": "a", "phase": "Completed", "bootID": rebooted_on, "completedAt": "2026-12-01T11:59:00Z"});
        let status = json!({"phase": "Completed", "machines": [done]});
        let mut all = inventory(cluster(), &[machine("a", "RebootRequired")]);
        all.insert("x", operation("reboot", &status));
        assert_eq!(all.machine("a", now()).level, level, "{rebooted_on}");
    }
}

#[test]
fn only_an_operation_explains_a_silent_machine() {
    let status = |phase: &str, entry: &str, boot: &str| {
        json!({"phase": phase, "machines": [{
            "name": "a", "phase": entry, "step": "rebooting", "bootID": boot, "stoppedAt": EARLIER, "completedAt": EARLIER, "acceptedAt": EARLIER,
        }]})
    };
    let mut failed = status("Paused", "InProgress", "boot-1");
    failed["failureReason"] = "it did not return".into();
    let mut draining = status("InProgress", "InProgress", "");
    draining["machines"][0]["bootID"] = Value::Null;
    let mut returned = status("Completed", "Completed", "boot-1");
    returned["machines"][0]["completedAt"] = "2026-12-01T11:58:00Z".into();
    let off = "Powered off by alice at 2026-12-01 10:00 UTC, with operation x";
    let gone = "Unreachable, and not ready since 2026-12-01 10:00 UTC: why";
    let busy = "Operation x is in progress: rebooting";
    for (kind, status, level, message) in [
        (
            "powerOff",
            status("Completed", "Completed", "boot-1"),
            PoweredOff,
            off,
        ),
        (
            "shutdown",
            status("ShutDown", "Stopped", "boot-1"),
            PoweredOff,
            off,
        ),
        // It was switched on since, and has failed later.
        (
            "powerOff",
            status("Completed", "Completed", "boot-0"),
            Broken,
            gone,
        ),
        (
            "reboot",
            status("InProgress", "InProgress", "boot-1"),
            InProgress,
            busy,
        ),
        (
            "reboot",
            status("InProgress", "Pending", "boot-1"),
            Broken,
            gone,
        ),
        (
            "reboot",
            status("Completed", "Completed", "boot-1"),
            Broken,
            gone,
        ),
        ("reboot", failed, Broken, gone),
        ("reboot", draining, Broken, gone),
        ("shutdown", returned, InProgress, gone),
    ] {
        let mut all = inventory(cluster(), &[machine("a", "CurrentConfigUnavailable")]);
        all.insert("x", operation(kind, &status));
        let found = all.machine("a", now());
        assert_eq!(
            (found.level, found.message.as_str()),
            (level, message),
            "{kind} {status}"
        );
        assert_eq!(all.cluster("prod", now()).level, level, "{kind} {status}");
        all.remove("TalosOperation", "x");
        assert_eq!(all.machine("a", now()).level, Broken);
    }
}

#[test]
fn a_ready_machine_names_the_failed_operation_that_keeps_it_cordoned() {
    for (failure, cordoned, want) in [
        (Some("the installer failed"), true, true),
        (Some("it could not pull"), false, false),
        (None, true, false),
    ] {
        let entry = json!({"name": "a", "phase": "InProgress", "cordoned": cordoned});
        let status = json!({"phase": "Paused", "failureReason": failure, "machines": [entry]});
        let mut all = inventory(cluster(), &[machine("a", "Converged")]);
        all.insert("x", operation("reboot", &status));
        let found = all.machine("a", now());
        assert_eq!(found.level, Working);
        assert_eq!(
            found.message.contains("cordoned, because operation x"),
            want
        );
    }
}

#[test]
fn a_machine_is_off_before_its_next_check() {
    for (stopped, want) in [("11:59", PoweredOff), ("11:50", Working)] {
        let time = format!("2026-12-01T{stopped}:00Z");
        let entry =
            json!({"name": "a", "phase": "Completed", "bootID": "boot-1", "completedAt": time});
        let mut all = inventory(cluster(), &[machine("a", "Converged")]);
        all.insert(
            "x",
            operation(
                "powerOff",
                &json!({"phase": "Completed", "machines": [entry]}),
            ),
        );
        assert_eq!(all.machine("a", now()).level, want, "{stopped}");
    }
}

#[test]
fn the_lease_says_whether_the_controller_runs() {
    for (renewed, seconds, want) in [
        ("11:59:58", 15, Working),
        ("11:59:01", 15, Working),
        ("11:59:00", 15, Broken),
        // It was released, and a new Pod starts.
        ("11:59:30", 1, Working),
        ("11:56:00", 300, Working),
        ("12:30:00", 15, Working),
    ] {
        let spec = json!({"renewTime": format!("2026-12-01T{renewed}.000000Z"), "leaseDurationSeconds": seconds});
        let lease = serde_json::from_value(json!({"metadata": {}, "spec": spec})).expect("a Lease");
        let found = controller(Some(&lease), "lab", now());
        assert_eq!(found.level, want, "{renewed}");
        let says_since = found
            .message
            .contains("has not run since 2026-12-01 11:59 UTC; this state is old");
        assert_eq!(says_since, want == Broken, "{found:?}");
    }
    assert_eq!(controller(None, "lab", now()).level, Broken);
}

#[test]
fn nothing_is_working_without_the_controller() {
    let mut all = inventory(cluster(), &[machine("a", "Converged")]);
    assert_eq!(reasons(&all), [""; 0]);
    all.set_installation(Installation::of(None, "lab", now()));
    assert_eq!(all.machine("a", now()).level, NotKnown);
    assert_eq!(all.cluster("prod", now()).level, NotKnown);
    assert_eq!(reasons(&all), ["NotRunning"]);
    all.leader = controller_not_known("forbidden");
    assert_eq!(all.machine("a", now()).level, Working);
    assert_eq!(reasons(&all), ["NotKnown"]);
}

#[test]
fn an_unreachable_webhook_is_one_broken_item_while_the_controller_runs() {
    let outage = json!({"since": now(), "cause": "no endpoints", "checkedBy": "a"}).to_string();
    for (renewed, want, cluster_level) in [
        (now(), "WebhookUnreachable", Working),
        (Timestamp::UNIX_EPOCH, "NotRunning", NotKnown),
    ] {
        let lease = serde_json::from_value(json!({
            "metadata": {"annotations": {"ichor.maesh.dev/webhook-unreachable": outage}},
            "spec": {"holderIdentity": "a", "renewTime": renewed},
        }));
        let lease = lease.expect("a Lease");
        let mut all = inventory(cluster(), &[machine("a", "Converged")]);
        all.set_installation(Installation::of(Some(&lease), "lab", now()));
        assert_eq!(reasons(&all), [want]);
        assert_eq!(all.items(now())[0].assessment.level, Broken);
        assert_eq!(all.cluster("prod", now()).level, cluster_level);
    }
}

#[test]
fn a_leader_that_has_not_written_the_format_has_stopped() {
    let own = env!("CARGO_PKG_VERSION");
    let long_ago = Timestamp::UNIX_EPOCH;
    for (version, acquired, is_written, want) in [
        (own, long_ago, false, &["StatusRefused"][..]),
        (own, long_ago, true, &[]),
        (own, now(), false, &[]),
        ("0.11.0", long_ago, false, &[]),
    ] {
        let lease = serde_json::from_value(json!({
            "metadata": {"annotations": {"ichor.maesh.dev/version": format!("{version} a")}},
            "spec": {"holderIdentity": "a", "acquireTime": acquired, "renewTime": now()},
        }));
        let lease = lease.expect("a Lease");
        let mut cluster = cluster();
        if is_written {
            cluster["status"]["format"] = json!(1);
        }
        let mut all = inventory(cluster, &[machine("a", "Converged")]);
        all.set_installation(Installation::of(Some(&lease), "lab", now()));
        assert_eq!(reasons(&all), want, "{version} {acquired} {is_written}");
        assert_eq!(all.cluster("prod", now()).level == Working, want.is_empty());
    }
}

#[test]
fn a_working_cluster_may_still_need_a_person() {
    let ready = [machine("a", "Converged")];
    for (end, level, want) in [
        ("2027-06-01", Working, &[][..]),
        ("2026-12-31", Working, &["CertificateAuthorityExpires"]),
        ("2026-11-30", Broken, &["CertificateAuthorityExpired"]),
    ] {
        let mut cluster = cluster();
        cluster["status"]["caExpiry"]["etcd"] = format!("{end}T00:00:00Z").into();
        let all = inventory(cluster, &ready);
        assert_eq!(reasons(&all), want, "{end}");
        assert_eq!(all.cluster("prod", now()).level, level, "{end}");
    }

    let mut all = inventory(cluster(), &ready);
    all.insert("x", Digest::Other(other("TalosEtcdBackup", Inactive)));
    assert_eq!(reasons(&all), ["NoBackup"], "it is suspended");
    all.remove("TalosEtcdBackup", "x");
    assert_eq!(reasons(&all), ["NoBackup"]);
    all.set_forbidden("TalosEtcdBackup", true);
    assert_eq!(reasons(&all), ["NotKnown"]);
    let mut external = cluster();
    external["metadata"]["annotations"] = json!({EXTERNAL_BACKUP: "true"});
    let mut all = inventory(external, &ready);
    all.remove("TalosEtcdBackup", "x");
    assert_eq!(reasons(&all), [""; 0]);
}

#[test]
fn a_difference_is_listed_unless_an_operation_is() {
    let differs = condition("VersionsDiffer", "True", "VersionsDiffer", "");
    let (mut behind, mut outdated) = (cluster(), machine("a", "Converged"));
    for object in [&mut behind, &mut outdated] {
        let conditions = object["status"]["conditions"].as_array_mut();
        conditions.expect("conditions").push(differs.clone());
    }
    let machines = [outdated];
    assert_eq!(reasons(&inventory(cluster(), &machines)), ["ImagesDiffer"]);
    let mut all = inventory(behind, &machines);
    assert_eq!(reasons(&all), ["VersionsDiffer"]);
    all.insert(
        "x",
        Digest::Operation(
            other("TalosOperation", InProgress),
            Activities::default(),
            Vec::new(),
        ),
    );
    assert_eq!(reasons(&all), ["TalosOperation"]);
}

#[test]
fn machines_with_one_reason_share_an_item_and_faults_come_first() {
    let mut machines = ["RebootRequired", "NotRunning", "NotRunning", "Draining"]
        .into_iter()
        .zip(["a", "b", "c", "d"])
        .map(|(reason, name)| machine(name, reason))
        .collect::<Vec<_>>();
    let items = inventory(cluster(), &machines).items(now());
    let found: Vec<_> = items
        .iter()
        .map(|it| (it.subject.as_str(), it.assessment.level))
        .collect();
    assert_eq!(
        found,
        [("2 machines", Broken), ("a", Waiting), ("d", InProgress)]
    );
    let want = json!({
        "kind": "TalosMachine", "names": ["b", "c"], "cluster": "prod", "subject": "2 machines",
        "state": "Broken", "reason": "NotRunning", "message": "b, c. For b: why",
    });
    assert_eq!(json!(items[0]), want);

    set_condition(&mut machines[1], "EtcdHasLeader", "False", "Unhealthy");
    assert_eq!(
        reasons(&inventory(cluster(), &machines[1..3])),
        [cluster::QUORUM_LOST, "NotRunning"]
    );
}

fn set_condition(machine: &mut Value, kind: &str, status: &str, reason: &str) {
    let conditions = machine["status"]["conditions"]
        .as_array_mut()
        .expect("conditions");
    conditions.retain(|old| old["type"] != kind);
    let time = conditions[0]["lastTransitionTime"].clone();
    conditions.push(json!({"type": kind, "status": status, "reason": reason, "message": "", "lastTransitionTime": time}));
}

#[test]
fn only_a_machine_with_the_versions_of_the_spec_is_up_to_date() {
    let differs = |words| [words, "versions differ from the spec"];
    let old_talos = differs("Talos v1.13.9 instead of v1.14.0");
    for (talos, kubernetes, unread, want) in [
        ("v1.14.0", Some("v1.37.0-slim"), "", ["up to date"; 2]),
        ("v1.13.9", Some("v1.37.0"), "", old_talos),
        (
            "v1.14.0",
            Some("v1.36.1"),
            "",
            differs("Kubernetes v1.36.1 instead of v1.37.0"),
        ),
        ("v1.13.9", None, "", old_talos),
        ("v1.14.0", None, "", ["versions not known"; 2]),
        (
            "v1.14.0",
            Some("v1.37.0"),
            "TalosCluster",
            ["spec not known", "not known"],
        ),
        (
            "v1.14.0",
            Some("v1.37.0"),
            "TalosOperation",
            ["up to date", "operations not known"],
        ),
    ] {
        let mut one = machine("a", "Converged");
        one["status"]["talosVersion"] = json!(talos);
        one["status"]["kubernetesVersion"] = json!(kubernetes);
        let mut all = inventory(cluster(), &[one]);
        all.remove(unread, "prod");
        all.set_forbidden(unread, true);
        let found = [
            all.machine_standing("a", now()),
            all.cluster_standing("prod", now()),
        ];
        assert_eq!(found.map(|standing| standing.progress), want);
    }
}

#[test]
fn an_orphan_with_an_open_reclaim_is_not_offered_for_adoption() {
    let mut adopted: ichor_crds::TalosCluster =
        serde_json::from_value(cluster()).expect("a cluster");
    let mut status = adopted.status.take().expect("a status");
    crate::cluster::unmanaged::report(&mut status, &adopted, &["old.lan".to_owned()], now());
    adopted.status = Some(status);
    let mut all = inventory(json!(adopted), &[machine("a", "Converged")]);
    all.set_orphans("prod", vec!["10.5.0.7".to_owned()]);
    let open =
        |address: &str| Digest::Reclaim(other("MachineReclaim", Waiting), address.to_owned());
    for (reclaim, want) in [
        (
            open("10.5.0.8"),
            &["UnmanagedNodes", "Orphans", "MachineReclaim"][..],
        ),
        (open("10.5.0.7"), &["MachineReclaim"]),
        (
            Digest::Other(other("MachineReclaim", Inactive)),
            &["UnmanagedNodes", "Orphans"],
        ),
    ] {
        all.insert("x", reclaim);
        assert_eq!(reasons(&all), want);
    }
}

#[test]
fn a_machine_does_not_repeat_what_the_reboot_of_the_policy_waits_for() {
    let mut one = machine("a", "ClusterTransitioning");
    one["status"]["reboot"] = json!({"bootID": "boot-1", "configHash": "hash", "automatic": true});
    one["status"]["conditions"] = json!([
        condition("Ready", "False", "ClusterTransitioning", "To go on anyway"),
        condition(
            "NeedsReboot",
            "True",
            "NeedsReboot",
            "patch motd needs a reboot"
        ),
    ]);
    let all = inventory(cluster(), &[one]);
    assert_eq!(all.machine("a", now()).cause(), "patch motd needs a reboot");
}

#[test]
fn a_configuration_that_was_not_compared_is_not_up_to_date() {
    let mut one = machine("a", "Converged");
    one["status"]["conditions"][0]["reason"] = "Applied".into();
    for (is_managed, talos, want) in [
        (true, "v1.14.0", "being checked"),
        (false, "v1.14.0", "only watched"),
        (false, "v1.14.3", "only watched"),
    ] {
        let mut prod = cluster();
        prod["spec"]["bootstrap"] = is_managed.into();
        one["status"]["talosVersion"] = talos.into();
        let all = inventory(prod, std::slice::from_ref(&one));
        assert_eq!(all.machine_standing("a", now()).progress, want);
        assert_eq!(all.cluster_standing("prod", now()).progress, want);
    }
}

#[test]
fn a_silent_machine_is_powered_off_only_if_it_has_accepted_the_shutdown() {
    let mut all = inventory(cluster(), &[machine("a", "CurrentConfigUnavailable")]);
    all.set_forbidden("TalosOperation", true);
    assert_eq!(
        all.machine_standing("a", now()).to_string(),
        "unreachable, operations not known"
    );
    all.set_forbidden("TalosOperation", false);
    for (accepted, want) in [(Some(EARLIER), "powered off"), (None, "unreachable")] {
        let entry = json!({"name": "a", "phase": "Stopped", "bootID": "boot-1", "stoppedAt": EARLIER, "acceptedAt": accepted});
        all.insert(
            "x",
            operation(
                "shutdown",
                &json!({"phase": "ShutDown", "machines": [entry]}),
            ),
        );
        assert_eq!(all.machine_standing("a", now()).health, want);
    }
}
