//! Interprets the records that only earlier releases of Ichor have written.
//!
//! `codec` handles two more old forms: a change that lists whole sections, and the verdict
//! `CorrectedInPart`.

use super::{ChangeState, has_failed_try, is_active, reboot_record, trial_record};
use crate::HasConditions as _;
use ichor_crds::conditions::CHANGE_INHERITED;
use ichor_crds::{TalosMachine, TalosMachineStatus, condition};
use k8s_openapi::jiff::Timestamp;
use serde_json::Value;

/// Length of the ID of a change. The IDs of releases up to 0.4.0 are longer.
pub const ID_LENGTH: usize = 16;

/// Whether a machine was rebooted without a TalosOperation, as releases up to 0.3.0 did. The reboot
/// may have ended.
pub fn has_inherited_reboot(machine: &TalosMachine) -> bool {
    reboot_record(machine).is_some_and(|reboot| {
        reboot.operation.is_none() && is_active(reboot) && reboot.recorded_at.is_some()
    })
}

/// Whether a machine may have been rebooted without a TalosOperation. This is
/// [`has_inherited_reboot`] for a status that cannot be parsed.
pub fn may_have_inherited_reboot(status: &Value) -> bool {
    let reboot = &status["reboot"];
    reboot["operation"].is_null()
        && !reboot["drainStartedAt"].is_null()
        && !reboot["recordedAt"].is_null()
}

/// Whether a machine has accepted its staged configuration on this boot.
///
/// Releases up to 0.3.0 recorded the boot before they sent the configuration, and had no ID of the
/// change. Such a record counts only if it has Talos's response.
pub fn is_staged_on(machine: &TalosMachine, boot_id: &str) -> bool {
    reboot_record(machine).is_some_and(|reboot| {
        let is_answered =
            reboot.recorded_at.is_none() || reboot.accepted_at.is_some() || reboot.change.is_some();
        is_answered && reboot.boot_id.as_deref() == Some(boot_id)
    })
}

/// Returns the ID of the change in a trial that a release up to 0.4.0 has begun. Those releases
/// recorded no parts, so only this ID identifies the change.
pub fn inherited_trial(machine: &TalosMachine) -> Option<&str> {
    let id = trial_record(machine)?.change.as_deref()?;
    (id.len() > ID_LENGTH).then_some(id)
}

/// Whether `status.networkTry` has a failed try, but `status.unprovenChange` is missing. Releases
/// up to 0.4.0 left such a status.
pub fn has_only_failed_try(machine: &TalosMachine) -> bool {
    has_failed_try(machine) && ChangeState::of(machine) == ChangeState::Settled
}

/// Whether a release up to 0.9.0 may have staged or tried the last change of a machine.
///
/// In a few states after a failure, those releases waited for a person, whereas Ichor now reboots or
/// installs a machine. An inherited change keeps that wait, because upgrading Ichor must not change
/// a machine.
pub fn may_have_inherited_change(machine: &TalosMachine) -> bool {
    machine.condition(CHANGE_INHERITED).is_none()
}

/// Records that this release stages or tries a change, which ends [`may_have_inherited_change`].
pub fn note_own_change(status: &mut TalosMachineStatus, now: Timestamp) {
    let text = "Ichor 0.10.0 or later has staged or tried a change";
    condition(
        &mut status.conditions,
        CHANGE_INHERITED,
        false,
        CHANGE_INHERITED,
        text,
        None,
        now,
    );
}
