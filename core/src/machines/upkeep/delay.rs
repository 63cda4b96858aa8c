//! Builds the reports for a machine whose planned change cannot be made now.

use super::delivery;
use super::reboot::is_automatic;
use super::rules::awaited_operation;
use crate::MachineExt as _;
use crate::last_change::{ChangeState, has_pending_change};
use crate::machines::change::reboot::{is_published, postpone, publish, unpublish};
use crate::machines::hold::{Hold, Outlook};
use crate::machines::status::report::report;
use crate::machines::{Comparison, DryRun, Facts, Report, Settings, history, rules};
use crate::talos::halt::Wait;
use crate::talos::membership::{is_running, ready};
use ichor_crds::EXPLANATION_MAX;
use ichor_crds::conditions::machine as reason;
use ichor_crds::conditions::reclaim::KUBERNETES_UNAVAILABLE;
use ichor_crds::text::bounded;
use ichor_machineconfig::Effect;
use std::time::Duration;

/// Reasons of `Ready` that are obsolete once a machine only waits for its turn, and so must be
/// replaced at once.
const OBSOLETE_REASONS: [&str; 4] = [
    reason::AWAITING_ACCEPTANCE,
    reason::BUNDLE_DIFFERS,
    reason::CHANGE_UNDONE,
    reason::NETWORK_TRY_FAILED,
];

/// Builds the report for a machine that cannot change now.
pub fn report_wait(facts: &Facts, wait: Wait, settings: &Settings) -> Report {
    let health = rules::health(facts, settings);
    let hold = Hold::time(wait.reason, wait.message, settings.recheck);
    report_hold(facts, health.as_ref(), &hold, settings)
}

/// Builds the report for a machine that did not accept its configuration: "node busy or restarting"
/// (record 0060).
pub fn report_refusal(facts: &Facts, why: &str, settings: &Settings) -> Report {
    let text = format!("the machine did not accept the configuration: {why}");
    report_wait(facts, Wait::new(reason::APPLY_FAILED, text), settings)
}

/// Builds the report for a control plane that gives way to an operation on another control plane.
/// The operation was found only after the record of the change had been stored.
pub fn report_operation(facts: &Facts, operation: &str, settings: &Settings) -> Report {
    let hold = awaited_operation(operation, settings);
    report_wait(facts, Wait::new(hold.reason, hold.message), settings)
}

/// Changes the report of a machine whose Node did not get its labels and taints.
pub fn report_node_failure(
    facts: &Facts,
    mut report: Report,
    why: String,
    settings: &Settings,
) -> Report {
    // A change that awaits acceptance stays visible: it may be what repairs the Kubernetes API.
    if report.status.awaiting_acceptance.is_empty() {
        let decided = report.status;
        report = report_wait(facts, Wait::new(KUBERNETES_UNAVAILABLE, why), settings);
        report.status.matched_at = decided.matched_at;
        // A reboot without a drain may be what repairs the Kubernetes API, too.
        report.status.reboot = decided.reboot;
        report.status.delivery = decided.delivery;
        postpone(&mut report.status);
    }
    // Keep the old `observedGeneration`, because the labels and taints of this spec are not
    // applied.
    report.status.observed_generation = facts
        .machine
        .status
        .as_ref()
        .and_then(|status| status.observed_generation);
    report
}

/// Builds the report for a machine that waits for its turn. `waited` is the time since the machine
/// before it began its change.
pub fn report_turn(facts: &Facts, waited: Duration, settings: &Settings) -> Report {
    let is_short_wait = waited < settings.settle + settings.recheck;
    let works = rules::health(facts, settings).is_none()
        && is_running(&facts.machine)
        && !ChangeState::of(&facts.machine).is_judged();
    let is_status_current = facts
        .machine
        .status
        .iter()
        .all(|status| status.awaiting_acceptance.is_empty())
        && ready(&facts.machine)
            .is_some_and(|ready| !OBSOLETE_REASONS.contains(&ready.reason.as_str()));
    if is_short_wait && works && is_status_current {
        // The wait is usually short, so the machine is not marked as not ready yet.
        let mut status = facts.machine.status.clone().unwrap_or_default();
        history::note_reading(&mut status, facts);
        // The rollout wakes a machine when its turn comes, so this interval is only a fallback. It
        // is long for workers, because thousands of them would otherwise keep the controller busy.
        let again = if facts.machine.is_control_plane() {
            settings.watch
        } else {
            // The trials of the first machine and of the batch take this long.
            settings.settle + settings.settle.max(settings.recheck)
        };
        return Report::without_judging(status, again);
    }
    // The other machine is not named, because the message would change too often.
    let text = "Ichor is changing another machine in the cluster first";
    report_wait(
        facts,
        Wait::new(reason::CLUSTER_TRANSITIONING, text),
        settings,
    )
}

/// Builds the report for a machine whose change is held. A change that needs a reboot is published
/// nevertheless, so that a plan shows what keeps it from the machine.
pub(super) fn report_hold(
    facts: &Facts,
    health: Option<&Hold>,
    hold: &Hold,
    settings: &Settings,
) -> Report {
    let shown = with_health(health, hold.clone());
    let mut report = report(facts, Some(&shown), health.is_none(), settings);
    let status = &mut report.status;
    let is_commit_whole = facts.objects.edits_end_in.is_none();
    if is_commit_whole && !may_need_reboot(facts) {
        if facts.upkeep.is_some() {
            unpublish(status);
        }
        delivery::respond_without_change(status, facts, settings);
        return report;
    }
    // Operations wait for the end of a pause by themselves. They then go on before this status changes.
    let blocks = hold.outlook == Outlook::Lasts && hold.reason != reason::PAUSED;
    let blocker = blocks.then_some(hold.message.as_str());
    let has_passed_dry_run = facts.upkeep.iter().any(|upkeep| {
        matches!(
            upkeep.dry_run,
            Some(DryRun::AppliesLive | DryRun::NeedsReboot)
        )
    });
    match facts.update() {
        Some(update) if is_commit_whole && (blocker.is_some() || has_passed_dry_run) => {
            publish(status, facts, update, blocker);
        }
        Some(_) => {}
        None => {
            if let Some(record) = &mut status.reboot
                && has_pending_change(&facts.machine)
                && let Some(cause) = blocker
            {
                record.blocked_by = Some(bounded(cause, EXPLANATION_MAX));
            }
        }
    }
    // The reboot policy has drained the machine. It waits for the response instead of skipping it.
    let stays_due = facts.requests.reboot.delivery.is_some()
        && hold.outlook != Outlook::Lasts
        && facts
            .update()
            .is_some_and(|update| is_published(facts, update) || has_passed_dry_run);
    if stays_due && let Some(record) = &mut status.reboot {
        record.automatic = is_automatic(facts, settings).then_some(true);
    }
    delivery::respond_to_hold(status, facts, hold, settings);
    report
}

/// Whether the machine has a change that needs a reboot, or the comparison does not show that.
pub(super) fn may_need_reboot(facts: &Facts) -> bool {
    facts.upkeep.iter().any(|upkeep| match &upkeep.comparison {
        Comparison::Update(update) => {
            !update.differences.is_empty() && upkeep.effect() == Effect::Reboot
        }
        Comparison::Unreadable | Comparison::NotRendered(_) => true,
        Comparison::Unchanged | Comparison::Waits(_) => false,
    })
}

/// Appends the message of `hold` to the machine's health problem. Without a problem, returns
/// `hold`.
pub(super) fn with_health(health: Option<&Hold>, hold: Hold) -> Hold {
    match health {
        Some(health) => health.clone().with_message_from(&hold),
        None => hold,
    }
}
