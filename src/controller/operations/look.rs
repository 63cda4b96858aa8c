//! Reads an operation and its objects.

use super::context::{Context, purpose};
use crate::kit::{Key, live};
use crate::runtime::clock;
use futures::future::try_join_all;
use ichor_core::Parsed;
use ichor_core::operations::shutdown::{Deadline, is_superseded};
use ichor_core::operations::{
    Halt, Kind, OperationFacts, Request, known_since, machines_to_read, replans, wait_for_pause,
    wipe,
};
use ichor_core::overview::LEADER_LEASE;
use ichor_crds::{FIRST_LED_AT, TalosCluster, TalosMachine, TalosOperation, TalosOperationStatus};
use jiff::Timestamp;
use kube::ResourceExt;

/// Reads an operation and its objects; `None` if the operation was deleted or cannot be decoded.
pub async fn objects(context: &Context, name: &str) -> anyhow::Result<Option<OperationFacts>> {
    let found = context.live.get_opt(name).await?;
    let Some(operation) = found.and_then(Parsed::into_complete) else {
        return Ok(None);
    };
    let cluster = &operation.spec.cluster_ref.name;
    let found = context.services.clusters.find(cluster).await?;
    let uid = purpose(&operation).uid;
    let own_node = context.services.own_node.clone();
    // Only the order of many machines depends on this.
    let may_be_own = own_node.is_some() && Kind::of(&operation.spec).node().is_none();
    Ok(Some(OperationFacts {
        now: clock::now(),
        cluster: found.map(|cluster| TalosCluster::clone(&cluster)),
        machines: machines(context, &operation).await?,
        own_node,
        is_own_cluster: may_be_own && context.services.machines.may_run_in(cluster).await,
        known: context.first_seen.age(&uid, known_since(&operation)),
        leads_since: first_led_at(context, &operation).await?,
        superseded_by: superseded_by(context, &operation).await?,
        operation,
    }))
}

/// Returns the pause that stops a wipe now. The checks before its first call can take minutes, and
/// a person may have paused the machine or its cluster since [`objects`] read them.
pub async fn late_pause(
    context: &Context,
    facts: &OperationFacts,
) -> Result<Option<Halt>, kube::Error> {
    let operation = &facts.operation;
    if !wipe::stops_for_pause(operation) {
        return Ok(None);
    }
    let cluster_name = &operation.spec.cluster_ref.name;
    let cluster = context.clusters_live.get_opt(cluster_name).await?;
    Ok(wait_for_pause(&OperationFacts {
        cluster: cluster.map(|cluster| TalosCluster::clone(&cluster)),
        machines: machines(context, operation).await?,
        ..facts.clone()
    }))
}

/// Returns when a controller has first led, as the Lease records it. Earlier leaders matter only for an operation that is older than this one, and new to it.
async fn first_led_at(
    context: &Context,
    operation: &TalosOperation,
) -> Result<Timestamp, kube::Error> {
    let own = context.leads_since;
    let created = operation.metadata.creation_timestamp.as_ref();
    let is_new = operation
        .status
        .as_ref()
        .is_none_or(TalosOperationStatus::is_empty);
    if !is_new || created.is_none_or(|it| it.0 >= own) {
        return Ok(own);
    }
    let lease = context.leases.get_opt(LEADER_LEASE).await?;
    let noted = lease.and_then(|it| it.annotations().get(FIRST_LED_AT)?.parse().ok());
    Ok(own.min(noted.unwrap_or(own)))
}

/// Returns the shutdown that takes the place of this operation. It is read from the API server, because it may just have begun.
async fn superseded_by(
    context: &Context,
    operation: &TalosOperation,
) -> Result<Option<String>, kube::Error> {
    let has_begun = operation
        .status
        .as_ref()
        .is_some_and(|it| !it.machines.is_empty());
    let may_give_way = !has_begun || Deadline::of_unfinished(operation).is_some();
    if !Request::of(&operation.spec).is_shutdown() || !may_give_way {
        return Ok(None);
    }
    let of_cluster = format!("spec.clusterRef.name={}", operation.spec.cluster_ref.name);
    let others = live::list(&context.live, Some(&of_cluster), |other| {
        let name = format!("talosoperation/{}", other.name_any());
        is_superseded(operation, &other).then_some(name)
    });
    Ok(others.await?.into_iter().next())
}

/// Reads the machines of an operation. They come from the API server, because one may just have been approved or deleted
/// [read-live-before-acting].
async fn machines(
    context: &Context,
    operation: &TalosOperation,
) -> Result<Vec<TalosMachine>, kube::Error> {
    // This happens before every machine, whose own steps read it again.
    if replans(operation) {
        let all = context
            .machines
            .find(&Key::Cluster(operation.spec.cluster_ref.name.clone()));
        let complete = all.iter().filter(|it| it.is_complete());
        return Ok(complete.map(|it| TalosMachine::clone(it)).collect());
    }
    let Some(names) = machines_to_read(operation) else {
        let of_cluster = format!("spec.clusterRef.name={}", operation.spec.cluster_ref.name);
        // One that cannot be decoded completely is stopped, too.
        let readable = |machine: Parsed<TalosMachine>| Some(TalosMachine::clone(&machine));
        return live::list(&context.machines_live, Some(&of_cluster), readable).await;
    };
    let found = try_join_all(names.iter().map(|name| context.machines_live.get_opt(name))).await?;
    Ok(found
        .into_iter()
        .flatten()
        .filter_map(Parsed::into_complete)
        .collect())
}
