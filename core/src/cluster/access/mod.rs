//! Decides whether the certificate of a TalosAccessRequest is signed, and what the request reports.

#[cfg(test)]
mod tests;

use crate::common::applied::is_applied;
use crate::common::time::{elapsed, parse_duration};
use crate::talos::membership::is_in_maintenance;
use crate::{Next, Notice};
use ichor_crds::conditions::{READY, access as reason};
use ichor_crds::{
    AccessApproval, DECIDED_BY, DECISION_ID, MachineRole, REQUESTED_BY, TalosAccessRequest,
    TalosAccessRequestStatus, TalosMachine, TalosRole, condition, request_id,
};
use ichor_machineconfig::Config;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt as _;
use std::collections::BTreeSet;
use std::time::Duration;

/// Time after its creation in which a request can be signed. Later, its reason is outdated, and its cluster may be another one.
const OPEN: SignedDuration = SignedDuration::from_hours(168);
/// Maximum validity of a certificate.
const LONGEST: SignedDuration = SignedDuration::from_hours(168);
/// Time after its creation at which the access of an inspection ends, however late it is signed.
pub const INSPECTION: SignedDuration = SignedDuration::from_hours(1);
/// Maximum number of endpoints in a status.
const ENDPOINTS: usize = 16;
const AGAIN: &str = "create another request with ichor talosconfig";

/// The state of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum State {
    /// It waits for a decision until this time.
    Pending(Timestamp),
    /// A certificate with this validity is to be signed.
    Approved(SignedDuration),
    /// It is approved, but time must fix something first. The reason and the message.
    Blocked(&'static str, String),
    /// Its certificate is valid until this time.
    Issued(Timestamp),
    /// It gives no access, and never will. The reason and the message.
    Ended(&'static str, String),
}

/// Returns the state of a request before its cluster is read.
pub fn state(request: &TalosAccessRequest, now: Timestamp) -> State {
    let ended = |reason, why: &str| State::Ended(reason, format!("{why}; {AGAIN}"));
    // A request gets one certificate.
    match request.status.iter().find_map(|it| it.expires_at.as_ref()) {
        Some(Time(end)) if now < *end => return State::Issued(*end),
        Some(Time(end)) => {
            return ended(
                reason::EXPIRED,
                &format!("the certificate expired at {end}"),
            );
        }
        None => {}
    }
    let created = request.creation_timestamp().map(|time| time.0);
    let closes = created.and_then(|created| created.checked_add(OPEN).ok());
    let life = parse_duration(&request.spec.duration).ok();
    let life = life.and_then(|life| SignedDuration::try_from(life).ok());
    let life = life.filter(|life| life.is_positive() && *life <= LONGEST);
    if is_inspection(request) {
        let left = created.map(|created| INSPECTION - now.duration_since(created));
        return match (left.filter(SignedDuration::is_positive), life) {
            (None, _) => ended(reason::EXPIRED, "the request was not signed within an hour"),
            (_, None) => ended(reason::INVALID, "spec.duration is invalid"),
            (Some(left), Some(life)) => State::Approved(life.min(left).min(INSPECTION)),
        };
    }
    match (request.spec.approval, closes.filter(|end| now < *end), life) {
        (AccessApproval::Denied, ..) => {
            let by = annotation(request, DECIDED_BY);
            State::Ended(reason::DENIED, format!("{by} denied the request"))
        }
        (AccessApproval::Approved, ..) if !is_binding(request) => ended(
            reason::APPROVAL_OUTDATED,
            "the approval is from a version of Ichor that did not sign certificates",
        ),
        (_, None, _) => ended(reason::EXPIRED, "the request was not signed within 7 days"),
        (.., None) => ended(reason::INVALID, "spec.duration is invalid"),
        (AccessApproval::Pending, Some(end), _) => State::Pending(end),
        (AccessApproval::Approved, _, Some(life)) => State::Approved(life),
    }
}

/// Whether the request needs no approval [inspect-only-reads]. Admission marks it like a decision when it checks the verb. So a request that
/// was stored under the admission of an earlier version, or is a copy, waits for an approver.
pub fn is_inspection(request: &TalosAccessRequest) -> bool {
    let spec = &request.spec;
    spec.is_inspection()
        && spec.role == TalosRole::Reader
        && spec.approval == AccessApproval::Pending
        && is_binding(request)
}

/// Whether an inspection still gives access for some minutes, or may get its certificate.
pub fn is_reusable(request: &TalosAccessRequest, now: Timestamp) -> bool {
    let soon = now.checked_add(SignedDuration::from_mins(5)).unwrap_or(now);
    match state(request, soon) {
        State::Issued(_) | State::Approved(_) => is_inspection(request),
        // Without the webhook, it is not signed at once. A new one would fare no better.
        State::Pending(_) => request.spec.is_inspection(),
        State::Blocked(..) | State::Ended(..) => false,
    }
}

/// Whether an inspection ended so long ago that it can be deleted [keep-ended-requests]. A request about which a person has decided is kept. So
/// is one that a tool has applied, because it would get a new certificate each time.
pub fn is_old(request: &TalosAccessRequest, now: Timestamp, history: Duration) -> bool {
    let status = request.status.as_ref();
    let expired = status.and_then(|it| it.expires_at.as_ref()).map(|it| it.0);
    let unsigned = || request.creation_timestamp()?.0.checked_add(INSPECTION).ok();
    let ended = expired.or_else(unsigned);
    let is_late = ended.is_some_and(|end| end <= now && elapsed(end, now) >= history);
    is_inspection(request) && is_late && !is_applied(request)
}

/// Whether the approver knew that the approval has an effect [old-approvals-are-not-signed]. Earlier versions let a requester write any
/// unknown annotation, but nobody knows the ID of a decision in advance.
fn is_binding(request: &TalosAccessRequest) -> bool {
    let decision = request.annotations().get(DECISION_ID);
    decision.is_some_and(|id| Some(id.as_str()) == request_id(request))
}

/// Returns the name of the person who created the request.
pub fn requester(request: &TalosAccessRequest) -> &str {
    annotation(request, REQUESTED_BY)
}

fn annotation<'a>(request: &'a TalosAccessRequest, name: &str) -> &'a str {
    let user = request.annotations().get(name);
    user.map_or("an unknown user", String::as_str)
}

/// Whether the machine is an approved control plane.
pub fn is_control_plane(machine: &TalosMachine) -> bool {
    machine.is_approved() && machine.spec.role == Some(MachineRole::ControlPlane)
}

/// Whether a configuration leaves out the setting with which Talos before v1.12 checks roles.
pub fn lacks_rbac(config: &Config) -> bool {
    let mut documents = config.documents().iter();
    !documents.any(|it| it.value()["machine"]["features"]["rbac"] == true)
}

/// Blocks a request for a limited role while a machine of the cluster would give it all rights.
pub fn ignored_role<'a>(
    role: &str,
    machines: impl Iterator<Item = &'a TalosMachine>,
) -> Option<State> {
    let mut machines = machines.filter(|it| it.is_approved() && role != "os:admin");
    let machine = machines.find(|it| {
        it.status
            .as_ref()
            .is_some_and(|it| it.ignores_roles == Some(true))
    })?;
    let text = format!(
        "machine {} gives every role all permissions, so Ichor does not sign {role}. Set machine.features.rbac to true, or request os:admin",
        machine.label()
    );
    Some(State::Blocked(reason::ROLES_IGNORED, text))
}

/// Returns the endpoints for a talosconfig: the addresses of the approved control planes among these machines. One in maintenance mode would
/// not be trusted.
pub fn endpoints<'a>(machines: impl Iterator<Item = &'a TalosMachine>) -> Vec<String> {
    let control_planes = machines.filter(|it| is_control_plane(it) && !is_in_maintenance(it));
    let addresses: BTreeSet<_> = control_planes
        .filter_map(TalosMachine::dial_endpoint)
        .collect();
    let addresses = addresses.into_iter().take(ENDPOINTS);
    addresses.map(str::to_owned).collect()
}

/// Reports the state in the status of a request, and returns when it changes next.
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
        // It has no condition of its own, because it is signed or blocked at once.
        State::Approved(_) => return Next::After(recheck),
        State::Blocked(reason, message) => (reason, message, Next::After(recheck)),
        State::Issued(end) => {
            let grounds = if is_inspection(request) {
                "with the verb inspect".to_owned()
            } else {
                format!("approved by {}", annotation(request, DECIDED_BY))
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
    let (ready, generation) = (reason == reason::ISSUED, request.metadata.generation);
    status.observed_generation = generation;
    let conditions = &mut status.conditions;
    condition(conditions, READY, ready, reason, &message, generation, now);
    next
}

/// Returns the condition `Ready` of a status.
pub fn ready(status: Option<&TalosAccessRequestStatus>) -> Option<&Condition> {
    status?.conditions.iter().find(|one| one.type_ == READY)
}

/// Returns an Event if the certificate was signed since `old`.
pub fn notices(old: Option<&TalosAccessRequestStatus>, new: &TalosAccessRequest) -> Vec<Notice> {
    let is_known = old.is_some_and(|old| old.certificate.is_some());
    let issued = ready(new.status.as_ref()).filter(|it| !is_known && it.reason == reason::ISSUED);
    let notice = issued.map(|issued| Notice {
        warning: false,
        reason: issued.reason.clone(),
        note: issued.message.clone(),
    });
    notice.into_iter().collect()
}
