//! The key spellings of secrets bundles. `talosctl gen secrets` writes `certs.os.crt`; as JSON, the same structure has
//! capitals (`Certs.OS`), and other tools write `cert` and underscores. Therefore keys are compared in lower case
//! without underscores, and both names of the certificate are accepted.

use super::BundleError;
use crate::file;
use serde::Deserialize;
use serde::de::{Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use std::collections::BTreeMap;
use std::fmt::{self, Write as _};
use zeroize::Zeroizing;

/// The values of a bundle.
pub(super) struct Layout(Tree);

impl Layout {
    /// Parses a file. The error of the YAML parser is dropped, because it quotes secrets.
    pub(super) fn read(bytes: &[u8]) -> Result<Self, BundleError> {
        let text = file::decode(bytes).map_err(|_| BundleError::NotABundle { line: None })?;
        let mut documents: Vec<Tree> = serde_saphyr::from_multiple(&text).map_err(|fault| {
            let line = fault.location().map(|location| location.line());
            BundleError::NotABundle { line }
        })?;
        if documents.iter().any(|tree| tree.get("machine").is_some()) {
            return Err(BundleError::MachineConfiguration);
        }
        if documents.len() > 1 {
            return Err(BundleError::SeveralDocuments);
        }
        let Some(tree @ Tree::Map(_)) = documents.pop() else {
            return Err(BundleError::NotABundle { line: None });
        };
        Ok(Self(tree))
    }

    /// The text of a field such as `certs.os.crt`, if it is not empty.
    pub(super) fn value(&self, field: &str) -> Option<&str> {
        match field.split('.').try_fold(&self.0, Tree::get)? {
            Tree::Text(text) => Some(text.trim()).filter(|text| !text.is_empty()),
            Tree::Map(_) | Tree::Nothing => None,
        }
    }

    /// Replaces or removes the text of a field.
    pub(super) fn set(&mut self, field: &str, value: Option<Zeroizing<String>>) {
        *field.split('.').fold(&mut self.0, Tree::entry) = value.map_or(Tree::Nothing, Tree::Text);
    }

    /// Returns the file, with the spelling of `talosctl gen secrets`.
    pub(super) fn text(&self) -> Zeroizing<String> {
        let mut text = Zeroizing::new(String::new());
        self.0.write(&mut text, 0);
        text
    }
}

/// A YAML value. Only maps and strings are kept.
enum Tree {
    Map(BTreeMap<String, Tree>),
    Text(Zeroizing<String>),
    Nothing,
}

impl Tree {
    fn get(&self, key: &str) -> Option<&Tree> {
        let Self::Map(entries) = self else {
            return None;
        };
        entries.get(key)
    }

    /// Returns an entry, which is added if it is missing. Another value becomes a map.
    fn entry<'a>(&'a mut self, key: &str) -> &'a mut Tree {
        if let Self::Map(entries) = self {
            return entries.entry(key.to_owned()).or_insert(Self::Nothing);
        }
        *self = Self::Map(BTreeMap::new());
        self.entry(key)
    }

    fn write(&self, text: &mut String, depth: usize) {
        let Self::Map(entries) = self else {
            return;
        };
        let indent = "    ".repeat(depth);
        let is_plain = |key: &str| key.bytes().all(|it| it.is_ascii_alphanumeric());
        for (key, value) in entries.iter().filter(|(key, _)| is_plain(key)) {
            match value {
                // A token can look like a number. No value of a bundle needs an escape that YAML lacks.
                Self::Text(value) => writeln!(text, "{indent}{key}: {:?}", value.as_str()),
                Self::Map(_) => writeln!(text, "{indent}{key}:"),
                Self::Nothing => Ok(()),
            }
            .ok();
            value.write(text, depth + 1);
        }
    }
}

impl<'de> Deserialize<'de> for Tree {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(TreeVisitor)
    }
}

struct TreeVisitor;

impl<'de> Visitor<'de> for TreeVisitor {
    type Value = Tree;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a secrets bundle")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Tree, A::Error> {
        let mut entries = BTreeMap::new();
        while let Some(key) = map.next_key::<String>()? {
            let key = key.replace('_', "").to_ascii_lowercase();
            // Talos reads these as texts, even if they look like numbers.
            let value = if key.ends_with("token") || key.ends_with("secret") {
                let text: Option<String> = map.next_value()?;
                Tree::Text(Zeroizing::new(text.unwrap_or_default()))
            } else {
                map.next_value()?
            };
            entries.insert(key, value);
        }
        if let Some(certificate) = entries.remove("cert") {
            entries.entry("crt".to_owned()).or_insert(certificate);
        }
        Ok(Tree::Map(entries))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut sequence: A) -> Result<Tree, A::Error> {
        while sequence.next_element::<IgnoredAny>()?.is_some() {}
        Ok(Tree::Nothing)
    }

    fn visit_str<E>(self, text: &str) -> Result<Tree, E> {
        Ok(Tree::Text(Zeroizing::new(text.to_owned())))
    }

    fn visit_string<E>(self, text: String) -> Result<Tree, E> {
        Ok(Tree::Text(Zeroizing::new(text)))
    }

    fn visit_unit<E>(self) -> Result<Tree, E> {
        Ok(Tree::Nothing)
    }

    fn visit_none<E>(self) -> Result<Tree, E> {
        Ok(Tree::Nothing)
    }

    fn visit_bool<E>(self, _: bool) -> Result<Tree, E> {
        Ok(Tree::Nothing)
    }

    fn visit_i64<E>(self, _: i64) -> Result<Tree, E> {
        Ok(Tree::Nothing)
    }

    fn visit_u64<E>(self, _: u64) -> Result<Tree, E> {
        Ok(Tree::Nothing)
    }

    fn visit_f64<E>(self, _: f64) -> Result<Tree, E> {
        Ok(Tree::Nothing)
    }
}
