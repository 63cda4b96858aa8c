//! Reads one kustomization file.
//!
//! Ichor follows only local `resources`, the namespace, labels and annotations. Every other feature
//! needs kustomize itself.

use super::document;
use super::paths::{canonical, mentions};
use super::sourceignore::is_ignored_by_flux;
use crate::runtime::file;
use ichor_crds::text::quoted;
use serde_json::{Map, Value};
use std::collections::{BTreeMap, HashSet};
use std::path::{Path, PathBuf};

const FILE_NAMES: [&str; 3] = ["kustomization.yaml", "kustomization.yml", "Kustomization"];
/// The fields of a kustomization that Ichor follows, or that cannot affect a machine.
const SUPPORTED_FIELDS: &str = "apiVersion buildMetadata commonAnnotations commonLabels kind labels metadata namespace resources sortOptions";
/// The other fields that kustomize knows (`api/types/kustomization.go`). Kustomize accepts them in
/// any letter case.
const UNSUPPORTED_FIELDS: &str = "bases components configMapGenerator configurations crds generatorOptions generators helmChartInflationGenerator \
    helmCharts helmGlobals imageTags images namePrefix nameSuffix openapi patches patchesJson6902 patchesStrategicMerge replacements \
    replicas secretGenerator transformers validators vars";
/// Maximum number of characters of a field name that a message quotes.
const QUOTED_FIELD_MAX: usize = 32;
/// The start of the `apiVersion` of a Flux Kustomization. Such an object applies a further folder,
/// which no `resources` list names.
const FLUX_KUSTOMIZATION: &str = "kustomize.toolkit.fluxcd.io/v";

/// A kustomization that Ichor can follow without running kustomize.
pub(super) struct Kustomization {
    pub(super) resources: Vec<PathBuf>,
    pub(super) metadata: CommonMetadata,
    /// Whether the kustomization has no fields besides `apiVersion` and `kind`. Kustomize rejects
    /// such a file, although Flux tolerates it at the root of the folder that it applies.
    pub(super) is_empty: bool,
}

/// Why a kustomization is not followed.
#[derive(Debug, thiserror::Error)]
pub(super) enum Obstacle {
    #[error("this kustomization does not build, because {0}")]
    Broken(String),
    #[error("this kustomization {0}")]
    NeedsKustomize(String),
}

/// The namespace, labels and annotations that kustomizations set on all their objects.
#[derive(Clone, Debug, Default)]
pub struct CommonMetadata {
    pub(super) namespace: Option<String>,
    labels: Map<String, Value>,
    annotations: Map<String, Value>,
}

impl CommonMetadata {
    /// Adds the values of an outer kustomization, which take precedence.
    pub(super) fn overridden_by(mut self, outer: &Self) -> Self {
        self.namespace = outer.namespace.clone().or(self.namespace);
        self.labels.extend(outer.labels.clone());
        self.annotations.extend(outer.annotations.clone());
        self
    }

    /// Sets the labels and annotations on an object. The namespace is not set, because Flux's
    /// `targetNamespace` may override the namespace of the kustomization.
    pub(super) fn set_on(&self, object: &mut Value) {
        let Some(Value::Object(metadata)) = object.get_mut("metadata") else {
            return;
        };
        for (field, pairs) in [("labels", &self.labels), ("annotations", &self.annotations)] {
            if !pairs.is_empty()
                && let Value::Object(own) =
                    metadata.entry(field).or_insert(Value::Object(Map::new()))
            {
                own.extend(pairs.clone());
            }
        }
    }
}

/// Returns the kustomization of a folder.
pub(super) fn find(folder: &Path) -> Option<PathBuf> {
    kustomizations_in(folder).into_iter().next()
}

pub(super) fn is_kustomization(path: &Path) -> bool {
    FILE_NAMES.iter().any(|name| path.ends_with(name))
}

/// Reads the kustomization in this file.
pub(super) fn read(path: &Path) -> Result<Kustomization, Obstacle> {
    let folder = path.parent().unwrap_or(path);
    let content = parse(path).map_err(Obstacle::Broken)?;
    check(folder, &content).map_err(Obstacle::Broken)?;
    let unfollowed = |why: &str| Err(Obstacle::NeedsKustomize(why.to_owned()));
    let mut is_empty = true;
    for (field, value) in pairs(&content) {
        if value.is_null() {
            continue;
        }
        if !SUPPORTED_FIELDS.split(' ').any(|plain| plain == field) {
            return unfollowed(&format!(
                "has the field {}",
                quoted(&field, QUOTED_FIELD_MAX)
            ));
        }
        is_empty &= field == "apiVersion" || field == "kind";
    }
    let mut labels = Map::new();
    for entry in items(&content["labels"]) {
        if !entry["fields"].is_null() {
            return unfollowed("writes labels to other fields");
        }
        labels.extend(pairs(&entry["pairs"]));
    }
    labels.extend(pairs(&content["commonLabels"]));
    let mut resources = Vec::new();
    for entry in all_strings(&content["resources"]) {
        let resource = folder.join(entry);
        if !resource.exists() {
            return unfollowed("has a resource that is no local file or kustomization");
        }
        if mentions(&resource, FLUX_KUSTOMIZATION) {
            return unfollowed("lists a Kustomization of Flux");
        }
        resources.push(resource);
    }
    let metadata = CommonMetadata {
        namespace: content["namespace"].as_str().map(str::to_owned),
        labels,
        annotations: pairs(&content["commonAnnotations"]),
    };
    Ok(Kustomization {
        resources,
        metadata,
        is_empty,
    })
}

/// Returns why a kustomization cannot use an existing resource, if there is a reason. A file that
/// cannot be read or parsed is reported elsewhere.
pub(super) fn resource_problem(kustomization: &Path, resource: &Path) -> Option<String> {
    let path = find(resource).unwrap_or_else(|| resource.to_owned());
    let name = file::name(&path);
    // A resource that is hidden from Flux is no problem if the kustomization is hidden too, because
    // then another tool applies both.
    if is_ignored_by_flux(&path) && !is_ignored_by_flux(kustomization) {
        return Some(format!("a .sourceignore hides {name} from Flux"));
    }
    if !resource.is_file() {
        return None;
    }
    let line = line_of_invalid_resource(resource)?;
    Some(format!(
        "the document at {name}:{line} lacks kind or metadata.name"
    ))
}

/// Returns the line of the first document in a file that kustomize does not accept.
pub(super) fn line_of_invalid_resource(path: &Path) -> Option<usize> {
    let text = file::read(path).ok()?;
    let mut documents = document::read(&text).flatten();
    let wrong = documents.find(|document| !is_resource(&document.value))?;
    Some(wrong.line(""))
}

/// Returns the local files that any field of a kustomization names, including the files that nested
/// kustomizations name.
pub(super) fn named_files(kustomization: &Path) -> Vec<PathBuf> {
    let mut found = BTreeMap::new();
    let mut pending = vec![kustomization.to_owned()];
    while let Some(path) = pending.pop() {
        if !path.is_file() || found.contains_key(&canonical(&path)) {
            continue;
        }
        if is_kustomization(&path)
            && let Ok(content) = parse(&path)
        {
            let entries = all_strings(&content).into_iter().map(generator_path);
            for entry in entries.filter(|entry| Path::new(entry).is_relative()) {
                let named = path.with_file_name(entry);
                pending.push(find(&named).unwrap_or(named));
            }
        }
        found.insert(canonical(&path), path);
    }
    found.remove(&canonical(kustomization));
    found.into_values().collect()
}

/// Returns all kustomization files of a folder. Kustomize fails if there is more than one.
fn kustomizations_in(folder: &Path) -> Vec<PathBuf> {
    let paths = FILE_NAMES.iter().map(|name| folder.join(name));
    paths.filter(|path| path.is_file()).collect()
}

fn parse(path: &Path) -> Result<Value, String> {
    let text = file::read(path).map_err(|_| "it cannot be read")?;
    let documents = document::read(&text)
        .collect::<Result<Vec<_>, _>>()
        .map_err(|_| "it is not valid YAML")?;
    documents
        .into_iter()
        .map(|document| document.value)
        .find(Value::is_object)
        .ok_or_else(|| "it is empty".to_owned())
}

/// Checks a kustomization for the common mistakes that make kustomize fail.
fn check(folder: &Path, content: &Value) -> Result<(), String> {
    if kustomizations_in(folder).len() > 1 {
        return Err("its folder has a second one".to_owned());
    }
    for field in pairs(content).keys() {
        let mut known = SUPPORTED_FIELDS
            .split(' ')
            .chain(UNSUPPORTED_FIELDS.split(' '));
        if !known.any(|name| name.eq_ignore_ascii_case(field)) {
            return Err(format!(
                "the field {} is unknown",
                quoted(field, QUOTED_FIELD_MAX)
            ));
        }
    }
    check_type(content)?;
    for field in ["resources", "bases", "components", "labels", "patches"] {
        if !content[field].is_null() && !content[field].is_array() {
            return Err(format!("{field} is not a list"));
        }
    }
    let mut seen = HashSet::new();
    for entry in items(&content["resources"]) {
        let entry = entry.as_str().ok_or("a resource is not a path")?;
        if !is_remote_or_inline(entry) && !seen.insert(canonical(&folder.join(entry))) {
            return Err(format!("it lists {entry} twice"));
        }
    }
    for entry in required_paths(content) {
        let path = folder.join(entry);
        if !path.exists() && !is_remote_or_inline(entry) {
            return Err(format!("{entry} is missing"));
        }
        if path.is_dir() && find(&path).is_none() {
            return Err(format!("the folder {entry} has no kustomization"));
        }
    }
    Ok(())
}

/// Checks `kind` and `apiVersion`. Both fields are optional.
fn check_type(content: &Value) -> Result<(), String> {
    let version = match content["kind"].as_str().unwrap_or_default() {
        "" | "Kustomization" => "kustomize.config.k8s.io/v1beta1",
        "Component" => "kustomize.config.k8s.io/v1alpha1",
        _ => return Err("its kind must be Kustomization or Component".to_owned()),
    };
    let written = content["apiVersion"].as_str().unwrap_or_default();
    if !written.is_empty() && written != version {
        return Err(format!("its apiVersion must be {version}"));
    }
    Ok(())
}

/// Whether kustomize accepts a document in a resource file. An empty document is accepted, because
/// kustomize skips it.
fn is_resource(value: &Value) -> bool {
    match value["kind"].as_str() {
        Some(kind) => kind.ends_with("List") || !value["metadata"]["name"].is_null(),
        None => {
            value.is_null()
                || value.as_object().is_some_and(Map::is_empty)
                || value.as_array().is_some_and(Vec::is_empty)
        }
    }
}

/// Returns the paths in a kustomization that must exist for kustomize to build it.
fn required_paths(content: &Value) -> Vec<&str> {
    let mut paths = Vec::new();
    for field in ["resources", "bases", "components", "patchesStrategicMerge"] {
        paths.extend(all_strings(&content[field]));
    }
    for field in [
        "patches",
        "patchesJson6902",
        "replacements",
        "configMapGenerator",
        "secretGenerator",
    ] {
        for entry in items(&content[field]) {
            paths.extend(all_strings(&entry["path"]));
            paths.extend(all_strings(&entry["envs"]));
            paths.extend(all_strings(&entry["files"]).into_iter().map(generator_path));
        }
    }
    paths
}

/// Whether an entry is a remote address or inline YAML, and not a local path. Messages must not
/// quote such an entry, because it may contain a token.
fn is_remote_or_inline(entry: &str) -> bool {
    entry.contains([':', '@', '?']) || entry.starts_with("github.com/")
}

/// Returns the path in a generator's file entry, which has the form `PATH` or `KEY=PATH`.
fn generator_path(entry: &str) -> &str {
    entry.split_once('=').map_or(entry, |(_, path)| path)
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map_or_default(Vec::as_slice)
}

fn pairs(map: &Value) -> Map<String, Value> {
    map.as_object().cloned().unwrap_or_default()
}

/// Returns all strings in a value, at any depth. The parser's depth limit bounds the recursion.
fn all_strings(value: &Value) -> Vec<&str> {
    match value {
        Value::String(text) => vec![text.as_str()],
        Value::Array(list) => list.iter().flat_map(all_strings).collect(),
        Value::Object(fields) => fields.values().flat_map(all_strings).collect(),
        Value::Null | Value::Bool(_) | Value::Number(_) => Vec::new(),
    }
}
