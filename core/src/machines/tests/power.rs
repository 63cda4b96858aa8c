//! Tests workers that are off [off-on-purpose].

use super::gate::{judged, lost, silent};
use super::simulation::completed_power_off;
use super::undone::{changed, sent};
use super::upkeep::{ENV, SYSCTL, at_delivery, joined, member, objects};
use super::*;
use crate::last_change::{ChangeState, Failure};
use crate::operations::acting::last_power_off;
use ichor_crds::TrialRecord;

/// Returns a machine that has been silent for an hour. Its operation was deleted meanwhile.
fn after_an_hour(machine: TalosMachine, was_powered_off: bool) -> Facts {
    let quiet = |machine| Facts {
        trial: Trial::Passed,
        ..silent(machine, None)
    };
    let mut first = quiet(machine);
    first.requests.was_powered_off = was_powered_off;
    let mut facts = quiet(judged(first));
    facts.now += SignedDuration::from_hours(1);
    facts
}

#[test]
fn the_silence_after_a_power_off_is_no_verdict() {
    let failed = ChangeState::Failed(Failure::Lost);
    for (machine, was_powered_off, want) in [
        (changed(ENV), true, ChangeState::Staged),
        (changed(ENV), false, failed),
        (lost(SYSCTL), true, failed),
    ] {
        let machine = judged(after_an_hour(machine, was_powered_off));
        assert_eq!(
            (ChangeState::of(&machine), is_powered_off(&machine)),
            (want, was_powered_off)
        );
        let status = machine.status.unwrap_or_default();
        assert_eq!(ready(&status).1, reason::CURRENT_CONFIG_UNAVAILABLE);
        assert_eq!(
            ready(&status).2.contains("boots its staged"),
            want == ChangeState::Staged
        );
    }
    assert!(!is_powered_off(&judged(after_an_hour(
        joined("controlplane"),
        true
    ))));
}

#[test]
fn a_power_off_right_after_the_boot_into_a_change_is_no_verdict() {
    for role in ["worker", "controlplane"] {
        let mut facts = member(joined(role), "", ENV);
        facts.machine.status = Some(sent(&at_delivery(&facts)).report.status);
        let mut booted = member(facts.machine, ENV, ENV);
        running(&mut booted).boot_id = Some("another".to_owned());
        booted.now += SignedDuration::from_secs(60);
        booted.requests.is_awaited = true;
        let began_at = booted.now;
        let mut machine = judged(booted);
        // The operation waits for the silence, and then completes.
        for (seconds, is_complete) in [(10, false), (100, true), (3600, true)] {
            let mut facts = silent(machine, None);
            facts.trial = Trial::Passed;
            facts.now = began_at + SignedDuration::from_secs(seconds);
            facts.requests.is_awaited = !is_complete;
            facts.requests.was_powered_off = is_complete;
            facts.requests.power_off_began_at = is_complete.then_some(began_at);
            machine = judged(facts);
            assert_eq!(ChangeState::of(&machine), ChangeState::Settling, "{role}");
        }
    }
}

#[test]
fn a_power_off_that_overtakes_a_trial_holds_the_change() {
    let mut machine = changed(SYSCTL);
    machine.status.get_or_insert_default().trial = Some(Box::new(TrialRecord {
        was_ready: Some(true),
        ..TrialRecord::default()
    }));
    let mut facts = silent(machine, None);
    facts.requests.was_powered_off = true;
    assert_eq!(
        ChangeState::of(&judged(facts)),
        ChangeState::Failed(Failure::Lost)
    );
}

#[test]
fn a_worker_that_returns_has_time_to_boot() {
    let mut facts = member(judged(after_an_hour(changed(ENV), true)), ENV, ENV);
    running(&mut facts).boot_id = Some("another".to_owned());
    running(&mut facts).stage = Some("booting".to_owned());
    for (seconds, want) in [
        (7200, ChangeState::Settling),
        (5, ChangeState::Settling),
        (600, ChangeState::Failed(Failure::Unhealthy)),
    ] {
        facts.now += SignedDuration::from_secs(seconds);
        facts.machine = judged(facts.clone());
        assert_eq!(
            (
                ChangeState::of(&facts.machine),
                is_powered_off(&facts.machine)
            ),
            (want, false)
        );
    }
}

#[test]
fn only_a_power_off_on_purpose_on_the_last_boot_counts() {
    let mut machine = joined("worker");
    machine.status.get_or_insert_default().boot_id = Some("last".to_owned());
    for (boot, is_on_purpose, want) in [
        ("last", true, true),
        ("older", true, false),
        ("last", false, false),
    ] {
        let mut operation = completed_power_off(&machine, boot, now());
        operation.status.get_or_insert_default().machines[0].off_on_purpose = is_on_purpose;
        assert_eq!(last_power_off(&machine, [&operation]).is_some(), want);
    }
}

#[test]
fn no_patch_waits_for_a_worker_that_is_off_on_purpose() {
    for (was_powered_off, hold, want) in [
        (true, None, true),
        (false, Some("summer"), true),
        (false, None, false),
    ] {
        let mut machine = joined("worker");
        machine.spec.upgrade_hold = hold.map(str::to_owned);
        let mut patch = objects(&machine, SYSCTL).patches.remove(0);
        let seen = [patches::Seen {
            machine: stored(judged(after_an_hour(machine, was_powered_off))),
            verified: None,
        }];
        patch.status = Some(patches::report(&patch, Some(&cluster()), &seen, now()));
        let status = patches::report(&patch, Some(&cluster()), &seen, now());
        assert_eq!(
            status
                .conditions
                .iter()
                .any(|one| one.reason == "MachineOff"),
            want
        );
    }
}

#[test]
fn no_storage_waits_for_it_either() {
    let volume =
        json!({"name": "data", "diskSelector": {"match": "!system_disk"}, "minSize": "1GiB"});
    let spec = serde_json::from_value(json!({"clusterRef": {"name": "prod"}, "volumes": [volume]}));
    let storage = ichor_crds::TalosStorage::new("data", spec.expect("a spec"));
    for (was_powered_off, want) in [(true, "MachineOff"), (false, "Unreachable")] {
        let machine = stored(judged(after_an_hour(joined("worker"), was_powered_off)));
        let seen = storages::Seen {
            machine: machine.clone(),
            volumes: Err(failure(Cause::Unreachable)),
        };
        let mut status = storages::report(&storage, vec![seen], now());
        storages::add_pending(
            &mut status,
            &storage,
            &[patches::Seen {
                machine,
                verified: None,
            }],
            now(),
        );
        assert_eq!(status.conditions[0].reason, want);
    }
}
