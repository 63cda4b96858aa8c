//! Keeps the value that a machine has for a setting which Ichor has only just learned, so that an
//! upgrade of Ichor changes no machine [corrections-wait].
//!
//! Ichor leaves unknown settings on a machine [keep-unknown-documents]. A later release that knows
//! such a setting would remove it. Instead, the render keeps the machine's value until a patch
//! declares it, or a person accepts the change. Other changes get through meanwhile.

use super::patch_text::contract_of;
use super::risks::of_difference;
use crate::earlier::render::learned_without_record;
use ichor_crds::{RiskyChange, TalosClusterSpec, TalosMachine};
use ichor_machineconfig::{Concealed, Config, Merging, derive, public_patch};
use std::collections::BTreeSet;

/// A setting for which the render follows the machine instead of the objects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Kept {
    /// The path of the setting, as in `status.settings`.
    pub path: String,
    /// The changes with which the machine would follow the objects.
    pub changes: Vec<RiskyChange>,
    /// The documents of a patch that declares the machine's value; `None` if it may be secret.
    pub patch: Option<Vec<String>>,
}

/// Returns the `declared` configuration with the values to keep from `current`, and those settings.
pub(super) fn apply(
    cluster: &TalosClusterSpec,
    machine: &TalosMachine,
    concealed: impl FnOnce() -> Concealed,
    current: &Config,
    declared: Config,
) -> (Config, Vec<Kept>) {
    let candidates = candidates(machine, current, &declared);
    if candidates.is_empty() {
        return (declared, Vec::new());
    }
    let concealed = concealed();
    let complete = declared.clone().keep_unknown(current);
    let mut kept = Vec::new();
    for path in candidates {
        let keeping = declared
            .clone()
            .keep_settings(current, std::slice::from_ref(&path));
        let changes: Vec<_> = concealed
            .diff(&keeping, &complete)
            .iter()
            .map(of_difference)
            .collect();
        if changes
            .iter()
            .any(|change| !cluster.accept.contains(&change.acceptance()))
        {
            let settings = derive(&complete, &keeping, Merging::of(contract_of(cluster)));
            let patch = public_patch(&settings, &concealed);
            kept.push(Kept {
                path,
                changes,
                patch,
            });
        }
    }
    if kept.is_empty() {
        return (declared, kept);
    }
    let paths: Vec<String> = kept.iter().map(|setting| setting.path.clone()).collect();
    (declared.keep_settings(current, &paths), kept)
}

/// Returns the paths of the settings that an earlier release may have left as the machine has them.
fn candidates(machine: &TalosMachine, current: &Config, declared: &Config) -> BTreeSet<String> {
    let Some(status) = &machine.status else {
        return BTreeSet::new();
    };
    let mut paths: BTreeSet<String> = learned_without_record(status, current, declared).collect();
    if let Some(record) = &status.settings {
        paths.extend(
            record
                .unknown
                .iter()
                .chain(&record.formerly_unknown)
                .cloned(),
        );
    }
    if !paths.is_empty() {
        for still_unknown in current.unknown_settings() {
            paths.remove(&still_unknown.path);
        }
    }
    paths
}
