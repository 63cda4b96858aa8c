//! Does for a machine of the simulation what its reconciler does.

use super::world::{Model, World};
use crate::machines::change::ChangeState;
use crate::machines::tests::{
    SETTINGS, connection, facts, failure, in_maintenance, machine, running, runs, stored,
};
use crate::machines::*;
use crate::node::calls::Cause;
use crate::node::health::{Etcd, Node};
use crate::operations::{acting, beside, reboot_policy};
use crate::support::time::elapsed;
use ichor_crds::{MachineRole, TalosMachine, TalosMachineStatus};
use kube::ResourceExt as _;
use std::time::{Duration, Instant};

pub const LIMITS: Settings = Settings {
    overdue: Duration::from_mins(5),
    ..SETTINGS
};

/// What a process remembers.
pub struct Controller {
    start: Instant,
    rollout: Rollout,
}

impl Controller {
    pub fn new() -> Self {
        Self {
            start: Instant::now(),
            rollout: Rollout::default(),
        }
    }

    pub fn forget(&mut self, machine: &TalosMachine) {
        self.rollout.forget(&machine.name_any());
    }
}

impl World {
    fn instant(&self) -> Instant {
        self.controller.start + self.elapsed
    }

    pub fn restart(&mut self) {
        for machine in &mut self.machines {
            machine.stale = None;
        }
        self.controller.rollout = Rollout::resumed(self.objects(), self.now(), self.instant());
    }

    pub fn reconcile(&mut self, index: usize) {
        let facts = self.gather(index);
        let plan = decide(&facts, connection(&facts.reading), &LIMITS);
        // With a stale object, the first write has a conflict. A call that needs no record is sent all the same.
        if self.machines[index].stale.take().is_some() {
            if let Plan::Confirm(_) = plan {
                self.confirm(index);
            }
            return;
        }
        match plan {
            Plan::Confirm(plan) => {
                self.confirm(index);
                self.write(index, plan.report.status);
            }
            Plan::Report(report) => self.write(index, report.status),
            Plan::Apply(plan) => self.apply(index, &facts, *plan),
            Plan::Configure(plan) => {
                let wanted = self.wanted(index);
                self.check_spread(index, wanted, "first configuration");
                let machine = &mut self.machines[index];
                machine.object.status = plan.status(&machine.object, &wanted.render(machine.role));
                machine.is_installed = true;
                machine.saved = wanted;
                self.boot(index, false);
            }
            other @ Plan::Bootstrap(_) => panic!("{other:?}"),
        }
    }

    fn confirm(&mut self, index: usize) {
        self.log.push(format!("{:?} confirm {index}", self.elapsed));
        let now = self.instant();
        let machine = &mut self.machines[index];
        machine.saved = machine.runs;
        machine.rollback = None;
        self.controller
            .rollout
            .mark_sent(&machine.object.name_any(), now);
    }

    fn cached(&self, index: usize) -> &TalosMachine {
        let machine = &self.machines[index];
        machine.stale.as_ref().unwrap_or(&machine.object)
    }

    fn gather(&mut self, index: usize) -> Facts {
        let mut facts = self.stored_facts(index);
        self.read(index, &mut facts);
        if needs_controller_log(&facts) {
            facts.controller_log = if self.race(40) {
                ControllerLog::Unreadable
            } else {
                ControllerLog::Read(self.machines[index].kubelet_controller.failed())
            };
        }
        add_defects(&mut facts);
        facts.edits_end_in = self.fault(10).then_some(Duration::ZERO);
        let now = self.instant();
        facts.trial = self.controller.rollout.observe(&facts, now, &LIMITS);
        let machine = &self.machines[index];
        let wanted = self.wanted(index);
        if needs_comparison(&facts, &LIMITS) {
            let update = wanted.update(machine.role, machine.runs);
            facts.upkeep = Some(Upkeep {
                outcome: self.controller.rollout.outcome(&update.id()),
                objects: String::new(),
                holds_endpoint: false,
                comparison: Comparison::Update(Box::new(update)),
                state: String::new(),
                staged: Some(machine.saved.render(machine.role).hash().to_owned()),
                dry_run: Some(Ok(false)),
            });
        }
        if lacks_configuration(&facts.machine, &facts.reading) {
            facts.configuration = Some(Ok(wanted.render(machine.role)));
        }
        if needs_render(&facts) {
            facts.uncompared = Some(wanted.render(machine.role));
        }
        facts
    }

    fn stored_facts(&self, index: usize) -> Facts {
        thread_local!(static EMPTY: Facts = Facts { configuration: None, ..facts(machine(1, "worker"), Reading::Nothing) });
        let machine = self.cached(index);
        let others = |selects: fn(&TalosMachine) -> bool| {
            let others = self
                .existing()
                .map(|other| self.cached(other))
                .filter(|other| other.metadata.name != machine.metadata.name);
            others
                .filter(|other| selects(other))
                .cloned()
                .map(stored)
                .collect()
        };
        let operations = self.open_operations();
        let request = acting::request(machine, [], &operations);
        let control_planes: Vec<Stored> =
            others(|other| other.spec.role == Some(MachineRole::ControlPlane));
        Facts {
            now: self.now(),
            machine: machine.clone(),
            was_powered_off: acting::has_powered_off(machine, &self.power_offs),
            tried_for: try_record(machine)
                .and_then(|record| record.recorded_at.as_ref())
                .map_or(Duration::ZERO, |at| elapsed(at.0, self.now())),
            cluster: Ok(self.cluster.clone()),
            operation_beside: self.operation_on(&control_planes),
            control_planes,
            unsettled: others(change::gate::concerns_others),
            is_awaited: request
                .iter()
                .any(|request| acting::awaits(request, &operations)),
            rebooted_on: request
                .as_ref()
                .and_then(|request| acting::rebooted_on(machine, request, &operations)),
            request,
            policy_reboot: reboot_policy::progress(
                &self.cluster,
                &machine.name_any(),
                &Vec::from_iter(&self.operations),
            ),
            ..EMPTY.with(Facts::clone)
        }
    }

    fn operation_on(&self, control_planes: &[Stored]) -> Option<String> {
        beside::operation_on(control_planes, &self.operations).filter(|_| self.looks_beside)
    }

    fn read(&mut self, index: usize, facts: &mut Facts) {
        let fails = self.fault(40);
        let machine = &mut self.machines[index];
        let number = u8::try_from(index + 1).expect("a small cluster");
        if fails || machine.is_silent() {
            facts.reading = Reading::Failed(failure(Cause::Unreachable));
        } else if machine.is_installed {
            facts.reading = runs(
                number,
                if index < 3 {
                    Etcd::Member
                } else {
                    Etcd::NotRead
                },
            );
            let seen = running(facts);
            seen.boot_id =
                (!std::mem::take(&mut machine.hides_boot)).then(|| machine.boot.to_string());
            let configuration = seen.configuration.get_or_insert_default();
            machine
                .runs
                .render(machine.role)
                .hash()
                .clone_into(&mut configuration.hash);
            configuration.version = machine.version;
            if machine.is_sick() {
                seen.health.node = Node::NotReady(None);
            }
        } else {
            facts.reading = in_maintenance(number);
        }
    }

    fn write(&mut self, index: usize, mut status: TalosMachineStatus) {
        let now = self.now();
        let is_late = self.model != Model::Basic && self.fault(15);
        let machine = &mut self.machines[index];
        self.controller
            .rollout
            .record(&machine.object.name_any(), &mut status, now);
        let record = status.unproven_change.as_ref();
        let is_undone = record.is_some_and(|record| record.undone == Some(true));
        if record.is_none() && machine.saved == machine.runs {
            machine.recent.clear();
        }
        if is_late && machine.stale.is_none() && machine.object.status.as_ref() != Some(&status) {
            self.log.push(format!("{:?} stale {index}", self.elapsed));
            machine.stale = Some(machine.object.clone());
        }
        let was_staged = ChangeState::of(&machine.object) == ChangeState::Staged;
        machine.object.status = Some(status);
        let blames_power_off =
            machine.is_off && was_staged && ChangeState::of(&machine.object) != ChangeState::Staged;
        let is_explained = !is_undone || machine.is_disturbed;
        self.require(!blames_power_off, "a power-off has judged a staged change");
        self.require(
            is_explained,
            "a change counts as undone, but nothing has undone it",
        );
    }

    /// The process may be killed before it has taken its record back.
    fn give_way(&mut self, index: usize, facts: &Facts, plan: &ApplyPlan<()>, operation: &str) {
        self.log
            .push(format!("{:?} {index} gives way", self.elapsed));
        if self.race(5) {
            self.log.push("killed before the withdrawal".to_owned());
            let wanted = self.wanted(index);
            let machine = &mut self.machines[index];
            machine.recent.extend(wanted.parts_since(machine.runs));
            machine.is_disturbed = true;
            machine.has_lost_call = true;
            return self.restart();
        }
        let now = self.instant();
        plan.note_answer(&mut self.controller.rollout, None, now);
        self.write(index, report_operation(facts, operation, &LIMITS).status);
    }

    /// The process may be killed before the call, and before it writes the answer.
    fn apply(&mut self, index: usize, facts: &Facts, mut plan: ApplyPlan<()>) {
        let now = self.instant();
        if let Some(turn) = plan.turn.clone()
            && let Err(waited) = self.controller.rollout.begin(turn, now, LIMITS.overdue)
        {
            return self.write(index, report_turn(facts, waited, &LIMITS).status);
        }
        // An operation may begin, and even make its call, after the facts were read.
        for _ in 0..3 {
            if plan.gives_way && self.race(2) {
                self.operate_beside(index);
            }
        }
        if let Some(status) = plan.announced.take() {
            self.write(index, status);
            plan.note_record(&mut self.controller.rollout, &self.machines[index].object);
            if plan.timeout.is_some() {
                self.machines[index].tried = self.wanted(index);
            }
        }
        if plan.gives_way
            && let Some(operation) = self.operation_on(&facts.control_planes)
        {
            return self.give_way(index, facts, &plan, &operation);
        }
        let wanted = self.wanted(index);
        if !plan.staged {
            self.check_change_beside_operation(index, wanted);
        }
        let machine = &mut self.machines[index];
        machine.recent.extend(wanted.parts_since(machine.runs));
        if self.fault(30) {
            self.log.push(format!("killed before the call to {index}"));
            self.machines[index].is_disturbed = true;
            self.machines[index].has_lost_call = true;
            return self.restart();
        }
        self.check_spread(index, wanted, if plan.staged { "stage" } else { "apply" });
        let machine = &mut self.machines[index];
        let rollback = plan
            .timeout
            .map(|timeout| (self.elapsed + timeout, machine.runs));
        if rollback.is_none() {
            machine.saved = wanted;
        }
        if !plan.staged {
            self.activate(index, wanted, false);
            self.machines[index].rollback = rollback;
            self.controller
                .rollout
                .mark_sent(&facts.machine.name_any(), now);
        }
        if self.fault(30) {
            self.log.push("killed after the call".to_owned());
            // A revert ends the record only with its answer. If the change returns at once, the revert looks like a repair by hand.
            let parts = |status: &TalosMachineStatus| {
                status
                    .unproven_change
                    .as_ref()
                    .map(|record| record.parts.clone())
            };
            let is_revert = parts(&plan.report.status)
                != self.machines[index].object.status.as_ref().and_then(parts);
            self.machines[index].is_disturbed |= is_revert;
            self.machines[index].has_lost_call |= is_revert;
            return self.restart();
        }
        self.write(index, plan.report.status);
    }
}
