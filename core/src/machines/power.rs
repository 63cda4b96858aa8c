//! Recognizes a worker that is off on purpose [off-on-purpose].

use super::hold::{Hold, set_condition};
use super::{Facts, Reading, Settings, is_same};
use crate::last_change::staged_hash;
use crate::talos::calls::Cause;
use crate::talos::membership::{is_in_maintenance, is_powered_off};
use crate::{HasConditions as _, MachineExt as _};
use ichor_crds::conditions::{MACHINE_OFF, POWERED_OFF, WAITING, machine as reason};
use ichor_crds::{TalosMachine, TalosMachineStatus};

/// Whether Ichor has powered off the worker, and the current reading does not show it back on.
pub(super) fn is_off(facts: &Facts) -> bool {
    let is_expected = is_powered_off(&facts.machine)
        || (facts.requests.was_powered_off && !is_in_maintenance(&facts.machine));
    is_expected
        && !facts.machine.is_control_plane()
        && (is_absent(facts) || matches!(facts.reading, Reading::Nothing))
}

/// Whether nothing responds at the machine's address, or a different machine does. DHCP may have
/// given the address away.
fn is_absent(facts: &Facts) -> bool {
    matches!(&facts.reading, Reading::Failed(failure) if failure.cause == Cause::Unreachable)
        || facts
            .identity()
            .is_some_and(|seen| !is_same(&facts.machine, seen))
}

/// Whether nothing needs to wait for the worker: Ichor has powered it off, or it is unreachable and
/// has an `upgradeHold`.
pub(crate) fn is_left_off(machine: &TalosMachine) -> bool {
    machine
        .condition(WAITING)
        .is_some_and(|waiting| waiting.reason == MACHINE_OFF)
}

/// Returns the warning for a machine that is switched off with a staged configuration.
pub(crate) fn staged_warning(machine: &TalosMachine) -> Option<&'static str> {
    staged_hash(machine)?;
    Some(
        "when it is powered on, it boots its staged configuration, even if that is reverted or fails on another machine meanwhile",
    )
}

fn describe(facts: &Facts) -> String {
    let warning = staged_warning(&facts.machine).map(|warning| format!(". But {warning}"));
    format!(
        "the machine is powered off. Rollouts skip it, and it catches up when it returns{}",
        warning.unwrap_or_default()
    )
}

/// Returns the hold of a worker that is off. The reason is `CurrentConfigUnavailable`, as for any
/// unreachable machine, so that the alerts on that reason still apply.
pub(super) fn hold(facts: &Facts, settings: &Settings) -> Option<Hold> {
    is_off(facts).then(|| {
        Hold::time(
            reason::CURRENT_CONFIG_UNAVAILABLE,
            describe(facts),
            settings.recheck,
        )
    })
}

/// Sets or removes the conditions `PoweredOff` and `Waiting`.
///
/// This must run before `status.health` is set. It removes that field from a machine that has
/// returned, so that the field gets a new time. With the old time, the machine would
/// seem unhealthy since its power-off, and its staged change would fail as soon as it boots.
pub(super) fn set_power_conditions(status: &mut TalosMachineStatus, facts: &Facts) {
    let off = is_off(facts).then(|| describe(facts));
    if off.is_none() && is_powered_off(&facts.machine) {
        status.health = None;
    }
    set_condition(
        status,
        facts,
        POWERED_OFF,
        off.as_deref().map(|text| (true, POWERED_OFF, text)),
    );
    let is_held =
        facts.machine.has_upgrade_hold() && !facts.machine.is_control_plane() && is_absent(facts);
    let held =
        is_held.then_some("the machine is unreachable and has an upgradeHold, so upgrades skip it");
    set_condition(
        status,
        facts,
        WAITING,
        off.as_deref()
            .or(held)
            .map(|text| (true, MACHINE_OFF, text)),
    );
}
