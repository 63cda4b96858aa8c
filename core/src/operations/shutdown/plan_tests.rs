//! Tests the sentences of record 0067 about the order of a shutdown and the return of the machines.

use super::*;
use crate::operations::shutdown::{Burst, Visit, is_superseded, visit};
use crate::operations::tests::{SETTINGS, at, machine, snapshot};
use crate::operations::{CONSENT, Entry, Presence, entry};
use crate::talos::calls::{Cause, Order, Power, Stage};
use ichor_crds::{
    Approval, IgnoredProblem, MachineOperationPhase, OperationKind, OperationPhase,
    TalosMachineStatus, TalosOperationStatus,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use std::time::Duration;

/// Represents the connection on which a machine was read.
type Proof = &'static str;

/// Returns the shutdown of a cluster with two workers and two control planes. The names are the host names.
fn new() -> OperationFacts {
    let mut snapshot = snapshot(OperationKind::Shutdown);
    snapshot.machines = [
        ("cp-1", "controlplane"),
        ("cp-2", "controlplane"),
        ("worker-1", "worker"),
        ("worker-2", "worker"),
    ]
    .map(|(name, role)| machine(name, &format!("{name}.example.com"), role))
    .into();
    snapshot
}

fn look(name: &str, boot: &str) -> FirstLook<Proof> {
    FirstLook {
        name: name.to_owned(),
        result: Ok((Some(boot.to_owned()), "fresh")),
        silent_for: Duration::ZERO,
    }
}

fn failed(name: &str, cause: Cause) -> FirstLook<Proof> {
    FirstLook {
        name: name.to_owned(),
        result: Err(ReadFailure::new(cause, "it cannot be read")),
        silent_for: Duration::ZERO,
    }
}

fn silent(name: &str) -> FirstLook<Proof> {
    failed(name, Cause::Unreachable)
}

fn asked(looks: Vec<FirstLook<Proof>>) -> Reading<Proof> {
    Reading::Asked {
        looks,
        asked: Vec::new(),
        later: Vec::new(),
        nodes: Vec::new(),
    }
}

fn running(boot: &str) -> Presence {
    Presence::Running {
        boot_id: Some(boot.to_owned()),
        node_identity: None,
        stage: Stage::Running,
    }
}

fn seen(name: &str, presence: Presence, silent_for: Duration) -> Seen {
    Seen {
        name: name.to_owned(),
        presence,
        silent_for,
    }
}

/// Records the requests to these machines. Returns the names of those that are asked first and last, and how.
fn ask(
    snapshot: &mut OperationFacts,
    looks: Vec<FirstLook<Proof>>,
) -> (Vec<String>, Vec<String>, Power) {
    let plan = decide(snapshot, asked(looks), &SETTINGS);
    let Plan::Burst(plan) = plan else {
        panic!("{plan:?}");
    };
    snapshot.operation.status = Some(plan.status().clone());
    let Burst { first, last } = plan.recorded(&snapshot.operation).expect("orders");
    let mut power = Power::Reboot {
        cycle: false,
        forfeits: false,
    };
    let mut names = |orders: Vec<(String, crate::Recorded<Order<Proof>>)>| {
        let names = orders.into_iter().map(|(name, order)| {
            if let Order::Power(_, request) = order.into_order() {
                power = request;
            }
            name
        });
        names.collect::<Vec<_>>()
    };
    let (first, last) = (names(first), names(last));
    (first, last, power)
}

/// Reports what was seen, and returns the new status.
fn watch(snapshot: &mut OperationFacts, seen: Vec<Seen>) -> TalosOperationStatus {
    watch_with(snapshot, seen, Budgets::NotRead)
}

fn watch_with(
    snapshot: &mut OperationFacts,
    seen: Vec<Seen>,
    budgets: Budgets,
) -> TalosOperationStatus {
    let reading: Reading<Proof> = Reading::Watched {
        problems: Vec::new(),
        seen,
        budgets,
    };
    let Plan::Report(report) = decide(snapshot, reading, &SETTINGS) else {
        panic!("no report");
    };
    let status = report.status.expect("a status");
    snapshot.operation.status = Some(status.clone());
    status
}

fn asks(snapshot: &OperationFacts) -> Vec<String> {
    match visit(snapshot, &SETTINGS) {
        Visit::Ask { machines, .. } => machines,
        visit => panic!("{visit:?}"),
    }
}

fn watches(snapshot: &OperationFacts) -> Vec<String> {
    match visit(snapshot, &SETTINGS) {
        Visit::Watch { machines, .. } => machines,
        visit => panic!("{visit:?}"),
    }
}

#[test]
fn record_0067_workers_stop_first_and_the_controllers_own_node_last() {
    let mut snapshot = new();
    snapshot.own_node = Some("worker-2".to_owned());
    assert_eq!(asks(&snapshot), ["worker-1"]);
    let asked = ask(&mut snapshot, vec![look("worker-1", "boot-1")]);
    let drained = Power::Shutdown { force: false };
    assert_eq!(asked, (vec!["worker-1".to_owned()], vec![], drained));

    assert_eq!(watches(&snapshot), ["worker-1"]);
    let gone = seen("worker-1", Presence::Silence, SETTINGS.silence);
    watch(&mut snapshot, vec![gone]);
    let rest = ["cp-1", "cp-2", "worker-2"];
    assert_eq!(asks(&snapshot), rest);
    let looks = rest.map(|name| look(name, "boot-1")).into();
    let (first, last, power) = ask(&mut snapshot, looks);
    assert_eq!(
        (first.join(" ").as_str(), last),
        ("cp-1 cp-2", vec!["worker-2".to_owned()])
    );
    assert_eq!(power, Power::Shutdown { force: true });
    assert_eq!(snapshot.status().phase, OperationPhase::ShutDown);
}

/// "Everything else in one burst": the Kubernetes API stops soon after the first request, so no control plane can be asked later.
#[test]
fn record_0067_the_control_planes_are_asked_together_or_not_at_all() {
    let mut snapshot = new();
    snapshot.machines.truncate(2);
    let looks = vec![look("cp-1", "boot-1"), failed("cp-2", Cause::NotReady)];
    let plan = decide(&snapshot, asked(looks), &SETTINGS);
    let Plan::Report(report) = plan else {
        panic!("{plan:?}");
    };
    let status = report.status.expect("a status");
    assert!(status.machines.is_empty(), "{status:?}");
    assert_eq!(status.failure_reason, None);
}

#[test]
fn record_0067_upgrade_holds_are_ignored_and_only_approved_machines_stopped() {
    let mut snapshot = new();
    snapshot.machines[2].spec.upgrade_hold = Some("a disk is replaced".to_owned());
    snapshot.machines[3].spec.approval = Approval::Pending;
    assert_eq!(asks(&snapshot), ["worker-1"]);
}

#[test]
fn paused_clusters_and_machines_are_shut_down() {
    let mut snapshot = new();
    snapshot.cluster.as_mut().expect("a cluster").spec.paused = Some(true);
    snapshot.machines[2].spec.paused = Some(true);
    assert_eq!(entry(&snapshot), Entry::Continue);
    assert_eq!(asks(&snapshot), ["worker-1", "worker-2"]);
    let (first, ..) = ask(&mut snapshot, vec![look("worker-1", "boot-1")]);
    assert_eq!(first, ["worker-1"]);
}

/// "It still takes the cluster lock".
#[test]
fn record_0067_a_shutdown_waits_for_the_lock_and_then_begins() {
    for cause in [
        Cause::ClusterShuttingDown,
        Cause::ClusterTransitioning,
        Cause::ClusterLocked,
    ] {
        let mut snapshot = new();
        let failure = ReadFailure::new(cause, "another request");
        let reading: Reading<Proof> = Reading::Failed(failure);
        let Plan::Report(report) = decide(&snapshot, reading, &SETTINGS) else {
            panic!("{cause:?}");
        };
        assert_eq!(report.next, Next::After(SETTINGS.recheck));
        let status = report.status.expect("a status");
        assert_eq!(status.phase, OperationPhase::Paused);
        assert_eq!(status.failure_reason, None);
        snapshot.operation.status = Some(status);
        assert!(matches!(entry(&snapshot), Entry::Continue));
        assert_eq!(asks(&snapshot), ["worker-1", "worker-2"]);
    }
}

/// It "honours `spec.paused`".
#[test]
fn record_0067_a_paused_shutdown_asks_no_more_machines() {
    let mut snapshot = new();
    let looks = vec![look("worker-1", "boot-1"), look("worker-2", "boot-1")];
    ask(&mut snapshot, looks);
    snapshot.operation.spec.paused = Some(true);
    assert!(matches!(entry(&snapshot), Entry::Continue), "it watches");
    let gone = |name: &str| seen(name, Presence::Silence, SETTINGS.silence);
    watch(&mut snapshot, vec![gone("worker-1"), gone("worker-2")]);
    assert!(matches!(entry(&snapshot), Entry::Stop(_)));
    assert_eq!(visit(&snapshot, &SETTINGS), Visit::Nothing);
    snapshot.operation.spec.paused = Some(false);
    assert!(matches!(entry(&snapshot), Entry::Continue));
    assert_eq!(asks(&snapshot), ["cp-1", "cp-2"]);
}

#[test]
fn record_0067_the_own_node_is_found_by_either_name() {
    for (own, registered, want) in [
        (Some("cp-1"), None, true),
        (Some("cp-1.example.com"), Some("cp-1.example.com"), true),
        (Some("elsewhere"), None, false),
        (None, None, false),
    ] {
        let mut snapshot = new();
        snapshot.own_node = own.map(str::to_owned);
        snapshot.machines.truncate(2);
        snapshot.machines[0].status = Some(TalosMachineStatus {
            node_name: registered.map(str::to_owned),
            ..TalosMachineStatus::default()
        });
        let looks = vec![look("cp-1", "boot-1"), look("cp-2", "boot-1")];
        let (_, last, _) = ask(&mut snapshot, looks);
        assert_eq!(!last.is_empty(), want, "{own:?} {registered:?}");
    }
}

#[test]
fn a_machine_of_another_cluster_with_the_name_of_the_own_node_is_a_normal_worker() {
    for (is_own_cluster, want) in [
        (true, vec!["worker-2"]),
        (false, vec!["worker-1", "worker-2"]),
    ] {
        let mut snapshot = new();
        snapshot.own_node = Some("worker-1".to_owned());
        snapshot.is_own_cluster = is_own_cluster;
        assert_eq!(asks(&snapshot), want);
    }
}

#[test]
fn record_0067_a_brief_network_loss_does_not_count() {
    let mut snapshot = new();
    let looks = vec![look("worker-1", "boot-1"), look("worker-2", "boot-1")];
    ask(&mut snapshot, looks);
    let brief = seen("worker-1", Presence::Silence, Duration::from_mins(1));
    let again = seen("worker-2", running("boot-2"), Duration::ZERO);
    watch(&mut snapshot, vec![brief, again]);
    assert_eq!(
        watches(&snapshot),
        ["worker-1"],
        "the other one has stopped"
    );
}

#[test]
fn record_0067_a_machine_that_is_down_is_recorded_and_not_asked() {
    let mut snapshot = new();
    let looks = vec![silent("worker-1"), look("worker-2", "boot-1")];
    let (first, ..) = ask(&mut snapshot, looks);
    assert_eq!(first, ["worker-2"]);
    let status = snapshot.status();
    let entry = &status.machines[0];
    assert_eq!((&entry.boot_id, entry.recorded_at.is_some()), (&None, true));
}

#[test]
fn record_0067_after_15_minutes_the_operation_names_the_budgets() {
    let mut snapshot = new();
    let looks = vec![look("worker-1", "boot-1"), look("worker-2", "boot-1")];
    ask(&mut snapshot, looks);
    let machines = ["worker-1", "worker-2"].map(str::to_owned).into();
    let is_late = true;
    let late = Visit::Watch { machines, is_late };
    assert_ne!(visit(&snapshot, &SETTINGS), late);
    snapshot.now = at(100) + SETTINGS.workers;
    assert_eq!(visit(&snapshot, &SETTINGS), late);
    let still = |name: &str| seen(name, running("boot-1"), Duration::ZERO);
    for (budgets, want) in [
        (Budgets::Unknown, "could not be read"),
        (Budgets::Exhausted(Vec::new()), "No PodDisruptionBudget"),
        (Budgets::Exhausted(vec!["web/all".to_owned()]), "web/all"),
    ] {
        let gone = seen("worker-2", Presence::Silence, SETTINGS.silence);
        let status = watch_with(&mut snapshot, vec![still("worker-1"), gone], budgets);
        let why = status.failure_reason.expect("a reason");
        assert!(
            why.contains("worker-1.example.com") && why.contains(want),
            "{why}"
        );
        assert!(!why.contains("worker-2"), "{why}");
    }

    // A resume asks again only the one that still runs.
    let retried = snapshot.draft().retried().finish();
    snapshot.operation.status = Some(retried);
    assert_eq!(asks(&snapshot), ["worker-1"]);
    let (first, ..) = ask(&mut snapshot, vec![look("worker-1", "boot-1")]);
    assert_eq!(first, ["worker-1"]);
}

/// Returns a cluster whose machines were all asked on `boot-1`. `cp-2` was down before.
fn shut_down() -> OperationFacts {
    let mut snapshot = new();
    snapshot.machines.truncate(2);
    let looks = vec![look("cp-1", "boot-1"), silent("cp-2")];
    ask(&mut snapshot, looks);
    snapshot
}

#[test]
fn record_0067_the_operation_completes_when_all_are_back_on_a_new_boot() {
    let mut snapshot = shut_down();
    let off = |name: &str| seen(name, Presence::Silence, SETTINGS.silence);
    let status = watch(&mut snapshot, vec![off("cp-1"), off("cp-2")]);
    assert_eq!(status.phase, OperationPhase::ShutDown);
    let back = seen("cp-2", running("any"), Duration::ZERO);
    watch(&mut snapshot, vec![off("cp-1"), back]);
    assert_eq!(watches(&snapshot), ["cp-1"]);
    let back = seen("cp-1", running("boot-2"), Duration::ZERO);
    let status = watch(&mut snapshot, vec![back]);
    assert_eq!(status.phase, OperationPhase::Completed);
    let mut conditions = status.conditions.iter();
    let mark = conditions.find(|it| it.type_ == "Shutdown").expect("it");
    assert_eq!(mark.status, "False");
}

/// "Everything the controller needs afterwards is in the CR." "A controller in the stopped cluster resumes this on its own boot."
#[test]
fn record_0067_a_controller_that_was_stopped_too_continues() {
    let mut snapshot = shut_down();
    let stored = serde_json::to_value(&snapshot.operation).expect("JSON");
    snapshot.operation = serde_json::from_value(stored).expect("an operation");
    snapshot.known = Duration::ZERO;
    assert_eq!(watches(&snapshot), ["cp-1", "cp-2"]);
    let own = seen("cp-1", running("boot-2"), Duration::ZERO);
    let off = seen("cp-2", Presence::Silence, Duration::ZERO);
    let reading: Reading<Proof> = Reading::Watched {
        problems: Vec::new(),
        seen: vec![own, off],
        budgets: Budgets::NotRead,
    };
    let Plan::Report(report) = decide(&snapshot, reading, &SETTINGS) else {
        panic!("no report");
    };
    assert_eq!(report.next, Next::After(SETTINGS.recheck));
    snapshot.operation.status = report.status;
    assert_eq!(watches(&snapshot), ["cp-2"]);
    let back = seen("cp-2", running("any"), Duration::ZERO);
    let status = watch(&mut snapshot, vec![back]);
    assert_eq!(status.phase, OperationPhase::Completed);
}

#[test]
fn record_0067_a_machine_deleted_in_the_meantime_is_not_waited_for() {
    let mut snapshot = shut_down();
    snapshot.machines.clear();
    assert!(watches(&snapshot).is_empty());
    let status = watch(&mut snapshot, Vec::new());
    assert_eq!(status.phase, OperationPhase::Completed);
}

#[test]
fn record_0067_a_machine_that_keeps_running_is_named_and_never_asked_twice() {
    let mut snapshot = shut_down();
    snapshot.now = at(100) + SETTINGS.observe;
    let runs = seen("cp-1", running("boot-1"), Duration::ZERO);
    let status = watch(&mut snapshot, vec![runs]);
    let mut conditions = status.conditions.iter();
    let mark = conditions.find(|it| it.type_ == "Shutdown").expect("it");
    assert!(mark.message.contains("cp-1.example.com"), "{mark:?}");
    assert_eq!(watches(&snapshot), ["cp-1", "cp-2"]);
}

/// [shut-down-once]
#[test]
fn a_second_shutdown_does_nothing_if_the_first_has_begun() {
    let shutdown = |uid: &str| {
        let mut operation = new().operation;
        operation.metadata.uid = Some(uid.to_owned());
        operation.metadata.creation_timestamp = Some(Time(at(100)));
        operation
    };
    for (what, has_begun, completed, retried, want) in [
        ("it has begun", true, None, None, true),
        ("it has not begun", false, None, None, false),
        ("it is completed since then", true, Some(200), None, true),
        ("it was completed before", true, Some(50), None, false),
        (
            "a resume is a new request",
            true,
            Some(200),
            Some(300),
            false,
        ),
    ] {
        let time = |second| Time(at(second));
        let (mut second, mut first) = (shutdown("second"), shutdown("first"));
        second.status = Some(TalosOperationStatus {
            last_retry: retried.map(time),
            ..TalosOperationStatus::default()
        });
        let mut status = shut_down().status();
        status.completed_at = completed.map(time);
        first.status = has_begun.then_some(status);
        assert_eq!(is_superseded(&second, &first), want, "{what}");
        assert!(!is_superseded(&first, &first), "itself");
    }

    let mut snapshot = new();
    snapshot.superseded_by = Some("talosoperation/first".to_owned());
    assert_eq!(visit(&snapshot, &SETTINGS), Visit::Nothing);
    let plan = decide::<Proof>(&snapshot, Reading::Nothing, &SETTINGS);
    let Plan::Report(report) = plan else {
        panic!("{plan:?}");
    };
    let status = report.status.expect("a status");
    assert_eq!(status.phase, OperationPhase::Completed);
}

/// Otherwise, a shutdown that a power failure has interrupted would stop all control planes as soon as the power is back [ask-after-power-on].
#[test]
fn a_shutdown_does_not_continue_in_a_cluster_that_runs_again() {
    let mut snapshot = new();
    let looks = vec![look("worker-1", "boot-1"), look("worker-2", "boot-1")];
    ask(&mut snapshot, looks);
    let off = |name: &str| seen(name, Presence::Silence, SETTINGS.silence);
    watch(&mut snapshot, vec![off("worker-1"), off("worker-2")]);
    let rest = Visit::Ask {
        machines: vec!["cp-1".to_owned(), "cp-2".to_owned()],
        asked: vec!["worker-1".to_owned(), "worker-2".to_owned()],
        later: Vec::new(),
    };
    assert_eq!(visit(&snapshot, &SETTINGS), rest);

    let back = seen("worker-1", running("boot-2"), Duration::ZERO);
    let reading = Reading::Asked {
        looks: vec![look("cp-1", "boot-2"), look("cp-2", "boot-2")],
        asked: vec![back, off("worker-2")],
        later: Vec::new(),
        nodes: Vec::new(),
    };
    let plan = decide(&snapshot, reading, &SETTINGS);
    let Plan::Report(report) = plan else {
        panic!("{plan:?}");
    };
    snapshot.operation.status = report.status;
    let why = snapshot.status().failure_reason.expect("a reason");
    assert!(
        why.contains("worker-1") && !why.contains("worker-2"),
        "{why}"
    );

    // A resume asks it again, on its new boot.
    let retried = snapshot.draft().retried().finish();
    snapshot.operation.status = Some(retried);
    assert_eq!(asks(&snapshot), ["worker-1"]);
    let (first, ..) = ask(&mut snapshot, vec![look("worker-1", "boot-2")]);
    assert_eq!(first, ["worker-1"]);
}

/// The workers may start later than the control planes. The statuses of the machines may be some minutes old.
#[test]
fn a_control_plane_that_has_rebooted_interrupts_a_shutdown() {
    let mut snapshot = new();
    snapshot.machines.pop();
    for machine in &mut snapshot.machines[..2] {
        machine.status = Some(TalosMachineStatus {
            boot_id: Some("boot-0".to_owned()),
            ..TalosMachineStatus::default()
        });
    }
    let Visit::Ask { later, .. } = visit(&snapshot, &SETTINGS) else {
        panic!("no machine is asked");
    };
    assert_eq!(later, ["cp-1", "cp-2"]);
    let later = later.into_iter().map(|name| (name, "boot-1".to_owned()));
    let first = Reading::Asked {
        looks: vec![look("worker-1", "boot-1")],
        asked: Vec::new(),
        later: later.collect(),
        nodes: Vec::new(),
    };
    let Plan::Burst(plan) = decide(&snapshot, first, &SETTINGS) else {
        panic!("no machine is asked");
    };
    snapshot.operation.status = Some(plan.status().clone());
    let gone = seen("worker-1", Presence::Silence, SETTINGS.silence);
    watch(&mut snapshot, vec![gone]);
    let looks = |boot| vec![look("cp-1", boot), look("cp-2", "boot-1")];
    let plan = decide(&snapshot, asked(looks("boot-1")), &SETTINGS);
    assert!(matches!(plan, Plan::Burst(_)), "{plan:?}");
    let plan = decide(&snapshot, asked(looks("boot-2")), &SETTINGS);
    let Plan::Report(report) = plan else {
        panic!("{plan:?}");
    };
    snapshot.operation.status = report.status;
    let why = snapshot.status().failure_reason.expect("a reason");
    assert!(why.contains("cp-1") && !why.contains("cp-2"), "{why}");
    let retried = snapshot.draft().retried().finish();
    snapshot.operation.status = Some(retried);
    let (first, ..) = ask(&mut snapshot, looks("boot-2"));
    assert_eq!(first, ["cp-1", "cp-2"]);
}

#[test]
fn a_worker_that_cannot_be_asked_delays_no_other_machine() {
    for (cause, silent_for, is_over) in [
        (Cause::Maintenance, Duration::ZERO, true),
        (Cause::Unreachable, Duration::ZERO, true),
        (Cause::NotReady, SETTINGS.silence, true),
        (Cause::NotReady, Duration::from_secs(30), false),
        (Cause::Rejected, Duration::ZERO, false),
    ] {
        let mut snapshot = new();
        let hangs = FirstLook {
            silent_for,
            ..failed("worker-1", cause)
        };
        let (first, ..) = ask(&mut snapshot, vec![hangs, look("worker-2", "boot-1")]);
        assert_eq!(first, ["worker-2"]);
        let gone = seen("worker-2", Presence::Silence, SETTINGS.silence);
        let status = watch(&mut snapshot, vec![gone]);
        assert_eq!(status.machines.len(), 1 + usize::from(is_over), "{cause:?}");
        let want = if is_over { "cp-1" } else { "worker-1" };
        assert_eq!(asks(&snapshot)[0], want, "{cause:?} {silent_for:?}");
    }
}

#[test]
fn a_resumed_shutdown_continues_without_machines_that_cannot_be_asked() {
    let mut snapshot = new();
    snapshot.machines.pop();
    let rejects = || asked(vec![failed("worker-1", Cause::Rejected)]);
    for (waited, has_failed) in [(Duration::ZERO, false), (CONSENT, true)] {
        snapshot.now = at(100) + waited;
        let plan = decide(&snapshot, rejects(), &SETTINGS);
        let Plan::Report(report) = plan else {
            panic!("{plan:?}");
        };
        snapshot.operation.status = report.status;
        let why = snapshot.status().failure_reason;
        let names = why.is_some_and(|why| why.contains("worker-1.example.com"));
        assert_eq!(names, has_failed, "{waited:?}");
    }
    let retried = snapshot.draft().retried().finish();
    snapshot.operation.status = Some(retried);
    assert_eq!(asks(&snapshot), ["worker-1"]);
    let (first, ..) = ask(&mut snapshot, vec![failed("worker-1", Cause::Rejected)]);
    assert!(first.is_empty());
    let phase = snapshot.status().machines[0].phase;
    assert_eq!(phase, MachineOperationPhase::Stopped);
    assert_eq!(asks(&snapshot), ["cp-1", "cp-2"]);
}

#[test]
fn only_a_mark_gives_a_machine_up() {
    for (ignored, is_given_up) in [
        (Some(IgnoredProblem::ShutdownNotSent), true),
        (Some(IgnoredProblem::RemovedApis), false),
        (None, false),
    ] {
        let mut snapshot = new();
        snapshot.machines.pop();
        let mut draft = snapshot.draft();
        let entry = draft.machine("worker-1");
        entry.message = Some("any text".to_owned());
        entry.ignored_on_resume = ignored;
        snapshot.operation.status = Some(draft.failed("a step has failed").finish());
        snapshot.operation.status = Some(snapshot.draft().retried().finish());
        let plan = decide(
            &snapshot,
            asked(vec![failed("worker-1", Cause::Rejected)]),
            &SETTINGS,
        );
        assert_eq!(!matches!(plan, Plan::Report(_)), is_given_up, "{ignored:?}");
    }
}

#[test]
fn a_deleted_shutdown_asks_no_more_machines() {
    let mut snapshot = new();
    ask(&mut snapshot, vec![look("worker-1", "boot-1")]);
    snapshot.operation.metadata.deletion_timestamp = Some(Time(at(100)));
    assert_eq!(watches(&snapshot), ["worker-1"]);
}

fn summary(status: &TalosOperationStatus) -> &str {
    let mark = status
        .conditions
        .iter()
        .find(|condition| condition.type_ == "Shutdown");
    &mark.expect("the condition").message
}

#[test]
fn a_machine_that_was_not_asked_is_named_until_the_end() {
    let mut snapshot = shut_down();
    let start = "1 of 2 machines were asked to shut down, and the operation completes when all 2 run again. Not asked to shut down";
    assert_eq!(
        summary(&snapshot.status()),
        format!("{start}, so still running unless already off: cp-2.example.com")
    );
    let slow = seen("cp-2", running("boot-1"), Duration::ZERO);
    let off = seen("cp-1", Presence::Silence, SETTINGS.silence);
    let status = watch(&mut snapshot, vec![off, slow]);
    assert_eq!(
        summary(&status),
        format!("{start}, and running now: cp-2.example.com")
    );
    let status = watch(
        &mut snapshot,
        vec![seen("cp-1", running("boot-2"), Duration::ZERO)],
    );
    assert_eq!(status.phase, OperationPhase::Completed);
    assert!(
        summary(&status).ends_with("Not asked to shut down, and running now: cp-2.example.com")
    );
}

#[test]
fn another_shutdown_is_advised_only_while_no_machine_is_on_again() {
    let mut snapshot = new();
    snapshot.machines.truncate(2);
    ask(
        &mut snapshot,
        vec![look("cp-1", "boot-1"), look("cp-2", "boot-1")],
    );
    snapshot.now = at(100) + SETTINGS.observe;
    for (other, want) in [
        (Presence::Silence, "and create it again"),
        (running("boot-2"), "so only cancel this operation"),
    ] {
        let refusing = seen("cp-1", running("boot-1"), Duration::ZERO);
        let status = watch(
            &mut snapshot,
            vec![refusing, seen("cp-2", other, SETTINGS.silence)],
        );
        assert!(summary(&status).ends_with(want), "{status:?}");
    }
}
