//! Identifies the state of the objects from which a configuration is rendered, and finds the edits
//! between two such states. Only the history uses this.

use ichor_crds::{
    Edit, EditAction, MachineHistory, Source, SourceKind, TalosCluster, TalosConfigPatch,
    TalosMachine, TalosStorage,
};
use kube::{Resource, ResourceExt as _};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use std::collections::HashMap;

/// Returns the sources of a machine's configuration. The patches and storages are those that apply
/// to the machine.
pub(crate) fn of(
    cluster: &TalosCluster,
    machine: &TalosMachine,
    patches: &[TalosConfigPatch],
    storages: &[TalosStorage],
) -> Box<[Source]> {
    [of_cluster(cluster), of_machine(machine), of_labels(machine)]
        .into_iter()
        .chain(patches.iter().map(of_patch))
        .chain(storages.iter().map(of_storage))
        .take(MachineHistory::SOURCES_MAX)
        .collect()
}

/// The names of the fields in [`of_cluster`].
pub(crate) const CLUSTER_FIELDS: [&str; 8] = [
    "endpoint",
    "versionContract",
    "installImage",
    "certSANs",
    "network",
    "allowSchedulingOnControlPlanes",
    "controlPlane",
    "cni",
];

/// Returns the state of a cluster. Most edits of its spec, such as a pause, change no configuration,
/// so only the rendered fields count.
pub(crate) fn of_cluster(cluster: &TalosCluster) -> Source {
    let spec = &cluster.spec;
    let rendered = json!([
        spec.endpoint,
        spec.version_contract,
        spec.install_image,
        spec.cert_sans,
        spec.network,
        spec.allow_scheduling_on_control_planes,
        spec.control_plane,
        spec.cni,
    ]);
    source(SourceKind::Cluster, cluster, &rendered)
}

/// Returns the state of the rendered fields in the spec of a machine.
pub(crate) fn of_machine(machine: &TalosMachine) -> Source {
    let spec = &machine.spec;
    let rendered = json!([
        spec.hostname,
        spec.network,
        spec.install,
        spec.labels,
        spec.taints
    ]);
    source(SourceKind::Machine, machine, &rendered)
}

fn of_labels(machine: &TalosMachine) -> Source {
    source(SourceKind::Labels, machine, &json!(machine.labels()))
}

/// Returns the state of a patch. Its text is not hashed, because it may have a password, and a
/// status has more readers than a patch.
pub(crate) fn of_patch(patch: &TalosConfigPatch) -> Source {
    let secret_version = patch
        .status
        .as_ref()
        .and_then(|status| status.secret_version.as_ref())
        .filter(|_| patch.spec.secret_ref.is_some());
    Source {
        secret_revision: secret_version.map(|version| short_hash(&json!(version))),
        ..source(SourceKind::Patch, patch, &generation(patch))
    }
}

/// Returns the state of a storage.
pub(crate) fn of_storage(storage: &TalosStorage) -> Source {
    source(SourceKind::Storage, storage, &generation(storage))
}

fn generation(object: &impl Resource) -> Value {
    json!([object.meta().uid, object.meta().generation])
}

fn source(kind: SourceKind, object: &impl Resource, state: &Value) -> Source {
    Source {
        kind,
        name: object.name_any(),
        revision: short_hash(state),
        secret_revision: None,
    }
}

/// Returns the edits that lead from the sources `before` to those `after`.
pub(crate) fn edits(before: &[Source], after: &[Source]) -> Vec<Edit> {
    let mut unmatched: HashMap<_, _> = before
        .iter()
        .map(|source| ((source.kind, &source.name), source))
        .collect();
    let mut edits = Vec::new();
    for source in after {
        let action = match unmatched.remove(&(source.kind, &source.name)) {
            None => EditAction::Added,
            Some(old) if old.revision != source.revision => EditAction::Edited,
            Some(old) if old != source => EditAction::SecretEdited,
            Some(_) => continue,
        };
        edits.push(edit(source, action));
    }
    edits.extend(
        before
            .iter()
            .filter(|source| unmatched.contains_key(&(source.kind, &source.name)))
            .map(|source| edit(source, EditAction::Removed)),
    );

    // New labels select other patches, although nobody has edited these. Other labels are no cause
    // of anything: Flux, for example, adds its own.
    let is_labels = |edit: &Edit| edit.kind == SourceKind::Labels;
    let is_selection = |edit: &Edit| matches!(edit.action, EditAction::Added | EditAction::Removed);
    if edits.iter().any(is_labels) && edits.iter().any(is_selection) {
        edits.retain(|edit| !is_selection(edit));
    } else {
        edits.retain(|edit| !is_labels(edit));
    }
    edits
}

/// Returns the edit that has led to a state of an object, or has removed the object in that state.
pub(crate) fn edit(source: &Source, action: EditAction) -> Edit {
    Edit {
        id: short_hash(&json!([source, action == EditAction::Removed])),
        kind: source.kind,
        name: source.name.clone(),
        action,
        by: None,
        at: None,
    }
}

/// Stands for the cause of a change that no edit explains.
pub(crate) fn unknown_edit(change_id: String) -> Edit {
    let source = Source {
        kind: SourceKind::Other,
        name: change_id,
        revision: 0,
        secret_revision: None,
    };
    edit(&source, EditAction::Edited)
}

/// Returns a hash of 40 bits. A number needs less memory than a text, and the controller keeps
/// dozens for each machine.
fn short_hash(value: &Value) -> i64 {
    Sha256::digest(value.to_string())
        .iter()
        .take(5)
        .fold(0, |hash, byte| hash << 8 | i64::from(*byte))
}
