//! Every limit of the installed CRDs, read from their YAML: an object that exceeds it is rejected with the path of the
//! field.

use super::*;
use ichor_crds::all_crds;
use serde_json::{Map, Value, json};

/// An object that exceeds one limit, and one that just meets it.
struct Case {
    path: String,
    over: Value,
    at: Value,
}

/// Sets a value at a path of an object.
type Wrap<'a> = &'a dyn Fn(Value) -> Value;

/// The installed schema of each resource.
fn schemas() -> Vec<(String, Value)> {
    let crds = all_crds().into_iter().map(|(file, _)| {
        let file = format!("{}/../crds/yaml/{file}", env!("CARGO_MANIFEST_DIR"));
        let text = std::fs::read_to_string(&file).expect(&file);
        let crd: Value = serde_saphyr::from_str(&text).expect(&file);
        let resource = crd["spec"]["names"]["plural"].as_str().expect("a plural");
        let schema = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
        (resource.to_owned(), schema.clone())
    });
    crds.collect()
}

/// The cases of `schema` and its children.
fn cases(schema: &Value, path: &str, wrap: Wrap<'_>, all: &mut Vec<Case>) {
    let mut case = |path: String, over: Value, at: Value| {
        let (over, at) = (wrap(over), wrap(at));
        all.push(Case { path, over, at });
    };
    let size = |bound: &str| {
        let bound = schema[bound].as_u64();
        bound.map(|bound| usize::try_from(bound).expect("a size"))
    };
    if let Some(most) = size("maxLength") {
        // The limit counts characters, not bytes.
        let text = |length: usize| json!("ü".repeat(length));
        case(path.to_owned(), text(most + 1), text(most));
    }
    if let Some(most) = size("maxItems") {
        let list = |length: usize| json!(vec![Value::Null; length]);
        case(path.to_owned(), list(most + 1), list(most));
    }
    if let Some(most) = size("maxProperties") {
        let map = |length: usize| {
            let entries = (0..length).map(|at| (format!("k{at}"), Value::Null));
            Value::Object(entries.collect::<Map<_, _>>())
        };
        case(path.to_owned(), map(most + 1), map(most));
    }
    if let Some(most) = schema["maximum"].as_f64() {
        case(path.to_owned(), json!(most + 1.0), json!(most));
        case(path.to_owned(), json!(u64::MAX), json!(most));
    }
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        let wrap = |value: Value| wrap(json!({name: value}));
        let path = if path.is_empty() {
            name.clone()
        } else {
            format!("{path}.{name}")
        };
        cases(field, &path, &wrap, all);
    }
    if schema["items"].is_object() {
        let wrap = |value: Value| wrap(json!([null, value]));
        cases(&schema["items"], &format!("{path}[1]"), &wrap, all);
    }
    if schema["additionalProperties"].is_object() {
        let wrap = |value: Value| wrap(json!({"some/key": value}));
        let path = format!("{path}[some/key]");
        cases(&schema["additionalProperties"], &path, &wrap, all);
    }
}

/// The errors of an object.
fn errors(resource: &str, object: &Value) -> Vec<String> {
    match check(resource, &object.to_string()) {
        Ok(()) => Vec::new(),
        Err(BoundsError::Over(errors)) => errors.iter().map(ToString::to_string).collect(),
        Err(BoundsError::Unreadable(error)) => panic!("{error}: {object}"),
    }
}

#[test]
fn every_bound_of_every_crd_holds_with_its_path() {
    let mut count = 0;
    for (resource, schema) in schemas() {
        let mut all = Vec::new();
        cases(&schema, "", &|value| value, &mut all);
        for Case { path, over, at } in &all {
            let messages = errors(&resource, over);
            let named = messages
                .iter()
                .any(|message| message.starts_with(&format!("{path}: ")));
            assert!(
                messages.len() == 1 && named,
                "{resource} {path}: {messages:?}"
            );
            assert_eq!(errors(&resource, at), [""; 0], "{resource} {path}");
        }
        // This fails if the generator of the limits misses one.
        let text = schema.to_string();
        let bounds = ["maxLength", "maxItems", "maxProperties"]
            .map(|bound| text.matches(&format!("\"{bound}\":")).count());
        let maxima = 2 * text.matches("\"maximum\":").count();
        assert_eq!(
            all.len(),
            bounds.iter().sum::<usize>() + maxima,
            "{resource}"
        );
        count += all.len();
    }
    assert!(count > 200, "{count} bounds");
}

#[test]
fn values_without_a_schema_are_limited_in_number() {
    let numbers = |count: usize| json!(vec![0; count]);
    for (object, want) in [
        (json!({"spec": {"newer": numbers(10_000)}}), ""),
        (
            json!({"spec": {"newer": numbers(1_700_000)}}),
            "spec[newer][16383]: Too many: holds more values than an object of this kind can have",
        ),
        (
            json!({"spec": {"newer": {"deep": numbers(20_000)}}}),
            "spec[newer][deep][16382]: Too many",
        ),
        (json!({"metadata": {"managedFields": numbers(90_000)}}), ""),
        (
            json!({"metadata": {"managedFields": numbers(100_001)}}),
            "metadata[managedFields][99997]: Too many",
        ),
        (json!({"metadata": {"ownerReferences": numbers(1024)}}), ""),
        (
            json!({"metadata": {"ownerReferences": numbers(1025)}}),
            "metadata.ownerReferences: Too many",
        ),
        (
            json!({"metadata": {"annotations": {"a": "x".repeat(256 << 10)}}}),
            "metadata.annotations: Too long: may not be larger than 262144 bytes together",
        ),
        (
            json!({"metadata": {"annotations": {"a": "x".repeat((256 << 10) - 1)}}}),
            "",
        ),
    ] {
        let messages = errors("talosclusters", &object);
        let first = messages.first().map_or("", String::as_str);
        assert!(first.starts_with(want), "{first} instead of {want}");
        assert_eq!(
            messages.len(),
            usize::from(!want.is_empty()),
            "{messages:?}"
        );
    }
}

#[test]
fn an_answer_contains_a_limited_number_of_errors() {
    let address = "x".repeat(65);
    let addresses = json!({"spec": {"discovery": {"addresses": vec![address; 100]}}});
    let messages = errors("talosclusters", &addresses);
    assert_eq!(messages.len(), MAX_ERRORS);
    assert_eq!(
        messages[1],
        "spec.discovery.addresses[1]: Too long: may not be longer than 64 characters"
    );
}

#[test]
fn invalid_or_deeply_nested_json_is_rejected() {
    for text in [
        format!("{{\"spec\": {}", "[".repeat(100_000)),
        "{\"spec\": {".to_owned(),
    ] {
        let refused = check("talosclusters", &text);
        assert!(
            matches!(refused, Err(BoundsError::Unreadable(_))),
            "{refused:?}"
        );
    }
}

#[test]
fn the_examples_are_within_their_bounds() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../manifests/examples");
    let mut count = 0;
    for file in std::fs::read_dir(folder).expect(folder) {
        let path = file.expect("a file").path();
        if path.extension().is_none_or(|end| end != "yaml") {
            continue;
        }
        let text = std::fs::read_to_string(path).expect("text");
        for document in text.split("\n---\n") {
            let object: Value = serde_saphyr::from_str(document).expect(document);
            let Some(kind) = object["kind"].as_str() else {
                continue;
            };
            let resource = match kind {
                "TalosConfigPatch" => "talosconfigpatches".to_owned(),
                kind => format!("{}s", kind.to_lowercase()),
            };
            assert_eq!(errors(&resource, &object), [""; 0], "{object}");
            count += 1;
        }
    }
    assert!(count >= 8, "{count} objects");
}
