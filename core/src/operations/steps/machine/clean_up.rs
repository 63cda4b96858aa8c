//! Helpers for the last steps on a machine, which uncordon or delete Kubernetes objects.

use crate::operations::steps::action::Change;
use crate::operations::steps::task::{Progress, Task};
use crate::talos::halt::Halt;
use ichor_crds::conditions::reclaim::KUBERNETES_UNAVAILABLE;

/// Whether the step has waited so long for the Kubernetes API that it leaves the Node to the user.
/// The API may never return, for example after the wipe of the last control plane.
pub(super) fn has_waited_too_long(task: &Task) -> bool {
    task.waited >= task.limits.overdue * 2
}

/// Returns the progress after an attempt to change a Kubernetes object.
///
/// If the change is done, the step ends with `note`. If Kubernetes is unavailable, the step waits,
/// unless `gives_up` is set: it then ends with a note that the Node was not changed.
pub(super) fn after_change<F>(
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
