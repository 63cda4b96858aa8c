//! Keys by which reconcilers find objects, in addition to their names.

use ichor_core::InPart;
use ichor_core::last_change::pending_blocker;
use ichor_core::machines::{addresses, change::gate::concerns_others};
use ichor_crds::{
    LocalReference, MachineIdentity, MachineReclaim, MachineRole, NodeAddress, Selectable,
    StatusFormat, SystemUuid, TalosAccessRequest, TalosCluster, TalosConfigPatch, TalosMachine,
    TalosOperation, TalosStorage, node_name,
};
use k8s_openapi::NamespaceResourceScope;
use kube::{CustomResourceExt, Resource};
use serde::Serialize;
use std::fmt::Debug;

/// A kind of object that a store can hold.
pub trait Kind:
    InPart
    + Resource<Scope = NamespaceResourceScope>
    + CustomResourceExt
    + Selectable
    + Serialize
    + Debug
    + Sync
{
    /// The kind in lower case, for logs and metrics.
    const NAME: &'static str;
    /// Whether the store keeps the annotations about the requester.
    const KEEPS_REQUESTER: bool = true;

    /// Returns the keys of the object.
    fn keys(&self) -> Vec<Key> {
        Vec::new()
    }

    /// Returns the object without the fields that no rule of admission reads; `None` if it has none of them.
    fn reduced(&self) -> Option<Self> {
        None
    }

    /// Whether the status was migrated when it was read, and has yet to be written [migrate-on-read].
    fn is_migrated(&self) -> bool {
        false
    }

    /// Sets the fields of the status that only repeat other parts of the object, before the status is written.
    fn derive_status(&mut self) {}
}

/// A key. An object may have several keys, and several objects may have the same key.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Key {
    /// Name of the TalosCluster that it belongs to.
    Cluster(String),
    /// The same, for control planes. There are only a few, but a cluster may have thousands of machines.
    ControlPlane(String),
    /// The same, for machines whose change may hold others.
    Unsettled(String),
    /// The same, for machines whose pending change is blocked.
    Blocked(String),
    /// SMBIOS UUID of the machine. Both byte orders of a UUID give the same key.
    Uuid(SystemUuid),
    /// An address of the machine.
    Address(NodeAddress),
    /// Name of the machine's Kubernetes Node, from its host name or as last seen.
    Node(String),
}

impl Key {
    /// Returns the key for the UUID of a machine; `None` if it has no UUID.
    pub fn uuid(identity: &MachineIdentity) -> Option<Self> {
        let uuid = identity.system_uuid()?;
        Some(Self::Uuid(uuid.min(uuid.swapped())))
    }

    fn cluster(reference: Option<&LocalReference>) -> Option<Self> {
        reference.map(|cluster| Self::Cluster(cluster.name.clone()))
    }
}

impl Kind for TalosCluster {
    const NAME: &'static str = "taloscluster";

    fn is_migrated(&self) -> bool {
        self.status.as_ref().map(|status| status.format) == Some(StatusFormat::Migrated)
    }
}

impl Kind for TalosAccessRequest {
    const NAME: &'static str = "talosaccessrequest";
}

impl Kind for ichor_crds::TalosEtcdBackup {
    const NAME: &'static str = "talosetcdbackup";
}

impl Kind for TalosOperation {
    const NAME: &'static str = "talosoperation";

    fn derive_status(&mut self) {
        let word = ichor_core::overview::operation::word(self);
        if let Some(status) = &mut self.status {
            status.state = Some(word.to_owned());
        }
    }

    fn is_migrated(&self) -> bool {
        self.status.as_ref().map(|status| status.format) == Some(StatusFormat::Migrated)
    }
}

impl Kind for TalosConfigPatch {
    const NAME: &'static str = "talosconfigpatch";
}

impl Kind for TalosStorage {
    const NAME: &'static str = "talosstorage";
}

impl Kind for TalosMachine {
    const NAME: &'static str = "talosmachine";
    // There may be thousands of machines, and no rule reads who created them.
    const KEEPS_REQUESTER: bool = false;

    fn is_migrated(&self) -> bool {
        self.status.as_ref().map(|status| status.format) == Some(StatusFormat::Migrated)
    }

    fn keys(&self) -> Vec<Key> {
        let spec = &self.spec;
        let cluster = spec.cluster_ref.as_ref();
        let is_control_plane = spec.role == Some(MachineRole::ControlPlane);
        let control_plane = cluster.filter(|_| is_control_plane);
        let unsettled = cluster.filter(|_| concerns_others(self));
        let blocked = cluster.filter(|_| pending_blocker(self).is_some());
        let status = self.status.as_ref();
        let dialled = self.dial_endpoint().and_then(|text| text.parse().ok());
        let keys = [
            Key::cluster(cluster),
            control_plane.map(|cluster| Key::ControlPlane(cluster.name.clone())),
            unsettled.map(|cluster| Key::Unsettled(cluster.name.clone())),
            blocked.map(|cluster| Key::Blocked(cluster.name.clone())),
            Key::uuid(&spec.identity),
            spec.hostname.as_deref().and_then(node_name).map(Key::Node),
            status.and_then(|it| it.node_name.clone()).map(Key::Node),
            dialled.map(Key::Address),
        ];
        let addresses = addresses(self).map(Key::Address);
        keys.into_iter().flatten().chain(addresses).collect()
    }

    fn reduced(&self) -> Option<Self> {
        let mut machine = self.clone();
        machine.status.as_mut()?.hardware.take()?;
        Some(machine)
    }
}

impl Kind for MachineReclaim {
    const NAME: &'static str = "machinereclaim";

    fn keys(&self) -> Vec<Key> {
        let status = self.status.as_ref();
        let seen = status.and_then(|status| status.inspection.as_ref());
        let keys = [
            Key::cluster(self.spec.cluster_ref.as_ref()),
            seen.and_then(|seen| Key::uuid(&seen.identity)),
            self.spec.address.parse().ok().map(Key::Address),
        ];
        keys.into_iter().flatten().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// Admission compares new machines with these values, too.
    #[test]
    fn a_machine_is_found_by_what_was_last_seen() {
        let machine = json!({
            "metadata": {"name": "a"},
            "spec": {"approval": "Approved", "identity": {"uuid": "a"}, "endpoint": "10.5.0.7", "hostname": "worker-7.example.com"},
            "status": {"observedEndpoint": "10.5.0.8", "observedEndpointFor": "10.5.0.7", "nodeName": "node-7"},
        });
        let machine: TalosMachine = serde_json::from_value(machine).expect("a machine");
        let keys = machine.keys();
        let address = |text: &str| Key::Address(text.parse().expect("an address"));
        let node = |name: &str| Key::Node(name.to_owned());
        for key in [
            address("10.5.0.7"),
            address("10.5.0.8"),
            node("worker-7"),
            node("node-7"),
        ] {
            assert!(keys.contains(&key), "{key:?}");
        }
    }
}
