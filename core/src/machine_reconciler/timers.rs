//! Measures for how long this process has known something about a machine.

use super::memory::Timer;
use super::process::{Process, uid};
use crate::last_change::try_record;
use ichor_crds::TalosMachine;
use k8s_openapi::jiff::Timestamp;
use std::time::Duration;

/// Returns for how long this process has known the try of a machine.
pub fn tried_for(process: &impl Process, machine: &TalosMachine) -> Duration {
    let Some(record) = try_record(machine) else {
        stop(process, machine, Timer::Try);
        return Duration::ZERO;
    };
    age(
        process,
        machine,
        Timer::Try,
        record.recorded_at.as_ref().map(|at| at.0),
    )
}

/// Returns for how long a timer of a machine has run. It starts at the first call, and again with another time `at` in the status.
pub fn age(
    process: &impl Process,
    machine: &TalosMachine,
    timer: Timer,
    at: Option<Timestamp>,
) -> Duration {
    let now = process.instant();
    process.memory().machines.note(uid(machine), |known| {
        let timer = &mut known.timers[timer as usize];
        timer.take_if(|seen| seen.0 != at);
        now.saturating_duration_since(timer.get_or_insert_with(|| Box::new((at, now))).1)
    })
}

/// Stops a timer of a machine.
pub fn stop(process: &impl Process, machine: &TalosMachine, timer: Timer) {
    process
        .memory()
        .machines
        .known(uid(machine), |known| known.timers[timer as usize] = None);
}
