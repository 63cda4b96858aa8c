//! Hides the values of patches that come from Secrets, also in fields that are normally shown [never-show-secrets].

use crate::diff::{Difference, HIDDEN};
use crate::network::address;
use crate::{Error, Patch};
use ichor_crds::text::{bounded, quoted};
use serde_json::Value;
use std::collections::BTreeSet;
use std::fmt;

/// The texts and numbers of some patches, in each spelling that Ichor prints. The names of fields and documents are not
/// among them.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Concealed(BTreeSet<String>);

impl Concealed {
    /// Collects the values of patches.
    pub fn of<'a>(patches: impl IntoIterator<Item = &'a Patch>) -> Self {
        let mut all = Self::default();
        for value in patches.into_iter().flat_map(Patch::values) {
            all.add(value);
        }
        all
    }

    fn add(&mut self, value: &Value) {
        match value {
            Value::String(text) if !text.is_empty() => {
                self.0.extend([bounded(text, 256), bounded(text, 128)]);
                self.0.insert(text.clone());
                if let Some(net) = address(text) {
                    self.0.extend([net.to_string(), net.addr().to_string()]);
                }
            }
            Value::Number(number) => drop(self.0.insert(number.to_string())),
            Value::Array(items) => items.iter().for_each(|it| self.add(it)),
            Value::Object(fields) => fields.values().for_each(|it| self.add(it)),
            _ => {}
        }
    }

    /// Whether this is one of the values.
    pub fn contains(&self, value: &str) -> bool {
        self.0.contains(value)
    }

    /// Hides the two sides of a change. What one of the values replaces is probably its previous version.
    pub fn hide_change(&self, old: Option<&mut String>, new: Option<&mut String>) {
        let new = new.filter(|it| self.contains(it));
        let old = old.filter(|it| new.is_some() || self.contains(it));
        for value in old.into_iter().chain(new) {
            HIDDEN.clone_into(value);
        }
    }

    /// Hides the values in differences.
    pub fn hide_differences(&self, differences: &mut [Difference]) {
        for it in differences {
            self.hide_change(it.current.as_mut(), it.rendered.as_mut());
        }
    }

    /// Hides the values in a message. A short value or a plain word may also be a part of the sentence, so it is hidden
    /// only in quotation marks.
    pub fn message(&self, message: &str) -> String {
        let mut values: Vec<_> = self.0.iter().collect();
        values.sort_by_key(|it| std::cmp::Reverse(it.len()));
        values.into_iter().fold(message.to_owned(), |text, value| {
            let text = text.replace(&quoted(value, 256), HIDDEN);
            if value.len() < 4 || value.bytes().all(|it| it.is_ascii_lowercase()) {
                text
            } else {
                text.replace(value, HIDDEN)
            }
        })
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
                "line {line}: Talos has no document of this kind and apiVersion; see the configuration reference of your Talos version"
            ),
            Self::UnknownField { line, .. } => {
                format!("line {line} is not a field of Talos; check its spelling and its parent")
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
