//! Says which patches cause a change, which of them needs a reboot, and what waits behind it. Talos takes a configuration only as a whole.

use super::sections;
use crate::common::text::{LINE_MAX, listed, shorten};
use ichor_crds::TalosConfigPatch;
use ichor_machineconfig::{Config, Difference, Effect, Inventory, Part, effect};
use kube::ResourceExt;
use std::collections::BTreeSet;

/// Describes a change if it needs a reboot. `without` renders all patches but one.
pub(super) fn describe(
    all: &[TalosConfigPatch],
    without: impl Fn(&TalosConfigPatch) -> Option<Config>,
    differences: &[Difference],
    parts: &[Part],
) -> Option<String> {
    if effect(differences) != Effect::Reboot {
        return None;
    }
    let [late, mut immediate] = [Effect::Reboot, Effect::Immediate].map(|effect| {
        let own = differences
            .iter()
            .filter(|difference| difference.effect == effect);
        Vec::from_iter(
            own.map(|difference| sections::of(&difference.path))
                .collect::<BTreeSet<_>>(),
        )
    });
    immediate.retain(|section| !late.contains(section));
    let patches = sources(all, without, &late, parts);
    let subject = match patches.as_slice() {
        [] => "a change needs".to_owned(),
        [one] => format!("patch {one} needs"),
        several => format!("patches {} need", listed(several)),
    };
    let mut text = format!("{subject} a reboot for {}", listed(&late));
    if !immediate.is_empty() {
        text = format!(
            "{text}, and the change of {} waits behind it",
            listed(&immediate)
        );
    }
    Some(shorten(&text, LINE_MAX / 2))
}

/// Returns the sorted names of the patches that cause the parts of a change in these sections.
pub(super) fn sources(
    all: &[TalosConfigPatch],
    without: impl Fn(&TalosConfigPatch) -> Option<Config>,
    changed: &[String],
    parts: &[Part],
) -> Vec<String> {
    // Each patch that passes this costs a render.
    let names_section = |patch: &&TalosConfigPatch| {
        changed
            .iter()
            .filter_map(|section| section.rsplit('.').next())
            .any(|field| patch.spec.patch.contains(field))
    };
    let is_source = |patch: &&TalosConfigPatch| {
        without(patch).is_some_and(|without| {
            let without = Inventory::of(&without);
            parts.iter().any(|part| {
                changed.contains(&sections::of(&part.path)) && without.value(part) != part.after
            })
        })
    };
    let mut patches: Vec<_> = all
        .iter()
        .filter(names_section)
        .filter(is_source)
        .map(ResourceExt::name_any)
        .collect();
    patches.sort_unstable();
    patches
}
