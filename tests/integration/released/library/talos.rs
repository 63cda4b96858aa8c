//! The released items of `ichor_talos`.

use ichor_talos::{Addresses, ApiServer, ApplyMode, ApplyReport, BootImage, Budget, Class, Clock, ClusterInfo, ClusterMember, Connection,
    Credential, CredentialError, Diagnostic, Dialer, DialerOptions, DiscoveredVolume, Disk, Encryption, EtcdMember, EtcdStatus, Fingerprint,
    Guard, Hardware, HardwareDisk, HardwareLink, Identity, Installation, Installed, Kind, LeaseLost, LinkDefect, Load, Log, MachineStatus,
    MachineType, Mount, Observer, OtherLink, Outcome, PORT, Pool, Readiness, RebootMode, ResetRequest, Service, ServiceState, Stage,
    TalosError, Talosconfig, TalosconfigError, Unguarded, Unobserved, UpgradeApi, Version, Volume};
use ichor_talos::{ControllerEvent, LinkAddress, LinkNames};
fields!(Addresses, ..: floating own);
variants!(ApiServer: NotReady Outdated Ready Unknown);
variants!(ApplyMode: DryRun First NoReboot Staged);
fields!(ApplyReport: reboots warnings);
fields!(BootImage, ..: definition extensions factory factory_url platform schematic secure_boot uki);
variants!(Class: Busy Gone Invalid NotReady Refused Unreachable);
methods!(Class: name);
fields!(ClusterInfo: id name);
fields!(ClusterMember: addresses control_plane hostname);
methods!(Connection: address addresses api_server apply_configuration boot_id boot_image bootstrap cluster_info cluster_members
    configuration diagnostics discovered_volumes disks etcd_defragment etcd_disarm_alarms etcd_forfeit_leadership etcd_leave
    etcd_local_member_id etcd_members etcd_remove_member etcd_snapshot etcd_status fingerprint hardware hardware_noting_macs
    has_current_api_server_pod hostname identity install installation installation_error is_etcd_empty is_init is_usable kernel_command_line
    kernel_log kubelet_healthy_since lacks_name_server lacks_time_server configured_at controller_events link_addresses link_names
    load log_names machine_status machine_type manifests mounts next_configuration node_identity node_name peer_certificate
    peer_verified_by power_cycle pull_image pull_pod_image readiness reboot reboot_with recover_etcd reset reset_with resources_as_yaml
    restart_kubelet service_log service_states services shutdown stage static_pod try_configuration upgrade upgrade_with version
    versioned_configuration volume_errors volumes wipe_etcd wipe_etcd_partition);
fields!(ControllerEvent<'_>, ..: at controller is_failure);
methods!(Credential: ca expires_at from_pem minted not_after not_before);
variants!(CredentialError: Ca Certificate Key(0) KeyKind KeyMismatch NoCa NoCertificate);
fields!(Diagnostic: details id message);
methods!(Dialer: connect connect_maintenance new);
fields!(DialerOptions: allow_local_addresses budget call_timeout clock connect_timeout guard observer);
methods!(DialerOptions: new);
fields!(DiscoveredVolume: content device kind label parent partition_label size);
fields!(Disk: bus_path device members modalias model names readonly rotational serial size system transport uuid wwid);
variants!(Encryption: Machine None Passphrase State Unknown);
fields!(EtcdMember: hostname id learner peer_urls);
fields!(EtcdStatus: alarms db_size db_size_in_use errors leader learner member_id);
methods!(EtcdStatus: is_healthy);
fields!(Installation, ..: error is_running);
fields!(LeaseLost:);
fields!(Unguarded:);
fields!(Unobserved:);
methods!(dyn Guard: deadline);
fields!(Hardware: disks links);
fields!(HardwareDisk: boot_medium contents disk member);
fields!(HardwareLink: mac name up);
fields!(Identity: macs manufacturer other_links product serial uuid);
methods!(Identity: machine);
fields!(Installed: exit_code output);
variants!(Kind: AlreadyDone Answer CertificateRequired ClientCa ClientCertificate ClientCertificateTime Closed Connect Deadline Garbled
    Handshake LeaseLost LocalAddress Maintenance NodeCertificateTime PinMismatch RebootRequired Role TooLarge Unsupported Volume WrongCa
    WrongName);
fields!(LinkAddress, ..: ip link);
variants!(LinkDefect: NoAddress NotEthernet Virtual(0));
fields!(LinkNames, ..: aliases has_carrier is_physical name);
fields!(Load: booted_at busy_seconds cpus idle_seconds memory memory_available);
methods!(Log: chunk);
fields!(MachineStatus: ready stage);
variants!(MachineType: ControlPlane Unknown Worker);
fields!(Mount: available device path size);
methods!(dyn Observer: call dial);
fields!(OtherLink: name why);
variants!(Outcome: NotCarriedOut Unknown);
methods!(Pool: get is_empty len new);
fields!(Readiness, ..: node_is_ready stage unmet);
variants!(RebootMode: Default PowerCycle);
fields!(ResetRequest: graceful);
fields!(Service: healthy id);
fields!(ServiceState: changed_at event healthy id state);
variants!(Stage: Booting Installing Maintenance Rebooting Resetting Running ShuttingDown Unknown Upgrading);
methods!(TalosError: address class kind outcome remote_text summary verified_text);
methods!(Talosconfig: context contexts endpoints nodes parse);
variants!(TalosconfigError: Missing(context field) NoContexts NoneSelected(known) NotATalosconfig(line) NotBase64(context field)
    UnknownContext(name known) Unusable(context defect));
variants!(UpgradeApi: Lifecycle Machine);
fields!(Version: arch platform tag);
fields!(Volume: encryption failure location mounted name parent phase size);
fn _describe(error: &TalosError) -> String { error.describe(str::to_owned) }
fn _upload_snapshot(node: &Connection) -> impl Future { node.upload_snapshot(futures::stream::empty()) }
