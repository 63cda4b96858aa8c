//! Decides whether the certificate of a TalosAccessRequest is signed, and what its status reports.
//!
//! Most requests need the approval of another person. An inspection is a short, read-only request
//! that needs only the RBAC verb `inspect`.

#[cfg(test)]
mod tests;

use crate::common::applied::is_applied;
use crate::common::time::{elapsed, parse_duration};
use crate::talos::membership::is_in_maintenance;
use crate::{MachineExt as _, Next, Notice};
use ichor_crds::conditions::{READY, access as reason};
use ichor_crds::{
    AccessApproval, DECIDED_BY, DECISION_ID, REQUESTED_BY, TalosAccessRequest,
    TalosAccessRequestStatus, TalosMachine, TalosRole, condition, request_id,
};
use ichor_machineconfig::Config;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt as _;
use std::collections::BTreeSet;
use std::time::Duration;

/// How long after its creation a request can be signed. After that, the reason for the request is
/// outdated, and the cluster that it names may have been replaced.
const SIGNING_PERIOD: SignedDuration = SignedDuration::from_hours(168);
/// Maximum validity of a certificate.
const VALIDITY_MAX: SignedDuration = SignedDuration::from_hours(168);
/// How long after its creation an inspection gives access, regardless of when it is signed.
pub(crate) const INSPECTION: SignedDuration = SignedDuration::from_hours(1);
/// Maximum number of endpoints in a status.
const ENDPOINTS_MAX: usize = 16;
/// The remedy in the message of a request that has expired or is invalid.
const NEW_REQUEST_HINT: &str = "create another request with ichor talosconfig";

/// The state of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum State {
    /// The request waits for an approver's decision until this time.
    Pending(Timestamp),
    /// A certificate with this validity is to be signed.
    Approved(SignedDuration),
    /// The request is approved, but cannot be signed yet, so the controller tries again later.
    /// Holds the reason and the message of the condition `Ready`.
    Blocked(&'static str, String),
    /// The certificate is signed, and is valid until this time.
    Issued(Timestamp),
    /// The request gives no access, and never will. Holds the reason and the message of the
    /// condition `Ready`.
    Ended(&'static str, String),
}

/// Returns the state that follows from the request alone. Problems of its cluster can still block
/// an approved request.
pub fn state(request: &TalosAccessRequest, now: Timestamp) -> State {
    let ended = |reason, why: &str| State::Ended(reason, format!("{why}; {NEW_REQUEST_HINT}"));
    // A request is signed only once. After that, only the expiry of its certificate matters.
    if let Some(end) = certificate_expiry(request) {
        return if now < end {
            State::Issued(end)
        } else {
            ended(
                reason::EXPIRED,
                &format!("the certificate expired at {end}"),
            )
        };
    }
    let created = request.creation_timestamp().map(|time| time.0);
    let validity = requested_validity(request);
    if is_inspection(request) {
        let time_left = created
            .map(|created| INSPECTION - now.duration_since(created))
            .filter(SignedDuration::is_positive);
        return match (time_left, validity) {
            (None, _) => ended(reason::EXPIRED, "the request was not signed within an hour"),
            (_, None) => ended(reason::INVALID, "spec.duration is invalid"),
            (Some(time_left), Some(validity)) => {
                State::Approved(validity.min(time_left).min(INSPECTION))
            }
        };
    }
    let signable_until = created
        .and_then(|created| created.checked_add(SIGNING_PERIOD).ok())
        .filter(|end| now < *end);
    match (request.spec.approval, signable_until, validity) {
        (AccessApproval::Denied, ..) => {
            let approver = annotated_user(request, DECIDED_BY);
            State::Ended(reason::DENIED, format!("{approver} denied the request"))
        }
        (AccessApproval::Approved, ..) if !has_admission_mark(request) => ended(
            reason::APPROVAL_OUTDATED,
            "the approval is from a version of Ichor that did not sign certificates",
        ),
        (_, None, _) => ended(reason::EXPIRED, "the request was not signed within 7 days"),
        (.., None) => ended(reason::INVALID, "spec.duration is invalid"),
        (AccessApproval::Pending, Some(end), _) => State::Pending(end),
        (AccessApproval::Approved, _, Some(validity)) => State::Approved(validity),
    }
}

/// Returns when the request's certificate expires, or `None` if it has not been signed.
fn certificate_expiry(request: &TalosAccessRequest) -> Option<Timestamp> {
    let Time(end) = request.status.as_ref()?.expires_at.as_ref()?;
    Some(*end)
}

/// Parses `spec.duration`. Returns `None` unless it is positive and at most [`VALIDITY_MAX`].
fn requested_validity(request: &TalosAccessRequest) -> Option<SignedDuration> {
    let duration = parse_duration(&request.spec.duration).ok()?;
    let validity = SignedDuration::try_from(duration).ok()?;
    (validity.is_positive() && validity <= VALIDITY_MAX).then_some(validity)
}

/// Whether the request is an inspection, which needs no approval [inspect-only-reads].
///
/// After the webhook has checked the verb `inspect`, it sets the annotation [`DECISION_ID`], as it
/// does for an approver's decision. A copy of a request lacks a valid annotation. Any request
/// without one waits for an approver.
pub(crate) fn is_inspection(request: &TalosAccessRequest) -> bool {
    let spec = &request.spec;
    spec.is_inspection()
        && spec.role == TalosRole::Reader
        && spec.approval == AccessApproval::Pending
        && has_admission_mark(request)
}

/// Whether a client can use this inspection instead of creating a new request. In five minutes, the
/// inspection must still give access, or still be able to get its certificate.
pub fn is_reusable(request: &TalosAccessRequest, now: Timestamp) -> bool {
    let soon = now.checked_add(SignedDuration::from_mins(5)).unwrap_or(now);
    match state(request, soon) {
        State::Issued(_) | State::Approved(_) => is_inspection(request),
        // An inspection stays pending if the webhook has not marked it. A new request would stay
        // pending, too.
        State::Pending(_) => request.spec.is_inspection(),
        State::Blocked(..) | State::Ended(..) => false,
    }
}

/// Whether the request is an inspection that ended at least `history` ago, and can be deleted
/// [keep-ended-requests].
///
/// Requests that a person has approved or denied are kept. Requests that a tool has applied are
/// kept, too: the tool would create them again, and each would get a new certificate.
pub fn is_old(request: &TalosAccessRequest, now: Timestamp, history: Duration) -> bool {
    let signing_deadline = || request.creation_timestamp()?.0.checked_add(INSPECTION).ok();
    let ended = certificate_expiry(request).or_else(signing_deadline);
    let is_past_history = ended.is_some_and(|end| end <= now && elapsed(end, now) >= history);
    is_inspection(request) && is_past_history && !is_applied(request)
}

/// Whether admission has marked the decision with the ID of its admission request
/// [old-approvals-are-not-signed].
///
/// The approver of a request without the mark may not have known that it gets a certificate. The
/// mark cannot be forged, because nobody knows the ID in advance.
fn has_admission_mark(request: &TalosAccessRequest) -> bool {
    let decision = request.annotations().get(DECISION_ID);
    decision.is_some_and(|id| Some(id.as_str()) == request_id(request))
}

/// Returns the name of the person who created the request.
pub fn requester(request: &TalosAccessRequest) -> &str {
    annotated_user(request, REQUESTED_BY)
}

fn annotated_user<'a>(request: &'a TalosAccessRequest, name: &str) -> &'a str {
    let user = request.annotations().get(name);
    user.map_or("an unknown user", String::as_str)
}

/// Whether the machine is an approved control plane.
pub fn is_approved_control_plane(machine: &TalosMachine) -> bool {
    machine.is_approved() && machine.is_control_plane()
}

/// Whether a configuration leaves out the setting with which Talos before v1.12 checks roles.
pub fn lacks_rbac(config: &Config) -> bool {
    !config
        .documents()
        .iter()
        .any(|document| document.value()["machine"]["features"]["rbac"] == true)
}

/// Returns [`State::Blocked`] if `role` is less than `os:admin` and an approved machine ignores
/// roles. Such a machine would give the certificate all permissions.
pub fn block_if_roles_ignored<'a>(
    role: &str,
    machines: impl Iterator<Item = &'a TalosMachine>,
) -> Option<State> {
    if role == "os:admin" {
        return None;
    }
    let machine = machines
        .filter(|machine| machine.is_approved())
        .find(|machine| {
            let status = machine.status.as_ref();
            status.is_some_and(|status| status.ignores_roles == Some(true))
        })?;
    let text = format!(
        "machine {} gives every role all permissions, so Ichor does not sign {role}. Set machine.features.rbac to true, or request os:admin",
        machine.label()
    );
    Some(State::Blocked(reason::ROLES_IGNORED, text))
}

/// Returns the endpoints for a talosconfig: the addresses of the approved control planes. Machines
/// in maintenance mode are left out, because the client would not trust their certificates.
pub fn endpoints<'a>(machines: impl Iterator<Item = &'a TalosMachine>) -> Vec<String> {
    let addresses: BTreeSet<_> = machines
        .filter(|machine| is_approved_control_plane(machine) && !is_in_maintenance(machine))
        .filter_map(TalosMachine::dial_endpoint)
        .collect();
    addresses
        .into_iter()
        .take(ENDPOINTS_MAX)
        .map(str::to_owned)
        .collect()
}

/// Writes the state to the condition `Ready`, and returns when to reconcile the request again.
pub fn report(
    status: &mut TalosAccessRequestStatus,
    request: &TalosAccessRequest,
    state: State,
    recheck: Duration,
    now: Timestamp,
) -> Next {
    let until = |end| Next::After(elapsed(now, end).max(Duration::from_secs(1)));
    let (reason, message, next) = match state {
        State::Pending(end) => {
            let message = "another person must approve the request with ichor access approve";
            (reason::AWAITING_APPROVAL, message.to_owned(), until(end))
        }
        // `Approved` is never reported, because the request is signed or blocked at once.
        State::Approved(_) => return Next::After(recheck),
        State::Blocked(reason, message) => (reason, message, Next::After(recheck)),
        State::Issued(end) => {
            let grounds = if is_inspection(request) {
                "with the verb inspect".to_owned()
            } else {
                format!("approved by {}", annotated_user(request, DECIDED_BY))
            };
            let message = format!(
                "{} has the role {} in cluster {} until {end}, {grounds}",
                requester(request),
                request.spec.role.as_str(),
                request.spec.cluster_ref.name,
            );
            (reason::ISSUED, message, until(end))
        }
        State::Ended(reason, message) => (reason, message, Next::OnEvent),
    };
    let is_issued = reason == reason::ISSUED;
    let generation = request.metadata.generation;
    status.observed_generation = generation;
    let conditions = &mut status.conditions;
    condition(
        conditions, READY, is_issued, reason, &message, generation, now,
    );
    next
}

/// Returns the condition `Ready` of a status.
pub fn ready(status: Option<&TalosAccessRequestStatus>) -> Option<&Condition> {
    status?
        .conditions
        .iter()
        .find(|condition| condition.type_ == READY)
}

/// Returns an Event if the certificate was signed since `old`.
pub fn notices(old: Option<&TalosAccessRequestStatus>, new: &TalosAccessRequest) -> Vec<Notice> {
    if old.is_some_and(|old| old.certificate.is_some()) {
        return Vec::new();
    }
    let issued = ready(new.status.as_ref()).filter(|condition| condition.reason == reason::ISSUED);
    let notice = issued.map(|issued| Notice {
        warning: false,
        reason: issued.reason.clone(),
        note: issued.message.clone(),
    });
    notice.into_iter().collect()
}
