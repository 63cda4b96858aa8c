//! Finds the settings of a patch that later patches override.

use ichor_core::common::text::listed;
use ichor_core::config::configuration::Objects;
use ichor_crds::TalosConfigPatch;
use ichor_machineconfig::Secrets;
use kube::ResourceExt as _;

/// Returns a warning for each patch of a machine that overrides a setting of one of `patches`.
///
/// A setting counts as overridden if applying its patch once more would change the configuration.
pub fn overrides(objects: &Objects, patches: &[TalosConfigPatch]) -> Vec<String> {
    let mut ordered = objects.clone();
    ordered
        .patches
        .sort_by_cached_key(|patch| (patch.spec.priority, patch.name_any()));
    let is_given = |patch: &TalosConfigPatch| {
        patches
            .iter()
            .any(|given| given.metadata.name == patch.metadata.name)
    };
    let count = ordered.patches.len();
    let mut warnings = Vec::new();
    for (index, patch) in ordered.patches.iter().enumerate() {
        if !is_given(patch) || index + 1 == count {
            continue;
        }
        let mut overridden = changed_by_reapplying(&ordered, count, patch);
        // Ignore the settings that the patch changes each time it is applied, even directly after
        // itself. No later patch is to blame for those.
        let always_changed = changed_by_reapplying(&ordered, index + 1, patch);
        overridden.retain(|path| !always_changed.contains(path));
        // Blame each setting on the first later patch after which it is gone.
        for (later_index, later) in ordered.patches.iter().enumerate().skip(index + 1) {
            if overridden.is_empty() {
                break;
            }
            let overridden_so_far = changed_by_reapplying(&ordered, later_index + 1, patch);
            let paths: Vec<_> = overridden
                .extract_if(.., |path| overridden_so_far.contains(path))
                .collect();
            if !paths.is_empty() {
                warnings.push(format!(
                    "TalosConfigPatch {} (priority {}) overrides {} of {}; change that patch, or give this one a higher priority",
                    later.name_any(),
                    later.spec.priority,
                    listed(&paths),
                    patch.name_any()
                ));
            }
        }
    }
    warnings
}

/// Returns the paths of the settings that `patch` would change if it were applied again after the
/// first `count` patches. Returns no paths if rendering fails, which is reported elsewhere.
fn changed_by_reapplying(objects: &Objects, count: usize, patch: &TalosConfigPatch) -> Vec<String> {
    let secrets = Secrets::placeholders("unknown");
    let mut objects = objects.clone();
    objects.patches.truncate(count);
    let once = objects.render(None, &secrets);
    let mut again = patch.clone();
    again.spec.priority = i32::MAX;
    objects.patches.push(again);
    let (Ok(once), Ok(twice)) = (once, objects.render(None, &secrets)) else {
        return Vec::new();
    };
    objects
        .concealed()
        .diff(&once, &twice)
        .into_iter()
        // Ignore new list items, because Talos appends to most lists each time a patch is applied.
        .filter(|difference| difference.current.is_some() || !difference.path.contains('['))
        .map(|difference| difference.path)
        .collect()
}
