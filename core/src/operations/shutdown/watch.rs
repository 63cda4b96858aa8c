//! Follows machines that were asked to shut down, until they are off, and then until they are back.

use super::ask::FirstLook;
use super::stage::is_shut_down;
use crate::Next;
use crate::common::text::{LINE_MAX, listed, shorten};
use crate::common::time::in_words;
use crate::operations::status::{called, was_not_asked};
use crate::operations::{OperationFacts, Presence, Report, Settings};
use crate::talos::effect::{Call, Effect};
use ichor_crds::conditions::operation as reason;
use ichor_crds::{MachineOperationPhase, MachineOperationStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use std::time::Duration;

/// The PodDisruptionBudgets that allow no disruption. They are only read when the workers have exceeded their time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Budgets {
    /// The workers have more time.
    NotRead,
    /// They could not be read.
    Unknown,
    /// Their names.
    Exhausted(Vec<String>),
}

/// A look at a machine that was asked.
#[derive(Clone, Debug)]
pub struct Seen {
    /// Name of the TalosMachine.
    pub name: String,
    /// What answers at its address.
    pub presence: Presence,
    /// For how long it has not answered.
    pub silent_for: Duration,
}

impl Seen {
    fn effect(&self, entry: &MachineOperationStatus) -> Effect {
        Call::from(entry).judge(&self.presence)
    }
}

/// Reports the machines that were looked at.
pub(super) fn watch(
    snapshot: &OperationFacts,
    seen: &[Seen],
    budgets: &Budgets,
    problems: &[(String, String)],
    settings: &Settings,
) -> Report {
    if is_shut_down(&snapshot.operation) {
        return await_return(snapshot, seen, problems, settings);
    }
    let mut draft = snapshot.draft();
    let mut running = Vec::new();
    for one in seen {
        let entry = draft.machine(&one.name);
        if has_stopped(entry, one, settings) {
            entry.phase = MachineOperationPhase::Stopped;
            entry.stopped_at.get_or_insert(Time(snapshot.now));
        } else {
            let why = entry.message.as_ref().map(|why| format!(" ({why})"));
            running.push(called(entry) + &why.unwrap_or_default());
        }
    }
    if !running.is_empty()
        && let Some(budgets) = described(budgets)
    {
        let (time, running) = (in_words(settings.workers), listed(&running));
        let why = format!("after {time}, these workers still run: {running}. {budgets}");
        return draft.failed(&why).report(Next::OnEvent);
    }
    let next = if running.is_empty() {
        Duration::ZERO
    } else {
        settings.watch
    };
    let text = "the workers are being drained and shut down";
    let draft = draft.running(reason::SHUTTING_DOWN, text);
    draft.report(Next::After(next))
}

/// "a worker counts as stopped only after it stayed unreachable for 90 seconds", or when it "answers on another boot".
fn has_stopped(entry: &MachineOperationStatus, seen: &Seen, settings: &Settings) -> bool {
    match seen.effect(entry) {
        Effect::Away => seen.silent_for >= settings.silence,
        effect => effect.is_new_boot(),
    }
}

/// Pauses a shutdown if machines run on a new boot before the next ones are asked: some of those that were `asked`, or of those that are asked last.
/// After a power failure, for example, the cluster may be in use again [ask-after-power-on]. A resume shuts these machines down, too.
pub(super) fn interrupted<F>(
    snapshot: &OperationFacts,
    asked: &[Seen],
    looks: &[FirstLook<F>],
) -> Option<Report> {
    let mut draft = snapshot.draft();
    let mut back = Vec::new();
    for noted in snapshot.status().machines {
        let mut looks = looks.iter().filter(|look| look.name == noted.name);
        let boot = looks.find_map(|look| look.result.as_ref().ok()?.0.as_ref());
        let is_pending = noted.phase == MachineOperationPhase::Pending;
        let is_new = boot.is_some() && noted.boot_id.is_some() && boot != noted.boot_id.as_ref();
        if is_pending && is_new {
            back.push(called(&noted));
        }
    }
    for one in asked {
        let entry = draft.machine(&one.name);
        if matches!(one.effect(entry), Effect::Rebooted { .. }) {
            entry.phase = MachineOperationPhase::InProgress;
            back.push(called(entry));
        }
    }
    let why = format!(
        "these machines have started again since the shutdown began: {}. If the cluster is in use, cancel the operation. To shut down all machines, \
         resume it",
        listed(&back)
    );
    (!back.is_empty()).then(|| draft.failed(&why).report(Next::OnEvent))
}

/// "the operation pauses with a reason that names the PodDisruptionBudgets allowing no disruption (cluster-wide, not narrowed to the waiting
/// nodes)". Returns `None` if the workers have more time.
fn described(budgets: &Budgets) -> Option<String> {
    Some(match budgets {
        Budgets::NotRead => return None,
        Budgets::Unknown => "The PodDisruptionBudgets could not be read".to_owned(),
        Budgets::Exhausted(names) if names.is_empty() => {
            "No PodDisruptionBudget forbids a disruption".to_owned()
        }
        Budgets::Exhausted(names) => {
            let names = listed(names);
            format!("These PodDisruptionBudgets allow no disruption: {names}")
        }
    })
}

/// Whether the last machines are back after a shutdown, so that the health of all must be read for its result.
pub fn are_back(snapshot: &OperationFacts, seen: &[Seen]) -> bool {
    let mut draft = snapshot.draft();
    let mut is_back = |one: &Seen| one.effect(draft.machine(&one.name)).is_new_boot();
    is_shut_down(&snapshot.operation) && seen.iter().all(&mut is_back)
}

/// "When all are back the phase becomes `Completed`". "A machine deleted in the meantime is not waited for."
fn await_return(
    snapshot: &OperationFacts,
    seen: &[Seen],
    problems: &[(String, String)],
    settings: &Settings,
) -> Report {
    let is_late = snapshot.waited() >= settings.observe;
    let mut draft = snapshot.draft();
    let (mut late, mut is_complete) = (Vec::new(), true);
    for one in seen {
        let entry = draft.machine(&one.name);
        let effect = one.effect(entry);
        if effect.is_new_boot() {
            entry.phase = MachineOperationPhase::Completed;
            entry.completed_at = Some(Time(snapshot.now));
            continue;
        }
        is_complete = false;
        // Only the network was away. The record stays, so nothing is sent again, but the policy of a UPS sees that the machine runs.
        if effect == Effect::NotBegun && entry.recorded_at.is_some() {
            entry.phase = MachineOperationPhase::InProgress;
            entry.stopped_at = None;
        }
        if effect == Effect::Away {
            entry.phase = MachineOperationPhase::Stopped;
            entry.stopped_at.get_or_insert(Time(snapshot.now));
        } else if is_late && matches!(effect, Effect::NotBegun | Effect::Begun(_)) {
            late.push(called(entry));
        }
    }
    if is_complete {
        for (name, why) in problems {
            draft.machine(name).message = Some(shorten(why, LINE_MAX));
        }
        let problems = problems.iter();
        let problems =
            problems.map(|(name, why)| format!("{} ({why})", called(draft.machine(name))));
        let result = match &problems.collect::<Vec<_>>()[..] {
            [] => "all machines are back and healthy".to_owned(),
            some => format!(
                "all machines are back. Not healthy right after the boot: {}",
                listed(some)
            ),
        };
        let result = result + &draft.not_asked();
        return draft
            .completed(&shorten(&result, LINE_MAX))
            .report(Next::OnEvent);
    }
    let remedy = if draft.machines().iter().any(is_powered_on_again) {
        "Other machines are on again, and another shutdown would stop them, so only cancel this operation"
    } else {
        "Ichor sends it only once. To send it again, cancel this operation and create it again"
    };
    let late = (!late.is_empty()).then(|| {
        format!(
            "these machines still run after the request to shut down: {} (if one hangs while it stops, cut its power). {remedy}",
            listed(&late)
        )
    });
    let draft = draft.shut_down(late.as_deref());
    draft.report(Next::After(settings.recheck))
}

/// Whether a machine was asked to shut down, and has booted since.
fn is_powered_on_again(entry: &MachineOperationStatus) -> bool {
    entry.phase == MachineOperationPhase::Completed && !was_not_asked(entry)
}
