//! Finds who has made an edit, and why, in the annotations of the edited object.

use crate::common::requester::Stamp;
use crate::common::text::remote;
use crate::config::sources;
use ichor_crds::text::bounded;
use ichor_crds::{
    CHANGE_CAUSE, ClusterChange, Edit, EditAction, Source, SourceKind, TalosCluster,
    TalosConfigPatch, TalosMachine, TalosStorage, USER_MAX,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::Resource;
use kube::core::ObjectMeta;

/// The objects of one cluster.
#[derive(Clone, Copy, Debug)]
pub struct Declarations<'a> {
    /// The cluster, with its stored history.
    pub cluster: &'a TalosCluster,
    /// Its machines.
    pub machines: &'a [&'a TalosMachine],
    /// Its patches.
    pub patches: &'a [&'a TalosConfigPatch],
    /// Its storages.
    pub storages: &'a [&'a TalosStorage],
}

impl Declarations<'_> {
    /// Returns an edit with its author and time, if they are known. A machine has signed its own edit.
    pub(super) fn signed(&self, edit: &Edit) -> Edit {
        if edit.kind == SourceKind::Machine {
            return edit.clone();
        }
        let stamp = self.edited_object(edit).and_then(Stamp::of_edit);
        Edit {
            by: stamp.map(|stamp| bounded(stamp.by, USER_MAX)),
            at: stamp.map(|stamp| Time(stamp.at)),
            ..edit.clone()
        }
    }

    /// Returns the reason that the author has given for an edit. `kubectl --record` puts its whole
    /// command line there, and a status has more readers than a patch [never-show-secrets].
    pub(super) fn cause(&self, edit: &Edit) -> Option<String> {
        let annotations = self.edited_object(edit)?.annotations.as_ref()?;
        let cause = annotations.get(CHANGE_CAUSE)?.trim();
        (!cause.is_empty()).then(|| bounded(&remote(cause), ClusterChange::TEXT_MAX))
    }

    /// Returns the metadata of an edited object, if they describe this edit. They do not if the
    /// object was deleted, or was edited again. Admission sees no edit of a Secret, and records no
    /// edit of labels.
    fn edited_object(&self, edit: &Edit) -> Option<&ObjectMeta> {
        let (metadata, source) = match edit.kind {
            SourceKind::Cluster => (self.cluster.meta(), sources::of_cluster(self.cluster)),
            SourceKind::Machine if edit.by.is_some() => {
                find(self.machines, &edit.name, sources::of_machine)?
            }
            SourceKind::Patch => find(self.patches, &edit.name, sources::of_patch)?,
            SourceKind::Storage => find(self.storages, &edit.name, sources::of_storage)?,
            SourceKind::Machine | SourceKind::Labels | SourceKind::Other => return None,
        };
        let is_same_state = sources::edit(&source, edit.action).id == edit.id;
        let describes_edit = match edit.action {
            EditAction::Added | EditAction::Edited => is_same_state,
            // The object still exists, so its target was edited. If it is unchanged, the store has
            // yet to show its deletion.
            EditAction::Removed => !is_same_state && metadata.deletion_timestamp.is_none(),
            EditAction::SecretEdited => false,
        };
        describes_edit.then_some(metadata)
    }
}

fn find<'a, K: Resource>(
    objects: &[&'a K],
    name: &str,
    source: impl Fn(&K) -> Source,
) -> Option<(&'a ObjectMeta, Source)> {
    let object = *objects
        .iter()
        .find(|object| object.meta().name.as_deref() == Some(name))?;
    Some((object.meta(), source(object)))
}
