//! Finds the derived patches that admission would refuse for their size.

use super::patches::TEXT_MAX;
use super::{Cause, Derived, Member};
use crate::common::text::listed;
use ichor_crds::text::quoted;
use ichor_machineconfig::Config;

/// Fails if one of the patches for the member is larger than [`TEXT_MAX`].
pub(super) fn check(member: &Member, patches: &[&Derived]) -> Result<(), Cause> {
    let Some(patch) = patches.iter().find(|patch| size(patch) > TEXT_MAX) else {
        return Ok(());
    };
    let limit = format!(
        "need a patch of {} KiB, and the limit is {} KiB",
        size(patch).div_ceil(1024),
        TEXT_MAX >> 10
    );
    let has_manifests = patch
        .paths
        .iter()
        .any(|path| path.to_lowercase().contains("inlinemanifest"));
    let why = if has_manifests {
        format!(
            "Its inline manifests {} {limit}. Give each that fits as a file of its own with --patches (not with --add-machine), and name the files so that they sort in this \
             order. Manage larger ones with Helm or Git, and remove them with talosctl edit machineconfig, which deletes none of their objects",
            listed(&manifests(&member.config))
        )
    } else {
        format!(
            "These settings {limit}. Split them into smaller files, and give these with --patches (not with --add-machine)"
        )
    };
    Err(Cause::Differs {
        paths: patch.paths.clone(),
        why,
    })
}

fn size(patch: &Derived) -> usize {
    let secret = patch.secret.as_ref();
    secret.map_or(patch.object.spec.patch.len(), |secret| secret.text.len())
}

/// Returns the quoted names of the inline manifests.
fn manifests(config: &Config) -> Vec<String> {
    let mut names = Vec::new();
    for document in config.documents() {
        let in_main_document = document.value()["cluster"]["inlineManifests"]
            .as_array()
            .into_iter()
            .flatten();
        names.extend(in_main_document.filter_map(|manifest| manifest["name"].as_str()));
        if document.kind() == "KubeInlineManifestConfig" {
            names.extend(document.name());
        }
    }
    names.iter().map(|name| quoted(name, 64)).collect()
}
