//! Collects what brings a cluster back when its objects are lost, too: a List that `ichor backup restore` reads, and `kubectl create` accepts.

use super::Backups;
use crate::access::Managed;
use crate::kit::Key;
use anyhow::Result;
use ichor_core::config::rotation;
use ichor_crds::TalosEtcdBackup;
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::BTreeSet;

impl Backups {
    /// Returns the secrets bundle, the Secrets of patches and rotations, and the objects of the cluster.
    pub(super) async fn objects(
        &self,
        backup: &TalosEtcdBackup,
        cluster: &Managed,
    ) -> Result<Value> {
        let (mut patches, mut storages) = (self.patches.all(), self.storages.all());
        patches.retain(|it| it.spec.cluster_ref.name == cluster.name);
        storages.retain(|it| it.spec.cluster_ref.name == cluster.name);
        let secrets = patches
            .iter()
            .filter_map(|it| Some(it.spec.secret_ref.as_ref()?.name.as_str()));
        let secrets: BTreeSet<_> = secrets
            .chain([cluster.object.spec.secrets_bundle_ref.name.as_str()])
            .chain(rotation::secret_names(&cluster.object))
            .collect();
        let mut items = Vec::new();
        for name in secrets {
            items.extend(
                self.services
                    .clusters
                    .find_secret(name)
                    .await?
                    .map(|it| item(&it)),
            );
        }
        let machines = self.machines.find(&Key::Cluster(cluster.name.clone()));
        items.extend(patches.iter().map(|it| item(&***it)));
        items.extend(storages.iter().map(|it| item(&***it)));
        items.extend(
            machines
                .iter()
                .filter(|it| it.is_approved())
                .map(|it| item(&***it)),
        );
        let mut backup = backup.clone();
        backup.status = None;
        items.extend([item(&**cluster.object), item(&backup)]);
        Ok(json!({"apiVersion": "v1", "kind": "List", "items": items}))
    }
}

/// Leaves out what belongs to the stored object, and what is large.
fn item(object: &impl Serialize) -> Value {
    let mut value = serde_json::to_value(object).unwrap_or_default();
    let mut keep = |part: &str, is_kept: fn(&str) -> bool| {
        if let Some(Value::Object(fields)) = value.get_mut(part) {
            fields.retain(|name, _| is_kept(name));
        }
    };
    keep("metadata", |name| {
        ["name", "namespace", "labels"].contains(&name)
    });
    keep("status", |name| {
        name.starts_with("observedEndpoint")
            || ["talosVersion", "kubernetesVersion", "rotatedCAs"].contains(&name)
    });
    value
}
