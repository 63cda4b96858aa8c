//! Taints the Nodes that a rollout is going to drain, so that evicted Pods avoid them
//! [pods-move-once]. `ichor_core::operations::upcoming` decides which Nodes these are.
//!
//! The reconciler is woken when the upcoming machines of an operation change. A new leader also
//! reconciles each cluster once, because an operation may have been deleted while there was no
//! leader. The reconciler has its own queue, so that no rollout waits for a taint that cannot be
//! set.

use crate::controller::services::Services;
use crate::kit::memory::Memory;
use crate::kit::{Manager, Next, Reconciler, Store, Stored};
use crate::runtime::clock;
use futures::future::join_all;
use ichor_core::machines::node_of;
use ichor_core::operations::OperationFacts;
use ichor_core::operations::steps::{Step, Task};
use ichor_core::operations::upcoming::{self, TAINT};
use ichor_crds::{TalosCluster, TalosMachine, TalosOperation};
use jiff::Timestamp;
use kube::ResourceExt as _;
use prometheus_client::registry::Registry;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Name of the controller in metrics.
pub const NAME: &str = "taints";
/// Number of clusters that are reconciled at the same time.
const WORKERS: u16 = 4;
/// Maximum time for which a drain waits for the taints to be set.
const FIRST_ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);

/// This reconciler has no flags.
#[derive(Clone, Debug, clap::Args)]
#[group(id = "taints")]
pub struct Args;

/// A placeholder, because this reconciler has no metrics beyond those of all reconcilers.
#[derive(Clone, Debug)]
pub struct Metrics;

impl Metrics {
    /// Registers nothing.
    pub fn register(_: &mut Registry) -> Self {
        Self
    }
}

/// Adds the reconciler to the manager.
pub fn add(_: &Args, _: &Metrics, manager: &mut Manager, services: &Arc<Services>) {
    let reconciler = Taints {
        operations: manager.store(),
        machines: manager.store(),
        is_untainted: Memory::default(),
        started: clock::now(),
        services: Arc::clone(services),
    };
    let waker = manager.add(Arc::new(reconciler), WORKERS);
    manager.wake_on::<TalosOperation>(
        &waker,
        |before, now| upcoming::machines_to_drain(before) != upcoming::machines_to_drain(now),
        |operation| vec![operation.spec.cluster_ref.name.clone()],
    );
}

/// Waits briefly for the first attempt to set the taints, if one of these tasks is about to cordon
/// its Node. The scheduler places an evicted Pod within milliseconds, so a later taint would not
/// keep the Pod off the Nodes that are drained next.
pub async fn await_first_attempt(services: &Services, facts: &OperationFacts, tasks: &[Task]) {
    let is_about_to_cordon = tasks
        .iter()
        .any(|task| task.step() == Some(&Step::Drain) && task.entry.cordoned.is_none());
    if !is_about_to_cordon {
        return;
    }
    let Some(cluster) = facts.cluster.as_ref() else {
        return;
    };
    let wanted = upcoming::machines_to_taint(cluster, &facts.operation);
    let deadline = clock::monotonic() + FIRST_ATTEMPT_TIMEOUT;
    while !wanted.is_empty()
        && services.taints_attempted.get(&cluster.name_any()) != Some(true)
        && clock::monotonic() < deadline
    {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

struct Taints {
    operations: Store<TalosOperation>,
    machines: Store<TalosMachine>,
    /// Whether a cluster is known to have no tainted Node, by cluster name.
    is_untainted: Memory<bool>,
    /// When this reconciler started. A cluster that was created later has no leftover taints.
    started: Timestamp,
    services: Arc<Services>,
}

impl Reconciler for Taints {
    type Kind = TalosCluster;
    const NAME: &'static str = NAME;

    async fn reconcile(&self, name: &str) -> anyhow::Result<Next> {
        let Some(cluster) = self.services.clusters.named(name) else {
            return Ok(Next::OnEvent);
        };
        let operations = self.operations.all();
        let wanted: Vec<_> = operations
            .iter()
            .flat_map(|operation| upcoming::machines_to_taint(&cluster, operation))
            .collect();
        let has_succeeded = self.update(cluster, &wanted).await;
        self.is_untainted
            .set(name.to_owned(), has_succeeded && wanted.is_empty());
        self.services
            .taints_attempted
            .set(name.to_owned(), !wanted.is_empty());
        Ok(if has_succeeded {
            Next::OnEvent
        } else {
            Next::After(self.services.recheck)
        })
    }

    async fn deleted(&self, cluster: &TalosCluster) {
        self.update(Arc::new(cluster.clone().into()), &[]).await;
        self.is_untainted.forget(&cluster.name_any());
        self.services.taints_attempted.forget(&cluster.name_any());
    }
}

impl Taints {
    /// Updates the taints of a cluster, and returns whether that has succeeded. The cluster is not
    /// contacted if it needs no taints and is known to have none.
    async fn update(&self, cluster: Stored<TalosCluster>, machines: &[String]) -> bool {
        let name = cluster.name_any();
        let is_new = cluster
            .creation_timestamp()
            .is_some_and(|created| created.0 > self.started);
        if machines.is_empty() && self.is_untainted.get(&name).unwrap_or(is_new) {
            return true;
        }
        let result = Box::pin(self.set_taints(cluster, machines)).await;
        if let Err(error) = &result {
            tracing::debug!(cluster = name, %error, "the taints of a rollout are not up to date");
        }
        result.is_ok()
    }

    /// Adds the taint to the Nodes of these machines, and removes it from all other Nodes.
    async fn set_taints(
        &self,
        cluster: Stored<TalosCluster>,
        machines: &[String],
    ) -> anyhow::Result<()> {
        let nodes = &self
            .services
            .machines
            .nodes(&self.services.clusters.managed(cluster).await?, None)?;
        let machines = machines.iter().filter_map(|name| self.machines.get(name));
        let wanted: BTreeMap<_, _> = machines
            .filter_map(|machine| node_of(&machine).zip(machine.spec.identity.system_uuid()))
            .collect();
        let found = nodes.tainted(TAINT).await?;
        let stale = found.iter().filter(|(name, _)| !wanted.contains_key(*name));
        let removed = join_all(stale.map(|(name, uid)| nodes.remove_taint(name, uid, TAINT))).await;
        let missing = wanted.iter().filter(|(name, _)| !found.contains_key(*name));
        let added = join_all(missing.map(|(name, uuid)| async move {
            nodes.add_taint(&nodes.own(name, *uuid).await?, TAINT).await
        }))
        .await;
        Ok(removed
            .into_iter()
            .chain(added)
            .collect::<Result<(), _>>()?)
    }
}
