//! What the steps share that change only Kubernetes objects.

use crate::operations::steps::action::Change;
use crate::operations::steps::task::{Progress, Task};
use crate::talos::halt::Halt;
use ichor_crds::conditions::reclaim::KUBERNETES_UNAVAILABLE;

/// Whether the Node is left to the person if Kubernetes does not answer. The cluster may have ended with its last control plane.
pub(super) fn is_late(task: &Task) -> bool {
    task.waited >= task.limits.overdue * 2
}

/// Determines what follows from the change of an object. If that is done, the machine has this `note`.
pub(super) fn changed<F>(
    task: &Task,
    change: Change,
    gives_up: bool,
    note: Option<&str>,
) -> Progress<F> {
    match change {
        Change::Done => task.finished(note),
        Change::Pending(why) if task.waited >= task.limits.overdue => task.halted(Halt::Fail(why)),
        Change::Pending(why) => task.watching(&why),
        Change::Unavailable(why) if !gives_up => {
            task.halted(Halt::wait(KUBERNETES_UNAVAILABLE, why))
        }
        Change::Unavailable(why) | Change::Left(why) => task.finished(Some(&format!(
            "Its Kubernetes Node was not changed, because {why}"
        ))),
    }
}
