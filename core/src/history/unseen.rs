//! Finds out whether all machines have been rendered since an edit. Until then, it is not known
//! which of them the edit concerns.

use super::{Declarations, rendered_from};
use crate::config::{sources, target};
use crate::talos::membership::{is_powered_off, is_silent};
use ichor_crds::{Edit, EditAction, MachineTarget, Source, SourceKind, TalosMachine};
use kube::Resource;

/// Whether a machine has yet to find an edit. One that is off or unreachable does not count.
pub(super) fn is_unseen(edit: &Edit, declared: &Declarations<'_>) -> bool {
    let current = match edit.kind {
        SourceKind::Cluster => Some((sources::of_cluster(declared.cluster), None)),
        SourceKind::Patch => find(declared.patches, &edit.name)
            .map(|patch| (sources::of_patch(patch), patch.spec.target.as_ref())),
        SourceKind::Storage => find(declared.storages, &edit.name)
            .map(|storage| (sources::of_storage(storage), storage.spec.target.as_ref())),
        // These edits concern one machine, which has found them.
        SourceKind::Machine | SourceKind::Labels | SourceKind::Other => return false,
    };
    let is_state_of_edit = |source: &Source| sources::edit(source, edit.action).id == edit.id;
    let mut machines = declared.machines.iter().filter(|it| is_being_rendered(it));
    match (edit.action, current) {
        (EditAction::Removed, None) => machines.any(|machine| {
            let mut rendered = rendered_from(machine).iter();
            rendered.any(|source| source.name == edit.name && is_state_of_edit(source))
        }),
        (_, Some((source, target))) => {
            is_state_of_edit(&source) && machines.any(|machine| lacks(machine, &source, target))
        }
        // A later edit has deleted the object.
        (EditAction::Added | EditAction::Edited | EditAction::SecretEdited, None) => false,
    }
}

fn is_being_rendered(machine: &TalosMachine) -> bool {
    machine.is_approved()
        && !rendered_from(machine).is_empty()
        && !is_powered_off(machine)
        && !is_silent(machine)
}

fn lacks(machine: &TalosMachine, source: &Source, target: Option<&MachineTarget>) -> bool {
    target::includes(target, machine) && !rendered_from(machine).contains(source)
}

/// Returns the object with this name, unless it is being deleted.
fn find<'a, K: Resource>(objects: &[&'a K], name: &str) -> Option<&'a K> {
    objects.iter().copied().find(|object| {
        let metadata = object.meta();
        metadata.name.as_deref() == Some(name) && metadata.deletion_timestamp.is_none()
    })
}
