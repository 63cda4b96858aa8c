//! The fields of a Node that are read. Everything else is skipped, because another cluster's API server could send data that needs many
//! times its size in memory.

use ichor_core::cluster::nodes::is_disk_pressure;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde::de::{IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use std::collections::BTreeSet;

/// Maximum length of the name of an object.
pub(super) const NAME_MAX: usize = 253;

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Node {
    pub metadata: Metadata,
    pub spec: Spec,
    pub status: Status,
}

impl Node {
    /// Whether the condition `Ready` has this status.
    pub fn reports_ready(&self, status: &str) -> bool {
        let mut conditions = self.status.conditions.iter();
        conditions.any(|it| it.kind == "Ready" && it.status == status)
    }

    /// Whether its kubelet is short of disk space.
    pub fn has_disk_pressure(&self) -> bool {
        self.status
            .conditions
            .iter()
            .any(|condition| is_disk_pressure(&condition.kind, &condition.status))
    }

    /// Returns the message of the condition `Ready`, unless that is true or missing.
    pub fn not_ready(&self) -> Option<&str> {
        let mut conditions = self.status.conditions.iter();
        let unmet = conditions.find(|it| it.kind == "Ready" && it.status != "True")?;
        Some(&unmet.message)
    }
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct Metadata {
    pub name: String,
    pub uid: String,
    pub resource_version: String,
    pub annotations: Annotations,
    pub finalizers: Vec<String>,
    pub managed_fields: Vec<ManagedFields>,
}

/// The annotations that Ichor sets.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Annotations {
    #[serde(rename = "ichor.maesh.dev/taints")]
    pub own_taints: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Spec {
    pub unschedulable: bool,
    pub taints: Vec<TaintKey>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct TaintKey {
    pub key: String,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct Status {
    pub node_info: NodeInfo,
    pub addresses: Vec<Address>,
    pub conditions: Vec<Condition>,
    pub volumes_attached: Vec<Volume>,
    pub volumes_in_use: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Volume {
    pub name: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct NodeInfo {
    #[serde(rename = "systemUUID")]
    pub system_uuid: String,
    #[serde(rename = "machineID")]
    pub machine_id: String,
    #[serde(rename = "bootID")]
    pub boot_id: String,
    #[serde(rename = "kubeletVersion")]
    pub kubelet_version: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Address {
    #[serde(rename = "type")]
    pub kind: String,
    pub address: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Condition {
    #[serde(rename = "type")]
    pub kind: String,
    pub status: String,
    pub message: String,
}

/// The fields that one client has set.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct ManagedFields {
    manager: String,
    operation: String,
    pub time: Option<Time>,
    fields_v1: Fields,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Fields {
    #[serde(rename = "f:metadata")]
    metadata: MetadataFields,
    #[serde(rename = "f:spec")]
    spec: SpecFields,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct MetadataFields {
    #[serde(rename = "f:labels", deserialize_with = "keys")]
    labels: BTreeSet<String>,
}

/// Reads only the keys of a map.
fn keys<'de, D: Deserializer<'de>>(deserializer: D) -> Result<BTreeSet<String>, D::Error> {
    struct Keys;

    impl<'de> Visitor<'de> for Keys {
        type Value = BTreeSet<String>;

        fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            f.write_str("a map")
        }

        fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
            let mut keys = BTreeSet::new();
            while let Some((key, IgnoredAny)) = map.next_entry()? {
                keys.insert(key);
            }
            Ok(keys)
        }
    }

    deserializer.deserialize_map(Keys)
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct SpecFields {
    #[serde(rename = "f:unschedulable")]
    unschedulable: Option<IgnoredAny>,
}

impl ManagedFields {
    /// Whether `manager` has set them by server-side apply.
    pub(super) fn are_applied_by(&self, manager: &str) -> bool {
        self.manager == manager && self.operation == "Apply"
    }

    /// Returns the keys of the labels.
    pub(super) fn labels(&self) -> impl Iterator<Item = &str> {
        let labels = self.fields_v1.metadata.labels.iter();
        labels.filter_map(|label| label.strip_prefix("f:"))
    }

    /// Whether the cordon is one of them.
    pub(super) fn have_cordon(&self) -> bool {
        self.fields_v1.spec.unschedulable.is_some()
    }
}
