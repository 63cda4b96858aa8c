//! Turns the progress of the machines of an operation into one status.

use super::expected::expected;
use super::gone::with_remedy;
use super::kinds::{Kind, all_steps, next_stage, planner};
use super::reboot_policy::{is_policy_reboot, is_rolling};
use super::record::recorded;
use super::status::Draft;
use super::{Halt, OperationFacts, Report, Settings, Wait, tally};
use crate::cluster::roles::missing_after_removal;
use crate::common::text::{LINE_MAX, shorten};
use crate::operations::steps::{Progress, Purpose, State, Step, pull};
use crate::talos::calls::Order;
use crate::{Next, Recorded};
use ichor_crds::MachineOperationPhase::{InProgress, Pending};
use ichor_crds::conditions::operation::IN_PROGRESS;
use ichor_crds::{MachineOperationStatus, OperationKind, TalosOperation, TalosOperationStatus};
use std::time::Duration;

/// What to write after one step of each machine.
#[derive(Debug)]
pub enum Plan<F> {
    /// Write the status.
    Report(Box<Report>),
    /// Record requests, then send them.
    Request(Box<RequestPlan<F>>),
}

/// Requests to Talos that may be sent only after the status that records them has been stored. A
/// controller that restarts then never sends a request twice [at-most-once].
#[derive(Debug)]
pub struct RequestPlan<F> {
    orders: Vec<(String, Order<F>)>,
    status: TalosOperationStatus,
}

impl<F> RequestPlan<F> {
    /// Returns the status that records the requests.
    pub fn status(&self) -> &TalosOperationStatus {
        &self.status
    }

    /// Returns the orders with the names of their machines, or `None` if a record is missing in
    /// `written`, the operation as the API server has stored it.
    pub fn recorded(self, written: &TalosOperation) -> Option<Vec<(String, Recorded<Order<F>>)>> {
        recorded(self.orders, &self.status, written)
    }
}

/// Reports why no machine can make its next step. A wait becomes a failure if it has lasted so long
/// that the user's consent to the operation has expired [consent-expires].
pub fn halted(facts: &OperationFacts, halt: Halt, settings: &Settings) -> Report {
    facts.draft().report_halt(facts.limited(halt), settings)
}

/// Combines the progress of all machines. The operation halts only when no machine can continue, so
/// that one machine's problem does not interrupt the others.
pub fn conclude<F>(
    facts: &OperationFacts,
    outcomes: Vec<Progress<F>>,
    settings: &Settings,
) -> Plan<F> {
    let is_rollout = Kind::of(&facts.operation.spec).is_rollout();
    let mut draft = facts.draft();
    let mut clean_ups = all_steps(&facts.operation.spec);
    // A policy that skips a machine still uncordons it, even if the request has no such step.
    clean_ups.push(Step::Uncordon);
    clean_ups.retain(|step| step.purpose() == Purpose::CleanUp);
    let has_finished_a_machine = outcomes
        .iter()
        .any(|progress| matches!(progress.state, State::Done));

    let mut orders = Vec::new();
    let mut halts = Vec::new();
    let mut delays = Vec::new();
    let mut is_cleaning = false;
    for Progress { mut entry, state } in outcomes {
        is_cleaning |= clean_ups
            .iter()
            .any(|step| entry.step.as_deref() == Some(step.id()));
        match state {
            State::Halted(halt) if is_rollout => {
                let halt = with_remedy(facts, &entry, halt);
                halts.push(note_halt(&mut entry, halt));
            }
            State::Halted(halt) => halts.push(with_remedy(facts, &entry, halt)),
            State::Requests(order, _) => orders.push((entry.name.clone(), order)),
            State::Watching | State::Moved(_) => delays.push(settings.watch),
            State::Advanced => delays.push(Duration::ZERO),
            State::Done => {
                delays.push(Duration::ZERO);
                if is_rollout {
                    entry = without_step_details(entry);
                }
            }
        }
        if is_rollout || entry.phase != Pending {
            let name = entry.name.clone();
            *draft.machine(&name) = entry;
        }
    }
    // A machine whose image pull has failed waits for the other machines of its batch before it
    // tries again. When one of those finishes, the checks that the waiting machine passed before
    // its pull may be stale. So `restart_steps` sends each such machine back to its first step.
    if has_finished_a_machine {
        draft.machines().iter_mut().for_each(pull::restart_steps);
    }
    if !orders.is_empty() {
        let status = set_progress(facts, draft).finish();
        return Plan::Request(Box::new(RequestPlan { orders, status }));
    }
    // A failure takes precedence over a wait, because `false` sorts first.
    let first_halt = halts
        .into_iter()
        .min_by_key(|halt| matches!(halt, Halt::Wait(_)));
    let report = match (delays.into_iter().min(), first_halt) {
        // `facts.limited` turns a long wait into a failure, because the user's consent to the
        // operation expires [consent-expires]. A clean-up is exempt: the machine was already
        // stopped, and the clean-up has its own time limit.
        (None, Some(halt)) if is_cleaning => draft.report_halt(halt, settings),
        (None, Some(halt)) => draft.report_halt(facts.limited(halt), settings),
        (delay, _) => report_progress(facts, draft, Next::After(delay.unwrap_or(settings.watch))),
    };
    Plan::Report(Box::new(report))
}

/// Writes a halt into the entry of its machine. Returns the halt with the name of the machine added
/// to its text.
fn note_halt(entry: &mut MachineOperationStatus, halt: Halt) -> Halt {
    entry.delivery_request = None;
    let before = entry.message.replace(shorten(halt.text(), LINE_MAX));
    let text = message_with_name(entry);
    let Halt::Wait(wait) = halt else {
        entry.failed = (entry.phase == InProgress).then_some(true);
        return Halt::Fail(text);
    };
    // Once a request is recorded, the message of the entry becomes part of the operation's result.
    // A temporary wait must not overwrite it.
    if entry.recorded_at.is_some() {
        entry.message = before;
    }
    Halt::Wait(Wait {
        message: shorten(&text, LINE_MAX),
        ..wait
    })
}

/// Returns the message of an entry, prefixed with the name of its machine.
pub(super) fn message_with_name(entry: &MachineOperationStatus) -> String {
    let name = entry.hostname.as_ref().unwrap_or(&entry.name);
    format!("{name}: {}", entry.message.as_deref().unwrap_or_default())
}

/// Drops the fields that only the steps of a machine need, once that machine is done. This keeps
/// the status small, because it may list thousands of machines.
fn without_step_details(entry: MachineOperationStatus) -> MachineOperationStatus {
    MachineOperationStatus {
        // The status of the TalosMachine may still describe the boot before the reboot. The old
        // boot ID lets the reboot policy and the overview see that, so they do not ask for another
        // reboot.
        boot_id: entry.boot_id,
        // The history names the change that a reboot has delivered.
        change: entry.change,
        name: entry.name,
        hostname: entry.hostname,
        phase: entry.phase,
        batch: entry.batch,
        started_at: entry.started_at,
        completed_at: entry.completed_at,
        returned_unhealthy: entry.returned_unhealthy,
        skipped_change: entry.skipped_change,
        message: entry.message,
        ..MachineOperationStatus::default()
    }
}

/// Reports the progress, or the end if no machine is left.
pub(super) fn report_progress(facts: &OperationFacts, mut draft: Draft, next: Next) -> Report {
    let operation = &facts.operation;
    let is_open = |entry: &MachineOperationStatus| matches!(entry.phase, Pending | InProgress);
    let has_begun = Kind::of(&operation.spec).is_rollout() || !draft.machines().is_empty();
    let is_last_stage = next_stage(&operation.spec, draft.stage()).is_none();
    if !has_begun
        || !is_last_stage
        || draft.awaits_storage()
        || draft.machines().iter().any(is_open)
    {
        return set_progress(facts, draft).report(next);
    }
    let namespace = operation.metadata.namespace.as_deref();
    let full_result = planner(&operation.spec, draft.stage())
        .map_or_default(|planner| planner.result(draft.machines(), namespace));
    let mut result = shorten(&full_result, 2 * LINE_MAX);
    if let Some(warning) = missing_control_plane(facts) {
        result = format!("{result}. {warning}");
    }
    if is_policy_reboot(operation) && !facts.cluster.iter().all(is_rolling) {
        result.push_str(". It has ended because rebootPolicy is no longer rolling, so other machines may still need a reboot");
    }
    draft.completed(&result).report(Next::OnEvent)
}

/// Returns the warning of a removal that leaves its cluster short of a control plane.
fn missing_control_plane(facts: &OperationFacts) -> Option<&'static str> {
    let spec = &facts.operation.spec;
    if spec.kind != OperationKind::Remove {
        return None;
    }
    let name = &spec.node.as_ref()?.machine;
    let removed = facts
        .machines
        .iter()
        .find(|machine| machine.metadata.name == *name)?;
    missing_after_removal(facts.cluster.as_ref()?, removed)
}

/// Writes the current step into the status. A rollout only reports how many machines are left, with
/// a fixed reason, because each change of the reason causes an Event.
fn set_progress(facts: &OperationFacts, mut draft: Draft) -> Draft {
    let spec = &facts.operation.spec;
    let kind = Kind::of(spec);
    let steps = planner(spec, draft.stage()).map_or_default(|planner| planner.steps());
    let prefix = draft.stage().map_or_default(|stage| format!("{stage}: "));
    let expected = expected(facts, draft.machines());
    draft.set_expected_machines(expected);
    let entries = draft.machines();
    let describe_step = |entry: &MachineOperationStatus| {
        let step = steps
            .iter()
            .find(|step| entry.step.as_deref() == Some(step.id()))?;
        let requested_name = kind.node().map_or(&entry.name, |node| &node.name);
        let name = entry.hostname.as_ref().unwrap_or(requested_name);
        Some((
            step.declaration().reason,
            format!("{name}: {}", step.label()),
        ))
    };
    let current_step = if kind.is_rollout() {
        None
    } else {
        entries.iter().find_map(describe_step)
    };
    if let Some((reason, text)) = current_step {
        return draft.running(reason, &text);
    }
    let tally::Tally { left, total } = tally::Tally::new(entries, expected);
    let text = format!("{prefix}{left} of {total} machines are left");
    draft.running(IN_PROGRESS, &text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_that_is_done_keeps_its_old_boot_and_its_change_and_loses_its_record() {
        let done = without_step_details(MachineOperationStatus {
            boot_id: Some("boot-1".to_owned()),
            change: Some("change-1".to_owned()),
            recorded_request: Some("Reboot".to_owned()),
            ..MachineOperationStatus::default()
        });
        assert_eq!(done.boot_id.as_deref(), Some("boot-1"));
        assert_eq!(done.change.as_deref(), Some("change-1"));
        assert_eq!(done.recorded_request, None);
    }
}
