//! What the tests of all steps share.

mod fake;

pub(crate) use fake::{Fake, OLD_CA, configuration, members, new_cas, with_ca};

use super::{
    Action, Change, Drained, Halt, NodeDeletion, Progress, Proof, State, Step, Task, Terms,
};
use crate::cluster::drain::Drain;
use crate::operations::tests::{LIMITS, at, begun, machine};
use crate::talos::outcome::Outcome;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

/// Returns a task whose machine `cp-1` has reached its only step, at second 100.
pub(crate) fn task(step: Step) -> Task {
    Task {
        machine: machine("a", "cp-1", "controlplane"),
        entry: begun(step.id()),
        steps: vec![step],
        terms: Terms::default(),
        limits: LIMITS,
        now: at(100),
        waited: Duration::ZERO,
    }
}

/// Calls the decision function of the controller. A step that cannot go on returns its halt as progress.
pub(crate) fn decided<F: Proof + Sync + Clone>(task: &Task, fake: &Fake<F>) -> Action<F> {
    let fake = Fake {
        now: task.now,
        ..fake.clone()
    };
    let mut task = task.clone();
    let polled = std::pin::pin!(super::decide(&mut task, &fake))
        .poll(&mut Context::from_waker(Waker::noop()));
    let Poll::Ready(result) = polled else {
        panic!("a fake read has waited");
    };
    result.unwrap_or_else(|error| {
        task.progress_from_result(Err(error))
            .expect("no retry")
            .into()
    })
}

/// Returns what follows if the action succeeds.
pub(crate) fn succeeded<F>(task: &Task, action: Action<F>) -> Progress<F> {
    match action {
        Action::None(progress)
        | Action::UncordonLast(progress)
        | Action::MoveReplicas { progress, .. }
        | Action::RecordCas { progress, .. }
        | Action::RequestSnapshots { progress, .. } => *progress,
        Action::Drain { then, .. } => then(
            task,
            Ok(Drained {
                cordoned: None,
                drain: Drain::Done,
            }),
        ),
        Action::Uncordon(then) | Action::DeleteMachine(then) => then(task, Change::Done),
        Action::DeleteNode(then) => then(
            task,
            NodeDeletion {
                change: Change::Done,
                left_in_longhorn: None,
            },
        ),
        Action::RestartWorkloads { then, .. } | Action::Restore(_, then) => then(task, Ok(())),
        Action::PullInstaller(_, then) | Action::PullComponents { then, .. } => then(task, Ok(())),
        Action::ApplyManifests { then, .. } => then(task, Ok(None)),
        Action::Helm(_, then) => then(task, Outcome::Done),
    }
}

/// Makes a step whose action succeeds.
pub(crate) fn made(task: &Task, fake: &Fake<()>) -> Progress<()> {
    succeeded(task, decided(task, fake))
}

/// Says in words what follows from a step.
pub(crate) fn outcome(progress: &Progress<()>) -> String {
    let message = progress.entry.message.as_deref().unwrap_or_default();
    match &progress.state {
        State::Halted(Halt::Wait(wait)) => format!("waits: {}", wait.message),
        State::Halted(Halt::Fail(why)) => format!("fails: {why}"),
        State::Watching => format!("watches: {message}"),
        State::Requests(order, _) => format!("requests {}", order.method().name()),
        State::Moved(address) => format!("moved to {address}"),
        State::Advanced => format!("advances: {message}"),
        State::Done => format!("done: {message}"),
    }
}

#[test]
fn a_call_that_its_step_does_not_declare_is_never_recorded() {
    use super::rules::CallingStep as _;
    let order = crate::talos::calls::Order::DisarmAlarms(());
    let recorded = super::etcd::Defragment.record(&task(Step::Defragment), order);
    assert!(
        matches!(recorded, Err(super::StepError::Fail(why)) if why.contains("EtcdAlarmDisarm"))
    );
}

#[test]
fn a_call_is_not_recorded_twice_in_one_attempt() {
    use super::rules::CallingStep as _;
    let record = |task: &Task| {
        super::etcd::DisarmAlarms.record(task, crate::talos::calls::Order::DisarmAlarms(()))
    };
    let mut task = task(Step::DisarmAlarms);
    task.entry = record(&task).expect("the first record").entry;
    assert!(matches!(record(&task), Err(super::StepError::Fail(why)) if why.contains("already")));
}
