//! Derives from a machine's status where its last change stands: on its way, proven, failed or
//! released.

use super::{LastChange, is_open};
use ichor_crds::{TalosMachine, Verdict};

/// Where the last change of a machine stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeState {
    /// The machine has been healthy with the change.
    Settled,
    /// The change is recorded, but may not have arrived.
    Unanswered,
    /// Talos reverts the change unless Ichor confirms it.
    Trying,
    /// The change takes effect at the next boot.
    Staged,
    /// The machine runs the change, and has yet to stay healthy.
    Settling,
    /// The change reaches no other machine.
    Failed(Failure),
    /// The change has failed, but holds no other machine any more.
    Released(Release),
}

/// How a change has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// Talos or a person has taken the change back.
    Undone,
    /// The machine responds, but does not work.
    Unhealthy,
    /// The machine does not respond.
    Lost,
}

impl From<Failure> for Verdict {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Undone => Self::Undone,
            Failure::Unhealthy => Self::Unhealthy,
            Failure::Lost => Self::Lost,
        }
    }
}

/// Why a failed change holds no other machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Release {
    /// The objects of its machine have no part of it any more.
    Corrected,
    /// A person has accepted `tryAgain`.
    Accepted,
}

impl LastChange {
    /// Returns the state. A failure or its release takes precedence over an open try.
    pub fn state(&self) -> ChangeState {
        match self.record.verdict() {
            Some(Verdict::Undone) => ChangeState::Failed(Failure::Undone),
            Some(Verdict::Unhealthy) => ChangeState::Failed(Failure::Unhealthy),
            Some(Verdict::Lost) => ChangeState::Failed(Failure::Lost),
            Some(Verdict::Corrected | Verdict::CorrectedInPart) => {
                ChangeState::Released(Release::Corrected)
            }
            Some(Verdict::Accepted) => ChangeState::Released(Release::Accepted),
            Some(Verdict::Retrying) | None => self.state_before_verdict(),
        }
    }

    fn state_before_verdict(&self) -> ChangeState {
        if self.tried.as_deref().is_some_and(is_open) {
            return ChangeState::Trying;
        }
        let Some(change) = self.unproven() else {
            return ChangeState::Settled;
        };
        // A confirmation removes `status.networkTry`. So a try that is still stored, but not open,
        // has missed its deadline, and Talos has reverted the change. That does not apply to a change
        // that was staged afterwards, unless it is inherited.
        let is_staged_after_try = self.is_on_staging_boot && !self.is_inherited;
        if change.is_undone || (self.tried.is_some() && !is_staged_after_try) {
            ChangeState::Failed(Failure::Undone)
        } else if change.replaces.is_some() {
            ChangeState::Unanswered
        } else if self.is_on_staging_boot {
            ChangeState::Staged
        } else {
            ChangeState::Settling
        }
    }
}

impl ChangeState {
    /// Returns the state in the status of a machine.
    pub fn of(machine: &TalosMachine) -> Self {
        LastChange::of(machine).state()
    }

    /// Whether the change has failed, even if it is released.
    pub fn is_judged(self) -> bool {
        matches!(self, Self::Failed(_) | Self::Released(_))
    }

    /// Returns the failure that holds other machines.
    pub fn failure(self) -> Option<Failure> {
        if let Self::Failed(failure) = self {
            Some(failure)
        } else {
            None
        }
    }
}
