//! Keeps the disruption lock of a deleted operation for as long as one of its machines may still be
//! carrying out a call, such as a reboot [hold-lock-until-gone].

use super::context::{Context, purpose};
use futures::future::join_all;
use ichor_core::Parsed;
use ichor_core::operations::{has_had_effect, has_installed, only_reboot, outstanding_calls};
use ichor_crds::{MachineOperationStatus, TalosOperation};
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
