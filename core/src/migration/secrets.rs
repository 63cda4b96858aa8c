//! Reads and rewrites the patches that are stored in Secrets, for a migration of files.
//!
//! A TalosConfigPatch may refer to a key of a Secret instead of having its text inline. Such a
//! patch can be migrated only if the input files also contain that Secret unencrypted.

use super::manifest::Location;
use super::saved::Saved;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use ichor_crds::TalosConfigPatch;
use serde_json::Value;

/// The Secrets that SOPS has not encrypted. The type has no `Debug`, so that their values cannot be
/// printed by accident.
#[derive(Default)]
pub(super) struct Secrets {
    /// Each Secret, with the location of the whole object.
    objects: Vec<(Location, Value)>,
}

/// The value of a key in a Secret.
pub(super) struct SecretValue {
    /// The location of the map that has the key: `data` or `stringData`.
    pub location: Location,
    pub key: String,
    /// The decoded value, which remembers its line ends.
    pub content: Saved,
    /// Whether the value is in `data`, and so in base64.
    is_base64: bool,
}

impl Secrets {
    /// Adds a Secret, unless SOPS has encrypted it. `location` points to the whole object.
    pub fn add(&mut self, location: Location, secret: &Value) {
        if secret.get("sops").is_none() {
            self.objects.push((location, secret.clone()));
        }
    }

    /// Returns the index of the input file that contains each Secret.
    pub(crate) fn file_indices(&self) -> impl Iterator<Item = usize> {
        self.objects.iter().map(|(location, _)| location.file)
    }

    /// Returns the value that the `spec.secretRef` of a patch refers to. There are several values
    /// if the files have several copies of the Secret, for example in overlays.
    pub(crate) fn values_for(&self, patch: &TalosConfigPatch) -> Vec<SecretValue> {
        let Some(reference) = &patch.spec.secret_ref else {
            return Vec::new();
        };
        let copies = self.objects.iter().filter(|(_, secret)| {
            let metadata = &secret["metadata"];
            // A file may omit the namespace, which then matches any other.
            let is_in_namespace = match (
                metadata["namespace"].as_str(),
                patch.metadata.namespace.as_deref(),
            ) {
                (Some(of_secret), Some(of_patch)) => of_secret == of_patch,
                _ => true,
            };
            metadata["name"] == reference.name && is_in_namespace
        });
        copies
            .filter_map(|(location, secret)| SecretValue::read(location, secret, &reference.key))
            .collect()
    }
}

impl SecretValue {
    /// Reads the value of a key. As in the API server, `stringData` takes precedence over `data`,
    /// and base64 may have line breaks.
    fn read(object: &Location, secret: &Value, key: &str) -> Option<Self> {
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
            location: Location {
                pointer: format!("{}/{field}", object.pointer),
                ..object.clone()
            },
            key: key.to_owned(),
            content: Saved::read(&bytes)?,
            is_base64,
        })
    }

    /// Encodes a new text in the same way as the current value.
    pub fn encode(&self, text: &str) -> Value {
        let text = self.content.write(text);
        if self.is_base64 {
            BASE64_STANDARD.encode(text).into()
        } else {
            text.into()
        }
    }
}
