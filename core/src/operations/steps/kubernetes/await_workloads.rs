//! For the whole cluster: waits for the Deployments and DaemonSets that the manifests have changed, if they were available before.

use super::apply_manifests;
use crate::cluster::workloads::{Rollout, RolloutState};
use crate::common::text::listed;
use crate::common::time::in_words;
use crate::operations::steps::action::Decision;
use crate::operations::steps::declaration::{Declaration, Lock, Purpose};
use crate::operations::steps::error::{Read, StepError};
use crate::operations::steps::reader::{Proof, Reader};
use crate::operations::steps::rules::PlainStep;
use crate::operations::steps::task::{Progress, State, Task};
use crate::talos::halt::Halt;
use async_trait::async_trait;
use ichor_crds::conditions::operation::APPLYING_MANIFESTS;
use std::time::Duration;

/// Maximum duration of the wait.
const LIMIT: Duration = Duration::from_mins(5);

pub struct AwaitWorkloads;

#[async_trait]
impl PlainStep for AwaitWorkloads {
    type Facts<F: Proof> = Read<Vec<Rollout>>;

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
        StepError::as_fact(reader.cluster()?.rollouts(task.terms.operation_id()).await)
    }

    fn decide<F: Proof>(&self, task: &Task, rollouts: Read<Vec<Rollout>>) -> Decision<F> {
        let progress = match rollouts {
            Ok(rollouts) => judge(task, &rollouts),
            Err(_) if task.waited < limit(task) => watch(task),
            Err(halt) => fail(task, &format!("the Pods cannot be read: {}", halt.text())),
        };
        Ok(progress.into())
    }
}

/// Pods get no more time than a machine has for its return.
fn limit(task: &Task) -> Duration {
    LIMIT.min(task.limits.overdue)
}

fn judge<F>(task: &Task, rollouts: &[Rollout]) -> Progress<F> {
    let mut notes = Vec::from_iter(task.entry.message.clone());
    let mut unready = Vec::new();
    for rollout in rollouts {
        let id = &rollout.id;
        match rollout.state(task.now) {
            RolloutState::Complete => {}
            RolloutState::AwaitsNodes => {
                notes.push(format!("{id} keeps old Pods until all its Nodes are ready"));
            }
            RolloutState::Advancing | RolloutState::Unready if task.waited < limit(task) => {
                return watch(task);
            }
            // A large cluster needs more time, and that is no failure.
            RolloutState::Advancing => notes.push(format!("{id} is still replacing its Pods")),
            RolloutState::Unready => unready.push(id.to_string()),
        }
    }
    if !unready.is_empty() {
        return fail(
            task,
            &format!("the new Pods of {} are not ready", listed(&unready)),
        );
    }
    let result = (!notes.is_empty()).then(|| notes.join("; "));
    task.finished(result.as_deref())
}

/// The message says what the manifests have changed, and becomes the result of the operation.
fn watch<F>(task: &Task) -> Progress<F> {
    let mut progress = task.in_progress(State::Watching);
    progress.entry.message.clone_from(&task.entry.message);
    progress
}

/// Goes back one step, so that a resume applies the corrected manifests.
fn fail<F>(task: &Task, problem: &str) -> Progress<F> {
    let text = format!(
        "{} after the manifests were applied, {problem}. If a patch is the cause, revert or correct it, and wait until the control planes are up \
         to date. Then resume the operation, which applies the manifests again",
        in_words(limit(task))
    );
    Progress {
        entry: task.entry_at(apply_manifests::ID, None),
        state: State::Halted(Halt::Fail(text)),
    }
}
