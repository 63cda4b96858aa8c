//! Tests when a control plane bootstraps etcd.

use super::*;

fn witness(facts: &mut Facts, status: Option<TalosMachineStatus>, trace: Trace) {
    let mut other = machine(2, "controlplane");
    other.status = status;
    let evidence = evidence(facts);
    evidence.control_planes.push((stored(other), trace));
}

fn discover(facts: &mut Facts, hostname: &str, address: &str) {
    let evidence = evidence(facts);
    evidence.discovered.push(Discovered {
        hostname: hostname.to_owned(),
        addresses: vec![address.parse().expect("an address")],
    });
}

/// What a control plane without etcd finds, and what it waits for. Without a reason, it bootstraps etcd.
const CLUSTERS: [(&str, Change, Option<&str>); 31] = [
    ("a new cluster", |_| (), None),
    (
        "a pause",
        |it| it.machine.spec.paused = Some(true),
        Some(reason::AWAITING_BOOTSTRAP),
    ),
    (
        "nobody was asked",
        |it| it.checks.evidence = Fetched::NotNeeded,
        Some(reason::AWAITING_BOOTSTRAP),
    ),
    (
        "a machine that waits for its configuration",
        |it| witness(it, None, Trace::Maintenance),
        None,
    ),
    (
        "a control plane that does not respond",
        |it| witness(it, None, Trace::Unknown),
        Some(reason::AWAITING_BOOTSTRAP),
    ),
    (
        "a member",
        |it| witness(it, None, Trace::Etcd),
        Some(reason::AWAITING_BOOTSTRAP),
    ),
    (
        "one that Ichor has configured, and that never joined",
        |it| witness(it, configured(Duration::from_hours(1), None), Trace::Idle),
        None,
    ),
    (
        "one that was a member",
        |it| {
            let status = configured(Duration::from_hours(1), Some("node-2"));
            witness(it, status, Trace::Idle);
        },
        Some(reason::AWAITING_BOOTSTRAP),
    ),
    (
        "one whose status was lost",
        |it| witness(it, None, Trace::Idle),
        Some(reason::AWAITING_BOOTSTRAP),
    ),
    (
        "one that was a member and is in maintenance mode",
        |it| {
            let status = configured(Duration::from_hours(1), Some("node-2"));
            witness(it, status, Trace::Maintenance);
        },
        Some(reason::AWAITING_BOOTSTRAP),
    ),
    (
        "one that got the lost Bootstrap",
        |it| {
            let mut cluster = recorded(2, "boot-9", false);
            let retry = (RETRY.to_owned(), "true".to_owned());
            cluster.annotations_mut().extend([retry]);
            it.cluster = Ok(cluster);
            it.ages.bootstrap = SETTINGS.bootstrap;
            witness(it, configured(Duration::from_hours(1), None), Trace::Idle);
        },
        Some(reason::AWAITING_BOOTSTRAP),
    ),
    (
        "a cluster that Ichor did not create",
        |it| it.cluster = Ok(existing()),
        Some(reason::JOINING),
    ),
    (
        "control planes that Ichor does not know",
        |it| evidence(it).kubernetes_answers = true,
        Some(reason::JOINING),
    ),
    (
        "the cluster in which Ichor runs",
        |it| {
            let mut own = cluster();
            own.spec.kubernetes_access = AccessMode::OwnCluster;
            it.cluster = Ok(own);
        },
        Some(reason::JOINING),
    ),
    (
        "restored without statuses, while the machine boots",
        |it| it.machine.status = None,
        Some(reason::AWAITING_BOOTSTRAP),
    ),
    (
        "the status of the cluster was lost, and the machine was a member",
        |it| it.machine.status = configured(Duration::from_hours(1), Some("node-1")),
        Some(reason::AWAITING_BOOTSTRAP),
    ),
    (
        "restored without statuses, and a person says that it has no etcd",
        |it| {
            it.machine.status = None;
            let mut cluster = cluster();
            let retry = (RETRY.to_owned(), "true".to_owned());
            cluster.annotations_mut().extend([retry]);
            it.cluster = Ok(cluster);
        },
        None,
    ),
    (
        "Talos has just started to look for control planes",
        |it| evidence(it).discovering_for = Duration::ZERO,
        Some(reason::AWAITING_BOOTSTRAP),
    ),
    (
        "Talos has discovered a control plane without a TalosMachine",
        |it| discover(it, "node-9", "10.5.0.9"),
        Some(reason::AWAITING_BOOTSTRAP),
    ),
    (
        "Talos has discovered the machine itself",
        |it| discover(it, "talos-1", "10.5.0.1"),
        None,
    ),
    (
        "Talos has discovered the machine itself, which is behind NAT",
        |it| discover(it, "Node-1.example.com", "192.168.0.1"),
        None,
    ),
    (
        "Talos has discovered one that never joined",
        |it| {
            witness(it, configured(Duration::from_hours(1), None), Trace::Idle);
            discover(it, "talos-2", "10.5.0.2");
        },
        None,
    ),
    (
        "Talos has discovered one that never joined, which is behind NAT",
        |it| {
            witness(it, configured(Duration::from_hours(1), None), Trace::Idle);
            discover(it, "node-2", "192.168.0.2");
        },
        None,
    ),
    (
        "Talos has discovered one with the name of a machine in maintenance mode",
        |it| {
            witness(it, None, Trace::Maintenance);
            discover(it, "node-2", "192.168.0.2");
        },
        Some(reason::AWAITING_BOOTSTRAP),
    ),
    (
        "restored, and its control planes have no TalosMachine",
        |it| {
            let since = ago(Duration::from_hours(3)).map(|at| at.0);
            evidence(it).secrets_since = since;
        },
        Some(reason::AWAITING_BOOTSTRAP),
    ),
    (
        "with older secrets, and a person says that it has no etcd",
        |it| {
            evidence(it).secrets_since = None;
            let mut cluster = cluster();
            let retry = (RETRY.to_owned(), "true".to_owned());
            cluster.annotations_mut().extend([retry]);
            it.cluster = Ok(cluster);
        },
        None,
    ),
    (
        "a member that reboots",
        |it| {
            it.machine.status = configured(Duration::from_hours(1), Some("node-1"));
            it.cluster = Ok(recorded(1, "boot-1", true));
        },
        Some(reason::NOT_RUNNING),
    ),
    (
        "recorded for another machine",
        |it| it.cluster = Ok(recorded(2, "boot-9", false)),
        Some(reason::BOOTSTRAPPING),
    ),
    (
        "recorded on this boot",
        |it| it.cluster = Ok(recorded(1, "boot-2", false)),
        Some(reason::BOOTSTRAPPING),
    ),
    (
        "etcd has started on another machine",
        |it| it.cluster = Ok(recorded(2, "boot-9", true)),
        Some(reason::JOINING),
    ),
    (
        "an operation",
        |it| it.requests.actor = Some(Actor::Operation("one".to_owned())),
        Some(reason::OPERATION_IN_PROGRESS),
    ),
];

#[test]
fn etcd_is_bootstrapped_only_in_a_cluster_without_it() {
    for (what, change, want) in CLUSTERS {
        let mut facts = without_etcd();
        change(&mut facts);
        match (plan(&facts), want) {
            (Plan::Bootstrap(_), None) => {}
            (Plan::Report(report), Some(want)) => {
                assert_eq!(ready(&report.status).1, want, "{what}");
            }
            (other, _) => panic!("{what}: {other:?}"),
        }
    }
}

/// Talos may accept a Bootstrap and lose it. Only a person starts another attempt.
#[test]
fn a_lost_bootstrap_is_reported_and_repeated_on_request() {
    let rows: [(&str, &str, Duration, bool); 3] = [
        ("recent", "boot-2", Duration::ZERO, false),
        ("after ten minutes", "boot-2", SETTINGS.bootstrap, true),
        ("after a reboot", "boot-1", Duration::ZERO, true),
    ];
    for (what, boot, age, lost) in rows {
        let mut facts = without_etcd();
        let mut cluster = recorded(1, boot, false);
        facts.cluster = Ok(cluster.clone());
        facts.ages.bootstrap = age;
        let report = reported(&facts);
        let conditions = report.cluster.clone().unwrap_or_default().conditions;
        let is_reported = conditions.iter().any(|one| one.type_ == BOOTSTRAP_LOST);
        assert_eq!(is_reported, lost, "{what}");
        let reason = ready(&report.status).1 == reason::BOOTSTRAP_LOST;
        assert_eq!(reason, lost, "{what}");

        // A new leader does not wait again.
        let mut known = facts.clone();
        let status = report.cluster.clone().or_else(|| cluster.status.clone());
        cluster.status = status;
        (known.ages.bootstrap, known.cluster) = (Duration::ZERO, Ok(cluster.clone()));
        let reason = ready(&reported(&known).status).1 == reason::BOOTSTRAP_LOST;
        assert_eq!(reason, lost, "{what}: after a restart");

        cluster
            .annotations_mut()
            .insert(RETRY.to_owned(), "true".to_owned());
        facts.cluster = Ok(cluster);
        match plan(&facts) {
            Plan::Bootstrap(_) => assert!(lost, "{what}"),
            Plan::Report(report) => assert!(report.removes_retry && !lost, "{what}"),
            other => panic!("{what}: {other:?}"),
        }
        witness(&mut facts, None, Trace::Unknown);
        let report = reported(&facts);
        assert_eq!(report.removes_retry, !lost, "{what}: the request remains");
    }
}

#[test]
fn a_retry_is_removed_when_etcd_runs() {
    let mut facts = facts(machine(1, "controlplane"), runs(1, Etcd::Member));
    let mut cluster = recorded(1, "boot-2", true);
    cluster
        .annotations_mut()
        .insert(RETRY.to_owned(), "true".to_owned());
    facts.cluster = Ok(cluster);
    assert!(reported(&facts).removes_retry);
}

#[test]
fn etcd_data_on_any_control_plane_prevents_a_retry() {
    let changes: [Change; 2] = [
        |it| evidence(it).may_have_data = true,
        |it| witness(it, configured(Duration::from_hours(1), None), Trace::Data),
    ];
    for change in changes {
        let mut facts = without_etcd();
        let mut cluster = recorded(1, "boot-1", false);
        let retry = (RETRY.to_owned(), "true".to_owned());
        cluster.annotations_mut().extend([retry]);
        facts.cluster = Ok(cluster);
        assert!(matches!(plan(&facts), Plan::Bootstrap(_)));
        change(&mut facts);
        let report = reported(&facts);
        let message = ready(&report.status).2;
        assert!(message.contains("/var/lib/etcd"), "{message}");
    }
}

#[test]
fn a_bootstrap_is_not_lost_when_another_machine_answers() {
    for (number, lost) in [(1, true), (2, false)] {
        let mut facts = without_etcd();
        facts.cluster = Ok(recorded(1, "boot-1", false));
        facts.reading = runs(number, Etcd::Absent);
        assert_eq!(reported(&facts).cluster.is_some(), lost, "{number}");
    }
}

#[test]
fn a_bootstrap_is_lost_at_once_if_its_machine_is_in_maintenance_mode() {
    for (what, recipient, answering, completed, lost) in [
        ("its machine", 1, 1, false, true),
        ("another machine at its address", 1, 2, false, false),
        ("another control plane", 2, 1, false, false),
        ("etcd has started before", 1, 1, true, false),
    ] {
        let mut facts = without_etcd();
        facts.cluster = Ok(recorded(recipient, "boot-2", completed));
        facts.reading = in_maintenance(answering);
        let seen = waiting(&mut facts);
        seen.boot_id = None;
        OTHER_PIN.clone_into(&mut seen.fingerprint);
        let conditions = reported(&facts).cluster.unwrap_or_default().conditions;
        let is_reported = conditions.iter().any(|one| one.type_ == BOOTSTRAP_LOST);
        assert_eq!(is_reported, lost, "{what}");
    }
}

#[test]
fn the_oldest_control_plane_bootstraps_unless_another_one_got_the_last_attempt() {
    let mut facts = without_etcd();
    let mut older = machine(2, "controlplane");
    older.metadata.creation_timestamp = ago(Duration::from_hours(2));
    older.status = configured(Duration::from_mins(1), None);
    witness(&mut facts, older.status.clone(), Trace::Idle);
    facts.others.control_planes = vec![stored(older)];
    let status = reported(&facts).status;
    assert!(ready(&status).2.contains("will bootstrap etcd first"));

    let mut cluster = recorded(1, "boot-1", false);
    let retry = (RETRY.to_owned(), "true".to_owned());
    cluster.annotations_mut().extend([retry]);
    facts.cluster = Ok(cluster);
    assert!(matches!(plan(&facts), Plan::Bootstrap(_)));
}

#[test]
fn a_control_plane_waits_for_a_person_after_a_restore_was_deleted() {
    use ichor_crds::conditions::{
        ETCD_WIPED,
        cluster::{RESTORE_DELETED, RESTORING},
    };
    for (of_cluster, want) in [(RESTORING, false), (RESTORE_DELETED, true)] {
        let (mut facts, mut cluster) = (without_etcd(), recorded(1, "boot-1", true));
        let status = cluster.status.get_or_insert_default();
        status.etcd_wipe = Some(ichor_crds::EtcdWipe {
            wiped_at: k8s_openapi::apimachinery::pkg::apis::meta::v1::Time(facts.now),
            restore_deleted: of_cluster == RESTORE_DELETED,
        });
        let conditions = &mut status.conditions;
        ichor_crds::condition(
            conditions, ETCD_WIPED, true, of_cluster, "", None, facts.now,
        );
        facts.cluster = Ok(cluster);
        let waits = ready(&reported(&facts).status).1 == reason::RESTORE_DELETED;
        assert_eq!(waits, want, "{of_cluster}");
    }
}

/// Other reconcilers write the status of the cluster while a machine is read, so a needless write would cause conflicts.
#[test]
fn a_member_of_etcd_reports_to_its_cluster_only_once() {
    for completed in [false, true] {
        let mut facts = without_etcd();
        facts.cluster = Ok(recorded(1, "boot-2", completed));
        facts.reading = runs(1, Etcd::Member);
        assert_eq!(reported(&facts).cluster.is_none(), completed);
    }
}
