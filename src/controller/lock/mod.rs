//! The disruption lock of a cluster. Only one request at a time may stop or remove machines of the cluster [one-disruption-at-a-time].
//!
//! [`DisruptionLocks::acquire_disruptive_lock`] is the only way to acquire the Lease of a cluster. It reads three things from the API
//! server, in this order: whether the cluster is being shut down, whether a machine is in transition, and whether another request
//! holds the Lease. The second check also covers the time after a crash, when the Lease of the dead holder has expired but its machine is
//! still leaving. A worker needs no Lease, so only the first check applies to it: [`DisruptionLocks::check_shutdown`].
//!
//! The Lease remembers its holder until that releases it. So if the request of the holder is deleted, whether a controller runs or not,
//! other requests still wait for as long as its machine may be leaving.

mod abandoned;
mod lease;
mod shutdown;
mod transition;

#[cfg(test)]
mod tests;

use crate::access::ReadError;
use crate::runtime::clock;
use crate::runtime::elector::Attempt;
use crate::runtime::fence::Fence;
use crate::runtime::lease::{Observed, observe};
use futures::future::join_all;
use ichor_core::cluster::disruption::Transition;
use ichor_core::talos::calls::{Cause, ReadFailure};
use k8s_openapi::api::coordination::v1::Lease;
use kube::{Api, Client};
use lease::DisruptionLease;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};
use std::time::Duration;
use tokio::time::MissedTickBehavior;
use tokio_util::sync::CancellationToken;
use transition::TransitionSource;

/// The request that a lock is held for.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Purpose {
    /// Kind and name, such as `machinereclaim/reclaim-x7k2p`.
    pub name: String,
    /// UID of the object.
    pub uid: String,
}

impl Purpose {
    /// The holder in the Lease. It has the UID, because another request may get the same name.
    fn identity(&self) -> String {
        format!("{} {}", self.name, self.uid)
    }
}

/// The reason why a lock could not be acquired.
#[derive(Debug, thiserror::Error)]
pub enum Blocked {
    /// The cluster is being shut down (record 0067, decision 3).
    #[error(
        "{by} is shutting down cluster {cluster}, and other requests must wait until it is completed; delete it if it cannot finish"
    )]
    ShuttingDown {
        /// The cluster.
        cluster: String,
        /// The operation.
        by: String,
    },
    /// A machine of the cluster is in transition.
    #[error("{by} is rebooting or removing a machine of cluster {cluster}")]
    Transitioning {
        /// The cluster.
        cluster: String,
        /// The request.
        by: String,
    },
    /// Another request holds the lock.
    #[error("{by} holds the disruption lock of cluster {cluster}")]
    Held {
        /// The cluster.
        cluster: String,
        /// The holder.
        by: String,
    },
    /// The API server did not answer, or rejected the request.
    #[error("the disruption lock cannot be read or written: {0}")]
    Kubernetes(#[from] kube::Error),
}

impl From<Blocked> for ReadError {
    fn from(blocked: Blocked) -> Self {
        let text = blocked.to_string();
        let cause = match blocked {
            Blocked::Kubernetes(error) => return error.into(),
            Blocked::ShuttingDown { .. } => Cause::ClusterShuttingDown,
            Blocked::Transitioning { .. } => Cause::ClusterTransitioning,
            Blocked::Held { .. } => Cause::ClusterLocked,
        };
        Self::Machine(ReadFailure::new(cause, text))
    }
}

/// A cluster, and the request that needs its lock.
type Key = (String, Purpose);

/// The disruption locks that this process holds.
pub struct DisruptionLocks {
    leases: Api<Lease>,
    operations: shutdown::Operations,
    transitions: RwLock<Vec<Arc<dyn TransitionSource>>>,
    /// Time after which a lock expires if it is not renewed.
    duration: Duration,
    /// The Leases that are held, and those that may be held because the API server did not answer.
    held: Mutex<HashMap<Key, Arc<DisruptionLease>>>,
    /// The Leases that could not be acquired yet, by cluster, as this process saw them last. The Lease of a dead holder expires when it has
    /// not changed for its whole duration.
    observed: Mutex<HashMap<String, Observed>>,
    /// The reboots whose requests were deleted, by cluster.
    abandoned: Mutex<HashMap<String, abandoned::Abandoned>>,
}

impl std::fmt::Debug for DisruptionLocks {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("DisruptionLocks")
            .field(&self.held().len())
            .finish()
    }
}

impl DisruptionLocks {
    /// Creates the locks for the clusters of a namespace. A lock expires after `duration` if it is not renewed.
    pub fn new(client: &Client, namespace: &str, duration: Duration) -> Self {
        Self {
            leases: Api::namespaced(client.clone(), namespace),
            operations: shutdown::operations(client, namespace),
            transitions: RwLock::default(),
            duration,
            held: Mutex::default(),
            observed: Mutex::default(),
            abandoned: Mutex::default(),
        }
    }

    /// Registers a kind whose objects can stop machines, or remove control planes from clusters. `longest` is the maximum time that this takes.
    pub fn register<K: Transition>(&self, client: &Client, namespace: &str, longest: Duration) {
        // The last renewal of a lock may be older than the call that removes the control plane.
        let longest = longest + self.duration;
        let source = Arc::new(transition::Objects::<K>::new(client, namespace, longest));
        let mut all = self
            .transitions
            .write()
            .unwrap_or_else(PoisonError::into_inner);
        all.push(source);
    }

    /// Acquires the lock of `cluster`, or keeps it if this request already holds it. So a new leader immediately continues with the
    /// requests of the last one. The fence gives the time until which the holder may act. The lock is renewed until
    /// [`DisruptionLocks::release`].
    pub async fn acquire_disruptive_lock(
        &self,
        cluster: &str,
        purpose: &Purpose,
    ) -> Result<Fence, Blocked> {
        let held_by = |by: String| Blocked::Held {
            cluster: cluster.to_owned(),
            by,
        };
        self.check_shutdown(cluster, purpose).await?;
        // No other request can have begun a transition since this one acquired the lock, and finding one lists all machines.
        if let Some(fence) = self.fence(cluster, purpose) {
            return Ok(fence);
        }
        if let Some(by) = self.in_transition(purpose, cluster).await? {
            return Err(Blocked::Transitioning {
                cluster: cluster.to_owned(),
                by,
            });
        }
        let key = (cluster.to_owned(), purpose.clone());
        let lease = self.held().get(&key).cloned();
        let lease = lease.unwrap_or_else(|| self.new_lease(&key));
        let attempt = lease.acquire().await;
        if matches!(attempt, Ok(Attempt::Held) | Err(_)) {
            self.held().insert(key, Arc::clone(&lease));
        }
        match attempt? {
            Attempt::Held => {
                self.observed().remove(cluster);
                Ok(lease.fence())
            }
            Attempt::HeldBy(by) => Err(held_by(by)),
            Attempt::Raced => Err(held_by("another request".to_owned())),
        }
    }

    /// Fails while `cluster` is being shut down (record 0067, decision 3).
    pub async fn check_shutdown(&self, cluster: &str, purpose: &Purpose) -> Result<(), Blocked> {
        match shutdown::mark(&self.operations, purpose, cluster).await? {
            Some(by) => Err(Blocked::ShuttingDown {
                cluster: cluster.to_owned(),
                by,
            }),
            None => Ok(()),
        }
    }

    /// Finds another object that is stopping or removing a machine of `cluster`, or was deleted while it did.
    async fn in_transition(
        &self,
        purpose: &Purpose,
        cluster: &str,
    ) -> Result<Option<String>, kube::Error> {
        if let Some(by) = self.abandoned_by(cluster, purpose) {
            return Ok(Some(by));
        }
        let all = self.transitions.read();
        let all = all.unwrap_or_else(PoisonError::into_inner).clone();
        let lease = self.observe(cluster).await?;
        for source in all {
            let found = source.find_other(purpose, cluster, lease.as_ref()).await?;
            if let Some(by) = found {
                return Ok(Some(by));
            }
        }
        Ok(None)
    }

    /// Reads the Lease of `cluster`.
    async fn observe(&self, cluster: &str) -> Result<Option<Observed>, kube::Error> {
        let lease = self.leases.get_opt(&lease::name(cluster)).await?;
        let mut all = self.observed();
        let last = all.remove(cluster);
        let observed = lease.map(|lease| observe(last, &lease, clock::monotonic()));
        all.extend(observed.clone().map(|it| (cluster.to_owned(), it)));
        Ok(observed)
    }

    /// Whether this request holds the lock of `cluster`.
    pub fn holds(&self, cluster: &str, purpose: &Purpose) -> bool {
        self.fence(cluster, purpose).is_some()
    }

    /// Returns the fence of the lock of `cluster` if this request holds it.
    pub fn fence(&self, cluster: &str, purpose: &Purpose) -> Option<Fence> {
        let key = (cluster.to_owned(), purpose.clone());
        let fence = self.held().get(&key)?.fence();
        fence.deadline().is_ok().then_some(fence)
    }

    /// Stops renewing the locks of a request that was deleted while its machine may still be leaving. They are not released, so other
    /// requests wait for the maximum duration of a removal.
    pub fn stop_renewing(&self, purpose: &Purpose) {
        let leases = self.leases_of(purpose).into_iter();
        // A lock that is not needed is still released.
        for (key, lease) in leases.filter(|(_, lease)| lease.is_needed()) {
            self.held().remove(&key);
            lease.fence().close();
        }
    }

    /// Releases the locks of a request. If that fails, [`DisruptionLocks::renew`] tries again: once the request is deleted, others would
    /// wait for as long as its machine may be leaving.
    pub async fn release(&self, purpose: &Purpose) {
        for (_, lease) in self.leases_of(purpose) {
            lease.release().await;
        }
        self.forget_released();
    }

    /// Renews all locks until `stop`. They are not released then: their machines are still leaving, and the next leader continues with the
    /// same requests.
    ///
    /// # Errors
    /// Never. A lost lock closes its fence, which stops its holder before the next call.
    pub async fn renew(&self, stop: CancellationToken) -> anyhow::Result<()> {
        let mut interval = tokio::time::interval(lease::settings(self.duration).retry);
        interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let renewals = async {
            loop {
                interval.tick().await;
                // A renewal has a time limit that is shorter than the interval, so a slow one delays no other.
                let all = self.all();
                join_all(all.iter().map(|(_, lease)| lease.renew())).await;
                self.forget_released();
            }
        };
        tokio::select! {
            () = stop.cancelled() => {}
            () = renewals => {}
        }
        for (_, lease) in self.held().drain() {
            lease.fence().close();
        }
        Ok(())
    }

    fn new_lease(&self, key: &Key) -> Arc<DisruptionLease> {
        let observed = self.observed().get(&key.0).cloned();
        let lease = DisruptionLease::new(self.leases.clone(), key, self.duration, observed);
        Arc::new(lease)
    }

    fn forget_released(&self) {
        self.held().retain(|_, lease| !lease.is_released());
    }

    fn leases_of(&self, purpose: &Purpose) -> Vec<(Key, Arc<DisruptionLease>)> {
        let all = self.all().into_iter();
        all.filter(|((_, by), _)| by == purpose).collect()
    }

    fn all(&self) -> Vec<(Key, Arc<DisruptionLease>)> {
        let held = self.held();
        held.iter()
            .map(|(key, lease)| (key.clone(), Arc::clone(lease)))
            .collect()
    }

    fn held(&self) -> MutexGuard<'_, HashMap<Key, Arc<DisruptionLease>>> {
        // Nothing panics while the map is locked.
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn observed(&self) -> MutexGuard<'_, HashMap<String, Observed>> {
        self.observed.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
