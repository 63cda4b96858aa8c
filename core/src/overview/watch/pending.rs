//! Finds the work that the state of an object does not show. A machine on trial is shown as
//! healthy, and a machine that is about to be repaired is shown as broken.

use crate::last_change::{ChangeState, LastChange};
use crate::operations::is_over;
use crate::operations::queue::waiting_reason;
use crate::overview::activities::RESTART_PERIOD;
use crate::talos::membership::{health, ready};
use crate::{HasConditions as _, MachineExt as _};
use ichor_crds::conditions::{STALLED, WAITING, machine as reason, operation, reclaim};
use ichor_crds::{TalosCluster, TalosMachine, TalosOperation};
use k8s_openapi::jiff::Timestamp;
use kube::{Resource, ResourceExt as _};
use std::collections::{BTreeMap, BTreeSet};

/// The reasons with which an object waits for a machine or an operation.
pub(super) const QUEUE_REASONS: [&str; 7] = [
    operation::QUEUED,
    reason::AWAITING_CONTROL_PLANE,
    reason::CLUSTER_LOCK_HELD,
    reason::CLUSTER_SHUTTING_DOWN,
    reason::CLUSTER_TRANSITIONING,
    reason::OPERATION_IN_PROGRESS,
    reclaim::UNREACHABLE,
];

/// The facts that a watch needs besides an [`Inventory`](crate::overview::Inventory).
#[derive(Clone, Debug, Default)]
pub struct Pending {
    /// The objects whose spec the controller has yet to act on, as `kind/name`, by cluster.
    pub(super) edited: BTreeMap<String, Vec<String>>,
    /// The unfinished change of each machine, by the name of the machine.
    pub(super) changes: BTreeMap<String, Change>,
    /// The names of the operations that wait for a machine or for another operation.
    pub(super) queued_operations: BTreeSet<String>,
    /// The clusters in which an operation waits for an unreachable machine.
    pub(super) awaiting_unreachable: BTreeSet<String>,
}

/// How far the change of a machine has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    /// The change waits for another machine or for an operation.
    Queued,
    /// Ichor is about to send the change.
    Due,
    /// The machine is broken, and its status does not say what the change waits for.
    Unsent,
    /// The machine was broken before it got the change, and still has time to recover.
    Healing,
    /// The machine is ready, and must stay so.
    OnTrial,
}

impl Pending {
    /// Adds an object of `cluster` whose status is about the generation `observed`.
    pub fn add_spec<K: Resource<DynamicType = ()>>(
        &mut self,
        object: &K,
        cluster: &str,
        observed: Option<i64>,
    ) {
        if observed < object.meta().generation {
            let name = format!("{}/{}", K::kind(&()).to_lowercase(), object.name_any());
            self.edited
                .entry(cluster.to_owned())
                .or_default()
                .push(name);
        }
    }

    /// Adds a cluster. Its spec does not count as observed during the quiet time of a commit.
    pub fn add_cluster(&mut self, cluster: &TalosCluster) {
        let observed = match &cluster.status {
            Some(status) if cluster.condition(WAITING).is_none() => status.observed_generation,
            Some(_) | None => None,
        };
        self.add_spec(cluster, &cluster.name_any(), observed);
    }

    /// Adds a machine. Only an approved machine has work.
    pub fn add_machine(&mut self, machine: &TalosMachine, now: Timestamp) {
        if let Some(cluster) = &machine.spec.cluster_ref
            && machine.is_approved()
        {
            // `status.observedGeneration` stays behind for as long as the Node cannot be labelled.
            // `Ready` reports that as a fault.
            let observed = ready(machine).and_then(|ready| ready.observed_generation);
            self.add_spec(machine, &cluster.name, observed);
            if let Some(change) = unfinished_change(machine, now) {
                self.changes.insert(machine.name_any(), change);
            }
        }
    }

    /// Adds an operation. An edit of an ended operation starts nothing.
    pub fn add_operation(&mut self, operation: &TalosOperation) {
        if is_over(operation) {
            return;
        }
        let status = operation.status.as_ref();
        let observed = status.and_then(|status| status.observed_generation);
        self.add_spec(operation, &operation.spec.cluster_ref.name, observed);
        if waiting_reason(operation) == Some(reclaim::UNREACHABLE) {
            self.awaiting_unreachable
                .insert(operation.spec.cluster_ref.name.clone());
        }
        if waiting_reason(operation).is_some_and(|why| QUEUE_REASONS.contains(&why)) {
            self.queued_operations.insert(operation.name_any());
        }
    }
}

fn unfinished_change(machine: &TalosMachine, now: Timestamp) -> Option<Change> {
    let ready = ready(machine)?;
    let last = LastChange::of(machine);
    let just_applied = machine
        .applied_at()
        .filter(|applied| applied.duration_until(now) < RESTART_PERIOD);
    if ready.status == "True" {
        // A revert has a trial, but no unproven change. A change that needed a reboot has no trial.
        let has_trial =
            last.trial.is_some() && (last.state().failure().is_none() || just_applied.is_some());
        return (has_trial || last.state() == ChangeState::Settling).then_some(Change::OnTrial);
    }
    let why = ready.reason.as_str();
    if why == reason::CHANGE_PENDING {
        return Some(Change::Due);
    }
    let needs_person = machine
        .condition(STALLED)
        .is_some_and(|stalled| stalled.status == "True");
    if ![reason::NOT_RUNNING, reason::UNHEALTHY].contains(&why) {
        return (QUEUE_REASONS.contains(&why) && !needs_person).then_some(Change::Queued);
    }
    // The fault has replaced the reason for which a change waits, so only the hashes show it.
    if machine.config_hash() != machine.applied_hash() {
        return (!needs_person && last.reboot.is_none()).then_some(Change::Unsent);
    }
    let broken_since = health(machine)?.last_transition_time.0;
    (just_applied? > broken_since).then_some(Change::Healing)
}
