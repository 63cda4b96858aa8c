//! The next steps for an operation.

use super::versions::upgrade_step;
use super::wording::{GOES_ON, in_git};
use crate::common::accessors::waiting_reason;
use crate::git::repeats::file_remedy;
use crate::git::tools::Tool;
use crate::operations::preflight::{unaccepted, unconfirmed_claims};
use crate::operations::{Kind, Request, wipe};
use crate::overview::inventory::{CLUSTER, MACHINE};
use crate::overview::machine::UNREACHABLE;
use crate::overview::operation::{self, State};
use crate::overview::{Step, sentences};
use ichor_crds::conditions::operation::{
    CLUSTER_PAUSED, HEALTH_CHECK_INVALID, MACHINE_PAUSED, MACHINE_RESTARTS, MEMBER_UNHEALTHY,
    NO_WINDOW, TWO_CONTROL_PLANES,
};
use ichor_crds::conditions::reclaim::KUBERNETES_UNAVAILABLE;
use ichor_crds::conditions::{PULL_KEEPS_FAILING, machine as reason};
use ichor_crds::{Acceptance, COPIED, OperationKind, TalosOperation};
use kube::ResourceExt as _;

/// The step for a wait that has no row of its own.
pub(super) const FIX_THE_CAUSE: &str = "Fix the cause in the message";
const NOTHING_DESTROYED: &str = "It has destroyed nothing so far. To cancel it";

impl State<'_> {
    /// Returns what a person can do next with the operation.
    pub fn next(self, operation: &TalosOperation) -> String {
        sentences(
            &operation_steps(self, operation),
            &operation.namespace().unwrap_or_default(),
        )
    }
}

/// Returns the steps for an operation in this state.
pub fn operation_steps(state: State<'_>, object: &TalosOperation) -> Vec<Step> {
    let name = object.name_any();
    let step = |text: &str, verb: &str| Step::ichor(text, format!("operation {verb} {name}"));
    let destroys = wipe::effect_of_resume(object);
    vec![match state {
        State::Working if let Some(impasse) = operation::impasse(object) => {
            let mut steps = impasse_row(impasse.reason, object);
            // The cause has used up the last window.
            if waiting_reason(object) == Some(reason::OUTSIDE_WINDOW) && impasse.reason != NO_WINDOW {
                steps.push(step("To go on before the next window", "resume --now"));
            }
            return steps;
        }
        State::Working => match waiting_reason(object) {
            Some(UNREACHABLE) => step(
                "The machine is unreachable, so check its power and its console. To cancel",
                "cancel",
            ),
            Some(reason::OUTSIDE_WINDOW) => step("To start it now", "resume --now"),
            Some(_) | None => step("To follow it", "follow"),
        },
        State::ShutDown => {
            return vec![
                Step::say(
                    "Power on all machines that are off. The operation then completes by itself",
                ),
                step("If a machine never stops or never returns", "cancel"),
            ];
        }
        State::Paused if operation::failure(object).is_some() => return failure_row(object),
        State::Paused => match &destroys {
            Some(effect) => step(&format!("To continue, and {effect}"), "resume"),
            None => step("To continue", "resume"),
        },
        State::Unconfirmed if let Some(pause) = operation::outside_pause(object) => {
            return impasse_row(pause.reason, object);
        }
        State::Unconfirmed if !unconfirmed_claims(object).is_empty() => {
            return vec![
                Step::say("Save the data, or cancel the operation"),
                step("To destroy the data", "confirm"),
            ];
        }
        State::Unconfirmed => {
            let may_not_boot = unaccepted(object)
                .iter()
                .any(|finding| finding.setting == Acceptance::FAILING_CONTROLLER);
            let mut steps = if operation::failure(object).is_some() {
                failure_row(object)
            } else if may_not_boot {
                vec![Step::say(
                    "Correct what would keep the machine from booting. The operation then goes on",
                )]
            } else {
                vec![Step::say("It goes on when the cause is gone")]
            };
            steps.push(step("To go on anyway", "confirm"));
            return steps;
        }
        State::Failed(_) => return failure_row(object),
        State::Copied => Step::kubectl(
            match file_remedy(object) {
                Some(remedy) => format!(
                    "It may repeat an earlier request, so Ichor does not carry it out. {remedy}. To carry it out instead"
                ),
                None => "It comes from a backup or an export, so Ichor does not carry it out. To carry it out after all".to_owned(),
            },
            format!("annotate talosoperation {name} {COPIED}-"),
        ),
        State::Completed if operation::has_remarks(object) => {
            Step::say("Check what its result names")
        }
        State::Completed => Step::say("Nothing to do"),
    }]
}

/// Returns the steps for an operation whose step has failed.
fn failure_row(object: &TalosOperation) -> Vec<Step> {
    let text = match wipe::effect_of_resume(object) {
        Some(effect) => format!("To {effect}, fix the cause and resume it"),
        None => "After fixing the cause".to_owned(),
    };
    let resume = Step::ichor(text, format!("operation resume {}", object.name_any()));
    if wipe::is_yet_to_begin(object) {
        return vec![cancel_step(NOTHING_DESTROYED, object), resume];
    }
    // A wipe that is cancelled halfway leaves its machine or its cluster broken. But until it is
    // cancelled, a machine that has died meanwhile cannot be removed.
    let kind = Kind::of(&object.spec);
    let when = match (kind.wipes(), kind.machine()) {
        (false, _) => "If the cause cannot be fixed",
        (true, Some(_)) => "Only if the machine is destroyed, abandoned or stays off",
        (true, None) => return vec![resume],
    };
    vec![resume, cancel_step(when, object)]
}

/// Returns the steps for an operation whose wait only a person can end.
fn impasse_row(cause: &str, object: &TalosOperation) -> Vec<Step> {
    let cluster = &object.spec.cluster_ref.name;
    let repair = |text: &str| Step::say(format!("{text}. {GOES_ON}"));
    vec![match cause {
        TWO_CONTROL_PLANES => return by_hand_row(object),
        CLUSTER_PAUSED => return paused_row(CLUSTER, object),
        MACHINE_PAUSED => return paused_row(MACHINE, object),
        reason::IDENTITY_MISMATCH => {
            return vec![
                repair("If the machine has moved, correct spec.endpoint of its TalosMachine"),
                cancel_step("If the machine is gone", object),
            ];
        }
        MACHINE_RESTARTS => {
            return vec![
                Step::say(
                    "If the new version is the cause, put a corrected one into the TalosCluster, which ends this operation",
                ),
                repair(
                    "If the machine itself is the cause, set spec.upgradeHold of its TalosMachine",
                ),
            ];
        }
        PULL_KEEPS_FAILING => {
            repair("Check the registry, the image and the free disk space of the machine")
        }
        KUBERNETES_UNAVAILABLE => repair(
            "Check the API servers, and that spec.endpoint of the TalosCluster, or its DNS record, points to a running control plane",
        ),
        MEMBER_UNHEALTHY => Step::ichor(
            "Power on or repair the control plane of that member. To see the members",
            format!("etcd status {cluster}"),
        ),
        NO_WINDOW => Step::ichor(
            "Correct the windows. To start it without one",
            format!("operation resume --now {}", object.name_any()),
        ),
        reason::DRAIN_BLOCKED => {
            repair("Unblock the drain (docs/guides/troubleshooting.md#a-drain-is-blocked)")
        }
        reason::HEALTH_CHECK_FAILED => repair(
            "Unless it is still recovering, repair what the message names, or correct the check",
        ),
        HEALTH_CHECK_INVALID => {
            repair("Correct the check in spec.healthChecks of the TalosCluster")
        }
        UNREACHABLE => repair("The machine is unreachable, so check its power and its console"),
        _ => repair(FIX_THE_CAUSE),
    }]
}

/// Returns the steps for an automatic operation in a cluster with two control planes. Rebooting
/// either of them interrupts etcd. A policy never does that, but a person may.
fn by_hand_row(object: &TalosOperation) -> Vec<Step> {
    let cluster = &object.spec.cluster_ref.name;
    let cancel = Step::ichor(
        "Ichor does not reboot one of two control planes by itself. Add a third one, or cancel the operation",
        format!("operation cancel {}", object.name_any()),
    );
    let by_hand = if let Request::TalosUpgrade(block) = Request::of(&object.spec) {
        upgrade_step(
            "After the cancellation, upgrade by hand. Kubernetes is down while a control plane reboots",
            OperationKind::TalosUpgrade,
            "talos",
            &block.version,
            cluster,
        )
    } else {
        Step::ichor(
            "After the cancellation, reboot by hand. Kubernetes is down while a control plane reboots",
            format!("cluster reboot {cluster} --required"),
        )
    };
    vec![cancel, by_hand]
}

/// Returns the steps for an operation that `spec.paused` of this kind of object stops. Ending the
/// pause may start a wipe, so the step that cancels the wipe comes first.
fn paused_row(kind: &str, object: &TalosOperation) -> Vec<Step> {
    let unpause = format!("remove spec.paused from the {kind}");
    match wipe::effect_of_resume(object) {
        Some(effect) if wipe::is_yet_to_begin(object) => vec![
            cancel_step(NOTHING_DESTROYED, object),
            Step::say(format!("To continue, and {effect}, {unpause}")),
        ],
        Some(_) | None => vec![Step::say(format!("To continue, {unpause}"))],
    }
}

/// Returns the step that cancels an operation. An operation from Git must be deleted there, because
/// Flux or Argo CD would create it again.
fn cancel_step(text: &str, operation: &TalosOperation) -> Step {
    cancel_by_name(text, &operation.name_any(), Tool::of(&operation.metadata))
}

/// Does the same for an operation of which only the name and the `tool` are known.
pub(super) fn cancel_by_name(text: &str, name: &str, tool: Option<&Tool>) -> Step {
    match tool {
        Some(tool) => Step::say(format!("{text}, delete it{}", in_git(Some(tool)))),
        None => Step::ichor(text, format!("operation cancel {name}")),
    }
}
