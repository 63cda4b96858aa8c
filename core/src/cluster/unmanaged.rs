//! Reports the Nodes of a cluster that have no approved TalosMachine. Ichor does not patch, upgrade
//! or shut down their machines.

use crate::common::text::{listed, namespace_flag};
use crate::talos::identity::has_uuid_of;
use crate::talos::membership::node_of;
use ichor_crds::conditions::UNMANAGED_NODES;
use ichor_crds::{TalosCluster, TalosClusterStatus, TalosMachine, condition};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use std::collections::BTreeSet;

/// Returns the names of the Nodes that match no approved machine, neither by name nor by UUID.
/// `nodes` holds the name and the system UUID of each Node. A Node without a UUID is not reported,
/// because discovery does not count it as an orphan either (record 0136).
pub fn find_nodes(nodes: &[(String, String)], machines: &[&TalosMachine]) -> Vec<String> {
    let approved = || machines.iter().filter(|machine| machine.is_approved());
    let names: BTreeSet<String> = approved().filter_map(|machine| node_of(machine)).collect();
    let is_unmanaged = |(name, uuid): &&(String, String)| {
        !uuid.is_empty()
            && !names.contains(name)
            && !approved().any(|machine| has_uuid_of(uuid, machine.spec.identity.system_uuid()))
    };
    nodes
        .iter()
        .filter(is_unmanaged)
        .map(|(name, _)| name.clone())
        .collect()
}

/// Lists the unmanaged `nodes` in the condition `UnmanagedNodes`, or removes the condition if there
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
            .retain(|condition| condition.type_ != UNMANAGED_NODES);
        return;
    }
    let flags = format!(
        "--cluster {}{}",
        cluster.name_any(),
        namespace_flag(cluster.metadata.namespace.as_deref())
    );
    let text = format!(
        "these Nodes have no approved TalosMachine: {}. Keep one with ichor adopt {flags} --add-machine ADDRESS, or wipe it with ichor machine reclaim ADDRESS {flags}. Only if its machine is destroyed or stays off, delete it in that cluster with kubectl delete node NAME",
        listed(nodes)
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
