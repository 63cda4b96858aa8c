//! Does for a machine of the simulation what its reconciler does.

use super::world::World;
use crate::machines::tests::{
    SETTINGS, connection, facts, failure, in_maintenance, machine, running, runs, stored,
};
use crate::machines::*;
use crate::node::calls::Cause;
use crate::node::health::{Etcd, Node};
use crate::operations::{acting, reboot_policy};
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
        self.controller.rollout = Rollout::resumed(self.objects(), self.now(), self.instant());
    }

    pub fn reconcile(&mut self, index: usize) {
        let facts = self.gather(index);
        match decide(&facts, connection(&facts.reading), &LIMITS) {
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
            other @ (Plan::Bootstrap(_) | Plan::Confirm(_)) => panic!("{other:?}"),
        }
    }

    fn gather(&mut self, index: usize) -> Facts {
        let mut facts = self.stored_facts(index);
        self.read(index, &mut facts);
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
        let machine = &self.machines[index].object;
        let others = |selects: fn(&TalosMachine) -> bool| {
            let others = self
                .objects()
                .filter(|other| other.metadata.name != machine.metadata.name);
            others
                .filter(|other| selects(other))
                .cloned()
                .map(stored)
                .collect()
        };
        let operations = self.open_operations();
        let request = acting::request(machine, [], &operations);
        Facts {
            now: self.now(),
            machine: machine.clone(),
            cluster: Ok(self.cluster.clone()),
            control_planes: others(|other| other.spec.role == Some(MachineRole::ControlPlane)),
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

    fn read(&mut self, index: usize, facts: &mut Facts) {
        let fails = self.fault(40);
        let machine = &mut self.machines[index];
        let number = u8::try_from(index + 1).expect("a small cluster");
        if fails || machine.runs.kill() {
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
            if machine.runs.harm() {
                seen.health.node = Node::NotReady(None);
            }
        } else {
            facts.reading = in_maintenance(number);
        }
    }

    fn write(&mut self, index: usize, mut status: TalosMachineStatus) {
        let now = self.now();
        let machine = &mut self.machines[index];
        self.controller
            .rollout
            .record(&machine.object.name_any(), &mut status, now);
        let record = status.unproven_change.as_ref();
        let is_undone = record.is_some_and(|record| record.undone == Some(true));
        if record.is_none() && machine.saved == machine.runs {
            machine.recent.clear();
        }
        machine.object.status = Some(status);
        let is_explained = !is_undone || machine.is_disturbed;
        self.require(
            is_explained,
            "a change counts as undone, but nothing has undone it",
        );
    }

    /// The process may be killed before the call, and before it writes the answer.
    fn apply(&mut self, index: usize, facts: &Facts, plan: ApplyPlan<()>) {
        let now = self.instant();
        if let Some(turn) = plan.turn.clone()
            && let Err(waited) = self.controller.rollout.begin(turn, now, LIMITS.overdue)
        {
            return self.write(index, report_turn(facts, waited, &LIMITS).status);
        }
        self.announce(index);
        if let Some(status) = plan.announced {
            self.write(index, status);
        }
        if self.fault(30) {
            self.log.push(format!("killed before the call to {index}"));
            self.machines[index].is_disturbed = true;
            self.machines[index].has_lost_call = true;
            return self.restart();
        }
        let wanted = self.wanted(index);
        self.check_spread(index, wanted, if plan.staged { "stage" } else { "apply" });
        let machine = &mut self.machines[index];
        machine.recent.extend(wanted.changed(machine.runs));
        machine.saved = wanted;
        if !plan.staged {
            self.activate(index, false);
            self.controller
                .rollout
                .mark_sent(&facts.machine.name_any(), now);
        }
        if self.fault(30) {
            self.log.push("killed after the call".to_owned());
            // A revert ends the record only with its answer. If the change returns at once, the revert looks like a repair by hand.
            let is_revert = plan.report.status.unproven_change.is_none();
            self.machines[index].is_disturbed |= is_revert;
            self.machines[index].has_lost_call |= is_revert;
            return self.restart();
        }
        self.write(index, plan.report.status);
    }
}
