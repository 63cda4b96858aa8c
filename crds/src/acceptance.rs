//! Changes that could cut off a cluster, and a person's acceptance of them [accept-risky-changes].

use kube::KubeSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::fmt;

/// A setting with the new value that Ichor may send to machines.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, KubeSchema)]
pub struct Acceptance {
    /// "endpoint", "removeAddress", "sharedAddress", "cni", "kubePrism", "diskEncryption", "hostname", "closedPort", "closedToPods", "outsideSubnets", "withoutVIP", "withoutTry", "tryAgain", "nextBoot", "untestedTalos", "otherSettings", or a path as "ichor config diff" prints it. For operations: "overlay", "removeFromImage", "lastHealthyNode", "closedBudget", "lastReplica", "blockingPod", "cephWarning" or "failingController".
    #[schemars(length(min = 1, max = 512))]
    pub setting: String,
    /// Its new value, such as https://10.5.0.3:6443.
    #[schemars(length(max = 512))]
    pub value: String,
}

impl Acceptance {
    /// The URL of the Kubernetes API changes to the value.
    pub const ENDPOINT: &str = "endpoint";
    /// A machine loses this virtual or static address.
    pub const REMOVE_ADDRESS: &str = "removeAddress";
    /// Several machines have this address on a link that Ichor does not dial.
    pub const SHARED_ADDRESS: &str = "sharedAddress";
    /// The pod network that Talos installs changes to `flannel`, `custom` or `none`.
    pub const CNI: &str = "cni";
    /// KubePrism moves to this port, or is switched `off`.
    pub const KUBE_PRISM: &str = "kubePrism";
    /// The encryption of a volume changes. The value names the volume and its kinds of keys, such as `STATE=nodeID,tpm`.
    pub const DISK_ENCRYPTION: &str = "diskEncryption";
    /// A Kubernetes Node gets this name.
    pub const HOSTNAME: &str = "hostname";
    /// API servers no longer have to answer at this port, or at this endpoint.
    pub const CLOSED_PORT: &str = "closedPort";
    /// The firewall closes the Talos API to this pod network, in which Ichor runs.
    pub const CLOSED_TO_PODS: &str = "closedToPods";
    /// A machine has no address left in these subnets of etcd or the kubelet, such as `validSubnets=10.5.0.0/24`.
    pub const OUTSIDE_SUBNETS: &str = "outsideSubnets";
    /// Control planes may lack this virtual IP address of the endpoint.
    pub const WITHOUT_VIP: &str = "withoutVIP";
    /// Changes of the network or of the only API server are sent without try mode, because a reboot is needed, too. The value is their digest.
    pub const WITHOUT_TRY: &str = "withoutTry";
    /// The change that was sent at this time, and has failed, is sent once more.
    pub const TRY_AGAIN: &str = "tryAgain";
    /// What a restored machine has saved for its next boot is replaced by the configuration that it runs.
    pub const NEXT_BOOT: &str = "nextBoot";
    /// Machines lose their settings after all patches and storages from Git were deleted. The value is the time of that.
    pub const PRUNED: &str = "pruned";
    /// Machines may run this minor release of Talos, which follows the newest one that Ichor knows.
    pub const UNTESTED_TALOS: &str = "untestedTalos";
    /// The changes that do not fit into a status, by their number and a hash.
    pub const OTHER_SETTINGS: &str = "otherSettings";
    /// An upgrade changes the overlay of a machine, such as `rpi_generic to none`.
    pub const OVERLAY: &str = "overlay";
    /// An automatic upgrade removes this extension or kernel argument, or installs this image of unknown content.
    pub const REMOVE_FROM_IMAGE: &str = "removeFromImage";
    /// This Node is drained although no other one is healthy.
    pub const LAST_HEALTHY_NODE: &str = "lastHealthyNode";
    /// A drain begins although this `PodDisruptionBudget` allows no eviction.
    pub const CLOSED_BUDGET: &str = "closedBudget";
    /// A drain begins although its Node has the last replica of this claim of Longhorn.
    pub const LAST_REPLICA: &str = "lastReplica";
    /// The drain of a policy begins although `spec.drain` forbids the eviction of this Pod. It is still not evicted.
    pub const BLOCKING_POD: &str = "blockingPod";
    /// A rollout does not wait for this health code of Ceph.
    pub const CEPH_WARNING: &str = "cephWarning";
    /// The machine with this name reboots although a controller of Talos fails that its boot needs.
    pub const FAILING_CONTROLLER: &str = "failingController";

    /// Whether it confirms a finding of an operation, and not a change of a configuration.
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
        let (setting, value) = (json!(self.setting), json!(self.value));
        write!(f, "{{setting: {setting}, value: {value}}}")
    }
}

/// A change of a machine that requires an acceptance.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, KubeSchema)]
pub struct RiskyChange {
    /// The setting, as in spec.accept of the TalosCluster.
    #[schemars(length(max = 512))]
    pub setting: String,
    /// Its new value.
    #[schemars(length(max = 512))]
    pub value: String,
    /// The value that the machine runs, if it has one.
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
    /// The setting for spec.accept.
    #[schemars(length(max = 512))]
    pub setting: String,
    /// The value for spec.accept.
    #[schemars(length(max = 512))]
    pub value: String,
    /// What would happen, and the remedy.
    #[schemars(length(max = 1024))]
    pub message: String,
}

impl PreflightFinding {
    /// Returns the entry of `spec.accept` that confirms it.
    pub fn acceptance(&self) -> Acceptance {
        Acceptance::new(&self.setting, &self.value)
    }
}
