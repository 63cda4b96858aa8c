//! The rules for the cluster in which Ichor runs.

use super::hold::{Hold, set_condition};
use super::{Facts, Reading};
use crate::talos::calls::Cause;
use crate::talos::membership::node_of;
use ichor_crds::TalosMachineStatus;
use ichor_crds::conditions::{LOCKED_OUT, machine as reason};
use kube::ResourceExt as _;
use std::time::Duration;

/// Sets the condition `LockedOut`. The machine is certainly on then, so nobody may be advised to remove it.
pub(super) fn show_lockout(status: &mut TalosMachineStatus, facts: &Facts) {
    let is_silent =
        matches!(&facts.reading, Reading::Failed(failure) if failure.cause == Cause::Unreachable);
    let is_own = facts.leader.node.is_some() && facts.leader.node == node_of(&facts.machine);
    let text = (is_silent && is_own).then(|| {
        format!(
            "Ichor runs on this machine, so it is on. Its firewall probably closes port 50000 to the pod network. Correct the rule, and move Ichor to \
             another machine: kubectl delete pod {} -n {}",
            facts.leader.pod.as_deref().unwrap_or("NAME"),
            facts.machine.namespace().unwrap_or_default()
        )
    });
    set_condition(
        status,
        facts,
        LOCKED_OUT,
        text.as_deref().map(|text| (true, LOCKED_OUT, text)),
    );
}

/// `NodeDrifted`: a person who has brought the API server back with talosctl can correct the objects only when Ichor's webhook runs again. By
/// then, Ichor would have undone the repair [repair-by-hand-wins].
pub(super) fn spared_repair(facts: &Facts, again: Duration) -> Option<Hold> {
    let left = facts.leader.spares_repairs_for;
    let text = "the control plane was changed by hand, and Ichor or its API server has just returned. If that was a repair, correct the objects \
                now, because Ichor undoes it in a few minutes";
    (facts.is_control_plane() && !left.is_zero())
        .then(|| Hold::time(reason::NODE_DRIFTED, text, left.min(again)))
}
