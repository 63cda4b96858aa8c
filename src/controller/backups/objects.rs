//! Collects the Kubernetes objects that are stored beside a snapshot, so that a cluster can be
//! restored even if Ichor's objects are lost too. They form a `List` that `ichor backup restore`
//! reads and `kubectl create` accepts.

use super::Backups;
use crate::access::Managed;
use crate::kit::Key;
use anyhow::Result;
use ichor_core::config::rotation;
use ichor_crds::{ALLOW_UNKNOWN, REQUESTED_BY, TalosEtcdBackup};
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::BTreeSet;

impl Backups {
    /// Returns a `List` with the secrets bundle, the Secrets of patches and CA rotations, and
    /// Ichor's objects for the cluster.
    pub(super) async fn objects(
        &self,
        backup: &TalosEtcdBackup,
        cluster: &Managed,
    ) -> Result<Value> {
        let mut patches = self.patches.all();
        let mut storages = self.storages.all();
        patches.retain(|patch| patch.spec.cluster_ref.name == cluster.name);
        storages.retain(|storage| storage.spec.cluster_ref.name == cluster.name);
        let secret_names: BTreeSet<_> = patches
            .iter()
            .filter_map(|patch| Some(patch.spec.secret_ref.as_ref()?.name.as_str()))
            .chain([cluster.object.spec.secrets_bundle_ref.name.as_str()])
            .chain(rotation::secret_names(&cluster.object))
            .collect();
        let mut items = Vec::new();
        for name in secret_names {
            if let Some(secret) = self.services.clusters.find_secret(name).await? {
                items.push(list_item(&secret));
            }
        }
        let machines = self.machines.find(&Key::Cluster(cluster.name.clone()));
        items.extend(patches.iter().map(|patch| list_item(patch.object())));
        items.extend(storages.iter().map(|storage| list_item(storage.object())));
        items.extend(
            machines
                .iter()
                .filter(|machine| machine.is_approved())
                .map(|machine| list_item(machine.object())),
        );
        let mut backup = backup.clone();
        backup.status = None;
        items.extend([list_item(cluster.object.object()), list_item(&backup)]);
        Ok(json!({"apiVersion": "v1", "kind": "List", "items": items}))
    }
}

/// Serializes an object for the `List`. Of the metadata, only the name, namespace and labels are
/// kept, so that the object can be created again. So are the two annotations without which admission
/// could refuse it: `allow-unknown`, and `requested-by`, which shows a restore [old-defects-may-stay].
/// Of the status, which can be large, only the observed endpoint, the versions and the rotated CAs
/// are kept.
fn list_item(object: &impl Serialize) -> Value {
    let mut value = serde_json::to_value(object).unwrap_or_default();
    let mut retain_fields = |part: &str, is_kept: fn(&str) -> bool| {
        if let Some(Value::Object(fields)) = value.pointer_mut(part) {
            fields.retain(|name, _| is_kept(name));
        }
    };
    retain_fields("/metadata", |name| {
        ["name", "namespace", "labels", "annotations"].contains(&name)
    });
    retain_fields("/metadata/annotations", |name| {
        [ALLOW_UNKNOWN, REQUESTED_BY].contains(&name)
    });
    retain_fields("/status", |name| {
        name.starts_with("observedEndpoint")
            || ["talosVersion", "kubernetesVersion", "rotatedCAs"].contains(&name)
    });
    value
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_item_keeps_what_admission_needs_to_accept_it_again() {
        let kept = json!({ALLOW_UNKNOWN: "machine.files", REQUESTED_BY: "alice"});
        let mut annotations = kept.clone();
        annotations["ichor.maesh.dev/backup-now"] = json!("true");
        let stored = json!({"metadata": {"name": "a", "uid": "1", "annotations": annotations}});
        let want = json!({"metadata": {"name": "a", "annotations": kept}});
        assert_eq!(list_item(&stored), want);
    }
}
