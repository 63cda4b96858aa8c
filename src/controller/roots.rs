//! Makes a replica trust both Kubernetes CAs of its own cluster from the first pass of a rotation. Talos gives Pods only the issuing CA, so without
//! this, the leader would lose its lease in the second pass [rotate-in-passes].

use crate::kit::Store;
use crate::runtime::api_server::Roots;
use ichor_certs::keys::certificates;
use ichor_core::config::rotation::in_use;
use ichor_crds::TalosCluster;
use kube::Config;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Time between two looks at the store and at the file with the CA. The first pass takes minutes.
const INTERVAL: Duration = Duration::from_secs(1);

/// Keeps the roots up to date until `stop`.
pub async fn follow(
    roots: Roots,
    config: Config,
    clusters: Store<TalosCluster>,
    stop: CancellationToken,
) -> anyhow::Result<()> {
    while stop
        .run_until_cancelled(tokio::time::sleep(INTERVAL))
        .await
        .is_some()
    {
        let all = clusters.all();
        let added = all.iter().flat_map(|it| of_own_cluster(&roots, it));
        if let Err(error) = roots.update(&config, added.collect()) {
            tracing::debug!(%error, "the CA of the API server could not be read again");
        }
    }
    Ok(())
}

/// Returns the Kubernetes CAs that a cluster uses, if one of its CAs verifies the API server of this process.
fn of_own_cluster(roots: &Roots, cluster: &TalosCluster) -> Vec<Vec<u8>> {
    let der = |pem: &str| certificates(pem.as_bytes());
    let rotation = cluster.rotated_cas().kubernetes.as_ref().filter(|it| {
        let mut both = der(&it.previous).into_iter().chain(der(&it.certificate));
        both.any(|it| roots.contains(&it))
    });
    let used = rotation.map(in_use).into_iter();
    used.flat_map(|(issuing, accepted)| accepted.into_iter().chain([issuing]))
        .flat_map(der)
        .collect()
}
