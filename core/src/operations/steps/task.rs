//! One machine on its way through its steps.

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
    /// The machine.
    pub machine: TalosMachine,
    /// Its steps, in order.
    pub steps: Vec<Step>,
    /// Its progress, as it is stored.
    pub entry: MachineOperationStatus,
    /// What the request allows.
    pub terms: Terms,
    /// The time limits.
    pub limits: Limits,
    /// The time.
    pub now: Timestamp,
    /// Time since its last record or, without one, since the start of its attempt.
    pub waited: Duration,
}

/// What a request allows, and what it says about its machine to all steps.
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
    /// The machine may go back one minor release of Talos.
    pub may_go_back: bool,
    /// Other machines follow this one, or stop at the same time.
    pub is_rollout: bool,
    /// The machine must stay healthy for the settle time after its reboot, as each one of the reboot policy must.
    pub must_settle: bool,
    /// Another machine goes first if this one cannot be drained.
    pub can_give_way: bool,
    /// The machine reboots through its firmware.
    pub cycles_power: bool,
    /// The cluster has switched off the drains that are no part of a wipe.
    pub skips_drain: bool,
    /// The claims that may lose their last copy.
    pub confirmed_losses: Vec<String>,
    /// The cluster is new, and has never had a Kubernetes API to wait for.
    pub awaits_bootstrap: bool,
    /// Distinguishes this attempt from all others, also from those of other operations (record 0095).
    pub attempt_id: String,
    /// The machine reboots into another image.
    pub upgrade: Option<Box<UpgradeGoal>>,
    /// The machine reboots into another configuration.
    pub staged: Option<StagedConfiguration>,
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
    /// The schematics of all machines of the upgrade, while none is done. Their extensions are checked before the first drain.
    pub schematics: Vec<Registration>,
}

/// A configuration for the next boot, into which the reboot policy reboots a machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StagedConfiguration {
    /// The boot on which the machine got it.
    pub boot_id: Option<String>,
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
    /// The next look may follow at once.
    Advanced,
    /// The step needs time.
    Watching,
    /// The entry has the record of this order, which may be sent when the record is stored.
    Requests(Order<F>, Record),
    /// The machine is in maintenance mode at this other address.
    Moved(NodeAddress),
    /// The step cannot be made.
    Halted(Halt),
    /// All steps are done.
    Done,
}

/// Proof that an entry has the record of its order. No step can make it by itself.
#[derive(Debug)]
pub struct Record(());

impl Task {
    /// Returns the current step.
    pub fn step(&self) -> Option<&Step> {
        let mut steps = self.steps.iter();
        match self.entry.step.as_deref() {
            // A machine that was approved as a worker may report that it is a control plane, and then leaves etcd, too.
            Some(id) => steps.find(|step| step.id() == id),
            None => steps.find(|step| step.applies(&self.machine)),
        }
    }

    /// Whether the machine is wiped.
    pub fn wipes(&self) -> bool {
        self.has(Purpose::Wipe)
    }

    /// Whether the machine reboots, and must be healthy again afterwards.
    pub fn reboots(&self) -> bool {
        self.has(Purpose::Reboot)
    }

    /// Whether a blocked drain pauses the operation. Nobody has asked for a reboot of the policy, so nobody would resume that.
    pub fn fails_if_blocked(&self) -> bool {
        self.terms.staged.is_none() && !self.terms.can_give_way
    }

    /// Whether the task waits while the endpoint or another API server is down [ask-the-api-server]. A machine that does not run may need the
    /// task as its repair, and a person who skips the drain does not rely on Kubernetes.
    pub fn needs_kubernetes(&self) -> bool {
        self.has(Purpose::Disrupt) && is_running(&self.machine)
    }

    /// Whether it is about to disrupt a machine outside a rollout, and must wait for the API servers like one [ask-the-api-server].
    pub(super) fn begins_alone(&self) -> bool {
        !self.has_begun() && !self.terms.is_rollout && !self.terms.force && self.needs_kubernetes()
    }

    /// Whether its start is stored. From then on, no other configuration is sent to the machine [one-actor-per-machine].
    pub(super) fn has_begun(&self) -> bool {
        self.entry.phase != MachineOperationPhase::Pending
    }

    /// Returns the progress to store after a step. Only a retry stays an error.
    pub fn settle<F>(&self, result: Result<Progress<F>, StepError>) -> anyhow::Result<Progress<F>> {
        result.or_else(|error| Ok(self.halted(error.into_halt()?)))
    }

    /// Reports why the step cannot be made, and leaves the entry as it is.
    pub fn halted<F>(&self, halt: Halt) -> Progress<F> {
        self.unchanged(State::Halted(halt))
    }

    /// Leaves the entry as it is.
    pub(super) fn unchanged<F>(&self, state: State<F>) -> Progress<F> {
        let entry = self.entry.clone();
        Progress { entry, state }
    }

    /// Stores that the current step is in progress.
    pub(super) fn in_progress<F>(&self, state: State<F>) -> Progress<F> {
        let entry = self.entry_at(self.current_id(), None);
        Progress { entry, state }
    }

    /// Goes to the step with this identifier, with the record of an order. Steps use `CallingStep::record`, which first checks that they may.
    pub(super) fn with_record<F>(&self, id: &str, order: Order<F>) -> Progress<F> {
        let mut entry = self.entry_at(id, None);
        record(&mut entry, order.method().name(), Time(self.now));
        let state = State::Requests(order, Record(()));
        Progress { entry, state }
    }

    /// Reports what the current step waits for.
    pub(super) fn watching<F>(&self, text: &str) -> Progress<F> {
        self.watching_at(self.current_id(), text)
    }

    /// Goes to the step with this identifier, and reports what that waits for.
    pub(super) fn watching_at<F>(&self, id: &str, text: &str) -> Progress<F> {
        Progress {
            entry: self.entry_at(id, Some(text)),
            state: State::Watching,
        }
    }

    /// Ends the current step. `note` says what it has done, or has left to a person.
    pub(super) fn finished<F>(&self, note: Option<&str>) -> Progress<F> {
        self.after(self.current_id(), note)
    }

    /// Continues after the step with this identifier.
    pub(super) fn after<F>(&self, id: &str, note: Option<&str>) -> Progress<F> {
        let mut entry = self.entry_at(id, note);
        let mut later = self.steps.iter().skip_while(|step| step.id() != id).skip(1);
        let Some(next) = later.find(|step| step.applies(&self.machine)) else {
            entry.phase = self.last_phase();
            entry.step = None;
            entry.completed_at = Some(Time(self.now));
            let state = State::Done;
            return Progress { entry, state };
        };
        entry.step = Some(next.id().to_owned());
        if next.has_call() {
            // The last record says nothing about the next request, which a pause or the deletion of the operation still prevents.
            entry.recorded_at = None;
            entry.accepted_at = None;
            entry.refusals = None;
        }
        let state = State::Advanced;
        Progress { entry, state }
    }

    /// Returns the entry with this step in progress, and with this message.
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

    fn has(&self, purpose: Purpose) -> bool {
        self.steps.iter().any(|step| step.purpose() == purpose)
    }

    /// Only the rules of the current step call this, so there is one.
    fn current_id(&self) -> &'static str {
        self.step().map_or("", Step::id)
    }

    fn last_phase(&self) -> MachineOperationPhase {
        if self.has(Purpose::PowerOff) {
            MachineOperationPhase::Stopped
        } else if self.steps == [Step::Uncordon] {
            MachineOperationPhase::Held
        } else {
            MachineOperationPhase::Completed
        }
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
