//! Carries out the action of a step, and gives the result back to the step. It decides nothing.

use super::Runner;
use crate::access::{Factory, FactoryError, Fresh, ManifestMode, Restorer};
use crate::kit::status;
use crate::runtime::clock;
use crate::runtime::fence::Fence;
use futures::future::try_join_all;
use ichor_core::cluster::manifests;
use ichor_core::operations::steps::{
    Action, Change, Halt, NodeDeletion, Progress, Pull, RestoreAction, StepError, Task, Then, pull,
};
use ichor_crds::conditions::reclaim::{KUBERNETES_UNAVAILABLE, NOT_READY};
use serde_json::Value;

impl Runner<'_> {
    pub(super) async fn carry_out(
        &self,
        task: &mut Task,
        action: Action<Fresh>,
        lock: Option<&Fence>,
    ) -> Result<Progress<Fresh>, StepError> {
        let machine = &task.machine.clone();
        Ok(match action {
            Action::None(progress) => *progress,
            Action::MoveReplicas { node, progress } => {
                Box::pin(self.kubernetes(lock).await?.evacuate(&node)).await?;
                *progress
            }
            Action::Drain {
                node,
                boot_id,
                then,
            } => {
                let drained = Box::pin(self.drain(task, &node, boot_id.as_deref(), lock)).await;
                then(task, drained)
            }
            Action::Uncordon(then) => then(task, Box::pin(self.uncordon(machine)).await),
            Action::UncordonLast(mut progress) => {
                if Box::pin(self.uncordon_last(machine)).await {
                    progress.entry.cordoned = None;
                }
                *progress
            }
            Action::DeleteNode(then) => {
                let change = Box::pin(self.delete_node(machine)).await;
                let mut left_in_longhorn = None;
                if change == Change::Done {
                    left_in_longhorn = Box::pin(self.forget_in_longhorn(task)).await;
                }
                then(
                    task,
                    NodeDeletion {
                        change,
                        left_in_longhorn,
                    },
                )
            }
            Action::DeleteMachine(then) => {
                then(task, Box::pin(self.delete_machine(machine)).await?)
            }
            Action::PullInstaller(pull, then) => {
                pulled(task, then, Box::pin(self.pull(*pull))).await
            }
            Action::PullComponents {
                fresh,
                images,
                then,
            } => pulled(task, then, Box::pin(fresh.pull_components(images))).await,
            Action::ApplyManifests {
                manifests,
                prune,
                then,
            } => {
                let operation = task.terms.operation_id();
                let mode = match &prune {
                    Some(prune) => ManifestMode::Apply { operation, prune },
                    None => ManifestMode::Update { operation },
                };
                let applied = Box::pin(self.apply_manifests(manifests, mode, lock)).await;
                later(task, then, applied)
            }
            Action::Helm(action, then) => then(
                task,
                Box::pin(self.kubernetes(lock).await?.helm(action)).await?,
            ),
            Action::RecordCas {
                cluster,
                rotated,
                progress,
            } => {
                let mut new = cluster.status.clone().unwrap_or_default();
                new.rotated_cas = Some(rotated);
                let written =
                    Box::pin(status::put(&self.services.cluster_objects, &*cluster, new)).await;
                written.map_err(StepError::retry)?;
                *progress
            }
            Action::RestartWorkloads {
                workloads,
                restarted_at,
                then,
            } => {
                let kubernetes = self.kubernetes(lock).await?;
                let restarted =
                    Box::pin(kubernetes.restart_workloads(&workloads, restarted_at)).await;
                then(task, restarted.map_err(|refused| refused.to_string()))
            }
            Action::RequestSnapshots { backups, progress } => {
                for backup in &backups {
                    let requested = self.services.snapshots.request(backup, true).await;
                    requested.map_err(StepError::retry)?;
                }
                *progress
            }
            Action::Restore(action, then) => {
                later(task, then, Box::pin(self.restore(action, lock)).await?)
            }
        })
    }

    /// Checks that the extensions of an upgrade exist for its version, sends a new schematic to its Image Factory, and pulls the image.
    async fn pull(&self, pull: Pull<Fresh>) -> Result<(), Halt> {
        let halt = |error: FactoryError| match error {
            FactoryError::Unavailable { .. } => Halt::wait(NOT_READY, error.to_string()),
            FactoryError::Refused { .. } => Halt::Fail(error.to_string()),
        };
        let allow_local = self.services.allow_local_addresses;
        let checks = pull
            .checked
            .iter()
            .map(|schematic| Factory::look_ahead(schematic, &pull.version, allow_local));
        try_join_all(checks).await.map_err(halt)?;
        if let Some(registration) = &pull.registration {
            let prepared = Factory::prepare(registration, &pull.version, allow_local).await;
            prepared.map_err(halt)?;
        }
        pull.fresh.pull(&pull.image, pull.has_lifecycle).await
    }

    /// Returns what has changed.
    async fn apply_manifests(
        &self,
        manifests: Vec<Value>,
        mode: ManifestMode<'_>,
        lock: Option<&Fence>,
    ) -> Result<Option<String>, Halt> {
        let access = self.services.machines.administrator(self.cluster, lock);
        let outcome = async { access.await?.manifests(manifests, mode).await }.await;
        let outcome =
            outcome.map_err(|refused| Halt::wait(KUBERNETES_UNAVAILABLE, refused.to_string()))?;
        manifests::result(&outcome.objects, &outcome.rejected, &outcome.skipped).map_err(Halt::Fail)
    }

    async fn restore(
        &self,
        action: RestoreAction<Fresh>,
        lock: Option<&Fence>,
    ) -> Result<Done, StepError> {
        let mut snapshot = None;
        if let RestoreAction::Upload(_, restore) = &action {
            snapshot = Some(self.verified_snapshot(restore).await?);
        }
        let restorer = Restorer {
            snapshot: snapshot.as_ref(),
            kubernetes: self
                .services
                .machines
                .administrator(self.cluster, lock)
                .await,
        };
        Ok(restorer.carry_out(action).await)
    }
}

/// The result of work on a machine. The step decides about its error.
type Done = Result<(), String>;

async fn pulled(
    task: &mut Task,
    then: Then<Result<(), Halt>, Fresh>,
    attempt: impl Future<Output = Result<(), Halt>>,
) -> Progress<Fresh> {
    let result = match pull::limit(task) {
        Some((limit, late)) => tokio::time::timeout(limit, attempt)
            .await
            .unwrap_or(Err(late)),
        None => attempt.await,
    };
    later(task, then, result)
}

/// Gives the step the result of work that may have taken minutes.
fn later<T>(task: &mut Task, then: Then<T, Fresh>, result: T) -> Progress<Fresh> {
    task.now = clock::now();
    then(task, result)
}
