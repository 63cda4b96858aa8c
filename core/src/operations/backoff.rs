//! Keeps a policy from creating operations in a loop.
//!
//! A policy and its operation decide separately, so the operation may find nothing to do while the policy
//! still sees a need. Whatever the cause, the next operation then waits, and twice as long each time.

use super::kinds::Kind;
use crate::OperationExt as _;
use crate::common::time::elapsed;
use ichor_crds::TalosOperation;
use k8s_openapi::jiff::Timestamp;
use std::time::Duration;

/// Operations that ended longer ago than this no longer count. It is also the longest wait.
const MEMORY: Duration = Duration::from_hours(2);

/// Returns for how long the creation of `next` must still wait. `first_wait` follows the first operation
/// of the same policy and version that has done nothing.
pub(crate) fn remaining_wait(
    next: &TalosOperation,
    operations: &[&TalosOperation],
    first_wait: Duration,
    now: Timestamp,
) -> Option<Duration> {
    let mut earlier: Vec<(Duration, &TalosOperation)> = operations
        .iter()
        .filter(|operation| {
            operation.metadata.generate_name == next.metadata.generate_name
                && Kind::of(&operation.spec).version == Kind::of(&next.spec).version
        })
        .filter_map(|operation| {
            let completed_at = operation.status.as_ref()?.completed_at.as_ref()?;
            Some((elapsed(completed_at.0, now), *operation))
        })
        .collect();
    earlier.sort_by_key(|(age, _)| *age);
    let mut idle = earlier
        .into_iter()
        .take_while(|(age, operation)| *age < MEMORY && has_done_nothing(operation));
    let (age_of_last, _) = idle.next()?;
    let wait = idle.fold(first_wait, |wait, _| wait.saturating_mul(2));
    let remaining = wait.min(MEMORY).saturating_sub(age_of_last);
    (!remaining.is_zero()).then_some(remaining)
}

/// An upgrade of Kubernetes keeps only the entries of its last stage, so each repetition of it counts.
fn has_done_nothing(operation: &TalosOperation) -> bool {
    operation
        .entries()
        .iter()
        .all(|entry| entry.boot_id.is_none() && entry.recorded_at.is_none())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operations::tests::at;
    use serde_json::json;

    const NOW: i64 = 100_000;

    /// Returns an operation that has ended `age` seconds ago, and has ended this boot of its machine.
    fn ended(prefix: &str, age: i64, boot: Option<&str>) -> TalosOperation {
        serde_json::from_value(json!({
            "metadata": {"generateName": prefix},
            "spec": {"clusterRef": {"name": "prod"}, "kind": "reboot", "rollingReboot": {}},
            "status": {"phase": "Completed", "completedAt": at(NOW - age), "machines": [{"name": "a", "bootID": boot}]},
        }))
        .expect("an operation")
    }

    #[test]
    fn each_operation_that_has_done_nothing_doubles_the_wait() {
        let idle = |age| ended("own-", age, None);
        let mut other_version = idle(0);
        let upgrade = json!({"clusterRef": {"name": "prod"}, "kind": "kubernetesUpgrade", "kubernetesUpgrade": {"version": "v1.36.1"}});
        other_version.spec = serde_json::from_value(upgrade).expect("a spec");
        let rebooted = |age| ended("own-", age, Some("boot-1"));
        for (what, earlier, want) in [
            ("the first", vec![], None),
            ("after a reboot", vec![rebooted(1)], None),
            ("once", vec![idle(10)], Some(20)),
            ("the wait is over", vec![idle(30)], None),
            ("thrice", vec![idle(100), idle(0), idle(70)], Some(120)),
            ("a reboot since", vec![idle(9), rebooted(5)], None),
            (
                "a reboot between",
                vec![idle(9), rebooted(5), idle(0)],
                Some(30),
            ),
            ("long ago", vec![idle(9000), idle(8000), idle(0)], Some(30)),
            ("another policy", vec![ended("other-", 0, None)], None),
            ("another version", vec![other_version], None),
            ("very often", (0..100).map(idle).collect(), Some(7200)),
        ] {
            let earlier = Vec::from_iter(&earlier);
            let wait = remaining_wait(&idle(0), &earlier, Duration::from_secs(30), at(NOW));
            assert_eq!(wait.map(|wait| wait.as_secs()), want, "{what}");
        }
    }
}
