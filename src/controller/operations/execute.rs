//! Writes the status of an operation, and the condition `Removal` of its machine.

use super::context::Context;
use crate::kit::status;
use crate::runtime::clock;
use ichor_core::operations::{OperationFacts, with_removal_condition};
use ichor_crds::{RETRY, TalosMachine, TalosMachineStatus, TalosOperation};
use kube::ResourceExt;
use kube::api::{Patch, PatchParams};
use serde_json::json;

/// Removes the request for a retry. The operation must not have changed, so that no other edit is lost, and no later request (record 0095).
pub async fn remove_retry(
    context: &Context,
    snapshot: &mut OperationFacts,
) -> Result<(), kube::Error> {
    let operation = &snapshot.operation;
    let removed = json!({"metadata": {
        "resourceVersion": operation.resource_version(), "annotations": {RETRY: null},
    }});
    let (parameters, patch) = (PatchParams::default(), Patch::Merge(removed));
    let name = operation.name_any();
    let patched = context.operations.patch(&name, &parameters, &patch).await;
    snapshot.operation = patched?;
    Ok(())
}

/// Stores the new version of an operation, and reports what has changed.
pub async fn publish(context: &Context, snapshot: &mut OperationFacts, new: TalosOperation) {
    let old = std::mem::replace(&mut snapshot.operation, new);
    let new = &snapshot.operation;
    let failure = |operation: &TalosOperation| {
        let status = operation.status.as_ref();
        status.and_then(|status| status.failure_reason.clone())
    };
    if failure(new).is_some() && failure(&old).is_none() {
        context.metrics.failed();
    }
    status::publish(&context.events, &old, new).await;
    let machine = snapshot.machines.first();
    if let Some(machine) = machine
        && let Some(changed) = with_removal_condition(machine, new, clock::now())
        && let Some(written) = write_machine(context, machine, changed).await
    {
        snapshot.machines = vec![written];
    }
}

/// Writes the status of a machine. Its own reconciler writes it, too, so this may fail. The next change of the operation tries again.
pub async fn write_machine(
    context: &Context,
    machine: &TalosMachine,
    status: TalosMachineStatus,
) -> Option<TalosMachine> {
    let mut changed = machine.clone();
    changed.status = Some(status);
    let name = machine.name_any();
    let written = status::store_strictly(&context.services.machine_objects, &changed).await;
    let failed = |error: &kube::Error| {
        tracing::debug!(%error, machine = name, "the progress of a removal could not be written");
    };
    written.inspect_err(failed).ok()
}
