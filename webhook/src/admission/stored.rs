//! An object in a review, of which only the required parts are decoded.

use crate::request::Origin;
use ichor_core::common::applied::{CLIENT_SIDE_APPLY, LAST_APPLIED, is_applied};
use ichor_core::common::requester::CONTROLLER_MANAGER;
use ichor_core::config::target::blank;
use ichor_core::git::tools::{Tool, is_ichor};
use ichor_crds::REQUESTED_BY;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ManagedFieldsEntry, ObjectMeta};
use kube::core::DynamicObject;
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::Value;
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, HashSet};

/// The limit of the API server for all annotations of an object.
const ANNOTATIONS_MAX: usize = 256 << 10;
/// The prefix of Ichor's annotations.
const ICHOR_PREFIX: &str = "ichor.maesh.dev/";

/// The object. Spec and status are still text.
#[derive(Debug, Default, Deserialize)]
pub(crate) struct Stored<'a> {
    #[serde(borrow, default)]
    metadata: Metadata<'a>,
    #[serde(borrow, default)]
    spec: Option<&'a RawValue>,
    #[serde(borrow, default)]
    status: Option<&'a RawValue>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Metadata<'a> {
    #[serde(default)]
    name: Box<str>,
    #[serde(default)]
    annotations: Option<BTreeMap<String, String>>,
    #[serde(borrow, default)]
    labels: Option<&'a RawValue>,
    #[serde(borrow, default)]
    managed_fields: Option<&'a RawValue>,
    #[serde(default)]
    owner_references: Option<Vec<Owner>>,
}

/// The target of an owner reference. The flags `controller` and `blockOwnerDeletion` do not affect when the garbage
/// collector deletes the object, and the garbage collector itself clears the latter.
#[derive(Debug, Default, PartialEq, Eq, Hash, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Owner {
    api_version: String,
    kind: String,
    name: String,
    uid: String,
}

impl<'a> Stored<'a> {
    pub(crate) fn decode(text: &'a RawValue) -> Result<Self, serde_json::Error> {
        serde_json::from_str(text.get())
    }

    pub(crate) fn name(&self) -> &str {
        &self.metadata.name
    }

    /// The annotations; `None` if the object has no map of annotations.
    pub(crate) fn annotations(&self) -> Option<&BTreeMap<String, String>> {
        self.metadata.annotations.as_ref()
    }

    pub(crate) fn annotation(&self, key: &str) -> Option<&str> {
        self.annotations()?.get(key).map(String::as_str)
    }

    /// The annotations with the prefix of Ichor.
    pub(crate) fn ichor_annotations(&self) -> BTreeMap<String, String> {
        let all = self.annotations().into_iter().flatten();
        all.filter(|(key, _)| key.starts_with(ICHOR_PREFIX))
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect()
    }

    /// Whether the caller has sent an annotation that admission writes, as a backup or an export has it. The API server
    /// records the fields of the caller before the mutating webhook adds its own.
    ///
    /// No export has a null field. If the file that this request applies has one, a person has edited it.
    pub(crate) fn is_exported(&self) -> bool {
        let field = format!("\"f:{REQUESTED_BY}\"");
        let managers = self.metadata.managed_fields;
        if !managers.is_some_and(|it| it.get().contains(&field)) {
            return false;
        }
        let is_applied = self.managers().iter().any(|manager| {
            manager.name.as_deref() == Some(CLIENT_SIDE_APPLY)
                && manager.annotations().any(|key| key == REQUESTED_BY)
        });
        let file: Value = serde_json::from_str(self.annotation(LAST_APPLIED).unwrap_or_default())
            .unwrap_or_default();
        !(is_applied && has_null(&file["spec"]))
    }

    pub(crate) fn labels(&self) -> BTreeMap<String, String> {
        let labels = self.metadata.labels.map(RawValue::get);
        let labels = labels.and_then(|text| serde_json::from_str(text).ok());
        labels.unwrap_or_default()
    }

    /// Whether both objects have the same labels. The API server writes them in the order of their keys.
    pub(crate) fn same_labels(&self, other: &Self) -> bool {
        let [mine, theirs] = [self, other].map(|it| it.metadata.labels.map_or("{}", RawValue::get));
        mine == theirs
    }

    pub(crate) fn spec<T: DeserializeOwned>(&self) -> Result<T, serde_json::Error> {
        serde_json::from_str(self.spec.map_or("{}", RawValue::get))
    }

    /// The status; the default if the controller has not written one.
    pub(crate) fn status<T: DeserializeOwned + Default>(&self) -> Result<T, serde_json::Error> {
        self.status
            .map_or_else(|| Ok(T::default()), |text| serde_json::from_str(text.get()))
    }

    /// Whether it has an owner reference to an object to which `old` has none.
    pub(crate) fn adds_owner(&self, old: Option<&Self>) -> bool {
        let old = old.and_then(|old| old.metadata.owner_references.as_deref());
        let known: HashSet<&Owner> = old.unwrap_or_default().iter().collect();
        let mut owners = self.metadata.owner_references.iter().flatten();
        owners.any(|owner| !known.contains(owner))
    }

    /// Whether both specs are equal, including fields that this version does not know: it must not ignore changes of
    /// fields that a newer version added.
    pub(crate) fn same_spec(&self, other: &Self) -> bool {
        let (mine, theirs) = (self.spec.map(RawValue::get), other.spec.map(RawValue::get));
        if mine == theirs {
            return true;
        }
        let value = |text: Option<&str>| serde_json::from_str::<Value>(text.unwrap_or("null"));
        matches!((value(mine), value(theirs)), (Ok(a), Ok(b)) if a == b)
    }

    /// The annotations of Ichor that come from an applied file, which sets them again on every apply.
    pub(crate) fn applied(&self) -> BTreeSet<String> {
        let file = self.annotation(LAST_APPLIED).unwrap_or_default();
        let file: Applied = serde_json::from_str(file).unwrap_or_default();
        let mut keys: BTreeSet<String> = file.metadata.annotations.into_keys().collect();
        let (appliers, others): (Vec<_>, Vec<_>) = self
            .managers()
            .into_iter()
            .partition(Manager::applies_files);
        // The last applied file may still have an annotation that a person has now set by hand.
        for key in others.iter().flat_map(Manager::annotations) {
            keys.remove(key);
        }
        keys.extend(
            appliers
                .iter()
                .flat_map(Manager::annotations)
                .map(str::to_owned),
        );
        keys.retain(|key| key.starts_with(ICHOR_PREFIX));
        keys
    }

    /// The paths of the fields without content, in the spec and in the applied file.
    pub(crate) fn blank_fields(&self) -> Vec<String> {
        let spec = self.spec.map_or("{}", RawValue::get);
        let file = self.annotation(LAST_APPLIED);
        let file = file
            .filter(|it| it.len() <= ANNOTATIONS_MAX)
            .unwrap_or_default();
        // Few objects have any, and searching is much faster than decoding.
        let may_have_blanks = |text: &str| ["null", "[]", "{}"].iter().any(|it| text.contains(it));
        if !may_have_blanks(spec) && !file.contains("null") {
            return Vec::new();
        }
        let spec: Value = serde_json::from_str(spec).unwrap_or_default();
        let file: Value = serde_json::from_str(file).unwrap_or_default();
        let mut applied = file.get("spec").map_or_default(blank::fields);
        // The file is outdated if somebody has filled the field in another way.
        applied.retain(|path| blank::is_absent(&spec, path));
        // The file names the field itself, and the spec only its emptied parent.
        let mut stored = blank::fields(&spec);
        stored.retain(|path| !applied.iter().any(|it| it.starts_with(path)));
        applied.extend(stored);
        applied
    }

    /// The paths of the targets of a new object that are `{}`, if its client would not show a blank field in them.
    ///
    /// Server-side apply rejects such a field, client-side apply shows it in an annotation, and Ichor's programs send
    /// none. From other clients, such as `kubectl create`, a list that is commented out leaves only its empty target.
    pub(crate) fn emptied_targets(&self) -> Vec<String> {
        let hides_blanks = |manager: &Manager<'_>| {
            manager.operation == "Update" && !manager.name.as_deref().is_some_and(is_ichor)
        };
        let has_empty_map = self.spec.is_some_and(|spec| spec.get().contains("{}"));
        if !has_empty_map
            || self.annotation(LAST_APPLIED).is_some()
            || !self.managers().iter().any(hides_blanks)
        {
            return Vec::new();
        }
        blank::empty_targets(&self.spec().unwrap_or_default())
    }

    /// The time of the last change. For a new object, it is the time of the request: the API server writes it before it
    /// calls the webhooks, and sets `creationTimestamp` afterwards.
    pub(crate) fn changed_at(&self) -> Option<Timestamp> {
        let managers = self.managers().into_iter();
        managers.filter_map(|manager| manager.time).max()
    }

    /// Whether the object comes from Git or from another applied file.
    pub(crate) fn origin(&self) -> Origin {
        let entries = self.managers().into_iter().map(|entry| ManagedFieldsEntry {
            manager: entry.name,
            operation: Some(entry.operation.into_owned()),
            ..ManagedFieldsEntry::default()
        });
        let object = DynamicObject {
            types: None,
            metadata: ObjectMeta {
                labels: Some(self.labels()),
                annotations: self.annotations().cloned(),
                managed_fields: Some(entries.collect()),
                ..ObjectMeta::default()
            },
            data: Value::Null,
        };
        let managers = object
            .metadata
            .managed_fields
            .as_deref()
            .unwrap_or_default();
        let has_other_manager = managers
            .iter()
            .any(|entry| entry.manager.as_deref() != Some(CONTROLLER_MANAGER));
        // The manager comes first, because another webhook may have added the labels of a tool.
        if !managers.is_empty() && !has_other_manager {
            Origin::Controller
        } else if Tool::of(&object.metadata).is_some() {
            Origin::Git
        } else if is_applied(&object) {
            Origin::AppliedFile
        } else if managers.is_empty() {
            Origin::Controller
        } else {
            Origin::Command
        }
    }

    /// The entries of the managed fields.
    pub(crate) fn managed_fields(&self) -> Vec<Value> {
        let entries = self.metadata.managed_fields.map_or("[]", RawValue::get);
        serde_json::from_str(entries).unwrap_or_default()
    }

    fn managers(&self) -> Vec<Manager<'_>> {
        let managers = self.metadata.managed_fields.map_or("[]", RawValue::get);
        serde_json::from_str(managers).unwrap_or_default()
    }
}

fn has_null(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Array(items) => items.iter().any(has_null),
        Value::Object(fields) => fields.values().any(has_null),
        Value::Bool(_) | Value::Number(_) | Value::String(_) => false,
    }
}

/// The part of the applied file that is used here.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Applied {
    metadata: AppliedMetadata,
}

#[derive(Default, Deserialize)]
#[serde(default)]
#[allow(clippy::zero_sized_map_values, reason = "its keys are a set")]
struct AppliedMetadata {
    annotations: BTreeMap<String, IgnoredAny>,
}

/// The part of a managed fields entry that is used here.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Manager<'a> {
    #[serde(rename = "manager")]
    name: Option<String>,
    #[serde(borrow)]
    operation: Cow<'a, str>,
    time: Option<Timestamp>,
    #[serde(rename = "fieldsV1")]
    fields: Fields,
}

impl Manager<'_> {
    /// The keys of the annotations that it owns.
    fn annotations(&self) -> impl Iterator<Item = &str> {
        let fields = self.fields.metadata.annotations.keys();
        fields.filter_map(|key| key.strip_prefix("f:"))
    }

    /// Whether it is known to apply files. Any other program may set an annotation once, like `kubectl annotate`.
    fn applies_files(&self) -> bool {
        let name = self.name.as_deref().unwrap_or_default();
        self.operation == "Apply"
            || [CLIENT_SIDE_APPLY, "helm"].contains(&name)
            || Tool::of_manager(name).is_some()
            || self.annotations().any(|key| key == LAST_APPLIED)
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Fields {
    #[serde(rename = "f:metadata")]
    metadata: FieldsOfMetadata,
}

#[derive(Default, Deserialize)]
#[serde(default)]
#[allow(clippy::zero_sized_map_values, reason = "its keys are a set")]
struct FieldsOfMetadata {
    #[serde(rename = "f:annotations")]
    annotations: BTreeMap<String, IgnoredAny>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn annotations_of_applied_files_are_recognized() {
        let key = "ichor.maesh.dev/retry";
        let file = json!({"metadata": {"annotations": {key: "true"}}}).to_string();
        let fields = json!({"f:metadata": {"f:annotations": {"f:ichor.maesh.dev/retry": {}}}});
        for (metadata, want) in [
            (json!({"annotations": {key: "true"}}), false),
            (
                json!({"annotations": {key: "true", LAST_APPLIED: file}}),
                true,
            ),
            (
                json!({"annotations": {key: "true", LAST_APPLIED: "{}"}}),
                false,
            ),
            (
                json!({"managedFields": [{"operation": "Apply", "fieldsV1": fields}]}),
                true,
            ),
            (
                json!({"managedFields": [{"operation": "Update", "fieldsV1": fields}]}),
                false,
            ),
            (
                json!({"managedFields": [{"manager": "helm", "operation": "Update", "fieldsV1": fields}]}),
                true,
            ),
            (
                json!({
                    "annotations": {key: "true", LAST_APPLIED: file},
                    "managedFields": [{"manager": "kubectl-annotate", "operation": "Update", "fieldsV1": fields}],
                }),
                false,
            ),
            (json!({"managedFields": "?"}), false),
        ] {
            let text = json!({"metadata": metadata}).to_string();
            let stored: Stored<'_> = serde_json::from_str(&text).expect("an object");
            assert_eq!(stored.applied().contains(key), want, "{text}");
        }
    }
}
