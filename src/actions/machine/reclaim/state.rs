//! Finds the next step for a request. These functions are pure.

use crate::actions::api::conditions::if_true;
use ichor_crds::conditions::{self, reclaim as reasons};
use ichor_crds::{MachineReclaim, ReclaimPhase};

/// The next step of the caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// Wait for the controller.
    Wait,
    /// Ask for the UUID.
    Ask,
    /// The request has ended.
    End(ReclaimPhase),
}

/// Returns the next step for a request.
pub fn next(request: &MachineReclaim) -> Next {
    let Some(status) = &request.status else {
        return Next::Wait;
    };
    if status.phase.is_final() {
        return Next::End(status.phase);
    }
    let asks = status.phase == ReclaimPhase::AwaitingConfirmation && status.inspection.is_some();
    if asks && (!is_confirmed(request) || objection(request).is_some()) {
        return Next::Ask;
    }
    Next::Wait
}

/// Whether the request has the complete consent.
fn is_confirmed(request: &MachineReclaim) -> bool {
    let spec = &request.spec;
    spec.confirm_uuid.is_some() && (spec.force != Some(true) || spec.confirm_cluster_name.is_some())
}

/// Returns the objection of the controller to the consent: the UUID is wrong, or the name of the cluster is missing or wrong.
pub fn objection(request: &MachineReclaim) -> Option<&str> {
    let status = request.status.as_ref()?;
    let waits = if_true(&status.conditions, conditions::WAITING);
    let condition = if_true(&status.conditions, conditions::UUID_MISMATCH)
        .or(waits.filter(|it| it.reason == reasons::AWAITING_CONFIRMATION))?;
    let seen = condition.observed_generation.or(status.observed_generation);
    let answers = seen >= request.metadata.generation && is_confirmed(request);
    answers.then_some(condition.message.as_str())
}

/// Returns the address of the machine after its reset. It may have returned at another one.
pub fn returned_address(request: &MachineReclaim) -> &str {
    let progress = request.status.as_ref().and_then(|it| it.progress.as_ref());
    let returned = progress.and_then(|it| it.returned_address.as_ref());
    returned.unwrap_or(&request.spec.address)
}
