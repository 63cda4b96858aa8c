//! TalosEtcdBackup: scheduled snapshots of etcd.

use crate::LocalReference;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Scheduled snapshots of a cluster's etcd.
#[derive(CustomResource, Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "ichor.maesh.dev",
    version = "v1alpha1",
    kind = "TalosEtcdBackup",
    namespaced,
    status = "TalosEtcdBackupStatus",
    shortname = "teb",
    category = "ichor",
    derive = "PartialEq",
    doc = "Scheduled snapshots of a cluster's etcd, verified and stored in an S3 bucket or on a volume. The annotation ichor.maesh.dev/backup-now=true requests an additional snapshot.",
    printcolumn(
        name = "Cluster",
        type_ = "string",
        json_path = ".spec.clusterRef.name"
    ),
    printcolumn(name = "Schedule", type_ = "string", json_path = ".spec.schedule"),
    printcolumn(name = "Suspend", type_ = "boolean", json_path = ".spec.suspend"),
    printcolumn(
        name = "Last Success",
        type_ = "date",
        json_path = ".status.lastSuccessfulTime"
    ),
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
    )
)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = crate::rules::immutable_cluster("TalosEtcdBackup"),
    validation = Rule::new("!has(self.destination.s3) || has(self.encryption) || self.destination.s3.endpoint.startsWith('https://')")
        .message("an endpoint without https requires encryption: a snapshot contains every Secret of the cluster"),
    validation = Rule::new("!has(self.encryption) || !has(self.noEncryption) || !self.noEncryption")
        .message("noEncryption: true contradicts encryption; remove one of them"),
)]
pub struct TalosEtcdBackupSpec {
    /// Cluster to back up. Immutable.
    pub cluster_ref: LocalReference,
    /// Schedule of snapshots in the five fields of cron: minute, hour, day of month, month, day of week, such as "0 3 * * *". The other forms of a CronJob work too, such as @daily.
    #[schemars(length(max = 128))]
    pub schedule: String,
    /// Time zone of the schedule, such as Europe/Berlin (default Etc/UTC).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    #[x_kube(validation = Rule::new("self.matches('^[A-Za-z0-9_+-]+(/[A-Za-z0-9_+-]+)*$') && self.lowerAscii() != 'local'").message("must be a time zone such as Europe/Berlin or Etc/UTC"))]
    pub time_zone: Option<String>,
    /// Suspends scheduled snapshots.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub suspend: Option<bool>,
    /// Number and age of snapshots to keep. If absent, all snapshots are kept.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention: Option<BackupRetention>,
    /// Destination of the snapshots: an S3 bucket or a volume.
    pub destination: BackupDestination,
    /// Encryption of snapshots before they are stored. A snapshot contains every Secret of the cluster. A new backup requires this field or noEncryption.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<BackupEncryption>,
    /// Stores the snapshots unencrypted. Ichor then does not store the secrets bundle with them, so a restore after a full loss needs your own copy of it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub no_encryption: Option<bool>,
}

/// Number and age of snapshots to keep. A snapshot is deleted if it exceeds all given limits; the newest one is always kept.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("has(self.count) || has(self.maxAge)").message("retention requires count, maxAge or both; remove it to keep every snapshot"))]
pub struct BackupRetention {
    /// Number of newest snapshots that are always kept.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 500))]
    pub count: Option<i32>,
    /// Age up to which snapshots are always kept, such as 30d.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 32))]
    #[x_kube(validation = crate::rules::duration("1h", "87600h", "30d"))]
    pub max_age: Option<String>,
}

/// Destination of snapshots. Exactly one of the fields is required.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("has(self.s3) != has(self.volume)").message("exactly one of s3 and volume is required"))]
pub struct BackupDestination {
    /// Bucket of an S3 service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3: Option<S3Destination>,
    /// Volume in Ichor's own cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volume: Option<VolumeDestination>,
}

/// Bucket of an S3 service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = crate::rules::pem("caBundle", "CERTIFICATE", "certificates"))]
pub struct S3Destination {
    /// URL of the service, such as https://s3.eu-central-1.example.com.
    #[schemars(length(max = 512))]
    #[x_kube(validation = Rule::new("isURL(self) && url(self).getScheme() in ['https', 'http'] && url(self).getEscapedPath() in ['', '/']").message("must be the URL of the service without a path, such as https://s3.example.com"))]
    pub endpoint: String,
    /// Name of the bucket.
    #[schemars(length(max = 63))]
    #[x_kube(validation = Rule::new("self.matches('^[a-z0-9][a-z0-9.-]+[a-z0-9]$')").message("must be the name of a bucket: 3 to 63 lower-case letters, digits, dots and dashes"))]
    pub bucket: String,
    /// Prefix of snapshot names in the bucket, such as prod/. Defaults to the name of the TalosEtcdBackup and a slash.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256))]
    #[x_kube(validation = Rule::new("self.matches('^[A-Za-z0-9_.=-]+(/[A-Za-z0-9_.=-]+)*/?$') && !self.matches('(^|/)[.][.]?(/|$)')").message("must be a relative path of letters, digits, dots, dashes and underscores, such as clusters/prod"))]
    pub prefix: Option<String>,
    /// Region for signing requests (default us-east-1).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64))]
    pub region: Option<String>,
    /// Puts the bucket name into the path of URLs instead of the host name. Many services other than Amazon S3 require this. It is the default for a name with a dot over HTTPS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path_style: Option<bool>,
    /// Secret in the same namespace with the keys "accessKeyID" and "secretAccessKey". Temporary credentials also need "sessionToken".
    pub credentials_secret_ref: LocalReference,
    /// CA certificates in PEM to verify the service. Defaults to the public CAs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 65_536))]
    pub ca_bundle: Option<String>,
}

/// Volume in Ichor's own cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct VolumeDestination {
    /// PersistentVolumeClaim in the same namespace. The chart value backups.claims must list it.
    #[schemars(length(min = 1, max = 253))]
    pub claim_name: String,
    /// Directory on the volume, such as prod. Defaults to the name of the TalosEtcdBackup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256))]
    #[x_kube(validation = Rule::new("self.matches('^[A-Za-z0-9_.=-]+(/[A-Za-z0-9_.=-]+)*/?$') && !self.matches('(^|/)[.][.]?(/|$)')").message("must be a relative path of letters, digits, dots, dashes and underscores, such as clusters/prod"))]
    pub path: Option<String>,
}

/// Encryption of snapshots.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct BackupEncryption {
    /// Public keys for the encryption tool age, such as age1...; any of the matching private keys (identities) can decrypt a snapshot. Ichor does not have a private key.
    #[schemars(length(min = 1, max = 16), inner(length(max = 4096)))]
    #[x_kube(merge_strategy = ListMerge::Set, validation = Rule::new("self.all(key, key.matches('^age1[0-9a-z]+$'))").message("must be public keys of age, such as age1...; keep identities (AGE-SECRET-KEY-...) private"))]
    pub recipients: Vec<String>,
}

/// Observed state of the snapshots.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct TalosEtcdBackupStatus {
    /// Generation of the spec that was last processed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Last time in spec.schedule that Ichor has handled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_schedule_time: Option<Time>,
    /// Time of the newest snapshot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_successful_time: Option<Time>,
    /// Time of the next scheduled snapshot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_schedule_time: Option<Time>,
    /// Snapshot in progress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub active: Option<ActiveSnapshot>,
    /// URL or path of the folder in which Ichor found the snapshots in status.snapshots.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    pub location: Option<String>,
    /// Snapshots of this backup at the destination, the newest first. To restore a snapshot, put its name into spec.etcdRestore.snapshot of a TalosOperation.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 512))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".into()]))]
    pub snapshots: Vec<Snapshot>,
    /// Conditions: "Ready", "Stale" if the newest snapshot is older than twice the interval of the schedule, "SnapshotMissing" if the newest snapshot has vanished from the destination, and "StoreInCluster" if the destination would be lost with the cluster.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}

/// Snapshot in progress.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct ActiveSnapshot {
    /// Name that the snapshot will have.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
    /// Start time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_at: Option<Time>,
    /// TalosMachine that the snapshot is read from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub machine: Option<String>,
    /// What started the snapshot: Schedule (spec.schedule, or a destination without a snapshot) or Request (the annotation ichor.maesh.dev/backup-now).
    #[serde(default)]
    pub cause: SnapshotCause,
}

/// Cause of a snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum SnapshotCause {
    /// The schedule, or a destination without a snapshot.
    #[default]
    Schedule,
    /// A request of a person.
    Request,
}

/// Verified snapshot.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct Snapshot {
    /// Name of the snapshot.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
    /// Time of the snapshot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub taken_at: Option<Time>,
    /// TalosMachine that the snapshot was read from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub machine: Option<String>,
    /// Size in bytes, before encryption.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub size: Option<i64>,
    /// Verified SHA-256 that etcd appended to the snapshot, as lower-case hex.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub hash: Option<String>,
    /// Revision of etcd in the snapshot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub revision: Option<i64>,
    /// Whether the snapshot is encrypted with age.
    #[serde(default)]
    pub encrypted: bool,
    /// ID of the cluster that the snapshot is from, as in its secrets bundle.
    #[serde(default, rename = "clusterID", skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128))]
    pub cluster_id: Option<String>,
    /// SHA-256, as lower-case hex, of the key that Kubernetes encrypted its Secrets with. A restore requires a secrets bundle with the same key; with another key, Kubernetes could not read its Secrets.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub encryption_key_hash: Option<String>,
    /// Talos version of the machine that the snapshot was read from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub talos_version: Option<String>,
    /// Kubernetes version of the cluster at the time of the snapshot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub kubernetes_version: Option<String>,
    /// PVCs whose only copy a restore would wipe, as found when the snapshot was taken. Absent if unknown. Only the newest snapshot has this list.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128), inner(length(max = 317)))]
    pub lost_in_restore: Option<Vec<String>>,
}
