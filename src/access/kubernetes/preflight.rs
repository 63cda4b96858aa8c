//! Reads the facts for the preflight checks of a drain. The plan of an operation and the controller
//! both use this module.

use super::drain::objects::Pod;
use super::drain::{PODS_MAX, UNFINISHED};
use super::object::NAME_MAX;
use super::{AccessRefused, NODES, Nodes};
use futures::future::try_join_all;
use ichor_core::cluster::budgets::Budget;
use ichor_core::cluster::drain::{DrainSettings, Obstacle};
use ichor_core::cluster::nodes::{Capacity, KubernetesNode};
use ichor_core::cluster::volumes::guards::{Database, Guard, Guarded, last_replicas};
use ichor_core::cluster::volumes::objects::{Metadata, qualified};
use ichor_core::operations::preflight::{Facts, Reading};
use ichor_crds::text::bounded;
use jiff::Timestamp;
use kube::api::ListParams;
use std::collections::BTreeSet;

/// How many more Nodes than needed are requested in a page. Some of the listed Nodes, such as the
/// control planes, accept no Pods.
const SPARE_NODES: u32 = 10;
/// Maximum number of names in each list of unhealthy Nodes.
const UNHEALTHY_NAMES_MAX: usize = 4096;
/// Maximum number of budgets that allow no eviction.
const BUDGETS_MAX: usize = 10_000;
/// Budgets or Pods per page.
const PAGE_SIZE: u32 = 250;

impl Nodes {
    /// Reads which Nodes accept Pods, and which Pods would block the drains of a plan.
    pub(crate) async fn drain_readings(
        &self,
        facts: &Facts<'_>,
    ) -> (Reading<Capacity>, Reading<Vec<Obstacle>>) {
        let drains: Vec<_> = facts.drains().into_iter().map(|(_, nodes)| nodes).collect();
        let largest_batch = drains.iter().map(Vec::len).max().unwrap_or_default();
        let settings = DrainSettings::of(Some(facts.cluster));
        let (capacity, obstacles) = tokio::join!(
            Box::pin(self.capacity(largest_batch)),
            Box::pin(self.obstacles(&drains, &settings))
        );
        (
            capacity
                .map(|capacity| capacity.without_powered_off(facts.machines))
                .map_err(|refused| refused.to_string()),
            obstacles.map_err(|refused| refused.to_string()),
        )
    }

    /// Finds the last replicas of Longhorn volumes and the single instances of CloudNativePG
    /// databases on the Nodes that a plan drains. Their operators guard them by blocking the drain.
    /// Reading their objects requires an administrator's access.
    pub(crate) async fn guards(&self, facts: &Facts<'_>) -> Result<Vec<Guard>, AccessRefused> {
        let batches: Vec<_> = facts.drains().into_iter().map(|(_, nodes)| nodes).collect();
        let is_drained = |node: &str| batches.iter().flatten().any(|drained| drained == node);
        let (inventory, databases) = tokio::try_join!(
            self.replicas(is_drained),
            self.custom::<Database>("/apis/postgresql.cnpg.io/v1", "Cluster")
        )?;
        let mut guards = last_replicas(&inventory, &batches);
        for database in &databases {
            guards.extend(self.database_guard(database).await?);
        }
        Ok(guards)
    }

    /// Returns a guard if a database has a single running instance that a PodDisruptionBudget
    /// protects.
    async fn database_guard(&self, database: &Database) -> Result<Option<Guard>, AccessRefused> {
        let Some(pod) = database.only_pod() else {
            return Ok(None);
        };
        let Metadata {
            namespace, name, ..
        } = &database.metadata;
        let budget = format!(
            "/apis/policy/v1/namespaces/{namespace}/poddisruptionbudgets/{}",
            Database::budget(name)
        );
        let pod = format!("/api/v1/namespaces/{namespace}/pods/{pod}");
        let (budget, pod) = tokio::try_join!(self.at::<Budget>(&budget), self.at::<Pod>(&pod))?;
        Ok(budget.and(pod).filter(Pod::is_running).map(|pod| Guard {
            node: pod.facts(Timestamp::MAX).node,
            object: Guarded::Database(qualified(namespace, name)),
        }))
    }

    /// Lists the schedulable Nodes by their health. The listing stops as soon as more than
    /// `drained` Nodes accept Pods, so its cost does not grow with the cluster.
    pub(crate) async fn capacity(&self, drained: usize) -> Result<Capacity, AccessRefused> {
        let page =
            u32::try_from(drained).map_or(PAGE_SIZE, |nodes| PAGE_SIZE.min(nodes + SPARE_NODES));
        let params = ListParams::default()
            .fields("spec.unschedulable=false")
            .limit(page);
        // `sick` collects the Nodes that are not ready, and `full` the ready Nodes with disk
        // pressure. Neither counts towards the limit of the listing.
        let mut sick = Vec::new();
        let mut full = Vec::new();
        let name_if_usable = |node: KubernetesNode| {
            let name = node
                .is_schedulable()
                .then(|| bounded(node.name(), NAME_MAX))?;
            let others = match (node.is_ready(), node.has_disk_pressure()) {
                (true, false) => return Some(name),
                (true, true) => &mut full,
                (false, _) => &mut sick,
            };
            if others.len() < UNHEALTHY_NAMES_MAX {
                others.push(name);
            }
            None
        };
        let mut healthy = self
            .list(NODES, params, drained + 1, name_if_usable)
            .await?;
        healthy.extend_from_slice(&full);
        Ok(Capacity {
            healthy,
            sick,
            full,
        })
    }

    /// Finds the Pods that would block a drain. `drains` has the Nodes of each batch.
    ///
    /// For a single batch, the Pods are listed Node by Node, so that the cost does not grow with
    /// the cluster. For several batches, all Pods are listed once.
    async fn obstacles(
        &self,
        drains: &[Vec<String>],
        settings: &DrainSettings,
    ) -> Result<Vec<Obstacle>, AccessRefused> {
        let all = ListParams::default().limit(PAGE_SIZE);
        let closed = |budget: Budget| budget.is_closed().then_some(budget);
        let path = "/apis/policy/v1/poddisruptionbudgets";
        let budgets = self.list_all(path, all, BUDGETS_MAX, closed).await?;
        let nodes: BTreeSet<_> = drains.iter().flatten().collect();
        let selectors = match drains {
            [batch] => batch
                .iter()
                .map(|node| format!("spec.nodeName={node},{UNFINISHED}"))
                .collect(),
            _ => vec![UNFINISHED.to_owned()],
        };
        let obstacle = |pod: Pod| {
            let facts = pod.facts(Timestamp::MAX);
            if !nodes.contains(&facts.node) {
                return None;
            }
            Obstacle::of(facts, pod.labels(), &budgets, settings)
        };
        let lists = selectors.iter().map(|selector| {
            let params = ListParams::default().fields(selector);
            self.list_all("/api/v1/pods", params, PODS_MAX, obstacle)
        });
        Ok(try_join_all(lists).await?.into_iter().flatten().collect())
    }
}
