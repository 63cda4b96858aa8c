//! Decides about TalosOperations (records 0067 and 0095).
//!
//! [`entry()`] decides whether an operation may continue: it may be paused, wait for a person, or be a copy. The planner of its kind (`kinds`)
//! turns the request into batches of machines with steps, in one stage or several. [`next`] selects the machines to work on, `preflight` checks them, `steps` decides about one step for
//! each, and [`conclude()`] turns their progress into one status. The shutdown of a cluster has its own state machine (`shutdown`).

pub mod acting;
pub(crate) mod backoff;
mod batch;
pub mod beside;
pub mod blocked;
pub(crate) mod conclude;
mod conflicts;
mod consent;
pub(crate) mod defragment_policy;
mod endpoint;
#[cfg(test)]
mod endpoint_tests;
mod entry;
mod expected;
mod from_version;
mod gone;
#[cfg(test)]
mod guard_tests;
mod kinds;
pub mod late_return;
mod machines_read;
pub(crate) mod manual_action;
mod notices;
pub(crate) mod policy;
pub mod power_policy;
pub mod preflight;
pub mod queue;
pub mod reboot_policy;
mod record;
mod removal;
mod restarting;
#[cfg(test)]
mod restore_tests;
mod returns;
mod rules;
#[cfg(test)]
mod run_tests;
pub mod shutdown;
#[cfg(test)]
mod simulation_tests;
mod status;
pub mod steps;
pub mod tally;
#[cfg(test)]
pub(crate) mod tests;
mod transition;
pub(crate) mod unproven;
pub mod upcoming;
pub mod wipe;
mod withdrawal;
mod worker_first;

pub(crate) use crate::operations::steps::Wait;
pub use crate::operations::steps::{Halt, Presence};
pub use batch::{Turn, next};
pub use conclude::{Plan, conclude, halted};
pub(crate) use conflicts::{
    awaits_endpoint, holds_back, holds_configurations, unfinished_cilium_upgrade,
};
pub use conflicts::{is_over, is_restoring, machines_of, may_act_on, waits_for};
pub(crate) use entry::interrupted;
pub use entry::{Entry, entry, has_ended, is_old};
pub use gone::{remove_if_gone, remove_unreachable_command};
pub use kinds::{
    Batch, Holds, Kind, NodeAction, Procedure, Request, Start, Verb, blocks, stage_titles,
    step_label,
};
pub(crate) use kinds::{Class, SnapshotTime};
pub use machines_read::{machines_to_read, replans, worked_on};
pub use notices::{deletion, notices};
pub use record::answered;
pub use removal::{with_new_address, with_removal_condition, without_removal_condition};
pub use restarting::wait_for_restarts;
pub use returns::last_returned;
pub use rules::wait_for_pause;
pub(crate) use status::PAUSE_REASONS;
pub use status::was_not_asked;
pub use transition::{has_had_effect, has_installed, needs_lock, only_reboot, outstanding_calls};
pub(crate) use withdrawal::was_withdrawn;

use crate::Next;
use crate::common::time::elapsed;
use crate::operations::steps::Limits;
use consent::{CONSENT, Consent};
use ichor_crds::{
    MachineOperationPhase, MachineOperationStatus, TalosCluster, TalosMachine, TalosOperation,
    TalosOperationStatus,
};
use k8s_openapi::jiff::Timestamp;
use status::Draft;
use std::time::Duration;

/// The durations of the operation reconciler.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// Time between two attempts if time can fix a failure, and between two looks at a cluster that is shut down.
    pub recheck: Duration,
    /// Time between two looks at a machine that is being processed.
    pub watch: Duration,
    /// Maximum time that a machine may keep running after the record of a request [at-most-once] [verify-the-effect].
    pub observe: Duration,
    /// Time without an answer after which a machine counts as stopped (record 0067).
    pub silence: Duration,
    /// Time after a change within which the kubelet has restarted the static Pods, if it does that.
    pub settle: Duration,
    /// Time that the workers have to stop before the operation pauses (record 0067).
    pub workers: Duration,
    /// Time that a machine has to come back before the operation pauses.
    pub overdue: Duration,
    /// Time for which an ended operation is kept.
    pub history: Duration,
}

impl Settings {
    fn limits(&self) -> Limits {
        Limits {
            observe: self.observe,
            silence: self.silence,
            settle: self.settle,
            overdue: self.overdue,
        }
    }
}

/// An operation and the objects that matter for it, read from the API server.
#[derive(Clone, Debug)]
pub struct OperationFacts {
    /// The time.
    pub now: Timestamp,
    /// The operation.
    pub operation: TalosOperation,
    /// Its cluster; `None` if it does not exist.
    pub cluster: Option<TalosCluster>,
    /// The machines that are [`machines_to_read`].
    pub machines: Vec<TalosMachine>,
    /// Name of the Kubernetes Node on which this process runs, if it runs in a cluster.
    pub own_node: Option<String>,
    /// Whether this may be a Node of the cluster of the operation.
    pub is_own_cluster: bool,
    /// For how long this process has known the time that [`known_since`] returns; zero if there is none.
    pub known: Duration,
    /// Since when this process leads, or the earlier time in the Lease's annotation `first-led-at`.
    pub leads_since: Timestamp,
    /// Another shutdown of the cluster that takes the place of this one.
    pub superseded_by: Option<String>,
}

impl OperationFacts {
    /// Returns the status, or an empty one for a new operation.
    pub fn status(&self) -> TalosOperationStatus {
        self.operation.status.clone().unwrap_or_default()
    }

    /// Returns a new status that starts from the current one.
    fn draft(&self) -> Draft {
        let mut draft = Draft::of(&self.operation, self.now);
        // The spec of a replacement has only UUIDs, and the old machine gets its entry only after
        // the new one has joined.
        if let Some(block) = Kind::of(&self.operation.spec).replacement()
            && let Some(old) = self
                .machines
                .iter()
                .find(|machine| machine.metadata.name.as_ref() == Some(&block.machine))
            && let Some(hostname) = old.hostname()
        {
            draft.set_replaced_hostname(hostname);
        }
        // Another upgrade may run while this one waits.
        if !self
            .operation
            .status
            .iter()
            .any(TalosOperationStatus::has_started)
            && let Some(cluster) = &self.cluster
        {
            let version = from_version::from_version(&self.operation.spec, cluster, &self.machines);
            draft.set_from_version(version);
        }
        draft
    }

    /// Returns the time since `at`. A clock that is ahead does not make it longer.
    fn since(&self, at: Timestamp) -> Duration {
        elapsed(at, self.now).min(self.known)
    }

    /// Returns the time since the last record or, without one, since the start of the last attempt.
    pub fn waited(&self) -> Duration {
        known_since(&self.operation).map_or(Duration::ZERO, |at| self.since(at))
    }

    /// Ends a wait for the machine or its cluster that has lasted too long. When the machine answers again, perhaps after weeks, nobody expects any
    /// more that it is stopped or wiped [consent-expires].
    fn limited(&self, halt: Halt) -> Halt {
        // The spec of the cluster is its consent. Only a machine that has got its request must not be waited for without end.
        let mut working = self.operation.status.iter().flat_map(in_progress);
        let is_by_policy = reboot_policy::is_policy_reboot(&self.operation)
            || defragment_policy::is_automatic(&self.operation);
        if is_by_policy && working.all(|it| it.recorded_request.is_none()) {
            return halt;
        }
        let status = self.operation.status.iter();
        let mut conditions = status.flat_map(|status| &status.conditions);
        let consent = Consent::of(&self.operation);
        let waiting = conditions.find(|condition| consent.is_limited_wait(condition));
        let waited = waiting.map_or(Duration::ZERO, |one| self.since(one.last_transition_time.0));
        match halt {
            Halt::Wait(wait) if consent.has_time_limit(wait.reason) && waited >= CONSENT => {
                Halt::Fail(consent::expiry(&wait.message))
            }
            halt => halt,
        }
    }
}

/// A status to write, and when the operation is reconciled again.
#[derive(Clone, Debug, PartialEq)]
pub struct Report {
    /// The status; `None` if it does not change.
    pub status: Option<TalosOperationStatus>,
    /// When the operation is reconciled again.
    pub next: Next,
}

/// Returns the time in a status from which waits are measured: the last record of a machine in progress, or the start of its attempt.
pub fn known_since(operation: &TalosOperation) -> Option<Timestamp> {
    let status = operation.status.as_ref()?;
    let machines = in_progress(status);
    let last = machines.filter_map(|it| it.recorded_at.as_ref().or(it.started_at.as_ref()));
    let retry = status.last_retry.as_ref().or(status.started_at.as_ref());
    last.chain(retry).map(|at| at.0).max()
}

fn in_progress(status: &TalosOperationStatus) -> impl Iterator<Item = &MachineOperationStatus> {
    let machines = status.machines.iter();
    machines.filter(|it| it.phase == MachineOperationPhase::InProgress)
}
