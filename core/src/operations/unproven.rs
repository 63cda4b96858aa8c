//! Lets a batch begin with one machine if several would boot the same unproven part, or each its
//! own value at an unproven place [one-test-at-a-time]. The others could not get it yet, and would wait with drained Nodes.

use super::steps::Task;
use crate::last_change::{Content, deliverable_change};
use crate::machines::change::proofs::Proofs;

/// Returns the tasks of a new batch that may begin now.
pub(crate) fn without_shared_parts(mut tasks: Vec<Task>, proofs: &Proofs) -> Vec<Task> {
    let mut begun: Vec<(Content, Content)> = Vec::new();
    tasks.retain(|task| {
        // Whole sections are reported without their values, so no proof would ever match them.
        let pending = deliverable_change(&task.machine).filter(|_| task.reboots());
        let Some(change @ Content::Parts(_)) = pending else {
            return true;
        };
        let role = task.machine.spec.role;
        let parts = proofs.unproven(&change, role);
        let places = proofs.unproven_places(&change.places(), role);
        let is_first = !begun.iter().any(|(begun_parts, begun_places)| {
            begun_parts.overlaps(&parts) || begun_places.has_place_of(places.parts())
        });
        if is_first && !parts.is_empty() {
            begun.push((parts, places));
        }
        is_first
    });
    tasks
}
