//! A task: one machine of an operation, with its steps and its progress through them.
//!
//! The progress is stored in the machine's entry in `status.machines` of the TalosOperation. A step
//! does not write that entry. It returns a [`Progress`] with a changed copy, which the controller
//! or the command line then stores.

use super::Step;
use super::declaration::Purpose;
use super::error::StepError;
use crate::common::text::{LINE_MAX, shorten};
use crate::config::image::{Registration, Upgrade};
use crate::talos::calls::Order;
use crate::talos::halt::Halt;
use crate::talos::limits::Limits;
use crate::talos::membership::is_running;
use ichor_crds::{MachineOperationPhase, MachineOperationStatus, NodeAddress, TalosMachine};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use std::time::Duration;

/// A machine with its steps and its progress.
#[derive(Clone, Debug)]
pub struct Task {
    /// The machine that the steps act on.
    pub machine: TalosMachine,
    /// The steps, in order.
    pub steps: Vec<Step>,
    /// The machine's entry in `status.machines` of the operation, which stores the progress.
    pub entry: MachineOperationStatus,
    /// The options of the operation that apply to this machine.
    pub terms: Terms,
    /// The time limits.
    pub limits: Limits,
    /// The current time.
    pub now: Timestamp,
    /// The time since the last call was recorded. If no call is recorded, the time since the start
    /// of the attempt.
    pub waited: Duration,
}

/// The options of a request that apply to all steps of one machine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct Terms {
    /// The machine leaves etcd even if that costs the quorum.
    pub force: bool,
    /// The user has declared that the machine is permanently gone.
    pub is_gone: bool,
    /// Another control plane replaces the machine, so the machine may leave an etcd that has only
    /// two members.
    pub is_replaced: bool,
    /// A policy started the operation, not a user. So the operation may neither interrupt etcd nor
    /// downgrade anything.
    pub is_automatic: bool,
    /// The machine may go back one minor release of Talos.
    pub may_downgrade: bool,
    /// The operation is a rollout: other machines follow this machine, or stop at the same time.
    pub is_rollout: bool,
    /// The machine must stay healthy for the settle time after its reboot, because it is the first
    /// worker to boot a change.
    pub must_settle: bool,
    /// If this machine cannot be drained, the rollout continues with another machine first.
    pub can_give_way: bool,
    /// The machine reboots through its firmware.
    pub cycles_power: bool,
    /// The cluster's spec disables drains. A drain before a wipe still takes place.
    pub skips_drain: bool,
    /// The PVCs whose loss the user has confirmed in `spec.confirmDataLoss`.
    pub confirmed_losses: Vec<String>,
    /// The cluster is not bootstrapped yet, so it has no Kubernetes API to wait for.
    pub awaits_bootstrap: bool,
    /// An ID that distinguishes this attempt from all others, including the attempts of other
    /// operations (record 0095).
    pub attempt_id: String,
    /// The goal of the upgrade, if the machine reboots into another image.
    pub upgrade: Option<Box<UpgradeGoal>>,
    /// The machine is rebooted only if that activates its pending change.
    pub only_required: bool,
    /// The machine or its cluster is paused, so Ichor sends it no configuration.
    pub is_paused: bool,
    /// The ID for a new request to stage that change. No earlier request has had it.
    pub delivery_id: String,
    /// Set if the reboot policy has started the operation.
    pub policy_reboot: Option<PolicyReboot>,
}

impl Terms {
    /// Returns the part of `attempt_id` that all attempts of the operation share.
    pub fn operation_id(&self) -> &str {
        self.attempt_id.split('-').next().unwrap_or_default()
    }
}

/// The goal of an upgrade of Talos.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UpgradeGoal {
    /// What the machine must run afterwards.
    pub upgrade: Upgrade,
    /// The schematics of all machines of the upgrade, so that their extensions can be checked
    /// before the first drain. Empty once a machine is past its pull.
    pub schematics: Vec<Registration>,
}

/// The reboot of a machine by the reboot policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PolicyReboot {
    /// The ID of the boot on which the machine has last reported its pending change.
    pub boot_id: Option<String>,
}

/// The result of running the current step of a task once.
#[derive(Debug)]
pub struct Progress<F> {
    /// The machine's new entry in the status of the operation.
    pub entry: MachineOperationStatus,
    /// What the owner of the task does next.
    pub state: State<F>,
}

/// What the owner of a task does after a step has run.
#[derive(Debug)]
pub enum State<F> {
    /// The task has made progress, and can run again at once.
    Advanced,
    /// The step waits for something, and must run again later.
    Watching,
    /// The step asks for a Talos call, the `Order`, and has noted the call in the entry. The call
    /// may be sent only after the entry is stored, so that it is never sent twice [at-most-once].
    Requests(Order<F>, RecordProof),
    /// The machine was found in maintenance mode at this new address.
    Moved(NodeAddress),
    /// The step cannot continue: it has to wait, or it has failed.
    Halted(Halt),
    /// All steps are done.
    Done,
}

/// Proof that `recorded_request` of an entry names the call to send. The private field keeps a step
/// from asking for a call without recording it.
#[derive(Debug)]
pub struct RecordProof(());

impl Task {
    /// Returns the current step.
    pub fn step(&self) -> Option<&Step> {
        let mut steps = self.steps.iter();
        match self.entry.step.as_deref() {
            // Do not check `applies` for a stored step. A machine that was approved as a worker may
            // turn out to be a control plane, and must then leave etcd, too.
            Some(id) => steps.find(|step| step.id() == id),
            None => steps.find(|step| step.applies(&self.machine)),
        }
    }

    /// Whether the task wipes the machine.
    pub fn wipes(&self) -> bool {
        self.has_purpose(Purpose::Wipe)
    }

    /// Whether the machine reboots, and must be healthy again afterwards.
    pub fn reboots(&self) -> bool {
        self.has_purpose(Purpose::Reboot)
    }

    /// Whether a blocked drain fails the step, which pauses the operation until a user resumes it.
    ///
    /// The step waits instead if the reboot policy started the operation, because nobody is
    /// watching to resume it. It also waits if the rollout can do another machine first.
    pub fn fails_if_blocked(&self) -> bool {
        self.terms.policy_reboot.is_none() && !self.terms.can_give_way
    }

    /// Whether the task waits while the endpoint or another API server is down
    /// [ask-the-api-server].
    ///
    /// Only a task that disrupts a running machine waits. A machine that is not running may need
    /// the task as its repair, and a user who skips the drain does not rely on Kubernetes.
    pub fn needs_kubernetes(&self) -> bool {
        self.has_purpose(Purpose::Disrupt) && is_running(&self.machine)
    }

    /// Whether the task is about to begin disrupting a machine outside a rollout. Such a task waits
    /// for the API servers as a rollout does, unless it is forced [ask-the-api-server].
    pub(super) fn is_starting_outside_rollout(&self) -> bool {
        !self.has_begun() && !self.terms.is_rollout && !self.terms.force && self.needs_kubernetes()
    }

    /// Whether the start of the task is stored. From then on, no other configuration is sent to the
    /// machine [one-actor-per-machine].
    pub(super) fn has_begun(&self) -> bool {
        self.entry.phase != MachineOperationPhase::Pending
    }

    /// Converts the result of a step into the progress to store. Only `StepError::Retry` stays an
    /// error.
    pub fn progress_from_result<F>(
        &self,
        result: Result<Progress<F>, StepError>,
    ) -> anyhow::Result<Progress<F>> {
        result.or_else(|error| Ok(self.halted(error.into_halt()?)))
    }

    /// Returns the progress that reports a wait or a failure, with the entry unchanged.
    pub fn halted<F>(&self, halt: Halt) -> Progress<F> {
        self.unchanged(State::Halted(halt))
    }

    /// Returns a progress with `state` and the unchanged entry.
    pub(super) fn unchanged<F>(&self, state: State<F>) -> Progress<F> {
        let entry = self.entry.clone();
        Progress { entry, state }
    }

    /// Returns a progress with `state` whose entry marks the current step as in progress.
    pub(super) fn in_progress<F>(&self, state: State<F>) -> Progress<F> {
        let entry = self.entry_at(self.current_step_id(), None);
        Progress { entry, state }
    }

    /// Returns the progress that moves to the step `id` and records `order`. Steps call
    /// `CallingStep::record` instead, which first checks that the order is allowed.
    pub(super) fn with_record<F>(&self, id: &str, order: Order<F>) -> Progress<F> {
        let mut entry = self.entry_at(id, None);
        record(&mut entry, order.method().name(), Time(self.now));
        let state = State::Requests(order, RecordProof(()));
        Progress { entry, state }
    }

    /// Returns the progress that reports what the current step waits for.
    pub(super) fn watching<F>(&self, text: &str) -> Progress<F> {
        self.watching_at(self.current_step_id(), text)
    }

    /// Returns the progress that moves to the step `id` and reports what that step waits for.
    pub(super) fn watching_at<F>(&self, id: &str, text: &str) -> Progress<F> {
        Progress {
            entry: self.entry_at(id, Some(text)),
            state: State::Watching,
        }
    }

    /// Returns the progress that ends the current step. `note` says what the step has done, or what
    /// it has left to the user.
    pub(super) fn finished<F>(&self, note: Option<&str>) -> Progress<F> {
        self.continue_after(self.current_step_id(), note)
    }

    /// Returns the progress that moves to the first applicable step after the step `id`. If there
    /// is no such step, the task is done.
    pub(super) fn continue_after<F>(&self, id: &str, note: Option<&str>) -> Progress<F> {
        let mut entry = self.entry_at(id, note);
        let mut later_steps = self.steps.iter().skip_while(|step| step.id() != id).skip(1);
        let Some(next) = later_steps.find(|step| step.applies(&self.machine)) else {
            entry.phase = self.final_phase();
            entry.step = None;
            entry.completed_at = Some(Time(self.now));
            let state = State::Done;
            return Progress { entry, state };
        };
        entry.step = Some(next.id().to_owned());
        if next.has_call() {
            // Clear the record of the previous call. Otherwise, the next step's call would look as
            // if it had been sent, although pausing or deleting the operation can still prevent it.
            entry.recorded_at = None;
            entry.accepted_at = None;
            entry.refusals = None;
        }
        let state = State::Advanced;
        Progress { entry, state }
    }

    /// Returns a copy of the entry in which the step `id` is in progress with `message`.
    pub(super) fn entry_at(&self, id: &str, message: Option<&str>) -> MachineOperationStatus {
        let mut entry = self.entry.clone();
        let hostname = self.machine.hostname().map(str::to_owned);
        entry.hostname = hostname.or(entry.hostname);
        entry.phase = MachineOperationPhase::InProgress;
        entry.step = Some(id.to_owned());
        entry.attempt.get_or_insert(1);
        entry.healthy_since = None;
        entry.started_at.get_or_insert(Time(self.now));
        entry.message = message.map(|text| shorten(text, LINE_MAX));
        entry
    }

    fn has_purpose(&self, purpose: Purpose) -> bool {
        self.steps.iter().any(|step| step.purpose() == purpose)
    }

    /// Returns the identifier of the current step. Only the code of the current step calls this, so
    /// the empty fallback is never used.
    fn current_step_id(&self) -> &'static str {
        self.step().map_or("", Step::id)
    }

    /// Returns the phase of the machine after its last step.
    fn final_phase(&self) -> MachineOperationPhase {
        if self.has_purpose(Purpose::PowerOff) {
            MachineOperationPhase::Stopped
        } else if self.steps == [Step::Uncordon] {
            MachineOperationPhase::Held
        } else {
            MachineOperationPhase::Completed
        }
    }
}

/// Notes in the entry of a machine that the Talos call `request` is about to be sent, and clears
/// what was observed about the previous call.
pub(crate) fn record(entry: &mut MachineOperationStatus, request: &str, now: Time) {
    entry.recorded_request = Some(request.to_owned());
    entry.recorded_at = Some(now);
    entry.accepted_at = None;
    entry.stopped_at = None;
    entry.returned_unhealthy = false;
    entry.message = None;
}
