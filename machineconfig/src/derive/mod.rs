//! Derives the patch that turns one configuration into another. It consists of settings that are independent of each other, so that
//! they can be distributed over several patches.

pub(crate) mod secret;

pub use secret::Secrecy;

use crate::config::{Config, Document, Id};
use crate::merge::merge;
use crate::schema::{self, Leaf, Type};
use crate::{normalize, reject, yaml};
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;
use std::fmt;

/// Depth of the sections of the main document, such as `machine.kubelet`.
const SECTION: usize = 2;

/// One change of a configuration: a value or a document that is deleted, set, or deleted and then set. `Debug` and `Display` show only
/// its path.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Setting {
    document: Id,
    path: Vec<String>,
    deletes: bool,
    value: Option<Value>,
}

/// Returns the settings with which `base` gets the meaning of `target`. Unknown settings are left out, because machines keep them
/// without a patch.
pub fn derive(base: &Config, target: &Config) -> Vec<Setting> {
    let find = |config: &Config, id: &Id| {
        let mut documents = config.documents.iter();
        let document = documents.find(|it| it.id == *id)?;
        Some(normalize::known_part(&id.kind_entry()?.ty, &document.value))
    };
    let removed = base.documents.iter();
    let removed = removed.filter(|it| target.documents.iter().all(|other| other.id != it.id));
    let mut found = Vec::new();
    for Document { id, .. } in target.documents.iter().chain(removed) {
        let Some(kind) = id.kind_entry() else {
            continue;
        };
        let mut walk = Walk {
            document: id,
            path: Vec::new(),
            found: &mut found,
        };
        let (old, new) = (find(base, id), find(target, id));
        walk.value(&kind.ty, false, old.as_ref(), new.as_ref());
    }
    found
}

/// Writes settings as a strategic merge patch. Values that are replaced are deleted in documents of their own, which come first.
pub fn patch_text<'a>(settings: impl IntoIterator<Item = &'a Setting>) -> String {
    let (mut before, mut documents) = (Vec::new(), Vec::new());
    let deletion = || json!({"$patch": "delete"});
    for setting in settings {
        if setting.deletes && setting.value.is_some() {
            setting.put(&mut before, deletion());
        }
        let value = setting.value.clone();
        setting.put(&mut documents, value.unwrap_or_else(deletion));
    }
    let mut text = String::new();
    for (id, document) in before.iter().chain(&documents) {
        if !text.is_empty() {
            text.push_str("---\n");
        }
        if id.is_main() {
            yaml::write(&mut text, document);
            continue;
        }
        // A reader looks for the kind at the top.
        let fields = document.as_object().cloned().unwrap_or_default();
        let (header, rest): (Map<_, _>, Map<_, _>) = fields
            .into_iter()
            .partition(|(name, _)| Id::FIELDS.contains(&name.as_str()));
        for part in [header, rest].into_iter().filter(|part| !part.is_empty()) {
            yaml::write(&mut text, &part.into());
        }
    }
    text
}

impl Setting {
    /// The kind of its document; `v1alpha1` for the main one.
    pub fn kind(&self) -> &str {
        &self.document.kind
    }

    /// The names of the fields from the top of the document. Empty for a whole document.
    pub fn path(&self) -> &[String] {
        &self.path
    }

    /// Whether it only deletes.
    pub fn is_deletion(&self) -> bool {
        self.value.is_none()
    }

    /// Whether one of the two is in a document, and the other in an old field that Talos rejects beside that document.
    pub fn is_other_form_of(&self, other: &Self) -> bool {
        [(self, other), (other, self)]
            .into_iter()
            .any(|(old, new)| {
                let touches =
                    |field: &str| field.split('.').zip(&old.path).all(|(one, own)| one == own);
                old.document.is_main() && reject::fields_replaced_by(new.kind()).any(touches)
            })
    }

    /// The value that it sets, which may be secret.
    pub fn value(&self) -> Option<&Value> {
        self.value.as_ref()
    }

    /// Whether its value may contain a secret. Free texts, such as files and manifests, always may.
    pub fn may_be_secret(&self) -> bool {
        self.secrecy().is_some()
    }

    /// Like [`Self::may_be_secret`], for a setting that a person keeps in a plain file. The text of a well-known file for settings is secret only
    /// if it looks like a credential.
    pub fn looks_secret(&self) -> bool {
        self.secrecy_in_file().is_some()
    }

    /// Returns why [`Self::may_be_secret`] is true.
    pub fn secrecy(&self) -> Option<Secrecy> {
        let nest = |value, name: &String| json!({name: value});
        let mut document = self.path.iter().rev().fold(self.value.clone()?, nest);
        secret::remove_plain_arguments(self.kind(), &mut document);
        secret::find(&document, None)
    }

    /// Returns why [`Self::looks_secret`] is true.
    pub fn secrecy_in_file(&self) -> Option<Secrecy> {
        let mut rest = self.clone();
        rest.value.iter_mut().for_each(secret::remove_plain_files);
        rest.secrecy()
    }

    /// Puts a value at its path, in its document of a patch.
    fn put<'a>(&'a self, documents: &mut Vec<(&'a Id, Value)>, value: Value) {
        let id = &self.document;
        if documents.iter().all(|(other, _)| *other != id) {
            let mut fields = Map::new();
            if !id.is_main() {
                fields.insert("apiVersion".to_owned(), id.version.as_str().into());
                fields.insert("kind".to_owned(), id.kind.as_str().into());
                fields.extend(id.name.as_deref().map(|it| ("name".to_owned(), it.into())));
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

/// Compares the values of one document.
struct Walk<'a> {
    document: &'a Id,
    path: Vec<String>,
    found: &'a mut Vec<Setting>,
}

impl Walk<'_> {
    /// With `whole`, a patch replaces the value instead of merging into it.
    fn value(&mut self, ty: &Type, whole: bool, old: Option<&Value>, new: Option<&Value>) {
        if old == new {
            return;
        }
        if whole || !self.has_parts(ty, old, new) {
            let (deletes, value) = change(ty, whole, old, new);
            self.found.push(Setting {
                document: self.document.clone(),
                path: self.path.clone(),
                deletes,
                value,
            });
            return;
        }
        let fields = [old, new].into_iter().filter_map(|it| it?.as_object());
        for name in fields.flat_map(Map::keys).collect::<BTreeSet<_>>() {
            let (ty, whole) = match pointee(ty) {
                Type::Struct(of) => schema::fields(of)
                    .get(name)
                    .map_or((&Type::Any, false), |it| (&it.ty, it.replace)),
                Type::Map(of) => (&**of, false),
                other => (&Type::Any, *other == Type::Args),
            };
            let [old, new] = [old, new].map(|it| it?.get(name));
            self.path.push(name.clone());
            self.value(ty, whole, old, new);
            self.path.pop();
        }
    }

    /// Whether the fields of a value are settings of their own. Those of a new struct stay together, because it may be invalid without
    /// one of them.
    fn has_parts(&self, ty: &Type, old: Option<&Value>, new: Option<&Value>) -> bool {
        let is_section = self.document.is_main() && self.path.len() <= SECTION;
        let is_filled = new
            .and_then(Value::as_object)
            .is_some_and(|it| !it.is_empty());
        match (ty, pointee(ty)) {
            (Type::Map(_) | Type::Args | Type::Object, _) => true,
            (_, inner @ Type::Struct(_)) if !is_lost_in_merges(inner) => match old {
                Some(old) => old.is_object() && new.is_some_and(Value::is_object),
                None => is_section && is_filled,
            },
            _ => false,
        }
    }
}

/// Returns whether the old value must be deleted, and the value that the patch sets.
fn change(
    ty: &Type,
    whole: bool,
    old: Option<&Value>,
    new: Option<&Value>,
) -> (bool, Option<Value>) {
    let (Some(old), Some(new)) = (old, new) else {
        return (new.is_none(), new.cloned());
    };
    let lists = old.as_array().zip(new.as_array());
    let appended = lists.and_then(|(old, new)| new.strip_prefix(old.as_slice()));
    let mut candidates = appended.map(Value::from).into_iter().chain([new.clone()]);
    let merging = candidates.find(|value| {
        let merged = merge(ty, Some(old.clone()), Some(value.clone()), whole, "");
        merged.is_ok_and(|merged| merged.as_ref() == Some(new))
    });
    (merging.is_none(), merging.or_else(|| Some(new.clone())))
}

fn pointee(ty: &Type) -> &Type {
    match ty {
        Type::Pointer(inner) => inner,
        other => other,
    }
}

/// Whether Talos resets or refuses a value of this type, or one of its fields, when a patch of its parent does not contain it.
fn is_lost_in_merges(ty: &Type) -> bool {
    match ty {
        Type::Bool
        | Type::Leaf(
            Leaf::Cel | Leaf::ByteSize | Leaf::Address | Leaf::AddressPort | Leaf::Prefix,
        ) => true,
        Type::Struct(name) => schema::fields(name)
            .values()
            .any(|field| is_lost_in_merges(&field.ty)),
        _ => false,
    }
}
