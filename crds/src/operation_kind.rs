//! The kinds of operations. Both a TalosOperation and the status of a TalosCluster use them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Kind of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum OperationKind {
    /// Upgrade Talos on every machine without an upgrade hold.
    TalosUpgrade,
    /// Upgrade Kubernetes, component by component.
    KubernetesUpgrade,
    /// Install, take over or upgrade Cilium.
    CiliumUpgrade,
    /// Restore the control plane from a snapshot of etcd.
    EtcdRestore,
    /// Replace a control plane machine.
    ReplaceControlPlane,
    /// Shut down the whole cluster.
    Shutdown,
    /// Reboot one machine.
    Reboot,
    /// Wipe one machine, which returns in maintenance mode and keeps its TalosMachine.
    Reset,
    /// Remove one machine from its cluster and wipe it.
    Remove,
    /// Power one machine off.
    PowerOff,
    /// Update the objects from the bootstrap manifests of Talos.
    ApplyManifests,
    /// Release the unused space in the database of each member of etcd.
    EtcdDefragment,
    /// Replace the CA of the Talos API, that of the Kubernetes API, or both.
    CaRotation,
}
