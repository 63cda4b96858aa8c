//! Names a change and its failure, in messages and in `spec.accept`.

use crate::common::text::{LINE_MAX, listed, shorten};
use crate::config::configuration::Rendered;
use crate::config::risks::change;
use crate::last_change::{Content, Failure, LastChange};
use ichor_crds::{Acceptance, RiskyChange, TalosMachine};
use kube::ResourceExt as _;

/// The remedy for a failed change. It has no command, because the only command that fits every
/// change would send that change again.
pub(super) const REVERT: &str =
    "Revert or correct all of the change, or accept tryAgain if it is not the cause";

/// Returns the `tryAgain` entry that releases the last change of a machine. Its value is the time
/// of the change, so each new attempt needs a new acceptance.
pub(crate) fn try_again(machine: &TalosMachine) -> Option<RiskyChange> {
    let unproven = LastChange::of(machine).record.change?;
    let recorded_at = unproven.recorded_at?;
    // Several machines may stage a change in the same second. The name keeps the consent from covering
    // the next machine that fails.
    let value = if unproven.staged_on.is_some() {
        format!("{recorded_at} on {}", machine.name_any())
    } else {
        recorded_at.to_string()
    };
    Some(change(Acceptance::TRY_AGAIN, &value, None))
}

/// Returns the message of the condition `ChangeFailed`. If the objects have only some parts of the
/// change left, it names just those.
pub(super) fn describe_failure(
    failure: Failure,
    last: &LastChange,
    patches: &[String],
    declared: Option<&Rendered>,
    cause: Option<&str>,
) -> String {
    let mut failed = last
        .unproven()
        .map_or(Content::NOTHING, |change| change.content.clone());
    if let Some(declared) = declared
        && failed.is_partly_in(declared)
    {
        failed = failed.parts_still_in(declared);
    }
    let outcome = match (failure, cause) {
        // A machine that boots without its stage looks like one that a person has repaired.
        (Failure::Undone, None) if last.was_staged() => {
            "it was undone, or a power cut came before Talos had saved it".to_owned()
        }
        (Failure::Undone, None) => "it was undone".to_owned(),
        (Failure::Undone, Some(cause)) => format!("it was undone. {cause}"),
        (Failure::Unhealthy, None) => "the machine has not stayed healthy".to_owned(),
        (Failure::Unhealthy, Some(cause)) => cause.to_owned(),
        (Failure::Lost, _) => "the machine has stopped responding".to_owned(),
    };
    format!(
        "{} has failed, and no further machine gets it: {outcome}",
        describe(&failed, patches)
    )
}

/// Names the parts of a change, and their patches.
pub(super) fn describe(change: &Content, patches: &[String]) -> String {
    let only_removes =
        matches!(change, Content::Parts(parts) if parts.iter().all(|part| part.after.is_none()));
    let what = if only_removes {
        "a removal from"
    } else {
        "a change of"
    };
    format!(
        "{what} {}{}",
        short_list(&Vec::from_iter(change.paths())),
        in_patches(patches)
    )
}

/// Returns a text such as ` in patch firewall`, or nothing without a patch.
pub(crate) fn in_patches(patches: &[String]) -> String {
    match patches {
        [] => String::new(),
        [_] => format!(" in patch {}", short_list(patches)),
        [..] => format!(" in patches {}", short_list(patches)),
    }
}

fn short_list(names: &[String]) -> String {
    shorten(&listed(names), LINE_MAX / 4)
}
