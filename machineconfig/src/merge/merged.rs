//! Lists the fields that Talos's patcher replaces, but that Ichor merges [patch-like-talos].
//!
//! Stored patches rely on the merge. For example, an authentication patch with only `jwt` keeps the
//! default for `anonymous`. Without that default, Kubernetes would allow anonymous requests on
//! every path. So Ichor can adopt Talos's behavior only with a new contract
//! [same-input-same-bytes]. A write that makes Ichor merge the values of two patches is refused:
//! see [`crate::merge_conflicts`].

use crate::config::{Config, Document};
use serde_json::Value;

/// The merged fields, each with the kind of its document. They have the tag `merge:"replace"` in
/// `pkg/machinery/config/types` of Talos v1.14.0-rc.1.
const MERGED_FIELDS: [(&str, &str); 7] = [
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
pub struct MergedField<'a> {
    /// The kind of the field's document, followed by the document's name if it has one.
    pub document: String,
    /// The name of the field.
    pub name: &'static str,
    value: &'a Value,
}

impl Config {
    /// Returns the fields that Talos's patcher would replace, and that Ichor merges.
    pub fn merged_fields(&self) -> Vec<MergedField<'_>> {
        self.documents()
            .iter()
            .flat_map(fields_in_document)
            .collect()
    }
}

/// Returns the merged fields of one document. Empty fields are left out, because Talos replaces
/// nothing with an empty value.
pub(crate) fn fields_in_document(document: &Document) -> impl Iterator<Item = MergedField<'_>> {
    let fields_of_kind = MERGED_FIELDS
        .into_iter()
        .filter(|(kind, _)| *kind == document.kind());
    fields_of_kind.filter_map(|(_, name)| {
        let value = document.value().get(name)?;
        let is_empty = value.is_null() || value.as_object().is_some_and(serde_json::Map::is_empty);
        (!is_empty).then(|| MergedField {
            document: document.id.to_string(),
            name,
            value,
        })
    })
}
