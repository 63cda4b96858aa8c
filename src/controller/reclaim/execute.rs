//! Carries out plans: records the reset and sends it, deletes the Kubernetes Node, and writes the status. What follows from the results is
//! decided in core.

use super::context::{Context, purpose};
use crate::access::{AccessRefused, Fresh};
use crate::kit::Next;
use crate::kit::status;
use crate::runtime::clock;
use ichor_core::Parsed;
use ichor_core::reclaim::{
    self, Cleanup, Draft, NodeOutcome, NodeStep, Plan, Report, ResetPlan, Snapshot, after_reset,
    has_record_of, is_unchanged,
};
use ichor_core::talos::calls::Answer;
use ichor_crds::{MachineReclaim, MachineReclaimStatus, SystemUuid};
use kube::ResourceExt;
use std::time::Duration;

/// Carries out a plan. `snapshot` is updated with each version of the request that is written.
pub async fn carry_out(
    context: &Context,
    snapshot: &mut Snapshot,
    plan: Plan<Fresh>,
) -> anyhow::Result<Report> {
    match plan {
        Plan::Report(report) => Ok(report),
        Plan::Reset(plan) => {
            let next = match Box::pin(reset(context, &snapshot.request, plan)).await? {
                Some(request) => {
                    snapshot.request = request;
                    after_reset(&snapshot.request, &context.settings)
                }
                None => Next::After(Duration::ZERO),
            };
            Ok(Report { status: None, next })
        }
        Plan::CleanUp(cleanup) => clean_up(context, snapshot, cleanup).await,
    }
}

/// Writes the status of a report. Returns when the request is reconciled again.
pub async fn report(
    context: &Context,
    snapshot: &mut Snapshot,
    report: Report,
) -> anyhow::Result<Next> {
    if let Some(status) = report.status {
        snapshot.request = write(context, &snapshot.request, status).await?;
    }
    Ok(report.next)
}

/// Writes the record, then sends the reset at most once [at-most-once]. Returns the request as stored; `None` if it changed before the record.
async fn reset(
    context: &Context,
    request: &MachineReclaim,
    plan: ResetPlan<Fresh>,
) -> anyhow::Result<Option<MachineReclaim>> {
    let live = context.requests.get_opt(&request.name_any()).await?;
    let live = live.and_then(Parsed::into_complete);
    let Some(live) = live.filter(|live| is_unchanged(request, live)) else {
        return Ok(None);
    };
    let answered = |latest: &MachineReclaim, recorded: &MachineReclaim, answer: &Answer| {
        let draft = Draft::of(latest, clock::now()).answered(answer, context.settings.recheck);
        has_record_of(latest, recorded).then(|| draft.finish())
    };
    let (record, prove) = (plan.status().clone(), |written: &_| plan.recorded(written));
    let send = |order| context.services.machines.send(order, None);
    let called =
        status::at_most_once(&context.statuses, &live, record, prove, send, answered).await?;
    let (recorded, latest) = (&called.recorded, called.latest().clone());
    if let Some(answered) = &called.answered {
        publish(context, recorded, answered).await;
    }
    // Between the reading and the reset, only the record is written, so its Event comes last. If the record was removed, that has its own
    // Event.
    if latest.status.as_ref().is_some_and(|it| it.reset.is_some()) {
        publish(context, request, recorded).await;
    }
    Ok(Some(latest))
}

/// Completes the request of a machine that is back. Its Kubernetes Node is deleted or kept.
async fn clean_up(
    context: &Context,
    snapshot: &mut Snapshot,
    cleanup: Cleanup,
) -> anyhow::Result<Report> {
    snapshot.request = write(context, &snapshot.request, cleanup.returned).await?;
    context.release_unused_lock(&snapshot.request).await;
    let outcome = match cleanup.node {
        Ok(NodeStep::Leave(words)) => NodeOutcome::Settled(words),
        Ok(NodeStep::Delete { name, machine }) => {
            Box::pin(delete_node(context, &snapshot.request, &name, machine)).await
        }
        Err(why) => NodeOutcome::Failed(why),
    };
    snapshot.now = clock::now();
    Ok(reclaim::finish(snapshot, outcome, &context.settings))
}

async fn delete_node(
    context: &Context,
    request: &MachineReclaim,
    name: &str,
    machine: SystemUuid,
) -> NodeOutcome {
    let cluster = request.status.as_ref();
    let cluster = cluster.and_then(|it| it.inspection.as_ref()?.managed_cluster.as_deref());
    let cluster = cluster.unwrap_or_default();
    let deleted = async {
        let machines = &context.services.machines;
        let found = machines.own_node(cluster, Some(name), Some(machine), None);
        let (nodes, node) = found.await?;
        nodes.delete_own(&node).await
    };
    match deleted.await {
        Ok(()) | Err(AccessRefused::NoNode { .. }) => {
            NodeOutcome::Settled(format!("Kubernetes node {name} deleted"))
        }
        Err(AccessRefused::Changed { .. }) => NodeOutcome::Changed,
        // Only a person can know which Node is stale.
        Err(AccessRefused::NotOwn { why, .. }) => NodeOutcome::Settled(format!(
            "Kubernetes node {name} was not deleted, because {why}"
        )),
        Err(error) => NodeOutcome::Failed(error.to_string()),
    }
}

async fn write(
    context: &Context,
    request: &MachineReclaim,
    status: MachineReclaimStatus,
) -> Result<MachineReclaim, kube::Error> {
    let written = status::put(&context.statuses, request, status).await?;
    publish(context, request, &written).await;
    Ok(written)
}

/// Writes the Events of a change, which may take a while, and counts requests that have ended.
async fn publish(context: &Context, old: &MachineReclaim, new: &MachineReclaim) {
    status::publish(&context.events, old, new).await;
    let phase = |request: &MachineReclaim| {
        let status = request.status.as_ref();
        status.map_or_default(|status| status.phase)
    };
    if phase(new).is_final() && !phase(old).is_final() {
        context.first_seen.forget(&purpose(new).uid);
        context.metrics.ended(phase(new));
    }
}
