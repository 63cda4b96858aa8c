//! What both kinds of operations read: the objects of an operation, the disruption lock, and what answers at the address of a machine.

use super::context::{Context, purpose, silence_key};
use crate::access::{self, AccessRefused, Managed, ReadError};
use crate::kit::live;
use crate::runtime::clock;
use crate::runtime::fence::Fence;
use futures::future::join_all;
use ichor_core::Parsed;
use ichor_core::machine::{Cause, ReadFailure};
use ichor_core::machines::{is_same, other_addresses};
use ichor_core::operations::shutdown::is_superseded;
use ichor_core::operations::{Presence, Snapshot, has_other_parts, known_since};
use ichor_core::text::namespace_flag;
use ichor_crds::{
    ABANDON, AccessMode, NodeAddress, OperationKind, TalosCluster, TalosMachine, TalosOperation,
};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

/// Maximum duration of a visit to a machine. Each call has its own limit, but a machine may answer each one just in time.
const VISIT: Duration = Duration::from_mins(1);

/// Reads an operation and its objects; `None` if the operation was deleted or cannot be decoded.
pub async fn objects(context: &Context, name: &str) -> anyhow::Result<Option<Snapshot>> {
    let found = context.live.get_opt(name).await?;
    let Some(operation) = found.and_then(Parsed::into_complete) else {
        return Ok(None);
    };
    let cluster = &operation.spec.cluster_ref.name;
    let found = context.services.clusters.find(cluster).await?;
    let uid = purpose(&operation).uid;
    // Only a shutdown needs to know this.
    let may_be_own = context.own_node.is_some() && operation.spec.kind == OperationKind::Shutdown;
    Ok(Some(Snapshot {
        now: clock::now(),
        cluster: found.map(|cluster| TalosCluster::clone(&cluster)),
        machines: machines(context, &operation).await?,
        own_node: context.own_node.clone(),
        is_own_cluster: may_be_own && is_own_cluster(context, cluster).await,
        known: context.first_seen.age(&uid, known_since(&operation)),
        superseded_by: superseded_by(context, &operation).await?,
        operation,
    }))
}

/// Whether this process may run in a cluster: it uses the API server of the cluster, whatever `kubernetesAccess` is. If the secrets of the cluster
/// cannot be read, this is possible.
async fn is_own_cluster(context: &Context, name: &str) -> bool {
    let machines = &context.services.machines;
    let Ok(mut cluster) = machines.visited(name).await else {
        return true;
    };
    // The access `self` is only refused for other clusters [right-kubernetes-api].
    let mut object = TalosCluster::clone(&cluster.object);
    object.spec.kubernetes_access = AccessMode::OwnCluster;
    cluster.object = Arc::new(object.into());
    let access = machines.nodes(&cluster, None);
    !matches!(access, Err(AccessRefused::NotThisCluster(_)))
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
    if operation.spec.kind != OperationKind::Shutdown || has_begun {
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
    let spec = &operation.spec;
    if spec.kind == OperationKind::Shutdown {
        let of_cluster = format!("spec.clusterRef.name={}", spec.cluster_ref.name);
        // One that cannot be decoded completely is stopped, too.
        let readable = |machine: Parsed<TalosMachine>| Some(TalosMachine::clone(&machine));
        return live::list(&context.machines_live, Some(&of_cluster), readable).await;
    }
    let name = spec.node.as_ref().and_then(|node| node.machine.as_deref());
    let Some(name) = name else {
        return Ok(Vec::new());
    };
    let found = context.machines_live.get_opt(name).await?;
    Ok(found.and_then(Parsed::into_complete).into_iter().collect())
}

/// Acquires the disruption lock of the cluster, or keeps it.
pub async fn lock(context: &Context, operation: &TalosOperation) -> Result<Fence, ReadError> {
    let cluster = &operation.spec.cluster_ref.name;
    let purpose = purpose(operation);
    context.locked.age(&purpose.uid, None);
    let locks = &context.services.locks;
    let acquired = locks.acquire_disruptive_lock(cluster, &purpose).await;
    acquired.map_err(Into::into)
}

/// Keeps the lock while a machine is away, also after another process became the leader [hold-lock-until-gone]. If the lock is not available, the
/// record alone blocks other requests.
pub async fn keep_lock(context: &Context, operation: &TalosOperation) {
    let cluster = &operation.spec.cluster_ref.name;
    let held = context.services.locks.holds(cluster, &purpose(operation));
    if !held && let Err(error) = lock(context, operation).await {
        tracing::debug!(
            ?error,
            "the disruption lock could not be acquired for a recorded request"
        );
    }
}

/// Acquires the lock of a shutdown that an earlier process has begun. If that was killed, it has left the Lease, and only a holder can release it.
/// Otherwise, the next shutdown would wait for minutes after this one is deleted.
pub async fn take_over_lock(context: &Context, operation: &TalosOperation) {
    let uid = purpose(operation).uid;
    if context.locked.age(&uid, None).is_zero() {
        keep_lock(context, operation).await;
    }
}

/// Limits a visit to a machine.
pub async fn limited<T>(visit: impl Future<Output = Result<T, ReadError>>) -> Result<T, ReadError> {
    let visit = tokio::time::timeout(VISIT, visit).await;
    visit.unwrap_or_else(|_| {
        let text = "the machine could not be read within a minute";
        Err(not_ready(text))
    })
}

/// Creates the error for a machine that may be read later.
pub fn not_ready(text: impl Into<String>) -> ReadError {
    ReadError::Machine(ReadFailure::new(Cause::NotReady, text))
}

/// Returns the address of a machine.
pub fn address(machine: &TalosMachine) -> Result<IpAddr, ReadError> {
    let text = machine.dial_endpoint().unwrap_or_default();
    let address = text.parse::<NodeAddress>().map(NodeAddress::ip);
    address.map_err(|error| {
        ReadError::Machine(ReadFailure::new(Cause::InvalidAddress, error.to_string()))
    })
}

/// Reads a machine under the disruption lock, and checks that it is the right one: machines may have exchanged their addresses (omni#888).
pub async fn read(
    context: &Context,
    cluster: &Managed,
    machine: &TalosMachine,
    lock: &Fence,
) -> Result<access::Machine, ReadError> {
    let (machines, address) = (&context.services.machines, address(machine)?);
    let access = machines.minted(cluster, address)?;
    let seen = machines.read(address, access, Some(lock.clone())).await?;
    let (name, identity) = (machine.name_any(), &seen.description.identity);
    if is_same(machine, identity) {
        return Ok(seen);
    }
    if has_other_parts(machine, identity) {
        // Only a person can know whether it is the same machine.
        let text = format!(
            "the machine at {address} has only a part of the identity of TalosMachine {name}. If it is another machine, correct spec.endpoint. If its \
             board or a network card was replaced, set the annotation {ABANDON}=true on the TalosMachine and delete that object. Then you can wipe \
             the machine: ichor machine reclaim {address} --cluster {}{}",
            cluster.name,
            namespace_flag(machine.metadata.namespace.as_deref())
        );
        return Err(ReadError::Machine(ReadFailure::new(
            Cause::InvalidAddress,
            text,
        )));
    }
    let text = format!("{address} is not the address of machine {name}, but of another one");
    Err(not_ready(text))
}

/// Checks what answers at the address of a machine, and for how long it has not answered.
pub async fn presence(
    context: &Context,
    operation: &TalosOperation,
    cluster: &Managed,
    machine: &TalosMachine,
) -> (Presence, Duration) {
    let seen = match address(machine) {
        Ok(address) => presence_at(context, cluster, machine, address).await,
        Err(_) => Presence::Unclear,
    };
    let silent_for = silence(context, operation, machine, seen.is_silent());
    (seen, silent_for)
}

/// Notes whether a machine answers. Returns for how long it has not.
pub fn silence(
    context: &Context,
    operation: &TalosOperation,
    machine: &TalosMachine,
    is_silent: bool,
) -> Duration {
    let key = silence_key(&purpose(operation).uid, &machine.name_any());
    let since = is_silent.then_some(Timestamp::UNIX_EPOCH);
    let silent_for = context.silences.age(&key, since);
    since.map_or(Duration::ZERO, |_| silent_for)
}

/// Returns another address in the spec of a machine at which it is in maintenance mode. After a wipe, a machine with a static address may get the
/// one that it had before its first configuration [follow-moved-machines].
pub async fn moved(context: &Context, machine: &TalosMachine) -> Option<NodeAddress> {
    let machines = &context.services.machines;
    let looks = other_addresses(machine).into_iter().map(|address| async move {
        let seen = Box::pin(machines.maintenance(address.ip(), None)).await;
        let is_there = matches!(seen, access::Presence::Maintenance { identity, .. } if is_same(machine, &identity));
        is_there.then_some(address)
    });
    join_all(looks).await.into_iter().flatten().next()
}

/// Checks what answers at an address where the machine may be.
pub async fn presence_at(
    context: &Context,
    cluster: &Managed,
    machine: &TalosMachine,
    address: IpAddr,
) -> Presence {
    let machines = &context.services.machines;
    let access = machines.minted(cluster, address).ok();
    let seen = Box::pin(machines.presence(address, access.as_ref())).await;
    match seen {
        access::Presence::Configured {
            identity,
            boot_id,
            stage,
            ..
        } if is_same(machine, &identity) => Presence::Running { boot_id, stage },
        access::Presence::Maintenance { identity, boot_id } if is_same(machine, &identity) => {
            Presence::Maintenance { boot_id }
        }
        access::Presence::Configured { identity, .. } if has_other_parts(machine, &identity) => {
            Presence::Unclear
        }
        access::Presence::Configured { .. }
        | access::Presence::Maintenance { .. }
        | access::Presence::OtherCa => Presence::Other,
        access::Presence::Silence => Presence::Silence,
        access::Presence::Unclear => Presence::Unclear,
    }
}
