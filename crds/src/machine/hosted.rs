//! What Talos itself runs on a machine, beside Kubernetes.

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

/// The virtual machines and Talos containers that the configuration of a machine declares. A drain moves neither.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct Hosted {
    /// Names of the virtual machines.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(max = 160)))]
    pub virtual_machines: Vec<String>,
    /// Names of the Talos containers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(max = 160)))]
    pub containers: Vec<String>,
    /// Disks of virtual machines that a wipe of the machine destroys, as vm:NAME/DISK.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(max = 160)))]
    pub lost_in_wipe: Vec<String>,
}
