//! Dials and reads machines while this process is the leader.

use super::control_planes::ControlPlanes;
use super::description::Description;
use super::failure::ReadError;
use super::volumes::{self, Volumes};
use crate::access::clusters::{CheckedSecrets, Clusters, CredentialUnavailable, Managed};
use crate::access::kubernetes::KubernetesAccess;
use crate::kit::{Store, Stored};
use crate::runtime::clock;
use crate::runtime::fence::Fence;
use crate::runtime::metrics::Metrics;
use ichor_certs::Role;
use ichor_core::talos::calls::{Cause, PROXY_NOT_USED};
use ichor_crds::{TalosCluster, TalosMachine};
use ichor_talos::{Connection, Credential, Dialer, DialerOptions, Guard, LeaseLost};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;

/// Selects the credentials for a machine.
#[derive(Clone, Copy, Debug)]
pub enum Login<'a> {
    /// A certificate made from the secrets bundle of this TalosCluster.
    Cluster(&'a str),
    /// The talosconfig in this Secret.
    Secret(&'a str),
}

/// A credential with which machines are dialled.
#[derive(Clone, Debug)]
pub struct Access {
    pub(super) credential: Credential,
    /// Whether it is from a pasted talosconfig. Such a credential may also be used for the other members of the same cluster.
    pub(super) pasted: bool,
    /// Whether the talosconfig has a proxy, which is not used.
    proxy: bool,
}

/// Dials, reads and resets machines.
pub struct Machines {
    pub(super) clusters: Arc<Clusters>,
    pub(super) kubernetes: KubernetesAccess,
    pub(super) store: Store<TalosMachine>,
    pub(super) dialer: Dialer,
    pub(super) control_planes: ControlPlanes,
    pub(super) metrics: Metrics,
    dialling: DialerOptions,
    /// The lease of the leader.
    pub(super) leader: Fence,
}

impl std::fmt::Debug for Machines {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Machines").finish_non_exhaustive()
    }
}

/// A machine that was read, and the connection on which it was read.
#[derive(Debug)]
pub struct Machine {
    /// What the machine reported about itself.
    pub description: Description,
    pub(super) connection: Connection,
    pub(super) access: Access,
    /// The disruption lock under which it was dialled.
    pub(super) lock: Option<Fence>,
}

impl Machine {
    /// Whether it was dialled directly although the talosconfig has a proxy.
    pub(crate) fn proxy_not_used(&self) -> bool {
        self.access.proxy
    }

    /// Reads what a reset would wipe and what it would keep.
    pub async fn volumes(&self) -> Result<Volumes, ReadError> {
        volumes::read(&self.connection).await
    }
}

impl Machines {
    /// Creates the access to machines. Calls are only made during the `leader`'s lease.
    pub fn new(
        clusters: Arc<Clusters>,
        kubernetes: KubernetesAccess,
        store: Store<TalosMachine>,
        allow_local_addresses: bool,
        leader: Fence,
        metrics: Metrics,
    ) -> Self {
        let mut dialling = DialerOptions::new(Arc::new(clock::now));
        dialling.allow_local_addresses = allow_local_addresses;
        dialling.observer = Arc::new(metrics.talos());
        dialling.guard = guard(vec![leader.clone()]);
        let dialer = Dialer::new(dialling.clone());
        Self {
            clusters,
            kubernetes,
            store,
            control_planes: ControlPlanes::new(dialer.clone()),
            dialer,
            metrics,
            dialling,
            leader,
        }
    }

    /// Returns a credential for the machine at `address`.
    pub async fn access(&self, login: Login<'_>, address: IpAddr) -> Result<Access, ReadError> {
        let name = match login {
            Login::Cluster(name) => name,
            Login::Secret(secret) => {
                let pasted = self.clusters.pasted(secret).await;
                let (credential, proxy) = pasted
                    .map_err(|error| ReadError::credential(Cause::CredentialUnavailable, error))?;
                return Ok(Access {
                    credential,
                    pasted: true,
                    proxy,
                });
            }
        };
        let managed = self.managed(name).await?;
        self.minted(&managed, address)
    }

    /// Returns a cluster with its secrets.
    pub async fn managed(&self, name: &str) -> Result<Managed, ReadError> {
        let cluster = self.declared(name).await?;
        self.clusters.managed(cluster).await.map_err(unavailable)
    }

    /// Returns a cluster for one of many visits to its machines, with secrets that may be some seconds old.
    pub async fn visited(&self, name: &str) -> Result<Managed, ReadError> {
        let cluster = self.declared(name).await?;
        self.clusters.visited(cluster).await.map_err(unavailable)
    }

    /// Returns the cluster with other secrets than those of `visited`; `None` if they have not changed since.
    pub async fn changed(&self, visited: &Managed) -> Result<Option<Managed>, ReadError> {
        let latest = self.managed(&visited.name).await?;
        let is_changed = latest.bundle.fingerprint() != visited.bundle.fingerprint();
        Ok(is_changed.then_some(latest))
    }

    async fn declared(&self, name: &str) -> Result<Stored<TalosCluster>, ReadError> {
        self.clusters.find(name).await?.ok_or_else(|| {
            let text = format!(
                "TalosCluster {name} does not exist, so Ichor does not connect to the machine yet"
            );
            ReadError::new(Cause::ClusterNotFound, text)
        })
    }

    /// Returns the secrets that the configurations of a cluster contain.
    pub async fn secrets(&self, cluster: &TalosCluster) -> Result<CheckedSecrets, ReadError> {
        self.clusters.secrets(cluster).await.map_err(unavailable)
    }

    /// Does the same for one of many visits, with secrets that may be some seconds old.
    pub async fn visited_secrets(
        &self,
        cluster: &Managed,
    ) -> Result<Arc<CheckedSecrets>, ReadError> {
        self.clusters
            .visited_secrets(cluster)
            .await
            .map_err(unavailable)
    }

    /// Returns a credential for the machine at `address`, made from the secrets of a cluster.
    pub fn minted(&self, cluster: &Managed, address: IpAddr) -> Result<Access, ReadError> {
        let credential = self.clusters.credential(cluster, address, Role::Admin);
        Ok(Access {
            credential: credential.map_err(unavailable)?,
            pasted: false,
            proxy: false,
        })
    }

    /// Dials a machine and reads it. With a disruption `lock`, all calls end before the lock expires.
    pub async fn read(
        &self,
        address: IpAddr,
        access: Access,
        lock: Option<Fence>,
    ) -> Result<Machine, ReadError> {
        let dialer = self.dialer_within(lock.as_ref());
        let connection = dialer.connect(address, &access.credential).await;
        let connection = connection.map_err(|error| with_proxy_hint(error.into(), access.proxy))?;
        // On the heap, because the future of many concurrent calls is large.
        let description = Box::pin(Description::read(&connection)).await?;
        Ok(Machine {
            description,
            connection,
            access,
            lock,
        })
    }

    /// Dials a worker for its regular check, which needs fewer calls: the description has no host name, role, cluster or node identity.
    pub async fn read_worker(&self, address: IpAddr, access: Access) -> Result<Machine, ReadError> {
        let connection = self.dialer.connect(address, &access.credential).await?;
        Ok(Machine {
            description: Box::pin(Description::read_brief(&connection)).await?,
            connection,
            access,
            lock: None,
        })
    }

    /// Fails if this process is no longer the leader. Its calls failed for that reason, and not because a machine does not answer.
    pub fn still_leads(&self) -> Result<(), ReadError> {
        let lease = self.leader.deadline().map(drop);
        lease.map_err(|lost| ReadError::Transient(lost.into()))
    }

    /// Waits until this process has renewed the lease of the leader once more.
    pub async fn lease_renewed(&self) -> anyhow::Result<()> {
        Ok(self.leader.extended().await?)
    }

    pub(super) fn dialer_within(&self, lock: Option<&Fence>) -> Dialer {
        let Some(lock) = lock else {
            return self.dialer.clone();
        };
        let mut options = self.dialling.clone();
        options.guard = guard(vec![self.leader.clone(), lock.clone()]);
        Dialer::new(options)
    }
}

fn unavailable(error: CredentialUnavailable) -> ReadError {
    ReadError::credential(Cause::BundleUnavailable, error)
}

/// Adds the probable cause if a machine cannot be reached and the talosconfig has a `proxy`.
fn with_proxy_hint(error: ReadError, proxy: bool) -> ReadError {
    match error {
        ReadError::Machine(failure) if proxy && failure.cause == Cause::Unreachable => {
            let text = format!("{}; {PROXY_NOT_USED}", failure.message);
            ReadError::new(failure.cause, text)
        }
        error => error,
    }
}

/// All calls end before the first of these leases expires [fenced-by-lease].
fn guard(fences: Vec<Fence>) -> Arc<dyn Guard> {
    Arc::new(move || deadline(&fences))
}

fn deadline(fences: &[Fence]) -> Result<Instant, LeaseLost> {
    let mut earliest: Option<Instant> = None;
    for fence in fences {
        let until = fence.deadline().map_err(|_| LeaseLost)?;
        earliest = Some(earliest.map_or(until, |known| known.min(until)));
    }
    earliest.ok_or(LeaseLost)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unused_proxy_is_named_if_a_machine_cannot_be_reached() {
        for (cause, proxy, named) in [
            (Cause::Unreachable, true, true),
            (Cause::Unreachable, false, false),
            (Cause::Rejected, true, false),
        ] {
            let error = with_proxy_hint(ReadError::new(cause, "no response"), proxy);
            let text = format!("{error:?}");
            assert_eq!(text.contains("proxy-url"), named, "{text}");
        }
    }
}
