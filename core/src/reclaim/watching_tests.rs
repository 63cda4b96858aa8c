//! Tables for [at-most-once], [verify-the-effect] and [follow-moved-machines].

use super::*;
use ichor_crds::MachineIdentity;
use std::time::Duration;

const UUID: &str = "4c4c4544-0042-3510-8052-b4c04f463133";

fn at(second: i64) -> Timestamp {
    Timestamp::from_second(second).expect("a time")
}

fn machine(serial: &str) -> MachineIdentity {
    MachineIdentity {
        uuid: UUID.to_owned(),
        serial: serial.to_owned(),
        macs: vec!["02:00:00:00:00:07".to_owned()],
    }
}

fn here(presence: Presence) -> Observation {
    Observation {
        presence,
        address: "10.5.0.7".to_owned(),
        is_reconfigured: false,
    }
}

fn maintenance(boot: Option<&str>) -> Observation {
    let boot_id = boot.map(str::to_owned);
    here(Presence::Maintenance { boot_id })
}

fn record(accepted: bool) -> ResetRecord {
    ResetRecord {
        recorded_at: Some(Time(at(0))),
        identity: machine("5B5RF13"),
        boot_id: Some("boot-1".to_owned()),
        node_identity: Some("old".to_owned()),
        graceful: true,
        accepted_at: accepted.then(|| Time(at(1))),
    }
}

fn look(record: &ResetRecord, observation: &Observation, second: i64) -> WatchResult {
    look_after(record, None, observation, second)
}

fn look_after(
    record: &ResetRecord,
    progress: Option<&ReclaimProgress>,
    observation: &Observation,
    second: i64,
) -> WatchResult {
    let known = Duration::from_secs(second.unsigned_abs());
    look_knowing(record, progress, observation, second, known)
}

fn look_knowing(
    record: &ResetRecord,
    progress: Option<&ReclaimProgress>,
    observation: &Observation,
    second: i64,
    known: Duration,
) -> WatchResult {
    let spec = MachineReclaimSpec {
        address: "10.5.0.7".to_owned(),
        ..MachineReclaimSpec::default()
    };
    let settings = Settings {
        allow_local_addresses: false,
        recheck: Duration::from_secs(30),
        watch: Duration::from_secs(5),
        observe_timeout: Duration::from_mins(2),
        overdue: Duration::from_mins(30),
        consent: Duration::from_mins(15),
        history: Duration::from_secs(1),
    };
    let now = at(second);
    judge(&spec, record, progress, observation, now, known, &settings)
}

/// A replica takes over immediately after the record was written. Its clock is an hour ahead.
#[test]
fn a_clock_that_is_ahead_makes_nothing_late() {
    let running = configured("boot-1", Stage::Running);
    for (known, want) in [
        (0, None),
        (119, None),
        (120, Some(reason::RECORDED_NOT_OBSERVED)),
    ] {
        let known = Duration::from_secs(known);
        let result = look_knowing(&record(false), None, &running, 3600, known);
        assert_eq!(failure(&result), want, "{known:?}");
    }
    for (known, late) in [(1799, false), (1800, true)] {
        let known = Duration::from_secs(known);
        let result = look_knowing(&record(true), None, &here(Presence::Silence), 7200, known);
        assert!(
            matches!(result, WatchResult::Waiting { overdue, .. } if overdue.is_some() == late),
            "{known:?}"
        );
    }
}

/// Before this check, discovery found the machine, a person approved it, and Ichor configured it.
#[test]
fn a_machine_that_ichor_configured_again_has_returned() {
    for (seen, back) in [
        (configured("boot-3", Stage::Running), true),
        (here(Presence::Other), false),
    ] {
        let observation = Observation {
            address: "10.5.0.99".to_owned(),
            is_reconfigured: true,
            ..seen
        };
        match look(&record(true), &observation, 60) {
            WatchResult::Returned(progress) => {
                assert_eq!(progress.returned_address.as_deref(), Some("10.5.0.99"));
                assert!(back, "{observation:?}");
            }
            result => assert!(!back, "{observation:?}: {result:?}"),
        }
    }
}

/// The machine returned after the wipe, and was configured before its Node could be read. The wipe still worked.
#[test]
fn a_configuration_after_the_return_is_not_a_failure() {
    let returned = ReclaimProgress {
        returned_at: Some(Time(at(90))),
        ..ReclaimProgress::default()
    };
    let anew = configured("boot-3", Stage::Running);
    assert_eq!(
        look_after(&record(true), Some(&returned), &anew, 500),
        WatchResult::Returned(returned.clone())
    );
    let before = ReclaimProgress::default();
    assert_eq!(
        failure(&look_after(&record(true), Some(&before), &anew, 500)),
        Some(reason::RETURNED_UNWIPED)
    );
}

/// The machine was turned off or joined another cluster before its Node could be deleted.
#[test]
fn a_machine_that_disappears_after_its_return_is_not_awaited_forever() {
    let returned = ReclaimProgress {
        stopped_at: Some(Time(at(90))),
        returned_at: Some(Time(at(90))),
        ..ReclaimProgress::default()
    };
    for observation in [
        here(Presence::Silence),
        here(Presence::OtherCa),
        here(Presence::Unclear),
    ] {
        for (second, want) in [
            (
                1889,
                WatchResult::Waiting {
                    progress: returned.clone(),
                    overdue: None,
                },
            ),
            (1890, WatchResult::Returned(returned.clone())),
        ] {
            let result = look_after(&record(true), Some(&returned), &observation, second);
            assert_eq!(result, want, "{observation:?} at {second} s");
        }
    }
}

fn configured(boot: &str, stage: Stage) -> Observation {
    here(Presence::Running {
        boot_id: Some(boot.to_owned()),
        stage,
        node_identity: Some("old".to_owned()),
    })
}

/// A control plane that is not a member of etcd is reset at stage `booting`, where it would hang forever.
#[test]
fn a_machine_that_still_boots_did_not_carry_out_the_reset() {
    let booting = configured("boot-1", Stage::Booting);
    for (second, want) in [(119, None), (120, Some(reason::RESET_NOT_CARRIED_OUT))] {
        let result = look(&record(true), &booting, second);
        assert_eq!(failure(&result), want, "{second}");
    }
}

fn failure(result: &WatchResult) -> Option<&'static str> {
    match result {
        WatchResult::Failed(ending) => Some(ending.reason),
        _ => None,
    }
}

#[test]
fn two_minutes_on_the_recorded_boot_is_recorded_not_observed() {
    let running = configured("boot-1", Stage::Running);
    assert_eq!(failure(&look(&record(false), &running, 119)), None);
    let failed = look(&record(false), &running, 120);
    assert_eq!(failure(&failed), Some(reason::RECORDED_NOT_OBSERVED));
    let WatchResult::Failed(ending) = failed else {
        panic!("failed")
    };
    assert!(
        ending
            .result
            .starts_with("recorded, not observed; ask again"),
        "{}",
        ending.result
    );
}

#[test]
fn an_ok_is_not_an_effect() {
    let failed = look(&record(true), &configured("boot-1", Stage::Running), 120);
    let WatchResult::Failed(ending) = failed else {
        panic!("it goes on: {failed:?}")
    };
    assert_eq!(ending.reason, reason::RESET_NOT_CARRIED_OUT);
    for words in ["accepted", "boot-1"] {
        assert!(ending.result.contains(words), "{words}: {}", ending.result);
    }
    // A reset may take 20 minutes, because the machine is drained and leaves etcd.
    for stage in [Stage::Resetting, Stage::Rebooting] {
        assert_eq!(
            failure(&look(&record(true), &configured("boot-1", stage), 1200)),
            None,
            "{stage:?}"
        );
    }
}

#[test]
fn a_return_with_the_old_ca_on_a_new_boot_is_a_failure() {
    for (stage, accepted) in [
        (Stage::Booting, true),
        (Stage::Running, true),
        (Stage::Running, false),
    ] {
        let failed = look(&record(accepted), &configured("boot-2", stage), 60);
        assert_eq!(
            failure(&failed),
            Some(reason::RETURNED_UNWIPED),
            "{stage:?} {accepted}"
        );
    }
}

/// The machine got a configuration from its kernel arguments or its platform. Each new request would wipe it again.
#[test]
fn a_machine_that_was_wiped_and_configured_itself_is_not_wiped_again() {
    for (wiped, says) in [
        (Some("new"), "was wiped and came back"),
        (None, "it is not known whether it was wiped"),
    ] {
        let observation = here(Presence::Running {
            boot_id: Some("boot-2".to_owned()),
            stage: Stage::Running,
            node_identity: wiped.map(str::to_owned),
        });
        let WatchResult::Failed(ending) = look(&record(true), &observation, 60) else {
            panic!("{wiped:?} is an end")
        };
        assert_eq!(ending.reason, reason::RETURNED_CONFIGURED);
        assert!(ending.result.contains(says), "{}", ending.result);
        assert!(ending.result.contains("talos.config"), "{}", ending.result);
        assert!(
            !ending.result.contains("reate a new request"),
            "{}",
            ending.result
        );
    }
}

/// The machine may have another CA or another address, so it cannot be recognised.
#[test]
fn a_machine_that_is_overdue_may_have_configured_itself() {
    for (observation, words) in [
        (here(Presence::OtherCa), "another CA"),
        (here(Presence::Silence), "another address"),
    ] {
        let WatchResult::Waiting { overdue, .. } = look(&record(true), &observation, 1800) else {
            panic!("it may come back")
        };
        let seen = overdue.unwrap_or_default();
        assert!(seen.contains(words), "{seen}");
        assert!(seen.contains("talos.config"), "{seen}");
    }
}

#[test]
fn a_machine_that_never_stops_needs_its_power_cut() {
    let resetting = configured("boot-1", Stage::Resetting);
    let WatchResult::Waiting { overdue, .. } = look(&record(true), &resetting, 1800) else {
        panic!("it may come back")
    };
    let seen = overdue.unwrap_or_default();
    assert!(seen.contains("has not stopped"), "{seen}");
    assert!(seen.contains("Cut its power"), "{seen}");
}

#[test]
fn stopped_is_resetting_or_silence_or_another_machine_at_the_address() {
    for (observation, stopped) in [
        (configured("boot-1", Stage::Running), false),
        (configured("boot-1", Stage::Resetting), true),
        (here(Presence::Silence), true),
        (here(Presence::OtherCa), true),
        (here(Presence::Unclear), false),
        (here(Presence::Other), true),
    ] {
        let WatchResult::Waiting { progress, overdue } = look(&record(true), &observation, 10)
        else {
            panic!("{observation:?} is no end");
        };
        assert_eq!(progress.stopped_at.is_some(), stopped, "{observation:?}");
        assert!(overdue.is_none() && progress.returned_at.is_none());
    }
}

#[test]
fn only_the_same_identity_in_maintenance_mode_completes_it() {
    for (observation, returned) in [
        (maintenance(Some("boot-2")), true),
        (here(Presence::Other), false),
    ] {
        let result = look(&record(true), &observation, 60);
        assert_eq!(
            matches!(result, WatchResult::Returned(_)),
            returned,
            "{observation:?}"
        );
    }
}

#[test]
fn a_machine_that_returns_at_another_address_completes_it() {
    for (address, elsewhere) in [("10.5.0.7", None), ("10.5.0.99", Some("10.5.0.99"))] {
        let observation = Observation {
            address: address.to_owned(),
            ..maintenance(Some("boot-2"))
        };
        let WatchResult::Returned(progress) = look(&record(true), &observation, 60) else {
            panic!("it is back");
        };
        assert_eq!(progress.returned_address.as_deref(), elsewhere);
        assert!(progress.stopped_at.is_some() && progress.returned_at.is_some());
    }
}

#[test]
fn a_request_is_overdue_after_thirty_minutes_and_still_watched() {
    for (second, want) in [(1799, false), (1800, true), (1_000_000, true)] {
        let result = look(&record(true), &here(Presence::Silence), second);
        assert!(
            matches!(result, WatchResult::Waiting { overdue, .. } if overdue.is_some() == want),
            "{second}"
        );
    }
}

#[test]
fn maintenance_mode_on_the_recorded_boot_is_no_effect() {
    for (boot, failed) in [
        (Some("boot-1"), Some(reason::RESET_NOT_CARRIED_OUT)),
        (Some("boot-2"), None),
        (None, None),
    ] {
        let observation = maintenance(boot);
        let result = look(&record(true), &observation, 60);
        assert_eq!(failure(&result), failed, "{boot:?}");
        let returned = matches!(result, WatchResult::Returned(_));
        assert_eq!(returned, failed.is_none(), "{boot:?}");
    }
}
