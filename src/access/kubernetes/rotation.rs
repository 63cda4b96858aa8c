//! Reads and restarts the workloads that a rotation of the Kubernetes CA affects.

use super::restore::{NETWORK_APPS, OBJECTS_MAX};
use super::{AccessRefused, Nodes};
use ichor_core::operations::steps::{NetworkWorkloads, Workload, WorkloadKind};
use ichor_crds::is_object_name;
use ichor_machineconfig::is_same_pem;
use jiff::Timestamp;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::{ListParams, Patch, PatchParams};
use kube::core::Request;
use serde_json::{Value, json};

/// The annotation of `kubectl rollout restart`, which GitOps tools leave alone.
const RESTARTED_AT: &str = "kubectl.kubernetes.io/restartedAt";

/// The kinds of workloads, each with the status fields that count its desired, updated and
/// available Pods.
const WORKLOADS: [(WorkloadKind, [&str; 3]); 2] = [
    (
        WorkloadKind::DaemonSet,
        [
            "desiredNumberScheduled",
            "updatedNumberScheduled",
            "numberAvailable",
        ],
    ),
    (
        WorkloadKind::Deployment,
        ["replicas", "updatedReplicas", "availableReplicas"],
    ),
];

fn resource(kind: WorkloadKind) -> &'static str {
    match kind {
        WorkloadKind::DaemonSet => "daemonsets",
        WorkloadKind::Deployment => "deployments",
    }
}

impl Nodes {
    /// Returns the time of the last heartbeat of a Node's kubelet, or `None` if it has never sent
    /// one.
    pub(crate) async fn heartbeat(&self, node: &str) -> Result<Option<Timestamp>, AccessRefused> {
        if !is_object_name(node) {
            return Ok(None);
        }
        let path = format!("/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/{node}");
        let lease: Option<Lease> = self.at(&path).await?;
        Ok(lease.and_then(|lease| Some(lease.spec?.renew_time?.0)))
    }

    /// Reads which namespaces do not yet give the CA `certificate` to new Pods, and which network
    /// workloads have been restarted with the time `restarted_at`.
    pub(crate) async fn network_pods(
        &self,
        certificate: &str,
        restarted_at: Timestamp,
    ) -> Result<NetworkWorkloads, AccessRefused> {
        Ok(NetworkWorkloads {
            outdated_namespaces: self.namespaces_without_ca(certificate).await?,
            workloads: self.network_workloads(&restarted_at.to_string()).await?,
        })
    }

    /// Restarts the Pods of workloads like `kubectl rollout restart`. A second call with the same
    /// time changes nothing.
    pub(crate) async fn restart_workloads(
        &self,
        workloads: &[Workload],
        restarted_at: Timestamp,
    ) -> Result<(), AccessRefused> {
        let annotations = json!({RESTARTED_AT: restarted_at.to_string()});
        let patch =
            Patch::Merge(json!({"spec": {"template": {"metadata": {"annotations": annotations}}}}));
        for workload in workloads {
            let collection = format!(
                "/apis/apps/v1/namespaces/{}/{}",
                workload.namespace,
                resource(workload.kind)
            );
            self.change(Request::new(collection).patch(
                &workload.name,
                &PatchParams::default(),
                &patch,
            ))
            .await?;
        }
        Ok(())
    }

    /// Returns the namespaces whose ConfigMap `kube-root-ca.crt` does not contain `certificate`.
    async fn namespaces_without_ca(&self, certificate: &str) -> Result<Vec<String>, AccessRefused> {
        let outdated = |map: ConfigMap| {
            let published = map
                .data
                .and_then(|mut data| data.remove("ca.crt"))
                .unwrap_or_default();
            let is_published = published
                .split_inclusive("-----END CERTIFICATE-----")
                .any(|pem| is_same_pem(pem, certificate));
            if is_published {
                return None;
            }
            map.metadata
                .namespace
                .filter(|namespace| is_object_name(namespace))
        };
        let params = ListParams::default().fields("metadata.name=kube-root-ca.crt");
        self.list("/api/v1/configmaps", params, OBJECTS_MAX, outdated)
            .await
    }

    /// Lists the workloads of the network, in the order of [`NETWORK_APPS`].
    async fn network_workloads(&self, restarted_at: &str) -> Result<Vec<Workload>, AccessRefused> {
        let mut ranked = Vec::new();
        for (kind, count_fields) in WORKLOADS {
            let keep = |object: Value| {
                let meta = &object["metadata"];
                let status = &object["status"];
                let template = &object["spec"]["template"]["metadata"];
                let labels = &template["labels"];
                // Cilium's operator has its own label, and is ranked with Cilium's agents.
                let app = match labels["io.cilium/app"].as_str() {
                    Some("operator") => "cilium",
                    _ => labels["k8s-app"].as_str()?,
                };
                let name = |field: &str| {
                    meta[field]
                        .as_str()
                        .filter(|name| is_object_name(name))
                        .map(str::to_owned)
                };
                let [desired, updated, available] =
                    count_fields.map(|field| status[field].as_i64().unwrap_or_default());
                let is_observed = status["observedGeneration"] == meta["generation"];
                let rank = NETWORK_APPS.iter().position(|known| *known == app)?;
                let workload = Workload {
                    kind,
                    namespace: name("namespace")?,
                    name: name("name")?,
                    is_restarted: template["annotations"][RESTARTED_AT] == restarted_at,
                    is_rolled_out: is_observed && updated >= desired && available >= desired,
                    manual_selector: (object["spec"]["updateStrategy"]["type"] == "OnDelete")
                        .then(|| format!("k8s-app={app}")),
                };
                Some((rank, workload))
            };
            let path = format!("/apis/apps/v1/{}", resource(kind));
            ranked.extend(
                self.list(&path, ListParams::default(), OBJECTS_MAX, keep)
                    .await?,
            );
        }
        ranked.sort_by_key(|(rank, _)| *rank);
        Ok(ranked.into_iter().map(|(_, workload)| workload).collect())
    }
}
