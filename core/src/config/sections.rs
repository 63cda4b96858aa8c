//! Divides a configuration into sections, which stand for a change whose settings are not listed
//! one by one.
//!
//! A section is a field of the main document, such as `machine.kubelet`, or all documents of one
//! kind.

use super::lookup::MAIN;
use crate::common::text::hash;
use ichor_crds::text::bounded;
use ichor_machineconfig::Config;
use serde_json::Value;

/// Returns the section of a path.
pub fn of(path: &str) -> String {
    let path = path.trim_start_matches("document ");
    let start = path.split([' ', ':', '[']).next().unwrap_or_default();
    let names: Vec<&str> = start.split('.').take(2).collect();
    bounded(&names.join("."), 60)
}

/// Returns a hash of the content of the named sections. The hash includes `machine.token`, so
/// nobody without that token can use the hash to test a guessed password.
pub fn fingerprint(config: &Config, names: &[String]) -> String {
    let mut contents = Vec::new();
    for name in names.iter().map(String::as_str).chain(["machine.token"]) {
        let pointer = format!("/{}", name.replace('.', "/"));
        let found = config
            .documents()
            .iter()
            .filter_map(|document| match document.kind() {
                MAIN => document.value().pointer(&pointer),
                kind => (kind == name).then(|| document.value()),
            });
        let mut texts: Vec<String> = found.map(without_version).collect();
        texts.sort();
        contents.push((name, texts));
    }
    hash(&format!("{contents:?}"))
}

/// Serializes a section without the tag of its image. An upgrade changes the tag, and that must not
/// look like a correction of a failed change.
fn without_version(section: &Value) -> String {
    let mut section = section.clone();
    if let Some(Value::String(image)) = section.get_mut("image") {
        image.truncate(image.rfind(':').unwrap_or(image.len()));
    }
    section.to_string()
}
