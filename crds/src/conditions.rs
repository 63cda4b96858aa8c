//! Condition types and reasons of every kind [reasons-in-one-place].

/// The object is in its desired state. Works with `kubectl wait --for=condition=Ready`.
pub const READY: &str = "Ready";
/// A TalosMachine, or every machine of a TalosCluster, works. A change that waits does not affect it.
pub const HEALTHY: &str = "Healthy";
/// The object is not `Ready` yet, or the request is in progress. Only present while it is true.
pub const RECONCILING: &str = "Reconciling";
/// The object does not become `Ready` before a person acts, or the request failed. Only present while it is true.
pub const STALLED: &str = "Stalled";
/// A MachineReclaim or TalosOperation was successful. While it is false, the reason contains the progress.
pub const COMPLETE: &str = "Complete";
/// A MachineReclaim or TalosOperation ended without success. The reason contains the cause.
pub const FAILED: &str = "Failed";
/// A MachineReclaim or TalosOperation is waiting. The reason contains the cause.
pub const WAITING: &str = "Waiting";
/// A TalosMachine is being removed from its cluster.
pub const REMOVAL: &str = "Removal";
/// A TalosOperation of kind shutdown blocks other disruptive operations (record 0067).
pub const SHUTDOWN: &str = "Shutdown";
/// An adopted cluster, or that of a shutdown, has Nodes that no approved TalosMachine describes. Only present while it is true.
pub const UNMANAGED_NODES: &str = "UnmanagedNodes";
/// The etcd of a TalosCluster has voting members without an approved machine or a ready Node. The
/// message lists them as JSON. Only present while it is true.
pub const DEAD_ETCD_MEMBERS: &str = "DeadEtcdMembers";
/// The message is the host name of the control plane that a TalosOperation replaces.
pub const REPLACES: &str = "Replaces";
/// Whether a rolling reboot lets a worker boot a staged change before the only control plane.
pub const WORKER_FIRST: &str = "WorkerFirst";
/// The newest snapshot of a TalosEtcdBackup is older than twice the interval of the schedule.
pub const STALE: &str = "Stale";
/// The destination of a TalosEtcdBackup is in the cluster that it protects.
pub const STORE_IN_CLUSTER: &str = "StoreInCluster";
/// The newest snapshot of a TalosEtcdBackup has vanished from its destination. Only present while it is true.
pub const SNAPSHOT_MISSING: &str = "SnapshotMissing";
/// A restore has wiped the etcd of a TalosCluster, and has not started it from the snapshot. Only present while it is true.
pub const ETCD_WIPED: &str = "EtcdWiped";
/// The UUID in `spec.confirmUUID` does not match the machine [wrong-uuid-can-be-corrected].
pub const UUID_MISMATCH: &str = "UUIDMismatch";
/// The reset was sent, and the machine has not returned in time [every-wait-ends].
pub const OVERDUE: &str = "Overdue";
/// A person paused the work on a TalosMachine, or on all machines of a TalosCluster. Only present while it is true.
pub const PAUSED: &str = "Paused";
/// Machines of a TalosCluster run other versions than those in its spec. Only present while it is true.
pub const VERSIONS_DIFFER: &str = "VersionsDiffer";
/// Ichor manages the Cilium of a TalosCluster, and it has the version and the values of the spec. Only present with the provider cilium.
pub const CILIUM: &str = "Cilium";
/// Objects of a TalosCluster are outdated or obsolete, compared with the bootstrap manifests of Talos. Only present while it is true.
pub const MANIFESTS_DIFFER: &str = "ManifestsDiffer";
/// The UPS of a TalosCluster answers, and is on mains. Only present with `spec.powerCut`.
pub const MAINS_POWER: &str = "MainsPower";
/// The UPS of a TalosCluster, or its setup, would fail in an outage. Only present while it is true.
pub const UPS_WARNING: &str = "UPSWarning";
/// A change of a TalosMachine needs a reboot. The message names its patch. Only present while it is true.
pub const NEEDS_REBOOT: &str = "NeedsReboot";
/// The leader runs on a TalosMachine, and cannot reach it. Only present while it is true.
pub const LOCKED_OUT: &str = "LockedOut";
/// The Bootstrap of a TalosCluster was recorded, but etcd did not start. Only present while it is true.
pub const BOOTSTRAP_LOST: &str = "BootstrapLost";
/// The last change of a TalosMachine has failed, and reaches no other machine. It is false from the end of that hold until the machine is healthy.
pub const CHANGE_FAILED: &str = "ChangeFailed";
/// The message lists the patches that still have a part of the failed change of a TalosMachine, separated by commas. Only present while it is true.
pub const FAILED_PATCHES: &str = "FailedPatches";
/// The message lists the controllers of Talos that have failed with the last change of a TalosMachine, and `nameServers` if those have stopped
/// responding with it, separated by commas. Only present until the machine is healthy again.
pub const FAILED_CHECKS: &str = "FailedChecks";
/// The entry of `FailedChecks` for the name servers.
pub const NAME_SERVERS_CHECK: &str = "nameServers";
/// A controller of Talos fails on a TalosMachine without failing a change, or their log cannot be read. Only present while it is true.
pub const CONTROLLER_WARNING: &str = "ControllerWarning";
/// The configuration of a TalosMachine has an address on a link that the machine lacks. Only present while it is true.
pub const LINK_MISSING: &str = "LinkMissing";
/// The subnets of the kubelet or of etcd select no address of a TalosMachine. Only present while it is true.
pub const OUTSIDE_SUBNETS: &str = "OutsideSubnets";
/// A volume in the configuration of a TalosMachine has failed or is missing. It holds nothing. Only present while it is true.
pub const VOLUME_FAILED: &str = "VolumeFailed";
/// A TalosMachine or its kubelet has restarted three times or more, without a quiet time in between. Only present while it is true.
pub const KEEPS_RESTARTING: &str = "KeepsRestarting";
/// The message lists the Nodes of a TalosCluster that are short of disk space, separated by commas. Only present while it is true.
pub const DISK_PRESSURE: &str = "DiskPressure";
/// A TalosOperation has failed to pull an image for five minutes, and keeps trying. Only present while it is true.
pub const PULL_KEEPS_FAILING: &str = "PullKeepsFailing";
/// A TalosOperation waits for something that needs a person, and keeps checking. Only present while it is true.
pub const NEEDS_MANUAL_ACTION: &str = "NeedsManualAction";
/// Ichor has powered off this worker, and has not seen it since. Only present while it is true.
pub const POWERED_OFF: &str = "PoweredOff";
/// The reason of a machine, patch or storage that waits only for a worker that is off on purpose. Flux and Argo CD need not wait for it.
pub const MACHINE_OFF: &str = "MachineOff";
/// A TalosConfigPatch is ready, but some of its machines are not. Only present while it is true.
pub const MACHINES_NOT_READY: &str = "MachinesNotReady";
/// Since a change of its servers, no name server or no time server of a TalosMachine responds. Only present while it is true.
pub const SERVERS_UNREACHABLE: &str = "ServersUnreachable";
/// A TalosMachine keeps its own value of a setting that Ichor has only just learned. It is also the reason.
pub const SETTINGS_KEPT: &str = "SettingsKept";
/// A TalosMachine has staged a change that has failed on another machine. Only present while it is true.
pub const UNSAFE_TO_REBOOT: &str = "UnsafeToReboot";
/// The installer of a TalosMachine has failed on this boot, and may have written to the disk. Only present while it is true.
pub const INSTALLER_FAILED: &str = "InstallerFailed";
/// Whether the etcd member of a control plane has a leader. Only present while the TalosMachine answers, but does not run as part of its cluster.
pub const ETCD_HAS_LEADER: &str = "EtcdHasLeader";
/// A TalosMachine is ready although its Node is not, because the cluster has no CNI yet. Only present while it is true.
pub const AWAITING_POD_NETWORK: &str = "AwaitingPodNetwork";
/// Whether all patches and storages that Flux or Argo CD owned for a TalosCluster are gone. Only present once they have owned two.
pub const PRUNED: &str = "Pruned";
/// An upgrade or a rolling reboot of a TalosCluster has failed, or is held. Only present while it is true.
pub const ROLLOUT_BLOCKED: &str = "RolloutBlocked";

/// Reasons of the condition `ChangeFailed`.
pub mod change {
    /// Talos or a person has taken the change back.
    pub const UNDONE: &str = "Undone";
    /// The machine answers, but has not stayed healthy with the change.
    pub const UNHEALTHY: &str = "Unhealthy";
    /// The machine has stopped answering.
    pub const LOST: &str = "Lost";
    /// The objects of the machine no longer have the whole change.
    pub const CORRECTED: &str = "Corrected";
    /// A person has accepted `tryAgain`.
    pub const ACCEPTED: &str = "Accepted";
    /// The machine has got a correction, and has yet to become healthy.
    pub const RETRYING: &str = "Retrying";
}

/// Reasons of the condition `ControllerWarning`.
pub mod controller {
    /// The kubelet, containerd or the static Pods may not start after the next boot.
    pub const BREAKS_NEXT_BOOT: &str = "BreaksNextBoot";
    /// Talos cannot apply a setting, such as a sysctl or a route.
    pub const SETTING_NOT_APPLIED: &str = "SettingNotApplied";
    /// The log cannot be read, so a change is judged by the health of the machine alone.
    pub const LOG_NOT_READ: &str = "LogNotRead";
}

/// Reasons of the condition `VolumeFailed`.
pub mod volume {
    /// Talos reports a volume that does not work, or its disk is gone.
    pub const VOLUME_FAILED: &str = "VolumeFailed";
    /// The volumes cannot be read.
    pub const VOLUMES_NOT_READ: &str = "VolumesNotRead";
}

/// Reasons of the condition `KeepsRestarting`.
pub mod restart {
    /// The machine keeps booting, and no operation explains that.
    pub const UNEXPLAINED_BOOTS: &str = "UnexplainedBoots";
    /// The kubelet keeps exiting, and Talos starts it again.
    pub const KUBELET_EXITS: &str = "KubeletExits";
}

/// Reasons of the conditions of a MachineReclaim.
pub mod reclaim {
    /// The request is a copy from a backup or an export, so nothing is sent [copies-start-nothing].
    pub const COPIED: &str = "Copied";
    /// The cluster in `clusterRef` does not exist.
    pub const CLUSTER_NOT_FOUND: &str = "ClusterNotFound";
    /// The secrets bundle is missing or invalid.
    pub const SECRETS_BUNDLE_UNAVAILABLE: &str = "SecretsBundleUnavailable";
    /// The Secret with the talosconfig is missing or invalid.
    pub const CREDENTIAL_UNAVAILABLE: &str = "CredentialUnavailable";
    /// The node does not respond.
    pub const UNREACHABLE: &str = "Unreachable";
    /// The node rejects the client certificate, or its own certificate is from another CA.
    pub const TALOS_CONNECT_FAILED: &str = "TalosConnectFailed";
    /// The node responds but is not ready for the request.
    pub const NOT_READY: &str = "NotReady";
    /// The address is loopback or link-local, which is not allowed.
    pub const LOCAL_ADDRESS: &str = "LocalAddress";
    /// The Kubernetes API of the cluster cannot be reached with the method in `kubernetesAccess`.
    pub const KUBERNETES_UNAVAILABLE: &str = "KubernetesUnavailable";
    /// The machine must be inspected.
    pub const INSPECTING: &str = "Inspecting";
    /// A person must confirm the UUID.
    pub const AWAITING_CONFIRMATION: &str = "AwaitingConfirmation";
    /// The confirmed UUID does not match the machine.
    pub const UUID_MISMATCH: &str = "UUIDMismatch";
    /// Another disruptive operation holds the cluster's lock.
    pub const CLUSTER_LOCK_HELD: &str = "ClusterLockHeld";
    /// Another request for this machine has priority.
    pub const CONFLICT: &str = "Conflict";
    /// The inspection found a reason to refuse the reclaim.
    pub const REFUSED: &str = "Refused";
    /// The machine changed after the confirmation.
    pub const CHANGED_AFTER_CONSENT: &str = "ChangedAfterConsent";
    /// The confirmation expired before it could be used.
    pub const CONSENT_EXPIRED: &str = "ConsentExpired";
    /// The machine rejected the reset. It is sent again later, at most three times.
    pub const RESET_REFUSED: &str = "ResetRefused";
    /// The reset was not sent. It is sent again later.
    pub const RESET_NOT_SENT: &str = "ResetNotSent";
    /// The reset is recorded, and may have been sent.
    pub const RESETTING: &str = "Resetting";
    /// The machine must return in maintenance mode.
    pub const AWAITING_MAINTENANCE: &str = "AwaitingMaintenance";
    /// The reset was recorded, but its result is unknown [at-most-once].
    pub const RECORDED_NOT_OBSERVED: &str = "RecordedNotObserved";
    /// The machine accepted the reset but kept running [verify-the-effect].
    pub const RESET_NOT_CARRIED_OUT: &str = "ResetNotCarriedOut";
    /// The machine returned with its old configuration [verify-the-effect].
    pub const RETURNED_UNWIPED: &str = "ReturnedUnwiped";
    /// The machine was wiped, and returned with a configuration that Ichor did not send.
    pub const RETURNED_CONFIGURED: &str = "ReturnedConfigured";
    /// The machine did not return in time.
    pub const OVERDUE: &str = "Overdue";
    /// The machine is wiped and in maintenance mode.
    pub const DONE: &str = "Done";
}

/// Reasons of the conditions of a TalosOperation, and of the condition `Removal` of a TalosMachine. Both also have reasons
/// of the other kinds.
pub mod operation {
    /// The operation is a copy from a backup or an export, so nothing is sent [copies-start-nothing].
    pub const COPIED: &str = "Copied";
    /// `paused` is set in the spec.
    pub const PAUSED: &str = "Paused";
    /// `paused` is set in the TalosCluster.
    pub const CLUSTER_PAUSED: &str = "ClusterPaused";
    /// `paused` is set in a TalosMachine of the operation.
    pub const MACHINE_PAUSED: &str = "MachinePaused";
    /// A policy may not reboot one of two control planes, because etcd would lose its quorum.
    pub const TWO_CONTROL_PLANES: &str = "TwoControlPlanes";
    /// A control plane may not reboot, because another member of etcd is not healthy, or is still a learner.
    pub const MEMBER_UNHEALTHY: &str = "MemberUnhealthy";
    /// No maintenance window of the cluster ever opens.
    pub const NO_WINDOW: &str = "NoMaintenanceWindow";
    /// An older rollout that has waited for the maintenance window goes first.
    pub const QUEUED: &str = "Queued";
    /// A registry or an Image Factory is not available. Ichor tries again.
    pub const PULL_FAILED: &str = "PullFailed";
    /// The operation has started.
    pub const IN_PROGRESS: &str = "InProgress";
    /// Ichor looks which volumes a wipe destroys, or moves their replicas.
    pub const EVACUATING: &str = "Evacuating";
    /// A wipe would destroy the last copy of claims that `spec.confirmDataLoss` does not list.
    pub const DATA_LOSS_UNCONFIRMED: &str = "DataLossUnconfirmed";
    /// The preflight has a finding that `spec.accept` does not list.
    pub const FINDING_UNCONFIRMED: &str = "FindingUnconfirmed";
    /// The machine is removed from etcd.
    pub const LEAVING_ETCD: &str = "LeavingEtcd";
    /// An image is pulled, installed or checked on the machine.
    pub const UPGRADING: &str = "Upgrading";
    /// The bootstrap manifests are applied.
    pub const APPLYING_MANIFESTS: &str = "ApplyingManifests";
    /// An upgrade or a defragmentation waits for a snapshot of etcd.
    pub const AWAITING_SNAPSHOT: &str = "AwaitingSnapshot";
    /// A rollout waits for a health check that cannot be evaluated.
    pub const HEALTH_CHECK_INVALID: &str = "HealthCheckInvalid";
    /// An automatic upgrade waits, because a machine that has got it keeps restarting.
    pub const MACHINE_RESTARTS: &str = "MachineRestarts";
    /// etcd is being restored.
    pub const RESTORING: &str = "Restoring";
    /// etcd is being defragmented.
    pub const DEFRAGMENTING: &str = "Defragmenting";
    /// A CA is being rotated.
    pub const ROTATING: &str = "Rotating";
    /// The machine is powered off.
    pub const POWERING_OFF: &str = "PoweringOff";
    /// The machine is done. Its Kubernetes Node is uncordoned or deleted, and its TalosMachine may be deleted.
    pub const CLEANING_UP: &str = "CleaningUp";
    /// The machines of the cluster are shut down.
    pub const SHUTTING_DOWN: &str = "ShuttingDown";
    /// Every machine of the cluster was shut down, and a person must power them on.
    pub const SHUT_DOWN: &str = "ShutDown";
    /// A shutdown with a deadline has ended before every machine was asked.
    pub const SHUTDOWN_INCOMPLETE: &str = "ShutdownIncomplete";
    /// The shutdown for a power cut has ended before its first request, because it is no longer needed.
    pub const WITHDRAWN: &str = "Withdrawn";
    /// The shutdown for a power cut waits until this controller has seen the outage itself.
    pub const AWAITING_UPS: &str = "AwaitingUPS";
    /// A step failed. `failureReason` contains the cause.
    pub const STEP_FAILED: &str = "StepFailed";
    /// The operation is completed.
    pub const COMPLETED: &str = "Completed";
}

/// Reasons of a TalosEtcdBackup, besides `ClusterNotFound`, `SecretsBundleUnavailable`, `CredentialUnavailable` and `OperationInProgress`.
pub mod backup {
    /// The destination can be read, and snapshots are taken on schedule.
    pub const SCHEDULED: &str = "Scheduled";
    /// `spec.suspend` is set.
    pub const SUSPENDED: &str = "Suspended";
    /// The schedule or its time zone cannot be used.
    pub const INVALID_SCHEDULE: &str = "InvalidSchedule";
    /// The claim is not mounted in the Pod of the controller.
    pub const CLAIM_NOT_MOUNTED: &str = "ClaimNotMounted";
    /// The store does not answer, and the NetworkPolicy of the controller does not allow its port.
    pub const PORT_BLOCKED: &str = "PortBlocked";
    /// The store cannot be read.
    pub const STORE_UNAVAILABLE: &str = "StoreUnavailable";
    /// The first snapshot is due, and no healthy member of etcd responds.
    pub const AWAITING_ETCD: &str = "AwaitingEtcd";
    /// The last snapshot could not be read, verified or stored.
    pub const SNAPSHOT_FAILED: &str = "SnapshotFailed";
    /// Old snapshots could not be deleted.
    pub const RETENTION_FAILED: &str = "RetentionFailed";
}

/// Reasons of the conditions of a TalosStorage. It also has reasons of the other kinds.
pub mod storage {
    /// A volume is smaller than its `minSize`, or larger than its `maxSize`.
    pub const SIZE_DIFFERS: &str = "SizeDiffers";
}

/// Reasons of the conditions of a TalosAccessRequest.
pub mod access {
    /// Another person must approve the request.
    pub const AWAITING_APPROVAL: &str = "AwaitingApproval";
    /// The cluster does not exist.
    pub const CLUSTER_NOT_FOUND: &str = "ClusterNotFound";
    /// The secrets bundle is missing or invalid.
    pub const SECRETS_BUNDLE_UNAVAILABLE: &str = "SecretsBundleUnavailable";
    /// The certificate is signed and valid.
    pub const ISSUED: &str = "Issued";
    /// A person denied the request.
    pub const DENIED: &str = "Denied";
    /// The certificate has expired, or the request was not signed in time.
    pub const EXPIRED: &str = "Expired";
    /// The approval is from a version that did not sign certificates.
    pub const APPROVAL_OUTDATED: &str = "ApprovalOutdated";
    /// A machine would give the holder of any role all rights.
    pub const ROLES_IGNORED: &str = "RolesIgnored";
    /// The signing request or the duration cannot be used.
    pub const INVALID: &str = "Invalid";
}

/// Reasons of the condition `Healthy`.
pub mod health {
    /// The machine, or every machine of the cluster, passes the health check.
    pub const HEALTHY: &str = "Healthy";
    /// The machine runs, but fails the health check. For a cluster: one of its machines is not healthy.
    pub const UNHEALTHY: &str = "Unhealthy";
    /// The machine cannot be read, or another one answers at its address.
    pub const UNREACHABLE: &str = "Unreachable";
    /// The machine does not run as part of its cluster.
    pub const NOT_RUNNING: &str = "NotRunning";
    /// An operation has the machine down. The machine was healthy at its last reading.
    pub const DOWN_FOR_OPERATION: &str = "DownForOperation";
    /// The cluster has no approved machine, or one that has not been read.
    pub const NOT_KNOWN: &str = "NotKnown";
}

/// Reasons of the conditions of a TalosCluster.
pub mod cluster {
    /// Flux or Argo CD owns patches or storages of the cluster.
    pub const OWNED_BY_GIT: &str = "OwnedByGit";
    /// None of them is left.
    pub const PRUNED: &str = "Pruned";
    /// The cluster has patches or storages, and neither tool owns two of them.
    pub const DECLARED: &str = "Declared";
    /// All of them were deleted at once.
    pub const ALL_DELETED: &str = "AllDeleted";
    /// At least two of them come from applied files, and only those count.
    pub const DECLARED_IN_FILES: &str = "DeclaredInFiles";
    /// All of those were deleted at once.
    pub const FILES_DELETED: &str = "FilesDeleted";
    /// A rollout has failed, and waits for a resume.
    pub const ROLLOUT_FAILED: &str = "RolloutFailed";
    /// The preflight holds a rollout.
    pub const ROLLOUT_HELD: &str = "RolloutHeld";
    /// The secrets bundle is valid.
    pub const READY: &str = "Ready";
    /// The secrets bundle is missing or invalid.
    pub const SECRETS_BUNDLE_UNAVAILABLE: &str = "SecretsBundleUnavailable";
    /// The secrets bundle has other keys than the control planes run.
    pub const BUNDLE_DIFFERS: &str = "BundleDiffers";
    /// Another cluster used the same secrets first.
    pub const CONFLICT: &str = "Conflict";
    /// A restore has wiped etcd, and still exists.
    pub const RESTORING: &str = "Restoring";
    /// A restore was deleted after it had wiped etcd.
    pub const RESTORE_DELETED: &str = "RestoreDeleted";
    /// etcd did not start after its Bootstrap.
    pub const BOOTSTRAP_LOST: &str = "BootstrapLost";
    /// `paused` is set in the spec.
    pub const PAUSED: &str = "Paused";
    /// Machines run other versions than those in the spec. Only an operation changes them.
    pub const VERSIONS_DIFFER: &str = "VersionsDiffer";
    /// Objects differ from the bootstrap manifests. Only an operation changes them.
    pub const MANIFESTS_DIFFER: &str = "ManifestsDiffer";
    /// Ichor's release of Cilium matches the spec.
    pub const CILIUM_INSTALLED: &str = "CiliumInstalled";
    /// It has another version or other values. Only an operation changes them.
    pub const CILIUM_DIFFERS: &str = "CiliumDiffers";
    /// The cluster cannot be read yet, or an operation for Cilium is not finished.
    pub const CILIUM_PENDING: &str = "CiliumPending";
    /// Ichor leaves the pod network alone.
    pub const CILIUM_NOT_MANAGED: &str = "CiliumNotManaged";
    /// The handover is possible, and waits for an edit of the spec.
    pub const HANDOVER_PLANNED: &str = "HandoverPlanned";
    /// The spec asks for a handover, but perhaps since a time when that had no effect.
    pub const HANDOVER_UNCONFIRMED: &str = "HandoverUnconfirmed";
    /// The UPS is on mains.
    pub const ON_MAINS: &str = "OnMains";
    /// The UPS is on battery, and has enough time left.
    pub const ON_BATTERY: &str = "OnBattery";
    /// The UPS is on battery and nearly empty, or has stopped answering on battery. The shutdown is due.
    pub const POWER_CUT: &str = "PowerCut";
    /// The UPS cannot be read.
    pub const UPS_SILENT: &str = "UPSSilent";
    /// On mains, the runtime is already below the limit for a shutdown.
    pub const RUNTIME_TOO_SHORT: &str = "RuntimeTooShort";
    /// On mains, the runtime is 0.
    pub const RUNTIME_UNKNOWN: &str = "RuntimeUnknown";
    /// NUT would act on a low battery before the deadline of the shutdown.
    pub const LOW_BATTERY_TOO_EARLY: &str = "LowBatteryTooEarly";
    /// The UPS reports mains, while its battery is low and discharges.
    pub const DISCHARGING_ON_MAINS: &str = "DischargingOnMains";
    /// Other flags of the UPS contradict each other.
    pub const CONTRADICTORY_FLAGS: &str = "ContradictoryFlags";
    /// The UPS says that its battery is worn out, or bypassed.
    pub const BATTERY_UNRELIABLE: &str = "BatteryUnreliable";
}

/// Reasons of the conditions of a TalosMachine: causes that resolve with time, causes that require a person (record
/// 0060), and success.
pub mod machine {
    /// The cluster in `clusterRef` does not exist.
    pub const CLUSTER_NOT_FOUND: &str = "ClusterNotFound";
    /// The secrets bundle is missing or invalid.
    pub const SECRETS_BUNDLE_UNAVAILABLE: &str = "SecretsBundleUnavailable";
    /// The configuration cannot be rendered, because of a patch, the cluster or the contract.
    pub const RENDER_FAILED: &str = "RenderFailed";
    /// The node rejects the client certificate, or its own certificate is from another CA.
    pub const TALOS_CONNECT_FAILED: &str = "TalosConnectFailed";
    /// The node does not respond.
    pub const CURRENT_CONFIG_UNAVAILABLE: &str = "CurrentConfigUnavailable";
    /// The node's configuration cannot be read.
    pub const CONFIG_DIFF_FAILED: &str = "ConfigDiffFailed";
    /// The node rejected the dry run of the configuration.
    pub const DRY_RUN_FAILED: &str = "DryRunFailed";
    /// A change waits for the rest of its commit, and then for its turn.
    pub const CHANGE_PENDING: &str = "ChangePending";
    /// The node rejected the configuration.
    pub const APPLY_FAILED: &str = "ApplyFailed";
    /// Another control plane of the cluster is in transition.
    pub const CLUSTER_TRANSITIONING: &str = "ClusterTransitioning";
    /// Another disruptive operation holds the cluster's lock.
    pub const CLUSTER_LOCK_HELD: &str = "ClusterLockHeld";
    /// A rollout waits for a maintenance window of the cluster.
    pub const OUTSIDE_WINDOW: &str = "OutsideMaintenanceWindow";
    /// A rollout waits for a health check of the cluster.
    pub const HEALTH_CHECK_FAILED: &str = "HealthCheckFailed";
    /// A shutdown of the cluster is in progress (record 0067).
    pub const CLUSTER_SHUTTING_DOWN: &str = "ClusterShuttingDown";
    /// The cluster has its maximum number of control planes.
    pub const CONTROL_PLANE_OVER_CAP: &str = "ControlPlaneOverCap";
    /// An operation or a reclaim is in progress on the machine [one-actor-per-machine].
    pub const OPERATION_IN_PROGRESS: &str = "OperationInProgress";
    /// Talos cannot be installed on the disk in `install`, or several disks match.
    pub const INSTALL_DISK_REFUSED: &str = "InstallDiskRefused";
    /// No control plane of the cluster runs yet.
    pub const AWAITING_CONTROL_PLANE: &str = "AwaitingControlPlane";
    /// The machine got its first configuration. It installs Talos and starts.
    pub const INSTALLING: &str = "Installing";
    /// The machine has a configuration, but is not at stage `running`.
    pub const NOT_RUNNING: &str = "NotRunning";
    /// The machine runs as part of its cluster, but Talos or its Kubernetes Node is not ready.
    pub const UNHEALTHY: &str = "Unhealthy";
    /// The cluster needs a Bootstrap of etcd, which must wait.
    pub const AWAITING_BOOTSTRAP: &str = "AwaitingBootstrap";
    /// The Bootstrap of etcd is recorded, and etcd must start.
    pub const BOOTSTRAPPING: &str = "Bootstrapping";
    /// The machine joins the etcd of its cluster.
    pub const JOINING: &str = "Joining";
    /// The pods of the machine are evicted before a reboot.
    pub const DRAINING: &str = "Draining";
    /// Pods could not be evicted in time, so the machine is not rebooted.
    pub const DRAIN_BLOCKED: &str = "DrainBlocked";
    /// The machine reboots to use its new configuration.
    pub const REBOOTING: &str = "Rebooting";
    /// The machine tries a change of its network, which Ichor confirms on a new connection.
    pub const TRYING_NETWORK: &str = "TryingNetwork";
    /// The machine tries a change of the only API server, which Ichor confirms once that server works with it.
    pub const TRYING_API_SERVER: &str = "TryingAPIServer";
    /// The only control plane of Ichor's own cluster runs new kubelet settings, which Talos reverts unless they work.
    pub const TRYING_KUBELET: &str = "TryingKubelet";

    /// A change could cut off the cluster, so a person must accept it.
    pub const AWAITING_ACCEPTANCE: &str = "AwaitingAcceptance";
    /// The secrets bundle has other keys than the machines run.
    pub const BUNDLE_DIFFERS: &str = "BundleDiffers";
    /// A machine was never healthy with a change, and Talos or a person has undone it. Ichor does not send it again by itself.
    pub const CHANGE_UNDONE: &str = "ChangeUndone";
    /// A change of the network was not confirmed in time, on this machine or on another one of its cluster.
    pub const NETWORK_TRY_FAILED: &str = "NetworkTryFailed";
    /// The controller has no configuration for Talos clients.
    pub const TALOS_CLIENT_NOT_CONFIGURED: &str = "TalosClientNotConfigured";
    /// Ichor does not support the machine's Talos version.
    pub const UNSUPPORTED_TALOS_VERSION: &str = "UnsupportedTalosVersion";
    /// The change takes effect only after a reset and a new installation.
    pub const INSTALL_TIME_ONLY_CHANGE: &str = "InstallTimeOnlyChange";
    /// The change takes effect only after a reboot, which a person must start.
    pub const REBOOT_REQUIRED: &str = "RebootRequired";
    /// The configuration differs from the rendered one, and `driftPolicy` is `warnOnly`.
    pub const NODE_DRIFTED: &str = "NodeDrifted";
    /// `paused` is set in the spec of the machine or its cluster.
    pub const PAUSED: &str = "Paused";
    /// A person must approve the machine.
    pub const AWAITING_APPROVAL: &str = "AwaitingApproval";
    /// A person rejected the machine.
    pub const REJECTED: &str = "Rejected";
    /// Ichor has neither created nor adopted the cluster, so it does not configure its machines.
    pub const EXISTING_CLUSTER: &str = "ExistingCluster";
    /// Another board has the same UUID.
    pub const CONFLICT: &str = "Conflict";
    /// Another machine responds at the machine's address.
    pub const IDENTITY_MISMATCH: &str = "IdentityMismatch";
    /// The maintenance certificate differs from the approved one.
    pub const MAINTENANCE_CERTIFICATE_CHANGED: &str = "MaintenanceCertificateChanged";
    /// A member of the cluster is in maintenance mode, and still has its data.
    pub const CONFIGURATION_LOST: &str = "ConfigurationLost";
    /// A configuration was recorded, but the machine is still in maintenance mode [at-most-once].
    pub const RECORDED_NOT_OBSERVED: &str = "RecordedNotObserved";
    /// The control plane has no etcd, because a restore was deleted after its wipe.
    pub const RESTORE_DELETED: &str = "RestoreDeleted";
    /// The Bootstrap of etcd was lost.
    pub const BOOTSTRAP_LOST: &str = "BootstrapLost";

    /// The machine runs the rendered configuration.
    pub const CONVERGED: &str = "Converged";
    /// A changed configuration was applied.
    pub const APPLIED: &str = "Applied";
    /// Configuration drift was corrected.
    pub const DRIFT_CORRECTED: &str = "DriftCorrected";
    /// Talos accepted a configuration with a warning. Only Events have this reason.
    pub const TALOS_WARNING: &str = "TalosWarning";
}
