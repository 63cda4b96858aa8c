//! Tests what is written to a status, and when nothing is written.

use super::*;
use crate::common::status::same;
use crate::reclaim::notices;
use ichor_crds::{MachineReclaimSpec, ReclaimInspection};

fn at(second: i64) -> Timestamp {
    Timestamp::from_second(second).expect("a time")
}

fn request(status: MachineReclaimStatus) -> MachineReclaim {
    let mut request = MachineReclaim::new("reclaim-1", MachineReclaimSpec::default());
    request.metadata.generation = Some(3);
    request.status = Some(status);
    request
}

fn complete(status: &MachineReclaimStatus) -> (String, String) {
    let found = status
        .conditions
        .iter()
        .find(|condition| condition.type_ == COMPLETE);
    let found = found.expect("a Complete condition");
    (found.status.clone(), found.reason.clone())
}

#[test]
fn the_same_state_later_is_the_same_status() {
    let wait = Wait::new(reason::UNREACHABLE, "10.5.0.7 does not answer");
    let first = Draft::of(&request(MachineReclaimStatus::default()), at(1))
        .inspecting()
        .waiting(&wait)
        .finish();
    let second = Draft::of(&request(first.clone()), at(99))
        .waiting(&wait)
        .finish();
    assert!(same(&first, &second));
    let facts = Facts::default();
    let shown = Draft::of(&request(first.clone()), at(2))
        .inspected(&facts, &Assessment::default())
        .finish();
    let again = Draft::of(&request(shown.clone()), at(99))
        .inspected(&facts, &Assessment::default())
        .finish();
    assert!(same(&shown, &again) && !same(&first, &shown));
}

/// A machine that was off for a long time has the whole limit to become ready after its first answer.
#[test]
fn the_time_of_a_wait_tells_since_when_the_machine_answers() {
    let mut status = MachineReclaimStatus::default();
    for (second, reason, since) in [
        (1, reason::UNREACHABLE, 1),
        (31, reason::SECRETS_BUNDLE_UNAVAILABLE, 1),
        (61, reason::NOT_READY, 61),
        (91, reason::TALOS_CONNECT_FAILED, 61),
        (121, reason::NOT_READY, 61),
    ] {
        let draft = Draft::of(&request(status), at(second)).waiting(&Wait::new(reason, "so"));
        status = draft.finish();
        let mut all = status.conditions.iter();
        let waits = all.find(|one| one.type_ == WAITING).expect("it waits");
        assert_eq!(waits.last_transition_time, Time(at(since)), "{second}");
    }
}

#[test]
fn complete_says_how_far_it_is_and_how_it_ended() {
    let record = ResetRecord::default();
    let recorded = Draft::of(&request(MachineReclaimStatus::default()), at(1))
        .recorded(record)
        .finish();
    assert_eq!(
        complete(&recorded),
        ("False".to_owned(), reason::RESETTING.to_owned())
    );
    let stopped = ReclaimProgress {
        stopped_at: Some(Time(at(2))),
        ..ReclaimProgress::default()
    };
    let stopped = Draft::of(&request(recorded), at(2))
        .watched(stopped, None)
        .finish();
    assert_eq!(stopped.phase, ReclaimPhase::AwaitingMaintenance);
    let ending = Ending {
        phase: ReclaimPhase::Done,
        reason: reason::DONE,
        result: "wiped".to_owned(),
    };
    let done = Draft::of(&request(stopped), at(3)).ended(&ending).finish();
    assert_eq!(
        complete(&done),
        ("True".to_owned(), reason::DONE.to_owned())
    );
    assert_eq!(done.result.as_deref(), Some("wiped"));
    assert_eq!(done.completed_at, Some(Time(at(3))));
    assert_eq!(done.observed_generation, Some(3));
}

#[test]
fn overdue_says_what_was_sent_and_when() {
    let record = ResetRecord {
        recorded_at: Some(Time(at(0))),
        graceful: true,
        ..ResetRecord::default()
    };
    let recorded = Draft::of(&request(MachineReclaimStatus::default()), at(0))
        .recorded(record)
        .finish();
    let late = Draft::of(&request(recorded), at(1800))
        .watched(ReclaimProgress::default(), Some("nothing answers"))
        .finish();
    let overdue = late
        .conditions
        .iter()
        .find(|condition| condition.type_ == OVERDUE)
        .expect("overdue");
    for part in ["graceful reset", "1970-01-01T00:00:00Z", "keeps looking"] {
        assert!(
            overdue.message.contains(part),
            "{part}: {}",
            overdue.message
        );
    }
    let later = Draft::of(&request(late.clone()), at(9000))
        .watched(ReclaimProgress::default(), Some("nothing answers"))
        .finish();
    assert!(same(&late, &later));
}

/// The machine refused the recorded reset.
fn refused(recorded: MachineReclaimStatus, second: i64) -> MachineReclaimStatus {
    let cause = NotCarriedOut::Refused;
    Draft::of(&request(recorded), at(second))
        .not_carried_out(cause, "it is busy", Duration::from_secs(30))
        .finish()
}

/// Each try is counted in the write before the reset is sent. The third refusal ends the request in the write that removes the record.
#[test]
fn the_status_counts_the_tries_and_ends_with_the_third() {
    let mut status = MachineReclaimStatus::default();
    for number in 1..=3 {
        let recorded = Draft::of(&request(status), at(number))
            .recorded(ResetRecord::default())
            .finish();
        let count = recorded.tries.as_ref().map(|tries| i64::from(tries.count));
        assert_eq!(count, Some(number), "before it is sent");
        status = refused(recorded, number);
        assert!(status.reset.is_none());
        assert_eq!(status.phase == ReclaimPhase::Failed, number == 3);
    }
    assert_eq!(
        complete(&status),
        ("False".to_owned(), reason::RESET_REFUSED.to_owned())
    );
    let result = status.result.unwrap_or_default();
    assert!(
        result.contains("3 times") && result.contains("it is busy"),
        "{result}"
    );
}

#[test]
fn the_consent_keeps_its_first_time() {
    let awaiting = Draft::of(&request(MachineReclaimStatus::default()), at(1))
        .awaiting(&Consent::Missing)
        .finish();
    let first = Draft::of(&request(awaiting), at(9))
        .consented(at(2))
        .finish();
    assert_eq!(first.consented_at, Some(Time(at(2))));
    // Nobody has to type anything again.
    assert_eq!(waits_for(&first), None);
    assert_eq!(complete(&first).1, reason::INSPECTING);
    let again = Draft::of(&request(first.clone()), at(99))
        .consented(at(99))
        .finish();
    assert!(same(&first, &again));
}

#[test]
fn a_removed_record_leaves_no_trace_of_a_reset() {
    let recorded = Draft::of(&request(MachineReclaimStatus::default()), at(1))
        .recorded(ResetRecord::default())
        .finish();
    let back = refused(recorded, 2);
    assert!(back.reset.is_none() && back.progress.is_none());
    assert_eq!(back.phase, ReclaimPhase::AwaitingConfirmation);
}

/// The person has consented, so neither the Event nor `Complete` asks for it again.
#[test]
fn a_removed_record_does_not_ask_for_the_uuid_again() {
    let recorded = Draft::of(&request(MachineReclaimStatus::default()), at(1))
        .recorded(ResetRecord::default())
        .finish();
    let back = refused(recorded.clone(), 2);
    let told = notices(&recorded, &back, None);
    let told: Vec<&str> = told.iter().map(|notice| notice.reason.as_str()).collect();
    assert_eq!(told, [reason::RESET_REFUSED]);
    assert_eq!(complete(&back).1, reason::RESET_REFUSED);
    let asked = Draft::of(&request(back), at(3)).awaiting(&Consent::Missing);
    assert_eq!(complete(&asked.finish()).1, reason::AWAITING_CONFIRMATION);
}

#[test]
fn the_event_of_the_inspection_names_the_requester() {
    let old = MachineReclaimStatus::default();
    let looked = Draft::of(&request(old.clone()), at(1))
        .inspecting()
        .finish();
    let told = notices(&old, &looked, Some("alice"));
    assert_eq!(told.len(), 1);
    assert_eq!(told[0].reason, reason::INSPECTING);
    assert!(told[0].note.ends_with("; requested by alice"), "{told:?}");
}

#[test]
fn every_transition_has_one_event() {
    let old = MachineReclaimStatus::default();
    let new = Draft::of(&request(old.clone()), at(1))
        .awaiting(&Consent::WrongUuid)
        .finish();
    let reasons = |old: &MachineReclaimStatus, new: &MachineReclaimStatus| -> Vec<String> {
        notices(old, new, None)
            .into_iter()
            .map(|notice| notice.reason)
            .collect()
    };
    assert_eq!(
        reasons(&old, &new),
        [reason::AWAITING_CONFIRMATION, reason::UUID_MISMATCH]
    );
    assert_eq!(reasons(&new, &new), Vec::<String>::new());
    let ended = Draft::of(&request(new.clone()), at(2))
        .ended(&Ending::refused(reason::REFUSED, "no"))
        .finish();
    let told = notices(&new, &ended, None);
    assert_eq!(told.len(), 1);
    assert!(told[0].warning && told[0].note == "no");
}

#[test]
fn texts_fit_the_limits_of_the_crd() {
    let long = "x".repeat(5000);
    let assessment = Assessment {
        refusals: vec![long.clone()],
        ..Assessment::default()
    };
    let facts = Facts {
        inspection: ReclaimInspection::default(),
        ..Facts::default()
    };
    let draft =
        Draft::of(&request(MachineReclaimStatus::default()), at(1)).inspected(&facts, &assessment);
    let status = draft
        .ended(&Ending::refused(reason::REFUSED, long))
        .finish();
    for (text, max) in [
        (status.result, RESULT_MAX),
        (
            status.inspection.map(|seen| seen.refusals[0].clone()),
            LINE_MAX,
        ),
    ] {
        let text = text.unwrap_or_default();
        assert!(text.chars().count() <= max && text.ends_with("more characters"));
    }
}

#[test]
fn the_event_of_the_reset_names_the_requester() {
    let old = MachineReclaimStatus::default();
    let recorded = Draft::of(&request(old.clone()), at(1))
        .recorded(ResetRecord::default())
        .finish();
    let told = notices(&old, &recorded, Some("alice"));
    assert!(told[0].note.ends_with("; requested by alice"), "{told:?}");
}
