//! Validates the input of ApplyConfiguration, with Talos's error messages (recordings, file 10).

use std::sync::Arc;

use serde_json::Value;

use super::containerd::mirror_document_error;
use super::documents::{MachineConfig, pem};
use super::kinds::{has_kind, is_for_control_planes, keys_of};
use super::text::{decode_error, split};
use super::values::{Sizes, label_errors};

/// A decoded configuration: complete, or only partial documents.
pub enum Loaded {
    /// With a v1alpha1 document.
    Complete(Box<MachineConfig>),
    /// Without.
    Partial(Partial),
}

/// Documents without a v1alpha1 document. The machine stays in maintenance mode, but applies them.
#[derive(Clone)]
pub struct Partial {
    /// Exactly as submitted.
    pub text: Arc<str>,
    /// `HostnameConfig.hostname`.
    pub hostname: Option<String>,
}

impl Loaded {
    /// Exactly as submitted.
    pub fn text(&self) -> &str {
        match self {
            Self::Complete(config) => &config.text,
            Self::Partial(partial) => &partial.text,
        }
    }
}

/// Decodes and validates a configuration as a minor version of Talos does. The error is the message of InvalidArgument.
pub fn load(
    bytes: &[u8],
    minor: u32,
    container: bool,
    partial_allowed: bool,
) -> Result<Loaded, String> {
    let text = std::str::from_utf8(bytes).map_err(|_| "config is not text".to_owned())?;
    if let Some(value) = text
        .chars()
        .find(|c| c.is_control() && !matches!(c, '\n' | '\r' | '\t'))
    {
        return Err(format!(
            "decode error: go-yaml load error in reader at <unknown position>: control characters are not allowed (value: {})",
            u32::from(value)
        ));
    }
    let mut documents: Vec<(usize, Value)> = Vec::new();
    for (line, part) in split(text) {
        let value: Value =
            serde_saphyr::from_str(&part).map_err(|error| decode_error(&part, &error))?;
        match value {
            Value::Null => {}
            Value::Object(_) => documents.push((line, value)),
            _ => return Err(format!("expected a YAML document at line {line}")),
        }
    }
    if documents.is_empty() {
        return Err("config not found".to_owned());
    }
    for (index, (line, document)) in documents.iter().enumerate() {
        decode(document, *line, minor)?;
        if documents[..index]
            .iter()
            .any(|(_, other)| title(other) == title(document))
        {
            return Err(format!(
                "duplicate document {} is not allowed (line {line})",
                title(document)
            ));
        }
    }
    let values: Vec<Value> = documents
        .into_iter()
        .map(|(_, document)| document)
        .collect();
    let complete = MachineConfig::read(text, &values);
    if complete.is_none() && !partial_allowed {
        return Err(PARTIAL.to_owned());
    }
    let errors = errors(&values, container);
    if !errors.is_empty() {
        return Err(report(&errors));
    }
    Ok(match complete {
        Some(config) => Loaded::Complete(Box::new(config)),
        None => Loaded::Partial(Partial {
            text: text.into(),
            hostname: hostname(&values),
        }),
    })
}

const PARTIAL: &str = "the applied machine configuration doesn't contain v1alpha1 config, did you mean to patch the machine config instead?";

fn hostname(documents: &[Value]) -> Option<String> {
    let document = documents
        .iter()
        .find(|document| document["kind"] == "HostnameConfig")?;
    document["hostname"].as_str().map(str::to_owned)
}

/// Returns `apiVersion/kind/name`, which Talos uses in its errors.
fn title(document: &Value) -> String {
    let text = |key: &str| document[key].as_str().unwrap_or_default().to_owned();
    if document.get("kind").is_none() && document["version"] == "v1alpha1" {
        return "/v1alpha1/".to_owned();
    }
    let (version, kind) = (text("apiVersion"), text("kind"));
    if kind.is_empty() {
        "/v1alpha1/".to_owned()
    } else {
        format!("{version}/{kind}/{}", text("name"))
    }
}

fn decode(document: &Value, line: usize, minor: u32) -> Result<(), String> {
    let fail = |reason: &str| {
        Err(format!(
            "error decoding document {} (line {line}): {reason}",
            title(document)
        ))
    };
    if document.get("kind").is_none() {
        // A document without a kind must be a v1alpha1 document.
        if document.get("version").is_none()
            || (document.get("machine").is_none() && document.get("cluster").is_none())
        {
            return fail("missing kind");
        }
        return decode_v1alpha1(document).or_else(|reason| fail(&reason));
    }
    if document.get("apiVersion").is_none() {
        return fail("missing apiVersion");
    }
    let (kind, version) = (
        document["kind"].as_str().unwrap_or_default(),
        document["apiVersion"].as_str().unwrap_or_default(),
    );
    if version != "v1alpha1" || !has_kind(minor, kind) {
        return fail(&format!("{kind:?} {version:?}: not registered"));
    }
    if kind == "HostnameConfig" {
        let known = ["apiVersion", "kind", "hostname", "auto"];
        return refuse(&unknown_keys(document, &known)).or_else(|reason| fail(&reason));
    }
    Sizes::decode(document).map_or_else(|reason| fail(&reason), |_| Ok(()))
}

fn decode_v1alpha1(document: &Value) -> Result<(), String> {
    let wrong = |line: usize, value: &Value, kind: &str| {
        Err(format!(
            "error decoding  to *v1alpha1.Config: yaml: construct errors: line {line}: cannot construct !!str `{}` into {kind}",
            value.as_str().unwrap_or_default()
        ))
    };
    let machine = &document["machine"];
    if machine.is_string() {
        return wrong(2, machine, "v1alpha1.MachineConfig");
    }
    if machine["certSANs"].is_string() {
        return wrong(4, &machine["certSANs"], "[]string");
    }
    let mut unknown = unknown_keys(
        document,
        &["version", "debug", "persist", "machine", "cluster"],
    );
    for (section, known) in [("machine", "MachineConfig"), ("cluster", "ClusterConfig")] {
        let inner = unknown_keys(&document[section], &keys_of(known));
        if !inner.is_empty() {
            unknown.push(format!("{section}:"));
            unknown.extend(inner.iter().map(|line| format!("    {line}")));
        }
    }
    refuse(&unknown)
}

/// Returns lines `key: value` for unknown keys.
fn unknown_keys(document: &Value, known: &[&str]) -> Vec<String> {
    let object = document.as_object().into_iter().flatten();
    let unknown = object.filter(|(key, _)| !known.contains(&key.as_str()));
    unknown
        .map(|(key, value)| match value.as_str() {
            Some(text) => format!("{key}: {text}"),
            None => format!("{key}: {value}"),
        })
        .collect()
}

/// Returns an error if there are unknown keys.
fn refuse(unknown: &[String]) -> Result<(), String> {
    if unknown.is_empty() {
        return Ok(());
    }
    Err(format!(
        "unknown keys found during decoding:\n{}\n",
        unknown.join("\n")
    ))
}

/// One entry of Talos's error list: a line, or the nested list of the v1alpha1 document.
enum Fault {
    Plain(String),
    Nested(Vec<String>),
}

fn errors(documents: &[Value], container: bool) -> Vec<Fault> {
    let mut errors = Vec::new();
    let find = |kind: &str| documents.iter().find(|document| document["kind"] == kind);
    // Read in `types/etcd` and `container/validate.go` of a pre-release of 1.15. The texts are not those of Talos.
    if find("EtcdMemberConfig").is_some() && find("EtcdCAConfig").is_none() {
        errors.push(Fault::Plain(
            "EtcdMemberConfig requires EtcdCAConfig".to_owned(),
        ));
    }
    if find("EtcdCAConfig").is_some()
        && documents
            .iter()
            .any(|it| it["cluster"].get("etcd").is_some())
    {
        errors.push(Fault::Plain(
            "etcd is already set in v1alpha1 config".to_owned(),
        ));
    }
    if let Some(main) = documents
        .iter()
        .find(|document| document.get("kind").is_none())
    {
        let nested = v1alpha1_errors(main, container);
        if !nested.is_empty() {
            errors.push(Fault::Nested(nested));
        }
        if main["machine"]["type"] == "worker" {
            let mut kinds: Vec<&str> = documents
                .iter()
                .filter_map(|d| d["kind"].as_str())
                .collect();
            kinds.retain(|kind| is_for_control_planes(kind));
            kinds.sort_unstable();
            kinds.dedup();
            if !kinds.is_empty() {
                let kinds = kinds.join(" ");
                errors.push(Fault::Plain(format!(
                    "the following document kinds are only allowed on control plane machines: [{kinds}]"
                )));
            }
        }
    }
    if let Some(hostname) = find("HostnameConfig")
        // Without quotes, the parser reads `off` as false.
        && hostname.get("auto").is_some_and(|auto| auto != "off" && auto != false)
        && hostname.get("hostname").is_some()
    {
        errors.push(Fault::Plain(
            "HostnameConfig: 'auto' and 'hostname' cannot be set at the same time".to_owned(),
        ));
    }
    if let Some(cluster) = find("KubeClusterConfig")
        && cluster["endpoint"]
            .as_str()
            .is_some_and(|endpoint| !endpoint.contains("://") || endpoint.ends_with("://"))
    {
        errors.push(Fault::Plain(
            "KubeClusterConfig: cluster endpoint is invalid: hostname must not be blank".to_owned(),
        ));
    }
    if let Some(labels) = find("KubeNodeConfig").and_then(|node| label_errors(&node["labels"])) {
        errors.push(Fault::Plain(format!(
            "KubeNodeConfig: invalid node labels: {labels}"
        )));
    }
    let kubelet = find("KubeletConfig").map(|kubelet| protected_fields(&kubelet["config"]));
    if let Some(fields) = kubelet.filter(|fields| !fields.is_empty()) {
        errors.push(Fault::Plain(format!(
            "KubeletConfig: {}",
            fields.join("\n")
        )));
    }
    errors.extend(documents.iter().filter_map(|volume| {
        let error = Sizes::decode(volume).ok()?.error()?;
        let (kind, name) = (volume["kind"].as_str()?, volume["name"].as_str()?);
        Some(Fault::Plain(format!("{kind}/{name}: {error}")))
    }));
    let mirrors = documents.iter().filter_map(mirror_document_error);
    errors.extend(mirrors.map(Fault::Plain));
    let host_dns = find("ResolverConfig")
        .is_some_and(|resolver| resolver["hostDNS"]["enabled"] == Value::Bool(true));
    if container && !host_dns {
        errors.push(Fault::Plain(
            "hostDNS config is required in container mode".to_owned(),
        ));
    }
    errors
}

fn v1alpha1_errors(main: &Value, container: bool) -> Vec<String> {
    let machine = &main["machine"];
    let certificate = pem(&machine["ca"]["crt"]);
    let key = pem(&machine["ca"]["key"]);
    let accepted = machine["acceptedCAs"]
        .as_array()
        .is_some_and(|list| !list.is_empty());
    let mut errors = Vec::new();
    let install = &machine["install"];
    if !container
        && !install.is_null()
        && install["disk"].is_null()
        && install["diskSelector"].is_null()
    {
        errors.push("either install disk or diskSelector should be defined".to_owned());
    }
    if certificate.is_none() && !accepted {
        errors.push(
            "issuing CA or some accepted CAs are required (.machine.ca, machine.acceptedCAs)"
                .to_owned(),
        );
    }
    match machine["type"].as_str() {
        Some("controlplane" | "init") => match (certificate, key) {
            (None, _) => errors.push("issuing CA is required (.machine.ca)".to_owned()),
            (Some(_), None) => {
                errors.push(
                    "issuing CA key is required for controlplane nodes (.machine.ca.key)"
                        .to_owned(),
                );
            }
            _ => {}
        },
        Some("worker") => {
            if main["cluster"].get("etcd").is_some() {
                errors.push("etcd config is only allowed on control plane machines".to_owned());
            }
            if key.is_some() {
                errors.push("issuing Talos API CA key is not allowed on non-controlplane nodes (.machine.ca)".to_owned());
            }
        }
        other => errors.push(format!(
            "unknown machine type {:?}",
            other.unwrap_or_default()
        )),
    }
    if let Some(labels) = label_errors(&machine["nodeLabels"]) {
        errors.push(format!("invalid machine node labels: {labels}"));
    }
    errors.extend(protected_fields(&machine["kubelet"]["extraConfig"]));
    errors
}

/// The errors for fields of the kubelet's configuration that Talos sets (`pkg/machinery/kubelet/kubelet.go`).
fn protected_fields(config: &Value) -> Vec<String> {
    const PROTECTED: &str = "apiVersion authentication authorization cgroupRoot kind kubeletCgroups port protectKernelDefaults resolvConf \
                             rotateCertificates systemCgroups staticPodPath seccompDefault";
    let set = PROTECTED.split(' ').filter(|it| config.get(it).is_some());
    set.map(|field| format!("kubelet configuration field {field:?} can't be overridden"))
        .collect()
}

/// The warnings about a valid configuration. The simulator has only this one of `v1alpha1_validation.go`.
pub fn warnings(text: &str, minor_version: u32) -> Vec<String> {
    let has_files = |(_, part): (usize, String)| {
        let document: Value = serde_saphyr::from_str(&part).unwrap_or_default();
        !document["machine"]["files"][0].is_null()
    };
    let warns =
        minor_version >= 14 && text.contains("files") && split(text).into_iter().any(has_files);
    let warning = ".machine.files is deprecated; use dedicated configuration documents instead";
    Vec::from_iter(warns.then(|| warning.to_owned()))
}

fn report(errors: &[Fault]) -> String {
    let entries: Vec<String> = errors
        .iter()
        .map(|fault| match fault {
            Fault::Plain(text) => text.clone(),
            Fault::Nested(list) => format!("v1alpha1.Config: {}", bullets(list)),
        })
        .collect();
    bullets(&entries)
}

/// Formats a list like Go's multierror.
pub fn bullets(entries: &[String]) -> String {
    let lines: Vec<String> = entries
        .iter()
        .map(|entry| format!("\t* {entry}\n"))
        .collect();
    format!("{}\n{}\n", count(entries.len()), lines.concat())
}

fn count(number: usize) -> String {
    if number == 1 {
        "1 error occurred:".to_owned()
    } else {
        format!("{number} errors occurred:")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Install;
    use crate::spec::Role;

    /// The configurations of Talos's generator for each contract.
    #[test]
    fn generated_configurations_are_accepted() {
        let folder = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../../machineconfig/tests/golden"
        );
        for contract in ["v1.9", "v1.10", "v1.11", "v1.12", "v1.13", "v1.14"] {
            for (name, role) in [
                ("controlplane-default", Role::ControlPlane),
                ("controlplane-full", Role::ControlPlane),
                ("worker-default", Role::Worker),
                ("worker-full", Role::Worker),
            ] {
                let file = format!("{folder}/{contract}/{name}.yaml");
                let text = std::fs::read(&file).expect(&file);
                let loaded = load(&text, 14, false, false).expect(&file);
                let Loaded::Complete(config) = loaded else {
                    panic!("{file}: no v1alpha1 document");
                };
                assert_eq!((config.role, config.cluster_id.len()), (role, 44), "{file}");
                let inputs = format!("{:?}", config.inputs);
                assert!(!inputs.contains("error: Some"), "{file}: {inputs}");
                let is_new = matches!(config.install, Some(Install::Expression { .. }));
                assert_eq!(is_new, contract == "v1.14", "{file}: {:?}", config.install);
            }
        }
    }
}
