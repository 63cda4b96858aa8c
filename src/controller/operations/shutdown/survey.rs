//! Reads the machines for a cluster shutdown that has a deadline, such as a shutdown on battery
//! [shutdown-fits-a-battery]. Each reconcile of the shutdown is called a round. The workers are
//! shut down first, and the last stage stops the control planes.

use super::gather::is_first_try;
use crate::access::{Fresh, Managed, ReadError};
use crate::controller::operations::context::Context;
use crate::runtime::clock;
use crate::runtime::fence::Fence;
use futures::future::join_all;
use ichor_core::operations::OperationFacts;
use ichor_core::operations::shutdown::{
    Answering, Deadline, MachineReading, ReadLimit, Round, Survey,
};
use ichor_core::talos::calls::{Cause, ReadFailure};
use ichor_crds::TalosMachine;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Time limit for listing the Nodes. It is short because the list only adds a hint to the status.
const NODE_LIST_TIMEOUT: Duration = Duration::from_secs(2);
/// Time between two attempts to read a machine.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Tries to acquire the disruption lock, and reads all approved machines concurrently.
pub async fn survey(
    context: &Context,
    facts: &mut OperationFacts,
    deadline: Deadline,
) -> anyhow::Result<Survey<Fresh>> {
    let name = facts.operation.spec.cluster_ref.name.clone();
    let lock = acquire_lock(context, facts, deadline).await;
    let cluster = context.services.machines.managed(&name).await;
    let need = |facts: &OperationFacts| {
        let watch = context.services.power.get(&name).unwrap_or_default();
        watch.need(facts.cluster.as_ref())
    };
    facts.now = clock::now();
    let cluster = match cluster {
        Ok(cluster) => cluster,
        Err(ReadError::Transient(error)) => return Err(error),
        Err(ReadError::Machine(failure)) => {
            return Ok(Survey {
                round: Round::waiting_after(failure),
                need: need(facts),
                readings: Vec::new(),
                nodes: Vec::new(),
            });
        }
    };
    let locked = lock.as_ref().map(drop).map_err(ReadFailure::clone);
    let round = Round::of(facts, deadline, need(facts), locked);
    // The last stage stops the API server through which the disruption lock is renewed. So the lock
    // limits only the round for the workers. The other rounds are limited by the leader's Lease
    // alone.
    let fence = if matches!(round, Round::Workers) {
        lock.ok().flatten()
    } else {
        None
    };
    let approved = facts
        .machines
        .iter()
        .filter(|machine| machine.is_approved());
    let readings = approved.map(|machine| {
        let read_limit = round.read_limit(facts, machine);
        read_machine(
            context,
            facts,
            &cluster,
            machine,
            fence.as_ref(),
            read_limit,
        )
    });
    let (readings, nodes) = tokio::join!(
        join_all(readings),
        list_node_names(context, facts, &cluster)
    );
    facts.now = clock::now();
    Ok(Survey {
        round,
        // Check the UPS again, because mains power may have returned during the reads.
        need: need(facts),
        readings,
        nodes,
    })
}

/// Acquires the disruption lock, or returns `None` once the last stage is due.
///
/// A new leader makes one attempt even in the last stage. It has to take over the lock from the
/// previous leader in order to release it later.
async fn acquire_lock(
    context: &Context,
    facts: &OperationFacts,
    deadline: Deadline,
) -> Result<Option<Fence>, ReadFailure> {
    let is_first_attempt = is_first_try(context, &facts.operation);
    if deadline.is_last_stage_due(facts.now) && !is_first_attempt {
        return Ok(None);
    }
    let lock = context.runner(&facts.operation).lock().await;
    lock.map(Some).map_err(to_failure)
}

/// Reads one machine within the time limit of `read_limit`. If `read_limit` allows it, a failed
/// read is retried during the first half of that time.
async fn read_machine(
    context: &Context,
    facts: &OperationFacts,
    cluster: &Managed,
    machine: &TalosMachine,
    fence: Option<&Fence>,
    read_limit: ReadLimit,
) -> MachineReading<Fresh> {
    let runner = context.runner(&facts.operation);
    let not_ready = |text| ReadFailure::new(Cause::NotReady, text);
    let retry_until = clock::monotonic() + read_limit.limit / 2;
    let reading = async {
        loop {
            let seen = Box::pin(runner.read(cluster, machine, fence)).await;
            if seen.is_ok() || !read_limit.tries_again || clock::monotonic() >= retry_until {
                return seen;
            }
            sleep(RETRY_INTERVAL).await;
        }
    };
    let result = match timeout(read_limit.limit, reading).await {
        Ok(Ok(seen)) => match seen.description.boot_id.clone() {
            Some(boot_id) => Ok(Answering {
                boot_id,
                stage: seen.description.reduced_stage,
                fresh: seen.into_fresh(),
            }),
            None => Err(not_ready("it reports no boot ID")),
        },
        Ok(Err(error)) => Err(to_failure(error)),
        Err(_) => Err(not_ready("it does not respond in time")),
    };
    MachineReading {
        machine: machine.clone(),
        silent_for: runner.track_silence(machine, result.is_err()),
        result,
    }
}

/// Lists the names of the Nodes in the first round. The list is empty in later rounds, and if the
/// request fails.
async fn list_node_names(
    context: &Context,
    facts: &OperationFacts,
    cluster: &Managed,
) -> Vec<String> {
    if !facts.status().machines.is_empty() {
        return Vec::new();
    }
    let names = Box::pin(context.services.machines.node_names(cluster));
    let listed = timeout(NODE_LIST_TIMEOUT, names).await;
    listed.ok().and_then(Result::ok).unwrap_or_default()
}

/// Converts any error into a failed read. No error may end the round, because the other machines
/// must still be shut down.
fn to_failure(error: ReadError) -> ReadFailure {
    match error {
        ReadError::Machine(failure) => failure,
        ReadError::Transient(error) => {
            tracing::warn!(error = %format!("{error:#}"), "a read for a shutdown has failed");
            ReadFailure::new(Cause::NotReady, "a request of the controller has failed")
        }
    }
}
