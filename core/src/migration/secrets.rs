//! Reads patch texts from the unencrypted Secrets in files, and encodes new texts for them.

use super::manifest::Place;
use super::saved::Saved;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use ichor_crds::TalosConfigPatch;
use serde_json::Value;

/// The Secrets that SOPS has not encrypted. The type has no `Debug`, so that their values cannot be
/// printed by accident.
#[derive(Default)]
pub(super) struct Secrets(Vec<(Place, Value)>);

/// The value of a key in a Secret.
pub(super) struct Text {
    /// The location of the map that has the key: `data` or `stringData`.
    pub place: Place,
    pub key: String,
    pub saved: Saved,
    is_base64: bool,
}

impl Secrets {
    /// Adds a Secret. `place` points to the whole object.
    pub fn add(&mut self, place: Place, secret: &Value) {
        if secret.get("sops").is_none() {
            self.0.push((place, secret.clone()));
        }
    }

    /// Returns the index of the file of each Secret.
    pub fn files(&self) -> impl Iterator<Item = usize> {
        self.0.iter().map(|(place, _)| place.file)
    }

    /// Returns the text of a patch from each copy of its Secret in the files.
    pub fn texts(&self, patch: &TalosConfigPatch) -> Vec<Text> {
        let Some(reference) = &patch.spec.secret_ref else {
            return Vec::new();
        };
        let copies = self.0.iter().filter(|(_, secret)| {
            let metadata = &secret["metadata"];
            let namespaces = metadata["namespace"]
                .as_str()
                .zip(patch.metadata.namespace.as_deref());
            metadata["name"] == reference.name
                && namespaces.is_none_or(|(actual, wanted)| actual == wanted)
        });
        copies
            .filter_map(|(place, secret)| Text::read(place, secret, &reference.key))
            .collect()
    }
}

impl Text {
    /// Reads the value of a key. As in the API server, `stringData` takes precedence over `data`,
    /// and base64 may have line breaks.
    fn read(object: &Place, secret: &Value, key: &str) -> Option<Self> {
        let is_base64 = secret["stringData"][key].is_null();
        let field = if is_base64 { "data" } else { "stringData" };
        let value = secret[field][key].as_str()?;
        let bytes = if is_base64 {
            BASE64_STANDARD
                .decode(value.replace(['\n', '\r'], ""))
                .ok()?
        } else {
            value.into()
        };
        Some(Self {
            place: Place {
                spec: format!("{}/{field}", object.spec),
                ..object.clone()
            },
            key: key.to_owned(),
            saved: Saved::read(&bytes)?,
            is_base64,
        })
    }

    /// Encodes a new text in the same way as the current value.
    pub fn encode(&self, text: &str) -> Value {
        let bytes = self.saved.write(text);
        if self.is_base64 {
            BASE64_STANDARD.encode(bytes).into()
        } else {
            String::from_utf8_lossy(&bytes).into()
        }
    }
}
