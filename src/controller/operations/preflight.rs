//! Runs the preflight checks before an operation starts its next machines. This module reads what
//! the checks need, and `ichor_core::operations::preflight` decides.

use super::context::Context;
use crate::access::Managed;
use crate::kit::Key;
use futures::future::join_all;
use ichor_core::MachineExt as _;
use ichor_core::machines::change::claims::claims;
use ichor_core::operation_reconciler::Executor as _;
use ichor_core::operations::preflight::{self, Facts, Reading, Readings, RunningEndpoint};
use ichor_core::operations::steps::{StepError, Task};
use ichor_core::operations::{Halt, Kind, OperationFacts, Procedure, Report, halted};
use ichor_core::talos::controllers::NextBoot;
use ichor_crds::{MachineOperationPhase, TalosMachine};
use ichor_machineconfig::Config;
use kube::ResourceExt as _;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::Duration;

/// Time limit for reading the objects of Longhorn and CloudNativePG. If they cannot be read in
/// time, a drain may begin without that check.
const GUARDS_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs the preflight checks for these tasks. Returns `None` if the tasks may start, and otherwise
/// the report to write instead. Data is read only for the checks that can block the operation.
pub async fn check(
    context: &Context,
    operation_facts: &OperationFacts,
    tasks: &[Task],
) -> Option<Report> {
    if tasks.is_empty() {
        return preflight::hold(operation_facts, &[], &context.settings);
    }
    // An operation without its cluster has no tasks.
    let cluster = operation_facts.cluster.as_ref()?;
    let wipes_control_plane = tasks
        .iter()
        .any(|task| task.wipes() && task.machine.is_control_plane());
    // The operation has read only its own machines, but the checks need others too. They always
    // need the machines that claim a configuration change, or on which one has failed.
    // Before a control plane is wiped, they need all machines, because any machine may use that
    // control plane as its cluster endpoint.
    let others = if wipes_control_plane {
        Key::Cluster(cluster.name_any())
    } else {
        Key::Unsettled(cluster.name_any())
    };
    let machines = with_other_machines(context, &operation_facts.machines, &others);
    let facts = Facts {
        operation: &operation_facts.operation,
        cluster,
        machines: &machines,
        plan: &Procedure::of_tasks(cluster, tasks),
        now: operation_facts.now,
    };
    let mut readings = Readings {
        claims: claims(
            &*machines,
            cluster,
            facts.now,
            context.services.claim_limits.for_operations(),
        ),
        proofs: context.proofs(operation_facts),
        ..Readings::default()
    };
    if !facts.drains().is_empty() {
        let machines = &context.services.machines;
        let name = &operation_facts.operation.spec.cluster_ref.name;
        let access = async { machines.nodes(&machines.cluster(name).await?, None) };
        (readings.capacity, readings.obstacles) = match access.await {
            Ok(nodes) => Box::pin(nodes.drain_readings(&facts)).await,
            Err(refused) => (Err(refused.to_string()), Err(refused.to_string())),
        };
        readings.capacity = readings
            .capacity
            .map(|capacity| machines.without_powered_off(name, capacity));
        let guards = async {
            machines
                .administrator(name, None)
                .await?
                .guards(&facts)
                .await
        };
        if let Ok(read) = tokio::time::timeout(GUARDS_TIMEOUT, Box::pin(guards)).await {
            readings.guards = read.map_err(|refused| refused.to_string());
        }
        if let Err(why) = &readings.guards {
            tracing::warn!(
                why,
                "not checked whether Longhorn or CloudNativePG would block the drain"
            );
        }
    }
    // The Kubernetes API may be down because of a shutdown or another request. If the disruption
    // lock shows such a request, a rollout waits for that request without a time limit, instead of
    // reporting a failed check.
    if readings.capacity.is_err()
        && !facts.drains().is_empty()
        && Kind::of(&operation_facts.operation.spec).is_rollout()
        && let Err(busy) = context.runner(&operation_facts.operation).lock().await
        && let StepError::Wait(wait) = StepError::from(busy)
    {
        return Some(halted(operation_facts, Halt::Wait(wait), &context.settings));
    }
    readings.next_boots = Box::pin(read_next_boots(context, operation_facts, &facts)).await;
    if !facts.plan.upgrades.is_empty() {
        Box::pin(add_for_upgrade(context, &facts, tasks, &mut readings)).await;
    }
    if wipes_control_plane {
        readings.endpoints = Ok(Box::pin(read_endpoints(context, &facts)).await);
    }
    let findings = preflight::findings(&facts, &readings);
    preflight::hold(operation_facts, &findings, &context.settings)
}

/// Adds the machines that are about to get settings, and the floating addresses of the control planes whose
/// next boot was not read.
async fn add_for_upgrade(
    context: &Context,
    facts: &Facts<'_>,
    tasks: &[Task],
    readings: &mut Readings,
) {
    let machines = &context.services.machines;
    let Ok(cluster) = &machines.visited(&facts.cluster.name_any()).await else {
        return;
    };
    // A machine in progress gets no settings before its reboot [one-actor-per-machine].
    for task in tasks {
        if facts.cluster.is_managed()
            && task.entry.phase == MachineOperationPhase::Pending
            && let Some(running) = machines.running_config(cluster, &task.machine).await
            && let Ok(sources) = context.sources.read_cached(cluster).await
            && let Ok((update, _)) = sources.render_update(&task.machine, &running).await
            && preflight::is_about_to_arrive(&task.machine, &update, facts.now)
        {
            readings.awaiting_settings.push(task.machine.name_any());
        }
    }
    let has_subnets = |boot: &NextBoot| !boot.etcd_subnets.is_empty();
    let Ok(boots) = &mut readings.next_boots else {
        return;
    };
    if !boots.values().flatten().any(has_subnets) {
        return;
    }
    for other in context
        .machines
        .find(&Key::ControlPlane(cluster.name.clone()))
    {
        let boot = boots.get(&other.name_any());
        let is_read = boot.into_iter().flatten().any(has_subnets);
        // A machine without a Node runs no Pod that could hold an address.
        if is_read || other.node_name().is_none() {
            continue;
        }
        let floating = machines.floating_addresses(cluster, &other).await;
        for boot in boots.values_mut().flatten() {
            boot.floating.add(floating.as_deref());
        }
    }
}

/// Returns the machines in `own`, followed by the other cached machines that match `key`.
fn with_other_machines<'a>(
    context: &Context,
    own: &'a [TalosMachine],
    key: &Key,
) -> Cow<'a, [TalosMachine]> {
    let mut machines = Cow::Borrowed(own);
    for other in context.machines.find(key) {
        if own
            .iter()
            .all(|machine| machine.metadata.name != other.metadata.name)
        {
            machines.to_mut().push(TalosMachine::clone(&other));
        }
    }
    machines
}

/// Reads which control plane endpoint each machine uses, by machine name. If the cluster's secrets
/// cannot be read, the map is empty, and the operation waits until the machines can be read.
async fn read_endpoints(context: &Context, facts: &Facts<'_>) -> BTreeMap<String, RunningEndpoint> {
    let machines = &context.services.machines;
    match machines.visited(&facts.cluster.name_any()).await {
        Ok(cluster) => machines.endpoints(&cluster, &facts.endpoint_users()).await,
        Err(_) => BTreeMap::new(),
    }
}

/// Reads whether the next boot is at risk for each machine that the operation reboots. The results
/// are keyed by machine name. A machine whose risk is accepted is left out, because the queries to
/// dead time servers would delay each attempt to start it by twenty seconds.
async fn read_next_boots(
    context: &Context,
    operation_facts: &OperationFacts,
    facts: &Facts<'_>,
) -> Reading<BTreeMap<String, Reading<NextBoot>>> {
    let accepted = preflight::accepted(operation_facts);
    let unaccepted: Vec<&TalosMachine> = facts
        .rebooted()
        .filter(|machine| !accepted.contains(&preflight::boot_consent(machine)))
        .collect();
    if unaccepted.is_empty() {
        return Ok(BTreeMap::new());
    }
    let machines = &context.services.machines;
    let cluster = machines.visited(&facts.cluster.name_any()).await;
    let cluster = &cluster.map_err(|_| "the secrets of the cluster cannot be read")?;
    let reads = unaccepted.into_iter().map(|machine| async move {
        let render = |running| render_pending(context, cluster, machine, running);
        let boot = machines.next_boot(cluster, machine, render).await;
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

/// Renders the pending configuration of a machine as its reconciler does, which also reports why that
/// fails.
async fn render_pending(
    context: &Context,
    cluster: &Managed,
    machine: &TalosMachine,
    running: Config,
) -> Option<Config> {
    let sources = context.sources.read_cached(cluster).await.ok()?;
    let (update, _) = sources.render_update(machine, &running).await.ok()?;
    Config::parse(update.rendered.text()).ok()
}
