//! Determines what follows from the steps that change only Kubernetes objects.

use super::input::Input;
use super::job::{Job, Progress, State};
use super::step::Step;
use crate::cluster::drain::Drain;
use crate::node::halt::Halt;
use ichor_crds::conditions::machine::DRAIN_BLOCKED;
use ichor_crds::conditions::reclaim::KUBERNETES_UNAVAILABLE;

/// The result of a change of a Kubernetes object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// The object is changed or gone.
    Done,
    /// It is being deleted, and waits for this.
    Pending(String),
    /// It is left to the person, for this reason.
    Left(String),
    /// It could not be changed now, for this reason.
    Unavailable(String),
}

/// Determines what follows from one look at the pods of the machine. `cordoned` says whether Ichor must uncordon the Node later.
pub fn drained<F>(job: &Job, cordoned: Option<bool>, drain: Result<Drain, String>) -> Progress<F> {
    let step = Step::Drain;
    let halted = |halt| Progress {
        entry: job.at(step, None),
        state: State::Halted(halt),
    };
    let mut progress = match drain {
        Ok(Drain::Done) => job.after(step, None),
        Ok(Drain::Waiting(text)) => job.watching(step, &text),
        // Nobody has asked for it, so nobody would resume it.
        Ok(Drain::Blocked(why)) if matches!(job.input, Input::Staged { .. }) => {
            halted(Halt::wait(DRAIN_BLOCKED, why))
        }
        Ok(Drain::Blocked(why)) => halted(Halt::Fail(why)),
        Err(why) if job.wipes() || job.terms.is_unasked => {
            halted(Halt::wait(KUBERNETES_UNAVAILABLE, why))
        }
        Err(why) => {
            let text = format!(
                "{why}. If the API stays down, delete the operation, and create it again with --no-drain"
            );
            halted(Halt::wait(KUBERNETES_UNAVAILABLE, text))
        }
    };
    progress.entry.cordoned = cordoned.or(progress.entry.cordoned);
    progress
}

/// Determines what follows from the change of a Kubernetes object. After some time, the object is left to the person, because the cluster may have
/// ended with its last control plane.
pub fn cleaned<F>(job: &Job, step: Step, change: Change) -> Progress<F> {
    let is_late = match step {
        Step::DeleteMachine => false,
        Step::DeleteNode if job.terms.awaits_bootstrap => true,
        _ => job.waited >= job.limits.overdue * 2,
    };
    let left = |why: String| format!("Its Kubernetes Node was not changed, because {why}");
    match change {
        // The message of an earlier step says what is left to do.
        Change::Done if step != Step::DeleteNode => job.after(step, job.entry.message.as_deref()),
        Change::Done => job.after(step, None),
        Change::Pending(why) if job.waited >= job.limits.overdue => job.halted(Halt::Fail(why)),
        Change::Pending(why) => job.watching(step, &why),
        Change::Unavailable(why) if !is_late => job.halted(Halt::wait(KUBERNETES_UNAVAILABLE, why)),
        Change::Unavailable(why) | Change::Left(why) => job.after(step, Some(&left(why))),
    }
}

/// Determines what follows from applying the bootstrap manifests. The text says what has changed.
pub fn applied<F>(job: &Job, result: Result<Option<String>, Halt>) -> Progress<F> {
    let step = Step::ApplyManifests;
    match result {
        Ok(changed) => job.after(step, changed.as_deref()),
        Err(halt) => Progress {
            entry: job.at(step, None),
            state: State::Halted(halt),
        },
    }
}
