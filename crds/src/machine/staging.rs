//! The fields of a TalosMachine's status with which a change is sent together with its reboot
//! [send-with-reboot].

use super::EXPLANATION_MAX;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Record of a configuration that Ichor saves for the next boot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct StagedRecord {
    /// Hash of the staged configuration.
    #[schemars(length(max = 128))]
    pub config_hash: String,
    /// Hash of the configuration that the machine ran when Ichor staged the change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128))]
    pub running_hash: Option<String>,
    /// ID of the staged change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub change: Option<String>,
    /// Boot ID of the machine when Ichor staged the change.
    #[serde(default, rename = "bootID", skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub boot_id: Option<String>,
    /// Recorded: Talos has not responded yet. Saved: the change is on the disk. Withdrawing: Ichor is removing it.
    pub state: StageState,
    /// Reboot: an operation is about to reboot the machine. Repair: a change has broken the machine. Accepted: spec.accept has "stage". Absent if the change was staged before Ichor was upgraded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "StagePurpose")]
    pub purpose: Option<StagePurpose>,
}

/// What is known about the disk of a machine with a staged change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum StageState {
    /// Talos has not responded, so the change may be on the disk.
    #[default]
    Recorded,
    /// The change is on the disk.
    Saved,
    /// Ichor is removing the change, which may still be on the disk.
    Withdrawing,
}

/// Why a change is staged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum StagePurpose {
    /// An operation is about to reboot the machine.
    Reboot,
    /// A change has broken the machine, and any boot may heal it.
    Repair,
    /// The TalosCluster has the acceptance `stage` for the change.
    Accepted,
}

/// Response to an operation that is about to reboot the machine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct Delivery {
    /// ID of the request, as in status.machines[].deliveryRequest of the TalosOperation.
    #[schemars(length(max = 128))]
    pub request: String,
    /// Staged: the next boot has the change. Waiting: not decided yet. Without: the next boot has the running configuration.
    pub outcome: DeliveryOutcome,
    /// What keeps the change from the machine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = EXPLANATION_MAX))]
    pub message: Option<String>,
}

/// Whether a reboot activates the pending change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum DeliveryOutcome {
    /// The next boot has the change.
    Staged,
    /// It is not decided yet.
    Waiting,
    /// No staged change of Ichor is left. This is final for its request.
    Without,
}
