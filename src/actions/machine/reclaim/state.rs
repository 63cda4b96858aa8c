//! Decides what the caller does next with a MachineReclaim. These functions are pure.

use crate::actions::api::conditions::if_true;
use ichor_crds::conditions::{self, reclaim as reasons};
use ichor_crds::{MachineReclaim, ReclaimPhase};

/// The next step of the caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// Wait for the controller.
    Wait,
    /// Ask the user to confirm by typing the machine's UUID.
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
    let awaits_consent =
        status.phase == ReclaimPhase::AwaitingConfirmation && status.inspection.is_some();
    if awaits_consent && (!is_confirmed(request) || objection(request).is_some()) {
        return Next::Ask;
    }
    Next::Wait
}

/// Whether the spec has the whole consent: the UUID, and with `force` also the name of the cluster.
fn is_confirmed(request: &MachineReclaim) -> bool {
    let spec = &request.spec;
    spec.confirm_uuid.is_some() && (spec.force != Some(true) || spec.confirm_cluster_name.is_some())
}

/// Returns why the controller rejects the current consent: the UUID is wrong, or the name of the
/// cluster is missing or wrong.
pub fn objection(request: &MachineReclaim) -> Option<&str> {
    let status = request.status.as_ref()?;
    let awaiting_confirmation = if_true(&status.conditions, conditions::WAITING)
        .filter(|condition| condition.reason == reasons::AWAITING_CONFIRMATION);
    let condition =
        if_true(&status.conditions, conditions::UUID_MISMATCH).or(awaiting_confirmation)?;
    // A condition from an older generation is about an earlier consent.
    let observed = condition.observed_generation.or(status.observed_generation);
    let is_about_this_consent = observed >= request.metadata.generation && is_confirmed(request);
    is_about_this_consent.then_some(condition.message.as_str())
}

/// Returns the address of the machine after its reset, which may differ from the address in the
/// spec.
pub fn returned_address(request: &MachineReclaim) -> &str {
    request
        .status
        .as_ref()
        .and_then(|status| status.progress.as_ref())
        .and_then(|progress| progress.returned_address.as_ref())
        .unwrap_or(&request.spec.address)
}
