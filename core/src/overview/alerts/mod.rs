//! Selects the machines and operations that are in trouble or at work, so that alerts can name them.
//!
//! The rules in `manifests/monitoring/alerts.yaml` decide how long a state may last.

pub mod machine;
pub mod operation;
#[cfg(test)]
mod tests;

use ichor_crds::{TalosMachine, TalosOperation};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use std::collections::BTreeMap;

/// Maximum number of objects that are named for each state. Each state has its own limit, so that
/// many machines that wait for an approval do not hide one that has died.
pub(crate) const NAMED_MAX: usize = 100;

/// Why an object is listed. An object may be in several states.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum State {
    /// A change has failed on the machine. The machine then has no other state.
    ChangeFailed,
    /// The machine is a member of its cluster, and is not known to be healthy.
    Unhealthy,
    /// The machine or its kubelet keeps restarting.
    Restarting,
    /// A declared volume of the machine does not work, or cannot be read.
    VolumeFailed,
    /// The machine waits for its approval, or has yet to join its cluster.
    NotJoined,
    /// The machine is a member of its cluster, and is not ready.
    Waiting,
    /// The shutdown of a cluster waits for the machine.
    Overdue,
    /// A step of the operation has failed.
    StepFailed,
    /// A failed preflight check holds the operation.
    Unconfirmed,
    /// The operation is paused, although no step has failed.
    Delayed,
    /// The operation is an upgrade that has begun, and has not ended.
    Upgrading,
}

impl State {
    /// All states.
    pub const ALL: [Self; 11] = [
        Self::ChangeFailed,
        Self::Unhealthy,
        Self::Restarting,
        Self::VolumeFailed,
        Self::NotJoined,
        Self::Waiting,
        Self::Overdue,
        Self::StepFailed,
        Self::Unconfirmed,
        Self::Delayed,
        Self::Upgrading,
    ];

    /// Returns the value of the label `state`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::ChangeFailed => "ChangeFailed",
            Self::Unhealthy => "Unhealthy",
            Self::Restarting => "Restarting",
            Self::VolumeFailed => "VolumeFailed",
            Self::NotJoined => "NotJoined",
            Self::Waiting => "Waiting",
            Self::Overdue => "Overdue",
            Self::StepFailed => "StepFailed",
            Self::Unconfirmed => "Unconfirmed",
            Self::Delayed => "Delayed",
            Self::Upgrading => "Upgrading",
        }
    }
}

/// One state of one machine.
#[derive(Clone, Debug)]
pub struct MachineState<'a> {
    /// The machine.
    pub machine: &'a TalosMachine,
    /// Its state.
    pub state: State,
    /// When the state began.
    pub since: Timestamp,
    /// The reason of the condition that shows the state. Empty for `ChangeFailed` and `Overdue`.
    pub reason: &'a str,
    /// For `ChangeFailed`, the names of the patches that still have parts of the change.
    pub patches: Vec<String>,
    /// For `Overdue`, the shutdown.
    pub operation: Option<&'a TalosOperation>,
}

/// The objects that are in trouble or at work.
#[derive(Clone, Debug, Default)]
pub struct Listing<'a> {
    /// The states of the machines, the oldest first.
    pub machines: Vec<MachineState<'a>>,
    /// The states of the operations, the oldest operation first.
    pub operations: Vec<(&'a TalosOperation, State)>,
    /// The number of objects in each state, including those that are not named.
    counts: BTreeMap<State, usize>,
}

impl<'a> Listing<'a> {
    /// Lists the objects. Above [`NAMED_MAX`], the oldest ones stay in the list, so that a new
    /// problem does not resolve an alert that is firing.
    pub fn of(
        machines: &[&'a TalosMachine],
        operations: &[&'a TalosOperation],
        now: Timestamp,
    ) -> Self {
        let work = machine::Work::of(operations, now);
        let mut machine_states: Vec<MachineState<'a>> = machines
            .iter()
            .flat_map(|machine| machine::states(machine, &work))
            .collect();
        machine_states.sort_by_cached_key(|found| (found.since, found.machine.name_any()));
        let mut operations = operations.to_vec();
        operations.sort_by_cached_key(|operation| crate::operations::queue::order_key(operation));

        let mut listing = Self::default();
        for found in machine_states {
            if listing.count(found.state) <= NAMED_MAX {
                listing.machines.push(found);
            }
        }
        for operation in operations {
            for state in operation::states(operation) {
                if listing.count(state) <= NAMED_MAX {
                    listing.operations.push((operation, state));
                }
            }
        }
        listing
    }

    /// Returns how many objects are in this state, but are not in the list.
    pub fn unnamed(&self, state: State) -> usize {
        let count = self.counts.get(&state).copied().unwrap_or_default();
        count.saturating_sub(NAMED_MAX)
    }

    /// Counts another object in this state, and returns the new number.
    fn count(&mut self, state: State) -> usize {
        let count = self.counts.entry(state).or_default();
        *count += 1;
        *count
    }
}
