//! Tests the memory of a machine or a kubelet that keeps restarting [remember-restarts].

use super::gate::silent;
use super::simulation::completed_power_off;
use super::undone::{changed, sent};
use super::upkeep::{SYSCTL, joined, member};
use super::*;
use crate::last_change::ChangeState;
use crate::operations::acting::planned_boot;
use crate::talos::membership::is_healthy;
use crate::talos::restarts::Restart;
use crate::{HasConditions as _, MachineExt as _};
use ichor_crds::conditions::KEEPS_RESTARTING;

fn after(seconds: i64) -> Timestamp {
    now() + SignedDuration::from_secs(seconds)
}

/// Returns a worker whose status has the boot that `member` reads.
fn worker() -> TalosMachine {
    let mut machine = joined("worker");
    machine.status.get_or_insert_default().boot_id = Some("boot-2".to_owned());
    machine.status = Some(reported(&member(machine.clone(), "", "")).status);
    machine
}

/// Returns the worker after these events. Each has its minute, and a word for what the reading finds.
fn after_events(events: &str) -> TalosMachine {
    let mut machine = worker();
    for event in events.split_whitespace() {
        let (minute, what) = event.split_once(':').expect("a minute and a word");
        let mut facts = member(machine.clone(), "", "");
        let seen = running(&mut facts);
        seen.boot_id = Some(event.to_owned());
        match what {
            "crash" => {}
            "quiet" => seen.boot_id = machine.boot_id().map(str::to_owned),
            "unread" => seen.boot_id = None,
            "rollback" => seen.talos_version = Some("v1.13.1".to_owned()),
            "reboot" => facts.requests.planned_boot = Some(PlannedBoot::Restart),
            "upgrade" => facts.requests.planned_boot = Some(PlannedBoot::Upgrade),
            "silent" => facts.reading = Reading::Failed(failure(Cause::Unreachable)),
            other => panic!("{other}"),
        }
        facts.now = after(minute.parse::<i64>().expect("a minute") * 60);
        machine.status = Some(reported(&facts).status);
    }
    machine
}

#[test]
fn three_unexplained_boots_are_reported_until_six_quiet_hours_have_passed() {
    for (events, want) in [
        ("1:crash", None),
        ("1:crash 2:crash 3:quiet 4:unread 5:quiet", None),
        ("1:crash 2:crash 3:crash", Some(3)),
        ("1:crash 2:crash 3:crash 4:crash 363:quiet", Some(4)),
        ("1:crash 2:crash 3:crash 4:crash 364:quiet", None),
        ("1:crash 300:crash 600:crash", Some(3)),
        ("1:crash 2:crash 362:crash", None),
        ("1:reboot 2:reboot 3:reboot 4:crash", None),
        ("1:crash 2:reboot 3:crash 4:crash", Some(3)),
        ("1:crash 2:crash 3:crash 4:upgrade 5:crash", None),
        ("1:crash 2:crash 3:crash 4:rollback", None),
        ("1:crash 2:crash 3:crash 900:silent", Some(3)),
        ("1:crash 2:crash 3:crash 900:silent 901:crash", Some(4)),
    ] {
        let machine = after_events(events);
        let count = Restart::Boot.fault_of(&machine).map(|series| series.count);
        assert_eq!(count, want, "{events}");
        let shown = machine.condition(KEEPS_RESTARTING);
        assert_eq!(
            shown.map(|shown| shown.message.clone()),
            want.map(|count| format!(
                "the machine has booted {count} times since 2027-01-15 08:01 UTC, and no operation explains that. This report ends after 6 hours without a restart"
            )),
            "{events}"
        );
    }
}

#[test]
fn a_single_boot_costs_no_further_write() {
    assert_eq!(
        after_events("1:crash 2:quiet 900:quiet").status,
        after_events("1:crash").status
    );
}

#[test]
fn a_machine_that_is_down_again_after_a_crash_is_polled_quickly() {
    for (events, minute, want) in [
        ("", 2, RECHECK),
        ("1:crash", 2, WATCH),
        ("1:crash", 6, RECHECK),
    ] {
        let mut facts = silent(after_events(events), None);
        facts.trial = Trial::Passed;
        facts.now = after(minute * 60);
        assert_eq!(reported(&facts).next, want, "{events} {minute}");
    }
}

#[test]
fn an_operation_explains_only_the_boot_after_the_one_that_it_has_ended() {
    let machine = worker();
    let ended = |boot| completed_power_off(&machine, boot, now());
    let mut upgrade = ended("boot-2");
    let spec = json!({"clusterRef": {"name": "prod"}, "kind": "talosUpgrade", "talosUpgrade": {"version": "v1.13.2"}});
    upgrade.spec = serde_json::from_value(spec).expect("a spec");
    for (operation, want) in [
        (ended("boot-2"), Some(PlannedBoot::Restart)),
        (ended("boot-1"), None),
        (upgrade, Some(PlannedBoot::Upgrade)),
    ] {
        assert_eq!(planned_boot(&machine, [&operation]), want);
    }
}

/// Adds the reading at `second` of a kubelet that is killed at these seconds, and is then down for ten.
fn with_kills(mut facts: Facts, kills: impl Iterator<Item = i64>, second: i64) -> Facts {
    let past: Vec<i64> = kills.filter(|kill| *kill <= second).collect();
    if past.last().is_some_and(|kill| second < kill + 10) {
        running(&mut facts).health.unmet = vec!["services: kubelet not running".to_owned()];
    }
    facts.now = after(second);
    facts.checks.kubelet_exits = past.into_iter().map(after).collect();
    add_restarting_kubelet(&mut facts);
    facts
}

#[test]
fn a_kubelet_that_is_killed_every_fifteen_seconds_gives_one_lasting_report() {
    let mut machine = worker();
    let mut writes = Vec::new();
    for second in (30..1200).step_by(5) {
        let kills = (0..=360).step_by(15);
        let facts = with_kills(member(machine.clone(), "", ""), kills, second);
        let status = Some(reported(&facts).status);
        if status != machine.status {
            machine.status = status;
            writes.push((second, is_healthy(&machine)));
        }
        let message = ready(machine.status.as_ref().expect("a status")).2;
        assert_eq!(
            message.contains("the kubelet keeps restarting"),
            second < 960,
            "{second}: {message}"
        );
    }
    assert_eq!(
        writes,
        [(30, false), (330, false), (630, false), (960, true)]
    );
}

#[test]
fn rare_or_explained_exits_of_the_kubelet_are_not_recorded() {
    let mut new = worker();
    new.status.get_or_insert_default().joined_at = Some(Time(after(20)));
    let mut corrected = worker();
    corrected.status.get_or_insert_default().applied_at = Some(Time(after(20)));
    for (case, machine, kills) in [
        ("before a correction", corrected, &[0, 15, 30][..]),
        ("two exits", worker(), &[0, 15]),
        ("far apart", worker(), &[-1400, -700, 0]),
        ("long ago", worker(), &[-930, -915, -900]),
        ("before it joined", new, &[0, 15, 30]),
        ("with an unproven change", changed(SYSCTL), &[0, 15, 30]),
    ] {
        let facts = with_kills(member(machine, SYSCTL, SYSCTL), kills.iter().copied(), 45);
        let machine = TalosMachine {
            status: Some(reported(&facts).status),
            ..facts.machine
        };
        assert!(is_healthy(&machine), "{case}");
        assert_eq!(Restart::Kubelet.fault_of(&machine), None, "{case}");
    }
}

#[test]
fn a_good_change_is_not_blamed_for_a_kubelet_that_kept_restarting_before() {
    let kills = |from: i64| (from..600).step_by(15);
    let mut machine = worker();
    machine.status =
        Some(reported(&with_kills(member(machine.clone(), "", ""), kills(0), 40)).status);
    let plan = sent(&with_kills(
        member(machine.clone(), "", SYSCTL),
        kills(0),
        100,
    ));
    assert!(!plan.turn.expect("a turn").was_ready);
    machine.status = Some(plan.report.status);
    // The change has started the service again, so Talos reports only the later exits.
    for second in (105..600).step_by(5) {
        let facts = with_kills(member(machine.clone(), SYSCTL, SYSCTL), kills(120), second);
        machine.status = Some(reported(&facts).status);
        assert_eq!(ChangeState::of(&machine).failure(), None, "{second}");
    }
}

#[test]
fn the_last_healthy_boot_is_kept_until_the_machine_is_healthy_again() {
    for (events, want) in [
        ("1:reboot", None),
        ("1:reboot 2:silent 3:silent", Some("1:reboot")),
        ("1:silent", Some("boot-2")),
        ("1:silent 2:reboot", None),
    ] {
        let status = after_events(events).status.expect("a status");
        assert_eq!(status.last_healthy_boot_id.as_deref(), want, "{events}");
    }
}
