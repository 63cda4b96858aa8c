//! Counts the machines of a rollout for people. No decision reads these numbers.
//!
//! The entries alone give a total that changes: the reboot policy lists only the machines that may
//! reboot at the moment, and a removed machine keeps its entry.

use crate::OperationExt as _;
use ichor_crds::MachineOperationPhase::{Held, InProgress, Pending};
use ichor_crds::{MachineOperationStatus, OperationPhase, TalosOperation};

/// The message of an entry whose machine has left the cluster.
pub(super) const HAS_LEFT: &str = "it has left the cluster";

/// Whether a rollout has skipped a machine because it has left the cluster.
pub fn has_left(entry: &MachineOperationStatus) -> bool {
    entry.phase == Held && entry.message.as_deref() == Some(HAS_LEFT)
}

/// Whether an entry is a part of the total. A machine that has left before its turn is not.
pub(super) fn is_counted(entry: &MachineOperationStatus) -> bool {
    !has_left(entry) || entry.started_at.is_some()
}

/// The machines of an operation, or of its current stage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tally {
    /// The number of machines that are neither finished nor skipped.
    pub left: usize,
    /// The number of all machines.
    pub total: usize,
}

impl Tally {
    /// Counts the machines of an operation.
    pub fn of(operation: &TalosOperation) -> Self {
        let status = operation.status.as_ref();
        let status = status.filter(|status| status.phase != OperationPhase::Completed);
        let expected = status.and_then(|status| status.expected_machines);
        Self::new(operation.entries(), expected)
    }

    /// Counts entries. `expected` is `status.expectedMachines`.
    pub(super) fn new(entries: &[MachineOperationStatus], expected: Option<i32>) -> Self {
        let expected = expected.and_then(|count| usize::try_from(count).ok());
        let total = expected.unwrap_or_else(|| counted(entries));
        let finished = entries
            .iter()
            .filter(|entry| is_counted(entry) && !matches!(entry.phase, Pending | InProgress))
            .count();
        Self {
            left: total.saturating_sub(finished),
            total,
        }
    }
}

/// Returns the number of entries that are a part of the total.
pub(super) fn counted(entries: &[MachineOperationStatus]) -> usize {
    entries.iter().filter(|entry| is_counted(entry)).count()
}
