//! Finds a patch that exists twice, for example after a rename whose old object was not pruned.
//!
//! Talos appends the items of most lists, so the machine would get those items twice. Admission
//! cannot refuse the copy, because Flux creates the new object before it deletes the old one
//! [whole-commits].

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
        let Some(twin) = seen.insert(significant_lines(&patch.spec.patch), patch) else {
            continue;
        };
        let mut deduplicated = objects.clone();
        deduplicated.patches.remove(index);
        // If the render fails without the copy, a later patch needs it, so the copy is intended.
        let Ok(without_copy) = inventory(&deduplicated) else {
            continue;
        };
        let added = inventory(objects)
            .map_err(|error| error.to_string())?
            .since(&without_copy);
        let running = current.map(Inventory::of);
        let newly_repeated = added.iter().find(|part| {
            part.before.is_none()
                && running
                    .as_ref()
                    .is_none_or(|running| running.value(part).is_none())
        });
        if let Some(repeated) = newly_repeated {
            return Err(format!(
                "the TalosConfigPatches {} and {} are equal, so the machine would get items of {} twice. Delete one of them",
                twin.name_any(),
                patch.name_any(),
                repeated.path
            ));
        }
    }
    Ok(())
}

/// Returns the lines of a patch without comments and separators.
fn significant_lines(text: &str) -> Vec<&str> {
    text.trim_start_matches('\u{feff}')
        .lines()
        .map(str::trim_end)
        .filter(|line| !["", "---"].contains(line) && !line.trim_start().starts_with('#'))
        .collect()
}
