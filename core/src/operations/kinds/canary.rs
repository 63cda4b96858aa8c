//! Selects the canary: the worker that boots a staged change before the only control plane does
//! [order-by-harm].

use crate::MachineExt as _;
use crate::last_change::{Content, LastChange};
use crate::machines::is_known_not_to_boot;
use crate::talos::membership::{self, node_of};
use ichor_crds::TalosMachine;

/// Returns the first suitable worker whose staged change overlaps that of the control plane.
/// `selected` are the machines of a rolling reboot in a cluster with one control plane.
pub fn select<'a>(
    selected: &[&'a TalosMachine],
    own_node: Option<&str>,
) -> Option<&'a TalosMachine> {
    let control_plane = selected.iter().find(|machine| machine.is_control_plane())?;
    let change = new_staged_change(control_plane)?;
    selected.iter().copied().find(|worker| {
        is_candidate(worker, own_node)
            && new_staged_change(worker).is_some_and(|staged| staged.overlaps(&change))
    })
}

/// Whether a machine can be the canary: a healthy worker that does not run Ichor.
pub fn is_candidate(machine: &TalosMachine, own_node: Option<&str>) -> bool {
    !machine.is_control_plane() && is_healthy(machine) && !runs_ichor(machine, own_node)
}

/// Whether Ichor runs on the machine. `own_node` is Ichor's Node, if that is in this cluster.
pub fn runs_ichor(machine: &TalosMachine, own_node: Option<&str>) -> bool {
    own_node.is_some() && node_of(machine).as_deref() == own_node
}

/// Returns the new change that a healthy machine has staged.
///
/// Reverts and corrections are not new changes. After a revert, the status of the machine has no
/// unproven change, and a correction still has the condition of the failure that it corrects.
pub fn new_staged_change(machine: &TalosMachine) -> Option<Content> {
    let last = LastChange::of(machine);
    let change = last.newly_staged()?;
    is_healthy(machine).then(|| change.content.clone())
}

fn is_healthy(machine: &TalosMachine) -> bool {
    membership::is_healthy(machine) && !is_known_not_to_boot(machine)
}
