//! Generates the reference of the objects from the CRDs [generated-files-stay-current].

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fmt::Write as _;

const PAGE: &str = "docs/reference/objects.md";

const HEAD: &str = "# Objects

`make generate` writes this page from the CRDs. All kinds are namespaced, and have the API version `ichor.maesh.dev/v1alpha1`. `kubectl get ichor` lists
them all. There are [examples](../../manifests/examples), and [Admission](admission.md) has the rules that involve several fields or objects.

A required field is required only if its parent is present. Only the controller writes `status`.
";

/// The keys of a schema that limit a value, with the words before and after the limit.
const LIMITS: [(&str, &str, &str); 6] = [
    ("default", "default", ""),
    ("minimum", "at least", ""),
    ("maximum", "at most", ""),
    ("maxLength", "at most", " characters"),
    ("maxItems", "at most", " items"),
    ("maxProperties", "at most", " entries"),
];

/// `ICHOR_GENERATE=1` writes the page.
#[test]
fn the_document_of_the_objects_matches_the_crds() -> Result<()> {
    let want = page()?;
    if std::env::var_os("ICHOR_GENERATE").is_some() {
        std::fs::write(ichor_ground::paths::workspace().join(PAGE), &want)?;
    }
    ensure!(
        super::read(PAGE)? == want,
        "{PAGE} is not current: run `make generate`"
    );
    Ok(())
}

fn page() -> Result<String> {
    let mut kinds = BTreeMap::new();
    for (_, crd) in ichor_crds::all_crds() {
        kinds.insert(crd.spec.names.kind.clone(), serde_json::to_value(&crd)?);
    }
    let mut page = HEAD.to_owned();
    for (kind, crd) in &kinds {
        let schema = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
        let short = crd["spec"]["names"]["shortNames"][0].as_str();
        let short = short.with_context(|| format!("{kind} has no short name"))?;
        writeln!(page, "\n## {kind}\n\n{}", description(schema))?;
        writeln!(page, "\nShort name: `{short}`.")?;
        for part in ["spec", "status"] {
            writeln!(page, "\n| field | type | description |\n|---|---|---|")?;
            rows(&mut page, part, &schema["properties"][part])?;
        }
    }
    Ok(page)
}

/// Adds a row for each field below `path`.
fn rows(page: &mut String, path: &str, schema: &Value) -> Result<()> {
    let fields = schema["properties"].as_object().into_iter().flatten();
    for (name, field) in fields.collect::<BTreeMap<_, _>>() {
        let path = format!("{path}.{name}");
        let mut required = schema["required"].as_array().into_iter().flatten();
        let mut facts = vec![type_name(field)];
        if required.any(|one| one == name) {
            facts.push("required".to_owned());
        }
        facts.extend(LIMITS.iter().filter_map(|(key, before, after)| {
            Some(format!("{before} {}{after}", plain(field.get(key)?)))
        }));
        let (facts, description) = (facts.join("; "), description(field));
        writeln!(page, "| `{path}` | {facts} | {description} |")?;
        match field.get("items") {
            // Conditions have the standard fields of Kubernetes.
            Some(_) if name == "conditions" => {}
            Some(item) => rows(page, &format!("{path}[]"), item)?,
            None => rows(page, &path, field)?,
        }
    }
    Ok(())
}

fn type_name(schema: &Value) -> String {
    if let Some(values) = schema["enum"].as_array() {
        let values: Vec<_> = values.iter().map(plain).collect();
        return values.join(", ");
    }
    match (schema.get("items"), schema.get("additionalProperties")) {
        (Some(item), _) => format!("list of {}", type_name(item)),
        (_, Some(value)) => format!("map of {}", type_name(value)),
        _ => schema["type"].as_str().unwrap_or_default().to_owned(),
    }
}

/// Formats a value of a schema. Its numbers are whole, but are stored as floating-point numbers.
fn plain(value: &Value) -> String {
    match value {
        Value::String(text) => format!("`{text}`"),
        other => other.to_string().trim_end_matches(".0").to_owned(),
    }
}

/// Returns the description as one line of Markdown.
fn description(schema: &Value) -> String {
    let text = schema["description"].as_str().unwrap_or_default();
    let text = text.replace('\n', " ").replace('<', "&lt;");
    text.replace('|', "\\|").replace('*', "\\*")
}
