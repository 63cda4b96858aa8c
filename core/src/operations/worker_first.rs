//! Tracks the worker that a rolling reboot puts before the control planes [order-by-harm].
//!
//! This leading worker boots a pending change first. A step reads only its own machines, so
//! `status.rebootOrder` records the order. If the worker cannot be drained, it is uncordoned, and
//! the control planes reboot first after all.

use super::kinds::{Request, canary};
use super::status::{Draft, has_blocked_drain};
use super::steps::Step;
use super::withdrawal::is_automatic;
use super::{Halt, OperationFacts, Settings};
use crate::common::time::elapsed;
use crate::last_change::{LastChange, reboot_record};
use crate::{HasConditions as _, MachineExt as _, OperationExt as _};
use ichor_crds::MachineOperationPhase::{Held, InProgress, Pending};
use ichor_crds::conditions::WAITING;
use ichor_crds::conditions::machine::CLUSTER_TRANSITIONING;
use ichor_crds::conditions::reclaim::KUBERNETES_UNAVAILABLE;
use ichor_crds::{Acceptance, MachineOperationStatus, RebootOrder, TalosMachine, TalosOperation};

/// The failed preflight checks that keep a Node from being drained.
const DRAIN_FINDINGS: [&str; 4] = [
    Acceptance::BLOCKING_POD,
    Acceptance::CLOSED_BUDGET,
    Acceptance::LAST_HEALTHY_NODE,
    Acceptance::LAST_REPLICA,
];

/// How long the drain of the leading worker may wait for the Kubernetes API, as a multiple of the
/// settle time.
const API_WAIT_IN_SETTLE_TIMES: u32 = 5;

/// Whether a worker may still be put before the control planes.
pub(super) fn may_lead(operation: &TalosOperation) -> bool {
    is_rolling_reboot(operation) && !has_rebooted_any(operation) && !is_given_up(operation)
}

/// Records whether a new plan puts a worker before the control planes. A control plane that runs Ichor
/// is always last, so a worker before it is nothing special. `facts` must contain all machines of the
/// cluster.
pub(super) fn record_order(draft: &mut Draft, facts: &OperationFacts) {
    if !may_lead(&facts.operation) {
        return;
    }
    let mut open = draft.machines().iter().filter(|entry| is_open(entry));
    let is_worker_first = match [open.next(), open.next()].map(|entry| machine_of(entry?, facts)) {
        [Some(first), Some(second)] => {
            canary::is_candidate(first, own_node(facts)) && usually_goes_first(second, facts)
        }
        _ => false,
    };
    draft.set_reboot_order(is_worker_first.then_some(RebootOrder::WorkerFirst));
}

fn usually_goes_first(machine: &TalosMachine, facts: &OperationFacts) -> bool {
    machine.is_control_plane() && !canary::runs_ichor(machine, own_node(facts))
}

/// Returns a wait while a worker may still report the pending change of the first control plane.
///
/// Machines report a change independently, and the reboot policy starts as soon as the first machine
/// has done so. If that is a control plane, the workers get the settle time to catch up.
pub(super) fn await_workers(facts: &OperationFacts, settings: &Settings) -> Option<Halt> {
    let entries = facts.operation.entries();
    let first = machine_of(entries.iter().find(|entry| is_open(entry))?, facts)?;
    canary::new_pending_change(first)?;
    let pending_since = reboot_record(first)?.pending_since.as_ref()?;
    let waits = may_lead(&facts.operation)
        && first.is_control_plane()
        && elapsed(pending_since.0, facts.now) < settings.settle
        && entries.iter().all(|entry| entry.phase != InProgress)
        && facts
            .machines
            .iter()
            .any(|machine| canary::is_candidate(machine, own_node(facts)));
    let text =
        "a worker may still get the same change, and would boot it before the control planes";
    waits.then(|| Halt::wait(CLUSTER_TRANSITIONING, text))
}

/// Whether a machine must stay healthy for the settle time, because it is the first worker to boot
/// a change.
pub(super) fn must_settle(
    operation: &TalosOperation,
    entry: &MachineOperationStatus,
    machine: &TalosMachine,
) -> bool {
    is_rolling_reboot(operation)
        && entry.batch == Some(1)
        && !machine.is_control_plane()
        && LastChange::of(machine).was_staged()
}

/// Whether a worker was put before the control planes, and has not rebooted yet.
pub(super) fn is_leading(operation: &TalosOperation) -> bool {
    reboot_order(operation) == Some(RebootOrder::WorkerFirst) && !has_rebooted_any(operation)
}

/// Whether the leading worker has lost its place, so that the control planes reboot first.
pub(super) fn is_given_up(operation: &TalosOperation) -> bool {
    reboot_order(operation) == Some(RebootOrder::ControlPlaneFirst)
}

/// Takes the first place from the leading worker if it cannot be drained, or is no longer suitable.
/// Returns the new status, or `None` if nothing changes.
pub(super) fn give_up(facts: &OperationFacts, settings: &Settings) -> Option<Draft> {
    let operation = &facts.operation;
    let mut findings = operation.status.iter().flat_map(|status| &status.findings);
    let is_held = findings.any(|finding| {
        DRAIN_FINDINGS.contains(&finding.setting.as_str())
            && !operation.spec.accept.contains(&finding.acceptance())
    });
    let is_blocked = is_held || has_blocked_drain(operation) || drain_lacks_api(facts, settings);
    if !(is_blocked || has_become_unfit(facts)) || !is_leading(operation) {
        return None;
    }
    let mut draft = facts.draft().with_findings(Vec::new());
    let worker = draft.machines().iter_mut().find(|entry| is_open(entry))?;
    if worker.phase == InProgress {
        worker.step = Some(Step::Uncordon.id().to_owned());
    } else {
        worker.phase = Held;
    }
    draft.set_reboot_order(Some(RebootOrder::ControlPlaneFirst));
    Some(draft)
}

/// Whether the next step may change the order, which needs all machines of the cluster.
pub(super) fn may_reorder(operation: &TalosOperation) -> bool {
    let awaits_requeue = !is_automatic(operation)
        && is_given_up(operation)
        && operation
            .entries()
            .first()
            .is_some_and(|first| first.phase == Held);
    awaits_requeue || has_pending_leading_worker(operation)
}

/// Whether a reboot that a person has requested has a leading worker that has not begun yet. This
/// is never true for the reboot policy, which revises its own plan.
fn has_pending_leading_worker(operation: &TalosOperation) -> bool {
    !is_automatic(operation)
        && is_leading(operation)
        && operation
            .entries()
            .first()
            .is_some_and(|first| first.phase == Pending)
}

/// Whether the reasons for putting the worker first no longer hold.
///
/// A requested reboot stores its plan before the maintenance window opens. By the time it opens,
/// the worker may be unhealthy or run Ichor, or the control plane may need its reboot as a repair.
fn has_become_unfit(facts: &OperationFacts) -> bool {
    let machine_at = |index: usize| machine_of(facts.operation.entries().get(index)?, facts);
    has_pending_leading_worker(&facts.operation)
        && (machine_at(0).is_some_and(|worker| !canary::is_candidate(worker, own_node(facts)))
            || machine_at(1)
                .is_some_and(|control_plane| canary::new_pending_change(control_plane).is_none()))
}

/// Whether the drain has waited too long for the Kubernetes API. Draining the last schedulable Node
/// needs the cluster's endpoint, which may only work again after the control plane has rebooted.
fn drain_lacks_api(facts: &OperationFacts, settings: &Settings) -> bool {
    let operation = &facts.operation;
    let has_lasted = operation.conditions().iter().any(|wait| {
        wait.type_ == WAITING
            && wait.reason == KUBERNETES_UNAVAILABLE
            && elapsed(wait.last_transition_time.0, facts.now)
                >= API_WAIT_IN_SETTLE_TIMES * settings.settle
    });
    has_lasted
        && operation
            .entries()
            .iter()
            .any(|entry| entry.phase == InProgress)
}

/// Moves the worker behind the control planes after [`give_up`]. The reboot policy does not need
/// this, because it revises its own plan.
pub(super) fn requeue(facts: &OperationFacts) -> Option<Draft> {
    if !is_given_up(&facts.operation) {
        return None;
    }
    let mut draft = facts.draft();
    let entries = draft.machines();
    let worker = entries.first_mut().filter(|first| first.phase == Held)?;
    *worker = MachineOperationStatus {
        name: worker.name.clone(),
        hostname: worker.hostname.clone(),
        batch: worker.batch,
        ..MachineOperationStatus::default()
    };
    let is_passed = |entry: &MachineOperationStatus| {
        entry.phase == Pending
            && machine_of(entry, facts).is_none_or(|machine| usually_goes_first(machine, facts))
    };
    for position in 1..entries.len() {
        let [worker, next] = entries.get_disjoint_mut([position - 1, position]).ok()?;
        if !is_passed(next) {
            break;
        }
        std::mem::swap(&mut worker.batch, &mut next.batch);
        std::mem::swap(worker, next);
    }
    draft.set_reboot_order(None);
    Some(draft)
}

fn machine_of<'a>(
    entry: &MachineOperationStatus,
    facts: &'a OperationFacts,
) -> Option<&'a TalosMachine> {
    facts
        .machines
        .iter()
        .find(|machine| machine.metadata.name.as_ref() == Some(&entry.name))
}

fn is_open(entry: &MachineOperationStatus) -> bool {
    matches!(entry.phase, Pending | InProgress)
}

/// Returns the Node on which Ichor runs, if that is in the cluster of the operation.
pub(super) fn own_node(facts: &OperationFacts) -> Option<&str> {
    if facts.is_own_cluster {
        facts.own_node.as_deref()
    } else {
        None
    }
}

fn is_rolling_reboot(operation: &TalosOperation) -> bool {
    matches!(Request::of(&operation.spec), Request::RollingReboot(_))
}

fn has_rebooted_any(operation: &TalosOperation) -> bool {
    operation
        .entries()
        .iter()
        .any(|entry| entry.boot_id.is_some())
}

fn reboot_order(operation: &TalosOperation) -> Option<RebootOrder> {
    operation.status.as_ref()?.reboot_order
}
