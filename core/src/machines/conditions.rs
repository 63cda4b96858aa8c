//! Derives conditions from the fields of a machine's status [migrate-on-read]. They are for people
//! and for other tools.

use super::installer_error::describe_installer_error;
use crate::talos::restarts::Restart;
use ichor_crds::conditions::health::DOWN_FOR_OPERATION;
use ichor_crds::conditions::{
    CHANGE_FAILED, CONTROLLER_WARNING, FAILED_CHECKS, FAILED_PATCHES, HEALTHY, INSTALLER_FAILED,
    KEEPS_RESTARTING, NAME_SERVERS_CHECK, UNSAFE_TO_REBOOT, change, machine::INSTALLING,
};
use ichor_crds::{FailedChange, TalosMachine, TalosMachineStatus, Verdict, condition};
use k8s_openapi::jiff::Timestamp;
use std::collections::BTreeSet;

/// The status, the reason and the message of a condition.
struct Wording {
    is_true: bool,
    reason: &'static str,
    message: String,
}

impl Wording {
    fn when_true(reason: &'static str, message: String) -> Self {
        Self {
            is_true: true,
            reason,
            message,
        }
    }
}

/// Sets or removes each condition that repeats a field. Call this after any change of those fields.
pub(crate) fn derive_conditions(
    status: &mut TalosMachineStatus,
    machine: &TalosMachine,
    now: Timestamp,
) {
    derive_healthy(status, machine.metadata.generation, now);
    let failed = status.failed_change.as_deref();
    let derived = [
        (CHANGE_FAILED, failed.map(change_failed)),
        (FAILED_PATCHES, failed.and_then(failed_patches)),
        (FAILED_CHECKS, failed_checks(status)),
        (CONTROLLER_WARNING, controller_warning(status)),
        (KEEPS_RESTARTING, keeps_restarting(status)),
        (UNSAFE_TO_REBOOT, unsafe_to_reboot(status)),
        (INSTALLER_FAILED, installer_failed(status, machine)),
    ];
    let generation = machine.metadata.generation;
    let conditions = &mut status.conditions;
    for (kind, wording) in derived {
        match wording {
            Some(Wording {
                is_true,
                reason,
                message,
            }) => {
                condition(conditions, kind, is_true, reason, &message, generation, now);
            }
            None => conditions.retain(|other| other.type_ != kind),
        }
    }
}

/// Sets or removes the condition `Healthy`. The last reading may be from before an operation took
/// the machine down, so `status.downForOperation` overrides a good reading.
pub(crate) fn derive_healthy(
    status: &mut TalosMachineStatus,
    generation: Option<i64>,
    now: Timestamp,
) {
    let conditions = &mut status.conditions;
    let Some(health) = &status.health else {
        conditions.retain(|other| other.type_ != HEALTHY);
        return;
    };
    if health.is_healthy()
        && let Some(operation) = &status.down_for_operation
    {
        let text = format!("the machine is down for operation {operation}");
        condition(
            conditions,
            HEALTHY,
            false,
            DOWN_FOR_OPERATION,
            &text,
            generation,
            now,
        );
        return;
    }
    let reason = health.state.reason();
    let problem = health.problem.as_deref().unwrap_or_default();
    condition(
        conditions,
        HEALTHY,
        health.is_healthy(),
        reason,
        problem,
        generation,
        now,
    );
    // The time starts again after a power-off, although the condition stays false.
    if !health.is_healthy()
        && let Some(healthy) = conditions.iter_mut().find(|other| other.type_ == HEALTHY)
    {
        healthy.last_transition_time = health.since.clone();
    }
}

fn change_failed(failed: &FailedChange) -> Wording {
    let explanation = failed.message.as_deref().unwrap_or_default();
    let (reason, message) = match failed.verdict {
        Verdict::Undone => (change::UNDONE, explanation),
        Verdict::Unhealthy => (change::UNHEALTHY, explanation),
        Verdict::Lost => (change::LOST, explanation),
        Verdict::Corrected => (
            change::CORRECTED,
            "the objects have no part of the failed change any more",
        ),
        Verdict::CorrectedInPart => (
            change::CORRECTED,
            "the objects no longer have all of the failed change",
        ),
        Verdict::Accepted => (
            change::ACCEPTED,
            "a person has accepted that the failed change goes on",
        ),
        Verdict::Retrying => (
            change::RETRYING,
            "the machine has yet to become healthy with the correction of a failed change",
        ),
    };
    Wording {
        is_true: failed.verdict.holds_others(),
        reason,
        message: message.to_owned(),
    }
}

fn failed_patches(failed: &FailedChange) -> Option<Wording> {
    let names = &failed.patches;
    (!names.is_empty()).then(|| Wording::when_true(CHANGE_FAILED, names.join(", ")))
}

fn failed_checks(status: &TalosMachineStatus) -> Option<Wording> {
    let mut names: BTreeSet<_> = status
        .failed_controllers
        .iter()
        .map(String::as_str)
        .collect();
    if status.name_servers.lost == Some(true) {
        names.insert(NAME_SERVERS_CHECK);
    }
    (!names.is_empty()).then(|| Wording::when_true(FAILED_CHECKS, Vec::from_iter(names).join(", ")))
}

fn controller_warning(status: &TalosMachineStatus) -> Option<Wording> {
    let warning = status.controller_warning.as_deref()?;
    Some(Wording::when_true(
        warning.reason.reason(),
        warning.message.clone(),
    ))
}

fn keeps_restarting(status: &TalosMachineStatus) -> Option<Wording> {
    let restarts = status.restarts.as_deref()?;
    Restart::ALL.into_iter().find_map(|kind| {
        let text = format!(
            "{}. This report ends after {} without a restart",
            kind.describe(kind.fault_in(restarts)?),
            kind.quiet_time_in_words()
        );
        Some(Wording::when_true(kind.reason(), text))
    })
}

fn unsafe_to_reboot(status: &TalosMachineStatus) -> Option<Wording> {
    let cause = status.unsafe_to_reboot.clone()?;
    Some(Wording::when_true(CHANGE_FAILED, cause))
}

fn installer_failed(status: &TalosMachineStatus, machine: &TalosMachine) -> Option<Wording> {
    let error = status.installer_error.as_deref()?;
    Some(Wording::when_true(
        INSTALLING,
        describe_installer_error(machine, error),
    ))
}
