//! The settings of a cluster that decide when a rollout may take its next machines down.

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

/// Recurring time in which rollouts may take machines down.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct MaintenanceWindow {
    /// Start of the window in cron format, such as "0 2 * * sat" for Saturdays at 2:00.
    #[schemars(length(max = 128))]
    pub schedule: String,
    /// Length of the window, such as 4h or 2d. A day has 24 hours.
    #[schemars(length(max = 32))]
    #[x_kube(validation = crate::rules::duration("1m", "168h", "4h"))]
    pub duration: String,
    /// Time zone of the schedule, such as Europe/Berlin (default Etc/UTC).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub time_zone: Option<String>,
}

/// Condition on objects of the managed cluster that must hold before a rollout takes its next machines down.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct HealthCheck {
    /// API group and version of the objects, such as ceph.rook.io/v1.
    #[schemars(length(min = 1, max = 317))]
    pub api_version: String,
    /// Kind of the objects, such as CephCluster. Secrets cannot be checked.
    #[schemars(length(min = 1, max = 63))]
    pub kind: String,
    /// Namespace of the objects (default all).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    pub namespace: Option<String>,
    /// Name of the object (default all objects of the kind). At least one must exist, unless the check is optional.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub name: Option<String>,
    /// CEL expression that must be true for each object, such as object.status.ceph.health == "HEALTH_OK".
    #[schemars(length(min = 1, max = 512))]
    pub expression: String,
    /// Whether the check passes if no object matches, or the cluster lacks the kind (default false).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub optional: Option<bool>,
}
