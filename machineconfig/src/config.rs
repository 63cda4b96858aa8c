//! A machine configuration and its documents.

use crate::parse::decode::{decode, short};
use crate::parse::leaf::is_octal;
use crate::parse::limits::MAX_NODES;
use crate::parse::yaml::{self, Data, Node};
use crate::talos::schema::{self, Kind, Leaf, MAIN, Type};
use crate::{Allowed, Error};
use serde_json::Value;
use std::borrow::Cow;
use std::collections::HashSet;
use std::fmt;

/// A machine configuration of one or more documents. The main one (`machine:` and `cluster:`) comes first.
#[derive(Clone, Debug, PartialEq)]
pub struct Config {
    pub(crate) documents: Vec<Document>,
}

/// One document of a configuration.
#[derive(Clone, PartialEq)]
pub struct Document {
    pub(crate) id: Id,
    pub(crate) value: Value,
}

/// The identity of a document. The main document has no version, and only some kinds have names.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Id {
    pub version: String,
    pub kind: String,
    pub name: Option<String>,
}

impl Config {
    /// Parses the documents of a configuration. Known fields must match Talos's types. Unknown fields, and documents of
    /// unknown kinds, are kept unchanged.
    pub fn parse(text: &str) -> Result<Self, Error> {
        let nodes = yaml::parse(text, MAX_NODES)?;
        let present = nodes.iter().filter(|it| !it.is_null());
        let documents = present.map(|node| Document::read(node, &Allowed::all()));
        Self::new(documents.collect::<Result<_, _>>()?)
    }

    /// Checks for conflicts between documents.
    pub(crate) fn new(documents: Vec<Document>) -> Result<Self, Error> {
        if documents.is_empty() {
            return Err(Error::EmptyConfig);
        }
        let mut known = HashSet::new();
        if let Some(twice) = documents.iter().find(|one| !known.insert(&one.id)) {
            let document = twice.id.to_string();
            return Err(Error::DocumentTwice { document });
        }
        let names = documents.iter().map(|one| (one.kind(), one.name()));
        let names: HashSet<_> = names.collect();
        for one in &documents {
            let conflicts = one.kind_entry().map_or(&[][..], |it| &it.conflicts);
            let mut conflicts = conflicts.iter().map(|kind| (kind.as_str(), one.name()));
            if let Some(other) = conflicts.find(|other| names.contains(other)) {
                let is_other = |it: &&Document| (it.kind(), it.name()) == other;
                let other = documents.iter().find(is_other);
                let other = other.map_or_default(|it| it.id.to_string());
                let one = one.id.to_string();
                return Err(Error::Conflict { one, other });
            }
        }
        let (mut ordered, rest): (Vec<_>, Vec<_>) =
            documents.into_iter().partition(|it| it.id.is_main());
        ordered.extend(rest);
        Ok(Self { documents: ordered })
    }

    /// The documents, starting with the main one.
    pub fn documents(&self) -> &[Document] {
        &self.documents
    }

    /// Returns the value at a JSON pointer without escapes, in the first document of a kind.
    pub(crate) fn find(&self, kind: &str, pointer: &str) -> Option<&Value> {
        let document = self
            .documents
            .iter()
            .find(|document| document.kind() == kind)?;
        pointer
            .split('/')
            .skip(1)
            .try_fold(&document.value, |value, name| match value {
                Value::Array(items) => items.get(name.parse::<usize>().ok()?),
                value => value.get(name),
            })
    }

    /// Does the same for a text that is not empty.
    pub(crate) fn text(&self, kind: &str, pointer: &str) -> Option<&str> {
        self.find(kind, pointer)?
            .as_str()
            .filter(|text| !text.is_empty())
    }

    /// Sets a field of the main document, and creates its parents.
    pub(crate) fn set_field(&mut self, pointer: &str, value: Value) {
        if let Some(main) = self.main_mut() {
            *pointer
                .split('/')
                .skip(1)
                .fold(main, |parent, name| &mut parent[name]) = value;
        }
    }

    /// Removes a field of the main document, and its section if that has nothing else.
    pub(crate) fn remove_field(&mut self, pointer: &str) {
        if let Some((parent, name)) = pointer.rsplit_once('/')
            && let Some(Value::Object(fields)) =
                self.main_mut().and_then(|main| main.pointer_mut(parent))
            && fields.remove(name).is_some()
            && fields.is_empty()
        {
            self.remove_field(parent);
        }
    }

    fn main_mut(&mut self) -> Option<&mut Value> {
        let main = self
            .documents
            .first_mut()
            .filter(|document| document.id.is_main())?;
        Some(&mut main.value)
    }

    /// Whether it is the configuration of a worker, which is Talos's default.
    pub fn is_worker(&self) -> bool {
        !matches!(
            self.text(MAIN, "/machine/type"),
            Some("controlplane" | "init")
        )
    }

    /// The configuration as YAML. Equal configurations have equal texts.
    pub fn to_yaml(&self) -> String {
        let mut text = String::new();
        for document in &self.documents {
            if !text.is_empty() {
                text.push_str("---\n");
            }
            document.id.write(&mut text, &document.written());
        }
        text
    }
}

impl Document {
    /// The kind; `v1alpha1` for the main document, which does not contain a kind.
    pub fn kind(&self) -> &str {
        &self.id.kind
    }

    /// The name, if the kind has names.
    pub fn name(&self) -> Option<&str> {
        self.id.name.as_deref()
    }

    /// The fields. They contain secrets and may not be shown.
    pub fn value(&self) -> &Value {
        &self.value
    }

    /// The main document is recognized by its fields. If a patch deletes all of them, an empty one remains.
    fn written(&self) -> Cow<'_, Value> {
        match &self.value {
            Value::Object(fields) if self.id.is_main() && !fields.keys().any(|it| is_main(it)) => {
                let mut fields = fields.clone();
                fields.insert("machine".to_owned(), Value::Null);
                Cow::Owned(Value::Object(fields))
            }
            value => Cow::Borrowed(value),
        }
    }

    pub(crate) fn kind_entry(&self) -> Option<&'static Kind> {
        self.id.kind_entry()
    }

    pub(crate) fn is_known(&self) -> bool {
        self.kind_entry().is_some()
    }

    /// Decodes a document of a known kind with its type, and an allowed one of another kind without a type.
    pub(crate) fn read(node: &Node, allowed: &Allowed) -> Result<Self, Error> {
        let id = Id::of(node)?;
        let value = match id.kind_entry() {
            Some(kind) => decode(node, &kind.ty, &id.prefix(), allowed)?.unwrap_or_default(),
            None if allowed.has(&id.kind) => node.to_value(),
            None => {
                return Err(Error::UnknownKind {
                    kind: id.kind,
                    line: node.line,
                });
            }
        };
        Ok(Self { id, value })
    }

    /// Decodes a document that has nothing unknown.
    pub(crate) fn read_known(node: &Node) -> Result<Self, Error> {
        Self::read(node, &Allowed::default())
    }
}

/// Removes the quotes around octal numbers, which a [`Value`] has as texts. `margin` is the line end and the indentation before a key.
fn unquote_octals(ty: &'static Type, value: &Value, margin: &str, written: &mut String) {
    for (key, inner) in value.as_object().into_iter().flatten() {
        let Some(ty) = ty.field(key) else { continue };
        match inner.as_str() {
            Some(number)
                if *ty.without_pointer() == Type::Leaf(Leaf::Octal) && is_octal(number) =>
            {
                let quoted = format!("{margin}{key}: \"{number}\"");
                *written = written.replace(&quoted, &format!("{margin}{key}: {number}"));
            }
            _ => unquote_octals(ty, inner, &format!("{margin}  "), written),
        }
    }
}

/// Whether the main document has this field; it has no kind to recognize it by.
fn is_main(field: &str) -> bool {
    ["machine", "cluster", "debug", "persist"].contains(&field)
}

impl fmt::Debug for Document {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Document({})", self.id) // the fields hold secrets
    }
}

impl Id {
    /// The fields at the top of a document that identify it, and are no settings.
    pub const FIELDS: [&str; 4] = ["apiVersion", "kind", "name", "version"];

    /// Determines the identity of a document.
    pub fn of(node: &Node) -> Result<Self, Error> {
        let line = node.line;
        let Data::Map(entries) = &node.data else {
            return Err(Error::NotADocument { line });
        };
        // A null instead of a text is missing, as in Go, and not the word "null".
        let text = |key| {
            let value = node.get(key).filter(|value| !value.is_null());
            value.and_then(Node::text).unwrap_or_default()
        };
        let (version, kind) = (text("apiVersion"), text("kind"));
        let has_main = || entries.iter().any(|(key, _)| is_main(key));
        match (version, kind) {
            ("" | "v1alpha1", "") if !version.is_empty() || has_main() => Ok(Self {
                version: String::new(),
                kind: MAIN.to_owned(),
                name: None,
            }),
            (_, "") => Err(Error::NoKind { line }),
            ("", _) => Err(Error::NoApiVersion { line }),
            (version, kind) => {
                let named = schema::kind(kind).map_or(node.get("name").is_some(), |it| it.named);
                Ok(Self {
                    version: version.to_owned(),
                    kind: kind.to_owned(),
                    name: named.then(|| text("name").to_owned()),
                })
            }
        }
    }

    pub fn is_main(&self) -> bool {
        self.kind == MAIN && self.version.is_empty()
    }

    /// The type of the document, if its kind and version are known.
    pub fn kind_entry(&self) -> Option<&'static Kind> {
        let known = self.is_main() || self.version == "v1alpha1" && self.kind != MAIN;
        schema::kind(&self.kind).filter(|_| known)
    }

    /// Appends the fields of this document as YAML.
    pub fn write(&self, text: &mut String, fields: &Value) {
        let start = text.len();
        yaml::write(text, fields);
        if let Some(kind) = self.kind_entry()
            && text[start..].contains("\"0o")
        {
            let mut written = text.split_off(start);
            unquote_octals(&kind.ty, fields, "\n", &mut written);
            text.push_str(&written);
        }
    }

    /// The prefix for the paths of fields in this document.
    pub fn prefix(&self) -> String {
        if self.is_main() {
            String::new()
        } else {
            format!("{}: ", short(&self.to_string()))
        }
    }
}

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.name {
            Some(name) => write!(f, "{} {name}", self.kind),
            None if self.is_main() => f.write_str("with machine and cluster"),
            None => f.write_str(&self.kind),
        }
    }
}
