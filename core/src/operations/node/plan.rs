//! Turns what was read for the current step into one plan.

use super::absence::{Absence, check};
use super::effect::{Effect, judge};
use super::members::{has_rejoined, may_power_off, may_reboot, member_to_remove};
use super::progress::{advance, begin, halted, moved, settle, unhealthy, watch};
use super::request::{Order, RequestPlan};
use super::rules::{is_forgotten, obstacle};
use super::steps::{Step, current, entry, is_gone};
use crate::etcd::Etcd;
use crate::machine::{EtcdAnswer, ReadFailure, ResetOrder};
use crate::operations::record::record;
use crate::operations::{
    Halt, MemberOrder, Power, PowerOrder, Presence, Report, Settings, Snapshot,
};
use ichor_crds::conditions::reclaim::NOT_READY;
use ichor_crds::{NodeAddress, OperationKind, TalosMachineStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use std::time::Duration;

/// What to read before [`decide`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Visit {
    /// Nothing. The objects are enough.
    Nothing,
    /// The machine, under the disruption lock, on the connection that will carry the next request. For a control plane, also the members of etcd.
    Machine,
    /// What answers at the address of the machine after the record of a request.
    Effect,
    /// Whether the other control planes still list this member of etcd.
    Member(String),
    /// The signs of a machine that a person says is gone, under the disruption lock.
    Absence,
}

/// Determines what to read.
pub fn visit(snapshot: &Snapshot) -> Visit {
    let Some(step) = current(snapshot).filter(|_| obstacle(snapshot).is_none()) else {
        return Visit::Nothing;
    };
    let entry = entry(&snapshot.operation);
    let is_recorded = step.is_recorded(entry);
    match step {
        Step::LeaveEtcd if is_recorded => {
            let member = entry.and_then(|entry| entry.etcd_member_id.clone());
            Visit::Member(member.unwrap_or_default())
        }
        _ if is_recorded => Visit::Effect,
        Step::LeaveEtcd | Step::DeleteNode if is_gone(&snapshot.operation.spec) => Visit::Absence,
        Step::Drain | Step::LeaveEtcd | Step::Reset | Step::Reboot | Step::PowerOff => {
            Visit::Machine
        }
        Step::Uncordon | Step::DeleteNode | Step::DeleteMachine => Visit::Nothing,
    }
}

/// What a machine reports.
#[derive(Debug, Default)]
pub struct Running {
    /// Name with which its kubelet registers.
    pub node_name: Option<String>,
    /// Its boot ID.
    pub boot_id: Option<String>,
    /// Its stage, as Talos names it.
    pub stage: Option<String>,
    /// The members of etcd; `None` for a worker.
    pub etcd: Option<Etcd>,
    /// The labels of its separate partitions, if the operation wipes it [name-what-is-wiped].
    pub partitions: Vec<String>,
    /// Whether it passes the health check.
    pub is_healthy: bool,
}

/// The result of a [`Visit`].
#[derive(Debug)]
pub enum Reading<F> {
    /// Nothing had to be read.
    Nothing,
    /// The machine could not be read, or the operation may not act on it yet.
    Failed(ReadFailure),
    /// The machine does not answer.
    Silent {
        /// What happened.
        failure: ReadFailure,
        /// For how long it has not answered.
        silent_for: Duration,
    },
    /// The machine was read. `F` is the proof, and holds the connection.
    Running(Box<Running>, F),
    /// The machine is in maintenance mode, and its identity was compared [match-whole-identity]. These are the members of etcd, as the other
    /// control planes see them; empty for a worker.
    Maintenance(Box<Etcd>),
    /// The machine is not at its address, but in maintenance mode at this one.
    Moved(NodeAddress),
    /// What answers at its address.
    Effect {
        /// What answers.
        presence: Presence,
        /// Why a machine that has rebooted is not healthy.
        problem: Option<String>,
        /// For how long the machine has not answered.
        silent_for: Duration,
    },
    /// Whether the other control planes no longer list the member; false if this is unknown.
    Member {
        /// Whether it is gone.
        is_gone: bool,
    },
    /// The signs of a machine that a person says is gone.
    Absence(Box<Absence>),
}

/// What to carry out.
#[derive(Debug)]
pub enum Plan<F> {
    /// Write the status.
    Report(Box<Report>),
    /// Cordon the Kubernetes Node, and evict its pods.
    Drain {
        /// The name of the Node.
        node: String,
        /// The boot ID of the machine.
        boot: Option<String>,
    },
    /// Record a request, then send it.
    Request(Box<RequestPlan<F>>),
    /// Write this status of the machine, then look at it again.
    Follow(Box<TalosMachineStatus>),
    /// Change only Kubernetes objects: uncordon or delete the Node, or delete the TalosMachine.
    CleanUp(Step),
}

impl<F> From<Report> for Plan<F> {
    fn from(report: Report) -> Self {
        Self::Report(Box::new(report))
    }
}

/// Decides about an operation on one machine.
pub fn decide<F>(snapshot: &Snapshot, reading: Reading<F>, settings: &Settings) -> Plan<F> {
    let plan = plan(snapshot, reading, settings);
    plan.unwrap_or_else(|halt| halted(snapshot, snapshot.limited(halt), settings).into())
}

fn plan<F>(snapshot: &Snapshot, reading: Reading<F>, settings: &Settings) -> Result<Plan<F>, Halt> {
    let Some(step) = current(snapshot) else {
        return Err(Halt::Fail("the operation has no steps".to_owned()));
    };
    if is_forgotten(snapshot) {
        return Ok(settle(snapshot, step).into());
    }
    if let Some(halt) = obstacle(snapshot) {
        return Err(halt);
    }
    match reading {
        Reading::Nothing => Ok(Plan::CleanUp(step)),
        // The request of an earlier attempt was carried out later than expected.
        Reading::Silent { silent_for, .. }
            if step == Step::PowerOff
                && silent_for.min(snapshot.waited()) >= settings.silence
                && step.was_requested(entry(&snapshot.operation)) =>
        {
            Ok(settle(snapshot, step).into())
        }
        Reading::Failed(failure) | Reading::Silent { failure, .. } => Err(failure.into()),
        Reading::Running(seen, fresh) => running(snapshot, step, &seen, fresh),
        Reading::Maintenance(etcd) => in_maintenance(snapshot, step, &etcd),
        Reading::Moved(address) => Ok(Plan::Follow(Box::new(moved(snapshot, address)))),
        Reading::Effect {
            presence,
            problem,
            silent_for,
        } => {
            let entry = entry(&snapshot.operation).cloned().unwrap_or_default();
            let age = snapshot.waited();
            match judge(step, &entry, &presence, age, silent_for, settings) {
                Effect::Done => match problem {
                    Some(problem) => Ok(unhealthy(snapshot, &problem, settings)?.into()),
                    None => Ok(settle(snapshot, step).into()),
                },
                Effect::Waiting(text) => {
                    let is_stopped = presence.is_silent();
                    Ok(watch(snapshot, step, text, is_stopped, settings).into())
                }
                Effect::Failed(why) => Err(Halt::Fail(why)),
            }
        }
        Reading::Member { is_gone: true } => Ok(settle(snapshot, step).into()),
        Reading::Member { .. } if snapshot.waited() >= settings.observe => {
            let text = "recorded, not observed: the other control planes still list the machine as a member of etcd. etcd may have refused the \
                        removal, because it needs the member for its quorum";
            Err(Halt::Fail(text.to_owned()))
        }
        Reading::Member { .. } => {
            let text = "Ichor waits until the other control planes no longer list the machine as a member of etcd";
            Ok(watch(snapshot, step, text, false, settings).into())
        }
        Reading::Absence(absence) => {
            check(&absence)?;
            match step {
                Step::LeaveEtcd => leave_etcd(snapshot, &absence.etcd),
                step => Ok(Plan::CleanUp(step)),
            }
        }
    }
}

/// Decides about a machine in maintenance mode. It runs no pods and has no configuration, as after a wipe [maintenance-is-wiped].
fn in_maintenance<F>(snapshot: &Snapshot, step: Step, etcd: &Etcd) -> Result<Plan<F>, Halt> {
    if !wipes(snapshot) {
        let text = "the machine is in maintenance mode, so it has no configuration";
        return Err(Halt::Fail(text.to_owned()));
    }
    match step {
        Step::LeaveEtcd => leave_etcd(snapshot, etcd),
        step => Ok(settle(snapshot, step).into()),
    }
}

/// Decides about a machine that runs. The rules about etcd apply before the drain, so that no machine is drained for nothing.
fn running<F>(snapshot: &Snapshot, step: Step, seen: &Running, fresh: F) -> Result<Plan<F>, Halt> {
    let entry = entry(&snapshot.operation);
    let last = entry.and_then(|entry| entry.boot_id.as_ref());
    let is_new_boot = last.is_some() && seen.boot_id.is_some() && last != seen.boot_id.as_ref();
    let is_stop = matches!(step, Step::Reboot | Step::PowerOff);
    if is_stop && is_new_boot && step.was_requested(entry) {
        return Ok(settle(snapshot, step).into());
    }
    // At other stages, Talos ignores the request [reset-when-booting-or-running].
    if !matches!(seen.stage.as_deref(), Some("running" | "booting")) {
        let stage = seen.stage.as_deref().unwrap_or("unknown");
        let text = format!("the machine is at stage {stage}");
        return Err(Halt::wait(NOT_READY, text));
    }
    if let Some(etcd) = &seen.etcd {
        match step {
            Step::Reset if has_rejoined(etcd, force(snapshot))? => {
                return leave_etcd(snapshot, etcd);
            }
            Step::Reset => {}
            _ => may_continue(snapshot, etcd)?,
        }
    }
    match (step, seen) {
        (Step::Drain, _) if wipes(snapshot) && lacks_cluster(seen) => {
            Ok(settle(snapshot, step).into())
        }
        (
            Step::Drain,
            Running {
                node_name: Some(name),
                ..
            },
        ) => Ok(Plan::Drain {
            node: name.clone(),
            boot: seen.boot_id.clone(),
        }),
        (
            Step::LeaveEtcd,
            Running {
                etcd: Some(etcd), ..
            },
        ) => leave_etcd(snapshot, etcd),
        // It has no kubelet that registers, or reports that it is a worker.
        (Step::Drain | Step::LeaveEtcd, _) => Ok(settle(snapshot, step).into()),
        _ => stop(snapshot, step, seen, fresh),
    }
}

/// Whether etcd allows that a control plane stops or leaves.
fn may_continue(snapshot: &Snapshot, etcd: &Etcd) -> Result<(), Halt> {
    let namespace = snapshot.operation.metadata.namespace.as_deref();
    match snapshot.operation.spec.kind {
        OperationKind::Reboot => may_reboot(etcd, namespace),
        OperationKind::PowerOff => may_power_off(etcd, namespace),
        _ => member_to_remove(etcd, force(snapshot)).map(drop),
    }
}

/// Whether the operation wipes its machine.
pub fn wipes(snapshot: &Snapshot) -> bool {
    let kind = snapshot.operation.spec.kind;
    matches!(kind, OperationKind::Reset | OperationKind::Remove)
}

/// Whether a control plane boots while etcd runs nowhere, as the first one of a cluster does. No Kubernetes API could drain it. Only `force`
/// wipes such a machine.
fn lacks_cluster(seen: &Running) -> bool {
    let etcd = seen.etcd.as_ref();
    let is_silent = etcd.is_some_and(|it| it.answer == EtcdAnswer::Silent && it.members.is_empty());
    is_silent && seen.stage.as_deref() == Some("booting")
}

fn force(snapshot: &Snapshot) -> bool {
    let node = snapshot.operation.spec.node.as_ref();
    node.is_some_and(|node| node.force == Some(true))
}

/// Records the request that reboots, wipes or switches off the machine.
fn stop<F>(snapshot: &Snapshot, step: Step, seen: &Running, fresh: F) -> Result<Plan<F>, Halt> {
    if seen.boot_id.is_none() {
        let text = "the machine does not report its boot ID, which is needed to verify the request";
        return Err(Halt::wait(NOT_READY, text));
    }
    let order = match step {
        Step::Reboot => Order::Power(PowerOrder::new(fresh, Power::Reboot)),
        // Its pods were evicted before.
        Step::PowerOff => Order::Power(PowerOrder::new(fresh, Power::Shutdown { force: true })),
        Step::Reset => Order::Reset(ResetOrder::new(fresh, false, seen.partitions.clone())),
        step => return Ok(Plan::CleanUp(step)),
    };
    Ok(request(snapshot, step, order, Some(seen), None))
}

/// Records the removal of the machine's member, or continues if there is none.
fn leave_etcd<F>(snapshot: &Snapshot, etcd: &Etcd) -> Result<Plan<F>, Halt> {
    let step = Step::LeaveEtcd;
    Ok(match member_to_remove(etcd, force(snapshot))? {
        None => settle(snapshot, step).into(),
        Some(member) => {
            let order = Order::LeaveEtcd(MemberOrder::new(member.clone()));
            request(snapshot, step, order, None, Some(member))
        }
    })
}

fn request<F>(
    snapshot: &Snapshot,
    step: Step,
    order: Order<F>,
    seen: Option<&Running>,
    member: Option<String>,
) -> Plan<F> {
    let mut draft = snapshot.draft();
    let entry = begin(&mut draft, snapshot, step);
    entry.boot_id = seen.and_then(|seen| seen.boot_id.clone());
    let was_healthy = step == Step::Reboot && seen.is_some_and(|seen| seen.is_healthy);
    entry.was_healthy = was_healthy.then_some(true);
    entry.etcd_member_id = member.or(entry.etcd_member_id.take());
    let method = step.request().unwrap_or_default();
    record(entry, method, Time(snapshot.now));
    let status = advance(draft, snapshot, step).finish();
    Plan::Request(Box::new(RequestPlan::new(order, status)))
}

#[cfg(test)]
#[path = "plan_tests.rs"]
mod tests;
