//! Turns the progress of the machines of an operation into one status.

use super::kinds::{Kind, NodeAction, Request, all_steps, next_stage, planner};
use super::reboot_policy::{is_policy_reboot, is_rolling};
use super::record::recorded;
use super::status::Draft;
use super::{Halt, OperationFacts, Report, Settings, Wait};
use crate::common::text::{LINE_MAX, shorten};
use crate::operations::steps::{Progress, Purpose, State, Step, pull};
use crate::talos::calls::Order;
use crate::{Next, Recorded};
use ichor_crds::MachineOperationPhase::{InProgress, Pending};
use ichor_crds::conditions::{operation::IN_PROGRESS, reclaim::UNREACHABLE};
use ichor_crds::{MachineOperationStatus, TalosOperation, TalosOperationStatus};
use std::time::Duration;

/// How to remove a machine that never responds, and the risks of that.
pub const REMOVE_IF_GONE: &str = "If the machine is gone, power it off for good, or its Pods may run twice. Then cancel this operation, and \
                                  remove the machine with --unreachable. That wipes nothing, so its disks keep the keys of the cluster";

/// What to write after one step of each machine.
#[derive(Debug)]
pub enum Plan<F> {
    /// Write the status.
    Report(Box<Report>),
    /// Record requests, then send them.
    Request(Box<RequestPlan<F>>),
}

/// Requests that become orders when their records are stored [at-most-once].
#[derive(Debug)]
pub struct RequestPlan<F> {
    orders: Vec<(String, Order<F>)>,
    status: TalosOperationStatus,
}

impl<F> RequestPlan<F> {
    /// Returns the status with the records.
    pub fn status(&self) -> &TalosOperationStatus {
        &self.status
    }

    /// Returns the orders, by machine, if the operation, as stored by the API server, has all records.
    pub fn recorded(self, written: &TalosOperation) -> Option<Vec<(String, Recorded<Order<F>>)>> {
        recorded(self.orders, &self.status, written)
    }
}

/// Reports why no machine can make its next step.
pub fn halted(facts: &OperationFacts, halt: Halt, settings: &Settings) -> Report {
    facts.draft().report_halt(facts.limited(halt), settings)
}

/// Combines the progress of machines. The operation halts only if all of them do, so that a machine in progress is finished.
pub fn conclude<F>(facts: &OperationFacts, all: Vec<Progress<F>>, settings: &Settings) -> Plan<F> {
    let is_rollout = Kind::of(&facts.operation.spec).is_rollout();
    let mut draft = facts.draft();
    let (mut orders, mut halts, mut again) = (Vec::new(), Vec::new(), Vec::new());
    let mut clean_ups = all_steps(&facts.operation.spec);
    // The policies leave only the uncordon of a machine that they skip.
    clean_ups.push(Step::Uncordon);
    clean_ups.retain(|step| step.purpose() == Purpose::CleanUp);
    let mut is_cleaning = false;
    let has_finished_one = all
        .iter()
        .any(|progress| matches!(progress.state, State::Done));
    for Progress { mut entry, state } in all {
        // A machine that was already stopped needs no more consent, and its clean-up has its own limit.
        is_cleaning |= clean_ups
            .iter()
            .any(|it| entry.step.as_deref() == Some(it.id()));
        match state {
            State::Halted(halt) if is_rollout => {
                let halt = with_remedy(&facts.operation, &entry, halt);
                halts.push(noted(&mut entry, halt));
            }
            State::Halted(halt) => halts.push(with_remedy(&facts.operation, &entry, halt)),
            State::Requests(order, _) => orders.push((entry.name.clone(), order)),
            State::Watching | State::Moved(_) => again.push(settings.watch),
            State::Advanced => again.push(Duration::ZERO),
            State::Done => {
                again.push(Duration::ZERO);
                entry = if is_rollout { brief(entry) } else { entry };
            }
        }
        if is_rollout || entry.phase != Pending {
            let name = entry.name.clone();
            *draft.machine(&name) = entry;
        }
    }
    // A machine whose pull has failed gets no attempt while others of its batch are in progress.
    if has_finished_one {
        draft.machines().iter_mut().for_each(pull::forget);
    }
    if !orders.is_empty() {
        let status = progress(facts, draft).finish();
        return Plan::Request(Box::new(RequestPlan { orders, status }));
    }
    let halt = halts
        .into_iter()
        .min_by_key(|it| matches!(it, Halt::Wait(_)));
    Plan::Report(Box::new(match (again.into_iter().min(), halt) {
        (None, Some(halt)) if is_cleaning => draft.report_halt(halt, settings),
        (None, Some(halt)) => draft.report_halt(facts.limited(halt), settings),
        (again, _) => reported(facts, draft, Next::After(again.unwrap_or(settings.watch))),
    }))
}

/// Says how an upgrade or a removal goes on without an unreachable machine. After a request, the machine is expected to be away.
fn with_remedy(operation: &TalosOperation, entry: &MachineOperationStatus, halt: Halt) -> Halt {
    let remedy = match Request::of(&operation.spec) {
        Request::Node(NodeAction::Remove, node) if node.unreachable != Some(true) => REMOVE_IF_GONE,
        request if request.kind().skips_held => {
            "To skip the machine, set spec.upgradeHold of its TalosMachine"
        }
        _ => return halt,
    };
    match halt {
        Halt::Wait(wait) if entry.recorded_request.is_none() && wait.reason == UNREACHABLE => {
            Halt::wait(UNREACHABLE, format!("{}. {remedy}", wait.message))
        }
        halt => halt,
    }
}

/// Notes a halt in the entry of its machine, and returns it with the name of the machine.
fn noted(entry: &mut MachineOperationStatus, halt: Halt) -> Halt {
    let before = entry.message.replace(shorten(halt.text(), LINE_MAX));
    let text = said(entry);
    let Halt::Wait(wait) = halt else {
        entry.failed = (entry.phase == InProgress).then_some(true);
        return Halt::Fail(text);
    };
    // After its request, the message of a machine is a part of the result.
    if entry.recorded_at.is_some() {
        entry.message = before;
    }
    Halt::Wait(Wait {
        message: shorten(&text, LINE_MAX),
        ..wait
    })
}

/// Returns the message of a machine with its name.
pub(super) fn said(entry: &MachineOperationStatus) -> String {
    let name = entry.hostname.as_ref().unwrap_or(&entry.name);
    format!("{name}: {}", entry.message.as_deref().unwrap_or_default())
}

/// Drops the records of a machine that is done, because the status of a rollout may have thousands.
fn brief(entry: MachineOperationStatus) -> MachineOperationStatus {
    MachineOperationStatus {
        // The status of the machine may still be from this boot. Then neither the reboot policy nor the overview may ask for a reboot again.
        boot_id: entry.boot_id,
        name: entry.name,
        hostname: entry.hostname,
        phase: entry.phase,
        batch: entry.batch,
        started_at: entry.started_at,
        completed_at: entry.completed_at,
        message: entry.message,
        ..MachineOperationStatus::default()
    }
}

/// Reports the progress, or the end if no machine is left.
pub(super) fn reported(facts: &OperationFacts, mut draft: Draft, next: Next) -> Report {
    let operation = &facts.operation;
    let is_open = |it: &MachineOperationStatus| matches!(it.phase, Pending | InProgress);
    let has_begun = Kind::of(&operation.spec).is_rollout() || !draft.machines().is_empty();
    let is_last = next_stage(&operation.spec, draft.stage()).is_none();
    if !has_begun || !is_last || draft.awaits_storage() || draft.machines().iter().any(is_open) {
        return progress(facts, draft).report(next);
    }
    let namespace = operation.metadata.namespace.as_deref();
    let result =
        planner(&operation.spec, draft.stage()).map(|it| it.result(draft.machines(), namespace));
    let mut result = shorten(&result.unwrap_or_default(), 2 * LINE_MAX);
    if is_policy_reboot(operation) && !facts.cluster.iter().all(is_rolling) {
        result.push_str(". It has ended because rebootPolicy is no longer rolling, so other machines may still need a reboot");
    }
    draft.completed(&result).report(Next::OnEvent)
}

/// Reports the current step. A rollout has only one reason, because each change of it is an Event.
fn progress(facts: &OperationFacts, mut draft: Draft) -> Draft {
    let spec = &facts.operation.spec;
    let kind = Kind::of(spec);
    let steps = planner(spec, draft.stage())
        .map(|it| it.steps())
        .unwrap_or_default();
    let stage = draft
        .stage()
        .map(|it| format!("{it}: "))
        .unwrap_or_default();
    let entries = draft.machines();
    let one = entries
        .iter()
        .filter(|_| !kind.is_rollout())
        .find_map(|entry| {
            let step = steps
                .iter()
                .find(|it| entry.step.as_deref() == Some(it.id()))?;
            let typed = kind.node().map_or(&entry.name, |node| &node.name);
            let name = entry.hostname.as_ref().unwrap_or(typed);
            Some((
                step.declaration().reason,
                format!("{name}: {}", step.label()),
            ))
        });
    let (reason, text) = one.unwrap_or_else(|| {
        let left = entries
            .iter()
            .filter(|it| matches!(it.phase, Pending | InProgress));
        (
            IN_PROGRESS,
            format!(
                "{stage}{} of {} machines are left",
                left.count(),
                entries.len()
            ),
        )
    });
    draft.running(reason, &text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_that_is_done_keeps_its_old_boot_and_loses_its_record() {
        let done = brief(MachineOperationStatus {
            boot_id: Some("boot-1".to_owned()),
            recorded_request: Some("Reboot".to_owned()),
            ..MachineOperationStatus::default()
        });
        assert_eq!(done.boot_id.as_deref(), Some("boot-1"));
        assert_eq!(done.recorded_request, None);
    }
}
