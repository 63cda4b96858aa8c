//! `rebootPolicy: rolling`: a rolling reboot that Ichor starts by itself, and that follows its machines.
//!
//! The reconciler of a machine stages its configuration, and sets `status.reboot.automatic` for as long as nothing speaks against a reboot. So a
//! revert, a pause, a dead machine and a missing quorum all look the same here: the machine is not due. [`decide`] starts an operation when one
//! is due, `revise` keeps the entries of that operation in line with the machines, and [`progress`] tells a machine what it waits for.

mod progress;
mod revise;
mod start;
#[cfg(test)]
mod tests;

use crate::last_change::reboot_record;
pub use crate::machines::{RebootProgress, is_rolling};
pub use progress::progress;
pub(super) use revise::{is_uncordoning, revised, staged};
pub use start::{Decision, decide, unconfirmed};

use super::kinds::Request;
use crate::talos::membership::{is_ready, is_running};
use ichor_crds::{AUTOMATIC, RebootRecord, TalosCluster, TalosMachine, TalosOperation};
use kube::ResourceExt as _;

/// Begins the names of the operations.
const PREFIX: &str = "reboot-policy-";

/// Whether the reboot policy has started an operation.
pub fn is_policy_reboot(operation: &TalosOperation) -> bool {
    let prefix = operation.metadata.generate_name.as_deref();
    prefix == Some(PREFIX)
        && operation.labels().contains_key(AUTOMATIC)
        && matches!(Request::of(&operation.spec), Request::RollingReboot(_))
}

/// Whether a change of a machine may start an operation.
pub fn affects_policy(before: &TalosMachine, now: &TalosMachine) -> bool {
    reboot_record(before) != reboot_record(now) || before.spec.paused != now.spec.paused
}

/// Whether a change of a machine may let the operation go on.
pub fn affects_operation(before: &TalosMachine, now: &TalosMachine) -> bool {
    let health = |it| (is_running(it), is_ready(it));
    affects_policy(before, now) || health(before) != health(now)
}

/// Whether a machine may reboot now, and has staged the configuration with this hash.
pub fn is_wanted(cluster: &TalosCluster, machine: &TalosMachine, hash: &str) -> bool {
    due(cluster, machine).is_some_and(|it| it.config_hash.as_deref() == Some(hash))
}

/// Returns the record of a machine that may reboot now. The specs are newer than the status.
fn due<'a>(cluster: &TalosCluster, machine: &'a TalosMachine) -> Option<&'a RebootRecord> {
    let is_paused = cluster.spec.paused == Some(true) || machine.spec.paused == Some(true);
    let may_reboot = is_rolling(cluster) && !is_paused && machine.is_approved();
    reboot_record(machine).filter(|it| may_reboot && it.automatic == Some(true))
}

/// Returns the ID of the change that a machine has staged, whether it is due or not.
fn staged_change(machine: &TalosMachine) -> Option<&String> {
    let staged = reboot_record(machine).filter(|it| it.config_hash.is_some())?;
    staged.change.as_ref()
}
