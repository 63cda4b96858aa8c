//! Tables for the next step of a reclaim.

use super::*;
use crate::cluster::disruption::Transition as _;
use crate::reclaim::status::Draft;
use ichor_crds::{
    LocalReference, MachineIdentity, MachineRole, NodeView, ReclaimPhase, ResetTries,
};

const UUID: &str = "4c4c4544-0042-3510-8052-b4c04f463133";
const SWAPPED: &str = "44454c4c-4200-1035-8052-b4c04f463133";

fn settings() -> Settings {
    Settings {
        allow_local_addresses: false,
        recheck: Duration::from_secs(30),
        watch: Duration::from_secs(5),
        observe_timeout: Duration::from_mins(2),
        overdue: Duration::from_mins(30),
        consent: Duration::from_mins(15),
        history: Duration::from_hours(90 * 24),
    }
}

fn at(second: i64) -> Timestamp {
    Timestamp::from_second(second).expect("a time")
}

fn seen() -> ReclaimInspection {
    ReclaimInspection {
        identity: MachineIdentity {
            uuid: UUID.to_owned(),
            serial: "5B5RF13".to_owned(),
            macs: vec!["02:00:00:00:00:07".to_owned()],
        },
        role: Some(MachineRole::Worker),
        cluster_id: Some("id".to_owned()),
        managed_cluster: Some("prod".to_owned()),
        stage: Some("running".to_owned()),
        boot_id: Some("boot-1".to_owned()),
        graceful: Some(true),
        ..ReclaimInspection::default()
    }
}

fn request() -> MachineReclaim {
    let mut request = MachineReclaim::new(
        "reclaim-1",
        MachineReclaimSpec {
            address: "10.5.0.7".to_owned(),
            cluster_ref: Some(LocalReference::new("prod")),
            cluster_credentials: Some(true),
            ..MachineReclaimSpec::default()
        },
    );
    request.metadata.uid = Some("uid-1".to_owned());
    request.metadata.creation_timestamp = Some(Time(at(100)));
    request
}

fn snapshot(change: impl FnOnce(&mut MachineReclaim)) -> Snapshot {
    let mut request = request();
    change(&mut request);
    Snapshot {
        now: at(1_000),
        competitors: vec![CompetingReclaim::of(&request)],
        cluster_found: true,
        known: Duration::ZERO,
        request,
    }
}

fn with_status(change: impl FnOnce(&mut MachineReclaimStatus)) -> Snapshot {
    snapshot(|request| {
        let mut status = MachineReclaimStatus {
            phase: ReclaimPhase::AwaitingConfirmation,
            inspection: Some(seen()),
            consented_at: Some(Time(at(900))),
            ..MachineReclaimStatus::default()
        };
        change(&mut status);
        request.status = Some(status);
    })
}

fn ends(step: &Step) -> Option<&'static str> {
    match step {
        Step::End(ending) => Some(ending.reason),
        _ => None,
    }
}

#[test]
fn record_0136_the_node_is_dialled_only_after_the_cluster_was_found() {
    let mut new = snapshot(|_| {});
    assert_eq!(next(&new, &settings()), Step::Inspect);
    new.cluster_found = false;
    let Step::Wait(wait) = next(&new, &settings()) else {
        panic!("it waits");
    };
    assert_eq!(wait.reason, reason::CLUSTER_NOT_FOUND);
    // This also applies after the consent, because the cluster may have been deleted.
    let mut confirmed = with_status(|_| {});
    confirmed.request.spec.confirm_uuid = Some(UUID.to_owned());
    confirmed.cluster_found = false;
    assert!(matches!(next(&confirmed, &settings()), Step::Wait(_)));
}

#[test]
fn a_local_address_ends_the_request_unless_allowed() {
    for address in ["127.0.0.1", "::1", "169.254.0.1", "fe80::1"] {
        let local = snapshot(|request| request.spec.address = address.to_owned());
        assert_eq!(
            ends(&next(&local, &settings())),
            Some(reason::LOCAL_ADDRESS),
            "{address}"
        );
        let allowed = Settings {
            allow_local_addresses: true,
            ..settings()
        };
        assert_eq!(next(&local, &allowed), Step::Inspect, "{address}");
    }
}

#[test]
fn the_refusal_of_wrong_keys_names_a_wipe_that_needs_none() {
    use crate::talos::calls::{Cause, ReadFailure};
    let step = Step::from(ReadFailure::new(Cause::WrongCa, "another CA"));
    assert_eq!(ends(&step), Some(reason::TALOS_CONNECT_FAILED));
    let text = format!("{step:?}");
    assert!(
        text.contains("reset to maintenance mode in its boot menu"),
        "{text}"
    );
}

#[test]
fn a_second_reclaim_of_the_address_is_refused() {
    let mut second = snapshot(|_| {});
    let mut older = request();
    older.metadata.name = Some("reclaim-0".to_owned());
    older.metadata.uid = Some("uid-0".to_owned());
    older.metadata.creation_timestamp = Some(Time(at(50)));
    // It was found by its address and by its UUID.
    let older = CompetingReclaim::of(&older);
    second.competitors.extend([older.clone(), older]);
    let Step::End(ending) = next(&second, &settings()) else {
        panic!("it goes on");
    };
    assert_eq!(ending.reason, reason::CONFLICT);
    let named = ending.result.matches("machinereclaim/reclaim-0").count();
    assert_eq!(named, 1, "{}", ending.result);
}

#[test]
fn it_waits_for_the_typed_uuid() {
    for (typed, want) in [
        (None, Step::AwaitPerson(Consent::Missing)),
        (Some(""), Step::AwaitPerson(Consent::Missing)),
        (
            Some("5f1e0000-0042-3510-8052-b4c04f463133"),
            Step::AwaitPerson(Consent::WrongUuid),
        ),
        (Some("nonsense"), Step::AwaitPerson(Consent::WrongUuid)),
        (Some(SWAPPED), Step::AwaitPerson(Consent::WrongUuid)),
        (Some(UUID), Step::Reset { lock: None }),
        (
            Some("4C4C4544-0042-3510-8052-B4C04F463133"),
            Step::Reset { lock: None },
        ),
    ] {
        let mut waiting = with_status(|_| {});
        waiting.request.spec.confirm_uuid = typed.map(str::to_owned);
        assert_eq!(next(&waiting, &settings()), want, "{typed:?}");
    }
}

#[test]
fn a_wrong_uuid_stays_in_awaiting_confirmation() {
    let waiting = with_status(|_| {});
    let status = Draft::of(&waiting.request, at(1))
        .awaiting(&Consent::WrongUuid)
        .finish();
    assert_eq!(status.phase, ReclaimPhase::AwaitingConfirmation);
    assert!(
        status
            .conditions
            .iter()
            .any(|c| c.type_ == "UUIDMismatch" && c.status == "True")
    );
}

#[test]
fn record_0136_force_needs_the_typed_cluster_name() {
    for (typed, given) in [
        (None, false),
        (Some("stage"), false),
        (Some("PROD"), false),
        (Some("prod"), true),
    ] {
        let mut waiting = with_status(|status| {
            status
                .inspection
                .as_mut()
                .expect("there")
                .cluster_name_needed = Some("prod".to_owned());
        });
        waiting.request.spec.confirm_uuid = Some(UUID.to_owned());
        waiting.request.spec.confirm_cluster_name = typed.map(str::to_owned);
        let want = if given {
            Step::Reset { lock: None }
        } else {
            Step::AwaitPerson(Consent::ClusterName("prod".to_owned()))
        };
        assert_eq!(next(&waiting, &settings()), want, "{typed:?}");
    }
}

#[test]
fn the_lock_is_taken_for_a_control_plane_of_a_managed_cluster() {
    let lock = |role, managed: Option<&str>, id: Option<&str>| {
        lock_of(&ReclaimInspection {
            role: Some(role),
            managed_cluster: managed.map(str::to_owned),
            cluster_id: id.map(str::to_owned),
            ..seen()
        })
    };
    let of = |id| lock(MachineRole::ControlPlane, None, id).expect("a lock");
    assert_eq!(
        lock(MachineRole::ControlPlane, Some("prod"), Some("id")).as_deref(),
        Some("prod")
    );
    assert_eq!(lock(MachineRole::Worker, Some("prod"), Some("id")), None);
    assert_eq!(lock(MachineRole::Worker, None, Some("id")), None);
    // For a cluster that Ichor does not manage, every version and process must use the same name.
    let id = "R59LxzvJlWAmVWCyrmz1NNvMlqKjbGhAKq0Jmfv6C/0=";
    assert_eq!(of(Some(id)), of(Some(id)));
    assert_eq!(of(Some("id")), "unmanaged-a56145270ce6b3be");
    assert!(of(Some(id)) != of(Some("id")) && of(None) != of(Some("id")));
    assert!(ichor_crds::is_object_name(&of(Some(id))));
}

#[test]
fn a_control_plane_is_in_transition_from_the_record_until_it_has_left() {
    let of = |change: fn(&mut MachineReclaimStatus)| {
        let snapshot = with_status(|status| {
            let seen = status.inspection.as_mut().expect("there");
            seen.role = Some(MachineRole::ControlPlane);
            seen.managed_cluster = None;
            status.reset = Some(ResetRecord::default());
            change(status);
        });
        snapshot.request.cluster()
    };
    let lock = "unmanaged-a56145270ce6b3be".to_owned();
    assert_eq!(of(|_| {}), Some(lock));
    assert_eq!(of(|status| status.reset = None), None);
    assert_eq!(of(|status| status.phase = ReclaimPhase::Failed), None);
    assert_eq!(of(|status| status.inspection = None), None);
}

#[test]
fn a_record_that_is_found_is_never_sent_again() {
    for phase in [
        ReclaimPhase::AwaitingConfirmation,
        ReclaimPhase::Resetting,
        ReclaimPhase::Pending,
    ] {
        let mut recorded = with_status(|status| {
            status.phase = phase;
            status.reset = Some(ResetRecord::default());
        });
        recorded.request.spec.confirm_uuid = Some(UUID.to_owned());
        assert_eq!(next(&recorded, &settings()), Step::Watch, "{phase:?}");
    }
}

#[test]
fn ended_requests_are_kept_and_pruned_after_the_history() {
    let ended = |ended: i64| {
        with_status(|status| {
            status.phase = ReclaimPhase::Done;
            status.completed_at = Some(Time(at(ended)));
        })
    };
    for (second, old) in [(900, true), (901, false), (2_000, false)] {
        let ended = ended(second);
        assert_eq!(next(&ended, &settings()), Step::Rest(None));
        let history = Duration::from_secs(100);
        assert_eq!(is_old(&ended.request, at(1_000), history), old, "{second}");
    }
    let open = with_status(|status| status.completed_at = Some(Time(at(1))));
    assert!(!is_old(&open.request, at(1_000), Duration::ZERO));
}

#[test]
fn a_request_that_is_being_deleted_starts_nothing() {
    let mut leaving = with_status(|_| {});
    leaving.request.spec.confirm_uuid = Some(UUID.to_owned());
    leaving.request.metadata.deletion_timestamp = Some(Time(at(1)));
    assert_eq!(next(&leaving, &settings()), Step::Rest(None));
}

fn consented() -> MachineReclaimStatus {
    MachineReclaimStatus {
        inspection: Some(seen()),
        consented_at: Some(Time(at(1))),
        ..MachineReclaimStatus::default()
    }
}

fn judge(
    change: impl FnOnce(&mut Facts, &mut Assessment, &mut MachineReclaimSpec),
) -> Result<ResetRecord, Step> {
    let mut facts = Facts {
        inspection: seen(),
        ..Facts::default()
    };
    let mut assessment = Assessment {
        graceful: true,
        ..Assessment::default()
    };
    let mut spec = request().spec;
    spec.confirm_uuid = Some(UUID.to_owned());
    change(&mut facts, &mut assessment, &mut spec);
    before_reset(&spec, &consented(), &facts, &assessment, at(5), &settings())
}

#[test]
fn the_record_has_the_identity_the_boot_and_the_kind_of_reset() {
    let record = judge(|_, _, _| {}).expect("a record");
    assert_eq!(record.identity, seen().identity);
    assert_eq!(record.boot_id.as_deref(), Some("boot-1"));
    assert_eq!(record.recorded_at, Some(Time(at(5))));
    assert!(record.graceful && record.accepted_at.is_none());
}

#[test]
fn a_changed_role_cluster_or_identity_after_consent_is_refused() {
    type Change = fn(&mut ReclaimInspection);
    let changes: [(&str, Change); 5] = [
        ("another machine", |seen| {
            seen.identity.uuid = "5f1e0000-0042-3510-8052-b4c04f463133".to_owned();
        }),
        ("same UUID, other board", |seen| {
            seen.identity.serial = "OTHER".to_owned();
        }),
        ("role", |seen| seen.role = Some(MachineRole::ControlPlane)),
        ("cluster ID", |seen| {
            seen.cluster_id = Some("other".to_owned());
        }),
        ("CA", |seen| seen.managed_cluster = None),
    ];
    for (what, change) in changes {
        let step = judge(|facts, _, _| change(&mut facts.inspection)).expect_err(what);
        assert_eq!(ends(&step), Some(reason::CHANGED_AFTER_CONSENT), "{what}");
    }
}

#[test]
fn a_refusal_after_the_consent_names_the_change_and_the_remedy() {
    type Change = fn(&mut ReclaimInspection);
    let changes: [(&str, Change); 3] = [
        ("has another role", |seen| {
            seen.role = Some(MachineRole::ControlPlane);
        }),
        ("belongs to another cluster", |seen| {
            seen.managed_cluster = None;
        }),
        (
            "Kubernetes node that would be deleted (none when it was shown, worker-7 now)",
            |seen| {
                seen.node = Some(NodeView {
                    name: "worker-7".to_owned(),
                    matches: true,
                });
            },
        ),
    ];
    for (what, change) in changes {
        let Err(Step::End(ending)) = judge(|facts, _, _| change(&mut facts.inspection)) else {
            panic!("{what}: it goes on");
        };
        assert_eq!(ending.phase, ReclaimPhase::Refused, "{what}");
        assert_eq!(ending.reason, reason::CHANGED_AFTER_CONSENT, "{what}");
        for words in [what, "nothing was sent", "create a new one"] {
            assert!(ending.result.contains(words), "{words}: {}", ending.result);
        }
    }
}

#[test]
fn the_fresh_assessment_refuses_as_the_first_one_would() {
    let step =
        judge(|_, assessment, _| assessment.refusals.push("no".to_owned())).expect_err("refused");
    assert_eq!(ends(&step), Some(reason::REFUSED));
}

/// The person saw a wipe that did not require force. The request then does not ask for the name of the cluster. It ends, because the person
/// must consent to everything again.
#[test]
fn a_wipe_that_requires_force_only_now_requires_a_new_consent() {
    let step = judge(|_, assessment, spec| {
        assessment.cluster_name_needed = Some("prod".to_owned());
        spec.confirm_cluster_name = Some("prod".to_owned());
    });
    let step = step.expect_err("refused");
    assert_eq!(ends(&step), Some(reason::CHANGED_AFTER_CONSENT));
}

#[test]
fn a_consent_is_noted_when_it_is_first_seen() {
    let mut new = with_status(|status| status.consented_at = None);
    new.request.spec.confirm_uuid = Some(UUID.to_owned());
    assert_eq!(next(&new, &settings()), Step::NoteConsent);
    // The consent also expires while the request waits for something else.
    new.cluster_found = false;
    assert_eq!(next(&new, &settings()), Step::NoteConsent);
    new.request.spec.confirm_uuid = None;
    assert!(matches!(next(&new, &settings()), Step::Wait(_)));
}

#[test]
fn a_consent_that_was_not_used_within_fifteen_minutes_is_refused() {
    for (now, expires) in [(900, false), (1_799, false), (1_800, true), (99_999, true)] {
        for found in [true, false] {
            let mut waiting = with_status(|_| {});
            waiting.request.spec.confirm_uuid = Some(UUID.to_owned());
            (waiting.now, waiting.cluster_found) = (at(now), found);
            let step = next(&waiting, &settings());
            let ended = ends(&step) == Some(reason::CONSENT_EXPIRED);
            assert_eq!(ended, expires, "{now} {found}: {step:?}");
        }
    }
    // The inspection before the reset may take long, so the consent is checked again after it.
    let facts = Facts {
        inspection: seen(),
        ..Facts::default()
    };
    let mut spec = request().spec;
    spec.confirm_uuid = Some(UUID.to_owned());
    for (now, expires) in [(900, false), (901, true)] {
        let decided = before_reset(
            &spec,
            &consented(),
            &facts,
            &Assessment::default(),
            at(now),
            &settings(),
        );
        let ended = decided.err().as_ref().and_then(ends) == Some(reason::CONSENT_EXPIRED);
        assert_eq!(ended, expires, "{now}");
    }
}

/// A request without a consent may wait forever.
#[test]
fn an_inspection_without_a_consent_does_not_expire() {
    let mut waiting = with_status(|_| {});
    waiting.now = at(99_999_999);
    assert_eq!(
        next(&waiting, &settings()),
        Step::AwaitPerson(Consent::Missing)
    );
}

#[test]
fn a_refused_reset_is_not_sent_again_before_the_pause_ends() {
    for (count, known, want) in [
        (1, 0, Step::Rest(Some(Duration::from_secs(30)))),
        (1, 29, Step::Rest(Some(Duration::from_secs(1)))),
        (1, 30, Step::Reset { lock: None }),
        (2, 30, Step::Reset { lock: None }),
        // The reset was not sent. This does not count as a try, but the pause is the same.
        (0, 0, Step::Rest(Some(Duration::from_secs(30)))),
    ] {
        let mut refused = with_status(|status| {
            status.tries = Some(ResetTries {
                count,
                ended_at: Some(Time(at(950))),
                refusal: None,
            });
        });
        refused.request.spec.confirm_uuid = Some(UUID.to_owned());
        refused.known = Duration::from_secs(known);
        // A clock that is ahead does not shorten the pause.
        for now in [950, 1_700] {
            refused.now = at(now);
            assert_eq!(next(&refused, &settings()), want, "{count} {known} {now}");
        }
    }
    let mut spent = with_status(|status| status.tries = Some(tries::recorded(None)));
    spent.request.spec.confirm_uuid = Some(UUID.to_owned());
    let tries = spent
        .request
        .status
        .as_mut()
        .and_then(|it| it.tries.as_mut());
    tries.expect("there").count = tries::MOST;
    assert_eq!(
        ends(&next(&spent, &settings())),
        Some(reason::RESET_REFUSED)
    );
}

#[test]
fn at_any_other_stage_a_reset_waits() {
    for stage in [
        "installing",
        "resetting",
        "rebooting",
        "upgrading",
        "unknown",
    ] {
        let step =
            judge(|facts, _, _| facts.inspection.stage = Some(stage.to_owned())).expect_err(stage);
        let Step::Wait(wait) = step else {
            panic!("{stage}: it waits");
        };
        assert_eq!(wait.reason, reason::NOT_READY, "{stage}");
    }
    let step = judge(|facts, _, _| facts.inspection.boot_id = None).expect_err("no boot ID");
    assert!(matches!(step, Step::Wait(_)));
}

/// [reset-when-booting-or-running]
#[test]
fn a_booting_machine_is_reset_if_it_is_as_it_was_shown() {
    let booting = |change: fn(&mut Facts)| {
        judge(|facts, _, _| {
            facts.inspection.stage = Some("booting".to_owned());
            change(facts);
        })
    };
    assert!(booting(|_| {}).expect("a record").graceful);
    let waits = |change, want: &str| match booting(change) {
        Err(Step::Wait(wait)) => assert!(wait.message.contains(want), "{}", wait.message),
        other => panic!("{want}: {other:?}"),
    };
    waits(|it| it.etcd = EtcdAnswer::Silent, "--force-ungraceful");
    waits(
        |it| it.inspection.hostname = Some("talos-x7k".to_owned()),
        "as the inspection showed",
    );
}

/// The machine hangs at this stage forever. With the flag, the reset is ungraceful. Without it, the reset is graceful, because there is
/// nothing to leave.
#[test]
fn a_control_plane_that_is_no_member_is_reset_while_it_boots() {
    let no_member = |facts: &mut Facts, stage: &str| {
        facts.etcd = EtcdAnswer::NoMember;
        facts.inspection.stage = Some(stage.to_owned());
    };
    assert!(
        judge(|facts, _, _| no_member(facts, "booting"))
            .expect("a record")
            .graceful
    );
    assert!(judge(|facts, _, _| no_member(facts, "rebooting")).is_err());
    // With the flag, this applies to any machine, and everything that was shown is compared.
    let ungraceful = |change: fn(&mut ReclaimInspection)| {
        let mut shown = consented();
        shown.inspection.as_mut().expect("there").graceful = Some(false);
        let mut facts = Facts {
            inspection: ReclaimInspection {
                stage: Some("booting".to_owned()),
                ..seen()
            },
            ..Facts::default()
        };
        change(&mut facts.inspection);
        let mut spec = request().spec;
        spec.confirm_uuid = Some(UUID.to_owned());
        spec.force_ungraceful = Some(true);
        let assessment = Assessment::default();
        before_reset(&spec, &shown, &facts, &assessment, at(5), &settings())
    };
    assert!(!ungraceful(|_| {}).expect("a record").graceful);
    let more = ungraceful(|seen| seen.wiped.push("u-db".to_owned())).expect_err("more to lose");
    assert_eq!(ends(&more), Some(reason::CHANGED_AFTER_CONSENT));
    let names_volume = matches!(&more, Step::End(ending) if ending.result.contains("u-db"));
    assert!(names_volume, "{more:?}");
}

/// Bob adds a flag to the request of Alice after she has read the inspection.
#[test]
fn a_flag_that_was_added_after_the_inspection_requires_a_new_consent() {
    let added: [fn(&mut Assessment); 2] = [
        |assessment| assessment.graceful = false,
        |assessment| assessment.force = true,
    ];
    for change in added {
        let step = judge(|_, assessment, _| change(assessment)).expect_err("refused");
        assert_eq!(ends(&step), Some(reason::CHANGED_AFTER_CONSENT));
    }
}

/// Somebody has to fix these problems. Then the request continues.
#[test]
fn a_wait_for_a_cluster_or_a_secret_has_no_limit_and_says_what_to_do() {
    for reason in [
        reason::CLUSTER_NOT_FOUND,
        reason::SECRETS_BUNDLE_UNAVAILABLE,
        reason::CREDENTIAL_UNAVAILABLE,
    ] {
        let wait = Wait::new(reason, "it does not exist");
        let long = Duration::from_hours(24);
        let wait = limited(&request(), wait, long, &settings()).expect(reason);
        assert_eq!(wait.reason, reason);
        assert!(wait.message.ends_with("delete this request"), "{wait:?}");
    }
}

/// A machine that is off may be awaited forever. One that has answered must be inspected in time, whatever prevents it.
#[test]
fn a_machine_that_answers_must_be_inspected_in_time() {
    let (dark, busy, rejects) = (
        reason::UNREACHABLE,
        reason::NOT_READY,
        reason::TALOS_CONNECT_FAILED,
    );
    for (before, now, minutes, want) in [
        (dark, dark, 600, Ok(dark)),
        (dark, busy, 600, Ok(busy)),
        (busy, busy, 29, Ok(busy)),
        (busy, busy, 30, Err(busy)),
        (rejects, rejects, 30, Err(rejects)),
        // A short silence does not start the time again.
        (busy, dark, 29, Ok(busy)),
        (busy, dark, 30, Err(busy)),
        // Somebody has to repair the cluster. Then the request continues.
        (
            busy,
            reason::CLUSTER_NOT_FOUND,
            30,
            Ok(reason::CLUSTER_NOT_FOUND),
        ),
    ] {
        let wait = |reason| Wait::new(reason, "10.5.0.7 did not finish in time");
        let mut request = request();
        let waiting = Draft::of(&request, at(900)).waiting(&wait(before));
        request.status = Some(waiting.finish());
        let known = Duration::from_mins(minutes);
        let limited = |request: &MachineReclaim| limited(request, wait(now), known, &settings());
        let judged = limited(&request);
        let reason = judged.as_ref().map(|wait| wait.reason);
        let reason = reason.map_err(|ending| ending.reason);
        assert_eq!(reason, want, "{before} {now} {minutes}");
        let text = match judged {
            Ok(wait) => wait.message,
            Err(ending) => ending.result,
        };
        let remedy = match reason {
            Ok(reason::UNREACHABLE) => "delete this request",
            Ok(_) => "did not finish in time",
            Err(_) => "for 30 minutes, and nothing was sent. Fix the cause",
        };
        assert!(text.contains(remedy), "{text}");
        // After the inspection, the expiry of the consent limits the wait.
        request.status.as_mut().expect("there").inspection = Some(seen());
        assert_eq!(limited(&request), Ok(wait(now)));
    }
}

/// [copies-start-nothing]
#[test]
fn a_copied_request_starts_nothing_and_blocks_nobody() {
    let copy = snapshot(|request| {
        let mark = (COPIED.to_owned(), "true".to_owned());
        request.metadata.annotations = Some([mark].into());
    });
    let Step::Wait(wait) = next(&copy, &settings()) else {
        panic!("it starts");
    };
    assert_eq!(wait.reason, reason::COPIED);
    assert!(!copy.competitors[0].active);
}
