//! Reads manifests, Cilium and Nodes from managed clusters in background tasks, so that a slow
//! cluster does not delay the reconciler. The result of the last read is cached.

use crate::access::{Machine, ManifestMode, ReadError};
use crate::controller::runner::address;
use crate::controller::services::Services;
use crate::kit::Waker;
use crate::kit::digest::{Digest, digest};
use crate::kit::memory::Memory;
use crate::runtime::clock;
use ichor_core::cilium::{ControlPlane, PodNetwork};
use ichor_core::cluster::dead_members;
use ichor_core::cluster::nodes::NodeList;
use ichor_core::last_change::trial_record;
use ichor_core::machines::is_running;
use ichor_crds::{ManifestObject, TalosMachine};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;

/// Time after which a cluster is read again although its state is unchanged, because users may have
/// edited objects in the cluster.
pub const MAX_RESULT_AGE: Duration = Duration::from_mins(9);
/// Time limit for one background read of a cluster.
const TIMEOUT: Duration = Duration::from_mins(2);
/// Limits how many reads run at the same time, and thereby the memory that manifests take.
static SLOTS: Semaphore = Semaphore::const_new(2);

/// What a read has found, or why it has failed.
pub type Seen<T> = Arc<Result<T, String>>;

/// Runs one kind of read, and caches the last result for each cluster.
pub struct BackgroundReads<T> {
    last: Memory<LastRead<T>>,
    /// Wakes the cluster's reconciler when a read has finished.
    pub waker: OnceLock<Waker>,
}

/// The latest read of one cluster.
struct LastRead<T> {
    /// Digest of the cluster's state when the read began.
    state: Digest,
    /// When the read finished, or when it began if it is still running.
    updated_at: Instant,
    /// `None` while the read is running.
    result: Option<Seen<T>>,
}

// A derived `Clone` would require `T: Clone`, although the result is behind an `Arc`.
impl<T> Clone for LastRead<T> {
    fn clone(&self) -> Self {
        Self {
            state: self.state,
            updated_at: self.updated_at,
            result: self.result.clone(),
        }
    }
}

/// Returns a digest that changes whenever the bootstrap manifests of a control plane may have
/// changed. Returns `None` if the machine is not running.
pub fn manifests_digest(machine: &TalosMachine) -> Option<Digest> {
    let status = machine.status.as_ref()?;
    if !is_running(machine) {
        return None;
    }
    Some(digest((
        &status.applied_hash,
        &status.talos_version,
        trial_record(machine).is_some(),
    )))
}

impl<T: Send + Sync + 'static> BackgroundReads<T> {
    pub fn new() -> Arc<Self> {
        Arc::new(Self {
            last: Memory::default(),
            waker: OnceLock::new(),
        })
    }

    /// Returns the cached result for the cluster `name`, or `None` while a read is running.
    ///
    /// If there is no result for this `state`, or the result is older than `max_age`, `read` is
    /// started in the background. The reconciler is woken when it has finished.
    pub fn cached_or_start<F>(
        self: &Arc<Self>,
        name: String,
        (state, max_age): (Digest, Duration),
        read: impl FnOnce() -> F,
    ) -> Option<Seen<T>>
    where
        F: Future<Output = Result<T, String>> + Send + 'static,
    {
        if let Some(last) = self.last.get(&name)
            && last.state == state
            && (last.result.is_none() || clock::monotonic() < last.updated_at + max_age)
        {
            return last.result;
        }
        let running = LastRead {
            state,
            updated_at: clock::monotonic(),
            result: None,
        };
        self.last.set(name.clone(), running);
        let reads = Arc::clone(self);
        let read = Box::pin(read());
        tokio::spawn(async move {
            let _slot = SLOTS.acquire().await;
            let result = tokio::time::timeout(TIMEOUT, read)
                .await
                .unwrap_or_else(|_| Err("it does not respond in time".to_owned()));
            if let Err(error) = &result {
                tracing::debug!(
                    cluster = name,
                    error,
                    "the objects of the cluster could not be read"
                );
            }
            reads.last.with_existing(&name, |last| {
                // Discard the result if a read for another state has begun meanwhile.
                if last.state == state {
                    last.updated_at = clock::monotonic();
                    last.result = Some(Arc::new(result));
                }
            });
            if let Some(waker) = reads.waker.get() {
                waker.wake(name);
            }
        });
        None
    }

    /// Forgets a deleted cluster.
    pub fn forget(&self, cluster: &str) {
        self.last.forget(cluster);
    }
}

async fn connect(
    services: &Services,
    cluster: &str,
    machine: &TalosMachine,
) -> Result<Machine, ReadError> {
    let machines = &services.machines;
    let address = address(machine)?;
    let access = machines.minted(&machines.visited(cluster).await?, address)?;
    machines.read(address, access, None).await
}

/// Returns the objects that differ from the bootstrap manifests of a control plane.
pub async fn manifests(
    services: Arc<Services>,
    cluster: String,
    machine: TalosMachine,
) -> Result<Vec<ManifestObject>, String> {
    let read = async {
        connect(&services, &cluster, &machine)
            .await?
            .manifests()
            .await
    };
    let manifests = read.await.map_err(ReadError::message)?;
    let outcome = async {
        services
            .machines
            .administrator(&cluster, None)
            .await?
            .manifests(manifests, ManifestMode::Compare)
            .await
    };
    outcome
        .await
        .map(|outcome| outcome.objects)
        .map_err(|error| error.to_string())
}

/// Reads the state of Cilium from the Kubernetes API, and the settings that matter to Cilium from
/// the control plane `machine`.
pub async fn cilium(
    services: Arc<Services>,
    cluster: String,
    machine: TalosMachine,
) -> Result<(PodNetwork, ControlPlane), String> {
    let read = async {
        connect(&services, &cluster, &machine)
            .await?
            .control_plane()
            .await
    };
    let control_plane = read.await.map_err(ReadError::message)?;
    let found = async {
        services
            .machines
            .administrator(&cluster, None)
            .await?
            .cilium()
            .await
    };
    let found = found.await.map_err(|error| error.to_string())?;
    Ok((found, control_plane))
}

/// The Nodes of a cluster, and the members of its etcd.
pub struct NodesAndMembers {
    pub nodes: NodeList,
    /// `None` if no control plane lists the members.
    pub etcd: Option<dead_members::Reading>,
}

/// Lists the cluster's Nodes, and the members of its etcd.
pub async fn nodes(
    services: Arc<Services>,
    cluster: String,
    control_planes: Vec<TalosMachine>,
) -> Result<NodesAndMembers, String> {
    let machines = &services.machines;
    let cluster = machines
        .visited(&cluster)
        .await
        .map_err(ReadError::message)?;
    let nodes = machines
        .all_nodes(&cluster)
        .await
        .map_err(|error| error.to_string())?;
    let etcd = Box::pin(machines.memberships(&cluster, &control_planes)).await;
    Ok(NodesAndMembers { nodes, etcd })
}
