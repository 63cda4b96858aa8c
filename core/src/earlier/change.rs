//! Interprets the records of a machine's last change that only earlier releases have written.

use crate::last_change::{
    ChangeState, ID_LENGTH, has_failed_try, is_active, reboot_record, trial_record,
};
use ichor_crds::{TalosMachine, TalosMachineStatus};
use ichor_machineconfig::Part;
use serde_json::Value;

/// Whether a machine was rebooted without a TalosOperation, as releases up to 0.3.0 did. The reboot
/// may have ended.
pub(crate) fn has_inherited_reboot(machine: &TalosMachine) -> bool {
    reboot_record(machine).is_some_and(|reboot| {
        reboot.operation.is_none() && is_active(reboot) && reboot.recorded_at.is_some()
    })
}

/// Whether a machine may have been rebooted without a TalosOperation. This is
/// [`has_inherited_reboot`] for a status that cannot be parsed.
pub(crate) fn may_have_inherited_reboot(status: &Value) -> bool {
    let reboot = &status["reboot"];
    reboot["operation"].is_null()
        && !reboot["drainStartedAt"].is_null()
        && !reboot["recordedAt"].is_null()
}

/// Removes `status.unsafeToReboot` once its staged change is gone. Releases up to 0.11.0 set the
/// field on a machine that had staged a failed change.
pub(crate) fn forget_unsafe_stage(status: &mut TalosMachineStatus) {
    if status.staged.is_none() {
        status.unsafe_to_reboot = None;
    }
}

/// Returns the ID of the change in a trial that a release up to 0.4.0 has begun. Those releases
/// recorded no parts, so only this ID identifies the change. It is longer than today's IDs.
pub(crate) fn inherited_trial(machine: &TalosMachine) -> Option<&str> {
    let id = trial_record(machine)?.change.as_deref()?;
    (id.len() > ID_LENGTH).then_some(id)
}

/// Returns the parts of an update that make up an inherited ID. Releases up to 0.10.0 left out the
/// tags.
pub(crate) fn parts_of_inherited_id(parts: &[Part]) -> impl Iterator<Item = &Part> {
    parts.iter().filter(|part| !part.is_tag())
}

/// Whether `status.networkTry` has a failed try, but `status.unprovenChange` is missing. Releases
/// up to 0.4.0 left such a status.
pub(crate) fn has_only_failed_try(machine: &TalosMachine) -> bool {
    has_failed_try(machine) && ChangeState::of(machine) == ChangeState::Settled
}

/// Whether a release up to 0.9.0 may have staged or tried the last change of a machine.
///
/// In a few states after a failure, those releases waited for a person, whereas Ichor now reboots or
/// installs a machine. An inherited change keeps that wait, because upgrading Ichor must not change
/// a machine.
pub(crate) fn may_have_inherited_change(machine: &TalosMachine) -> bool {
    machine
        .status
        .as_ref()
        .is_some_and(|status| status.inherited.change == Some(true))
}

/// Ends [`may_have_inherited_change`] once the status has no record of a change. Another pending
/// or tried change ends it, too.
pub(crate) fn forget_ended_change(status: &mut TalosMachineStatus) {
    if !status.has_open_change() {
        status.inherited.change = None;
    }
}
