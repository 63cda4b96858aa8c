//! The fields of pods, budgets and answers that a drain reads. Everything else is skipped, because another cluster's API server could send
//! data that needs many times its size in memory.

use crate::access::kubernetes::object::{Condition, NAME_MAX};
use http::StatusCode;
use ichor_core::cluster::drain::{PodController, PodFacts};
use ichor_core::cluster::volumes::objects::qualified;
use ichor_crds::text::bounded;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde::Deserialize;
use serde::de::IgnoredAny;
use std::collections::BTreeMap;

/// Maximum number of claims that are kept of a pod.
const CLAIMS_MAX: usize = 32;

/// An eviction that the API server refused.
pub(super) struct Refused {
    pub status: StatusCode,
    /// Whether a budget is the reason.
    pub by_budget: bool,
    /// The status with the message of the API server.
    pub reason: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Answer {
    status: String,
    details: Details,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Details {
    causes: Vec<Cause>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Cause {
    reason: String,
}

impl Answer {
    /// If several budgets apply to a pod, the API server reports the failure with a status of success.
    pub fn refusal(&self, status: StatusCode, reason: impl FnOnce() -> String) -> Option<Refused> {
        let has_several = status.is_success() && self.status == "Failure";
        let mut causes = self.details.causes.iter();
        let by_budget = has_several || causes.any(|cause| cause.reason == "DisruptionBudget");
        (has_several || !status.is_success()).then(|| Refused {
            status,
            by_budget,
            reason: reason(),
        })
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(in crate::access::kubernetes) struct Pod {
    metadata: PodMetadata,
    spec: PodSpec,
    status: PodStatus,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct PodStatus {
    phase: String,
    conditions: Vec<Condition>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct PodMetadata {
    namespace: String,
    name: String,
    uid: String,
    creation_timestamp: Option<Time>,
    deletion_timestamp: Option<IgnoredAny>,
    labels: BTreeMap<String, String>,
    owner_references: Vec<OwnerReference>,
    annotations: PodAnnotations,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct OwnerReference {
    api_version: String,
    kind: String,
    controller: bool,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct PodAnnotations {
    #[serde(rename = "kubernetes.io/config.mirror")]
    mirror: Option<IgnoredAny>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct PodSpec {
    node_name: String,
    volumes: Vec<PodVolume>,
    tolerations: Vec<Toleration>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Toleration {
    key: String,
    effect: String,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct PodVolume {
    name: String,
    empty_dir: Option<IgnoredAny>,
    persistent_volume_claim: Option<ClaimReference>,
    ephemeral: Option<IgnoredAny>,
    iscsi: Option<IgnoredAny>,
    fc: Option<IgnoredAny>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct ClaimReference {
    claim_name: String,
}

impl Pod {
    /// Returns the claim of a volume. Kubernetes names that of an ephemeral one after the pod.
    fn claim(&self, volume: &PodVolume) -> Option<String> {
        let name = match &volume.persistent_volume_claim {
            Some(reference) => reference.claim_name.clone(),
            None => volume
                .ephemeral
                .map(|_| format!("{}-{}", self.metadata.name, volume.name))?,
        };
        Some(qualified(&self.metadata.namespace, &name))
    }

    /// Whether the pod came to its Node in spite of a cordon at this time. The scheduler may learn of a cordon a moment late.
    fn is_newcomer(&self, cordoned_at: Timestamp) -> bool {
        let tolerates = self.spec.tolerations.iter().any(|it| {
            matches!(it.key.as_str(), "" | "node.kubernetes.io/unschedulable")
                && matches!(it.effect.as_str(), "" | "NoSchedule")
        });
        let created = self.metadata.creation_timestamp.as_ref();
        let after = created.map(|it| cordoned_at.duration_until(it.0).as_secs_f64());
        after.is_some_and(|after| after >= if tolerates { 0.0 } else { 10.0 })
    }

    pub fn is_ready(&self) -> bool {
        let mut conditions = self.status.conditions.iter();
        conditions.any(|one| one.kind == "Ready" && one.status == "True")
    }

    /// Whether its eviction depends on its budgets.
    pub fn is_running(&self) -> bool {
        self.status.phase == "Running" && self.metadata.deletion_timestamp.is_none()
    }

    pub fn labels(&self) -> &BTreeMap<String, String> {
        &self.metadata.labels
    }

    pub fn facts(&self, cordoned_at: Timestamp) -> PodFacts {
        let metadata = &self.metadata;
        let mut owners = metadata.owner_references.iter();
        let owner = owners.find(|owner| owner.controller);
        let application = metadata.labels.get("app.kubernetes.io/name");
        let controller = match owner {
            _ if metadata.annotations.mirror.is_some() => PodController::Kubelet,
            None => PodController::None,
            Some(owner) if owner.kind == "DaemonSet" && owner.api_version == "apps/v1" => {
                PodController::DaemonSet
            }
            Some(_) => PodController::Other,
        };
        let volumes = || self.spec.volumes.iter();
        let claims = volumes().filter_map(|volume| self.claim(volume));
        let claims: Vec<_> = claims.take(CLAIMS_MAX).collect();
        PodFacts {
            namespace: bounded(&metadata.namespace, NAME_MAX),
            name: bounded(&metadata.name, NAME_MAX),
            uid: bounded(&metadata.uid, NAME_MAX),
            controller,
            owner_kind: owner.map_or_else(String::new, |owner| bounded(&owner.kind, NAME_MAX)),
            node: bounded(&self.spec.node_name, NAME_MAX),
            has_empty_dir: volumes().any(|volume| volume.empty_dir.is_some()),
            has_claim: !claims.is_empty()
                || volumes().any(|volume| volume.iscsi.or(volume.fc).is_some()),
            claims,
            is_newcomer: self.is_newcomer(cordoned_at),
            is_ichor: application.is_some_and(|name| name == "ichor"),
            is_terminating: metadata.deletion_timestamp.is_some(),
        }
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Labelled {
    pub metadata: Labels,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Labels {
    pub labels: BTreeMap<String, String>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_controller_of_a_pod_decides_what_happens_to_it() {
        let owner = |version: &str, kind: &str, controller: bool| json!({"ownerReferences": [{"apiVersion": version, "kind": kind, "controller": controller}]});
        let mirror = json!({
            "annotations": {"kubernetes.io/config.mirror": "a"},
            "ownerReferences": [{"apiVersion": "v1", "kind": "Node", "controller": true}],
        });
        for (metadata, want) in [
            (json!({}), PodController::None),
            (owner("apps/v1", "ReplicaSet", true), PodController::Other),
            (
                owner("apps/v1", "DaemonSet", true),
                PodController::DaemonSet,
            ),
            (owner("apps/v1", "DaemonSet", false), PodController::None),
            (
                owner("example.com/v1", "DaemonSet", true),
                PodController::Other,
            ),
            (mirror, PodController::Kubelet),
        ] {
            let pod = json!({"metadata": metadata});
            let parsed: Pod = serde_json::from_value(pod.clone()).expect("a pod");
            assert_eq!(parsed.facts(Timestamp::MAX).controller, want, "{pod}");
        }
    }

    #[test]
    fn a_refused_eviction_is_recognized() {
        let budget =
            json!({"status": "Failure", "details": {"causes": [{"reason": "DisruptionBudget"}]}});
        for (status, answer, want) in [
            (201, json!({"status": "Success"}), None),
            (201, json!({"status": "Failure", "code": 500}), Some(true)),
            (429, budget, Some(true)),
            (429, json!({}), Some(false)),
            (403, json!({"status": "Failure"}), Some(false)),
        ] {
            let status = StatusCode::from_u16(status).expect("a status");
            let parsed: Answer = serde_json::from_value(answer.clone()).expect("an answer");
            let refused = parsed
                .refusal(status, String::new)
                .map(|refused| refused.by_budget);
            assert_eq!(refused, want, "{status} {answer}");
        }
    }
}
