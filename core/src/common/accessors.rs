//! Short ways to read the statuses of Ichor's objects. An object without a status has none of these
//! values.

use ichor_crds::{
    BootImage, EtcdDatabase, Hardware, MachineOperationStatus, MachineReclaim, MachineRole,
    OperationPhase, TalosCluster, TalosMachine, TalosOperation,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use k8s_openapi::jiff::Timestamp;

/// An object whose status has conditions.
pub trait HasConditions {
    /// Returns `status.conditions`.
    fn conditions(&self) -> &[Condition];

    /// Returns the condition of a type.
    fn condition(&self, kind: &str) -> Option<&Condition> {
        self.conditions()
            .iter()
            .find(|condition| condition.type_ == kind)
    }
}

impl HasConditions for TalosMachine {
    fn conditions(&self) -> &[Condition] {
        self.status
            .as_ref()
            .map_or(&[], |status| &status.conditions)
    }
}

impl HasConditions for TalosCluster {
    fn conditions(&self) -> &[Condition] {
        self.status
            .as_ref()
            .map_or(&[], |status| &status.conditions)
    }
}

impl HasConditions for TalosOperation {
    fn conditions(&self) -> &[Condition] {
        self.status
            .as_ref()
            .map_or(&[], |status| &status.conditions)
    }
}

impl HasConditions for MachineReclaim {
    fn conditions(&self) -> &[Condition] {
        self.status
            .as_ref()
            .map_or(&[], |status| &status.conditions)
    }
}

/// Reads a TalosMachine.
pub trait MachineExt {
    /// Whether `spec.role` is `controlplane`.
    fn is_control_plane(&self) -> bool;
    /// Returns `status.stage`.
    fn stage(&self) -> Option<&str>;
    /// Returns `status.bootID`.
    fn boot_id(&self) -> Option<&str>;
    /// Returns `status.nodeName`.
    fn node_name(&self) -> Option<&str>;
    /// Returns `status.talosVersion`.
    fn talos_version(&self) -> Option<&str>;
    /// Returns `status.kubernetesVersion`.
    fn kubernetes_version(&self) -> Option<&str>;
    /// Returns `status.configHash`, the hash of the rendered configuration.
    fn config_hash(&self) -> Option<&str>;
    /// Returns `status.appliedHash`, the hash of the configuration that the machine has got.
    fn applied_hash(&self) -> Option<&str>;
    /// Returns `status.appliedAt`.
    fn applied_at(&self) -> Option<Timestamp>;
    /// Returns `status.runningImage`.
    fn running_image(&self) -> Option<&BootImage>;
    /// Returns `status.hardware`.
    fn hardware(&self) -> Option<&Hardware>;
    /// Returns `status.etcd`.
    fn etcd_database(&self) -> Option<&EtcdDatabase>;
}

impl MachineExt for TalosMachine {
    fn is_control_plane(&self) -> bool {
        self.spec.role == Some(MachineRole::ControlPlane)
    }

    fn stage(&self) -> Option<&str> {
        self.status.as_ref()?.stage.as_deref()
    }

    fn boot_id(&self) -> Option<&str> {
        self.status.as_ref()?.boot_id.as_deref()
    }

    fn node_name(&self) -> Option<&str> {
        self.status.as_ref()?.node_name.as_deref()
    }

    fn talos_version(&self) -> Option<&str> {
        self.status.as_ref()?.talos_version.as_deref()
    }

    fn kubernetes_version(&self) -> Option<&str> {
        self.status.as_ref()?.kubernetes_version.as_deref()
    }

    fn config_hash(&self) -> Option<&str> {
        self.status.as_ref()?.config_hash.as_deref()
    }

    fn applied_hash(&self) -> Option<&str> {
        self.status.as_ref()?.applied_hash.as_deref()
    }

    fn applied_at(&self) -> Option<Timestamp> {
        Some(self.status.as_ref()?.applied_at.as_ref()?.0)
    }

    fn running_image(&self) -> Option<&BootImage> {
        self.status.as_ref()?.running_image.as_deref()
    }

    fn hardware(&self) -> Option<&Hardware> {
        self.status.as_ref()?.hardware.as_ref()
    }

    fn etcd_database(&self) -> Option<&EtcdDatabase> {
        self.status.as_ref()?.etcd.as_deref()
    }
}

/// Reads a TalosOperation.
pub trait OperationExt {
    /// Returns `status.phase`.
    fn phase(&self) -> Option<OperationPhase>;
    /// Returns `status.machines`, which has an entry for each machine of the operation.
    fn entries(&self) -> &[MachineOperationStatus];
    /// Returns `status.failureReason`.
    fn failure_reason(&self) -> Option<&str>;
    /// Returns the host name of the control plane that a replacement removes.
    fn replaced_hostname(&self) -> Option<&str>;
}

impl OperationExt for TalosOperation {
    fn phase(&self) -> Option<OperationPhase> {
        Some(self.status.as_ref()?.phase)
    }

    fn entries(&self) -> &[MachineOperationStatus] {
        self.status.as_ref().map_or(&[], |status| &status.machines)
    }

    fn replaced_hostname(&self) -> Option<&str> {
        self.status.as_ref()?.replaced_hostname.as_deref()
    }

    fn failure_reason(&self) -> Option<&str> {
        self.status.as_ref()?.failure_reason.as_deref()
    }
}

/// Returns `status.wait.reason`. An operation that has failed does not wait.
pub(crate) fn waiting_reason(operation: &TalosOperation) -> Option<&str> {
    Some(&operation.status.as_ref()?.wait.as_ref()?.reason)
}
