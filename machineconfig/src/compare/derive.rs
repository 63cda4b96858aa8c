//! Derives the patch that turns one configuration into another.
//!
//! The result is a list of independent settings, so that the caller can distribute them over
//! several patches.

use super::secret::{self, Secrecy};
use crate::check::reject;
use crate::compare::conceal::Concealed;
use crate::config::{Config, Document, Id};
use crate::merge::normalize;
use crate::merge::values::merge;
use crate::parse::yaml;
use crate::talos::redacted::secrets_in;
use crate::talos::schema::{self, Leaf, Merging, Type};
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;
use std::fmt;

/// Depth of the sections of the main document, such as `machine.kubelet`.
const SECTION_DEPTH: usize = 2;

/// One change to a configuration: a value or a document is deleted, set, or deleted and then set.
/// `Debug` and `Display` show only the path, because the value may be secret.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Setting {
    document: Id,
    path: Vec<String>,
    deletes: bool,
    value: Option<Value>,
}

/// Returns the settings that a patch needs to make `base` equivalent to `target`. Settings that
/// Ichor does not know are left out, because machines keep them without a patch.
pub fn derive(base: &Config, target: &Config, merging: Merging) -> Vec<Setting> {
    let known_settings = |config: &Config, id: &Id| {
        let document = config
            .documents
            .iter()
            .find(|document| document.id == *id)?;
        Some(normalize::known_part(&id.kind_entry()?.ty, &document.value))
    };
    let removed = base
        .documents
        .iter()
        .filter(|old| target.documents.iter().all(|new| new.id != old.id));
    let mut found = Vec::new();
    for Document { id, .. } in target.documents.iter().chain(removed) {
        let Some(kind) = id.kind_entry() else {
            continue;
        };
        let mut comparison = DocumentComparison {
            document: id,
            merging,
            path: Vec::new(),
            found: &mut found,
        };
        let old = known_settings(base, id);
        let new = known_settings(target, id);
        comparison.compare(kind.merged_as(merging), false, old.as_ref(), new.as_ref());
    }
    found
}

/// Writes settings as a strategic merge patch. If a value must be deleted before it is set, the
/// deletion goes into a separate document at the start of the patch.
pub fn patch_text<'a>(settings: impl IntoIterator<Item = &'a Setting>) -> String {
    let mut text = String::new();
    for (id, document) in &patch_documents(settings) {
        if !text.is_empty() {
            text.push_str("---\n");
        }
        if id.is_main() {
            yaml::write(&mut text, document);
            continue;
        }
        // Write the fields that identify the document first, where a reader expects them.
        let fields = document.as_object().cloned().unwrap_or_default();
        let (header, rest): (Map<_, _>, Map<_, _>) = fields
            .into_iter()
            .partition(|(name, _)| Id::FIELDS.contains(&name.as_str()));
        for part in [header, rest].into_iter().filter(|part| !part.is_empty()) {
            id.write(&mut text, &part.into());
        }
    }
    text
}

/// Returns the documents of [`patch_text`], each as JSON in one line. Returns `None` if one of their
/// values may be secret.
pub fn public_patch(settings: &[Setting], concealed: &Concealed) -> Option<Vec<String>> {
    let is_public = |setting: &Setting| {
        let mut values = setting.value.iter();
        values.all(|value| concealed.shows_setting(&setting.document, &setting.path, value))
    };
    let documents = patch_documents(settings).into_iter();
    let lines = documents.map(|(_, document)| document.to_string());
    settings.iter().all(is_public).then(|| lines.collect())
}

fn patch_documents<'a>(settings: impl IntoIterator<Item = &'a Setting>) -> Vec<(&'a Id, Value)> {
    let mut early_deletions = Vec::new();
    let mut documents = Vec::new();
    let deletion = || json!({"$patch": "delete"});
    for setting in settings {
        if setting.deletes && setting.value.is_some() {
            setting.write_into(&mut early_deletions, deletion());
        }
        let value = setting.value.clone();
        setting.write_into(&mut documents, value.unwrap_or_else(deletion));
    }
    early_deletions.extend(documents);
    early_deletions
}

impl Setting {
    /// The kind of the setting's document, which is `v1alpha1` for the main document.
    pub fn kind(&self) -> &str {
        &self.document.kind
    }

    /// The names of the fields from the top of the document. Empty for a whole document.
    pub fn path(&self) -> &[String] {
        &self.path
    }

    /// Whether the setting deletes a value without setting a new one.
    pub fn is_deletion(&self) -> bool {
        self.value.is_none()
    }

    /// Whether two settings are the old and the new form of each other: one is in a separate
    /// document, and the other is in a field of the main document that this document replaces.
    pub fn is_other_form_of(&self, other: &Self) -> bool {
        self.is_old_form_of(other) || other.is_old_form_of(self)
    }

    /// Whether this setting touches a field of the main document that Talos rejects beside the
    /// document of `new`.
    fn is_old_form_of(&self, new: &Self) -> bool {
        let touches = |field: &str| {
            field
                .split('.')
                .zip(&self.path)
                .all(|(name, own_name)| name == own_name)
        };
        self.document.is_main() && reject::fields_replaced_by(new.kind()).any(touches)
    }

    /// The value that the setting sets, which may be secret.
    pub fn value(&self) -> Option<&Value> {
        self.value.as_ref()
    }

    /// Whether the value may contain a secret. This is always true for free text, such as files and
    /// manifests.
    pub fn may_be_secret(&self) -> bool {
        self.secrecy().is_some()
    }

    /// Returns why [`Self::may_be_secret`] is true.
    pub fn secrecy(&self) -> Option<Secrecy> {
        let nest = |value, name: &String| json!({name: value});
        let mut document = self.path.iter().rev().fold(self.value.clone()?, nest);
        secret::remove_plain_arguments(self.kind(), &mut document);
        secret::find_secrecy(&document, None).or_else(|| {
            document["kind"] = self.kind().into();
            let redacted = secrets_in(&document, &[]).into_iter().next()?;
            Some(Secrecy::Field(redacted.field.to_owned()))
        })
    }

    /// A more lenient [`Self::secrecy`], for a setting that a user keeps in an unencrypted file.
    /// The content of a well-known configuration file, such as `nfsmount.conf`, counts as secret
    /// only if it looks like a credential.
    pub fn secrecy_in_file(&self) -> Option<Secrecy> {
        let mut rest = self.clone();
        rest.value.iter_mut().for_each(secret::remove_plain_files);
        rest.secrecy()
    }

    /// Puts `value` at this setting's path in the documents of a patch. Adds the setting's document
    /// if the patch lacks it.
    fn write_into<'a>(&'a self, documents: &mut Vec<(&'a Id, Value)>, value: Value) {
        let id = &self.document;
        if documents.iter().all(|(other, _)| *other != id) {
            let mut fields = Map::new();
            if !id.is_main() {
                fields.insert("apiVersion".to_owned(), id.version.as_str().into());
                fields.insert("kind".to_owned(), id.kind.as_str().into());
                fields.extend(
                    id.name
                        .as_deref()
                        .map(|name| ("name".to_owned(), name.into())),
                );
            }
            documents.push((id, fields.into()));
        }
        let Some((_, document)) = documents.iter_mut().find(|(other, _)| *other == id) else {
            return;
        };
        let place = self.path.iter().try_fold(document, |parent, name| {
            let entry = parent.as_object_mut()?.entry(name);
            Some(entry.or_insert_with(|| Map::new().into()))
        });
        match (place, value) {
            (Some(Value::Object(place)), Value::Object(fields)) => place.extend(fields),
            (Some(place), value) => *place = value,
            (None, _) => {}
        }
    }
}

impl fmt::Display for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.path.is_empty() {
            return write!(f, "{}", self.document);
        }
        write!(f, "{}{}", self.document.prefix(), self.path.join("."))
    }
}

impl fmt::Debug for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Setting({self})")
    }
}

/// Compares the old and the new version of one document, and collects the settings that differ.
struct DocumentComparison<'a> {
    document: &'a Id,
    merging: Merging,
    path: Vec<String>,
    found: &'a mut Vec<Setting>,
}

impl DocumentComparison<'_> {
    /// Adds the settings that turn `old` into `new` at the current path. `replaces` is true if a
    /// patch replaces the value there, instead of merging into it.
    fn compare(&mut self, ty: &Type, replaces: bool, old: Option<&Value>, new: Option<&Value>) {
        if old == new {
            return;
        }
        if replaces || !self.splits_into_fields(ty, old, new) {
            let Change { deletes, value } = change_between(self.merging, ty, replaces, old, new);
            self.found.push(Setting {
                document: self.document.clone(),
                path: self.path.clone(),
                deletes,
                value,
            });
            return;
        }
        let fields = [old, new]
            .into_iter()
            .filter_map(|value| value?.as_object());
        for name in fields.flat_map(Map::keys).collect::<BTreeSet<_>>() {
            let (ty, replaces) = match ty.without_pointer() {
                Type::Struct(of) => schema::fields(of)
                    .get(name)
                    .and_then(|field| field.merged_as(self.merging))
                    .unwrap_or((&Type::Any, false)),
                Type::Map(of) => (&**of, false),
                other => (&Type::Any, *other == Type::Args),
            };
            let old = old.and_then(|parent| parent.get(name));
            let new = new.and_then(|parent| parent.get(name));
            self.path.push(name.clone());
            self.compare(ty, replaces, old, new);
            self.path.pop();
        }
    }

    /// Whether each field of a value becomes a separate setting. The fields of a new struct stay
    /// together, because the struct may be invalid if one of them is missing.
    fn splits_into_fields(&self, ty: &Type, old: Option<&Value>, new: Option<&Value>) -> bool {
        let is_section = self.document.is_main() && self.path.len() <= SECTION_DEPTH;
        let is_filled = new
            .and_then(Value::as_object)
            .is_some_and(|fields| !fields.is_empty());
        match (ty, ty.without_pointer()) {
            (Type::Map(_) | Type::Args | Type::Object, _) => true,
            (_, inner @ Type::Struct(_)) if !must_be_repeated_in_patch(inner, self.merging) => {
                match old {
                    Some(old) => old.is_object() && new.is_some_and(Value::is_object),
                    None => is_section && is_filled,
                }
            }
            _ => false,
        }
    }
}

/// What a patch does at one path.
struct Change {
    /// Whether the old value is deleted.
    deletes: bool,
    /// The value that is set, after any deletion.
    value: Option<Value>,
}

/// Returns how a patch turns `old` into `new`.
///
/// The first choice is to append the new items to a list, and the second is to merge the whole new
/// value. If neither merge results in `new`, the old value must be deleted first.
fn change_between(
    merging: Merging,
    ty: &Type,
    replaces: bool,
    old: Option<&Value>,
    new: Option<&Value>,
) -> Change {
    let (Some(old), Some(new)) = (old, new) else {
        return Change {
            deletes: new.is_none(),
            value: new.cloned(),
        };
    };
    let appended = match (old, new) {
        (Value::Array(old), Value::Array(new)) => new.strip_prefix(old.as_slice()),
        _ => None,
    };
    let mut candidates = appended.map(Value::from).into_iter().chain([new.clone()]);
    let mergeable = candidates.find(|value| {
        let merged = merge(
            merging,
            ty,
            Some(old.clone()),
            Some(value.clone()),
            replaces,
            "",
        );
        merged.is_ok_and(|merged| merged.as_ref() == Some(new))
    });
    Change {
        deletes: mergeable.is_none(),
        value: mergeable.or_else(|| Some(new.clone())),
    }
}

/// Whether a value of this type, or one of its fields, cannot be omitted from a patch of its
/// parent. Talos would reset the value, or reject the patch.
fn must_be_repeated_in_patch(ty: &Type, merging: Merging) -> bool {
    match ty {
        Type::Bool => true,
        Type::Leaf(
            Leaf::Cel | Leaf::ByteSize | Leaf::Address | Leaf::AddressPort | Leaf::Prefix,
        ) => !merging.is_exact(),
        Type::Struct(name) => schema::fields(name)
            .values()
            .filter_map(|field| field.merged_as(merging))
            .any(|(ty, _)| must_be_repeated_in_patch(ty, merging)),
        _ => false,
    }
}
