//! Decides whether a trial has passed, has failed, or goes on. `docs/development/changes.md` has a
//! table of the outcomes.

use crate::machines::STATIC_PODS_SETTLES;
use crate::machines::change::defects::Usability;
use crate::machines::{Settings, Trial};
use std::time::Duration;

/// What is known about a trial after the latest reading of its machine.
#[derive(Clone, Copy, Debug)]
#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
pub(super) struct TrialFacts {
    /// Whether Talos may still revert the change.
    pub(super) has_open_try: bool,
    /// For how long the machine has been ready; `None` if it is not ready now.
    pub(super) ready_for: Option<Duration>,
    /// Whether the store may lack the record of the trial.
    pub(super) awaits_record: bool,
    /// Whether the latest readings leave open if the machine runs the change and can use it, and
    /// another reading may still show that.
    pub(super) awaits_evidence: bool,
    pub(super) usability: Usability,
    /// Time since the call, or since this process has resumed the trial.
    pub(super) age: Duration,
    /// Whether the change may not have been sent, so that it does not excuse a restart.
    pub(super) may_be_unsent: bool,
    /// Whether the machine responds, and runs a change of its static Pods that has no verdict.
    pub(super) restarts_static_pods: bool,
    /// Whether the machine changes on its own, and not in a batch.
    pub(super) is_alone: bool,
}

/// Where a trial stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TrialOutcome {
    /// The trial begins only when the try is confirmed.
    AwaitsConfirmation,
    /// The machine is ready. But without the record of the trial, nothing has read whether Talos
    /// can use the change.
    AwaitsRecord,
    /// The machine is ready. But Talos's log was not read, a check of the servers has failed, or the
    /// machine runs another configuration than Ichor has sent.
    AwaitsEvidence,
    /// The machine has been ready for the settle time.
    StayedReady,
    /// The machine is ready, but not for long enough.
    Settling,
    /// A controller of Talos cannot use the change.
    Unusable,
    /// A failed controller has not been seen to run with the change.
    AwaitsController,
    /// The machine is not ready, but a service such as the kubelet may only be restarting.
    Restarting,
    /// The machine is not ready, but its static Pods may only be restarting.
    RestartingStaticPods,
    /// The machine is not ready, and its time is up.
    NotReady,
}

/// Picks the outcome. The first rule that applies wins, so their order matters.
pub(super) fn judge_trial(facts: &TrialFacts, settle: Duration) -> TrialOutcome {
    if facts.has_open_try {
        return TrialOutcome::AwaitsConfirmation;
    }
    match (facts.ready_for, facts.usability) {
        (Some(_), _) if facts.awaits_record => TrialOutcome::AwaitsRecord,
        (Some(_), _) if facts.awaits_evidence => TrialOutcome::AwaitsEvidence,
        (Some(ready_for), _) if ready_for >= settle => TrialOutcome::StayedReady,
        (Some(_), _) => TrialOutcome::Settling,
        (None, Usability::Unusable) => TrialOutcome::Unusable,
        (None, Usability::Undecided) => TrialOutcome::AwaitsController,
        (None, Usability::Usable | Usability::Impaired) => {
            if facts.age < settle && !facts.may_be_unsent {
                TrialOutcome::Restarting
            } else if facts.restarts_static_pods && facts.age < settle * STATIC_PODS_SETTLES {
                TrialOutcome::RestartingStaticPods
            } else {
                TrialOutcome::NotReady
            }
        }
    }
}

impl TrialOutcome {
    /// Returns what the outcome means for the change, and when to read the machine again.
    pub(super) fn result(self, facts: &TrialFacts, settings: &Settings) -> Trial {
        match self {
            Self::StayedReady => Trial::Passed,
            Self::Unusable | Self::NotReady => Trial::Failed,
            // There may be thousands of workers, so they are not polled while they settle.
            Self::Settling if !facts.is_alone => Trial::Watched(
                settings
                    .settle
                    .saturating_sub(facts.ready_for.unwrap_or_default()),
            ),
            Self::AwaitsConfirmation
            | Self::AwaitsRecord
            | Self::AwaitsEvidence
            | Self::Settling
            | Self::AwaitsController
            | Self::Restarting
            | Self::RestartingStaticPods => Trial::Watched(settings.watch),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machines::tests::SETTINGS;
    use crate::machines::tests::transitions::{documented, variants};

    #[test]
    fn each_outcome_has_a_case_and_the_result_that_the_page_states() {
        let down = TrialFacts {
            has_open_try: false,
            ready_for: None,
            awaits_record: false,
            awaits_evidence: false,
            usability: Usability::Usable,
            age: SETTINGS.settle,
            may_be_unsent: false,
            restarts_static_pods: false,
            is_alone: true,
        };
        let ready = TrialFacts {
            ready_for: Some(SETTINGS.settle),
            ..down
        };
        let with = |mut facts: TrialFacts, edit: fn(&mut TrialFacts)| {
            edit(&mut facts);
            facts
        };
        let cases = [
            with(ready, |facts| facts.has_open_try = true),
            with(ready, |facts| facts.awaits_record = true),
            with(ready, |facts| facts.awaits_evidence = true),
            ready,
            with(ready, |facts| facts.ready_for = Some(Duration::ZERO)),
            with(down, |facts| facts.usability = Usability::Unusable),
            with(down, |facts| facts.usability = Usability::Undecided),
            with(down, |facts| facts.age = Duration::ZERO),
            with(down, |facts| facts.restarts_static_pods = true),
            down,
        ];
        let rows = documented("## The trial");
        let names: Vec<_> = rows.iter().map(|row| row.0).collect();
        assert_eq!(names, variants(include_str!("outcome.rs"), "TrialOutcome"));
        assert_eq!(rows.len(), cases.len());
        for (facts, row) in cases.iter().zip(rows) {
            let outcome = judge_trial(facts, SETTINGS.settle);
            let result = match outcome.result(facts, &SETTINGS) {
                Trial::Passed => "passes",
                Trial::Watched(_) => "goes on",
                Trial::Failed => "fails",
            };
            assert_eq!((format!("{outcome:?}").as_str(), result), row);
        }
    }
}
