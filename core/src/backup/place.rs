//! Where a backup stores its snapshots.

use crate::common::text::host_of;
use crate::talos::address::addresses;
use ichor_crds::{TalosCluster, TalosEtcdBackup, TalosMachine};
use kube::ResourceExt as _;

/// Returns the folder of a backup in its bucket or volume, without a slash at the end.
pub fn prefix(backup: &TalosEtcdBackup) -> String {
    let destination = &backup.spec.destination;
    let prefix = destination.s3.as_ref().and_then(|it| it.prefix.clone());
    let prefix = prefix.or_else(|| destination.volume.as_ref()?.path.clone());
    prefix
        .unwrap_or_else(|| backup.name_any())
        .trim_end_matches('/')
        .to_owned()
}

/// Whether the destination of a backup is in its own cluster, as far as its address shows that. `is_own` says whether Ichor runs there.
pub fn is_inside<'a>(
    backup: &TalosEtcdBackup,
    cluster: &TalosCluster,
    machines: impl IntoIterator<Item = &'a TalosMachine>,
    is_own: bool,
) -> bool {
    let Some(s3) = &backup.spec.destination.s3 else {
        return is_own;
    };
    let host = host_of(&s3.endpoint).trim_end_matches('.');
    let is_service = !host.contains(['.', ':']) || host.split('.').skip(2).any(|it| it == "svc");
    let mut addresses = machines.into_iter().flat_map(addresses);
    (is_own && is_service)
        || host == host_of(&cluster.spec.endpoint)
        || addresses.any(|it| it.to_string() == host)
}
