//! Finds Nodes with the same system UUID. The API server cannot select by it, so all Nodes are listed. Concurrent searches share a list that
//! begins after them [read-live-before-acting].
//!
//! A rollout would list a large cluster several times for each batch. So a cordon or a drain uses the last list for a minute, if that has its
//! Node and the cluster still has the same number of Nodes. It misses a twin that has replaced another Node in that minute. A deletion always lists.

use super::list::NODES_MAX;
use super::object::{NAME_MAX, Node};
use super::{AccessRefused, NODES, Nodes};
use crate::runtime::clock;
use ichor_core::cluster::nodes::NodeList;
use ichor_core::talos::identity::has_uuid_of;
use ichor_crds::SystemUuid;
use ichor_crds::text::{bounded, quoted};
use kube::api::ListParams;
use std::time::{Duration, Instant};
use tokio::sync::Mutex;

/// Time for which a list may be used again.
const RECENT: Duration = Duration::from_mins(1);

/// How new the list of Nodes must be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Freshness {
    /// It begins after the search.
    Live,
    /// It may be a recent one.
    Recent,
}

/// The last list of one cluster. Its lock is held during a request.
#[derive(Default)]
pub(super) struct Searches(Mutex<Option<Census>>);

struct Census {
    listed_at: Instant,
    /// When the number of Nodes was last found unchanged.
    counted_at: Instant,
    /// The names and system UUIDs of the Nodes.
    nodes: Vec<(String, String)>,
}

impl Census {
    fn twin(&self, node: &str, machine: SystemUuid) -> Option<String> {
        let mut others = self.nodes.iter().filter(|(name, _)| name != node);
        let (name, _) = others.find(|(_, uuid)| has_uuid_of(uuid, Some(machine)))?;
        Some(quoted(name, NAME_MAX))
    }
}

impl Nodes {
    /// Lists all Nodes.
    pub async fn all(&self) -> Result<NodeList, AccessRefused> {
        let mut full = Vec::new();
        let keep = |node: Node| {
            let name = bounded(&node.metadata.name, NAME_MAX);
            if node.has_disk_pressure() {
                full.push(name.clone());
            }
            Some((name, bounded(&node.status.node_info.system_uuid, 64)))
        };
        let identities = self
            .list(NODES, ListParams::default(), NODES_MAX, keep)
            .await?;
        Ok(NodeList { identities, full })
    }

    /// Returns the quoted name of another Node than `node` that has the system UUID of a machine.
    pub(super) async fn find_twin(
        &self,
        node: &str,
        machine: SystemUuid,
        freshness: Freshness,
    ) -> Result<Option<String>, AccessRefused> {
        let asked_at = clock::monotonic();
        let mut last = self.searches.0.lock().await;
        let now = clock::monotonic();
        if let Some(census) = &mut *last {
            let twin = census.twin(node, machine);
            if census.listed_at >= asked_at {
                return Ok(twin);
            }
            let is_known = census.nodes.iter().any(|(name, _)| name == node);
            let may_reuse = freshness == Freshness::Recent
                && is_known
                && twin.is_none()
                && now < census.listed_at + RECENT;
            if may_reuse && census.counted_at >= asked_at {
                return Ok(None);
            }
            if may_reuse && self.count(NODES).await? == Some(census.nodes.len()) {
                census.counted_at = now;
                return Ok(None);
            }
        }
        let nodes = self.all().await?.identities;
        let census = last.insert(Census {
            listed_at: now,
            counted_at: now,
            nodes,
        });
        Ok(census.twin(node, machine))
    }
}
