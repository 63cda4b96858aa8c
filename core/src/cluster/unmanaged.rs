//! Reports the Nodes of a cluster that have no approved TalosMachine. They get no patch and no upgrade, and no shutdown reaches them.

use crate::node::membership::node_of;
use crate::support::text::{listed, namespace_flag};
use ichor_crds::conditions::UNMANAGED_NODES;
use ichor_crds::{TalosCluster, TalosClusterStatus, TalosMachine, condition};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use std::collections::BTreeSet;

/// Returns the Nodes of the approved machines; `None` while an adopted one has not been read, because any Node may be its own.
pub fn own_nodes(machines: &[&TalosMachine]) -> Option<BTreeSet<String>> {
    let mut nodes = BTreeSet::new();
    for machine in machines.iter().filter(|machine| machine.is_approved()) {
        let node = node_of(machine);
        if node.is_none() && machine.spec.adopted {
            return None;
        }
        nodes.extend(node);
    }
    Some(nodes)
}

/// Updates the condition `UnmanagedNodes`, for a cluster that has these `nodes`.
pub fn report(
    status: &mut TalosClusterStatus,
    cluster: &TalosCluster,
    nodes: &[String],
    own: &BTreeSet<String>,
    now: Timestamp,
) {
    let others: Vec<String> = nodes
        .iter()
        .filter(|node| !own.contains(*node))
        .cloned()
        .collect();
    if others.is_empty() {
        return status.conditions.retain(|one| one.type_ != UNMANAGED_NODES);
    }
    let flags = format!(
        "--cluster {}{}",
        cluster.name_any(),
        namespace_flag(cluster.metadata.namespace.as_deref())
    );
    let text = format!(
        "these Nodes have no approved TalosMachine: {}. Keep them with ichor adopt {flags}, or wipe one with ichor machine reclaim ADDRESS {flags}",
        listed(&others)
    );
    condition(
        &mut status.conditions,
        UNMANAGED_NODES,
        true,
        UNMANAGED_NODES,
        &text,
        cluster.metadata.generation,
        now,
    );
}
