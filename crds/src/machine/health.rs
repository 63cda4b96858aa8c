//! The parts of a machine's status that say whether it works, and what a change has broken.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Maximum length of an explanation in the status of a machine.
pub const EXPLANATION_MAX: usize = 4096;

/// Health of a machine at its last reading.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct MachineHealth {
    /// Result of the last health check.
    pub state: HealthState,
    /// Time when the machine became healthy, or stopped being healthy.
    pub since: Time,
    /// Why the machine is not healthy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = EXPLANATION_MAX))]
    pub problem: Option<String>,
}

impl MachineHealth {
    /// Whether the machine has passed its last health check.
    pub fn is_healthy(&self) -> bool {
        self.state == HealthState::Healthy
    }
}

/// Result of a health check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum HealthState {
    /// The machine passes the check.
    Healthy,
    /// The machine runs, but fails the check.
    Unhealthy,
    /// The machine cannot be read, or another one responds at its address.
    Unreachable,
    /// The machine does not run as part of its cluster.
    NotRunning,
}

impl HealthState {
    /// Returns the reason of the condition `Healthy`.
    pub fn reason(self) -> &'static str {
        use crate::conditions::health;
        match self {
            Self::Healthy => health::HEALTHY,
            Self::Unhealthy => health::UNHEALTHY,
            Self::Unreachable => health::UNREACHABLE,
            Self::NotRunning => health::NOT_RUNNING,
        }
    }
}

/// Record of the checks of a machine's name servers or time servers around a change of them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct ServersRecord {
    /// Whether all servers were already silent before the change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub silent_before: Option<bool>,
    /// Whether the change has silenced all servers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lost: Option<bool>,
}

impl ServersRecord {
    /// Whether no check is recorded.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// A fault of Talos's controllers for which no change is blamed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct ControllerWarning {
    /// Kind of the fault.
    pub reason: ControllerFault,
    /// Explanation.
    #[schemars(length(max = EXPLANATION_MAX))]
    pub message: String,
}

/// Kind of a fault of Talos's controllers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ControllerFault {
    /// The kubelet, containerd or the static Pods may not start after the next boot.
    BreaksNextBoot,
    /// Talos cannot apply a setting, such as a sysctl or a route.
    SettingNotApplied,
    /// The log cannot be read, so a change is judged by the health of the machine alone.
    LogNotRead,
}

impl ControllerFault {
    /// Returns the reason of the condition `ControllerWarning`.
    pub fn reason(self) -> &'static str {
        use crate::conditions::controller;
        match self {
            Self::BreaksNextBoot => controller::BREAKS_NEXT_BOOT,
            Self::SettingNotApplied => controller::SETTING_NOT_APPLIED,
            Self::LogNotRead => controller::LOG_NOT_READ,
        }
    }
}

/// What has become of a change that has failed on a machine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct FailedChange {
    /// No other machine gets a change that Talos or a person has Undone, or after which the machine is Unhealthy or Lost (unreachable). That hold has ended if you have Corrected the change, CorrectedInPart or Accepted it. Retrying: the machine has a correction, and is not healthy yet.
    pub verdict: Verdict,
    /// Patches that still have a part of the change.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32), inner(length(max = 253)))]
    pub patches: Vec<String>,
    /// What has failed, and how.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = EXPLANATION_MAX))]
    pub message: Option<String>,
}

impl From<Verdict> for FailedChange {
    fn from(verdict: Verdict) -> Self {
        Self {
            verdict,
            patches: Vec::new(),
            message: None,
        }
    }
}

/// The verdict on a change that has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Verdict {
    /// Talos or a person has taken the change back.
    Undone,
    /// The machine responds, but does not work.
    Unhealthy,
    /// The machine does not respond.
    Lost,
    /// The objects have no part of the change any more. The hold returns with any part.
    Corrected,
    /// The objects no longer have the whole change. The hold returns only with all of its parts.
    /// Only the migration gives this verdict.
    CorrectedInPart,
    /// A person has accepted `tryAgain`.
    Accepted,
    /// The machine has got a correction, and has yet to become healthy.
    Retrying,
}

impl Verdict {
    /// Whether the change reaches no other machine.
    pub fn holds_others(self) -> bool {
        match self {
            Self::Undone | Self::Unhealthy | Self::Lost => true,
            Self::Corrected | Self::CorrectedInPart | Self::Accepted | Self::Retrying => false,
        }
    }
}
