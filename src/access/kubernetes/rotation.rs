//! What a rotation of the Kubernetes CA reads and changes in its cluster.

use super::restore::{NETWORK, OBJECTS_MAX};
use super::{AccessRefused, Nodes};
use ichor_core::operations::steps::{Pods, Workload, WorkloadKind};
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

/// The kinds of workloads, with the fields of a status that count the wanted, the new and the available Pods.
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
    /// Returns the last heartbeat of a kubelet; `None` if it has never sent one.
    pub async fn heartbeat(&self, node: &str) -> Result<Option<Timestamp>, AccessRefused> {
        if !is_object_name(node) {
            return Ok(None);
        }
        let path = format!("/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/{node}");
        let lease: Option<Lease> = self.at(&path).await?;
        Ok(lease.and_then(|it| Some(it.spec?.renew_time?.0)))
    }

    /// Reads whether new Pods get this `certificate`, and whether the workloads of the network were restarted for this time.
    pub async fn network_pods(
        &self,
        certificate: &str,
        restarted_at: Timestamp,
    ) -> Result<Pods, AccessRefused> {
        Ok(Pods {
            outdated_namespaces: self.without_root_ca(certificate).await?,
            workloads: self.network_workloads(&restarted_at.to_string()).await?,
        })
    }

    /// Restarts the Pods of workloads like `kubectl rollout restart`. A second call with the same time changes nothing.
    pub async fn restart_workloads(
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

    /// Returns the namespaces whose Pods would get another CA.
    async fn without_root_ca(&self, certificate: &str) -> Result<Vec<String>, AccessRefused> {
        let outdated = |map: ConfigMap| {
            let published = map
                .data
                .and_then(|mut it| it.remove("ca.crt"))
                .unwrap_or_default();
            let mut all = published.split_inclusive("-----END CERTIFICATE-----");
            let has_it = all.any(|it| is_same_pem(it, certificate));
            map.metadata
                .namespace
                .filter(|it| !has_it && is_object_name(it))
        };
        let which = ListParams::default().fields("metadata.name=kube-root-ca.crt");
        self.list("/api/v1/configmaps", which, OBJECTS_MAX, outdated)
            .await
    }

    async fn network_workloads(&self, restarted_at: &str) -> Result<Vec<Workload>, AccessRefused> {
        let mut all = Vec::new();
        for (kind, counts) in WORKLOADS {
            let keep = |object: Value| {
                let (meta, status) = (&object["metadata"], &object["status"]);
                let template = &object["spec"]["template"]["metadata"];
                let labels = &template["labels"];
                let app = match labels["io.cilium/app"].as_str() {
                    Some("operator") => "cilium",
                    _ => labels["k8s-app"].as_str()?,
                };
                let name = |field: &str| {
                    meta[field]
                        .as_str()
                        .filter(|it| is_object_name(it))
                        .map(str::to_owned)
                };
                let [wanted, new, available] =
                    counts.map(|it| status[it].as_i64().unwrap_or_default());
                let is_observed = status["observedGeneration"] == meta["generation"];
                let rank = NETWORK.iter().position(|it| *it == app)?;
                let workload = Workload {
                    kind,
                    namespace: name("namespace")?,
                    name: name("name")?,
                    is_restarted: template["annotations"][RESTARTED_AT] == restarted_at,
                    is_rolled_out: is_observed && new >= wanted && available >= wanted,
                };
                Some((rank, workload))
            };
            let path = format!("/apis/apps/v1/{}", resource(kind));
            all.extend(
                self.list(&path, ListParams::default(), OBJECTS_MAX, keep)
                    .await?,
            );
        }
        all.sort_by_key(|(rank, _)| *rank);
        Ok(all.into_iter().map(|(_, workload)| workload).collect())
    }
}
