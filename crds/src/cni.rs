//! The pod network of a cluster, and its handover to Ichor.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Pod network of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("!has(self.handover) || self.handover == 'disabled' || (has(self.provider) && self.provider == 'cilium')")
        .message("handover moves a cluster to Cilium; set provider to cilium, or handover to disabled"),
    validation = Rule::new("!has(self.provider) || self.provider != 'cilium' || (has(self.cilium) && has(self.cilium.version))")
        .message("provider cilium requires cilium.version: the version to install, such as v1.18.2"),
)]
pub struct CniSettings {
    /// Provider of the pod network: flannel (default, installed by Talos), cilium (installed by Ichor, unless the cluster has a pod network) or none (not managed).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "CniProvider")]
    pub provider: Option<CniProvider>,
    /// Whether Ichor takes over an existing Cilium installation, keeping its version and settings: disabled (default), manual (only shows what Ichor would do) or automatic. A handover does not replace Flannel.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "CniHandover")]
    pub handover: Option<CniHandover>,
    /// Settings of Cilium, required if the provider is cilium.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cilium: Option<CiliumSettings>,
}

/// Settings of Cilium.
#[allow(clippy::doc_markdown, reason = "the texts are descriptions in the CRD")]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct CiliumSettings {
    /// Cilium version to install, such as v1.18.2. After the installation, a change takes effect only through a TalosOperation of kind ciliumUpgrade.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(deserialize_with = "crate::rules::version::optional")]
    #[schemars(length(max = 64))]
    #[x_kube(validation = crate::rules::version("v1.18.2"))]
    pub version: Option<String>,
    /// Values of Cilium's Helm chart as YAML, in addition to the values that Ichor sets for Talos. After the installation, a change takes effect only through a TalosOperation of kind ciliumUpgrade.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 65_536))]
    pub values: Option<String>,
    /// Location of the chart: the URL of a Helm repository (default: https://helm.cilium.io), or a reference such as oci://registry.example.com/charts/cilium.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub chart: Option<String>,
    /// Image with Helm 4 for the Job that applies the chart (default: docker.io/alpine/helm:4.3.0, pinned by its digest).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub helm_image: Option<String>,
}

/// Provider of the pod network.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum CniProvider {
    /// Flannel, installed by Talos.
    Flannel,
    /// Cilium, installed by Ichor.
    Cilium,
    /// Not managed by Talos or Ichor.
    None,
}

/// Handover of a running Cilium to Ichor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum CniHandover {
    /// No handover.
    Disabled,
    /// Ichor shows the plan.
    Manual,
    /// Ichor takes Cilium over.
    Automatic,
}

/// Progress of Ichor's takeover of an existing Cilium installation (spec.cni.handover).
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct CniHandoverStatus {
    /// InProgress while Ichor takes over an existing Cilium installation, and Completed once Ichor manages it. Reverting and Reverted are not used.
    #[serde(default)]
    pub phase: CniHandoverPhase,
    /// Not used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub machine: Option<String>,
    /// Not used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub moved_machines: Option<i32>,
    /// Start time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_at: Option<Time>,
    /// Completion time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub completed_at: Option<Time>,
    /// Not used; the condition Cilium says what Ichor's takeover of Cilium waits for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    pub message: Option<String>,
}

/// Phase of the handover of Cilium.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum CniHandoverPhase {
    /// Its operation is not finished.
    #[default]
    InProgress,
    /// Not used.
    Reverting,
    /// Not used.
    Reverted,
    /// Ichor manages Cilium.
    Completed,
}
