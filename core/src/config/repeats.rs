//! Finds a patch that exists twice, as after a rename whose old object was not pruned. Talos appends the items of most lists, so the machine
//! would get them twice. Admission cannot refuse this, because Flux creates the new object before it deletes the old one [whole-commits].

use super::configuration::Objects;
use ichor_machineconfig::{Config, Inventory, Secrets};
use kube::ResourceExt as _;
use std::collections::HashMap;

/// Fails if two equal patches would newly repeat list items on a machine that runs `current`.
pub fn check(objects: &Objects, current: Option<&Config>, secrets: &Secrets) -> Result<(), String> {
    let inventory = |objects: &Objects| {
        let config = objects.render(current, secrets);
        config.map(|config| Inventory::of(&config))
    };
    let mut seen = HashMap::new();
    for (index, patch) in objects.patches.iter().enumerate() {
        let Some(twin) = seen.insert(significant(&patch.spec.patch), patch) else {
            continue;
        };
        let mut once = objects.clone();
        once.patches.remove(index);
        // If a later patch needs the copy, it is no accident.
        let Ok(without) = inventory(&once) else {
            continue;
        };
        let added = inventory(objects)
            .map_err(|error| error.to_string())?
            .since(&without);
        let runs = current.map(Inventory::of);
        let mut items = added.iter().filter(|part| part.before.is_none());
        if let Some(item) =
            items.find(|part| runs.as_ref().is_none_or(|runs| runs.value(part).is_none()))
        {
            return Err(format!(
                "the TalosConfigPatches {} and {} are equal, so the machine would get items of {} twice. Delete one of them",
                twin.name_any(),
                patch.name_any(),
                item.path
            ));
        }
    }
    Ok(())
}

/// Returns the lines of a patch without comments and separators.
fn significant(text: &str) -> Vec<&str> {
    let lines = text
        .trim_start_matches('\u{feff}')
        .lines()
        .map(str::trim_end);
    lines
        .filter(|line| !["", "---"].contains(line) && !line.trim_start().starts_with('#'))
        .collect()
}
