//! Tests the records of the first configuration and of the Bootstrap.

use super::*;

#[test]
fn a_configuration_is_ordered_only_after_its_record_was_stored() {
    type Change = fn(&mut TalosMachine);
    let mut facts = facts(machine(1, "controlplane"), in_maintenance(1));
    // The API server stores whole seconds.
    facts.now = now() + SignedDuration::from_millis(700);
    let rendered = rendered(&facts);
    let decided = || match plan(&facts) {
        Plan::Configure(plan) => *plan,
        other => panic!("{other:?}"),
    };
    let stored = machine(1, "controlplane");
    let mut recorded = stored.clone();
    recorded.status = decided().status(&stored, &rendered);
    let recorded: TalosMachine = read_again(&recorded);
    let status = recorded.status.as_ref().expect("a record");
    assert_eq!(status.boot_id.as_deref(), Some("boot-1"));
    assert!(decided().recorded(&recorded).is_some());
    assert!(decided().recorded(&stored).is_none(), "not stored");
    let changes: [(&str, Change); 4] = [
        ("another object", |it| it.metadata.uid = None),
        ("deleted", |it| {
            it.metadata.deletion_timestamp = ago(Duration::ZERO);
        }),
        ("not approved", |it| it.spec.approval = Approval::Rejected),
        ("recorded by another process", |it| {
            it.status = configured(Duration::ZERO, None);
        }),
    ];
    for (what, change) in changes {
        let mut live = stored.clone();
        change(&mut live);
        assert_eq!(decided().status(&live, &rendered), None, "{what}");
    }
    let latest = self::rendered(&self::facts(machine(2, "worker"), in_maintenance(2)));
    let status = decided().status(&stored, &latest);
    assert_eq!(status, None, "a store was late");
    let mut seen = stored.clone();
    seen.status.get_or_insert_default().talos_version = Some("v1.13.2".to_owned());
    let status = decided().status(&seen, &rendered);
    assert!(status.is_some(), "discovery has seen it");
}

#[test]
fn a_bootstrap_is_ordered_only_after_its_record_was_stored() {
    let mut facts = without_etcd();
    facts.now = now() + SignedDuration::from_millis(700);
    let decided = || match plan(&facts) {
        Plan::Bootstrap(plan) => *plan,
        other => panic!("{other:?}"),
    };
    let mut written = cluster();
    written.status = decided().status(&cluster());
    let recorded: TalosCluster = read_again(&written);
    assert!(decided().recorded(&recorded).is_some());
    let mut another = recorded.clone();
    let record = another.status.get_or_insert_default().bootstrap.as_mut();
    record.expect("a record").recorded_at = ago(Duration::from_secs(9));
    for other in [another, cluster()] {
        assert!(decided().recorded(&other).is_none(), "{other:?}");
    }
}

#[test]
fn a_record_is_removed_only_if_the_machine_did_not_take_the_configuration() {
    type Change = fn(&mut TalosMachineStatus);
    let refused = |cause| Answer::NotCarriedOut {
        cause,
        why: "it is busy".to_owned(),
    };
    let mut recorded = machine(1, "worker");
    recorded.status = configured(Duration::ZERO, None);
    let answered = |live: &TalosMachine, answer: &Answer| {
        crate::machines::configured(live, &recorded, None, answer, now())
    };
    for answer in [Answer::Accepted, Answer::Unknown] {
        assert_eq!(answered(&recorded, &answer), None, "{answer:?}");
    }
    let answer = refused(NotCarriedOut::Refused);
    let status = answered(&recorded, &answer).expect("a status");
    assert_eq!(
        (status.applied_hash.clone(), status.boot_id.clone()),
        (None, None)
    );
    assert_eq!(ready(&status).1, reason::APPLY_FAILED);
    let others: [(&str, Change); 2] = [
        ("of another boot", |it| {
            it.boot_id = Some("boot-2".to_owned());
        }),
        ("of another process, on the same boot", |it| {
            it.applied_at = ago(Duration::from_secs(9));
        }),
    ];
    for (what, change) in others {
        let mut another = recorded.clone();
        change(another.status.get_or_insert_default());
        assert_eq!(answered(&another, &answer), None, "a record {what}");
    }
}

/// An earlier Bootstrap may have created etcd, so its record must not disappear with that of the next one.
#[test]
fn a_bootstrap_that_was_not_carried_out_leaves_the_previous_record() {
    let refused = |cause| Answer::NotCarriedOut {
        cause,
        why: "it is busy".to_owned(),
    };
    let mut lost = without_etcd();
    lost.cluster = Ok(recorded(2, "boot-1", false));
    lost.ages.bootstrap = SETTINGS.bootstrap;
    let lost = reported(&lost).cluster.expect("a lost Bootstrap");
    let completed = recorded(2, "boot-1", true).status;
    let recorded = recorded(1, "boot-2", false);
    for before in [None, Some(lost), completed] {
        let answered = |answer| bootstrapped(&recorded, &recorded, before.as_ref(), &answer, now());
        for cause in [NotCarriedOut::Refused, NotCarriedOut::NotWritten] {
            let status = answered(refused(cause));
            assert_eq!(status, Some(before.clone().unwrap_or_default()));
        }
        let accepted = answered(Answer::Accepted).and_then(|status| status.bootstrap);
        assert!(accepted.is_some_and(|record| record.accepted_at.is_some()));
        // The machine has data of etcd.
        for answer in [Answer::Unknown, refused(NotCarriedOut::Unsupported)] {
            assert_eq!(answered(answer), None);
        }
    }
}

/// [read-live-before-acting]
#[test]
fn a_bootstrap_is_not_recorded_if_a_cache_was_stale() {
    type Change<K> = (&'static str, fn(&mut K));
    let facts = without_etcd();
    let Plan::Bootstrap(decided) = plan(&facts) else {
        panic!("no Bootstrap");
    };
    assert!(decided.is_for(&facts.machine) && decided.status(&cluster()).is_some());
    let machines: [Change<TalosMachine>; 3] = [
        ("another object", |it| it.metadata.uid = None),
        ("deleted", |it| {
            it.metadata.deletion_timestamp = ago(Duration::ZERO);
        }),
        ("paused", |it| it.spec.paused = Some(true)),
    ];
    for (what, change) in machines {
        let mut live = facts.machine.clone();
        change(&mut live);
        assert!(!decided.is_for(&live), "{what}");
    }
    let clusters: [Change<TalosCluster>; 4] = [
        ("another object", |it| it.metadata.uid = Some(uuid(9))),
        ("deleted", |it| {
            it.metadata.deletion_timestamp = ago(Duration::ZERO);
        }),
        ("paused", |it| it.spec.paused = Some(true)),
        ("recorded", |it| *it = recorded(2, "boot-9", false)),
    ];
    for (what, change) in clusters {
        let mut live = cluster();
        change(&mut live);
        assert_eq!(decided.status(&live), None, "{what}");
    }
}
