//! Repeats the checks of a staged change just before the call that boots it [one-test-at-a-time].
//!
//! The other checks run before the drain, which can take minutes. Meanwhile, another machine may have
//! begun to test the change, or the change may have failed there.
//!
//! An earlier reconcile has stored the machine as `InProgress`, and the caller reads all machines
//! from the API server afterwards. A change stores its record, and then reads the operations. So at
//! least one side sees the other, as in `beside`, and the change gives way.

use super::staged::{failed_change, tested_change};
use super::{Finding, Hold, accepted};
use crate::common::text::{LINE_MAX, shorten};
use crate::last_change::LastChange;
use crate::machines::change::testing::OpenTest;
use crate::operations::OperationFacts;
use crate::operations::steps::{Step, Task, Wait};
use ichor_crds::TalosMachine;
use ichor_crds::conditions::machine::CHANGE_PENDING;

/// Whether the next call of a rollout reboots the machine of this task into a staged change.
pub fn is_about_to_boot_change(task: &Task) -> bool {
    task.terms.is_rollout
        && task.step() == Some(&Step::Reboot)
        && task.entry.recorded_at.is_none()
        && LastChange::of(&task.machine).newly_staged().is_some()
}

/// Returns why a task must not make its call yet. `machines` are those that concern others, and `tests`
/// what they are testing.
pub fn wait_before_reboot(
    facts: &OperationFacts,
    task: &Task,
    machines: &[TalosMachine],
    tests: &[OpenTest],
) -> Option<Wait> {
    if !is_about_to_boot_change(task) {
        return None;
    }
    // A failure soon gives the machine the condition `UnsafeToReboot`. The usual checks then hold the
    // operation, and ask for the acceptance.
    let accepted = accepted(facts);
    let is_accepted = |finding: &Finding| match &finding.hold {
        Hold::UntilAccepted(entries) => entries.iter().all(|entry| accepted.contains(entry)),
        _ => false,
    };
    let finding = failed_change(&task.machine, machines)
        .filter(|finding| !is_accepted(finding))
        .or_else(|| tested_change(&facts.operation, &task.machine, tests))?;
    Some(Wait::new(CHANGE_PENDING, shorten(&finding.text, LINE_MAX)))
}
