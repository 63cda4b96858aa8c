//! Cleans up in Longhorn after a wipe, and reads the storage problems that a rollout waits for.

use super::Runner;
use crate::access::{AccessRefused, node_of};
use ichor_core::cluster::volumes::{Fate, Wipe};
use ichor_core::operations::steps::storage::Problem;
use ichor_core::operations::steps::{Task, volumes};
use ichor_crds::{MachineOperationStatus, TalosMachine};
use jiff::Timestamp;
use std::time::Duration;

/// Number of retries, one second apart, for the deletion of a Longhorn node.
const DELETE_RETRIES: usize = 5;

impl Runner<'_> {
    /// Cleans up in Longhorn after a machine was wiped. If Ichor has evacuated the machine, its
    /// Longhorn node is deleted. Returns instructions for the cleanup that is left to the user, if
    /// any.
    pub(super) async fn forget_in_longhorn(&self, task: &Task) -> Option<String> {
        // Only a task that has checked the volumes of its machine has anything to clean up.
        task.entry.volumes.as_ref()?;
        let machines = &self.services.machines;
        let name = node_of(&task.machine)?;
        let instructions =
            format!("Before it joins again, delete its replicas and the node {name} in Longhorn");
        if volumes::evacuation(&task.entry).is_some() {
            let why = Box::pin(self.delete_longhorn_node(&name)).await.err()?;
            return Some(format!("{instructions}, which Ichor could not ({why})"));
        }
        let node = async {
            machines
                .administrator_without_lock(self.cluster)
                .await?
                .longhorn_node(&name)
                .await
        };
        match Box::pin(node).await {
            Ok(Some(_)) => {}
            Ok(None) => return None,
            Err(_) => return Some(format!("If the cluster has Longhorn: {instructions}")),
        }
        let wipe = Wipe::of(&name, Fate::Abrupt);
        let impact = Box::pin(machines.impact(self.cluster, &wipe)).await;
        if impact.is_none_or(|impact| impact.removes_replicas) {
            return Some(instructions);
        }
        Some(format!(
            "If Longhorn had a disk on EPHEMERAL, delete its node {name} before the machine joins again. Otherwise, that disk stays unready"
        ))
    }

    /// Deletes a Longhorn node. The deletion is retried, because Longhorn refuses it until it has
    /// noticed that the Kubernetes Node is gone.
    async fn delete_longhorn_node(&self, name: &str) -> Result<(), AccessRefused> {
        let access = self
            .services
            .machines
            .administrator_without_lock(self.cluster)
            .await?;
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

    /// Stops Longhorn from moving replicas off a machine whose operation was deleted.
    pub async fn end_evacuation(&self, machine: &TalosMachine, entry: &MachineOperationStatus) {
        let Some(check) = volumes::evacuation(entry) else {
            return;
        };
        let Some(name) = node_of(machine) else {
            return;
        };
        let ended = async {
            let access = self
                .services
                .machines
                .administrator_without_lock(self.cluster)
                .await?;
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

    /// Returns the current problems of Longhorn and Rook, or the reason why they could not be read.
    /// Returns `None` if the cluster has neither.
    pub async fn storage_problems(
        &self,
        returned_at: Option<Timestamp>,
    ) -> Result<Option<Vec<Problem>>, String> {
        let machines = &self.services.machines;
        let read = async {
            // Look for the CRDs with the same access as a drain. A cluster without them then does
            // not depend on its endpoint, which Ichor's Pods may be unable to reach.
            let nodes = machines.nodes(&machines.cluster(self.cluster).await?, None)?;
            if !nodes.has_storage().await? {
                return Ok(None);
            }
            let access = machines.administrator(self.cluster, None).await?;
            access.storage_problems(returned_at).await.map(Some)
        };
        Box::pin(read)
            .await
            .map_err(|error: AccessRefused| error.to_string())
    }
}
