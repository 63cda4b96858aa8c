//! Reads everything that the decision about a request needs: the request, related objects, and the machine.

mod effect;
mod inspect;

use super::context::{Context, purpose};
use crate::access::{Fresh, ReadError};
use crate::kit::{Key, Kind as _, Store, Stored};
use crate::runtime::clock;
use crate::runtime::fence::Fence;
use ichor_core::Parsed;
use ichor_core::reclaim::{self, CompetingReclaim, Reading, Snapshot, Visit, known_since, visit};
use ichor_core::talos::calls::{Cause, ReadFailure};
use ichor_crds::{MachineIdentity, MachineReclaim, MachineReclaimSpec, NodeAddress};
use std::net::IpAddr;
use std::time::Duration;

/// Maximum duration of a visit to a machine. Healthy machines answer within seconds. Each call has its own limit, but a machine that answers
/// each one just in time would occupy a worker for minutes.
const VISIT: Duration = Duration::from_mins(1);

/// Reads the request and related objects; `None` if the request was deleted or cannot be decoded.
pub async fn request(context: &Context, name: &str) -> anyhow::Result<Option<Snapshot>> {
    let found = context.requests.get_opt(name).await?;
    let Some(request) = found.and_then(Parsed::into_complete) else {
        return Ok(None);
    };
    let cluster_found = match &request.spec.cluster_ref {
        Some(named) => context.services.clusters.find(&named.name).await?.is_some(),
        None => true,
    };
    let competitors = competitors(context, &request, None).await?;
    let since = request.status.as_ref().and_then(known_since);
    Ok(Some(Snapshot {
        now: clock::now(),
        cluster_found,
        known: context.first_seen.age(&purpose(&request).uid, since),
        competitors,
        request,
    }))
}

/// Reads what the next step of the request needs to know about the machine.
pub async fn machine(context: &Context, snapshot: &mut Snapshot) -> anyhow::Result<Reading<Fresh>> {
    let request = &snapshot.request;
    let read = match visit(snapshot, &context.settings) {
        Visit::Nothing => return Ok(Reading::Nothing),
        Visit::Inspection => Box::pin(inspect::first(context, request)).await,
        Visit::Reset { lock } => Box::pin(inspect::again(context, request, lock)).await,
        Visit::Effect => Box::pin(effect::read(context, snapshot)).await,
    };
    snapshot.now = clock::now();
    match read {
        Ok(reading) => Ok(reading),
        Err(ReadError::Machine(failure)) => Ok(Reading::Failed(failure)),
        Err(ReadError::Transient(error)) => Err(error),
    }
}

/// Finds the requests that prevent this one from acting. They are read from the API server, because the store may still contain a request
/// that was deleted or has ended, and a conflict is final. `read` identifies the machine if it was just inspected.
async fn competitors(
    context: &Context,
    request: &MachineReclaim,
    read: Option<&MachineIdentity>,
) -> Result<Vec<CompetingReclaim>, kube::Error> {
    let stored = for_same_machine(&context.reclaims, request, read).into_iter();
    let stored = stored.filter(|other| other.is_complete());
    let stored: Vec<_> = stored.map(|other| CompetingReclaim::of(&other)).collect();
    let mut me = CompetingReclaim::of(request);
    if let Some(read) = read {
        me.uuid = read.system_uuid();
    }
    let mut live = Vec::new();
    for other in reclaim::competitors(&me, &stored) {
        let found = context.requests.get_opt(&other.name).await?;
        let found = found.and_then(Parsed::into_complete);
        live.extend(found.map(|found| CompetingReclaim::of(&found)));
    }
    Ok(live)
}

/// Finds the requests for the same address or the same machine, including this one. The machine is known from `read`, or from the status of
/// the request.
pub fn for_same_machine(
    requests: &Store<MachineReclaim>,
    request: &MachineReclaim,
    read: Option<&MachineIdentity>,
) -> Vec<Stored<MachineReclaim>> {
    let mut keys = request.keys();
    keys.retain(|key| !matches!(key, Key::Cluster(_)));
    keys.extend(read.and_then(Key::uuid));
    keys.iter().flat_map(|key| requests.find(key)).collect()
}

/// Acquires the disruption lock of a cluster for a request, or keeps it.
async fn lock(
    context: &Context,
    request: &MachineReclaim,
    cluster: &str,
) -> Result<Fence, ReadError> {
    let (locks, purpose) = (&context.services.locks, purpose(request));
    let fence = locks.acquire_disruptive_lock(cluster, &purpose).await;
    fence.map_err(Into::into)
}

/// Checks that the cluster of a worker is not being shut down. A worker needs no lock.
async fn check_shutdown(context: &Context, request: &MachineReclaim) -> Result<(), ReadError> {
    let status = request.status.as_ref();
    let seen = status.and_then(|status| status.inspection.as_ref());
    let Some(cluster) = seen.and_then(|seen| seen.managed_cluster.as_ref()) else {
        return Ok(());
    };
    let (locks, purpose) = (&context.services.locks, purpose(request));
    let checked = locks.check_shutdown(cluster, &purpose).await;
    checked.map_err(Into::into)
}

/// Limits a visit to a machine; `None` if it took too long.
async fn limited<T>(visit: impl Future<Output = T>) -> Option<T> {
    tokio::time::timeout(VISIT, visit).await.ok()
}

/// Parses the address of the machine.
fn address(spec: &MachineReclaimSpec) -> Result<IpAddr, ReadError> {
    let parsed = spec.address.parse::<NodeAddress>().map(NodeAddress::ip);
    parsed.map_err(|error| {
        ReadError::Machine(ReadFailure::new(Cause::InvalidAddress, error.to_string()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each call is answered just in time.
    #[tokio::test(start_paused = true)]
    async fn a_machine_that_answers_slowly_is_not_visited_for_ever() {
        let slow = async {
            for _ in 0..20 {
                tokio::time::sleep(Duration::from_secs(9)).await;
            }
        };
        assert_eq!(limited(slow).await, None);
        assert_eq!(limited(async { "answer" }).await, Some("answer"));
    }
}
