//! Functions for the statuses of all kinds.

use ichor_crds::condition;
use ichor_crds::conditions::{COMPLETE, FAILED, READY, RECONCILING, STALLED};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use k8s_openapi::jiff::Timestamp;
use kube::Resource;
use serde::Serialize;
use serde_json::Value;

/// Fields that change even if the state does not.
const TIMES: [&str; 2] = ["lastTransitionTime", "inspectedAt"];

/// Sets `Reconciling` or `Stalled` while an object is not `Ready`, or a request is not `Complete` [show-progress-to-any-tool].
/// `needs_person` is true if the controller waits for a person. A failed request always needs one.
pub fn set_progress(conditions: &mut Vec<Condition>, needs_person: bool, now: Timestamp) {
    let is_true = |one: &Condition| one.status == "True";
    let find = |kinds: &[&str]| {
        let mut all = conditions.iter();
        all.find(|one| kinds.contains(&one.type_.as_str()))
    };
    let failed = find(&[FAILED]).is_some_and(is_true);
    let missed = find(&[READY, COMPLETE]).filter(|goal| !is_true(goal));
    let missed = missed.cloned();
    let kind = if failed || needs_person {
        STALLED
    } else {
        RECONCILING
    };
    conditions.retain(|one| {
        let is_progress = [RECONCILING, STALLED].contains(&one.type_.as_str());
        !is_progress || (missed.is_some() && one.type_ == kind)
    });
    if let Some(goal) = missed {
        let (reason, message) = (&goal.reason, &goal.message);
        let generation = goal.observed_generation;
        condition(conditions, kind, true, reason, message, generation, now);
    }
}

/// Whether two statuses are equal except for the times of their conditions and inspections [steady-state-writes-nothing].
pub fn same<S: Serialize>(one: &S, other: &S) -> bool {
    timeless(one) == timeless(other)
}

/// Whether the spec of an object changed, or its deletion began.
pub fn spec_changed<K: Resource>(before: &K, now: &K) -> bool {
    let (before, now) = (before.meta(), now.meta());
    before.generation != now.generation
        || before.deletion_timestamp.is_some() != now.deletion_timestamp.is_some()
}

fn timeless<S: Serialize>(status: &S) -> Option<Value> {
    let mut value = serde_json::to_value(status).ok()?;
    strip(&mut value);
    Some(value)
}

fn strip(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|name, _| !TIMES.contains(&name.as_str()));
            fields.values_mut().for_each(strip);
        }
        Value::Array(items) => items.iter_mut().for_each(strip),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the types of the conditions after `set_progress`.
    fn types(conditions: &mut Vec<Condition>, needs_person: bool, now: Timestamp) -> Vec<&str> {
        set_progress(conditions, needs_person, now);
        conditions.iter().map(|one| one.type_.as_str()).collect()
    }

    #[test]
    fn progress_is_shown_until_the_object_is_ready() {
        let mut all = Vec::new();
        for (second, ready, needs_person, want) in [
            (1, false, false, vec![READY, RECONCILING]),
            (2, false, false, vec![READY, RECONCILING]),
            (3, false, true, vec![READY, STALLED]),
            (4, true, true, vec![READY]),
            (5, false, false, vec![READY, RECONCILING]),
        ] {
            let now = Timestamp::from_second(second).expect("a time");
            condition(&mut all, READY, ready, "Reason", "text", Some(1), now);
            assert_eq!(types(&mut all, needs_person, now), want, "at {second} s");
            if second == 2 {
                let since = all[1].last_transition_time.0.as_second();
                assert_eq!(since, 1, "it did not change");
            }
        }
    }

    #[test]
    fn a_failed_request_is_stalled_and_a_successful_one_is_neither() {
        let now = Timestamp::UNIX_EPOCH;
        for (complete, failed, want) in [
            (false, false, vec![COMPLETE, RECONCILING]),
            (false, true, vec![COMPLETE, FAILED, STALLED]),
            (true, false, vec![COMPLETE]),
        ] {
            let mut all = Vec::new();
            condition(&mut all, COMPLETE, complete, "Reason", "text", None, now);
            if failed {
                condition(&mut all, FAILED, true, "Reason", "text", None, now);
            }
            assert_eq!(types(&mut all, false, now), want);
        }
    }
}
