//! The history in the statuses of clusters and machines. No decision reads it [history-decides-nothing].

use crate::MachineRole;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Maximum number of entries in each list of a history.
pub const HISTORY_MAX: usize = 50;

/// What has happened to the machines of a cluster, besides operations and reclaims.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
// Otherwise, the API server would record an owner for each list.
#[schemars(extend("x-kubernetes-map-type" = "atomic"))]
pub struct ClusterHistory {
    /// The last changes of the configuration, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = HISTORY_MAX))]
    pub changes: Vec<ClusterChange>,
    /// The last corrections of drift, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = HISTORY_MAX))]
    pub corrections: Vec<DriftCorrection>,
    /// The last approvals of machines, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = HISTORY_MAX))]
    pub approvals: Vec<ApprovalRecord>,
}

/// Stores a shared history like any other field.
pub(crate) mod shared {
    use super::ClusterHistory;
    use serde::{Deserialize as _, Deserializer, Serialize as _, Serializer};
    use std::sync::Arc;

    type Field = Option<Arc<ClusterHistory>>;

    #[allow(clippy::ref_option, reason = "serde passes a reference to the field")]
    pub(crate) fn serialize<S: Serializer>(field: &Field, to: S) -> Result<S::Ok, S::Error> {
        field.as_deref().serialize(to)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Field, D::Error> {
        Ok(Option::<ClusterHistory>::deserialize(from)?.map(Arc::new))
    }
}

/// Edits that were made together, and that change the configuration of at least one machine.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct ClusterChange {
    /// Number of the change in its cluster, starting at 1.
    pub number: i64,
    /// Time when Ichor first found that the change concerns a machine.
    pub seen_at: Time,
    /// The edited objects, and the settings that they change.
    pub content: ChangeContent,
    /// Annotation kubernetes.io/change-cause of an edited object.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = ClusterChange::TEXT_MAX))]
    pub cause: Option<String>,
    /// Pending: a machine has yet to get the change. Applied: all have got it. Failed: it has failed on a machine. Superseded: a later edit came before any machine got it. Incomplete: a later edit came before all had got it.
    pub outcome: ChangeOutcome,
    /// Number of machines that the change concerns. A machine that is off counts when it is back.
    pub machines: i32,
    /// Number of machines that have got the change.
    pub changed_machines: i32,
    /// Where and how the change has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = ClusterChange::TEXT_MAX))]
    pub failure: Option<String>,
    /// If the change needs a reboot: its IDs, as in status.machines[].change of a TalosOperation.
    #[serde(default, rename = "rebootIDs", skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = ClusterChange::REBOOT_IDS_MAX), inner(length(max = 64)))]
    pub reboot_ids: Vec<String>,
}

impl ClusterChange {
    /// Maximum length of the cause, and of the failure.
    pub const TEXT_MAX: usize = 512;
    /// Maximum number of IDs of reboots.
    pub const REBOOT_IDS_MAX: usize = 8;
}

/// What has become of a change in its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ChangeOutcome {
    /// A machine has yet to get the change.
    Pending,
    /// Every machine that the change concerns has got it.
    Applied,
    /// The change has failed on a machine.
    Failed,
    /// A later edit has replaced or reverted the change before any machine got it.
    Superseded,
    /// The change has ended after some machines had got it.
    Incomplete,
}

/// The edits of a change, and their effect.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct ChangeContent {
    /// The edited objects. Drift has none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = ChangeContent::EDITS_MAX))]
    pub edits: Vec<Edit>,
    /// Whether more objects were edited than are listed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_more_edits: bool,
    /// The changed settings.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = ChangeContent::SETTINGS_MAX))]
    pub settings: Vec<ChangedSetting>,
    /// Whether more settings change than are listed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_more_settings: bool,
}

impl ChangeContent {
    /// Maximum number of edits that are listed.
    pub const EDITS_MAX: usize = 16;
    /// Maximum number of settings that are listed.
    pub const SETTINGS_MAX: usize = 10;
}

/// The edit of one object.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct Edit {
    /// Hash of the object's state after the edit. It is the same for all machines.
    pub id: i64,
    /// Kind of the object.
    pub kind: SourceKind,
    /// Name of the object.
    #[schemars(length(max = 253))]
    pub name: String,
    /// Added or Removed: the object begins or ceases to apply to a machine. Edited: its spec has changed. SecretEdited: the Secret of a patch has.
    pub action: EditAction,
    /// User who has made the edit. Absent if that is not known. A machine knows it only for its own spec.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = USER_MAX))]
    pub by: Option<String>,
    /// Time of the edit. Absent if that is not known. A machine knows it only for its own spec.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at: Option<Time>,
}

impl Edit {
    /// Whether both edits concern the same object.
    pub fn has_same_object(&self, other: &Self) -> bool {
        self.kind == other.kind && self.name == other.name
    }
}

/// Maximum length of a user's name in a history.
pub const USER_MAX: usize = 256;

/// How an object was edited.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum EditAction {
    /// The object is new, or has begun to apply to the machine.
    Added,
    /// The spec of the object has changed.
    Edited,
    /// The Secret with the text of the patch has changed.
    SecretEdited,
    /// The object was deleted, or has ceased to apply to the machine.
    Removed,
}

/// What the configuration of a machine is rendered from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
pub enum SourceKind {
    /// The spec of the TalosCluster.
    Cluster,
    /// The spec of the TalosMachine.
    Machine,
    /// The labels of the TalosMachine, which select its patches and storages.
    Labels,
    /// A TalosConfigPatch.
    Patch,
    /// A TalosStorage.
    Storage,
    /// Anything else, such as the secrets bundle. The name is the ID of the change.
    Other,
}

/// A setting that a change sets or removes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct ChangedSetting {
    /// Path of the setting.
    #[schemars(length(max = ChangedSetting::PATH_MAX))]
    pub path: String,
    /// New value. Absent if it may be secret, differs between machines, or is removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = ChangedSetting::VALUE_MAX))]
    pub value: Option<String>,
    /// Whether the change removes the setting.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub removed: bool,
}

impl ChangedSetting {
    /// Maximum length of a path.
    pub const PATH_MAX: usize = 160;
    /// Maximum length of a value.
    pub const VALUE_MAX: usize = 100;
}

/// The declared configuration, sent again to a machine on which somebody else had changed it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct DriftCorrection {
    /// Time when the machine got the correction.
    pub at: Time,
    /// Name of the TalosMachine.
    #[schemars(length(max = 253))]
    pub machine: String,
    /// Hostname of the machine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub hostname: Option<String>,
    /// The corrected settings.
    pub content: ChangeContent,
    /// Whether the correction has failed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub failed: bool,
}

/// The approval of a machine.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct ApprovalRecord {
    /// Time of the approval.
    pub at: Time,
    /// Name of the TalosMachine.
    #[schemars(length(max = 253))]
    pub machine: String,
    /// Hostname of the machine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub hostname: Option<String>,
    /// Role of the machine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "MachineRole")]
    pub role: Option<MachineRole>,
    /// Whether the machine already ran in the cluster, and was adopted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub adopted: bool,
    /// User who has approved the machine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = USER_MAX))]
    pub by: Option<String>,
}

/// The changes of a machine's configuration.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct MachineHistory {
    /// What the machine's configuration was last rendered from. Ichor finds edits by comparing this list with the objects.
    #[serde(default, skip_serializing_if = "<[_]>::is_empty")]
    #[schemars(length(max = MachineHistory::SOURCES_MAX))]
    pub sources: Box<[Source]>,
    /// Hash of the configuration that was rendered from the sources.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128))]
    pub config_hash: Option<String>,
    /// Generation of the machine's spec in that render.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub generation: Option<i64>,
    /// The change that the machine has yet to get, or has got last.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_change: Option<Box<MachineChange>>,
    /// When the machine got its last changes, oldest first.
    #[serde(default, skip_serializing_if = "<[_]>::is_empty")]
    #[schemars(length(max = HISTORY_MAX))]
    pub receipts: Box<[Receipt]>,
    /// The last changes of the machine's versions, oldest first.
    #[serde(default, skip_serializing_if = "<[_]>::is_empty")]
    #[schemars(length(max = MachineHistory::VERSIONS_MAX))]
    pub versions: Box<[VersionChange]>,
}

impl MachineHistory {
    /// Maximum number of sources.
    pub const SOURCES_MAX: usize = 1024;
    /// Maximum number of changes of versions.
    pub const VERSIONS_MAX: usize = 12;
}

/// An upgrade or a downgrade of a machine.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct VersionChange {
    /// Time when Ichor first saw the new version.
    pub at: Time,
    /// Talos or Kubelet.
    pub component: VersionedComponent,
    /// Version before.
    #[schemars(length(max = 64))]
    pub from: String,
    /// Version afterwards.
    #[schemars(length(max = 64))]
    pub to: String,
}

/// What has a version on a machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum VersionedComponent {
    /// The operating system.
    Talos,
    /// The kubelet, whose version is the machine's version of Kubernetes.
    Kubelet,
}

/// The state of an object from which a configuration was rendered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct Source {
    /// Kind of the object.
    pub kind: SourceKind,
    /// Name of the object.
    #[schemars(length(max = 253))]
    pub name: String,
    /// Hash that changes with each edit of the object that may change a configuration.
    pub revision: i64,
    /// For a patch in a Secret: hash of the Secret's resource version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret_revision: Option<i64>,
}

/// A difference between the declared configuration of a machine and the one that it ran.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct MachineChange {
    /// Time when Ichor found the last edit, or the drift.
    pub seen_at: Time,
    /// The edited objects, and the settings that differed.
    pub content: ChangeContent,
    /// Time when the machine got the change. Absent until then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub received_at: Option<Time>,
    /// For drift: whether its correction has failed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub correction_failed: bool,
}

impl MachineChange {
    /// Whether the change corrects what somebody else has changed on the machine.
    pub fn is_drift(&self) -> bool {
        self.content.edits.is_empty()
    }
}

/// The arrival of a change on a machine.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct Receipt {
    /// Time when the machine got the change.
    pub at: Time,
    /// IDs of its edits, as in status.history.changes of the TalosCluster.
    #[schemars(length(max = ChangeContent::EDITS_MAX))]
    pub edits: Box<[i64]>,
    /// Whether the change has failed on the machine.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub failed: bool,
}
