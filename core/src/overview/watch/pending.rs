//! Finds the work that the state of an object does not show. A machine on trial is shown as
//! healthy, and a machine that is about to be repaired is shown as broken.

use super::changes::Changes;
use super::estimate::rollout_time_left;
use crate::common::accessors::waiting_reason;
use crate::git::tools::Tool;
use crate::history;
use crate::last_change::{ChangeState, LastChange, reboot_record};
use crate::machines::STATIC_PODS_SETTLES;
use crate::machines::change::claims::ClaimLimits;
use crate::operations::queue::is_scheduled;
use crate::operations::reboot_policy::is_policy_reboot;
use crate::operations::{Request, is_over, step_label};
use crate::overview::activities::RESTART_PERIOD;
use crate::overview::operation::{State, failure, impasse};
use crate::talos::membership::{health, is_in_maintenance, ready};
use crate::{HasConditions as _, MachineExt as _, OperationExt as _};
use ichor_crds::conditions::{STALLED, WAITING, machine as reason, operation, reclaim};
use ichor_crds::{
    MachineOperationPhase, TalosCluster, TalosConfigPatch, TalosMachine, TalosOperation,
};
use k8s_openapi::jiff::Timestamp;
use kube::{Resource, ResourceExt as _};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The default time for which a changed machine must stay healthy. No object has the controller's
/// own value, so this time is only shown, and decides nothing.
const SETTLE_TIME: Duration = ClaimLimits::DEFAULT.settle;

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
    /// The objects whose spec the controller has yet to act on, as kind and name, by cluster.
    pub(super) edited: BTreeMap<String, Vec<(String, String)>>,
    /// The changes of each cluster, by its name.
    pub(super) clusters: BTreeMap<String, Changes>,
    /// The unfinished change of each machine, by the name of the machine.
    pub(super) changes: BTreeMap<String, Change>,
    /// The names of the machines in maintenance mode.
    pub(super) unconfigured: BTreeSet<String>,
    /// The names of the operations that wait for a machine or for another operation.
    pub(super) queued_operations: BTreeSet<String>,
    /// The clusters in which an operation waits for an unreachable machine.
    pub(super) awaiting_unreachable: BTreeSet<String>,
    /// The clusters in which an upgrade of Talos or Kubernetes runs.
    pub(super) upgrading: BTreeSet<String>,
    /// What an operation is doing to a machine, by the name of the machine.
    pub(super) steps: BTreeMap<String, RunningStep>,
    /// How long each rollout goes on, in words, by the name of the operation.
    pub(super) time_left: BTreeMap<String, String>,
    /// The cluster of each operation of the reboot policy that waits for nothing, by its name. The
    /// policy may need several operations for one change, so the change has the count and the estimate.
    pub(super) policy_reboots: BTreeMap<String, String>,
    /// The failed operations that a person has paused, by name. Their state is only "paused".
    pub(super) paused_failures: BTreeMap<String, PausedFailure>,
    /// The objects that Flux or Argo CD applies.
    pub(super) from_git: Vec<GitObject>,
}

#[derive(Clone, Debug)]
pub(super) struct RunningStep {
    /// The name of the operation.
    pub(super) operation: String,
    pub(super) text: String,
}

#[derive(Clone, Debug)]
pub(super) struct PausedFailure {
    pub(super) cluster: String,
    pub(super) reason: String,
}

#[derive(Clone, Debug)]
pub(super) struct GitObject {
    pub(super) cluster: String,
    /// The object as `kind/name`.
    pub(super) name: String,
    pub(super) generation: Option<i64>,
    pub(super) tool: &'static str,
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
    Healing { until: Timestamp },
    /// The machine has become unhealthy with the change, and has no verdict yet.
    Restarting { until: Timestamp },
    /// The machine is ready, and must stay so.
    OnTrial { until: Timestamp },
}

impl Pending {
    /// Adds an object of `cluster` whose status is about the generation `observed`.
    pub fn add_spec<K: Resource<DynamicType = ()>>(
        &mut self,
        object: &K,
        cluster: &str,
        observed: Option<i64>,
    ) {
        let generation = object.meta().generation;
        if let Some(tool) = Tool::of(object.meta()) {
            self.from_git.push(GitObject {
                cluster: cluster.to_owned(),
                name: format!("{}/{}", K::kind(&()), object.name_any()),
                generation,
                tool: tool.name,
            });
        }
        if observed < generation {
            self.edited
                .entry(cluster.to_owned())
                .or_default()
                .push((K::kind(&()).into_owned(), object.name_any()));
        }
    }

    /// Adds a cluster. Its spec does not count as observed during the quiet time of a commit.
    pub fn add_cluster(&mut self, cluster: &TalosCluster) {
        let observed = match &cluster.status {
            Some(status) if cluster.condition(WAITING).is_none() => status.observed_generation,
            Some(_) | None => None,
        };
        self.add_spec(cluster, &cluster.name_any(), observed);
        self.clusters
            .insert(cluster.name_any(), Changes::of(cluster));
    }

    /// Adds a patch, after its cluster.
    pub fn add_patch(&mut self, patch: &TalosConfigPatch) {
        let cluster = &patch.spec.cluster_ref.name;
        let status = patch.status.as_ref();
        self.add_spec(patch, cluster, status.and_then(|it| it.observed_generation));
        if let Some(changes) = self.clusters.get_mut(cluster) {
            changes.add_patch(patch);
        }
    }

    /// Adds a machine, after its cluster. Only an approved machine has work.
    pub fn add_machine(&mut self, machine: &TalosMachine, now: Timestamp) {
        if let Some(cluster) = &machine.spec.cluster_ref
            && machine.is_approved()
        {
            // `status.observedGeneration` stays behind for as long as the Node cannot be labelled.
            // `Ready` reports that as a fault.
            let observed = ready(machine).and_then(|ready| ready.observed_generation);
            self.add_spec(machine, &cluster.name, observed);
            let last = LastChange::of(machine);
            let change = unfinished_change(machine, &last, now);
            if is_in_maintenance(machine) {
                self.unconfigured.insert(machine.name_any());
            } else if let Some(changes) = self.clusters.get_mut(&cluster.name) {
                let is_unproven = last.trial.is_some()
                    || !matches!(last.state(), ChangeState::Settled | ChangeState::Staged);
                changes.add_machine(machine, is_unproven);
            }
            if let Some(change) = change {
                self.changes.insert(machine.name_any(), change);
            }
        }
    }

    /// Adds an operation. An edit of an ended operation starts nothing.
    pub fn add_operation(&mut self, operation: &TalosOperation, now: Timestamp) {
        let cluster = &operation.spec.cluster_ref.name;
        if is_policy_reboot(operation) && waiting_reason(operation).is_none() {
            self.policy_reboots
                .insert(operation.name_any(), cluster.clone());
        }
        if is_over(operation) {
            return;
        }
        let state = State::of(operation);
        if state == State::Paused
            && let Some(reason) = failure(operation)
        {
            let failure = PausedFailure {
                cluster: cluster.clone(),
                reason: reason.to_owned(),
            };
            self.paused_failures.insert(operation.name_any(), failure);
        }
        // The controller reads the spec of a failed operation again only when it is resumed.
        if state == State::Working || failure(operation).is_none() {
            let status = operation.status.as_ref();
            let observed = status.and_then(|status| status.observed_generation);
            self.add_spec(operation, cluster, observed);
        }
        if state == State::Working && impasse(operation).is_none() && !is_scheduled(operation) {
            self.add_steps(operation);
            if let Some(left) = rollout_time_left(operation, now) {
                self.time_left.insert(operation.name_any(), left);
            }
            if let Request::TalosUpgrade(_) | Request::KubernetesUpgrade(_) =
                Request::of(&operation.spec)
            {
                self.upgrading.insert(cluster.clone());
            }
        }
        if waiting_reason(operation) == Some(reclaim::UNREACHABLE) {
            self.awaiting_unreachable.insert(cluster.clone());
        }
        if waiting_reason(operation).is_some_and(|why| QUEUE_REASONS.contains(&why)) {
            self.queued_operations.insert(operation.name_any());
        }
    }

    /// Adds what a running operation does to its machines.
    fn add_steps(&mut self, operation: &TalosOperation) {
        for entry in operation.entries() {
            if entry.phase == MachineOperationPhase::InProgress
                && let Some(step) = &entry.step
            {
                let label = step_label(&operation.spec, step);
                let text = match &entry.message {
                    // The reboot is over, and the message says so.
                    Some(message) if entry.healthy_since.is_some() => message.clone(),
                    Some(message) => format!("{label} ({message})"),
                    None => label.to_owned(),
                };
                let step = RunningStep {
                    operation: operation.name_any(),
                    text,
                };
                self.steps.insert(entry.name.clone(), step);
            }
        }
    }
}

fn unfinished_change(machine: &TalosMachine, last: &LastChange, now: Timestamp) -> Option<Change> {
    let ready = ready(machine)?;
    let just_applied = machine
        .applied_at()
        .filter(|applied| applied.duration_until(now) < RESTART_PERIOD);
    if ready.status == "True" {
        // A revert has a trial, but no unproven change. A change that needed a reboot has no trial.
        let has_trial =
            last.trial.is_some() && (last.state().failure().is_none() || just_applied.is_some());
        if !has_trial && last.state() != ChangeState::Settling {
            return None;
        }
        // The settle time starts again when the machine recovers.
        let healthy_since = health(machine).map(|healthy| healthy.since.0);
        let received = history::last_change(machine).and_then(|it| it.received_at.as_ref());
        let since = received.map(|time| time.0).max(healthy_since);
        let until = after(since.unwrap_or(now), SETTLE_TIME, now);
        return Some(Change::OnTrial { until });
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
        return (!needs_person && reboot_record(machine).is_none()).then_some(Change::Unsent);
    }
    let broken_since = health(machine)?.since.0;
    let applied = just_applied?;
    if applied > broken_since {
        let until = after(applied, RESTART_PERIOD.unsigned_abs(), now);
        return Some(Change::Healing { until });
    }
    if last.trial.is_none() || last.state() != ChangeState::Settling {
        return None;
    }
    // The status does not say whether the change restarts the static Pods of a control plane.
    let limit = if machine.is_control_plane() {
        SETTLE_TIME * STATIC_PODS_SETTLES
    } else {
        SETTLE_TIME
    };
    let until = after(applied, limit, now);
    Some(Change::Restarting { until })
}

/// Returns the end of a period. If the user's clock is behind, the period seems to start in the
/// future, and counts from `now`.
fn after(start: Timestamp, period: Duration, now: Timestamp) -> Timestamp {
    start.min(now).checked_add(period).unwrap_or(now)
}
