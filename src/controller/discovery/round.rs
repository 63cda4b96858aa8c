//! Reads what is known when a round begins: TalosMachines, the endpoint of the cluster, and later the secrets of all clusters.

use super::Context;
use crate::access::{CredentialUnavailable, Managed, endpoint_addresses};
use crate::kit::Stored;
use crate::runtime::clock;
use ichor_core::setup::discovery::{Known, Place};
use ichor_crds::{Approval, TalosCluster, TalosMachine};
use std::collections::HashSet;
use std::net::IpAddr;
use std::sync::atomic::AtomicUsize;
use std::time::Instant;
use tokio::sync::OnceCell;

/// A round of probes for one cluster.
pub struct Round<'a> {
    /// The cluster.
    pub cluster: Stored<TalosCluster>,
    /// Its name.
    pub name: &'a str,
    /// The start of the round.
    pub begun: Instant,
    /// The TalosMachines at that time.
    pub known: Known,
    /// Number of machines of the cluster that wait for approval.
    pub pending: AtomicUsize,
    /// Number of machines that this round has registered.
    pub registered: AtomicUsize,
    /// The addresses of the cluster's endpoint.
    pub endpoint: HashSet<IpAddr>,
    managed: OnceCell<Vec<Managed>>,
}

impl<'a> Round<'a> {
    /// Begins a round.
    pub async fn gather(context: &Context, name: &'a str, cluster: Stored<TalosCluster>) -> Self {
        let machines = context.stored.all();
        let pending = machines.iter().filter(|machine| is_pending(machine, name));
        let pending = pending.count().into();
        Self {
            name,
            begun: clock::monotonic(),
            known: Known::new(machines.iter().map(|machine| &***machine)),
            pending,
            registered: AtomicUsize::new(0),
            endpoint: endpoint_addresses(&cluster.spec.endpoint).await,
            managed: OnceCell::new(),
            cluster,
        }
    }

    /// Returns an address as seen by the decisions.
    pub fn place(&self, address: IpAddr) -> Place<'_> {
        Place {
            cluster: self.name,
            namespace: self.cluster.metadata.namespace.as_deref(),
            address,
            is_endpoint: self.endpoint.contains(&address),
            is_managed: self.cluster.is_managed(),
        }
    }

    /// Returns all clusters whose secrets can be used. Most rounds do not need them.
    pub async fn managed(&self, context: &Context) -> Result<&[Managed], CredentialUnavailable> {
        let read = || async {
            let read = context.services.clusters.readable(clock::now()).await;
            read.map(|(usable, _)| usable)
        };
        let managed = self.managed.get_or_try_init(read).await;
        managed.map(Vec::as_slice)
    }
}

/// Whether a machine of this cluster waits for approval.
fn is_pending(machine: &TalosMachine, cluster: &str) -> bool {
    let of = machine.spec.cluster_ref.as_ref();
    machine.spec.approval == Approval::Pending && of.is_some_and(|of| of.name == cluster)
}
