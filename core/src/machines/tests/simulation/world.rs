//! The machines of the simulation, what people do to them, and the requirements.

use super::api_server::OpenRecord;
use super::controller::LIMITS;
use super::operations::is_working;
use super::patches::{Part, Patches, Setting, Value};
use super::scenario::Fault;
use super::schedule::Work;
use super::talos::KubeletController;
use super::trace::Trace;
use crate::common::seeded_tests::Random;
use crate::git::pruned;
use crate::last_change::{self, ChangeState, has_failed_try};
use crate::machine_reconciler::SharedMemory;
use crate::machines::tests::{cluster, configured, machine, now, ready, stored};
use crate::machines::{Stored, is_powered_off};
use crate::operations::reboot_policy::is_policy_reboot;
use crate::talos::controllers::{self, Failed, KUBELET_SERVICE, Purpose};
use crate::talos::membership::{has_joined, is_running};
use ichor_crds::{
    Acceptance, RebootPolicy, RiskyChange, TalosCluster, TalosMachine, TalosMachineStatus,
    TalosOperation,
};
use k8s_openapi::jiff::Timestamp;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The patches of the cluster, all of which a tool owns.
pub(super) const FROM_GIT: pruned::Count = pruned::Count {
    from_git: 2,
    all: 2,
    failed: 0,
    applied: 2,
    applied_and_failed: 0,
};

const ROUND: Duration = Duration::from_secs(35);
/// Rounds after which Ichor must know that a change has failed.
const NOTICED: usize = 5;
/// Rounds after which each revert and correction must have arrived.
const ARRIVED: usize = 120;
const CONTROL_PLANE: &str = "controlplane";

#[derive(Clone, Copy, Debug)]
pub enum Event {
    Edit(Setting, Value),
    /// A commit has this setting, and edits the label, too.
    Commit(Setting, Value),
    /// An operation switches a worker off.
    PowerOff(usize),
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
    /// A Pod on this machine cannot be evicted any more.
    BlockDrain(usize),
}

#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct Machine {
    pub object: Stored,
    /// What the store of the controller shows, while it lacks the last write.
    pub stale: Option<Stored>,
    /// When Talos ends its try, and what it runs then.
    pub rollback: Option<(Duration, Patches)>,
    /// What its last try had, even if the call was lost.
    pub tried: Patches,
    pub is_off: bool,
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
    pub recent: Vec<Part>,
    /// Whether somebody else than Ichor has changed or rebooted it, or a call was lost.
    pub is_disturbed: bool,
    pub has_lost_call: bool,
    pub open_record: Option<OpenRecord>,
    /// Whether Talos has checked its change on the current connection.
    pub has_passed_dry_run: bool,
    /// The last time at which a control plane could rightly pass it, because it was not at rest or a read failed.
    pub passable_at: Option<Duration>,
    pub kubelet_controller: KubeletController,
    /// Whether it has booted with a setting that Talos cannot use, and still runs that.
    pub lacks_kubelet: bool,
    /// When it has got a new change that takes effect at once.
    pub changed_at: Option<Duration>,
    failure: Option<Failure>,
}

impl Machine {
    pub fn set_status(&mut self, status: Option<TalosMachineStatus>) {
        self.object = stored(TalosMachine {
            metadata: self.object.metadata.clone(),
            spec: self.object.spec.clone(),
            status,
        });
    }

    pub fn is_silent(&self) -> bool {
        self.is_off || self.runs.kill()
    }

    pub fn is_sick(&self) -> bool {
        self.runs.harm_at_once() || self.lacks_kubelet
    }

    pub fn failed_controllers(&self) -> Vec<Failed> {
        let mut failed = self.kubelet_controller.failed();
        if self.runs.stall() {
            failed.push(Failed {
                name: KUBELET_SERVICE,
                purpose: Purpose::Start(controllers::Part::Kubelet),
                is_current: true,
                is_older: false,
            });
        }
        failed
    }

    /// Notes that `runs` has changed.
    fn configure(&mut self, at: Duration) {
        self.version += 1;
        self.kubelet_controller
            .configure(at, self.runs.are_usable());
        self.lacks_kubelet &= !self.runs.are_usable();
    }
}

/// What has really broken a machine.
struct Failure {
    /// The bad settings, for as long as the objects have them.
    fatal: Vec<Part>,
    /// Whether another setting of its change was edited since. The failed machine gets every edit.
    is_edited: bool,
    /// Rounds since then in which no operation waited for the machine.
    age: usize,
    is_by_operation: bool,
}

#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub struct World {
    pub seed: u64,
    pub random: Random,
    pub start: Instant,
    pub elapsed: Duration,
    /// Whether faults happen at random.
    pub has_faults: bool,
    /// The faults of a scenario that have yet to happen.
    pub injected: Vec<Fault>,
    /// The work with which each round of a scenario begins. `None` if the seed chooses the order.
    pub fixed_order: Option<&'static [Work]>,
    /// The name of the request that is being served.
    pub serving: &'static str,
    pub only_workers: bool,
    /// Whether every status looks as if release 0.9.0 had stored it.
    pub inherits_changes: bool,
    pub blocked_drain: Option<usize>,
    /// Whether changes and operations look at each other [one-control-plane-at-a-time].
    pub looks_beside: bool,
    /// Chooses the events, so that a seed keeps them when the reconciler makes other requests.
    pub script: Random,
    pub cluster: TalosCluster,
    patches: Patches,
    pub machines: Vec<Machine>,
    pub operations: Vec<TalosOperation>,
    pub power_offs: Vec<TalosOperation>,
    /// Counts the edits of the objects.
    pub edits: usize,
    /// The same as the stores show it. They learn of an edited Secret one round later.
    pub reported_edits: usize,
    /// The parts that any machine has been sent.
    pub sent: Vec<Part>,
    pub memory: Arc<SharedMemory>,
    pub log: Vec<String>,
    pub trace: Trace,
}

impl World {
    /// Returns three control planes and two workers that run their objects.
    pub fn new(seed: u64) -> Self {
        let mut world = Self {
            seed,
            random: Random::new(seed),
            start: Instant::now(),
            elapsed: Duration::ZERO,
            has_faults: false,
            injected: Vec::new(),
            fixed_order: None,
            serving: "",
            looks_beside: true,
            blocked_drain: None,
            script: Random::new(!seed),
            only_workers: seed % 3 == 1,
            inherits_changes: false,
            cluster: cluster(),
            patches: Patches::default(),
            machines: Vec::new(),
            operations: Vec::new(),
            power_offs: Vec::new(),
            edits: 0,
            reported_edits: 0,
            sent: Vec::new(),
            memory: Arc::default(),
            log: Vec::new(),
            trace: Trace::OFF,
        };
        pruned::report(
            world.cluster.status.get_or_insert_default(),
            &cluster(),
            FROM_GIT,
            pruned::Edits::Stopped,
            now(),
        );
        for index in 0..5 {
            world.add_machine(if index < 3 { CONTROL_PLANE } else { "worker" });
            world.machines[index].is_installed = true;
            world.machines[index].set_status(configured(LIMITS.overdue, Some("node")));
        }
        world.run(1);
        world
    }

    fn add_machine(&mut self, role: &'static str) {
        let number = u8::try_from(self.machines.len()).expect("a small cluster");
        self.machines.push(Machine {
            object: stored(machine(number + 1, role)),
            role,
            exists: true,
            is_installed: false,
            hides_boot: false,
            is_upgraded: false,
            runs: Patches::default(),
            saved: Patches::default(),
            boot: u32::from(number) * 1000,
            version: 1,
            recent: Vec::new(),
            stale: None,
            rollback: None,
            tried: Patches::default(),
            is_off: false,
            is_disturbed: false,
            has_lost_call: false,
            open_record: None,
            has_passed_dry_run: false,
            passable_at: None,
            kubelet_controller: KubeletController::default(),
            lacks_kubelet: false,
            changed_at: None,
            failure: None,
        });
    }

    pub fn now(&self) -> Timestamp {
        now() + self.elapsed
    }

    /// Whether a fault happens, because it is injected, or at random once in so many times.
    pub fn fault(&mut self, fault: Fault, times: usize) -> bool {
        let happens = match self.injected.iter().position(|next| *next == fault) {
            Some(position) => {
                self.injected.remove(position);
                true
            }
            None => self.has_faults && self.random.below(times) == 0,
        };
        if happens && fault != Fault::Overlap {
            self.note(&format!("{fault:?}"));
        }
        happens
    }

    pub fn note(&mut self, text: &str) {
        self.log.push(format!("{:?} {text}", self.elapsed));
    }

    /// Lets the stores show all edits, which wakes the machines.
    fn report_edits(&mut self) {
        if self.reported_edits != self.edits {
            self.reported_edits = self.edits;
            self.memory.begin_epoch();
        }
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
        self.existing()
            .map(|index| self.machines[index].object.object())
    }

    pub fn broken(&self) -> Vec<usize> {
        let is_broken = |index: &usize| self.machines[*index].runs.harm();
        self.existing().filter(is_broken).collect()
    }

    pub fn any_event(&mut self) -> Event {
        let value =
            [Value::Absent, Value::Good, Value::Sickens, Value::Kills][self.script.below(4)];
        let or_absent = |other| if value.is_bad() { other } else { Value::Absent };
        let index = self.script.below(self.machines.len());
        let live = if value.is_bad() && self.script.below(3) == 0 {
            Value::Unusable
        } else {
            value
        };
        match self.script.below(39) {
            0..3 => Event::Edit(Setting::Sysctl, live),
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
            24..26 => Event::Commit(Setting::Sysctl, live),
            26..28 => Event::Commit(Setting::Env, value),
            28 => Event::Edit(Setting::Link, or_absent(Value::Kills)),
            29 => Event::Edit(Setting::Link, or_absent(Value::Good)),
            30..32 => Event::PowerOff(index.max(3)),
            32..34 => Event::Edit(Setting::Env, Value::Stalls),
            34..37 => Event::BlockDrain(index),
            _ => Event::Restart,
        }
    }

    pub fn happen(&mut self, event: Event) {
        self.log.push(format!("{:?} {event:?}", self.elapsed));
        let broken = self.broken().pop();
        match event {
            Event::Edit(setting, value) => self.patches.0[setting as usize] = value,
            Event::Commit(setting, value) => {
                self.patches.0[setting as usize] = value;
                let label = &mut self.patches.0[Setting::Label as usize];
                *label = if *label == Value::Good {
                    Value::Absent
                } else {
                    Value::Good
                };
            }
            Event::PowerOff(index) => self.power_off(index),
            Event::Pause(is_paused) => self.cluster.spec.paused = Some(is_paused),
            Event::Rolling(is_rolling) => {
                self.cluster.spec.reboot_policy = is_rolling.then_some(RebootPolicy::Rolling);
            }
            Event::Repair => broken.into_iter().for_each(|index| self.repair(index)),
            Event::Remove => {
                if let Some(index) = broken.filter(|index| *index >= 3) {
                    self.machines[index].exists = false;
                    self.forget(index);
                }
            }
            Event::Reboot(index) => {
                self.machines[index].is_disturbed = true;
                self.boot(index, false);
            }
            Event::Accept => {
                self.accept(|_| true);
                for machine in &mut self.machines {
                    machine.failure = None;
                }
            }
            Event::AddMachine => self.add_machine("worker"),
            Event::Upgrade => self.start_upgrade(),
            Event::Restart => self.restart(),
            Event::BlockDrain(index) => self.blocked_drain = Some(index),
            Event::HideBoot(index) => self.machines[index].hides_boot = true,
        }
        if matches!(
            event,
            Event::Edit(..) | Event::Commit(..) | Event::Pause(_) | Event::Rolling(_)
        ) {
            self.edits += 1;
            let is_in_secret =
                matches!(event, Event::Edit(..)) && self.fault(Fault::EditInSecret, 4);
            if !is_in_secret {
                self.report_edits();
            }
        }
        self.end_failures();
    }

    fn accept(&mut self, selects: fn(&Acceptance) -> bool) {
        let statuses = self.objects().flat_map(|object| &object.status);
        let awaited = statuses.flat_map(|status| &status.awaiting_acceptance);
        let entries: Vec<_> = awaited
            .map(RiskyChange::acceptance)
            .filter(selects)
            .collect();
        self.edits += entries.len();
        self.cluster.spec.accept.extend(entries);
        self.report_edits();
    }

    fn repair(&mut self, index: usize) {
        let machine = &mut self.machines[index];
        let repaired = |value: Value| if value.is_bad() { Value::Absent } else { value };
        machine.runs = Patches(machine.runs.0.map(repaired));
        machine.saved = machine.runs;
        machine.rollback = None;
        machine.configure(self.elapsed);
        machine.is_disturbed = true;
    }

    /// A failure ends with the last fatal setting, with its machine, and when that is healthy with the setting.
    pub fn end_failures(&mut self) {
        for machine in &mut self.machines {
            machine.failure.take_if(|failure| {
                failure.is_edited |= machine.recent.iter().any(|part| !self.patches.have(*part));
                let is_cured = |part: Part| machine.runs.have(part) && !machine.runs.harm();
                failure
                    .fatal
                    .retain(|part| self.patches.have(*part) && !is_cured(*part));
                // Nothing shows that a machine was powered on if it dies in that boot.
                let is_unseen = machine.runs.kill()
                    && is_powered_off(&machine.object)
                    && !ChangeState::of(&machine.object).is_judged();
                !machine.exists || failure.fatal.is_empty() || is_unseen
            });
        }
    }

    /// Reconciles all machines and operations so many times.
    pub fn run(&mut self, rounds: usize) {
        for _ in 0..rounds {
            self.elapsed += ROUND;
            for machine in &mut self.machines {
                let is_usable = machine.runs.are_usable();
                machine
                    .kubelet_controller
                    .run_until(self.elapsed, is_usable);
                if let Some((_, before)) = machine.rollback.take_if(|(at, _)| *at <= self.elapsed) {
                    machine.runs = before;
                    machine.configure(self.elapsed);
                    machine.is_disturbed = true;
                }
            }
            self.note_passable(0..self.machines.len());
            let machines = self.existing().map(Work::Machine);
            let queue = machines.chain([Work::Operations; 3]).collect();
            self.work(queue);
            self.report_edits();
            for index in 0..self.machines.len() {
                let machine = &self.machines[index];
                let is_awaited = self.request(index).is_some()
                    || machine.rollback.is_some()
                    || machine.stale.is_some();
                if let Some(failure) = &mut self.machines[index].failure {
                    failure.age += usize::from(!is_awaited);
                }
            }
        }
    }

    pub fn boot(&mut self, index: usize, is_by_operation: bool) {
        self.machines[index].boot += 1;
        self.machines[index].is_off = false;
        self.machines[index].kubelet_controller = KubeletController::default();
        self.machines[index].lacks_kubelet = true;
        self.activate(index, self.machines[index].saved, is_by_operation);
    }

    /// Lets a machine run a configuration.
    pub fn activate(&mut self, index: usize, next: Patches, is_by_operation: bool) {
        let machine = &mut self.machines[index];
        if !machine.runs.harm() && next.harm() && machine.failure.is_none() {
            let parts = next.parts_since(machine.runs);
            machine.failure = Some(Failure {
                fatal: parts
                    .filter(|part| part.1.is_bad() && machine.recent.contains(part))
                    .collect(),
                is_edited: false,
                age: 0,
                is_by_operation,
            });
        }
        machine.runs = next;
        machine.rollback = None;
        machine.configure(self.elapsed);
    }

    fn note_passable(&mut self, indexes: std::ops::Range<usize>) {
        for index in indexes {
            let machine = &self.machines[index];
            let is_at_rest = machine.is_installed
                && !(machine.is_silent() || machine.runs.harm())
                && ChangeState::of(&machine.object) == ChangeState::Settled
                && self.request(index).is_none();
            if !is_at_rest {
                self.machines[index].passable_at = Some(self.elapsed);
            }
        }
    }

    /// Requires that a control plane at rest is not the first to get a change that a worker at rest could take [order-by-harm].
    pub fn check_order(&mut self, index: usize) {
        // The control plane has just stored its record, so it counts as it was at the start of the round.
        self.note_passable(3..self.machines.len());
        let runs = self.machines[index].runs;
        let wanted = self.wanted(index);
        let is_unproven = |setting| {
            self.machines
                .iter()
                .flat_map(|machine| &machine.recent)
                .any(|part| part.0 == setting)
        };
        let is_new = wanted != runs
            && wanted
                .parts_since(runs)
                .all(|part| !self.sent.contains(&part) && !is_unproven(part.0));
        // The store may show its status two rounds late.
        let could_take_it = |machine: &Machine| {
            machine.exists
                && machine.runs == runs
                && machine
                    .passable_at
                    .is_none_or(|at| at + 3 * ROUND < self.elapsed)
        };
        let passes_worker = index < 3
            && could_take_it(&self.machines[index])
            && self.machines[3..].iter().any(could_take_it);
        self.require(
            !(is_new && passes_worker),
            "a control plane gets a change before a healthy worker",
        );
    }

    /// Requires that a control plane in service gets nothing new while an operation waits for the return of another one.
    pub fn check_change_beside_operation(&mut self, index: usize, next: Patches) {
        let runs = self.machines[index].runs;
        let recent = || self.machines.iter().flat_map(|machine| &machine.recent);
        let is_correction = next
            .changed(runs)
            .any(|at| recent().any(|part| part.0 == at));
        if index >= 3 || next == runs || runs.stall() {
            return;
        }
        let is_beside = (0..3).any(|other| other != index && self.is_rebooting(other));
        self.require(
            is_correction || !is_beside,
            "a control plane is changed while an operation reboots another one",
        );
        if !is_correction {
            self.machines[index].changed_at = Some(self.elapsed);
        }
    }

    /// Requires that an operation reboots no control plane before the verdict on the new change of another one.
    pub fn check_reboot_beside_change(&self, index: usize) {
        let is_on_trial = |machine: &Machine| {
            let is_new = machine
                .changed_at
                .is_some_and(|at| self.elapsed < at + LIMITS.settle);
            is_new && !ChangeState::of(&machine.object).is_judged()
        };
        let is_beside = (0..3).any(|other| other != index && is_on_trial(&self.machines[other]));
        self.require(
            index >= 3 || !is_beside,
            "an operation reboots a control plane while another one has an unproven change",
        );
    }

    /// Requires that a machine that works does not get the bad part of a change that has failed.
    pub fn check_spread(&mut self, index: usize, next: Patches, way: &str) {
        self.log
            .push(format!("{:?} {way} {index}: {next:?}", self.elapsed));
        let runs = self.machines[index].runs;
        for (other, machine) in self.machines.iter().enumerate() {
            let Some(failure) = machine
                .failure
                .as_ref()
                .filter(|failure| other != index || !failure.is_edited)
            else {
                continue;
            };
            let is_known = failure.age >= NOTICED || (failure.is_by_operation && way == "policy");
            let gets_it = next
                .parts_since(runs)
                .any(|part| failure.fatal.contains(&part));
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
        for (setting, choices) in [
            (Setting::Sysctl, 2),
            (Setting::Env, 2),
            (Setting::Name, 1),
            (Setting::Link, 2),
        ] {
            if self.patches.0[setting as usize].is_bad() {
                let value = match self.fixed_order {
                    Some(_) => Value::Absent,
                    None => values[self.script.below(choices)],
                };
                self.happen(Event::Edit(setting, value));
            }
        }
        self.converge();
        if self.blocked_drain.is_some() {
            self.run(2 * NOTICED);
            // The Pod may need the revert of a change that is proven by now.
            for setting in [Setting::Sysctl, Setting::Label] {
                self.happen(Event::Edit(setting, Value::Absent));
            }
            self.converge();
            self.blocked_drain = None;
            self.converge();
        }
    }

    /// Requires that the objects arrive within a bound. A pause, an acceptance, a silent machine and a stopped control plane may hold them.
    /// A blocked drain may hold only reboots.
    pub fn converge(&mut self) {
        self.happen(Event::Pause(false));
        self.happen(Event::Rolling(true));
        for round in 1..ARRIVED {
            self.run(1);
            let dead = (0..3)
                .filter(|index| {
                    self.machines[*index].runs.kill() || self.machines[*index].runs.stall()
                })
                .count();
            // A change of the network cannot be tried together with one that needs a reboot.
            self.accept(|entry| entry.setting != Acceptance::TRY_AGAIN);
            if round % 30 == 0 {
                self.decide_for_ichor(dead);
            }
            let is_done = |index: usize| {
                let machine = &self.machines[index];
                let others_dead = dead - usize::from(index < 3 && machine.runs.stall());
                let is_other_stopped =
                    others_dead > 0 || (0..3).any(|other| other != index && self.stays_sick(other));
                let guards_quorum =
                    (is_other_stopped && machine.role == CONTROL_PLANE) || dead == 3;
                let has_it = machine.saved == self.wanted(index)
                    && (machine.runs == machine.saved || self.awaits_drain(index));
                machine.is_silent()
                    || guards_quorum
                    || self.awaits_boot_of_link(index)
                    || (has_it && machine.is_installed)
            };
            if self.existing().all(is_done) {
                return;
            }
        }
        self.require(false, "a correction does not get through");
    }

    /// Whether a machine has staged a setting that needs a reboot, while a blocked drain may hold all reboots.
    fn awaits_drain(&self, index: usize) -> bool {
        let machine = &self.machines[index];
        let mut staged = machine.saved.changed(machine.runs);
        self.blocked_drain.is_some() && staged.any(|setting| setting == Setting::Env as usize)
    }

    /// Whether a machine is out of service until such a reboot.
    fn stays_sick(&self, index: usize) -> bool {
        let machine = &self.machines[index];
        machine.runs.harm() && !is_running(&machine.object) && self.awaits_drain(index)
    }

    /// Whether a working machine waits for a link that another one has staged after a failed try, and cannot boot because of a blocked drain.
    fn awaits_boot_of_link(&self, index: usize) -> bool {
        let changes_link = |next: Patches, runs: Patches| {
            next.changed(runs).any(|at| at == Setting::Link as usize)
        };
        let is_unconfirmed = self.existing().any(|other| {
            let first = &self.machines[other];
            other != index
                && self.blocked_drain.is_some()
                && has_failed_try(&first.object)
                && changes_link(first.saved, first.runs)
        });
        let machine = &self.machines[index];
        is_unconfirmed
            && !machine.runs.harm()
            && !machine.saved.harm()
            && changes_link(self.wanted(index), machine.runs)
    }

    /// Seven cases need a person, as the reference says.
    fn decide_for_ichor(&mut self, dead_control_planes: usize) {
        // After a reboot, a call that was recorded but never sent looks like a repair by hand.
        let is_undone = |machine: &Machine| {
            ChangeState::of(&machine.object).failure() == Some(last_change::Failure::Undone)
        };
        // The machine cannot show that the rest of its failed change is harmless.
        let cannot_prove = |machine: &Machine| {
            // The name of a link is a part, too.
            let keeps_link =
                |at: usize| at == Setting::Link as usize && self.patches.0[at] != Value::Absent;
            let has_rest = machine
                .recent
                .iter()
                .any(|part| self.patches.have(*part) || keeps_link(part.0));
            has_rest && (machine.runs.harm() || machine.is_off || is_undone(machine))
        };
        // A reboot, a repair, a lost call or a setting that Talos cannot use has ended the try of a good link, or of its removal.
        let link = |patches: Patches| patches.0[Setting::Link as usize];
        let lost_try = |machine: &Machine| {
            has_failed_try(&machine.object)
                && link(machine.tried) == link(self.patches)
                && [self.patches, machine.runs]
                    .map(link)
                    .contains(&Value::Good)
        };
        let mut machines = self.machines.iter();
        if machines.any(|machine| {
            (machine.has_lost_call && is_undone(machine))
                || cannot_prove(machine)
                || lost_try(machine)
        }) {
            self.happen(Event::Accept);
        }
        for index in self.existing().collect::<Vec<_>>() {
            let status = self.machines[index]
                .object
                .status
                .as_ref()
                .expect("a status");
            // No policy reboots a machine that has never joined its cluster.
            let machine = &self.machines[index];
            let is_broken_before_joining =
                machine.runs.harm() && !machine.saved.harm() && !has_joined(&machine.object);
            // Nor does it reboot a control plane while another one is stopped. The status asks for that reboot.
            let is_stuck_without_quorum = machine.runs.stall()
                && !machine.saved.stall()
                && dead_control_planes > 1
                && ready(status)
                    .2
                    .contains("etcd has no quorum. Reboot the machine");
            if is_broken_before_joining
                || is_stuck_without_quorum
                || ready(status).2.contains("another machine restarted")
            {
                self.happen(Event::Reboot(index));
            }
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
