//! Checks the volumes before a wipe, evacuates Longhorn's replicas, and waits for storage in a rollout.

use super::Runner;
use crate::access::{AccessRefused, Fresh, node_of};
use crate::runtime::fence::Fence;
use ichor_core::cluster::volumes::objects::LonghornNode;
use ichor_core::cluster::volumes::{Impact, Wipe};
use ichor_core::operations::steps::{Halt, Input, Job, Progress, State, volumes};
use ichor_crds::conditions::reclaim::KUBERNETES_UNAVAILABLE;
use ichor_crds::{MachineOperationStatus, TalosMachine};
use jiff::Timestamp;
use std::time::Duration;

/// How often the deletion of a node of Longhorn is tried again.
const DELETE_RETRIES: usize = 5;

impl Runner<'_> {
    /// Makes the step `Evacuate`.
    pub(super) async fn evacuate(
        &self,
        job: &mut Job,
        wipe: &Wipe,
        lock: Option<&Fence>,
    ) -> Progress<Fresh> {
        let machines = &self.services.machines;
        let impact = machines.impact(self.cluster, wipe).await;
        let name = wipe
            .nodes
            .first()
            .filter(|_| impact.as_ref().is_some_and(|it| !it.moved.is_empty()));
        let Some(name) = name else {
            return volumes::evacuated(job, impact.as_ref(), false);
        };
        let asked = async {
            let access = machines.administrator(self.cluster, lock).await?;
            let node = access.longhorn_node(name).await?;
            let is_schedulable = node.as_ref().is_some_and(LonghornNode::allows_scheduling);
            let progress = volumes::evacuated(job, impact.as_ref(), is_schedulable);
            if let Some(node) = node.filter(|_| matches!(progress.state, State::Watching)) {
                access.evacuate(&node).await?;
            }
            Ok::<_, AccessRefused>(progress)
        };
        let asked = Box::pin(asked).await;
        asked.unwrap_or_else(|it| job.halted(Halt::wait(KUBERNETES_UNAVAILABLE, it.to_string())))
    }

    /// Checks the volumes before a request that wipes. Returns what the job waits for.
    pub(super) async fn recheck(&self, job: &mut Job) -> Option<Progress<Fresh>> {
        let machines = &self.services.machines;
        let impact = if let Input::Restore(block) = &job.input {
            let found = machines.impact_of_restore(self.cluster).await;
            found.or_else(|| self.recorded_impact(job, &block.backup_ref.name))
        } else {
            let wipe = volumes::wipe_of(job, &node_of(&job.machine)?);
            let found = machines.impact(self.cluster, &wipe).await;
            found.map(|it| volumes::with_confirmed(job, it))
        };
        volumes::checked(job, impact.as_ref())
    }

    /// Returns the claims that a backup has recorded, if the restore knows nothing newer.
    fn recorded_impact(&self, job: &Job, backup: &str) -> Option<Impact> {
        let backup = self.services.snapshots.backups.get(backup)?;
        let recorded = Impact::as_recorded(&backup.status.as_ref()?.snapshots);
        recorded.filter(|it| job.entry.volumes.is_none() && !it.lost.is_empty())
    }

    /// Deletes Longhorn's node of a machine that was evacuated and wiped. Returns what is left to a person.
    pub(super) async fn forget_in_longhorn(&self, job: &Job) -> Option<String> {
        job.entry.volumes.as_ref()?;
        let (machines, name) = (&self.services.machines, node_of(&job.machine)?);
        let left =
            format!("Before it joins again, delete its replicas and the node {name} in Longhorn");
        if volumes::evacuation(&job.entry).is_some() {
            let why = Box::pin(self.delete_longhorn_node(&name)).await.err()?;
            return Some(format!("{left}, which Ichor could not ({why})"));
        }
        let access = machines.as_leader(self.cluster).await.ok()?;
        access.longhorn_node(&name).await.ok()??;
        let wipe = volumes::wipe_of(job, &name);
        let impact = Box::pin(machines.impact(self.cluster, &wipe)).await?;
        impact.has_replicas.then_some(left)
    }

    /// Longhorn refuses this until it has noticed that the Node is gone.
    async fn delete_longhorn_node(&self, name: &str) -> Result<(), AccessRefused> {
        let access = self.services.machines.as_leader(self.cluster).await?;
        let Some(node) = access.longhorn_node(name).await? else {
            return Ok(());
        };
        for _ in 0..DELETE_RETRIES {
            if access.delete_longhorn_node(&node).await.is_ok() {
                return Ok(());
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        access.delete_longhorn_node(&node).await
    }

    /// Takes back the evacuation of a machine whose operation was deleted.
    pub async fn end_evacuation(&self, machine: &TalosMachine, entry: &MachineOperationStatus) {
        let Some((check, name)) = volumes::evacuation(entry).zip(node_of(machine)) else {
            return;
        };
        let ended = async {
            let access = self.services.machines.as_leader(self.cluster).await?;
            match access.longhorn_node(&name).await? {
                Some(node) => {
                    access
                        .end_evacuation(&node, check.was_schedulable == Some(true))
                        .await
                }
                None => Ok(()),
            }
        };
        if let Err(error) = Box::pin(ended).await {
            tracing::warn!(node = name, %error, "Longhorn may still evict the replicas of a node");
        }
    }

    /// Returns the problems of Longhorn and Rook, or why they are not known.
    pub async fn storage_problems(
        &self,
        returned_at: Option<Timestamp>,
    ) -> Result<Vec<String>, String> {
        let access = self.services.machines.administrator(self.cluster, None);
        let found = Box::pin(async { access.await?.storage_problems(returned_at).await }).await;
        found.map_err(|it| it.to_string())
    }
}
