//! The Events of a TalosOperation.

use crate::Notice;
use crate::cluster::disruption::Transition as _;
use crate::common::text::listed;
use ichor_crds::conditions::{COMPLETE, operation as reason};
use ichor_crds::{MachineOperationPhase, OperationPhase, TalosOperation, TalosOperationStatus};

/// Returns the Event for the transition between two statuses, if there is one.
pub fn notices(old: Option<&TalosOperationStatus>, new: &TalosOperationStatus) -> Vec<Notice> {
    let progress = |status: &TalosOperationStatus| {
        let mut conditions = status.conditions.iter();
        let progress = conditions.find(|one| one.type_ == COMPLETE)?;
        Some((progress.reason.clone(), progress.message.clone()))
    };
    let before = old.and_then(progress).map(|(reason, _)| reason);
    let Some((reason, note)) = progress(new) else {
        return Vec::new();
    };
    if before.as_ref() == Some(&reason) {
        return Vec::new();
    }
    let warning = new.failure_reason.is_some() || reason == reason::SHUTDOWN_INCOMPLETE;
    vec![Notice {
        warning,
        reason,
        note,
    }]
}

/// Returns the Event for an operation that was deleted after it had begun. A request that was sent is not recalled [deletion-recalls-nothing].
pub fn deletion(operation: &TalosOperation) -> Option<Notice> {
    let status = operation.status.as_ref()?;
    let is_open = status.phase != OperationPhase::Completed;
    let machines = status.machines.iter().filter(|machine| {
        let has_begun = machine.step.is_some() || machine.recorded_at.is_some();
        is_open && has_begun && machine.phase != MachineOperationPhase::Completed
    });
    let names: Vec<String> = machines
        .map(|machine| {
            let called = machine.hostname.as_ref().unwrap_or(&machine.name);
            // Ichor takes back the cordon of a machine that is not away.
            let cordon = if machine.cordoned == Some(true) && operation.cluster().is_some() {
                ", whose Node is still cordoned (kubectl uncordon)"
            } else {
                ""
            };
            format!("{called}{cordon}")
        })
        .collect();
    (!names.is_empty()).then(|| Notice {
        warning: true,
        reason: reason::IN_PROGRESS.to_owned(),
        note: format!(
            "deleting the operation cancels its remaining steps, but not the requests that were sent. Ichor no longer watches these \
             machines: {}",
            listed(&names)
        ),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operations::tests::{begun, snapshot};
    use ichor_crds::OperationKind;

    #[test]
    fn a_deleted_operation_names_the_machines_that_it_has_begun() {
        let mut operation = snapshot(OperationKind::Reboot).operation;
        assert_eq!(deletion(&operation), None);
        let status = operation.status.get_or_insert_default();
        let mut entry = begun("draining");
        entry.cordoned = Some(true);
        entry.recorded_at.clone_from(&entry.started_at);
        (status.phase, status.machines) = (OperationPhase::InProgress, vec![entry]);
        let note = deletion(&operation).expect("an Event").note;
        assert!(
            note.contains("worker-7, whose Node is still cordoned"),
            "{note}"
        );
        let status = operation.status.as_mut().expect("a status");
        status.phase = OperationPhase::Completed;
        assert_eq!(deletion(&operation), None);
    }
}
