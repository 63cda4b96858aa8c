//! Compares the objects of clusters with their bootstrap manifests. This runs beside the reconciler, which a slow cluster must not delay.

use crate::access::{ManifestMode, ReadError};
use crate::controller::runner::address;
use crate::controller::services::Services;
use crate::kit::Waker;
use crate::kit::digest::{Digest, digest};
use crate::kit::memory::Memory;
use crate::runtime::clock;
use ichor_core::machines::is_running;
use ichor_core::manifests::source;
use ichor_core::operation::is_over;
use ichor_crds::{ManifestObject, TalosCluster, TalosMachine, TalosOperation};
use kube::ResourceExt as _;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;

/// Time after which an unchanged cluster is compared again, because people edit its objects.
const AGAIN: Duration = Duration::from_mins(9);
/// Time limit of a comparison.
const TIMEOUT: Duration = Duration::from_mins(2);
/// Limits the memory for manifests.
static SLOTS: Semaphore = Semaphore::const_new(2);

/// The last comparison of a cluster.
#[derive(Clone, Debug)]
struct Look {
    state: Digest,
    began: Instant,
    found: Option<Vec<ManifestObject>>,
}

/// The comparisons of all clusters.
#[derive(Default)]
pub struct Manifests {
    looks: Memory<Look>,
    /// Wakes the reconciler of a cluster.
    pub waker: OnceLock<Waker>,
}

/// Returns what changes when a control plane may have other manifests.
pub fn state(machine: &TalosMachine) -> Option<Digest> {
    let status = machine.status.as_ref().filter(|_| is_running(machine))?;
    Some(digest((
        &status.applied_hash,
        &status.talos_version,
        status.trial.is_some(),
    )))
}

impl Manifests {
    /// Returns the objects that differ, if they are known. Begins another comparison if one is due.
    pub fn look(
        self: &Arc<Self>,
        services: &Arc<Services>,
        cluster: &TalosCluster,
        control_planes: &[&TalosMachine],
        operations: &[&TalosOperation],
    ) -> Option<Vec<ManifestObject>> {
        let approved = control_planes.iter().copied().filter(|it| it.is_approved());
        let machine = source(approved).filter(|it| is_running(it))?;
        let ended = operations.iter().filter(|it| is_over(it)).count();
        let (name, state) = (
            cluster.name_any(),
            digest((&cluster.metadata.uid, state(machine), ended)),
        );
        if let Some(last) = self
            .looks
            .get(&name)
            .filter(|it| it.state == state && clock::monotonic() < it.began + AGAIN)
        {
            return last.found;
        }
        self.looks.set(
            name.clone(),
            Look {
                state,
                began: clock::monotonic(),
                found: None,
            },
        );
        let (all, services, machine) = (Arc::clone(self), Arc::clone(services), machine.clone());
        tokio::spawn(async move {
            let _slot = SLOTS.acquire().await;
            match tokio::time::timeout(TIMEOUT, Box::pin(compare(&services, &name, &machine))).await
            {
                Ok(Ok(found)) => {
                    all.looks.known(&name, |it| {
                        if it.state == state {
                            it.found = Some(found);
                        }
                    });
                    all.waker.get().inspect(|it| it.wake(name));
                }
                failed => tracing::debug!(
                    cluster = name,
                    ?failed,
                    "the manifests could not be compared"
                ),
            }
        });
        None
    }

    /// Forgets a deleted cluster.
    pub fn forget(&self, cluster: &str) {
        self.looks.forget(cluster);
    }
}

async fn compare(
    services: &Services,
    cluster: &str,
    machine: &TalosMachine,
) -> Result<Vec<ManifestObject>, String> {
    let machines = &services.machines;
    let read = async {
        let address = address(machine)?;
        let access = machines.minted(&machines.visited(cluster).await?, address)?;
        machines
            .read(address, access, None)
            .await?
            .into_fresh()
            .manifests()
            .await
    };
    let manifests = read.await.map_err(|it: ReadError| it.message())?;
    let outcome = async {
        machines
            .administrator(cluster, None)
            .await?
            .manifests(manifests, ManifestMode::Compare)
            .await
    };
    outcome
        .await
        .map(|it| it.objects)
        .map_err(|it| it.to_string())
}
