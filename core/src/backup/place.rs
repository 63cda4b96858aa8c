//! Determines where a backup stores its snapshots, and whether that is inside its own cluster.

use crate::common::text::host_of;
use crate::talos::address::addresses;
use ichor_crds::{TalosCluster, TalosEtcdBackup, TalosMachine};
use kube::ResourceExt as _;

/// Returns the folder of a backup in its bucket or volume, without a slash at the end.
pub fn prefix(backup: &TalosEtcdBackup) -> String {
    let destination = &backup.spec.destination;
    destination
        .s3
        .as_ref()
        .and_then(|s3| s3.prefix.clone())
        .or_else(|| destination.volume.as_ref()?.path.clone())
        .unwrap_or_else(|| backup.name_any())
        .trim_end_matches('/')
        .to_owned()
}

/// Whether a backup stores its snapshots in the cluster that it protects, as far as the address of
/// the destination shows. `is_own_cluster` says whether Ichor runs in that cluster.
pub fn is_inside<'a>(
    backup: &TalosEtcdBackup,
    cluster: &TalosCluster,
    machines: impl IntoIterator<Item = &'a TalosMachine>,
    is_own_cluster: bool,
) -> bool {
    let Some(s3) = &backup.spec.destination.s3 else {
        // A volume is always in the cluster in which Ichor runs.
        return is_own_cluster;
    };
    let Some(host) = host_of(&s3.endpoint) else {
        return false;
    };
    let host = host.trim_end_matches('.');
    // A Service is reached by its bare name, or as `NAME.NAMESPACE.svc`.
    let is_service =
        !host.contains(['.', ':']) || host.split('.').skip(2).any(|label| label == "svc");
    let mut addresses = machines.into_iter().flat_map(addresses);
    (is_own_cluster && is_service)
        || host_of(&cluster.spec.endpoint).as_deref() == Some(host)
        || addresses.any(|address| address.to_string() == host)
}
