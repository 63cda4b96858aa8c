//! `-o json|yaml|name`: prints objects on standard output, like kubectl.

use crate::runtime::encode;
use anyhow::Context as _;
use ichor_crds::text::escape_lines;
use kube::Resource;
use serde::Serialize;
use serde_json::{Value, json};
use serde_saphyr::SerializerOptions;
use std::io::Write as _;

/// The output formats.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum OutputFormat {
    /// The object as JSON.
    Json,
    /// The object as YAML.
    Yaml,
    /// The kind and the name of the object.
    Name,
}

/// `machinereclaim.ichor.maesh.dev/NAME`. If there is no name yet, kubectl prints `<unknown>`.
pub fn resource_name<K: Resource<DynamicType = ()>>(object: &K) -> String {
    let name = object.meta().name.as_deref();
    kubectl_name(&K::kind(&()), &K::group(&()), name)
}

fn kubectl_name(kind: &str, group: &str, name: Option<&str>) -> String {
    let kind = kind.to_lowercase();
    let dot = if group.is_empty() { "" } else { "." };
    format!("{kind}{dot}{group}/{}", name.unwrap_or("<unknown>"))
}

/// Returns the objects as a List, as kubectl prints several objects.
pub fn list(items: impl IntoIterator<Item = Value>) -> Value {
    let items: Vec<Value> = items.into_iter().collect();
    json!({"apiVersion": "v1", "kind": "List", "items": items})
}

/// Formats an object or a List, with a line break at the end. Field managers are omitted, like in kubectl.
pub fn format(object: &impl Serialize, format: OutputFormat) -> anyhow::Result<String> {
    let mut object = serde_json::to_value(object).context("writing the object")?;
    omit_field_managers(&mut object);
    let text = match format {
        OutputFormat::Json => encode::json(&object).context("writing JSON")?,
        OutputFormat::Yaml => {
            encode::yaml(&object, SerializerOptions::default()).context("writing YAML")?
        }
        OutputFormat::Name => escape_lines(&names(&object)).into_owned(),
    };
    // A List without items has no names.
    let end = if text.is_empty() { "" } else { "\n" };
    Ok(format!("{}{end}", text.trim_end()))
}

fn omit_field_managers(object: &mut Value) {
    if let Some(metadata) = object.get_mut("metadata").and_then(Value::as_object_mut) {
        metadata.remove("managedFields");
    }
    if let Some(items) = object.get_mut("items").and_then(Value::as_array_mut) {
        items.iter_mut().for_each(omit_field_managers);
    }
}

/// Returns the name of an object, or a line for each object of a List.
fn names(object: &Value) -> String {
    if let Some(items) = object["items"].as_array() {
        return items.iter().map(names).collect::<Vec<_>>().join("\n");
    }
    let text = |key: &str| object[key].as_str().unwrap_or_default();
    let group = text("apiVersion").split_once('/');
    let name = object["metadata"]["name"].as_str();
    kubectl_name(text("kind"), group.map_or("", |(group, _)| group), name)
}

/// Prints the object or List on standard output.
pub fn print(object: &impl Serialize, output: OutputFormat) -> anyhow::Result<()> {
    write(&format(object, output)?)
}

/// Writes a text to standard output.
pub fn write(text: &str) -> anyhow::Result<()> {
    std::io::stdout()
        .write_all(text.as_bytes())
        .context("writing to standard output")
}

#[cfg(test)]
mod tests {
    use super::*;
    use ichor_crds::{MachineReclaim, MachineReclaimSpec};
    use k8s_openapi::api::core::v1::Secret;

    fn request() -> MachineReclaim {
        let spec = MachineReclaimSpec {
            address: "10.5.0.7".to_owned(),
            ..MachineReclaimSpec::default()
        };
        let mut request = MachineReclaim::new("reclaim-x7k2p", spec);
        request.metadata.managed_fields = Some(Vec::new());
        request
    }

    #[test]
    fn objects_are_printed_like_in_kubectl() {
        let json = format(&request(), OutputFormat::Json).expect("JSON");
        let value: serde_json::Value = serde_json::from_str(&json).expect("JSON again");
        let want = json!({"apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "MachineReclaim",
            "metadata": {"name": "reclaim-x7k2p"}, "spec": {"address": "10.5.0.7"}});
        assert_eq!(value, want);
        let yaml = format(&request(), OutputFormat::Yaml).expect("YAML");
        let value: serde_json::Value = serde_saphyr::from_str(&yaml).expect("YAML again");
        assert_eq!(value, want);
        assert_eq!(
            format(&request(), OutputFormat::Name).expect("name"),
            "machinereclaim.ichor.maesh.dev/reclaim-x7k2p\n"
        );
    }

    #[test]
    fn a_hidden_character_has_the_escape_of_the_format() {
        for output in [OutputFormat::Json, OutputFormat::Yaml] {
            let text = format(&json!({"reason": "a\u{200d}b"}), output).expect("text");
            assert!(text.contains(r#""a\u200db""#), "{text}");
        }
    }

    #[test]
    fn a_list_has_all_objects() {
        let mut secret = Secret::default();
        secret.metadata.name = Some("prod-bundle".to_owned());
        secret.metadata.managed_fields = Some(Vec::new());
        assert_eq!(resource_name(&secret), "secret/prod-bundle");
        let request = serde_json::to_value(request()).expect("JSON");
        let both = list([serde_json::to_value(secret).expect("JSON"), request]);
        assert_eq!(
            format(&both, OutputFormat::Name).expect("names"),
            "secret/prod-bundle\nmachinereclaim.ichor.maesh.dev/reclaim-x7k2p\n"
        );
        let yaml = format(&both, OutputFormat::Yaml).expect("YAML");
        assert!(yaml.contains("kind: List") && !yaml.contains("managedFields"));
        assert_eq!(format(&list([]), OutputFormat::Name).expect("none"), "");
    }

    #[test]
    fn a_request_without_a_name_is_unknown() {
        let mut request = request();
        request.metadata.name = None;
        assert_eq!(
            resource_name(&request),
            "machinereclaim.ichor.maesh.dev/<unknown>"
        );
    }
}
