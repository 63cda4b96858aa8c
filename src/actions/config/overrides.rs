//! Finds the settings of a patch that later patches override.

use ichor_core::common::text::listed;
use ichor_core::config::configuration::Objects;
use ichor_crds::TalosConfigPatch;
use ichor_machineconfig::Secrets;
use kube::ResourceExt as _;

/// Returns a warning for each patch of a machine that overrides settings of one of `patches`.
pub fn overrides(objects: &Objects, patches: &[TalosConfigPatch]) -> Vec<String> {
    let mut ordered = objects.clone();
    let all = &mut ordered.patches;
    all.sort_by_cached_key(|it| (it.spec.priority, it.name_any()));
    let is_given = |patch: &TalosConfigPatch| {
        let mut given = patches.iter();
        given.any(|it| it.metadata.name == patch.metadata.name)
    };
    let count = ordered.patches.len();
    let mut warnings = Vec::new();
    for (at, patch) in ordered.patches.iter().enumerate() {
        if !is_given(patch) || at + 1 == count {
            continue;
        }
        let mut lost = missing(&ordered, count, patch);
        // A patch may change a configuration each time that it is applied.
        let own = missing(&ordered, at + 1, patch);
        lost.retain(|path| !own.contains(path));
        for (at, later) in ordered.patches.iter().enumerate().skip(at + 1) {
            if lost.is_empty() {
                break;
            }
            let gone = missing(&ordered, at + 1, patch);
            let paths: Vec<_> = lost.extract_if(.., |path| gone.contains(path)).collect();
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

/// Returns the settings that `patch` would change if it was applied again after the first `count` patches. A patch that cannot be rendered
/// has its own error.
fn missing(objects: &Objects, count: usize, patch: &TalosConfigPatch) -> Vec<String> {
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
    let found = objects.concealed().diff(&once, &twice).into_iter();
    // Talos appends the items of most lists again.
    let found = found.filter(|it| it.current.is_some() || !it.path.contains('['));
    found.map(|it| it.path).collect()
}
