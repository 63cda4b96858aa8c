//! Reads the current logs, services and load of a machine. The reads use the caller's own
//! certificate for `os:reader` [inspect-only-reads], and their results are not stored.

mod credential;
mod keyring;
mod log;
mod vitals;

pub use credential::{ReadAccess, read_access};
pub use keyring::Keyring;
pub use log::{KERNEL, LogReader, log_names};
pub use vitals::{Monitor, Vitals, is_failing};

use crate::actions::api::cluster::find_cluster;
use crate::actions::config;
use crate::actions::text::rows::visible;
use crate::runtime::clock;
use anyhow::bail;
use ichor_crds::TalosMachine;
use ichor_talos::{Connection, Dialer, DialerOptions};
use kube::{Client, ResourceExt as _};
use std::sync::Arc;

/// Gets read access to the cluster of a machine. Fails for a machine that is not approved, because
/// such a machine trusts no cluster's certificates.
pub async fn access_to(
    client: &Client,
    machine: &TalosMachine,
    keyring: &Keyring,
) -> anyhow::Result<ReadAccess> {
    let cluster_ref = match &machine.spec.cluster_ref {
        Some(cluster_ref) if machine.is_approved() => cluster_ref,
        _ => {
            let name = visible(&machine.label());
            bail!(
                "{name} is not an approved machine of a cluster, so Ichor cannot read it; look at its console"
            );
        }
    };
    let namespace = machine.namespace().unwrap_or_default();
    let cluster = find_cluster(client, &namespace, Some(&cluster_ref.name)).await?;
    Box::pin(read_access(client, &cluster, keyring)).await
}

/// Returns a new dialer with its own limits, so that a slow reader of a log does not delay other
/// readers.
pub fn dialer(allow_local_addresses: bool) -> Dialer {
    Dialer::new(DialerOptions {
        allow_local_addresses,
        ..DialerOptions::new(Arc::new(clock::now))
    })
}

impl ReadAccess {
    /// Connects to a machine of the cluster.
    pub async fn connect(
        &self,
        machine: &TalosMachine,
        dialer: &Dialer,
    ) -> anyhow::Result<Connection> {
        let connection = config::connect(machine, &self.credential, dialer).await;
        connection.map_err(|error| {
            let name = visible(&machine.label());
            anyhow::anyhow!("{name} cannot be read: {error}. It must be on, and the CLI or the server of the web UI must reach its port 50000")
        })
    }
}
