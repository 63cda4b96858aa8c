//! Finds the machines that are testing a change [one-test-at-a-time].
//!
//! A verdict may be late, or may not be stored. So a part is kept from other machines from the
//! moment at which one machine may run it, until that machine has a verdict. This file says when a
//! machine tests its recorded parts. `change::gate` holds updates and first configurations for such a test,
//! and `operations::preflight` holds reboots.

use crate::MachineExt as _;
use crate::common::time::elapsed;
use crate::last_change::{ChangeState, Content, LastChange, Unproven};
use crate::talos::membership::{health, is_powered_off};
use ichor_crds::{HealthState, MachineRole, TalosMachine, Verdict};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use std::time::Duration;

/// Number of settle times in which a trial ends, if it can only pass.
pub(crate) const SETTLES_PER_TRIAL: u32 = 3;
/// Number of settle times in which the static Pods restart. The API server needs about a minute,
/// and the other two then wait in a back-off.
pub(crate) const STATIC_PODS_SETTLES: u32 = 4;

/// A change that one machine runs, or is about to run, and that has no verdict yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpenTest {
    /// The name of the TalosMachine.
    pub machine: String,
    /// The name of the machine for messages.
    pub label: String,
    /// The role of the machine.
    pub role: Option<MachineRole>,
    /// The recorded parts of the change.
    pub content: Content,
    /// How the machine tests them.
    pub phase: Phase,
    /// Whether the time limit has passed. Only a `Retrial` is still open then.
    pub is_overdue: bool,
    /// Whether an operation has found the machine healthy since its status began to show a fault. That
    /// fault is then the reboot itself, and no further reboot waits for the status to catch up.
    pub has_returned: bool,
}

/// How a machine tests its change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// The change has taken effect at once, and the rollout watches the machine.
    Trial,
    /// The same for the correction of a failed change.
    Retrial,
    /// The call with such a correction was lost, and will be repeated.
    BeforeRetrial,
    /// An operation has the machine in progress, and is going to reboot it into the change.
    BeforeBoot,
    /// The machine has booted the change and is healthy, but not for long enough.
    HealthyAfterBoot,
    /// The machine was healthy when it staged the change, has booted it, and is unhealthy.
    SickAfterBoot,
    /// The machine is rebooting, silent or unhealthy, and may run the change.
    Down,
}

/// How far an operation has got with the reboot of a machine into its recorded change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reboot {
    /// The steps of the machine began at this time.
    Begun(Timestamp),
    /// The call was recorded at this time.
    Requested(Timestamp),
    /// The machine is back, and the operation has gone on.
    Passed {
        /// When the operation has found the machine healthy; `None` if it has not.
        healthy_at: Option<Timestamp>,
    },
}

/// The durations after which a test without a verdict holds nothing any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TestLimits {
    /// The value of `--machine-settle-time`.
    pub settle: Duration,
    /// The value of `--machine-overdue`.
    pub overdue: Duration,
}

impl TestLimits {
    /// The defaults of the controller. The plan of a command assumes them.
    pub const DEFAULT: Self = Self {
        settle: Duration::from_mins(1),
        overdue: Duration::from_mins(30),
    };

    /// Returns the limits for a process that has been the leader for this long. A new leader first
    /// needs time for its verdicts, however old a test is. The tested change may have stopped its
    /// predecessor, for hours.
    #[must_use]
    pub fn after_leading_for(self, time: Duration) -> Self {
        if time < SETTLES_PER_TRIAL * self.settle {
            Self {
                overdue: Duration::MAX,
                ..self
            }
        } else {
            self
        }
    }
}

impl OpenTest {
    /// Returns what a machine tests now. `reboot` comes from the operations, which know of a reboot
    /// before the status of the machine shows it.
    pub fn of(
        machine: &TalosMachine,
        reboot: Option<Reboot>,
        now: Timestamp,
        limits: TestLimits,
    ) -> Option<Self> {
        let last = LastChange::of(machine);
        let change = last.unproven()?;
        if last.state().is_judged() {
            return None;
        }
        let mut in_status = sign_in_status(machine, &last);
        let in_operation = match reboot {
            Some(Reboot::Begun(since)) => Some(Sign::new(Phase::BeforeBoot, since)),
            Some(Reboot::Requested(since)) => Some(Sign::new(Phase::Down, since)),
            Some(Reboot::Passed { .. }) => {
                in_status.take_if(|sign| sign.phase == Phase::HealthyAfterBoot);
                None
            }
            None => None,
        };
        // A correction holds the others without a time limit. The status does not show whether that
        // hold is inherited, and upgrading Ichor must not end an inherited one.
        let sign = in_status
            .into_iter()
            .chain(in_operation)
            .find(|sign| sign.phase == Phase::Retrial || !sign.has_expired(change, now, limits))?;
        Some(Self {
            machine: machine.name_any(),
            label: machine.label(),
            role: machine.spec.role,
            content: change.content.clone(),
            phase: sign.phase,
            is_overdue: sign.has_expired(change, now, limits),
            has_returned: matches!(reboot, Some(Reboot::Passed { healthy_at }) if healthy_at >= Some(sign.since)),
        })
    }

    /// Says what other machines wait for.
    pub fn describe(&self) -> String {
        let name = &self.label;
        match self.phase {
            Phase::Trial | Phase::HealthyAfterBoot => {
                format!("machine {name} must first stay healthy with the same change")
            }
            Phase::Retrial | Phase::BeforeRetrial => format!(
                "machine {name} has yet to become healthy with the correction of a failed change"
            ),
            Phase::BeforeBoot => format!("machine {name} is about to boot the same change"),
            Phase::SickAfterBoot | Phase::Down => {
                format!("machine {name} has the same change, and has yet to become healthy")
            }
        }
    }
}

impl Phase {
    /// Returns the phase that the status of a machine shows, without any time limit.
    pub(crate) fn in_status(machine: &TalosMachine) -> Option<Self> {
        Some(sign_in_status(machine, &LastChange::of(machine))?.phase)
    }

    /// Whether the change is likely to be bad, so that other machines do not even stage it.
    pub(crate) fn is_suspect(self) -> bool {
        match self {
            Self::Retrial | Self::BeforeRetrial | Self::SickAfterBoot => true,
            Self::Trial | Self::BeforeBoot | Self::HealthyAfterBoot | Self::Down => false,
        }
    }

    /// Whether the rollout knows of the test, and so orders the changes that take effect at once.
    pub(crate) fn is_in_rollout(self) -> bool {
        match self {
            Self::Trial | Self::Retrial => true,
            Self::BeforeRetrial
            | Self::BeforeBoot
            | Self::HealthyAfterBoot
            | Self::SickAfterBoot
            | Self::Down => false,
        }
    }
}

/// Whether a machine has booted its change and is unhealthy, so that its verdict is about to come.
pub(crate) fn is_failing_after_boot(machine: &TalosMachine) -> bool {
    let last = LastChange::of(machine);
    let phase = sign_in_status(machine, &last).map(|sign| sign.phase);
    last.was_staged()
        && last.state() == ChangeState::Settling
        && matches!(phase, Some(Phase::SickAfterBoot | Phase::Down))
}

/// Evidence that a machine tests its change.
struct Sign {
    phase: Phase,
    /// The time of the call, or of the last change of health. Never that of the staging, which may
    /// be weeks before the boot.
    since: Timestamp,
    /// Whether the change may still fail without a further change of health.
    may_fail: bool,
}

impl Sign {
    fn new(phase: Phase, since: Timestamp) -> Self {
        Self {
            phase,
            since,
            may_fail: phase != Phase::HealthyAfterBoot,
        }
    }

    fn has_expired(&self, change: &Unproven, now: Timestamp, limits: TestLimits) -> bool {
        let limit = if !self.may_fail {
            SETTLES_PER_TRIAL * limits.settle
        } else if change.staged_on.is_some() {
            // A machine that does not return gets its verdict only after its operation has given
            // up, which by default also takes `overdue`. The test must outlast that verdict.
            limits.overdue.saturating_add(limits.settle)
        } else {
            limits.overdue
        };
        elapsed(self.since, now) >= limit
    }
}

/// What the condition `Healthy` says about a machine's change.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Health {
    Good,
    /// The machine has fallen sick since its change was recorded.
    NewFault,
    /// The machine has been sick since before its change.
    OlderFault,
}

fn sign_in_status(machine: &TalosMachine, last: &LastChange) -> Option<Sign> {
    let change = last.unproven()?;
    if last.state().is_judged() {
        return None;
    }
    let health = health(machine).map(|healthy| {
        let since = healthy.since.0;
        let health = if healthy.is_healthy() {
            Health::Good
        } else if change.may_explain_fault_since(since) {
            Health::NewFault
        } else {
            Health::OlderFault
        };
        // An edit that a sick machine gets delays its verdict.
        (
            health,
            machine
                .applied_at()
                .map_or(since, |applied_at| since.max(applied_at)),
        )
    });
    if last.was_staged() {
        let (health, since) = health?;
        Some(Sign::new(phase_of_staged(machine, last, health)?, since))
    } else {
        sign_of_applied(machine, last, health)
    }
}

fn phase_of_staged(machine: &TalosMachine, last: &LastChange, state: Health) -> Option<Phase> {
    // A worker that Ichor has powered off boots nothing, and gets no verdict [off-on-purpose].
    if is_powered_off(machine) {
        return None;
    }
    if last.state() == ChangeState::Staged {
        let is_silent =
            health(machine).is_some_and(|health| health.state == HealthState::Unreachable);
        return is_silent.then_some(Phase::Down);
    }
    match state {
        Health::Good => Some(Phase::HealthyAfterBoot),
        Health::NewFault => Some(Phase::SickAfterBoot),
        // An older fault counts only against the correction that was meant to end it.
        Health::OlderFault => last.has_verdict().then_some(Phase::Down),
    }
}

fn sign_of_applied(
    machine: &TalosMachine,
    last: &LastChange,
    health: Option<(Health, Timestamp)>,
) -> Option<Sign> {
    let called_at = last.unproven()?.recorded_at;
    let since = called_at.max(health.map(|(_, since)| since))?;
    let health = health.map(|(health, _)| health);
    let is_failing = match health {
        Some(Health::NewFault) => true,
        Some(Health::OlderFault) => last.has_verdict(),
        Some(Health::Good) | None => false,
    };
    let is_correction = last.record.verdict() == Some(Verdict::Retrying);
    let Some(trial) = last.trial.as_deref() else {
        // A call that was not sent has no trial, but its record stays.
        let is_trying = last.state() == ChangeState::Trying;
        if is_correction && (is_trying || last.state() == ChangeState::Unanswered) {
            return Some(Sign::new(Phase::BeforeRetrial, since));
        }
        return (is_trying || (is_failing && !is_powered_off(machine)))
            .then(|| Sign::new(Phase::Down, since));
    };
    if is_correction {
        return Some(Sign::new(Phase::Retrial, since));
    }
    // The workers of a batch get a change that has already passed on another machine.
    if trial.alone != Some(true) && !is_failing {
        return None;
    }
    Some(Sign {
        // The trial of a machine that was sick before may never end, but it gives no verdict either.
        may_fail: health != Some(Health::OlderFault) || last.state() == ChangeState::Trying,
        ..Sign::new(Phase::Trial, since)
    })
}
