//! Risky changes, which could make a cluster unreachable, and the entries with which a user accepts
//! them [accept-risky-changes].

use kube::KubeSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::fmt;

/// A setting with the new value that Ichor may send to machines.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, KubeSchema)]
pub struct Acceptance {
    /// Kind of a risky change: "endpoint", "removeAddress", "sharedAddress", "cni", "kubePrism", "hostDNS" (CoreDNS loses the resolver of the host), "nameServers" (CoreDNS loses a name server), "diskEncryption", "hostname", "closedPort" (stop checking that the Kubernetes API is reachable), "closedToPods" (a firewall blocks Ichor's Pods), "outsideSubnets" (etcd or kubelet subnets match no address), "withoutVIP", "withoutTry" (no try mode), "tryAgain" (resend a failed change), "stage" (save a change that needs a reboot on all machines), "nextBoot" (discard a staged configuration), "untestedTalos", "pruned" (all patches from Git were deleted), "otherSettings" (changes too many to list), or the path of a setting as "ichor config diff" prints it. For a failed preflight check of an operation: "overlay", "removeFromImage", "lastHealthyNode", "closedBudget" (a PodDisruptionBudget allows no eviction), "lastReplica", "blockingPod", "cephWarning" or "failingController".
    #[schemars(length(min = 1, max = 512))]
    pub setting: String,
    /// Value of the setting, such as https://10.5.0.3:6443 for a new endpoint.
    #[schemars(length(max = 512))]
    pub value: String,
}

impl Acceptance {
    /// The URL of the Kubernetes API changes. The value is the new URL.
    pub const ENDPOINT: &str = "endpoint";
    /// A machine loses a virtual or static address. The value is that address.
    pub const REMOVE_ADDRESS: &str = "removeAddress";
    /// Several machines have the same address on a link that Ichor does not connect through. The
    /// value is that address.
    pub const SHARED_ADDRESS: &str = "sharedAddress";
    /// The pod network that Talos installs changes to `flannel`, `custom` or `none`.
    pub const CNI: &str = "cni";
    /// KubePrism gets another port or is switched off. The value is the new port, or `off`.
    pub const KUBE_PRISM: &str = "kubePrism";
    /// The resolver of the host stops serving CoreDNS. The value is `off`.
    pub const HOST_DNS: &str = "hostDNS";
    /// A name server that CoreDNS asks directly is removed. The value lists the new name servers.
    pub const NAME_SERVERS: &str = "nameServers";
    /// The encryption of a volume changes. The value names the volume and its kinds of keys, such
    /// as `STATE=nodeID,tpm`.
    pub const DISK_ENCRYPTION: &str = "diskEncryption";
    /// The name of a Kubernetes Node changes. The value is the new name.
    pub const HOSTNAME: &str = "hostname";
    /// Switches off the check that an API server or the endpoint is reachable. The value is the
    /// port of the API servers, or the URL of the endpoint.
    pub const CLOSED_PORT: &str = "closedPort";
    /// The firewall closes the Talos API to the pod network in which Ichor runs. The value is that
    /// network.
    pub const CLOSED_TO_PODS: &str = "closedToPods";
    /// The subnets of etcd or the kubelet select no address of a machine. The value names the
    /// subnets, such as `validSubnets=10.5.0.0/24`.
    pub const OUTSIDE_SUBNETS: &str = "outsideSubnets";
    /// A control plane lacks the virtual IP address of the endpoint. The value is that address.
    pub const WITHOUT_VIP: &str = "withoutVIP";
    /// Changes of the network or of the only API server are sent without try mode, because they
    /// also need a reboot. The value is a digest of the changes.
    pub const WITHOUT_TRY: &str = "withoutTry";
    /// A failed change is sent once more. The value identifies the failed attempt.
    pub const TRY_AGAIN: &str = "tryAgain";
    /// A change that needs a reboot is saved on all machines, so that any boot activates it. The value
    /// is the ID of the change.
    pub const STAGE: &str = "stage";
    /// A restored machine loses the configuration that it has staged for its next boot, and keeps
    /// the configuration that it runs.
    pub const NEXT_BOOT: &str = "nextBoot";
    /// Machines lose their settings because all patches and TalosStorages from Git were deleted.
    /// The value is the time of the deletion.
    pub const PRUNED: &str = "pruned";
    /// Machines may run the minor release of Talos after the newest release that Ichor knows. The
    /// value is that minor release, such as `v1.16`.
    pub const UNTESTED_TALOS: &str = "untestedTalos";
    /// Accepts the changes that do not fit into a status. The value is their number and a hash.
    pub const OTHER_SETTINGS: &str = "otherSettings";
    /// An upgrade changes the overlay of a machine, such as `rpi_generic to none`.
    pub const OVERLAY: &str = "overlay";
    /// An automatic upgrade removes an extension or a kernel argument, or installs an image of
    /// unknown content. The value names the extension, the argument or the image.
    pub const REMOVE_FROM_IMAGE: &str = "removeFromImage";
    /// A Node is drained although no other Node is healthy. The value names the drained Node.
    pub const LAST_HEALTHY_NODE: &str = "lastHealthyNode";
    /// A drain begins although the `PodDisruptionBudget` in the value allows no eviction.
    pub const CLOSED_BUDGET: &str = "closedBudget";
    /// A drain begins although the Node has the last replica of a Longhorn volume. The value names
    /// the PVC.
    pub const LAST_REPLICA: &str = "lastReplica";
    /// A policy begins a drain although `spec.drain` forbids the eviction of the Pod in the value.
    /// The acceptance does not allow Ichor to evict that Pod.
    pub const BLOCKING_POD: &str = "blockingPod";
    /// A rollout continues although Ceph reports the health code in the value.
    pub const CEPH_WARNING: &str = "cephWarning";
    /// A machine reboots although a Talos controller that is needed for booting is failing. The
    /// value names the machine.
    pub const FAILING_CONTROLLER: &str = "failingController";

    /// Whether this entry accepts a finding of an operation, and not a change of a configuration.
    pub fn is_for_operations(&self) -> bool {
        let settings = [
            Self::OVERLAY,
            Self::REMOVE_FROM_IMAGE,
            Self::LAST_HEALTHY_NODE,
            Self::CLOSED_BUDGET,
            Self::LAST_REPLICA,
            Self::BLOCKING_POD,
            Self::CEPH_WARNING,
            Self::FAILING_CONTROLLER,
        ];
        settings.contains(&self.setting.as_str())
    }

    /// Whether a command accepts this setting only if a person names it. Each of these entries lifts a protection from all
    /// machines, so nobody may get it by accepting something else.
    pub fn needs_name(setting: &str) -> bool {
        [Self::TRY_AGAIN, Self::STAGE].contains(&setting)
    }

    /// Creates an acceptance.
    pub fn new(setting: impl Into<String>, value: impl Into<String>) -> Self {
        Self {
            setting: setting.into(),
            value: value.into(),
        }
    }
}

impl fmt::Display for Acceptance {
    /// Writes the entry as YAML.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let setting = json!(self.setting);
        let value = json!(self.value);
        write!(f, "{{setting: {setting}, value: {value}}}")
    }
}

/// A change of a machine that requires an acceptance.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, KubeSchema)]
pub struct RiskyChange {
    /// Kind of a risky change, such as "endpoint", to copy into an entry of the TalosCluster's spec.accept.
    #[schemars(length(max = 512))]
    pub setting: String,
    /// New value of the setting.
    #[schemars(length(max = 512))]
    pub value: String,
    /// Current value of the setting on the machine, if it is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512))]
    pub current: Option<String>,
}

impl RiskyChange {
    /// Returns the entry of `spec.accept` that covers this change.
    pub fn acceptance(&self) -> Acceptance {
        Acceptance::new(&self.setting, &self.value)
    }
}

/// A finding of the preflight that holds an operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
pub struct PreflightFinding {
    /// Kind of this failed check. To continue despite it, add an entry with this setting and value to spec.accept of the operation.
    #[schemars(length(max = 512))]
    pub setting: String,
    /// What this failed check is about, such as a machine or a Pod. Copy it into the entry in spec.accept.
    #[schemars(length(max = 512))]
    pub value: String,
    /// What would happen if the operation continued, and how to prevent it.
    #[schemars(length(max = 1024))]
    pub message: String,
}

impl PreflightFinding {
    /// Returns the entry of `spec.accept` that accepts this finding.
    pub fn acceptance(&self) -> Acceptance {
        Acceptance::new(&self.setting, &self.value)
    }
}
