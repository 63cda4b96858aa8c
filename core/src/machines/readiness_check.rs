//! Decides which machines the leader asks for their readiness between two readings, and when their
//! responses wake the reconciler [notice-faults-early]. No response reaches a status: the reconciler
//! reads the machine again, and decides as it always does.

use crate::last_change::{ChangeState, LastChange};
use crate::machines::Stored;
use crate::talos::health::{Health, Node};
use crate::talos::membership::is_healthy;
use crate::{HasConditions as _, MachineExt as _};
use ichor_crds::TalosMachine;
use ichor_crds::conditions::AWAITING_POD_NETWORK;
use std::collections::HashMap;

/// Maximum number of machines that are asked.
const MACHINES_MAX: usize = 100;
/// Number of bad responses in a row that wake the reconciler. Talos gives the kubelet's health check
/// only 500 ms, so a single one proves little on a slow board.
const BAD_IN_A_ROW: u32 = 2;

/// Returns the machines to ask, with the control planes first. `has_actor` says whether an operation
/// or a reclaim works on a machine.
pub fn select(mut machines: Vec<Stored>, has_actor: impl Fn(&TalosMachine) -> bool) -> Vec<Stored> {
    machines.sort_unstable_by(|one, other| rank(one).cmp(&rank(other)));
    machines
        .into_iter()
        .filter(|machine| is_at_rest(machine) && !has_actor(machine))
        .take(MACHINES_MAX)
        .collect()
}

/// The order does not depend on the store, so that each round asks the same machines.
fn rank(machine: &TalosMachine) -> (bool, Option<&str>) {
    (
        !machine.is_control_plane(),
        machine.metadata.name.as_deref(),
    )
}

/// Whether the machine was healthy at its last reading, and has no open or staged change. The
/// reconciler already polls an unhealthy machine. During a change, an additional reading could catch
/// a service that restarts, and fail a good change.
fn is_at_rest(machine: &Stored) -> bool {
    if !machine.is_complete() || !machine.is_approved() || !is_healthy(machine) {
        return false;
    }
    let last = LastChange::of(machine);
    last.state() == ChangeState::Settled && last.trial.is_none() && last.staged.is_none()
}

/// What a machine has responded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Response {
    /// Talos is at stage `running`, and reports this part of the machine's health.
    Running(Box<Health>),
    /// Talos is at another stage.
    NotRunning,
    /// The machine has not responded in time, or the call has failed.
    Missing,
}

impl Response {
    /// Whether the response agrees with the status of a healthy machine. A Node need not be ready
    /// while the cluster waits for its CNI.
    pub fn is_good_for(&self, machine: &TalosMachine) -> bool {
        let Self::Running(health) = self else {
            return false;
        };
        let is_node_fine = match health.node {
            Node::Ready => true,
            Node::NotReady(_) => machine
                .condition(AWAITING_POD_NETWORK)
                .is_some_and(|awaiting| awaiting.status == "True"),
            Node::Unreported => false,
        };
        is_node_fine && health.unmet.is_empty()
    }
}

/// The number of bad responses in a row, by the name of the machine.
#[derive(Debug, Default)]
pub struct BadResponses(HashMap<String, u32>);

impl BadResponses {
    /// Counts a response. Returns whether to wake the reconciler, which happens once for each fault.
    pub fn count(&mut self, machine: &str, is_good: bool) -> bool {
        if is_good {
            self.0.remove(machine);
            return false;
        }
        let in_a_row = self.0.entry(machine.to_owned()).or_default();
        *in_a_row = in_a_row.saturating_add(1);
        *in_a_row == BAD_IN_A_ROW
    }

    /// Forgets the machines that are no longer asked. Their next fault is a new one.
    pub fn keep_only(&mut self, asked: &[Stored]) {
        self.0.retain(|name, _| {
            asked
                .iter()
                .any(|machine| machine.metadata.name.as_ref() == Some(name))
        });
    }
}
