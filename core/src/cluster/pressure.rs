//! Reports the Nodes of a cluster that are short of disk space. Talos does not know that condition, and one list serves all machines.

use ichor_crds::conditions::DISK_PRESSURE;
use ichor_crds::{TalosCluster, TalosClusterStatus, condition};
use k8s_openapi::jiff::Timestamp;

/// Maximum number of Nodes in the condition.
const NODES_MAX: usize = 32;

/// Sets or removes the condition `DiskPressure`.
pub fn report(
    status: &mut TalosClusterStatus,
    cluster: &TalosCluster,
    nodes: &[String],
    now: Timestamp,
) {
    if nodes.is_empty() {
        return status.conditions.retain(|one| one.type_ != DISK_PRESSURE);
    }
    let list = nodes.get(..NODES_MAX).unwrap_or(nodes).join(", ");
    condition(
        &mut status.conditions,
        DISK_PRESSURE,
        true,
        DISK_PRESSURE,
        &list,
        cluster.metadata.generation,
        now,
    );
}

/// Returns the names of the Nodes in that condition.
pub(crate) fn nodes(cluster: &TalosCluster) -> Vec<String> {
    let conditions = cluster.status.iter().flat_map(|status| &status.conditions);
    let lists = conditions.filter(|one| one.type_ == DISK_PRESSURE);
    lists
        .flat_map(|list| list.message.split(", "))
        .map(str::to_owned)
        .collect()
}
