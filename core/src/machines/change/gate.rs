//! Keeps a change that has failed on one machine from all others [one-gate]. `blocker` is the only place that compares changes for this.

use super::contact::{Arrival, Contact, arrival};
use super::reboot::next_hash;
use super::text::{REVERT, describe, try_again};
use super::tries::running_hash;
use super::verdict::{has_staged_edit, is_broken, judged_state};
use crate::config::configuration::{Rendered, Update};
use crate::last_change::{
    ChangeState, Content, Failure, LastChange, Release, Stated, failed_patches, has_failed_try,
    inherited_trial, try_record, unproven_content,
};
use crate::machines::hold::Hold;
use crate::machines::{Comparison, Facts, Settings};
use crate::talos::membership::{is_ready, is_silent};
use ichor_crds::conditions::machine as reason;
use ichor_crds::{RiskyChange, TalosMachine, TalosMachineStatus};

/// How a machine would get a configuration.
enum Delivery<'a> {
    /// It is applied, tried or staged. The text identifies the state of the objects.
    Update(&'a Update, &'a str),
    /// It is the first one.
    First(&'a Rendered),
    /// The machine boots into this staged change.
    Boot(Content),
}

/// Why a machine must not get a configuration.
#[derive(Debug)]
pub struct Blocker {
    reason: &'static str,
    /// The change and its machine, without a remedy.
    pub cause: String,
    /// The acceptance with which the change goes on.
    pub consent: Option<RiskyChange>,
}

/// Whether the gate must see a machine. The store indexes these few, because a cluster may have thousands of others.
pub fn concerns_others(machine: &TalosMachine) -> bool {
    ChangeState::of(machine).is_judged()
        || try_record(machine).is_some()
        || held_trial(machine).is_some()
}

/// Whether the gate holds the configuration that a machine would get now.
pub fn is_held(facts: &Facts, settings: &Settings) -> bool {
    of_update(facts, settings)
        .or_else(|| of_first(facts, settings))
        .is_some()
}

/// Asks before a running machine applies, tries or stages its configuration, and before it is due for the reboot policy.
pub(crate) fn of_update(facts: &Facts, settings: &Settings) -> Option<Hold> {
    let update = facts.update()?;
    let delivery = Delivery::Update(update, &facts.upkeep.as_ref()?.objects);
    let blocker = blocker(&facts.machine, &delivery, others(facts))?;
    // After a repair by hand, the machine needs a while to recover. It must not get its change back meanwhile.
    let was_repaired = ChangeState::of(&facts.machine).is_judged()
        && !has_staged_edit(facts)
        && unproven_content(&facts.machine)
            .is_some_and(|own| own.rest_in(&update.rendered).comes_with(update));
    (was_repaired || !is_broken(facts)).then(|| hold(facts, blocker, settings))
}

/// Asks before a first configuration. The change may have failed on this very machine, before a person wiped it.
pub(crate) fn of_first(facts: &Facts, settings: &Settings) -> Option<Hold> {
    facts.waiting()?;
    let own = judged_state(facts, settings)
        .failure()
        .map(|_| &facts.machine);
    let blocker = blocker(
        &facts.machine,
        &Delivery::First(facts.rendered()?),
        others(facts).chain(own),
    )?;
    Some(hold(facts, blocker, settings))
}

/// Asks before an operation reboots a machine.
pub fn of_boot<'a>(
    machine: &TalosMachine,
    others: impl IntoIterator<Item = &'a TalosMachine>,
) -> Option<Blocker> {
    let last = LastChange::of(machine);
    if let Some(staged) = last.newly_staged()
        && let Some(blocker) = blocker(machine, &Delivery::Boot(staged.content.clone()), others)
    {
        return Some(blocker);
    }
    Some(Blocker {
        reason: reason::CLUSTER_TRANSITIONING,
        cause: last.unsafe_to_reboot?.value().clone(),
        consent: try_again(machine),
    })
}

/// Whether the machine has staged a failed change, and its objects no longer have all of that. If it has to wait for its new configuration,
/// it drops the staged one meanwhile.
pub(crate) fn has_staged_too_much(facts: &Facts, update: &Update) -> bool {
    ChangeState::of(&facts.machine) == ChangeState::Staged
        && arrival(facts) == Arrival::Pending
        && of_boot(&facts.machine, others(facts)).is_some()
        && unproven_content(&facts.machine).is_some_and(|staged| !staged.is_in(&update.rendered))
}

/// Sets or removes the condition `UnsafeToReboot`. After a revert, the failed machine forgets its change at once, while this machine may have
/// it staged for seconds, or for as long as it is paused. Without the condition, a held upgrade would go on in that moment.
pub(crate) fn write_boot_safety(
    status: &mut TalosMachineStatus,
    facts: &Facts,
    state: ChangeState,
) {
    if state == ChangeState::Staged
        && !is_broken(facts)
        && let Some(staged) = unproven_content(&facts.machine)
        && let Some(blocker) = blocker(&facts.machine, &Delivery::Boot(staged), others(facts))
    {
        let cause = Stated::new(blocker.cause, facts.stamp());
        return LastChange::edit(status, |last| last.unsafe_to_reboot = Some(cause));
    }
    let is_replaced_or_wanted = match facts.upkeep.as_ref().map(|upkeep| &upkeep.comparison) {
        Some(Comparison::Unchanged) => true,
        Some(Comparison::Update(update)) => {
            [running_hash(facts), Some(update.rendered.hash())].contains(&next_hash(facts))
        }
        Some(Comparison::Waits(_) | Comparison::Unreadable | Comparison::NotRendered(_)) | None => {
            Contact::of(facts) == Contact::Wiped
        }
    };
    if is_replaced_or_wanted {
        LastChange::edit(status, |last| last.unsafe_to_reboot = None);
    }
}

/// The first machine by name is reported, so that the message stays the same.
fn blocker<'a>(
    machine: &TalosMachine,
    delivery: &Delivery<'_>,
    others: impl IntoIterator<Item = &'a TalosMachine>,
) -> Option<Blocker> {
    let mut others: Vec<_> = others
        .into_iter()
        .filter(|other| concerns_others(other))
        .collect();
    others.sort_by_key(|other| &other.metadata.name);
    others.into_iter().find_map(|other| {
        let by_network = unconfirmed_network(machine, delivery, other);
        by_network
            .or_else(|| failed_change(machine, delivery, other))
            .or_else(|| failed_trial(delivery, other))
    })
}

fn failed_change(
    machine: &TalosMachine,
    delivery: &Delivery<'_>,
    other: &TalosMachine,
) -> Option<Blocker> {
    let outcome = match ChangeState::of(other).failure()? {
        Failure::Undone => "where it was undone",
        Failure::Unhealthy => "which has not stayed healthy",
        Failure::Lost => "which has stopped responding",
    };
    let failed = unproven_content(other)?;
    let would_get = match delivery {
        Delivery::Update(update, _) => failed.comes_with(update),
        Delivery::First(rendered) => failed.reaches(rendered, machine.spec.role == other.spec.role),
        Delivery::Boot(staged) => failed.overlaps(staged),
    };
    let rest = match delivery {
        Delivery::Update(update, _) if failed.remains_in(&update.rendered) => {
            failed.rest_in(&update.rendered)
        }
        Delivery::Update(..) | Delivery::First(_) | Delivery::Boot(_) => failed,
    };
    let patches = failed_patches(other);
    would_get.then(|| Blocker {
        reason: reason::CLUSTER_TRANSITIONING,
        cause: format!(
            "{} has failed on machine {}, {outcome}",
            describe(&rest, &patches),
            other.label()
        ),
        consent: try_again(other),
    })
}

/// Addresses and links differ between machines, so a failed try holds every change of the network. A first configuration cannot be tried, and
/// also waits for an open try.
fn unconfirmed_network(
    machine: &TalosMachine,
    delivery: &Delivery<'_>,
    other: &TalosMachine,
) -> Option<Blocker> {
    // A machine that answers ends the record of its try by itself.
    let is_released =
        matches!(ChangeState::of(other), ChangeState::Released(_)) && is_silent(other);
    try_record(other).filter(|_| !is_released)?;
    let reason = match delivery {
        // Two machines of one batch must not wait for each other.
        Delivery::Update(update, _)
            if update.risks.network.is_some()
                && has_failed_try(other)
                && !has_failed_try(machine)
                && ChangeState::of(other) != ChangeState::Released(Release::Accepted) =>
        {
            reason::NETWORK_TRY_FAILED
        }
        Delivery::First(_) => reason::CLUSTER_TRANSITIONING,
        Delivery::Update(..) | Delivery::Boot(_) => return None,
    };
    Some(Blocker {
        reason,
        cause: format!(
            "machine {} has a change of the network that is not confirmed",
            other.label()
        ),
        consent: try_again(other).filter(|_| has_failed_try(other) && is_silent(other)),
    })
}

/// Releases up to 0.4.0 have recorded no parts, so their trials hold what they held there.
fn failed_trial(delivery: &Delivery<'_>, other: &TalosMachine) -> Option<Blocker> {
    let (Delivery::Update(update, objects), Some(recorded)) = (delivery, held_trial(other)) else {
        return None;
    };
    (recorded == update.old_id(objects)).then(|| Blocker {
        reason: reason::CLUSTER_TRANSITIONING,
        cause: format!(
            "machine {} has not been ready since it got the same change",
            other.label()
        ),
        consent: try_again(other),
    })
}

/// Returns the ID of the change in such a trial, for as long as that change is held.
fn held_trial(machine: &TalosMachine) -> Option<&str> {
    let change = inherited_trial(machine)?;
    let is_accepted = ChangeState::of(machine) == ChangeState::Released(Release::Accepted);
    (!is_ready(machine) && !is_accepted).then_some(change)
}

fn others(facts: &Facts) -> impl Iterator<Item = &TalosMachine> {
    facts.others.unsettled.iter().map(|other| &***other)
}

fn hold(facts: &Facts, blocker: Blocker, settings: &Settings) -> Hold {
    let warning = of_boot(&facts.machine, others(facts))
        .map(|_| " Do not reboot this machine, which has staged it.");
    let remedy = if blocker.consent.is_some() {
        REVERT
    } else {
        "The condition of that machine says what to do"
    };
    let text = format!(
        "{}, so this machine waits.{} {remedy}",
        blocker.cause,
        warning.unwrap_or_default()
    );
    Hold {
        awaits: Vec::from_iter(blocker.consent),
        ..Hold::time(blocker.reason, text, settings.recheck)
    }
}
