//! The fields that Talos's patcher replaces, and that Ichor merges [patch-like-talos].
//!
//! Stored patches rely on the merge: one with only `jwt` keeps `anonymous`, without which Kubernetes would allow anonymous requests on every
//! path. So the difference can end only with a new contract [same-input-same-bytes].

use crate::config::{Config, Document};
use serde_json::Value;

/// The kinds and their fields, which have the tag `merge:"replace"` in `pkg/machinery/config/types` of v1.14.0-rc.1.
const FIELDS: [(&str, &str); 7] = [
    ("BGPInstanceConfig", "advertise"),
    ("BGPInstanceConfig", "importRoutes"),
    ("BGPInstanceConfig", "neighbors"),
    ("CRIBaseRuntimeSpecConfig", "overrides"),
    ("KubeAuthenticationConfig", "configuration"),
    ("KubeCredentialProviderConfig", "configuration"),
    ("KubeStaticPodConfig", "pod"),
];

/// A field that Ichor merges, with its value. There is no `Debug`, because the value may be secret.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct MergedField<'a> {
    /// The kind of its document, and the name if it has one.
    pub document: String,
    /// The name of the field.
    pub name: &'static str,
    value: &'a Value,
}

impl Config {
    /// Returns the fields that Talos's patcher would replace, and that Ichor merges.
    pub fn merged_fields(&self) -> Vec<MergedField<'_>> {
        self.documents().iter().flat_map(of_document).collect()
    }
}

/// Returns those of one document. An empty value replaces nothing in Talos.
pub(crate) fn of_document(document: &Document) -> impl Iterator<Item = MergedField<'_>> {
    let own = FIELDS
        .into_iter()
        .filter(|(kind, _)| *kind == document.kind());
    own.filter_map(|(_, name)| {
        let value = document.value().get(name)?;
        let is_empty = value.is_null() || value.as_object().is_some_and(serde_json::Map::is_empty);
        (!is_empty).then(|| MergedField {
            document: document.id.to_string(),
            name,
            value,
        })
    })
}
