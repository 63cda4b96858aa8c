//! Reads the volumes that a configuration declares, and their keys.

use ichor_machineconfig::{Config, Document};
use serde_json::Value;

/// The kinds of documents that declare a volume, each with the prefix of its volume IDs in Talos
/// (`pkg/machinery/constants`).
pub(crate) const KINDS: [(&str, &str); 5] = [
    ("ExistingVolumeConfig", "e-"),
    ("ExternalVolumeConfig", "x-"),
    ("RawVolumeConfig", "r-"),
    ("SwapVolumeConfig", "s-"),
    ("UserVolumeConfig", "u-"),
];

/// Whether a configuration declares any volume besides Talos's own.
pub fn declares_volumes(config: &Config) -> bool {
    config
        .documents()
        .iter()
        .any(|document| id_of(document).is_some())
}

/// Returns the ID of the volume that a document declares, unless that is one of Talos's own.
fn id_of(document: &Document) -> Option<String> {
    let (_, prefix) = KINDS.iter().find(|(kind, _)| *kind == document.kind())?;
    Some(format!("{prefix}{}", document.name()?))
}

/// Whether the path of a difference is in the document of the volume with this ID.
pub(crate) fn has_path(id: &str, path: &str) -> bool {
    let path = path.trim_start_matches("document ");
    let document = path.split_once(": ").map_or(path, |(document, _)| document);
    KINDS.iter().any(|(kind, prefix)| {
        id.strip_prefix(prefix)
            .is_some_and(|name| document.split_once(' ') == Some((kind, name)))
    })
}

/// Returns the volumes of a configuration that have a TPM key, each with its ID.
pub(crate) fn with_tpm_key(config: &Config) -> impl Iterator<Item = (String, &Document)> {
    let documents = config.documents().iter().filter(|it| has_tpm_key(it));
    documents.filter_map(|document| Some((id_of(document)?, document)))
}

pub(crate) fn keys(volume: &Document) -> impl Iterator<Item = &Value> {
    volume.value()["encryption"]["keys"]
        .as_array()
        .into_iter()
        .flatten()
}

pub(crate) fn has_tpm_key(volume: &Document) -> bool {
    keys(volume).any(|key| !key["tpm"].is_null())
}

pub(crate) fn find<'a>(config: &'a Config, id: &str) -> Option<&'a Document> {
    let mut documents = config.documents().iter();
    documents.find(|document| id_of(document).as_deref() == Some(id))
}

/// Whether a configuration has a volume with a TPM key.
pub fn uses_tpm(config: &Config) -> bool {
    with_tpm_key(config).next().is_some()
}

/// Returns the IDs of the volumes that have a TPM key in `next`, and none in `running`.
pub(crate) fn with_added_tpm_key(running: &Config, next: &Config) -> Vec<String> {
    with_tpm_key(next)
        .map(|(id, _)| id)
        .filter(|id| with_tpm_key(running).all(|(old, _)| old != *id))
        .collect()
}

/// Returns the `running` configuration with those TPM volumes of `next` that it lacks, and their IDs.
pub(crate) fn with_new_volumes(running: &Config, next: &Config) -> Option<(Config, Vec<String>)> {
    let (ids, documents): (Vec<String>, Vec<String>) = with_tpm_key(next)
        .filter(|(id, _)| find(running, id).is_none())
        .map(|(id, document)| (id, format!("\n---\n{}", document.value())))
        .unzip();
    if ids.is_empty() {
        return None;
    }
    let config = Config::parse(&(running.to_yaml() + &documents.concat())).ok()?;
    Some((config, ids))
}
