//! Carries out the plans for one machine: drains it, records and sends requests, and deletes its objects.

use crate::access::{AccessRefused, Fresh, ReadError, drain_settings, node_of};
use crate::controller::operations::context::Context;
use crate::controller::operations::execute::{write_answers, write_machine};
use crate::controller::operations::look::not_ready;
use crate::kit::{Next, status};
use crate::runtime::fence::Fence;
use ichor_core::drain::Drain;
use ichor_core::machine::{Answer, NotCarriedOut};
use ichor_core::operations::node::{Change, Order, Plan, RequestPlan, Step, cleaned, drained};
use ichor_core::operations::{MemberOrder, Report, Snapshot};
use ichor_crds::TalosMachine;
use kube::ResourceExt;
use kube::api::{DeleteParams, Preconditions};

/// Carries out a plan. `snapshot` is updated with each version of the operation that is written.
pub async fn carry_out(
    context: &Context,
    snapshot: &mut Snapshot,
    plan: Plan<Fresh>,
    lock: Option<Fence>,
) -> anyhow::Result<Report> {
    match plan {
        Plan::Report(report) => Ok(*report),
        Plan::Drain { node, boot } => {
            Ok(Box::pin(drain(context, snapshot, &node, boot.as_deref(), lock)).await)
        }
        Plan::Request(plan) => Box::pin(request(context, snapshot, *plan, lock)).await,
        Plan::Follow(status) => {
            if let Some(machine) = snapshot.machines.first() {
                write_machine(context, machine, *status).await;
            }
            Ok(Report {
                status: None,
                next: Next::After(context.settings.watch),
            })
        }
        Plan::CleanUp(step) => {
            let change = Box::pin(clean_up(context, snapshot, step)).await?;
            Ok(cleaned(snapshot, step, change, &context.settings))
        }
    }
}

/// Cordons the Node, and evicts the pods that may be evicted now.
async fn drain(
    context: &Context,
    snapshot: &Snapshot,
    name: &str,
    boot: Option<&str>,
    lock: Option<Fence>,
) -> Report {
    let (machines, settings) = (&context.services.machines, &context.settings);
    let looked = async {
        let cluster = &snapshot.operation.spec.cluster_ref.name;
        let machine = snapshot.machines.first();
        let uuid = machine.and_then(|machine| machine.spec.identity.system_uuid());
        let found = machines.own_node(cluster, Some(name), uuid, lock);
        let (nodes, node) = found.await?;
        let node = node.on_boot(boot);
        let cordoned = nodes.cordon(&node).await?;
        let how = drain_settings(snapshot.cluster.as_ref());
        let waited = snapshot.waited();
        let state = nodes.drain_step(&node, &how, waited).await?;
        Ok::<_, AccessRefused>((cordoned, state))
    };
    match looked.await {
        Ok((cordoned, state)) => drained(snapshot, Some(cordoned), Ok(state), settings),
        Err(AccessRefused::NoNode { .. }) => drained(snapshot, None, Ok(Drain::Done), settings),
        // Only a person can know which Node is stale.
        Err(refused @ AccessRefused::NotOwn { .. }) => {
            let blocked = Drain::Blocked(refused.to_string());
            drained(snapshot, None, Ok(blocked), settings)
        }
        Err(refused) => drained(snapshot, None, Err(refused.to_string()), settings),
    }
}

/// Writes the record, then sends the request at most once [at-most-once]. The write succeeds only on the version of the operation for which this
/// was decided, and only the process that wrote the record may send the request.
async fn request(
    context: &Context,
    snapshot: &mut Snapshot,
    plan: RequestPlan<Fresh>,
    lock: Option<Fence>,
) -> anyhow::Result<Report> {
    let planned = plan.status().clone();
    let recorded = status::put(&context.operations, &snapshot.operation, planned).await?;
    let machines = &context.services.machines;
    let answer = match plan.recorded(&recorded) {
        Some(Order::Power(order)) => machines.power(order).await,
        Some(Order::Reset(order)) => machines.reset(order).await,
        Some(Order::LeaveEtcd(order)) => leave_etcd(context, snapshot, &order, lock).await,
        None => Answer::Unknown,
    };
    let name = snapshot.machines.first().map(ResourceExt::name_any);
    let answers = [(name.unwrap_or_default(), answer)];
    write_answers(context, snapshot, recorded, &answers).await;
    Ok(Report {
        status: None,
        next: Next::After(context.settings.watch),
    })
}

/// Removes the member of the machine through another control plane.
async fn leave_etcd(
    context: &Context,
    snapshot: &Snapshot,
    order: &MemberOrder,
    lock: Option<Fence>,
) -> Answer {
    let machines = &context.services.machines;
    let asked = async {
        let cluster = &snapshot.operation.spec.cluster_ref.name;
        let machine = snapshot
            .machines
            .first()
            .ok_or_else(|| not_ready("it is deleted"))?;
        let without = machines.own_address(cluster, machine);
        let cluster = machines.managed(cluster).await?;
        Ok::<_, ReadError>(machines.remove_member(&cluster, order, without, lock).await)
    };
    // Until then, nothing was sent.
    asked.await.unwrap_or_else(|error| Answer::NotCarriedOut {
        cause: NotCarriedOut::NotWritten,
        why: match error {
            ReadError::Machine(failure) => failure.message,
            ReadError::Transient(_) => "the API server does not answer".to_owned(),
        },
    })
}

/// Changes a Kubernetes object of the machine.
async fn clean_up(context: &Context, snapshot: &Snapshot, step: Step) -> anyhow::Result<Change> {
    let Some(machine) = snapshot.machines.first() else {
        return Ok(Change::Done);
    };
    if step == Step::DeleteMachine {
        return delete_machine(context, machine).await;
    }
    let Some(name) = node_of(machine) else {
        return Ok(Change::Done);
    };
    let machines = &context.services.machines;
    let cluster = &snapshot.operation.spec.cluster_ref.name;
    let uuid = machine.spec.identity.system_uuid();
    let changed = async {
        let found = machines.own_node(cluster, Some(&name), uuid, None);
        let (nodes, node) = found.await?;
        match step {
            Step::DeleteNode => nodes.delete_own(&node).await,
            _ => nodes.uncordon(&node).await,
        }
    };
    Ok(match changed.await {
        Ok(()) | Err(AccessRefused::NoNode { .. }) => Change::Done,
        Err(refused @ AccessRefused::NotOwn { .. }) => Change::Left(refused.to_string()),
        Err(refused) => Change::Unavailable(refused.to_string()),
    })
}

/// Deletes the TalosMachine. The next reconcile sees that it is gone.
async fn delete_machine(context: &Context, machine: &TalosMachine) -> anyhow::Result<Change> {
    let exactly = DeleteParams::default().preconditions(Preconditions {
        uid: machine.uid(),
        resource_version: None,
    });
    let name = machine.name_any();
    match context.machines.delete(&name, &exactly).await {
        Ok(_) => Ok(Change::Done),
        Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(Change::Done),
        Err(kube::Error::Api(status)) => Ok(Change::Unavailable(status.message)),
        Err(error) => Err(error.into()),
    }
}
