//! Decides when the reboot policy starts an operation.

use super::{PREFIX, due_reboot, is_policy_reboot, is_rolling};
use crate::OperationExt as _;
use crate::common::automatic::automatic_operation;
use crate::last_change::pending_change_id;
use ichor_crds::{
    AutomaticReboot, OperationKind, OperationPhase, RollingReboot, TalosCluster, TalosMachine,
    TalosOperation, TalosOperationSpec, is_copied,
};
use kube::ResourceExt as _;
use std::collections::BTreeSet;

/// Maximum number of changes in `status.automaticReboot` of a cluster.
const CHANGES_MAX: usize = 64;

/// What the policy does now.
#[derive(Debug, Default)]
pub struct Decision {
    /// The operation to create. It may exist already, if a process was killed between creating it
    /// and writing the status of the cluster.
    pub start: Option<TalosOperation>,
    /// The new `status.automaticReboot` of the cluster. Write it only once the operation exists.
    pub record: Option<AutomaticReboot>,
}

/// Returns the name of the unfinished operation in the status of the cluster, if it is not among
/// `operations`. It was either deleted or is too new for the cache, so the caller must ask the API
/// server.
pub fn missing_operation<'a>(
    cluster: &'a TalosCluster,
    operations: &[&TalosOperation],
) -> Option<&'a str> {
    let record = cluster.status.as_ref()?.automatic_reboot.as_ref()?;
    let is_missing = operations
        .iter()
        .all(|operation| operation.metadata.name != record.operation);
    let is_unfinished = !record.changes.is_empty();
    if is_missing && is_unfinished {
        record.operation.as_deref()
    } else {
        None
    }
}

/// Decides whether to start an operation for a cluster with these machines and operations.
/// Operations of other kinds do not delay its creation. It waits for them later, at the disruption
/// lock.
pub fn decide(
    cluster: &TalosCluster,
    machines: &[&TalosMachine],
    operations: &[&TalosOperation],
) -> Decision {
    if !is_rolling(cluster) {
        return Decision::default();
    }
    let pending: BTreeSet<_> = machines
        .iter()
        .filter_map(|machine| pending_change_id(machine))
        .collect();
    let record_for = |operation: &TalosOperation| AutomaticReboot {
        operation: operation.metadata.name.clone(),
        changes: pending.iter().take(CHANGES_MAX).copied().cloned().collect(),
        refusal: None,
    };
    let policy_reboots: Vec<_> = operations
        .iter()
        .copied()
        .filter(|operation| is_policy_reboot(operation))
        .collect();
    if let Some(open) = policy_reboots.iter().find(|operation| is_open(operation)) {
        return Decision {
            start: None,
            record: Some(record_for(open)),
        };
    }
    let was_deleted = missing_operation(cluster, operations).is_some();
    let mut record = cluster
        .status
        .as_ref()
        .and_then(|status| status.automatic_reboot.clone());
    // A person who deletes the operation declines its reboots. Its changes stay in
    // `status.automaticReboot` for as long as they are pending, and start no other operation.
    if let Some(record) = &mut record {
        record
            .changes
            .retain(|change| was_deleted && pending.contains(change));
        record.refusal = None;
    }
    let is_declined = |change: &String| record.iter().any(|record| record.changes.contains(change));
    let requested = requested_boots(&policy_reboots);
    let needs_reboot = |machine: &&TalosMachine| {
        due_reboot(cluster, machine).is_some_and(|reboot| {
            let was_requested = reboot
                .boot_id
                .as_ref()
                .is_some_and(|id| requested.contains(id));
            !was_requested && !reboot.change.as_ref().is_some_and(is_declined)
        })
    };
    if !machines.iter().any(needs_reboot) {
        return Decision {
            start: None,
            record,
        };
    }
    let last = record
        .and_then(|record| record.operation)
        .unwrap_or_default();
    let operation = new_operation(cluster, last, operations);
    Decision {
        record: Some(record_for(&operation)),
        start: Some(operation),
    }
}

/// Whether an operation is neither completed nor a copy from a backup.
pub(super) fn is_open(operation: &TalosOperation) -> bool {
    operation.phase() != Some(OperationPhase::Completed) && !is_copied(operation)
}

/// Returns the IDs of the boots in which these operations have requested a reboot. The status of a
/// machine may still show such a boot as due, and it must not be rebooted twice [at-most-once].
fn requested_boots<'a>(operations: &[&'a TalosOperation]) -> BTreeSet<&'a String> {
    operations
        .iter()
        .copied()
        .flat_map(TalosOperation::entries)
        .filter_map(|entry| entry.boot_id.as_ref())
        .collect()
}

/// Builds the next operation. Its name is derived from the name of the `last` operation, so two
/// processes choose the same name, and only one of them can create it.
fn new_operation(
    cluster: &TalosCluster,
    last: String,
    existing: &[&TalosOperation],
) -> TalosOperation {
    let spec = TalosOperationSpec {
        rolling_reboot: Some(RollingReboot {
            only_required: Some(true),
            ..RollingReboot::default()
        }),
        ..TalosOperationSpec::new(&cluster.name_any(), OperationKind::Reboot)
    };
    let mut name = last;
    loop {
        let operation = automatic_operation(
            PREFIX,
            &format!("{:?} {name}", cluster.metadata.uid),
            spec.clone(),
        );
        name = operation.name_any();
        if existing.iter().all(|other| other.name_any() != name) {
            return operation;
        }
    }
}
