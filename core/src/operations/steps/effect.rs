//! Determines the effect of a recorded request from what answers at the address of the machine [verify-the-effect].

use super::job::Limits;
use super::presence::Presence;
use super::step::Step;
use crate::node::calls::Stage;
use crate::support::time::in_words;
use ichor_crds::MachineOperationStatus;
use std::time::Duration;

/// The effect of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    /// The machine did what was requested.
    Done,
    /// The machine may still do it.
    Waiting(&'static str),
    /// It did not, for this reason.
    Failed(String),
}

/// Evaluates a look at a machine. `age` is the time since the record, and `silent_for` the time since the machine last answered.
pub(super) fn judge(
    step: Step,
    entry: &MachineOperationStatus,
    seen: &Presence,
    age: Duration,
    silent_for: Duration,
    limits: &Limits,
) -> Effect {
    let is_new = seen.is_new_boot(entry.boot_id.as_deref());
    let effect = match (step, seen) {
        (Step::Reboot, Presence::Running { stage, .. }) if is_new => match stage {
            Stage::Running => Effect::Done,
            _ => Effect::Waiting("the machine is starting"),
        },
        (Step::Restore(_), Presence::Running { .. }) if is_new => Effect::Waiting("the machine is starting"),
        (Step::Reboot | Step::Restore(_), Presence::Maintenance { .. }) => {
            Effect::Failed("the machine came back without its configuration".to_owned())
        }
        (Step::Reset, Presence::Maintenance { .. }) if is_new => Effect::Done,
        // Talos turns a shutdown that fails into a reboot, and somebody may be about to pull the plug.
        (Step::PowerOff, _) if is_new => Effect::Failed(
            "the machine runs again on a new boot, so it is not powered off. Resume the operation to power it off again, or delete the operation"
                .to_owned(),
        ),
        // "a brief network loss does not count" (record 0067).
        (Step::PowerOff, _) if seen.is_silent() && silent_for >= limits.silence => Effect::Done,
        (Step::Reset, Presence::Running { .. }) if is_new => Effect::Failed(
            "the machine rebooted with its old configuration, so it was not wiped".to_owned(),
        ),
        (_, Presence::Running { stage, .. }) => {
            let is_idle = matches!(stage, Stage::Running | Stage::Booting);
            if is_idle && age >= limits.observe {
                return Effect::Failed(not_carried_out(entry));
            }
            Effect::Waiting("the request is recorded, and Ichor waits until the machine stops")
        }
        _ => Effect::Waiting("the machine does not answer at the moment"),
    };
    match effect {
        Effect::Waiting(_) if age >= limits.overdue => Effect::Failed(overdue(step, limits)),
        effect => effect,
    }
}

fn overdue(step: Step, limits: &Limits) -> String {
    let time = in_words(limits.overdue);
    // Discovery does not follow a machine that had a configuration (record 0086, amendment).
    let moved = match step {
        Step::Reset => {
            ". A wiped machine may get another address. If it is in maintenance mode there, set spec.endpoint of its TalosMachine to this address"
        }
        _ => "",
    };
    format!("the machine did not come back within {time}{moved}")
}

/// Either the controller was killed before it sent the request [at-most-once], or the request was accepted but had no effect.
fn not_carried_out(entry: &MachineOperationStatus) -> String {
    let boot = entry.boot_id.as_deref().unwrap_or("unknown");
    let what = if entry.accepted_at.is_some() {
        "the machine accepted the request, but"
    } else {
        "recorded, not observed: the machine"
    };
    format!("{what} still runs on boot {boot}. Ichor does not send the request again by itself")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operations::tests::{LIMITS, begun};

    const SOON: Duration = Duration::from_secs(10);

    fn running(boot: &str, stage: Stage) -> Presence {
        Presence::Running {
            boot_id: Some(boot.to_owned()),
            stage,
        }
    }

    /// Returns `done`, `waiting` or `failed` for a request that was recorded on `boot-1`.
    fn effect(step: Step, seen: &Presence, age: Duration, silent_for: Duration) -> &'static str {
        let mut entry = begun(step.id());
        entry.boot_id = Some("boot-1".to_owned());
        match judge(step, &entry, seen, age, silent_for, &LIMITS) {
            Effect::Done => "done",
            Effect::Waiting(_) => "waiting",
            Effect::Failed(_) => "failed",
        }
    }

    #[test]
    fn a_failure_says_how_long_it_took() {
        for (seconds, want) in [
            (1, "within 1 second"),
            (10, "within 10 seconds"),
            (60, "within 1 minute"),
            (90, "within 2 minutes"),
            (600, "within 10 minutes"),
        ] {
            let limits = Limits {
                overdue: Duration::from_secs(seconds),
                ..LIMITS
            };
            let why = overdue(Step::Reboot, &limits);
            assert!(why.ends_with(want), "{why}");
        }
    }

    #[test]
    fn only_a_new_boot_shows_a_reboot() {
        for (seen, age, want) in [
            (running("boot-1", Stage::Running), SOON, "waiting"),
            (running("boot-1", Stage::Running), LIMITS.observe, "failed"),
            (
                running("boot-1", Stage::Rebooting),
                LIMITS.observe,
                "waiting",
            ),
            (Presence::Silence, LIMITS.observe, "waiting"),
            (Presence::Silence, LIMITS.overdue, "failed"),
            (running("boot-2", Stage::Booting), SOON, "waiting"),
            (running("boot-2", Stage::Running), SOON, "done"),
            (Presence::Maintenance { boot_id: None }, SOON, "failed"),
        ] {
            let effect = effect(Step::Reboot, &seen, age, Duration::ZERO);
            assert_eq!(effect, want, "{seen:?} after {age:?}");
        }
    }

    #[test]
    fn record_0067_a_machine_is_off_after_90_seconds_of_silence() {
        for (seen, silent_for, want) in [
            (Presence::Silence, Duration::from_secs(89), "waiting"),
            (Presence::Silence, Duration::from_secs(90), "done"),
            (Presence::Other, Duration::from_secs(90), "done"),
            (Presence::Unclear, Duration::from_secs(90), "waiting"),
            (running("boot-2", Stage::Booting), Duration::ZERO, "failed"),
        ] {
            let effect = effect(Step::PowerOff, &seen, SOON, silent_for);
            assert_eq!(effect, want, "{seen:?} for {silent_for:?}");
        }
    }

    #[test]
    fn only_maintenance_mode_on_a_new_boot_shows_a_reset() {
        let maintenance = |boot: Option<&str>| Presence::Maintenance {
            boot_id: boot.map(str::to_owned),
        };
        for (seen, want) in [
            (maintenance(Some("boot-2")), "done"),
            (maintenance(None), "done"),
            (maintenance(Some("boot-1")), "waiting"),
            (running("boot-2", Stage::Running), "failed"),
            (running("boot-1", Stage::Resetting), "waiting"),
        ] {
            let effect = effect(Step::Reset, &seen, SOON, Duration::ZERO);
            assert_eq!(effect, want, "{seen:?}");
        }
    }
}
