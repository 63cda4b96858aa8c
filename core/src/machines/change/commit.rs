//! Keeps half of a commit [whole-commits], and the loss of a whole folder [pruning-changes-nothing], from the machines.

use super::acceptance::accept_command;
use crate::config::configuration::Update;
use crate::config::risks::change;
use crate::git::pruned::{Folder, Scope};
use crate::last_change::{ChangeState, unproven_content};
use crate::machines::hold::Hold;
use crate::machines::{Facts, Settings};
use crate::talos::membership::ready;
use ichor_crds::conditions::machine as reason;

/// `ChangePending`, while more edits may follow.
pub(crate) fn incomplete(facts: &Facts) -> Option<Hold> {
    let text = "the change begins when the objects of the cluster have stopped changing, and the machine has its turn";
    Some(Hold::time(
        reason::CHANGE_PENDING,
        text,
        facts.objects.edits_end_in?,
    ))
}

/// The same before any other rule, because half of a commit may look invalid or risky, and a tool would report that as a failure. A machine
/// whose render is as before keeps its reason: an unrelated edit must not end its drain, or hide what a person has to do.
pub(crate) fn unjudged(facts: &Facts) -> Option<Hold> {
    let reported = ready(&facts.machine).map(|ready| ready.reason.as_str());
    let known = facts
        .machine
        .status
        .as_ref()
        .and_then(|status| status.config_hash.as_deref());
    let is_new = match facts.rendered() {
        Some(rendered) => known != Some(rendered.hash()),
        None => !matches!(
            reported,
            Some(reason::RENDER_FAILED | reason::CONFIG_DIFF_FAILED)
        ),
    };
    incomplete(facts).filter(|_| is_new || reported == Some(reason::CHANGE_PENDING))
}

/// `AwaitingAcceptance` for a first configuration, and for an update that takes settings away, after the folder was pruned.
pub(crate) fn pruned(facts: &Facts, settings: &Settings) -> Option<Hold> {
    let cluster = facts.cluster.as_ref().ok()?;
    let scope = Scope::of(cluster);
    let cause = format!(
        "{}, and the machine would lack their settings",
        scope.loss()
    );
    let remedy = match scope {
        Scope::Git => "Restore them in Git",
        Scope::Applied | Scope::All => "Apply them again",
    };
    let hold = match Folder::of(cluster, facts.objects.count) {
        Folder::Intact => return None,
        Folder::Unreported => Hold::time(reason::CLUSTER_TRANSITIONING, cause, settings.watch),
        Folder::Pruned(consent) => {
            let text = format!(
                "{cause}. {remedy}, or accept the loss: {}",
                accept_command(cluster)
            );
            Hold {
                awaits: vec![change(&consent.setting, &consent.value, None)],
                ..Hold::person(reason::AWAITING_ACCEPTANCE, text).with_recheck(settings.probe)
            }
        }
    };
    (facts.waiting().is_some() || takes_away(facts, facts.update()?)).then_some(hold)
}

/// Whether an update removes or replaces a value that no failed change has set. A pruned setting may fall back to its default.
fn takes_away(facts: &Facts, update: &Update) -> bool {
    let machines = facts
        .others
        .unsettled
        .iter()
        .map(|other| &***other)
        .chain([&facts.machine]);
    let failed = machines.filter(|machine| ChangeState::of(machine).is_judged());
    let failed: Vec<_> = failed.filter_map(unproven_content).collect();
    let mut lost = update.parts.iter().filter(|part| part.before.is_some());
    lost.any(|part| !failed.iter().any(|change| change.is_reverted_by(part)))
}
