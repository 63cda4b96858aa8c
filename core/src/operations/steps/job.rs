//! One machine on its way through its steps.

use super::input::Input;
use super::step::{OLD_UPGRADE, Step};
use crate::config::image::Upgrade;
use crate::node::calls::Order;
use crate::node::halt::Halt;
use crate::node::membership::is_running;
use crate::support::text::{LINE_MAX, shorten};
use ichor_crds::{MachineOperationPhase, MachineOperationStatus, NodeAddress, TalosMachine};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use std::time::Duration;

/// A machine with its steps and its progress.
#[derive(Clone, Debug)]
pub struct Job {
    /// The machine.
    pub machine: TalosMachine,
    /// Its steps, in order.
    pub steps: Vec<Step>,
    /// Its progress, as it is stored.
    pub entry: MachineOperationStatus,
    /// The data of its steps.
    pub input: Input,
    /// What the request allows.
    pub terms: Terms,
    /// The time limits.
    pub limits: Limits,
    /// The time.
    pub now: Timestamp,
    /// Time since its last record or, without one, since the start of its attempt.
    pub waited: Duration,
}

/// What a request allows, and what it says about its machine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct Terms {
    /// The machine leaves etcd even if that costs the quorum.
    pub force: bool,
    /// A person says that the machine is gone.
    pub is_gone: bool,
    /// Another control plane takes its place, so it may be one of two members of etcd.
    pub is_replaced: bool,
    /// No person has asked for this, so it may neither interrupt etcd nor downgrade anything.
    pub is_unasked: bool,
    /// Other machines follow this one, or stop at the same time.
    pub is_rollout: bool,
    /// The machine reboots through its firmware.
    pub cycles_power: bool,
    /// The claims that may lose their last copy.
    pub confirmed_losses: Vec<String>,
    /// The cluster is new, and has never had a Kubernetes API to wait for.
    pub awaits_bootstrap: bool,
}

/// The time limits of steps.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Maximum time that a machine may keep running after the record of a request [at-most-once] [verify-the-effect].
    pub observe: Duration,
    /// Time without an answer after which a machine counts as stopped (record 0067).
    pub silence: Duration,
    /// Time after a change within which the kubelet has restarted the static Pods, if it does that.
    pub settle: Duration,
    /// Time that a machine has to come back.
    pub overdue: Duration,
}

/// The result of one look at a machine.
#[derive(Debug)]
pub struct Progress<F> {
    /// The progress to store.
    pub entry: MachineOperationStatus,
    /// What follows.
    pub state: State<F>,
}

/// What follows a look at a machine.
#[derive(Debug)]
pub enum State<F> {
    /// The step is done, and the next one may follow at once.
    Advanced,
    /// The step needs time.
    Watching,
    /// The entry has the record of this order, which may be sent when the record is stored.
    Requests(Order<F>),
    /// The machine is in maintenance mode at this other address.
    Moved(NodeAddress),
    /// The step cannot be made.
    Halted(Halt),
    /// All steps are done.
    Done,
}

impl Job {
    /// Whether its next step requests the reboot into a staged configuration, for the first time.
    pub fn requests_staged_reboot(&self) -> bool {
        let is_staged = matches!(self.input, Input::Staged { .. });
        is_staged && self.step() == Some(Step::Reboot) && self.entry.recorded_request.is_none()
    }

    /// Returns the current step.
    pub fn step(&self) -> Option<Step> {
        let name = self.entry.step.as_deref();
        let steps = self.steps.iter().copied();
        let mut left = steps.skip_while(|step| name.is_some_and(|name| step.id() != name));
        // A machine that was approved as a worker may report that it is a control plane, and then leaves etcd, too.
        left.find(|step| name == Some(step.id()) || step.applies(&self.machine))
    }

    /// Returns what the machine must run afterwards, if Talos is upgraded.
    pub fn upgrade(&self) -> Option<&Upgrade> {
        match &self.input {
            Input::Talos { upgrade, .. } => Some(upgrade),
            _ => None,
        }
    }

    /// Whether the machine is wiped.
    pub fn wipes(&self) -> bool {
        self.steps.contains(&Step::Reset)
    }

    /// Whether the machine reboots, and must be healthy again afterwards.
    pub fn reboots(&self) -> bool {
        self.steps.contains(&Step::Reboot)
    }

    /// Whether the request or the machine's spec rules out kexec.
    pub(super) fn cycles_power(&self) -> bool {
        self.terms.cycles_power || self.machine.spec.power_cycle == Some(true)
    }

    /// Whether the job waits while the endpoint or another API server is down [ask-the-api-server]. A machine that does not run may need the job
    /// as its repair, and a person who skips the drain does not rely on Kubernetes.
    pub fn needs_kubernetes(&self) -> bool {
        let is_disruptive = |step: &Step| matches!(step, Step::Drain | Step::Update(_));
        self.steps.iter().any(is_disruptive) && is_running(&self.machine)
    }

    /// Whether it is about to disrupt a machine outside a rollout, and must wait for the API servers like one [ask-the-api-server].
    pub fn begins_alone(&self) -> bool {
        let has_begun = self.entry.phase != MachineOperationPhase::Pending;
        !has_begun && !self.terms.is_rollout && !self.terms.force && self.needs_kubernetes()
    }

    /// Whether its current step depends on the members of etcd.
    pub fn needs_etcd(&self) -> bool {
        !matches!(
            self.step(),
            Some(
                Step::Prepare
                    | Step::Update(_)
                    | Step::ApplyManifests
                    | Step::Defragment
                    | Step::DisarmAlarms
            )
        )
    }

    /// Reports why the step cannot be made.
    pub fn halted<F>(&self, halt: Halt) -> Progress<F> {
        Progress {
            entry: self.entry.clone(),
            state: State::Halted(halt),
        }
    }

    /// Returns the entry with `step` as the current one, and with this message.
    pub(super) fn at(&self, step: Step, message: Option<&str>) -> MachineOperationStatus {
        let mut entry = self.entry.clone();
        entry.hostname = self
            .machine
            .hostname()
            .map(str::to_owned)
            .or(entry.hostname);
        entry.phase = MachineOperationPhase::InProgress;
        entry.step = Some(step.id().to_owned());
        entry.attempt.get_or_insert(1);
        entry.healthy_since = None;
        entry.started_at.get_or_insert(Time(self.now));
        entry.message = message.map(|text| shorten(text, LINE_MAX));
        entry
    }

    /// Reports what the step waits for.
    pub(super) fn watching<F>(&self, step: Step, text: &str) -> Progress<F> {
        Progress {
            entry: self.at(step, Some(text)),
            state: State::Watching,
        }
    }

    /// Adds the record of the step's request, whose order may be sent when the record is stored.
    pub(super) fn request<F>(&self, step: Step, order: Order<F>) -> Progress<F> {
        let mut entry = self.at(step, None);
        let method = match (step, &order) {
            (Step::Reboot, Order::Install { .. }) => OLD_UPGRADE,
            _ => step.request().unwrap_or_default(),
        };
        record(&mut entry, method, Time(self.now));
        let state = State::Requests(order);
        Progress { entry, state }
    }

    /// Continues after a step that is done. `left` says what the step has left to a person.
    pub(super) fn after<F>(&self, step: Step, left: Option<&str>) -> Progress<F> {
        let mut entry = self.at(step, left);
        let mut later = self.steps.iter().skip_while(|it| **it != step).skip(1);
        let Some(next) = later.find(|step| step.applies(&self.machine)) else {
            entry.phase = if self.steps.contains(&Step::PowerOff) {
                MachineOperationPhase::Stopped
            } else if self.steps == [Step::Uncordon] {
                MachineOperationPhase::Held
            } else {
                MachineOperationPhase::Completed
            };
            entry.step = None;
            entry.completed_at = Some(Time(self.now));
            let state = State::Done;
            return Progress { entry, state };
        };
        entry.step = Some(next.id().to_owned());
        if next.request().is_some() {
            // The last record says nothing about the next request, which a pause or the deletion of the operation still prevents.
            entry.recorded_at = None;
            entry.accepted_at = None;
            entry.refusals = None;
        }
        let state = State::Advanced;
        Progress { entry, state }
    }
}

/// Adds the record of a request to the entry of a machine.
pub(crate) fn record(entry: &mut MachineOperationStatus, request: &str, now: Time) {
    entry.recorded_request = Some(request.to_owned());
    entry.recorded_at = Some(now);
    entry.accepted_at = None;
    entry.stopped_at = None;
    entry.message = None;
}
