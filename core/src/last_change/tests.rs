//! Tests that a stored record is read again without a loss.

use super::*;
use ichor_machineconfig::Part;
use k8s_openapi::jiff::Timestamp;
use proptest::collection::vec;
use proptest::option::of as maybe;
use proptest::prelude::*;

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
            let hex = |value: Option<u64>| value.map_or_default(|value| format!("{value:x}"));
            Part::parse(&format!("{path} {place:x} {}>{}", hex(before), hex(after)))
                .expect("a part")
        })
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
        maybe(time()),
        maybe(WORD),
        any::<bool>(),
    )
        .prop_map(
            |(content, recorded_at, staged_on, booted_at, replaces, is_undone)| Unproven {
                content,
                recorded_at,
                staged_on,
                booted_at,
                replaces,
                is_undone,
            },
        )
}

proptest! {
    #[test]
    fn a_stored_change_is_read_again(change in maybe(change())) {
        let record = Record { change, failed: None };
        let mut status = TalosMachineStatus::default();
        record.clone().store(&mut status);
        prop_assert_eq!(LastChange::in_status(&status).record, record);
    }
}
