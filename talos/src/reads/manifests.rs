//! Reads the bootstrap manifests of a control plane.

use crate::connection::Connection;
use crate::error::TalosError;
use crate::resource::Type;
use prost_types::value::Kind;
use serde_json::Value;

const MANIFESTS: Type = Type {
    namespace: "controlplane",
    name: "Manifests.kubernetes.talos.dev",
};
/// Maximum size of one manifest, in bytes.
const MANIFEST_LIMIT: usize = 4 << 20;

#[derive(prost::Message)]
struct Manifest {
    #[prost(message, repeated, tag = "1")]
    items: Vec<Item>,
}

#[derive(prost::Message)]
struct Item {
    #[prost(message, optional, tag = "1")]
    object: Option<prost_types::Struct>,
}

impl Connection {
    /// Returns the Kubernetes objects that Talos creates in its cluster. They contain secrets.
    pub async fn manifests(&self) -> Result<Vec<Value>, TalosError> {
        let objects = |_, manifest: Manifest| {
            manifest
                .items
                .into_iter()
                .filter_map(|entry| entry.object)
                .map(|object| to_json(Some(Kind::StructValue(object))))
                .collect()
        };
        let manifests: Vec<Vec<Value>> =
            self.list_large(MANIFESTS, MANIFEST_LIMIT, objects).await?;
        Ok(manifests.into_iter().flatten().collect())
    }
}

/// Converts a protobuf value to JSON.
fn to_json(value: Option<Kind>) -> Value {
    match value {
        None | Some(Kind::NullValue(_)) => Value::Null,
        Some(Kind::BoolValue(flag)) => flag.into(),
        Some(Kind::StringValue(text)) => text.into(),
        // Protobuf stores every number as a float, and Kubernetes rejects `2.0` for an integer.
        // Formatting and parsing the number turns a whole float into an integer.
        Some(Kind::NumberValue(number)) => number
            .to_string()
            .parse()
            .map_or(Value::Null, Value::Number),
        Some(Kind::ListValue(list)) => list
            .values
            .into_iter()
            .map(|element| to_json(element.kind))
            .collect(),
        Some(Kind::StructValue(object)) => object
            .fields
            .into_iter()
            .map(|(key, field)| (key, to_json(field.kind)))
            .collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_whole_number_is_an_integer() {
        for (number, want) in [(2.0, "2"), (0.5, "0.5"), (-1.0, "-1"), (4e9, "4000000000")] {
            assert_eq!(to_json(Some(Kind::NumberValue(number))).to_string(), want);
        }
    }
}
