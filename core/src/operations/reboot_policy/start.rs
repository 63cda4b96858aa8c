//! Decides when the reboot policy starts an operation.

use super::{PREFIX, due, is_policy_reboot, is_rolling, staged_change};
use crate::common::automatic::automatic;
use ichor_crds::{
    AutomaticReboot, OperationKind, OperationPhase, RollingReboot, TalosCluster, TalosMachine,
    TalosOperation, TalosOperationSpec, is_copied,
};
use kube::ResourceExt as _;
use std::collections::BTreeSet;

/// Maximum number of changes in the record.
const CHANGES_MAX: usize = 64;

/// What the policy does now.
#[derive(Debug, Default)]
pub struct Decision {
    /// The operation to create. If it exists already, a process was killed before it wrote the status.
    pub start: Option<TalosOperation>,
    /// The record for the status of the cluster, once the operation exists.
    pub record: Option<AutomaticReboot>,
}

/// Returns the name of the recorded operation if it was deleted, or is too new to be among `operations`. The API server knows which.
pub fn unconfirmed<'a>(
    cluster: &'a TalosCluster,
    operations: &[&TalosOperation],
) -> Option<&'a str> {
    let record = cluster.status.as_ref()?.automatic_reboot.as_ref()?;
    let is_missing = operations
        .iter()
        .all(|it| it.metadata.name != record.operation);
    let is_unfinished = !record.changes.is_empty();
    record
        .operation
        .as_deref()
        .filter(|_| is_missing && is_unfinished)
}

/// Decides for a cluster with these machines and operations. Other operations do not delay this one, except through the disruption lock.
pub fn decide(
    cluster: &TalosCluster,
    machines: &[&TalosMachine],
    operations: &[&TalosOperation],
) -> Decision {
    if !is_rolling(cluster) {
        return Decision::default();
    }
    let staged: BTreeSet<_> = machines.iter().filter_map(|it| staged_change(it)).collect();
    let covering = |operation: &TalosOperation| AutomaticReboot {
        operation: operation.metadata.name.clone(),
        changes: staged.iter().take(CHANGES_MAX).copied().cloned().collect(),
        refusal: None,
    };
    let own: Vec<_> = operations
        .iter()
        .copied()
        .filter(|it| is_policy_reboot(it))
        .collect();
    if let Some(open) = own.iter().find(|it| is_open(it)) {
        return Decision {
            start: None,
            record: Some(covering(open)),
        };
    }
    let was_deleted = unconfirmed(cluster, operations).is_some();
    let mut record = cluster
        .status
        .as_ref()
        .and_then(|it| it.automatic_reboot.clone());
    if let Some(record) = &mut record {
        record
            .changes
            .retain(|it| was_deleted && staged.contains(it));
        record.refusal = None;
    }
    let is_dismissed = |change: &String| record.iter().any(|it| it.changes.contains(change));
    let requested = requested_boots(&own);
    let is_owed = |machine: &&TalosMachine| {
        due(cluster, machine).is_some_and(|it| {
            let was_requested = it.boot_id.as_ref().is_some_and(|id| requested.contains(id));
            !was_requested && !it.change.as_ref().is_some_and(is_dismissed)
        })
    };
    if !machines.iter().any(is_owed) {
        return Decision {
            start: None,
            record,
        };
    }
    let last = record.and_then(|it| it.operation).unwrap_or_default();
    let operation = operation(cluster, last, operations);
    Decision {
        record: Some(covering(&operation)),
        start: Some(operation),
    }
}

pub(super) fn is_open(operation: &TalosOperation) -> bool {
    let phase = operation.status.as_ref().map(|it| it.phase);
    phase != Some(OperationPhase::Completed) && !is_copied(operation)
}

/// Returns the boots on which these operations have requested a reboot. The status of a machine may not show that yet [at-most-once].
fn requested_boots<'a>(operations: &[&'a TalosOperation]) -> BTreeSet<&'a String> {
    let statuses = operations.iter().filter_map(|it| it.status.as_ref());
    let entries = statuses.flat_map(|it| &it.machines);
    entries.filter_map(|it| it.boot_id.as_ref()).collect()
}

/// Its name follows from that of the `last` one, so that two processes cannot create two.
fn operation(cluster: &TalosCluster, last: String, existing: &[&TalosOperation]) -> TalosOperation {
    let spec = TalosOperationSpec {
        rolling_reboot: Some(RollingReboot {
            only_required: Some(true),
            ..RollingReboot::default()
        }),
        ..TalosOperationSpec::new(&cluster.name_any(), OperationKind::Reboot)
    };
    let mut name = last;
    loop {
        let operation = automatic(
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
