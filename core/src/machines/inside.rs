//! The rules that apply only to the cluster in which Ichor itself runs.

use super::hold::{Hold, Outlook, set_condition};
use super::{Facts, Reading};
use crate::MachineExt as _;
use crate::talos::calls::Cause;
use crate::talos::membership::node_of;
use ichor_crds::TalosMachineStatus;
use ichor_crds::conditions::{LOCKED_OUT, machine as reason};
use kube::ResourceExt as _;
use std::time::Duration;

/// Sets or removes the condition `LockedOut`, which marks an unreachable machine on which Ichor's
/// leader runs. That machine is certainly on, so no message may advise removing it.
pub(super) fn set_lockout_condition(status: &mut TalosMachineStatus, facts: &Facts) {
    let is_silent =
        matches!(&facts.reading, Reading::Failed(failure) if failure.cause == Cause::Unreachable);
    let runs_leader = facts.leader.node.is_some() && facts.leader.node == node_of(&facts.machine);
    let text = (is_silent && runs_leader).then(|| {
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

/// Delays the correction of drift on a control plane after Ichor or its API server has returned.
/// The reason is `NodeDrifted`.
///
/// A person who has repaired the API server with talosctl can correct the objects only once Ichor's
/// webhook runs again. Without this delay, Ichor would have undone the repair by then
/// [repair-by-hand-wins].
pub(super) fn manual_repair_hold(facts: &Facts, again: Duration) -> Option<Hold> {
    let left = facts.leader.spares_repairs_for;
    let text = "the control plane was changed by hand, and Ichor or its API server has just returned. If that was a repair, correct the objects \
                now, because Ichor undoes it in a few minutes";
    (facts.machine.is_control_plane() && !left.is_zero()).then(|| {
        Hold::time(reason::NODE_DRIFTED, text, left.min(again)).with_outlook(Outlook::EndsByItself)
    })
}
