//! The machines of the simulation, and the passing of time.

use super::api_server::OpenRecord;
use super::controller::LIMITS;
use super::patches::{Part, Patches, Setting, Target, Value};
use super::scenario::Fault;
use super::schedule::Work;
use super::talos::KubeletController;
use super::trace::Trace;
use crate::cluster::etcd::Etcd;
use crate::common::seeded_tests::Random;
use crate::git::pruned;
use crate::machine_reconciler::SharedMemory;
use crate::machines::Stored;
use crate::machines::tests::{cluster, configured, machine, now, stored};
use crate::talos::calls::EtcdAnswer;
use crate::talos::controllers::{self, Failed, KUBELET_SERVICE, Purpose};
use ichor_crds::EtcdMemberView;
use ichor_crds::{AccessMode, TalosCluster, TalosMachine, TalosMachineStatus, TalosOperation};
use k8s_openapi::jiff::Timestamp;
use std::cell::Cell;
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

pub const ROUND: Duration = Duration::from_secs(35);
const CONTROL_PLANE: &str = "controlplane";
pub const WORKER: &str = "worker";

/// The cluster with which a simulation starts.
#[derive(Clone, Copy, Debug)]
pub struct Size {
    pub control_planes: usize,
    pub workers: usize,
    /// Whether Ichor runs in this cluster, and so depends on its only control plane.
    pub is_inside: bool,
}

impl Size {
    pub const FULL: Self = Self::outside(3, 2);

    pub const fn outside(control_planes: usize, workers: usize) -> Self {
        Self {
            control_planes,
            workers,
            is_inside: false,
        }
    }

    /// Returns one control plane with these workers, and with Ichor inside.
    pub const fn inside(workers: usize) -> Self {
        Self {
            control_planes: 1,
            workers,
            is_inside: true,
        }
    }

    /// Returns one of four sizes. The remainders of a seed by 2 and 3 choose other things.
    pub fn of_seed(seed: u64) -> Self {
        let is_inside = seed / 24 % 4 != 3;
        match seed / 6 % 4 {
            0 => Self::FULL,
            1 => Self {
                is_inside,
                ..Self::inside(2)
            },
            2 => Self::outside(3, 0),
            _ => Self {
                is_inside,
                ..Self::inside(0)
            },
        }
    }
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
    pub target: Target,
    /// The bad parts that a person has taken out of this machine's patches alone, and replaced by good ones.
    pub corrected: Vec<Part>,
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
    /// The parts that it has run until one of its boots.
    pub left_at_boot: Vec<Part>,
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
    /// When `runs` has last changed.
    pub configured_at: Duration,
    /// The bad parts that Ichor has sent it while it worked, and that it still has.
    pub exposed_to: Vec<Part>,
    /// The bad parts whose last exposure has replaced a value of the machine's own.
    pub edited_to: Vec<Part>,
    /// Those that a person has taken from it, and that are still declared.
    pub repaired_from: Vec<Part>,
    /// The parts that it has got under the acceptance `stage`, and that it still has.
    pub staged_by_consent: Vec<Part>,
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

    pub(crate) fn is_sick(&self) -> bool {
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
    pub fn configure(&mut self, at: Duration) {
        self.configured_at = at;
        self.version += 1;
        self.kubelet_controller
            .configure(at, self.runs.are_usable());
        self.lacks_kubelet &= !self.runs.are_usable();
    }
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
    /// Whether an operation has met the blocked drain.
    pub has_met_blocked_drain: Cell<bool>,
    /// Whether changes and operations look at each other [one-control-plane-at-a-time].
    pub looks_beside: bool,
    /// Chooses the events, so that a seed keeps them when the reconciler makes other requests.
    pub script: Random,
    pub cluster: TalosCluster,
    pub patches: Patches,
    /// The control planes come first.
    pub machines: Vec<Machine>,
    pub control_planes: usize,
    /// Whether Ichor runs in this cluster.
    pub is_inside: bool,
    /// Whether Ichor's process has ended together with the only control plane.
    pub has_lost_process: bool,
    /// Whether a template gives each machine its own values.
    pub has_own_values: bool,
    /// Whether the machines run Talos 1.15.
    pub has_live_etcd: bool,

    /// Whether the gate learns of the changes of other machines from the store.
    pub has_gate: bool,
    /// The name of the operation that has the disruption lock.
    pub lock: Option<String>,
    /// Counts the writes of operations.
    pub revision: usize,
    /// What the store shows of the operations, while it lacks their last write.
    pub stale_operations: Option<Vec<TalosOperation>>,
    /// Whether an operation has recorded a call, and whether that is sent. `None` once its response is stored.
    pub open_call: Option<OpenRecord>,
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
        Self::of_size(seed, Size::FULL)
    }

    /// Returns a cluster whose machines run their objects.
    pub fn of_size(seed: u64, size: Size) -> Self {
        Self::running(seed, size, false)
    }

    /// Returns such a cluster in which a template gives each machine its own values.
    pub fn with_own_values(seed: u64, size: Size) -> Self {
        Self::running(seed, size, true)
    }

    fn running(seed: u64, size: Size, has_own_values: bool) -> Self {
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
            has_met_blocked_drain: Cell::new(false),
            script: Random::new(!seed),
            only_workers: seed % 3 == 1 && size.workers > 0,
            inherits_changes: false,
            cluster: cluster(),
            patches: Patches::default(),
            machines: Vec::new(),
            control_planes: size.control_planes,
            is_inside: size.is_inside,
            has_lost_process: false,
            has_own_values,
            has_live_etcd: seed % 7 >= 4,
            has_gate: true,
            lock: None,
            revision: 0,
            stale_operations: None,
            open_call: None,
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
        if size.is_inside {
            world.cluster.spec.kubernetes_access = AccessMode::OwnCluster;
        }
        for index in 0..size.control_planes + size.workers {
            let is_control_plane = world.is_control_plane(index);
            world.add_machine(if is_control_plane {
                CONTROL_PLANE
            } else {
                WORKER
            });
            world.machines[index].is_installed = true;
            world.machines[index].set_status(configured(LIMITS.overdue, Some("node")));
        }
        world.run(1);
        world
    }

    pub fn add_machine(&mut self, role: &'static str) {
        let number = u8::try_from(self.machines.len()).expect("a small cluster");
        self.machines.push(Machine {
            object: stored(machine(number + 1, role)),
            target: Target {
                role,
                number: self.has_own_values.then_some(self.machines.len()),
                has_live_etcd: self.has_live_etcd,
            },
            corrected: Vec::new(),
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
            left_at_boot: Vec::new(),
            has_lost_call: false,
            open_record: None,
            has_passed_dry_run: false,
            passable_at: None,
            kubelet_controller: KubeletController::default(),
            lacks_kubelet: false,
            changed_at: None,
            configured_at: Duration::ZERO,
            exposed_to: Vec::new(),
            edited_to: Vec::new(),
            repaired_from: Vec::new(),
            staged_by_consent: Vec::new(),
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
    pub fn report_edits(&mut self) {
        if self.reported_edits != self.edits {
            self.reported_edits = self.edits;
            self.memory.begin_epoch();
        }
    }

    pub fn is_control_plane(&self, index: usize) -> bool {
        index < self.control_planes
    }

    /// Whether Ichor runs inside, and the only control plane serves no API.
    pub fn is_ichor_down(&self) -> bool {
        let runs = self.machines[0].runs;
        self.is_inside && (runs.kill() || runs.stall() || runs.stop_etcd())
    }

    pub fn wanted(&self, index: usize) -> Patches {
        if self.only_workers && self.is_control_plane(index) {
            return Patches::default();
        }
        let mut wanted = self.patches;
        for (setting, _) in &self.machines[index].corrected {
            wanted.0[*setting] = Value::Good;
        }
        if !self.is_control_plane(index) {
            wanted.0[Setting::Etcd as usize] = Value::Absent;
        }
        wanted
    }

    /// Whether the member of etcd on a control plane works.
    pub fn runs_etcd(&self, index: usize) -> bool {
        let runs = self.machines[index].runs;
        !runs.kill() && !runs.stop_etcd()
    }

    /// Returns the members of etcd, as a control plane sees them.
    pub fn etcd(&self, index: usize) -> Etcd {
        let member = |member: usize| EtcdMemberView {
            id: member.to_string(),
            healthy: self.runs_etcd(member),
            ..EtcdMemberView::default()
        };
        Etcd {
            answer: EtcdAnswer::Answers,
            own: Some(index.to_string()),
            members: (0..self.control_planes).map(member).collect(),
            ..Etcd::default()
        }
    }

    pub fn index_of(&self, object: &TalosMachine) -> usize {
        let mut machines = self.machines.iter();
        let index = machines.position(|it| it.object.metadata.name == object.metadata.name);
        index.expect("a machine")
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
            self.stale_operations = None;
        }
    }

    pub fn boot(&mut self, index: usize) {
        let machine = &mut self.machines[index];
        let left = machine.runs.parts_since(machine.saved);
        machine.left_at_boot.extend(left);
        self.has_lost_process |= self.is_inside && index == 0;
        self.machines[index].boot += 1;
        self.machines[index].is_off = false;
        self.machines[index].kubelet_controller = KubeletController::default();
        self.machines[index].lacks_kubelet = true;
        self.activate(index, self.machines[index].saved);
    }

    /// Lets a machine run a configuration.
    pub fn activate(&mut self, index: usize, next: Patches) {
        let machine = &mut self.machines[index];
        machine.runs = next;
        machine.rollback = None;
        machine.configure(self.elapsed);
        self.end_exposures();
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
                .map(|one| format!("{}: {:.200}", one.reason, one.message));
            Vec::from_iter(texts.collect::<BTreeSet<_>>()).join(" | ")
        }));
        lines.join("\n")
    }
}
