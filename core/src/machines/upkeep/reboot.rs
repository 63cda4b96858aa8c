//! Decides whether the reboot policy or a person reboots a machine whose change is pending, and reports
//! what the machine waits for.

use super::rules::{actor_hold, needs_repair, stopped_control_planes};
use crate::config::configuration::Update;
use crate::config::risks;
use crate::earlier::change::may_have_inherited_change;
use crate::machines::change::acceptance::accept_command;
use crate::machines::change::reboot::{pending_id, was_requested};
use crate::machines::health::readiness::unhealthy_hold;
use crate::machines::hold::Hold;
use crate::machines::{Actor, Facts, RebootProgress, Settings, is_rolling};
use crate::talos::membership::has_joined;
use crate::{HasConditions as _, MachineExt as _};
use ichor_crds::conditions::{ETCD_HAS_LEADER, machine as reason};
use ichor_crds::{Acceptance, StagePurpose, TalosMachine};
use kube::ResourceExt as _;

/// Whether the reboot policy may reboot the machine. The machine must have joined its cluster,
/// because otherwise it has no Node to drain.
pub(super) fn is_automatic(facts: &Facts, settings: &Settings) -> bool {
    let is_free = facts.requests.actor.is_none() || facts.is_with_reboot_policy();
    facts.cluster.as_ref().is_ok_and(is_rolling)
        && has_joined(&facts.machine)
        && is_free
        && !was_requested(facts)
        && keeps_quorum(facts, settings)
        && !is_only_suspected(facts)
}

/// Whether the change is pending only because another machine rebooted right after getting it. That
/// is no proof that the change needs a reboot: a person may have restarted that machine.
fn is_only_suspected(facts: &Facts) -> bool {
    facts
        .upkeep
        .iter()
        .any(|upkeep| upkeep.effect() != upkeep.known_effect())
}

/// Whether etcd keeps its quorum while the machine reboots. A single control plane passes, because
/// its reboot always interrupts etcd.
fn keeps_quorum(facts: &Facts, settings: &Settings) -> bool {
    let is_one_of_two = facts.machine.is_control_plane() && facts.others.control_planes.len() == 1;
    // Two broken control planes must not wait for each other's reboot while their members of etcd
    // work. The operation asks etcd again before it reboots the machine.
    let is_repair = needs_repair(facts, settings) && !may_have_inherited_change(&facts.machine);
    !is_one_of_two
        && stopped_control_planes(facts).all(|other| is_repair && has_working_member(other))
}

fn has_working_member(control_plane: &TalosMachine) -> bool {
    let leader = control_plane.condition(ETCD_HAS_LEADER);
    control_plane.stage() == Some("running") && leader.is_some_and(|leader| leader.status == "True")
}

/// Returns the hold of a machine whose change waits for the reboot. `purpose` says why the change is
/// staged, if it is.
pub(super) fn awaited_reboot_hold(
    facts: &Facts,
    update: &Update,
    purpose: Option<StagePurpose>,
    settings: &Settings,
) -> Hold {
    let has_rebooted = facts.requests.rebooted_on.is_some()
        && facts.requests.rebooted_on.as_ref()
            != facts.running().and_then(|seen| seen.boot_id.as_ref());
    if !facts.is_with_reboot_policy()
        && !has_rebooted
        && let Some(hold) = actor_hold(facts, settings)
    {
        return hold;
    }
    if facts.requests.restore_awaits_endpoint {
        let cause = update
            .reboot_cause
            .as_deref()
            .unwrap_or("the new configuration requires a reboot");
        let text = format!(
            "{cause}, but no reboot starts before the restore ends. A repair of the endpoint waits behind that change, so revert it for now. Changed settings: {}",
            update.changed_paths()
        );
        return Hold::person(reason::REBOOT_REQUIRED, text).with_recheck(settings.probe);
    }
    if stopped_control_planes(facts).any(|other| !has_working_member(other)) {
        return reboot_forbidden(facts, update, purpose, settings);
    }
    if !is_automatic(facts, settings) {
        return reboot_required(facts, update, purpose, settings);
    }
    match &facts.requests.policy_reboot {
        RebootProgress::Deleted(changes) if changes.contains(&pending_id(facts, update)) => {
            reboot_required(facts, update, purpose, settings)
        }
        RebootProgress::None | RebootProgress::Deleted(_) => {
            let text = "the new configuration requires a reboot, which the reboot policy starts";
            Hold::time(reason::CLUSTER_TRANSITIONING, text, settings.recheck)
        }
        RebootProgress::Current {
            wait: Some(wait), ..
        } if wait.reason == reason::DRAIN_BLOCKED => {
            Hold::person(wait.reason, &wait.message).with_recheck(settings.recheck)
        }
        RebootProgress::Current {
            wait: Some(wait), ..
        }
        | RebootProgress::Queued(wait) => Hold::time(wait.reason, &wait.message, settings.recheck),
        RebootProgress::Current {
            operation, entry, ..
        } => {
            let details = entry.message.as_ref().map(|message| format!(": {message}"));
            let text = format!(
                "talosoperation/{operation} drains the machine{}",
                details.unwrap_or_default()
            );
            Hold::time(reason::DRAINING, text, settings.watch)
        }
    }
}

/// Returns the hold `RebootRequired` of a control plane that Ichor does not reboot, because another member
/// of etcd is unhealthy. The change may be the repair of both, so a person must be able to boot it.
fn reboot_forbidden(
    facts: &Facts,
    update: &Update,
    purpose: Option<StagePurpose>,
    settings: &Settings,
) -> Hold {
    let why = "the new configuration requires a reboot, but Ichor reboots no control plane while another member of etcd is unhealthy";
    let restart = "restart the machine with talosctl or its power button";
    let changed = update.changed_paths();
    let (text, awaits) = match (purpose, &facts.cluster) {
        (None, Ok(cluster)) => (
            format!(
                "{why}. If this change is the repair, let Ichor stage it ({} --only stage), and {restart}. Changed settings: {changed}",
                accept_command(cluster)
            ),
            vec![risks::change(
                Acceptance::STAGE,
                &pending_id(facts, update),
                None,
            )],
        ),
        (Some(_), _) | (None, Err(_)) => (
            format!(
                "{why}. Only if the staged change is the repair, {restart}. Changed settings: {changed}"
            ),
            Vec::new(),
        ),
    };
    Hold {
        awaits,
        ..Hold::person(reason::REBOOT_REQUIRED, text).with_recheck(settings.probe)
    }
}

/// Returns the hold `RebootRequired`, which asks a person to reboot the machine (record 0060).
fn reboot_required(
    facts: &Facts,
    update: &Update,
    purpose: Option<StagePurpose>,
    settings: &Settings,
) -> Hold {
    let need = if facts.cluster.as_ref().is_ok_and(is_rolling) && !keeps_quorum(facts, settings) {
        "requires a reboot, during which etcd has no quorum"
    } else if purpose.is_some() {
        "is staged, and requires a reboot"
    } else {
        "requires a reboot"
    };
    let why = if was_requested(facts) {
        "Ichor requested a reboot, but the machine kept running. Reboot it".to_owned()
    } else if is_only_suspected(facts) {
        "another machine restarted right after it got this change, so the change waits for a reboot, which no policy starts. If it has crashed \
         that machine, revert it. Otherwise, reboot".to_owned()
    } else if purpose.is_none() && unhealthy_hold(facts, settings).is_some() {
        // The machine may only be starting, as after a power cut.
        format!(
            "the new configuration {need}. Unless it repairs this fault, wait until the machine is healthy, and then reboot it"
        )
    } else {
        format!("the new configuration {need}. Reboot the machine")
    };
    let name = name_in_command(facts);
    let namespace = facts.machine.namespace().unwrap_or_default();
    // Admission refuses another reboot while an operation still waits for this machine.
    let cancel = match &facts.requests.actor {
        Some(Actor::Operation(operation)) if !facts.is_with_reboot_policy() => {
            format!("ichor operation cancel {operation} -n {namespace}, and then ")
        }
        Some(_) | None => String::new(),
    };
    let text = format!(
        "{why}: {cancel}ichor machine reboot {name} -n {namespace}. Changed settings: {}",
        update.changed_paths()
    );
    Hold::person(reason::REBOOT_REQUIRED, text).with_recheck(settings.probe)
}

/// Returns the machine's host name, or the name of its object if another machine has that host name.
fn name_in_command(facts: &Facts) -> String {
    let label = facts.machine.label();
    if facts
        .others
        .rivals
        .iter()
        .any(|other| other.label() == label)
    {
        facts.machine.name_any()
    } else {
        label
    }
}
