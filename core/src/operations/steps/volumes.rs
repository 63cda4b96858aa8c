//! Keeps a wipe from destroying the data of a PVC until the user confirms the loss
//! [name-lost-claims].
//!
//! The result of each check is stored in `status.machines[].volumes` of the operation. The user
//! confirms a loss by adding the PVC to `spec.confirmDataLoss`.

use super::task::{Progress, State, Task};
use crate::cluster::volumes::{Impact, UNKNOWN, by_certainty, unconfirmed};
use crate::common::text::listed;
use crate::talos::halt::Halt;
use ichor_crds::conditions::operation::DATA_LOSS_UNCONFIRMED;
use ichor_crds::{MachineOperationStatus, VolumeCheck};

/// Returns a copy of the task whose entry records the impact of the wipe.
///
/// `impact` is `None` if Kubernetes did not respond. That alone requires no confirmation, because a
/// dead cluster must stay repairable.
pub(super) fn with_impact(task: &Task, impact: Option<&Impact>) -> Task {
    let mut task = task.clone();
    let is_first_check = task.entry.volumes.is_none();
    let check = task.entry.volumes.get_or_insert_default();
    match impact {
        Some(impact) => {
            check.lost = impact.confirmation();
            check.uncertain = impact.uncertain_losses();
            check.unknown = None;
            check.has_last_replica = (!impact.last_replicas.is_empty()).then_some(true);
        }
        None if is_first_check => check.unknown = Some(true),
        // Keep the result of the earlier check. The losses that it found still need confirmation.
        None => {}
    }
    task
}

/// Returns a copy of the task for a check that could not list the PVCs. Unless an earlier check has
/// listed them, the user must confirm that the losses are unknown, and each of the `guest_disks`.
pub(super) fn with_unknown_impact(task: &Task, guest_disks: Vec<String>) -> Task {
    let mut task = with_impact(task, None);
    let check = task.entry.volumes.get_or_insert_default();
    if check.unknown == Some(true) {
        check.lost = vec![UNKNOWN.to_owned()];
        check.lost.extend(guest_disks);
    }
    task
}

/// Returns a wait if the task's entry names lost PVCs that the user has not confirmed.
pub(super) fn wait_for_confirmation<F>(task: &Task) -> Option<Progress<F>> {
    let check = task.entry.volumes.as_ref()?;
    let unconfirmed_claims = unconfirmed(&check.lost, &task.terms.confirmed_losses);
    if unconfirmed_claims.iter().any(|claim| claim == UNKNOWN) {
        let text = format!(
            "the volumes of the cluster cannot be listed, so it is not known which PVCs the wipe destroys. The controller's log says why. \
             To go on anyway, add {UNKNOWN} to spec.confirmDataLoss"
        );
        return Some(task.in_progress(State::Halted(Halt::wait(DATA_LOSS_UNCONFIRMED, text))));
    }
    if unconfirmed_claims.is_empty() {
        return None;
    }
    let losses = match by_certainty(&unconfirmed_claims, &check.uncertain) {
        (lost, uncertain) if uncertain.is_empty() => {
            format!("would destroy the last copy of {}", listed(&lost))
        }
        (lost, uncertain) if lost.is_empty() => {
            format!("may destroy the data of {}", listed(&uncertain))
        }
        (lost, uncertain) => format!(
            "would destroy the last copy of {}, and may destroy the data of {}",
            listed(&lost),
            listed(&uncertain)
        ),
    };
    let text = format!(
        "the wipe {losses}. Save the data, and then add these names to spec.confirmDataLoss"
    );
    let halt = Halt::wait(DATA_LOSS_UNCONFIRMED, text);
    Some(task.in_progress(State::Halted(halt)))
}

/// Returns the volume check of an entry if Longhorn was asked to move the machine's replicas.
pub fn evacuation(entry: &MachineOperationStatus) -> Option<&VolumeCheck> {
    entry
        .volumes
        .as_ref()
        .filter(|check| check.evacuates == Some(true))
}

/// Describes what a wipe has done to the volumes. The text starts with a full stop, so that it can
/// be appended to the result message of the operation.
pub(in crate::operations) fn describe_losses(entry: &MachineOperationStatus) -> Option<String> {
    let check = entry.volumes.as_ref()?;
    if check.unknown == Some(true) {
        return Some(
            ". Kubernetes did not respond, so it is not known whether a volume was lost".to_owned(),
        );
    }
    let (lost, uncertain) = by_certainty(&check.lost, &check.uncertain);
    let sentences = [
        (lost, "These PVCs have lost their data"),
        (
            uncertain,
            "Check these PVCs before you delete them; they may have lost their data",
        ),
    ];
    let text: Vec<_> = sentences
        .iter()
        .filter(|(claims, _)| !claims.is_empty())
        .map(|(claims, text)| format!(". {text}: {}", listed(claims)))
        .collect();
    (!text.is_empty()).then(|| text.concat())
}
