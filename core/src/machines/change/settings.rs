//! Maintains `status.settings`, which lists the settings of a machine that Ichor or an older Talos
//! does not know.
//!
//! The record lets a later release keep the settings that it has learned: see [`crate::config::kept`].

use super::acceptance::accept_command;
use crate::common::text::listed;
use crate::config::kept::Kept;
use crate::config::patch_text::contract_of;
use crate::machines::facts::{Facts, configures_machines};
use crate::machines::hold::set_condition;
use ichor_crds::conditions::SETTINGS_KEPT;
use ichor_crds::text::bounded;
use ichor_crds::{SettingsRecord, TalosMachineStatus};
use ichor_machineconfig::Config;
use std::collections::BTreeSet;

/// Maximum number of paths in a list of the status.
const LISTED_MAX: usize = 64;
/// Maximum length of a path in the status.
const PATH_MAX: usize = 256;
/// Maximum length of a patch in a message.
const PATCH_MAX: usize = 600;

/// Returns the part of the record that follows from the configuration which a machine runs.
pub fn first_settings_record(config: &Config) -> SettingsRecord {
    let unknown = config.unknown_settings().into_iter();
    let newest = config.newer_settings().into_iter().max();
    SettingsRecord {
        unknown: bounded_paths(unknown.map(|setting| setting.path)),
        minimum_talos: newest.as_ref().map(|(since, _)| since.minor.to_string()),
        newest: newest.map(|(_, path)| bounded(&path, PATH_MAX)),
        ..SettingsRecord::default()
    }
}

/// Sorts and deduplicates paths, and cuts them to the limits of the status.
fn bounded_paths(paths: impl Iterator<Item = String>) -> Vec<String> {
    let paths: BTreeSet<String> = paths.map(|path| bounded(&path, PATH_MAX)).collect();
    paths.into_iter().take(LISTED_MAX).collect()
}

/// Updates the record and the condition `SettingsKept`. Both stay as they are if the machine's
/// configuration was not read.
pub(crate) fn update_record(status: &mut TalosMachineStatus, facts: &Facts) {
    let configuration = facts.running().and_then(|seen| seen.configuration.as_ref());
    let Some(read) = configuration.and_then(|configuration| configuration.settings.as_deref())
    else {
        return;
    };
    let mut record = read.clone();
    let stored = status.settings.iter();
    let now_known: Vec<String> = stored
        .flat_map(|stored| stored.unknown.iter().chain(&stored.formerly_unknown))
        .filter(|path| !record.unknown.contains(path))
        .cloned()
        .collect();
    match (&facts.cluster, facts.update(), status.settings.as_deref()) {
        (Ok(cluster), ..) if !configures_machines(cluster) => {
            set_condition(status, facts, SETTINGS_KEPT, None);
        }
        (Ok(cluster), Some(update), _) => {
            record.contract = Some(contract_of(&cluster.spec).to_owned());
            // A patch or an acceptance may be withdrawn before the machine has got its change.
            let undecided = now_known
                .into_iter()
                .filter(|_| !update.differences.is_empty());
            let kept = update.kept.iter().map(|kept| kept.path.clone());
            record.formerly_unknown = bounded_paths(kept.chain(undecided));
            let changes = update.kept.iter().flat_map(|kept| &kept.changes);
            record.kept = changes.take(LISTED_MAX).cloned().collect();
            let text = describe(&update.kept, &accept_command(cluster));
            let value = text.as_deref().map(|text| (true, SETTINGS_KEPT, text));
            set_condition(status, facts, SETTINGS_KEPT, value);
        }
        (_, _, Some(stored)) => {
            record.formerly_unknown = bounded_paths(now_known.into_iter());
            record.contract.clone_from(&stored.contract);
            record.kept.clone_from(&stored.kept);
        }
        // Only a comparison shows which settings a release without this record has left alone.
        (_, _, None) => return,
    }
    status.settings = Some(Box::new(record));
}

/// Says which settings stay as the machine has them, and how to end that.
fn describe(kept: &[Kept], accept: &str) -> Option<String> {
    let paths: Vec<String> = kept
        .iter()
        .map(|setting| bounded(&setting.path, PATH_MAX))
        .collect();
    let patches: Option<Vec<_>> = kept.iter().map(|setting| setting.patch.clone()).collect();
    let documents = patches.map(|patches| patches.concat());
    let how = match documents.as_deref() {
        Some([document]) if document.len() <= PATCH_MAX => format!("add this patch: {document}"),
        Some(documents) if documents.concat().len() <= PATCH_MAX => {
            format!(
                "add a patch with these documents: {}",
                documents.join(" and ")
            )
        }
        Some(_) | None => {
            "copy it from the output of talosctl get machineconfig into a patch".to_owned()
        }
    };
    (!kept.is_empty()).then(|| {
        format!(
            "this release of Ichor would change {}, so it keeps the machine's value. To follow the objects instead, run {accept}. To keep it for good, {how}",
            listed(&paths)
        )
    })
}
