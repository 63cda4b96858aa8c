//! Reads the state of a machine's last change from its status.

use super::tries::{has_failed_try, is_trying};
use crate::config::risks::change;
use crate::node::membership::condition_of;
use crate::support::earlier;
use ichor_crds::conditions::{CHANGE_FAILED, FAILED_PATCHES, change as reason};
use ichor_crds::{Acceptance, RiskyChange, TalosMachine, UnprovenChange};
use kube::ResourceExt as _;

/// Where the last change of a machine stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeState {
    /// The machine has been healthy with it.
    Settled,
    /// It is recorded, but may not have arrived.
    Unanswered,
    /// Talos reverts it unless Ichor confirms it.
    Trying,
    /// It takes effect at the next boot.
    Staged,
    /// The machine runs it, and has yet to stay healthy.
    Settling,
    /// It reaches no other machine.
    Failed(Failure),
    /// It has failed, but holds no other machine any more.
    Released(Release),
}

/// How a change has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// Talos or a person has taken it back.
    Undone,
    /// The machine answers, but does not work.
    Unhealthy,
    /// The machine does not answer.
    Lost,
}

/// Why a failed change holds nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Release {
    /// The objects of its machine have no part of it any more.
    Corrected,
    /// A person has accepted `tryAgain`.
    Accepted,
}

impl ChangeState {
    /// Reads the status of a machine.
    pub fn of(machine: &TalosMachine) -> Self {
        match condition_of(machine, CHANGE_FAILED).map(|verdict| verdict.reason.as_str()) {
            Some(reason::CORRECTED) => return Self::Released(Release::Corrected),
            Some(reason::ACCEPTED) => return Self::Released(Release::Accepted),
            Some(reason::UNDONE) => return Self::Failed(Failure::Undone),
            Some(reason::LOST) => return Self::Failed(Failure::Lost),
            Some(reason::RETRYING) | None => {}
            Some(_) => return Self::Failed(Failure::Unhealthy),
        }
        let boot = machine
            .status
            .as_ref()
            .and_then(|status| status.boot_id.as_ref());
        match unproven(machine) {
            _ if is_trying(machine) => Self::Trying,
            None => Self::Settled,
            Some(record) if record.undone == Some(true) || has_failed_try(machine) => {
                Self::Failed(Failure::Undone)
            }
            Some(record) if record.replaces.is_some() => Self::Unanswered,
            Some(record) if boot.is_some() && record.staged_on.as_ref() == boot => Self::Staged,
            Some(_) => Self::Settling,
        }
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

/// Returns the record of the change with which a machine has not been healthy yet.
pub(super) fn unproven(machine: &TalosMachine) -> Option<&UnprovenChange> {
    machine.status.as_ref()?.unproven_change.as_deref()
}

/// Whether a release up to 0.5.0 has released the change.
pub(super) fn was_corrected_in_part(machine: &TalosMachine) -> bool {
    condition_of(machine, CHANGE_FAILED)
        .is_some_and(|verdict| earlier::is_partial_correction(&verdict.message))
}

/// Returns the names of the patches that still have parts of the failed change.
pub fn failed_patches(machine: &TalosMachine) -> impl Iterator<Item = &str> {
    let listed = condition_of(machine, FAILED_PATCHES).into_iter();
    listed.flat_map(|condition| condition.message.split(", "))
}

/// Returns the acceptance that releases that change. The next attempt has another time, and so needs another acceptance.
pub(super) fn try_again(machine: &TalosMachine) -> Option<RiskyChange> {
    let record = unproven(machine)?;
    let at = record.recorded_at.as_ref()?.0;
    // All machines stage a change in the same second, and the consent must not cover the next one that fails.
    let value = if record.staged_on.is_some() {
        format!("{at} on {}", machine.name_any())
    } else {
        at.to_string()
    };
    Some(change(Acceptance::TRY_AGAIN, &value, None))
}
