//! Measures for how long this process has known something about a machine.

use super::memory::{Timer, TimerStart};
use super::process::{Process, uid};
use crate::last_change::try_record;
use ichor_crds::TalosMachine;
use k8s_openapi::jiff::Timestamp;
use std::time::Duration;

/// Starts the timer of the machine's try unless it runs already, and returns for how long it has
/// run. If the machine has no configuration in try mode, stops the timer and returns zero.
pub fn run_try_timer(process: &impl Process, machine: &TalosMachine) -> Duration {
    let Some(record) = try_record(machine) else {
        stop(process, machine, Timer::Try);
        return Duration::ZERO;
    };
    let recorded_at = record.recorded_at.as_ref().map(|time| time.0);
    age(process, machine, Timer::Try, recorded_at)
}

/// Returns for how long a timer of a machine has run. The first call starts the timer. It restarts
/// whenever `status_time`, the time in the status that it belongs to, changes.
pub fn age(
    process: &impl Process,
    machine: &TalosMachine,
    timer: Timer,
    status_time: Option<Timestamp>,
) -> Duration {
    let now = process.instant();
    process
        .memory()
        .machines
        .with_or_default(uid(machine), |known| {
            let slot = &mut known.timers[timer as usize];
            slot.take_if(|start| start.status_time != status_time);
            let start = slot.get_or_insert_with(|| {
                Box::new(TimerStart {
                    status_time,
                    first_seen: now,
                })
            });
            now.saturating_duration_since(start.first_seen)
        })
}

/// Stops a timer of a machine.
pub fn stop(process: &impl Process, machine: &TalosMachine, timer: Timer) {
    process
        .memory()
        .machines
        .with_existing(uid(machine), |known| known.timers[timer as usize] = None);
}
