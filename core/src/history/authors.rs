//! Finds who has made an edit, and why, in the annotations of the edited object.

use super::note::redacted_note;
use crate::common::requester::{Stamp, has_edited};
use crate::common::text::Redactor;
use crate::config::sources;
use ichor_crds::text::bounded;
use ichor_crds::{
    CHANGE_CAUSE, Edit, EditAction, Source, SourceKind, TalosCluster, TalosConfigPatch,
    TalosMachine, TalosStorage, USER_MAX,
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

    /// Returns the reason that the author has given with an edit. Kubernetes keeps the annotation, so it
    /// may be that of an earlier edit.
    pub(super) fn cause(&self, edit: &Edit) -> Option<String> {
        let metadata = self.edited_object(edit)?;
        if !has_edited(metadata, CHANGE_CAUSE) {
            return None;
        }
        let mut redactor = Redactor::default();
        for patch in self
            .patches
            .iter()
            .filter(|it| it.meta().name == metadata.name)
        {
            let documents = serde_saphyr::from_multiple(&patch.spec.patch).unwrap_or_default();
            for document in &documents {
                redactor.add_credentials(document);
            }
        }
        redacted_note(metadata.annotations.as_ref()?.get(CHANGE_CAUSE)?, &redactor)
    }

    /// Returns the metadata of an edited object, if they describe this edit. They do not if the
    /// object was deleted, or was edited again. Admission sees no edit of a Secret, and records no
    /// edit of labels.
    fn edited_object(&self, edit: &Edit) -> Option<&ObjectMeta> {
        let (metadata, source) = match edit.kind {
            // A later edit of another field, such as a pause, leaves the state as it is.
            SourceKind::Cluster if self.has_rendered_edit() => {
                (self.cluster.meta(), sources::of_cluster(self.cluster))
            }
            SourceKind::Machine if edit.by.is_some() => {
                find(self.machines, &edit.name, sources::of_machine)?
            }
            SourceKind::Patch => find(self.patches, &edit.name, sources::of_patch)?,
            SourceKind::Storage => find(self.storages, &edit.name, sources::of_storage)?,
            SourceKind::Cluster | SourceKind::Machine | SourceKind::Labels | SourceKind::Other => {
                return None;
            }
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

    /// Whether the last edit of the cluster has changed a field from which configurations are rendered.
    fn has_rendered_edit(&self) -> bool {
        let mut fields = sources::CLUSTER_FIELDS.into_iter();
        fields.any(|field| has_edited(self.cluster.meta(), field))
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
