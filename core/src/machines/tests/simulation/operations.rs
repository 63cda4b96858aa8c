//! Runs the reboot policy and an upgrade in the simulation.

use super::controller;
use super::schedule::Work;
use super::spread::Way;
use super::world::{Machine, World};
use crate::Parsed;
use crate::cluster::drain::Drain;
use crate::cluster::etcd::Etcd;
use crate::machines::Actor;
use crate::machines::change::gate::concerns_others;
use crate::machines::testing::OpenTest;
use crate::operations::conclude::RequestPlan;
use crate::operations::preflight::{self, Hold, Readings, needs_preflight};
use crate::operations::reboot_policy::{self, is_policy_reboot};
use crate::operations::steps::tests::{Fake, decided, succeeded};
use crate::operations::steps::{Action, Drained, Halt, Presence, Progress, Task, Wait};
use crate::operations::{
    self, Entry, OperationFacts, Plan, Procedure, Report, Settings, Turn, acting, beside, boots,
    is_over, machines_to_read, replans,
};
use crate::talos::calls::{Answer, Cause, EtcdAnswer, Order, Stage};
use crate::talos::controllers::NextBoot;
use ichor_crds::conditions::machine::CLUSTER_TRANSITIONING;
use ichor_crds::{EtcdMemberView, MachineOperationPhase, TalosMachine, TalosOperation};
use ichor_machineconfig::{Difference, Effect};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use serde_json::json;
use std::time::Duration;

const LIMITS: Settings = Settings {
    overdue: Duration::from_mins(3),
    ..operations::tests::SETTINGS
};
const DRAIN_LIMIT: Duration = Duration::from_mins(2);
/// The versions of Talos before and after the upgrade. The first one installs and reboots in one call.
const VERSIONS: [&str; 2] = ["v1.12.9", "v1.13.9"];

impl World {
    /// Starts the upgrade, unless the cluster has had one. Returns whether it was started.
    pub fn start_upgrade(&mut self) -> bool {
        let is_first = self.operations.iter().all(is_policy_reboot);
        if is_first {
            let block = json!({"version": VERSIONS[1], "image": "installer"});
            let spec = json!({"clusterRef": {"name": "prod"}, "kind": "talosUpgrade", "talosUpgrade": block});
            let spec = serde_json::from_value(spec).expect("a spec");
            self.operations.push(TalosOperation::new("upgrade", spec));
        }
        is_first
    }

    /// Lets an operation switch a machine off. It wakes the reconciler of the machine at its start and at its end.
    /// Returns whether the machine was switched off.
    pub fn power_off(&mut self, index: usize) -> bool {
        let Some(machine) = self.machines.get(index).filter(|machine| machine.exists) else {
            return false;
        };
        if machine.is_silent() || self.request(index).is_some() || self.is_ichor_down() {
            return false;
        }
        let has_faults = std::mem::take(&mut self.has_faults);
        self.machines[index].stale = None;
        self.machines[index].hides_boot = false;
        self.work(vec![Work::Machine(index)]);
        self.has_faults = has_faults;
        // The operation begins after that reading.
        let began_at = self.now() + Duration::from_secs(1);
        let machine = &mut self.machines[index];
        machine.is_off = machine.is_installed && !machine.is_silent();
        if machine.is_off {
            self.power_offs.push(completed_power_off(
                &machine.object,
                &machine.boot.to_string(),
                began_at,
            ));
        }
        machine.is_off
    }

    pub fn open_operations(&self) -> Vec<Parsed<TalosOperation>> {
        let open = self
            .operations
            .iter()
            .filter(|operation| !is_over(operation));
        open.cloned().map(Parsed::from).collect()
    }

    pub fn request(&self, index: usize) -> Option<Actor> {
        acting::actor(&self.machines[index].object, [], &self.open_operations())
    }

    /// Whether an operation has rebooted a machine, and waits for its return.
    pub fn is_rebooting(&self, index: usize) -> bool {
        let name = self.machines[index].object.name_any();
        let working = self
            .operations
            .iter()
            .filter(|operation| is_working(operation));
        let statuses = working.flat_map(|operation| &operation.status);
        statuses.flat_map(|status| &status.machines).any(|entry| {
            entry.name == name
                && entry.phase == MachineOperationPhase::InProgress
                && entry.recorded_request.is_some()
        })
    }

    /// Reconciles the cluster, and each operation unless another one has the lock.
    pub fn operate(&mut self) {
        let stored = self.stored(|_| true);
        let machines: Vec<_> = stored.iter().map(|machine| machine.object()).collect();
        let decision =
            reboot_policy::decide(&self.cluster, &machines, &Vec::from_iter(&self.operations));
        self.cluster.status.get_or_insert_default().automatic_reboot = decision.record;
        self.operations.extend(decision.start);
        self.trace("cluster", self.cluster.status.clone());
        for at in 0..self.operations.len() {
            let holder = self.operations.iter().position(is_working);
            if !is_over(&self.operations[at]) && holder.is_none_or(|holder| holder == at) {
                self.advance(at);
                self.trace("operation", self.operations[at].clone());
            }
        }
    }

    /// Returns the machines that the controller reads for an operation.
    fn machines_of(&self, operation: &TalosOperation) -> Vec<TalosMachine> {
        if replans(operation) {
            return self.copies_of_stored(|_| true);
        }
        let names = machines_to_read(operation);
        self.objects()
            .filter(|machine| {
                names
                    .iter()
                    .all(|names| names.contains(&machine.name_any()))
            })
            .cloned()
            .collect()
    }

    fn copies_of_stored(&self, selects: impl Fn(&TalosMachine) -> bool) -> Vec<TalosMachine> {
        let stored = self.stored(selects);
        stored
            .iter()
            .map(|machine| machine.object().clone())
            .collect()
    }

    fn advance(&mut self, at: usize) {
        let facts = OperationFacts {
            now: self.now(),
            operation: self.operations[at].clone(),
            cluster: Some(self.cluster.clone()),
            machines: self.machines_of(&self.operations[at]),
            own_node: None,
            is_own_cluster: self.is_inside,
            known: Duration::MAX,
            leads_since: operations::tests::at(0),
            superseded_by: None,
        };
        let turn = match operations::entry(&facts) {
            Entry::Continue => operations::next(&facts, &LIMITS),
            Entry::Stop(report) => Turn::Report(Box::new(report)),
            Entry::Retry(_) | Entry::RemoveRetry => panic!("nobody resumes an operation"),
        };
        let plan = match turn {
            Turn::Report(report) => Plan::Report(report),
            Turn::Start(tasks) | Turn::Continue(tasks) => {
                if let Some(report) = self.preflight(&facts, &tasks) {
                    Plan::Report(Box::new(report))
                } else if self.looks_beside
                    && let Some(task) = beside::pending_control_plane_task(&facts.operation, &tasks)
                    && let Some(wait) = beside::awaited_change(task, self.objects())
                {
                    Plan::Report(Box::new(operations::halted(
                        &facts,
                        Halt::Wait(wait),
                        &LIMITS,
                    )))
                } else {
                    let progress = tasks
                        .iter()
                        .map(|task| match self.wait_before_reboot(&facts, task) {
                            Some(wait) => task.halted(Halt::Wait(wait)),
                            None => self.step(task),
                        })
                        .collect();
                    operations::conclude(&facts, progress, &LIMITS)
                }
            }
        };
        match plan {
            Plan::Report(report) => {
                self.operations[at].status = report.status.or(facts.operation.status);
            }
            Plan::Request(plan) => self.call(at, *plan),
        }
    }

    fn open_tests(&self, machines: &[TalosMachine]) -> Vec<OpenTest> {
        let operations = Vec::from_iter(&self.operations);
        let age = self.memory.age(self.start + self.elapsed);
        boots::open_tests(
            machines,
            &operations,
            self.now(),
            controller::LIMITS.test_limits().after_leading_for(age),
        )
    }

    fn wait_before_reboot(&self, facts: &OperationFacts, task: &Task) -> Option<Wait> {
        if !preflight::is_about_to_boot_change(task) {
            return None;
        }
        let machines: Vec<_> = self
            .objects()
            .filter(|other| concerns_others(other))
            .cloned()
            .collect();
        preflight::wait_before_reboot(facts, task, &machines, &self.open_tests(&machines))
    }

    fn preflight(&self, snapshot: &OperationFacts, tasks: &[Task]) -> Option<Report> {
        let tasks: Vec<_> = tasks
            .iter()
            .filter(|task| needs_preflight(task))
            .cloned()
            .collect();
        let mut machines = snapshot.machines.clone();
        machines.extend(self.copies_of_stored(|other| {
            let is_read = |own: &TalosMachine| own.metadata.name == other.metadata.name;
            concerns_others(other) && !snapshot.machines.iter().any(is_read)
        }));
        let facts = preflight::Facts {
            operation: &snapshot.operation,
            cluster: &self.cluster,
            machines: &machines,
            plan: &Procedure::of_tasks(&self.cluster, &tasks),
            now: snapshot.now,
        };
        let boots = self
            .machines
            .iter()
            .map(|machine| (machine.object.name_any(), next_boot(machine)));
        let readings = Readings {
            next_boots: Ok(boots.collect()),
            tests: self.open_tests(&machines),
            ..Readings::default()
        };
        let mut findings = preflight::findings(&facts, &readings);
        // The model has no Kubernetes.
        findings.retain(|finding| finding.hold != Hold::UntilRead);
        preflight::hold(snapshot, &findings, &LIMITS)
    }

    fn step(&self, task: &Task) -> Progress<usize> {
        let mut machines = self.machines.iter();
        let index = machines.position(|machine| machine.object.name_any() == task.entry.name);
        let index = index.expect("a machine");
        let machine = &self.machines[index];
        // The reboot policy reads the objects again before its call.
        let is_before_call = task.entry.step.as_deref() == Some("rebooting")
            && task.entry.recorded_request.is_none();
        if task.terms.staged.is_some() && is_before_call && machine.saved != self.wanted(index) {
            return task.halted(Halt::wait(CLUSTER_TRANSITIONING, "not wanted"));
        }
        let member = |member: usize| EtcdMemberView {
            id: member.to_string(),
            healthy: !self.machines[member].runs.kill(),
            ..EtcdMemberView::default()
        };
        let mut fake = Fake {
            etcd: self.is_control_plane(index).then(|| Etcd {
                answer: EtcdAnswer::Answers,
                own: Some(index.to_string()),
                members: (0..self.control_planes).map(member).collect(),
                ..Etcd::default()
            }),
            problem: machine
                .is_sick()
                .then(|| "the Node is not ready".to_owned()),
            silent_for: task.waited,
            ..Fake::on_boot(&machine.boot.to_string(), index)
        };
        fake.report.is_control_plane = self.is_control_plane(index);
        VERSIONS[usize::from(machine.is_upgraded)].clone_into(&mut fake.report.version);
        if machine.runs.stall()
            && let Presence::Running { stage, .. } = &mut fake.presence
        {
            *stage = Stage::Booting;
            fake.report.stage = Some("booting".to_owned());
        }
        if machine.is_silent() || !machine.is_installed {
            fake = fake.failing(Cause::Unreachable);
        }
        match decided(task, &fake) {
            // An upgrade would fail, and nobody resumes an operation here.
            Action::Drain { then, .. }
                if self.blocked_drain == Some(index) && !task.fails_if_blocked() =>
            {
                self.has_met_blocked_drain.set(true);
                let drain = if task.waited < DRAIN_LIMIT {
                    Drain::Waiting("a Pod".to_owned())
                } else {
                    Drain::Blocked("a Pod".to_owned())
                };
                then(
                    task,
                    Ok(Drained {
                        cordoned: Some(true),
                        drain,
                    }),
                )
            }
            action => succeeded(task, action),
        }
    }

    fn call(&mut self, at: usize, plan: RequestPlan<usize>) {
        self.operations[at].status = Some(plan.status().clone());
        let recorded = self.operations[at].clone();
        self.trace("operation", &recorded);
        let mut answers = Vec::new();
        for (name, order) in plan.recorded(&recorded).expect("the record") {
            let (index, way) = match order.into_order() {
                Order::Power(index, _) => (index, Way::BootByPolicy),
                Order::Install { fresh, .. } => (fresh, Way::BootByUpgrade),
                other => panic!("{other:?}"),
            };
            self.trace_call(&format!("{way:?}"), index);
            self.check_spread(index, self.machines[index].saved, way);
            self.check_reboot_beside_change(index);
            self.machines[index].is_upgraded |= way == Way::BootByUpgrade;
            self.boot(index, way);
            answers.push((name, Answer::Accepted));
        }
        self.operations[at].status =
            operations::answered(&recorded, &recorded, &answers, self.now());
    }
}

fn next_boot(machine: &Machine) -> Result<NextBoot, String> {
    if machine.is_silent() {
        return Err("it does not respond".to_owned());
    }
    let correction = Difference {
        path: "machine.kubelet".to_owned(),
        current: Some(String::new()),
        rendered: None,
        effect: Effect::Immediate,
        is_live_since_1_14: false,
        note: None,
    };
    let is_corrected = machine.saved.are_usable() && !machine.runs.are_usable();
    Ok(NextBoot {
        failed: machine.failed_controllers(),
        staged: Some(Vec::from_iter(is_corrected.then_some(correction))),
        lacks_cri: machine.runs.stall(),
        ..NextBoot::default()
    })
}

pub fn is_working(operation: &TalosOperation) -> bool {
    let status = operation
        .status
        .iter()
        .filter(|status| status.failure_reason.is_none());
    let mut entries = status.flat_map(|status| &status.machines);
    entries.any(|entry| entry.phase == MachineOperationPhase::InProgress)
        && !preflight::is_held(operation)
}

pub fn completed_power_off(
    machine: &TalosMachine,
    boot: &str,
    began_at: Timestamp,
) -> TalosOperation {
    let name = machine.name_any();
    let operation = json!({
        "metadata": {"name": "off"},
        "spec": {"clusterRef": {"name": "prod"}, "kind": "powerOff", "node": {"name": name, "machine": name}},
        "status": {"phase": "Completed", "machines": [{"name": name, "phase": "Stopped", "bootID": boot, "startedAt": began_at, "offOnPurpose": true}]},
    });
    serde_json::from_value(operation).expect("an operation")
}
