//! The part of a machine's status that remembers faults which heal between two readings.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::KubeSchema;
use serde::{Deserialize, Serialize};

/// Restarts of a machine and of its kubelet that Ichor has not caused.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct Restarts {
    /// Boots that no operation explains. The series ends after six hours without one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub boots: Option<RestartSeries>,
    /// Exits of the kubelet, recorded from the third one on, and updated every five minutes. The series ends after ten minutes without one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kubelet: Option<RestartSeries>,
}

/// Restarts that have followed each other closely.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct RestartSeries {
    /// Number of restarts that Ichor has seen. It reports three or more.
    pub count: i32,
    /// Time of the first restart.
    pub since: Time,
    /// Time of the last restart.
    pub last_at: Time,
}
