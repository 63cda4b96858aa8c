//! Names the machines of an operation whose status has none yet.

use crate::actions::api::cluster::find_cluster;
use crate::actions::api::find::machines_of;
use crate::actions::text::rows::visible;
use ichor_core::operations::Procedure;
use ichor_core::overview::operation::State;
use ichor_crds::{TalosCluster, TalosMachine, TalosOperation};
use kube::{Client, ResourceExt as _};
use std::collections::HashSet;

/// Returns the machines with which an operation would begin now, in their order. There are none if it has begun, or cannot be planned.
pub async fn planned_machines(client: &Client, operation: &TalosOperation) -> Vec<String> {
    let has_begun = operation.status.iter().any(|it| !it.machines.is_empty());
    if has_begun || State::of(operation) == State::Completed {
        return Vec::new();
    }
    let Ok((cluster, machines)) = read_cluster(client, operation).await else {
        return Vec::new();
    };
    let Ok(plan) = plan(operation, &cluster, &machines) else {
        return Vec::new();
    };
    // An operation with stages visits a machine several times.
    let mut seen = HashSet::new();
    let visited = plan.batches.iter().flat_map(|it| &it.machines);
    let once = visited.filter(|it| seen.insert(it.name_any()));
    once.map(|it| visible(&it.label())).collect()
}

/// Reads the cluster of an operation, and its machines.
pub(super) async fn read_cluster(
    client: &Client,
    operation: &TalosOperation,
) -> anyhow::Result<(TalosCluster, Vec<TalosMachine>)> {
    let namespace = operation.namespace().unwrap_or_default();
    let name = &operation.spec.cluster_ref.name;
    let cluster = find_cluster(client, &namespace, Some(name)).await?;
    let machines = machines_of(client, &namespace, name).await?;
    let machines = machines.iter().map(|it| TalosMachine::clone(it));
    Ok((cluster, machines.collect()))
}

/// Plans an operation as the controller does.
pub(super) fn plan<'a>(
    operation: &'a TalosOperation,
    cluster: &'a TalosCluster,
    machines: &'a [TalosMachine],
) -> anyhow::Result<Procedure<'a>> {
    let status = cluster.status.as_ref();
    let own = status.and_then(|it| it.controller_node.as_deref());
    Procedure::of(&operation.spec, cluster, machines, own).map_err(anyhow::Error::msg)
}
