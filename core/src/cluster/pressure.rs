//! Reports the Nodes of a cluster that are short of disk space.
//!
//! Talos does not know the Node condition `DiskPressure`, so Ichor reads it from Kubernetes. The
//! result is stored in the TalosCluster, because one list of Nodes covers all machines.

use crate::HasConditions as _;
use ichor_crds::conditions::DISK_PRESSURE;
use ichor_crds::{TalosCluster, TalosClusterStatus, condition};
use k8s_openapi::jiff::Timestamp;

/// Maximum number of Nodes in the condition.
const NODES_MAX: usize = 32;

/// Lists these Nodes in the cluster's condition `DiskPressure`, or removes the condition if there
/// are none.
pub fn report(
    status: &mut TalosClusterStatus,
    cluster: &TalosCluster,
    nodes: &[String],
    now: Timestamp,
) {
    if nodes.is_empty() {
        status
            .conditions
            .retain(|condition| condition.type_ != DISK_PRESSURE);
        return;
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

/// Returns the names of the Nodes in the cluster's condition `DiskPressure`.
pub(crate) fn nodes(cluster: &TalosCluster) -> Vec<String> {
    cluster
        .conditions()
        .iter()
        .filter(|condition| condition.type_ == DISK_PRESSURE)
        .flat_map(|condition| condition.message.split(", "))
        .map(str::to_owned)
        .collect()
}
