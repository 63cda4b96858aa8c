//! The UUID in `spec.confirmUUID` confirms the wipe (record 0136). It requires an inspection and is then final.

use crate::kinds::machinereclaims::{Facts, inspected, matched};
use crate::request::Change;
use crate::review::field::FieldError;
use ichor_crds::{MachineReclaimSpec, MachineReclaimStatus};

/// `confirmUUID` may not be set before there is an inspection to confirm [consent-after-inspection].
pub(crate) fn follows_inspection(facts: &Facts) -> Vec<FieldError> {
    let early = match &facts.change {
        Change::Create { spec } => spec.confirm_uuid.as_ref().map(|_| {
            "may not be set on create; wait for status.inspection, then set it to the UUID shown there"
        }),
        Change::Spec { spec, old, status } => (spec.confirm_uuid.is_some()
            && spec.confirm_uuid != old.confirm_uuid
            && inspected(status).is_none())
        .then_some(
            "may not be set before the machine is inspected; wait for phase AwaitingConfirmation, then read status.inspection",
        ),
        Change::Metadata | Change::Delete { .. } => None,
    };
    early
        .map(|why| FieldError::forbidden("spec.confirmUUID", why))
        .into_iter()
        .collect()
}

/// The inspection shows the effect of the force flags, so they are immutable after it. The confirmation is immutable
/// after the UUID matched [consent-is-final]. A wrong UUID can be corrected, because it confirms nothing. No flag has
/// to be added later: a refused request is finished, and `confirmClusterName` is set after the inspection.
pub(crate) fn fixed_after_inspection(facts: &Facts) -> Vec<FieldError> {
    let Change::Spec { spec, old, status } = &facts.change else {
        return Vec::new();
    };
    let confirmed = matched(old, status);
    let shown = confirmed || status.inspection.is_some();
    let by_consent = "cannot change after the machine's UUID is confirmed; delete this request and create another";
    let by_inspection =
        "cannot change after the machine is inspected; delete this request and create another";
    [
        (
            "spec.confirmUUID",
            confirmed && spec.confirm_uuid != old.confirm_uuid,
            by_consent,
        ),
        (
            "spec.force",
            shown && spec.force != old.force,
            by_inspection,
        ),
        (
            "spec.confirmClusterName",
            confirmed
                && spec.confirm_cluster_name != old.confirm_cluster_name
                && !cluster_name_is_required(old, status),
            by_consent,
        ),
        (
            "spec.forceUngraceful",
            shown && spec.force_ungraceful != old.force_ungraceful,
            by_inspection,
        ),
    ]
    .into_iter()
    .filter(|(_, changed, _)| *changed)
    .map(|(path, _, why)| FieldError::forbidden(path, why))
    .collect()
}

/// Whether the cluster name is still required: a forced request whose UUID was confirmed first waits for it, and
/// nothing was done yet.
fn cluster_name_is_required(old: &MachineReclaimSpec, status: &MachineReclaimStatus) -> bool {
    let needed = status
        .inspection
        .as_ref()
        .and_then(|seen| seen.cluster_name_needed.as_ref());
    status.reset.is_none() && needed.is_some() && needed != old.confirm_cluster_name.as_ref()
}
