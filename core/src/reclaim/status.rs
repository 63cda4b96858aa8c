//! Builds the status of a MachineReclaim.

use super::facts::Facts;
use super::rules::Assessment;
use super::step::{Consent, Ending, machine_answers};
use super::tries;
use crate::common::text::{LINE_MAX, lines, shorten};
use crate::talos::calls::{Answer, NotCarriedOut};
use crate::talos::halt::Wait;
use ichor_crds::conditions::reclaim as reason;
use ichor_crds::conditions::{COMPLETE, FAILED, OVERDUE, UUID_MISMATCH, WAITING};
use ichor_crds::text::quoted;
use ichor_crds::{
    MachineReclaim, MachineReclaimStatus, ReclaimPhase, ReclaimProgress, ResetRecord, condition,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use std::time::Duration;

/// Maximum length of the result in the CRD.
const RESULT_MAX: usize = 2048;

/// A new status, built step by step.
#[derive(Clone, Debug)]
pub struct Draft {
    status: MachineReclaimStatus,
    generation: Option<i64>,
    now: Timestamp,
}

impl Draft {
    /// Starts from the current status of a request.
    pub fn of(request: &MachineReclaim, now: Timestamp) -> Self {
        let mut status = request.status.clone().unwrap_or_default();
        status.observed_generation = request.metadata.generation;
        Self {
            status,
            generation: request.metadata.generation,
            now,
        }
    }

    /// Returns the status to write.
    pub fn finish(self) -> MachineReclaimStatus {
        self.status
    }

    /// Reports that the request waits for something that time can fix.
    #[must_use]
    pub fn waiting(mut self, wait: &Wait) -> Self {
        // The transition time of the condition shows since when the machine has answered.
        let answers = machine_answers(wait.reason);
        if waits_for(&self.status).is_some_and(|known| machine_answers(known) != answers) {
            self.clear(WAITING);
        }
        self.clear(UUID_MISMATCH);
        self.set(WAITING, true, wait.reason, &wait.message);
        self.running()
    }

    /// Reports that the machine is being inspected.
    #[must_use]
    pub(crate) fn inspecting(mut self) -> Self {
        if self.status.phase == ReclaimPhase::Pending {
            self.status.phase = ReclaimPhase::Inspecting;
        }
        self.running()
    }

    /// Stores the inspection and its assessment.
    #[must_use]
    pub fn inspected(mut self, facts: &Facts, assessment: &Assessment) -> Self {
        let mut fresh = facts.inspection.clone();
        fresh.warnings = lines(&assessment.warnings);
        fresh.refusals = lines(&assessment.refusals);
        fresh
            .cluster_name_needed
            .clone_from(&assessment.cluster_name_needed);
        fresh.graceful = Some(assessment.graceful);
        fresh.force = assessment.force.then_some(true);
        fresh.inspected_at = Some(Time(self.now));
        self.status.inspection = Some(fresh);
        self
    }

    /// Reports what a person still has to type.
    #[must_use]
    pub(crate) fn awaiting(mut self, consent: &Consent) -> Self {
        self.status.phase = ReclaimPhase::AwaitingConfirmation;
        let message = match consent {
            Consent::Missing => "type the machine's UUID into spec.confirmUUID to wipe it".to_owned(),
            Consent::WrongUuid => {
                "spec.confirmUUID is not this machine's UUID; type the one that status.inspection shows".to_owned()
            }
            Consent::ClusterName(name) => {
                format!("type the name of the cluster, {}, into spec.confirmClusterName, because only force allows this wipe", quoted(name, 253))
            }
            Consent::Given => String::new(),
        };
        if *consent == Consent::WrongUuid {
            self.set(UUID_MISMATCH, true, reason::UUID_MISMATCH, &message);
        } else {
            self.clear(UUID_MISMATCH);
        }
        self.set(WAITING, true, reason::AWAITING_CONFIRMATION, &message);
        self.running()
    }

    /// Stores the time at which the consent was complete. A time that is already stored does not change.
    #[must_use]
    pub(crate) fn consented(mut self, since: Timestamp) -> Self {
        self.status.consented_at.get_or_insert(Time(since));
        self.clear(UUID_MISMATCH);
        self.clear(WAITING);
        self.running()
    }

    /// Adds the record of the reset, which will be sent next. It already counts as a try.
    #[must_use]
    pub fn recorded(mut self, record: ResetRecord) -> Self {
        self.status.tries = Some(tries::recorded(self.status.tries.as_ref()));
        self.status.reset = Some(record);
        self.status.phase = ReclaimPhase::Resetting;
        self.clear(UUID_MISMATCH);
        self.clear(WAITING);
        self.running()
    }

    /// Stores that Talos accepted the reset.
    #[must_use]
    fn accepted(mut self) -> Self {
        if let Some(record) = &mut self.status.reset {
            record.accepted_at.get_or_insert(Time(self.now));
        }
        self
    }

    /// Stores the answer to the reset. If the answer was lost, the record stays as it is.
    #[must_use]
    pub fn answered(self, answer: &Answer, recheck: Duration) -> Self {
        match answer {
            Answer::Accepted => self.accepted(),
            Answer::NotCarriedOut { cause, why } => self.not_carried_out(*cause, why, recheck),
            Answer::Unknown => self,
        }
    }

    /// Removes the record of a reset that was certainly not carried out [keep-uncertain-records], and updates the tries.
    #[must_use]
    fn not_carried_out(mut self, cause: NotCarriedOut, why: &str, recheck: Duration) -> Self {
        let why = shorten(why, LINE_MAX);
        let tries = self.status.tries.as_ref();
        let back = tries::taken_back(tries, cause, &why, self.now, recheck);
        self.status.tries = Some(back.tries);
        self.status.reset = None;
        self.status.progress = None;
        self.status.phase = ReclaimPhase::AwaitingConfirmation;
        match &back.ending {
            Some(ending) => self.ended(ending),
            None => self.waiting(&back.wait),
        }
    }

    /// Stores the result of checking the machine after the record.
    #[must_use]
    pub(crate) fn watched(mut self, progress: ReclaimProgress, overdue: Option<&str>) -> Self {
        let stopped = progress.stopped_at.is_some();
        self.status.phase = if stopped {
            ReclaimPhase::AwaitingMaintenance
        } else {
            ReclaimPhase::Resetting
        };
        if progress != ReclaimProgress::default() {
            self.status.progress = Some(progress);
        }
        if let Some(seen) = overdue {
            let message = self.overdue_message(seen);
            self.set(OVERDUE, true, reason::OVERDUE, &message);
        }
        self.clear(WAITING);
        self.running()
    }

    /// Describes the reset of a machine that has not returned: what was sent, and when [every-wait-ends].
    fn overdue_message(&self, seen: &str) -> String {
        let record = self.status.reset.as_ref();
        let kind = if record.is_some_and(|record| record.graceful) {
            "graceful"
        } else {
            "ungraceful"
        };
        let at = record
            .and_then(|record| record.recorded_at.as_ref())
            .map_or(self.now, |at| at.0);
        let answer = match record.and_then(|record| record.accepted_at.as_ref()) {
            Some(_) => "Talos accepted the request",
            None => "It is not known whether Talos accepted the request",
        };
        format!(
            "Ichor requested a {kind} reset at {at}, but the machine is not back in maintenance mode: {seen}. {answer}. Ichor keeps looking"
        )
    }

    /// Ends the request.
    #[must_use]
    pub fn ended(mut self, ending: &Ending) -> Self {
        self.status.phase = ending.phase;
        let result = shorten(&ending.result, RESULT_MAX);
        self.status.completed_at.get_or_insert(Time(self.now));
        self.clear(WAITING);
        self.clear(UUID_MISMATCH);
        let done = ending.phase == ReclaimPhase::Done;
        if done {
            self.clear(OVERDUE);
        } else {
            self.set(FAILED, true, ending.reason, &result);
        }
        self.set(COMPLETE, done, ending.reason, &result);
        self.status.result = Some(result);
        self
    }

    /// Sets `Complete` from the start, so that `kubectl wait --for=condition=Complete` works.
    fn running(mut self) -> Self {
        let waiting = waits_for(&self.status).map(str::to_owned);
        let (reason, message) = match self.status.phase {
            ReclaimPhase::Resetting => (reason::RESETTING, "the reset is recorded"),
            ReclaimPhase::AwaitingMaintenance => (
                reason::AWAITING_MAINTENANCE,
                "Ichor waits until the machine is back in maintenance mode",
            ),
            ReclaimPhase::AwaitingConfirmation => match waiting.as_deref() {
                None if self.status.consented_at.is_some() => (
                    reason::INSPECTING,
                    "the wipe is confirmed, and Ichor inspects the machine again before the reset",
                ),
                None | Some(reason::AWAITING_CONFIRMATION) => (
                    reason::AWAITING_CONFIRMATION,
                    "the wipe must be confirmed; see the condition Waiting",
                ),
                // The person has consented, and the request waits for something else.
                Some(other) => (other, "the reset waits; see the condition Waiting"),
            },
            _ => (
                reason::INSPECTING,
                "Ichor has not inspected the machine yet",
            ),
        };
        self.set(COMPLETE, false, reason, message);
        self
    }

    fn set(&mut self, kind: &str, status: bool, reason: &str, message: &str) {
        condition(
            &mut self.status.conditions,
            kind,
            status,
            reason,
            message,
            self.generation,
            self.now,
        );
    }

    fn clear(&mut self, kind: &str) {
        self.status
            .conditions
            .retain(|condition| condition.type_ != kind);
    }
}

/// Returns the reason of the condition Waiting.
pub(super) fn waits_for(status: &MachineReclaimStatus) -> Option<&str> {
    let mut all = status.conditions.iter();
    let waiting = all.find(|condition| condition.type_ == WAITING);
    waiting.map(|condition| condition.reason.as_str())
}

#[cfg(test)]
#[path = "status_tests.rs"]
mod tests;
