//! Tests the plans for what was read.

use super::*;
use crate::talos::calls::Cause;
use crate::talos::identity::Sign;
use ichor_crds::conditions::UUID_MISMATCH;
use ichor_crds::{
    LocalReference, MachineIdentity, MachineReclaimSpec, MachineRole, ReclaimInspection,
    ReclaimProgress, ResetRecord,
};
use k8s_openapi::jiff::Timestamp;

const UUID: &str = "4c4c4544-0042-3510-8052-b4c04f463133";

/// Represents the connection on which the machine was read.
type Proof = &'static str;

const SETTINGS: Settings = Settings {
    allow_local_addresses: false,
    recheck: Duration::from_secs(30),
    watch: Duration::from_secs(5),
    observe_timeout: Duration::from_mins(2),
    overdue: Duration::from_mins(30),
    consent: Duration::from_mins(15),
    history: Duration::from_hours(24),
};

fn at(second: i64) -> Timestamp {
    Timestamp::from_second(second).expect("a time")
}

fn identity() -> MachineIdentity {
    MachineIdentity {
        uuid: UUID.to_owned(),
        serial: "5B5RF13".to_owned(),
        macs: vec!["02:00:00:00:00:07".to_owned()],
    }
}

fn findings() -> Findings {
    Findings {
        facts: Facts {
            inspection: ReclaimInspection {
                identity: identity(),
                role: Some(MachineRole::Worker),
                hostname: Some("worker-7".to_owned()),
                managed_cluster: Some("prod".to_owned()),
                stage: Some("running".to_owned()),
                boot_id: Some("boot-1".to_owned()),
                ..ReclaimInspection::default()
            },
            cluster_id_agrees: true,
            ..Facts::default()
        },
        ..Findings::default()
    }
}

/// A new request at `second`.
fn new(second: i64) -> Snapshot {
    let spec = MachineReclaimSpec {
        address: "10.5.0.7".to_owned(),
        cluster_ref: Some(LocalReference::new("prod")),
        cluster_credentials: Some(true),
        ..MachineReclaimSpec::default()
    };
    let mut request = MachineReclaim::new("reclaim-1", spec);
    request.metadata.uid = Some("uid-1".to_owned());
    Snapshot {
        now: at(second),
        request,
        competitors: Vec::new(),
        cluster_found: true,
        known: Duration::ZERO,
    }
}

fn report_of(plan: Plan<Proof>) -> Report {
    match plan {
        Plan::Report(report) => report,
        other => panic!("more than a status: {other:?}"),
    }
}

/// Decides, and returns the request after its status was written.
fn step(snapshot: &mut Snapshot, reading: Reading<Proof>) -> Next {
    let report = report_of(decide(snapshot, reading, &SETTINGS));
    snapshot.request.status = report.status.or(snapshot.request.status.take());
    report.next
}

/// A request that was inspected, and to which a person has consented.
fn consented() -> Snapshot {
    let mut snapshot = new(10);
    step(&mut snapshot, Reading::Nothing);
    step(&mut snapshot, Reading::Inspection(Box::new(findings())));
    snapshot.request.spec.confirm_uuid = Some(UUID.to_owned());
    step(&mut snapshot, Reading::Nothing);
    snapshot
}

#[test]
fn a_request_goes_from_inspection_to_consent_to_reset() {
    let mut snapshot = new(10);
    assert_eq!(visit(&snapshot, &SETTINGS), Visit::Nothing);
    let next = step(&mut snapshot, Reading::Nothing);
    assert_eq!(next, Next::After(Duration::ZERO));
    assert_eq!(snapshot.status().phase, ReclaimPhase::Inspecting);
    assert_eq!(visit(&snapshot, &SETTINGS), Visit::Inspection);
    let next = step(&mut snapshot, Reading::Inspection(Box::new(findings())));
    assert_eq!(next, Next::OnEvent);
    assert_eq!(snapshot.status().phase, ReclaimPhase::AwaitingConfirmation);
    assert_eq!(visit(&snapshot, &SETTINGS), Visit::Nothing);
    snapshot.request.spec.confirm_uuid = Some(UUID.to_owned());
    assert_eq!(visit(&snapshot, &SETTINGS), Visit::Nothing, "first noted");
    step(&mut snapshot, Reading::Nothing);
    let lock = None;
    assert_eq!(visit(&snapshot, &SETTINGS), Visit::Reset { lock });
    let plan = decide(
        &snapshot,
        Reading::Fresh(Box::new(findings()), "proof"),
        &SETTINGS,
    );
    let Plan::Reset(plan) = plan else {
        panic!("no reset: {plan:?}");
    };
    let status = plan.status().clone();
    assert_eq!(status.phase, ReclaimPhase::Resetting);
    assert!(status.reset.is_some() && status.tries.is_some_and(|tries| tries.count == 1));
}

/// [wrong-uuid-can-be-corrected]: the right UUID in the other byte order is also wrong [accept-both-byte-orders].
#[test]
fn a_wrong_uuid_can_be_corrected() {
    let mut snapshot = new(10);
    step(&mut snapshot, Reading::Nothing);
    step(&mut snapshot, Reading::Inspection(Box::new(findings())));
    for (typed, is_wrong) in [
        ("5f1e0000-0042-3510-8052-b4c04f463133", true),
        ("44454c4c-4200-1035-8052-b4c04f463133", true),
        (UUID, false),
    ] {
        snapshot.request.spec.confirm_uuid = Some(typed.to_owned());
        assert_eq!(visit(&snapshot, &SETTINGS), Visit::Nothing, "{typed}");
        step(&mut snapshot, Reading::Nothing);
        let status = snapshot.status();
        assert_eq!(status.phase, ReclaimPhase::AwaitingConfirmation, "{typed}");
        assert!(status.reset.is_none(), "{typed}");
        let is_reported = status.conditions.iter().any(|one| {
            one.type_ == UUID_MISMATCH
                && one.status == "True"
                && one.reason == reason::UUID_MISMATCH
        });
        assert_eq!(is_reported, is_wrong, "{typed}");
        let resets = visit(&snapshot, &SETTINGS) == Visit::Reset { lock: None };
        assert_eq!(resets, !is_wrong, "{typed}");
    }
}

/// A consent alone does not reset a machine.
#[test]
fn a_reset_requires_a_fresh_reading() {
    let snapshot = consented();
    for reading in [
        Reading::Nothing,
        Reading::Failed(ReadFailure::new(Cause::Unreachable, "no answer")),
        Reading::Inspection(Box::new(findings())),
    ] {
        let report = report_of(decide(&snapshot, reading, &SETTINGS));
        assert!(report.status.is_none_or(|status| status.reset.is_none()));
    }
}

#[test]
fn a_change_before_the_record_prevents_the_reset() {
    type Change = fn(&mut Findings);
    let changes: [(&str, Change); 3] = [
        (reason::CONFLICT, |findings| {
            findings.competitors.push(CompetingReclaim {
                name: "reclaim-0".to_owned(),
                uid: "uid-0".to_owned(),
                created: None,
                address: "10.5.0.8".to_owned(),
                uuid: UUID.parse().ok(),
                recorded: true,
                active: true,
            });
        }),
        (reason::REFUSED, |findings| {
            findings.approved.push(ApprovedMachine {
                uuid: UUID.parse().expect("a UUID"),
                name: "worker-7".to_owned(),
                cluster: "prod".to_owned(),
                sign: Sign::Uuid,
                elsewhere: false,
            });
        }),
        (reason::CHANGED_AFTER_CONSENT, |findings| {
            findings.facts.inspection.hostname = Some("other".to_owned());
        }),
    ];
    for (reason, change) in changes {
        let mut findings = findings();
        change(&mut findings);
        let reading = Reading::Fresh(Box::new(findings), "proof");
        let report = report_of(decide(&consented(), reading, &SETTINGS));
        let status = report.status.expect("a status");
        assert_eq!(status.phase, ReclaimPhase::Refused, "{reason}");
        assert!(status.conditions.iter().any(|one| one.reason == reason));
    }
}

/// A request whose reset was recorded at second 100.
fn recorded(second: i64) -> Snapshot {
    let mut snapshot = consented();
    let status = snapshot.request.status.as_mut().expect("a status");
    status.reset = Some(ResetRecord {
        recorded_at: Some(Time(at(100))),
        identity: identity(),
        boot_id: Some("boot-1".to_owned()),
        graceful: true,
        ..ResetRecord::default()
    });
    status.phase = ReclaimPhase::Resetting;
    snapshot.now = at(second);
    snapshot.known = Duration::from_secs(second.unsigned_abs() - 100);
    snapshot
}

fn back() -> Observation {
    Observation {
        presence: Presence::Maintenance {
            boot_id: Some("boot-2".to_owned()),
        },
        address: "10.5.0.7".to_owned(),
        is_reconfigured: false,
    }
}

#[test]
fn the_result_of_a_check_decides_what_is_read_next() {
    let silent = recorded(110);
    assert_eq!(visit(&silent, &SETTINGS), Visit::Effect);
    let read = |snapshot: &Snapshot, observation: Observation| {
        follow_up(snapshot, &observation, &SETTINGS)
    };
    assert_eq!(
        read(
            &silent,
            Observation {
                presence: Presence::Silence,
                ..back()
            }
        ),
        FollowUp::Members
    );
    assert_eq!(read(&silent, back()), FollowUp::Node);
    let mut gone = recorded(110);
    let status = gone.request.status.as_mut().expect("a status");
    status.progress = Some(ReclaimProgress {
        member_gone_at: Some(Time(at(105))),
        ..ReclaimProgress::default()
    });
    assert_eq!(
        read(
            &gone,
            Observation {
                presence: Presence::Silence,
                ..back()
            }
        ),
        FollowUp::Nothing
    );
}

#[test]
fn a_request_ends_when_its_machine_is_back_and_its_node_is_deleted_or_kept() {
    let mut snapshot = recorded(200);
    let node = Ok(NodeObservation::Found {
        name: "worker-7".to_owned(),
        system_uuid: UUID.to_owned(),
    });
    let seen = Followed {
        observation: back(),
        member_gone: false,
        node,
    };
    let plan = decide::<Proof>(&snapshot, Reading::Effect(Box::new(seen)), &SETTINGS);
    let Plan::CleanUp(cleanup) = plan else {
        panic!("no cleanup: {plan:?}");
    };
    assert!(matches!(cleanup.node, Ok(NodeStep::Delete { .. })));
    assert!(!cleanup.returned.phase.is_final());
    snapshot.request.status = Some(cleanup.returned);

    let failed = || NodeOutcome::Failed("it does not answer".to_owned());
    for (what, outcome, second, phase) in [
        (
            "deleted",
            NodeOutcome::Settled("deleted".to_owned()),
            201,
            Some(ReclaimPhase::Done),
        ),
        ("changed", NodeOutcome::Changed, 201, None),
        (
            "changed again and again",
            NodeOutcome::Changed,
            230,
            Some(ReclaimPhase::AwaitingMaintenance),
        ),
        (
            "changed for long",
            NodeOutcome::Changed,
            2_001,
            Some(ReclaimPhase::Done),
        ),
        (
            "unavailable",
            failed(),
            201,
            Some(ReclaimPhase::AwaitingMaintenance),
        ),
        (
            "unavailable for long",
            failed(),
            2_001,
            Some(ReclaimPhase::Done),
        ),
    ] {
        snapshot.now = at(second);
        snapshot.known = Duration::from_secs(second.unsigned_abs());
        let report = finish(&snapshot, outcome, &SETTINGS);
        assert_eq!(report.status.map(|status| status.phase), phase, "{what}");
    }
}
