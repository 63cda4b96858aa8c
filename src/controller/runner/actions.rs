//! Carries out the action that a step has decided on, and passes the result back to the step. This
//! module makes no decisions itself.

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
    /// Carries out an action, and returns the progress of the step. Some actions already contain
    /// that progress. The others have a callback `then`, which builds the progress from the result
    /// of the action.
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
                let left_in_longhorn = if change == Change::Done {
                    Box::pin(self.forget_in_longhorn(task)).await
                } else {
                    None
                };
                let deletion = NodeDeletion {
                    change,
                    left_in_longhorn,
                };
                then(task, deletion)
            }
            Action::DeleteMachine(then) => {
                then(task, Box::pin(self.delete_machine(machine)).await?)
            }
            Action::PullInstaller(request, then) => {
                await_pull(task, then, Box::pin(self.pull(*request))).await
            }
            Action::PullComponents {
                fresh,
                images,
                then,
            } => await_pull(task, then, Box::pin(fresh.pull_components(images))).await,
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
                let applied = Box::pin(self.apply_manifests(task, manifests, mode, lock)).await;
                continue_step(task, then, applied)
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
                let mut new_status = cluster.status.clone().unwrap_or_default();
                new_status.rotated_cas = Some(rotated);
                let written = Box::pin(status::put(
                    &self.services.cluster_objects,
                    &*cluster,
                    new_status,
                ))
                .await;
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
                    let requested = self.services.snapshots.set_requested(backup, true).await;
                    requested.map_err(StepError::retry)?;
                }
                *progress
            }
            Action::Restore(action, then) => {
                continue_step(task, then, Box::pin(self.restore(action, lock)).await?)
            }
        })
    }

    /// Pulls the installer image of an upgrade. Before that, checks that the extensions exist for
    /// the new version, and registers a new schematic with the Image Factory.
    async fn pull(&self, request: Pull<Fresh>) -> Result<(), Halt> {
        let halt = |error: FactoryError| match error {
            FactoryError::Unavailable { .. } => Halt::wait(NOT_READY, error.to_string()),
            FactoryError::Refused { .. } => Halt::Fail(error.to_string()),
        };
        let allow_local = self.services.allow_local_addresses;
        let checks = request.schematics_to_check.iter().map(|schematic| {
            Factory::check_schematic_if_reachable(schematic, &request.version, allow_local)
        });
        try_join_all(checks).await.map_err(halt)?;
        if let Some(registration) = &request.registration {
            let prepared = Factory::prepare(registration, &request.version, allow_local).await;
            prepared.map_err(halt)?;
        }
        request
            .fresh
            .pull(&request.image, request.uses_lifecycle_api)
            .await
    }

    /// Applies the manifests to the cluster. Returns a summary of the changes, if there were any.
    async fn apply_manifests(
        &self,
        task: &Task,
        manifests: Vec<Value>,
        mode: ManifestMode<'_>,
        lock: Option<&Fence>,
    ) -> Result<Option<String>, Halt> {
        let access = self.services.machines.administrator(self.cluster, lock);
        let outcome = async { access.await?.manifests(manifests, mode).await }.await;
        let outcome =
            outcome.map_err(|refused| Halt::wait(KUBERNETES_UNAVAILABLE, refused.to_string()))?;
        let cluster = manifests::ClusterName {
            name: self.cluster,
            namespace: task.machine.metadata.namespace.as_deref(),
        };
        manifests::summarize_apply(
            cluster,
            &outcome.objects,
            &outcome.rejected,
            &outcome.skipped,
        )
        .map_err(Halt::Fail)
    }

    /// Carries out one action of an etcd restore. An upload uses the verified copy of the snapshot.
    async fn restore(
        &self,
        action: RestoreAction<Fresh>,
        lock: Option<&Fence>,
    ) -> Result<RestoreResult, StepError> {
        let snapshot = match &action {
            RestoreAction::Upload(_, restore) => Some(self.verified_snapshot(restore).await?),
            _ => None,
        };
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

/// The result of a restore action on a machine. The step decides how to handle an error.
type RestoreResult = Result<(), String>;

/// Waits for an image pull, within the task's time limit if it has one, and continues the step.
async fn await_pull(
    task: &mut Task,
    then: Then<Result<(), Halt>, Fresh>,
    attempt: impl Future<Output = Result<(), Halt>>,
) -> Progress<Fresh> {
    let result = match pull::first_attempt_limit(task) {
        Some((limit, timeout_error)) => tokio::time::timeout(limit, attempt)
            .await
            .unwrap_or(Err(timeout_error)),
        None => attempt.await,
    };
    continue_step(task, then, result)
}

/// Passes the result of an action to the step. The action may have taken minutes, so the task's
/// time is updated first.
fn continue_step<T>(task: &mut Task, then: Then<T, Fresh>, result: T) -> Progress<Fresh> {
    task.now = clock::now();
    then(task, result)
}
