//! Divides a configuration into sections: a field of the main document such as `machine.kubelet`, or all documents of one kind. They stand for a
//! change whose settings are not listed.

use crate::common::text::hash;
use ichor_crds::text::bounded;
use ichor_machineconfig::Config;
use serde_json::Value;

/// The kind of the document with `machine` and `cluster`.
const MAIN: &str = "v1alpha1";

/// Returns the section of a path.
pub fn of(path: &str) -> String {
    let path = path.trim_start_matches("document ");
    let start = path.split([' ', ':', '[']).next().unwrap_or_default();
    let names: Vec<&str> = start.split('.').take(2).collect();
    bounded(&names.join("."), 60)
}

/// Returns a hash of the content of some sections. It includes the token of the cluster, so that nobody can test a guess of a password.
pub fn fingerprint(config: &Config, parts: &[String]) -> String {
    let mut contents = Vec::new();
    for part in parts.iter().map(String::as_str).chain(["machine.token"]) {
        let pointer = format!("/{}", part.replace('.', "/"));
        let found = config
            .documents()
            .iter()
            .filter_map(|document| match document.kind() {
                MAIN => document.value().pointer(&pointer),
                kind => (kind == part).then(|| document.value()),
            });
        let mut texts: Vec<String> = found.map(without_version).collect();
        texts.sort();
        contents.push((part, texts));
    }
    hash(&format!("{contents:?}"))
}

/// An upgrade changes the tag of an image, which corrects nothing.
fn without_version(part: &Value) -> String {
    let mut part = part.clone();
    if let Some(Value::String(image)) = part.get_mut("image") {
        image.truncate(image.rfind(':').unwrap_or(image.len()));
    }
    part.to_string()
}
