//! Finds the machines that claim the parts of a change [one-test-at-a-time].
//!
//! A verdict may be late, or may not be stored. So a machine claims its recorded parts from the moment
//! at which it may have them, on its disk or running, until they are proven or have failed. `gate`
//! keeps claimed parts from all other machines.

pub use crate::machines::facts::claim::{ClaimEnd, PartClaim};

use super::proofs::Proofs;
use super::text::try_again;
use crate::MachineExt as _;
use crate::common::time::elapsed;
use crate::last_change::{ChangeState, Content, LastChange};
use crate::machines::SETTLES_PER_TRIAL;
use crate::talos::membership::{health, is_powered_off};
use ichor_crds::{MachineRole, StagePurpose, TalosCluster, TalosMachine, Verdict};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use std::time::Duration;

/// The durations after which a claim needs a person.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClaimLimits {
    /// The value of `--machine-settle-time`.
    pub settle: Duration,
    /// The value of `--machine-overdue`.
    pub overdue: Duration,
}

impl ClaimLimits {
    /// The defaults of the controller. The plan of a command assumes them.
    pub const DEFAULT: Self = Self {
        settle: Duration::from_mins(1),
        overdue: Duration::from_mins(30),
    };

    /// An operation waits a little longer before its drain. By then, the other machines have been read,
    /// and report their change as blocked, so that none is drained in vain.
    #[must_use]
    pub fn for_operations(self) -> Self {
        Self {
            overdue: self.overdue.saturating_add(SETTLES_PER_TRIAL * self.settle),
            ..self
        }
    }
}

/// Returns the claims of the approved `machines`, except those that a person has ended with `tryAgain`.
pub fn claims<'a>(
    machines: impl IntoIterator<Item = &'a TalosMachine>,
    cluster: &TalosCluster,
    now: Timestamp,
    limits: ClaimLimits,
) -> Vec<PartClaim> {
    machines
        .into_iter()
        .filter(|machine| machine.is_approved())
        .filter_map(|machine| PartClaim::of(machine, now, limits))
        .filter(|claim| {
            let consent = claim.consent.as_ref();
            consent.is_none_or(|entry| !cluster.spec.accept.contains(&entry.acceptance()))
        })
        .collect()
}

impl PartClaim {
    fn of(machine: &TalosMachine, now: Timestamp, limits: ClaimLimits) -> Option<Self> {
        let mut end = ClaimEnd::of(machine)?;
        let change = LastChange::of(machine).record.change?;
        // An edit that a sick machine gets delays its verdict.
        let since = [change.recorded_at, change.booted_at, machine.applied_at()];
        let age = since.into_iter().flatten().max().map(|at| elapsed(at, now));
        // A machine that does not return gets its verdict only after its operation has given up, which
        // by default also takes `overdue`.
        let limit = match change.staged_on {
            Some(_) => limits.overdue.saturating_add(limits.settle),
            None => limits.overdue,
        };
        let is_overdue = end != ClaimEnd::Reboot && age.is_some_and(|age| age >= limit);
        if is_overdue || is_powered_off(machine) {
            end = ClaimEnd::Person;
        }
        Some(Self {
            machine: machine.name_any(),
            label: machine.label(),
            role: machine.spec.role,
            places: change.content.places(),
            content: change.content,
            end,
            consent: try_again(machine),
        })
    }

    /// Leaves out the parts that need no test before a machine with this role gets them. Either a
    /// machine with that role has proven them, or the claim could prove nothing new. Returns `None` if no
    /// part is left.
    pub fn against(&self, role: Option<MachineRole>, proofs: &Proofs) -> Option<Self> {
        let content = proofs.unproven(&proofs.unproven(&self.content, role), self.role);
        let places = proofs.unproven_places(&proofs.unproven_places(&self.places, role), self.role);
        (!content.is_empty()).then(|| Self {
            content,
            places,
            ..self.clone()
        })
    }

    /// Whether the pending change of another machine has a claimed part, or a value at a claimed place.
    pub(crate) fn covers(&self, pending: &Content) -> bool {
        self.content.overlaps(pending) || self.places.has_place_of(pending.places().parts())
    }

    /// Whether the claim ends without a person.
    pub fn ends_by_itself(&self) -> bool {
        match self.end {
            ClaimEnd::Trial | ClaimEnd::Verdict => true,
            ClaimEnd::Reboot | ClaimEnd::Person => false,
        }
    }

    /// Says what other machines wait for.
    pub fn describe(&self) -> String {
        let name = &self.label;
        match self.end {
            ClaimEnd::Trial | ClaimEnd::Verdict => {
                format!("machine {name} must first stay healthy with the same change")
            }
            ClaimEnd::Reboot => {
                format!("machine {name} must first boot the correction of its failed change")
            }
            ClaimEnd::Person => format!(
                "machine {name} has the same change, and Ichor cannot tell whether it works there"
            ),
        }
    }
}

impl ClaimEnd {
    /// Returns what ends the claim of a machine, without any time limit. `None` if it claims nothing.
    pub(crate) fn of(machine: &TalosMachine) -> Option<Self> {
        let last = LastChange::of(machine);
        let fault = Fault::of(machine, &last)?;
        let is_correction = last.has_verdict();
        if fault == Fault::OlderThanChange && !is_correction {
            return None;
        }
        let is_in_doubt = is_correction || fault == Fault::New;
        match last.state() {
            ChangeState::Settled | ChangeState::Failed(_) | ChangeState::Released(_) => None,
            ChangeState::Staged => {
                let has_request = machine.status.iter().any(|it| it.delivery.is_some());
                match last.stage_purpose()? {
                    StagePurpose::Repair if !has_request => Some(Self::Reboot),
                    StagePurpose::Repair | StagePurpose::Reboot => Some(Self::Verdict),
                    StagePurpose::Accepted => None,
                }
            }
            ChangeState::Settling if last.was_staged() => Some(Self::Verdict),
            state @ (ChangeState::Unanswered | ChangeState::Trying | ChangeState::Settling) => {
                match &last.trial {
                    // The workers of a batch get a change that has already passed on another machine.
                    Some(trial) => {
                        (trial.alone == Some(true) || is_in_doubt).then_some(Self::Trial)
                    }
                    // The trial has passed, or the call was not sent.
                    None => (state == ChangeState::Trying || is_in_doubt).then_some(Self::Verdict),
                }
            }
        }
    }
}

/// What the health of a machine says about its recorded change.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fault {
    None,
    /// The machine has fallen sick since its change was recorded.
    New,
    OlderThanChange,
}

impl Fault {
    /// Returns `None` if the machine has no recorded change.
    fn of(machine: &TalosMachine, last: &LastChange) -> Option<Self> {
        let change = last.unproven()?;
        Some(
            match health(machine).filter(|health| !health.is_healthy()) {
                None => Self::None,
                Some(health) if change.may_explain_fault_since(health.since.0) => Self::New,
                Some(_) => Self::OlderThanChange,
            },
        )
    }
}

/// Whether a machine has booted its change and is unhealthy, so that its verdict is about to come.
pub(crate) fn is_failing_after_boot(machine: &TalosMachine) -> bool {
    let last = LastChange::of(machine);
    let is_blamed = match Fault::of(machine, &last) {
        Some(Fault::New) => true,
        Some(Fault::OlderThanChange) => last.has_verdict(),
        Some(Fault::None) | None => false,
    };
    is_blamed
        && last.was_staged()
        && last.state() == ChangeState::Settling
        && !is_powered_off(machine)
}

/// Whether the change of a machine has no verdict, but is likely to be bad. It has sickened the machine
/// with its boot, or is the correction of a failed change that is on trial.
pub(super) fn is_suspect(machine: &TalosMachine) -> bool {
    let last = LastChange::of(machine);
    let is_retried = last.record.verdict() == Some(Verdict::Retrying)
        && !last.was_staged()
        && ClaimEnd::of(machine).is_some();
    is_retried || is_failing_after_boot(machine)
}

/// Whether an update of a TalosMachine, from `before` to `now`, begins, changes or ends its claim.
pub fn affects_claim(before: &TalosMachine, now: &TalosMachine) -> bool {
    ClaimEnd::of(before) != ClaimEnd::of(now)
}
