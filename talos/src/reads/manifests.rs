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
    /// The Kubernetes objects that Talos creates in its cluster. They contain secrets.
    pub async fn manifests(&self) -> Result<Vec<Value>, TalosError> {
        let objects = |_, manifest: Manifest| {
            let objects = manifest.items.into_iter().filter_map(|it| it.object);
            objects
                .map(|it| json(Some(Kind::StructValue(it))))
                .collect()
        };
        let all: Vec<Vec<Value>> = self.list_large(MANIFESTS, MANIFEST_LIMIT, objects).await?;
        Ok(all.into_iter().flatten().collect())
    }
}

fn json(value: Option<Kind>) -> Value {
    match value {
        None | Some(Kind::NullValue(_)) => Value::Null,
        Some(Kind::BoolValue(it)) => it.into(),
        Some(Kind::StringValue(it)) => it.into(),
        // Protobuf has only floats, and Kubernetes rejects `2.0` for an integer.
        Some(Kind::NumberValue(it)) => it.to_string().parse().map_or(Value::Null, Value::Number),
        Some(Kind::ListValue(it)) => it.values.into_iter().map(|it| json(it.kind)).collect(),
        Some(Kind::StructValue(it)) => it
            .fields
            .into_iter()
            .map(|(key, it)| (key, json(it.kind)))
            .collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_whole_number_is_an_integer() {
        for (number, want) in [(2.0, "2"), (0.5, "0.5"), (-1.0, "-1"), (4e9, "4000000000")] {
            assert_eq!(json(Some(Kind::NumberValue(number))).to_string(), want);
        }
    }
}
