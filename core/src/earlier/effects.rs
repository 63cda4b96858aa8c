//! Keeps the effects that an earlier release has given to a machine's pending change.
//!
//! Later releases have learned that some changes need less than a reboot or a wipe. An upgrade of
//! Ichor must not send a change that was held or staged, so `status.inherited.effects` applies to
//! the configuration in `status.configHash` until a person edits it.

use crate::MachineExt as _;
use crate::common::text::hash;
use ichor_crds::{InheritedEffects, TalosMachine, TalosMachineStatus};
use ichor_machineconfig::Config;

/// Whether a release up to 0.5.0 may have held or staged the `declared` configuration.
pub(crate) fn keeps_worst_case(machine: &TalosMachine, declared: &Config) -> bool {
    effects_of(machine, declared) == Some(InheritedEffects::WorstCase)
}

/// Whether release 0.6.0 has assessed the `declared` configuration. It held the removal of
/// EPHEMERAL's size limit for a wipe.
pub(crate) fn keeps_wipe_for_ephemeral(machine: &TalosMachine, declared: &Config) -> bool {
    effects_of(machine, declared) == Some(InheritedEffects::WipeForEphemeral)
}

/// Whether release 0.6.0 or 0.7.0 has assessed the `rendered` configuration. Both required a reboot
/// for `machine.features`. The lists of `rendered` have the order that this assessment gave them.
pub(crate) fn keeps_reboot_for_features(machine: &TalosMachine, rendered: &Config) -> bool {
    matches!(
        effects_of(machine, rendered),
        Some(InheritedEffects::WipeForEphemeral | InheritedEffects::RebootForFeatures)
    )
}

/// Removes `inherited.effects` from the next `status` of a machine that has another pending change
/// now, or none. The field stays while the change may be undone.
pub(crate) fn forget_ended_effects(
    status: &mut TalosMachineStatus,
    machine: &TalosMachine,
    is_converged: bool,
) {
    let is_edited = status.config_hash.as_deref() != machine.config_hash();
    if is_edited || (is_converged && status.unproven_change.is_none()) {
        status.inherited.effects = None;
    }
}

/// Returns the inherited effects, if they apply to exactly this configuration.
fn effects_of(machine: &TalosMachine, config: &Config) -> Option<InheritedEffects> {
    let effects = machine.status.as_ref()?.inherited.effects?;
    (machine.config_hash()? == hash(&config.to_yaml())).then_some(effects)
}
