//! Finds defects: faults that a machine's last change has caused although Talos stays ready
//! [ask-talos-about-use]. A defect is a failing Talos controller that the next boot needs, or the
//! silence of all name servers or of all time servers ([`servers`]). It makes the machine unhealthy,
//! so the change fails as usual.
//!
//! A fault that is older than the change is normally not a defect. But a correction always starts
//! with the fault that it is meant to fix, and must fail if that fault remains. So the status
//! remembers what Ichor's changes have broken, until the machine is healthy again.

use super::servers;
use super::suspicion::{is_accepted, is_own_reading, runs_unproven};
use crate::last_change::{self, LastChange, ServerKind, controller_warning, has_failed_check};
use crate::machines::{ControllerLog, Facts, Reading};
use crate::talos::controllers::{self, Failed, Part, Purpose};
use crate::talos::membership::health;
use ichor_crds::text::bounded;
use ichor_crds::{
    ControllerFault, ControllerWarning, EXPLANATION_MAX, ServersRecord, TalosMachine,
    TalosMachineStatus,
};
use std::collections::BTreeSet;

/// What the defects of a machine mean for its trial.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Usability {
    /// No defect is known.
    Usable,
    /// The name servers or the time servers are silent. Like a failed health check, this may be
    /// temporary.
    Impaired,
    /// A controller has failed and has not yet run with the current configuration, or the log that
    /// would show its recovery is unreadable. Meanwhile, the change neither passes nor fails.
    Undecided,
    /// A controller cannot use the configuration.
    Unusable,
}

/// Whether the log of Talos's controllers must be read. That is only the case while a change is
/// unproven or the status reports a fault, so a machine at rest causes no extra call.
pub fn needs_controller_log(facts: &Facts) -> bool {
    is_own_reading(facts) && (runs_unproven(facts) || has_failed_check(&facts.machine))
}

/// Adds the defects to the health of the machine. Call this after the controllers' log and the
/// servers were read, and before any rule looks at the health.
pub fn add_defects(facts: &mut Facts) {
    let defect = describe(facts);
    if let Reading::Running(seen) = &mut facts.reading {
        seen.health.defect = defect;
    }
}

/// Returns what the machine's defects mean for its trial.
pub(crate) fn usability(facts: &Facts) -> Usability {
    let blamed = blamed_controllers(facts);
    if blamed.iter().any(|failed| failed.is_current) {
        Usability::Unusable
    } else if !blamed.is_empty() || is_recovery_unread(facts) {
        Usability::Undecided
    } else if servers::lost(facts).is_some() {
        Usability::Impaired
    } else {
        Usability::Usable
    }
}

/// Whether a controller that the next boot needs has failed, whatever the cause. Such a machine
/// cannot prove a change, because the old fault would hide the same fault in the change.
pub(crate) fn may_not_boot(facts: &Facts) -> bool {
    failed_controllers(facts).any(Failed::breaks_boot)
}

/// Whether a controller that the next boot needs has failed, is not blamed on a change, and has not
/// yet run with the current configuration.
pub(crate) fn has_undecided_fault(facts: &Facts) -> bool {
    let blamed = blamed_controllers(facts);
    failed_controllers(facts)
        .any(|failed| failed.breaks_boot() && !failed.is_current && !blamed.contains(failed))
}

/// Whether the last change may have broken a controller without Ichor having seen it. After a
/// further change, that fault would look older than both.
pub(crate) fn may_have_unseen_fault(facts: &Facts) -> bool {
    facts.checks.controller_log == ControllerLog::Unreadable && !is_recovery_unread(facts)
}

/// Whether Talos may have failed to update the static Pods for the running configuration. The old
/// API server then stays ready, so its readiness proves nothing about the change.
pub(crate) fn may_keep_old_pods(facts: &Facts) -> bool {
    facts.checks.controller_log == ControllerLog::Unreadable
        || failed_controllers(facts)
            .any(|failed| failed.purpose == Purpose::Start(Part::StaticPods))
}

/// Describes what Ichor's changes have broken, even if it works again.
pub(super) fn describe_earlier(machine: &TalosMachine) -> Option<String> {
    let names = last_change::failed_controllers(machine);
    if !names.is_empty() {
        return Some(controllers::describe_earlier(names, machine));
    }
    servers::describe_earlier(machine)
}

/// Whether the status says that the next boot of a machine may fail.
pub fn is_known_not_to_boot(machine: &TalosMachine) -> bool {
    let is_warned = controller_warning(machine)
        .is_some_and(|warning| warning.reason == ControllerFault::BreaksNextBoot);
    let is_unhealthy = health(machine).is_some_and(|health| !health.is_healthy());
    let is_broken = ServerKind::Time.is_lost_on(machine)
        || !last_change::failed_controllers(machine).is_empty();
    is_warned || (is_unhealthy && is_broken)
}

/// Writes the results of the checks after a reading. `status` must already contain the verdict on
/// the change, which decides whether earlier defects are kept.
pub(crate) fn write_defects(status: &mut TalosMachineStatus, facts: &Facts) {
    if facts.waiting().is_some() {
        status.failed_controllers.clear();
        status.name_servers = ServersRecord::default();
        status.time_servers = ServersRecord::default();
        status.controller_warning = None;
        return;
    }
    if !is_own_reading(facts) {
        return;
    }
    let is_change_unsettled = status.failed_change.is_some() || status.unproven_change.is_some();
    store_defects(status, facts, is_change_unsettled);
    if !is_change_unsettled {
        status.name_servers.silent_before = None;
        status.time_servers.silent_before = None;
    }
    update_warning(status, facts);
}

/// Records the state of the checks before a change is sent, so that its verdict can tell old faults
/// from new ones.
pub(super) fn write_baseline(
    status: &mut TalosMachineStatus,
    facts: &Facts,
    follows_failure: bool,
) {
    store_defects(status, facts, follows_failure);
    servers::write_baseline(status, facts);
}

/// Stores the defects of the machine. The remembered defects stay if `keeps_earlier` is set, or if
/// the machine still has any defect.
fn store_defects(status: &mut TalosMachineStatus, facts: &Facts, keeps_earlier: bool) {
    let keeps_earlier = keeps_earlier || usability(facts) != Usability::Usable;
    for kind in ServerKind::ALL {
        let is_lost =
            (keeps_earlier && kind.is_lost_on(&facts.machine)) || servers::has_lost(facts, kind);
        kind.record_in(status).lost = is_lost.then_some(true);
    }
    let mut names: BTreeSet<String> = blamed_controllers(facts)
        .iter()
        .map(|controller| controller.name.to_owned())
        .collect();
    if keeps_earlier {
        names.extend(
            last_change::failed_controllers(&facts.machine)
                .iter()
                .cloned(),
        );
    }
    status.failed_controllers = Vec::from_iter(names);
}

/// Sets or removes the warning about failing controllers that are not blamed on a change.
fn update_warning(status: &mut TalosMachineStatus, facts: &Facts) {
    let warning = match &facts.checks.controller_log {
        ControllerLog::NotNeeded => return,
        ControllerLog::Unreadable if status.controller_warning.is_some() => return,
        ControllerLog::Unreadable => Some(ControllerWarning {
            reason: ControllerFault::LogNotRead,
            message: "Ichor cannot read Talos's log controller-runtime, so it does not know whether Talos can use the last change".to_owned(),
        }),
        ControllerLog::Read(failed) => {
            let blamed = blamed_controllers(facts);
            // Controllers often fail once while the network changes. So warn only about a failure
            // with the current configuration, or one from before that configuration.
            let mut others = failed.clone();
            others.retain(|other| !blamed.contains(other) && (other.is_current || other.is_older));
            let reason = if others.iter().any(Failed::breaks_boot) {
                ControllerFault::BreaksNextBoot
            } else {
                ControllerFault::SettingNotApplied
            };
            (!others.is_empty()).then(|| ControllerWarning {
                reason,
                message: bounded(&controllers::describe(&others, &facts.machine), EXPLANATION_MAX),
            })
        }
    };
    status.controller_warning = warning.map(Box::new);
}

/// Describes what the last change has broken on the machine; `None` if there is no defect.
pub(super) fn describe(facts: &Facts) -> Option<String> {
    let blamed = blamed_controllers(facts);
    if !blamed.is_empty() {
        return Some(controllers::describe(&blamed, &facts.machine));
    }
    if is_recovery_unread(facts) {
        let text = describe_earlier(&facts.machine)?;
        return Some(format!(
            "Ichor cannot read whether the machine has recovered from its last change: {text}"
        ));
    }
    servers::lost(facts).map(|kind| servers::describe(facts, kind))
}

/// Returns the failing controllers that the next boot needs and that a change of Ichor has broken.
fn blamed_controllers(facts: &Facts) -> Vec<Failed> {
    // The log begins with the boot of a staged change. If the machine was silent until a repair by hand,
    // no reading has seen the fault before the configuration changed again.
    let last = LastChange::of(&facts.machine);
    let has_failed_in_boot = last.was_staged() && last.state().failure().is_some();
    let is_by_change = |failed: &&Failed| {
        let began_with_change = runs_unproven(facts) && (!failed.is_older || has_failed_in_boot);
        failed.breaks_boot()
            && (began_with_change
                || last_change::failed_controllers(&facts.machine)
                    .iter()
                    .any(|name| name == failed.name))
    };
    if is_accepted(facts) {
        return Vec::new();
    }
    failed_controllers(facts)
        .filter(is_by_change)
        .copied()
        .collect()
}

/// Whether a change has broken controllers, and the log that would show their recovery is
/// unreadable. The defect then stays, or one failed read would prove a change that has failed.
fn is_recovery_unread(facts: &Facts) -> bool {
    facts.checks.controller_log == ControllerLog::Unreadable
        && !is_accepted(facts)
        && !last_change::failed_controllers(&facts.machine).is_empty()
}

fn failed_controllers(facts: &Facts) -> impl Iterator<Item = &Failed> {
    match &facts.checks.controller_log {
        ControllerLog::Read(failed) => failed.iter(),
        ControllerLog::NotNeeded | ControllerLog::Unreadable => [].iter(),
    }
}
