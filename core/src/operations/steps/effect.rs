//! Decides whether the effect of a recorded request is the one that its step needs [verify-the-effect].

use super::job::Limits;
use super::outcome::Outcome;
use super::step::Step;
use crate::node::calls::Stage;
use crate::node::effect::{Call, Effect};
use crate::node::presence::Presence;
use crate::support::time::in_words;
use ichor_crds::MachineOperationStatus;
use std::time::Duration;

/// Evaluates a look at a machine. `age` is the time since the record, and `silent_for` the time since the machine last answered.
pub(super) fn judge(
    step: Step,
    entry: &MachineOperationStatus,
    seen: &Presence,
    age: Duration,
    silent_for: Duration,
    limits: &Limits,
) -> Outcome {
    let waiting = |text: &str| Outcome::Waiting(text.to_owned());
    let failed = |text: &str| Outcome::Failed(text.to_owned());
    let effect = Call::from(entry).judge(seen);
    let outcome = match (step, effect) {
        (
            Step::Reboot,
            Effect::Rebooted {
                stage: Stage::Running,
                ..
            },
        )
        | (Step::Reset, Effect::Wiped) => Outcome::Done,
        (Step::Reboot | Step::Restore(_), Effect::Rebooted { .. }) => {
            waiting("the machine is starting")
        }
        (Step::Reboot | Step::Restore(_), Effect::Wiped | Effect::StillInMaintenance) => {
            failed("the machine came back without its configuration")
        }
        // Talos turns a shutdown that fails into a reboot, and somebody may be about to pull the plug.
        (Step::PowerOff, _) if effect.is_new_boot() => failed(
            "the machine runs again on a new boot, so it is not powered off. Resume the operation to power it off again, or delete the operation",
        ),
        // "a brief network loss does not count" (record 0067).
        (Step::PowerOff, Effect::Away) if silent_for >= limits.silence => Outcome::Done,
        (
            Step::Reset,
            Effect::Rebooted {
                wiped: Some(true), ..
            },
        ) => failed(
            "the machine was wiped and came back with a configuration. A wiped machine configures itself if its kernel argument talos.config or the \
             user data of its platform refers to one. Change that before you resume: another wipe would end in the same way",
        ),
        (Step::Reset, Effect::Rebooted { wiped: None, .. }) => failed(
            "the machine rebooted with a configuration, and it is not known whether it was wiped before",
        ),
        (Step::Reset, Effect::Rebooted { .. }) => {
            failed("the machine rebooted with its old configuration, so it was not wiped")
        }
        (_, Effect::NotBegun) if age >= limits.observe => Outcome::Failed(not_carried_out(entry)),
        (_, Effect::NotBegun | Effect::Begun(_) | Effect::Rebooted { .. }) => {
            waiting("the request is recorded, and Ichor waits until the machine stops")
        }
        _ => waiting("the machine does not answer at the moment"),
    };
    match outcome {
        Outcome::Waiting(_) if age >= limits.overdue => Outcome::Failed(overdue(step, limits)),
        outcome => outcome,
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
            node_identity: None,
            stage,
        }
    }

    /// Returns `done`, `waiting` or `failed` for a request that was recorded on `boot-1`.
    fn effect(step: Step, seen: &Presence, age: Duration, silent_for: Duration) -> &'static str {
        let mut entry = begun(step.id());
        entry.boot_id = Some("boot-1".to_owned());
        match judge(step, &entry, seen, age, silent_for, &LIMITS) {
            Outcome::Done => "done",
            Outcome::Waiting(_) => "waiting",
            Outcome::Failed(_) => "failed",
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

    #[test]
    fn a_machine_that_configured_itself_is_not_reported_as_unwiped() {
        let mut entry = begun(Step::Reset.id());
        entry.boot_id = Some("boot-1".to_owned());
        entry.node_identity = Some("old".to_owned());
        for (identity, want) in [("old", "was not wiped"), ("new", "was wiped and came back")] {
            let seen = Presence::Running {
                boot_id: Some("boot-2".to_owned()),
                node_identity: Some(identity.to_owned()),
                stage: Stage::Running,
            };
            let outcome = judge(Step::Reset, &entry, &seen, SOON, Duration::ZERO, &LIMITS);
            assert!(
                matches!(&outcome, Outcome::Failed(why) if why.contains(want)),
                "{outcome:?}"
            );
        }
    }
}
