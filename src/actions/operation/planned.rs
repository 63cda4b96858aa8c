//! Plans an operation on the client, to name its machines before the controller has listed them in
//! the status.

use crate::actions::api::cluster::find_cluster;
use crate::actions::api::find::machines_of;
use crate::actions::text::rows::visible;
use ichor_core::OperationExt as _;
use ichor_core::operations::Procedure;
use ichor_core::overview::operation::State;
use ichor_crds::{TalosCluster, TalosMachine, TalosOperation};
use kube::{Client, ResourceExt as _};
use std::collections::HashSet;

/// Returns the names of the machines that an operation would act on if it began now, in order. The
/// list is empty if the operation has begun or cannot be planned.
pub async fn planned_machines(client: &Client, operation: &TalosOperation) -> Vec<String> {
    let has_begun = !operation.entries().is_empty();
    if has_begun || State::of(operation) == State::Completed {
        return Vec::new();
    }
    let Ok((cluster, machines)) = read_cluster(client, operation).await else {
        return Vec::new();
    };
    let Ok(plan) = plan(operation, &cluster, &machines) else {
        return Vec::new();
    };
    // A machine may be in several batches, for example in each pass of a CA rotation. List each
    // machine only once.
    let mut seen = HashSet::new();
    let mut names = Vec::new();
    for machine in plan.batches.iter().flat_map(|batch| &batch.machines) {
        if seen.insert(machine.name_any()) {
            names.push(visible(&machine.label()));
        }
    }
    names
}

/// Reads the cluster of an operation, and its machines.
pub(super) async fn read_cluster(
    client: &Client,
    operation: &TalosOperation,
) -> anyhow::Result<(TalosCluster, Vec<TalosMachine>)> {
    let namespace = operation.namespace().unwrap_or_default();
    let name = &operation.spec.cluster_ref.name;
    let cluster = find_cluster(client, &namespace, Some(name)).await?;
    let parsed = machines_of(client, &namespace, name).await?;
    let machines = parsed
        .iter()
        .map(|machine| machine.object().clone())
        .collect();
    Ok((cluster, machines))
}

/// Plans an operation as the controller does.
pub(super) fn plan<'a>(
    operation: &'a TalosOperation,
    cluster: &'a TalosCluster,
    machines: &'a [TalosMachine],
) -> anyhow::Result<Procedure<'a>> {
    let controller_node = cluster
        .status
        .as_ref()
        .and_then(|status| status.controller_node.as_deref());
    Procedure::of(&operation.spec, cluster, machines, controller_node).map_err(anyhow::Error::msg)
}
