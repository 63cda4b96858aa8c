//! The rules for the configuration of a running machine, in the order in which they apply. Most reasons come from record 0060.

use super::{confirmation, staging};
use crate::MachineExt as _;
use crate::common::text::{LINE_MAX, listed, shorten};
use crate::common::version::{Minor, too_old};
use crate::config::assessment::is_install_disk;
use crate::config::configuration::{Rendered, Update};
use crate::config::risks;
use crate::last_change::{
    ChangeState, has_failed_try, has_pending_change, reboot_record, staged_hash, unproven_content,
};
use crate::machines::change::contact::{Arrival, arrival};
use crate::machines::change::reboot::{
    is_delivery_open, is_published, is_reboot_recorded, is_rebooting, was_requested,
};
use crate::machines::change::stage::next_hash;
use crate::machines::change::text::in_patches;
use crate::machines::change::verdict::{
    has_stayed_healthy, is_broken, is_silent_or_unhealthy, judged_state, may_have_staged_repair,
};
use crate::machines::change::{acceptance, commit, defects, gate, tries};
use crate::machines::hold::{Hold, Outlook};
use crate::machines::{
    Comparison, DryRun, Facts, Fetched, Outcome, Settings, Stored, Trial, Upkeep,
    configures_machines, inside, rules,
};
use crate::talos::health::Etcd;
use crate::talos::membership::{is_configured, is_locked_out, is_running, ready};
use ichor_crds::conditions::machine as reason;
use ichor_crds::{DriftPolicy, StagePurpose, TalosMachine};
use ichor_machineconfig::Effect;
use std::time::Duration;

/// The next step for a machine that has joined its cluster.
#[derive(Debug)]
pub(super) enum Step<'a> {
    /// It runs the desired configuration.
    Nothing,
    /// It waits.
    Wait(Hold),
    /// It is waiting for another machine, whose change began this long ago.
    Turn(Duration),
    /// It gets a configuration that takes effect at once.
    Apply(&'a Update),
    /// It gets a configuration only when Ichor reboots it.
    Pending(&'a Update),
    /// It gets a configuration for its next boot.
    Stage(&'a Update, StagePurpose),
    /// It has that, and waits for a reboot.
    Staged(&'a Update, StagePurpose),
}

/// Determines the next step. `is_healthy` says whether the machine runs as part of its cluster.
pub(super) fn step<'a>(facts: &'a Facts, is_healthy: bool, settings: &Settings) -> Step<'a> {
    if !is_rebooting(facts, settings) {
        return change(facts, settings);
    }
    let wait = |text: &str| Step::Wait(Hold::time(reason::REBOOTING, text, settings.watch));
    let boot = facts.running().and_then(|seen| seen.boot_id.as_ref());
    if was_requested(facts) || (boot.is_some() && boot == facts.requests.rebooted_on.as_ref()) {
        return wait(
            "Ichor requests the reboot only once, and is waiting for the machine to restart",
        );
    }
    match change(facts, settings) {
        Step::Nothing | Step::Wait(_) if is_healthy => {
            let problem = facts.running().and_then(|seen| seen.health.problem());
            let problem = problem.map_or_default(|it| format!(": {it}"));
            wait(&format!(
                "the machine has rebooted, and must remain ready before others follow{problem}"
            ))
        }
        // It may need another configuration to run.
        step => step,
    }
}

fn change<'a>(facts: &'a Facts, settings: &Settings) -> Step<'a> {
    let Some(upkeep) = &facts.upkeep else {
        return Step::Nothing;
    };
    if let Comparison::Waits(waited) = upkeep.comparison {
        return Step::Turn(waited);
    }
    let update = match compared(upkeep, settings) {
        Ok(Some(update)) => update,
        Ok(None) => return Step::Nothing,
        Err(hold) => return Step::Wait(commit::early_pending_edits_hold(facts).unwrap_or(hold)),
    };
    if update.differences.is_empty() {
        // Half of a commit may look like the revert of a pending change [whole-commits].
        if has_pending_change(&facts.machine)
            && let Some(hold) = commit::pending_edits_hold(facts)
        {
            return Step::Wait(hold);
        }
        let is_reverted = waits_for_boot(facts, &update.rendered);
        return if is_reverted && may_replace_staged(facts, upkeep, settings) {
            acceptance::update_hold(facts, upkeep, settings)
                .or_else(|| commit::pending_edits_hold(facts))
                .map_or(Step::Apply(update), Step::Wait)
        } else {
            Step::Nothing
        };
    }
    let hold = obstacle(&RULES_BEFORE_DRY_RUN, facts, upkeep, settings)
        .or_else(|| obstacle(&RULES_AFTER_DRY_RUN, facts, upkeep, settings));
    if let Some(hold) = hold {
        return Step::Wait(hold);
    }
    let step = if upkeep.effect() == Effect::Immediate {
        Step::Apply(update)
    } else {
        match staging::purpose(facts, update, settings) {
            Some(purpose) if staging::is_staged(facts, update, purpose) => {
                return Step::Staged(update, purpose);
            }
            Some(purpose) => Step::Stage(update, purpose),
            // An edit that leaves the render alone must not end the drain of the reboot policy.
            None if is_published(facts, update) => return Step::Pending(update),
            None => Step::Pending(update),
        }
    };
    commit::pending_edits_hold(facts)
        .or_else(|| unchecked(upkeep, settings))
        .or_else(|| end_of_failed_try(facts, update, settings))
        .map_or(step, Step::Wait)
}

/// `ConfigDiffFailed`: "node returned unreadable config, possibly mid-boot"; `RenderFailed`: "patch, cluster or registry Secret edited" (record
/// 0060).
fn compared<'a>(upkeep: &'a Upkeep, settings: &Settings) -> Result<Option<&'a Update>, Hold> {
    let wait = |reason, text: &str| Hold::time(reason, text, settings.recheck);
    match &upkeep.comparison {
        Comparison::Unchanged | Comparison::Waits(_) => Ok(None),
        Comparison::Update(update) => Ok(Some(update)),
        Comparison::Unreadable => {
            let text = "Ichor cannot read the configuration that the machine returned, so it does not change the machine";
            Err(wait(reason::CONFIG_DIFF_FAILED, text))
        }
        Comparison::NotRendered(why) => {
            Err(wait(reason::RENDER_FAILED, why).with_outlook(Outlook::Lasts))
        }
    }
}

/// Returns the hold for a machine whose configuration differs; `None` if the rule does not apply.
type Rule = fn(&Facts, &Upkeep, &Settings) -> Option<Hold>;

/// While one of these rules holds a change, Talos is not asked about it.
pub(super) const RULES_BEFORE_DRY_RUN: [Rule; 13] = [
    drift_policy,
    paused,
    one_actor,
    |facts, _, _| commit::early_pending_edits_hold(facts),
    |facts, _, settings| commit::pruned_patches_hold(facts, settings),
    talos_version,
    awaits_upgrade,
    installation,
    acceptance::key_change_hold,
    acceptance::update_hold,
    |facts, _, settings| gate_hold(facts, settings),
    repair_by_hand,
    undecided_fault,
];
pub(super) const RULES_AFTER_DRY_RUN: [Rule; 6] = [
    dry_run,
    unread_boot,
    own_trial,
    operation_beside,
    control_planes,
    etcd_quorum,
];

fn obstacle(rules: &[Rule], facts: &Facts, upkeep: &Upkeep, settings: &Settings) -> Option<Hold> {
    rules.iter().find_map(|rule| rule(facts, upkeep, settings))
}

/// Whether the configuration of the machine must be compared. It contains secrets, so the machine must be the right one.
pub fn needs_comparison(facts: &Facts, settings: &Settings) -> bool {
    let cluster = facts.cluster.as_ref();
    let is_kept = facts.running().is_some() && cluster.is_ok_and(configures_machines);
    is_kept && !tries::is_open(facts) && rules::hold(facts, settings).is_none()
}

/// Whether the configuration for the next boot must be read: the machine may need it, or may have one that was reverted. Its record may have been
/// lost.
pub fn needs_staged(facts: &Facts) -> bool {
    facts.upkeep.as_ref().is_some_and(|upkeep| {
        let needs_boot = upkeep.effect() == Effect::Reboot;
        let has_record =
            reboot_record(&facts.machine).is_some() || staged_hash(&facts.machine).is_some();
        needs_boot || has_record || upkeep.converged().is_some()
    })
}

/// Returns the rendered configuration if the machine runs it now and after its next boot. Then it is compared again only if something changes.
pub fn converged(facts: &Facts) -> Option<&Rendered> {
    let upkeep = facts.upkeep.as_ref()?;
    let rendered = upkeep.converged()?;
    (!waits_for_boot(facts, rendered)).then_some(rendered)
}

/// Whether Talos must check the change first.
pub fn needs_dry_run(facts: &Facts, settings: &Settings) -> bool {
    let Some((upkeep, update)) = facts
        .upkeep
        .as_ref()
        .and_then(|it| Some((it, it.update()?)))
    else {
        return false;
    };
    !update.differences.is_empty()
        && upkeep.dry_run.is_none()
        && obstacle(&RULES_BEFORE_DRY_RUN, facts, upkeep, settings).is_none()
}

/// Returns the result of the dry run that a pending change has passed, unless the change is about to be
/// sent. It may be pending for weeks, and each dry run would cancel the rollback of a person's try.
pub fn earlier_dry_run(facts: &Facts, settings: &Settings) -> Option<DryRun> {
    let upkeep = facts.upkeep.as_ref()?;
    let update = upkeep
        .update()
        .filter(|update| is_published(facts, update))?;
    let purpose = staging::purpose(facts, update, settings);
    if purpose.is_some_and(|purpose| !staging::is_staged(facts, update, purpose)) {
        return None;
    }
    // If nothing else explains why the change is pending, Talos has asked for the reboot.
    Some(if upkeep.outcome == Some(Outcome::Rebooted) {
        DryRun::AppliesLive
    } else {
        DryRun::NeedsReboot
    })
}

/// Whether the machine runs the rendered configuration, but has a different one staged for its next boot.
fn waits_for_boot(facts: &Facts, rendered: &Rendered) -> bool {
    ![tries::running_hash(facts), Some(rendered.hash())].contains(&next_hash(facts))
}

/// Whether Ichor may replace the configuration for the next boot. If Ichor has not sent it, this corrects drift.
fn may_replace_staged(facts: &Facts, upkeep: &Upkeep, settings: &Settings) -> bool {
    let is_own = staged_hash(&facts.machine).is_some();
    (is_own || obstacle(&[drift_policy, repair_by_hand], facts, upkeep, settings).is_none())
        && !may_have_staged_repair(facts, upkeep)
        && obstacle(&[paused, one_actor], facts, upkeep, settings).is_none()
}

/// Whether the gate holds the configuration that a machine would get now.
pub fn is_held_by_gate(facts: &Facts, settings: &Settings) -> bool {
    gate_hold(facts, settings)
        .or_else(|| gate::first_configuration_hold(facts, settings))
        .is_some()
}

/// Returns the hold of the gate for an update. A repair that the other control planes need does not
/// wait for their tests, because they could not pass without it.
pub(super) fn gate_hold(facts: &Facts, settings: &Settings) -> Option<Hold> {
    let update = facts.update()?;
    let restores_cluster = facts.requests.restore_awaits_endpoint || needs_repair(facts, settings);
    let purpose = staging::purpose(facts, update, settings);
    gate::update_hold(facts, purpose, restores_cluster, settings)
}

/// `NodeDrifted`: "`driftPolicy: warnOnly` asks to be left alone" (record 0060).
fn drift_policy(facts: &Facts, upkeep: &Upkeep, settings: &Settings) -> Option<Hold> {
    let cluster = facts.cluster.as_ref().ok()?;
    let policy = facts.machine.spec.drift_policy;
    let policy = policy.or(cluster.spec.drift_policy);
    let text = format!(
        "the configuration of the machine differs from the rendered one, and driftPolicy is warnOnly: {}",
        upkeep.update()?.changed_paths()
    );
    let hold = Hold::person(reason::NODE_DRIFTED, text).with_recheck(settings.probe);
    (policy == Some(DriftPolicy::WarnOnly)).then_some(hold)
}

/// A change that Ichor has recorded, but not delivered, looks like drift, too.
fn repair_by_hand(facts: &Facts, upkeep: &Upkeep, settings: &Settings) -> Option<Hold> {
    let is_settled = ChangeState::of(&facts.machine) == ChangeState::Settled
        && staged_hash(&facts.machine).is_none();
    let is_drift = is_settled && acceptance::is_drift(facts, upkeep.update()?);
    inside::manual_repair_hold(facts, settings.recheck).filter(|_| is_drift)
}

/// A pause also ends the drain of the reboot policy.
fn paused(facts: &Facts, upkeep: &Upkeep, settings: &Settings) -> Option<Hold> {
    let why = facts.paused()?;
    let text = format!(
        "{why}, so the configuration of the machine is not changed: {}",
        upkeep.update()?.changed_paths()
    );
    Some(Hold::person(reason::PAUSED, text).with_recheck(settings.probe))
}

/// `OperationInProgress`: nothing is sent while a request acts on the machine [one-actor-per-machine]. But a reboot delivers the pending change,
/// and must not hold back the repair of a broken machine. Nor does it hold a change once it only waits for the health of the machine.
fn one_actor(facts: &Facts, upkeep: &Upkeep, settings: &Settings) -> Option<Hold> {
    let hold = actor_hold(facts, settings)?;
    let boots = (facts.requests.rebooted_on.as_ref()).zip(facts.running()?.boot_id.as_ref());
    if boots.is_some_and(|(before, now)| before != now) {
        return None;
    }
    // Only the dry run may show that a change needs the reboot.
    let is_unchecked =
        upkeep.dry_run.is_none() && upkeep.converged().is_none() && is_delivery_open(facts);
    let is_let_through = facts.requests.is_reboot
        && !is_reboot_recorded(facts)
        && (upkeep.effect() == Effect::Reboot || is_unchecked || is_broken(facts));
    (!is_let_through).then_some(hold)
}

/// Returns the hold that names the request which acts on the machine.
pub(super) fn actor_hold(facts: &Facts, settings: &Settings) -> Option<Hold> {
    let text = format!(
        "{} is in progress on the machine",
        facts.requests.actor.as_ref()?
    );
    Some(Hold::time(
        reason::OPERATION_IN_PROGRESS,
        text,
        settings.recheck,
    ))
}

/// `UnsupportedTalosVersion`: "needs a newer pinned contract" (record 0060).
fn talos_version(facts: &Facts, _: &Upkeep, settings: &Settings) -> Option<Hold> {
    let version = facts.running()?.talos_version.as_deref()?;
    let (minor, cluster) = (Minor::of(version)?, &facts.cluster.as_ref().ok()?.spec);
    let text = if let Some(why) = minor.unsupported(&cluster.accept) {
        format!("the machine runs Talos {minor}, but {why}")
    } else {
        let (minor, contract) = too_old(version, cluster)?;
        format!(
            "the machine runs Talos {minor}, which does not support contract {contract} of its cluster; upgrade Talos, or set spec.versionContract \
             of the TalosCluster"
        )
    };
    let untested = minor
        .acceptance()
        .map(|it| risks::change(&it.setting, &it.value, None));
    Some(Hold {
        awaits: Vec::from_iter(untested),
        ..Hold::person(reason::UNSUPPORTED_TALOS_VERSION, text).with_recheck(settings.probe)
    })
}

/// `ClusterTransitioning`: a commit may declare a version together with settings that only that version knows. If the
/// declared version lacks them too, the dry run reports the mistake.
fn awaits_upgrade(facts: &Facts, upkeep: &Upkeep, settings: &Settings) -> Option<Hold> {
    let release = upkeep.update()?.missing_release?;
    let declared = &facts.cluster.as_ref().ok()?.spec.talos_version;
    let text = format!(
        "the new settings need Talos {release}, so they wait for the upgrade to {declared}, and so do all later edits. \
         If that upgrade is held for a repair, take these settings out until the machine has it"
    );
    let hold = Hold::time(reason::CLUSTER_TRANSITIONING, text, settings.recheck);
    (release.is_reached_by(declared) == Some(true)).then(|| hold.with_outlook(Outlook::Lasts))
}

/// `InstallTimeOnlyChange`: "needs reset and reinstall" (record 0060).
fn installation(_: &Facts, upkeep: &Upkeep, settings: &Settings) -> Option<Hold> {
    let update = upkeep.update()?;
    let differences = update.differences.iter().filter(|difference| {
        difference.effect == Effect::Installation
            || (update.unconfirmed_disk.is_some() && is_install_disk(&difference.path))
    });
    let hint = if update.has_inherited_effects {
        " If the disk only has another name, or a volume only grows, the next edit of this machine's settings ends the hold."
    } else if update.unconfirmed_disk.is_some() {
        " They do not select exactly the disk that Talos runs from."
    } else {
        ""
    };
    let paths: Vec<String> = differences.map(|it| it.path.clone()).collect();
    let text = format!(
        "these settings take effect only when Talos is installed: {}.{hint} Revert the change, or wipe the machine and install it again",
        shorten(&listed(&paths), LINE_MAX)
    );
    let hold = Hold::person(reason::INSTALL_TIME_ONLY_CHANGE, text);
    (!paths.is_empty()).then(|| hold.with_recheck(settings.probe))
}

/// `ChangePending`: a try that locked Ichor out may have broken a controller, too, and so may a value that a person has since removed
/// by hand. Until that controller restarts, its failure would count as older than the next change, and hide the same fault in it.
fn undecided_fault(facts: &Facts, upkeep: &Upkeep, settings: &Settings) -> Option<Hold> {
    let text = "the change begins when Talos has restarted a controller that failed with the previous configuration, within about 90 seconds";
    let is_drift = upkeep
        .update()
        .is_some_and(|update| acceptance::is_drift(facts, update));
    ((has_failed_try(&facts.machine) || is_drift) && defects::has_undecided_fault(facts))
        .then(|| Hold::time(reason::CHANGE_PENDING, text, settings.watch))
}

/// `ChangePending`: a failed try keeps changes of the network from all other machines. So a healthy control plane first removes the
/// record of a try that the objects have given up. Otherwise, no worker could go before it [order-by-harm].
fn end_of_failed_try(facts: &Facts, update: &Update, settings: &Settings) -> Option<Hold> {
    let holds_workers = has_failed_try(&facts.machine)
        && tries::is_given_up(facts)
        && update.risks.network.is_some();
    let text = "the change begins when the machine has its turn";
    (holds_workers && facts.machine.is_control_plane() && !is_silent_or_unhealthy(facts))
        .then(|| Hold::time(reason::CHANGE_PENDING, text, settings.watch))
}

/// `DryRunFailed`: "node API error; dry run has no side effect" (record 0060).
fn dry_run(facts: &Facts, upkeep: &Upkeep, settings: &Settings) -> Option<Hold> {
    let (why, outlook) = match upkeep.dry_run.as_ref()? {
        DryRun::Failed(why) => (why, Outlook::Lasts),
        DryRun::Unanswered(why) => (why, Outlook::MayEnd),
        DryRun::AppliesLive | DryRun::NeedsReboot => return None,
    };
    let patches = facts
        .objects
        .refused_patches
        .found()
        .map_or_default(|names| in_patches(names));
    let text = format!("Talos does not accept the configuration{patches}: {why}");
    Some(Hold::time(reason::DRY_RUN_FAILED, text, settings.recheck).with_outlook(outlook))
}

/// `ChangePending`: no dry run is made while a rule holds the change, and that hold may end before the decision.
fn unchecked(upkeep: &Upkeep, settings: &Settings) -> Option<Hold> {
    let text = "the change begins when Talos has checked it";
    let hold = Hold::time(reason::CHANGE_PENDING, text, settings.watch);
    upkeep.dry_run.is_none().then_some(hold)
}

/// `ConfigDiffFailed`: only the boot ID shows whether a change is still staged, or was undone.
fn unread_boot(facts: &Facts, upkeep: &Upkeep, settings: &Settings) -> Option<Hold> {
    let update = upkeep.update()?;
    let may_be_undone = arrival(facts) == Arrival::Unknown
        && unproven_content(&facts.machine).is_some_and(|last| {
            last.parts_still_in(&update.rendered)
                .is_newly_delivered_by(update)
        });
    let cannot_stage = facts.running()?.boot_id.is_none() && upkeep.effect() == Effect::Reboot;
    let text = "Ichor cannot read the boot ID of the machine, so it does not change the machine";
    (may_be_undone || cannot_stage)
        .then(|| Hold::time(reason::CONFIG_DIFF_FAILED, text, settings.recheck))
}

/// `ClusterTransitioning`: a record is either staged or on trial. If both were mixed, a repair by hand would look like a missing reboot. A try
/// waits, too: if Talos undid it, the earlier change would be blamed for its aftermath. And any change waits while it could hide a
/// fault of the earlier one.
fn own_trial(facts: &Facts, upkeep: &Upkeep, settings: &Settings) -> Option<Hold> {
    let update = upkeep.update()?;
    let last = unproven_content(&facts.machine)?;
    let is_other_try = confirmation::try_timeout(facts, update, settings).is_some()
        && judged_state(facts, settings) == ChangeState::Settling
        && !last.shares_section(update);
    let waits = (upkeep.effect() == Effect::Reboot
        || is_other_try
        || defects::may_have_unseen_fault(facts))
        && matches!(facts.trial, Trial::Watched(_))
        && (arrival(facts) == Arrival::Arrived
            || ChangeState::of(&facts.machine) == ChangeState::Unanswered)
        && last.is_partly_in(&update.rendered);
    // A change that came with a boot has no trial. If the next one replaced its record and were
    // withdrawn, it would get no verdict.
    let is_settling = upkeep.effect() == Effect::Reboot
        && staging::purpose(facts, update, settings)
            .is_some_and(|purpose| !staging::is_staged(facts, update, purpose))
        && arrival(facts) == Arrival::Arrived
        && !is_silent_or_unhealthy(facts)
        && !has_stayed_healthy(facts, settings);
    let text = "the machine must stay healthy with its last change before it gets the next one";
    (waits || is_settling).then(|| Hold::time(reason::CLUSTER_TRANSITIONING, text, settings.watch))
}

/// `ClusterTransitioning`: an operation has another control plane in progress [one-control-plane-at-a-time].
fn operation_beside(facts: &Facts, upkeep: &Upkeep, settings: &Settings) -> Option<Hold> {
    let operation = facts.requests.operation_beside.as_ref()?;
    let waits =
        upkeep.effect() == Effect::Immediate && gives_way(facts, upkeep.update()?, settings);
    waits.then(|| awaited_operation(operation, settings))
}

pub(super) fn awaited_operation(operation: &str, settings: &Settings) -> Hold {
    let text = format!("operation {operation} has another control plane in progress");
    Hold::time(reason::CLUSTER_TRANSITIONING, text, settings.recheck)
}

/// Whether an update waits for the operations on other control planes. A revert never does. Nor does the repair of a control plane that is out of
/// service, because the operation may be waiting for it.
pub(super) fn gives_way(facts: &Facts, update: &Update, settings: &Settings) -> bool {
    let others = facts.others.unsettled.iter().map(|other| &***other);
    let mut unproven = others.chain([&facts.machine]).filter_map(unproven_content);
    let is_revert =
        unproven.any(|change| update.parts.iter().any(|part| change.is_reverted_by(part)));
    facts.machine.is_control_plane()
        && !update.differences.is_empty()
        && !is_revert
        && !facts.requests.restore_awaits_endpoint
        && rules::outage(facts, settings).is_none()
}

/// `ClusterTransitioning`: etcd loses its quorum if two of three control planes stop, and a change may have unexpected effects.
fn control_planes(facts: &Facts, upkeep: &Upkeep, settings: &Settings) -> Option<Hold> {
    let stopped = stopped_control_plane(facts).filter(|_| !needs_repair(facts, settings))?;
    if upkeep.effect() == Effect::Reboot
        && staging::purpose(facts, upkeep.update()?, settings) == Some(StagePurpose::Accepted)
    {
        return None;
    }
    if let Some(operation) = &facts.requests.operation_beside {
        return Some(awaited_operation(operation, settings));
    }
    let text = format!("control plane {} must be running first", stopped.label());
    let hold = Hold::time(reason::CLUSTER_TRANSITIONING, text, settings.recheck);
    Some(hold)
}

/// Whether the members of etcd must be read, because a change is about to restart this one. A member that has stayed
/// down gets any edit, which may be its repair [restart-etcd-with-quorum].
pub fn needs_etcd_members(facts: &Facts, settings: &Settings) -> bool {
    let restarts = facts.upkeep.iter().any(|upkeep| {
        upkeep.dry_run.is_some()
            && upkeep.effect() == Effect::Immediate
            && upkeep
                .update()
                .is_some_and(|update| update.risks.etcd_restart.is_some())
    });
    let has_stayed_down = facts.ages.unhealthy >= settings.settle
        && facts
            .running()
            .is_some_and(|seen| seen.health.etcd != Etcd::Member);
    restarts && !has_stayed_down && !facts.requests.restore_awaits_endpoint
}

/// `ClusterTransitioning`: Talos restarts etcd without asking the other members, so Ichor makes the check of a reboot.
fn etcd_quorum(facts: &Facts, _: &Upkeep, settings: &Settings) -> Option<Hold> {
    let why = match &facts.checks.etcd_members {
        Fetched::NotNeeded => return None,
        Fetched::Failed => "the members of etcd cannot be read".to_owned(),
        Fetched::Found(etcd) => etcd.forbids_reboot(facts.machine.metadata.namespace.as_deref())?,
    };
    let text = format!("the change restarts etcd, so it waits: {why}");
    Some(Hold::time(
        reason::CLUSTER_TRANSITIONING,
        shorten(&text, LINE_MAX),
        settings.recheck,
    ))
}

/// For a control plane, returns another control plane that is not running.
fn stopped_control_plane(facts: &Facts) -> Option<&Stored> {
    stopped_control_planes(facts).next()
}

/// For a control plane, returns all other control planes that are not running.
pub(super) fn stopped_control_planes(facts: &Facts) -> impl Iterator<Item = &Stored> {
    // After a restore, nothing is known about it.
    let may_run = |other: &TalosMachine| is_configured(other) || ready(other).is_none();
    // If all control planes lock the leader out, it could otherwise repair none of them, wherever it runs.
    let opens = facts
        .update()
        .is_some_and(|update| update.risks.opens_to_pods);
    facts.others.control_planes.iter().filter(move |other| {
        facts.machine.is_control_plane()
            && may_run(other)
            && !is_running(other)
            && !(opens && is_locked_out(other))
    })
}

/// Whether this control plane has been down for a while, and another one is down too. Both may need the change to recover, and would otherwise wait
/// for each other. In a restore, the others run only after the endpoint does.
pub(super) fn needs_repair(facts: &Facts, settings: &Settings) -> bool {
    let is_down =
        facts.ages.unhealthy >= settings.settle && rules::health(facts, settings).is_some();
    (is_down || facts.requests.restore_awaits_endpoint) && stopped_control_plane(facts).is_some()
}
