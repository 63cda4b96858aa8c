//! Lets a batch begin with one machine if several would boot the same unproven part
//! [one-test-at-a-time]. The others could not get it yet, and would wait with drained Nodes.

use super::steps::Task;
use crate::last_change::{Content, deliverable_change};
use crate::machines::change::proofs::Proofs;

/// Returns the tasks of a new batch that may begin now.
pub(crate) fn without_shared_parts(mut tasks: Vec<Task>, proofs: &Proofs) -> Vec<Task> {
    let mut begun: Vec<Content> = Vec::new();
    tasks.retain(|task| {
        // Whole sections are reported without their values, so no proof would ever match them.
        let pending = deliverable_change(&task.machine).filter(|_| task.reboots());
        let Some(change @ Content::Parts(_)) = pending else {
            return true;
        };
        let unproven = proofs.unproven(&change, task.machine.spec.role);
        let is_first = !begun.iter().any(|earlier| earlier.overlaps(&unproven));
        if is_first && !unproven.is_empty() {
            begun.push(unproven);
        }
        is_first
    });
    tasks
}
