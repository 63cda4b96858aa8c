//! TalosConfigPatch: additional configuration of machines that the typed specs do not support.

use crate::{LocalReference, MachineTarget};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::{CustomResource, KubeSchema};
use serde::{Deserialize, Serialize};

/// A patch of the rendered machine configuration.
#[derive(CustomResource, Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "ichor.maesh.dev",
    version = "v1alpha1",
    kind = "TalosConfigPatch",
    namespaced,
    status = "TalosConfigPatchStatus",
    shortname = "tcp",
    category = "ichor",
    derive = "PartialEq",
    doc = "A patch of the machine configuration that Ichor renders for the target machines of a cluster. Patches are applied by priority, then by name. A patch can give root access to these machines. It has no effect unless the TalosCluster has bootstrap: true or manage: true.",
    printcolumn(
        name = "Cluster",
        type_ = "string",
        json_path = ".spec.clusterRef.name"
    ),
    printcolumn(name = "Priority", type_ = "integer", json_path = ".spec.priority"),
    printcolumn(name = "Role", type_ = "string", json_path = ".spec.target.role"),
    printcolumn(name = "Machines", type_ = "integer", json_path = ".status.machines"),
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].status"
    ),
    printcolumn(
        name = "Reason",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].reason",
        priority = 1
    ),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    ),
    printcolumn(
        name = "Configured",
        type_ = "integer",
        json_path = ".status.configuredMachines"
    )
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = crate::rules::immutable_cluster("TalosConfigPatch"))]
#[x_kube(validation = Rule::new("has(self.patch) != has(self.secretRef)").message("exactly one of patch and secretRef is required"))]
pub struct TalosConfigPatchSpec {
    /// Cluster of the machines. Immutable.
    pub cluster_ref: LocalReference,
    /// Machines of the cluster to patch. If absent, all of them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target: Option<MachineTarget>,
    /// Priority of the patch. Patches with a lower priority are applied first, so those with a higher one override them. Patches with the same priority are applied by name.
    #[serde(default)]
    #[schemars(range(min = -1000, max = 1000))]
    pub priority: i32,
    /// Talos release whose configuration format the patch is written in, such as v1.14. If absent, the patch is used with any format. If set, admission validates the patch against this format, and workers skip the patch's documents that are only for control planes. While the cluster's spec.versionContract has another value, the target machines keep their current configuration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16))]
    #[x_kube(validation = Rule::new("self.matches('^v[0-9]+[.][0-9]+$')").message("must be a contract such as v1.14"))]
    pub contract: Option<String>,
    /// Patch as text: a strategic merge patch of Talos (with one or more YAML documents) or an RFC 6902 JSON patch. Patches over 200 kB require "kubectl apply --server-side".
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(min = 1, max = 524_288))]
    pub patch: String,
    /// Secret that holds the text of the patch, instead of spec.patch. Use a Secret for passwords and keys, because Ichor never shows values from it. The caller must be allowed to read the Secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret_ref: Option<PatchSecretRef>,
}

impl TalosConfigPatchSpec {
    /// The name of the machine, if the target lists exactly one.
    pub fn only_machine(&self) -> Option<&str> {
        match self.target.as_ref()?.machines.as_slice() {
            [name] => Some(name),
            _ => None,
        }
    }
}

/// Reference to the text of a patch in a Secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
pub struct PatchSecretRef {
    /// Name of the Secret, in the same namespace.
    #[schemars(length(min = 1, max = 253))]
    #[x_kube(validation = crate::rules::object_name())]
    pub name: String,
    /// Key of the patch in the Secret.
    #[serde(default = "default_key")]
    #[schemars(length(min = 1, max = 253), pattern(r"^[-._a-zA-Z0-9]+$"))]
    pub key: String,
}

impl PatchSecretRef {
    /// The key that is used if a reference has none.
    pub(crate) const DEFAULT_KEY: &str = "patch";

    /// Refers to [`Self::DEFAULT_KEY`] in the Secret with this name.
    pub fn new(name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            key: default_key(),
        }
    }
}

fn default_key() -> String {
    PatchSecretRef::DEFAULT_KEY.to_owned()
}

/// Observed state of a patch.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct TalosConfigPatchStatus {
    /// Generation of the spec that was last processed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Number of approved machines that match the target.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub machines: Option<i32>,
    /// Number of target machines that run the current patch, whether they are ready or not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub configured_machines: Option<i32>,
    /// Number of target machines that are ready, and whose applied configuration contains the current patch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub applied_machines: Option<i32>,
    /// Resource version of the Secret in spec.secretRef when Ichor last read it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128))]
    pub secret_version: Option<String>,
    /// Whether the target machines have stayed healthy with the current spec. From then on, "Ready" does not depend on their health.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub has_worked: Option<bool>,
    /// Last spec.patch that has worked, to undo an edit. Absent if that text has a credential or exceeds 64 KiB, and with spec.secretRef.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = TalosConfigPatchStatus::LAST_WORKING_PATCH_MAX))]
    pub last_working_patch: Option<String>,
    /// Conditions. "Ready" is true if every target machine has the patch.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}

impl TalosConfigPatchStatus {
    /// Maximum size of `last_working_patch` in bytes. The API server stores objects of at most 1.5 MiB.
    pub const LAST_WORKING_PATCH_MAX: usize = 65_536;
}
