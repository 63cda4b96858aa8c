//! Generates the schemas that `ichor config validate` uses, and from them the JSON schemas for editors.

use super::Schemas;
use ichor_crds::{GROUP, VERSION, all_crds};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::Path;

/// A CRD drops unknown fields, and JSON Schema allows them unless it is told otherwise.
fn close(schema: &mut Value) {
    let Some(keywords) = schema.as_object_mut() else {
        return;
    };
    keywords.retain(|name, _| !name.starts_with("x-") && name != "format");
    for (name, value) in keywords.iter_mut() {
        match (name.as_str(), value) {
            ("properties", Value::Object(fields)) => fields.values_mut().for_each(close),
            ("items" | "additionalProperties", inner) => close(inner),
            ("enum", Value::Array(values)) => values.retain(|value| !value.is_null()),
            _ => {}
        }
    }
    if keywords.contains_key("properties") {
        schema["additionalProperties"] = json!(false);
    }
}

fn remove_descriptions(schema: &mut Value) {
    if let Some(keywords) = schema.as_object_mut() {
        keywords.retain(|name, value| name != "description" || !value.is_string());
        keywords.values_mut().for_each(remove_descriptions);
    }
}

fn assert_is_current(file: &Path, mut schema: Value) {
    schema.sort_all_objects();
    let text = format!("{schema:#}\n");
    if std::env::var_os("ICHOR_GENERATE").is_some() {
        std::fs::write(file, &text).expect("a writable file");
    }
    let is_current = std::fs::read_to_string(file).is_ok_and(|stored| stored == text);
    assert!(
        is_current,
        "{} is not current: run `make generate`",
        file.display()
    );
}

#[test]
fn the_committed_schemas_are_current() {
    let derived = all_crds().into_iter().map(|(_, crd)| {
        let schema = json!(crd.spec.versions)[0]["schema"]["openAPIV3Schema"].take();
        (crd.spec.names.kind, schema)
    });
    let derived: BTreeMap<String, Value> = derived.collect();
    let mut short = json!(derived);
    remove_descriptions(&mut short);
    assert_is_current(
        &Path::new(env!("CARGO_MANIFEST_DIR")).join("src/common/schema/generated.json"),
        short,
    );

    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../manifests/schemas");
    for (kind, mut schema) in Schemas::of(derived).by_kind {
        close(&mut schema);
        schema["$schema"] = json!("http://json-schema.org/draft-07/schema#");
        schema["title"] = json!(kind);
        schema["required"] = json!(["apiVersion", "kind", "metadata", "spec"]);
        schema["properties"]["apiVersion"] = json!({"const": format!("{GROUP}/{VERSION}")});
        schema["properties"]["kind"] = json!({"const": kind});
        schema["properties"]["status"] = json!({"description": "Ichor writes the status."});
        let file = folder.join(format!("{}_{VERSION}.json", kind.to_lowercase()));
        assert_is_current(&file, schema);
    }
}
