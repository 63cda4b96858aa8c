//! Hides the values of patches that come from Secrets, even in fields that are normally shown
//! [never-show-secrets].

use crate::compare::secret;
use crate::settings::network::address;
use crate::{Error, Patch, Secrets, Typos};
use ichor_crds::ALLOW_UNKNOWN;
use ichor_crds::text::{bounded, quoted};
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeSet;
use std::fmt;

pub(crate) const HIDDEN: &str = "(hidden)";

/// The values that diffs and messages must hide.
///
/// It has the strings and numbers of some patches, in each spelling that Ichor prints. Names of
/// fields and documents stay visible, except for a key that a typo has split off from a value.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Concealed {
    values: BTreeSet<String>,
    /// Keys that a typo has split off from a value. See [`Self::add_typos`].
    stray_keys: BTreeSet<String>,
    /// Values of revealed patches, which the reader of a diff already knows.
    revealed: BTreeSet<String>,
    /// Whether the diff is a preview, which also hides values that look like credentials in
    /// harmless fields. Other diffs show such values, because a user may have to name them in
    /// `spec.accept`.
    pub(crate) is_preview: bool,
    /// Whether diffs are only hashed, and never shown. See [`Self::for_digest`].
    pub(crate) is_for_digest: bool,
    /// The key of the digests that distinguish hidden values.
    key: Option<[u8; 32]>,
}

impl Concealed {
    /// The text that replaces a hidden value. It is the same for all values.
    pub const HIDDEN: &str = HIDDEN;

    /// Whether a text in a difference stands for a hidden value, with or without its digest.
    pub fn is_placeholder(text: &str) -> bool {
        text == HIDDEN || text.starts_with("(hidden ")
    }

    /// Collects the values of patches.
    pub fn of<'a>(patches: impl IntoIterator<Item = &'a Patch>) -> Self {
        let mut concealed = Self::default();
        for value in patches.into_iter().flat_map(Patch::values) {
            concealed.add(value);
        }
        concealed
    }

    /// Also hides the keys that typos have split off from values, such as `tiger` in
    /// `{password: green,tiger}`.
    pub fn add_typos(&mut self, typos: Typos) {
        self.stray_keys.extend(typos.stray_keys());
    }

    /// Lets [`Self::diff`] show the values of a patch that the reader of the diff has already read
    /// or written. Concealed values, credential fields, and texts that look like credentials stay
    /// hidden.
    pub fn reveal(&mut self, patch: &Patch) {
        for value in patch.values() {
            self.reveal_value(value);
        }
    }

    /// Makes [`Self::diff`] also hide values that look like credentials in otherwise harmless
    /// fields.
    #[must_use]
    pub fn for_preview(mut self) -> Self {
        self.is_preview = true;
        self
    }

    /// Makes [`Self::diff`] list every new value in full, unless the value may be secret. Such a
    /// diff is only input for a digest, and must not be shown.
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

    /// Reveals the values in a part of any object, as [`Self::reveal`] does for a patch.
    pub fn reveal_value(&mut self, value: &Value) {
        match value {
            Value::String(text) if !secret::is_private(text) => {
                self.revealed.insert(text.clone());
            }
            // A number or a boolean in a JSON patch may end up as a string in the configuration.
            Value::Number(_) | Value::Bool(_) => {
                self.revealed.insert(value.to_string());
            }
            Value::Array(list) => list.iter().for_each(|entry| self.reveal_value(entry)),
            Value::Object(fields) => fields.values().for_each(|field| self.reveal_value(field)),
            Value::String(_) | Value::Null => {}
        }
    }

    /// Whether any patch was revealed.
    pub(crate) fn has_revealed_values(&self) -> bool {
        !self.revealed.is_empty()
    }

    /// Whether a value is a string that occurs in a revealed patch.
    pub(crate) fn is_revealed(&self, value: &Value) -> bool {
        value
            .as_str()
            .is_some_and(|text| self.revealed.contains(text))
    }

    /// Whether a map key is really part of a value, which a typo has split off.
    pub fn is_stray_key(&self, key: &str) -> bool {
        self.stray_keys.contains(key)
    }

    /// Conceals every string and number in a value. Ichor may print a string shortened to 256 or
    /// 128 characters, and an IP address in its normalized spelling, so these variants are
    /// concealed too.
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
            Value::Number(number) => {
                self.values.insert(number.to_string());
            }
            Value::Array(list) => list.iter().for_each(|entry| self.add(entry)),
            Value::Object(fields) => fields.values().for_each(|field| self.add(field)),
            _ => {}
        }
    }

    /// Whether a value is concealed.
    pub fn contains(&self, value: &str) -> bool {
        self.values.contains(value)
    }

    /// Makes [`Self::mask`] add a digest, so that different hidden values can be told apart. The
    /// digest is keyed with a secret of the cluster, so it cannot be used to test guesses of a
    /// value.
    #[must_use]
    pub fn with_digests(mut self, secrets: &Secrets) -> Self {
        let key = Sha256::new_with_prefix("hidden values\n").chain_update(&secrets.talos.key.text);
        self.key = Some(key.finalize().into());
        self
    }

    /// Returns the text that replaces the new value of a setting: `(hidden)`, or a text such as
    /// `(hidden 0123456789abcdef)` after [`Self::with_digests`].
    pub fn mask(&self, setting: &str, value: &str) -> String {
        let Some(key) = self.key else {
            return HIDDEN.to_owned();
        };
        // All inputs have a fixed length, which prevents a length extension attack.
        let digest = Sha256::new_with_prefix(key)
            .chain_update(Sha256::digest(setting))
            .chain_update(Sha256::digest(value))
            .finalize();
        format!("(hidden {})", hex::encode(&digest[..8]))
    }

    /// Hides the concealed values in a message. A short value or a plain lower-case word could also
    /// be part of the sentence, so it is hidden only where it is quoted.
    pub fn message(&self, message: &str) -> String {
        // Replace the longest values first, because one value may contain another.
        let mut values: Vec<_> = self.values.iter().collect();
        values.sort_by_key(|value| std::cmp::Reverse(value.len()));
        let mut text = message.to_owned();
        for value in values {
            text = text.replace(&quoted(value, 256), HIDDEN);
            let could_be_prose =
                value.len() < 4 || value.bytes().all(|byte| byte.is_ascii_lowercase());
            if !could_be_prose {
                text = text.replace(value, HIDDEN);
            }
        }
        self.hide_stray_keys(&text)
    }

    /// Hides the stray keys in a message. They are matched word by word, because the message may
    /// shorten or escape a key.
    fn hide_stray_keys(&self, message: &str) -> String {
        let is_separator = |letter: char| !letter.is_alphanumeric();
        let words: BTreeSet<&str> = self
            .stray_keys
            .iter()
            .flat_map(|key| key.split(is_separator))
            .filter(|word| !word.is_empty())
            .collect();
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
    /// Describes the error without quoting any name from the input. After a typo such as a missing
    /// space, the name of a field may contain a secret value.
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
