//! Maintains `status.staged`, which records the configuration that Ichor has sent for the next boot.
//! The record stays for as long as that configuration may be on the disk.

use super::contact::Contact;
use super::tries::running_hash;
use crate::config::configuration::Update;
use crate::last_change::{ChangeState, staged_hash, staged_record};
use crate::machines::Facts;
use ichor_crds::{StagePurpose, StageState, StagedRecord, TalosMachineStatus};

/// Returns the hash of the configuration for the next boot. If Talos has not returned it, as Talos
/// 1.9 never does, this falls back to the recorded hash, and then to the running configuration.
pub(crate) fn next_hash(facts: &Facts) -> Option<&str> {
    hash_on_disk(facts)
        .or(staged_hash(&facts.machine))
        .or(running_hash(facts))
}

fn hash_on_disk(facts: &Facts) -> Option<&str> {
    facts.upkeep.as_ref()?.staged.as_deref()
}

/// Returns the record of a configuration that Talos has saved on the current boot, and that is not
/// known to be replaced.
pub(crate) fn saved_stage(facts: &Facts) -> Option<&StagedRecord> {
    staged_record(&facts.machine).filter(|staged| {
        was_saved_on_this_boot(facts, staged) && next_hash(facts) == Some(&staged.config_hash)
    })
}

/// Whether a person has replaced the configuration that Ichor has staged on this boot, as every
/// repair by hand does.
pub(crate) fn has_lost_stage(facts: &Facts) -> bool {
    staged_record(&facts.machine).is_some_and(|staged| was_saved_on_this_boot(facts, staged))
        && saved_stage(facts).is_none()
}

fn was_saved_on_this_boot(facts: &Facts, staged: &StagedRecord) -> bool {
    staged.state == StageState::Saved
        && staged.boot_id.is_some()
        && staged.boot_id.as_deref() == Contact::of(facts).boot_id()
}

/// Records the configuration for the next boot.
pub(crate) fn note_stage(
    status: &mut TalosMachineStatus,
    facts: &Facts,
    update: &Update,
    purpose: StagePurpose,
    state: StageState,
) {
    // This also runs in every reconcile of a saved stage, during which a person may try something.
    let running_hash = match saved_stage(facts) {
        Some(saved) if saved.config_hash == update.rendered.hash() => saved.running_hash.clone(),
        Some(_) | None => running_hash(facts).map(str::to_owned),
    };
    status.staged = Some(Box::new(StagedRecord {
        config_hash: update.rendered.hash().to_owned(),
        running_hash,
        change: Some(update.id()),
        boot_id: Contact::of(facts).boot_id().map(str::to_owned),
        state,
        purpose: Some(purpose),
    }));
}

/// Removes the record of a configuration that a boot has used, or that is known not to be on the disk.
/// `state` is that of the last change after this reading.
pub(crate) fn forget_ended_stage(
    status: &mut TalosMachineStatus,
    facts: &Facts,
    state: ChangeState,
) {
    let Some(staged) = &status.staged else {
        return;
    };
    let contact = Contact::of(facts);
    let boots = staged.boot_id.as_deref().zip(contact.boot_id());
    let has_booted = boots.is_some_and(|(staged_on, current)| staged_on != current);
    // After a lost call, the disk may still have an earlier configuration of Ichor.
    let is_clean = hash_on_disk(facts).is_some() && hash_on_disk(facts) == running_hash(facts);
    // The record of a staged change needs the purpose, and ends only with a withdrawal or a verdict.
    let is_gone = (is_clean || has_lost_stage(facts)) && state != ChangeState::Staged;
    if contact == Contact::Wiped || has_booted || is_gone {
        status.staged = None;
    }
}
