//! Reads what the next step of an operation on one machine needs.

use crate::access::{AccessRefused, Fresh, Managed, ReadError, node_of};
use crate::controller::operations::context::Context;
use crate::controller::operations::look::{
    address, keep_lock, limited, lock, moved, not_ready, presence, presence_at, read, silence,
};
use crate::runtime::clock;
use crate::runtime::fence::Fence;
use futures::future::join_all;
use ichor_core::etcd::Etcd;
use ichor_core::machine::{Cause, Stage};
use ichor_core::machines::addresses;
use ichor_core::operations::node::{Absence, Reading, Running, Visit, visit, wipes};
use ichor_core::operations::{Presence, Snapshot};
use ichor_crds::{MachineRole, NodeAddress, OperationKind, TalosMachine};
use kube::ResourceExt;

/// What was read, and the disruption lock if the next step needs it.
pub type Look = (Reading<Fresh>, Option<Fence>);

/// Reads what the next step needs to know about the machine.
pub async fn machine(context: &Context, snapshot: &mut Snapshot) -> anyhow::Result<Look> {
    let visit = visit(snapshot);
    let looked = match snapshot.machines.first() {
        Some(machine) => {
            let look = Box::pin(look(context, snapshot, machine, visit));
            let looked = limited(look).await;
            followed(context, snapshot, machine, looked).await
        }
        None => Ok((Reading::Nothing, None)),
    };
    snapshot.now = clock::now();
    match looked {
        Ok(look) => Ok(look),
        Err(ReadError::Machine(failure)) => Ok((Reading::Failed(failure), None)),
        Err(ReadError::Transient(error)) => Err(error),
    }
}

/// Looks for a machine that may be wiped and is not at its address.
async fn followed(
    context: &Context,
    snapshot: &Snapshot,
    machine: &TalosMachine,
    looked: Result<Look, ReadError>,
) -> Result<Look, ReadError> {
    let is_away = match &looked {
        Ok((Reading::Silent { .. }, _)) => true,
        Ok((Reading::Effect { presence, .. }, _)) => presence.is_silent(),
        Err(ReadError::Machine(failure)) => failure.cause == Cause::NotReady,
        _ => false,
    };
    if is_away
        && wipes(snapshot)
        && let Some(address) = moved(context, machine).await
    {
        return Ok((Reading::Moved(address), None));
    }
    looked
}

async fn look(
    context: &Context,
    snapshot: &Snapshot,
    machine: &TalosMachine,
    visit: Visit,
) -> Result<Look, ReadError> {
    let operation = &snapshot.operation;
    let cluster = &operation.spec.cluster_ref.name;
    let machines = &context.services.machines;
    match visit {
        Visit::Nothing => Ok((Reading::Nothing, None)),
        Visit::Machine => {
            let lock = lock(context, operation).await?;
            let cluster = machines.managed(cluster).await?;
            let read = Box::pin(running(context, snapshot, &cluster, machine, &lock)).await;
            let cause = match &read {
                Err(ReadError::Machine(failure)) => Some(failure.cause),
                _ => None,
            };
            let is_silent = cause == Some(Cause::Unreachable);
            let silent_for = silence(context, operation, machine, is_silent);
            let reading = match read {
                Ok((running, fresh)) => Reading::Running(Box::new(running), fresh),
                Err(ReadError::Machine(failure)) if is_silent => Reading::Silent {
                    failure,
                    silent_for,
                },
                Err(_) if cause == Some(Cause::Maintenance) => {
                    in_maintenance(context, &cluster, machine).await?
                }
                Err(error) => return Err(error),
            };
            Ok((reading, Some(lock)))
        }
        Visit::Effect => {
            keep_lock(context, operation).await;
            let cluster = machines.managed(cluster).await?;
            let seen = presence(context, operation, &cluster, machine).await;
            let (presence, silent_for) = seen;
            let is_back = matches!(
                presence,
                Presence::Running {
                    stage: Stage::Running,
                    ..
                }
            );
            let problem = if is_back && reboots(snapshot) {
                Box::pin(machines.problem_at(&cluster, address(machine)?)).await
            } else {
                None
            };
            let reading = Reading::Effect {
                presence,
                problem,
                silent_for,
            };
            Ok((reading, None))
        }
        Visit::Member(member) => {
            keep_lock(context, operation).await;
            let address = machines.own_address(cluster, machine);
            let is_gone = machines.member_is_gone(cluster, &member, address).await;
            Ok((Reading::Member { is_gone }, None))
        }
        Visit::Absence => {
            let lock = lock(context, operation).await?;
            let cluster = machines.managed(cluster).await?;
            let absence = absence(context, &cluster, machine).await?;
            Ok((Reading::Absence(Box::new(absence)), Some(lock)))
        }
    }
}

/// Only a reboot waits for the health of its machine.
fn reboots(snapshot: &Snapshot) -> bool {
    snapshot.operation.spec.kind == OperationKind::Reboot
}

/// Reads the machine on the connection that will carry the next request [same-connection].
async fn running(
    context: &Context,
    snapshot: &Snapshot,
    cluster: &Managed,
    machine: &TalosMachine,
    lock: &Fence,
) -> Result<(Running, Fresh), ReadError> {
    let seen = Box::pin(read(context, cluster, machine, lock)).await?;
    let role = seen.description.role.ok_or_else(|| {
        not_ready("the machine does not say whether it is a control plane or a worker")
    })?;
    let etcd = if role == MachineRole::ControlPlane {
        let machines = &context.services.machines;
        // The machine does not have to leave etcd itself.
        let read = machines.etcd(&seen, Some(cluster), None, true);
        Some(Box::pin(read).await?)
    } else {
        None
    };
    let partitions = if wipes(snapshot) {
        seen.separate_partitions().await?
    } else {
        Vec::new()
    };
    let said = &seen.description;
    let running = Running {
        node_name: said.node_name.clone(),
        boot_id: said.boot_id.clone(),
        stage: said.stage.clone(),
        partitions,
        etcd,
        is_healthy: reboots(snapshot)
            && Box::pin(context.services.machines.problem(cluster, &seen))
                .await
                .is_none(),
    };
    Ok((running, seen.into_fresh()))
}

/// Reads what is left of a machine in maintenance mode. What answered there has not shown yet that it is this machine.
async fn in_maintenance(
    context: &Context,
    cluster: &Managed,
    machine: &TalosMachine,
) -> Result<Reading<Fresh>, ReadError> {
    let address = address(machine)?;
    let seen = presence_at(context, cluster, machine, address).await;
    if !matches!(seen, Presence::Maintenance { .. }) {
        let name = machine.name_any();
        let text =
            format!("machine {name} is not at {address}, but another machine in maintenance mode");
        return Err(not_ready(text));
    }
    let etcd = etcd_without(context, cluster, machine).await?;
    Ok(Reading::Maintenance(Box::new(etcd)))
}

/// Returns the members of etcd as the other control planes see them; none for a worker.
async fn etcd_without(
    context: &Context,
    cluster: &Managed,
    machine: &TalosMachine,
) -> Result<Etcd, ReadError> {
    if machine.spec.role != Some(MachineRole::ControlPlane) {
        return Ok(Etcd::default());
    }
    let machines = &context.services.machines;
    machines.etcd_without(cluster, machine).await
}

/// Looks for signs of a machine that a person says is gone: at all its known addresses, in Kubernetes, and in etcd.
async fn absence(
    context: &Context,
    cluster: &Managed,
    machine: &TalosMachine,
) -> Result<Absence, ReadError> {
    let machines = &context.services.machines;
    let mut known: Vec<NodeAddress> = addresses(machine).collect();
    let mut ready_node = None;
    if let Some((name, uuid)) = node_of(machine).zip(machine.spec.identity.system_uuid()) {
        let nodes = machines.nodes(cluster, None);
        let nodes = nodes.map_err(|refused| not_ready(refused.to_string()))?;
        match nodes.own(&name, uuid).await {
            Ok(node) => {
                known.extend(node.internal_ips());
                ready_node = node.is_ready().then_some(name);
            }
            // The Node of another machine says nothing about this one.
            Err(AccessRefused::NoNode { .. } | AccessRefused::NotOwn { .. }) => {}
            Err(refused) => return Err(not_ready(refused.to_string())),
        }
    }
    known.sort_unstable();
    known.dedup();
    let looks = known.into_iter().map(|address| async move {
        let seen = presence_at(context, cluster, machine, address.ip()).await;
        // In maintenance mode, it runs no pods.
        let answers = matches!(seen, Presence::Running { .. } | Presence::Unclear);
        answers.then(|| address.to_string())
    });
    let answers_at = join_all(looks).await.into_iter().flatten().next();
    Ok(Absence {
        answers_at,
        ready_node,
        etcd: etcd_without(context, cluster, machine).await?,
    })
}
