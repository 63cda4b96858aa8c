//! Migrates the status of a TalosOperation, as releases up to 0.11.0 have stored it.
//!
//! The texts here must match stored statuses, so do not update them when a message is reworded.
//!
//! If such a release writes over a migrated status, the fields that come from `warned` and
//! `storageBaseline` are lost, and are not guessed from anything else. The operation then stops for
//! the same problem again, and a rollout takes a new baseline.

use super::{find, take};
use crate::conditions::operation::{SHUTDOWN_INCOMPLETE, WITHDRAWN};
use crate::conditions::{COMPLETE, NEEDS_MANUAL_ACTION, REPLACES, WAITING, WORKER_FIRST};
use crate::{
    EarlyEnd, IgnoredProblem, MachineOperationPhase, MachineOperationStatus, OperationKind,
    OperationWait, RebootOrder, StorageProblem, TalosOperationSpec, TalosOperationStatus,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

/// The message of `Complete`, which was the only sign of a withdrawn upgrade up to 0.6.0.
const WITHDRAWAL: &str = "the upgrade has stopped, because the TalosCluster no longer asks for it. Machines that are upgraded keep their version";

/// The end of the failure of a shutdown up to 0.6.0. A resume then skipped each pending machine that
/// had a message.
const SKIPS_ON_RESUME: &str =
    "it continues without the machines that still cannot be asked, and they keep running";

pub(super) fn migrate(spec: &TalosOperationSpec, status: &mut TalosOperationStatus) {
    let failure = status.failure_reason.as_deref();
    let skips_on_resume = spec.kind == OperationKind::Shutdown
        && failure.is_some_and(|failure| failure.ends_with(SKIPS_ON_RESUME));
    for entry in &mut status.machines {
        // Power-offs up to 0.5.0 lack the flag, and do not get it. Otherwise, upgrading Ichor would
        // start a rollout that has been waiting for the machine.
        if entry.warned.take() == Some(true) {
            translate_warned(spec.kind, entry);
        }
        let is_pending = entry.phase == MachineOperationPhase::Pending;
        if skips_on_resume && is_pending && entry.message.is_some() {
            entry.ignored_on_resume = Some(IgnoredProblem::ShutdownNotSent);
        }
        entry.returned_unhealthy |= has_note_after_reboot(spec.kind, entry);
    }
    if let Some(baseline) = status.storage_baseline.take() {
        let problems = baseline.iter().filter_map(|text| storage_problem(text));
        status.known_storage_problems = Some(problems.collect());
    }
    if let Some(replaces) = find(&status.conditions, REPLACES) {
        status.replaced_hostname = Some(replaces.message.clone());
    }
    if let Some(worker_first) = find(&status.conditions, WORKER_FIRST) {
        status.reboot_order = Some(if is_true(worker_first) {
            RebootOrder::WorkerFirst
        } else {
            RebootOrder::ControlPlaneFirst
        });
    }
    if let Some(early) = find(&status.conditions, COMPLETE).and_then(early_end) {
        status.ended_early = Some(early);
    }
    migrate_wait(status);
}

/// Sets the field for what `warned` meant in this kind of operation.
fn translate_warned(kind: OperationKind, entry: &mut MachineOperationStatus) {
    let ignored = &mut entry.ignored_on_resume;
    match kind {
        OperationKind::Reset | OperationKind::Remove | OperationKind::ReplaceControlPlane => {
            *ignored = Some(IgnoredProblem::UnmovedReplicas);
        }
        OperationKind::KubernetesUpgrade => *ignored = Some(IgnoredProblem::RemovedApis),
        OperationKind::TalosUpgrade => *ignored = Some(IgnoredProblem::MissingKernelArguments),
        OperationKind::CaRotation => *ignored = Some(IgnoredProblem::PodsNotRestarted),
        OperationKind::Shutdown => *ignored = Some(IgnoredProblem::ShutdownNotSent),
        OperationKind::PowerOff => entry.off_on_purpose = true,
        OperationKind::Reboot => entry.waited_for_etcd = true,
        // No release has set or read the flag in these kinds.
        OperationKind::ApplyManifests
        | OperationKind::CiliumUpgrade
        | OperationKind::EtcdDefragment
        | OperationKind::EtcdRestore => {}
    }
}

/// Whether an entry has a message after its reboot. That meant that the machine was not healthy, or
/// that its Node could not be uncordoned.
fn has_note_after_reboot(kind: OperationKind, entry: &MachineOperationStatus) -> bool {
    let reboots = matches!(kind, OperationKind::Reboot | OperationKind::TalosUpgrade);
    // A machine that is skipped is uncordoned too, but has no recorded request.
    let is_finishing = entry.recorded_request.is_some()
        && matches!(
            entry.step.as_deref(),
            Some("checking the version" | "uncordoning")
        );
    let is_back = is_finishing || entry.phase == MachineOperationPhase::Completed;
    reboots && is_back && entry.boot_id.is_some() && entry.message.is_some()
}

/// Parses an entry of `storageBaseline`, such as `CephCluster rook/ceph reports OSD_DOWN (4)`. Any
/// other text has matched no problem, so it is dropped.
fn storage_problem(entry: &str) -> Option<StorageProblem> {
    let (kind, rest) = entry.split_once(' ')?;
    let (name, text) = rest.split_once(' ')?;
    let (reason, count) = match text {
        "is not healthy" => ("NotHealthy", None),
        "is faulted" => ("Faulted", None),
        "has an error, or no status" => ("Error", None),
        "shows that Ceph recovers" => ("Recovering", None),
        _ => {
            let warning = text.strip_prefix("reports ")?;
            match warning.split_once(" (") {
                Some((code, count)) => (code, Some(count.strip_suffix(')')?.parse().ok()?)),
                None => (warning, None),
            }
        }
    };
    Some(StorageProblem {
        object: format!("{kind} {name}"),
        reason: reason.to_owned(),
        count,
    })
}

fn early_end(complete: &Condition) -> Option<EarlyEnd> {
    if complete.reason == WITHDRAWN || complete.message == WITHDRAWAL {
        Some(EarlyEnd::Withdrawn)
    } else if complete.reason == SHUTDOWN_INCOMPLETE {
        Some(EarlyEnd::ShutdownIncomplete)
    } else {
        None
    }
}

/// Fills `wait`. `NeedsManualAction` had the cause of a wait. It started as false, so that its time
/// recorded when the cause began.
fn migrate_wait(status: &mut TalosOperationStatus) {
    let manual_action = find(&status.conditions, NEEDS_MANUAL_ACTION);
    let needs_manual_action = manual_action.is_some_and(is_true);
    if let Some(waiting) = find(&status.conditions, WAITING)
        && status.wait.is_none()
    {
        let cause = manual_action.unwrap_or(waiting);
        status.wait = Some(Box::new(OperationWait {
            reason: waiting.reason.clone(),
            cause: cause.reason.clone(),
            since: cause.last_transition_time.clone(),
            needs_manual_action,
        }));
    }
    if !needs_manual_action {
        take(&mut status.conditions, NEEDS_MANUAL_ACTION);
    }
}

fn is_true(condition: &Condition) -> bool {
    condition.status == "True"
}

#[cfg(test)]
#[path = "operation_tests.rs"]
mod tests;
