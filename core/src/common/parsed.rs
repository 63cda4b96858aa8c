//! Objects of the API server, as far as this version can decode them.
//!
//! A newer version may have stored a value that this one does not know. Such an object does not affect others
//! [isolate-undecodable-objects], and an unknown value never allows anything: the fields that can be read are used, and the others get
//! their most restrictive value.

use ichor_crds::{
    MachineReclaim, REQUEST_ID, REQUESTED_BY, REQUESTED_BY_UID, TalosCluster, TalosConfigPatch,
    TalosMachine, TalosOperation, TalosStorage,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::{Resource, ResourceExt};
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer};
use serde_json::{Value, json};
use std::borrow::Cow;
use std::ops::Deref;

/// An object that may have fields that this version cannot read.
#[derive(Clone, Debug, PartialEq)]
pub struct Parsed<K> {
    object: K,
    complete: bool,
    /// The request ID, after it was taken out of the annotations.
    request_id: Option<Box<str>>,
}

/// A kind whose objects can be read partially.
pub trait InPart: Resource<DynamicType = ()> + Clone + DeserializeOwned + Send + 'static {
    /// Returns the spec and the status to use in place of fields that cannot be read.
    fn unreadable() -> Value;
    /// How an object with unreadable fields is treated, for messages; empty if it makes no difference.
    const TREATED_AS: &'static str = "";
}

impl<K> Deref for Parsed<K> {
    type Target = K;

    fn deref(&self) -> &K {
        &self.object
    }
}

impl<K> From<K> for Parsed<K> {
    fn from(object: K) -> Self {
        Self {
            object,
            complete: true,
            request_id: None,
        }
    }
}

impl<K> Parsed<K> {
    /// Returns the object, also through the `Arc` in which a store keeps it.
    pub fn object(&self) -> &K {
        &self.object
    }

    /// Whether every field could be read.
    pub fn is_complete(&self) -> bool {
        self.complete
    }

    /// Returns the object if every field could be read.
    pub fn into_complete(self) -> Option<K> {
        self.complete.then_some(self.object)
    }
}

impl<K: InPart> Parsed<K> {
    /// Reads an object; `None` if even its name cannot be read.
    pub fn read(stored: &Value) -> Option<Self> {
        if let Ok(object) = K::deserialize(stored) {
            return Some(object.into());
        }
        Some(Self {
            object: in_part(stored)?,
            complete: false,
            request_id: None,
        })
    }

    /// Removes the annotations about the creator and the request, which no history reads, to save memory. [`Self::request_id`] still works.
    pub fn forget_requester(&mut self) {
        self.request_id = self.request_id().map(Box::from);
        self.meta_mut().annotations.take_if(|annotations| {
            for name in [REQUEST_ID, REQUESTED_BY, REQUESTED_BY_UID] {
                annotations.remove(name);
            }
            annotations.is_empty()
        });
    }

    /// Returns the ID of the last request that created the object or changed its spec.
    pub fn request_id(&self) -> Option<&str> {
        ichor_crds::request_id(self).or(self.request_id.as_deref())
    }

    /// Returns a text for error messages that explains the unreadable fields; empty if there are none.
    pub fn note(&self) -> String {
        if self.complete {
            return String::new();
        }
        let (kind, plural, name) = (K::kind(&()), K::plural(&()), self.name_any());
        let namespace = self.namespace().map(|namespace| format!(" -n {namespace}"));
        let namespace = namespace.unwrap_or_default();
        let treated_as: Cow<'_, str> = match K::TREATED_AS {
            "" => "".into(),
            it => format!(" and is treated as {it}").into(),
        };
        format!(
            "; {kind} {name:?} is stored in a form that this version of Ichor cannot read{treated_as}: upgrade Ichor, or correct it with kubectl edit {plural} {name}{namespace}"
        )
    }
}

/// Combines the fields that can be read with [`InPart::unreadable`] for the others.
fn in_part<K: InPart>(stored: &Value) -> Option<K> {
    let mut part = K::unreadable();
    part["metadata"] = json!({"name": stored["metadata"]["name"].as_str()?});
    for half in ["metadata", "spec", "status"] {
        for (key, value) in stored[half].as_object().into_iter().flatten() {
            let mut with = part.clone();
            with[half][key] = value.clone();
            if K::deserialize(&with).is_ok() {
                part = with;
            }
        }
    }
    K::deserialize(&part).ok()
}

impl<'de, K: InPart> Deserialize<'de> for Parsed<K> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let stored = Value::deserialize(deserializer)?;
        Self::read(&stored).ok_or_else(|| D::Error::custom("the object has no name"))
    }
}

impl<K: Resource<DynamicType = ()>> Resource for Parsed<K> {
    type DynamicType = ();
    type Scope = K::Scope;

    fn kind((): &()) -> Cow<'_, str> {
        K::kind(&())
    }

    fn group((): &()) -> Cow<'_, str> {
        K::group(&())
    }

    fn version((): &()) -> Cow<'_, str> {
        K::version(&())
    }

    fn plural((): &()) -> Cow<'_, str> {
        K::plural(&())
    }

    fn meta(&self) -> &ObjectMeta {
        self.object.meta()
    }

    fn meta_mut(&mut self) -> &mut ObjectMeta {
        self.object.meta_mut()
    }
}

impl InPart for TalosMachine {
    const TREATED_AS: &'static str = "approved";

    fn unreadable() -> Value {
        json!({"spec": {"approval": "Approved", "identity": {"uuid": ""}}})
    }
}

impl InPart for TalosOperation {
    const TREATED_AS: &'static str = "not finished";

    fn unreadable() -> Value {
        json!({"spec": {"clusterRef": {"name": ""}, "kind": "reboot"}})
    }
}

impl InPart for MachineReclaim {
    const TREATED_AS: &'static str = "not finished";

    fn unreadable() -> Value {
        json!({"spec": {"address": ""}})
    }
}

impl InPart for ichor_crds::TalosAccessRequest {
    fn unreadable() -> Value {
        json!({"spec": {"clusterRef": {"name": ""}, "role": "os:reader", "reason": "", "duration": "", "csr": ""}})
    }
}

impl InPart for TalosCluster {
    fn unreadable() -> Value {
        json!({"spec": {
            "endpoint": "", "talosVersion": "", "kubernetesVersion": "", "secretsBundleRef": {"name": ""},
            "kubernetesAccess": "bundle",
        }})
    }
}

impl InPart for TalosConfigPatch {
    fn unreadable() -> Value {
        json!({"spec": {"clusterRef": {"name": ""}, "patch": ""}})
    }
}

impl InPart for ichor_crds::TalosEtcdBackup {
    fn unreadable() -> Value {
        json!({"spec": {"clusterRef": {"name": ""}, "schedule": "", "destination": {}}})
    }
}

impl InPart for TalosStorage {
    fn unreadable() -> Value {
        json!({"spec": {"clusterRef": {"name": ""}, "volumes": []}})
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ichor_crds::{Approval, OperationPhase};

    fn read<K: InPart>(stored: &Value) -> Parsed<K> {
        Parsed::read(stored).expect("a part of it")
    }

    #[test]
    fn readable_fields_are_used_and_the_others_permit_least() {
        let stored = |approval: &str| {
            json!({
                "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosMachine",
                "metadata": {"name": "m-1", "namespace": "ichor-system"},
                "spec": {"approval": approval, "role": "witness", "hostname": "worker-7", "identity": {"uuid": "m-1"}},
                "status": {"stage": 7, "nodeName": "node-7"},
            })
        };
        for (approval, want) in [
            ("Approved", Approval::Approved),
            ("Pending", Approval::Pending),
            ("Quarantined", Approval::Approved),
        ] {
            let machine: Parsed<TalosMachine> = read(&stored(approval));
            assert_eq!(machine.spec.approval, want);
            assert_eq!(machine.spec.hostname.as_deref(), Some("worker-7"));
            let status = machine.status.clone().expect("a status");
            assert_eq!(status.node_name.as_deref(), Some("node-7"));
            assert!(!machine.is_complete() && machine.spec.role.is_none());
            assert!(machine.note().contains(
                "TalosMachine \"m-1\" is stored in a form that this version of Ichor cannot read and is treated as approved: upgrade Ichor, or correct it with kubectl edit talosmachines m-1"
            ));
        }
        let operation: Parsed<TalosOperation> = read(&json!({
            "metadata": {"name": "op-1"},
            "spec": {"clusterRef": {"name": "prod"}, "kind": "defragment"}, "status": {"phase": "Thinking"},
        }));
        assert_eq!(operation.spec.cluster_ref.name, "prod");
        let phase = operation.status.as_ref().map(|status| status.phase);
        assert_ne!(phase, Some(OperationPhase::Completed));
    }

    #[test]
    fn an_object_of_any_kind_can_be_read_by_its_name_alone() {
        let nothing = json!({"metadata": {"name": "x"}, "spec": "?", "status": []});
        assert!(!read::<TalosMachine>(&nothing).is_complete());
        assert!(!read::<TalosOperation>(&nothing).is_complete());
        assert!(!read::<MachineReclaim>(&nothing).is_complete());
        assert!(!read::<TalosCluster>(&nothing).is_complete());
        assert!(!read::<TalosConfigPatch>(&nothing).is_complete());
        assert!(!read::<TalosStorage>(&nothing).is_complete());
        assert!(Parsed::<TalosMachine>::read(&json!({"spec": 1})).is_none());
    }

    #[test]
    fn an_object_without_its_requester_keeps_the_request_id_and_other_annotations() {
        let id = "4c4c4544-0042-3510-8052-b4c04f463133";
        for (annotations, left) in [
            (json!({REQUEST_ID: id, REQUESTED_BY: "alice"}), None),
            (json!({REQUEST_ID: id, "other": "yes"}), Some(1)),
        ] {
            let stored = json!({"metadata": {"name": "a", "annotations": annotations}});
            let mut machine = Parsed::<TalosMachine>::read(&stored).expect("a name");
            machine.forget_requester();
            assert_eq!(machine.request_id(), Some(id));
            let annotations = machine.metadata.annotations.as_ref();
            assert_eq!(annotations.map(std::collections::BTreeMap::len), left);
        }
    }
}
