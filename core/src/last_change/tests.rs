//! Tests that decoding and encoding lose nothing.

use super::*;
use ichor_crds::UnprovenChange;
use ichor_crds::conditions::{
    CHANGE_FAILED, CONTROLLER_WARNING, FAILED_CHECKS, FAILED_PATCHES, HAD_NO_NAME_SERVER, READY,
    UNSAFE_TO_REBOOT,
};
use ichor_machineconfig::Part;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use k8s_openapi::jiff::Timestamp;
use proptest::collection::{btree_set, vec};
use proptest::option::of as maybe;
use proptest::prelude::*;
use proptest::sample::{select, subsequence};

const STAMP: Stamp = Stamp {
    now: Timestamp::constant(2000, 0),
    generation: Some(7),
};
const WORD: &str = "[a-z.]{1,8}";

fn time() -> impl Strategy<Value = Timestamp> {
    (0..1000_i64).prop_map(|second| Timestamp::from_second(second).expect("a time"))
}

fn part() -> impl Strategy<Value = Part> {
    let digest = || maybe(any::<u64>());
    (
        "[a-z]{1,5}(: [a-z]{1,5})?",
        any::<u64>(),
        digest(),
        digest(),
    )
        .prop_map(|(path, place, before, after)| {
            let hex =
                |value: Option<u64>| value.map(|value| format!("{value:x}")).unwrap_or_default();
            Part::parse(&format!("{path} {place:x} {}>{}", hex(before), hex(after)))
                .expect("a part")
        })
}

/// Includes what Ichor does not write: `undone: false`, a hash beside parts, and mixed entries.
fn stored_change() -> impl Strategy<Value = UnprovenChange> {
    let entry = prop_oneof![3 => part().prop_map(|part| part.to_string()), 1 => WORD];
    let words = [maybe(WORD), maybe(WORD), maybe(WORD)];
    (
        vec(entry, 0..4),
        words,
        maybe(time()),
        any::<Option<bool>>(),
    )
        .prop_map(
            |(parts, [hash, staged_on, replaces], at, undone)| UnprovenChange {
                parts,
                hash,
                recorded_at: at.map(Time),
                staged_on,
                replaces,
                undone,
            },
        )
}

fn stored_conditions() -> impl Strategy<Value = Vec<Condition>> {
    let kinds = vec![
        CHANGE_FAILED,
        CONTROLLER_WARNING,
        FAILED_CHECKS,
        FAILED_PATCHES,
        HAD_NO_NAME_SERVER,
        READY,
        UNSAFE_TO_REBOOT,
    ];
    let reasons = vec!["Lost", "Corrected", "Retrying", "OfAnotherRelease"];
    let messages = vec![
        "",
        "z, nameServers, a",
        crate::common::earlier::PARTIAL_CORRECTION,
    ];
    let values = vec((select(reasons), select(messages), time()), kinds.len());
    (subsequence(kinds, 0..=7).prop_shuffle(), values).prop_map(|(kinds, values)| {
        let condition = |(kind, (reason, message, at)): (&str, (&str, &str, _))| Condition {
            type_: kind.to_owned(),
            status: "True".to_owned(),
            reason: reason.to_owned(),
            message: message.to_owned(),
            observed_generation: Some(1),
            last_transition_time: Time(at),
        };
        kinds.into_iter().zip(values).map(condition).collect()
    })
}

fn stored_status() -> impl Strategy<Value = TalosMachineStatus> {
    let words = [maybe(WORD), maybe(WORD), maybe(WORD), maybe(WORD)];
    (maybe(stored_change()), stored_conditions(), words).prop_map(
        |(change, conditions, [tried, staged, trial, rebooted_by])| TalosMachineStatus {
            unproven_change: change.map(Box::new),
            conditions,
            network_try: tried.map(|hash| {
                Box::new(TryRecord {
                    config_hash: Some(hash),
                    ..TryRecord::default()
                })
            }),
            reboot: staged.map(|hash| {
                Box::new(RebootRecord {
                    config_hash: Some(hash),
                    ..RebootRecord::default()
                })
            }),
            trial: trial.map(|id| {
                Box::new(TrialRecord {
                    change: Some(id),
                    ..TrialRecord::default()
                })
            }),
            rebooted_by_change: rebooted_by,
            ..TalosMachineStatus::default()
        },
    )
}

fn change() -> impl Strategy<Value = Unproven> {
    let content = prop_oneof![
        vec(part(), 1..4).prop_map(Content::Parts),
        (vec(WORD, 1..4), maybe(WORD)).prop_map(|(names, hash)| Content::Sections { names, hash }),
    ];
    (
        content,
        maybe(time()),
        maybe(WORD),
        maybe(WORD),
        any::<bool>(),
    )
        .prop_map(
            |(content, recorded_at, staged_on, replaces, is_undone)| Unproven {
                content,
                recorded_at,
                staged_on,
                replaces,
                is_undone,
            },
        )
}

fn verdict() -> impl Strategy<Value = Verdict> {
    let failed = [Failure::Undone, Failure::Unhealthy, Failure::Lost].map(|failure| {
        let message = "it has failed".to_owned();
        Verdict::Failed { failure, message }
    });
    let others = [
        Verdict::Corrected,
        Verdict::CorrectedInPart,
        Verdict::Accepted,
        Verdict::Retrying,
    ];
    select([failed.as_slice(), &others].concat())
}

fn stated<T>(value: Option<T>) -> Option<Stated<T>> {
    value.map(|value| Stated::new(value, STAMP))
}

proptest! {
    #[test]
    fn a_status_keeps_its_bytes_when_it_is_decoded_and_encoded(status in stored_status()) {
        let mut edited = status.clone();
        LastChange::edit(&mut edited, |_| ());
        prop_assert_eq!(edited, status);
    }

    #[test]
    fn what_is_encoded_into_any_status_is_decoded_again(
        mut status in stored_status(),
        change in maybe(change()),
        verdict in maybe(verdict()),
        patches in maybe(vec(WORD, 1..4)),
        controllers in btree_set(WORD, 1..4),
        name_servers: bool,
    ) {
        let failed = FailedChecks { controllers, name_servers };
        let before = LastChange::decode(&status);
        LastChange::edit(&mut status, |last| {
            last.record = Record {
                change: change.clone(),
                verdict: stated(verdict.clone()),
                patches: stated(patches.clone()),
            };
            last.checks.failed = stated(Some(failed.clone()));
        });
        let after = LastChange::decode(&status);
        prop_assert_eq!(after.unproven(), change.as_ref());
        prop_assert_eq!(after.record.verdict(), verdict.as_ref());
        prop_assert_eq!(after.record.failed_patches(), patches.unwrap_or_default());
        prop_assert_eq!(&after.checks.controller_warning, &before.checks.controller_warning);
        prop_assert_eq!(after.checks.into_failed(), failed);
        prop_assert_eq!(after.unsafe_to_reboot, before.unsafe_to_reboot);
    }
}

#[test]
fn a_stated_verdict_gets_the_generation_and_only_a_new_one_gets_the_time() {
    let earlier = Stamp {
        now: Timestamp::UNIX_EPOCH,
        generation: Some(1),
    };
    for (verdict, since) in [
        (Stated::new(Verdict::Corrected, STAMP), earlier.now),
        (
            Stated::with_new_transition(Verdict::Corrected, STAMP),
            STAMP.now,
        ),
    ] {
        let mut status = TalosMachineStatus::default();
        for stated in [Stated::new(Verdict::Retrying, earlier), verdict] {
            LastChange::edit(&mut status, |last| last.record.verdict = Some(stated));
        }
        let written = &status.conditions[0];
        assert_eq!(written.observed_generation, STAMP.generation);
        assert_eq!(written.last_transition_time, Time(since));
    }
}
