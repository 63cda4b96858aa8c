//! The gate keeps a part of a change from all other machines while one machine claims it
//! [one-test-at-a-time], and after it has failed [one-gate]. So it does with other values at the same
//! place.
//!
//! It guards only sending: updates in any mode, and first configurations. A staged part counts as
//! running, so no boot needs a guard [send-with-reboot].

use super::claims::{ClaimEnd, PartClaim, is_suspect};
use super::defects::{Usability, usability};
use super::places::NewValues;
use super::stage::has_lost_stage;
use super::text::{REVERT, describe, try_again};
use super::tries::try_again_of_try;
use super::verdict::{has_staged_edit, is_broken, judged_state};
use crate::MachineExt as _;
use crate::config::configuration::{Rendered, Update};
use crate::config::places::is_name_or_address;
use crate::earlier::change::{inherited_trial, may_have_inherited_change};
use crate::last_change::{
    ChangeState, Content, Failure, LastChange, Release, failed_patches, has_failed_try, try_record,
    unproven_content,
};
use crate::machines::hold::{Hold, Outlook};
use crate::machines::{Facts, Settings};
use crate::talos::membership::{
    is_configured, is_healthy, is_powered_off, is_ready, is_running, is_silent,
};
use ichor_crds::conditions::machine as reason;
use ichor_crds::{MachineRole, RiskyChange, StagePurpose, TalosMachine, Verdict};
use ichor_machineconfig::Effect;
use kube::ResourceExt as _;

/// What a machine would get.
struct Shipment<'a> {
    facts: &'a Facts,
    form: Form<'a>,
    new_values: NewValues<'a>,
}

/// How a machine would get a configuration.
#[derive(Clone, Copy)]
enum Form<'a> {
    /// The update is applied, tried or staged. The string identifies the versions of the objects
    /// from which the update was rendered.
    Update(&'a Update, &'a str),
    /// The machine gets its first configuration.
    First(&'a Rendered),
    /// The machine has this change on its disk, and gets it with any boot.
    Stage(&'a Content),
}

impl Shipment<'_> {
    /// Whether the machine would get a part of the change of the machine `other`, which has this role.
    fn has_part_of(&self, change: &Content, other: &str, role: Option<MachineRole>) -> bool {
        match self.form {
            Form::Update(update, _) => change.is_newly_delivered_by(update),
            Form::First(rendered) => {
                let declared = self.facts.others.renders.get(other);
                change
                    .without_own_removals(declared, rendered)
                    .is_partly_in_first_config(rendered, role == self.facts.machine.spec.role)
            }
            Form::Stage(staged) => change.overlaps(staged),
        }
    }

    /// Whether the machine would get a claimed part, or a value at a claimed place.
    fn is_covered_by(&self, claim: &PartClaim) -> bool {
        self.has_part_of(&claim.content, &claim.machine, claim.role)
            || !self
                .new_values
                .arriving_at(&claim.places, &claim.machine, self.facts)
                .is_empty()
    }
}

/// Why a machine must not get a configuration.
#[derive(Debug)]
struct Blocker {
    reason: &'static str,
    /// Names the failed change and its machine. The caller adds the remedy.
    cause: String,
    /// The entry for `spec.accept` that releases the change.
    consent: Option<RiskyChange>,
}

/// Whether a machine's last change can hold other machines. The store keeps an index of these few
/// machines, because a cluster may have thousands.
pub fn concerns_others(machine: &TalosMachine) -> bool {
    is_unsettled(machine) || ClaimEnd::of(machine).is_some()
}

/// Whether a machine's last change has failed, is suspect, or is in try mode. An edit of such a
/// change counts as its revert or correction on all machines. An ordinary test is not enough for
/// that, or each edit during a trial could skip the order of the rollout.
pub(crate) fn is_unsettled(machine: &TalosMachine) -> bool {
    ChangeState::of(machine).is_judged()
        || is_suspect(machine)
        || try_record(machine).is_some()
        || failed_inherited_trial(machine).is_some()
}

/// Holds an update that has a part that another machine claims, or that has failed there.
/// `purpose` says why an update that needs a reboot would be staged now. `restores_cluster` says that
/// the other machines may need this update to recover.
///
/// A machine that its own change has broken is not held, because any edit may be its repair.
pub(crate) fn update_hold(
    facts: &Facts,
    purpose: Option<StagePurpose>,
    restores_cluster: bool,
    settings: &Settings,
) -> Option<Hold> {
    let upkeep = facts.upkeep.as_ref()?;
    let update = upkeep.update()?;
    let shipment = Shipment {
        facts,
        form: Form::Update(update, &upkeep.objects),
        new_values: if restores_cluster {
            NewValues::NONE
        } else {
            NewValues::of_update(facts, update)
        },
    };
    let hold = find_blocker(&shipment, unexcused_others(facts))
        .map(|blocker| hold_for(blocker, settings))
        .or_else(|| {
            if restores_cluster || update.risks.opens_to_pods || is_revert(facts, update) {
                return None;
            }
            let needs_reboot = upkeep.effect() == Effect::Reboot;
            let has_part = |claim: &PartClaim| {
                waits_for(claim, needs_reboot, purpose) && shipment.is_covered_by(claim)
            };
            claim_hold(facts, has_part, settings)
        })?;
    // A machine that was repaired by hand looks broken until it has recovered. It must be held
    // nevertheless, or it would get its own failed change back, or that of another machine.
    let was_repaired = ChangeState::of(&facts.machine).is_judged()
        && !has_staged_edit(facts)
        && unproven_content(&facts.machine)
            .is_some_and(|failed| would_resend(&failed, update) || runs_no_part(&failed, update));
    // A single failed read can make a machine look broken, so its status must say so, too.
    let was_healthy = is_healthy(&facts.machine);
    // A repair by hand of another setting shows only when Talos restarts the failed controller.
    let may_work = was_healthy || usability(facts) == Usability::Undecided;
    (was_repaired || may_work || has_lost_stage(facts) || !is_broken(facts)).then_some(hold)
}

/// Whether a change that the machine has staged has since failed on another machine.
pub(crate) fn has_failed_elsewhere(facts: &Facts, staged: &Content) -> bool {
    let shipment = Shipment {
        facts,
        form: Form::Stage(staged),
        new_values: NewValues::Parts(staged.parts().iter().collect()),
    };
    find_blocker(&shipment, unexcused_others(facts)).is_some()
}

/// Whether an update waits for a claim on one of its parts.
fn waits_for(claim: &PartClaim, needs_reboot: bool, purpose: Option<StagePurpose>) -> bool {
    if !needs_reboot {
        return claim.end != ClaimEnd::Trial;
    }
    match purpose {
        Some(StagePurpose::Reboot | StagePurpose::Repair) => true,
        Some(StagePurpose::Accepted) => false,
        // Nothing is sent. If each test showed in all statuses, a rollout would cost a number of writes
        // that grows with the square of its machines.
        None => !claim.ends_by_itself(),
    }
}

/// Whether an update only returns the machine to what has worked before an unproven or failed change.
fn is_revert(facts: &Facts, update: &Update) -> bool {
    let unproven: Vec<_> = unsettled_others(facts)
        .chain([&facts.machine])
        .filter_map(unproven_content)
        .collect();
    !update.parts.is_empty()
        && update
            .parts
            .iter()
            .all(|part| unproven.iter().any(|change| change.is_reverted_by(part)))
}

/// Whether the gate must know the claims of other machines, because this one lacks a configuration.
pub(crate) fn needs_claims(facts: &Facts) -> bool {
    let has_update = facts
        .update()
        .is_some_and(|update| !update.differences.is_empty());
    facts.waiting().is_some() || has_update
}

/// Holds the machine while another one has a claim that `applies` selects. A lasting claim is reported
/// first, and then the first by name, so that the message is the same in every reconcile.
fn claim_hold(
    facts: &Facts,
    applies: impl Fn(&PartClaim) -> bool,
    settings: &Settings,
) -> Option<Hold> {
    let claim = facts
        .others
        .claims
        .iter()
        .filter(|claim| applies(claim))
        .min_by_key(|claim| (claim.ends_by_itself(), &claim.machine))?;
    let text = format!("{}, so this machine waits", claim.describe());
    let hold = Hold::time(reason::CLUSTER_TRANSITIONING, &text, settings.recheck);
    Some(match claim.end {
        ClaimEnd::Trial | ClaimEnd::Verdict => hold.with_outlook(Outlook::EndsByItself),
        ClaimEnd::Reboot => hold.with_outlook(Outlook::Lasts),
        ClaimEnd::Person => Hold {
            message: format!(
                "{text}. Check that machine. If the change is not the cause, accept tryAgain"
            ),
            needs_person: true,
            awaits: Vec::from_iter(claim.consent.clone()),
            ..hold.with_outlook(Outlook::Lasts)
        },
    })
}

/// Whether `update` would bring back a part of the `failed` change that the objects still declare,
/// but the machine no longer runs.
fn would_resend(failed: &Content, update: &Update) -> bool {
    let still_declared = failed.parts_still_in(&update.rendered);
    still_declared.is_newly_delivered_by(update)
}

/// Whether the machine is known to run nothing of the `failed` change before `update`.
fn runs_no_part(failed: &Content, update: &Update) -> bool {
    !failed.parts().is_empty() && failed.missing_before(update) == *failed
}

/// Holds a first configuration that has a part of a failed change, or one that another machine
/// claims. The machine's own last change counts too, because it may have failed here before a person
/// wiped the machine.
pub(crate) fn first_configuration_hold(facts: &Facts, settings: &Settings) -> Option<Hold> {
    facts.waiting()?;
    let has_failed_here = judged_state(facts, settings).failure().is_some();
    let own = has_failed_here.then_some(&facts.machine);
    let rendered = facts.rendered()?;
    let shipment = Shipment {
        facts,
        form: Form::First(rendered),
        new_values: NewValues::First(rendered),
    };
    find_blocker(&shipment, unexcused_others(facts).chain(own))
        .map(|blocker| hold_for(blocker, settings))
        .or_else(|| claim_hold(facts, |claim| shipment.is_covered_by(claim), settings))
}

fn unexcused_others(facts: &Facts) -> impl Iterator<Item = &TalosMachine> {
    unsettled_others(facts).filter(|other| !is_excused(other, facts))
}

/// Whether a person has accepted that the failure of another machine holds nothing, although the state
/// of its change does not show that.
fn is_excused(other: &TalosMachine, facts: &Facts) -> bool {
    let is_accepted = try_again(other)
        .zip(facts.cluster.as_ref().ok())
        .is_some_and(|(entry, cluster)| cluster.spec.accept.contains(&entry.acceptance()));
    let is_corrected = ChangeState::of(other) == ChangeState::Released(Release::Corrected);
    (is_accepted && is_corrected && try_record(other).is_none()) || cannot_try_again(other, facts)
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

/// Returns why one of the `others` forbids this shipment. If several do, the first by name is
/// reported, so that the message is the same in every reconcile.
fn find_blocker<'a>(
    shipment: &Shipment<'_>,
    others: impl IntoIterator<Item = &'a TalosMachine>,
) -> Option<Blocker> {
    let mut others: Vec<_> = others
        .into_iter()
        .filter(|other| is_unsettled(other))
        .collect();
    others.sort_by_key(|other| &other.metadata.name);
    others.into_iter().find_map(|other| {
        unconfirmed_try_blocker(shipment, other)
            .or_else(|| failed_change_blocker(shipment, other))
            .or_else(|| inherited_trial_blocker(shipment, other))
    })
}

/// Returns the failed change of a machine while it holds other machines, and what has become of it.
pub(super) fn holding_failure(machine: &TalosMachine) -> Option<(Content, &'static str)> {
    let last = LastChange::of(machine);
    let failed = last.unproven()?.content.clone();
    let outcome = match last.state().failure() {
        Some(Failure::Undone) => "where it was undone",
        Some(Failure::Unhealthy) => "which has not stayed healthy",
        Some(Failure::Lost) => "which has stopped responding",
        // The objects of that machine have lost the change, but the machine may still run it. Whole
        // sections would also hold their correction.
        None if last.record.verdict() == Some(Verdict::Corrected)
            && !failed.parts().is_empty()
            && !is_healthy(machine) =>
        {
            "which has not recovered yet"
        }
        None => return None,
    };
    Some((failed, outcome))
}

/// Blocks a shipment that has any part of the change that has failed on `other`, or a value at its place.
fn failed_change_blocker(shipment: &Shipment<'_>, other: &TalosMachine) -> Option<Blocker> {
    let (failed, outcome) = holding_failure(other)?;
    // The message names only the parts that the objects still have.
    let rest = if shipment.has_part_of(&failed, &other.name_any(), other.spec.role) {
        match shipment.form {
            Form::Update(update, _) if failed.is_partly_in(&update.rendered) => {
                failed.parts_still_in(&update.rendered)
            }
            Form::Update(..) | Form::First(_) | Form::Stage(_) => failed,
        }
    } else {
        let new_values = &shipment.new_values;
        new_values.arriving_at(&failed.places(), &other.name_any(), shipment.facts)
    };
    let patches = failed_patches(other);
    (!rest.is_empty()).then(|| Blocker {
        reason: reason::CLUSTER_TRANSITIONING,
        cause: format!(
            "{} has failed on machine {}, {outcome}",
            describe(&rest, &patches),
            other.label()
        ),
        consent: try_again(other),
    })
}

/// Blocks a shipment while `other` has a try that is not confirmed.
///
/// A failed try holds every change of the network, because addresses and links differ between
/// machines, so that their parts cannot be compared. A first configuration cannot be sent in try
/// mode, so it also waits for a try that is still open, but not for a failed address.
fn unconfirmed_try_blocker(shipment: &Shipment<'_>, other: &TalosMachine) -> Option<Blocker> {
    // A responding machine removes `status.networkTry` in its own reconcile. A silent machine keeps
    // that field, so the field is ignored here once the change is released. A machine that was
    // powered off with a later staged change gets no verdict, which could be released.
    let state = ChangeState::of(other);
    let is_released = (matches!(state, ChangeState::Released(_)) && is_silent(other))
        || (state == ChangeState::Staged && is_powered_off(other));
    if is_released || try_record(other).is_none() {
        return None;
    }
    let reason = match shipment.form {
        // A machine whose own try has failed is not held. Otherwise, two machines of one batch
        // would wait for each other.
        Form::Update(update, _)
            if update.risks.network.is_some()
                && has_failed_try(other)
                && !has_failed_try(&shipment.facts.machine)
                && ChangeState::of(other) != ChangeState::Released(Release::Accepted) =>
        {
            reason::NETWORK_TRY_FAILED
        }
        Form::First(_) if !has_only_failed_address(other) => reason::CLUSTER_TRANSITIONING,
        Form::Update(..) | Form::First(_) | Form::Stage(_) => return None,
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

/// Whether the failed try of a machine has changed nothing but its own addresses or its name.
fn has_only_failed_address(machine: &TalosMachine) -> bool {
    let change = unproven_content(machine).unwrap_or(Content::NOTHING);
    has_failed_try(machine)
        && !change.parts().is_empty()
        && change.parts().iter().all(is_name_or_address)
}

/// Blocks an update whose inherited trial has failed on `other`. Such a trial has
/// no parts, so only an update with exactly the same ID is held.
fn inherited_trial_blocker(shipment: &Shipment<'_>, other: &TalosMachine) -> Option<Blocker> {
    let (Form::Update(update, objects), Some(recorded)) =
        (shipment.form, failed_inherited_trial(other))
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
fn hold_for(blocker: Blocker, settings: &Settings) -> Hold {
    let remedy = if blocker.consent.is_some() {
        REVERT
    } else {
        "The condition of that machine says what to do"
    };
    let text = format!("{}, so this machine waits. {remedy}", blocker.cause);
    Hold {
        awaits: Vec::from_iter(blocker.consent),
        ..Hold::time(blocker.reason, text, settings.recheck).with_outlook(Outlook::Lasts)
    }
}
