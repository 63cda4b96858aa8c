//! Tests the plans for what was read from one machine.

use crate::Next;
use crate::cluster::etcd::Etcd;
use crate::operations::conclude::RequestPlan;
use crate::operations::steps::tests::{Fake, decided, succeeded};
use crate::operations::steps::{
    self, Action, Change, NodeDeletion, Progress, SignsOfLife, State, Step, Task,
};
use crate::operations::tests::{SETTINGS, at, begun, snapshot};
use crate::operations::{
    CONSENT, Entry, OperationFacts, Report, Settings, Turn, conclude, entry as enter, next,
    with_new_address, with_removal_condition, without_removal_condition,
};
use crate::talos::calls::{Cause, EtcdAnswer, Order, Power};
use ichor_crds::conditions::machine::CLUSTER_SHUTTING_DOWN;
use ichor_crds::{
    Approval, EtcdMemberView, MachineOperationPhase, MachineRole, OperationPhase,
    TalosOperationStatus,
};
use ichor_crds::{NodeAddress, OperationKind};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use std::time::Duration;

/// Represents the connection on which the machine was read.
type Proof = &'static str;

/// What the controller does after a reading.
#[derive(Debug)]
pub(super) enum Plan<F> {
    Report(Box<Report>),
    Request(Box<RequestPlan<F>>),
    Follow(NodeAddress),
    Drain,
    CleanUp(Step),
}

pub(super) fn decide<F: Send + Sync + Clone + 'static>(
    snapshot: &OperationFacts,
    fake: &Fake<F>,
    settings: &Settings,
) -> Plan<F> {
    let task = match next(snapshot, settings) {
        Turn::Report(report) => return Plan::Report(report),
        Turn::Start(mut tasks) | Turn::Continue(mut tasks) => tasks.remove(0),
    };
    let progress = match decided(&task, fake) {
        Action::Drain { .. } => return Plan::Drain,
        Action::DeleteNode(_) => return Plan::CleanUp(Step::DeleteNode),
        Action::DeleteMachine(_) => return Plan::CleanUp(Step::DeleteMachine),
        action => succeeded(&task, action),
    };
    if let State::Moved(address) = progress.state {
        return Plan::Follow(address);
    }
    match conclude(snapshot, vec![progress], settings) {
        super::Plan::Report(report) => Plan::Report(report),
        super::Plan::Request(plan) => Plan::Request(plan),
    }
}

/// Names the way in which the next step first looks at its machine.
fn visit(snapshot: &OperationFacts) -> &'static str {
    let fake = running("boot-1");
    decide(snapshot, &fake, &SETTINGS);
    let looks = fake.looks.lock().expect("the looks");
    looks.first().copied().unwrap_or("nothing")
}

/// Returns an operation whose machine has reached this step.
fn reached(kind: OperationKind, step: &Step) -> OperationFacts {
    let mut snapshot = snapshot(kind);
    snapshot.operation.status = Some(TalosOperationStatus {
        phase: OperationPhase::InProgress,
        machines: vec![begun(step.id())],
        ..TalosOperationStatus::default()
    });
    snapshot
}

fn running(boot: &str) -> Fake<Proof> {
    Fake::on_boot(boot, "fresh")
}

fn failing(cause: Cause) -> Fake<Proof> {
    running("boot-1").failing(cause)
}

/// Returns a machine in maintenance mode, for which the other control planes list these members.
fn wiped(etcd: Etcd) -> Fake<Proof> {
    Fake {
        etcd: Some(etcd),
        ..failing(Cause::Maintenance)
    }
}

fn left_etcd() -> Fake<Proof> {
    Fake {
        is_member_gone: true,
        ..running("boot-1")
    }
}

/// Returns what follows from a deletion of the Node.
fn deleted(task: &Task, change: Change) -> Progress<Proof> {
    let Action::DeleteNode(then) = decided(task, &running("boot-1")) else {
        panic!("no deletion");
    };
    then(
        task,
        NodeDeletion {
            change,
            left_in_longhorn: None,
        },
    )
}

/// Returns the status in a report.
fn reported(plan: Plan<Proof>) -> TalosOperationStatus {
    match plan {
        Plan::Report(report) => report.status.expect("a status"),
        plan => panic!("{plan:?}"),
    }
}

#[test]
fn a_reboot_is_recorded_with_its_boot_before_it_is_ordered() {
    let mut snapshot = reached(OperationKind::Reboot, &Step::Reboot);
    let plan = decide(&snapshot, &running("boot-1"), &SETTINGS);
    let Plan::Request(plan) = plan else {
        panic!("{plan:?}");
    };
    let entry = &plan.status().machines[0];
    assert_eq!(entry.boot_id.as_deref(), Some("boot-1"));
    assert_eq!(entry.recorded_request.as_deref(), Some("Reboot"));
    assert!(entry.recorded_at.is_some());

    let without = snapshot.operation.clone();
    snapshot.operation.status = Some(plan.status().clone());
    assert_eq!(visit(&snapshot), "sighting", "it is never sent again");
    let mut orders = plan.recorded(&snapshot.operation).expect("an order");
    let order = orders.remove(0).1.into_order();
    assert!(
        matches!(
            order,
            Order::Power("fresh", Power::Reboot { cycle: false, .. })
        ),
        "{order:?}"
    );

    snapshot.operation = without.clone();
    let plan = decide(&snapshot, &running("boot-1"), &SETTINGS);
    let Plan::Request(plan) = plan else {
        panic!("{plan:?}");
    };
    assert!(plan.recorded(&without).is_none(), "no record was stored");
}

#[test]
fn a_machine_that_hangs_after_kexec_always_gets_a_power_cycle() {
    let mut snapshot = reached(OperationKind::Reboot, &Step::Reboot);
    for machine in &mut snapshot.machines {
        machine.spec.power_cycle = Some(true);
    }
    let power = reboot_order(snapshot, &running("boot-1"));
    assert!(
        matches!(power, Power::Reboot { cycle: true, .. }),
        "{power:?}"
    );
}

#[test]
fn a_reboot_ends_when_the_machine_is_as_healthy_as_before() {
    let (soon, late) = (Duration::ZERO, SETTINGS.overdue);
    for (was_healthy, problem, waited, step, is_paused) in [
        (true, None, soon, Step::Uncordon, false),
        (true, Some("no kubelet"), soon, Step::Reboot, false),
        (true, Some("no kubelet"), late, Step::Reboot, true),
        (false, Some("no kubelet"), soon, Step::Uncordon, false),
    ] {
        let mut snapshot = reached(OperationKind::Reboot, &Step::Reboot);
        let mut before = running("boot-1");
        before.problem = (!was_healthy).then(|| "no kubelet".to_owned());
        let status = snapshot.operation.status.as_mut().expect("a status");
        status.machines[0].was_healthy = was_healthy.then_some(true);
        snapshot.known = SETTINGS.settle;
        let Plan::Request(plan) = decide(&snapshot, &before, &SETTINGS) else {
            panic!("no request");
        };
        snapshot.operation.status = Some(plan.status().clone());
        (snapshot.now, snapshot.known) = (snapshot.now + waited, waited);
        let back = Fake {
            problem: problem.map(str::to_owned),
            ..running("boot-2")
        };
        let status = reported(decide(&snapshot, &back, &SETTINGS));
        let entry = &status.machines[0];
        assert_eq!(entry.step.as_deref(), Some(step.id()), "{status:?}");
        assert_eq!(status.phase == OperationPhase::Paused, is_paused);
        let text = status.failure_reason.as_ref().or(entry.message.as_ref());
        assert_eq!(
            text.is_some_and(|it| it.contains("no kubelet")),
            problem.is_some()
        );
    }
}

#[test]
fn record_0095_a_failed_machine_stays_in_progress() {
    let mut snapshot = reached(OperationKind::Reboot, &Step::Reboot);
    let status = snapshot.operation.status.as_mut().expect("a status");
    let entry = &mut status.machines[0];
    entry.boot_id = Some("boot-1".to_owned());
    entry.recorded_request = Some("Reboot".to_owned());
    entry.recorded_at = Some(Time(at(100)));
    snapshot.now = at(100) + SETTINGS.overdue;
    let reading = || Fake {
        silent_for: SETTINGS.overdue,
        ..failing(Cause::Unreachable)
    };
    let status = reported(decide(&snapshot, &reading(), &SETTINGS));
    assert_eq!(status.phase, OperationPhase::Paused);
    let why = status.failure_reason.as_deref().expect("a reason");
    assert!(why.contains("did not come back within 10 minutes"), "{why}");
    assert_eq!(status.machines[0].phase, MachineOperationPhase::InProgress);

    // A clock that is ahead does not end the wait.
    snapshot.known = SETTINGS.watch;
    let status = reported(decide(&snapshot, &reading(), &SETTINGS));
    assert_eq!(status.failure_reason, None);
}

#[test]
fn a_machine_that_came_back_after_the_failure_is_not_rebooted_again() {
    let mut snapshot = reached(OperationKind::Reboot, &Step::Reboot);
    let status = snapshot.operation.status.as_mut().expect("a status");
    let entry = &mut status.machines[0];
    entry.boot_id = Some("boot-1".to_owned());
    entry.recorded_request = Some("Reboot".to_owned());
    let status = reported(decide(&snapshot, &running("boot-2"), &SETTINGS));
    let step = status.machines[0].step.as_deref();
    assert_eq!(step, Some(Step::Uncordon.id()));
    let again = decide(&snapshot, &running("boot-1"), &SETTINGS);
    assert!(matches!(again, Plan::Request(_)), "{again:?}");
}

/// Its cluster has no Kubernetes API.
#[test]
fn the_first_control_plane_is_wiped_in_its_boot_without_a_drain() {
    for (force, stage, want) in [
        (true, "booting", Some(Step::Reset.id())),
        (true, "running", None),
        (false, "booting", Some(Step::Drain.id())),
    ] {
        let mut snapshot = reached(OperationKind::Reset, &Step::Drain);
        let node = snapshot.operation.spec.node.as_mut().expect("a node");
        node.force = Some(force);
        let mut reading = running("boot-1");
        reading.report.stage = Some(stage.to_owned());
        reading.etcd = Some(Etcd {
            answer: EtcdAnswer::Silent,
            ..Etcd::default()
        });
        let step = match decide(&snapshot, &reading, &SETTINGS) {
            Plan::Drain => None,
            plan => reported(plan).machines.remove(0).step,
        };
        assert_eq!(step.as_deref(), want, "{force} {stage}");
    }
}

/// [reset-when-booting-or-running]
#[test]
fn a_machine_is_reset_while_it_boots_or_runs() {
    for (is_worker, stage, want) in [
        (true, "running", true),
        (true, "booting", true),
        (true, "installing", false),
        (false, "booting", true),
        (false, "upgrading", false),
    ] {
        let snapshot = reached(OperationKind::Reset, &Step::Reset);
        let mut seen = running("boot-1");
        seen.report.stage = Some(stage.to_owned());
        seen.etcd = (!is_worker).then(|| members(EtcdAnswer::NoMember));
        let plan = decide(&snapshot, &seen, &SETTINGS);
        let is_reset = matches!(plan, Plan::Request(_));
        assert_eq!(is_reset, want, "{is_worker} {stage}");
    }
}

/// Otherwise, a lock that another request holds would let the phase change twice.
#[test]
fn an_operation_that_waits_for_the_lock_has_no_failure_reason() {
    for cause in [
        Cause::ClusterShuttingDown,
        Cause::ClusterTransitioning,
        Cause::ClusterLocked,
    ] {
        let snapshot = snapshot(OperationKind::Remove);
        let reading = failing(cause);
        let Plan::Report(report) = decide(&snapshot, &reading, &SETTINGS) else {
            panic!("{cause:?}");
        };
        assert_eq!(report.next, Next::After(SETTINGS.recheck));
        let status = report.status.expect("a status");
        assert_eq!(status.phase, OperationPhase::Paused);
        assert_eq!(status.failure_reason, None);
        assert!(status.machines.is_empty(), "it has not begun");
    }
}

/// "The callers report `ClusterShuttingDown` (a machine's `Ready` or `Removal` condition…)" (record 0067, decision 3).
#[test]
fn record_0067_the_condition_removal_says_what_a_removal_waits_for() {
    for (kind, want) in [
        (OperationKind::Remove, Some(CLUSTER_SHUTTING_DOWN)),
        (OperationKind::Reset, None),
    ] {
        let mut snapshot = snapshot(kind);
        let plan = decide(&snapshot, &failing(Cause::ClusterShuttingDown), &SETTINGS);
        snapshot.operation.status = Some(reported(plan));
        let machine = &snapshot.machines[0];
        let changed = with_removal_condition(machine, &snapshot.operation, snapshot.now);
        let conditions = changed.map_or_default(|status| status.conditions);
        let reason = conditions.first().map(|one| one.reason.as_str());
        assert_eq!(reason, want, "{kind:?}");
    }
}

#[test]
fn a_removal_that_is_deleted_before_its_first_step_leaves_no_condition() {
    for cause in [Cause::ClusterShuttingDown, Cause::WrongCa] {
        let mut snapshot = snapshot(OperationKind::Remove);
        let plan = decide(&snapshot, &failing(cause), &SETTINGS);
        snapshot.operation.status = Some(reported(plan));
        let mut machine = snapshot.machines[0].clone();
        machine.status = with_removal_condition(&machine, &snapshot.operation, snapshot.now);
        let changed = without_removal_condition(&machine, &snapshot.operation);
        let left = changed.map(|status| status.conditions.len());
        assert_eq!(left, Some(0), "{cause:?}");
    }
}

/// "The refusal for an approved machine points to Remove node, which neither command refuses" (record 0136).
#[test]
fn record_0136_remove_node_accepts_every_approved_machine() {
    for role in [MachineRole::Worker, MachineRole::ControlPlane] {
        let mut snapshot = snapshot(OperationKind::Remove);
        snapshot.machines[0].spec.role = Some(role);
        assert_eq!(visit(&snapshot), "connect", "{role:?}");
        let node = snapshot.operation.spec.node.as_mut().expect("a node");
        node.unreachable = Some(true);
        assert_eq!(visit(&snapshot), "absence", "{role:?}");
    }
}

#[test]
fn a_removal_ends_when_its_talosmachine_is_deleted() {
    let mut snapshot = reached(OperationKind::Remove, &Step::DeleteMachine);
    let plan: Plan<Proof> = decide(&snapshot, &running("boot-1"), &SETTINGS);
    assert!(matches!(plan, Plan::CleanUp(Step::DeleteMachine)));
    // Discovery may register the machine again before the status is written.
    snapshot.machines[0].spec.approval = Approval::Pending;
    let again = snapshot.clone();
    snapshot.machines.clear();
    for snapshot in [snapshot, again] {
        assert_eq!(visit(&snapshot), "nothing");
        let status = reported(decide(&snapshot, &running("boot-1"), &SETTINGS));
        assert_eq!(status.phase, OperationPhase::Completed);
    }
}

#[test]
fn a_machine_that_is_gone_is_neither_drained_nor_reset() {
    let mut snapshot = snapshot(OperationKind::Remove);
    let node = snapshot.operation.spec.node.as_mut().expect("a node");
    node.unreachable = Some(true);
    assert_eq!(visit(&snapshot), "absence");
    let gone = || running("boot-1");
    let plan = decide(&snapshot, &gone(), &SETTINGS);
    assert!(matches!(plan, Plan::CleanUp(Step::DeleteNode)), "{plan:?}");
    let answers = SignsOfLife {
        responding_address: Some("10.5.0.7".to_owned()),
        ..SignsOfLife::default()
    };
    let reading = Fake {
        absence: answers,
        ..running("boot-1")
    };
    let status = reported(decide(&snapshot, &reading, &SETTINGS));
    assert!(status.failure_reason.is_some());
}

/// [consent-expires]
#[test]
fn a_machine_that_was_away_for_long_is_not_wiped_when_it_answers_again() {
    for (cause, ends) in [
        (Cause::Unreachable, true),
        (Cause::NotReady, true),
        (Cause::Rejected, true),
        (Cause::ClusterLocked, false),
    ] {
        let mut snapshot = snapshot(OperationKind::Remove);
        for (waited, has_failed) in [
            (Duration::ZERO, false),
            (CONSENT / 2, false),
            (CONSENT, ends),
        ] {
            snapshot.now = at(100) + waited;
            let reading = failing(cause);
            let status = reported(decide(&snapshot, &reading, &SETTINGS));
            let failure = status.failure_reason.is_some();
            assert_eq!(failure, has_failed, "{cause:?} after {waited:?}");
            snapshot.operation.status = Some(status);
        }
    }
}

/// The time for which it waits for another request does not count.
#[test]
fn a_machine_has_15_minutes_to_answer_after_the_lock_is_free() {
    let mut snapshot = snapshot(OperationKind::Remove);
    for (cause, at) in [
        (Cause::ClusterLocked, at(100)),
        (Cause::Unreachable, at(100) + CONSENT),
        (Cause::NotReady, at(130) + CONSENT),
    ] {
        snapshot.now = at;
        let reading = failing(cause);
        let status = reported(decide(&snapshot, &reading, &SETTINGS));
        assert_eq!(status.failure_reason, None, "{cause:?}");
        snapshot.operation.status = Some(status);
    }
}

#[test]
fn a_machine_that_is_silent_for_a_moment_is_not_powered_off() {
    for (request, silent_for, want) in [
        (
            Some("Shutdown"),
            SETTINGS.silence,
            OperationPhase::InProgress,
        ),
        (
            Some("Shutdown"),
            Duration::from_secs(5),
            OperationPhase::Paused,
        ),
        (None, SETTINGS.silence, OperationPhase::Paused),
    ] {
        let mut snapshot = reached(OperationKind::PowerOff, &Step::PowerOff);
        snapshot.now = at(100) + SETTINGS.silence;
        let status = snapshot.operation.status.as_mut().expect("a status");
        status.machines[0].recorded_request = request.map(str::to_owned);
        let reading = Fake {
            silent_for,
            ..failing(Cause::Unreachable)
        };
        let status = reported(decide(&snapshot, &reading, &SETTINGS));
        assert_eq!(status.phase, want, "{request:?} {silent_for:?}");
    }
}

/// Its request is not recorded yet, so a pause or the deletion of the operation still prevents it.
#[test]
fn a_control_plane_that_has_left_etcd_is_not_wiped_during_a_pause() {
    let mut snapshot = reached(OperationKind::Remove, &Step::LeaveEtcd);
    snapshot.machines[0].spec.role = Some(MachineRole::ControlPlane);
    let status = snapshot.operation.status.as_mut().expect("a status");
    status.machines[0].recorded_request = Some("EtcdRemoveMemberByID".to_owned());
    status.machines[0].etcd_member_id = Some("a".to_owned());
    status.machines[0].recorded_at = Some(Time(at(100)));
    snapshot.operation.spec.paused = Some(true);
    assert_eq!(enter(&snapshot), Entry::Continue);
    let gone = left_etcd();
    let status = reported(decide(&snapshot, &gone, &SETTINGS));
    assert_eq!(status.machines[0].step.as_deref(), Some(Step::Reset.id()));
    snapshot.operation.status = Some(status);
    assert!(matches!(enter(&snapshot), Entry::Stop(_)));
}

/// Returns the members of etcd. The first one is that of the machine, unless it has left.
fn members(answer: EtcdAnswer) -> Etcd {
    let member = |id: &str| EtcdMemberView {
        id: id.to_owned(),
        healthy: true,
        ..EtcdMemberView::default()
    };
    Etcd {
        answer,
        own: (answer != EtcdAnswer::NoMember).then(|| "a".to_owned()),
        members: ["a", "b", "c"].map(member).into(),
        ..Etcd::default()
    }
}

#[test]
fn a_control_plane_leaves_etcd_by_itself_if_it_can_and_otherwise_before_its_reset() {
    for (answer, has_tried, want, is_graceful) in [
        (EtcdAnswer::NoMember, false, Step::Reset, false),
        (EtcdAnswer::Answers, false, Step::Reset, true),
        (EtcdAnswer::Answers, true, Step::LeaveEtcd, false),
        (EtcdAnswer::Silent, false, Step::LeaveEtcd, false),
    ] {
        let mut snapshot = reached(OperationKind::Reset, &Step::Reset);
        let status = snapshot.operation.status.as_mut().expect("a status");
        status.machines[0].recorded_request = has_tried.then(|| "Reset".to_owned());
        snapshot.machines[0].spec.role = Some(MachineRole::ControlPlane);
        assert_eq!(visit(&snapshot), "connect");
        let mut seen = running("boot-1");
        seen.etcd = Some(members(answer));
        let plan = decide(&snapshot, &seen, &SETTINGS);
        let Plan::Request(plan) = plan else {
            panic!("{plan:?}");
        };
        let step = plan.status().machines[0].step.as_deref();
        assert_eq!(step, Some(want.id()), "{answer:?}");
        snapshot.operation.status = Some(plan.status().clone());
        let mut orders = plan.recorded(&snapshot.operation).expect("an order");
        let order = orders.remove(0).1.into_order();
        assert_eq!(
            matches!(order, Order::Reset { graceful: true, .. }),
            is_graceful
        );
    }
}

#[test]
fn a_control_plane_that_was_approved_as_a_worker_leaves_etcd_before_its_reset() {
    let mut snapshot = reached(OperationKind::Reset, &Step::Reset);
    let reports = |stage: &str, answer| {
        let mut seen = running("boot-1");
        (seen.report.stage, seen.etcd) = (Some(stage.to_owned()), Some(members(answer)));
        seen
    };
    let requested = |plan: Plan<Proof>| match plan {
        Plan::Request(plan) => plan.status().clone(),
        plan => panic!("{plan:?}"),
    };
    let member = reports("running", EtcdAnswer::Silent);
    let status = requested(decide(&snapshot, &member, &SETTINGS));
    assert_eq!(status.machines[0].etcd_member_id.as_deref(), Some("a"));
    snapshot.operation.status = Some(status);
    assert_eq!(visit(&snapshot), "member");

    let gone = left_etcd();
    let status = reported(decide(&snapshot, &gone, &SETTINGS));
    snapshot.operation.status = Some(status);
    // Its own etcd never runs again, so it may stay at this stage.
    let left = reports("booting", EtcdAnswer::NoMember);
    let status = requested(decide(&snapshot, &left, &SETTINGS));
    let request = status.machines[0].recorded_request.as_deref();
    assert_eq!(request, Some("Reset"));
}

#[test]
fn a_worker_that_was_approved_as_a_control_plane_has_nothing_to_leave() {
    let mut snapshot = reached(OperationKind::Reset, &Step::LeaveEtcd);
    snapshot.machines[0].spec.role = Some(MachineRole::ControlPlane);
    let status = reported(decide(&snapshot, &running("boot-1"), &SETTINGS));
    let step = status.machines[0].step.as_deref();
    assert_eq!(step, Some(Step::Reset.id()));
}

/// [maintenance-is-wiped]
#[test]
fn a_machine_in_maintenance_mode_is_removed_without_a_reset() {
    let mut snapshot = snapshot(OperationKind::Remove);
    snapshot.machines[0].spec.role = Some(MachineRole::ControlPlane);
    let mut steps = Vec::new();
    while let "connect" | "member" = visit(&snapshot) {
        let is_recorded = visit(&snapshot) == "member";
        let reading = if is_recorded {
            left_etcd()
        } else {
            wiped(members(EtcdAnswer::Silent))
        };
        let status = match decide(&snapshot, &reading, &SETTINGS) {
            Plan::Report(report) => report.status.expect("a status"),
            Plan::Request(plan) => plan.status().clone(),
            plan => panic!("{plan:?}"),
        };
        steps.push(status.machines[0].step.clone().expect("a step"));
        snapshot.operation.status = Some(status);
    }
    let want = [
        "draining",
        "leaving etcd",
        "leaving etcd",
        "resetting",
        "deleting the Node",
    ];
    assert_eq!(steps, want);

    let reboot = reached(OperationKind::Reboot, &Step::Reboot);
    let reading = wiped(Etcd::default());
    let status = reported(decide(&reboot, &reading, &SETTINGS));
    assert!(status.failure_reason.is_some());
}

/// [follow-moved-machines]
#[test]
fn a_wiped_machine_is_followed_to_its_first_address() {
    let mut snapshot = reached(OperationKind::Reset, &Step::Reset);
    let address = "10.5.0.99".parse().expect("an address");
    let plan: Plan<Proof> = decide(
        &snapshot,
        &Fake {
            moved: Some(address),
            ..failing(Cause::Unreachable)
        },
        &SETTINGS,
    );
    let Plan::Follow(address) = plan else {
        panic!("{plan:?}");
    };
    let machine = &mut snapshot.machines[0];
    machine.status = Some(with_new_address(machine, address));
    assert_eq!(machine.dial_endpoint(), Some("10.5.0.99"));
}

#[test]
fn a_reset_ends_when_the_node_is_gone() {
    let snapshot = reached(OperationKind::Reset, &Step::DeleteNode);
    let Turn::Continue(mut tasks) = next(&snapshot, &SETTINGS) else {
        panic!("no task");
    };
    let kept = || Change::Pending("a finalizer".to_owned());
    let mut state = |change, waited| {
        tasks[0].waited = waited;
        deleted(&tasks[0], change).state
    };
    assert!(matches!(state(kept(), Duration::ZERO), State::Watching));
    assert!(matches!(state(kept(), SETTINGS.overdue), State::Halted(_)));
    assert!(matches!(state(Change::Done, SETTINGS.overdue), State::Done));
}

/// The cluster may have ended with its last control plane.
#[test]
fn a_node_that_cannot_be_deleted_is_left_to_the_person() {
    let mut snapshot = reached(OperationKind::Remove, &Step::DeleteNode);
    for (waited, want) in [
        (Duration::ZERO, Step::DeleteNode),
        (CONSENT, Step::DeleteNode),
        (SETTINGS.overdue * 2, Step::DeleteMachine),
    ] {
        snapshot.now = at(100) + waited;
        let Turn::Continue(tasks) = next(&snapshot, &SETTINGS) else {
            panic!("no task");
        };
        let progress = deleted(&tasks[0], Change::Unavailable("no answer".to_owned()));
        let super::Plan::Report(report) = conclude(&snapshot, vec![progress], &SETTINGS) else {
            panic!("no report");
        };
        let status = report.status.expect("a status");
        assert_eq!(status.failure_reason, None);
        assert_eq!(status.machines[0].step.as_deref(), Some(want.id()));
        snapshot.operation.status = Some(status);
    }
}

#[test]
fn a_control_plane_that_was_wiped_by_hand_still_leaves_etcd() {
    let mut snapshot = reached(OperationKind::Remove, &Step::Reset);
    snapshot.machines[0].spec.role = Some(MachineRole::ControlPlane);
    let wiped = |answer| wiped(members(answer));
    let plan = decide(&snapshot, &wiped(EtcdAnswer::Silent), &SETTINGS);
    assert!(matches!(plan, Plan::Request(_)), "{plan:?}");
    let status = reported(decide(&snapshot, &wiped(EtcdAnswer::NoMember), &SETTINGS));
    assert_eq!(
        status.machines[0].step.as_deref(),
        Some(Step::DeleteNode.id())
    );
}

/// Returns a rollout whose healthy machine did not come back in time.
fn failed_rollout() -> OperationFacts {
    let mut snapshot = reached(OperationKind::Reboot, &Step::Reboot);
    let spec = &mut snapshot.operation.spec;
    (spec.node, spec.rolling_reboot) = (None, Some(ichor_crds::RollingReboot::default()));
    let entry = &mut snapshot
        .operation
        .status
        .as_mut()
        .expect("a status")
        .machines[0];
    steps::record(entry, "Reboot", Time(at(50)));
    (
        entry.boot_id,
        entry.cordoned,
        entry.was_healthy,
        entry.failed,
    ) = (
        Some("boot-1".to_owned()),
        Some(true),
        Some(true),
        Some(true),
    );
    snapshot
}

#[test]
fn a_failed_machine_of_a_rollout_holds_nobody_up() {
    let mut snapshot = failed_rollout();
    assert_eq!(
        crate::cluster::disruption::Transition::cluster(&snapshot.operation),
        None
    );
    snapshot.operation.status = Some(reported(decide(&snapshot, &running("boot-1"), &SETTINGS)));
    let name = snapshot.status().machines[0].name.clone();
    assert!(!crate::operations::may_act_on(
        &snapshot.operation.into(),
        &name
    ));
}

#[test]
fn a_resumed_rollout_drains_again_or_waits_for_the_health_of_its_machine() {
    for (boot, stage, is_healthy, want) in [
        ("boot-1", "running", true, None),
        ("boot-2", "booting", false, Some(Step::Reboot)),
        ("boot-2", "running", false, Some(Step::Reboot)),
        ("boot-2", "running", true, Some(Step::Uncordon)),
    ] {
        let mut snapshot = failed_rollout();
        snapshot.operation.status = Some(snapshot.draft().retried().finish());
        let mut seen = running(boot);
        seen.report.stage = Some(stage.to_owned());
        seen.problem = (!is_healthy).then(|| "no kubelet".to_owned());
        let step = match decide(&snapshot, &seen, &SETTINGS) {
            Plan::Drain => None,
            plan => reported(plan).machines.remove(0).step,
        };
        assert_eq!(
            step.as_deref(),
            want.as_ref().map(Step::id),
            "{boot} {stage}"
        );
    }
}

/// Returns the order for a machine that has reached its reboot.
fn reboot_order(mut snapshot: OperationFacts, reading: &Fake<Proof>) -> Power {
    let Plan::Request(plan) = decide(&snapshot, reading, &SETTINGS) else {
        panic!("no request");
    };
    snapshot.operation.status = Some(plan.status().clone());
    let mut orders = plan.recorded(&snapshot.operation).expect("an order");
    match orders.remove(0).1.into_order() {
        Order::Power(_, power) => power,
        order => panic!("{order:?}"),
    }
}

#[test]
fn a_reboot_may_ask_for_a_power_cycle() {
    let mut one = reached(OperationKind::Reboot, &Step::Reboot);
    one.operation
        .spec
        .node
        .as_mut()
        .expect("a node")
        .power_cycle = Some(true);
    let mut all = reached(OperationKind::Reboot, &Step::Reboot);
    all.operation.spec.node = None;
    all.operation
        .spec
        .rolling_reboot
        .get_or_insert_default()
        .power_cycle = Some(true);
    for snapshot in [one, all] {
        let power = reboot_order(snapshot, &running("boot-1"));
        assert!(
            matches!(power, Power::Reboot { cycle: true, .. }),
            "{power:?}"
        );
    }
}

#[test]
fn a_member_of_etcd_hands_over_to_another_one_before_its_reboot() {
    for (members, want) in [(&["a"][..], false), (&["a", "b", "c"], true)] {
        let member = |id: &&str| EtcdMemberView {
            id: (*id).to_owned(),
            healthy: true,
            ..EtcdMemberView::default()
        };
        let mut seen = running("boot-1");
        seen.etcd = Some(Etcd {
            answer: EtcdAnswer::Answers,
            own: Some("a".to_owned()),
            members: members.iter().map(member).collect(),
            ..Etcd::default()
        });
        let snapshot = reached(OperationKind::Reboot, &Step::Reboot);
        let power = reboot_order(snapshot, &seen);
        assert_eq!(
            power,
            Power::Reboot {
                cycle: false,
                forfeits: want
            }
        );
    }
}

#[test]
fn an_upgrade_that_waits_for_a_machine_names_the_hold() {
    let mut snapshot = reached(OperationKind::TalosUpgrade, &Step::PullImage);
    snapshot
        .operation
        .spec
        .talos_upgrade
        .get_or_insert_default()
        .version = "v1.14.4".to_owned();
    let status = reported(decide(&snapshot, &failing(Cause::Unreachable), &SETTINGS));
    let said = format!("{:?}", status.conditions);
    assert!(said.contains("set spec.upgradeHold"), "{said}");
}
