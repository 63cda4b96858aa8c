//! Tests what a machine waits for before it is ready.

use super::*;
use crate::operations::acting::actor;

/// What prevents the first configuration, in the order of the rules: a change, the reason, whether it needs a person, and what comes next.
const OBSTACLES: [(&str, Change, &str, bool, Next); 24] = [
    (
        "not approved",
        |it| it.machine.spec.approval = Approval::Pending,
        reason::AWAITING_APPROVAL,
        true,
        EVENT,
    ),
    (
        "rejected",
        |it| it.machine.spec.approval = Approval::Rejected,
        reason::REJECTED,
        true,
        EVENT,
    ),
    (
        "another approved machine has its host name",
        |it| {
            let mut older = machine(9, "worker");
            older.spec.hostname = Some("node-1.example.com".to_owned());
            older.metadata.creation_timestamp = ago(Duration::from_hours(2));
            older.status = configured(Duration::from_hours(2), Some("node-1"));
            it.others.rivals = vec![stored(older)];
        },
        reason::CONFLICT,
        true,
        PROBE,
    ),
    (
        "no cluster",
        |it| it.cluster = Err(failure(Cause::ClusterNotFound)),
        reason::CLUSTER_NOT_FOUND,
        false,
        RECHECK,
    ),
    (
        "no secrets",
        |it| it.cluster = Err(failure(Cause::BundleUnavailable)),
        reason::SECRETS_BUNDLE_UNAVAILABLE,
        false,
        RECHECK,
    ),
    (
        "another machine at its address",
        |it| waiting(it).identity = identity(7),
        reason::IDENTITY_MISMATCH,
        true,
        PROBE,
    ),
    (
        "another board with its UUID",
        |it| waiting(it).identity.serial = "other".to_owned(),
        reason::CONFLICT,
        true,
        PROBE,
    ),
    (
        "a cluster that Ichor did not create",
        |it| it.cluster = Ok(existing()),
        reason::EXISTING_CLUSTER,
        true,
        PROBE,
    ),
    (
        "booted with an old Talos",
        |it| waiting(it).talos_version = "v1.12.9".to_owned(),
        reason::UNSUPPORTED_TALOS_VERSION,
        true,
        EVENT,
    ),
    (
        "booted with a Talos that does not support the Kubernetes version",
        |it| {
            it.others.control_planes.clear();
            waiting(it).talos_version = "v1.20.0".to_owned();
        },
        reason::UNSUPPORTED_TALOS_VERSION,
        true,
        PROBE,
    ),
    (
        "a fourth control plane",
        |it| {
            let others = [2, 3, 4].map(|number| {
                let mut other = machine(number, "controlplane");
                other.metadata.creation_timestamp = ago(Duration::from_hours(2));
                other.status = configured(Duration::from_hours(2), Some("node"));
                stored(other)
            });
            it.others.control_planes = others.into();
        },
        reason::CONTROL_PLANE_OVER_CAP,
        false,
        PROBE,
    ),
    (
        "a broken patch",
        |it| it.objects.first = FirstRender::Failed("the patch does not apply".to_owned()),
        reason::RENDER_FAILED,
        false,
        RECHECK,
    ),
    (
        "another certificate",
        |it| waiting(it).fingerprint = OTHER_PIN.to_owned(),
        reason::MAINTENANCE_CERTIFICATE_CHANGED,
        true,
        PROBE,
    ),
    (
        "recorded before it reported its boot ID",
        |it| {
            it.machine.status = configured(Duration::ZERO, None);
            it.machine.status.get_or_insert_default().boot_id = Some(PIN.to_owned());
        },
        reason::INSTALLING,
        false,
        WATCH,
    ),
    (
        "recorded on this boot",
        |it| {
            it.machine.status = configured(Duration::ZERO, None);
            it.ages.applied = Duration::ZERO;
        },
        reason::INSTALLING,
        false,
        WATCH,
    ),
    (
        "recorded on this boot, and still there after two minutes",
        |it| {
            it.machine.status = configured(SETTINGS.observe, None);
            it.ages.applied = SETTINGS.observe;
        },
        reason::RECORDED_NOT_OBSERVED,
        true,
        RECHECK,
    ),
    (
        "a reclaim",
        |it| it.requests.actor = Some(Actor::Reclaim("one".to_owned())),
        reason::OPERATION_IN_PROGRESS,
        false,
        RECHECK,
    ),
    (
        "no such disk",
        |it| waiting(it).disks.clear(),
        reason::INSTALL_DISK_REFUSED,
        false,
        RECHECK,
    ),
    (
        "a disk with data",
        |it| waiting(it).disks[0].contents = vec!["xfs".to_owned()],
        reason::INSTALL_DISK_REFUSED,
        false,
        RECHECK,
    ),
    (
        "a part of a mirror",
        |it| waiting(it).disks[0].is_member = true,
        reason::INSTALL_DISK_REFUSED,
        false,
        RECHECK,
    ),
    (
        "a control plane that joins",
        |it| {
            let mut other = machine(2, "controlplane");
            other.status = configured(Duration::from_mins(5), None);
            it.others.control_planes = vec![stored(other)];
        },
        reason::CLUSTER_TRANSITIONING,
        false,
        RECHECK,
    ),
    (
        "an older control plane that was approved at the same moment",
        |it| {
            let mut other = machine(2, "controlplane");
            other.metadata.creation_timestamp = ago(Duration::from_hours(2));
            it.others.control_planes = vec![stored(other)];
        },
        reason::CLUSTER_TRANSITIONING,
        false,
        RECHECK,
    ),
    (
        "a control plane that was not read since a restore",
        |it| {
            let mut other = machine(2, "controlplane");
            other.metadata.creation_timestamp = ago(Duration::ZERO);
            it.others.control_planes = vec![stored(other)];
        },
        reason::CLUSTER_TRANSITIONING,
        false,
        WATCH,
    ),
    (
        "a pause",
        |it| it.machine.spec.paused = Some(true),
        reason::PAUSED,
        true,
        PROBE,
    ),
];

#[test]
fn a_machine_in_maintenance_mode_waits_for_the_first_reason() {
    let fresh = || facts(machine(1, "controlplane"), in_maintenance(1));
    assert!(matches!(plan(&fresh()), Plan::Configure(_)));
    for (what, change, reason, needs_person, next) in OBSTACLES {
        let mut facts = fresh();
        change(&mut facts);
        let report = reported(&facts);
        let (status, found, _) = ready(&report.status);
        assert_eq!((status, found), ("False", reason), "{what}");
        assert_eq!(
            (report.needs_person, report.next),
            (needs_person, next),
            "{what}"
        );
    }
    // With several obstacles, the first one is reported.
    let mut facts = fresh();
    for (_, change, reason, _, _) in OBSTACLES.into_iter().rev() {
        change(&mut facts);
        let report = reported(&facts);
        assert_eq!(ready(&report.status).1, reason);
    }
}

/// [cas-fit-talos]
#[test]
fn a_new_machine_must_boot_a_talos_that_reads_the_ca() {
    for (booted, is_held) in [("v1.14.9", true), ("v1.15.0", false)] {
        let mut reading = in_maintenance(1);
        if let Reading::Maintenance(seen) = &mut reading {
            booted.clone_into(&mut seen.talos_version);
        }
        let mut facts = facts(machine(1, "controlplane"), reading);
        let cluster = facts.cluster.as_mut().expect("a cluster");
        cluster.status.get_or_insert_default().post_quantum_ca = true;
        let is_refused = matches!(plan(&facts), Plan::Report(report) if ready(&report.status).2.contains("ML-DSA"));
        assert_eq!(is_refused, is_held, "{booted}");
    }
}

#[test]
fn a_machine_that_cannot_be_read_has_the_reasons_of_record_0060() {
    for (cause, status, reason, needs_person) in [
        (
            Cause::Unreachable,
            None,
            reason::CURRENT_CONFIG_UNAVAILABLE,
            false,
        ),
        (
            Cause::NotReady,
            None,
            reason::CURRENT_CONFIG_UNAVAILABLE,
            false,
        ),
        (
            Cause::BundleUnavailable,
            None,
            reason::SECRETS_BUNDLE_UNAVAILABLE,
            false,
        ),
        (Cause::WrongCa, None, reason::TALOS_CONNECT_FAILED, false),
        (Cause::Rejected, None, reason::TALOS_CONNECT_FAILED, false),
        (
            Cause::LocalAddress,
            None,
            reason::TALOS_CLIENT_NOT_CONFIGURED,
            true,
        ),
        (
            Cause::Unreachable,
            configured(Duration::from_mins(1), None),
            reason::INSTALLING,
            false,
        ),
        (
            Cause::Unreachable,
            configured(SETTINGS.overdue, None),
            reason::CURRENT_CONFIG_UNAVAILABLE,
            false,
        ),
        (
            Cause::Unreachable,
            configured(Duration::from_mins(1), Some("node-1")),
            reason::CURRENT_CONFIG_UNAVAILABLE,
            false,
        ),
    ] {
        let mut machine = machine(9, "controlplane");
        machine.status = status;
        let mut facts = facts(machine, Reading::Failed(failure(cause)));
        // They only matter for a machine that waits for its first configuration.
        facts.objects.first = FirstRender::Failed("the patch does not apply".to_owned());
        facts.others.control_planes = (2..=5)
            .map(|it| stored(self::machine(it, "controlplane")))
            .collect();
        let report = reported(&facts);
        assert_eq!(ready(&report.status).1, reason, "{cause:?}");
        assert_eq!(report.needs_person, needs_person, "{cause:?}");
    }
}

/// Objects that were restored from a backup have no status.
#[test]
fn an_approved_machine_that_runs_is_taken_for_what_it_runs() {
    for (role, etcd) in [("worker", Etcd::NotRead), ("controlplane", Etcd::Member)] {
        let mut facts = facts(machine(1, role), runs(1, etcd));
        facts.objects.first = FirstRender::Failed("the patch does not apply".to_owned());
        facts.others.control_planes = (2..=5)
            .map(|it| stored(machine(it, "controlplane")))
            .collect();
        let report = reported(&facts);
        let status = &report.status;
        assert_eq!(
            (ready(status).0, ready(status).1),
            ("True", reason::APPLIED)
        );
        assert_eq!(status.applied_hash.as_deref(), Some("hash"));
        assert_eq!(status.node_name.as_deref(), Some("node-1"));
        assert_eq!(status.stage.as_deref(), Some("running"));
        assert_eq!(report.next, PROBE);
        // So the cluster never gets a Bootstrap.
        let bootstrap = report.cluster.and_then(|cluster| cluster.bootstrap);
        let is_done = bootstrap.is_some_and(|record| record.completed_at.is_some());
        assert_eq!(is_done, role == "controlplane");
    }
}

#[test]
fn a_machine_is_ready_when_it_runs_and_its_member_of_etcd_votes() {
    for (stage, etcd, want) in [
        ("running", Etcd::Member, reason::APPLIED),
        ("running", Etcd::Learner, reason::JOINING),
        ("running", Etcd::Unhealthy, reason::JOINING),
        ("booting", Etcd::Starting, reason::NOT_RUNNING),
        ("installing", Etcd::Starting, reason::INSTALLING),
        ("booting", Etcd::Member, reason::NOT_RUNNING),
    ] {
        let mut facts = facts(machine(1, "controlplane"), runs(1, etcd));
        running(&mut facts).stage = Some(stage.to_owned());
        let report = reported(&facts);
        assert_eq!(ready(&report.status).1, want, "{stage} {etcd:?}");
        let node = report.status.node_name;
        assert_eq!(node.is_some(), want == reason::APPLIED, "{stage} {etcd:?}");
    }
    let mut member = machine(1, "controlplane");
    member.status = configured(Duration::from_hours(1), Some("node-1"));
    let report = reported(&facts(member, runs(1, Etcd::Unhealthy)));
    let (status, reason, message) = ready(&report.status);
    assert_eq!((status, reason), ("False", reason::NOT_RUNNING));
    assert!(message.contains("no leader"), "{message}");
}

#[test]
fn a_changed_uuid_is_named_with_its_remedy() {
    let mut member = facts(machine(1, "worker"), runs(1, Etcd::NotRead));
    member.cluster = Ok(existing());
    running(&mut member).identity.uuid = uuid(2);
    let report = reported(&member);
    let (_, found, message) = ready(&report.status);
    assert_eq!(found, reason::IDENTITY_MISMATCH);
    for part in [
        format!("has another UUID, {}", uuid(2)),
        format!("kubectl delete talosmachine {} -n ichor-system", uuid(1)),
        "ichor adopt --cluster prod".to_owned(),
    ] {
        assert!(message.contains(&part), "{message}");
    }
    assert!(!message.contains("reclaim"), "{message}");
}

#[test]
fn the_identity_of_a_running_machine_is_compared() {
    // The UUID of the first machine in the other byte order.
    let swapped = "44454c4c-4200-1035-8052-b4c04f463101";
    for (uuid, serial, want) in [
        (uuid(1).as_str(), "SN-1", reason::APPLIED),
        (swapped, "SN-1", reason::APPLIED),
        (swapped, "other", reason::CONFLICT),
        (uuid(2).as_str(), "SN-2", reason::IDENTITY_MISMATCH),
    ] {
        let mut facts = facts(machine(1, "worker"), runs(1, Etcd::NotRead));
        // A machine that runs is read in every cluster.
        facts.cluster = Ok(existing());
        let seen = &mut running(&mut facts).identity;
        (seen.uuid, seen.serial) = (uuid.to_owned(), serial.to_owned());
        let report = reported(&facts);
        let (_, reason, message) = ready(&report.status);
        assert_eq!(reason, want, "{uuid} {serial}");
        assert_eq!(
            message.contains("keeps its data"),
            want != reason::APPLIED,
            "{message}"
        );
    }
}

#[test]
fn a_worker_waits_for_a_control_plane() {
    let mut control_plane = machine(2, "controlplane");
    let mut facts = facts(machine(1, "worker"), in_maintenance(1));
    for control_planes in [vec![], vec![stored(control_plane.clone())]] {
        facts.others.control_planes = control_planes;
        let report = reported(&facts);
        assert_eq!(ready(&report.status).1, reason::AWAITING_CONTROL_PLANE);
    }
    let runs = self::facts(control_plane.clone(), runs(2, Etcd::Member));
    control_plane.status = Some(reported(&runs).status);
    facts.others.control_planes = vec![stored(control_plane)];
    assert!(matches!(plan(&facts), Plan::Configure(_)));
}

#[test]
fn a_request_that_acts_on_a_machine_is_found() {
    let machine = machine(1, "controlplane");
    for (phase, want) in [
        ("InProgress", Some("talosoperation/one")),
        ("Completed", None),
    ] {
        let operation = json!({
            "metadata": {"name": "one"}, "status": {"phase": phase},
            "spec": {"clusterRef": {"name": "prod"}, "kind": "reboot", "node": {"name": "node-1", "machine": uuid(1)}},
        });
        let operation = Parsed::read(&operation).expect("an operation");
        let found = actor(&machine, [], [&operation]).map(|actor| actor.to_string());
        assert_eq!(found.as_deref(), want, "{phase}");
    }
    let reclaim = |phase: &str| {
        let object = json!({
            "metadata": {"name": "two", "uid": "two"}, "spec": {"address": "10.5.0.1"}, "status": {"phase": phase},
        });
        Parsed::read(&object).expect("a request")
    };
    for (phase, want) in [
        ("Inspecting", Some("machinereclaim/two")),
        ("Refused", None),
    ] {
        let found = actor(&machine, [&reclaim(phase)], []).map(|actor| actor.to_string());
        assert_eq!(found.as_deref(), want, "{phase}");
    }
}
