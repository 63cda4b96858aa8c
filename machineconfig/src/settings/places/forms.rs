//! Converts settings between the main document (`v1alpha1`) and the separate documents, such as
//! `KubeNetworkConfig`, that can replace its fields.
//!
//! Conversions go through the *canonical value* of a group of settings: the settings as the
//! separate document would have them, with all defaults filled in. The `complete_*` functions fill
//! in these defaults, so that equal settings have the same canonical value in both places.

use super::{Place, document_settings};
use crate::config::Config;
use crate::settings::trust::{decoded, encoded, is_same_pem};
use serde_json::{Value, json};

pub(super) const FLANNEL: &str = "KubeFlannelCNIConfig";

/// The type of a field's value, which decides how it is converted. The main document has PEM in
/// base64, and separate documents have PEM as text.
#[derive(Clone, Copy)]
pub(super) enum ValueType {
    /// A value that is the same in both places.
    Plain,
    /// A certificate, and on control planes its key.
    Authority,
    /// A list of certificates.
    Certificates,
    /// A private key.
    Key,
}

impl ValueType {
    /// Converts a value of the main document for a separate document.
    pub fn for_separate_document(self, value: &Value) -> Value {
        match self {
            Self::Plain => value.clone(),
            Self::Authority => decode_and_rename(value, &[("crt", "cert"), ("key", "key")]),
            Self::Certificates => items(value).map(|entry| decoded(&entry["crt"])).collect(),
            Self::Key => decode_and_rename(value, &[("key", "privateKey")]),
        }
    }

    /// Converts a value of a separate document for the main document.
    pub fn for_main_document(self, value: &Value) -> Value {
        let pem = |text: &Value| encoded(text.as_str().unwrap_or_default());
        match self {
            Self::Plain => value.clone(),
            Self::Authority => json!({"crt": pem(&value["cert"]), "key": pem(&value["key"])}),
            Self::Certificates => items(value)
                .map(|entry| json!({"crt": pem(entry)}))
                .collect(),
            Self::Key => json!({"key": pem(&value["privateKey"])}),
        }
    }
}

/// Decodes the named fields from base64, and renames them. Other fields are kept, so that two
/// values that differ in an unknown field never compare as equal.
fn decode_and_rename(value: &Value, names: &[(&str, &str)]) -> Value {
    let mut fields = value.as_object().cloned().unwrap_or_default();
    for (old, new) in names {
        if let Some(pem) = fields.remove(*old) {
            fields.insert((*new).to_owned(), decoded(&pem).map_or(pem, Value::from));
        }
    }
    fields.into()
}

/// Completes the canonical value of a CA. The document of a worker has no `issuingCA`, so the first
/// accepted CA takes that role. The issuing CA is removed from `acceptedCAs`, because it is always
/// accepted.
pub(super) fn complete_authority(canonical: &mut Value) {
    let mut accepted: Vec<Value> = items(&canonical["acceptedCAs"]).cloned().collect();
    if canonical["issuingCA"].is_null() {
        canonical["issuingCA"] = json!({"cert": accepted.first()});
    }
    let issuing = canonical["issuingCA"]["cert"].as_str().unwrap_or_default();
    accepted.retain(|other| {
        let is_issuing = other.as_str().is_some_and(|pem| is_same_pem(pem, issuing));
        !is_issuing
    });
    canonical["acceptedCAs"] = accepted.into();
    *canonical = without_empty(canonical.take());
}

/// Returns the document for a CA. Without a key, as on a worker, the issuing CA is written as the
/// first accepted CA.
pub(super) fn authority_document(canonical: &Value) -> Value {
    let issuing = &canonical["issuingCA"];
    if !issuing["key"].is_null() {
        return canonical.clone();
    }
    let all = std::iter::once(&issuing["cert"]).chain(items(&canonical["acceptedCAs"]));
    json!({"acceptedCAs": all.collect::<Vec<_>>()})
}

/// Completes the canonical value of the service account settings. The issuer defaults to the
/// endpoint, as it does in the main document. An audience that equals the issuer is the default,
/// and is removed.
pub(crate) fn complete_accounts(canonical: &mut Value, endpoint: Option<&str>) {
    if canonical["issuer"]["issuerURL"].is_null() {
        canonical["issuer"]["issuerURL"] = endpoint.into();
    }
    if canonical["accepted"]["audiences"] == json!([canonical["issuer"]["issuerURL"]]) {
        canonical["accepted"]["audiences"].take();
    }
    *canonical = without_empty(canonical.take());
}

/// Fills in Talos's defaults for the DNS domain, the pod network and the service network.
pub(super) fn add_default_networks(canonical: &mut Value) {
    for (field, default) in [
        ("dnsDomain", json!("cluster.local")),
        ("podSubnets", json!(["10.244.0.0/16"])),
        ("serviceSubnets", json!(["10.96.0.0/12"])),
    ] {
        if is_empty(&canonical[field]) {
            canonical[field] = default;
        }
    }
}

/// Completes the canonical value of the network settings with the default networks and the CNI.
///
/// With `cluster.network`, Talos installs Flannel unless that field names another CNI. With a
/// `KubeNetworkConfig`, Talos installs Flannel only if there is also a document for Flannel.
pub(super) fn complete_network(canonical: &mut Value, config: &Config, place: Place) {
    add_default_networks(canonical);
    let flannel = config
        .documents
        .iter()
        .find(|document| document.kind() == FLANNEL);
    canonical["cni"] = match (place, flannel.map(document_settings)) {
        (Place::Fields, None) if canonical["cni"].is_null() => default_cni(),
        (Place::Fields, None) => canonical["cni"].take(),
        (Place::Document, None) if config.is_worker() => Value::Null,
        (Place::Document, None) => json!({"name": "none"}),
        (Place::Document, Some(flannel)) if flannel == default_flannel() => default_cni(),
        // Only a separate document can express these settings of Flannel. They become part of the
        // canonical value, so that a move that would lose them is refused.
        (Place::Fields | Place::Document, Some(flannel)) => {
            json!({"field": canonical["cni"], FLANNEL: flannel})
        }
    };
}

/// Returns the value for `cluster.network`. Settings that exist only in the separate documents are
/// left out.
pub(super) fn network_fields(canonical: &Value) -> Value {
    let mut fields = json!({});
    for field in ["dnsDomain", "podSubnets", "serviceSubnets"] {
        fields[field] = canonical[field].clone();
    }
    if canonical["cni"]["name"].is_string() && canonical["cni"] != default_cni() {
        fields["cni"] = canonical["cni"].clone();
    }
    fields
}

/// Returns the body of the `KubeNetworkConfig`, followed by the body of Flannel's document if a
/// control plane uses the default CNI.
pub(super) fn network_documents(canonical: &Value, config: &Config) -> Vec<Value> {
    let mut network = canonical.clone();
    // A `KubeNetworkConfig` has no field for the CNI.
    let cni = network["cni"].take();
    let has_flannel = cni == default_cni() && !config.is_worker();
    let mut documents = vec![without_empty(network)];
    documents.extend(has_flannel.then(default_flannel));
    documents
}

fn default_cni() -> Value {
    json!({"name": "flannel"})
}

fn default_flannel() -> Value {
    json!({"backendType": "vxlan", "backendPort": 4789})
}

/// Removes the fields that are null or empty.
pub(super) fn without_empty(mut value: Value) -> Value {
    if let Value::Object(fields) = &mut value {
        fields.retain(|_, field| {
            *field = without_empty(field.take());
            !is_empty(field)
        });
    }
    value
}

/// Returns a copy without white space in PEM texts, so that line breaks do not affect a comparison.
pub(super) fn without_pem_whitespace(value: &Value) -> Value {
    match value {
        Value::String(text) if text.contains("-----BEGIN ") => {
            text.split_ascii_whitespace().collect::<String>().into()
        }
        Value::Array(items) => items.iter().map(without_pem_whitespace).collect(),
        Value::Object(fields) => fields
            .iter()
            .map(|(name, field)| (name.clone(), without_pem_whitespace(field)))
            .collect(),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => value.clone(),
    }
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn is_empty(value: &Value) -> bool {
    [Value::Null, json!(""), json!([]), json!({})].contains(value)
}
