//! Reports the progress of an operation on one machine, and determines what follows a step.

use super::steps::{Step, after, entry, is_gone, target};
use crate::Next;
use crate::drain::Drain;
use crate::machines::record_address;
use crate::operations::status::Draft;
use crate::operations::{Halt, Report, Settings, Snapshot};
use crate::text::{LINE_MAX, namespace_flag, shorten};
use ichor_crds::conditions::reclaim::KUBERNETES_UNAVAILABLE;
use ichor_crds::conditions::{COMPLETE, REMOVAL};
use ichor_crds::{
    MachineOperationPhase, MachineOperationStatus, NodeAddress, OperationKind, OperationPhase,
    TalosMachine, TalosMachineStatus, TalosOperation, condition,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use std::time::Duration;

/// Returns the entry of the machine with `step` as the current one.
pub(super) fn begin<'a>(
    draft: &'a mut Draft,
    snapshot: &Snapshot,
    step: Step,
) -> &'a mut MachineOperationStatus {
    let entry = draft.machine(target(&snapshot.operation).unwrap_or_default());
    let machine = snapshot.machines.first();
    if let Some(hostname) = machine.and_then(|machine| machine.spec.hostname.clone()) {
        entry.hostname = Some(hostname);
    }
    entry.phase = MachineOperationPhase::InProgress;
    entry.step = Some(step.name().to_owned());
    entry
}

/// Reports a step in the conditions.
pub(super) fn advance(draft: Draft, snapshot: &Snapshot, step: Step) -> Draft {
    let text = format!("{}: {}", called(snapshot), step.name());
    draft.running(step.reason(), &text)
}

/// Returns the host name of the machine, or the name that the person typed.
fn called(snapshot: &Snapshot) -> &str {
    let machine = snapshot.machines.first();
    let hostname = machine.and_then(|machine| machine.spec.hostname.as_deref());
    let node = snapshot.operation.spec.node.as_ref();
    let typed = node.map(|node| node.name.as_str());
    hostname.or(typed).unwrap_or_default()
}

/// Reports why the next step cannot be made.
pub(super) fn halted(snapshot: &Snapshot, halt: Halt, settings: &Settings) -> Report {
    let next = halt.next_look(settings);
    snapshot.draft().halted(halt).report(next)
}

/// Reports what the machine still has to do.
pub(super) fn watch(
    snapshot: &Snapshot,
    step: Step,
    text: &str,
    is_stopped: bool,
    settings: &Settings,
) -> Report {
    let mut draft = snapshot.draft();
    let entry = begin(&mut draft, snapshot, step);
    entry.message = Some(shorten(text, LINE_MAX));
    if is_stopped {
        entry.stopped_at.get_or_insert(Time(snapshot.now));
    }
    let draft = advance(draft, snapshot, step);
    draft.report(Next::After(settings.watch))
}

/// Continues after a step that is done.
pub(super) fn settle(snapshot: &Snapshot, step: Step) -> Report {
    let mut draft = snapshot.draft();
    begin(&mut draft, snapshot, step).message = None;
    continued(draft, snapshot, step)
}

/// Waits until a machine that has rebooted is as healthy as before [one-health-check].
pub(super) fn unhealthy(
    snapshot: &Snapshot,
    problem: &str,
    settings: &Settings,
) -> Result<Report, Halt> {
    let step = Step::Reboot;
    if entry(&snapshot.operation).is_none_or(|it| it.was_healthy != Some(true)) {
        let mut draft = snapshot.draft();
        let left = format!("It is not healthy yet: {problem}");
        begin(&mut draft, snapshot, step).message = Some(shorten(&left, LINE_MAX));
        return Ok(continued(draft, snapshot, step));
    }
    if snapshot.waited() >= settings.overdue {
        return Err(Halt::Fail(format!(
            "the machine has rebooted, but is not healthy: {problem}. Repair it, and resume the operation to uncordon its Node"
        )));
    }
    Ok(watch(snapshot, step, problem, false, settings))
}

fn continued(mut draft: Draft, snapshot: &Snapshot, step: Step) -> Report {
    if let Some(next) = after(step, snapshot) {
        let entry = begin(&mut draft, snapshot, next);
        if next.request().is_some() {
            // The last record says nothing about the next request, which a pause or the deletion of the operation still prevents.
            entry.recorded_at = None;
            entry.accepted_at = None;
            entry.refusals = None;
        }
        let draft = advance(draft, snapshot, next);
        return draft.report(Next::After(Duration::ZERO));
    }
    let entry = begin(&mut draft, snapshot, step);
    entry.phase = match snapshot.operation.spec.kind {
        OperationKind::PowerOff => MachineOperationPhase::Stopped,
        _ => MachineOperationPhase::Completed,
    };
    entry.step = None;
    entry.completed_at = Some(Time(snapshot.now));
    let left = entry.message.as_ref().map(|left| format!(". {left}"));
    let result = format!("{}{}", result(snapshot), left.unwrap_or_default());
    draft.completed(&result).report(Next::OnEvent)
}

/// Says what the operation has done, and what is left to do.
fn result(snapshot: &Snapshot) -> String {
    let spec = &snapshot.operation.spec;
    let name = called(snapshot);
    match spec.kind {
        OperationKind::Reboot => format!("{name} has rebooted"),
        OperationKind::PowerOff => format!("{name} is powered off"),
        OperationKind::Reset => format!(
            "{name} is wiped and in maintenance mode. To configure it again, approve its new certificate: ichor machine approve {}{}",
            target(&snapshot.operation).unwrap_or_default(),
            namespace_flag(snapshot.operation.metadata.namespace.as_deref())
        ),
        _ if is_gone(spec) => format!(
            "{name} is removed, but not wiped: its disk still contains the keys of the cluster. Keep the machine off until the disk is wiped"
        ),
        _ if !Step::Reset.was_requested(entry(&snapshot.operation)) => {
            format!("{name} is removed. It was in maintenance mode already, so it was not wiped")
        }
        _ => format!("{name} is wiped and removed"),
    }
}

/// Determines what follows from one look at the pods of the machine. `cordoned` says whether Ichor must uncordon the Node later.
pub fn drained(
    snapshot: &Snapshot,
    cordoned: Option<bool>,
    drain: Result<Drain, String>,
    settings: &Settings,
) -> Report {
    let mut draft = snapshot.draft();
    let entry = begin(&mut draft, snapshot, Step::Drain);
    entry.cordoned = cordoned.or(entry.cordoned);
    entry.message = match &drain {
        Ok(Drain::Waiting(text)) => Some(shorten(text, LINE_MAX)),
        _ => None,
    };
    match drain {
        Ok(Drain::Done) => continued(draft, snapshot, Step::Drain),
        Ok(Drain::Waiting(_)) => {
            let draft = advance(draft, snapshot, Step::Drain);
            draft.report(Next::After(settings.watch))
        }
        Ok(Drain::Blocked(why)) => draft.failed(&why).report(Next::OnEvent),
        Err(why) => {
            let halt = snapshot.limited(Halt::wait(KUBERNETES_UNAVAILABLE, why));
            let next = halt.next_look(settings);
            draft.halted(halt).report(next)
        }
    }
}

/// The result of a change of a Kubernetes object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// The object is changed or deleted.
    Done,
    /// It is left to the person, for this reason.
    Left(String),
    /// It could not be changed now, for this reason.
    Unavailable(String),
}

/// Determines what follows from the change of a Kubernetes object. After some time, the object is left to the person, because the cluster may have
/// ended with its last control plane.
pub fn cleaned(snapshot: &Snapshot, step: Step, change: Change, settings: &Settings) -> Report {
    let is_late = match step {
        Step::DeleteMachine => false,
        Step::DeleteNode if awaits_bootstrap(snapshot) => true,
        _ => snapshot.waited() >= settings.overdue * 2,
    };
    let left = match change {
        Change::Done => return continued(snapshot.draft(), snapshot, step),
        Change::Unavailable(why) if !is_late => {
            return halted(snapshot, Halt::wait(KUBERNETES_UNAVAILABLE, why), settings);
        }
        Change::Unavailable(why) | Change::Left(why) => why,
    };
    let mut draft = snapshot.draft();
    let left = format!("Its Kubernetes Node was not changed, because {left}");
    begin(&mut draft, snapshot, step).message = Some(shorten(&left, LINE_MAX));
    continued(draft, snapshot, step)
}

/// Whether the cluster is new, and has never had a Kubernetes API to wait for.
fn awaits_bootstrap(snapshot: &Snapshot) -> bool {
    snapshot.cluster.as_ref().is_some_and(|cluster| {
        let record = cluster.status.as_ref().and_then(|it| it.bootstrap.as_ref());
        cluster.spec.bootstrap && record.is_none_or(|it| it.completed_at.is_none())
    })
}

/// Returns the status of a machine with the progress of its removal as the condition `Removal`; `None` if it does not change.
pub fn removal(
    machine: &TalosMachine,
    operation: &TalosOperation,
    now: Timestamp,
) -> Option<TalosMachineStatus> {
    let status = operation.status.as_ref()?;
    let is_active = !matches!(
        status.phase,
        OperationPhase::Pending | OperationPhase::Completed
    );
    let is_removal = operation.spec.kind == OperationKind::Remove && is_active;
    let mut conditions = status.conditions.iter().filter(|_| is_removal);
    let progress = conditions.find(|one| one.type_ == COMPLETE)?;
    let (reason, message) = (&progress.reason, &progress.message);
    let generation = machine.metadata.generation;
    let mut changed = machine.status.clone().unwrap_or_default();
    let all = &mut changed.conditions;
    condition(all, REMOVAL, true, reason, message, generation, now).then_some(changed)
}

/// Returns the status of the machine with another address. After a wipe, it has no longer the address in its configuration
/// [follow-moved-machines].
pub(super) fn moved(snapshot: &Snapshot, address: NodeAddress) -> TalosMachineStatus {
    let Some(machine) = snapshot.machines.first() else {
        return TalosMachineStatus::default();
    };
    let mut status = machine.status.clone().unwrap_or_default();
    record_address(&mut status, machine, address);
    status
}

/// Returns the status of a machine without the condition `Removal`, after its operation was deleted.
pub fn without_removal(
    machine: &TalosMachine,
    operation: &TalosOperation,
) -> Option<TalosMachineStatus> {
    // A removal also writes the condition if it waits or fails before its first step.
    let is_paused = operation.status.as_ref()?.phase == OperationPhase::Paused;
    let has_written = is_paused || entry(operation).is_some();
    if operation.spec.kind != OperationKind::Remove || !has_written {
        return None;
    }
    let mut changed = machine.status.clone()?;
    let before = changed.conditions.len();
    changed.conditions.retain(|one| one.type_ != REMOVAL);
    (changed.conditions.len() != before).then_some(changed)
}
