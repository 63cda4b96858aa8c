//! The states of a machine that alerts report. The totals in the metrics use the same functions.

use super::operation::{late_machines, overdue_since};
use super::{MachineState, State};
use crate::earlier::change::has_only_failed_try;
use crate::last_change::{ChangeState, failed_patches};
use crate::machines::reboot_since;
use crate::overview::activities::{Activities, Activity, LostHealth};
use crate::talos::membership::{is_powered_off, ready};
use crate::talos::restarts::worst_fault;
use crate::{HasConditions as _, MachineExt as _, OperationExt as _};
use ichor_crds::conditions::health::DOWN_FOR_OPERATION;
use ichor_crds::conditions::machine::{OUTSIDE_WINDOW, REJECTED};
use ichor_crds::conditions::{CHANGE_FAILED, HEALTHY, RECONCILING, STALLED, VOLUME_FAILED};
use ichor_crds::{OperationPhase, TalosMachine, TalosOperation};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use std::collections::BTreeMap;

/// Something that has lasted since a known time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lasting<'a> {
    /// The reason of its condition.
    pub reason: &'a str,
    /// When it began.
    pub since: Timestamp,
}

impl<'a> Lasting<'a> {
    fn of(condition: &'a Condition) -> Self {
        Self {
            reason: &condition.reason,
            since: condition.last_transition_time.0,
        }
    }
}

/// Returns what a machine waits for; `None` if it is ready, or was never reconciled. An approval
/// changes `Stalled` to `Reconciling`, so the time before it does not count
/// [show-progress-to-any-tool]. Neither does the time for which a machine waited for its turn to
/// reboot.
pub fn wait(machine: &TalosMachine) -> Option<Lasting<'_>> {
    let progress = machine
        .conditions()
        .iter()
        .find(|condition| [RECONCILING, STALLED].contains(&condition.type_.as_str()))?;
    Some(Lasting {
        reason: &progress.reason,
        since: reboot_since(machine).unwrap_or(progress.last_transition_time.0),
    })
}

/// Returns why an approved member is not healthy. If it could not be read at all, its condition
/// `Ready` says why. A machine that is only down for an operation has no known fault.
pub fn sickness(machine: &TalosMachine) -> Option<Lasting<'_>> {
    let is_member = machine.is_approved() && machine.node_name().is_some();
    let condition = machine.condition(HEALTHY).or_else(|| ready(machine))?;
    let has_fault = condition.status != "True" && condition.reason != DOWN_FOR_OPERATION;
    (is_member && has_fault).then(|| Lasting::of(condition))
}

/// Returns why a declared volume does not work, unless the machine is powered off.
pub fn volume_failure(machine: &TalosMachine) -> Option<Lasting<'_>> {
    if is_powered_off(machine) {
        return None;
    }
    machine.condition(VOLUME_FAILED).map(Lasting::of)
}

/// Returns what keeps restarting on an approved machine.
pub fn restarts(machine: &TalosMachine) -> Option<Lasting<'_>> {
    let (kind, series) = worst_fault(machine).filter(|_| machine.is_approved())?;
    Some(Lasting {
        reason: kind.reason(),
        since: series.since.0,
    })
}

/// What the operations do to machines.
pub(super) struct Work<'a> {
    activities: Vec<(&'a TalosOperation, Activities)>,
    /// The shutdown that waits for a machine and the start of that wait, by the machine's name.
    awaited: BTreeMap<&'a str, (&'a TalosOperation, Timestamp)>,
}

impl<'a> Work<'a> {
    pub(super) fn of(operations: &[&'a TalosOperation], now: Timestamp) -> Self {
        let mut activities = Vec::new();
        let mut awaited = BTreeMap::new();
        for &operation in operations {
            activities.push((operation, Activities::of(operation, now)));
            if let Some(since) = overdue_since(operation) {
                for entry in late_machines(operation) {
                    awaited.insert(entry.name.as_str(), (operation, since));
                }
            }
        }
        Self {
            activities,
            awaited,
        }
    }

    /// Whether a running step explains why the machine is down. An operation that is held, paused
    /// or has failed explains nothing, because it may stay so for days.
    fn excuses(&self, machine: &TalosMachine) -> bool {
        let name = machine.name_any();
        self.activities.iter().any(|(operation, activities)| {
            let activity = activities.get(&name, &operation.spec.cluster_ref.name);
            let is_running = operation.phase() == Some(OperationPhase::InProgress)
                && matches!(activity, Some(Activity::InProgress { .. }));
            // The step may see the machine return before the machine's own status does.
            let has_just_ended = matches!(activity, Some(Activity::Returned { from: Some(_), .. }));
            let is_new_fault = LostHealth::of(machine)
                .zip(activity)
                .is_some_and(|(lost, activity)| lost.is_after(activity));
            is_running || (has_just_ended && !is_new_fault)
        })
    }
}

/// Returns the states of a machine.
pub(super) fn states<'a>(machine: &'a TalosMachine, work: &Work<'a>) -> Vec<MachineState<'a>> {
    let in_state = |state, lasting: Lasting<'a>| MachineState {
        machine,
        state,
        since: lasting.since,
        reason: lasting.reason,
        patches: Vec::new(),
        operation: None,
    };
    if let Some(since) = change_failed_since(machine) {
        return vec![MachineState {
            patches: failed_patches(machine),
            ..in_state(State::ChangeFailed, Lasting { reason: "", since })
        }];
    }

    let mut states = Vec::new();
    for (state, fault) in [
        (State::Unhealthy, sickness(machine)),
        (State::VolumeFailed, volume_failure(machine)),
    ] {
        if let Some(fault) = fault
            && !work.excuses(machine)
        {
            states.push(in_state(state, fault));
        }
    }
    // Ichor's own reboots are not counted, so no operation excuses this.
    states.extend(restarts(machine).map(|fault| in_state(State::Restarting, fault)));
    if let Some(wait) = wait(machine)
        && ![OUTSIDE_WINDOW, REJECTED].contains(&wait.reason)
    {
        let state = if machine.node_name().is_some() {
            State::Waiting
        } else {
            State::NotJoined
        };
        states.push(in_state(state, wait));
    }
    if let Some(&(shutdown, since)) = work.awaited.get(machine.name_any().as_str()) {
        states.push(MachineState {
            operation: Some(shutdown),
            ..in_state(State::Overdue, Lasting { reason: "", since })
        });
    }
    states
}

/// Returns when the last change of a machine failed, unless that failure is released.
fn change_failed_since(machine: &TalosMachine) -> Option<Timestamp> {
    if ChangeState::of(machine).failure().is_none() && !has_only_failed_try(machine) {
        return None;
    }
    // A try that has missed its deadline has failed even without a verdict.
    let condition = machine
        .condition(CHANGE_FAILED)
        .or_else(|| ready(machine))?;
    Some(condition.last_transition_time.0)
}
