//! The first look at machines that must be shut down, and the requests that follow.

use super::stage::{entry, is_own, stops_in_last_stage};
use crate::Recorded;
use crate::common::text::{LINE_MAX, listed, shorten};
use crate::operations::record::recorded;
use crate::operations::status::Draft;
use crate::operations::steps::record;
use crate::operations::{Halt, OperationFacts, Report, Settings};
use crate::talos::calls::{Cause, Order, Power, ReadFailure};
use crate::talos::membership::node_of;
use ichor_crds::conditions::{operation as reason, reclaim::NOT_READY};
use ichor_crds::{
    IgnoredProblem, MachineOperationPhase, MachineOperationStatus, TalosMachine, TalosOperation,
    TalosOperationStatus,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;
use std::collections::BTreeSet;
use std::time::Duration;

/// What was read from a machine before its request.
#[derive(Debug)]
pub struct FirstLook<F> {
    /// Name of the TalosMachine.
    pub name: String,
    /// Its boot ID, and `F` as the proof, which holds the connection.
    pub result: Result<(Option<String>, F), ReadFailure>,
    /// For how long it has hung: it accepts connections and does not answer.
    pub silent_for: Duration,
}

/// Requests to several machines, by name.
#[derive(Debug)]
pub struct Burst<O> {
    /// The machines to ask at the same time.
    pub first: Vec<(String, O)>,
    /// The machine of this process, which is asked after all others.
    pub last: Vec<(String, O)>,
}

/// Requests that become orders when their records are stored.
#[derive(Debug)]
pub struct BurstPlan<F> {
    burst: Burst<Order<F>>,
    status: TalosOperationStatus,
}

impl<F> BurstPlan<F> {
    /// Creates the plan for these orders. The status has their records.
    pub(super) fn new(burst: Burst<Order<F>>, status: TalosOperationStatus) -> Self {
        Self { burst, status }
    }

    /// Returns the status with the records.
    pub fn status(&self) -> &TalosOperationStatus {
        &self.status
    }

    /// Returns the orders if the operation, as stored by the API server, has all records.
    pub fn recorded(self, written: &TalosOperation) -> Option<Burst<Recorded<Order<F>>>> {
        Some(Burst {
            first: recorded(self.burst.first, &self.status, written)?,
            last: recorded(self.burst.last, &self.status, written)?,
        })
    }
}

/// Records the requests to machines that run. Those that do not answer are recorded, too, and are not asked. The last stage stops the Kubernetes
/// API, so it begins only if each of its machines can be asked, does not answer, or is in maintenance mode. Before that, `later` has the names and
/// boot IDs of its machines.
pub(super) fn ask<F>(
    snapshot: &OperationFacts,
    looks: Vec<FirstLook<F>>,
    later: Vec<(String, String)>,
    nodes: Vec<String>,
    settings: &Settings,
) -> Result<BurstPlan<F>, Box<Report>> {
    let machine = |name: &str| {
        let mut machines = snapshot.machines.iter();
        machines.find(|it| it.name_any() == name)
    };
    let is_last_stage = looks.iter().all(|look| {
        let machine = machine(&look.name);
        machine.is_some_and(|it| stops_in_last_stage(snapshot, it))
    });
    let mut draft = snapshot.draft();
    let (mut first, mut last, mut unclear) = (Vec::new(), Vec::new(), Vec::new());
    let number = looks.len();
    for look in looks {
        let Some(machine) = machine(&look.name) else {
            continue;
        };
        match answer(snapshot, &mut draft, machine, look, settings) {
            Ok(None) => {}
            Ok(Some(fresh)) => {
                let name = machine.name_any();
                let force = is_last_stage;
                let order = Order::Power(fresh, Power::Shutdown { force });
                if is_own(snapshot, machine) {
                    last.push((name, order));
                } else {
                    first.push((name, order));
                }
            }
            Err(why) => unclear.push((machine, why)),
        }
    }
    if !unclear.is_empty() && (is_last_stage || unclear.len() == number) {
        return Err(Box::new(unread(snapshot, &unclear, settings)));
    }
    draft.unmanaged(&unmanaged(snapshot, nodes));
    let draft = if is_last_stage {
        draft.shut_down(None)
    } else {
        note_boots(snapshot, &mut draft, later);
        let text = "the workers are being drained and shut down";
        draft.running(reason::SHUTTING_DOWN, text)
    };
    Ok(BurstPlan::new(Burst { first, last }, draft.finish()))
}

/// Returns the Nodes that belong to no approved machine.
pub(super) fn unmanaged(snapshot: &OperationFacts, mut nodes: Vec<String>) -> Vec<String> {
    let approved = snapshot.machines.iter().filter(|it| it.is_approved());
    let own: BTreeSet<String> = approved.filter_map(node_of).collect();
    nodes.retain(|node| !own.contains(node));
    nodes
}

/// Notes the boots of the machines that are asked last. If they have rebooted by then, the power may have failed in the meantime
/// [ask-after-power-on]. The status of a TalosMachine may still have the boot before.
fn note_boots(snapshot: &OperationFacts, draft: &mut Draft, boots: Vec<(String, String)>) {
    for (name, boot) in boots {
        let mut machines = snapshot.machines.iter();
        let machine = machines.find(|it| it.name_any() == name);
        let entry = draft.machine(&name);
        entry.hostname = machine.and_then(|machine| machine.hostname().map(str::to_owned));
        entry.boot_id = Some(boot);
    }
}

/// Records the first look at a machine. Returns the proof if the machine must be asked, or why it is not known whether it runs.
fn answer<F>(
    snapshot: &OperationFacts,
    draft: &mut Draft,
    machine: &TalosMachine,
    look: FirstLook<F>,
    settings: &Settings,
) -> Result<Option<F>, String> {
    // "a brief network loss does not count"
    let is_hung = look.silent_for >= settings.silence;
    let seen = look.result.and_then(|(boot, fresh)| {
        let unknown = || ReadFailure::new(Cause::NotReady, "it reports no boot ID");
        Ok((boot.ok_or_else(unknown)?, fresh))
    });
    let (boot, fresh, message) = match seen {
        Ok((boot, fresh)) => (Some(boot), Some(fresh), None),
        Err(failure) => {
            let boot = last_boot(snapshot, machine, &failure, is_hung)?;
            let message = format!("it was not asked: {}", failure.message);
            (boot, None, Some(shorten(&message, LINE_MAX)))
        }
    };
    let entry = draft.machine(&machine.name_any());
    entry.hostname = machine.hostname().map(str::to_owned);
    record(entry, "Shutdown", Time(snapshot.now));
    entry.phase = match boot {
        Some(_) => MachineOperationPhase::InProgress,
        None => MachineOperationPhase::Stopped,
    };
    entry.boot_id = boot;
    entry.message = message;
    entry.ignored_on_resume = None;
    Ok(fresh)
}

/// Returns the boot on which a machine that cannot be asked was asked before a retry: it may only be silent for a moment. Fails if the machine may
/// run.
fn last_boot(
    snapshot: &OperationFacts,
    machine: &TalosMachine,
    failure: &ReadFailure,
    is_hung: bool,
) -> Result<Option<String>, String> {
    let before = entry(&snapshot.operation, machine);
    let is_pending = |it: &&MachineOperationStatus| it.phase == MachineOperationPhase::Pending;
    // A person has resumed the operation although the machine could not be asked.
    let is_given_up = before
        .filter(is_pending)
        .is_some_and(|entry| entry.ignored_on_resume == Some(IgnoredProblem::ShutdownNotSent));
    let asked = before.filter(|it| !is_pending(it));
    match failure.cause {
        Cause::Unreachable if !is_given_up => Ok(asked.and_then(|it| it.boot_id.clone())),
        cause if is_given_up || is_hung || cause == Cause::Maintenance => Ok(None),
        _ => Err(failure.message.clone()),
    }
}

/// Waits for machines that may run and cannot be asked. After some time, a person decides whether the shutdown continues without them.
fn unread(
    snapshot: &OperationFacts,
    machines: &[(&TalosMachine, String)],
    settings: &Settings,
) -> Report {
    let whys = machines.iter();
    let whys = whys.map(|(machine, why)| format!("{}: {why}", machine.label()));
    let wait = Halt::wait(NOT_READY, listed(&whys.collect::<Vec<_>>()));
    let mut draft = snapshot.draft();
    let halt = match snapshot.limited(wait) {
        Halt::Fail(why) => {
            for (machine, why) in machines {
                let entry = draft.machine(&machine.name_any());
                entry.hostname = machine.hostname().map(str::to_owned);
                entry.phase = MachineOperationPhase::Pending;
                entry.message = Some(shorten(why, LINE_MAX));
                entry.ignored_on_resume = Some(IgnoredProblem::ShutdownNotSent);
            }
            Halt::Fail(format!(
                "{why}. If you resume the operation, it continues without the machines that still cannot be asked, which keep running"
            ))
        }
        wait @ Halt::Wait(_) => wait,
    };
    draft.report_halt(halt, settings)
}
