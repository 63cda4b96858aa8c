//! Records in the status of a patch that it has worked, and with which text.
//!
//! The text is copied as soon as it has worked, and stays until the next text has. A copy at the
//! time of the edit would be lost if the edit came while no leader runs.

use super::{Seen, has_applied_patch, is_ready, runs_patch};
use crate::config::credential::Credential;
use crate::last_change::{ChangeState, trial_record};
use crate::machines::is_left_off;
use crate::talos::membership::is_healthy;
use ichor_crds::{TalosConfigPatch, TalosConfigPatchStatus};

/// Updates `has_worked` and `last_working_patch` in the previous status of a patch. `may_work` is
/// false if the patch has failed, or has no effect.
pub(super) fn record(
    status: &mut TalosConfigPatchStatus,
    patch: &TalosConfigPatch,
    seen: &[Seen],
    may_work: bool,
) {
    if !may_work || status.observed_generation != patch.metadata.generation {
        status.has_worked = None;
    }
    // A text that has moved into a Secret must not stay readable here [never-show-secrets]. Nor must
    // one with a credential that an earlier release did not recognize.
    let kept = status.last_working_patch.as_deref();
    if patch.spec.secret_ref.is_some() || kept.is_some_and(Credential::may_be_in) {
        status.last_working_patch = None;
    }
    if may_work && status.has_worked.is_none() && works_on_all(patch, seen) {
        status.has_worked = Some(true);
        status.last_working_patch = text_to_keep(patch);
    }
}

/// Whether a patch is proven on all machines that are not off on purpose, and there is one.
fn works_on_all(patch: &TalosConfigPatch, seen: &[Seen]) -> bool {
    let mut running = seen
        .iter()
        .filter(|target| !is_left_off(&target.machine))
        .peekable();
    running.peek().is_some() && running.all(|target| is_proven(target, patch))
}

/// Whether a machine has stayed healthy with a patch. `Ready` does not show that: it is true before
/// the verdict on the change, and false while the next change waits.
fn is_proven(seen: &Seen, patch: &TalosConfigPatch) -> bool {
    let machine = &seen.machine;
    runs_patch(seen, patch)
        && has_applied_patch(seen, patch)
        && (is_healthy(machine) || is_ready(machine))
        && ChangeState::of(machine) == ChangeState::Settled
        && trial_record(machine).is_none()
}

/// Returns the text of a patch, if a status may have it.
fn text_to_keep(patch: &TalosConfigPatch) -> Option<String> {
    let text = &patch.spec.patch;
    let may_keep = patch.spec.secret_ref.is_none()
        && text.len() <= TalosConfigPatchStatus::LAST_WORKING_PATCH_MAX
        && !Credential::may_be_in(text);
    may_keep.then(|| text.clone())
}
