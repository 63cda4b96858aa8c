//! Decodes YAML into typed values, like Talos's own decoder (go-yaml into Go types, then a check for unknown fields).
//! Null fields are omitted. Unknown fields and names of enumerations are kept as they are, if they are allowed.

use crate::parse::leaf;
use crate::parse::yaml::{Data, Node, Resolved};
use crate::talos::schema::{self, Leaf, Type};
use crate::{Allowed, Error};
use serde_json::{Map, Value};

/// Decodes a node as a type; `None` for null.
pub(crate) fn decode(
    node: &Node,
    ty: &Type,
    path: &str,
    allowed: &Allowed,
) -> Result<Option<Value>, Error> {
    if let Type::Pointer(inner) = ty {
        return decode(node, inner, path, allowed);
    }
    if node.is_null() {
        return Ok(None);
    }
    match (ty, &node.data) {
        (Type::Any, _) => Ok(node.to_value()),
        (Type::Struct(name), Data::Map(entries)) => structure(entries, name, path, allowed),
        (Type::Pem(fields), Data::Map(entries)) => pem(entries, fields, path, allowed),
        (Type::Object, Data::Map(entries)) => map(entries, &Type::Any, path, allowed),
        (Type::Args, Data::Map(entries)) => arguments(entries, path, allowed),
        (Type::Map(of), Data::Map(entries)) => map(entries, of, path, allowed),
        (Type::List(of), Data::List(items)) => list(items, of, path, allowed),
        (Type::Keyed(name), Data::List(items)) => match schema::keyed(name) {
            Some(keyed) => list(items, &keyed.of, path, allowed),
            None => Ok(Value::Null),
        },
        (_, Data::Scalar { text, .. }) => scalar(node, text, ty)
            .or_else(|| {
                (matches!(ty, Type::Enum(_)) && allowed.has(path)).then(|| text.as_str().into())
            })
            .ok_or_else(|| leaf::expected(ty))
            .map_err(|expected| wrong(path, node, expected)),
        _ => Err(wrong(path, node, leaf::expected(ty))),
    }
    .map(Some)
}

fn wrong(path: &str, node: &Node, expected: String) -> Error {
    Error::WrongType {
        path: path.to_owned(),
        line: node.line,
        expected,
    }
}

/// The path of a child field.
pub(crate) fn below(path: &str, field: &str) -> String {
    let field = short(field);
    if path.is_empty() || path.ends_with(": ") {
        format!("{path}{field}")
    } else {
        format!("{path}.{field}")
    }
}

/// Shortens a name for paths, because every value has a path with the names of all its parents.
pub(crate) fn short(name: &str) -> &str {
    let end = name.char_indices().nth(256).map(|it| it.0);
    end.and_then(|end| name.get(..end)).unwrap_or(name)
}

/// Reads an unknown field. Without the space after its colon, a value becomes a part of the key. It may be a password.
fn unknown(path: &str, key: &str, node: &Node, allowed: &Allowed) -> Result<Option<Value>, Error> {
    if allowed.has(&below(path, key)) {
        return Ok((!node.is_null()).then(|| node.to_value()));
    }
    let name = key
        .split_inclusive([':', '=', ' '])
        .next()
        .unwrap_or_default();
    let rest = if name.len() < key.len() { "…" } else { "" };
    Err(Error::UnknownField {
        path: below(path, name) + rest,
        line: node.line,
    })
}

fn structure(
    entries: &[(String, Node)],
    name: &str,
    path: &str,
    allowed: &Allowed,
) -> Result<Value, Error> {
    let fields = schema::fields(name);
    let mut read = Map::new();
    for (key, node) in entries {
        let value = match fields.get(key) {
            Some(field) => decode(node, &field.ty, &below(path, key), allowed)?,
            None => unknown(path, key, node, allowed)?,
        };
        read.extend(value.map(|value| (key.clone(), value)));
    }
    Ok(Value::Object(read))
}

/// Missing fields become empty values.
fn pem(
    entries: &[(String, Node)],
    fields: &[String],
    path: &str,
    allowed: &Allowed,
) -> Result<Value, Error> {
    let mut read: Map<_, _> = fields.iter().map(|it| (it.clone(), "".into())).collect();
    for (key, node) in entries {
        let value = if fields.contains(key) {
            decode(node, &Type::Leaf(Leaf::Bytes), &below(path, key), allowed)?
        } else {
            unknown(path, key, node, allowed)?
        };
        read.extend(value.map(|value| (key.clone(), value)));
    }
    Ok(Value::Object(read))
}

/// A key without a value gets the empty value of its type.
fn map(
    entries: &[(String, Node)],
    of: &Type,
    path: &str,
    allowed: &Allowed,
) -> Result<Value, Error> {
    let mut read = Map::new();
    for (key, node) in entries {
        let empty = || match of {
            Type::Text => Value::String(String::new()),
            _ => Value::Null,
        };
        let value = decode(node, of, &below(path, key), allowed)?.unwrap_or_else(empty);
        read.insert(key.clone(), value);
    }
    Ok(Value::Object(read))
}

fn list(items: &[Node], of: &Type, path: &str, allowed: &Allowed) -> Result<Value, Error> {
    let mut read = Vec::new();
    for (index, node) in items.iter().enumerate() {
        let path = format!("{path}[{index}]");
        match decode(node, of, &path, allowed)? {
            Some(value) => read.push(value),
            // Go drops the item if it is a plain value; otherwise it would keep a nil pointer.
            None if matches!(of, Type::Pointer(_)) => {
                return Err(wrong(&path, node, leaf::expected(of)));
            }
            None => {}
        }
    }
    Ok(Value::Array(read))
}

fn arguments(entries: &[(String, Node)], path: &str, allowed: &Allowed) -> Result<Value, Error> {
    let texts = Type::List(Box::new(Type::Text));
    let mut read = Map::new();
    for (key, node) in entries {
        let ty = match node.data {
            Data::List(_) => &texts,
            _ => &Type::Text,
        };
        let value = decode(node, ty, &below(path, key), allowed)?;
        read.insert(key.clone(), value.unwrap_or_default());
    }
    Ok(Value::Object(read))
}

/// Whether Talos reads a value, as Ichor writes it, as a scalar of this type.
pub(crate) fn is_scalar_of(value: &Value, ty: &Type) -> bool {
    if *ty == Type::Leaf(Leaf::Octal) {
        return value == 0 || value.as_str().is_some_and(leaf::is_octal);
    }
    let node = Node::from_value(value);
    node.text()
        .is_some_and(|text| scalar(&node, text, ty).is_some())
}

/// The normalized text of a scalar; `None` if it is not valid for the type.
fn scalar(node: &Node, text: &str, ty: &Type) -> Option<Value> {
    let resolved = node.resolved()?;
    match ty {
        Type::Text => Some(text.into()),
        Type::Trimmed => Some(
            text.trim_start_matches(['\t', '\n', '\u{b}', '\u{c}', '\r'])
                .into(),
        ),
        Type::Bool => boolean(&resolved, text).map(Value::Bool),
        Type::Int { min, max } => resolved.integer(*min, *max).map(Value::Number),
        Type::Float => match resolved {
            Resolved::Number(number) => Some(number.into()),
            _ => None,
        },
        Type::Enum(name) => enumeration(schema::names(name), text).map(Value::from),
        Type::Leaf(leaf) => leaf::read(*leaf, &resolved, text),
        _ => None,
    }
}

/// Names match in any case. An empty text is the first name if the last one is empty.
fn enumeration<'a>(names: &'a [String], text: &str) -> Option<&'a str> {
    let fits = |it: &&String| !it.is_empty() && it.eq_ignore_ascii_case(text);
    match names {
        [zero, .., last] if last.is_empty() && text.is_empty() => Some(zero),
        names => names.iter().find(fits).map(String::as_str),
    }
}

/// For booleans, Go also accepts the words of YAML 1.1.
fn boolean(resolved: &Resolved, text: &str) -> Option<bool> {
    match (resolved, text) {
        (Resolved::Bool(flag), _) => Some(*flag),
        (Resolved::Text, "y" | "Y" | "yes" | "Yes" | "YES" | "on" | "On" | "ON") => Some(true),
        (Resolved::Text, "n" | "N" | "no" | "No" | "NO" | "off" | "Off" | "OFF") => Some(false),
        _ => None,
    }
}
