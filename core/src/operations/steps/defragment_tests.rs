//! Tests the steps of a defragmentation.

use super::{Action, Halt, Input, Job, Reading, Running, State, Step, Terms, decide, record};
use crate::cluster::defragment::{Member, Members};
use crate::node::calls::Order;
use crate::operations::tests::{LIMITS, at, begun, machine};
use ichor_crds::{EtcdAlarm, EtcdDatabase};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use std::time::Duration;

type Change = fn(&mut Job, &mut Vec<Member>);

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
    let mut job = Job {
        machine: machine("a", "cp-1", "controlplane"),
        steps: vec![step],
        entry: begun(step.id()),
        input: Input::None,
        terms: Terms::default(),
        limits: LIMITS,
        now: at(100),
        waited: Duration::ZERO,
    };
    change(&mut job, &mut answers);
    let seen = Running {
        members: Members {
            answers,
            failures: Vec::new(),
        },
        ..Running::default()
    };
    let Action::None(progress) = decide(&job, Reading::Running(Box::new(seen), ())) else {
        panic!("an effect without a record");
    };
    let message = progress.entry.message.unwrap_or_default();
    match progress.state {
        State::Requests(Order::Defragment { forfeits: true, .. }) => "hand over".to_owned(),
        State::Requests(Order::Defragment { .. }) => "defragment".to_owned(),
        State::Requests(Order::DisarmAlarms(())) => "disarm".to_owned(),
        State::Halted(Halt::Wait(wait)) => format!("wait: {}", wait.message),
        State::Halted(Halt::Fail(why)) => format!("fail: {why}"),
        other => format!("{other:?}: {message}"),
    }
}

fn recorded(job: &mut Job) {
    let method = job.steps[0].request().expect("a request");
    record(&mut job.entry, method, Time(at(90)));
}

fn overdue(job: &mut Job) {
    recorded(job);
    job.waited = LIMITS.observe;
}

fn full(_: &mut Job, all: &mut [Member]) {
    all[1].database.alarms.push(EtcdAlarm::NoSpace);
}

fn corrupt(job: &mut Job, all: &mut [Member]) {
    full(job, all);
    all[2].database.alarms.push(EtcdAlarm::Corrupt);
}

fn check(step: Step, rows: &[(Change, &str)]) {
    for (number, (change, want)) in rows.iter().enumerate() {
        let found = outcome(step, *change);
        assert!(found.starts_with(want), "row {number}: {found}");
    }
}

#[test]
fn a_member_is_defragmented_once_and_only_while_all_are_healthy() {
    let rows: [(Change, &str); 13] = [
        (|_, _| {}, "defragment"),
        (|job, all| full(job, all), "defragment"),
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
            |job, all| corrupt(job, all),
            "fail: etcd has the alarm CORRUPT",
        ),
        (|job, _| recorded(job), "Watching"),
        (|job, _| overdue(job), "fail: recorded, not observed"),
        (
            |job, _| {
                recorded(job);
                job.entry.accepted_at = Some(Time(at(95)));
            },
            "Done",
        ),
        (
            |job, all| {
                recorded(job);
                all[0].database.size_bytes = all[0].database.used_bytes;
            },
            "Done",
        ),
    ];
    check(Step::Defragment, &rows);
}

/// [disarm-only-nospace]
#[test]
fn only_nospace_is_disarmed_and_only_if_every_member_has_room() {
    let rows: [(Change, &str); 7] = [
        (
            |_, _| {},
            "Done: etcd is defragmented. Its database has 1.0 GiB of a quota of 2.0 GiB, 512 MiB in use",
        ),
        (|job, all| full(job, all), "disarm"),
        (
            |job, all| corrupt(job, all),
            "fail: etcd has the alarm CORRUPT",
        ),
        (
            |job, all| {
                full(job, all);
                all.pop();
            },
            "wait: only 2 of the 3",
        ),
        (
            |job, all| {
                full(job, all);
                all[2].database.size_bytes = 2 << 30;
            },
            "fail: too little was released, so the alarm NOSPACE stays: etcd on cp-3",
        ),
        (
            |job, all| {
                full(job, all);
                overdue(job);
            },
            "fail: recorded, not observed",
        ),
        (
            |job, _| recorded(job),
            "Done: etcd is defragmented. The alarm NOSPACE is disarmed",
        ),
    ];
    check(Step::DisarmAlarms, &rows);
    let tight = outcome(Step::DisarmAlarms, |_, all| {
        all[0].database.size_bytes = 1900 << 20;
    });
    assert!(tight.contains("quota-backend-bytes"), "{tight}");
}
