//! The API types of Ichor: objects of group `ichor.maesh.dev/v1alpha1` with their CEL rules, and the identity of
//! machines.
//!
//! This crate contains no client. The API server validates objects with the CRDs from [`all_crds`]; the webhook checks
//! everything that depends on other objects or the caller.

// `kubectl explain` prints the documentation of fields, so it contains no Markdown. Optional enums use `schemars(with =
// ...)`; otherwise the documentation of the type would replace that of the field.
#![allow(rustdoc::bare_urls)]

mod acceptance;
mod access;
mod address;
mod backup;
mod cidr;
mod cluster;
mod cni;
pub mod conditions;
mod earlier;
mod etcd;
mod hardware;
mod history;
mod identity;
mod machine;
mod meta;
mod node_labels;
mod node_name;
mod object_name;
mod operation;
mod operation_kind;
mod patch;
mod power;
mod pruning;
mod reclaim;
mod role;
mod rollout;
mod rotation;
mod rules;
mod selectable;
mod status_format;
mod storage;
mod subnets;
mod target;
pub mod text;
mod upgrade;
mod uuid;

pub use acceptance::{Acceptance, PreflightFinding, RiskyChange};
pub use access::{
    AccessApproval, TalosAccessRequest, TalosAccessRequestSpec, TalosAccessRequestStatus, TalosRole,
};
pub use address::{NodeAddress, is_local_network};
pub use backup::{
    ActiveSnapshot, BackupDestination, BackupEncryption, BackupRetention, S3Destination, Snapshot,
    SnapshotCause, TalosEtcdBackup, TalosEtcdBackupSpec, TalosEtcdBackupStatus, VolumeDestination,
};
pub use cidr::{Cidr, CidrError};
pub use cluster::{
    AccessMode, BootstrapRecord, ClusterSummary, ControlPlaneSettings, Discovery, DrainSettings,
    DriftPolicy, EndpointVip, Network, RebootPolicy, TalosCluster, TalosClusterSpec,
    TalosClusterStatus,
};
pub(crate) use cni::CniHandoverStatus;
pub use cni::{CiliumSettings, CniHandover, CniHandoverPhase, CniProvider, CniSettings};
pub use etcd::{DeadMember, DeadMembers, DefragmentPolicy, EtcdAlarm, EtcdDatabase, EtcdWipe};
pub use hardware::{BootImage, Hardware, HardwareDisk, HardwareLink};
pub use history::{
    ApprovalRecord, ChangeContent, ChangeOutcome, ChangedSetting, ClusterChange, ClusterHistory,
    DriftCorrection, Edit, EditAction, HISTORY_MAX, MachineChange, MachineHistory, Receipt, Source,
    SourceKind, USER_MAX, VersionChange, VersionedComponent,
};
pub use identity::{IdentityMatch, MachineIdentity};
pub use machine::{
    Approval, ControllerFault, ControllerWarning, Delivery, DeliveryOutcome, EXPLANATION_MAX,
    EncryptionRecord, FailedChange, HealthState, Hosted, ImageRecord, InheritedEffects, Install,
    InstallationRecord, MachineAddressing, MachineHealth, MachineNetwork, RebootRecord,
    RestartSeries, Restarts, Route, ServersRecord, SettingsRecord, StagePurpose, StageState,
    StagedRecord, Taint, TalosMachine, TalosMachineSpec, TalosMachineStatus, TrialRecord,
    TryRecord, UnprovenChange, Verdict,
};
pub use meta::{LocalReference, condition};
pub use node_labels::{NODE_ROLE, is_worker_role, kubelet_may_set};
pub use node_name::node_name;
pub use object_name::{is_namespace_name, is_object_name};
pub use operation::{
    ApplyManifests, CaRotation, CiliumUpgrade, ClusterShutdown, DeliveryRequest, EarlyEnd,
    EtcdDefragment, EtcdRestore, IgnoredProblem, KubernetesUpgrade, MachineOperationPhase,
    MachineOperationStatus, MissedWindow, NodeOperation, OperationPhase, OperationWait,
    RebootOrder, ReplaceControlPlane, RollingReboot, StorageProblem, TalosOperation,
    TalosOperationSpec, TalosOperationStatus, TalosUpgrade, VolumeCheck,
};
pub use operation_kind::OperationKind;
pub use patch::{PatchSecretRef, TalosConfigPatch, TalosConfigPatchSpec, TalosConfigPatchStatus};
pub use power::{PowerCut, UpsAddress};
pub use pruning::{PruneGuard, PruneScope};
pub use reclaim::{
    EtcdMemberView, MachineReclaim, MachineReclaimSpec, MachineReclaimStatus, NodeView,
    ReclaimInspection, ReclaimPhase, ReclaimProgress, ResetRecord, ResetTries, VolumeView,
};
pub use role::MachineRole;
pub use rollout::{HealthCheck, MaintenanceWindow};
pub use rotation::{ClusterCa, RotatedCa, RotatedCas, RotationPass};
pub use selectable::Selectable;
pub use status_format::StatusFormat;
pub use storage::{
    MachineVolume, MachineVolumes, TalosStorage, TalosStorageSpec, TalosStorageStatus, UserVolume,
    VolumeKey, VolumePhase,
};
pub use subnets::subnets_select;
pub use target::{LabelOperator, LabelRequirement, MachineSelector, MachineTarget};
pub use upgrade::{
    AutomaticReboot, AutomaticUpgrade, ManifestObject, ManifestState, UpcomingOperation,
    UpgradePolicy,
};
pub use uuid::SystemUuid;

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    CustomResourceDefinition, JSONSchemaProps, JSONSchemaPropsOrArray,
};
use kube::CustomResourceExt;
use std::collections::BTreeMap;

/// API group of every kind of Ichor.
pub const GROUP: &str = "ichor.maesh.dev";
/// Version of every kind of Ichor.
pub const VERSION: &str = "v1alpha1";
/// Annotation with the user name of the creator of an object. Only admission can set it.
pub const REQUESTED_BY: &str = "ichor.maesh.dev/requested-by";
/// Annotation with the UID of the creator of an object, because a user name may be reused. Absent if the API server
/// does not know the UID.
pub const REQUESTED_BY_UID: &str = "ichor.maesh.dev/requested-by-uid";
/// Annotation with the ID of the last request that created the object or changed its spec: the UID of the admission
/// review, which logs and traces contain [one-request-id]. Only admission can set it.
pub const REQUEST_ID: &str = "ichor.maesh.dev/request-id";
/// Annotation with the time at which a TalosOperation or MachineReclaim was created, from the API server. Only admission
/// can set it. A new object with an older time is a copy [copies-start-nothing].
pub const REQUESTED_AT: &str = "ichor.maesh.dev/requested-at";
/// Annotation that marks a TalosOperation or MachineReclaim as a copy, which starts nothing [copies-start-nothing]. Only
/// admission can set it, when the object is created.
pub const COPIED: &str = "ichor.maesh.dev/copied";
/// Annotation with the user name of the last editor of a declaration's spec. Only admission can set it.
pub const EDITED_BY: &str = "ichor.maesh.dev/edited-by";
/// Annotation with the time of the edit by [`EDITED_BY`]. Only admission can set it.
pub const EDITED_AT: &str = "ichor.maesh.dev/edited-at";
/// Annotation with the fields of the spec that the edit by [`EDITED_BY`] has changed, separated by commas. It also has
/// [`CHANGE_CAUSE`] if the same edit has set that annotation. Admission sets it.
pub const EDITED_FIELDS: &str = "ichor.maesh.dev/edited-fields";
/// Annotation of Kubernetes in which a user says why an object was edited.
pub const CHANGE_CAUSE: &str = "kubernetes.io/change-cause";
/// Annotation with the user name of the person who approved a TalosMachine, confirmed a MachineReclaim, resumed a
/// TalosOperation, or approved or denied a TalosAccessRequest. Only admission can set it.
pub const DECIDED_BY: &str = "ichor.maesh.dev/decided-by";
/// Annotation with the time of the decision by [`DECIDED_BY`]. Only admission can set it.
pub const DECIDED_AT: &str = "ichor.maesh.dev/decided-at";
/// Annotation with the [`REQUEST_ID`] of the decision about a TalosAccessRequest. Only admission can set it. An approval
/// without it is not signed [old-approvals-are-not-signed].
pub const DECISION_ID: &str = "ichor.maesh.dev/decision-id";
/// Annotation that allows the deletion of a TalosCluster with machines, or of an approved TalosMachine. The machines keep running.
pub const ABANDON: &str = "ichor.maesh.dev/abandon";
/// Annotation that runs a failed step of a TalosOperation again (record 0095), or requests another Bootstrap of a
/// TalosCluster.
pub const RETRY: &str = "ichor.maesh.dev/retry";
/// Annotation of a TalosConfigPatch with the kinds and fields that it may have although Ichor does not know them, separated by commas.
pub const ALLOW_UNKNOWN: &str = "ichor.maesh.dev/allow-unknown";
/// Label of the objects that "ichor adopt" derives from running machines. Its value is the name of the cluster.
pub const ADOPTED: &str = "ichor.maesh.dev/adopted";
/// Label of the operations that the upgrade policy of a cluster has started.
pub const AUTOMATIC: &str = "ichor.maesh.dev/automatic";
/// Annotation of the leader's Lease: when a controller that carries out all kinds of operations has led for the first time.
pub const FIRST_LED_AT: &str = "ichor.maesh.dev/first-led-at";
/// Annotation that requests a snapshot.
pub const BACKUP_NOW: &str = "ichor.maesh.dev/backup-now";
/// Annotation of a TalosCluster whose etcd another tool backs up. With the value `true`, `ichor status` and the page ask for no backup.
pub const EXTERNAL_BACKUP: &str = "ichor.maesh.dev/external-backup";
/// The only valid value of [`ABANDON`], [`RETRY`], [`BACKUP_NOW`] and [`COPIED`].
pub const YES: &str = "true";
/// Type of a Secret with a talosconfig [caller-must-read-secret].
pub const TALOSCONFIG_SECRET_TYPE: &str = "ichor.maesh.dev/talosconfig";
/// Key of the talosconfig in a Secret of type [`TALOSCONFIG_SECRET_TYPE`].
pub const TALOSCONFIG_KEY: &str = "talosconfig";
/// Key of the secrets bundle in the Secret of `spec.secretsBundleRef`.
pub const BUNDLE_KEY: &str = "bundle";

/// Labels of the partitions that every reset wipes: the configuration of the machine, and everything that it ran. The
/// installed Talos stays, so the machine boots into maintenance mode (record 0136) [name-what-is-wiped].
pub const WIPED_PARTITIONS: [&str; 2] = ["STATE", "EPHEMERAL"];
/// Labels of the volumes that are directories on EPHEMERAL, unless a configuration for Talos 1.14 or later gives them partitions. A reset
/// then wipes these, too.
pub const SEPARATE_PARTITIONS: [&str; 4] = ["ETCD", "KUBELET", "CRI", "LOG"];

/// Keys in the Secret of `credentialsSecretRef` of an S3 destination.
pub const S3_KEYS: [&str; 2] = ["accessKeyID", "secretAccessKey"];
/// Optional key of the same Secret, with the token of temporary credentials.
pub const S3_TOKEN_KEY: &str = "sessionToken";
/// Key of the age identity in the Secret of `identitySecretRef` of an etcdRestore.
pub const AGE_IDENTITY_KEY: &str = "identity";

/// The ID of the last request that created the object or changed its spec, if admission recorded one.
pub fn request_id(object: &impl kube::ResourceExt) -> Option<&str> {
    let id = object.annotations().get(REQUEST_ID)?;
    is_request_id(id).then_some(id)
}

/// Whether the object comes from a backup or an export. It sends nothing, holds no lock, and does not count as an
/// unfinished request until a person removes the annotation [copies-start-nothing].
pub fn is_copied(object: &impl kube::ResourceExt) -> bool {
    object.annotations().contains_key(COPIED)
}

/// Whether a text has the format of a request ID, which is a UUID. Other values of the annotation are ignored.
pub fn is_request_id(text: &str) -> bool {
    let hex = |byte: u8| byte.is_ascii_hexdigit() || byte == b'-';
    text.len() == 36 && text.bytes().all(hex)
}

/// The CRDs of every kind with their file names, in the order in which they are applied.
///
/// Optional fields are not nullable. The API server then removes an explicit null, so that `has()` in CEL rules is true
/// only for a real value.
pub fn all_crds() -> Vec<(&'static str, CustomResourceDefinition)> {
    let crds = KINDS
        .iter()
        .map(|(_, file, derive)| (*file, without_null(derive())));
    crds.collect()
}

/// The name of every kind with that of its resource, such as `TalosCluster` and `talosclusters`.
pub fn kind_names() -> impl Iterator<Item = (&'static str, &'static str)> {
    KINDS
        .iter()
        .map(|&(name, file, _)| (name, file.trim_end_matches(".yaml")))
}

/// One of [`all_crds`], by the name of its kind. Each takes milliseconds to build, so a command asks only for those that it needs.
pub fn crd_of(kind: &str) -> Option<CustomResourceDefinition> {
    let (.., derive) = KINDS.iter().find(|(name, ..)| *name == kind)?;
    Some(without_null(derive()))
}

type DeriveCrd = fn() -> CustomResourceDefinition;

/// The name, the file and the CRD of each kind.
#[rustfmt::skip]
const KINDS: &[(&str, &str, DeriveCrd)] = &[
    ("TalosCluster", "talosclusters.yaml", TalosCluster::crd),
    ("TalosMachine", "talosmachines.yaml", TalosMachine::crd),
    ("TalosConfigPatch", "talosconfigpatches.yaml", TalosConfigPatch::crd),
    ("TalosOperation", "talosoperations.yaml", TalosOperation::crd),
    ("TalosEtcdBackup", "talosetcdbackups.yaml", TalosEtcdBackup::crd),
    ("TalosStorage", "talosstorages.yaml", TalosStorage::crd),
    ("MachineReclaim", "machinereclaims.yaml", MachineReclaim::crd),
    ("TalosAccessRequest", "talosaccessrequests.yaml", TalosAccessRequest::crd),
];

fn without_null(mut crd: CustomResourceDefinition) -> CustomResourceDefinition {
    for version in &mut crd.spec.versions {
        if let Some(schema) = version
            .schema
            .as_mut()
            .and_then(|schema| schema.open_api_v3_schema.as_mut())
        {
            forbid_null(schema);
        }
    }
    crd
}

/// Removes `nullable` from a schema and its children.
fn forbid_null(schema: &mut JSONSchemaProps) {
    schema.nullable = None;
    for property in schema.properties.iter_mut().flat_map(BTreeMap::values_mut) {
        forbid_null(property);
    }
    if let Some(JSONSchemaPropsOrArray::Schema(items)) = schema.items.as_mut() {
        forbid_null(items);
    }
}
