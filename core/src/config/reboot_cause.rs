//! Finds the patches that cause a change, and describes why the change needs a reboot.
//!
//! Talos takes a configuration only as a whole. So if one setting needs a reboot, all other
//! settings of the change wait for that reboot too.

use super::sections;
use crate::common::text::{LINE_MAX, listed, shorten};
use ichor_crds::TalosConfigPatch;
use ichor_machineconfig::{Config, Difference, Effect, Inventory, Part, effect};
use kube::ResourceExt;
use std::collections::BTreeSet;

/// Says which patches need a reboot, and which other sections wait for it. Returns `None` unless
/// the change needs a reboot. `render_without` renders the configuration without the given patch.
pub(super) fn describe(
    patches: &[TalosConfigPatch],
    render_without: impl Fn(&TalosConfigPatch) -> Option<Config>,
    differences: &[Difference],
    parts: &[Part],
) -> Option<String> {
    if effect(differences) != Effect::Reboot {
        return None;
    }
    let needing_reboot = sections_with_effect(differences, Effect::Reboot);
    let mut immediate = sections_with_effect(differences, Effect::Immediate);
    immediate.retain(|section| !needing_reboot.contains(section));
    let names = causing_patches(patches, render_without, &needing_reboot, parts);
    let subject = match names.as_slice() {
        [] => "a change needs".to_owned(),
        [name] => format!("patch {name} needs"),
        several => format!("patches {} need", listed(several)),
    };
    let mut text = format!("{subject} a reboot for {}", listed(&needing_reboot));
    if !immediate.is_empty() {
        text = format!(
            "{text}, and the change of {} waits behind it",
            listed(&immediate)
        );
    }
    Some(shorten(&text, LINE_MAX / 2))
}

/// Returns the sorted sections that have a difference with the `wanted` effect.
fn sections_with_effect(differences: &[Difference], wanted: Effect) -> Vec<String> {
    let names: BTreeSet<String> = differences
        .iter()
        .filter(|difference| difference.effect == wanted)
        .map(|difference| sections::of(&difference.path))
        .collect();
    names.into_iter().collect()
}

/// Returns the sorted names of the patches that cause any of `parts` in the `changed` sections. A
/// patch causes a part if the part has a different value without that patch.
pub(super) fn causing_patches(
    patches: &[TalosConfigPatch],
    render_without: impl Fn(&TalosConfigPatch) -> Option<Config>,
    changed: &[String],
    parts: &[Part],
) -> Vec<String> {
    // `is_source` renders the whole configuration, so first skip the patches whose text mentions
    // none of the sections.
    let names_section = |patch: &&TalosConfigPatch| {
        changed
            .iter()
            .filter_map(|section| section.rsplit('.').next())
            .any(|field| patch.spec.patch.contains(field))
    };
    let is_source = |patch: &&TalosConfigPatch| {
        render_without(patch).is_some_and(|config| {
            let inventory = Inventory::of(&config);
            parts.iter().any(|part| {
                changed.contains(&sections::of(&part.path)) && inventory.value(part) != part.after
            })
        })
    };
    let mut names: Vec<_> = patches
        .iter()
        .filter(names_section)
        .filter(is_source)
        .map(ResourceExt::name_any)
        .collect();
    names.sort_unstable();
    names
}
