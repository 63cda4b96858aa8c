//! Decides about a shutdown with a deadline, until every machine is asked [shutdown-fits-a-battery]. Each round looks at all machines. Nothing is
//! drained, nothing waits for a person, and no machine waits for another one that cannot be read.

use super::ask::{Burst, BurstPlan, unmanaged};
use super::deadline::{Deadline, Need, is_for_power_cut};
use super::plan::Plan;
use super::stage::{entry, is_last, is_own, recorded};
use crate::Next;
use crate::common::text::{LINE_MAX, listed, shorten};
use crate::operations::status::Draft;
use crate::operations::steps::record;
use crate::operations::{Halt, OperationFacts, Settings};
use crate::talos::calls::{Order, Power, ReadFailure, Stage};
use ichor_crds::MachineOperationPhase::{InProgress, Pending, Stopped};
use ichor_crds::TalosMachine;
use ichor_crds::conditions::{operation as reason, reclaim::NOT_READY};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt as _;
use std::time::Duration;

/// Time between two rounds.
pub const TICK: Duration = Duration::from_secs(1);
/// Time for a look at a machine that will be looked at again. Healthy machines answer within a second.
const GLANCE: Duration = Duration::from_secs(2);
/// Time for the look at a machine in the last stage, after which there may be no API server to record another request.
const LAST_LOOK: Duration = Duration::from_secs(6);
/// Time without an answer after which a worker no longer holds the last stage back. Talos stops its API after the Pods.
const SILENCE: Duration = Duration::from_secs(5);
/// Time after which a shutdown that a person has requested no longer begins. The machines may have booted since then, and no record shows it.
const LATEST_START: Duration = Duration::from_mins(1);

/// What a round may do.
#[derive(Debug)]
pub enum Round {
    /// It asks no machine, for this reason.
    Waiting(Halt),
    /// It asks the workers, under the disruption lock.
    Workers,
    /// It asks all machines that are left.
    Last,
}

/// What a round has read.
#[derive(Debug)]
pub struct Survey<F> {
    /// What the round may do.
    pub round: Round,
    /// What the UPS of the cluster calls for.
    pub need: Need,
    /// The approved machines; none if the secrets of the cluster cannot be read.
    pub looks: Vec<Look<F>>,
    /// The names of the cluster's Nodes, if they were read.
    pub nodes: Vec<String>,
}

/// The effort for the look at a machine.
#[derive(Clone, Copy, Debug)]
pub struct Patience {
    /// The time limit.
    pub limit: Duration,
    /// Whether a look that fails is repeated within that limit.
    pub tries_again: bool,
}

/// A look at a machine.
#[derive(Debug)]
pub struct Look<F> {
    /// The machine.
    pub machine: TalosMachine,
    /// Its answer, or why it has given none.
    pub result: Result<Answering<F>, ReadFailure>,
    /// For how long it could not be read.
    pub silent_for: Duration,
}

/// A machine that answers.
#[derive(Debug)]
pub struct Answering<F> {
    /// Its boot ID.
    pub boot_id: String,
    /// Its stage.
    pub stage: Stage,
    /// The proof, which holds the connection.
    pub fresh: F,
}

impl Round {
    /// Selects the round. `locked` is the result of the attempt to acquire the disruption lock.
    pub fn of(
        facts: &OperationFacts,
        deadline: Deadline,
        need: Need,
        locked: Result<(), ReadFailure>,
    ) -> Self {
        let operation = &facts.operation;
        if operation.spec.paused == Some(true) || operation.metadata.deletion_timestamp.is_some() {
            return Self::Waiting(Halt::wait(reason::PAUSED, "a pause was requested"));
        }
        if follows_ups(facts) && need == Need::Unknown {
            let text = "this controller has not read the UPS yet, so it does not know whether the power has returned";
            return Self::Waiting(Halt::wait(reason::AWAITING_UPS, text));
        }
        if deadline.is_last_stage_due(facts.now) {
            return Self::Last;
        }
        if let Err(failure) = locked {
            let text = format!(
                "{}. At half of its time, the shutdown goes on anyway",
                failure.message
            );
            return Self::after(ReadFailure::new(failure.cause, text));
        }
        let mut workers = approved(facts).filter(|machine| !is_last(facts, machine));
        let is_off = |machine| entry(operation, machine).is_some_and(|own| own.phase == Stopped);
        if workers.all(is_off) {
            Self::Last
        } else {
            Self::Workers
        }
    }

    /// Waits after a failure. There is no time for a person, so the next round tries again.
    pub fn after(failure: ReadFailure) -> Self {
        Self::Waiting(match Halt::from(failure) {
            wait @ Halt::Wait(_) => wait,
            Halt::Fail(why) => Halt::wait(NOT_READY, why),
        })
    }

    /// Returns how much effort the look at a machine gets.
    pub fn patience(&self, facts: &OperationFacts, machine: &TalosMachine) -> Patience {
        let is_last_chance = match self {
            Self::Last => recorded(&facts.operation, machine).is_none(),
            Self::Workers | Self::Waiting(_) => false,
        };
        Patience {
            limit: if is_last_chance { LAST_LOOK } else { GLANCE },
            tries_again: is_last_chance && is_last(facts, machine),
        }
    }
}

/// Decides about one round.
pub fn hurry<F>(
    facts: &OperationFacts,
    deadline: Deadline,
    survey: Survey<F>,
    settings: &Settings,
) -> Plan<F> {
    if let Some(mut ended) = end(facts, deadline, &survey) {
        // Only the machines that were asked remain, and nobody watches them any more.
        ended.machines().retain(|own| own.recorded_at.is_some());
        for own in ended.machines() {
            own.completed_at = Some(Time(facts.now));
        }
        return ended.report(Next::OnEvent).into();
    }
    let mut draft = facts.draft();
    draft.unmanaged(&unmanaged(facts, survey.nodes));
    let mut burst = Burst {
        first: Vec::new(),
        last: Vec::new(),
    };
    // While no control plane is asked, the API server stays, and another round can try again.
    let is_reached = |look: &Look<F>| {
        is_last(facts, &look.machine)
            && (look.result.is_ok() || recorded(&facts.operation, &look.machine).is_some())
    };
    let is_final = matches!(survey.round, Round::Last)
        && (survey.looks.iter().any(is_reached)
            || approved(facts).all(|machine| !is_last(facts, machine)));
    for look in survey.looks {
        let name = look.machine.name_any();
        let orders = if is_own(facts, &look.machine) {
            &mut burst.last
        } else {
            &mut burst.first
        };
        if let Some(fresh) = note(facts, &mut draft, &survey.round, is_final, look, settings) {
            orders.push((name, Order::Power(fresh, Power::Shutdown { force: true })));
        }
    }
    let draft = match survey.round {
        Round::Waiting(wait) => draft.halted(wait),
        Round::Workers => {
            let text = "the workers are being shut down without a drain";
            draft.running(reason::SHUTTING_DOWN, text)
        }
        Round::Last if is_final => draft.shut_down(None),
        Round::Last => {
            let text = "no control plane can be read, and Ichor tries until the deadline";
            draft.halted(Halt::wait(NOT_READY, text))
        }
    };
    if burst.first.is_empty() && burst.last.is_empty() {
        return draft.report(Next::After(TICK)).into();
    }
    Plan::Burst(Box::new(BurstPlan::new(burst, draft.finish())))
}

/// Returns the last status if the shutdown must send nothing more.
fn end<F>(facts: &OperationFacts, deadline: Deadline, survey: &Survey<F>) -> Option<Draft> {
    if let Some(other) = &facts.superseded_by {
        let result = format!(
            "{other} has already asked the machines to shut down, so this operation has ended"
        );
        return Some(facts.draft().completed(&result));
    }
    if follows_ups(facts) && survey.need == Need::Nothing {
        let spec = facts
            .cluster
            .as_ref()
            .and_then(|cluster| cluster.spec.power_cut.as_ref());
        let why = match spec.filter(|spec| spec.warn_only != Some(true)) {
            Some(_) => "the mains have returned",
            None => "spec.powerCut no longer asks for a shutdown",
        };
        let result = format!("{why}, so the shutdown is withdrawn. No machine was asked to stop");
        return Some(facts.draft().ended(reason::WITHDRAWN, &result));
    }
    let back = booted_again(facts, &survey.looks);
    let is_late = facts.status().machines.is_empty()
        && !is_for_power_cut(&facts.operation)
        && deadline.age(facts.now) >= LATEST_START;
    let why = if !back.is_empty() {
        format!("these machines have started again: {}", listed(&back))
    } else if deadline.has_passed(facts.now) {
        "the deadline has passed".to_owned()
    } else if is_late {
        "Ichor could not begin within a minute, and the machines may have started again since then"
            .to_owned()
    } else {
        return None;
    };
    let is_asked = |machine: &&TalosMachine| recorded(&facts.operation, machine).is_some();
    let (asked, left): (Vec<_>, Vec<_>) = approved(facts).partition(is_asked);
    let mut sentences = vec![format!("{why}. The shutdown sends nothing more")];
    for (title, machines) in [
        ("Not asked to stop", left),
        ("Asked to stop, so power them on if they are off", asked),
    ] {
        let labels: Vec<_> = machines.iter().map(|machine| machine.label()).collect();
        if !labels.is_empty() {
            sentences.push(format!("{title}: {}", listed(&labels)));
        }
    }
    let result = shorten(&sentences.join(". "), LINE_MAX);
    Some(facts.draft().ended(reason::SHUTDOWN_INCOMPLETE, &result))
}

/// Returns the machines that show that the cluster has recovered: those that were asked and run on a new boot, or else all that answer if each
/// has a new boot. One other machine may reboot for another reason, such as its upgrade.
fn booted_again<F>(facts: &OperationFacts, looks: &[Look<F>]) -> Vec<String> {
    let mut rebooted = Vec::new();
    let mut is_certain = false;
    let mut is_any_on_old_boot = false;
    for look in looks {
        let Some(own) = entry(&facts.operation, &look.machine) else {
            continue;
        };
        let Some((before, answer)) = own.boot_id.as_ref().zip(look.result.as_ref().ok()) else {
            continue;
        };
        if *before == answer.boot_id {
            is_any_on_old_boot = true;
        } else {
            is_certain |= own.recorded_at.is_some();
            rebooted.push(look.machine.label());
        }
    }
    if is_any_on_old_boot && !is_certain {
        rebooted.clear();
    }
    rebooted
}

/// Stores a look in the entry of its machine. Returns the proof if the machine is asked now. No round follows a final one.
fn note<F>(
    facts: &OperationFacts,
    draft: &mut Draft,
    round: &Round,
    is_final: bool,
    look: Look<F>,
    settings: &Settings,
) -> Option<F> {
    let machine = &look.machine;
    let is_silent = look.result.is_err() && look.silent_for >= SILENCE.min(settings.silence);
    let own = draft.machine(&machine.name_any());
    own.hostname = machine.hostname().map(str::to_owned);
    if own.recorded_at.is_some() {
        if is_silent {
            own.phase = Stopped;
            own.stopped_at.get_or_insert(Time(facts.now));
        }
        return None;
    }
    let answer = match look.result {
        Ok(answer) => answer,
        Err(failure) => {
            if is_final {
                // As in record 0067, it is recorded as down, and is back when it answers at all.
                record(own, "Shutdown", Time(facts.now));
                own.boot_id = None;
                own.phase = Stopped;
            } else if is_silent {
                own.phase = Stopped;
            }
            let text = format!("it was not asked: {}", failure.message);
            own.message = Some(shorten(&text, LINE_MAX));
            return None;
        }
    };
    let is_writing = writes_its_disk(machine, &answer);
    let is_due = match round {
        Round::Waiting(_) => false,
        Round::Workers => !is_last(facts, machine) && !is_writing,
        Round::Last => true,
    };
    own.boot_id = Some(answer.boot_id);
    if !is_due {
        let text = "it is installing or wiping, so it is asked in the last stage";
        own.phase = Pending;
        own.message = is_writing.then(|| text.to_owned());
        return None;
    }
    record(own, "Shutdown", Time(facts.now));
    own.phase = InProgress;
    Some(answer.fresh)
}

/// Whether a shutdown would interrupt an installation or a wipe. From Talos 1.13 on, the stage does not show the installation of an upgrade.
fn writes_its_disk<F>(machine: &TalosMachine, answer: &Answering<F>) -> bool {
    let is_installing = crate::talos::calls::is_installing(machine, Some(&answer.boot_id));
    match answer.stage {
        Stage::Resetting | Stage::Other => true,
        Stage::Booting | Stage::Running | Stage::Rebooting | Stage::ShuttingDown => is_installing,
    }
}

/// Whether the policy has created the shutdown, and no request is recorded yet. After the first one, the shutdown is finished.
fn follows_ups(facts: &OperationFacts) -> bool {
    let statuses = facts.operation.status.iter();
    let mut entries = statuses.flat_map(|status| &status.machines);
    is_for_power_cut(&facts.operation) && entries.all(|own| own.recorded_at.is_none())
}

fn approved(facts: &OperationFacts) -> impl Iterator<Item = &TalosMachine> {
    let machines = facts.machines.iter();
    machines.filter(|machine| machine.is_approved())
}

#[cfg(test)]
#[path = "hurry_tests.rs"]
mod tests;
