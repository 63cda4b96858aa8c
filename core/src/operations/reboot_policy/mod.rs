//! Implements `rebootPolicy: rolling`, under which Ichor reboots machines into their pending
//! changes by itself.
//!
//! The reconciler of a machine reports its pending change, and sets `status.reboot.automatic` for as
//! long as the machine may reboot. Such a machine is "due". A revert, a pause, a dead machine and a
//! missing quorum all look the same here: the machine is not due.
//!
//! - [`decide`] starts an operation when a machine is due.
//! - `revise` updates the entries of that operation when the machines change.
//! - [`progress()`] tells a machine what its reboot waits for.

mod progress;
mod revise;
mod start;
#[cfg(test)]
mod tests;

use crate::last_change::{pending_change_id, reboot_record};
pub(crate) use crate::machines::{RebootProgress, is_rolling};
pub(crate) use progress::progress;
pub(super) use revise::{is_uncordoning, revised_entries};
pub(crate) use start::decide;
pub use start::missing_operation;

use super::kinds::Request;
use crate::talos::membership::{is_ready, is_running, ready};
use ichor_crds::conditions::machine as reason;
use ichor_crds::{AUTOMATIC, RebootRecord, TalosCluster, TalosMachine, TalosOperation};
use kube::ResourceExt as _;

/// The prefix of the names of the operations that the policy creates.
const PREFIX: &str = "reboot-policy-";

/// Whether the reboot policy has started an operation.
pub fn is_policy_reboot(operation: &TalosOperation) -> bool {
    let prefix = operation.metadata.generate_name.as_deref();
    prefix == Some(PREFIX)
        && operation.labels().contains_key(AUTOMATIC)
        && matches!(Request::of(&operation.spec), Request::RollingReboot(_))
}

/// Whether an update of a TalosMachine, from `before` to `now`, may make the policy start an
/// operation.
pub fn affects_policy(before: &TalosMachine, now: &TalosMachine) -> bool {
    reboot_record(before) != reboot_record(now) || before.spec.paused != now.spec.paused
}

/// Whether an update of a TalosMachine, from `before` to `now`, may let the policy's operation go
/// on.
pub fn affects_operation(before: &TalosMachine, now: &TalosMachine) -> bool {
    let health = |machine| (is_running(machine), is_ready(machine));
    affects_policy(before, now) || health(before) != health(now)
}

/// Whether a machine may reboot now, and its pending configuration has this hash.
pub fn is_wanted(cluster: &TalosCluster, machine: &TalosMachine, hash: &str) -> bool {
    due_reboot(cluster, machine).is_some_and(|record| record.config_hash.as_deref() == Some(hash))
}

/// Whether the policy is likely to reboot a machine, even if it is not due now. A machine that waits
/// for the end of a commit has not been asked yet whether it needs a reboot.
pub(super) fn may_follow(cluster: &TalosCluster, machine: &TalosMachine) -> bool {
    let is_undecided = is_running(machine)
        && ready(machine).is_some_and(|ready| ready.reason == reason::CHANGE_PENDING);
    may_reboot(cluster, machine) && (pending_change_id(machine).is_some() || is_undecided)
}

/// Returns `status.reboot` of a machine that may reboot now. The specs are checked too, because the
/// status may not show a recent pause or change of the policy yet.
fn due_reboot<'a>(cluster: &TalosCluster, machine: &'a TalosMachine) -> Option<&'a RebootRecord> {
    reboot_record(machine)
        .filter(|record| may_reboot(cluster, machine) && record.automatic == Some(true))
}

/// Whether the specs let the policy act on a machine.
fn may_reboot(cluster: &TalosCluster, machine: &TalosMachine) -> bool {
    let is_paused = cluster.spec.paused == Some(true) || machine.spec.paused == Some(true);
    is_rolling(cluster) && !is_paused && machine.is_approved()
}
