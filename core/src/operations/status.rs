//! Builds the status of a TalosOperation.

use super::consent::Consent;
use super::kinds::{Kind, Request, all_steps};
use super::{Halt, Report, Settings, Wait, manual_action};
use crate::Next;
use crate::common::text::{LINE_MAX, listed, shorten};
use crate::operations::steps::{Purpose, Step, delivery, pull};
use ichor_crds::conditions::machine::DRAIN_BLOCKED;
use ichor_crds::conditions::operation as reason;
use ichor_crds::conditions::{COMPLETE, FAILED, SHUTDOWN, UNMANAGED_NODES, WAITING};
use ichor_crds::conditions::{NEEDS_MANUAL_ACTION, PULL_KEEPS_FAILING, REPLACES, WORKER_FIRST};
use ichor_crds::text::bounded;
use ichor_crds::{
    EarlyEnd, MachineOperationPhase, MachineOperationStatus, OperationPhase, PreflightFinding,
    RebootOrder, TalosOperation, TalosOperationStatus, condition,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;

/// The reasons with which an operation waits because its cluster or its machine is paused.
pub(crate) const PAUSE_REASONS: [&str; 2] = [reason::CLUSTER_PAUSED, reason::MACHINE_PAUSED];
/// Maximum length of the failure reason in the CRD.
const FAILURE_MAX: usize = 2048;
/// Maximum length of a host name in the CRD.
const HOSTNAME_MAX: usize = 253;

/// Whether the shutdown of a cluster has passed over a machine that did not respond. Its stored phase is `Stopped`, and `Completed` as soon as
/// it responds (record 0067).
pub fn was_not_asked(entry: &MachineOperationStatus) -> bool {
    matches!(
        entry.phase,
        MachineOperationPhase::Stopped | MachineOperationPhase::Completed
    ) && (entry.recorded_at.is_none() || entry.boot_id.is_none())
}

/// Whether the operation waits because a drain has used its time. Only a reboot waits there. Upgrades and removals fail.
pub(super) fn has_blocked_drain(operation: &TalosOperation) -> bool {
    let wait = operation
        .status
        .as_ref()
        .and_then(|status| status.wait.as_ref());
    wait.is_some_and(|wait| wait.reason == DRAIN_BLOCKED)
}

/// Returns the host name of a machine, or else the name of its object.
pub(super) fn called(entry: &MachineOperationStatus) -> String {
    entry.hostname.as_ref().unwrap_or(&entry.name).clone()
}

/// A new status, built step by step.
#[derive(Clone, Debug)]
pub(super) struct Draft {
    status: TalosOperationStatus,
    is_shutdown: bool,
    is_rollout: bool,
    is_paused: bool,
    consent: Consent,
    /// The steps of a rollout that need a drained machine.
    after_drain: Vec<Step>,
    generation: Option<i64>,
    now: Timestamp,
}

impl Draft {
    /// Starts from the current status of an operation.
    pub(super) fn of(operation: &TalosOperation, now: Timestamp) -> Self {
        let mut status = operation.status.clone().unwrap_or_default();
        status.observed_generation = operation.metadata.generation;
        let is_rollout = Kind::of(&operation.spec).is_rollout();
        let mut after_drain = if is_rollout {
            all_steps(&operation.spec)
        } else {
            Vec::new()
        };
        after_drain.retain(|step| step.purpose() == Purpose::Reboot || *step == Step::Install);
        Self {
            status,
            is_shutdown: Request::of(&operation.spec).is_shutdown(),
            is_rollout,
            is_paused: operation.spec.paused == Some(true),
            consent: Consent::of(operation),
            after_drain,
            generation: operation.metadata.generation,
            now,
        }
    }

    /// Begins a stage.
    pub(super) fn at_stage(mut self, stage: Option<&str>) -> Self {
        self.status.stage = stage.map(str::to_owned);
        self
    }

    /// Replaces the findings that hold the operation.
    pub(super) fn with_findings(mut self, findings: Vec<PreflightFinding>) -> Self {
        self.status.findings = findings;
        self
    }

    /// Records the host name of the control plane that a replacement removes.
    pub(super) fn set_replaced_hostname(&mut self, hostname: &str) {
        self.status.replaced_hostname = Some(bounded(hostname, HOSTNAME_MAX));
    }

    /// Records which machine boots a pending change first. `None` stands for the usual order.
    pub(super) fn set_reboot_order(&mut self, order: Option<RebootOrder>) {
        self.status.reboot_order = order;
    }

    /// Records how many machines a rollout expects.
    pub(super) fn set_expected_machines(&mut self, count: Option<i32>) {
        self.status.expected_machines = count;
    }

    /// Returns the name of the current stage.
    pub(super) fn stage(&self) -> Option<&str> {
        self.status.stage.as_deref()
    }

    /// Whether the rollout ends only when storage is no worse than before it.
    pub(super) fn awaits_storage(&self) -> bool {
        self.status.known_storage_problems.is_some()
    }

    /// Returns the status to write, with the conditions that follow from its fields.
    pub(super) fn finish(mut self) -> TalosOperationStatus {
        if !self.status.machines.iter().any(pull::awaits_retry) {
            self.clear(PULL_KEEPS_FAILING);
        }
        if let Some(hostname) = self.status.replaced_hostname.clone() {
            self.set(REPLACES, true, REPLACES, &hostname);
        }
        self.end_delivery_requests();
        self.derive_worker_first();
        manual_action::forget_passed_window(&mut self.status);
        self.derive_needs_manual_action();
        self.status
    }

    /// A change stays staged only while its reboot is the next thing to happen [send-with-reboot].
    fn end_delivery_requests(&mut self) {
        let is_running = self.status.phase == OperationPhase::InProgress && !self.is_paused;
        for entry in &mut self.status.machines {
            let is_next = is_running
                && entry.failed.is_none()
                && entry.step.as_deref() == Some(Step::Reboot.id());
            if entry.delivery_request.take_if(|_| !is_next).is_some() {
                entry.message.take_if(|text| text == delivery::STAGING);
            }
        }
    }

    fn derive_worker_first(&mut self) {
        match self.status.reboot_order {
            Some(RebootOrder::WorkerFirst) => {
                let text = "a worker boots the pending change before the control planes";
                self.set(WORKER_FIRST, true, WORKER_FIRST, text);
            }
            Some(RebootOrder::ControlPlaneFirst) => {
                let text =
                    "the worker cannot go first, so a control plane boots the pending change first";
                self.set(WORKER_FIRST, false, DRAIN_BLOCKED, text);
            }
            None => self.clear(WORKER_FIRST),
        }
    }

    fn derive_needs_manual_action(&mut self) {
        let Some((cause, message)) = manual_action::wording(&self.status) else {
            self.clear(NEEDS_MANUAL_ACTION);
            return;
        };
        // A new cause gets a new `lastTransitionTime`.
        self.status
            .conditions
            .retain(|stored| stored.type_ != NEEDS_MANUAL_ACTION || stored.reason == cause);
        self.set(NEEDS_MANUAL_ACTION, true, &cause, &message);
    }

    /// Returns a report that writes the status.
    pub(super) fn report(self, next: Next) -> Report {
        Report {
            status: Some(self.finish()),
            next,
        }
    }

    /// Returns the entry of a machine, and adds it if there is none.
    pub(super) fn machine(&mut self, name: &str) -> &mut MachineOperationStatus {
        let machines = &mut self.status.machines;
        let at = machines.iter().position(|it| it.name == name);
        let at = at.unwrap_or_else(|| {
            machines.push(MachineOperationStatus {
                name: name.to_owned(),
                attempt: Some(1),
                started_at: Some(Time(self.now)),
                ..MachineOperationStatus::default()
            });
            machines.len() - 1
        });
        &mut machines[at]
    }

    /// Returns the entries of all machines.
    pub(super) fn machines(&mut self) -> &mut Vec<MachineOperationStatus> {
        &mut self.status.machines
    }

    /// Returns a report that says why the next step cannot be made.
    pub(super) fn report_halt(self, halt: Halt, settings: &Settings) -> Report {
        let next = match halt {
            Halt::Wait(_) => Next::After(settings.recheck),
            Halt::Fail(_) => Next::OnEvent,
        };
        self.halted(halt).report(next)
    }

    /// Reports why the next step cannot be made.
    pub(super) fn halted(self, halt: Halt) -> Self {
        match halt {
            Halt::Wait(wait) => self.waiting(&wait),
            Halt::Fail(why) => self.failed(&why),
        }
    }

    /// "`Paused` without `failureReason`": the operation goes on by itself. One that has not begun stays `Pending` while it is a copy.
    fn waiting(mut self, wait: &Wait) -> Self {
        if wait.reason != reason::COPIED {
            self.status.phase = OperationPhase::Paused;
        }
        if let Some(missed) = manual_action::missed_window(&self.status, wait, self.now) {
            self.status.missed_window = Some(Box::new(missed));
        }
        self.clear(FAILED);
        self.drain_again();
        pull::clear_outdated_status(&mut self.status, wait.reason);
        if self
            .status
            .machines
            .iter()
            .any(|entry| pull::has_failed_too_long(entry, self.now))
        {
            self.set(PULL_KEEPS_FAILING, true, wait.reason, &wait.message);
        }
        // A wait for a window, a shutdown or the end of a pause does not count towards the limit
        // of a step.
        let is_paused = PAUSE_REASONS.contains(&wait.cause);
        for machine in &mut self.status.machines {
            let restarts =
                self.is_rollout || is_paused || machine.step.as_deref() == Some(Step::Join.id());
            // A drain that is blocked has used its time.
            if restarts
                && wait.reason != DRAIN_BLOCKED
                && machine.phase == MachineOperationPhase::InProgress
                && machine.recorded_at.is_none()
            {
                machine.started_at = None;
            }
        }
        // The time of the condition is the start of a wait with a limit.
        let is_limited = self.consent.has_time_limit(wait.reason);
        let conditions = &mut self.status.conditions;
        conditions
            .retain(|one| one.type_ != WAITING || self.consent.is_limited_wait(one) == is_limited);
        let record = manual_action::record(&self.status, wait, self.now);
        self.status.wait = Some(Box::new(record));
        self.set(WAITING, true, wait.reason, &wait.message);
        self.set(COMPLETE, false, wait.reason, &wait.message);
        self
    }

    /// Pauses the operation until a person resumes it. The machine stays `InProgress`, so that a retry continues with it (record 0095).
    pub(super) fn failed(mut self, why: &str) -> Self {
        let why = shorten(why, FAILURE_MAX);
        self.status.phase = OperationPhase::Paused;
        self.end_wait();
        self.set(FAILED, true, reason::STEP_FAILED, &why);
        self.set(COMPLETE, false, reason::STEP_FAILED, &why);
        self.status.failure_reason = Some(why);
        self
    }

    /// Begins another attempt for the machines whose step failed. What was recorded for them is compared with what they run then.
    pub(super) fn retried(mut self) -> Self {
        let now = Some(Time(self.now));
        self.status.last_retry.clone_from(&now);
        for machine in &mut self.status.machines {
            match machine.phase {
                MachineOperationPhase::InProgress => {}
                // It may have rebooted before the person resumed the operation.
                MachineOperationPhase::Pending => {
                    machine.boot_id = None;
                    pull::restart_steps(machine);
                    continue;
                }
                _ => continue,
            }
            machine.attempt = Some(machine.attempt.unwrap_or(1).saturating_add(1));
            machine.started_at.clone_from(&now);
            machine.recorded_at = None;
            machine.accepted_at = None;
            machine.refusals = None;
            machine.failed = None;
            machine.stopped_at = None;
            machine.returned_unhealthy = false;
            machine.message = None;
        }
        self.drain_again();
        self.running(reason::IN_PROGRESS, "the step that failed runs again")
    }

    /// While a rollout is paused, other requests may uncordon its machines. So it drains them again before it stops them.
    fn drain_again(&mut self) {
        for machine in &mut self.status.machines {
            if self
                .after_drain
                .iter()
                .any(|step| machine.step.as_deref() == Some(step.id()))
                && machine.cordoned.is_some()
                && machine.recorded_at.is_none()
            {
                machine.step = Some(Step::Drain.id().to_owned());
            }
        }
    }

    /// Sets the version before an upgrade.
    pub(super) fn set_from_version(&mut self, version: Option<String>) {
        self.status.from_version = version;
    }

    /// Reports the current step.
    pub(super) fn running(mut self, reason: &str, message: &str) -> Self {
        self.status.phase = OperationPhase::InProgress;
        self.status.failure_reason = None;
        self.status.started_at.get_or_insert(Time(self.now));
        self.end_wait();
        self.clear(FAILED);
        self.set(COMPLETE, false, reason, &self.with_unmanaged(message));
        self.marked()
    }

    fn with_unmanaged(&self, message: &str) -> String {
        let mut conditions = self.status.conditions.iter();
        let left = conditions.find(|one| one.type_ == UNMANAGED_NODES);
        let left = left.map(|left| format!(". {}", left.message));
        shorten(&format!("{message}{}", left.unwrap_or_default()), LINE_MAX)
    }

    /// Names the Nodes that a shutdown leaves running. Each later step repeats them.
    pub(super) fn unmanaged(&mut self, nodes: &[String]) {
        if !nodes.is_empty() {
            let text = format!(
                "These Nodes have no approved TalosMachine, and Ichor does not stop them: {}",
                listed(nodes)
            );
            self.set(
                UNMANAGED_NODES,
                true,
                reason::SHUTTING_DOWN,
                &shorten(&text, LINE_MAX),
            );
        }
    }

    /// Names the machines that a shutdown has passed over. Each sentence has a full stop before it.
    pub(super) fn not_asked(&self) -> String {
        let mut text = String::new();
        for (phase, title) in [
            (
                MachineOperationPhase::Stopped,
                ". Not asked to shut down, so still running unless already off: ",
            ),
            (
                MachineOperationPhase::Completed,
                ". Not asked to shut down, and running now: ",
            ),
        ] {
            let entries = self.status.machines.iter();
            let names: Vec<String> = entries
                .filter(|entry| entry.phase == phase && was_not_asked(entry))
                .map(called)
                .collect();
            if !names.is_empty() {
                text.extend([title, &listed(&names)]);
            }
        }
        text
    }

    /// Reports that the shutdown sends nothing more. `late` names the machines that keep running. This is stored before the last requests are
    /// sent, and the API server may stop before a response can be stored, so it must not say that a machine is off.
    pub(super) fn shut_down(self, late: Option<&str>) -> Self {
        let all = self.status.machines.len();
        let asked = self
            .status
            .machines
            .iter()
            .filter(|entry| !was_not_asked(entry))
            .count();
        let summary = format!(
            "{asked} of {all} machines were asked to shut down, and the operation completes when all {all} run again"
        );
        let message = &format!("{}{}", late.unwrap_or(&summary), self.not_asked());
        let mut draft = self.running(reason::SHUT_DOWN, message);
        draft.status.phase = OperationPhase::ShutDown;
        draft.set(
            SHUTDOWN,
            true,
            reason::SHUT_DOWN,
            &draft.with_unmanaged(message),
        );
        draft
    }

    /// A request of the last stage of a shutdown was certainly not carried out, so it is sent again.
    pub(super) fn asks_again(mut self) -> Self {
        self.status.phase = OperationPhase::InProgress;
        self.marked()
    }

    /// Ends the operation. `result` says what is left to do.
    pub(super) fn completed(self, result: &str) -> Self {
        self.ended(None, result)
    }

    /// Ends the operation before it has done all its work.
    pub(super) fn ended_early(self, why: EarlyEnd, result: &str) -> Self {
        self.ended(Some(why), result)
    }

    fn ended(mut self, early: Option<EarlyEnd>, result: &str) -> Self {
        let reason = match early {
            None => reason::COMPLETED,
            Some(EarlyEnd::Withdrawn) => reason::WITHDRAWN,
            Some(EarlyEnd::ShutdownIncomplete) => reason::SHUTDOWN_INCOMPLETE,
        };
        self.status.ended_early = early;
        self.status.phase = OperationPhase::Completed;
        self.status.completed_at.get_or_insert(Time(self.now));
        self.status.known_storage_problems = None;
        self.status.findings.clear();
        self.status.failure_reason = None;
        self.end_wait();
        self.clear(FAILED);
        self.set(COMPLETE, true, reason, result);
        if self.is_shutdown {
            self.clear(UNMANAGED_NODES);
            self.set(SHUTDOWN, false, reason, result);
        }
        self
    }

    /// The condition `Shutdown` is true from the first step until all machines are back (record 0067, decision 4).
    fn marked(mut self) -> Self {
        if self.is_shutdown {
            let text = "other disruptive operations on the cluster must wait";
            self.set(SHUTDOWN, true, reason::SHUTTING_DOWN, text);
        }
        self
    }

    fn end_wait(&mut self) {
        self.status.wait = None;
        self.clear(WAITING);
    }

    fn set(&mut self, kind: &str, status: bool, reason: &str, message: &str) {
        let (generation, now) = (self.generation, self.now);
        let conditions = &mut self.status.conditions;
        condition(conditions, kind, status, reason, message, generation, now);
    }

    fn clear(&mut self, kind: &str) {
        let conditions = &mut self.status.conditions;
        conditions.retain(|condition| condition.type_ != kind);
    }
}
