//! The Kubernetes Node of a machine.

use super::machines::Machines;
use super::volumes::add_to_restore;
use crate::access::clusters::Managed;
use crate::access::kubernetes::{AccessRefused, Nodes, OwnNode, SeenNode};
use crate::kit::{Key, Stored};
use crate::runtime::fence::Fence;
use ichor_core::cluster::nodes::NodeList;
use ichor_core::cluster::volumes::{Impact, Wipe};
use ichor_core::machines::node_of;
use ichor_core::operations::steps::Wait;
use ichor_core::operations::steps::check::{Check, failed};
use ichor_crds::conditions::reclaim::KUBERNETES_UNAVAILABLE;
use ichor_crds::{SystemUuid, TalosCluster};
use kube::ResourceExt as _;

fn without_bundle(cluster: &str, why: String) -> AccessRefused {
    AccessRefused::Bundle {
        cluster: cluster.to_owned(),
        why,
    }
}

impl Machines {
    /// Returns access to the Nodes of a cluster. They are only changed while this process is the leader and holds the disruption `lock`, if
    /// there is one.
    pub fn nodes(&self, cluster: &Managed, lock: Option<Fence>) -> Result<Nodes, AccessRefused> {
        let leases = std::iter::once(self.leader.clone()).chain(lock);
        Ok(self
            .kubernetes
            .nodes(cluster)?
            .with_leases(leases.collect()))
    }

    /// Returns a managed cluster with its secrets, for access to its Kubernetes API.
    pub async fn cluster(&self, name: &str) -> Result<Managed, AccessRefused> {
        let managed = self.clusters.managed(self.named(name)?).await;
        managed.map_err(|error| without_bundle(name, error.to_string()))
    }

    fn named(&self, name: &str) -> Result<Stored<TalosCluster>, AccessRefused> {
        let missing = || without_bundle(name, "the TalosCluster no longer exists".to_owned());
        self.clusters.named(name).ok_or_else(missing)
    }

    /// Finds the Node of a machine by its name and system UUID. With a disruption `lock`, the Node is only changed while the lock is held. Calls at
    /// the same time share a read of the secrets.
    pub async fn own_node(
        &self,
        cluster: &str,
        name: Option<&str>,
        uuid: Option<SystemUuid>,
        lock: Option<Fence>,
    ) -> Result<(Nodes, OwnNode), AccessRefused> {
        let managed = self.clusters.visited(self.named(cluster)?).await;
        let cluster = managed.map_err(|error| without_bundle(cluster, error.to_string()))?;
        let Some((name, uuid)) = name.zip(uuid) else {
            return Err(AccessRefused::NotOwn {
                cluster: cluster.name,
                node: name.unwrap_or_default().to_owned(),
                why: "the name or the UUID of the machine is not known".to_owned(),
            });
        };
        let nodes = self.nodes(&cluster, lock)?;
        let node = nodes.own(name, uuid).await?;
        Ok((nodes, node))
    }

    /// Whether this process uses the API server of a cluster, whatever its `kubernetesAccess` is. If the secrets of the cluster cannot be read, this
    /// is possible.
    pub async fn may_run_in(&self, name: &str) -> bool {
        let cluster = self.visited(name).await;
        cluster.map_or(true, |cluster| self.kubernetes.may_be_own(&cluster))
    }

    /// Whether this process uses the API server of a cluster whose secrets are known.
    pub fn runs_in(&self, cluster: &Managed) -> bool {
        self.kubernetes.may_be_own(cluster)
    }

    /// Returns what a rollout waits for if one of the health checks of a cluster does not pass.
    pub async fn failed_check(&self, cluster: &TalosCluster) -> Option<Wait> {
        let access = self.administrator(&cluster.name_any(), None).await;
        for (index, spec) in cluster.spec.health_checks.iter().enumerate() {
            let problem = match (&access, Check::new(spec)) {
                (Ok(access), Ok(check)) => match access.check(&check).await {
                    Ok(problem) => problem,
                    // The API needs a repair then, and the check does not.
                    Err(silent @ AccessRefused::Unavailable(..)) => {
                        let wait = failed(index, &silent.to_string());
                        return Some(wait.because(KUBERNETES_UNAVAILABLE));
                    }
                    Err(refused) => Some(refused.to_string()),
                },
                (_, Err((field, why))) => Some(format!("{field}: {why}")),
                (Err(refused), _) => Some(refused.to_string()),
            };
            if let Some(why) = problem {
                return Some(failed(index, &why));
            }
        }
        None
    }

    /// Returns an administrator's access to a cluster, for changes that need no disruption lock.
    pub async fn as_leader(&self, cluster: &str) -> Result<Nodes, AccessRefused> {
        let access = self.administrator(cluster, None).await?;
        Ok(access.with_leases(vec![self.leader.clone()]))
    }

    /// Determines what a wipe does to the data of a cluster; `None` if its Kubernetes API does not say that, even at a second attempt.
    pub async fn impact(&self, cluster: &str, wipe: &Wipe) -> Option<Impact> {
        let access = self.administrator(cluster, None).await.ok()?;
        let managed = self.cluster(cluster).await.ok()?;
        let drivers = &managed.object.spec.external_storage_drivers;
        let read = async {
            match Box::pin(access.impact(wipe, drivers)).await {
                Err(_) => Box::pin(access.impact(wipe, drivers)).await,
                found => found,
            }
        };
        let failed = |error: &AccessRefused| tracing::warn!(cluster, %error, "it is not known which volumes a wipe destroys");
        read.await.inspect_err(failed).ok()
    }

    /// Determines that for a restore. Of a control plane that does not answer, all data counts as wiped, unless its status knows better.
    pub async fn impact_of_restore(&self, cluster: &str) -> Option<Impact> {
        let control_planes = self.store.find(&Key::ControlPlane(cluster.to_owned()));
        let mut wipe = Wipe::of_restore(control_planes.iter().map(|it| &***it));
        let managed = self.cluster(cluster).await.ok()?;
        let approved = control_planes.iter().filter(|it| it.is_approved());
        for (machine, node) in approved.filter_map(|it| Some((it, node_of(it)?))) {
            let added = async {
                let connection = self.as_reader(&managed, machine).await?;
                add_to_restore(&mut wipe, node.clone(), &connection).await
            };
            if Box::pin(added).await.is_err() && wipe.nodes.contains(&node) {
                wipe.add(node, Vec::new());
            }
        }
        self.impact(cluster, &wipe).await
    }

    /// Lists the names of a cluster's Nodes.
    pub async fn node_names(&self, cluster: &Managed) -> Result<Vec<String>, AccessRefused> {
        self.kubernetes.nodes(cluster)?.names().await
    }

    /// Lists the Nodes of a cluster.
    pub async fn all_nodes(&self, cluster: &Managed) -> Result<NodeList, AccessRefused> {
        self.kubernetes.nodes(cluster)?.all().await
    }

    /// Reads the Node with this name.
    pub async fn node(
        &self,
        cluster: &Managed,
        name: &str,
    ) -> Result<Option<SeenNode>, AccessRefused> {
        self.kubernetes.nodes(cluster)?.get(name).await
    }
}
