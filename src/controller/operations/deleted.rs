//! Keeps the lock of a deleted operation for as long as one of its machines may be leaving [hold-lock-until-gone].

use super::context::{Context, purpose};
use futures::future::join_all;
use ichor_core::Parsed;
use ichor_core::operations::{has_had_effect, has_installed, only_reboot, outstanding_calls};
use ichor_crds::{MachineOperationStatus, TalosOperation};
use std::sync::Arc;
use tokio::time::{sleep, timeout};

/// Releases the lock at once if no call is outstanding. Otherwise, that happens in the background, when the calls have had their effect or are
/// overdue. If this process ends before, the Lease keeps others waiting.
pub async fn release_lock(context: &Arc<Context>, operation: &TalosOperation) {
    let (locks, holder) = (&context.services.locks, purpose(operation));
    if outstanding_calls(operation).is_empty() {
        return locks.release(&holder).await;
    }
    if let Some(machine) = only_reboot(operation) {
        locks.abandon(&holder, machine, context.settings.overdue);
    }
    let (context, operation) = (Arc::clone(context), operation.clone());
    tokio::spawn(async move {
        let calls = outstanding_calls(&operation).into_iter();
        let effects = join_all(calls.map(|entry| async {
            while !Box::pin(has_ended(&context, &operation, entry)).await {
                sleep(context.settings.watch).await;
            }
        }));
        // A machine that does not return blocks nobody for ever [dead-machines-do-not-block].
        let _overdue = timeout(context.settings.overdue, effects).await;
        context.services.locks.release(&holder).await;
        context.services.locks.returned(&holder);
        context.forget(&operation).await;
    });
}

/// Looks whether the call to one machine has had its effect.
async fn has_ended(
    context: &Context,
    operation: &TalosOperation,
    entry: &MachineOperationStatus,
) -> bool {
    let (machines, cluster) = (&context.services.machines, &operation.spec.cluster_ref.name);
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
