//! Tests the effects of calls, and the checks of volumes. `run_tests.rs` tests these steps together with the status of their operation.

use crate::cluster::volumes::Impact;
use crate::config::image::Upgrade;
use crate::operations::steps::tests::{Fake, decided, made, outcome, succeeded, task};
use crate::operations::steps::{
    Action, Change, Presence, Step, Task, UpgradeGoal, record, volumes,
};
use crate::operations::tests::{LIMITS, at};
use crate::talos::calls::{Cause, ReadFailure, Stage};
use crate::talos::crash_loop::Exits;
use ichor_crds::VolumeCheck;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::{Value, json};
use std::time::Duration;

const SOON: Duration = Duration::from_secs(10);

fn running(boot: &str, stage: Stage) -> Presence {
    Presence::Running {
        boot_id: Some(boot.to_owned()),
        node_identity: None,
        stage,
    }
}

/// Returns a task whose call was recorded on `boot-1`.
fn recorded(step: Step, method: &str, waited: Duration) -> Task {
    let mut task = task(step);
    record(&mut task.entry, method, Time(at(90)));
    task.entry.boot_id = Some("boot-1".to_owned());
    task.waited = waited;
    task
}

fn effect(task: &Task, presence: &Presence, silent_for: Duration) -> String {
    outcome(&made(
        task,
        &Fake {
            presence: presence.clone(),
            silent_for,
            ..Fake::new()
        },
    ))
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
        let mut task = recorded(Step::Reboot, "Reboot", Duration::from_secs(seconds));
        task.limits.overdue = task.waited;
        let why = effect(&task, &Presence::Silence, SOON);
        assert!(why.contains(&format!("{want}.")), "{why}");
    }
}

#[test]
#[rustfmt::skip]
fn a_machine_that_never_stops_needs_its_power_cut() {
    let restart = "Cut its power, switch it on again, and resume";
    for (step, method, stage, remedy) in [
        (Step::Reboot, "Reboot", Stage::Rebooting, restart),
        (Step::PowerOff, "Shutdown", Stage::ShuttingDown, "Cut its power, and resume"),
    ] {
        let task = recorded(step, method, LIMITS.overdue);
        let got = effect(&task, &running("boot-1", stage), Duration::ZERO);
        assert!(got.starts_with("fails: the machine has not stopped"), "{got}");
        assert!(got.contains(remedy), "{got}");
    }
    // Talos stops its API before it unmounts the disks, so the machine may be silent instead.
    for power_cycle in [None, Some(true)] {
        let mut task = recorded(Step::Reboot, "Reboot", LIMITS.overdue);
        task.machine.spec.power_cycle = power_cycle;
        let got = effect(&task, &Presence::Silence, SOON);
        assert!(got.contains("switch it off and on"), "{got}");
    }
}

#[test]
#[rustfmt::skip]
fn only_a_new_boot_shows_a_reboot() {
    for (presence, waited, want) in [
        (running("boot-1", Stage::Running), SOON, "watches"),
        (running("boot-1", Stage::Running), LIMITS.observe, "fails"),
        (running("boot-1", Stage::Rebooting), LIMITS.observe, "watches"),
        (Presence::Silence, LIMITS.observe, "watches"),
        (Presence::Silence, LIMITS.overdue, "fails"),
        (running("boot-2", Stage::Booting), SOON, "watches"),
        (running("boot-2", Stage::Running), SOON, "done"),
        (Presence::Maintenance { boot_id: None }, SOON, "fails"),
    ] {
        let got = effect(&recorded(Step::Reboot, "Reboot", waited), &presence, Duration::ZERO);
        assert!(got.starts_with(want), "{presence:?} after {waited:?}: {got}");
    }
}

#[test]
fn record_0067_a_machine_is_off_after_90_seconds_of_silence() {
    for (presence, seconds, want) in [
        (Presence::Silence, 89, "watches"),
        (Presence::Silence, 90, "done"),
        (Presence::Other, 90, "done"),
        (Presence::Unclear, 90, "watches"),
        (running("boot-2", Stage::Booting), 0, "fails"),
    ] {
        let task = recorded(Step::PowerOff, "Shutdown", SOON);
        let got = effect(&task, &presence, Duration::from_secs(seconds));
        assert!(got.starts_with(want), "{presence:?} for {seconds}: {got}");
    }
}

#[test]
#[rustfmt::skip]
fn only_maintenance_mode_on_a_new_boot_shows_a_reset() {
    let maintenance = |boot: Option<&str>| Presence::Maintenance { boot_id: boot.map(str::to_owned) };
    let with_identity = |identity: &str| Presence::Running { boot_id: Some("boot-2".to_owned()), node_identity: Some(identity.to_owned()), stage: Stage::Running };
    for (presence, want) in [
        (maintenance(Some("boot-2")), "done"),
        (maintenance(None), "done"),
        (maintenance(Some("boot-1")), "watches"),
        (running("boot-1", Stage::Resetting), "watches"),
        (running("boot-2", Stage::Running), "fails: the machine rebooted with a configuration, and it is not known"),
        (with_identity("old"), "fails: the machine rebooted with its old configuration, so it was not wiped"),
        (with_identity("new"), "fails: the machine was wiped and came back"),
    ] {
        let mut task = recorded(Step::Reset, "Reset", SOON);
        task.entry.node_identity = Some("old".to_owned());
        let got = effect(&task, &presence, Duration::ZERO);
        assert!(got.starts_with(want), "{presence:?}: {got}");
    }
}

fn wipe(step: Step) -> Task {
    Task {
        steps: vec![Step::Evacuate, Step::Drain, Step::Reset],
        ..task(step)
    }
}

/// Makes the step, stores its entry, and names what follows.
fn look(task: &mut Task, impact: Option<&Impact>) -> String {
    let action = decided(
        task,
        &Fake {
            impact: impact.cloned(),
            ..Fake::new()
        },
    );
    let moves = matches!(action, Action::MoveReplicas { .. });
    let progress = succeeded(task, action);
    let outcome = outcome(&progress);
    task.entry = progress.entry;
    let word = outcome.split(':').next().expect("a word");
    match word {
        "advances" if task.step() == Some(&Step::Drain) => "goes on",
        "advances" => "recorded",
        "watches" if moves => "moves",
        word => word,
    }
    .to_owned()
}

fn claims(names: &[&str]) -> Vec<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

fn losing(names: &[&str]) -> Impact {
    Impact {
        lost: claims(names),
        ..Impact::default()
    }
}

#[test]
fn a_wipe_waits_until_each_lost_claim_is_confirmed() {
    let impact = losing(&["shop/db", "shop/files"]);
    for (confirmed, want) in [
        (&[][..], "waits"),
        (&["shop/db"], "waits"),
        (&["shop/files", "shop/db", "x/y"], "goes on"),
        (&["*"], "goes on"),
    ] {
        let mut task = wipe(Step::Evacuate);
        task.terms.confirmed_losses = claims(confirmed);
        assert_eq!(look(&mut task, Some(&impact)), want, "{confirmed:?}");
    }
    let mut known = wipe(Step::Evacuate);
    look(&mut known, Some(&impact));
    assert_eq!(
        look(&mut known, None),
        "waits",
        "a lost answer confirms nothing"
    );
}

#[test]
fn a_wipe_whose_claims_cannot_be_listed_needs_a_confirmation_of_only_that() {
    let mut task = wipe(Step::Evacuate);
    assert_eq!(look(&mut task, None), "waits");
    task.terms.confirmed_losses = claims(&["unknown"]);
    let listed = Impact {
        lost: claims(&["shop/db"]),
        ..Impact::default()
    };
    assert_eq!(look(&mut task.clone(), Some(&listed)), "waits");
    assert_eq!(look(&mut task, None), "goes on");
    assert!(volumes::describe_losses(&task.entry).is_some_and(|text| text.contains("not known")));
}

#[test]
fn an_evacuation_is_recorded_first_and_ends_if_nothing_is_rebuilt() {
    let mut impact = Impact {
        moved: claims(&["shop/db"]),
        is_rebuilding: true,
        ..Impact::default()
    };
    let mut task = wipe(Step::Evacuate);
    assert_eq!(look(&mut task, Some(&impact)), "recorded");
    assert_eq!(look(&mut task, None), "watches");
    task.waited = LIMITS.overdue;
    assert_eq!(look(&mut task, Some(&impact)), "moves");
    impact.is_rebuilding = false;
    assert_eq!(look(&mut task, Some(&impact)), "fails");
    assert_eq!(
        look(&mut task, Some(&impact)),
        "waits",
        "its last copies need a confirmation then"
    );
}

#[test]
fn only_a_wipe_that_had_its_first_check_gets_another() {
    let impact = losing(&["shop/db"]);
    for (first_check, want) in [
        (None, "requests Reset"),
        (Some(VolumeCheck::default()), "waits"),
    ] {
        let mut task = wipe(Step::Reset);
        task.entry.volumes = first_check;
        assert_eq!(look(&mut task, Some(&impact)), want);
    }
}

#[test]
fn the_second_check_is_stored_although_the_machine_cannot_be_read() {
    for step in [Step::LeaveEtcd, Step::Reset] {
        let mut task = task(step);
        task.entry.volumes = Some(VolumeCheck::default());
        let silent = Fake {
            impact: Some(losing(&["shop/db"])),
            ..Fake::new().failing(Cause::Unreachable)
        };
        task.entry = made(&task, &silent).entry;
        let without_kubernetes = outcome(&made(&task, &Fake::new()));
        assert!(
            without_kubernetes.contains("the last copy of shop/db"),
            "{without_kubernetes}"
        );
    }
}

/// Returns a reboot that has reached a step, and has not seen its machine healthy yet.
fn reboot_at(step: Step, waited: u64) -> Task {
    let mut task = Task {
        steps: vec![Step::Drain, Step::Reboot, Step::Uncordon],
        waited: Duration::from_secs(waited),
        ..task(step)
    };
    task.entry.was_healthy = None;
    task
}

fn sick() -> Fake<()> {
    Fake {
        problem: Some("containerd is not healthy".to_owned()),
        ..Fake::new()
    }
}

#[test]
#[rustfmt::skip]
fn a_failed_health_check_is_repeated_for_15_seconds_before_anything_is_disrupted() {
    for (step, waited, fake, want, was_healthy) in [
        (Step::Drain, 0, Fake::new(), "advances", Some(true)),
        (Step::Drain, 14, sick(), "watches: Ichor repeats the health check: containerd", None),
        (Step::Drain, 15, sick(), "drains", None),
        (Step::Drain, 60, Fake::new(), "advances", Some(true)),
        (Step::Reboot, 0, Fake::new(), "advances", Some(true)),
        (Step::Reboot, 14, sick(), "watches", None),
        (Step::Reboot, 15, sick(), "requests Reboot", None),
    ] {
        let task = reboot_at(step, waited);
        let action = decided(&task, &fake);
        let drains = matches!(action, Action::Drain { .. });
        let progress = succeeded(&task, action);
        let got = if drains { "drains".to_owned() } else { outcome(&progress) };
        assert!(got.starts_with(want), "{:?} {waited}: {got}", task.step());
        assert_eq!(progress.entry.was_healthy, was_healthy, "{got}");
    }
}

#[test]
fn a_flap_after_the_drain_does_not_end_the_wait_for_health() {
    let mut task = reboot_at(Step::Drain, 0);
    let returned = Fake {
        problem: Some("the kubelet has not reported".to_owned()),
        ..Fake::on_boot("boot-2", ())
    };
    for (fake, want) in [
        (Fake::new(), "advances"),
        (sick(), "advances"),
        (sick(), "requests Reboot"),
        (returned, "watches: the kubelet has not reported"),
    ] {
        let progress = made(&task, &fake);
        assert!(
            outcome(&progress).starts_with(want),
            "{}",
            outcome(&progress)
        );
        task.entry = progress.entry;
    }
}

#[test]
fn only_an_upgrade_that_does_not_return_names_the_boot_menu_and_the_rollback() {
    let mut task = recorded(Step::Reboot, "Reboot", LIMITS.overdue);
    assert!(!effect(&task, &Presence::Silence, SOON).contains("rollback"));
    let cluster = crate::operations::tests::snapshot(ichor_crds::OperationKind::Reboot).cluster;
    let upgrade = Upgrade::new(
        "v1.14.3",
        None,
        &task.machine,
        &cluster.expect("a cluster").spec,
    );
    task.terms.upgrade = Some(Box::new(UpgradeGoal {
        upgrade: upgrade.expect("an upgrade"),
        schematics: Vec::new(),
    }));
    let got = effect(&task, &Presence::Silence, SOON);
    assert!(
        got.starts_with("fails: the machine did not come back"),
        "{got}"
    );
    assert!(
        got.contains("after kexec. If its console then shows")
            && got.contains("boot menu. Then run talosctl rollback"),
        "{got}"
    );
}

#[test]
fn a_machine_that_returns_with_another_uuid_or_a_wrong_clock_is_not_called_missing() {
    #[rustfmt::skip]
    let rows = [
        (Cause::InvalidAddress, SOON, "watches"),
        (Cause::InvalidAddress, LIMITS.overdue, "fails: its own remedy"),
        (Cause::Rejected, LIMITS.overdue, "fails: its own remedy"),
        (Cause::NotReady, LIMITS.overdue, "fails: the machine did not come back"),
    ];
    for (cause, waited, want) in rows {
        let fake = Fake {
            presence: Presence::Unclear,
            failure: Some(ReadFailure::new(cause, "its own remedy")),
            ..Fake::new()
        };
        let got = outcome(&made(&recorded(Step::Reboot, "Reboot", waited), &fake));
        assert!(got.starts_with(want), "{cause:?}: {got}");
    }
}

#[test]
fn a_boot_that_is_not_healthy_may_take_pods_and_its_failure_says_why() {
    let fake = |presence| Fake {
        presence,
        problem: Some("ext-agent waits".to_owned()),
        ..Fake::new()
    };
    for (presence, cordoned, want) in [
        (running("boot-2", Stage::Booting), true, true),
        (running("boot-2", Stage::Running), true, true),
        (running("boot-2", Stage::Running), false, false),
        (running("boot-1", Stage::Running), true, false),
        (Presence::Silence, true, false),
    ] {
        let mut task = recorded(Step::Reboot, "Reboot", SOON);
        task.entry.cordoned = Some(cordoned);
        task.entry.was_healthy = Some(true);
        let action = decided(&task, &fake(presence.clone()));
        assert_eq!(
            matches!(action, Action::UncordonLast(_)),
            want,
            "{presence:?}"
        );
    }
    let late = recorded(Step::Reboot, "Reboot", LIMITS.overdue);
    let why = outcome(&made(&late, &fake(running("boot-2", Stage::Booting))));
    assert!(
        why.starts_with("fails") && why.ends_with("ext-agent waits"),
        "{why}"
    );
}

#[test]
fn a_boot_fails_as_soon_as_a_required_service_has_kept_exiting() {
    let service = |name: &str, duration| Exits {
        services: vec![(name.to_owned(), duration)],
        has_api_server: false,
    };
    let api_server = Exits {
        has_api_server: true,
        ..Exits::default()
    };
    let (booting, settle) = (Stage::Booting, LIMITS.settle);
    for (exits, stage, was_healthy, want) in [
        (service("etcd", settle), booting, true, "logs cp-1 etcd"),
        (service("etcd", settle), booting, false, "etcd has failed"),
        (
            service("kubelet", settle),
            booting,
            true,
            "kubelet has failed",
        ),
        (service("cri", settle), booting, true, "cri has failed"),
        (service("containerd", settle), booting, true, "containerd"),
        (api_server.clone(), Stage::Running, true, "API server does"),
        (api_server, Stage::Running, false, ""),
        (service("etcd", settle / 2), booting, true, ""),
        (service("ext-nut", settle), booting, true, ""),
        (Exits::default(), booting, true, ""),
    ] {
        let mut task = recorded(Step::Reboot, "Reboot", SOON);
        task.entry.was_healthy = Some(was_healthy);
        let mut fake = Fake {
            presence: running("boot-2", stage),
            exits,
            ..sick()
        };
        fake.report.boot_id = Some("boot-2".to_owned());
        let stage_name = if stage == booting {
            "booting"
        } else {
            "running"
        };
        fake.report.stage = Some(stage_name.to_owned());
        let mut resumed = task.clone();
        resumed.entry.recorded_at = None;
        resumed.terms.is_rollout = true;
        for task in [task, resumed] {
            let text = outcome(&made(&task, &fake));
            assert_eq!(text.starts_with("fails"), !want.is_empty(), "{text}");
            assert!(text.contains(want), "{text}");
        }
    }
}

/// [trial-before-stop]
#[test]
fn a_machine_stops_only_after_the_verdict_on_its_change() {
    let on_trial = |trial: Value| {
        let change = json!({"parts": [], "recordedAt": at(90)});
        json!({"appliedAt": at(90), "trial": trial, "unprovenChange": change})
    };
    let with = |field: &str, value: Value| {
        let mut status = on_trial(json!({"wasReady": true}));
        status[field] = value;
        status
    };
    let healthy = on_trial(json!({"wasReady": true}));
    let unanswered = with("unprovenChange", json!({"parts": [], "replaces": "1"}));
    let tried = with("networkTry", json!({"recordedAt": at(90)}));
    let failed = with("unprovenChange", json!({"parts": [], "undone": true}));
    let reverted = with("unprovenChange", Value::Null);
    let passed = with("trial", Value::Null);
    let not_ready = |state: &str, since: i64| {
        let mut status = on_trial(json!({}));
        status["health"] = json!({"state": state, "since": at(since)});
        status
    };
    let sick = not_ready("Unhealthy", 80);
    let (without_cni, restarting) = (not_ready("Healthy", 80), not_ready("Unhealthy", 95));
    let without_quorum = on_trial(json!({"wasReady": true, "repairs": true}));
    let (soon, late) = (Duration::ZERO, LIMITS.overdue);
    // The last column: whether a reboot, a rolling reboot, a power-off and a reset wait.
    for (what, status, later, want) in [
        ("on trial", &healthy, soon, [true; 4]),
        ("unanswered", &unanswered, soon, [true; 4]),
        ("no pod network", &without_cni, soon, [true; 4]),
        ("and a restart", &restarting, soon, [true; 4]),
        ("in try mode", &tried, soon, [false, true, true, true]),
        ("overdue", &healthy, late, [false; 4]),
        ("failed", &failed, soon, [false; 4]),
        ("reverted", &reverted, soon, [false; 4]),
        ("passed", &passed, soon, [false; 4]),
        ("sick before", &sick, soon, [false; 4]),
        ("without a quorum", &without_quorum, soon, [false; 4]),
    ] {
        let waits = |(step, is_rollout): (Step, bool)| {
            let mut task = task(step);
            task.machine.status = serde_json::from_value(status.clone()).expect("a status");
            task.terms.is_rollout = is_rollout;
            task.now += later;
            let found = outcome(&made(&task, &Fake::new()));
            let is_waiting = found.contains("its last change") || found.contains("try mode");
            assert!(is_waiting || found.starts_with("requests"), "{found}");
            is_waiting
        };
        let requests = [
            (Step::Reboot, false),
            (Step::Reboot, true),
            (Step::PowerOff, false),
            (Step::Reset, false),
        ];
        assert_eq!(requests.map(waits), want, "{what}");
    }
}

#[test]
fn an_unhealthy_return_is_recorded_until_the_next_call() {
    let mut task = recorded(Step::Reboot, "Reboot", SOON);
    task.entry.was_healthy = Some(false);
    let progress = super::returned::await_health::<()>(&task, "why");
    let mut entry = progress.expect("a progress").entry;
    assert!(entry.returned_unhealthy);
    record(&mut entry, "Reboot", Time(at(100)));
    assert!(!entry.returned_unhealthy);
}

#[test]
fn a_machine_that_stays_cordoned_has_not_returned_healthy() {
    for (was_unhealthy, change, want) in [
        (false, Change::Done, false),
        (true, Change::Done, true),
        (false, Change::Left("why".to_owned()), true),
        // The step only waits.
        (false, Change::Unavailable("why".to_owned()), false),
    ] {
        let mut task = task(Step::Uncordon);
        task.steps.insert(0, Step::Reboot);
        task.entry.returned_unhealthy = was_unhealthy;
        let Action::Uncordon(then) = decided::<()>(&task, &Fake::new()) else {
            panic!("the step does not uncordon");
        };
        let entry = then(&task, change.clone()).entry;
        assert_eq!(entry.returned_unhealthy, want, "{was_unhealthy} {change:?}");
    }
}
