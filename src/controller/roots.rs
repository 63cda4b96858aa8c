//! Makes a replica of Ichor trust both Kubernetes CAs of its own cluster during a CA rotation.
//!
//! A rotation goes over the machines in passes. The first pass makes them accept the new CA, and
//! the second pass gives the API server a certificate from it. Talos gives Pods only the issuing
//! CA, so a leader would not trust that certificate at first, and could not renew its Lease. To
//! prevent this, replicas trust both CAs from the first pass on [rotate-in-passes].

use crate::kit::Store;
use crate::runtime::api_server::Roots;
use ichor_certs::keys::certificates;
use ichor_core::config::rotation::in_use;
use ichor_crds::TalosCluster;
use kube::Config;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Time between two checks of the cached TalosClusters and of the CA file. Polling is fast enough,
/// because the first pass of a rotation takes minutes.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Keeps the trusted CAs in `roots` up to date until `stop` is cancelled.
pub async fn follow(
    roots: Roots,
    config: Config,
    clusters: Store<TalosCluster>,
    stop: CancellationToken,
) -> anyhow::Result<()> {
    while stop
        .run_until_cancelled(tokio::time::sleep(POLL_INTERVAL))
        .await
        .is_some()
    {
        let stored = clusters.all();
        let added = stored
            .iter()
            .flat_map(|cluster| cas_to_trust(&roots, cluster));
        if let Err(error) = roots.update(&config, added.collect()) {
            tracing::debug!(%error, "the CA of the API server could not be read again");
        }
    }
    Ok(())
}

/// Returns the rotated Kubernetes CAs that a cluster uses, as DER, if this process runs in that
/// cluster. Otherwise returns an empty list.
fn cas_to_trust(roots: &Roots, cluster: &TalosCluster) -> Vec<Vec<u8>> {
    let to_der = |pem: &str| certificates(pem.as_bytes());
    let Some(rotation) = &cluster.rotated_cas().kubernetes else {
        return Vec::new();
    };
    // The cluster is this process's own if its old or its new CA is already trusted.
    let is_own_cluster = to_der(&rotation.previous)
        .into_iter()
        .chain(to_der(&rotation.certificate))
        .any(|certificate| roots.contains(&certificate));
    if !is_own_cluster {
        return Vec::new();
    }
    let (issuing, accepted) = in_use(rotation);
    accepted
        .into_iter()
        .chain([issuing])
        .flat_map(to_der)
        .collect()
}
