//! The Events of a MachineReclaim.

use super::node::name_of;
use super::status::waits_for;
use crate::Notice;
use ichor_crds::conditions::reclaim as reason;
use ichor_crds::conditions::{COMPLETE, OVERDUE, UUID_MISMATCH, WAITING};
use ichor_crds::{MachineReclaim, MachineReclaimStatus, ReclaimPhase};

/// Returns an Event for each transition between two statuses. `requester` is the user who requested the wipe.
pub fn notices(
    old: &MachineReclaimStatus,
    new: &MachineReclaimStatus,
    requester: Option<&str>,
) -> Vec<Notice> {
    let mut notices = Vec::new();
    if old.phase != new.phase {
        notices.extend(phase_notice(new, requester));
    }
    for kind in [WAITING, UUID_MISMATCH, OVERDUE] {
        let find = |status: &MachineReclaimStatus| {
            let found = status
                .conditions
                .iter()
                .find(|condition| condition.type_ == kind);
            found.map(|condition| (condition.reason.clone(), condition.message.clone()))
        };
        let (before, after) = (find(old), find(new));
        let Some((reason, note)) = after.clone() else {
            continue;
        };
        // The Event for the phase already says that a person has to consent.
        if before.map(|(reason, _)| reason) != Some(reason.clone())
            && reason != reason::AWAITING_CONFIRMATION
        {
            notices.push(Notice {
                warning: true,
                reason,
                note,
            });
        }
    }
    notices
}

fn phase_notice(new: &MachineReclaimStatus, requester: Option<&str>) -> Option<Notice> {
    let asked = requester.map_or_default(|name| format!("; requested by {name}"));
    let uuid = new
        .inspection
        .as_ref()
        .map_or_default(|seen| seen.identity.uuid.clone());
    let result = new.result.clone().unwrap_or_default();
    let ended = new
        .conditions
        .iter()
        .find(|condition| condition.type_ == COMPLETE);
    let (warning, reason, note) = match new.phase {
        ReclaimPhase::Pending => return None,
        ReclaimPhase::Inspecting => (
            false,
            reason::INSPECTING.to_owned(),
            format!("the machine is being inspected{asked}"),
        ),
        // The record of a reset was removed. Nobody has to type anything, and there is an Event for the condition Waiting.
        ReclaimPhase::AwaitingConfirmation
            if waits_for(new) != Some(reason::AWAITING_CONFIRMATION) =>
        {
            return None;
        }
        ReclaimPhase::AwaitingConfirmation => (
            false,
            reason::AWAITING_CONFIRMATION.to_owned(),
            format!(
                "machine {uuid} was inspected; it is wiped when its UUID is typed into spec.confirmUUID"
            ),
        ),
        ReclaimPhase::Resetting => (
            false,
            reason::RESETTING.to_owned(),
            format!("Ichor resets machine {uuid}, and sends the reset only once{asked}"),
        ),
        ReclaimPhase::AwaitingMaintenance => (
            false,
            reason::AWAITING_MAINTENANCE.to_owned(),
            format!(
                "machine {uuid} no longer responds. Ichor waits until it is back in maintenance mode"
            ),
        ),
        ReclaimPhase::Done | ReclaimPhase::Refused | ReclaimPhase::Failed => (
            new.phase != ReclaimPhase::Done,
            ended.map_or_else(
                || format!("{:?}", new.phase),
                |condition| condition.reason.clone(),
            ),
            result,
        ),
    };
    Some(Notice {
        warning,
        reason,
        note,
    })
}

/// Returns the Event for a request that was deleted after its reset was recorded. A reset that was sent is not recalled
/// [deletion-recalls-nothing].
pub fn deletion(request: &MachineReclaim) -> Option<Notice> {
    let status = request.status.as_ref()?;
    let record = status.reset.as_ref().filter(|_| !status.phase.is_final())?;
    let at = record.recorded_at.as_ref().map(|at| at.0.to_string());
    let left = status.inspection.as_ref().and_then(name_of);
    let left = left
        .map_or_default(|name| format!(" Its Kubernetes Node remains: kubectl delete node {name}"));
    let note = format!(
        "the reset of machine {} ({}) was recorded at {}; deleting the request does not stop it, and Ichor no longer watches the machine.{left}",
        record.identity.uuid,
        request.spec.address,
        at.unwrap_or_default()
    );
    Some(Notice {
        warning: true,
        reason: reason::RESETTING.to_owned(),
        note,
    })
}
