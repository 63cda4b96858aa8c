//! Tests in which order the machines of a cluster change.

use super::*;
use ichor_crds::RebootRecord;
use std::time::Instant;

const WATCHED: Trial = Trial::Watched(SETTINGS.watch);

/// Returns the turn of a worker for a change.
fn turn(number: u8, change: &str) -> Turn {
    Turn {
        machine: uuid(number),
        boot: Some("boot-1".to_owned()),
        was_ready: true,
        change: change.to_owned(),
        ..Turn::default()
    }
}

/// Returns what is read from a worker.
fn seen(number: u8, boot: &str, is_ready: bool) -> Facts {
    let mut worker = machine(number, "worker");
    worker.status = configured(Duration::from_hours(1), Some("node"));
    let mut facts = facts(worker, runs(number, Etcd::NotRead));
    let seen = running(&mut facts);
    seen.boot_id = Some(boot.to_owned());
    if !is_ready {
        seen.health.node = crate::talos::health::Node::NotReady(None);
    }
    facts
}

/// The changes of the machines in a cluster, and the time at which they begin.
struct Changes(Rollout, Instant);

impl Changes {
    fn new() -> Self {
        Self(Rollout::default(), Instant::now())
    }

    fn begin(&mut self, turn: Turn, second: u64) -> bool {
        let now = self.1 + Duration::from_secs(second);
        self.0.begin(turn, now, SETTINGS.overdue).is_ok()
    }

    fn read(&mut self, facts: &Facts, second: u64) -> Trial {
        let now = self.1 + Duration::from_secs(second);
        self.0.observe(facts, now, &SETTINGS)
    }

    /// Returns what another process knows from the status of the first machine, which was written `age` ago.
    fn restart(&self, age: Duration) -> Self {
        let mut first = machine(1, "worker");
        self.0.record(
            &uuid(1),
            first.status.insert(TalosMachineStatus::default()),
            now(),
        );
        Self(Rollout::resumed([&first], now() + age, self.1), self.1)
    }
}

/// Talos and the kubelet notice only after a while that the API server does not start.
#[test]
fn others_follow_when_the_first_machine_has_remained_ready() {
    let mut all = Changes::new();
    assert!(all.begin(turn(1, "a"), 0));
    for (second, is_ready, want) in [
        (5, true, WATCHED),
        (40, false, WATCHED),
        (45, true, WATCHED),
        (60, true, WATCHED),
        (104, true, WATCHED),
        (105, true, Trial::Passed),
    ] {
        assert!(!all.begin(turn(2, "a"), second), "{second}");
        assert!(!all.begin(turn(3, "b"), second), "another change");
        let trial = all.read(&seen(1, "boot-1", is_ready), second);
        assert_eq!(trial, want, "{second}");
    }
    assert_eq!(all.0.outcome("a"), Some(Outcome::KeptRunning(1)));
    assert_eq!(all.0.take_next(), [uuid(2), uuid(3)]);
    assert!(all.0.take_next().is_empty(), "they were woken");
    assert!(all.begin(turn(2, "a"), 105));
}

#[test]
fn a_trial_passes_only_when_the_store_has_its_record() {
    let mut all = Changes::new();
    assert!(all.begin(turn(1, "a"), 0));
    let stale = seen(1, "boot-1", true);
    let mut recorded = stale.clone();
    let status = recorded.machine.status.get_or_insert_default();
    all.0.record(&uuid(1), status, now());
    all.0.expect_record(&recorded.machine, false);
    assert_eq!(all.read(&stale, 100), WATCHED);
    assert!(!all.begin(turn(2, "a"), 100));
    assert_eq!(all.read(&recorded, 105), Trial::Passed);
}

#[test]
fn workers_get_a_change_after_one_batch_and_control_planes_one_at_a_time() {
    let mut all = Changes::new();
    assert!(all.begin(turn(1, "a"), 0));
    assert_eq!(all.read(&seen(1, "boot-1", true), 60), Trial::Passed);
    let control_plane = |number| Turn {
        alone: true,
        ..turn(number, "a")
    };
    assert!(all.begin(control_plane(50), 60));
    assert!(!all.begin(control_plane(51), 60));
    let begun = (2..40).filter(|number| all.begin(turn(*number, "a"), 60));
    assert_eq!(begun.count(), 21);
    assert_eq!(all.read(&seen(2, "boot-1", true), 61), again_after(59));
    assert_eq!(all.read(&seen(2, "boot-1", true), 120), Trial::Passed);
    for number in 3..23 {
        assert!(!all.begin(turn(40, "a"), 120), "{number}");
        all.read(&seen(number, "boot-1", true), 120);
    }
    assert!((52..99).all(|number| all.begin(turn(number, "a"), 120)));
    assert!(all.0.is_follower(&uuid(52)));
    assert!(!all.begin(control_plane(51), 120));

    // One of them fails.
    assert_eq!(all.read(&seen(52, "boot-1", false), 240), Trial::Failed);
    assert!(!all.begin(turn(41, "a"), 240));
    assert_eq!(all.read(&seen(52, "boot-1", true), 241), again_after(60));
    assert!(all.begin(turn(41, "a"), 241));
}

#[test]
fn the_last_workers_are_woken_as_fast_as_they_are_read() {
    let mut all = Changes::new();
    for number in 1..22 {
        let second = u64::from(number) * 60;
        assert!(all.begin(turn(number, "a"), second));
        all.read(&seen(number, "boot-1", true), second + 60);
    }
    let begun = (22..99).filter(|number| all.begin(turn(*number, "a"), 1400));
    assert_eq!(begun.count(), 1);
    all.read(&seen(22, "boot-1", true), 1460);
    assert_eq!(all.0.take_next().len(), 64);
    assert!(all.0.take_next().is_empty());
    all.read(&seen(23, "boot-1", true), 1460);
    assert_eq!(all.0.take_next(), [uuid(87)]);
}

fn again_after(seconds: u64) -> Trial {
    Trial::Watched(Duration::from_secs(seconds))
}

/// [dead-machines-do-not-block]
#[test]
fn a_machine_that_is_not_ready_delays_all_others_until_its_verdict_is_stored() {
    let mut all = Changes::new();
    assert!(all.begin(turn(1, "a"), 0));
    let mut failed = seen(1, "boot-1", false);
    for (machine, is_judged) in [
        (undone::changed(upkeep::SYSCTL), false),
        (gate::lost(upkeep::SYSCTL), true),
    ] {
        failed.machine = machine;
        all.0.record(
            &uuid(1),
            failed.machine.status.get_or_insert_default(),
            now(),
        );
        assert_eq!(all.read(&failed, 60), Trial::Failed);
        let mut late = Changes(
            Rollout::resumed([&failed.machine], now() + SETTINGS.overdue, all.1),
            all.1,
        );
        assert!(!late.begin(turn(2, "b"), 0), "a new leader reads it first");
        assert_eq!(all.begin(turn(2, "b"), 60), is_judged);
    }

    // The correction must make it ready again, although it is not ready now.
    let correction = Turn {
        was_ready: false,
        ..turn(1, "c")
    };
    all.0.forget(&uuid(2));
    assert!(all.begin(correction, 60));
    assert_eq!(all.read(&failed, 120), Trial::Failed);
    assert!(
        !all.begin(turn(2, "c"), 120),
        "the verdict is on the earlier change"
    );
    all.0.forget(&uuid(1));
    assert!(all.begin(turn(2, "c"), 120));
}

#[test]
fn a_return_to_an_earlier_change_begins_with_one_machine_again() {
    let mut all = Changes::new();
    for (change, second) in [("a", 0), ("b", 60), ("a", 120)] {
        assert!(all.begin(turn(1, change), second));
        assert!(!all.begin(turn(2, change), second), "{second}");
        all.read(&seen(1, "boot-1", true), second + 60);
    }
}

/// [match-whole-identity]
#[test]
fn another_machine_at_the_address_does_not_prove_a_change() {
    let mut all = Changes::new();
    assert!(all.begin(turn(1, "a"), 0));
    let mut other = seen(1, "boot-9", true);
    running(&mut other).identity = identity(9);
    for second in [60, 120] {
        assert_eq!(all.read(&other, second), Trial::Failed, "{second}");
        assert!(!all.begin(turn(2, "a"), second), "{second}");
    }
}

#[test]
fn a_control_plane_that_reboots_by_itself_stops_a_change_that_a_worker_has_passed() {
    let mut all = Changes::new();
    assert!(all.begin(turn(1, "a"), 0));
    assert_eq!(all.read(&seen(1, "boot-1", true), 60), Trial::Passed);
    let control_plane = Turn {
        alone: true,
        ..turn(2, "a")
    };
    assert!(all.begin(control_plane, 60));
    assert_eq!(all.read(&seen(2, "boot-2", true), 120), WATCHED);
    assert_eq!(all.read(&seen(2, "boot-2", true), 180), Trial::Passed);
    assert_eq!(all.0.outcome("a"), Some(Outcome::Rebooted));
}

/// Otherwise, an unrelated reboot of the first machine would make all others reboot.
#[test]
fn a_change_needs_a_reboot_only_if_the_first_machine_reboots_because_of_it() {
    let asked = {
        let mut facts = seen(1, "boot-1", true);
        facts.reading = Reading::Failed(failure(Cause::Unreachable));
        facts.requests.actor = Some(Actor::Operation("reboot".to_owned()));
        facts
    };
    let later = seen(1, "boot-1", true);
    let kept = Outcome::KeptRunning(1);
    for (what, read, want) in [
        ("at once", None, Outcome::Rebooted),
        ("later", Some((20, &later)), kept.clone()),
        ("by an operation", Some((5, &asked)), kept),
    ] {
        let mut all = Changes::new();
        assert!(all.begin(turn(1, "a"), 0));
        if let Some((second, facts)) = read {
            assert_eq!(all.read(facts, second), WATCHED, "{what}");
        }
        let rebooted = seen(1, "boot-2", true);
        assert_eq!(all.read(&rebooted, 60), WATCHED, "{what}");
        assert_eq!(all.read(&rebooted, 120), Trial::Passed, "{what}");
        assert_eq!(all.0.outcome("a"), Some(want), "{what}");
    }
}

/// Without a quorum, no control plane can run before the others.
#[test]
fn control_planes_without_a_quorum_are_repaired_together() {
    let mut all = Changes::new();
    let repair = |number, change| Turn {
        alone: true,
        repairs: true,
        ..turn(number, change)
    };
    assert!(all.begin(turn(1, "bad"), 0));
    assert_eq!(all.read(&seen(1, "boot-1", false), 60), Trial::Failed);
    assert!(!all.begin(repair(2, "bad"), 60), "it was seen");
    assert!(all.begin(repair(1, "good"), 60));
    assert_eq!(all.read(&seen(1, "boot-1", false), 120), Trial::Failed);
    assert!(all.restart(Duration::ZERO).begin(repair(2, "good"), 0));
    assert!(all.begin(repair(2, "good"), 120));
    assert!(!all.begin(turn(3, "good"), 120), "it runs");
}

/// Otherwise, each new leader would pass a failure on to another machine.
#[test]
fn a_new_leader_knows_whether_a_change_caused_a_reboot() {
    let (old, new) = ("boot-1", "boot-2");
    for (what, before, after, reboots) in [
        ("just sent", vec![], new, true),
        ("just back", vec![(30, new)], new, true),
        ("back for long", vec![(30, new), (90, new)], new, true),
        ("a later reboot", vec![(20, old)], new, false),
        ("perhaps not sent", vec![], old, false),
        ("passed", vec![(60, old)], new, false),
    ] {
        let mut all = Changes::new();
        assert!(all.begin(turn(1, "a"), 0));
        assert!(all.0.is_alone(&uuid(1)));
        for (second, boot) in before {
            all.read(&seen(1, boot, true), second);
        }
        let mut all = all.restart(Duration::ZERO);
        all.read(&seen(1, after, true), 0);
        assert_eq!(all.read(&seen(1, after, true), 60), Trial::Passed, "{what}");
        let want = reboots.then_some(Outcome::Rebooted);
        assert_eq!(all.0.outcome("a"), want, "{what}");
    }
}

/// [dead-machines-do-not-block]
#[test]
fn a_new_leader_waits_for_the_machines_that_were_changing() {
    for (what, was_ready, age, want) in [
        ("not ready", true, Duration::ZERO, Trial::Failed),
        ("lost", true, SETTINGS.overdue, Trial::Failed),
        ("no pod network", false, Duration::ZERO, WATCHED),
    ] {
        let mut all = Changes::new();
        let first = Turn {
            was_ready,
            ..turn(1, "a")
        };
        assert!(all.begin(first, 0));
        let mut all = all.restart(age);
        assert_eq!(all.read(&seen(1, "boot-1", false), 0), want, "{what}");
        for change in ["a", "b"] {
            assert_eq!(
                all.begin(turn(2, change), 0),
                age == SETTINGS.overdue,
                "{what}"
            );
        }
    }
}

#[test]
fn the_record_of_a_worker_in_a_batch_needs_no_write_of_its_own() {
    let mut all = Changes::new();
    assert!(all.begin(turn(1, "a"), 0));
    all.read(&seen(1, "boot-1", true), 60);
    assert!(all.begin(turn(2, "a"), 60));
    assert!(!all.0.is_alone(&uuid(2)));
    let mut status = TalosMachineStatus::default();
    all.0.record(&uuid(2), &mut status, now());
    assert!(status.trial.is_some());
    for (second, want) in [(90, status.trial.clone()), (120, None)] {
        all.read(&seen(2, "boot-1", true), second);
        all.0.record(&uuid(2), &mut status, now() + SETTINGS.settle);
        assert_eq!(status.trial, want, "{second}");
    }
}

#[test]
fn a_new_leader_does_not_count_a_long_drain_as_a_failure() {
    for (what, recorded_at, is_lost) in [
        ("still drained", None, false),
        ("just rebooted", ago(Duration::ZERO), false),
        ("rebooted long ago", ago(SETTINGS.overdue), true),
    ] {
        let mut all = Changes::new();
        assert!(all.begin(turn(1, "a"), 0));
        let mut first = machine(1, "worker");
        let status = first.status.insert(TalosMachineStatus::default());
        status.reboot = Some(Box::new(RebootRecord {
            drain_started_at: ago(SETTINGS.overdue),
            recorded_at,
            ..RebootRecord::default()
        }));
        all.0.record(&uuid(1), status, now() - SETTINGS.overdue);
        all.0 = Rollout::resumed([&first], now(), all.1);
        assert_eq!(all.begin(turn(2, "b"), 0), is_lost, "{what}");
    }
}

#[test]
fn a_change_that_was_not_sent_proves_nothing_and_ends_no_earlier_trial() {
    for has_earlier in [false, true] {
        let mut all = Changes::new();
        if has_earlier {
            assert!(all.begin(turn(1, "a"), 0));
        }
        assert!(all.begin(turn(1, "b"), 5));
        all.0.withdraw(&uuid(1));
        assert_eq!(all.begin(turn(2, "a and b"), 5), !has_earlier);
        assert_eq!(all.read(&seen(1, "boot-1", true), 65), Trial::Passed);
        assert_eq!(all.0.outcome("b"), None, "{has_earlier}");
        assert!(all.begin(turn(2, "a and b"), 65), "{has_earlier}");
    }
}

#[test]
fn refused_changes_neither_end_nor_extend_an_earlier_trial() {
    for (is_ready, want) in [(true, Trial::Passed), (false, Trial::Failed)] {
        let mut all = Changes::new();
        assert!(all.begin(turn(1, "a"), 0));
        for second in [20, 50] {
            assert!(all.begin(turn(1, "b"), second));
            all.0.withdraw(&uuid(1));
            assert!(!all.begin(turn(2, "a"), second), "{second}");
        }
        assert_eq!(all.read(&seen(1, "boot-1", is_ready), 60), want);
        assert_eq!(all.begin(turn(2, "a"), 60), is_ready);
    }
}

/// The status is written first, and the API server may be slow.
#[test]
fn a_trial_starts_when_the_change_is_sent() {
    for (boot, want) in [
        ("boot-1", Outcome::KeptRunning(1)),
        ("boot-2", Outcome::Rebooted),
    ] {
        let mut all = Changes::new();
        assert!(all.begin(turn(1, "a"), 0));
        all.0.mark_sent(&uuid(1), all.1 + Duration::from_secs(20));
        assert_eq!(all.read(&seen(1, "boot-1", true), 21), WATCHED, "{boot}");
        assert_eq!(all.read(&seen(1, boot, true), 79), WATCHED, "{boot}");
        assert_eq!(all.read(&seen(1, boot, true), 139), Trial::Passed, "{boot}");
        assert_eq!(all.0.outcome("a"), Some(want), "{boot}");
    }
}
