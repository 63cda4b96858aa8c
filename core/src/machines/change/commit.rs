//! Holds a change while the objects are incomplete. Flux or Argo CD applies a commit object by
//! object, so Ichor waits until the edits stop [whole-commits]. And if all patches vanish at once,
//! the machines keep their settings until a person accepts the loss [pruning-changes-nothing].

use super::acceptance::accept_command;
use crate::MachineExt as _;
use crate::config::configuration::Update;
use crate::config::risks::change;
use crate::git::pruned::{self, Folder};
use crate::last_change::{ChangeState, unproven_content};
use crate::machines::hold::Hold;
use crate::machines::{Facts, Settings};
use crate::talos::membership::ready;
use ichor_crds::PruneScope;
use ichor_crds::conditions::machine as reason;

/// Holds a change with `ChangePending` while more edits may follow.
pub(crate) fn pending_edits_hold(facts: &Facts) -> Option<Hold> {
    // The message stays while the machine waits for its turn. A new machine has no turn.
    let text = if facts.waiting().is_some() {
        "Ichor waits briefly for further edits before it configures the machine"
    } else {
        "Ichor first waits briefly for further edits, and other machines may get the change first"
    };
    Some(Hold::time(
        reason::CHANGE_PENDING,
        text,
        facts.objects.edits_end_in?,
    ))
}

/// Like [`pending_edits_hold`], but runs before the rules that judge a configuration. Half of a
/// commit may look invalid or risky, and Flux or Argo CD would report that as a failure.
///
/// If the edits have not changed the machine's render, the machine keeps its current reason. An
/// unrelated edit must not end its drain, or hide what a person has to do.
pub(crate) fn early_pending_edits_hold(facts: &Facts) -> Option<Hold> {
    let reported = ready(&facts.machine).map(|ready| ready.reason.as_str());
    let is_new = match facts.rendered() {
        Some(rendered) => facts.machine.config_hash() != Some(rendered.hash()),
        None => !matches!(
            reported,
            Some(reason::RENDER_FAILED | reason::CONFIG_DIFF_FAILED)
        ),
    };
    if is_new || reported == Some(reason::CHANGE_PENDING) {
        pending_edits_hold(facts)
    } else {
        None
    }
}

/// Holds a first configuration, or an update that takes settings away, after the cluster's patches
/// were pruned. The reason is `AwaitingAcceptance` once the cluster has reported the loss.
pub(crate) fn pruned_patches_hold(facts: &Facts, settings: &Settings) -> Option<Hold> {
    let cluster = facts.cluster.as_ref().ok()?;
    let scope = pruned::scope(cluster);
    let cause = format!(
        "{}, and the machine would lack their settings",
        pruned::describe_loss(scope)
    );
    let remedy = match scope {
        PruneScope::Git => "Restore them in Git",
        PruneScope::Applied | PruneScope::All => "Apply them again",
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
    let would_lack_settings =
        facts.waiting().is_some() || removes_or_replaces_values(facts, facts.update()?);
    would_lack_settings.then_some(hold)
}

/// Whether an update removes or replaces a value, other than by reverting a failed change.
fn removes_or_replaces_values(facts: &Facts, update: &Update) -> bool {
    let failed: Vec<_> = facts
        .others
        .unsettled
        .iter()
        .map(|other| other.object())
        .chain([&facts.machine])
        .filter(|machine| ChangeState::of(machine).is_judged())
        .filter_map(unproven_content)
        .collect();
    update
        .lost_parts()
        .any(|part| !failed.iter().any(|change| change.is_reverted_by(part)))
}
