//! Reads where the data of a cluster is, and asks Longhorn to move the replicas of a node.

use super::{AccessRefused, Nodes};
use http::StatusCode;
use ichor_core::cluster::volumes::objects::{
    CephDaemon, LocalVolume, LonghornNode, PersistentVolume,
};
use ichor_core::cluster::volumes::{Impact, Inventory, Wipe};
use ichor_crds::is_object_name;
use kube::api::{DeleteParams, ListParams, Patch, PatchParams};
use kube::core::Request;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

const LONGHORN: &str = "/apis/longhorn.io/v1beta2";
/// Objects per page. These are smaller than Nodes, and there may be more.
const PAGE: u32 = 250;
/// Maximum number of objects of each kind.
const OBJECTS_MAX: usize = 100_000;

impl Nodes {
    /// Determines what a wipe does to the data of the cluster.
    pub async fn impact(&self, wipe: &Wipe) -> Result<Impact, AccessRefused> {
        if wipe.nodes.is_empty() {
            return Ok(Impact::default());
        }
        let is_wiped = |it: &LocalVolume| it.nodes.iter().any(|node| wipe.has_node(node));
        let mut of_longhorn = Vec::new();
        let keep = |it: PersistentVolume| {
            of_longhorn.extend(it.claim_of_longhorn());
            it.into_local().filter(is_wiped)
        };
        let all = ListParams::default().limit(PAGE);
        let local = self.list("/api/v1/persistentvolumes", all, OBJECTS_MAX, keep);
        let daemons = ListParams::default().labels(CephDaemon::LABELS);
        let ceph = self.list("/apis/apps/v1/deployments", daemons, OBJECTS_MAX, Some);
        let replicas = async { Ok(self.replicas(wipe).await) };
        let (local, ceph, replicas) = tokio::try_join!(local, ceph, replicas)?;
        // Kubernetes has answered, so a fault of Longhorn must not make the loss unknown.
        let mut inventory = replicas.unwrap_or_else(|error| {
            tracing::warn!(%error, "Longhorn does not say where its replicas are");
            Inventory {
                unplaced: of_longhorn,
                ..Inventory::default()
            }
        });
        (inventory.local, inventory.ceph) = (local, ceph);
        Ok(Impact::of(wipe, &inventory))
    }

    /// Reads the part of the inventory that Longhorn has.
    async fn replicas(&self, wipe: &Wipe) -> Result<Inventory, AccessRefused> {
        let mut inventory = Inventory {
            replicas: self.longhorn("Replica").await?,
            ..Inventory::default()
        };
        if inventory.replicas.iter().any(|it| wipe.has_node(it.node())) {
            (inventory.volumes, inventory.nodes, inventory.settings) = tokio::try_join!(
                self.longhorn("Volume"),
                self.longhorn("Node"),
                self.longhorn("Setting")
            )?;
        }
        Ok(inventory)
    }

    /// Lists the objects of a kind of Longhorn, if that is installed.
    async fn longhorn<T: DeserializeOwned>(&self, kind: &str) -> Result<Vec<T>, AccessRefused> {
        let Some(resource) = self.resource(LONGHORN, kind).await? else {
            return Ok(Vec::new());
        };
        let all = ListParams::default().limit(PAGE);
        self.list(
            &format!("{LONGHORN}/{}", resource.name),
            all,
            OBJECTS_MAX,
            Some,
        )
        .await
    }

    /// Finds the node of Longhorn for a Kubernetes Node.
    pub async fn longhorn_node(&self, name: &str) -> Result<Option<LonghornNode>, AccessRefused> {
        let mut all = self.longhorn::<LonghornNode>("Node").await?.into_iter();
        Ok(all.find(|it| it.metadata.name == name && is_object_name(&it.metadata.namespace)))
    }

    /// Asks Longhorn to move the replicas of a node. It refuses that while the node allows scheduling.
    pub async fn evacuate(&self, node: &LonghornNode) -> Result<(), AccessRefused> {
        self.set_longhorn(
            node,
            json!({"allowScheduling": false, "evictionRequested": true}),
        )
        .await
    }

    /// Takes that back.
    pub async fn end_evacuation(
        &self,
        node: &LonghornNode,
        was_schedulable: bool,
    ) -> Result<(), AccessRefused> {
        self.set_longhorn(
            node,
            json!({"allowScheduling": was_schedulable, "evictionRequested": false}),
        )
        .await
    }

    /// Deletes the node of a wiped machine, so that Longhorn accepts its new disk under the same name. Longhorn refuses while it has replicas.
    pub async fn delete_longhorn_node(&self, node: &LonghornNode) -> Result<(), AccessRefused> {
        let request = requests(node).delete(&node.metadata.name, &DeleteParams::default());
        match self.write(request).await? {
            (status, _) if status.is_success() || status == StatusCode::NOT_FOUND => Ok(()),
            (status, body) => Err(self.rejected(status, &body)),
        }
    }

    async fn set_longhorn(&self, node: &LonghornNode, spec: Value) -> Result<(), AccessRefused> {
        let change = Patch::Merge(json!({"spec": spec}));
        self.change(requests(node).patch(&node.metadata.name, &PatchParams::default(), &change))
            .await
    }
}

fn requests(node: &LonghornNode) -> Request {
    Request::new(format!(
        "{LONGHORN}/namespaces/{}/nodes",
        node.metadata.namespace
    ))
}
