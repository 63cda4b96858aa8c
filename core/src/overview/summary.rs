//! Copies what `ichor cluster list` and `ichor machine list` say into the statuses, so that kubectl
//! says the same [one-state]. No decision about a machine reads these fields.

use super::activities::Activity;
use super::operation::{assess_operation, title};
use super::{Activities, Assessment, ClusterDigest, Digest, Inventory, Item, Level, MachineDigest};
use crate::machines::derive_healthy;
use crate::talos::membership::is_healthy;
use ichor_crds::text::bounded;
use ichor_crds::{ClusterSummary, TalosCluster, TalosMachine, TalosOperation};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use std::iter::once;

/// The objects of one cluster whose statuses are outdated, each with its new status.
#[derive(Debug)]
pub struct Summary {
    /// The cluster, if its `status.summary` changes.
    pub cluster: Option<TalosCluster>,
    /// The machines whose `status.downForOperation` changes.
    pub machines: Vec<TalosMachine>,
    /// Whether the cluster is up to date. Other states may end without a change of any object, for
    /// example when a machine has used up its time to start.
    pub is_at_rest: bool,
}

impl Summary {
    /// Compares the statuses of a cluster and its machines with their current state. `machines` and
    /// `operations` must be those of the cluster.
    pub fn of(
        cluster: &TalosCluster,
        machines: &[&TalosMachine],
        operations: &[&TalosOperation],
        now: Timestamp,
    ) -> Self {
        let inventory = inventory(cluster, machines, operations, now);
        let standing = inventory.cluster_standing(&cluster.name_any(), now);
        let summary = ClusterSummary {
            health: standing.health,
            state: bounded(&standing.progress, ClusterSummary::TEXT_MAX),
        };
        Self {
            cluster: with_summary(cluster, summary),
            machines: machines
                .iter()
                .filter_map(|machine| with_outage(machine, &inventory, now))
                .collect(),
            is_at_rest: standing.level == Level::Working,
        }
    }
}

fn inventory(
    cluster: &TalosCluster,
    machines: &[&TalosMachine],
    operations: &[&TalosOperation],
    now: Timestamp,
) -> Inventory {
    // Only a running controller asks for a summary.
    let mut inventory = Inventory::new(Assessment::new(Level::Working, "Running", ""));
    inventory.insert(
        &cluster.name_any(),
        Digest::Cluster(ClusterDigest::of(cluster)),
    );
    for machine in machines {
        inventory.insert(
            &machine.name_any(),
            Digest::Machine(MachineDigest::of(machine)),
        );
    }
    for operation in operations {
        let item = Item {
            kind: super::inventory::OPERATION,
            names: vec![operation.name_any()],
            cluster: cluster.name_any(),
            subject: title(operation),
            assessment: assess_operation(operation),
        };
        let digest = Digest::Operation(item, Activities::of(operation, now), Vec::new());
        inventory.insert(&operation.name_any(), digest);
    }
    inventory
}

/// Returns the cluster with this summary; `None` if it has the summary already, or has no status yet.
fn with_summary(cluster: &TalosCluster, summary: ClusterSummary) -> Option<TalosCluster> {
    if cluster.status.as_ref()?.summary.as_deref() == Some(&summary) {
        return None;
    }
    let mut changed = cluster.clone();
    changed.status.as_mut()?.summary = Some(Box::new(summary));
    Some(changed)
}

/// Returns the machine with the operation that has it down; `None` if its status needs no change.
fn with_outage(
    machine: &TalosMachine,
    inventory: &Inventory,
    now: Timestamp,
) -> Option<TalosMachine> {
    let stored = machine.status.as_ref()?.down_for_operation.as_ref();
    // The status already says that the machine is not healthy, so a write would add nothing.
    if stored.is_none() && !is_healthy(machine) {
        return None;
    }
    let operation = operation_with_outage(inventory, &machine.name_any(), now);
    if stored == operation {
        return None;
    }
    let mut changed = machine.clone();
    let status = changed.status.as_mut()?;
    status.down_for_operation = operation.cloned();
    derive_healthy(status, status.observed_generation, now);
    Some(changed)
}

/// Returns the name of the operation that has a machine down, or has powered it off.
fn operation_with_outage<'a>(
    inventory: &'a Inventory,
    name: &str,
    now: Timestamp,
) -> Option<&'a String> {
    let machine = inventory.machines.get(name)?;
    let (operation, _) = inventory.activities.iter().find(|(_, activities)| {
        if let Some(Activity::PoweredOff { .. }) = activities.get(name, &machine.cluster) {
            machine.assess(name, once(*activities), now).level == Level::PoweredOff
        } else {
            machine.outage_step(name, once(*activities)).is_some()
        }
    })?;
    Some(operation)
}
