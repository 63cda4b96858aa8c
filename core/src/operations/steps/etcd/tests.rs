//! Tests the steps of a defragmentation.

use crate::cluster::defragment::{Member, Members};
use crate::operations::steps::tests::{Fake, decided, task};
use crate::operations::steps::{Action, Halt, State, Step, Task, record};
use crate::operations::tests::{LIMITS, at};
use crate::talos::calls::Order;
use ichor_crds::{EtcdAlarm, EtcdDatabase};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

type Change = fn(&mut Task, &mut Vec<Member>);

/// Returns in words what follows for `cp-1`, one of three members that are half empty.
fn outcome(step: Step, change: Change) -> String {
    let member = |id| Member {
        name: format!("cp-{id}"),
        id,
        is_healthy: true,
        listed: 3,
        database: EtcdDatabase {
            size_bytes: 1 << 30,
            used_bytes: 1 << 29,
            quota_bytes: Some(2 << 30),
            ..EtcdDatabase::default()
        },
    };
    let mut answers: Vec<_> = (1..=3).map(member).collect();
    let mut task = task(step);
    change(&mut task, &mut answers);
    let databases = Members {
        answers,
        failures: Vec::new(),
    };
    let Action::None(progress) = decided(
        &task,
        &Fake {
            databases,
            ..Fake::new()
        },
    ) else {
        panic!("an effect without a record");
    };
    let message = progress.entry.message.unwrap_or_default();
    match progress.state {
        State::Requests(Order::Defragment { forfeits: true, .. }, _) => "hand over".to_owned(),
        State::Requests(Order::Defragment { .. }, _) => "defragment".to_owned(),
        State::Requests(Order::DisarmAlarms(()), _) => "disarm".to_owned(),
        State::Halted(Halt::Wait(wait)) => format!("wait: {}", wait.message),
        State::Halted(Halt::Fail(why)) => format!("fail: {why}"),
        other => format!("{other:?}: {message}"),
    }
}

fn recorded(task: &mut Task) {
    let method = if task.steps == [Step::Defragment] {
        "EtcdDefragment"
    } else {
        "EtcdAlarmDisarm"
    };
    record(&mut task.entry, method, Time(at(90)));
}

fn overdue(task: &mut Task) {
    recorded(task);
    task.waited = LIMITS.observe;
}

fn full(_: &mut Task, all: &mut [Member]) {
    all[1].database.alarms.push(EtcdAlarm::NoSpace);
}

fn corrupt(task: &mut Task, all: &mut [Member]) {
    full(task, all);
    all[2].database.alarms.push(EtcdAlarm::Corrupt);
}

fn check(step: &Step, rows: &[(Change, &str)]) {
    for (number, (change, want)) in rows.iter().enumerate() {
        let found = outcome(step.clone(), *change);
        assert!(found.starts_with(want), "row {number}: {found}");
    }
}

#[test]
fn a_member_is_defragmented_once_and_only_while_all_are_healthy() {
    let rows: [(Change, &str); 13] = [
        (|_, _| {}, "defragment"),
        (|task, all| full(task, all), "defragment"),
        (|_, all| all[0].database.leader = true, "hand over"),
        (
            |_, all| {
                all.truncate(1);
                (all[0].listed, all[0].database.leader) = (1, true);
            },
            "defragment",
        ),
        (|_, all| all[1].is_healthy = false, "wait: only 2 of the 3"),
        (|_, all| all.truncate(2), "wait: only 2 of the 3"),
        (|_, all| all[1].id = 1, "wait: only 2 of the 3"),
        (|_, all| all.clear(), "wait: no control plane lists"),
        (
            |task, all| corrupt(task, all),
            "fail: etcd has the alarm CORRUPT",
        ),
        (|task, _| recorded(task), "Watching"),
        (|task, _| overdue(task), "fail: recorded, not observed"),
        (
            |task, _| {
                recorded(task);
                task.entry.accepted_at = Some(Time(at(95)));
            },
            "Done",
        ),
        (
            |task, all| {
                recorded(task);
                all[0].database.size_bytes = all[0].database.used_bytes;
            },
            "Done",
        ),
    ];
    check(&Step::Defragment, &rows);
}

#[test]
fn a_call_without_an_answer_may_be_lost() {
    let unanswered: Change = |task, all| {
        full(task, all);
        overdue(task);
    };
    for step in [Step::Defragment, Step::DisarmAlarms] {
        let why = outcome(step, unanswered);
        assert!(why.contains("the request may be lost"), "{why}");
        assert!(why.ends_with("resume the operation"), "{why}");
        assert!(!why.contains("disk") && !why.contains("quota"), "{why}");
    }
    let answered = outcome(Step::DisarmAlarms, |task, all| {
        full(task, all);
        overdue(task);
        task.entry.accepted_at = Some(Time(at(95)));
    });
    assert!(answered.contains("quota"), "{answered}");
    assert!(!answered.contains("may be lost"), "{answered}");
}

/// [disarm-only-nospace]
#[test]
fn only_nospace_is_disarmed_and_only_if_every_member_has_room() {
    let rows: [(Change, &str); 7] = [
        (
            |_, _| {},
            "Done: etcd is defragmented. Its database has 1.0 GiB of a quota of 2.0 GiB, 512 MiB in use",
        ),
        (|task, all| full(task, all), "disarm"),
        (
            |task, all| corrupt(task, all),
            "fail: etcd has the alarm CORRUPT",
        ),
        (
            |task, all| {
                full(task, all);
                all.pop();
            },
            "wait: only 2 of the 3",
        ),
        (
            |task, all| {
                full(task, all);
                all[2].database.size_bytes = 2 << 30;
            },
            "fail: too little was released, so the alarm NOSPACE stays: etcd on cp-3",
        ),
        (
            |task, all| {
                full(task, all);
                overdue(task);
            },
            "fail: recorded, not observed",
        ),
        (
            |task, _| recorded(task),
            "Done: etcd is defragmented. The alarm NOSPACE is disarmed",
        ),
    ];
    check(&Step::DisarmAlarms, &rows);
    let tight = outcome(Step::DisarmAlarms, |_, all| {
        all[0].database.size_bytes = 1900 << 20;
    });
    assert!(tight.contains("quota-backend-bytes"), "{tight}");
}
