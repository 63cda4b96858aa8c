//! Gives access to the Kubernetes API of a managed cluster, and to the Nodes of its machines.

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
use ichor_core::operations::steps::check::{Check, Failure};
use ichor_crds::conditions::reclaim::KUBERNETES_UNAVAILABLE;
use ichor_crds::{SystemUuid, TalosCluster};
use kube::ResourceExt as _;

fn bundle_error(cluster: &str, why: String) -> AccessRefused {
    AccessRefused::Bundle {
        cluster: cluster.to_owned(),
        why,
    }
}

impl Machines {
    /// Returns access to the Nodes of a cluster. A change is sent only while this process is the
    /// leader, and while it holds the disruption `lock` if one is given.
    pub fn nodes(&self, cluster: &Managed, lock: Option<Fence>) -> Result<Nodes, AccessRefused> {
        let leases = std::iter::once(self.leader.clone()).chain(lock);
        Ok(self
            .kubernetes
            .nodes(cluster)?
            .with_leases(leases.collect()))
    }

    /// Returns a managed cluster with its secrets, for access to its Kubernetes API.
    pub async fn cluster(&self, name: &str) -> Result<Managed, AccessRefused> {
        let managed = self.clusters.managed(self.cached_cluster(name)?).await;
        managed.map_err(|error| bundle_error(name, error.to_string()))
    }

    fn cached_cluster(&self, name: &str) -> Result<Stored<TalosCluster>, AccessRefused> {
        let missing = || bundle_error(name, "the TalosCluster no longer exists".to_owned());
        self.clusters.named(name).ok_or_else(missing)
    }

    /// Finds the Node of a machine by its name and system UUID. With a disruption `lock`, the Node
    /// is changed only while the lock is held. Concurrent calls share one read of the cluster's
    /// secrets.
    pub async fn own_node(
        &self,
        cluster: &str,
        name: Option<&str>,
        uuid: Option<SystemUuid>,
        lock: Option<Fence>,
    ) -> Result<(Nodes, OwnNode), AccessRefused> {
        let managed = self.clusters.visited(self.cached_cluster(cluster)?).await;
        let cluster = managed.map_err(|error| bundle_error(cluster, error.to_string()))?;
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

    /// Whether Ichor's own API server may be that of the cluster `name`, regardless of the
    /// cluster's `kubernetesAccess`. Returns true if the cluster's secrets cannot be read, because
    /// it cannot be ruled out then.
    pub async fn may_run_in(&self, name: &str) -> bool {
        let cluster = self.visited(name).await;
        cluster.map_or(true, |cluster| self.kubernetes.may_be_own(&cluster))
    }

    /// Like [`Self::may_run_in`], for a cluster whose secrets are already read.
    pub fn runs_in(&self, cluster: &Managed) -> bool {
        self.kubernetes.may_be_own(cluster)
    }

    /// Runs the cluster's `spec.healthChecks`. For the first check that fails, returns the reason
    /// why a rollout waits.
    pub async fn failed_check(&self, cluster: &TalosCluster) -> Option<Wait> {
        let access = self.administrator(&cluster.name_any(), None).await;
        for (index, spec) in cluster.spec.health_checks.iter().enumerate() {
            let problem = match (&access, Check::new(spec)) {
                (Ok(access), Ok(check)) => match access.check(&check).await {
                    Ok(problem) => problem,
                    // Report a separate reason, because the user must repair the Kubernetes API and
                    // not the check.
                    Err(silent @ AccessRefused::Unavailable(..)) => {
                        let wait = Failure::Unmet(silent.to_string()).into_wait(index);
                        return Some(wait.because(KUBERNETES_UNAVAILABLE));
                    }
                    Err(refused) => Some(Failure::Unmet(refused.to_string())),
                },
                (_, Err((field, why))) => Some(Failure::Invalid(format!("{field}: {why}"))),
                (Err(refused), _) => Some(Failure::Unmet(refused.to_string())),
            };
            if let Some(failure) = problem {
                return Some(failure.into_wait(index));
            }
        }
        None
    }

    /// Returns an administrator's access to a cluster, for changes that need no disruption lock.
    pub async fn administrator_without_lock(&self, cluster: &str) -> Result<Nodes, AccessRefused> {
        let access = self.administrator(cluster, None).await?;
        Ok(access.with_leases(vec![self.leader.clone()]))
    }

    /// Determines which data of a cluster a wipe would destroy. Returns `None` if the cluster
    /// cannot be accessed, or if two attempts to read its Kubernetes API fail.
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
        let failed = |error: &AccessRefused| {
            tracing::warn!(cluster, %error, "it is not known which volumes a wipe destroys");
        };
        read.await.inspect_err(failed).ok()
    }

    /// Determines which data of a cluster a restore of etcd would destroy. If a control plane does
    /// not respond, all its data counts as wiped, unless its status says that etcd has its own
    /// partition.
    pub async fn impact_of_restore(&self, cluster: &str) -> Option<Impact> {
        let control_planes = self.store.find(&Key::ControlPlane(cluster.to_owned()));
        let mut wipe = Wipe::of_restore(control_planes.iter().map(|machine| machine.object()));
        let managed = self.cluster(cluster).await.ok()?;
        let approved = control_planes
            .iter()
            .filter(|machine| machine.is_approved());
        for (machine, node) in approved.filter_map(|machine| Some((machine, node_of(machine)?))) {
            let added = async {
                let connection = self.connect_read_only(&managed, machine).await?;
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
        self.kubernetes.nodes(cluster)?.node_list().await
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
