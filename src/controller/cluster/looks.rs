//! Reads the objects of clusters. This runs beside the reconciler, which a slow cluster must not delay.

use crate::access::{Machine, ManifestMode, ReadError};
use crate::controller::runner::address;
use crate::controller::services::Services;
use crate::kit::Waker;
use crate::kit::digest::{Digest, digest};
use crate::kit::memory::Memory;
use crate::runtime::clock;
use ichor_core::cilium::{ControlPlane, Found};
use ichor_core::cluster::nodes::NodeList;
use ichor_core::last_change::trial_record;
use ichor_core::machines::is_running;
use ichor_crds::{ManifestObject, TalosMachine};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;

/// Time after which an unchanged cluster is read again, because people edit its objects.
pub const AGAIN: Duration = Duration::from_mins(9);
/// Time limit of a look.
const TIMEOUT: Duration = Duration::from_mins(2);
/// Limits the memory for manifests.
static SLOTS: Semaphore = Semaphore::const_new(2);

/// What a look has found, or why it has failed.
pub type Seen<T> = Arc<Result<T, String>>;

/// The last look at each cluster: for which state and when it began, and its result.
pub struct Looks<T> {
    last: Memory<(Digest, Instant, Option<Seen<T>>)>,
    /// Wakes the reconciler of a cluster.
    pub waker: OnceLock<Waker>,
}

/// Returns what changes when a control plane may have other manifests.
pub fn state(machine: &TalosMachine) -> Option<Digest> {
    let status = machine.status.as_ref().filter(|_| is_running(machine))?;
    Some(digest((
        &status.applied_hash,
        &status.talos_version,
        trial_record(machine).is_some(),
    )))
}

impl<T: Send + Sync + 'static> Looks<T> {
    pub fn new() -> Arc<Self> {
        Arc::new(Self {
            last: Memory::default(),
            waker: OnceLock::new(),
        })
    }

    /// Returns the result for this state if it is known. Begins another look if the last one is older than `again`.
    pub fn look<F>(
        self: &Arc<Self>,
        name: String,
        (state, again): (Digest, Duration),
        read: impl FnOnce() -> F,
    ) -> Option<Seen<T>>
    where
        F: Future<Output = Result<T, String>> + Send + 'static,
    {
        if let Some((_, _, seen)) = self
            .last
            .get(&name)
            .filter(|it| it.0 == state && (it.2.is_none() || clock::monotonic() < it.1 + again))
        {
            return seen;
        }
        self.last
            .set(name.clone(), (state, clock::monotonic(), None));
        let (all, read) = (Arc::clone(self), Box::pin(read()));
        tokio::spawn(async move {
            let _slot = SLOTS.acquire().await;
            let seen = tokio::time::timeout(TIMEOUT, read)
                .await
                .unwrap_or_else(|_| Err("it does not respond in time".to_owned()));
            if let Err(error) = &seen {
                tracing::debug!(
                    cluster = name,
                    error,
                    "the objects of the cluster could not be read"
                );
            }
            all.last.known(&name, |it| {
                if it.0 == state {
                    (it.1, it.2) = (clock::monotonic(), Some(Arc::new(seen)));
                }
            });
            all.waker.get().inspect(|it| it.wake(name));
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
    let (machines, address) = (&services.machines, address(machine)?);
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
        .map(|it| it.objects)
        .map_err(|it| it.to_string())
}

/// Returns what the cluster and a control plane say about Cilium.
pub async fn cilium(
    services: Arc<Services>,
    cluster: String,
    machine: TalosMachine,
) -> Result<(Found, ControlPlane), String> {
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
    Ok((found.await.map_err(|it| it.to_string())?, control_plane))
}

/// Lists the cluster's Nodes.
pub async fn nodes(services: Arc<Services>, cluster: String) -> Result<NodeList, String> {
    let cluster = services
        .machines
        .visited(&cluster)
        .await
        .map_err(ReadError::message)?;
    services
        .machines
        .all_nodes(&cluster)
        .await
        .map_err(|error| error.to_string())
}
