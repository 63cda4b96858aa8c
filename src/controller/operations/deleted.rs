//! Cleans up after a deleted operation. Its disruption lock stays for as long as one of its machines
//! may still be carrying out a call, such as a reboot [hold-lock-until-gone].

use super::context::{Context, purpose};
use super::execute::write_machine;
use futures::future::join_all;
use ichor_core::cluster::disruption::Transition as _;
use ichor_core::operations::{
    has_had_effect, has_installed, may_act_on, only_reboot, outstanding_calls,
    without_removal_condition, worked_on,
};
use ichor_core::{OperationExt as _, Parsed};
use ichor_crds::{MachineOperationPhase, MachineOperationStatus, TalosOperation};
use std::sync::Arc;
use tokio::time::{sleep, timeout};

/// Releases the disruption lock of a deleted operation.
///
/// If no call is outstanding, the lock is released at once. Otherwise a background task releases it
/// when the calls have had their effect or are overdue. If this process ends first, the lock's
/// Lease keeps other requests waiting until it expires.
pub async fn release_lock(context: &Arc<Context>, operation: &TalosOperation) {
    let locks = &context.services.locks;
    let holder = purpose(operation);
    if outstanding_calls(operation).is_empty() {
        return locks.release(&holder).await;
    }
    if let Some(machine) = only_reboot(operation) {
        locks.abandon(&holder, machine, context.settings.overdue);
    }
    let context = Arc::clone(context);
    let operation = operation.clone();
    tokio::spawn(async move {
        let calls = outstanding_calls(&operation).into_iter();
        let effects = join_all(calls.map(|entry| async {
            while !Box::pin(has_call_ended(&context, &operation, entry)).await {
                sleep(context.settings.watch).await;
            }
        }));
        // The wait is limited, so that a machine that never returns does not block other requests
        // forever [dead-machines-do-not-block].
        let _overdue = timeout(context.settings.overdue, effects).await;
        context.services.locks.release(&holder).await;
        context.services.locks.end_abandoned_reboot(&holder);
        context.forget(&operation).await;
    });
}

/// Whether the call to one machine has had its effect. Returns false if the TalosMachine or its
/// cluster cannot be read.
async fn has_call_ended(
    context: &Context,
    operation: &TalosOperation,
    entry: &MachineOperationStatus,
) -> bool {
    let machines = &context.services.machines;
    let cluster = &operation.spec.cluster_ref.name;
    let stored = context.machines_live.get_opt(&entry.name).await;
    let Some(machine) = stored.ok().flatten().and_then(Parsed::into_complete) else {
        return false;
    };
    if has_installed(entry, &machine) {
        return true;
    }
    let Ok(managed) = machines.managed(cluster).await else {
        return false;
    };
    let runner = context.runner(operation);
    let (presence, _) = runner.presence(&managed, &machine).await;
    let etcd = runner.etcd_without(&managed, &machine).await;
    has_had_effect(operation, entry, &presence, &etcd.unwrap_or_default())
}

/// Cleans up after a deleted operation. Removes the condition `Removal` from its machines, and
/// uncordons each Node whose machine is not being stopped or used by another operation.
pub async fn clean_up(context: &Context, operation: &TalosOperation) {
    for name in worked_on(operation).unwrap_or_default() {
        // This cleanup is never retried. If the API server fails, use the cached machine, because
        // acting on an older version is better than leaving the Node cordoned.
        let found = match context.machines_live.get_opt(&name).await {
            Ok(live) => live,
            Err(_) => context
                .machines
                .get(&name)
                .map(|cached| Parsed::clone(&*cached)),
        };
        let Some(machine) = found.and_then(Parsed::into_complete) else {
            continue;
        };
        let entry = operation
            .entries()
            .iter()
            .find(|entry| entry.name == name && entry.phase == MachineOperationPhase::InProgress);
        // A machine keeps running if no call to it is recorded, or if the operation is not stopping
        // or removing any machine (`Transition::cluster`).
        let keeps_running =
            entry.is_some_and(|entry| entry.recorded_at.is_none() || operation.cluster().is_none());
        if keeps_running
            && !context
                .store
                .all()
                .iter()
                .any(|other| may_act_on(other, &name))
        {
            let runner = context.runner(operation);
            if let Some(entry) = entry {
                runner.end_evacuation(&machine, entry).await;
            }
            let change = Box::pin(runner.uncordon(&machine)).await;
            tracing::debug!(
                machine = name,
                ?change,
                "took back the cordon of a deleted operation"
            );
        }
        if let Some(changed) = without_removal_condition(&machine, operation) {
            write_machine(context, &machine, changed).await;
        }
    }
}
