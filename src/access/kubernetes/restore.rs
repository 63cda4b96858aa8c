//! Reads and changes a cluster through its Kubernetes API after a restore of etcd.

use super::{AccessRefused, Nodes};
use http::StatusCode;
use ichor_core::backup::restored::MARK_LEASE;
use ichor_crds::is_object_name;
use jiff::Timestamp;
use k8s_openapi::api::coordination::v1::Lease;
use kube::api::{DeleteParams, ListParams, Patch, PatchParams, Preconditions};
use kube::core::{PartialObjectMeta, Request};
use serde_json::json;

/// The label selector for the Pods of Ichor's controller.
const CONTROLLER_SELECTOR: &str =
    "app.kubernetes.io/name=ichor,app.kubernetes.io/component=controller";
/// The values of the label `k8s-app` for kube-proxy, the common pod networks and the cluster's DNS.
/// They are in the order of their dependencies: the DNS needs a pod network, which needs
/// kube-proxy.
pub(super) const NETWORK_APPS: [&str; 7] = [
    "kube-proxy",
    "flannel",
    "cilium",
    "calico-node",
    "canal",
    "kube-router",
    "kube-dns",
];
/// Maximum number of objects in a list.
pub(super) const OBJECTS_MAX: usize = 50_000;

/// Identifies a namespaced object.
struct ObjectId {
    namespace: String,
    name: String,
    uid: Option<String>,
}

impl Nodes {
    /// Tells each Ichor in the cluster that etcd was restored, by writing the Lease [`MARK_LEASE`]
    /// into its namespace. Then deletes the controller's Pods, because a controller reads this
    /// Lease only when it becomes the leader.
    pub(crate) async fn mark_restore(&self) -> Result<(), AccessRefused> {
        let by_name = ListParams::default().fields("metadata.name=ichor-controller");
        let leaders = self
            .list_ids("/apis/coordination.k8s.io/v1/leases", by_name)
            .await?;
        for ObjectId { namespace, .. } in leaders {
            let mark = json!({
                "apiVersion": "coordination.k8s.io/v1",
                "kind": "Lease",
                "metadata": {"name": MARK_LEASE},
                "spec": {"holderIdentity": "restore"},
            });
            let leases = Request::new(format!(
                "/apis/coordination.k8s.io/v1/namespaces/{namespace}/leases"
            ));
            self.change(leases.patch(
                MARK_LEASE,
                &PatchParams::apply("ichor-restore").force(),
                &Patch::Apply(mark),
            ))
            .await?;
        }
        self.delete_pods(CONTROLLER_SELECTOR).await
    }

    /// Returns the names of the Nodes whose last heartbeat is older than `since`.
    pub(crate) async fn silent_nodes(
        &self,
        since: Timestamp,
    ) -> Result<Vec<String>, AccessRefused> {
        let name_if_silent = |lease: Lease| {
            let name = lease.metadata.name.filter(|name| is_object_name(name))?;
            (lease.spec?.renew_time?.0 < since).then_some(name)
        };
        let path = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases";
        self.list(path, ListParams::default(), OBJECTS_MAX, name_if_silent)
            .await
    }

    /// Deletes the Pods of kube-proxy, the pod network and the DNS, so that their controllers
    /// replace them.
    pub(crate) async fn restart_network(&self) -> Result<(), AccessRefused> {
        self.delete_pods(&format!("k8s-app in ({})", NETWORK_APPS.join(",")))
            .await
    }

    async fn delete_pods(&self, labels: &str) -> Result<(), AccessRefused> {
        let selected = ListParams::default().labels(labels);
        for ObjectId {
            namespace,
            name,
            uid,
        } in self.list_ids("/api/v1/pods", selected).await?
        {
            let same_uid = DeleteParams::default().preconditions(Preconditions {
                uid,
                resource_version: None,
            });
            let pods = Request::new(format!("/api/v1/namespaces/{namespace}/pods"));
            match self.write(pods.delete(&name, &same_uid)).await? {
                // The Pod is already deleted, or a new Pod has its name.
                (StatusCode::NOT_FOUND | StatusCode::CONFLICT, _) => {}
                (status, _) if status.is_success() => {}
                (status, body) => return Err(self.rejected(status, &body)),
            }
        }
        Ok(())
    }

    /// Lists the IDs of the objects at `path`, and skips objects with invalid names.
    async fn list_ids(
        &self,
        path: &str,
        params: ListParams,
    ) -> Result<Vec<ObjectId>, AccessRefused> {
        let keep = |object: PartialObjectMeta| {
            let namespace = object.metadata.namespace?;
            let name = object.metadata.name?;
            let uid = object.metadata.uid.filter(|uid| uid.len() <= 64);
            let is_valid = is_object_name(&namespace) && is_object_name(&name);
            is_valid.then_some(ObjectId {
                namespace,
                name,
                uid,
            })
        };
        self.list(path, params, OBJECTS_MAX, keep).await
    }
}
