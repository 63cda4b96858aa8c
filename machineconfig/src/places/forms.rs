//! Converts values between the old fields of the main document and the separate documents, and
//! fills in the defaults that each form implies.

use super::{Place, settings};
use crate::config::Config;
use crate::trust::{decoded, encoded, is_same_pem};
use serde_json::{Value, json};

pub(super) const FLANNEL: &str = "KubeFlannelCNIConfig";

/// The type of a field's value, which decides how it is converted. The main document has PEM in
/// base64, and separate documents have PEM as text.
#[derive(Clone, Copy)]
pub(super) enum Form {
    /// A value that is the same in both places.
    Plain,
    /// A certificate, and on control planes its key.
    Authority,
    /// A list of certificates.
    Certificates,
    /// A private key.
    Key,
}

impl Form {
    /// Converts a value of the main document for a separate document.
    pub fn for_document(self, value: &Value) -> Value {
        match self {
            Self::Plain => value.clone(),
            Self::Authority => decode_and_rename(value, &[("crt", "cert"), ("key", "key")]),
            Self::Certificates => items(value).map(|entry| decoded(&entry["crt"])).collect(),
            Self::Key => decode_and_rename(value, &[("key", "privateKey")]),
        }
    }

    /// Converts a value of a separate document for the main document.
    pub fn for_fields(self, value: &Value) -> Value {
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

/// Normalizes the meaning of a CA. The document of a worker has no `issuingCA`, so the first
/// accepted CA takes that role. The issuing CA is removed from `acceptedCAs`, because it is always
/// accepted.
pub(super) fn complete_authority(meaning: &mut Value) {
    let mut accepted: Vec<Value> = items(&meaning["acceptedCAs"]).cloned().collect();
    if meaning["issuingCA"].is_null() {
        meaning["issuingCA"] = json!({"cert": accepted.first()});
    }
    let issuing = meaning["issuingCA"]["cert"].as_str().unwrap_or_default();
    accepted.retain(|other| {
        !other
            .as_str()
            .is_some_and(|other| is_same_pem(other, issuing))
    });
    meaning["acceptedCAs"] = accepted.into();
    *meaning = without_empty(meaning.take());
}

/// Returns the document for a CA. Without a key, as on a worker, the issuing CA is written as the
/// first accepted CA.
pub(super) fn authority_document(meaning: &Value) -> Value {
    let issuing = &meaning["issuingCA"];
    if !issuing["key"].is_null() {
        return meaning.clone();
    }
    let all = std::iter::once(&issuing["cert"]).chain(items(&meaning["acceptedCAs"]));
    json!({"acceptedCAs": all.collect::<Vec<_>>()})
}

/// Normalizes the meaning of the service account settings. The issuer defaults to the endpoint, as
/// it does in the main document. An audience that equals the issuer is the default, and is removed.
pub(crate) fn complete_accounts(meaning: &mut Value, endpoint: Option<&str>) {
    if meaning["issuer"]["issuerURL"].is_null() {
        meaning["issuer"]["issuerURL"] = endpoint.into();
    }
    if meaning["accepted"]["audiences"] == json!([meaning["issuer"]["issuerURL"]]) {
        meaning["accepted"]["audiences"].take();
    }
    *meaning = without_empty(meaning.take());
}

pub(super) fn add_default_networks(meaning: &mut Value) {
    for (field, default) in [
        ("dnsDomain", json!("cluster.local")),
        ("podSubnets", json!(["10.244.0.0/16"])),
        ("serviceSubnets", json!(["10.96.0.0/12"])),
    ] {
        if is_empty(&meaning[field]) {
            meaning[field] = default;
        }
    }
}

/// Adds the default networks and the CNI to the meaning of the network settings.
///
/// With `cluster.network`, Talos installs Flannel unless that field names another CNI. With a
/// `KubeNetworkConfig`, Talos installs Flannel only if there is also a document for Flannel.
pub(super) fn complete_network(meaning: &mut Value, config: &Config, place: Place) {
    add_default_networks(meaning);
    let flannel = config
        .documents
        .iter()
        .find(|document| document.kind() == FLANNEL);
    meaning["cni"] = match (place, flannel.map(settings)) {
        (Place::Fields, None) if meaning["cni"].is_null() => default_cni(),
        (Place::Fields, None) => meaning["cni"].take(),
        (Place::Document, None) if config.is_worker() => Value::Null,
        (Place::Document, None) => json!({"name": "none"}),
        (Place::Document, Some(flannel)) if flannel == default_flannel() => default_cni(),
        // Only a document can express these settings of Flannel. Keeping them in the meaning
        // prevents a move that would lose them.
        (Place::Fields | Place::Document, Some(flannel)) => {
            json!({"field": meaning["cni"], FLANNEL: flannel})
        }
    };
}

/// Returns the value for `cluster.network`. Settings that exist only in the separate documents are
/// left out.
pub(super) fn network_fields(meaning: &Value) -> Value {
    let mut fields = json!({});
    for field in ["dnsDomain", "podSubnets", "serviceSubnets"] {
        fields[field] = meaning[field].clone();
    }
    if meaning["cni"]["name"].is_string() && meaning["cni"] != default_cni() {
        fields["cni"] = meaning["cni"].clone();
    }
    fields
}

/// Returns the body of the `KubeNetworkConfig`, followed by the body of Flannel's document if a
/// control plane uses the default CNI.
pub(super) fn network_documents(meaning: &Value, config: &Config) -> Vec<Value> {
    let mut network = meaning.clone();
    let has_flannel = network["cni"].take() == default_cni() && !config.is_worker();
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
pub(super) fn comparable(value: &Value) -> Value {
    match value {
        Value::String(text) if text.contains("-----BEGIN ") => {
            text.split_ascii_whitespace().collect::<String>().into()
        }
        Value::Array(items) => items.iter().map(comparable).collect(),
        Value::Object(fields) => fields
            .iter()
            .map(|(name, field)| (name.clone(), comparable(field)))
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
