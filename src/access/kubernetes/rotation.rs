//! What a rotation of the Kubernetes CA reads and changes in its cluster.

use super::restore::{NETWORK, OBJECTS_MAX};
use super::{AccessRefused, Nodes};
use ichor_core::operations::steps::rotation::Pods;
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

/// The resources of workloads, with their kinds and the fields of a status that count the wanted, the new and the available Pods.
const WORKLOADS: [(&str, &str, [&str; 3]); 2] = [
    (
        "daemonsets",
        "DaemonSet",
        [
            "desiredNumberScheduled",
            "updatedNumberScheduled",
            "numberAvailable",
        ],
    ),
    (
        "deployments",
        "Deployment",
        ["replicas", "updatedReplicas", "availableReplicas"],
    ),
];

/// A DaemonSet or a Deployment of the network.
struct Workload {
    /// Its place in [`NETWORK`].
    rank: usize,
    resource: &'static str,
    kind: &'static str,
    namespace: String,
    name: String,
    is_restarted: bool,
    is_rolled_out: bool,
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

    /// Restarts the Pods of the network once for the time `at`, as soon as new Pods get this `certificate`. Unless it `waits`, it restarts all
    /// workloads at once.
    pub async fn restart_with_ca(
        &self,
        certificate: &str,
        at: Timestamp,
        waits: bool,
    ) -> Result<Pods, AccessRefused> {
        let outdated = self.without_root_ca(certificate).await?;
        if waits && !outdated.is_empty() {
            return Ok(Pods::OldCa(outdated));
        }
        let at = at.to_string();
        for it in self.network_workloads(&at).await? {
            if !it.is_restarted {
                let patch = json!({"spec": {"template": {"metadata": {"annotations": {RESTARTED_AT: at}}}}});
                let all = Request::new(format!(
                    "/apis/apps/v1/namespaces/{}/{}",
                    it.namespace, it.resource
                ));
                self.change(all.patch(&it.name, &PatchParams::default(), &Patch::Merge(patch)))
                    .await?;
            }
            if waits && !(it.is_restarted && it.is_rolled_out) {
                return Ok(Pods::Restarting(format!(
                    "{} {}/{}",
                    it.kind, it.namespace, it.name
                )));
            }
        }
        Ok(Pods::Done)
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
        for (resource, kind, counts) in WORKLOADS {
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
                Some(Workload {
                    rank: NETWORK.iter().position(|it| *it == app)?,
                    resource,
                    kind,
                    namespace: name("namespace")?,
                    name: name("name")?,
                    is_restarted: template["annotations"][RESTARTED_AT] == restarted_at,
                    is_rolled_out: is_observed && new >= wanted && available >= wanted,
                })
            };
            let path = format!("/apis/apps/v1/{resource}");
            all.extend(
                self.list(&path, ListParams::default(), OBJECTS_MAX, keep)
                    .await?,
            );
        }
        all.sort_by_key(|it| it.rank);
        Ok(all)
    }
}
