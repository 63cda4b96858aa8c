//! The gate keeps a change from all other machines while one machine tests it
//! [one-test-at-a-time], and after it has failed [one-gate].
//!
//! For a failed change, updates, first configurations and reboots all pass through `find_blocker`.
//! Its result, a [`Blocker`], names the change that is in the way. An operation uses the blocker
//! directly. For the reconcile of a machine, the blocker becomes a `Hold`, which adds the remedy and
//! makes the machine wait with the condition `Ready` false. `test_hold` does the same for a test.

use super::contact::{Arrival, Contact, arrival};
use super::reboot::{next_hash, recorded_staged_hash};
use super::text::{REVERT, describe, try_again};
use super::tries::{running_hash, try_again_of_try};
use super::verdict::{has_staged_edit, is_broken, judged_state};
use crate::MachineExt as _;
use crate::config::configuration::{Rendered, Update};
use crate::earlier::change::{inherited_trial, is_staged_on, may_have_inherited_change};
use crate::last_change::{
    ChangeState, Content, Failure, LastChange, Release, failed_patches, has_failed_try,
    staged_hash, try_record, unproven_content, unsafe_to_reboot,
};
use crate::machines::hold::Hold;
use crate::machines::testing::{OpenTest, Phase};
use crate::machines::{Comparison, Facts, Settings};
use crate::talos::membership::{
    is_configured, is_healthy, is_powered_off, is_ready, is_running, is_silent,
};
use ichor_crds::conditions::machine as reason;
use ichor_crds::text::bounded;
use ichor_crds::{EXPLANATION_MAX, RiskyChange, TalosMachine, TalosMachineStatus};
use ichor_machineconfig::Effect;

/// How a machine would get a configuration.
enum Delivery<'a> {
    /// The update is applied, tried or staged. The string identifies the versions of the objects
    /// from which the update was rendered.
    Update(&'a Update, &'a str),
    /// The machine gets its first configuration.
    First(&'a Rendered),
    /// The machine boots into this staged change.
    Boot(Content),
}

/// Why a machine must not get a configuration.
#[derive(Debug)]
pub(crate) struct Blocker {
    reason: &'static str,
    /// Names the failed change and its machine. The caller adds the remedy.
    pub cause: String,
    /// The entry for `spec.accept` that releases the change.
    pub consent: Option<RiskyChange>,
}

/// Whether a machine's last change can hold other machines. The store keeps an index of these few
/// machines, because a cluster may have thousands.
pub fn concerns_others(machine: &TalosMachine) -> bool {
    is_unsettled(machine) || Phase::in_status(machine).is_some()
}

/// Whether a machine's last change has failed, is suspect, or is in try mode. An edit of such a
/// change counts as its revert or correction on all machines. An ordinary test is not enough for
/// that, or each edit during a trial could skip the order of the rollout.
pub(crate) fn is_unsettled(machine: &TalosMachine) -> bool {
    ChangeState::of(machine).is_judged()
        || Phase::in_status(machine).is_some_and(Phase::is_suspect)
        || try_record(machine).is_some()
        || failed_inherited_trial(machine).is_some()
}

/// Holds an update that has a part of a change that another machine tests, or that has failed
/// there. This applies before the update is applied, tried or staged, and before the reboot policy
/// may act on it. `restores_cluster` says that the other machines may need this update to recover.
///
/// A machine that its own change has broken is not held, because any edit may be its repair.
pub(crate) fn update_hold(
    facts: &Facts,
    restores_cluster: bool,
    settings: &Settings,
) -> Option<Hold> {
    let upkeep = facts.upkeep.as_ref()?;
    let update = upkeep.update()?;
    let delivery = Delivery::Update(update, &upkeep.objects);
    let others = unsettled_others(facts).filter(|other| !cannot_try_again(other, facts));
    let hold = find_blocker(&facts.machine, &delivery, others)
        .map(|blocker| hold_for(facts, blocker, settings))
        .or_else(|| {
            let has_part = |test: &OpenTest| {
                test.content.is_newly_delivered_by(update)
                    && waits_in_phase(facts, update, test.phase, restores_cluster)
            };
            test_hold(facts, has_part, settings)
        })?;
    // A machine that was repaired by hand looks broken until it has recovered. It must be held
    // nevertheless, or it would get its own failed change back, or that of another machine.
    let was_repaired = ChangeState::of(&facts.machine).is_judged()
        && !has_staged_edit(facts)
        && unproven_content(&facts.machine)
            .is_some_and(|failed| would_resend(&failed, update) || runs_no_part(&failed, update));
    // A single failed read can make a machine look broken, so its status must say so, too.
    let was_healthy = is_healthy(&facts.machine);
    (was_repaired || was_healthy || has_lost_staged(facts) || !is_broken(facts)).then_some(hold)
}

/// Whether an update waits for another machine that tests one of its parts in this phase.
fn waits_in_phase(facts: &Facts, update: &Update, phase: Phase, restores_cluster: bool) -> bool {
    if facts
        .upkeep
        .iter()
        .any(|upkeep| upkeep.effect() == Effect::Reboot)
    {
        return phase.is_suspect();
    }
    // The revert of an unproven or failed change returns the machine to what has worked on it.
    let unproven: Vec<_> = unsettled_others(facts)
        .chain([&facts.machine])
        .filter_map(unproven_content)
        .collect();
    let is_revert = update
        .parts
        .iter()
        .all(|part| unproven.iter().any(|change| change.is_reverted_by(part)));
    !phase.is_in_rollout() && !restores_cluster && !is_revert
}

/// Whether the gate must know what other machines are testing, because this one is about to get a
/// configuration.
///
/// For an update that is staged already, the reboot waits by itself. A hold would change the statuses
/// of all machines at each reboot of a rollout.
pub(crate) fn needs_tests(facts: &Facts) -> bool {
    facts.waiting().is_some()
        || facts.update().is_some_and(|update| {
            !update.differences.is_empty()
                && staged_hash(&facts.machine) != Some(update.rendered.hash())
        })
}

/// Holds the machine while another one has a test that `applies` selects. If several do, the first
/// by name is reported, so that the message is the same in every reconcile.
fn test_hold(
    facts: &Facts,
    applies: impl Fn(&OpenTest) -> bool,
    settings: &Settings,
) -> Option<Hold> {
    if !needs_tests(facts) {
        return None;
    }
    let test = facts
        .others
        .tests
        .iter()
        .filter(|test| applies(test))
        .min_by_key(|test| &test.machine)?;
    let message = format!("{}, so this machine waits", test.describe());
    Some(Hold::time(
        reason::CLUSTER_TRANSITIONING,
        message,
        settings.recheck,
    ))
}

/// Whether `update` would bring back a part of the `failed` change that the objects still declare,
/// but the machine no longer runs.
fn would_resend(failed: &Content, update: &Update) -> bool {
    let still_declared = failed.parts_still_in(&update.rendered);
    still_declared.is_newly_delivered_by(update)
}

/// Whether a person has replaced the configuration that Ichor has staged on this boot, as every
/// repair by hand does.
fn has_lost_staged(facts: &Facts) -> bool {
    let contact = Contact::of(facts);
    contact
        .boot_id()
        .is_some_and(|boot| is_staged_on(&facts.machine, boot))
        && recorded_staged_hash(facts).is_some_and(|staged| Some(staged) != next_hash(facts))
}

/// Whether the machine is known to run nothing of the `failed` change before `update`.
fn runs_no_part(failed: &Content, update: &Update) -> bool {
    !failed.parts().is_empty() && failed.missing_before(update) == *failed
}

/// Holds a first configuration that has a part of a failed change, or of one that another machine
/// tests. The machine's own last change counts too, because it may have failed here before a person
/// wiped the machine.
pub(crate) fn first_configuration_hold(facts: &Facts, settings: &Settings) -> Option<Hold> {
    facts.waiting()?;
    let has_failed_here = judged_state(facts, settings).failure().is_some();
    let own = has_failed_here.then_some(&facts.machine);
    let rendered = facts.rendered()?;
    let others = unsettled_others(facts).filter(|other| !cannot_try_again(other, facts));
    if let Some(blocker) = find_blocker(
        &facts.machine,
        &Delivery::First(rendered),
        others.chain(own),
    ) {
        return Some(hold_for(facts, blocker, settings));
    }
    let has_part = |test: &OpenTest| {
        let has_same_role = test.role == facts.machine.spec.role;
        test.content
            .is_partly_in_first_config(rendered, has_same_role)
    };
    test_hold(facts, has_part, settings)
}

/// Whether a person has accepted the failed try of a machine that cannot repeat it. Either the
/// machine is silent, or it is a control plane while another one is stopped. Other machines would
/// wait for that try without an end, even the replacement of the stopped one.
fn cannot_try_again(other: &TalosMachine, facts: &Facts) -> bool {
    let state = ChangeState::of(other);
    // A try that went to a broken machine is not in the record of its change, so accepting the try
    // does not release that record.
    let is_try_accepted = try_again_of_try(other)
        .zip(facts.cluster.as_ref().ok())
        .is_some_and(|(entry, cluster)| cluster.spec.accept.contains(&entry.acceptance()));
    let is_accepted = state == ChangeState::Released(Release::Accepted)
        || (is_try_accepted && state.failure().is_none());
    let guards_quorum = other.is_control_plane()
        && facts.others.control_planes.iter().any(|third| {
            third.metadata.name != other.metadata.name && is_configured(third) && !is_running(third)
        });
    is_accepted
        && has_failed_try(other)
        && !may_have_inherited_change(other)
        && (is_silent(other) || guards_quorum)
}

/// Returns why an operation must not reboot a machine: it has staged a failed change, or its status
/// has `unsafeToReboot`.
pub(crate) fn boot_blocker<'a>(
    machine: &TalosMachine,
    others: impl IntoIterator<Item = &'a TalosMachine>,
) -> Option<Blocker> {
    let last = LastChange::of(machine);
    if let Some(staged) = last.newly_staged()
        && let Some(blocker) =
            find_blocker(machine, &Delivery::Boot(staged.content.clone()), others)
    {
        return Some(blocker);
    }
    Some(Blocker {
        reason: reason::CLUSTER_TRANSITIONING,
        cause: unsafe_to_reboot(machine)?.to_owned(),
        consent: try_again(machine),
    })
}

/// Whether the machine has staged a change that has failed elsewhere, and the objects no longer
/// have all of that change. If the corrected configuration has to wait, the machine drops the
/// staged one meanwhile.
pub(crate) fn has_staged_outdated_failure(facts: &Facts, update: &Update) -> bool {
    ChangeState::of(&facts.machine) == ChangeState::Staged
        && arrival(facts) == Arrival::Pending
        && boot_blocker(&facts.machine, unsettled_others(facts)).is_some()
        && unproven_content(&facts.machine)
            .is_some_and(|staged| !staged.is_fully_in(&update.rendered))
}

/// Sets or removes `status.unsafeToReboot`, which marks a machine that has staged a failed
/// change.
///
/// After a revert, the machine on which the change failed forgets it at once. This machine may
/// still have it staged, for a few seconds or for as long as it is paused. Without the field, a
/// held upgrade would continue in that gap, and boot the failed change.
pub(crate) fn write_boot_safety(
    status: &mut TalosMachineStatus,
    facts: &Facts,
    state: ChangeState,
) {
    if state == ChangeState::Staged
        && !is_broken(facts)
        && let Some(staged) = unproven_content(&facts.machine)
        && let Some(blocker) = find_blocker(
            &facts.machine,
            &Delivery::Boot(staged),
            unsettled_others(facts),
        )
    {
        status.unsafe_to_reboot = Some(bounded(&blocker.cause, EXPLANATION_MAX));
        return;
    }
    // The mark ends when the staged change is gone, or is what the objects declare now.
    let is_replaced_or_wanted = match facts.upkeep.as_ref().map(|upkeep| &upkeep.comparison) {
        Some(Comparison::Unchanged) => true,
        Some(Comparison::Update(update)) => {
            let next_boot = next_hash(facts);
            // If a read after the comparison has failed, the next boot is not known.
            facts.running().is_some()
                && (next_boot == running_hash(facts) || next_boot == Some(update.rendered.hash()))
        }
        Some(Comparison::Waits(_) | Comparison::Unreadable | Comparison::NotRendered(_)) | None => {
            Contact::of(facts) == Contact::Wiped
        }
    };
    if is_replaced_or_wanted {
        status.unsafe_to_reboot = None;
    }
}

/// Returns why one of the `others` forbids this delivery. If several do, the first by name is
/// reported, so that the message is the same in every reconcile.
fn find_blocker<'a>(
    machine: &TalosMachine,
    delivery: &Delivery<'_>,
    others: impl IntoIterator<Item = &'a TalosMachine>,
) -> Option<Blocker> {
    let mut others: Vec<_> = others
        .into_iter()
        .filter(|other| is_unsettled(other))
        .collect();
    others.sort_by_key(|other| &other.metadata.name);
    others.into_iter().find_map(|other| {
        unconfirmed_try_blocker(machine, delivery, other)
            .or_else(|| failed_change_blocker(machine, delivery, other))
            .or_else(|| inherited_trial_blocker(delivery, other))
    })
}

/// Blocks a delivery that has any part of the change that has failed on `other`.
fn failed_change_blocker(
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
        Delivery::Update(update, _) => failed.is_newly_delivered_by(update),
        Delivery::First(rendered) => {
            failed.is_partly_in_first_config(rendered, machine.spec.role == other.spec.role)
        }
        Delivery::Boot(staged) => failed.overlaps(staged),
    };
    // The message names only the parts that the objects still have.
    let rest = match delivery {
        Delivery::Update(update, _) if failed.is_partly_in(&update.rendered) => {
            failed.parts_still_in(&update.rendered)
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

/// Blocks a delivery while `other` has a try that is not confirmed.
///
/// A failed try holds every change of the network, because addresses and links differ between
/// machines, so that their parts cannot be compared. A first configuration cannot be sent in try
/// mode, so it also waits for a try that is still open.
fn unconfirmed_try_blocker(
    machine: &TalosMachine,
    delivery: &Delivery<'_>,
    other: &TalosMachine,
) -> Option<Blocker> {
    // A responding machine removes `status.networkTry` in its own reconcile. A silent machine keeps
    // that field, so the field is ignored here once the change is released. A machine that was
    // powered off with a later staged change gets no verdict, which could be released.
    let state = ChangeState::of(other);
    let is_released = (matches!(state, ChangeState::Released(_)) && is_silent(other))
        || (state == ChangeState::Staged && is_powered_off(other));
    if is_released || try_record(other).is_none() {
        return None;
    }
    let reason = match delivery {
        // A machine whose own try has failed is not held. Otherwise, two machines of one batch
        // would wait for each other.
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
    let consent = if has_failed_try(other) && is_silent(other) {
        // The try of a revert has no recorded change, so its consent names the try itself.
        try_again(other)
            .or_else(|| try_again_of_try(other).filter(|_| !may_have_inherited_change(other)))
    } else {
        None
    };
    Some(Blocker {
        reason,
        cause: format!(
            "machine {} has a change of the network that is not confirmed",
            other.label()
        ),
        consent,
    })
}

/// Blocks an update whose inherited trial has failed on `other`. Such a trial has
/// no parts, so only an update with exactly the same ID is held.
fn inherited_trial_blocker(delivery: &Delivery<'_>, other: &TalosMachine) -> Option<Blocker> {
    let (Delivery::Update(update, objects), Some(recorded)) =
        (delivery, failed_inherited_trial(other))
    else {
        return None;
    };
    (recorded == update.hash_of_differences(objects)).then(|| Blocker {
        reason: reason::CLUSTER_TRANSITIONING,
        cause: format!(
            "machine {} has not been ready since it got the same change",
            other.label()
        ),
        consent: try_again(other),
    })
}

/// Returns the ID of the change in an inherited trial. Returns `None` once
/// the machine is ready, or a person has accepted the change.
fn failed_inherited_trial(machine: &TalosMachine) -> Option<&str> {
    let change = inherited_trial(machine)?;
    let is_accepted = ChangeState::of(machine) == ChangeState::Released(Release::Accepted);
    (!is_ready(machine) && !is_accepted).then_some(change)
}

fn unsettled_others(facts: &Facts) -> impl Iterator<Item = &TalosMachine> {
    facts.others.unsettled.iter().map(|other| other.object())
}

/// Turns a blocker into the hold of a machine, by adding the remedy to its cause.
fn hold_for(facts: &Facts, blocker: Blocker, settings: &Settings) -> Hold {
    let warning = if boot_blocker(&facts.machine, unsettled_others(facts)).is_some() {
        " Do not reboot this machine, which has staged it."
    } else {
        ""
    };
    let remedy = if blocker.consent.is_some() {
        REVERT
    } else {
        "The condition of that machine says what to do"
    };
    let text = format!(
        "{}, so this machine waits.{} {remedy}",
        blocker.cause, warning
    );
    Hold {
        awaits: Vec::from_iter(blocker.consent),
        ..Hold::time(blocker.reason, text, settings.recheck)
    }
}
