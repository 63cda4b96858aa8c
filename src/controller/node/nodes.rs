//! The Kubernetes Node of a machine.

use super::clusters::Managed;
use super::kubernetes::{AccessRefused, NODES, Nodes, OwnNode, SeenNode};
use super::machines::Machines;
use crate::controller::kit::Stored;
use crate::runtime::fence::Fence;
use ichor_crds::text::bounded;
use ichor_crds::{SystemUuid, TalosCluster};
use kube::api::ListParams;
use kube::core::PartialObjectMeta;

/// Maximum number of Nodes that are listed.
const NODES_MAX: usize = 20_000;

fn without_bundle(cluster: &str, why: String) -> AccessRefused {
    AccessRefused::Bundle {
        cluster: cluster.to_owned(),
        why,
    }
}

impl Machines {
    /// Returns a managed cluster with its secrets, for access to its Kubernetes API.
    pub async fn cluster(&self, name: &str) -> Result<Managed, AccessRefused> {
        let managed = self.clusters.managed(self.named(name)?).await;
        managed.map_err(|error| without_bundle(name, error.to_string()))
    }

    fn named(&self, name: &str) -> Result<Stored<TalosCluster>, AccessRefused> {
        let missing = || without_bundle(name, "the TalosCluster no longer exists".to_owned());
        self.clusters.named(name).ok_or_else(missing)
    }

    /// Finds the Node of a machine by its name and system UUID. With a disruption `lock`, the Node is only changed while the lock is held. Calls at
    /// the same time share a read of the secrets.
    pub async fn own_node(
        &self,
        cluster: &str,
        name: Option<&str>,
        uuid: Option<SystemUuid>,
        lock: Option<Fence>,
    ) -> Result<(Nodes, OwnNode), AccessRefused> {
        let managed = self.clusters.visited(self.named(cluster)?).await;
        let cluster = managed.map_err(|error| without_bundle(cluster, error.to_string()))?;
        let Some((name, uuid)) = name.zip(uuid) else {
            return Err(AccessRefused::NotOwn {
                cluster: cluster.name,
                node: name.unwrap_or_default().to_owned(),
                why: "the name or the UUID of the machine is not known".to_owned(),
            });
        };
        let nodes = self.nodes(&cluster, lock)?;
        let node = nodes.own(name, uuid).await?;
        Ok((nodes, node))
    }

    /// Lists the names of a cluster's Nodes.
    pub async fn node_names(&self, cluster: &Managed) -> Result<Vec<String>, AccessRefused> {
        let name = |node: PartialObjectMeta| Some(bounded(&node.metadata.name?, 253));
        let nodes = self.kubernetes.nodes(cluster)?;
        nodes
            .list(NODES, ListParams::default(), NODES_MAX, name)
            .await
    }

    /// Reads the Node with this name.
    pub async fn node(
        &self,
        cluster: &Managed,
        name: &str,
    ) -> Result<Option<SeenNode>, AccessRefused> {
        self.kubernetes.nodes(cluster)?.get(name).await
    }
}
