//! Maintains `status.settings`, which lists the settings of a machine that Ichor or an older Talos
//! does not know.
//!
//! Ichor leaves unknown settings on the machine [keep-unknown-documents]. A later release that
//! knows such a setting would see it as a difference, and remove it. The record lets that release
//! ask for an acceptance first [corrections-wait].

use crate::config::configuration::Update;
use crate::earlier::render::TALOS_KNOWN_WITHOUT_RECORD;
use crate::machines::facts::{Facts, configures_machines};
use ichor_crds::SettingsRecord;
use ichor_crds::text::bounded;
use ichor_machineconfig::{Config, Difference, is_in_setting};
use std::collections::BTreeSet;

/// Maximum number of paths in a list of the status.
const LISTED_MAX: usize = 64;
/// Maximum length of a path in the status.
const PATH_MAX: usize = 256;

/// Returns the record for a machine that runs `config` and has no record yet.
pub fn first_settings_record(config: &Config) -> SettingsRecord {
    let unknown = config.unknown_settings().into_iter();
    let newer = config.newer_settings();
    let newest = newer.iter().max();
    let learned = newer
        .iter()
        .filter(|(minor, _)| *minor > TALOS_KNOWN_WITHOUT_RECORD);
    SettingsRecord {
        unknown: bounded_paths(unknown.map(|setting| setting.path)),
        formerly_unknown: bounded_paths(learned.map(|(_, path)| path.clone())),
        minimum_talos: newest.map(|(minor, _)| format!("v1.{minor}")),
        newest: newest.map(|(_, path)| bounded(path, PATH_MAX)),
    }
}

/// Sorts and deduplicates paths, and cuts them to the limits of the status.
fn bounded_paths(paths: impl Iterator<Item = String>) -> Vec<String> {
    let paths: BTreeSet<String> = paths.map(|path| bounded(&path, PATH_MAX)).collect();
    paths.into_iter().take(LISTED_MAX).collect()
}

/// Returns the new record of a machine; `None` if its configuration was not read.
pub(crate) fn updated_record(facts: &Facts) -> Option<SettingsRecord> {
    let configuration = facts.running()?.configuration.as_ref()?;
    let mut record = configuration.settings.as_deref()?.clone();
    if let Some(status) = &facts.machine.status
        && let Some(stored) = &status.settings
    {
        let now_known = stored
            .unknown
            .iter()
            .chain(&stored.formerly_unknown)
            .filter(|path| !record.unknown.contains(path));
        record.formerly_unknown = bounded_paths(now_known.cloned());
    }
    let is_converged = facts
        .upkeep
        .iter()
        .any(|upkeep| upkeep.converged().is_some());
    let is_only_watched = facts
        .cluster
        .as_ref()
        .is_ok_and(|cluster| !configures_machines(cluster));
    if is_converged || is_only_watched {
        record.formerly_unknown.clear();
    }
    Some(record)
}

/// Returns the differences that would remove a setting which Ichor has left on the machine while
/// it did not know the setting.
pub(crate) fn formerly_unknown_removals<'a>(
    facts: &Facts,
    update: &'a Update,
) -> Vec<&'a Difference> {
    let formerly_unknown = updated_record(facts).map_or_default(|record| record.formerly_unknown);
    update
        .differences
        .iter()
        .filter(|difference| difference.rendered.is_none())
        .filter(|difference| {
            formerly_unknown
                .iter()
                .any(|setting| is_in_setting(&difference.path, setting))
        })
        .collect()
}
