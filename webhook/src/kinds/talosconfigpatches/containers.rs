//! Requires the permission to read the secrets bundle from a caller who gives a Talos container
//! access to the Talos API [patches-keep-trust].

use super::text_field;
use crate::review::field::FieldError;
use ichor_crds::{TalosConfigPatch, TalosConfigPatchSpec};
use ichor_machineconfig::{Allowed, Document, Patch};
use std::collections::HashSet;

type Snapshot = crate::request::Snapshot<TalosConfigPatch>;

pub(super) const KIND: &str = "ContainerConfig";
const NEEDS_BUNDLE: &str = "security.machinedAccess gives a container access to the Talos API, and requires verb \"get\" on the Secret with the secrets bundle of the cluster";

/// Refuses a write that adds such a container, changes it, or gives it to other machines. A stored
/// patch keeps its containers, and anybody may edit the rest of it.
pub(super) fn api_access(snapshot: &Snapshot) -> Vec<FieldError> {
    let source = &snapshot.findings.source;
    let Some(spec) = source
        .spec(&snapshot.facts)
        .filter(|_| !snapshot.findings.may_read_bundle)
    else {
        return Vec::new();
    };
    let written = containers(spec);
    if written.is_empty() {
        return Vec::new();
    }
    // A patch may also change the container to which another patch has given access.
    let patches = snapshot
        .findings
        .sources
        .patches
        .iter()
        .map(|stored| stored.object());
    let others: Vec<Document> = patches
        .filter(|other| other.spec.cluster_ref == spec.cluster_ref)
        .filter(|other| other.metadata.name.as_ref() != Some(&snapshot.facts.name))
        .flat_map(|other| containers(&other.spec))
        .collect();
    let with_access: HashSet<_> = written
        .iter()
        .chain(&others)
        .filter(|document| document.value()["security"]["machinedAccess"] == true)
        .map(Document::name)
        .collect();
    let stored = source
        .old(&snapshot.facts)
        .filter(|old| old.target == spec.target && old.priority == spec.priority)
        .map_or_default(containers);
    let is_new = written
        .iter()
        .any(|document| with_access.contains(&document.name()) && !stored.contains(document));
    Vec::from_iter(is_new.then(|| FieldError::forbidden(text_field(spec), NEEDS_BUNDLE)))
}

/// Returns the documents of the containers. Another rule reports a patch that cannot be parsed.
fn containers(spec: &TalosConfigPatchSpec) -> Vec<Document> {
    // An escape of YAML could hide the kind, but not from the parser.
    if !spec.patch.contains(KIND) && !spec.patch.contains('\\') {
        return Vec::new();
    }
    let patch = Patch::parse_allowing(&spec.patch, &Allowed::all());
    let mut documents = patch.map_or_default(Patch::into_documents);
    documents.retain(|document| document.kind() == KIND);
    documents
}
