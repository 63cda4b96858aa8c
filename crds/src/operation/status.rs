//! The status of a TalosOperation. It contains everything that a restarted controller requires [state-in-status].

use crate::PreflightFinding;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Phase of an operation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
pub enum OperationPhase {
    /// Not started.
    #[default]
    Pending,
    /// A machine is being processed.
    InProgress,
    /// Waiting for a person, if there is a failure reason or spec.paused is true; otherwise for another operation.
    Paused,
    /// Every machine of the cluster was shut down. The operation completes when they are powered on again (record 0067).
    ShutDown,
    /// Completed.
    Completed,
}

/// Observed state of an operation.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct TalosOperationStatus {
    /// Generation of the spec that was last processed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Phase of the operation: Pending, InProgress, Paused, ShutDown or Completed.
    #[serde(default)]
    pub phase: OperationPhase,
    /// Reason why a step failed. While it is set, the annotation ichor.maesh.dev/retry=true runs the step again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 2048))]
    pub failure_reason: Option<String>,
    /// Time when a person last requested a retry of a failed step.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_retry: Option<Time>,
    /// For an upgrade: version before the operation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub from_version: Option<String>,
    /// For an upgrade, a defragmentation or a rotation: name of the snapshot of etcd that was taken before it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub snapshot: Option<String>,
    /// For a rollout that waits for storage: the problems of Longhorn or Rook before it, for which it does not wait. It is removed at the end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024), inner(length(max = 512)))]
    pub storage_baseline: Option<Vec<String>>,
    /// Failed preflight checks that hold the operation before its next machine, until their cause is gone or spec.accept lists them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256))]
    pub findings: Vec<PreflightFinding>,
    /// Start time. Absent while the operation waits for its first step.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_at: Option<Time>,
    /// Completion time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub completed_at: Option<Time>,
    /// Current stage of an operation that has several, such as kube-apiserver.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub stage: Option<String>,
    /// Machines of the operation or of its current stage, in the order in which they are processed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 2048))]
    // For a map, the API server would track the owner of each field of each entry, in every write.
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub machines: Vec<MachineOperationStatus>,
    /// Conditions: "Complete", "Failed", "Waiting", "Reconciling", "Stalled" and, for kind shutdown, "Shutdown".
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}

impl TalosOperationStatus {
    /// Whether the operation has started. Both fields are checked, so that a missing one cannot weaken a rule.
    pub fn has_started(&self) -> bool {
        self.started_at.is_some() || self.phase == OperationPhase::InProgress
    }
}

/// Phase of one machine in an operation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
pub enum MachineOperationPhase {
    /// Not started.
    #[default]
    Pending,
    /// In progress. A machine whose step failed keeps this phase, so that a retry continues with it (record 0095).
    InProgress,
    /// Shut down; a person must power it on (record 0067).
    Stopped,
    /// Skipped. The message says why, for example because of its upgradeHold.
    Held,
    /// Completed.
    Completed,
}

/// Progress of one machine in an operation. The records are those of the last attempt.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct MachineOperationStatus {
    /// Name of the TalosMachine.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
    /// Hostname of the machine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub hostname: Option<String>,
    /// Phase of the machine: Pending, InProgress, Stopped, Held or Completed.
    #[serde(default)]
    pub phase: MachineOperationPhase,
    /// In a rollout: number of the machine's batch, starting at 1. The machines of a batch are processed at the same time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub batch: Option<i32>,
    /// Current step, such as draining or rebooting.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub step: Option<String>,
    /// In an upgrade: image that the machine gets.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 640))]
    pub image: Option<String>,
    /// In an upgrade: kernel arguments of that image which the machine must have afterwards.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(max = 256)))]
    pub kernel_arguments: Vec<String>,
    /// Boot ID at the time of the record. A different one later means another boot. Absent if the machine did not respond.
    #[serde(default, rename = "bootID", skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub boot_id: Option<String>,
    /// ID of the etcd member that is removed with the machine, as lower-case hex.
    #[serde(
        default,
        rename = "etcdMemberID",
        skip_serializing_if = "Option::is_none"
    )]
    #[schemars(length(max = 32))]
    pub etcd_member_id: Option<String>,
    /// Number of the attempt, starting at 1. It increases only when a person retries or resumes the operation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub attempt: Option<i32>,
    /// For a wipe: what it does to the volumes of the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volumes: Option<VolumeCheck>,
    /// Whether Ichor cordoned the Kubernetes Node and will uncordon it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cordoned: Option<bool>,
    /// Whether the machine has passed the health check since its steps began. Then a reboot or change ends only when it is healthy again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub was_healthy: Option<bool>,
    /// For a reboot into a staged change: since when the machine has been healthy after it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub healthy_since: Option<Time>,
    /// For the reboot policy: ID of the change for which the machine reboots, as in status.reboot.change of its TalosMachine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub change: Option<String>,
    /// For a wipe: the identity that Talos stored in STATE before it. A different one later means that STATE was wiped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128))]
    pub node_identity: Option<String>,
    /// Start time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_at: Option<Time>,
    /// Last recorded request, as the method of the Talos API, such as Reset or Reboot. A step with several requests continues after this one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub recorded_request: Option<String>,
    /// Time when the request of this attempt was recorded. A recorded request is never sent again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recorded_at: Option<Time>,
    /// Time when Talos accepted the request. Absent if no response was received.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accepted_at: Option<Time>,
    /// Number of requests of this attempt that the machine refused, or that could not be sent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub refusals: Option<i32>,
    /// Time when the machine stopped responding.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stopped_at: Option<Time>,
    /// Completion time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub completed_at: Option<Time>,
    /// Whether a step has failed with a warning, which a resume accepts: replicas that a wipe has not moved, removed APIs, missing kernel arguments, Pods that have not restarted, or a machine that a shutdown cannot ask. For a power-off: whether rollouts may skip the machine. For the reboot policy: whether the machine has waited for etcd, and comes last.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warned: Option<bool>,
    /// In a rollout: whether the step failed. The operation pauses when the other machines of the batch are done.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed: Option<bool>,
    /// What the machine is waiting for, why it is held or why it failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    pub message: Option<String>,
}

/// What the wipe of a machine does to the volumes of its cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct VolumeCheck {
    /// PVCs that lose their last copy or may, as NAMESPACE/NAME; "*" if there are too many, and "unknown" if they cannot be listed. spec.confirmDataLoss must list them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 1024), inner(length(max = 317)))]
    pub lost: Vec<String>,
    /// Those of them of which Ichor does not know whether their data is wiped.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 1024), inner(length(max = 317)))]
    pub uncertain: Vec<String>,
    /// Whether Kubernetes did not respond, so that the loss is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unknown: Option<bool>,
    /// Whether the last replica of a volume of Longhorn stays on the machine. The drain then leaves its instance manager, whose PodDisruptionBudget allows no eviction.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub has_last_replica: Option<bool>,
    /// Whether Ichor asks Longhorn to move the replicas of the machine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub evacuates: Option<bool>,
    /// Whether Longhorn could schedule replicas on the machine before that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub was_schedulable: Option<bool>,
}
