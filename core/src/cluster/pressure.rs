//! Reports the Nodes of a cluster that are short of disk space.
//!
//! Talos does not know the Node condition `DiskPressure`, so Ichor reads it from Kubernetes. The
//! result is stored in the TalosCluster, because one list of Nodes covers all machines.

use ichor_crds::conditions::DISK_PRESSURE;
use ichor_crds::{TalosCluster, TalosClusterStatus, condition};
use k8s_openapi::jiff::Timestamp;

/// Maximum number of Nodes in the status.
const NODES_MAX: usize = 32;

/// Stores these Nodes in the cluster's status, and derives the condition `DiskPressure`.
pub fn report(
    status: &mut TalosClusterStatus,
    cluster: &TalosCluster,
    nodes: &[String],
    now: Timestamp,
) {
    status.disk_pressure_nodes = nodes.iter().take(NODES_MAX).cloned().collect();
    if nodes.is_empty() {
        status
            .conditions
            .retain(|condition| condition.type_ != DISK_PRESSURE);
        return;
    }
    let list = status.disk_pressure_nodes.join(", ");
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
