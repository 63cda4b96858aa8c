//! Runs planners and steps on a model of a cluster, with seeded schedules of crashes, lost answers, refusals and dead machines. The restore and
//! the rotation have models of their own, and are killed at every write.

mod killed;
mod restore;
mod rotation;

use super::tests::{SETTINGS, at, machine, snapshot};
use super::{
    Entry, Halt, OperationFacts, Plan, Turn, answered, conclude, entry, halted, machines_to_read,
    needs_lock, next,
};
use crate::cluster::defragment::{Member, Members};
use crate::cluster::disruption::Transition as _;
use crate::cluster::drain::Drain;
use crate::cluster::etcd::Etcd;
use crate::cluster::quorum::majority;
use crate::common::seeded_tests::Random;
use crate::config::configuration::Rendered;
use crate::operations::steps::tests::{Fake, decided, succeeded};
use crate::operations::steps::{Action, Drained, Kubelet, Lock, Progress, Task};
use crate::talos::calls::{
    Answer, Cause, EtcdAnswer, InstallCall, NotCarriedOut, Order, Power, ReadFailure,
};
use ichor_crds::conditions::machine::OUTSIDE_WINDOW;
use ichor_crds::{
    EtcdMemberView, MachineOperationPhase, OperationKind, OperationPhase, RETRY, TalosMachine,
    TalosOperation, TalosOperationStatus, condition,
};
use ichor_machineconfig::{Component, Config, image_version};
use kube::ResourceExt;
use serde_json::json;
use std::collections::BTreeSet;
use std::time::Duration;

const NEW: &str = "v1.13.9";
const KUBERNETES: &str = "v1.35.1";
const CONFIGURATION: &str = "machine: {kubelet: {image: 'a:v1.34.0'}}
cluster: {apiServer: {image: 'b:v1.34.0'}, controllerManager: {image: 'c:v1.34.0'}, scheduler: {image: 'd:v1.34.0'},
  proxy: {disabled: true}}";
const SCHEDULES: u64 = 2000;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Life {
    Up,
    /// It has accepted a request, and still answers until this second.
    Stopping(i64),
    /// It returns at this second.
    Down(i64),
    Dead,
    Wiped,
}

struct Machine {
    object: TalosMachine,
    exists: bool,
    life: Life,
    /// What it becomes after its request.
    becomes: Life,
    boot: u32,
    is_member: bool,
    version: &'static str,
    /// Its configuration, and the versions of Kubernetes in it.
    configuration: Rendered,
    components: Vec<(Component, String)>,
    /// The boot on which it has installed the new version.
    installed_on: Option<u32>,
    /// The operation whose request it carries out.
    ordered_by: Option<usize>,
}

type Sent = (usize, String, Option<i32>, Option<(String, String)>);

struct World {
    seed: u64,
    random: Random,
    now: i64,
    has_faults: bool,
    is_window_open: bool,
    machines: Vec<Machine>,
    operations: Vec<TalosOperation>,
    holder: Option<usize>,
    /// The calls that were sent: operation, machine, attempt, method and step.
    sent: BTreeSet<Sent>,
}

impl World {
    fn new(seed: u64) -> Self {
        let mut world = Self {
            seed,
            random: Random::new(seed),
            now: 100,
            has_faults: true,
            is_window_open: true,
            machines: Vec::new(),
            operations: Vec::new(),
            holder: None,
            sent: BTreeSet::new(),
        };
        for number in 0..6 {
            let role = if number < 3 { "controlplane" } else { "worker" };
            let mut object = machine(&number.to_string(), &number.to_string(), role);
            condition(
                &mut object.status.get_or_insert_default().conditions,
                "Ready",
                true,
                "Converged",
                "",
                None,
                at(0),
            );
            world.machines.push(Machine {
                object,
                exists: true,
                life: Life::Up,
                becomes: Life::Up,
                boot: 0,
                is_member: number < 3,
                version: ["v1.12.9", "v1.13.0"][usize::from(seed.is_multiple_of(2))],
                configuration: Rendered::of_text(CONFIGURATION.to_owned()),
                components: Vec::new(),
                installed_on: None,
                ordered_by: None,
            });
        }
        for _ in 0..=world.below(3) {
            let name = world.below(6).to_string();
            let node = json!({"name": name, "machine": name, "confirm": name});
            let mut spec = match world.below(11) {
                10 => json!({"kind": "etcdDefragment"}),
                9 if world
                    .operations
                    .iter()
                    .all(|it| it.spec.replace_control_plane.is_none()) =>
                {
                    // The new control plane has joined already.
                    json!({"kind": "replaceControlPlane", "replaceControlPlane": {"machine": "0", "replacement": "1", "confirm": "0"}})
                }
                8.. => {
                    json!({"kind": "kubernetesUpgrade", "kubernetesUpgrade": {"version": KUBERNETES}})
                }
                6.. => {
                    json!({"kind": "talosUpgrade", "talosUpgrade": {"version": NEW, "image": "installer", "maxUnavailable": 1 + world.below(2)}})
                }
                0..3 => {
                    json!({"kind": "reboot", "rollingReboot": {"maxUnavailable": 1 + world.below(2), "noDrain": world.below(4) == 0}})
                }
                kind => json!({"kind": (["reboot", "remove", "powerOff"][kind - 3]), "node": node}),
            };
            spec["clusterRef"] = json!({"name": "prod"});
            let spec = serde_json::from_value(spec).expect("a spec");
            world
                .operations
                .push(TalosOperation::new("operation", spec));
        }
        world
    }

    fn below(&mut self, limit: usize) -> usize {
        self.random.below(limit)
    }

    /// Whether a fault happens, which it does once in so many times.
    fn fault(&mut self, times: usize) -> bool {
        self.below(times) == 0 && self.has_faults
    }

    /// Lets time pass for machines and people, then reconciles one operation.
    fn tick(&mut self, at: usize) {
        self.now += [1, 5, 5, 40][self.below(4)];
        for index in 0..self.machines.len() {
            let (dies, falls_back) = (self.fault(400), self.fault(6));
            let machine = &mut self.machines[index];
            match machine.life {
                Life::Stopping(until) if until <= self.now => {
                    machine.life = Life::Down(self.now + 30);
                }
                Life::Down(until) if until <= self.now => {
                    (machine.life, machine.ordered_by) = (machine.becomes, None);
                    if machine.installed_on == Some(machine.boot) && !falls_back {
                        machine.version = NEW;
                    }
                    machine.boot += 1;
                }
                Life::Up | Life::Down(_) if dies => {
                    (machine.life, machine.ordered_by) = (Life::Dead, None);
                }
                _ => {}
            }
        }
        self.is_window_open ^= self.fault(25);
        // A process was killed, and its Lease has expired.
        if self.fault(20) {
            self.holder = None;
        }
        if self.fault(30) {
            self.operations[at].spec.paused = Some(self.below(3) == 0);
        }
        if self.below(4) == 0 && self.status(at).failure_reason.is_some() {
            self.operations[at]
                .annotations_mut()
                .insert(RETRY.to_owned(), "true".to_owned());
        }
        let before = self.status(at);
        self.reconcile(at);
        if self.holder == Some(at) && !needs_lock(&self.operations[at]) {
            self.holder = None;
        }
        let pending = |status: &TalosOperationStatus| {
            status
                .machines
                .iter()
                .filter(|it| it.started_at.is_none() && it.phase == MachineOperationPhase::Pending)
                .count()
        };
        let skipped = |status: &TalosOperationStatus| {
            status
                .machines
                .iter()
                .filter(|it| it.phase == MachineOperationPhase::Held)
                .count()
        };
        let after = self.status(at);
        let is_gated = crate::operations::kinds::Kind::of(&self.operations[at].spec).is_rollout()
            && before.stage == after.stage;
        let has_started =
            is_gated && pending(&after) + skipped(&after) < pending(&before) + skipped(&before);
        assert!(
            self.is_window_open || !has_started,
            "seed {}: a machine started outside the window",
            self.seed
        );
    }

    fn status(&self, at: usize) -> TalosOperationStatus {
        self.operations[at].status.clone().unwrap_or_default()
    }

    fn snapshot(&self, index: usize, template: &OperationFacts) -> OperationFacts {
        let operation = self.operations[index].clone();
        let names = machines_to_read(&operation);
        let is_read = |it: &&Machine| {
            it.exists
                && names
                    .as_ref()
                    .is_none_or(|names| names.contains(&it.object.name_any()))
        };
        OperationFacts {
            now: at(self.now),
            machines: self
                .machines
                .iter()
                .filter(is_read)
                .map(|it| it.object.clone())
                .collect(),
            operation,
            ..template.clone()
        }
    }

    /// Does what the controller does.
    fn reconcile(&mut self, index: usize) {
        thread_local!(static TEMPLATE: OperationFacts = snapshot(OperationKind::Reboot));
        let snapshot = TEMPLATE.with(|it| self.snapshot(index, it));
        let report = match entry(&snapshot) {
            Entry::Stop(report) => report,
            Entry::Retry(status) => return self.operations[index].status = Some(status),
            Entry::RemoveRetry => return self.operations[index].annotations_mut().clear(),
            Entry::Continue => match next(&snapshot, &SETTINGS) {
                Turn::Report(report) => *report,
                Turn::Start(_) if !self.is_window_open => {
                    halted(&snapshot, Halt::wait(OUTSIDE_WINDOW, "closed"), &SETTINGS)
                }
                Turn::Start(tasks) | Turn::Continue(tasks) => {
                    let progress = tasks.iter().map(|task| self.step(index, task)).collect();
                    match conclude(&snapshot, progress, &SETTINGS) {
                        Plan::Report(report) => *report,
                        Plan::Request(plan) => return self.request(index, *plan),
                    }
                }
            },
        };
        if report.status.is_some() && !self.fault(15) {
            self.operations[index].status = report.status;
        }
    }

    fn step(&mut self, operation: usize, task: &Task) -> Progress<usize> {
        let index: usize = task.entry.name.parse().expect("a number");
        if task.lock() == Lock::Required && self.holder != Some(operation) {
            let mut all = self.operations.iter().enumerate();
            if self.holder.is_some()
                || all.any(|(at, it)| at != operation && it.cluster().is_some())
            {
                return task.halted(ReadFailure::new(Cause::ClusterLocked, "locked").into());
            }
            self.holder = Some(operation);
        }
        let drained = |drain| {
            Ok(Drained {
                cordoned: None,
                drain,
            })
        };
        match decided(task, &self.fake(index)) {
            Action::Drain { then, .. } if self.fault(25) => {
                then(task, drained(Drain::Blocked("a budget".to_owned())))
            }
            Action::Drain { then, .. } if self.fault(3) => {
                then(task, drained(Drain::Waiting("a pod".to_owned())))
            }
            action => {
                self.machines[index].exists &= !matches!(action, Action::DeleteMachine(_));
                succeeded(task, action)
            }
        }
    }

    /// A machine that has accepted a request may still look as if it had not.
    fn fake(&self, index: usize) -> Fake<usize> {
        let machine = &self.machines[index];
        let answers = |it: &Machine| matches!(it.life, Life::Up | Life::Stopping(_));
        let members = self.machines.iter().filter(|it| it.is_member);
        let etcd = Etcd {
            answer: match (machine.is_member, answers(machine)) {
                (false, _) => EtcdAnswer::NoMember,
                (true, true) => EtcdAnswer::Answers,
                (true, false) => EtcdAnswer::Silent,
            },
            own: machine.is_member.then(|| index.to_string()),
            members: members
                .map(|it| EtcdMemberView {
                    id: it.object.name_any(),
                    healthy: answers(it),
                    ..EtcdMemberView::default()
                })
                .collect(),
            ..Etcd::default()
        };
        let silent_for = if machine.life == Life::Dead {
            SETTINGS.silence
        } else {
            Duration::ZERO
        };
        let mut fake = Fake {
            etcd: (index < 3).then_some(etcd),
            databases: self.members(),
            configuration: Some(machine.configuration.clone()),
            is_member_gone: !machine.is_member,
            silent_for,
            impact: Some(crate::cluster::volumes::Impact::default()),
            ..Fake::on_boot(&machine.boot.to_string(), index)
        };
        fake.report.is_control_plane = index < 3;
        fake.report.version = machine.version.to_owned();
        fake.components.ready.clone_from(&machine.components);
        if let Some((_, version)) = machine
            .components
            .iter()
            .find(|(component, _)| *component == Component::Kubelet)
        {
            fake.components.kubelet = Kubelet::Reports(version.clone());
        }
        match machine.life {
            Life::Up | Life::Stopping(_) => fake,
            Life::Wiped => fake.failing(Cause::Maintenance),
            Life::Down(_) | Life::Dead => fake.failing(Cause::Unreachable),
        }
    }

    fn members(&self) -> Members {
        let all = || self.machines.iter().filter(|it| it.is_member);
        let member = |(machine, id): (&Machine, u64)| Member {
            name: machine.object.name_any(),
            id,
            is_healthy: matches!(machine.life, Life::Up | Life::Stopping(_)),
            listed: all().count(),
            ..Member::default()
        };
        Members {
            answers: all().zip(1..).map(member).collect(),
            failures: Vec::new(),
        }
    }

    /// The process may be killed before the record, before the calls, or before it writes their answers.
    fn request(&mut self, index: usize, plan: super::conclude::RequestPlan<usize>) {
        if !self.fault(10) {
            self.operations[index].status = Some(plan.status().clone());
        }
        let recorded = self.operations[index].clone();
        let Some(orders) = plan.recorded(&recorded).filter(|_| !self.fault(10)) else {
            return;
        };
        let answers: Vec<_> = orders
            .into_iter()
            .map(|(name, order)| (name, self.call(index, order.into_order())))
            .collect();
        if !self.fault(10) {
            self.operations[index].status = answered(&recorded, &recorded, &answers, at(self.now));
        }
    }

    fn call(&mut self, operation: usize, order: Order<usize>) -> Answer {
        if self.fault(15) {
            return Answer::not_sent("the connection is closed");
        }
        let (mut installation, mut configuration) = (None, None);
        let (index, becomes, leaves) = match order {
            Order::Install {
                fresh,
                record,
                call,
            } => {
                installation = Some(record);
                (
                    fresh,
                    (call != InstallCall::Lifecycle).then_some(Life::Up),
                    false,
                )
            }
            Order::Configure(index, new) => {
                configuration = Some(*new);
                (index, None, false)
            }
            Order::Power(index, Power::Reboot { .. }) => (index, Some(Life::Up), false),
            Order::Power(index, Power::Shutdown { .. }) => (index, Some(Life::Dead), false),
            Order::Reset {
                fresh, graceful, ..
            } => (fresh, Some(Life::Wiped), graceful),
            Order::RemoveMember(_, member) => (member.parse().expect("a number"), None, true),
            Order::Defragment { fresh, .. } | Order::DisarmAlarms(fresh) => (fresh, None, false),
            Order::WipeEtcd(..) | Order::RecoverEtcd(_) => panic!("an order of a restore"),
        };
        let (seed, mut entries) = (self.seed, self.status(operation).machines.into_iter());
        let entry = entries
            .find(|it| it.name == index.to_string())
            .expect("an entry");
        let is_new = self.sent.insert((
            operation,
            entry.name,
            entry.attempt,
            entry.recorded_request.zip(entry.step),
        ));
        assert!(
            is_new,
            "seed {seed}: a call to machine {index} was sent twice"
        );
        if self.fault(15) {
            let (cause, why) = (NotCarriedOut::Refused, "busy".to_owned());
            return Answer::NotCarriedOut { cause, why };
        }
        let is_answered = !self.fault(8);
        let answer = if is_answered {
            Answer::Accepted
        } else {
            Answer::Unknown
        };
        if let Some(configuration) = configuration {
            self.configure(index, configuration);
            return answer;
        }
        if let Some(mut record) = installation {
            let machine = &mut self.machines[index];
            let before = machine.installed_on.replace(machine.boot);
            assert_ne!(
                before,
                Some(machine.boot),
                "seed {seed}: machine {index} has installed twice on one boot"
            );
            record.completed_at = record
                .recorded_at
                .clone()
                .filter(|_| is_answered && becomes.is_none());
            machine.object.status.get_or_insert_default().installation = Some(record);
            if becomes.is_none() {
                return answer;
            }
        }
        let voters = self.machines.iter().filter(|it| it.is_member).count();
        let (was_member, stops_at) = (self.machines[index].is_member, self.now + 20);
        let machine = &mut self.machines[index];
        machine.is_member &= !leaves;
        if let Some(becomes) = becomes {
            (machine.life, machine.becomes, machine.ordered_by) =
                (Life::Stopping(stops_at), becomes, Some(operation));
        }
        let members = || self.machines.iter().filter(|it| it.is_member);
        let has_quorum =
            members().filter(|it| it.life == Life::Up).count() >= majority(members().count());
        let was_asked = voters <= 2 && becomes == Some(Life::Up);
        assert!(
            !was_member || has_quorum || was_asked,
            "seed {seed}: machine {index} has cost the quorum"
        );
        let away: Vec<usize> = self
            .machines
            .iter()
            .filter_map(|it| it.ordered_by)
            .collect();
        let spec = &self.operations[operation].spec;
        let size = spec
            .rolling_reboot
            .as_ref()
            .and_then(|it| it.max_unavailable);
        let size = size.or(spec
            .talos_upgrade
            .as_ref()
            .and_then(|it| it.max_unavailable));
        let allowed = size.filter(|_| index >= 3).unwrap_or(1);
        let is_allowed = i32::try_from(away.len()).is_ok_and(|it| it <= allowed)
            && away.iter().all(|it| *it == operation);
        assert!(
            is_allowed,
            "seed {seed}: too many machines are down: {away:?}"
        );
        answer
    }

    /// No component may be newer than an API server.
    fn configure(&mut self, index: usize, configuration: Rendered) {
        let config = Config::parse(configuration.text()).expect("a configuration");
        let version = |it: Component| Some((it, image_version(it.image(&config)?)?.to_owned()));
        let machine = &mut self.machines[index];
        machine.components = Component::ALL.into_iter().filter_map(version).collect();
        machine.configuration = configuration;
        let is_ahead = machine
            .components
            .iter()
            .any(|it| it.0 != Component::ApiServer && it.1 == KUBERNETES);
        let mut servers = self.machines.iter().take(3).filter(|it| it.exists);
        let is_new = |it: &Machine| {
            it.components
                .contains(&(Component::ApiServer, KUBERNETES.to_owned()))
        };
        assert!(
            !is_ahead || servers.all(is_new),
            "seed {}: machine {index} is newer than an API server",
            self.seed
        );
    }

    /// Ends the faults, and switches the dead machines on. Then each operation must end or need a person. If the window stays closed, the rollouts
    /// may also wait for it.
    fn calm_down(&mut self) {
        self.has_faults = false;
        let mut ended = BTreeSet::new();
        for _ in 0..400 {
            for index in 0..self.operations.len() {
                self.operations[index].spec.paused = None;
                if self.operations.iter().all(|it| it.cluster().is_none()) {
                    for machine in self.machines.iter_mut().filter(|it| it.life == Life::Dead) {
                        (machine.life, machine.boot) = (Life::Up, machine.boot + 1);
                    }
                }
                self.tick(index);
                let status = self.status(index);
                let is_outside = status
                    .conditions
                    .iter()
                    .any(|it| it.reason == OUTSIDE_WINDOW)
                    && !self.is_window_open;
                if status.phase == OperationPhase::Completed
                    || status.failure_reason.is_some()
                    || is_outside
                {
                    assert_ne!(
                        self.holder,
                        Some(index),
                        "seed {}: {status:?} holds the lock",
                        self.seed
                    );
                    ended.insert(index);
                } else {
                    ended.remove(&index);
                }
            }
            if ended.len() == self.operations.len() {
                return;
            }
        }
        let statuses: Vec<_> = self.operations.iter().map(|it| &it.status).collect();
        panic!(
            "seed {}: requests wait for each other: {statuses:#?}",
            self.seed
        );
    }
}

/// No call is sent twice, no image is installed twice on one boot, no quorum is lost unasked, no more machines are down than allowed, and no two requests wait for each other.
#[test]
fn every_schedule_keeps_the_promises() {
    let (mut calls, mut completed) = (0, 0);
    for seed in 0..SCHEDULES {
        let mut world = World::new(seed);
        for _ in 0..world.below(120) {
            let at = world.below(world.operations.len());
            world.tick(at);
        }
        world.calm_down();
        calls += world.sent.len();
        let statuses = world.operations.iter().filter_map(|it| it.status.as_ref());
        completed += statuses
            .filter(|it| it.phase == OperationPhase::Completed)
            .count();
    }
    assert!(
        calls > 8000 && completed > 2000,
        "{calls} calls, {completed} completed"
    );
}
