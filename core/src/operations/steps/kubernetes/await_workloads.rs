//! Waits for the Deployments and DaemonSets that the bootstrap manifests have changed.
//!
//! The step runs once for the whole cluster. It ignores workloads that were already unavailable
//! before the change.

use super::apply_manifests;
use crate::cluster::workloads::{Rollout, RolloutState};
use crate::common::text::listed;
use crate::common::time::in_words;
use crate::operations::steps::action::Decision;
use crate::operations::steps::declaration::{Declaration, Lock, Purpose};
use crate::operations::steps::error::{ReadResult, StepError};
use crate::operations::steps::reader::{Proof, Reader};
use crate::operations::steps::rules::PlainStep;
use crate::operations::steps::task::{Progress, State, Task};
use crate::talos::halt::Halt;
use async_trait::async_trait;
use ichor_crds::conditions::operation::APPLYING_MANIFESTS;
use std::time::Duration;

/// The longest time that the step waits for new Pods.
const NEW_PODS_LIMIT: Duration = Duration::from_mins(5);

pub struct AwaitWorkloads;

#[async_trait]
impl PlainStep for AwaitWorkloads {
    type Facts<F: Proof> = ReadResult<Vec<Rollout>>;

    fn declaration(&self) -> Declaration {
        Declaration::new("waiting for Pods", APPLYING_MANIFESTS, Purpose::Change)
    }

    fn lock(&self, _: &Task) -> Lock {
        Lock::Kept
    }

    async fn read<F: Proof>(
        &self,
        task: &Task,
        reader: &dyn Reader<F>,
    ) -> Result<Self::Facts<F>, StepError> {
        StepError::catch_halt(reader.cluster()?.rollouts(task.terms.operation_id()).await)
    }

    fn decide<F: Proof>(&self, task: &Task, rollouts: ReadResult<Vec<Rollout>>) -> Decision<F> {
        let progress = match rollouts {
            Ok(rollouts) => judge_rollouts(task, &rollouts),
            Err(_) if task.waited < time_limit(task) => keep_waiting(task),
            Err(halt) => {
                fail_and_go_back(task, &format!("the Pods cannot be read: {}", halt.text()))
            }
        };
        Ok(progress.into())
    }
}

/// Returns how long to wait for new Pods: `NEW_PODS_LIMIT`, or the time that a machine has to come
/// back from a reboot if that is shorter.
fn time_limit(task: &Task) -> Duration {
    NEW_PODS_LIMIT.min(task.limits.overdue)
}

/// Waits for unfinished rollouts until the time limit. After the limit, only workloads whose new
/// Pods are not ready fail the step.
fn judge_rollouts<F>(task: &Task, rollouts: &[Rollout]) -> Progress<F> {
    let mut notes = Vec::from_iter(task.entry.message.clone());
    let mut unready = Vec::new();
    for rollout in rollouts {
        let id = &rollout.id;
        match rollout.state(task.now) {
            RolloutState::Complete => {}
            RolloutState::AwaitsNodes => {
                notes.push(format!("{id} keeps old Pods until all its Nodes are ready"));
            }
            RolloutState::Advancing | RolloutState::Unready if task.waited < time_limit(task) => {
                return keep_waiting(task);
            }
            // The time is up, but the rollout still advances. That is normal in a large cluster, so
            // the result only mentions it.
            RolloutState::Advancing => notes.push(format!("{id} is still replacing its Pods")),
            RolloutState::Unready => unready.push(id.to_string()),
        }
    }
    if !unready.is_empty() {
        let problem = format!("the new Pods of {} are not ready", listed(&unready));
        return fail_and_go_back(task, &problem);
    }
    let result = (!notes.is_empty()).then(|| notes.join("; "));
    task.finished(result.as_deref())
}

/// Keeps waiting, and keeps the message that `ApplyManifests` has left. That message says what the
/// manifests have changed, and becomes the result of the operation.
fn keep_waiting<F>(task: &Task) -> Progress<F> {
    let mut progress = task.in_progress(State::Watching);
    progress.entry.message.clone_from(&task.entry.message);
    progress
}

/// Fails, and goes back to the step `ApplyManifests`, so that a resume applies the manifests again
/// after the user has corrected them.
fn fail_and_go_back<F>(task: &Task, problem: &str) -> Progress<F> {
    // A new leader begins the wait again, so it may have been longer than the limit.
    let text = format!(
        "at least {} after the manifests were applied, {problem}. If a patch is the cause, revert or correct it, and wait until the control planes are up \
         to date. Then resume the operation, which applies the manifests again",
        in_words(time_limit(task))
    );
    Progress {
        entry: task.entry_at(apply_manifests::ID, None),
        state: State::Halted(Halt::Fail(text)),
    }
}
