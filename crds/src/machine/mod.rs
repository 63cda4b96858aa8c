//! TalosMachine: a machine, named by its SMBIOS UUID.

mod health;
mod hosted;
mod inherited;
mod network;
mod restarts;
mod staging;
mod status;

pub use health::{
    ControllerFault, ControllerWarning, EXPLANATION_MAX, FailedChange, HealthState, MachineHealth,
    ServersRecord, Verdict,
};
pub use hosted::Hosted;
pub use inherited::InheritedEffects;
pub use network::{MachineAddressing, MachineNetwork, Route};
pub use restarts::{RestartSeries, Restarts};
pub use staging::{Delivery, DeliveryOutcome, StagePurpose, StageState, StagedRecord};
pub use status::{
    EncryptionRecord, ImageRecord, InstallationRecord, RebootRecord, SettingsRecord,
    TalosMachineStatus, TrialRecord, TryRecord, UnprovenChange,
};

use crate::{DriftPolicy, LocalReference, MachineIdentity, MachineRole};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A machine, named by its lower-case SMBIOS UUID.
#[derive(CustomResource, Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "ichor.maesh.dev",
    version = "v1alpha1",
    kind = "TalosMachine",
    namespaced,
    status = "TalosMachineStatus",
    shortname = "tm",
    selectable = ".spec.clusterRef.name",
    selectable = ".spec.hostname",
    selectable = ".spec.endpoint",
    selectable = ".spec.network.addressing",
    selectable = ".status.observedEndpoint",
    selectable = ".status.nodeName",
    category = "ichor",
    derive = "PartialEq",
    // The generated type takes attributes of serde only inside `cfg_attr` [migrate-on-read].
    attr = r#"cfg_attr(all(), serde(from = "crate::earlier::Stored<TalosMachineSpec, TalosMachineStatus>"), schemars(!from))"#,
    doc = "A machine, named by its lower-case SMBIOS UUID. It is configured after a person approves it.",
    // A patch may set the name instead of the spec.
    printcolumn(name = "Hostname", type_ = "string", json_path = ".*['hostname','nodeName']"),
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.clusterRef.name", priority = 1),
    printcolumn(name = "Role", type_ = "string", json_path = ".spec.role"),
    // A column shows the first match: status.observedEndpoint, or else spec.endpoint.
    printcolumn(name = "Address", type_ = "string", json_path = ".*['observedEndpoint','endpoint']"),
    printcolumn(name = "Approval", type_ = "string", json_path = ".spec.approval", priority = 1),
    printcolumn(name = "Ready", type_ = "string", json_path = ".status.conditions[?(@.type==\"Ready\")].status"),
    printcolumn(name = "Reason", type_ = "string", json_path = ".status.conditions[?(@.type==\"Ready\")].reason"),
    printcolumn(name = "Paused", type_ = "boolean", json_path = ".spec.paused", priority = 1),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(name = "Healthy", type_ = "string", json_path = ".status.conditions[?(@.type==\"Healthy\")].status"),
    printcolumn(name = "Talos", type_ = "string", json_path = ".status.talosVersion"),
    // Objects that were approved under earlier rules remain valid.
    validation = Rule::new("self.spec.approval != 'Approved' || has(self.spec.maintenanceFingerprint) || self.spec.?adopted.orValue(false) || (has(self.status) && has(self.status.appliedHash)) || (oldSelf.hasValue() && oldSelf.value().spec.approval == 'Approved' && !has(oldSelf.value().spec.maintenanceFingerprint))")
        .message("an approved machine requires maintenanceFingerprint; to compare it with the machine's console: ichor machine approve NAME")
        .field_path(".spec.maintenanceFingerprint")
        .optional_old_self(true),
    // Approved machines are assumed to be configured, because they may have been restored without a status, and so is a
    // configured one whose approval was revoked. The policy ichor-approve controls who may revoke an approval.
    validation = Rule::new(format!("(oldSelf.spec.approval != 'Approved' && (!has(self.status) || !has(self.status.appliedHash))) || !has(oldSelf.spec.role) || ({})", crate::rules::same_of_spec("role")))
        .message("the role of an approved machine cannot change; remove the machine with \"ichor machine remove\" and approve it again")
        .field_path(".spec.role"),
    validation = Rule::new("self.spec.identity.uuid == self.metadata.name").message("a TalosMachine is named by its lower-case SMBIOS UUID: metadata.name and spec.identity.uuid must be equal")
)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("self.approval != 'Approved' || (has(self.role) && has(self.clusterRef))").message("an approved machine requires role and clusterRef"),
    // Objects that were approved under earlier rules remain valid.
    validation = Rule::new("self.approval != 'Approved' || has(self.install) || (oldSelf.hasValue() && oldSelf.value().approval == 'Approved' && !has(oldSelf.value().install))")
        .message("an approved machine requires install: the disk to install Talos on, one of status.hardware.disks")
        .field_path(".install")
        .optional_old_self(true),
    validation = Rule::new("!has(self.network) || !has(self.network.interface) || !has(self.identity.macs) || self.network.interface.lowerAscii() in self.identity.macs || (oldSelf.hasValue() && has(oldSelf.value().network) && has(oldSelf.value().network.interface) && oldSelf.value().network.interface == self.network.interface)")
        .message("network.interface must be one of spec.identity.macs: the link is found by its permanent MAC address")
        .field_path(".network.interface")
        .optional_old_self(true),
    validation = Rule::new("oldSelf.approval != 'Approved' || (has(self.clusterRef) == has(oldSelf.clusterRef) && (!has(self.clusterRef) || self.clusterRef == oldSelf.clusterRef))")
        .message("clusterRef of an approved machine cannot change; remove the machine with \"ichor machine remove\" and approve it in the other cluster")
        .field_path(".clusterRef"),
)]
pub struct TalosMachineSpec {
    /// Cluster of the machine. Immutable after approval.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_ref: Option<LocalReference>,
    /// Approval of the machine: Pending, Approved or Rejected.
    pub approval: Approval,
    /// Role of the machine in its cluster: controlplane or worker. Required for approval.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "MachineRole")]
    pub role: Option<MachineRole>,
    /// Identity of the machine: SMBIOS UUID, serial and MAC addresses together. Immutable.
    #[x_kube(validation = Rule::new("self == oldSelf").message("the identity of a machine cannot change; create another TalosMachine"), validation = crate::rules::identity_uuid(), validation = crate::rules::identity_macs())]
    pub identity: MachineIdentity,
    /// Address of the machine's Talos API.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    #[x_kube(validation = Rule::new("isIP(self)").message("must be an IP address such as 10.5.0.7"))]
    pub endpoint: Option<String>,
    /// Hostname. The part before the first dot is the name of the machine's Kubernetes Node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    #[x_kube(validation = crate::rules::dns_name("worker-7"))]
    pub hostname: Option<String>,
    /// Link, addresses, routes and name servers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub network: Option<MachineNetwork>,
    /// Disk to install Talos on, and installer image of the machine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub install: Option<Install>,
    /// Drift policy of this machine instead of the cluster's: "correct" or "warnOnly".
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "DriftPolicy")]
    pub drift_policy: Option<DriftPolicy>,
    /// Pauses the work on this machine (default false): Ichor starts no change on the machine, but still reports its state. Ichor finishes work that has begun, such as a reboot. A reset, removal or replacement stops if it has destroyed nothing yet. MachineReclaims are not paused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paused: Option<bool>,
    /// Reason to exclude this machine from upgrades. Empty or absent to include it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256))]
    pub upgrade_hold: Option<String>,
    /// Whether Ichor reboots this machine through its firmware instead of with kexec, also in upgrades (default false). Some boards hang after kexec.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub power_cycle: Option<bool>,
    /// Labels of the Kubernetes Node. On a worker, only two kinds are allowed: labels that a kubelet may set, and roles such as node-role.kubernetes.io/storage. Ichor sets the roles on the Node itself.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 64, "additionalProperties" = {"type": "string", "maxLength": 63}))]
    #[x_kube(validation = Rule::new("self.all(key, size(key) <= 317)").message("the key of a label may have at most 317 characters"))]
    pub labels: BTreeMap<String, String>,
    /// Taints of the Kubernetes Node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["key".into(), "effect".into()]))]
    pub taints: Vec<Taint>,
    /// Fingerprint of the machine's certificate in maintenance mode, as the approver saw it on the console. It is the SHA-256 of the certificate's public key info, in base64.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    #[x_kube(validation = Rule::new("self.matches('^[A-Za-z0-9+/]{43}=$')").message("must be a fingerprint as shown by the machine's console and status.maintenanceFingerprint: 44 characters of base64"))]
    pub maintenance_fingerprint: Option<String>,
    /// Whether the machine was already configured for its cluster when it was approved. Such a machine needs no maintenanceFingerprint until it is wiped.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub adopted: bool,
}

/// Approval of a machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Approval {
    /// Not decided.
    Pending,
    /// The machine may join its cluster.
    Approved,
    /// The machine may not join a cluster.
    Rejected,
}

/// Disk to install Talos on, by path or selector, and installer image.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("has(self.disk) != has(self.diskSelector)").message("exactly one of disk and diskSelector is required; after a new approval, copy spec.install from the stored TalosMachine into your file"))]
#[x_kube(validation = Rule::new("!has(self.image) || !has(self.schematic)").message("image and schematic exclude each other; remove one of them").field_path(".schematic"))]
pub struct Install {
    /// Path of the disk, such as /dev/sda.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256))]
    #[x_kube(validation = Rule::new("self.startsWith('/dev/')").message("must be the path of a disk such as /dev/nvme0n1"))]
    pub disk: Option<String>,
    /// Talos disk selector by size, name, model, serial, modalias, uuid, wwid, type or busPath, such as {"size": ">= 100GB"}.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("minProperties" = 1, "maxProperties" = 16, "additionalProperties" = {"type": "string", "maxLength": 256}))]
    #[x_kube(validation = Rule::new("self.all(key, key in ['size', 'name', 'model', 'serial', 'modalias', 'uuid', 'wwid', 'type', 'busPath'])").message("a disk selector may contain only size, name, model, serial, modalias, uuid, wwid, type and busPath"))]
    pub disk_selector: Option<BTreeMap<String, String>>,
    /// Installer image for this machine instead of the cluster's installImage, for hardware that requires other system extensions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    #[x_kube(validation = crate::rules::image())]
    pub image: Option<String>,
    /// Schematic for this machine instead of the cluster's schematic or installImage, as a text in the format of the Image Factory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 8192))]
    pub schematic: Option<String>,
}

/// A taint of a Kubernetes Node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct Taint {
    /// Key of the taint.
    #[schemars(length(min = 1, max = 317))]
    pub key: String,
    /// Value of the taint.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 63))]
    pub value: Option<String>,
    /// Effect of the taint: NoSchedule, PreferNoSchedule or NoExecute.
    #[schemars(length(max = 32))]
    #[x_kube(validation = Rule::new("self in ['NoSchedule', 'PreferNoSchedule', 'NoExecute']").message("must be NoSchedule, PreferNoSchedule or NoExecute"))]
    pub effect: String,
}

impl TalosMachine {
    /// Whether the machine is approved.
    pub fn is_approved(&self) -> bool {
        self.spec.approval == Approval::Approved
    }

    /// Whether upgrades skip the machine.
    pub fn has_upgrade_hold(&self) -> bool {
        self.spec
            .upgrade_hold
            .as_ref()
            .is_some_and(|why| !why.is_empty())
    }

    /// Returns its host name. One from DHCP or the platform is known from its Node.
    pub fn hostname(&self) -> Option<&str> {
        let node = self.status.as_ref().and_then(|it| it.node_name.as_deref());
        self.spec.hostname.as_deref().or(node)
    }

    /// Returns what messages call it: its host name, or else the name of the object.
    pub fn label(&self) -> String {
        let name = self.hostname().or(self.metadata.name.as_deref());
        name.unwrap_or_default().to_owned()
    }

    /// The address of the machine's Talos API (record 0086): the observed one, if it was observed for the current
    /// `spec.endpoint`, otherwise `spec.endpoint`.
    pub fn dial_endpoint(&self) -> Option<&str> {
        let spec = self.spec.endpoint.as_deref();
        let observed = self.status.as_ref().and_then(|status| {
            (status.observed_endpoint_for.as_deref() == spec)
                .then_some(status.observed_endpoint.as_deref())
                .flatten()
        });
        observed.or(spec)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn machine(endpoint: Option<&str>, observed: Option<(&str, Option<&str>)>) -> TalosMachine {
        let mut machine = TalosMachine::new(
            "4c4c4544-0042-3510-8052-b4c04f463133",
            serde_json::from_value(serde_json::json!({
                "approval": "Approved", "identity": {"uuid": "4c4c4544-0042-3510-8052-b4c04f463133"},
            }))
            .expect("a spec"),
        );
        machine.spec.endpoint = endpoint.map(str::to_owned);
        machine.status = observed.map(|(address, instead_of)| TalosMachineStatus {
            observed_endpoint: Some(address.to_owned()),
            observed_endpoint_for: instead_of.map(str::to_owned),
            ..TalosMachineStatus::default()
        });
        machine
    }

    #[test]
    fn record_0086_an_edited_endpoint_overrides_the_observed_one() {
        for (endpoint, observed, want) in [
            (Some("10.0.0.1"), None, Some("10.0.0.1")),
            (
                Some("10.0.0.1"),
                Some(("10.0.0.9", Some("10.0.0.1"))),
                Some("10.0.0.9"),
            ),
            (
                Some("10.0.0.2"),
                Some(("10.0.0.9", Some("10.0.0.1"))),
                Some("10.0.0.2"),
            ),
            (None, None, None),
        ] {
            assert_eq!(machine(endpoint, observed).dial_endpoint(), want);
        }
    }
}
