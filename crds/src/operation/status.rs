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
    /// Format of this status, which is 1. Ichor migrates a status without this field when it reads it.
    #[serde(
        default = "crate::StatusFormat::unmarked",
        skip_serializing_if = "crate::StatusFormat::is_unmarked"
    )]
    #[schemars(with = "Option<i32>")]
    pub format: crate::StatusFormat,
    /// Generation of the spec that was last processed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Pending: not started. InProgress: running. Paused: a step has failed (see status.failureReason), spec.paused is true, or the operation waits, for example for a maintenance window. ShutDown: the cluster was asked to shut down, and the operation completes when all its machines run again. Completed: ended.
    #[serde(default)]
    pub phase: OperationPhase,
    /// State in the word of ichor operation list, such as Scheduled or Failed. It is more exact than the phase.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 32))]
    pub state: Option<String>,
    /// Reason why a step of the operation, such as a drain, failed. While it is set, the annotation ichor.maesh.dev/retry=true runs the step again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 2048))]
    pub failure_reason: Option<String>,
    /// Time when a person last requested a retry of a failed step.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_retry: Option<Time>,
    /// For an upgrade: version before the operation. If the machines ran several, the newest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub from_version: Option<String>,
    /// Name of the etcd snapshot that was taken before the upgrade, defragmentation or CA rotation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub snapshot: Option<String>,
    /// For replaceControlPlane: hostname of the old machine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub replaced_hostname: Option<String>,
    /// In a rolling reboot: which machine boots a pending change first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "RebootOrder")]
    pub reboot_order: Option<RebootOrder>,
    /// What the operation waits for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wait: Option<Box<OperationWait>>,
    /// Wait that has used up the last maintenance window. Ichor removes this field when the operation begins its next machine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missed_window: Option<Box<MissedWindow>>,
    /// Why a completed operation has left work undone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "EarlyEnd")]
    pub ended_early: Option<EarlyEnd>,
    /// Problems that Longhorn or Rook had before the rollout. It waits only for new or worse problems.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    pub known_storage_problems: Option<Vec<StorageProblem>>,
    /// Replaced by knownStorageProblems.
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
    /// Current stage of an operation that has several, such as kube-apiserver in a Kubernetes upgrade.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub stage: Option<String>,
    /// Number of machines that a rollout expects, if status.machines has more or fewer. For example, rebootPolicy lists only those that may reboot now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expected_machines: Option<i32>,
    /// Machines of the operation or of its current stage, in the order in which they are processed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 2048))]
    // For a map, the API server would track the owner of each field of each entry, in every write.
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub machines: Vec<MachineOperationStatus>,
    /// Conditions: "Complete", "Failed" (a step has failed), "Waiting" (its reason says for what), "Reconciling" (in progress), "Stalled" (needs a person) and, for kind shutdown, "Shutdown" (other disruptive operations must wait).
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

    /// Whether the status records nothing, whichever format it was stored in.
    pub fn is_empty(&self) -> bool {
        let empty = Self {
            format: self.format,
            ..Self::default()
        };
        *self == empty
    }
}

/// Order of a rolling reboot into a pending change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum RebootOrder {
    /// A worker boots the change before the control planes.
    WorkerFirst,
    /// That worker has lost its place, for example because it cannot be drained.
    ControlPlaneFirst,
}

/// A wait of an operation.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct OperationWait {
    /// Reason of the condition Waiting.
    #[schemars(length(max = 64))]
    pub reason: String,
    /// The reason again, or a more exact one, such as MachinePaused.
    #[schemars(length(max = 64))]
    pub cause: String,
    /// Time when the cause began.
    pub since: Time,
    /// Whether only a person can end the wait.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub needs_manual_action: bool,
}

/// A wait that has lasted until the end of a maintenance window.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct MissedWindow {
    /// Cause of the wait, as in status.wait.cause.
    #[schemars(length(max = 64))]
    pub cause: String,
    /// What the operation was waiting for.
    #[schemars(length(max = 1024))]
    pub message: String,
    /// Time when Ichor found the window closed.
    pub closed_at: Time,
}

/// Why a completed operation has left work undone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum EarlyEnd {
    /// The policy that started the operation no longer asks for it.
    Withdrawn,
    /// A shutdown has ended before it asked every machine to stop.
    ShutdownIncomplete,
}

/// A problem of Longhorn or Rook.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct StorageProblem {
    /// KIND NAMESPACE/NAME.
    #[schemars(length(max = 512))]
    pub object: String,
    /// The problem, such as NotHealthy or Ceph's OSD_DOWN.
    #[schemars(length(max = 512))]
    pub reason: String,
    /// Number of affected parts, if known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub count: Option<i64>,
}

/// A problem that stops an operation only once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum IgnoredProblem {
    /// Longhorn has not moved its replicas in time. The wipe then may destroy their data.
    UnmovedReplicas,
    /// The new version of Kubernetes removes APIs that are in use.
    #[serde(rename = "RemovedAPIs")]
    RemovedApis,
    /// An installation has left out kernel arguments.
    MissingKernelArguments,
    /// Pods have not restarted in time after a CA rotation.
    PodsNotRestarted,
    /// The machine cannot be asked to shut down, and may keep running.
    ShutdownNotSent,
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
    /// Progress on this machine. Pending: not started. InProgress: being worked on, or a step has failed. Stopped: powered off, or unreachable in a shutdown. Held: skipped, for example because of its spec.upgradeHold. Completed: done.
    #[serde(default)]
    pub phase: MachineOperationPhase,
    /// In a rollout: number of the machine's batch, starting at 1. The machines of a batch are processed at the same time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub batch: Option<i32>,
    /// What the operation is doing with the machine, such as draining or rebooting.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub step: Option<String>,
    /// In an upgrade: image that the machine gets.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 640))]
    pub image: Option<String>,
    /// In an upgrade: kernel arguments of the new image, which the machine must have after its reboot.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(max = 256)))]
    pub kernel_arguments: Vec<String>,
    /// Boot ID of the machine just before Ichor asked it to act, for example to reboot or reset. If the machine later reports a different ID, there has been another boot since then. Absent if the machine did not respond.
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
    /// Number of the operation's current attempt on this machine, starting at 1. It increases only when a person retries or resumes the operation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub attempt: Option<i32>,
    /// Effect of wiping the machine on the cluster's volumes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volumes: Option<VolumeCheck>,
    /// Whether Ichor cordoned the Kubernetes Node and will uncordon it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cordoned: Option<bool>,
    /// Whether the machine was healthy at some time since the operation began to work on it. If so, the operation waits after a reboot or a change until the machine is healthy again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub was_healthy: Option<bool>,
    /// For a reboot that activates a configuration change: time since which the rebooted machine has been healthy. It must stay healthy for a while before others follow.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub healthy_since: Option<Time>,
    /// ID of the pending configuration change that the reboot is to activate, as in status.reboot.change of its TalosMachine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub change: Option<String>,
    /// Request to stage the machine's pending change, just before its reboot. status.delivery of the TalosMachine has the response.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delivery_request: Option<DeliveryRequest>,
    /// Why the machine was rebooted without its pending change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    pub skipped_change: Option<String>,
    /// Talos's node identity of the machine before a wipe. Talos stores this identity on the STATE partition, so a new identity shows that the machine was wiped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128))]
    pub node_identity: Option<String>,
    /// Start time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_at: Option<Time>,
    /// Method of the Talos API that Ichor last called or was about to call, such as Reset or Reboot. If Ichor must call several methods in a row, it continues after this one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub recorded_request: Option<String>,
    /// Time when Ichor was about to call the Talos method in the field "recordedRequest". Ichor saves this time first, so that it never sends that call twice.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recorded_at: Option<Time>,
    /// Time when Talos accepted Ichor's last call to the machine, such as Reboot or Reset. Absent if no response was received.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accepted_at: Option<Time>,
    /// Number of Talos API calls, such as Reboot, that the machine refused or that Ichor could not send. A retry by a person clears it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub refusals: Option<i32>,
    /// Time when the machine stopped responding, for example in a reboot or shutdown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stopped_at: Option<Time>,
    /// Completion time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub completed_at: Option<Time>,
    /// Problem that has stopped the operation, and that a resume ignores. With UnmovedReplicas, a wipe abandons Longhorn's replicas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "IgnoredProblem")]
    pub ignored_on_resume: Option<IgnoredProblem>,
    /// After a power-off: whether rollouts may skip the machine.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub off_on_purpose: bool,
    /// Whether rebootPolicy reboots this control plane last, because etcd could not spare it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub waited_for_etcd: bool,
    /// Whether the machine was unhealthy after its reboot, or could not be uncordoned.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub returned_unhealthy: bool,
    /// Replaced by ignoredOnResume, offOnPurpose and waitedForEtcd.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warned: Option<bool>,
    /// In a rollout: whether a step, such as a drain, failed on this machine. The operation pauses when the other machines of the batch are done.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed: Option<bool>,
    /// What the machine is waiting for, why it is held or why it failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    pub message: Option<String>,
}

/// Request of an operation to stage the pending change of a machine.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct DeliveryRequest {
    /// ID, which no other request has.
    #[schemars(length(max = 128))]
    pub id: String,
    /// Time of the request.
    pub since: Time,
}

/// What the wipe of a machine does to the volumes of its cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct VolumeCheck {
    /// PVCs whose last copy the wipe will or may destroy, as NAMESPACE/NAME. The entry is "*" if there are too many, and "unknown" if Ichor cannot read the PVCs. The operation waits until spec.confirmDataLoss has these entries.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 1024), inner(length(max = 317)))]
    pub lost: Vec<String>,
    /// PVCs in the list "lost" for which Ichor cannot determine whether the wipe destroys their data.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 1024), inner(length(max = 317)))]
    pub uncertain: Vec<String>,
    /// True if Ichor does not know which PVCs would be lost, because Kubernetes did not respond.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unknown: Option<bool>,
    /// Whether the last replica of a volume of Longhorn stays on the machine. If so, the drain skips Longhorn's instance manager Pod, whose PodDisruptionBudget allows no eviction.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub has_last_replica: Option<bool>,
    /// Whether Ichor asks Longhorn to move its replicas off the machine before a wipe.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub evacuates: Option<bool>,
    /// Whether Longhorn was allowed to schedule replicas on the machine before Ichor asked it to move them. Ichor restores this setting if it calls off the move.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub was_schedulable: Option<bool>,
}
