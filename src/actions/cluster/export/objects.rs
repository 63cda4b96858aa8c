//! Lists the stored objects that make up a cluster, for exporting or deleting them.

use crate::actions::api::gitops;
use crate::actions::api::object::{self, Namespaced};
use crate::actions::files::git_folder::documents;
use anyhow::Result;
use ichor_crds::{
    ALLOW_UNKNOWN, TalosCluster, TalosConfigPatch, TalosEtcdBackup, TalosMachine, TalosStorage,
};
use kube::api::{ApiResource, DynamicObject, ListParams};
use kube::{Client, ResourceExt as _};
use serde_json::json;

/// A stored TalosCluster, or a machine, backup, TalosStorage or patch that belongs to it.
#[derive(Debug)]
pub struct Declared {
    /// The kind of the object.
    pub resource: ApiResource,
    /// The stored object, including fields that this version of Ichor does not know.
    pub object: DynamicObject,
    /// The object as a YAML manifest, with only its name, namespace, labels, spec and
    /// `allow-unknown`.
    pub text: String,
}

impl Declared {
    /// Lists the objects of a cluster in an order in which they can be deleted without changing a
    /// machine. The TalosCluster comes first: while it exists, the controller would remove the
    /// settings of a deleted patch from the machines.
    pub async fn list(client: &Client, namespace: &str, cluster: &str) -> Result<Vec<Self>> {
        let mut all = list_kind::<TalosCluster>(client, namespace, cluster).await?;
        all.extend(list_kind::<TalosMachine>(client, namespace, cluster).await?);
        all.extend(list_kind::<TalosEtcdBackup>(client, namespace, cluster).await?);
        all.extend(list_kind::<TalosStorage>(client, namespace, cluster).await?);
        all.extend(list_kind::<TalosConfigPatch>(client, namespace, cluster).await?);
        Ok(all)
    }

    /// Returns the object's name as `kind/name`, the form that kubectl accepts.
    pub fn name(&self) -> String {
        format!(
            "{}/{}",
            self.resource.kind.to_lowercase(),
            self.object.name_any()
        )
    }

    /// Returns the name of the GitOps tool that manages the object, if any.
    pub fn tool(&self) -> Option<&'static str> {
        gitops::tool(&self.object.metadata)
    }
}

/// Lists the objects of kind `K` that belong to a cluster.
async fn list_kind<K: Namespaced>(
    client: &Client,
    namespace: &str,
    cluster: &str,
) -> Result<Vec<Declared>> {
    let resource = ApiResource::erase::<K>(&());
    let mut found = Vec::new();
    for mut object in object::list::<K>(client, namespace, &ListParams::default()).await? {
        let is_cluster = resource.kind == "TalosCluster" && object.name_any() == cluster;
        if !is_cluster && object.data["spec"]["clusterRef"]["name"] != cluster {
            continue;
        }
        // A stored backup may lack both fields, but a new one must say that it is not encrypted.
        if resource.kind == "TalosEtcdBackup" && object.data["spec"]["encryption"].is_null() {
            object.data["spec"]["noEncryption"] = json!(true);
        }
        let mut metadata =
            json!({"name": object.name_any(), "namespace": namespace, "labels": object.labels()});
        if let Some(settings) = object.annotations().get(ALLOW_UNKNOWN) {
            metadata["annotations"] = json!({ALLOW_UNKNOWN: settings});
        }
        let manifest = json!({
            "apiVersion": resource.api_version,
            "kind": resource.kind,
            "metadata": metadata,
            "spec": object.data["spec"]
        });
        found.push(Declared {
            resource: resource.clone(),
            text: documents([manifest])?,
            object,
        });
    }
    Ok(found)
}
