//! Finds the work that the state of an object does not show. A machine on trial is shown as
//! healthy, and a machine that is about to be repaired is shown as broken.

use crate::common::accessors::waiting_reason;
use crate::common::time::elapsed;
use crate::git::tools::Tool;
use crate::last_change::{ChangeState, LastChange, reboot_record};
use crate::machines::STATIC_PODS_SETTLES;
use crate::machines::change::claims::ClaimLimits;
use crate::operations::queue::is_scheduled;
use crate::operations::{Kind, is_over, step_label};
use crate::overview::activities::RESTART_PERIOD;
use crate::overview::inventory::PATCH;
use crate::overview::operation::{State, failure, impasse};
use crate::talos::membership::{health, ready};
use crate::{HasConditions as _, MachineExt as _, OperationExt as _};
use ichor_crds::conditions::{STALLED, WAITING, machine as reason, operation, reclaim};
use ichor_crds::{MachineOperationPhase, TalosCluster, TalosMachine, TalosOperation};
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
    /// The objects whose spec the controller has yet to act on, as `kind/name`, by cluster.
    pub(super) edited: BTreeMap<String, Vec<String>>,
    /// The unfinished change of each machine, by the name of the machine.
    pub(super) changes: BTreeMap<String, Change>,
    /// The generation that the status of each patch is about, by the name of the patch.
    pub(super) patch_generations: BTreeMap<String, i64>,
    /// The names of the operations that wait for a machine or for another operation.
    pub(super) queued_operations: BTreeSet<String>,
    /// The clusters in which an operation waits for an unreachable machine.
    pub(super) awaiting_unreachable: BTreeSet<String>,
    /// The clusters in which a machine has yet to get a change, or to stay healthy with it.
    pub(super) unsettled_clusters: BTreeSet<String>,
    /// What an operation is doing to a machine, by the name of the machine.
    pub(super) steps: BTreeMap<String, RunningStep>,
    /// The mean time that a rollout has needed for a machine, by the name of the operation.
    pub(super) time_per_machine: BTreeMap<String, Duration>,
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
        let name = || format!("{}/{}", K::kind(&()).to_lowercase(), object.name_any());
        let generation = object.meta().generation;
        if let Some(tool) = Tool::of(object.meta()) {
            self.from_git.push(GitObject {
                cluster: cluster.to_owned(),
                name: name(),
                generation,
                tool: tool.name,
            });
        }
        if let Some(observed) = observed
            && K::kind(&()) == PATCH
        {
            self.patch_generations.insert(object.name_any(), observed);
        }
        if observed < generation {
            self.edited
                .entry(cluster.to_owned())
                .or_default()
                .push(name());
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
            let last = LastChange::of(machine);
            let change = unfinished_change(machine, &last, now);
            let runs_unproven_change =
                !matches!(last.state(), ChangeState::Settled | ChangeState::Staged);
            if change.is_some() || last.trial.is_some() || runs_unproven_change {
                self.unsettled_clusters.insert(cluster.name.clone());
            }
            if let Some(change) = change {
                self.changes.insert(machine.name_any(), change);
            }
        }
    }

    /// Adds an operation. An edit of an ended operation starts nothing.
    pub fn add_operation(&mut self, operation: &TalosOperation) {
        if is_over(operation) {
            return;
        }
        let cluster = &operation.spec.cluster_ref.name;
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
        }
        if waiting_reason(operation) == Some(reclaim::UNREACHABLE) {
            self.awaiting_unreachable.insert(cluster.clone());
        }
        if waiting_reason(operation).is_some_and(|why| QUEUE_REASONS.contains(&why)) {
            self.queued_operations.insert(operation.name_any());
        }
    }

    /// Adds what a running operation does to its machines, and how long a machine takes.
    fn add_steps(&mut self, operation: &TalosOperation) {
        for entry in operation.entries() {
            if entry.phase == MachineOperationPhase::InProgress
                && let Some(step) = &entry.step
            {
                let label = step_label(&operation.spec, step);
                let text = match &entry.message {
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
        if let Some(time) = time_per_machine(operation) {
            self.time_per_machine.insert(operation.name_any(), time);
        }
    }
}

/// Returns the mean time that a rollout has needed for its finished machines, if others are left.
pub(super) fn time_per_machine(operation: &TalosOperation) -> Option<Duration> {
    let entries = operation.entries();
    let times: Vec<Duration> = entries
        .iter()
        .filter_map(|entry| {
            let started = entry.started_at.as_ref()?;
            let completed = entry.completed_at.as_ref()?;
            Some(elapsed(started.0, completed.0))
        })
        .collect();
    if !Kind::of(&operation.spec).is_rollout() || times.len() == entries.len() {
        return None;
    }
    let mean = times
        .iter()
        .sum::<Duration>()
        .checked_div(u32::try_from(times.len()).ok()?)?;
    (mean.as_secs() > 0).then_some(mean)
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
        let since = changed_at(machine, last).max(healthy_since);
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

/// Returns when a machine has got its last change.
fn changed_at(machine: &TalosMachine, last: &LastChange) -> Option<Timestamp> {
    let trial = last.trial.as_deref();
    let started = trial.and_then(|trial| trial.started_at.as_ref());
    machine.applied_at().max(started.map(|time| time.0))
}

/// Returns the end of a period. If the user's clock is behind, the period seems to start in the
/// future, and counts from `now`.
fn after(start: Timestamp, period: Duration, now: Timestamp) -> Timestamp {
    start.min(now).checked_add(period).unwrap_or(now)
}
