//! Cleans up in Longhorn after a wipe, and reads the problems of storage for a rollout.

use super::Runner;
use crate::access::{AccessRefused, node_of};
use ichor_core::cluster::volumes::{Fate, Wipe};
use ichor_core::operations::steps::{Task, volumes};
use ichor_crds::{MachineOperationStatus, TalosMachine};
use jiff::Timestamp;
use std::time::Duration;

/// How often the deletion of a node of Longhorn is tried again.
const DELETE_RETRIES: usize = 5;

impl Runner<'_> {
    /// Deletes Longhorn's node of a machine that was evacuated and wiped. Returns what is left to a person.
    pub(super) async fn forget_in_longhorn(&self, task: &Task) -> Option<String> {
        task.entry.volumes.as_ref()?;
        let (machines, name) = (&self.services.machines, node_of(&task.machine)?);
        let left =
            format!("Before it joins again, delete its replicas and the node {name} in Longhorn");
        if volumes::evacuation(&task.entry).is_some() {
            let why = Box::pin(self.delete_longhorn_node(&name)).await.err()?;
            return Some(format!("{left}, which Ichor could not ({why})"));
        }
        let node = async {
            machines
                .as_leader(self.cluster)
                .await?
                .longhorn_node(&name)
                .await
        };
        match Box::pin(node).await {
            Ok(node) => drop(node?),
            Err(_) => return Some(format!("If the cluster has Longhorn: {left}")),
        }
        let wipe = Wipe::of(&name, Fate::Abrupt);
        let impact = Box::pin(machines.impact(self.cluster, &wipe)).await;
        if impact.is_none_or(|impact| impact.has_replicas) {
            return Some(left);
        }
        Some(format!(
            "If Longhorn had a disk on EPHEMERAL, delete its node {name} before the machine joins again. Otherwise, that disk stays unready"
        ))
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
