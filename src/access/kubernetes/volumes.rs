//! Reads where the data of a cluster is, and asks Longhorn to move the replicas of a node.

use super::list::NODES_MAX;
use super::{AccessRefused, NODES, Nodes};
use http::StatusCode;
use ichor_core::cluster::volumes::objects::{CephDaemon, LonghornNode};
use ichor_core::cluster::volumes::{Impact, Inventory, PersistentVolume, Wipe};
use ichor_crds::is_object_name;
use kube::api::{DeleteParams, ListParams, Patch, PatchParams};
use kube::core::Request;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::collections::BTreeSet;

const VOLUMES_PATH: &str = "/api/v1/persistentvolumes";
const LONGHORN_API: &str = "/apis/longhorn.io/v1beta2";
/// Objects per page. It is larger than the default, because these objects are smaller and often
/// more numerous than Nodes.
const PAGE_SIZE: u32 = 250;
/// Maximum number of objects of each kind.
const OBJECTS_MAX: usize = 100_000;

impl Nodes {
    /// Determines which data of the cluster a wipe would destroy. `external_drivers` is
    /// `spec.externalStorageDrivers` of the cluster.
    pub(crate) async fn impact(
        &self,
        wipe: &Wipe,
        external_drivers: &[String],
    ) -> Result<Impact, AccessRefused> {
        if wipe.nodes.is_empty() {
            return Ok(Impact::default());
        }
        let claim = |volume: PersistentVolume| volume.into_claim(external_drivers);
        let claims = self.list_all(
            VOLUMES_PATH,
            ListParams::default().limit(PAGE_SIZE),
            OBJECTS_MAX,
            claim,
        );
        let daemons = ListParams::default().labels(CephDaemon::LABELS);
        let ceph = self.list_all("/apis/apps/v1/deployments", daemons, OBJECTS_MAX, Some);
        let replicas = async { Ok(self.replicas(|node| wipe.has_node(node)).await) };
        let (claims, ceph, replicas) = tokio::try_join!(claims, ceph, replicas)?;
        // If only Longhorn's objects cannot be read, still report the PersistentVolumeClaims. Those
        // on Longhorn then count as possibly lost, because their replicas are unknown.
        let mut inventory = replicas.unwrap_or_else(|error| {
            tracing::warn!(%error, "Longhorn does not say where its replicas are");
            Inventory::default()
        });
        if !claims.is_empty() || !ceph.is_empty() {
            let nodes = self.list_all(NODES, ListParams::default(), NODES_MAX, Some);
            inventory.kubernetes_nodes = nodes.await?;
        }
        inventory.claims = claims;
        inventory.ceph = ceph;
        Ok(Impact::of(wipe, &inventory))
    }

    /// Lists the claims whose volumes a CSI driver mounts.
    pub(crate) async fn csi_claims(&self) -> Result<BTreeSet<String>, AccessRefused> {
        let claim = |volume: PersistentVolume| volume.csi_claim();
        let claims = self.list_all(
            VOLUMES_PATH,
            ListParams::default().limit(PAGE_SIZE),
            OBJECTS_MAX,
            claim,
        );
        Ok(claims.await?.into_iter().collect())
    }

    /// Reads Longhorn's part of the inventory. The replicas are always read. Longhorn's volumes,
    /// nodes and settings are read only if a replica is on a Node for which `matters` returns true.
    pub(super) async fn replicas(
        &self,
        matters: impl Fn(&str) -> bool,
    ) -> Result<Inventory, AccessRefused> {
        let mut inventory = Inventory {
            replicas: self.list_longhorn("Replica").await?,
            ..Inventory::default()
        };
        if inventory
            .replicas
            .iter()
            .any(|replica| matters(replica.node()))
        {
            (inventory.volumes, inventory.nodes, inventory.settings) = tokio::try_join!(
                self.list_longhorn("Volume"),
                self.list_longhorn("Node"),
                self.list_longhorn("Setting")
            )?;
        }
        Ok(inventory)
    }

    async fn list_longhorn<T: DeserializeOwned>(
        &self,
        kind: &str,
    ) -> Result<Vec<T>, AccessRefused> {
        self.custom(LONGHORN_API, kind).await
    }

    /// Lists the objects of a custom resource. The list is empty if the CRD is not installed.
    pub(super) async fn custom<T: DeserializeOwned>(
        &self,
        api: &str,
        kind: &str,
    ) -> Result<Vec<T>, AccessRefused> {
        let Some(resource) = self.resource(api, kind).await? else {
            return Ok(Vec::new());
        };
        let all = ListParams::default().limit(PAGE_SIZE);
        self.list_all(&format!("{api}/{}", resource.name), all, OBJECTS_MAX, Some)
            .await
    }

    /// Finds Longhorn's own Node object for the Kubernetes Node `name`.
    pub(crate) async fn longhorn_node(
        &self,
        name: &str,
    ) -> Result<Option<LonghornNode>, AccessRefused> {
        let nodes = self.list_longhorn::<LonghornNode>("Node").await?;
        Ok(nodes
            .into_iter()
            .find(|node| node.metadata.name == name && is_object_name(&node.metadata.namespace)))
    }

    /// Asks Longhorn to move all replicas off a node. Also disables scheduling on the node, because
    /// Longhorn rejects the request otherwise.
    pub async fn evacuate(&self, node: &LonghornNode) -> Result<(), AccessRefused> {
        self.patch_longhorn_node(
            node,
            json!({"allowScheduling": false, "evictionRequested": true}),
        )
        .await
    }

    /// Withdraws the request of [`Self::evacuate`], and restores the node's scheduling setting.
    pub(crate) async fn end_evacuation(
        &self,
        node: &LonghornNode,
        was_schedulable: bool,
    ) -> Result<(), AccessRefused> {
        self.patch_longhorn_node(
            node,
            json!({"allowScheduling": was_schedulable, "evictionRequested": false}),
        )
        .await
    }

    /// Deletes Longhorn's node of a wiped machine, so that Longhorn accepts the machine's new disk
    /// under the same name. Longhorn rejects the deletion while the node has replicas.
    pub(crate) async fn delete_longhorn_node(
        &self,
        node: &LonghornNode,
    ) -> Result<(), AccessRefused> {
        let request = node_requests(node).delete(&node.metadata.name, &DeleteParams::default());
        match self.write(request).await? {
            (status, _) if status.is_success() || status == StatusCode::NOT_FOUND => Ok(()),
            (status, body) => Err(self.rejected(status, &body)),
        }
    }

    async fn patch_longhorn_node(
        &self,
        node: &LonghornNode,
        spec: Value,
    ) -> Result<(), AccessRefused> {
        let change = Patch::Merge(json!({"spec": spec}));
        self.change(node_requests(node).patch(
            &node.metadata.name,
            &PatchParams::default(),
            &change,
        ))
        .await
    }
}

/// Returns a request builder for Longhorn's nodes in the namespace of `node`.
fn node_requests(node: &LonghornNode) -> Request {
    Request::new(format!(
        "{LONGHORN_API}/namespaces/{}/nodes",
        node.metadata.namespace
    ))
}
