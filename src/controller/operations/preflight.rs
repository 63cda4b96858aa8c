//! Runs the preflight before an operation touches its next machines.

use super::context::Context;
use crate::kit::Key;
use futures::future::join_all;
use ichor_core::operations::preflight::{self, Facts, Reading, Readings, RunningEndpoint};
use ichor_core::operations::steps::{StepError, Task};
use ichor_core::operations::{Halt, Kind, OperationFacts, Procedure, Report, halted};
use ichor_core::talos::controllers::NextBoot;
use ichor_crds::{MachineRole, TalosMachine};
use kube::ResourceExt as _;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::Duration;

/// Time limit for the objects of operators, without which a drain may begin.
const GUARDS: Duration = Duration::from_secs(10);

/// Returns what the operation does instead of starting these tasks. It reads only for the checks that can hold it.
pub async fn check(context: &Context, snapshot: &OperationFacts, tasks: &[Task]) -> Option<Report> {
    if tasks.is_empty() {
        return preflight::hold(snapshot, &[], &context.settings);
    }
    // An operation without its cluster has no tasks.
    let cluster = snapshot.cluster.as_ref()?;
    // The operation reads only its own machines, but a change may have failed on any, and any may use a control plane as its endpoint.
    let mut machines = Cow::Borrowed(snapshot.machines.as_slice());
    let wipes_control_plane = tasks
        .iter()
        .any(|task| task.wipes() && task.machine.spec.role == Some(MachineRole::ControlPlane));
    let others = if wipes_control_plane {
        Key::Cluster(cluster.name_any())
    } else {
        Key::Unsettled(cluster.name_any())
    };
    for other in context.machines.find(&others) {
        if snapshot
            .machines
            .iter()
            .all(|read| read.metadata.name != other.metadata.name)
        {
            machines.to_mut().push(TalosMachine::clone(&other));
        }
    }
    let facts = Facts {
        operation: &snapshot.operation,
        cluster,
        machines: &machines,
        plan: &Procedure::of_tasks(cluster, tasks),
        now: snapshot.now,
    };
    let mut readings = Readings::default();
    if !facts.drains().is_empty() {
        let machines = &context.services.machines;
        let name = &snapshot.operation.spec.cluster_ref.name;
        let access = async { machines.nodes(&machines.cluster(name).await?, None) };
        (readings.capacity, readings.obstacles) = match access.await {
            Ok(nodes) => Box::pin(nodes.for_drains(&facts)).await,
            Err(refused) => (Err(refused.to_string()), Err(refused.to_string())),
        };
        readings.capacity = readings
            .capacity
            .map(|capacity| machines.without_off(name, capacity));
        let guards = async {
            machines
                .administrator(name, None)
                .await?
                .guards(&facts)
                .await
        };
        if let Ok(read) = tokio::time::timeout(GUARDS, Box::pin(guards)).await {
            readings.guards = read.map_err(|refused| refused.to_string());
        }
        if let Err(why) = &readings.guards {
            tracing::warn!(
                why,
                "not checked whether Longhorn or CloudNativePG would block the drain"
            );
        }
    }
    // A shutdown or another request may have taken the API down. A rollout waits for that without a limit.
    if readings.capacity.is_err()
        && !facts.drains().is_empty()
        && Kind::of(&snapshot.operation.spec).is_rollout()
        && let Err(busy) = context.runner(&snapshot.operation).lock().await
        && let StepError::Wait(wait) = StepError::from(busy)
    {
        return Some(halted(snapshot, Halt::Wait(wait), &context.settings));
    }
    readings.next_boots = Box::pin(next_boots(context, &facts)).await;
    if wipes_control_plane {
        readings.endpoints = Ok(Box::pin(endpoints(context, &facts)).await);
    }
    let findings = preflight::findings(&facts, &readings);
    preflight::hold(snapshot, &findings, &context.settings)
}

/// Without the secrets of the cluster, no machine is read, and the operation waits for all of them.
async fn endpoints(context: &Context, facts: &Facts<'_>) -> BTreeMap<String, RunningEndpoint> {
    let machines = &context.services.machines;
    match machines.visited(&facts.cluster.name_any()).await {
        Ok(cluster) => machines.endpoints(&cluster, &facts.endpoint_users()).await,
        Err(_) => BTreeMap::new(),
    }
}

async fn next_boots(
    context: &Context,
    facts: &Facts<'_>,
) -> Reading<BTreeMap<String, Reading<NextBoot>>> {
    if facts.rebooted().next().is_none() {
        return Ok(BTreeMap::new());
    }
    let machines = &context.services.machines;
    let cluster = machines.visited(&facts.cluster.name_any()).await;
    let cluster = &cluster.map_err(|_| "the secrets of the cluster cannot be read")?;
    let reads = facts.rebooted().map(|machine| async move {
        let boot = machines.next_boot(cluster, machine).await;
        if let Err(why) = &boot {
            tracing::warn!(
                why,
                machine = machine.name_any(),
                "not checked whether the machine would come back"
            );
        }
        (machine.name_any(), boot)
    });
    Ok(join_all(reads).await.into_iter().collect())
}
