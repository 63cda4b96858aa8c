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
use crate::MachineExt as _;
use crate::common::text::{LINE_MAX, shorten};
use crate::last_change::{LastChange, staged_hash};
use crate::machines::testing::OpenTest;
use crate::operations::OperationFacts;
use crate::operations::steps::{Step, Task, Wait};
use crate::talos::membership::ready;
use ichor_crds::conditions::machine::{
    CHANGE_PENDING, CLUSTER_TRANSITIONING, OPERATION_IN_PROGRESS,
};
use ichor_crds::{MachineOperationPhase, TalosMachine};

/// Whether a rollout has drained the machine of this task, and has yet to reboot it into a staged
/// change. A wait sends the task back to its drain and clears its start, and must last there.
pub fn is_about_to_boot_change(task: &Task) -> bool {
    let entry = &task.entry;
    let is_due = match task.step() {
        Some(Step::Install | Step::Reboot) => true,
        Some(Step::Drain) => entry.started_at.is_none(),
        Some(_) | None => false,
    };
    is_due
        && task.terms.is_rollout
        && entry.phase == MachineOperationPhase::InProgress
        && entry.recorded_at.is_none()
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
        .or_else(|| tested_change(&facts.operation, &task.machine, tests));
    let text = match finding {
        Some(finding) => shorten(&finding.text, LINE_MAX),
        // The reboot policy reads the objects by itself before its call.
        None if task.terms.staged.is_none() && is_about_to_replace_staged(&task.machine) => {
            "the machine must first replace its staged configuration, because the objects have changed".to_owned()
        }
        None => return None,
    };
    Some(Wait::new(CHANGE_PENDING, text))
}

/// Whether the objects no longer have what a machine has staged, and only a short wait keeps the edit
/// from it. A revert ends the test of another machine at once, and must reach this one before its
/// reboot. The wait of the operation releases the machine for that.
fn is_about_to_replace_staged(machine: &TalosMachine) -> bool {
    let short_waits = [CHANGE_PENDING, CLUSTER_TRANSITIONING, OPERATION_IN_PROGRESS];
    let awaits_person = machine
        .status
        .iter()
        .any(|status| !status.awaiting_acceptance.is_empty());
    staged_hash(machine).is_some_and(|staged| Some(staged) != machine.config_hash())
        && ready(machine).is_some_and(|ready| short_waits.contains(&ready.reason.as_str()))
        && !awaits_person
}
