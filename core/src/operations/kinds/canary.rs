//! Selects the worker that boots a staged change before the only control plane does [order-by-harm].

use super::rollout::is_control_plane;
use crate::last_change::{Content, LastChange};
use crate::machines::is_known_not_to_boot;
use crate::talos::membership::{health, node_of};
use ichor_crds::TalosMachine;

/// Returns that worker among the selected machines of a cluster with one control plane.
pub fn select<'a>(
    selected: &[&'a TalosMachine],
    own_node: Option<&str>,
) -> Option<&'a TalosMachine> {
    let control_plane = selected.iter().find(|machine| is_control_plane(machine))?;
    let change = new_staged_change(control_plane)?;
    selected.iter().copied().find(|worker| {
        is_candidate(worker, own_node)
            && new_staged_change(worker).is_some_and(|own| own.overlaps(&change))
    })
}

/// Whether a machine would be selected if it had staged the change.
pub fn is_candidate(machine: &TalosMachine, own_node: Option<&str>) -> bool {
    !is_control_plane(machine) && is_healthy(machine) && !runs_ichor(machine, own_node)
}

pub fn runs_ichor(machine: &TalosMachine, own_node: Option<&str>) -> bool {
    own_node.is_some() && node_of(machine).as_deref() == own_node
}

/// Returns what a healthy machine has staged. A revert leaves no record, and a correction keeps the condition of its failure.
pub fn new_staged_change(machine: &TalosMachine) -> Option<Content> {
    let last = LastChange::of(machine);
    let change = last.newly_staged()?;
    is_healthy(machine).then(|| change.content.clone())
}

fn is_healthy(machine: &TalosMachine) -> bool {
    health(machine).is_some_and(|healthy| healthy.status == "True")
        && !is_known_not_to_boot(machine)
}
