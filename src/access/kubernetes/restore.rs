//! What a restore of etcd changes in the Kubernetes API of its cluster.

use super::{AccessRefused, Nodes};
use http::StatusCode;
use ichor_core::backup::restored::MARK;
use ichor_crds::is_object_name;
use jiff::Timestamp;
use k8s_openapi::api::coordination::v1::Lease;
use kube::api::{DeleteParams, ListParams, Patch, PatchParams, Preconditions};
use kube::core::{PartialObjectMeta, Request};
use serde_json::json;

/// The Pods of Ichor's controller.
const CONTROLLER: &str = "app.kubernetes.io/name=ichor,app.kubernetes.io/component=controller";
/// The values of the label `k8s-app` of kube-proxy, the usual pod networks and the cluster's DNS. Each needs those before it.
pub(super) const NETWORK: [&str; 7] = [
    "kube-proxy",
    "flannel",
    "cilium",
    "calico-node",
    "canal",
    "kube-router",
    "kube-dns",
];
/// Maximum number of objects that are changed.
pub(super) const OBJECTS_MAX: usize = 50_000;

impl Nodes {
    /// Marks the restore for each Ichor that runs in the cluster, and replaces its Pods, which read the mark when they start to lead.
    pub async fn mark_restore(&self) -> Result<(), AccessRefused> {
        let leaders = ListParams::default().fields("metadata.name=ichor-controller");
        let leaders = self
            .find("/apis/coordination.k8s.io/v1/leases", leaders)
            .await?;
        for (namespace, ..) in leaders {
            let mark = json!({
                "apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": MARK}, "spec": {"holderIdentity": "restore"},
            });
            let leases = Request::new(format!(
                "/apis/coordination.k8s.io/v1/namespaces/{namespace}/leases"
            ));
            self.change(leases.patch(
                MARK,
                &PatchParams::apply("ichor-restore").force(),
                &Patch::Apply(mark),
            ))
            .await?;
        }
        self.delete_pods(CONTROLLER).await
    }

    /// Returns the names of the Nodes whose kubelets have sent no heartbeat `since`.
    pub async fn silent_nodes(&self, since: Timestamp) -> Result<Vec<String>, AccessRefused> {
        let silent = |lease: Lease| {
            let name = lease.metadata.name.filter(|it| is_object_name(it))?;
            (lease.spec?.renew_time?.0 < since).then_some(name)
        };
        let path = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases";
        self.list(path, ListParams::default(), OBJECTS_MAX, silent)
            .await
    }

    /// Deletes the Pods of the network, so that their controllers replace them.
    pub async fn restart_network(&self) -> Result<(), AccessRefused> {
        self.delete_pods(&format!("k8s-app in ({})", NETWORK.join(",")))
            .await
    }

    async fn delete_pods(&self, labels: &str) -> Result<(), AccessRefused> {
        for (namespace, name, uid) in self
            .find("/api/v1/pods", ListParams::default().labels(labels))
            .await?
        {
            let exactly = DeleteParams::default().preconditions(Preconditions {
                uid,
                resource_version: None,
            });
            let pods = Request::new(format!("/api/v1/namespaces/{namespace}/pods"));
            match self.write(pods.delete(&name, &exactly)).await? {
                (StatusCode::NOT_FOUND | StatusCode::CONFLICT, _) => {}
                (status, _) if status.is_success() => {}
                (status, body) => return Err(self.rejected(status, &body)),
            }
        }
        Ok(())
    }

    /// Lists the namespaces, names and UIDs of objects.
    async fn find(
        &self,
        path: &str,
        which: ListParams,
    ) -> Result<Vec<(String, String, Option<String>)>, AccessRefused> {
        let keep = |object: PartialObjectMeta| {
            let (namespace, name) = object.metadata.namespace.zip(object.metadata.name)?;
            let uid = object.metadata.uid.filter(|it| it.len() <= 64);
            (is_object_name(&namespace) && is_object_name(&name)).then_some((namespace, name, uid))
        };
        self.list(path, which, OBJECTS_MAX, keep).await
    }
}
