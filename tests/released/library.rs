//! The public items of the released libraries. This file does not compile if one of them is gone.

#![allow(
    deprecated,
    unused_imports,
    reason = "an import is enough to show that a name exists"
)]

macro_rules! fields {
    ($type:ty: $($name:ident)*) => { const _: fn(&$type) = |it| { $(let _ = &it.$name;)* }; };
}

macro_rules! variants {
    ($type:ident: $($name:ident)*) => { const _: () = { use $type::{$($name),*}; }; };
}

/// Also for constants.
macro_rules! methods {
    ($type:ty: $($name:ident)*) => { const _: fn() = || { $(let _ = <$type>::$name;)* }; };
}

#[rustfmt::skip]
mod crds {
    use ichor_crds::{ABANDON, AGE_IDENTITY_KEY, AccessApproval, AccessMode, ActiveSnapshot, AddressError, Approval, BACKUP_NOW, BUNDLE_KEY,
        BackupDestination, BackupEncryption, BackupRetention, BootstrapRecord, COPIED, Cidr, CidrError, CiliumSettings, CiliumUpgrade,
        CniHandover, CniHandoverPhase, CniHandoverStatus, CniProvider, CniSettings, ControlPlaneSettings, DECIDED_BY, Discovery,
        DrainSettings, DriftPolicy, EtcdMemberView, EtcdRestore, GROUP, Hardware, HardwareDisk, HardwareLink, IdentityMatch, Install,
        KubernetesUpgrade, LabelOperator, LabelRequirement, LocalReference, MachineAddressing, MachineIdentity, MachineNetwork,
        MachineOperationPhase, MachineOperationStatus, MachineReclaim, MachineReclaimSpec, MachineReclaimStatus, MachineRole,
        MachineSelector, MachineTarget, MachineVolume, MachineVolumes, NODE_ROLE, Network, NodeAddress, NodeOperation, NodeView,
        OperationKind, OperationPhase, REQUESTED_AT, REQUESTED_BY, REQUESTED_BY_UID, REQUEST_ID, RETRY, RebootPolicy, RebootRecord,
        ReclaimInspection, ReclaimPhase, ReclaimProgress, ReplaceControlPlane, ResetRecord, ResetTries, Route, S3Destination, S3_KEYS,
        Selectable, Snapshot, SnapshotCause, SystemUuid, TALOSCONFIG_KEY, TALOSCONFIG_SECRET_TYPE, Taint, TalosAccessRequest,
        TalosAccessRequestSpec, TalosAccessRequestStatus, TalosCluster, TalosClusterSpec, TalosClusterStatus, TalosConfigPatch,
        TalosConfigPatchSpec, TalosConfigPatchStatus, TalosEtcdBackup, TalosEtcdBackupSpec, TalosEtcdBackupStatus, TalosMachine,
        TalosMachineSpec, TalosMachineStatus, TalosOperation, TalosOperationSpec, TalosOperationStatus, TalosRole, TalosStorage,
        TalosStorageSpec, TalosStorageStatus, TalosUpgrade, TrialRecord, UserVolume, UuidError, VERSION, VolumeDestination,
        VolumeDiskSelector, VolumeEncryption, VolumeFilesystem, VolumeKey, VolumePhase, VolumeView, WIPED_PARTITIONS, YES, all_crds,
        condition, is_copied, is_local_network, is_namespace_name, is_object_name, is_request_id, is_worker_role, kubelet_may_set,
        node_name, request_id};
    variants!(AccessApproval: Approved Denied Pending);
    variants!(AccessMode: Bundle OwnCluster);
    fields!(ActiveSnapshot: cause machine name started_at);
    variants!(AddressError: Empty NotAnAddress NotOneMachine Port);
    variants!(Approval: Approved Pending Rejected);
    fields!(BackupDestination: s3 volume);
    fields!(BackupEncryption: recipients);
    fields!(BackupRetention: count max_age);
    fields!(BootstrapRecord: accepted_at boot_id completed_at machine recorded_at);
    methods!(Cidr: addresses around contains is_v6 overlaps prefix);
    variants!(CidrError: HostBits NotCidr);
    fields!(CiliumSettings: values version);
    fields!(CiliumUpgrade: version);
    variants!(CniHandover: Automatic Disabled Manual);
    variants!(CniHandoverPhase: Completed InProgress Reverted Reverting);
    fields!(CniHandoverStatus: completed_at machine message moved_machines phase started_at);
    variants!(CniProvider: Cilium Flannel None);
    fields!(CniSettings: cilium handover provider);
    fields!(ControlPlaneSettings: max);
    fields!(Discovery: addresses cidrs interval);
    fields!(DrainSettings: delete_empty_dir_data force timeout);
    variants!(DriftPolicy: Correct WarnOnly);
    fields!(EtcdMemberView: healthy hostname id learner);
    fields!(EtcdRestore: backup_ref confirm identity_secret_ref snapshot);
    fields!(Hardware: disks links manufacturer product);
    fields!(HardwareDisk: boot_medium contents member model names path readonly rotational serial size system transport wwid);
    fields!(HardwareLink: mac name up);
    variants!(IdentityMatch: Conflict Different Same);
    fields!(Install: disk disk_selector image);
    fields!(KubernetesUpgrade: version);
    variants!(LabelOperator: DoesNotExist Exists In NotIn);
    fields!(LabelRequirement: key operator values);
    fields!(LocalReference: name);
    variants!(MachineAddressing: Dhcp4 Static);
    methods!(MachineAddressing: as_str);
    fields!(MachineIdentity: macs serial uuid);
    methods!(MachineIdentity: compare system_uuid);
    fields!(MachineNetwork: addresses addressing interface routes);
    variants!(MachineOperationPhase: Completed Held InProgress Pending Stopped);
    fields!(MachineOperationStatus: accepted_at attempt boot_id completed_at cordoned etcd_member_id hostname message name phase recorded_at
        recorded_request refusals started_at step stopped_at);
    fields!(MachineReclaimSpec: address cluster_credentials cluster_ref confirm_cluster_name confirm_uuid credential_secret_ref force
        force_ungraceful);
    fields!(MachineReclaimStatus: completed_at conditions consented_at inspection observed_generation phase progress reset result tries);
    variants!(MachineRole: ControlPlane Worker);
    fields!(MachineSelector: match_expressions match_labels);
    fields!(MachineTarget: machines role selector);
    fields!(MachineVolume: device message name phase size);
    fields!(MachineVolumes: hostname name volumes);
    fields!(Network: dns_domain pod_cidrs service_cidrs);
    methods!(NodeAddress: ip is_local);
    fields!(NodeOperation: confirm confirm_cluster_name force machine name unreachable);
    fields!(NodeView: matches name);
    variants!(OperationKind: CiliumUpgrade EtcdRestore KubernetesUpgrade PowerOff Reboot Remove ReplaceControlPlane Reset Shutdown
        TalosUpgrade);
    methods!(OperationKind: is_carried_out is_of_one_machine);
    variants!(OperationPhase: Completed InProgress Paused Pending ShutDown);
    variants!(RebootPolicy: Manual Rolling);
    fields!(RebootRecord: accepted_at boot_id config_hash cordoned drain_started_at recorded_at);
    fields!(ReclaimInspection: boot_id cluster_id cluster_name cluster_name_needed etcd_member_id etcd_members force graceful hostname
        identity inspected_at kept kept_not_listed macs_not_listed managed_cluster manufacturer node product refusals role stage
        talos_version warnings wiped);
    variants!(ReclaimPhase: AwaitingConfirmation AwaitingMaintenance Done Failed Inspecting Pending Refused Resetting);
    methods!(ReclaimPhase: is_final);
    fields!(ReclaimProgress: member_gone_at returned_address returned_at stopped_at);
    fields!(ReplaceControlPlane: confirm machine replacement);
    fields!(ResetRecord: accepted_at boot_id graceful identity node_identity recorded_at);
    fields!(ResetTries: count ended_at refusal);
    fields!(Route: gateway network);
    fields!(S3Destination: bucket ca_bundle credentials_secret_ref endpoint path_style prefix region);
    fields!(Snapshot: cluster_id encrypted encryption_key_hash hash kubernetes_version machine name revision size taken_at talos_version);
    variants!(SnapshotCause: Request Schedule);
    methods!(SystemUuid: is_distinctive same_board swapped);
    fields!(Taint: effect key value);
    fields!(TalosAccessRequestSpec: approval cluster_ref csr duration reason role);
    fields!(TalosAccessRequestStatus: ca certificate conditions endpoints expires_at issued_at observed_generation);
    fields!(TalosClusterSpec: allow_scheduling_on_control_planes bootstrap cert_sans cni control_plane discovery drain drift_policy endpoint
        install_image kubernetes_access kubernetes_version network paused reboot_policy secrets_bundle_ref talos_version version_contract);
    fields!(TalosClusterStatus: bootstrap cluster_id cni_handover conditions control_planes kubernetes_versions machines observed_generation
        pending_machines ready_machines talos_versions);
    fields!(TalosConfigPatchSpec: cluster_ref patch priority target);
    fields!(TalosConfigPatchStatus: applied_machines conditions machines observed_generation);
    fields!(TalosEtcdBackupSpec: cluster_ref destination encryption retention schedule suspend time_zone);
    fields!(TalosEtcdBackupStatus: active conditions last_schedule_time last_successful_time next_schedule_time observed_generation
        snapshots);
    methods!(TalosMachine: dial_endpoint is_approved);
    fields!(TalosMachineSpec: approval cluster_ref drift_policy endpoint hostname identity install labels maintenance_fingerprint network
        paused role taints upgrade_hold);
    fields!(TalosMachineStatus: applied_at applied_hash boot_id conditions config_hash hardware kubernetes_version maintenance_fingerprint
        node_name observed_endpoint observed_endpoint_for observed_generation reboot rebooted_by_change stage talos_version trial);
    fields!(TalosOperationSpec: cilium_upgrade cluster_ref etcd_restore kind kubernetes_upgrade node paused replace_control_plane
        talos_upgrade);
    fields!(TalosOperationStatus: completed_at conditions failure_reason from_version last_retry machines observed_generation phase
        started_at);
    methods!(TalosOperationStatus: has_started);
    variants!(TalosRole: Admin Operator Reader);
    methods!(TalosRole: as_str);
    fields!(TalosStorageSpec: cluster_ref target volumes);
    fields!(TalosStorageStatus: conditions failed machines observed_generation provisioned waiting);
    fields!(TalosUpgrade: image max_unavailable version);
    fields!(TrialRecord: alone boot_id change repairs started_at was_ready);
    fields!(UserVolume: disk_selector encryption filesystem grow max_size min_size name);
    fields!(VolumeDestination: claim_name path);
    fields!(VolumeDiskSelector: expression);
    fields!(VolumeEncryption: key);
    variants!(VolumeFilesystem: Ext4 Xfs);
    variants!(VolumeKey: NodeId Tpm);
    variants!(VolumePhase: Failed Provisioned Waiting);
    fields!(VolumeView: description name size);
    methods!(TalosMachine: spec_fields status_fields);
    const _: fn(String) -> LocalReference = LocalReference::new;

    mod conditions {
        use ichor_crds::conditions::{BOOTSTRAP_LOST, COMPLETE, FAILED, OVERDUE, PAUSED, READY, RECONCILING, REMOVAL, SHUTDOWN, STALE,
            STALLED, UUID_MISMATCH, VERSIONS_DIFFER, WAITING};
    }

    mod conditions_cluster {
        use ichor_crds::conditions::cluster::{BOOTSTRAP_LOST, CONFLICT, PAUSED, READY, SECRETS_BUNDLE_UNAVAILABLE, VERSIONS_DIFFER};
    }

    mod conditions_machine {
        use ichor_crds::conditions::machine::{APPLIED, APPLY_FAILED, AWAITING_APPROVAL, AWAITING_BOOTSTRAP, AWAITING_CONTROL_PLANE,
            BOOTSTRAPPING, BOOTSTRAP_LOST, CLUSTER_LOCK_HELD, CLUSTER_NOT_FOUND, CLUSTER_SHUTTING_DOWN, CLUSTER_TRANSITIONING,
            CONFIG_DIFF_FAILED, CONFLICT, CONTROL_PLANE_OVER_CAP, CONVERGED, CURRENT_CONFIG_UNAVAILABLE, DRAINING, DRAIN_BLOCKED,
            DRIFT_CORRECTED, DRY_RUN_FAILED, EXISTING_CLUSTER, IDENTITY_MISMATCH, INSTALLING, INSTALL_DISK_REFUSED,
            INSTALL_TIME_ONLY_CHANGE, JOINING, MAINTENANCE_CERTIFICATE_CHANGED, NODE_DRIFTED, NOT_RUNNING, OPERATION_IN_PROGRESS, PAUSED,
            REBOOTING, REBOOT_REQUIRED, RECORDED_NOT_OBSERVED, REJECTED, RENDER_FAILED, SECRETS_BUNDLE_UNAVAILABLE,
            TALOS_CLIENT_NOT_CONFIGURED, TALOS_CONNECT_FAILED, UNSUPPORTED_TALOS_VERSION};
    }

    mod conditions_operation {
        use ichor_crds::conditions::operation::{CLEANING_UP, COMPLETED, COPIED, IN_PROGRESS, LEAVING_ETCD, PAUSED, POWERING_OFF,
            SHUTTING_DOWN, SHUT_DOWN, STEP_FAILED};
    }

    mod conditions_reclaim {
        use ichor_crds::conditions::reclaim::{AWAITING_CONFIRMATION, AWAITING_MAINTENANCE, CHANGED_AFTER_CONSENT, CLUSTER_LOCK_HELD,
            CLUSTER_NOT_FOUND, CONFLICT, CONSENT_EXPIRED, COPIED, CREDENTIAL_UNAVAILABLE, DONE, INSPECTING, KUBERNETES_UNAVAILABLE,
            LOCAL_ADDRESS, MACHINE_BUSY, NOT_READY, OVERDUE, RECORDED_NOT_OBSERVED, REFUSED, RESETTING, RESET_NOT_CARRIED_OUT,
            RESET_NOT_SENT, RESET_REFUSED, RETURNED_CONFIGURED, RETURNED_UNWIPED, SECRETS_BUNDLE_UNAVAILABLE, TALOS_CONNECT_FAILED,
            UNREACHABLE, UUID_MISMATCH};
    }

    mod text {
        use ichor_crds::text::{bounded, bounded_bytes, escape, escape_json, escape_lines, is_hidden, quoted};
    }
}

#[rustfmt::skip]
mod certs {
    use ichor_certs::{AuthorityError, BundleError, CertificateAuthority, CertificateCache, ClientCertificate, MintError, Role,
        SecretsBundle};
    variants!(AuthorityError: CertificateMalformed CertificateNotPem Key KeyMismatch KeyUnusable Name NotACertificate NotAnAuthority);
    variants!(BundleError: Authority Expired MachineConfiguration NoAuthority NoCertificate NoClusterId NoKey NotABundle NotBase64
        NotYetValid);
    methods!(CertificateAuthority: certificate_der certificate_pem from_pem key_pem not_after not_before);
    methods!(CertificateCache: client is_empty len new);
    methods!(ClientCertificate: certificate_der certificate_pem is_half_spent key_der key_pem not_after not_before);
    variants!(MintError: Bundle Sign);
    variants!(Role: Admin Reader);
    methods!(Role: organization);
    methods!(SecretsBundle: cluster_id fingerprint kubernetes_ca os_ca parse validate);

    mod authority {
        use ichor_certs::authority::{AuthorityError, CertificateAuthority};
    }

    mod bundle {
        use ichor_certs::bundle::{BundleError, BundleFingerprint, CreateError, Part, SecretsBundle, create};
        variants!(Part: Kubernetes TalosApi);
    }

    mod keys {
        use ichor_certs::keys::{KeyError, certificate_pem, certificates, key_pem, private_key};
        variants!(KeyError: Certificate Malformed NotPem UnknownType);
    }

    mod mint {
        use ichor_certs::mint::{BACKDATE, CertificateCache, ClientCertificate, LIFE, MintError, Role, kubernetes_admin, mint_client};
    }

    mod pinned {
        use ichor_certs::pinned::{Fingerprint, FingerprintError};
        methods!(Fingerprint: of_certificate);
    }

    mod serving {
        use ichor_certs::serving::{BACKDATE, CA_CERTIFICATE, CA_KEY, CERTIFICATE, FileError, FilePair, Injected, KEY, Lifetimes,
            LifetimesError, Offer, OfferError, Rejection, ServedCertificate, ServingError, ServingSecret, Step, Validity, Wanted, carry_out,
            plan};
        fields!(FileError: fault path);
        fields!(FilePair: certificate key);
        methods!(FilePair: read);
        fields!(Injected: bundle settled);
        fields!(Lifetimes: authority authority_renew_before leaf leaf_renew_before propagation);
        methods!(Lifetimes: check);
        variants!(LifetimesError: AuthorityRenewedLate LeafOutlivesAuthority NeverSigns NoTimeToPropagate RenewedAtOnce);
        variants!(Offer: Known Served Waits);
        variants!(OfferError: Key KeyKind Mismatch NoCertificate NotAccepted);
        variants!(Rejection: Authority Name NoBundle Other Time Unreadable Untrusted Usage);
        methods!(ServedCertificate: is_accepted_by leaf new not_after offer signer_not_after signer_validity validity);
        variants!(ServingError: Authority Make Missing Unreadable);
        methods!(ServingSecret: authority ca_bundle certificate_pem from_data key_pem leaf_not_after to_data);
        variants!(Step: AddAuthority DropExpired IssueLeaf Keep MakeAll);
        fields!(Validity: not_after not_before);
        fields!(Wanted: lifetimes names);
    }
}

#[rustfmt::skip]
mod talos {
    use ichor_talos::{ApplyMode, ApplyReport, Budget, Class, Clock, ClusterInfo, ClusterMember, Connection, Credential, CredentialError,
        Dialer, DialerOptions, DiscoveredVolume, Disk, Encryption, EtcdMember, EtcdStatus, Fingerprint, Guard, Hardware, HardwareDisk,
        HardwareLink, Identity, Kind, LeaseLost, LinkDefect, MachineStatus, MachineType, Observer, OtherLink, Outcome, PORT, Pool,
        RebootMode, ResetRequest, Service, Stage, TalosError, Talosconfig, TalosconfigError, Unguarded, Unobserved, Version, Volume};
    variants!(ApplyMode: DryRun First NoReboot Staged);
    fields!(ApplyReport: reboots warnings);
    variants!(Class: Busy Gone Invalid NotReady Refused Unreachable);
    methods!(Class: name);
    fields!(ClusterInfo: id name);
    fields!(ClusterMember: addresses control_plane hostname);
    methods!(Connection: address apply_configuration boot_id bootstrap cluster_info cluster_members configuration discovered_volumes disks
        etcd_leave etcd_local_member_id etcd_members etcd_remove_member etcd_status fingerprint hardware hostname identity is_etcd_empty
        is_usable machine_status machine_type next_configuration node_identity node_name peer_certificate peer_verified_by reboot reset
        services shutdown stage version volumes);
    methods!(Credential: ca from_pem minted not_after not_before);
    variants!(CredentialError: Ca Certificate Key KeyKind KeyMismatch NoCa NoCertificate);
    methods!(Dialer: connect connect_maintenance new);
    fields!(DialerOptions: allow_local_addresses budget call_timeout clock connect_timeout guard observer);
    methods!(DialerOptions: new);
    fields!(DiscoveredVolume: content device kind label parent partition_label size);
    fields!(Disk: bus_path device members modalias model names readonly rotational serial size system transport uuid wwid);
    variants!(Encryption: Machine None Passphrase State Unknown);
    fields!(EtcdMember: hostname id learner peer_urls);
    fields!(EtcdStatus: errors leader learner member_id);
    methods!(EtcdStatus: is_healthy);
    methods!(dyn Guard: deadline);
    fields!(Hardware: disks links);
    fields!(HardwareDisk: boot_medium contents disk member);
    fields!(HardwareLink: mac name up);
    fields!(Identity: macs manufacturer other_links product serial uuid);
    methods!(Identity: machine);
    variants!(Kind: AlreadyDone Answer CertificateRequired ClientCa ClientCertificate ClientCertificateTime Closed Connect Deadline Garbled
        Handshake LeaseLost LocalAddress Maintenance NodeCertificateTime PinMismatch RebootRequired Role TooLarge Unsupported Volume WrongCa
        WrongName);
    variants!(LinkDefect: NoAddress NotEthernet Virtual);
    fields!(MachineStatus: ready stage);
    variants!(MachineType: ControlPlane Unknown Worker);
    methods!(dyn Observer: call dial);
    fields!(OtherLink: name why);
    variants!(Outcome: NotCarriedOut Unknown);
    methods!(Pool: get is_empty len new);
    variants!(RebootMode: Default PowerCycle);
    fields!(ResetRequest: graceful);
    fields!(Service: healthy id);
    variants!(Stage: Booting Installing Maintenance Rebooting Resetting Running ShuttingDown Unknown Upgrading);
    methods!(TalosError: address class kind outcome remote_text summary);
    methods!(Talosconfig: context contexts endpoints parse);
    variants!(TalosconfigError: Missing NoContexts NoneSelected NotATalosconfig NotBase64 UnknownContext Unusable);
    fields!(Version: arch platform tag);
    fields!(Volume: encryption failure location mounted name parent phase size);
}

#[rustfmt::skip]
mod machineconfig {
    use ichor_machineconfig::{CONTRACTS, Config, DIFFERENCES_MAX, Difference, Document, Effect, Error, Input, NodeChanges, Patch, Protected,
        RankedPatch, Rejection, RenderError, Running, Secrets, SecretsError, Trial, diff, effect, kubernetes_version, protected_changes,
        render, sample};
    methods!(Config: documents keep_unknown parse same_meaning to_yaml);
    fields!(Difference: current effect path rendered);
    methods!(Document: kind name value);
    variants!(Effect: Immediate Installation Reboot);
    variants!(Error: BadDelete BadOperation Conflict ControlCharacter DocumentTwice EmptyConfig EmptyPatch JsonPatchOnDocuments KeyNotText
        KeyTwice NoApiVersion NoKind NotADocument NotYaml NothingToDelete Operation Tag TooDeep TooLarge TooManyDeletes TooManyNodes
        UnknownField UnknownKind Unmergeable WrongType);
    fields!(Input: cluster machine patches running secrets volumes);
    fields!(NodeChanges: kubelet_labels labels taints);
    methods!(Patch: apply parse try_on try_on_sample);
    fields!(Protected: spec);
    fields!(RankedPatch: name patch priority);
    variants!(Rejection: Both ControlPlaneOnly);
    variants!(RenderError: Config Contract Machine Patch Volume);
    fields!(Running: config kubernetes);
    methods!(Secrets: parse);
    variants!(SecretsError: Missing NotPem Unreadable);
    fields!(Trial: node protected rejections);
    methods!(Trial: protected_changes);
}

#[rustfmt::skip]
mod webhook {
    use ichor_crds::MachineReclaim;
    use ichor_webhook::{Access, AccessQuestion, AccessReviewer, Answer, BundleLookup, Cache, Caches, Called, Candidates, Cause, Change,
        ClientAuthorities, ClusterLookup, ClusterSecrets, Denial, Facts, FieldError, Findings, Guards, Judged, LiveCluster, LookupError,
        MAX_BODY_BYTES, MUTATE_MACHINERECLAIMS, Metrics, Page, Paths, Questions, References, Rule, Seen, Selector, ServeError, ServeOptions,
        Settings, SharedSecrets, Snapshot, TlsError, VALIDATE_MACHINERECLAIMS, Verb, Verdict, Warning, WebhookState, judge, resources,
        router, serve, serve_plain, server_config};
    variants!(Access: Allowed Denied);
    fields!(AccessQuestion: group name namespace resource user verb);
    variants!(BundleLookup: Defect NoKey NoSecret Sound);
    fields!(Called: cluster name);
    fields!(Candidates: machines others);
    variants!(Cause: Duplicate Forbidden Invalid NotFound Required);
    variants!(Change: Create Delete Metadata Spec);
    methods!(ClientAuthorities: named replace);
    variants!(ClusterLookup: Found Missing);
    fields!(ClusterSecrets: cluster_id secret);
    methods!(ClusterSecrets: shared_with);
    variants!(Denial: Forbidden Invalid Unknown);
    methods!(Denial: code message reason);
    fields!(Facts<MachineReclaim>: allow_local_addresses annotations applied_annotations caller caller_uid change ichor_namespace name
        namespace old_annotations review);
    methods!(Facts<MachineReclaim>: annotates change_of_spec is_annotated is_by_the_controller is_ichors spec status);
    fields!(FieldError: cause detail path);
    fields!(Findings: backup bundle called cluster cluster_ids clusters machines operations reclaims secret_access secret_type storages
        terminating verb);
    methods!(LiveCluster: new);
    variants!(LookupError: Deadline Refused TooMany Unreachable Unreadable);
    methods!(Metrics: register);
    fields!(Page: items next);
    fields!(Paths: mutate validate);
    fields!(Questions: backup bundle called cluster clusters machines operations reclaims secret storages terminating used_secret verb);
    methods!(Seen<MachineReclaim>: is_whole);
    variants!(Selector: All Field);
    variants!(ServeError: Connection);
    fields!(ServeOptions: drain_timeout handshake_timeout header_timeout idle_timeout max_connections shutdown_grace);
    fields!(Settings: allow_local_addresses lookup_deadline namespace request_timeout);
    variants!(SharedSecrets: Bundle ClusterId);
    fields!(Snapshot<MachineReclaim>: facts findings);
    variants!(TlsError: ClientCa Protocol);
    fields!(Verb: doing name resource role verb);
    fields!(Verdict: audit denial warnings);
    methods!(dyn AccessReviewer: review);
    methods!(dyn Cache<MachineReclaim>: complete_until find);
    methods!(dyn References: bundle is_terminating list node_system_uuid secret_type);
    methods!(MachineReclaim: COUNTS_AS KIND PATHS RESOURCE TAKES_LONG audit doubt questions);
    const _: fn(String) -> Selector = Selector::name;
    const _: fn(String) -> Settings = Settings::new;
    const _: [fn(String, String) -> FieldError; 2] = [FieldError::forbidden, FieldError::required];
    const _: [fn(String, &str, String) -> FieldError; 3] = [FieldError::duplicate, FieldError::invalid, FieldError::not_found];
    fn _with(cache: impl Cache<MachineReclaim> + 'static) -> Caches { Caches::default().with(cache) }
    methods!(WebhookState: new);
}

/// The deprecated items of the client that have logic of their own.
#[tokio::test]
async fn a_pool_reuses_a_connection_until_it_is_closed() -> anyhow::Result<()> {
    use ichor_ground::{ensure_eq, promptly};
    use ichor_simulator::{ClusterSpec, Fleet, FleetSpec, NodeSpec, Role, Subnet};
    use ichor_talos::{Pool, RebootMode};

    let address = Subnet::claim()?.address(1);
    let fleet = Fleet::start(FleetSpec {
        clusters: vec![ClusterSpec {
            name: "pool".to_owned(),
            ..ClusterSpec::default()
        }],
        nodes: vec![NodeSpec::member(
            "worker",
            &address.to_string(),
            "pool",
            Role::Worker,
        )?],
        ..FleetSpec::default()
    })
    .await?;
    let (node, (dialer, admin)) = (
        fleet.node("worker")?,
        super::site::talos_client(&fleet, "pool")?,
    );
    let now = ichor::runtime::clock::now();
    anyhow::ensure!((admin.not_before()..admin.not_after()).contains(&now));
    let pool = Pool::new(dialer);
    let first = pool.get(address, &admin).await?;
    first.version().await?;
    pool.get(address, &admin).await?.version().await?;
    node.drop_connections().await?;
    promptly("the connection to be closed", || !first.is_usable()).await?;
    let second = pool.get(address, &admin).await?;
    second.reboot_with(RebootMode::PowerCycle).await?;
    let calls = node.calls();
    let is_first = calls
        .iter()
        .map(|call| call.connection == calls[0].connection);
    ensure_eq!(is_first.collect::<Vec<_>>(), [true, true, false]);
    ensure_eq!(calls[2].request["mode"], "POWERCYCLE");
    ensure_eq!(pool.len(), 1);
    Ok(())
}
