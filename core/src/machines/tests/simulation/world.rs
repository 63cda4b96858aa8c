//! The machines of the simulation, what people do to them, and the requirements.

use super::controller::{Controller, LIMITS};
use super::operations::is_working;
use super::patches::{Patches, Setting, Value};
use crate::machines::change::{self, ChangeState};
use crate::machines::tests::{cluster, configured, machine, now, ready};
use crate::operations::reboot_policy::is_policy_reboot;
use crate::support::seeded_tests::Random;
use ichor_crds::{RebootPolicy, RiskyChange, TalosCluster, TalosMachine, TalosOperation};
use k8s_openapi::jiff::Timestamp;
use std::collections::BTreeSet;
use std::time::Duration;

const ROUND: Duration = Duration::from_secs(35);
/// Rounds after which Ichor must know that a change has failed.
const NOTICED: usize = 5;
const CONTROL_PLANE: &str = "controlplane";

#[derive(Clone, Copy, Debug)]
pub enum Event {
    Edit(Setting, Value),
    Pause(bool),
    Rolling(bool),
    /// A person removes the bad settings from a broken machine.
    Repair,
    /// A person deletes the object of a broken worker.
    Remove,
    /// A person presses the button of a machine.
    Reboot(usize),
    Accept,
    AddMachine,
    Upgrade,
    Restart,
    /// The next reading of a machine lacks its boot ID.
    HideBoot(usize),
}

#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct Machine {
    pub object: TalosMachine,
    pub role: &'static str,
    pub exists: bool,
    pub is_installed: bool,
    pub hides_boot: bool,
    pub is_upgraded: bool,
    pub runs: Patches,
    /// What it runs after its next boot.
    pub saved: Patches,
    pub boot: u32,
    /// The version of its configuration.
    pub version: u64,
    /// The settings that it has got since its last change was proven.
    pub recent: BTreeSet<usize>,
    /// Whether somebody else than Ichor has changed or rebooted it, or a call was lost.
    pub is_disturbed: bool,
    pub has_lost_call: bool,
    failure: Option<Failure>,
}

/// A change that has broken a machine, and that the objects still have.
struct Failure {
    patches: Patches,
    settings: BTreeSet<usize>,
    /// The edits that the machine got before the verdict. They belong to the change, too.
    joined: Vec<(usize, Value)>,
    /// Rounds since then in which no operation waited for the machine.
    age: usize,
    is_by_operation: bool,
}

pub struct World {
    seed: u64,
    pub random: Random,
    pub elapsed: Duration,
    pub has_faults: bool,
    pub only_workers: bool,
    pub cluster: TalosCluster,
    patches: Patches,
    pub machines: Vec<Machine>,
    pub operations: Vec<TalosOperation>,
    pub controller: Controller,
    pub log: Vec<String>,
}

impl World {
    /// Returns three control planes and two workers that run their objects.
    pub fn new(seed: u64) -> Self {
        let mut world = Self {
            seed,
            random: Random::new(seed),
            elapsed: Duration::ZERO,
            has_faults: false,
            only_workers: seed % 3 == 1,
            cluster: cluster(),
            patches: Patches::default(),
            machines: Vec::new(),
            operations: Vec::new(),
            controller: Controller::new(),
            log: Vec::new(),
        };
        for index in 0..5 {
            world.add_machine(if index < 3 { CONTROL_PLANE } else { "worker" });
            world.machines[index].is_installed = true;
            world.machines[index].object.status = configured(LIMITS.overdue, Some("node"));
        }
        world.run(1);
        world
    }

    fn add_machine(&mut self, role: &'static str) {
        let number = u8::try_from(self.machines.len()).expect("a small cluster");
        self.machines.push(Machine {
            object: machine(number + 1, role),
            role,
            exists: true,
            is_installed: false,
            hides_boot: false,
            is_upgraded: false,
            runs: Patches::default(),
            saved: Patches::default(),
            boot: u32::from(number) * 1000,
            version: 1,
            recent: BTreeSet::new(),
            is_disturbed: false,
            has_lost_call: false,
            failure: None,
        });
    }

    pub fn now(&self) -> Timestamp {
        now() + self.elapsed
    }

    /// Whether a fault happens, which it does once in so many times.
    pub fn fault(&mut self, times: usize) -> bool {
        self.has_faults && self.random.below(times) == 0
    }

    pub fn wanted(&self, index: usize) -> Patches {
        if self.only_workers && self.machines[index].role == CONTROL_PLANE {
            return Patches::default();
        }
        self.patches
    }

    pub fn existing(&self) -> impl Iterator<Item = usize> {
        (0..self.machines.len()).filter(|index| self.machines[*index].exists)
    }

    pub fn objects(&self) -> impl Iterator<Item = &TalosMachine> {
        self.existing().map(|index| &self.machines[index].object)
    }

    pub fn broken(&self) -> Vec<usize> {
        let is_broken = |index: &usize| self.machines[*index].runs.harm();
        self.existing().filter(is_broken).collect()
    }

    pub fn any_event(&mut self) -> Event {
        let value =
            [Value::Absent, Value::Good, Value::Sickens, Value::Kills][self.random.below(4)];
        let or_absent = |other| if value.is_bad() { other } else { Value::Absent };
        let index = self.random.below(self.machines.len());
        match self.random.below(26) {
            0..3 => Event::Edit(Setting::Sysctl, value),
            3..7 => Event::Edit(Setting::Env, value),
            7 => Event::Edit(Setting::Name, or_absent(Value::Sickens)),
            8..11 => Event::Edit(Setting::Label, or_absent(Value::Good)),
            11 => Event::Edit(Setting::Remedy, Value::Good),
            12..14 => Event::Pause(value == Value::Kills),
            14..16 => Event::Repair,
            16 => Event::Remove,
            17..19 => Event::Reboot(index),
            19 => Event::Accept,
            20 => Event::AddMachine,
            21..23 => Event::Upgrade,
            23 => Event::HideBoot(index),
            _ => Event::Restart,
        }
    }

    pub fn happen(&mut self, event: Event) {
        self.log.push(format!("{:?} {event:?}", self.elapsed));
        let broken = self.broken().pop();
        match event {
            Event::Edit(setting, value) => self.patches.0[setting as usize] = value,
            Event::Pause(is_paused) => self.cluster.spec.paused = Some(is_paused),
            Event::Rolling(is_rolling) => {
                self.cluster.spec.reboot_policy = is_rolling.then_some(RebootPolicy::Rolling);
            }
            Event::Repair => broken.into_iter().for_each(|index| self.repair(index)),
            Event::Remove => {
                if let Some(index) = broken.filter(|index| *index >= 3) {
                    self.machines[index].exists = false;
                    self.controller.forget(&self.machines[index].object);
                }
            }
            Event::Reboot(index) => {
                self.machines[index].is_disturbed = true;
                self.boot(index, false);
            }
            Event::Accept => {
                let statuses = self.objects().flat_map(|object| &object.status);
                let awaited = statuses.flat_map(|status| &status.awaiting_acceptance);
                self.cluster.spec.accept = awaited.map(RiskyChange::acceptance).collect();
                for machine in &mut self.machines {
                    machine.failure = None;
                }
            }
            Event::AddMachine => self.add_machine("worker"),
            Event::Upgrade => self.start_upgrade(),
            Event::Restart => self.restart(),
            Event::HideBoot(index) => self.machines[index].hides_boot = true,
        }
        self.end_failures();
    }

    fn repair(&mut self, index: usize) {
        let machine = &mut self.machines[index];
        let repaired = |value: Value| if value.is_bad() { Value::Absent } else { value };
        machine.runs = Patches(machine.runs.0.map(repaired));
        machine.saved = machine.runs;
        machine.version += 1;
        machine.is_disturbed = true;
    }

    /// A failure ends with a correction, with its machine, and when that is healthy with the change.
    fn end_failures(&mut self) {
        for machine in &mut self.machines {
            machine.failure.take_if(|failure| {
                let is_in = |patches: Patches| {
                    let mut changed = patches.changed(failure.patches);
                    !changed.any(|setting| failure.settings.contains(&setting))
                };
                let is_cured = is_in(machine.runs) && !machine.runs.harm();
                let has_all = is_in(self.patches)
                    && failure
                        .joined
                        .iter()
                        .all(|(setting, value)| self.patches.0[*setting] == *value);
                !machine.exists || !has_all || is_cured
            });
        }
    }

    /// Reconciles all machines and operations in a random order, so many times.
    pub fn run(&mut self, rounds: usize) {
        for _ in 0..rounds {
            self.elapsed += ROUND;
            let mut turns: Vec<_> = self.existing().map(Some).chain([None; 3]).collect();
            while !turns.is_empty() {
                match turns.swap_remove(self.random.below(turns.len())) {
                    Some(index) => self.reconcile(index),
                    None => self.operate(),
                }
                self.end_failures();
            }
            for index in 0..self.machines.len() {
                let is_awaited = self.request(index).is_some();
                if let Some(failure) = &mut self.machines[index].failure {
                    failure.age += usize::from(!is_awaited);
                }
            }
        }
    }

    pub fn boot(&mut self, index: usize, is_by_operation: bool) {
        self.machines[index].boot += 1;
        self.activate(index, is_by_operation);
    }

    /// Lets a machine run what it has saved.
    pub fn activate(&mut self, index: usize, is_by_operation: bool) {
        let machine = &mut self.machines[index];
        let breaks = !machine.runs.harm() && machine.saved.harm();
        machine.runs = machine.saved;
        machine.version += 1;
        if breaks && machine.failure.is_none() && !machine.recent.is_empty() {
            machine.failure = Some(Failure {
                patches: machine.runs,
                settings: machine.recent.clone(),
                joined: Vec::new(),
                age: 0,
                is_by_operation,
            });
        }
    }

    /// Notes that Ichor records the wanted configuration for a machine.
    pub fn announce(&mut self, index: usize) {
        let wanted = self.wanted(index);
        let machine = &mut self.machines[index];
        let is_judged = ChangeState::of(&machine.object).is_judged();
        if let Some(failure) = machine
            .failure
            .as_mut()
            .filter(|failure| failure.age < NOTICED && !is_judged)
        {
            failure.joined.extend(
                wanted
                    .changed(machine.runs)
                    .map(|setting| (setting, wanted.0[setting])),
            );
        }
    }

    /// Requires that a machine that works does not get the bad part of a change that has failed.
    pub fn check_spread(&mut self, index: usize, next: Patches, way: &str) {
        self.log
            .push(format!("{:?} {way} {index}: {next:?}", self.elapsed));
        let runs = self.machines[index].runs;
        for failure in self.machines.iter().flat_map(|other| &other.failure) {
            let is_known = failure.age >= NOTICED || (failure.is_by_operation && way == "policy");
            let gets_it = next.changed(runs).any(|setting| {
                next.0[setting].is_bad()
                    && failure.settings.contains(&setting)
                    && next.0[setting] == failure.patches.0[setting]
            });
            self.require(
                !(is_known && gets_it && !runs.harm() && next.harm()),
                &format!("a failed change has spread: {way}"),
            );
        }
    }

    /// Requires that each machine runs its objects, or says what it waits for.
    pub fn check_explained(&mut self) {
        // The machine may be next in its rollout.
        if self.has_silent_wait() {
            self.run(1);
        }
        self.require(!self.has_silent_wait(), "a machine waits silently");
    }

    fn has_silent_wait(&self) -> bool {
        let mut statuses = self.objects().flat_map(|other| &other.status);
        let is_rolling_out = statuses.any(|status| status.trial.is_some());
        self.existing().any(|index| {
            let machine = &self.machines[index];
            let (is_ready, _, message) = ready(machine.object.status.as_ref().expect("a status"));
            let is_explained = is_ready == "False" && !message.is_empty();
            machine.runs != self.wanted(index) && !is_explained && !is_rolling_out
        })
    }

    /// Reverts or corrects each bad setting, and requires that this gets through. Dead machines stay dead.
    pub fn correct_everything(&mut self) {
        let values = [Value::Absent, Value::Good];
        for (setting, choices) in [(Setting::Sysctl, 2), (Setting::Env, 2), (Setting::Name, 1)] {
            if self.patches.0[setting as usize].is_bad() {
                let value = values[self.random.below(choices)];
                self.happen(Event::Edit(setting, value));
            }
        }
        self.converge();
    }

    pub fn converge(&mut self) {
        self.happen(Event::Pause(false));
        self.happen(Event::Rolling(true));
        for round in 1..120 {
            self.run(1);
            let dead = (0..3)
                .filter(|index| self.machines[*index].runs.kill())
                .count();
            if round % 30 == 0 {
                self.decide_for_ichor(dead);
            }
            let is_done = |index: usize| {
                let machine = &self.machines[index];
                let guards_quorum = (dead > 0 && machine.role == CONTROL_PLANE) || dead == 3;
                let has_it = [machine.runs, machine.saved] == [self.wanted(index); 2];
                machine.runs.kill() || guards_quorum || (has_it && machine.is_installed)
            };
            if self.existing().all(is_done) {
                return;
            }
        }
        self.require(false, "a correction does not get through");
    }

    /// Two cases need a person, as the reference says.
    fn decide_for_ichor(&mut self, dead_control_planes: usize) {
        // After a reboot, a call that was recorded but never sent looks like a repair by hand.
        let is_undone = |machine: &Machine| {
            ChangeState::of(&machine.object).failure() == Some(change::Failure::Undone)
        };
        if self
            .machines
            .iter()
            .any(|machine| machine.has_lost_call && is_undone(machine))
        {
            self.happen(Event::Accept);
        }
        // An upgrade that has begun with one control plane keeps the lock while another one is dead.
        self.operations.retain(|operation| {
            dead_control_planes == 0 || is_policy_reboot(operation) || !is_working(operation)
        });
    }

    pub fn require(&self, holds: bool, fault: &str) {
        assert!(holds, "seed {}: {fault}\n{}", self.seed, self.describe());
    }

    fn describe(&self) -> String {
        let machines = self.objects().flat_map(|object| &object.status);
        let operations = self.operations.iter().flat_map(|object| &object.status);
        let all = machines.map(|status| &status.conditions);
        let all = all.chain(operations.map(|status| &status.conditions));
        let mut lines = self.log.clone();
        lines.extend(all.map(|conditions| {
            let texts = conditions
                .iter()
                .map(|one| format!("{}: {:.80}", one.reason, one.message));
            Vec::from_iter(texts.collect::<BTreeSet<_>>()).join(" | ")
        }));
        lines.join("\n")
    }
}
