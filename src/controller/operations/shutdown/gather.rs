//! Reads the machines of a cluster that is shut down.

use crate::access::{Fresh, Managed, ReadError};
use crate::controller::operations::context::Context;
use crate::controller::runner::address;
use crate::runtime::clock;
use crate::runtime::fence::Fence;
use futures::StreamExt as _;
use futures::future::join_all;
use ichor_core::operations::shutdown::{Budgets, FirstLook, Reading, Seen, Visit, are_back, visit};
use ichor_core::operations::{OperationFacts, Presence};
use ichor_core::talos::calls::{Cause, ReadFailure};
use ichor_crds::{TalosMachine, TalosOperation};
use kube::ResourceExt;
use std::time::Duration;
use tokio::time::timeout;

/// Maximum number of machines that are read at the same time.
const PARALLEL: usize = 64;
/// Time for the first look at a machine. Healthy machines answer within a second. If the others waited longer for one that hangs, their readings
/// would be too old when the requests are sent. The connection to a machine that is off fails after five seconds.
const FIRST_LOOK: Duration = Duration::from_secs(6);
/// Time limit for the health check of a machine.
const HEALTH: Duration = Duration::from_secs(15);
/// Time after which a machine hangs. It may have accepted the connection.
const HANGS: Duration = Duration::from_secs(4);

/// Reads what the next step needs to know about the machines.
pub async fn machines(
    context: &Context,
    snapshot: &mut OperationFacts,
) -> anyhow::Result<Reading<Fresh>> {
    let read = match visit(snapshot, &context.settings) {
        Visit::Nothing => Ok(Reading::Nothing),
        Visit::Ask {
            machines,
            asked,
            later,
        } => Box::pin(first_looks(context, snapshot, &machines, &asked, &later)).await,
        Visit::Watch { machines, is_late } => {
            Box::pin(watched(context, snapshot, &machines, is_late)).await
        }
    };
    snapshot.now = clock::now();
    match read {
        Ok(reading) => Ok(reading),
        Err(ReadError::Machine(failure)) => Ok(Reading::Failed(failure)),
        Err(ReadError::Transient(error)) => Err(error),
    }
}

/// Notes that this process tries to acquire the lock of a shutdown. Returns whether it has not tried before.
pub(super) fn is_first_try(context: &Context, operation: &TalosOperation) -> bool {
    context
        .locked
        .age(&operation.uid().unwrap_or_default(), None)
        .is_zero()
}

fn named<'a>(snapshot: &'a OperationFacts, names: &[String]) -> Vec<&'a TalosMachine> {
    let mut machines: Vec<_> = snapshot.machines.iter().collect();
    machines.retain(|machine| names.contains(&machine.name_any()));
    machines
}

/// Reads machines on the connections that will carry their requests [same-connection]. "The cluster's lock" is "taken until the burst is sent".
/// `asked` are machines that were asked before, and `later` those that are asked in the last stage.
async fn first_looks(
    context: &Context,
    snapshot: &OperationFacts,
    names: &[String],
    asked: &[String],
    later: &[String],
) -> Result<Reading<Fresh>, ReadError> {
    let operation = &snapshot.operation;
    is_first_try(context, operation);
    let lock = context.runner(operation).lock().await?;
    let cluster = &operation.spec.cluster_ref.name;
    let cluster = context.services.machines.managed(cluster).await?;
    let mut statuses = operation.status.iter();
    let nodes = if statuses.all(|it| it.machines.is_empty()) {
        let listed = timeout(
            HANGS,
            Box::pin(context.services.machines.node_names(&cluster)),
        )
        .await;
        listed.ok().and_then(Result::ok).unwrap_or_default()
    } else {
        Vec::new()
    };
    let later = named(snapshot, later).into_iter();
    let later = later.map(|machine| boot(context, operation, &cluster, machine));
    let (asked, later) = tokio::join!(seen(context, snapshot, &cluster, asked), join_all(later));
    let machines = named(snapshot, names).into_iter();
    let looks = machines.map(|machine| first_look(context, operation, &cluster, machine, &lock));
    let looks = in_parallel(looks.collect()).await.into_iter();
    Ok(Reading::Asked {
        looks: looks.collect::<Result<_, ReadError>>()?,
        asked,
        later: later.into_iter().flatten().collect(),
        nodes,
    })
}

/// Returns the name of a machine, and the ID of its boot; `None` if it does not run.
async fn boot(
    context: &Context,
    operation: &TalosOperation,
    cluster: &Managed,
    machine: &TalosMachine,
) -> Option<(String, String)> {
    let seen = context
        .runner(operation)
        .presence_at(cluster, machine, address(machine).ok()?)
        .await;
    let Presence::Running { boot_id, .. } = seen else {
        return None;
    };
    Some((machine.name_any(), boot_id?))
}

async fn first_look(
    context: &Context,
    operation: &TalosOperation,
    cluster: &Managed,
    machine: &TalosMachine,
    lock: &Fence,
) -> Result<FirstLook<Fresh>, ReadError> {
    let begun = clock::monotonic();
    let runner = context.runner(operation);
    let reading = timeout(
        FIRST_LOOK,
        Box::pin(runner.read(cluster, machine, Some(lock))),
    );
    let result = match reading.await {
        Ok(Ok(seen)) => Ok((seen.description.boot_id.clone(), seen.into_fresh())),
        Ok(Err(ReadError::Machine(failure))) => Err(failure),
        Ok(Err(error)) => return Err(error),
        Err(_) => Err(ReadFailure::new(Cause::NotReady, "it responds too slowly")),
    };
    let hangs = result.is_err() && clock::monotonic() - begun >= HANGS;
    Ok(FirstLook {
        name: machine.name_any(),
        result,
        silent_for: runner.track_silence(machine, hangs),
    })
}

async fn watched(
    context: &Context,
    snapshot: &OperationFacts,
    names: &[String],
    is_late: bool,
) -> Result<Reading<Fresh>, ReadError> {
    let operation = &snapshot.operation;
    // A process that was killed has left the Lease, and only a holder can release it. Otherwise, the next shutdown would wait for minutes after
    // this one is deleted.
    if is_first_try(context, operation) {
        context.runner(operation).keep_lock().await;
    }
    let machines = &context.services.machines;
    let cluster = machines.managed(&operation.spec.cluster_ref.name).await?;
    let seen = seen(context, snapshot, &cluster, names).await;
    let budgets = if is_late {
        let exhausted = async { machines.nodes(&cluster, None)?.exhausted_budgets().await };
        exhausted.await.map_or(Budgets::Unknown, Budgets::Exhausted)
    } else {
        Budgets::NotRead
    };
    let mut problems = Vec::new();
    if are_back(snapshot, &seen) {
        let noted = operation.status.iter().flat_map(|it| &it.machines);
        let names: Vec<String> = noted.map(|it| it.name.clone()).collect();
        let checks = named(snapshot, &names).into_iter();
        let checks = checks.map(|machine| problem(context, &cluster, machine));
        problems.extend(in_parallel(checks.collect()).await.into_iter().flatten());
        problems.sort();
    }
    Ok(Reading::Watched {
        seen,
        budgets,
        problems,
    })
}

/// Returns the name of a machine that is not healthy, and why.
async fn problem(
    context: &Context,
    cluster: &Managed,
    machine: &TalosMachine,
) -> Option<(String, String)> {
    let check =
        context
            .services
            .machines
            .health_problem_at(cluster, machine, address(machine).ok()?);
    let problem = timeout(HEALTH, Box::pin(check)).await;
    let problem = problem.unwrap_or_else(|_| Some("it responds too slowly".to_owned()));
    Some((machine.name_any(), problem?))
}

/// Checks what answers at the addresses of machines that were asked.
async fn seen(
    context: &Context,
    snapshot: &OperationFacts,
    cluster: &Managed,
    names: &[String],
) -> Vec<Seen> {
    let operation = &snapshot.operation;
    let looks = named(snapshot, names).into_iter();
    let looks = looks.map(|machine| watch(context, operation, cluster, machine));
    let mut seen = in_parallel(looks.collect()).await;
    seen.sort_by(|one, other| one.name.cmp(&other.name));
    seen
}

async fn watch(
    context: &Context,
    operation: &TalosOperation,
    cluster: &Managed,
    machine: &TalosMachine,
) -> Seen {
    let (presence, silent_for) = context.runner(operation).presence(cluster, machine).await;
    Seen {
        name: machine.name_any(),
        presence,
        silent_for,
    }
}

async fn in_parallel<F: Future>(looks: Vec<F>) -> Vec<F::Output> {
    let looks = futures::stream::iter(looks).buffer_unordered(PARALLEL);
    looks.collect().await
}
