//! Reads one round of a shutdown with a deadline [shutdown-fits-a-battery].

use super::gather::is_first_try;
use crate::access::{Fresh, Managed, ReadError};
use crate::controller::operations::context::Context;
use crate::runtime::clock;
use crate::runtime::fence::Fence;
use futures::future::join_all;
use ichor_core::operations::OperationFacts;
use ichor_core::operations::shutdown::{Answering, Deadline, Look, Patience, Round, Survey};
use ichor_core::talos::calls::{Cause, ReadFailure};
use ichor_crds::TalosMachine;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Time limit for the list of Nodes. It only adds a hint to the status.
const NODES: Duration = Duration::from_secs(2);
/// Time between two attempts of one look.
const AGAIN: Duration = Duration::from_millis(500);

/// Tries to acquire the disruption lock, and looks at all approved machines at the same time.
pub async fn survey(
    context: &Context,
    facts: &mut OperationFacts,
    deadline: Deadline,
) -> anyhow::Result<Survey<Fresh>> {
    let name = facts.operation.spec.cluster_ref.name.clone();
    let lock = lock(context, facts, deadline).await;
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
                round: Round::after(failure),
                need: need(facts),
                looks: Vec::new(),
                nodes: Vec::new(),
            });
        }
    };
    let locked = lock.as_ref().map(drop).map_err(ReadFailure::clone);
    let round = Round::of(facts, deadline, need(facts), locked);
    // The last stage stops the API server that renews the lock, so only the Lease of the leader limits it.
    let fence = lock.ok().flatten();
    let fence = fence.filter(|_| matches!(round, Round::Workers));
    let approved = facts.machines.iter();
    let approved = approved.filter(|machine| machine.is_approved());
    let looks = approved.map(|machine| {
        let patience = round.patience(facts, machine);
        look(
            context,
            facts,
            (&cluster, machine),
            fence.as_ref(),
            patience,
        )
    });
    let (looks, nodes) = tokio::join!(join_all(looks), nodes(context, facts, &cluster));
    facts.now = clock::now();
    Ok(Survey {
        round,
        // The mains may have returned meanwhile.
        need: need(facts),
        looks,
        nodes,
    })
}

/// Acquires the lock in the first half of the time. Later, a new leader still takes over that of the last one, so that it can release it.
async fn lock(
    context: &Context,
    facts: &OperationFacts,
    deadline: Deadline,
) -> Result<Option<Fence>, ReadFailure> {
    let is_first = is_first_try(context, &facts.operation);
    if deadline.is_last_stage_due(facts.now) && !is_first {
        return Ok(None);
    }
    let lock = context.runner(&facts.operation).lock().await;
    lock.map(Some).map_err(failure)
}

async fn look(
    context: &Context,
    facts: &OperationFacts,
    (cluster, machine): (&Managed, &TalosMachine),
    fence: Option<&Fence>,
    patience: Patience,
) -> Look<Fresh> {
    let runner = context.runner(&facts.operation);
    let not_ready = |text| ReadFailure::new(Cause::NotReady, text);
    let last_try = clock::monotonic() + patience.limit / 2;
    let reading = async {
        loop {
            let seen = Box::pin(runner.read(cluster, machine, fence)).await;
            if seen.is_ok() || !patience.tries_again || clock::monotonic() >= last_try {
                return seen;
            }
            sleep(AGAIN).await;
        }
    };
    let result = match timeout(patience.limit, reading).await {
        Ok(Ok(seen)) => match seen.description.boot_id.clone() {
            Some(boot_id) => Ok(Answering {
                boot_id,
                stage: seen.description.reduced_stage,
                fresh: seen.into_fresh(),
            }),
            None => Err(not_ready("it reports no boot ID")),
        },
        Ok(Err(error)) => Err(failure(error)),
        Err(_) => Err(not_ready("it does not respond in time")),
    };
    Look {
        machine: machine.clone(),
        silent_for: runner.silence(machine, result.is_err()),
        result,
    }
}

/// Lists the Nodes in the first round.
async fn nodes(context: &Context, facts: &OperationFacts, cluster: &Managed) -> Vec<String> {
    if !facts.status().machines.is_empty() {
        return Vec::new();
    }
    let names = Box::pin(context.services.machines.node_names(cluster));
    let listed = timeout(NODES, names).await;
    listed.ok().and_then(Result::ok).unwrap_or_default()
}

/// No failure ends a round, because the other machines must still be asked.
fn failure(error: ReadError) -> ReadFailure {
    match error {
        ReadError::Machine(failure) => failure,
        ReadError::Transient(error) => {
            tracing::warn!(error = %format!("{error:#}"), "a read for a shutdown has failed");
            ReadFailure::new(Cause::NotReady, "a request of the controller has failed")
        }
    }
}
