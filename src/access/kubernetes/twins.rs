//! Finds Nodes with the same system UUID. The API server cannot select by it, so all Nodes are listed. Concurrent searches share a list, but only
//! one that begins after them [read-live-before-acting].

use super::object::Node;
use super::own::NAME_MAX;
use super::{AccessRefused, NODES, Nodes};
use ichor_core::node::identity::has_uuid_of;
use ichor_crds::SystemUuid;
use ichor_crds::text::quoted;
use kube::api::ListParams;
use tokio::sync::Mutex;
use tokio::sync::oneshot::{self, error::TryRecvError};

/// The searches in one cluster.
#[derive(Default)]
pub(super) struct Searches {
    /// Searches waiting for the next list request.
    pending: Mutex<Vec<Search>>,
    /// Searches served by the current list request, whose caller holds the lock. If that caller is cancelled, the next request serves them.
    listing: Mutex<Vec<Search>>,
}

struct Search {
    node: String,
    machine: SystemUuid,
    twin: Option<String>,
    result: oneshot::Sender<Option<String>>,
}

impl Nodes {
    /// Returns the quoted name of another Node than `node` that has the system UUID of a machine.
    pub(super) async fn find_twin(
        &self,
        node: &str,
        machine: SystemUuid,
    ) -> Result<Option<String>, AccessRefused> {
        let (result, mut found) = oneshot::channel();
        self.searches.pending.lock().await.push(Search {
            node: node.to_owned(),
            machine,
            twin: None,
            result,
        });
        let mut listing = self.searches.listing.lock().await;
        let mut twin = found.try_recv();
        if matches!(twin, Err(TryRecvError::Empty)) {
            self.search_all(&mut listing).await?;
            twin = found.try_recv();
        }
        twin.map_err(|_| self.unavailable("a shared list of Nodes failed"))
    }

    /// Completes all pending searches with one list. If it fails, they all fail.
    async fn search_all(&self, searches: &mut Vec<Search>) -> Result<(), AccessRefused> {
        searches.extend(std::mem::take(&mut *self.searches.pending.lock().await));
        searches.retain(|search| !search.result.is_closed());
        let compare = |other: Node| {
            let (name, uuid) = (other.metadata.name, other.status.node_info.system_uuid);
            for search in &mut *searches {
                if name != search.node && has_uuid_of(&uuid, Some(search.machine)) {
                    search.twin.get_or_insert_with(|| quoted(&name, NAME_MAX));
                }
            }
            searches.iter().all(|it| it.twin.is_some()).then_some(())
        };
        let outcome = self.list(NODES, ListParams::default(), 1, compare).await;
        let ended = std::mem::take(searches);
        outcome?;
        for search in ended {
            // The caller may have stopped waiting.
            search.result.send(search.twin).ok();
        }
        Ok(())
    }
}
