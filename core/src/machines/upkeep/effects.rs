//! Adapts the effects of an update to what only a reading of the machine and its cluster shows.

use crate::MachineExt as _;
use crate::config::configuration::Update;
use crate::config::{etcd, volumes};
use crate::last_change::pending_hash;
use crate::machines::Facts;
use crate::talos::health::Etcd;
use crate::talos::membership::{has_joined, ready};
use crate::talos::volumes::Volumes;
use ichor_crds::conditions::machine::INSTALL_TIME_ONLY_CHANGE;
use ichor_machineconfig::{Effect, effect};

/// Adapts the effects. Call this before any rule looks at the update.
pub fn adapt_effects(facts: &Facts, update: &mut Update) {
    edit_uncreated_volumes(facts, update);
    keep_etcd_for_reboot(facts, update);
}

/// Lets each edit of a volume apply at once if Talos has never created that volume. The edit may be what
/// ends the hold of a reboot [test-tpm-volumes-by-boot]. Only a new TPM key waits for the reboot.
fn edit_uncreated_volumes(facts: &Facts, update: &mut Update) {
    let Some(Volumes::Read(unready)) = &facts.checks.volumes else {
        return;
    };
    // An upgrade of Ichor sends no change that was pending or held, except for the repair of a boot [compare-by-meaning].
    let hash = Some(update.rendered.hash());
    let was_held = facts.machine.config_hash() == hash
        && ready(&facts.machine).is_some_and(|ready| ready.reason == INSTALL_TIME_ONLY_CHANGE);
    let was_published = was_held || pending_hash(&facts.machine) == hash;
    let is_booting = facts
        .running()
        .is_some_and(|seen| seen.stage.as_deref() == Some("booting"));
    for volume in unready {
        let stops_boot = volume.stops_boot();
        let is_lowered = |effect: Effect| {
            // A boot that hangs tries the volume again with each new key.
            let repairs_boot = stops_boot && is_booting && effect == Effect::Reboot;
            repairs_boot || (volume.is_uncreated && (stops_boot || !was_published))
        };
        let needed = if update.new_tpm_volumes.contains(&volume.id) {
            Effect::Reboot
        } else {
            Effect::Immediate
        };
        for edit in &mut update.differences {
            if volumes::has_path(&volume.id, &edit.path) && is_lowered(edit.effect) {
                edit.effect = edit.effect.min(needed);
            }
        }
    }
    if effect(&update.differences) == Effect::Immediate {
        update.reboot_cause = None;
    }
}

/// Makes a restart of etcd wait for a reboot if etcd has two voting members. Either way, it loses its quorum,
/// so a person chooses the time [restart-etcd-with-quorum]. A member that does not work has no vote to lose.
fn keep_etcd_for_reboot(facts: &Facts, update: &mut Update) {
    let others = facts.others.control_planes.iter();
    let is_one_of_two = others.filter(|other| has_joined(other)).count() == 1;
    // A forecast reads no member, and assumes that all work.
    let works = facts
        .running()
        .is_some_and(|seen| matches!(seen.health.etcd, Etcd::Member | Etcd::NotRead));
    let is_pending = pending_hash(&facts.machine) == Some(update.rendered.hash());
    if update.risks.etcd_restart.is_none() || !(is_pending || (is_one_of_two && works)) {
        return;
    }
    for difference in update
        .differences
        .iter_mut()
        .filter(|it| etcd::has_setting(&it.path) || etcd::has_name(&it.path))
    {
        difference.effect = difference.effect.max(Effect::Reboot);
    }
}
