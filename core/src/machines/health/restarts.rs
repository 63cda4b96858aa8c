//! Remembers in `status.restarts` that a machine or its kubelet keeps restarting
//! [remember-restarts]. Each restart may have healed before the next reading.

use crate::MachineExt as _;
use crate::common::time::elapsed;
use crate::last_change::LastChange;
use crate::machines::change::suspicion::{is_own_reading, runs_unproven};
use crate::machines::{Facts, PlannedBoot, Reading, Settings, is_same, power};
use crate::talos::membership::has_joined;
use crate::talos::restarts::{Restart, extended, is_fault};
use ichor_crds::{RestartSeries, Restarts, TalosMachineStatus};
use k8s_openapi::jiff::Timestamp;
use std::time::Duration;

/// Time after an unexplained boot in which a silent machine is polled quickly.
const CRASH_WATCH: Duration = Duration::from_mins(5);

/// Whether the exits of the kubelet must be read. Before a machine has joined, its kubelet may exit
/// because the cluster has no API server yet.
pub(crate) fn needs_kubelet_exits(facts: &Facts) -> bool {
    is_own_reading(facts) && has_joined(&facts.machine)
}

/// Lets the health check fail while the kubelet keeps restarting, with the same text whether the
/// kubelet is up or down at the moment.
pub(crate) fn add_restarting_kubelet(facts: &mut Facts) {
    if Restart::Kubelet.fault_in(&updated(facts)).is_none() {
        return;
    }
    if let Reading::Running(seen) = &mut facts.reading {
        let unmet = &mut seen.health.unmet;
        unmet.retain(|condition| !is_only_about_kubelet(condition));
        unmet.push(format!(
            "the kubelet keeps restarting, and must run for {} to count as healthy",
            Restart::Kubelet.quiet_time_in_words()
        ));
    }
}

/// Whether an unmet condition of Talos is like `services: kubelet not running`, which comes and goes
/// with each restart (`servicesCheck` in Talos's `controllers/runtime/machine_status.go`).
fn is_only_about_kubelet(condition: &str) -> bool {
    condition
        .strip_prefix("services: ")
        .is_some_and(|list| list.split(", ").all(|item| item.starts_with("kubelet ")))
}

/// Whether the machine or its kubelet keeps restarting, including this reading.
pub(crate) fn keeps_restarting(facts: &Facts) -> bool {
    let restarts = updated(facts);
    Restart::ALL
        .into_iter()
        .any(|kind| kind.fault_in(&restarts).is_some())
}

/// Sets or removes `status.restarts`.
pub(crate) fn set_restarts(status: &mut TalosMachineStatus, facts: &Facts) {
    let restarts = updated(facts);
    status.restarts = (restarts != Restarts::default()).then(|| Box::new(restarts));
}

/// Returns the polling interval for a machine that is silent again soon after an unexplained boot.
/// Talos does not count its boots, so Ichor must see each one.
pub(crate) fn crash_interval(facts: &Facts, settings: &Settings) -> Option<Duration> {
    let last_boot = updated(facts).boots?.last_at.0;
    let is_silent = matches!(facts.reading, Reading::Failed(_));
    (is_silent && elapsed(last_boot, facts.now) < CRASH_WATCH).then_some(settings.watch)
}

/// Returns the record that follows from the stored one and the reading.
fn updated(facts: &Facts) -> Restarts {
    let machine = &facts.machine;
    let is_wiped = facts
        .waiting()
        .is_some_and(|seen| is_same(machine, &seen.identity));
    if is_wiped || !has_joined(machine) || power::is_off(facts) {
        return Restarts::default();
    }
    let stored = machine
        .status
        .as_ref()
        .and_then(|status| status.restarts.as_deref().cloned())
        .unwrap_or_default();
    // Silence is no quiet time: the last crash may have been final.
    let Some(seen) = facts.running().filter(|_| is_own_reading(facts)) else {
        return stored;
    };
    let has_booted = is_changed(machine.boot_id(), seen.boot_id.as_deref());
    let planned = facts.requests.planned_boot;
    // The restarts of the old Talos say nothing about the new one, which may be their correction.
    let has_other_talos = planned == Some(PlannedBoot::Upgrade)
        || is_changed(machine.talos_version(), seen.talos_version.as_deref());
    if has_booted && has_other_talos {
        return Restarts::default();
    }
    Restarts {
        boots: updated_boots(stored.boots, has_booted && planned.is_none(), facts.now),
        kubelet: updated_kubelet(stored.kubelet, facts),
    }
}

fn is_changed(stored: Option<&str>, read: Option<&str>) -> bool {
    stored
        .zip(read)
        .is_some_and(|(stored, read)| stored != read)
}

/// A new boot changes the status anyway. A series that is no fault stays there after its end, because
/// its removal would cost a write.
fn updated_boots(
    stored: Option<RestartSeries>,
    is_unexplained: bool,
    now: Timestamp,
) -> Option<RestartSeries> {
    let has_ended = |series: &RestartSeries| Restart::Boot.has_ended(series, now);
    if is_unexplained {
        // A fault is still stored after its quiet time only if the machine was silent.
        let open = stored.filter(|series| is_fault(series) || !has_ended(series));
        return Some(extended(open, now));
    }
    stored.filter(|series| !(is_fault(series) && has_ended(series)))
}

/// Talos keeps the last exits of the kubelet, so a series is stored only once it is a fault. It
/// then outlasts a change that restarts the kubelet, which would otherwise be blamed for the next exit.
fn updated_kubelet(stored: Option<RestartSeries>, facts: &Facts) -> Option<RestartSeries> {
    let kind = Restart::Kubelet;
    let counted_until = match &stored {
        // Each exit must not cost a write.
        Some(series) if elapsed(series.last_at.0, facts.now) < kind.quiet_time() / 2 => {
            return stored;
        }
        Some(series) => Some(&series.last_at),
        // The verdict on the change reports these exits, and its revert must heal the machine at once.
        None if runs_unproven(facts) || LastChange::of(&facts.machine).has_verdict() => {
            return None;
        }
        // The last change may have corrected the cause of earlier exits.
        None => {
            let status = facts.machine.status.as_ref()?;
            status.joined_at.as_ref().max(status.applied_at.as_ref())
        }
    }
    .map(|time| time.0);
    let mut series = stored;
    for &exit in &facts.checks.kubelet_exits {
        if counted_until.is_none_or(|until| until < exit) {
            let open = series.filter(|series| !kind.has_ended(series, exit));
            series = Some(extended(open, exit));
        }
    }
    series.filter(|series| is_fault(series) && !kind.has_ended(series, facts.now))
}
