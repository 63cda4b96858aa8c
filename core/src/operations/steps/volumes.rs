//! Keeps a wipe from destroying data that nobody has confirmed [name-lost-claims].

use super::task::{Progress, State, Task};
use crate::cluster::volumes::{Impact, unconfirmed};
use crate::node::halt::Halt;
use crate::support::text::listed;
use ichor_crds::conditions::operation::DATA_LOSS_UNCONFIRMED;
use ichor_crds::{MachineOperationStatus, VolumeCheck};

/// Returns the task with the impact in its entry. Without an `impact`, Kubernetes has not answered, and a dead cluster must stay repairable.
pub(super) fn noted(task: &Task, impact: Option<&Impact>) -> Task {
    let mut task = task.clone();
    let is_first = task.entry.volumes.is_none();
    let check = task.entry.volumes.get_or_insert_default();
    match impact {
        Some(impact) => {
            check.lost = impact.confirmation();
            check.unknown = None;
        }
        None if is_first => check.unknown = Some(true),
        // What was found before still needs its confirmation.
        None => {}
    }
    task
}

/// Returns the wait of a task whose entry names lost claims that nobody has confirmed.
pub(super) fn awaited_confirmation<F>(task: &Task, impact: Option<&Impact>) -> Option<Progress<F>> {
    let lost = &task.entry.volumes.as_ref()?.lost;
    let open = unconfirmed(lost, &task.terms.confirmed_losses);
    if open.is_empty() {
        return None;
    }
    let certainty = if impact.is_some_and(|impact| impact.is_guessed) {
        "Longhorn does not say where its replicas are, so the wipe may"
    } else {
        "the wipe would"
    };
    let text = format!(
        "{certainty} destroy the last copy of {}. Save the data, and then add these names to spec.confirmDataLoss",
        listed(&open)
    );
    let halt = Halt::wait(DATA_LOSS_UNCONFIRMED, text);
    Some(task.in_progress(State::Halted(halt)))
}

/// Returns the record of an entry whose replicas Longhorn was asked to move.
pub fn evacuation(entry: &MachineOperationStatus) -> Option<&VolumeCheck> {
    entry
        .volumes
        .as_ref()
        .filter(|it| it.evacuates == Some(true))
}

/// Says what a wipe has done to the volumes, for the result.
pub(in crate::operations) fn result(entry: &MachineOperationStatus) -> Option<String> {
    let check = entry.volumes.as_ref()?;
    if check.unknown == Some(true) {
        return Some(
            ". Kubernetes did not answer, so it is not known whether a volume was lost".to_owned(),
        );
    }
    (!check.lost.is_empty()).then(|| {
        format!(
            ". These claims have lost their data: {}",
            listed(&check.lost)
        )
    })
}
