//! Runs a shutdown with a deadline until every machine has been asked to stop
//! [shutdown-fits-a-battery].
//!
//! The shutdown has two stages. First, it asks the workers to stop. In the last stage, it asks the
//! control planes, the machine on which Ichor runs, and any worker that is left. Each stage takes
//! one or more rounds, and each round reads all machines.
//!
//! Nothing is drained, nothing waits for a person, and an unreadable machine does not delay the
//! others.

use super::ask::{Burst, BurstPlan, unmanaged};
use super::deadline::{Deadline, Need, is_for_power_cut};
use super::plan::Plan;
use super::stage::{entry, is_own, recorded, stops_in_last_stage};
use crate::common::text::{LINE_MAX, listed, shorten};
use crate::operations::status::Draft;
use crate::operations::steps::record;
use crate::operations::{Halt, OperationFacts, Settings};
use crate::talos::calls::{Order, Power, ReadFailure, Stage as TalosStage};
use crate::{Next, OperationExt as _};
use ichor_crds::MachineOperationPhase::{InProgress, Pending, Stopped};
use ichor_crds::conditions::{operation as reason, reclaim::NOT_READY};
use ichor_crds::{EarlyEnd, TalosMachine};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt as _;
use std::time::Duration;

/// Time between two rounds.
pub const TICK: Duration = Duration::from_secs(1);
/// Time limit for reading a machine that a later round reads again. Healthy machines respond within
/// a second.
const READ_TIMEOUT: Duration = Duration::from_secs(2);
/// Time limit for reading a machine in the last stage. It is longer because there may be no second
/// chance: afterwards, no API server may be left to record a request.
const LAST_STAGE_READ_TIMEOUT: Duration = Duration::from_secs(6);
/// Time without a response after which a worker counts as stopped, and no longer delays the last
/// stage. Talos stops its API only after the Pods.
const STOPPED_AFTER_SILENCE: Duration = Duration::from_secs(5);
/// Time within which a shutdown that a person has requested must begin. After a longer delay, the
/// machines may have lost power and booted again, and no record would show that.
const LATEST_START: Duration = Duration::from_mins(1);

/// What a round may do.
#[derive(Debug)]
pub enum Round {
    /// The round asks no machine to stop, for this reason.
    Waiting(Halt),
    /// The round asks the workers to stop, under the disruption lock.
    Workers,
    /// The round asks all remaining machines to stop.
    LastStage,
}

/// What a round has read.
#[derive(Debug)]
pub struct Survey<F> {
    /// What the round may do.
    pub round: Round,
    /// Whether the UPS of the cluster still calls for a shutdown.
    pub need: Need,
    /// One reading for each approved machine. Empty if the secrets of the cluster cannot be read.
    pub readings: Vec<MachineReading<F>>,
    /// The names of the cluster's Nodes, if they were read.
    pub nodes: Vec<String>,
}

/// How long to try to read a machine.
#[derive(Clone, Copy, Debug)]
pub struct ReadLimit {
    /// The time limit for all attempts.
    pub limit: Duration,
    /// Whether a failed read is repeated within the limit.
    pub tries_again: bool,
}

/// The result of reading one machine in a round.
#[derive(Debug)]
pub struct MachineReading<F> {
    /// The machine that was read.
    pub machine: TalosMachine,
    /// The response of the machine, or why there is none.
    pub result: Result<Answering<F>, ReadFailure>,
    /// For how long the machine has been unreadable.
    pub silent_for: Duration,
}

/// What a responding machine has reported. `F` is the type of the connection, which tests replace.
#[derive(Debug)]
pub struct Answering<F> {
    /// The ID of the current boot.
    pub boot_id: String,
    /// What Talos is doing, such as booting or resetting. This is unrelated to the stages of the
    /// shutdown.
    pub stage: TalosStage,
    /// The proof that the machine was just read. It holds the connection on which the request is
    /// sent.
    pub fresh: F,
}

impl Round {
    /// Decides what the next round may do. `locked` is the result of the attempt to acquire the
    /// disruption lock.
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
            return Self::LastStage;
        }
        if let Err(failure) = locked {
            let text = format!(
                "{}. At half of its time, the shutdown goes on anyway",
                failure.message
            );
            return Self::waiting_after(ReadFailure::new(failure.cause, text));
        }
        let mut workers = approved(facts).filter(|machine| !stops_in_last_stage(facts, machine));
        let has_stopped =
            |machine| entry(operation, machine).is_some_and(|entry| entry.phase == Stopped);
        if workers.all(has_stopped) {
            Self::LastStage
        } else {
            Self::Workers
        }
    }

    /// Returns a round that waits because of a failure. Even a failure that would pause another
    /// operation is retried in the next round, because there is no time to wait for a person.
    pub fn waiting_after(failure: ReadFailure) -> Self {
        Self::Waiting(match Halt::from(failure) {
            wait @ Halt::Wait(_) => wait,
            Halt::Fail(why) => Halt::wait(NOT_READY, why),
        })
    }

    /// Returns how long this round tries to read a machine.
    pub fn read_limit(&self, facts: &OperationFacts, machine: &TalosMachine) -> ReadLimit {
        let is_last_chance = match self {
            Self::LastStage => recorded(&facts.operation, machine).is_none(),
            Self::Workers | Self::Waiting(_) => false,
        };
        ReadLimit {
            limit: if is_last_chance {
                LAST_STAGE_READ_TIMEOUT
            } else {
                READ_TIMEOUT
            },
            tries_again: is_last_chance && stops_in_last_stage(facts, machine),
        }
    }
}

/// Decides from what a round has read which machines are asked to stop, and what the status says.
pub fn decide_round<F>(
    facts: &OperationFacts,
    deadline: Deadline,
    survey: Survey<F>,
    settings: &Settings,
) -> Plan<F> {
    if let Some(mut ended) = final_status(facts, deadline, &survey) {
        // Keep only the entries of machines that were asked to stop. Mark them as completed,
        // because the operation no longer watches them.
        ended.machines().retain(|entry| entry.recorded_at.is_some());
        for entry in ended.machines() {
            entry.completed_at = Some(Time(facts.now));
        }
        return ended.report(Next::OnEvent).into();
    }
    let mut draft = facts.draft();
    draft.unmanaged(&unmanaged(facts, survey.nodes));
    // The requests of this round. Those in `first` are sent together, and the request to the
    // machine of this process follows in `last`.
    let mut burst = Burst {
        first: Vec::new(),
        last: Vec::new(),
    };
    // The last stage ends only once it has reached a control plane or the machine of this process.
    // Until then the API server keeps running, so another round can try again.
    let is_reached = |reading: &MachineReading<F>| {
        stops_in_last_stage(facts, &reading.machine)
            && (reading.result.is_ok() || recorded(&facts.operation, &reading.machine).is_some())
    };
    let is_final_round = matches!(survey.round, Round::LastStage)
        && (survey.readings.iter().any(is_reached)
            || approved(facts).all(|machine| !stops_in_last_stage(facts, machine)));
    for reading in survey.readings {
        let name = reading.machine.name_any();
        let orders = if is_own(facts, &reading.machine) {
            &mut burst.last
        } else {
            &mut burst.first
        };
        if let Some(fresh) = record_reading(
            facts,
            &mut draft,
            &survey.round,
            is_final_round,
            reading,
            settings,
        ) {
            orders.push((name, Order::Power(fresh, Power::Shutdown { force: true })));
        }
    }
    let draft = match survey.round {
        Round::Waiting(wait) => draft.halted(wait),
        Round::Workers => {
            let text = "the workers are being shut down without a drain";
            draft.running(reason::SHUTTING_DOWN, text)
        }
        Round::LastStage if is_final_round => draft.shut_down(None),
        Round::LastStage => {
            let text = "no control plane can be read, and Ichor tries until the deadline";
            draft.halted(Halt::wait(NOT_READY, text))
        }
    };
    if burst.first.is_empty() && burst.last.is_empty() {
        return draft.report(Next::After(TICK)).into();
    }
    Plan::Burst(Box::new(BurstPlan::new(burst, draft.finish())))
}

/// Returns the final status if the shutdown must send nothing more: another shutdown has superseded
/// it, it is no longer needed, machines have booted again, or it is too late.
fn final_status<F>(
    facts: &OperationFacts,
    deadline: Deadline,
    survey: &Survey<F>,
) -> Option<Draft> {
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
        return Some(facts.draft().ended_early(EarlyEnd::Withdrawn, &result));
    }
    let back = booted_again(facts, &survey.readings);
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
    Some(
        facts
            .draft()
            .ended_early(EarlyEnd::ShutdownIncomplete, &result),
    )
}

/// Returns the machines with a new boot ID, if they show that the cluster has recovered.
///
/// That is the case if a machine that was asked to stop has a new boot ID, or if every responding
/// machine has one. Any other new boot proves nothing, because a single machine may reboot for
/// another reason, such as an upgrade.
fn booted_again<F>(facts: &OperationFacts, readings: &[MachineReading<F>]) -> Vec<String> {
    let mut rebooted = Vec::new();
    let mut is_asked_machine_back = false;
    let mut is_any_on_old_boot = false;
    for reading in readings {
        let Some(stored) = entry(&facts.operation, &reading.machine) else {
            continue;
        };
        let Some(old_boot_id) = &stored.boot_id else {
            continue;
        };
        let Ok(answer) = &reading.result else {
            continue;
        };
        if *old_boot_id == answer.boot_id {
            is_any_on_old_boot = true;
        } else {
            is_asked_machine_back |= stored.recorded_at.is_some();
            rebooted.push(reading.machine.label());
        }
    }
    if is_any_on_old_boot && !is_asked_machine_back {
        rebooted.clear();
    }
    rebooted
}

/// Writes the reading of a machine into its entry in `status.machines`. Returns
/// [`Answering::fresh`] if the machine is asked to stop in this round. `is_final_round` says that
/// no other round follows.
fn record_reading<F>(
    facts: &OperationFacts,
    draft: &mut Draft,
    round: &Round,
    is_final_round: bool,
    reading: MachineReading<F>,
    settings: &Settings,
) -> Option<F> {
    let machine = &reading.machine;
    let is_silent = reading.result.is_err()
        && reading.silent_for >= STOPPED_AFTER_SILENCE.min(settings.silence);
    let entry = draft.machine(&machine.name_any());
    entry.hostname = machine.hostname().map(str::to_owned);
    if entry.recorded_at.is_some() {
        if is_silent {
            entry.phase = Stopped;
            entry.stopped_at.get_or_insert(Time(facts.now));
        }
        return None;
    }
    let answer = match reading.result {
        Ok(answer) => answer,
        Err(failure) => {
            if is_final_round {
                // No round follows, so record the machine as stopped (record 0067). Without a boot
                // ID, it counts as back as soon as it responds.
                record(entry, "Shutdown", Time(facts.now));
                entry.boot_id = None;
                entry.phase = Stopped;
            } else if is_silent {
                entry.phase = Stopped;
            }
            let text = format!("it was not asked: {}", failure.message);
            entry.message = Some(shorten(&text, LINE_MAX));
            return None;
        }
    };
    let is_writing = writes_its_disk(machine, &answer);
    let is_due = match round {
        Round::Waiting(_) => false,
        Round::Workers => !stops_in_last_stage(facts, machine) && !is_writing,
        Round::LastStage => true,
    };
    entry.boot_id = Some(answer.boot_id);
    if !is_due {
        let text = "it is installing or wiping, so it is asked in the last stage";
        entry.phase = Pending;
        entry.message = is_writing.then(|| text.to_owned());
        return None;
    }
    record(entry, "Shutdown", Time(facts.now));
    entry.phase = InProgress;
    Some(answer.fresh)
}

/// Whether a shutdown would interrupt an installation or a wipe. From Talos 1.13 on, the Talos
/// stage does not show that an upgrade is being installed, so the status of the machine is checked
/// too.
fn writes_its_disk<F>(machine: &TalosMachine, answer: &Answering<F>) -> bool {
    let is_installing = crate::talos::calls::is_installing(machine, Some(&answer.boot_id));
    match answer.stage {
        TalosStage::Resetting | TalosStage::Other => true,
        TalosStage::Booting
        | TalosStage::Running
        | TalosStage::Rebooting
        | TalosStage::ShuttingDown => is_installing,
    }
}

/// Whether the shutdown still depends on the UPS: the policy has created it, and it has recorded no
/// request yet. After its first request, it goes on even if the mains return.
fn follows_ups(facts: &OperationFacts) -> bool {
    is_for_power_cut(&facts.operation)
        && facts
            .operation
            .entries()
            .iter()
            .all(|entry| entry.recorded_at.is_none())
}

fn approved(facts: &OperationFacts) -> impl Iterator<Item = &TalosMachine> {
    facts
        .machines
        .iter()
        .filter(|machine| machine.is_approved())
}

#[cfg(test)]
#[path = "hurry_tests.rs"]
mod tests;
