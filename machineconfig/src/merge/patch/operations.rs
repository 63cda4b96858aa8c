//! The operations of a JSON patch (RFC 6902), with limits, because nested copies could grow without end.

use super::Missing;
use crate::config::{Config, Document};
use crate::parse::limits::{MAP, MAX_BYTES, MAX_DEPTH, MAX_PATCH_NODES};
use crate::parse::yaml::Node;
use crate::{Allowed, Error};
use json_patch::jsonptr::Pointer;
use json_patch::{PatchErrorKind, PatchOperation, ReplaceOperation};
use serde_json::Value;

/// There is always at least one operation.
#[derive(Clone)]
pub(super) struct Operations {
    all: Vec<PatchOperation>,
    allowed: Allowed,
}

impl Operations {
    pub fn read(items: &[Node], allowed: &Allowed) -> Result<Self, Error> {
        if items.is_empty() {
            return Err(Error::EmptyPatch);
        }
        let numbered = items.iter().zip(1..);
        let read = numbered.map(|(item, number)| {
            serde_json::from_value(item.to_value()).map_err(|_| Error::BadOperation { number })
        });
        Ok(Self {
            all: read.collect::<Result<_, _>>()?,
            allowed: allowed.clone(),
        })
    }

    /// The values that the operations write.
    pub fn values(&self) -> impl Iterator<Item = &Value> {
        self.all.iter().filter_map(|operation| match operation {
            PatchOperation::Add(it) => Some(&it.value),
            PatchOperation::Replace(it) => Some(&it.value),
            _ => None,
        })
    }

    pub fn apply(&self, config: Config, missing: &mut Vec<Missing>) -> Result<Config, Error> {
        let documents = config.documents.len();
        let Ok([document]) = <[_; 1]>::try_from(config.documents) else {
            return Err(Error::JsonPatchOnDocuments { documents });
        };
        // An earlier patch may have set unknown fields.
        let allowed = self.allowed.with_unknown_settings_of(&document);
        let mut value = document.value;
        let mut written = (0, 0);
        for (operation, number) in self.all.iter().zip(1..) {
            // Parses operations separately, so that the error contains the number.
            let done = weigh(operation, &value, &mut written)
                .and_then(|()| carry_out(operation, &mut value));
            let Err(reason) = done else {
                continue;
            };
            let path = operation.path();
            let error = Error::Operation {
                number,
                path: path.to_string(),
                reason,
            };
            if !matches!(operation, PatchOperation::Remove(_)) || path.resolve(&value).is_ok() {
                return Err(error);
            }
            let path: Vec<_> = path.tokens().map(|it| it.decoded().into_owned()).collect();
            let path = path.join(".");
            missing.push(Missing {
                target: path.clone(),
                path,
                error: Some(error),
            });
        }
        let node = Node::from_value(&value);
        Config::new(vec![Document::read(&node, &allowed)?])
    }
}

/// Checks the limits before an operation writes: depth, and total number of nodes.
fn weigh(
    operation: &PatchOperation,
    value: &Value,
    written: &mut (usize, usize),
) -> Result<(), &'static str> {
    let at = |from: &Pointer| from.resolve(value).ok();
    let new = match operation {
        PatchOperation::Add(it) => Some(&it.value),
        PatchOperation::Replace(it) => Some(&it.value),
        PatchOperation::Move(it) => at(&it.from),
        PatchOperation::Copy(it) => at(&it.from),
        PatchOperation::Remove(_) | PatchOperation::Test(_) => None,
    };
    let (nodes, depth, bytes) = new.map_or((0, 0, 0), extent);
    written.0 += nodes;
    written.1 += bytes;
    if depth + operation.path().count() > MAX_DEPTH {
        return Err("it would be nested more than 100 deep; Talos has no field that deep");
    }
    if written.0 > MAX_PATCH_NODES {
        return Err(
            "the operations up to this one write more than 100000 values (10 more for each map)",
        );
    }
    if written.1 > MAX_BYTES {
        return Err("the operations up to this one write more than 4 MiB of text");
    }
    Ok(())
}

/// Number of values (maps as in [`MAP`]), depth, and bytes of text.
fn extent(value: &Value) -> (usize, usize, usize) {
    let add = |sum: (usize, usize, usize), it| {
        let (nodes, depth, bytes) = extent(it);
        (sum.0 + nodes, sum.1.max(depth + 1), sum.2 + bytes)
    };
    match value {
        Value::Array(items) => items.iter().fold((1, 1, 0), add),
        Value::Object(fields) => {
            let keys = fields.keys().map(String::len).sum();
            let own = if fields.is_empty() { 1 } else { 1 + MAP };
            fields.values().fold((own, 1, keys), add)
        }
        Value::String(text) => (1, 1, text.len()),
        _ => (1, 1, 0),
    }
}

fn carry_out(operation: &PatchOperation, value: &mut Value) -> Result<(), &'static str> {
    // In Talos, replace can add a field to an existing map, unlike in RFC 6902.
    if let PatchOperation::Replace(ReplaceOperation { path, value: new }) = operation
        && let Some((parent, field)) = path.split_back()
        && let Ok(Value::Object(fields)) = parent.resolve_mut(value)
    {
        fields.insert(field.decoded().into_owned(), new.clone());
        return Ok(());
    }
    json_patch::patch(value, std::slice::from_ref(operation)).map_err(|fault| match fault.kind {
        PatchErrorKind::TestFailed => "the test failed, because the value is different",
        PatchErrorKind::InvalidFromPointer => "there is nothing at the path in from",
        PatchErrorKind::InvalidPointer => {
            "the value or its parent does not exist; add it first, or correct the path"
        }
        _ => "a value cannot be moved into itself",
    })
}
