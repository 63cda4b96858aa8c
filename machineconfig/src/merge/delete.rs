//! Extracts `$patch: delete` from a patch and applies it to a document.

use crate::Error;
use crate::parse::decode::below;
use crate::parse::yaml::{Data, Node};
use crate::talos::schema::{self, Leaf, Merging, Type};
use serde_json::{Map, Value};

/// A deletion of a value that does not exist.
pub(crate) struct Missing {
    /// What does not exist: the value, such as `machine.nodeLabels.rack`, or its whole document.
    pub path: String,
    /// The path of the value, even if its document does not exist.
    pub target: String,
    /// The error of a patcher that does not skip it. `None` for a missing document, which Talos skips too.
    pub error: Option<Error>,
}

/// The target of a deletion. An empty path is the whole document.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Delete {
    /// Whether it names a document of a kind without names. Talos then finds nothing to delete.
    pub has_stray_name: bool,
    path: Vec<String>,
    /// For an item of a list: the field and text that identify it.
    item: Option<(String, String)>,
}

/// Removes every `$patch: delete` from a document of a patch. Returns whether anything else remains to be merged.
pub(crate) fn take(document: &mut Node) -> Result<(Vec<Delete>, bool), Error> {
    let mut walk = Walk::default();
    let gone = walk.node(document, false)?;
    Ok((walk.found, !gone && says_something(document)))
}

/// Returns the line of the first `$$patch`.
pub(crate) fn escaped(node: &Node) -> Option<usize> {
    match &node.data {
        Data::Scalar { .. } => None,
        Data::List(items) => items.iter().find_map(escaped),
        Data::Map(entries) => entries.iter().find_map(|(key, value)| {
            if key == "$$patch" {
                Some(value.line)
            } else {
                escaped(value)
            }
        }),
    }
}

/// Whether a document has fields besides those that identify it. As in Talos, `apiVersion` counts as another field.
fn says_something(document: &Node) -> bool {
    match &document.data {
        Data::Map(entries) => entries.iter().any(|(key, value)| {
            value.text().is_none() || !["version", "kind", "name"].contains(&key.as_str())
        }),
        _ => true,
    }
}

#[derive(Default)]
struct Walk {
    path: Vec<String>,
    found: Vec<Delete>,
}

impl Walk {
    /// Whether the parent must drop the node: it was a deletion, or contained only deletions.
    fn node(&mut self, node: &mut Node, in_list: bool) -> Result<bool, Error> {
        match &mut node.data {
            Data::Scalar { .. } => Ok(false),
            Data::Map(entries) => {
                let mut gone = Vec::with_capacity(entries.len());
                for at in 0..entries.len() {
                    let Some((key, value)) = entries.get_mut(at) else {
                        break;
                    };
                    if key == "$patch" && value.text() == Some("delete") {
                        let item = in_list.then(|| selector(entries, at)).transpose();
                        self.delete(item, node.line)?;
                        return Ok(true);
                    }
                    self.path.push(key.clone());
                    gone.push(self.node(value, false)?);
                    self.path.pop();
                }
                let mut flags = gone.iter();
                entries.retain(|_| flags.next() != Some(&true));
                Ok(entries.is_empty() && gone.contains(&true))
            }
            Data::List(items) => {
                let before = items.len();
                let mut kept = Vec::with_capacity(before);
                for mut item in std::mem::take(items) {
                    self.path.push(format!("[{}]", kept.len()));
                    let gone = self.node(&mut item, true)?;
                    self.path.pop();
                    if !gone {
                        kept.push(item);
                    }
                }
                *items = kept;
                Ok(before > 0 && items.is_empty())
            }
        }
    }

    fn delete(
        &mut self,
        item: Result<Option<(String, String)>, &'static str>,
        line: usize,
    ) -> Result<(), Error> {
        let inside = |it: &String| it.starts_with('[');
        let refused = |reason| Error::BadDelete {
            path: written(&self.path),
            line,
            reason,
        };
        let item = item.map_err(refused)?;
        if item.is_none() && self.path.iter().any(inside) {
            return Err(refused(
                "it can delete only whole list items; put it next to the field that identifies the item",
            ));
        }
        let path = self.path.clone();
        self.found.push(Delete {
            has_stray_name: false,
            path,
            item,
        });
        Ok(())
    }
}

/// The first field of a list item besides `$patch`, which identifies the item.
fn selector(entries: &[(String, Node)], delete: usize) -> Result<(String, String), &'static str> {
    let mut fields = entries.iter().enumerate();
    let first = fields.find(|(at, _)| *at != delete).map(|(_, it)| it);
    let (key, value) =
        first.ok_or("in a list, it requires a field that identifies the item, such as name")?;
    Ok((key.clone(), value.text().unwrap_or_default().to_owned()))
}

/// Formats a path for messages.
fn written(path: &[String]) -> String {
    let start = String::new();
    path.iter().fold(start, |all, part| match part {
        index if index.starts_with('[') => all + index,
        field => below(&all, field),
    })
}

impl Delete {
    /// Whether the target is the whole document.
    pub fn is_whole(&self) -> bool {
        self.path.is_empty()
    }

    /// Applies the deletion to a document of a type.
    pub fn apply(
        &self,
        merging: Merging,
        ty: &Type,
        document: &mut Value,
        name: &str,
    ) -> Result<(), Missing> {
        let item = self
            .item
            .as_ref()
            .map(|(key, text)| (key.as_str(), text.as_str()));
        if remove(merging, ty, document, &self.path, item) {
            return Ok(());
        }
        let path = self.target(name);
        Err(Missing {
            error: Some(Error::NothingToDelete { path: path.clone() }),
            target: path.clone(),
            path,
        })
    }

    /// Returns the path of the deleted value in the document with this prefix.
    pub fn target(&self, prefix: &str) -> String {
        let path = below(prefix, &written(&self.path));
        match &self.item {
            Some((key, _)) => format!("{path} (the item with this {key})"),
            None => path,
        }
    }
}

/// Removes the value at a path. A valid field that is missing counts as removed, but its parents must exist, as in
/// Talos.
fn remove(
    merging: Merging,
    ty: &Type,
    value: &mut Value,
    path: &[String],
    item: Option<(&str, &str)>,
) -> bool {
    let Some((first, rest)) = path.split_first() else {
        return false;
    };
    match ty {
        Type::Pointer(inner) => !value.is_null() && remove(merging, inner, value, path, item),
        Type::Struct(name) => {
            let Some(field) = schema::fields(name).get(first) else {
                return false;
            };
            let Value::Object(fields) = value else {
                // An embedded Go struct always exists, even if it is empty.
                return remove(merging, ty, &mut Value::Object(Map::new()), path, item);
            };
            if rest.is_empty() {
                fields.remove(first);
                return true;
            }
            let mut absent = Value::Null;
            remove(
                merging,
                field.deleted_as(merging),
                fields.get_mut(first).unwrap_or(&mut absent),
                rest,
                item,
            )
        }
        Type::Map(of) => remove_key(merging, of, value, first, rest, item),
        Type::Object | Type::Any => remove_key(merging, &Type::Any, value, first, rest, item),
        Type::Args => remove_key(merging, &Type::Text, value, first, rest, item),
        Type::List(of) => rest.is_empty() && remove_item(merging, of, value, item),
        Type::Keyed(name) => match schema::keyed(name) {
            Some(keyed) => rest.is_empty() && remove_item(merging, &keyed.of, value, item),
            None => false,
        },
        _ => false,
    }
}

fn remove_key(
    merging: Merging,
    of: &Type,
    value: &mut Value,
    key: &str,
    rest: &[String],
    item: Option<(&str, &str)>,
) -> bool {
    let Value::Object(fields) = value else {
        return false;
    };
    match fields.get_mut(key) {
        None => false,
        Some(_) if rest.is_empty() => fields.remove(key).is_some(),
        Some(inner) => remove(merging, of, inner, rest, item),
    }
}

/// Removes the first item whose field has the text. As in Talos, only text can be compared.
fn remove_item(merging: Merging, of: &Type, value: &mut Value, item: Option<(&str, &str)>) -> bool {
    let (Some((key, text)), Value::Array(items)) = (item, value) else {
        return false;
    };
    let of = match of {
        Type::Pointer(inner) => inner,
        other => other,
    };
    let Type::Struct(name) = of else {
        return false;
    };
    let comparable = match schema::fields(name)
        .get(key)
        .map(|it| it.deleted_as(merging))
    {
        Some(Type::Pointer(inner)) => {
            matches!(**inner, Type::Leaf(Leaf::Url))
                || (merging.is_exact() && matches!(**inner, Type::Enum(_)))
        }
        Some(Type::Text | Type::Trimmed | Type::Enum(_)) => true,
        Some(Type::Leaf(leaf)) => *leaf != Leaf::Bytes && !text.is_empty(),
        _ => false,
    };
    let is_shorthand = schema::shorthand(name) == Some(key);
    let found = items.iter().position(|it| {
        let value = if is_shorthand && it.is_string() {
            it
        } else {
            &it[key]
        };
        value.as_str().unwrap_or_default() == text
    });
    match found {
        Some(at) if comparable => {
            items.remove(at);
            true
        }
        _ => false,
    }
}
