//! Deletes objects that earlier tests left in a control plane. For each decision about a machine, the controller reads the secrets of all
//! clusters, so each leftover cluster would slow down all later tests.

use crate::ControlPlane;
use crate::controller::NAMESPACE;
use crate::kubectl::write;
use anyhow::Result;
use ichor_crds::{ABANDON, GROUP, TalosCluster, VERSION};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::api::{
    ApiResource, DeleteParams, DynamicObject, ListParams, Patch, PatchParams, Preconditions,
};
use kube::core::GroupVersionKind;
use kube::{Api, ResourceExt};
use serde_json::json;
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};
use std::time::{SystemTime, UNIX_EPOCH};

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
    delete(plane, |object| ended.contains(&cluster_of(object))).await
}

/// Deletes all of Ichor's objects.
pub async fn delete_all(plane: &ControlPlane) -> Result<()> {
    take_ended(plane);
    delete(plane, |_| true).await
}

/// Deletes Ichor's objects that were created in an earlier second than `time`.
pub(crate) async fn delete_older(plane: &ControlPlane, time: SystemTime) -> Result<()> {
    let second = i64::try_from(time.duration_since(UNIX_EPOCH)?.as_secs())?;
    let is_older = |created: Time| created.0.as_second() < second;
    delete(plane, |object| {
        object.creation_timestamp().is_some_and(is_older)
    })
    .await
}

/// Whether a control plane has a TalosCluster.
pub(crate) async fn has_cluster(plane: &ControlPlane) -> Result<bool> {
    let clusters: Api<TalosCluster> = Api::namespaced(plane.client().await?, NAMESPACE);
    let clusters = clusters.list_metadata(&ListParams::default()).await?;
    Ok(!clusters.items.is_empty())
}

/// Returns the name of the cluster to which an object refers, or else its own.
fn cluster_of(object: &DynamicObject) -> String {
    let cluster = object.data["spec"]["clusterRef"]["name"].as_str();
    cluster.map_or_else(|| object.name_any(), str::to_owned)
}

/// Deletes the selected objects of Ichor, the clusters last.
async fn delete(plane: &ControlPlane, is_selected: impl Fn(&DynamicObject) -> bool) -> Result<()> {
    let client = plane.client().await?;
    let version = format!("{GROUP}/{VERSION}");
    let mut kinds = client.list_api_group_resources(&version).await?.resources;
    // Subresources have names such as "talosclusters/status".
    kinds.retain(|kind| !kind.name.contains('/'));
    kinds.sort_by_key(|kind| kind.name == "talosclusters");
    let how = PatchParams::default();
    for kind in kinds {
        // Approved machines and their clusters can only be deleted with this annotation.
        let needs_abandon = ["talosmachines", "talosclusters"].contains(&kind.name.as_str());
        let gvk = GroupVersionKind::gvk(GROUP, VERSION, &kind.kind);
        let resource = ApiResource::from_gvk_with_plural(&gvk, &kind.name);
        let objects: Api<DynamicObject> =
            Api::namespaced_with(client.clone(), NAMESPACE, &resource);
        for object in objects.list(&ListParams::default()).await? {
            if !is_selected(&object) {
                continue;
            }
            let name = object.name_any();
            // A test that runs may create another object with this name.
            let uid = object.uid();
            let abandon =
                Patch::Merge(json!({"metadata": {"uid": uid, "annotations": {ABANDON: "true"}}}));
            let delete = DeleteParams::default().preconditions(Preconditions {
                uid: uid.clone(),
                resource_version: None,
            });
            let deleted = write(async || {
                if needs_abandon {
                    objects.patch(&name, &how, &abandon).await?;
                }
                objects.delete(&name, &delete).await
            });
            // Another test or the controller may have deleted it meanwhile.
            if let Err(error) = deleted.await
                && objects
                    .get_opt(&name)
                    .await?
                    .is_some_and(|left| left.uid() == uid)
            {
                return Err(error);
            }
        }
    }
    Ok(())
}
