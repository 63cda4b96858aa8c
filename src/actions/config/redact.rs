//! Hides the texts of a configuration that may be secret [never-show-secrets].

use crate::runtime::encode;
use ichor_machineconfig::{Concealed, Config};
use serde_json::Value;
use serde_saphyr::SerializerOptions;

/// The fields that identify a document.
const IDENTITY: [&str; 3] = ["apiVersion", "kind", "name"];
/// Replaces a text that may be secret.
const HIDDEN: &str = "(hidden)";

/// Writes a configuration as YAML. It shows only the texts that the configuration `public` has in the same places, and no
/// `concealed` numbers or keys.
pub fn write(config: &Config, public: &Config, concealed: &Concealed) -> String {
    let config = config.clone().hide_unknown();
    let texts = config.documents().iter().map(|document| {
        let mut others = public.documents().iter();
        let other = others.find(|it| it.kind() == document.kind() && it.name() == document.name());
        let mut value = document.value().clone();
        for (key, value) in value.as_object_mut().into_iter().flatten() {
            if !IDENTITY.contains(&key.as_str()) {
                hide(value, other.and_then(|it| it.value().get(key)), concealed);
            }
        }
        // Serializing plain values into memory cannot fail.
        encode::yaml(&value, SerializerOptions::default()).unwrap_or_default()
    });
    texts.collect::<Vec<_>>().join("---\n")
}

fn hide(value: &mut Value, public: Option<&Value>, concealed: &Concealed) {
    match value {
        Value::String(text) => {
            if !text.is_empty() && public.and_then(Value::as_str) != Some(text.as_str()) {
                HIDDEN.clone_into(text);
            }
        }
        Value::Array(items) => {
            for (at, item) in items.iter_mut().enumerate() {
                hide(item, public.and_then(|it| it.get(at)), concealed);
            }
        }
        Value::Object(fields) => {
            let count = fields.len();
            fields.retain(|key, _| !concealed.is_stray_key(key));
            if fields.len() < count {
                fields.insert(HIDDEN.to_owned(), Value::Null);
            }
            for (key, value) in fields {
                hide(value, public.and_then(|it| it.get(key)), concealed);
            }
        }
        Value::Number(number) => {
            if concealed.contains(&number.to_string()) && public != Some(value) {
                *value = HIDDEN.into();
            }
        }
        Value::Null | Value::Bool(_) => {}
    }
}
