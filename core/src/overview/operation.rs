//! What an operation needs from a person.

use super::{Assessment, DELAYED, Level, SCHEDULED, UNCONFIRMED};
use crate::OperationExt as _;
use crate::common::accessors::waiting_reason;
use crate::operations::preflight::{losses, unaccepted, unconfirmed_claims};
use crate::operations::queue::is_scheduled;
use crate::operations::shutdown::is_incomplete;
use crate::operations::steps::pull;
use crate::operations::{PAUSE_REASONS, Request, manual_action, was_withdrawn};
use ichor_crds::conditions::operation::COMPLETED;
use ichor_crds::conditions::{COMPLETE, PULL_KEEPS_FAILING, SHUTDOWN, WAITING};
use ichor_crds::{
    MachineOperationPhase, MachineOperationStatus, OperationKind, OperationPhase, RETRY,
    TalosOperation, YES, is_copied,
};
use kube::ResourceExt as _;

/// The [`word`] of an operation that Ichor has yet to begin, and that waits for nothing else.
pub const NOT_STARTED: &str = "Pending";

/// The state of an operation for a person.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State<'a> {
    /// It continues by itself.
    Working,
    /// Its machines are shut down, and only a person can power them on.
    ShutDown,
    /// A person paused it.
    Paused,
    /// It would destroy data or do other harm, and waits until a person confirms that.
    Unconfirmed,
    /// A step failed, for this reason.
    Failed(&'a str),
    /// It comes from a backup or an export, so Ichor does not carry it out.
    Copied,
    /// It is completed.
    Completed,
}

impl<'a> State<'a> {
    /// Returns the state of an operation.
    pub fn of(operation: &'a TalosOperation) -> Self {
        let retry = operation.annotations().get(RETRY);
        let is_retried = retry.is_some_and(|value| value == YES);
        match (phase(operation), failure(operation)) {
            (OperationPhase::Completed, _) => Self::Completed,
            _ if is_copied(operation) => Self::Copied,
            (OperationPhase::ShutDown, _) => Self::ShutDown,
            // "`spec.paused` still wins" (record 0095).
            (OperationPhase::Paused, _) if operation.spec.paused == Some(true) => Self::Paused,
            _ if !unconfirmed_findings(operation).is_empty() => Self::Unconfirmed,
            (_, Some(reason)) if !is_retried => Self::Failed(reason),
            _ => Self::Working,
        }
    }
}

/// Returns the word for the state of an operation. Its phase says less: `Paused` and `Completed` each stand for several states.
pub fn word(operation: &TalosOperation) -> &'static str {
    match State::of(operation) {
        State::Working if is_scheduled(operation) && impasse(operation).is_none() => SCHEDULED,
        State::Working if waiting_reason(operation).is_some() => DELAYED,
        State::Working if phase(operation) == OperationPhase::Pending => NOT_STARTED,
        State::Working => "InProgress",
        State::ShutDown => "ShutDown",
        State::Paused => "Paused",
        State::Unconfirmed => UNCONFIRMED,
        State::Failed(_) => "Failed",
        State::Copied => "Inactive",
        State::Completed if was_withdrawn(operation) => "Cancelled",
        State::Completed if is_incomplete(operation) => "Incomplete",
        State::Completed if has_no_machine(operation) => "NothingToDo",
        State::Completed => COMPLETED,
    }
}

/// Assesses the state of an operation from its spec and status.
pub fn assess_operation(operation: &TalosOperation) -> Assessment {
    let phase = phase(operation);
    let phase_name = format!("{phase:?}");
    let message = message(operation).unwrap_or_default();
    let word = word(operation);
    let assessment = match State::of(operation) {
        State::Working if let Some(impasse) = impasse(operation) => {
            Assessment::new(Level::Waiting, impasse.reason, impasse.message)
        }
        State::Working if phase == OperationPhase::Paused => {
            Assessment::new(Level::InProgress, "Waiting", message)
        }
        State::Working => Assessment::new(Level::InProgress, &phase_name, message),
        State::ShutDown | State::Paused => Assessment::new(Level::Waiting, &phase_name, message),
        State::Failed(why) => Assessment::new(Level::Broken, "Failed", why),
        State::Unconfirmed => {
            let text = failure(operation).unwrap_or(message);
            let mut causes = unconfirmed_findings(operation);
            causes.extend(outside_pause(operation).map(|pause| pause.message.to_owned()));
            causes.extend(failure(operation).map(|_| {
                "It has waited too long, so it also needs a resume when the cause is gone"
                    .to_owned()
            }));
            Assessment::new(Level::Waiting, "Unconfirmed", text).because(causes.join("\n"))
        }
        State::Copied => Assessment::new(
            Level::Inactive,
            "NotCarriedOut",
            State::Copied.next(operation),
        ),
        State::Completed if word == phase_name => {
            Assessment::new(Level::Working, &phase_name, message)
        }
        // The operation was cancelled, or had nothing to do.
        State::Completed => Assessment::new(Level::Inactive, &phase_name, message),
    };
    assessment.called(word)
}

/// Returns the kind of an operation and its subject, such as `Talos upgrade v1.14.3`.
pub fn title(operation: &TalosOperation) -> String {
    let kind = kind_title(operation.spec.kind);
    let Some(subject) = Request::of(&operation.spec).subject() else {
        return kind;
    };
    let hostname = operation
        .entries()
        .iter()
        .find(|entry| entry.name == subject)
        .and_then(|entry| entry.hostname.as_deref())
        .or(operation.replaced_hostname());
    format!("{kind} {}", hostname.unwrap_or(subject))
}

/// Returns the name of a kind for people.
pub fn kind_title(kind: OperationKind) -> String {
    match kind {
        OperationKind::TalosUpgrade => "Talos upgrade",
        OperationKind::KubernetesUpgrade => "Kubernetes upgrade",
        OperationKind::CiliumUpgrade => "Cilium upgrade",
        OperationKind::EtcdRestore => "Etcd restore",
        OperationKind::ReplaceControlPlane => "Replace control plane",
        OperationKind::Shutdown => "Shutdown",
        OperationKind::Reboot => "Reboot",
        OperationKind::Reset => "Reset",
        OperationKind::Remove => "Remove",
        OperationKind::PowerOff => "Power off",
        OperationKind::ApplyManifests => "Apply manifests",
        OperationKind::EtcdDefragment => "Etcd defragment",
        OperationKind::CaRotation => "CA rotation",
    }
    .to_owned()
}

/// A wait that only a person can end. The operation then goes on without a resume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Impasse<'a> {
    /// The cause, in one word.
    pub reason: &'a str,
    /// What the controller says about it. Hidden characters are not escaped.
    pub message: &'a str,
}

/// Returns why an operation in the state [`State::Working`] needs a person [waits-ask-for-help].
pub fn impasse(operation: &TalosOperation) -> Option<Impasse<'_>> {
    if let Some(condition) = manual_action::active_condition(operation) {
        return Some(Impasse {
            reason: &condition.reason,
            message: &condition.message,
        });
    }
    Some(Impasse {
        reason: PULL_KEEPS_FAILING,
        message: pull::lasting_failure(operation)?,
    })
}

/// Returns the pause of its machine or cluster that stops an operation. Its findings are not
/// checked again until the pause ends.
pub fn outside_pause(operation: &TalosOperation) -> Option<Impasse<'_>> {
    if failure(operation).is_some() {
        return None;
    }
    impasse(operation).filter(|impasse| PAUSE_REASONS.contains(&impasse.reason))
}

/// Whether a pause has stopped an operation in the middle of its work on a machine. A request that
/// is recorded is followed to its end, even in a pause.
pub fn is_paused_on(operation: &TalosOperation, entry: &MachineOperationStatus) -> bool {
    let is_paused = State::of(operation) == State::Paused || outside_pause(operation).is_some();
    is_paused
        && entry.phase == MachineOperationPhase::InProgress
        && entry.recorded_at.is_none()
        && entry.failed != Some(true)
}

/// Whether a reboot or an upgrade of Talos has found no machine to work on.
fn has_no_machine(operation: &TalosOperation) -> bool {
    let selects_machines = matches!(
        Request::of(&operation.spec),
        Request::RollingReboot(_) | Request::TalosUpgrade(_)
    );
    selects_machines && operation.status.iter().all(|it| it.machines.is_empty())
}

/// Describes the findings for whose confirmation an operation waits. Hidden characters are not escaped.
pub fn unconfirmed_findings(operation: &TalosOperation) -> Vec<String> {
    let entries = operation.status.iter().flat_map(|status| &status.machines);
    let checks = entries.flat_map(|entry| &entry.volumes);
    let uncertain: Vec<_> = checks.flat_map(|check| check.uncertain.clone()).collect();
    let others = unaccepted(operation).into_iter();
    let mut texts: Vec<_> = others.map(|finding| finding.message.clone()).collect();
    texts.dedup();
    texts.extend(losses(&unconfirmed_claims(operation), &uncertain));
    texts
}

/// Whether the result of an operation names something to check.
pub(super) fn has_remarks(operation: &TalosOperation) -> bool {
    let mut entries = operation.status.iter().flat_map(|status| &status.machines);
    entries.any(|entry| entry.message.is_some()) || is_incomplete(operation)
}

/// Returns the phase of an operation.
pub fn phase(operation: &TalosOperation) -> OperationPhase {
    let status = operation.status.as_ref();
    status.map_or_default(|status| status.phase)
}

/// Returns the reason why a step failed, while the operation is paused because of it. Without a reason, it waits for something else and
/// continues by itself.
pub fn failure(operation: &TalosOperation) -> Option<&str> {
    let reason = operation.status.as_ref()?.failure_reason.as_deref();
    reason.filter(|_| phase(operation) == OperationPhase::Paused)
}

/// Returns what the controller says about the operation: what it waits for, or its result.
pub fn message(operation: &TalosOperation) -> Option<&str> {
    let kind = match phase(operation) {
        OperationPhase::Completed => COMPLETE,
        OperationPhase::ShutDown => SHUTDOWN,
        OperationPhase::Pending | OperationPhase::InProgress | OperationPhase::Paused => WAITING,
    };
    let mut conditions = operation.status.as_ref()?.conditions.iter();
    let condition = conditions.find(|one| one.type_ == kind && one.status == "True");
    condition.map(|condition| condition.message.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;
    use ichor_crds::COPIED;
    use ichor_crds::conditions::machine::OUTSIDE_WINDOW;
    use serde_json::json;

    fn operation(phase: &str, failure: Option<&str>, paused: bool, key: &str) -> TalosOperation {
        let operation = json!({
            "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosOperation",
            "metadata": {"name": "reboot-x7k2p9wd", "namespace": "ichor-system", "annotations": {key: "true"}},
            "spec": {"clusterRef": {"name": "prod"}, "kind": "reboot", "paused": paused, "node": {"name": "worker-7"}},
            "status": {"phase": phase, "failureReason": failure},
        });
        serde_json::from_value(operation).expect("an operation")
    }

    #[test]
    fn each_state_has_one_word() {
        let done = json!([{"name": "a", "phase": "Completed"}]);
        for (phase, kind, reason, message, machines, want) in [
            (
                "Paused",
                WAITING,
                OUTSIDE_WINDOW,
                "",
                json!([]),
                "Scheduled",
            ),
            (
                "Paused",
                WAITING,
                "ClusterLockHeld",
                "",
                json!([]),
                "Delayed",
            ),
            (
                "InProgress",
                COMPLETE,
                "Upgrading",
                "",
                json!([]),
                "InProgress",
            ),
            (
                "Completed",
                COMPLETE,
                "Withdrawn",
                "",
                json!([]),
                "Cancelled",
            ),
            (
                "Completed",
                COMPLETE,
                COMPLETED,
                "",
                json!([]),
                "NothingToDo",
            ),
            ("Completed", COMPLETE, COMPLETED, "", done, "Completed"),
        ] {
            let condition = json!({"type": kind, "status": "True", "reason": reason, "message": message, "lastTransitionTime": "2026-12-01T00:00:00Z"});
            let upgrade = json!({
                "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosOperation", "metadata": {"name": "x"},
                "spec": {"clusterRef": {"name": "prod"}, "kind": "talosUpgrade", "talosUpgrade": {"version": "v1.14.3"}},
                "status": {"phase": phase, "machines": machines, "conditions": [condition]},
            });
            let upgrade = serde_json::from_value(upgrade).expect("an operation");
            assert_eq!(word(&upgrade), want);
        }
    }

    #[test]
    fn a_pause_stops_only_a_machine_without_a_recorded_request() {
        let draining = json!({"name": "a", "phase": "InProgress", "step": "draining"});
        let rebooting =
            json!({"name": "a", "phase": "InProgress", "recordedAt": "2026-12-01T00:00:00Z"});
        for (phase, paused, entry, want) in [
            ("Paused", true, &draining, true),
            ("InProgress", true, &draining, false),
            ("Paused", false, &draining, false),
            ("Paused", true, &rebooting, false),
            (
                "Paused",
                true,
                &json!({"name": "a", "phase": "Pending"}),
                false,
            ),
        ] {
            let operation = operation(phase, None, paused, "");
            let parsed = serde_json::from_value(entry.clone()).expect("an entry");
            assert_eq!(
                is_paused_on(&operation, &parsed),
                want,
                "{phase} {paused} {entry}"
            );
        }
    }

    #[test]
    fn every_state_has_a_next_step() {
        let reason = Some("worker-7 did not return within 10m");
        let resume = "ichor operation resume reboot-x7k2p9wd";
        let follow = "ichor operation follow reboot-x7k2p9wd";
        for (operation, state, next) in [
            (
                operation("Pending", None, false, ""),
                State::Working,
                follow,
            ),
            // It pauses before the next machine.
            (
                operation("InProgress", None, true, ""),
                State::Working,
                follow,
            ),
            // It waits for the lock of the cluster, or for another operation.
            (operation("Paused", None, false, ""), State::Working, follow),
            (operation("Paused", None, true, ""), State::Paused, resume),
            (operation("Paused", reason, true, ""), State::Paused, resume),
            (
                operation("Paused", reason, false, ""),
                State::Failed("worker-7 did not return within 10m"),
                resume,
            ),
            // The controller has not acted on the retry yet.
            (
                operation("Paused", reason, false, RETRY),
                State::Working,
                follow,
            ),
            (
                operation("ShutDown", None, false, ""),
                State::ShutDown,
                "Power on all machines",
            ),
            (
                operation("InProgress", None, false, COPIED),
                State::Copied,
                "ichor.maesh.dev/copied-",
            ),
            (
                operation("Completed", None, false, COPIED),
                State::Completed,
                "Nothing to do",
            ),
        ] {
            let found = State::of(&operation);
            assert_eq!(found, state, "{operation:?}");
            let text = found.next(&operation);
            assert!(text.contains(next), "{state:?}: {text}");
        }
    }
}
