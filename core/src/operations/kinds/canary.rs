//! Selects the canary: the machine that boots a pending change before the control planes do
//! [order-by-harm].

use crate::MachineExt as _;
use crate::last_change::{Content, LastChange, deliverable_change};
use crate::machines::change::claims::ClaimEnd;
use crate::machines::is_known_not_to_boot;
use crate::talos::membership::{self, node_of};
use crate::talos::restarts::worst_fault;
use ichor_crds::TalosMachine;

/// Returns the machine that a rolling reboot moves to its start. `selected` has the usual order.
///
/// That is a broken machine whose correction the others wait for. Otherwise, it is the first suitable worker
/// whose change is like that of the first control plane.
pub fn select<'a>(
    selected: &[&'a TalosMachine],
    own_node: Option<&str>,
) -> Option<&'a TalosMachine> {
    let mut machines = selected.iter().copied();
    if let Some(broken) = machines.find(|machine| ClaimEnd::of(machine) == Some(ClaimEnd::Reboot)) {
        return Some(broken);
    }
    let control_plane = selected.iter().find(|machine| machine.is_control_plane())?;
    let change = new_pending_change(control_plane)?;
    selected.iter().copied().find(|worker| {
        is_candidate(worker, own_node)
            && new_pending_change(worker).is_some_and(|pending| change.is_like(&pending))
    })
}

/// Whether a machine can be the canary: a healthy worker that neither keeps restarting nor runs Ichor.
pub fn is_candidate(machine: &TalosMachine, own_node: Option<&str>) -> bool {
    !machine.is_control_plane()
        && is_healthy(machine)
        && worst_fault(machine).is_none()
        && !runs_ichor(machine, own_node)
}

/// Whether Ichor runs on the machine. `own_node` is Ichor's Node, if that is in this cluster.
pub fn runs_ichor(machine: &TalosMachine, own_node: Option<&str>) -> bool {
    own_node.is_some() && node_of(machine).as_deref() == own_node
}

/// Returns the change that a healthy machine gets with its reboot, unless that corrects a failure.
pub fn new_pending_change(machine: &TalosMachine) -> Option<Content> {
    deliverable_change(machine)
        .filter(|_| is_healthy(machine) && !LastChange::of(machine).has_verdict())
}

fn is_healthy(machine: &TalosMachine) -> bool {
    membership::is_healthy(machine) && !is_known_not_to_boot(machine)
}
