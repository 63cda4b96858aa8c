//! Records the settings of a machine that Ichor or an older Talos does not know [keep-unknown-documents]. A release of Ichor that has learned one of
//! them would see it as a difference, so it is removed only with an acceptance [corrections-wait].

use crate::config::configuration::Update;
use crate::machines::facts::{Facts, configures_machines};
use ichor_crds::SettingsRecord;
use ichor_crds::text::bounded;
use ichor_machineconfig::{Config, Difference, is_in_setting};
use std::collections::BTreeSet;

/// Maximum number of paths in a list of the status.
const LISTED_MAX: usize = 64;
/// Maximum length of a path in the status.
const PATH_MAX: usize = 256;
/// The newest minor version of Talos that the releases without this record knew.
const KNOWN_WITHOUT_RECORD: usize = 14;

/// Returns the record for a machine with this configuration that has none yet.
pub fn first_settings_record(config: &Config) -> SettingsRecord {
    let unknown = config.unknown_settings().into_iter();
    let newer = config.newer_settings();
    let newest = newer.iter().max();
    let learned = newer
        .iter()
        .filter(|(minor, _)| *minor > KNOWN_WITHOUT_RECORD);
    SettingsRecord {
        unknown: listed(unknown.map(|setting| setting.path)),
        formerly_unknown: listed(learned.map(|(_, path)| path.clone())),
        minimum_talos: newest.map(|(minor, _)| format!("v1.{minor}")),
        newest: newest.map(|(_, path)| bounded(path, PATH_MAX)),
    }
}

fn listed(paths: impl Iterator<Item = String>) -> Vec<String> {
    let paths: BTreeSet<String> = paths.map(|path| bounded(&path, PATH_MAX)).collect();
    paths.into_iter().take(LISTED_MAX).collect()
}

/// Returns the new record of a machine; `None` if its configuration was not read.
pub(crate) fn record(facts: &Facts) -> Option<SettingsRecord> {
    let configuration = facts.running()?.configuration.as_ref()?;
    let mut record = configuration.settings.as_deref()?.clone();
    let status = facts.machine.status.as_ref();
    if let Some(stored) = status.and_then(|status| status.settings.as_deref()) {
        let former = stored.unknown.iter().chain(&stored.formerly_unknown);
        let former = former.filter(|path| !record.unknown.contains(path));
        record.formerly_unknown = listed(former.cloned());
    }
    let matches = facts.upkeep.iter().any(|it| it.converged().is_some());
    let is_only_watched = facts
        .cluster
        .as_ref()
        .is_ok_and(|it| !configures_machines(it));
    if matches || is_only_watched {
        record.formerly_unknown.clear();
    }
    Some(record)
}

/// Returns the differences that remove what an earlier release has kept because it did not know it.
pub(crate) fn learned<'a>(facts: &Facts, update: &'a Update) -> Vec<&'a Difference> {
    let former = record(facts).map(|record| record.formerly_unknown);
    let removed = update.differences.iter().filter(|it| it.rendered.is_none());
    let is_former = |difference: &&Difference| {
        let mut former = former.iter().flatten();
        former.any(|setting| is_in_setting(&difference.path, setting))
    };
    removed.filter(is_former).collect()
}
