//! Hides the values of patches that come from Secrets, also in fields that are normally shown [never-show-secrets].

use crate::derive::secret;
use crate::network::address;
use crate::{Error, Patch, Secrets, Typos};
use ichor_crds::ALLOW_UNKNOWN;
use ichor_crds::text::{bounded, quoted};
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeSet;
use std::fmt;

pub(crate) const HIDDEN: &str = "(hidden)";

/// The texts and numbers of some patches, in each spelling that Ichor prints. The names of fields and documents are not
/// among them, except for keys that a typo has split from a value.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Concealed {
    values: BTreeSet<String>,
    stray_keys: BTreeSet<String>,
    /// The texts that the reader of a diff knows from patches.
    known: BTreeSet<String>,
    /// Whether its diffs are previews. The others name acceptances, so they keep their values.
    pub(crate) is_preview: bool,
    /// Whether its diffs are only hashed.
    pub(crate) is_for_digest: bool,
    /// The key of the digests that distinguish hidden values.
    key: Option<[u8; 32]>,
}

impl Concealed {
    /// The text that replaces a value. It does not distinguish values.
    pub const HIDDEN: &str = HIDDEN;

    /// Collects the values of patches.
    pub fn of<'a>(patches: impl IntoIterator<Item = &'a Patch>) -> Self {
        let mut all = Self::default();
        for value in patches.into_iter().flat_map(Patch::values) {
            all.add(value);
        }
        all
    }

    /// Also hides the keys that these typos have split from values, such as `tiger` in `{password: green,tiger}`.
    pub fn add_typos(&mut self, typos: Typos) {
        self.stray_keys.extend(typos.stray_keys());
    }

    /// Lets [`Self::diff`] show the values of a patch that its reader has read or written. Concealed values, fields for
    /// credentials, and texts that look like credentials stay hidden.
    pub fn reveal(&mut self, patch: &Patch) {
        for value in patch.values() {
            self.reveal_value(value);
        }
    }

    /// Lets [`Self::diff`] hide what looks like a credential in harmless fields, too.
    #[must_use]
    pub fn for_preview(mut self) -> Self {
        self.is_preview = true;
        self
    }

    /// Lets [`Self::diff`] list every new value in full, unless it may be secret. The result is for a digest, and must not be shown.
    #[must_use]
    pub fn for_digest(mut self) -> Self {
        self.is_for_digest = true;
        self.for_preview()
    }

    /// Whether a value looks like a credential, or may contain one.
    pub fn is_private(value: &str) -> bool {
        secret::is_private(value)
    }

    /// Whether a word is the name of a credential.
    pub fn names_credential(word: &str) -> bool {
        secret::names_credential(word)
    }

    /// Whether a field has credentials or free text.
    pub fn is_private_field(name: &str) -> bool {
        secret::is_credential(name)
    }

    /// Like [`Self::reveal`], for a part of another object.
    pub fn reveal_value(&mut self, value: &Value) {
        match value {
            Value::String(text) if !secret::is_private(text) => {
                self.known.insert(text.clone());
            }
            // A number or a boolean of a JSON patch may become a text.
            Value::Number(_) | Value::Bool(_) => drop(self.known.insert(value.to_string())),
            Value::Array(items) => items.iter().for_each(|item| self.reveal_value(item)),
            Value::Object(fields) => fields.values().for_each(|field| self.reveal_value(field)),
            Value::String(_) | Value::Null => {}
        }
    }

    /// Whether any patch was revealed.
    pub(crate) fn has_known(&self) -> bool {
        !self.known.is_empty()
    }

    /// Whether this is a text of a revealed patch.
    pub(crate) fn is_known(&self, value: &Value) -> bool {
        value.as_str().is_some_and(|text| self.known.contains(text))
    }

    /// Whether a key of a map is a part of a value.
    pub fn is_stray_key(&self, key: &str) -> bool {
        self.stray_keys.contains(key)
    }

    fn add(&mut self, value: &Value) {
        match value {
            Value::String(text) if !text.is_empty() => {
                self.values.extend([bounded(text, 256), bounded(text, 128)]);
                self.values.insert(text.clone());
                if let Some(net) = address(text) {
                    self.values
                        .extend([net.to_string(), net.addr().to_string()]);
                }
            }
            Value::Number(number) => drop(self.values.insert(number.to_string())),
            Value::Array(items) => items.iter().for_each(|it| self.add(it)),
            Value::Object(fields) => fields.values().for_each(|it| self.add(it)),
            _ => {}
        }
    }

    /// Whether this is one of the values.
    pub fn contains(&self, value: &str) -> bool {
        self.values.contains(value)
    }

    /// Lets [`Self::mask`] distinguish values, with a key from the cluster's secrets. Without that key, nobody can test a guess.
    #[must_use]
    pub fn with_digests(mut self, secrets: &Secrets) -> Self {
        let key = Sha256::new_with_prefix("hidden values\n").chain_update(&secrets.talos.key.text);
        self.key = Some(key.finalize().into());
        self
    }

    /// Returns the text that replaces the new value of a setting: `(hidden)`, or `(hidden 0123456789abcdef)` with digests.
    pub fn mask(&self, setting: &str, value: &str) -> String {
        let Some(key) = self.key else {
            return HIDDEN.to_owned();
        };
        // All parts have a fixed length, so a digest cannot be extended.
        let digest = Sha256::new_with_prefix(key).chain_update(Sha256::digest(setting));
        let digest = digest.chain_update(Sha256::digest(value)).finalize();
        format!("(hidden {digest:.16x})")
    }

    /// Hides the values in a message. A short value or a plain word may also be a part of the sentence, so it is hidden
    /// only in quotation marks.
    pub fn message(&self, message: &str) -> String {
        let mut values: Vec<_> = self.values.iter().collect();
        values.sort_by_key(|it| std::cmp::Reverse(it.len()));
        let message = values.into_iter().fold(message.to_owned(), |text, value| {
            let text = text.replace(&quoted(value, 256), HIDDEN);
            if value.len() < 4 || value.bytes().all(|it| it.is_ascii_lowercase()) {
                text
            } else {
                text.replace(value, HIDDEN)
            }
        });
        self.hide_stray_keys(&message)
    }

    /// Hides single words, because a message may shorten or escape a key.
    fn hide_stray_keys(&self, message: &str) -> String {
        let is_separator = |letter: char| !letter.is_alphanumeric();
        let words = self.stray_keys.iter().flat_map(|it| it.split(is_separator));
        let words: BTreeSet<&str> = words.filter(|it| !it.is_empty()).collect();
        let parts = message.split_inclusive(is_separator).map(|part| {
            let word = part.trim_end_matches(is_separator);
            if words.contains(word) {
                part.replacen(word, HIDDEN, 1)
            } else {
                part.to_owned()
            }
        });
        parts.collect()
    }
}

impl fmt::Debug for Concealed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Concealed")
    }
}

impl Error {
    /// Describes the error without names from the text. After a typing error, such as a missing space, a name may
    /// contain a value.
    pub fn without_names(&self) -> String {
        match self {
            Self::UnknownKind { line, .. } => format!(
                "line {line}: this version of Ichor knows no document of this kind and apiVersion; check its spelling, or name it in the annotation {ALLOW_UNKNOWN}"
            ),
            Self::UnknownField { line, .. } => {
                format!(
                    "line {line} is not a field of Talos that this version of Ichor knows; check its spelling and its parent, or name it in the annotation {ALLOW_UNKNOWN}"
                )
            }
            Self::WrongType { line, expected, .. } => {
                format!("the value in line {line} must be {expected}")
            }
            Self::BadDelete { line, reason, .. } => {
                format!("$patch: delete is not allowed in line {line}: {reason}")
            }
            other => other.to_string(),
        }
    }
}
