//! Deletes objects that earlier tests left in a control plane. For each decision about a machine, the controller reads the secrets of all
//! clusters, so each leftover cluster would slow down all later tests.

use crate::ControlPlane;
use crate::controller::NAMESPACE;
use crate::kubectl::write;
use anyhow::Result;
use ichor_crds::{ABANDON, GROUP, VERSION};
use kube::api::{ApiResource, DeleteParams, DynamicObject, ListParams, Patch, PatchParams};
use kube::core::GroupVersionKind;
use kube::{Api, ResourceExt};
use serde_json::json;
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};

/// Names of clusters that have ended, with the kubeconfig of the control plane that still has their objects.
static ENDED: Mutex<Vec<(PathBuf, String)>> = Mutex::new(Vec::new());

/// The objects of a cluster. After this is dropped, the next cluster in the same control plane deletes them.
#[derive(Debug)]
pub struct Objects {
    kubeconfig: PathBuf,
    cluster: String,
}

impl Objects {
    /// Marks the objects of the cluster with this name.
    pub fn new(plane: &ControlPlane, cluster: &str) -> Self {
        Self {
            kubeconfig: plane.admin_kubeconfig().to_owned(),
            cluster: cluster.to_owned(),
        }
    }
}

impl Drop for Objects {
    fn drop(&mut self) {
        let ended = (self.kubeconfig.clone(), self.cluster.clone());
        let mut all = ENDED.lock().unwrap_or_else(PoisonError::into_inner);
        all.push(ended);
    }
}

/// Removes the clusters in a control plane from [`ENDED`], and returns their names.
fn take_ended(plane: &ControlPlane) -> Vec<String> {
    let mut all = ENDED.lock().unwrap_or_else(PoisonError::into_inner);
    let is_here = |one: &mut (PathBuf, String)| one.0 == plane.admin_kubeconfig();
    let ended = all.extract_if(.., is_here);
    ended.map(|(_, name)| name).collect()
}

/// Deletes the objects of the clusters that have ended.
pub async fn delete_ended(plane: &ControlPlane) -> Result<()> {
    let ended = take_ended(plane);
    if ended.is_empty() {
        return Ok(());
    }
    delete(plane, |name| ended.iter().any(|one| one == name)).await
}

/// Deletes all of Ichor's objects.
pub(crate) async fn delete_all(plane: &ControlPlane) -> Result<()> {
    take_ended(plane);
    delete(plane, |_| true).await
}

/// Deletes the clusters whose name is selected, and all objects that refer to them.
async fn delete(plane: &ControlPlane, is_selected: impl Fn(&str) -> bool) -> Result<()> {
    let client = plane.client().await?;
    let version = format!("{GROUP}/{VERSION}");
    let mut kinds = client.list_api_group_resources(&version).await?.resources;
    // Subresources have names such as "talosclusters/status".
    kinds.retain(|kind| !kind.name.contains('/'));
    kinds.sort_by_key(|kind| kind.name == "talosclusters");
    let abandon = Patch::Merge(json!({"metadata": {"annotations": {ABANDON: "true"}}}));
    let (how, delete) = (PatchParams::default(), DeleteParams::default());
    for kind in kinds {
        // Approved machines and their clusters can only be deleted with this annotation.
        let needs_abandon = ["talosmachines", "talosclusters"].contains(&kind.name.as_str());
        let gvk = GroupVersionKind::gvk(GROUP, VERSION, &kind.kind);
        let resource = ApiResource::from_gvk_with_plural(&gvk, &kind.name);
        let objects: Api<DynamicObject> =
            Api::namespaced_with(client.clone(), NAMESPACE, &resource);
        for object in objects.list(&ListParams::default()).await? {
            let name = object.name_any();
            let cluster = object.data["spec"]["clusterRef"]["name"].as_str();
            if !is_selected(cluster.unwrap_or(&name)) {
                continue;
            }
            if needs_abandon {
                write(async || objects.patch(&name, &how, &abandon).await).await?;
            }
            write(async || objects.delete(&name, &delete).await).await?;
        }
    }
    Ok(())
}
