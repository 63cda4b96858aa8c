//! Finds twins, which are Nodes with the same system UUID.
//!
//! The API server cannot select Nodes by system UUID, so a search lists all Nodes. Concurrent
//! searches share one list, provided that the listing started after they did
//! [read-live-before-acting].
//!
//! A rollout would list a large cluster several times for each batch. So a cordon or a drain reuses
//! the last list for up to a minute, if the list contains its Node and the number of Nodes is
//! unchanged. Such a search misses a twin that has replaced another Node within that minute. A
//! search before the deletion of a Node never reuses an earlier list.

use super::list::NODES_MAX;
use super::object::{NAME_MAX, Node};
use super::{AccessRefused, NODES, Nodes};
use crate::runtime::clock;
use ichor_core::cluster::nodes::{NodeList, ReadyNode};
use ichor_core::talos::identity::has_uuid_of;
use ichor_crds::SystemUuid;
use ichor_crds::text::{bounded, quoted};
use kube::api::ListParams;
use std::time::{Duration, Instant};
use tokio::sync::Mutex;

/// Time for which a list may be used again.
const MAX_LIST_AGE: Duration = Duration::from_mins(1);

/// How new the list of Nodes must be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Freshness {
    /// The listing must have started after the search.
    Live,
    /// An earlier list may be reused for the time [`MAX_LIST_AGE`].
    Recent,
}

/// The last list of one cluster's Nodes. The lock is held while a list is requested, so concurrent
/// searches wait for that request.
#[derive(Default)]
pub(super) struct Searches(Mutex<Option<Listing>>);

/// One list of all Nodes.
struct Listing {
    /// When the listing started.
    listed_at: Instant,
    /// When the number of Nodes was last found unchanged.
    counted_at: Instant,
    /// The names and system UUIDs of the Nodes.
    nodes: Vec<(String, String)>,
}

impl Listing {
    fn twin(&self, node: &str, machine: SystemUuid) -> Option<String> {
        let (name, _) = self
            .nodes
            .iter()
            .find(|(name, uuid)| name != node && has_uuid_of(uuid, Some(machine)))?;
        Some(quoted(name, NAME_MAX))
    }
}

impl Nodes {
    /// Lists all Nodes with their system UUIDs, and which of them have disk pressure.
    pub(crate) async fn node_list(&self) -> Result<NodeList, AccessRefused> {
        /// Maximum number of addresses that are kept for one Node.
        const ADDRESSES_MAX: usize = 8;
        let mut full = Vec::new();
        let mut ready = Vec::new();
        let keep = |node: Node| {
            let name = bounded(&node.metadata.name, NAME_MAX);
            if node.has_disk_pressure() {
                full.push(name.clone());
            }
            if node.reports_ready("True") {
                let addresses = node
                    .status
                    .addresses
                    .iter()
                    .filter_map(|entry| entry.address.parse().ok())
                    .take(ADDRESSES_MAX)
                    .collect();
                ready.push(ReadyNode {
                    name: name.clone(),
                    addresses,
                });
            }
            Some((name, bounded(&node.status.node_info.system_uuid, 64)))
        };
        let identities = self
            .list(NODES, ListParams::default(), NODES_MAX, keep)
            .await?;
        Ok(NodeList {
            identities,
            full,
            ready,
        })
    }

    /// Looks for a Node other than `node` with the system UUID `machine`, and returns its quoted
    /// name.
    pub(super) async fn find_twin(
        &self,
        node: &str,
        machine: SystemUuid,
        freshness: Freshness,
    ) -> Result<Option<String>, AccessRefused> {
        let search_started_at = clock::monotonic();
        let mut last = self.searches.0.lock().await;
        let now = clock::monotonic();
        if let Some(listing) = &mut *last {
            let twin = listing.twin(node, machine);
            // Another search started this listing while this search waited for the lock.
            if listing.listed_at >= search_started_at {
                return Ok(twin);
            }
            let contains_node = listing.nodes.iter().any(|(name, _)| name == node);
            let may_reuse = freshness == Freshness::Recent
                && contains_node
                && twin.is_none()
                && now < listing.listed_at + MAX_LIST_AGE;
            // Another search has counted the Nodes while this search waited for the lock.
            if may_reuse && listing.counted_at >= search_started_at {
                return Ok(None);
            }
            if may_reuse && self.count(NODES).await? == Some(listing.nodes.len()) {
                listing.counted_at = now;
                return Ok(None);
            }
        }
        let nodes = self.node_list().await?.identities;
        let listing = last.insert(Listing {
            listed_at: now,
            counted_at: now,
            nodes,
        });
        Ok(listing.twin(node, machine))
    }
}
