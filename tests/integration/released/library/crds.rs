//! The released items of `ichor_crds`.

use ichor_crds::{ABANDON, ADOPTED, AGE_IDENTITY_KEY, ALLOW_UNKNOWN, AUTOMATIC, Acceptance, AccessApproval, AccessMode, ActiveSnapshot,
    AddressError, ApplyManifests, Approval, AutomaticReboot, AutomaticUpgrade, BACKUP_NOW, BUNDLE_KEY, BackupDestination, BackupEncryption,
    BackupRetention, BootImage, BootstrapRecord, COPIED, CaRotation, Cidr, CidrError, CiliumSettings, CiliumUpgrade, ClusterCa,
    ClusterShutdown, CniHandover, CniHandoverPhase, CniHandoverStatus, CniProvider, CniSettings, ControlPlaneSettings, DECIDED_BY,
    DECISION_ID, DefragmentPolicy, Discovery, DrainSettings, DriftPolicy, EXTERNAL_BACKUP, EndpointVip, EtcdAlarm, EtcdDatabase,
    EtcdDefragment, EtcdMemberView, EtcdRestore, FIRST_LED_AT, GROUP, Hardware, HardwareDisk, HardwareLink, HealthCheck, IdentityMatch,
    ImageRecord, Install, InstallationRecord, KubernetesUpgrade, LabelOperator, LabelRequirement, LocalReference, MachineAddressing,
    MachineIdentity, MachineNetwork, MachineOperationPhase, MachineOperationStatus, MachineReclaim, MachineReclaimSpec,
    MachineReclaimStatus, MachineRole, MachineSelector, MachineTarget, MachineVolume, MachineVolumes, MaintenanceWindow, ManifestObject,
    ManifestState, NODE_ROLE, Network, NodeAddress, NodeOperation, NodeView, OperationKind, OperationPhase, PatchSecretRef, PowerCut,
    PreflightFinding, REQUESTED_AT, REQUESTED_BY, REQUESTED_BY_UID, REQUEST_ID, RETRY, RebootPolicy, RebootRecord, ReclaimInspection,
    ReclaimPhase, ReclaimProgress, ReplaceControlPlane, ResetRecord, ResetTries, RiskyChange, RollingReboot, RotatedCa, RotatedCas,
    RotationPass, Route, S3Destination, S3_KEYS, S3_TOKEN_KEY, SEPARATE_PARTITIONS, Selectable, SettingsRecord, Snapshot, SnapshotCause,
    SystemUuid, TALOSCONFIG_KEY, TALOSCONFIG_SECRET_TYPE, Taint, TalosAccessRequest, TalosAccessRequestSpec, TalosAccessRequestStatus,
    TalosCluster, TalosClusterSpec, TalosClusterStatus, TalosConfigPatch, TalosConfigPatchSpec, TalosConfigPatchStatus, TalosEtcdBackup,
    TalosEtcdBackupSpec, TalosEtcdBackupStatus, TalosMachine, TalosMachineSpec, TalosMachineStatus, TalosOperation, TalosOperationSpec,
    TalosOperationStatus, TalosRole, TalosStorage, TalosStorageSpec, TalosStorageStatus, TalosUpgrade, TrialRecord, TryRecord,
    UnprovenChange, UpcomingOperation, UpgradePolicy, UpsAddress, UpsAddressError, UserVolume, UuidError, VERSION, VolumeCheck,
    VolumeDestination, VolumeDiskSelector, VolumeEncryption, VolumeFilesystem, VolumeKey, VolumePhase, VolumeView, WIPED_PARTITIONS, YES,
    all_crds, condition, crd_of, kind_names,
    is_copied, is_local_network, is_namespace_name, is_object_name, is_request_id, is_worker_role, kubelet_may_set,
    node_name, request_id};
fields!(Acceptance: setting value);
methods!(Acceptance: BLOCKING_POD CEPH_WARNING CLOSED_BUDGET CLOSED_PORT CLOSED_TO_PODS CNI DISK_ENCRYPTION ENDPOINT HOSTNAME KUBE_PRISM
    LAST_HEALTHY_NODE LAST_REPLICA NEXT_BOOT OTHER_SETTINGS OUTSIDE_SUBNETS OVERLAY PRUNED REMOVE_ADDRESS REMOVE_FROM_IMAGE SHARED_ADDRESS
    FAILING_CONTROLLER TRY_AGAIN UNTESTED_TALOS WITHOUT_TRY WITHOUT_VIP is_for_operations);
variants!(AccessApproval: Approved Denied Pending);
variants!(AccessMode: Bundle OwnCluster);
fields!(ActiveSnapshot: cause machine name started_at);
variants!(AddressError: Empty NotAnAddress(0) NotOneMachine(0) Port(0));
fields!(ApplyManifests: prune);
variants!(Approval: Approved Pending Rejected);
fields!(AutomaticReboot: changes operation refusal);
fields!(AutomaticUpgrade: goal held last_joined_at operation);
fields!(BackupDestination: s3 volume);
fields!(BackupEncryption: recipients);
fields!(BackupRetention: count max_age);
fields!(BootImage: definition extensions factory platform schematic secure_boot uki);
fields!(BootstrapRecord: accepted_at boot_id completed_at machine recorded_at);
methods!(CaRotation: cas);
fields!(CaRotation: kubernetes max_unavailable secret_ref talos);
methods!(Cidr: addresses around contains is_v6 overlaps prefix);
variants!(CidrError: HostBits(0) NotCidr);
fields!(CiliumSettings: chart helm_image values version);
fields!(CiliumUpgrade: version);
variants!(ClusterCa: Kubernetes Talos);
methods!(ClusterCa: ALL field);
fields!(ClusterShutdown: within);
variants!(CniHandover: Automatic Disabled Manual);
variants!(CniHandoverPhase: Completed InProgress Reverted Reverting);
fields!(CniHandoverStatus: completed_at machine message moved_machines phase started_at);
variants!(CniProvider: Cilium Flannel None);
fields!(CniSettings: cilium handover provider);
fields!(ControlPlaneSettings: etcd_partition_size max);
variants!(DefragmentPolicy: Automatic Manual);
fields!(Discovery: addresses cidrs interval);
fields!(DrainSettings: delete_empty_dir_data enabled force timeout);
methods!(DrainSettings: of_new_cluster);
variants!(DriftPolicy: Correct WarnOnly);
fields!(EndpointVip: address control_planes);
variants!(EtcdAlarm: Corrupt NoSpace);
methods!(EtcdAlarm: ALL name);
fields!(EtcdDatabase: alarms leader quota_bytes size_bytes used_bytes);
fields!(EtcdDefragment: now);
fields!(EtcdMemberView: healthy hostname id learner);
fields!(EtcdRestore: backup_ref confirm identity_secret_ref snapshot);
fields!(Hardware: boot_image disks links manufacturer product);
fields!(HardwareDisk: boot_medium bus_path contents member model names path readonly rotational serial size system transport wwid);
fields!(HardwareLink: current_mac mac name up);
fields!(HealthCheck: api_version expression kind name namespace optional);
variants!(IdentityMatch: Conflict Different Same);
fields!(ImageRecord: configured extra_kernel_arguments ignores_kernel_arguments installed installed_schematic settled);
fields!(Install: disk disk_selector image schematic);
fields!(InstallationRecord: boot_id completed_at failed image recorded_at);
fields!(KubernetesUpgrade: max_unavailable version);
variants!(LabelOperator: DoesNotExist Exists In NotIn);
fields!(LabelRequirement: key operator values);
fields!(LocalReference: name);
variants!(MachineAddressing: Dhcp4 Static);
methods!(MachineAddressing: as_str);
fields!(MachineIdentity: macs serial uuid);
methods!(MachineIdentity: compare system_uuid);
fields!(MachineNetwork: addresses addressing current_mac interface nameservers routes);
variants!(MachineOperationPhase: Completed Held InProgress Pending Stopped);
fields!(MachineOperationStatus: accepted_at attempt batch boot_id change completed_at cordoned etcd_member_id failed healthy_since hostname
    image kernel_arguments message name node_identity phase recorded_at recorded_request refusals started_at step stopped_at volumes warned
    was_healthy);
fields!(MachineReclaimSpec: address cluster_credentials cluster_ref confirm_cluster_name confirm_uuid credential_secret_ref force
    force_ungraceful);
fields!(MachineReclaimStatus: completed_at conditions consented_at inspection observed_generation phase progress reset result tries);
variants!(MachineRole: ControlPlane Worker);
fields!(MachineSelector: match_expressions match_labels);
fields!(MachineTarget: machines role selector);
fields!(MachineVolume: device message name phase size);
fields!(MachineVolumes: hostname name volumes);
fields!(MaintenanceWindow: duration schedule time_zone);
fields!(ManifestObject: name state);
variants!(ManifestState: Missing Obsolete Outdated TakenOver);
fields!(Network: dns_domain pod_cidrs service_cidrs);
methods!(NodeAddress: ip is_local);
fields!(NodeOperation: confirm confirm_cluster_name force machine name no_drain power_cycle unreachable);
fields!(NodeView: matches name);
variants!(OperationKind: ApplyManifests CaRotation CiliumUpgrade EtcdDefragment EtcdRestore KubernetesUpgrade PowerOff Reboot Remove
    ReplaceControlPlane Reset Shutdown TalosUpgrade);
methods!(OperationKind: is_carried_out is_of_one_machine);
variants!(OperationPhase: Completed InProgress Paused Pending ShutDown);
fields!(PatchSecretRef: key name);
methods!(PatchSecretRef: DEFAULT_KEY);
fields!(PowerCut: ups warn_only within);
fields!(PreflightFinding: message setting value);
methods!(PreflightFinding: acceptance);
variants!(RebootPolicy: Manual Rolling);
fields!(RebootRecord: accepted_at automatic boot_id change config_hash cordoned drain_started_at operation recorded_at);
fields!(ReclaimInspection: boot_id cluster_id cluster_name cluster_name_needed etcd_member_id etcd_members force graceful hostname identity
    inspected_at kept kept_not_listed macs_not_listed managed_cluster manufacturer node product refusals role stage talos_version warnings
    wiped);
variants!(ReclaimPhase: AwaitingConfirmation AwaitingMaintenance Done Failed Inspecting Pending Refused Resetting);
methods!(ReclaimPhase: is_final);
fields!(ReclaimProgress: member_gone_at returned_address returned_at stopped_at);
fields!(ReplaceControlPlane: confirm machine replacement unreachable);
fields!(ResetRecord: accepted_at boot_id graceful identity node_identity recorded_at);
fields!(ResetTries: count ended_at refusal);
fields!(RiskyChange: current setting value);
methods!(RiskyChange: acceptance);
fields!(RollingReboot: max_unavailable no_drain only_required power_cycle target);
fields!(RotatedCa: certificate pass previous previous_secret secret);
methods!(RotatedCas: all get set);
fields!(RotatedCas: kubernetes talos);
variants!(RotationPass: Accept Drop Issue);
methods!(RotationPass: ALL);
fields!(Route: gateway network);
fields!(S3Destination: bucket ca_bundle credentials_secret_ref endpoint path_style prefix region);
fields!(SettingsRecord: formerly_unknown minimum_talos newest unknown);
fields!(Snapshot: cluster_id encrypted encryption_key_hash hash kubernetes_version lost_in_restore machine name revision size taken_at
    talos_version);
variants!(SnapshotCause: Request Schedule);
methods!(SystemUuid: is_distinctive same_board swapped);
fields!(Taint: effect key value);
fields!(TalosAccessRequestSpec: approval cluster_ref csr duration inspect reason role);
methods!(TalosAccessRequestSpec: is_inspection);
fields!(TalosAccessRequestStatus: ca certificate conditions endpoints expires_at issued_at observed_generation);
methods!(TalosCluster: is_managed rotated_cas);
fields!(TalosClusterSpec: accept allow_scheduling_on_control_planes bootstrap cert_sans cni contract_patches control_plane defragment_policy
    discovery drain drift_policy endpoint external_storage_drivers health_checks image_factory install_image kubernetes_access
    kubernetes_version maintenance_windows manage network paused power_cut reboot_policy schematic secrets_bundle_ref talos_version
    upgrade_policy version_contract wait_for_storage);
methods!(TalosClusterSpec: is_managed);
fields!(TalosClusterStatus: automatic_reboot automatic_upgrades bootstrap ca_expiry cilium_version cluster_id cni_handover conditions
    control_planes controller_node endpoint_vip etcd healthy_machines kubernetes_versions last_automatic_defragment machines manifests
    observed_generation pending_machines ready_machines rotated_cas running_kubernetes running_talos talos_versions upcoming);
fields!(TalosConfigPatchSpec: cluster_ref contract patch priority secret_ref target);
methods!(TalosConfigPatchSpec: only_machine);
fields!(TalosConfigPatchStatus: applied_machines conditions configured_machines machines observed_generation secret_version);
fields!(TalosEtcdBackupSpec, ..: cluster_ref destination encryption retention schedule suspend time_zone);
fields!(TalosEtcdBackupStatus: active conditions last_schedule_time last_successful_time location next_schedule_time observed_generation
    snapshots);
methods!(TalosMachine: dial_endpoint has_upgrade_hold hostname is_approved label);
fields!(TalosMachineSpec: adopted approval cluster_ref drift_policy endpoint hostname identity install labels maintenance_fingerprint
    network paused power_cycle role taints upgrade_hold);
fields!(TalosMachineStatus, ..: answering_endpoint api_server_port applied_at applied_hash awaiting_acceptance boot_id cluster_settings
    conditions config_hash etcd hardware has_etcd_partition ignores_roles image_record installation joined_at keys_hash kubernetes_version
    maintenance_fingerprint matched_at network_try node_name observed_endpoint observed_endpoint_for observed_generation pod_network_seen
    reboot rebooted_by_change running_image settings stage talos_version trial unproven_change virtual_addresses);
fields!(TalosOperationSpec: accept apply_manifests ca_rotation cilium_upgrade cluster_ref confirm_data_loss etcd_defragment etcd_restore
    ignore_maintenance_windows kind kubernetes_upgrade node paused replace_control_plane rolling_reboot shutdown talos_upgrade);
methods!(TalosOperationSpec: is_rollout new target);
fields!(TalosOperationStatus: completed_at conditions failure_reason findings from_version last_retry machines observed_generation phase
    snapshot stage started_at storage_baseline);
methods!(TalosOperationStatus: has_started);
variants!(TalosRole: Admin Operator Reader);
methods!(TalosRole: as_str);
fields!(TalosStorageSpec: cluster_ref target volumes);
fields!(TalosStorageStatus: conditions failed machines observed_generation provisioned waiting);
fields!(TalosUpgrade: downgrade image max_unavailable no_drain power_cycle target version);
fields!(TrialRecord: alone boot_id change endpoint_worked repairs started_at was_ready);
fields!(TryRecord: address api_server config_hash deadline failed network_hash recorded_at);
fields!(UnprovenChange: hash parts recorded_at replaces staged_on undone);
fields!(UpcomingOperation: kind version);
variants!(UpgradePolicy: Automatic Manual);
methods!(UpsAddress: host name port server);
variants!(UpsAddressError: Host Name Port);
fields!(UserVolume: disk_selector encryption filesystem grow max_size min_size name);
fields!(VolumeCheck: evacuates has_last_replica lost uncertain unknown was_schedulable);
fields!(VolumeDestination: claim_name path);
fields!(VolumeDiskSelector: expression);
fields!(VolumeEncryption: key);
variants!(VolumeFilesystem: Ext4 Xfs);
variants!(VolumeKey: NodeId Tpm);
variants!(VolumePhase: Failed Provisioned Waiting);
fields!(VolumeView: description name size);
methods!(TalosMachine: spec_fields status_fields);
const _: fn(String) -> LocalReference = LocalReference::new;
const _: fn(String, String) -> Acceptance = Acceptance::new;
const _: fn(String) -> PatchSecretRef = PatchSecretRef::new;

mod conditions {
    use ichor_crds::conditions::{AWAITING_POD_NETWORK, BOOTSTRAP_LOST, CHANGE_FAILED, CILIUM, COMPLETE, ETCD_HAS_LEADER, ETCD_WIPED, FAILED,
        HEALTHY, INSTALLER_FAILED, LOCKED_OUT, MAINS_POWER, MANIFESTS_DIFFER, NEEDS_REBOOT, OVERDUE, PAUSED, PRUNED, READY, RECONCILING,
        REMOVAL, ROLLOUT_BLOCKED, SHUTDOWN, SNAPSHOT_MISSING, STALE, STALLED, STORE_IN_CLUSTER, UNMANAGED_NODES, UNSAFE_TO_REBOOT,
        UPS_WARNING, UUID_MISMATCH, VERSIONS_DIFFER, WAITING};
    use ichor_crds::conditions::{CHANGE_ASSESSED, FAILED_PATCHES, MACHINE_OFF, POWERED_OFF, SERVERS_UNREACHABLE};
    use ichor_crds::conditions::{CONTROLLER_WARNING, FAILED_CHECKS, HAD_NO_NAME_SERVER, LINK_MISSING, NEEDS_MANUAL_ACTION};
    use ichor_crds::conditions::{DISK_PRESSURE, OUTSIDE_SUBNETS, PULL_KEEPS_FAILING, VOLUME_FAILED, WORKER_FIRST};
    use ichor_crds::conditions::{CHANGE_INHERITED, DEAD_ETCD_MEMBERS, REPLACES};
}

mod conditions_access {
    use ichor_crds::conditions::access::{APPROVAL_OUTDATED, AWAITING_APPROVAL, CLUSTER_NOT_FOUND, DENIED, EXPIRED, INVALID, ISSUED,
        ROLES_IGNORED, SECRETS_BUNDLE_UNAVAILABLE};
}

mod conditions_backup {
    use ichor_crds::conditions::backup::{CLAIM_NOT_MOUNTED, INVALID_SCHEDULE, PORT_BLOCKED, RETENTION_FAILED, SCHEDULED, SNAPSHOT_FAILED,
        STORE_UNAVAILABLE, SUSPENDED};
}

mod conditions_change {
    use ichor_crds::conditions::change::{ACCEPTED, CORRECTED, LOST, RETRYING, UNDONE, UNHEALTHY};
}

mod conditions_cluster {
    use ichor_crds::conditions::cluster::{ALL_DELETED, DECLARED, DECLARED_IN_FILES, FILES_DELETED};
    use ichor_crds::conditions::cluster::{BATTERY_UNRELIABLE, BOOTSTRAP_LOST, BUNDLE_DIFFERS, CILIUM_DIFFERS, CILIUM_INSTALLED,
        CILIUM_NOT_MANAGED, CILIUM_PENDING, CONFLICT, CONTRADICTORY_FLAGS, DISCHARGING_ON_MAINS, HANDOVER_PLANNED, HANDOVER_UNCONFIRMED,
        LOW_BATTERY_TOO_EARLY, MANIFESTS_DIFFER, ON_BATTERY, ON_MAINS, OWNED_BY_GIT, PAUSED, POWER_CUT, PRUNED, READY, RESTORE_DELETED,
        RESTORING, ROLLOUT_FAILED, ROLLOUT_HELD, RUNTIME_TOO_SHORT, RUNTIME_UNKNOWN, SECRETS_BUNDLE_UNAVAILABLE, UPS_SILENT,
        VERSIONS_DIFFER};
}

mod conditions_controller {
    use ichor_crds::conditions::controller::{BREAKS_NEXT_BOOT, LOG_NOT_READ, SETTING_NOT_APPLIED};
}

mod conditions_health {
    use ichor_crds::conditions::health::{HEALTHY, NOT_KNOWN, NOT_RUNNING, UNHEALTHY, UNREACHABLE};
}

mod conditions_machine {
    use ichor_crds::conditions::machine::{APPLIED, APPLY_FAILED, AWAITING_ACCEPTANCE, AWAITING_APPROVAL, AWAITING_BOOTSTRAP,
        AWAITING_CONTROL_PLANE, BOOTSTRAPPING, BOOTSTRAP_LOST, BUNDLE_DIFFERS, CHANGE_PENDING, CHANGE_UNDONE, CLUSTER_LOCK_HELD,
        CLUSTER_NOT_FOUND, CLUSTER_SHUTTING_DOWN, CLUSTER_TRANSITIONING, CONFIG_DIFF_FAILED, CONFLICT, CONTROL_PLANE_OVER_CAP, CONVERGED,
        CURRENT_CONFIG_UNAVAILABLE, DRAINING, DRAIN_BLOCKED, DRIFT_CORRECTED, DRY_RUN_FAILED, EXISTING_CLUSTER, HEALTH_CHECK_FAILED,
        IDENTITY_MISMATCH, INSTALLING, INSTALL_DISK_REFUSED, INSTALL_TIME_ONLY_CHANGE, JOINING, MAINTENANCE_CERTIFICATE_CHANGED,
        NETWORK_TRY_FAILED, NODE_DRIFTED, NOT_RUNNING, OPERATION_IN_PROGRESS, OUTSIDE_WINDOW, PAUSED, REBOOTING, REBOOT_REQUIRED,
        RECORDED_NOT_OBSERVED, REJECTED, RENDER_FAILED, RESTORE_DELETED, SECRETS_BUNDLE_UNAVAILABLE, TALOS_CLIENT_NOT_CONFIGURED,
        TALOS_CONNECT_FAILED, TALOS_WARNING, TRYING_API_SERVER, TRYING_KUBELET, TRYING_NETWORK, UNHEALTHY, UNSUPPORTED_TALOS_VERSION};
}

mod conditions_operation {
    use ichor_crds::conditions::operation::{CLUSTER_PAUSED, MACHINE_PAUSED, MEMBER_UNHEALTHY, NO_WINDOW, TWO_CONTROL_PLANES};
    use ichor_crds::conditions::operation::{APPLYING_MANIFESTS, AWAITING_SNAPSHOT, AWAITING_UPS, CLEANING_UP, COMPLETED, COPIED,
        DATA_LOSS_UNCONFIRMED, DEFRAGMENTING, EVACUATING, FINDING_UNCONFIRMED, IN_PROGRESS, LEAVING_ETCD, PAUSED, POWERING_OFF, PULL_FAILED,
        QUEUED, RESTORING, ROTATING, SHUTDOWN_INCOMPLETE, SHUTTING_DOWN, SHUT_DOWN, STEP_FAILED, UPGRADING, WITHDRAWN};
}

mod conditions_reclaim {
    use ichor_crds::conditions::reclaim::{AWAITING_CONFIRMATION, AWAITING_MAINTENANCE, CHANGED_AFTER_CONSENT, CLUSTER_LOCK_HELD,
        CLUSTER_NOT_FOUND, CONFLICT, CONSENT_EXPIRED, COPIED, CREDENTIAL_UNAVAILABLE, DONE, INSPECTING, KUBERNETES_UNAVAILABLE,
        LOCAL_ADDRESS, MACHINE_BUSY, NOT_READY, OVERDUE, RECORDED_NOT_OBSERVED, REFUSED, RESETTING, RESET_NOT_CARRIED_OUT, RESET_NOT_SENT,
        RESET_REFUSED, RETURNED_CONFIGURED, RETURNED_UNWIPED, SECRETS_BUNDLE_UNAVAILABLE, TALOS_CONNECT_FAILED, UNREACHABLE, UUID_MISMATCH};
}

mod conditions_storage {
    use ichor_crds::conditions::storage::SIZE_DIFFERS;
}

mod conditions_volume {
    use ichor_crds::conditions::volume::{VOLUMES_NOT_READ, VOLUME_FAILED};
}

mod subnets {
    use ichor_crds::subnets_select;
}

mod text {
    use ichor_crds::text::{bounded, bounded_bytes, escape, escape_json, escape_lines, is_hidden, quoted};
}
