//! Checks a configuration that a person is about to send with talosctl, which passes no gate [one-gate].

use super::gate::holding_failure;
use super::text::describe;
use crate::MachineExt as _;
use crate::config::configuration::Rendered;
use crate::config::places::is_name_or_address;
use crate::last_change::{Content, failed_patches};
use ichor_crds::TalosMachine;

/// Whether the failed change of a machine holds other machines.
pub fn has_holding_failure(machine: &TalosMachine) -> bool {
    holding_failure(machine).is_some()
}

/// Returns why `machine` must not get `config`, if that has a part of the change that has failed on `other`,
/// or a value of its own at the place of one. `declared` is what the objects declare for `other`.
///
/// What the machine ran before is not known. So unlike a new machine, it is held at every such place.
pub fn failed_change_in(
    config: &Rendered,
    machine: &TalosMachine,
    other: &TalosMachine,
    declared: &Rendered,
) -> Option<String> {
    let (failed, outcome) = holding_failure(other)?;
    let is_own = machine.metadata.name == other.metadata.name;
    if !is_own && machine.applied_hash() == Some(config.hash()) {
        return None;
    }
    let mut places = failed.places().parts_still_in(declared).parts().to_vec();
    places.retain(|part| !is_name_or_address(part));
    let has_it = failed
        .without_own_removals(Some(declared), config)
        .is_partly_in_first_config(config, machine.spec.role == other.spec.role)
        || Content::Parts(places).has_place_of(&config.parts_since(declared));
    has_it.then(|| {
        format!(
            "{} has failed on machine {}, {outcome}",
            describe(&failed, &failed_patches(other)),
            other.label()
        )
    })
}
