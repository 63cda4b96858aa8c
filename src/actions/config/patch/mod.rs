//! Reads patches that are not stored, and tests them.

use crate::actions::api::error::{ActionError, bounded};
use crate::actions::api::object;
use crate::runtime::names;
use ichor_core::common::schema::without_empty_metadata;
use ichor_core::config::configuration::Objects;
use ichor_core::config::target::applies;
use ichor_core::config::target::blank;
use ichor_crds::text::quoted;
use ichor_crds::{
    ALLOW_UNKNOWN, LocalReference, MachineTarget, TalosConfigPatch, TalosConfigPatchSpec,
    TalosMachine,
};
use ichor_machineconfig::{Error, Typos};
use kube::api::{ObjectMeta, PostParams};
use kube::{Client, Resource as _, ResourceExt};
use serde_ignored::Path;
use serde_json::Value;

/// The highest priority, with which a patch is applied after the stored ones.
const LAST: i32 = 1000;

/// Maximum number of characters that an error repeats of a name.
const SHOWN: usize = 253;

/// Why a file with patches cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum PatchError {
    /// The file has no content.
    #[error("it contains no patch")]
    Empty,
    /// The text of the patch probably does not say what its author means.
    #[error("{0}")]
    Typo(Error),
    /// The file has other objects, whose effect would be missing from the result.
    #[error("object {0} is not a TalosConfigPatch of {version}; give only such objects, or only the text of one spec.patch", version = TalosConfigPatch::api_version(&()))]
    OtherKind(usize),
    /// An object cannot be decoded.
    #[error("TalosConfigPatch {0} is not valid: {1}")]
    Invalid(String, String),
    /// An object has fields that its kind does not have.
    #[error("TalosConfigPatch {0} is not valid: {list}", list = .1.join(", "))]
    UnknownFields(String, Vec<String>),
    /// One object would replace the other.
    #[error("it contains TalosConfigPatch {0} twice; rename one of them")]
    Twice(String),
    /// No object belongs to the cluster.
    #[error("the TalosConfigPatch is for cluster {0}, so it does not apply")]
    OtherCluster(String),
}

/// Reads patches for these machines of a cluster: TalosConfigPatches, in documents or in a List, or only the text of a `spec.patch`, which
/// gets this name. At least one of them is for the cluster. A typo that the `stored` patch of the same name has is accepted [old-defects-may-stay].
pub fn parse_patches(
    text: String,
    name: &str,
    cluster: &str,
    machines: &[TalosMachine],
    stored: &[TalosConfigPatch],
) -> Result<Vec<TalosConfigPatch>, PatchError> {
    // If the text is not YAML, the error about the patch names the line.
    let objects = serde_saphyr::from_multiple(&text).map(items);
    let objects = match objects {
        Ok(objects) if objects.is_empty() => return Err(PatchError::Empty),
        Ok(objects) if objects.iter().any(is_patch) => objects,
        _ if let Some(typo) = Typos::of(&text).first() => return Err(PatchError::Typo(typo)),
        _ => return Ok(vec![unnamed(text, name, cluster, machines)]),
    };
    let mut patches: Vec<TalosConfigPatch> = Vec::new();
    for (number, object) in (1..).zip(objects) {
        let version = object["apiVersion"].as_str();
        if !is_patch(&object) || version.is_some_and(|it| it != TalosConfigPatch::api_version(&()))
        {
            return Err(PatchError::OtherKind(number));
        }
        let patch = decode(object, name, stored)?;
        if patches.iter().any(|it| it.name_any() == patch.name_any()) {
            return Err(PatchError::Twice(quoted(&patch.name_any(), SHOWN)));
        }
        patches.push(patch);
    }
    let mut clusters = patches.iter().map(|it| &it.spec.cluster_ref.name);
    match clusters.clone().next() {
        Some(other) if !clusters.any(|it| it == cluster) => {
            Err(PatchError::OtherCluster(other.clone()))
        }
        _ => Ok(patches),
    }
}

/// Replaces the patches of a machine that have the same names as these. Returns whether any old or new one applies to the machine.
pub fn replace_patches(objects: &mut Objects, patches: &[TalosConfigPatch]) -> bool {
    let mut is_affected = false;
    for patch in patches {
        let count = objects.patches.len();
        objects
            .patches
            .retain(|it| it.name_any() != patch.name_any());
        is_affected |= objects.patches.len() < count;
        if applies(
            &patch.spec.cluster_ref,
            patch.spec.target.as_ref(),
            &objects.machine,
        ) {
            objects.set_patch(patch.clone());
            is_affected = true;
        }
    }
    is_affected
}

/// Replaces each list, as `kubectl get` prints it, with its items.
pub fn items(documents: Vec<Value>) -> Vec<Value> {
    let items = |document: Value| match (document["kind"].as_str(), document["items"].as_array()) {
        (Some("List" | "TalosConfigPatchList"), Some(items)) => items.clone(),
        _ => vec![document],
    };
    documents.into_iter().flat_map(items).collect()
}

fn is_patch(object: &Value) -> bool {
    object["kind"] == "TalosConfigPatch"
}

/// Decodes an object as strictly as `kubectl apply` does. What the API server has added to it is dropped.
fn decode(
    mut object: Value,
    default_name: &str,
    stored: &[TalosConfigPatch],
) -> Result<TalosConfigPatch, PatchError> {
    let name = object["metadata"]["name"]
        .as_str()
        .unwrap_or(default_name)
        .to_owned();
    // The name becomes part of a URL.
    if let Some(Err(defect)) = object["metadata"]["name"].as_str().map(names::object) {
        let defect = format!("metadata.name is {defect}");
        return Err(PatchError::Invalid(quoted(&name, SHOWN), defect));
    }
    if let Some(fields) = object.as_object_mut() {
        fields.retain(|field, _| !["apiVersion", "kind", "status"].contains(&field.as_str()));
    }
    let blanks = blank::fields(&object["spec"]);
    let mut unknown = Vec::new();
    let mut note =
        |path: Path<'_>| unknown.push(format!("unknown field {}", quoted(&field(&path), SHOWN)));
    let decoded = serde_path_to_error::deserialize(serde_ignored::Deserializer::new(
        without_empty_metadata(object),
        &mut note,
    ));
    // A misspelled field is also a missing one, and its name says more.
    if !unknown.is_empty() {
        return Err(PatchError::UnknownFields(quoted(&name, SHOWN), unknown));
    }
    let stored = stored
        .iter()
        .find(|it| it.name_any() == name)
        .map(|it| &it.spec);
    let keeps_target =
        |patch: &TalosConfigPatch| stored.is_some_and(|it| it.target == patch.spec.target);
    if let Some(path) = blanks.iter().find(|path| blank::widens_target(path))
        && !decoded.as_ref().is_ok_and(keeps_target)
    {
        let defect = format!("{} {}", quoted(path, SHOWN), blank::WIDENS_TARGET);
        return Err(PatchError::Invalid(quoted(&name, SHOWN), defect));
    }
    let mut patch: TalosConfigPatch =
        decoded.map_err(|error| PatchError::Invalid(quoted(&name, SHOWN), error.to_string()))?;
    if patch.spec.patch.is_empty() == patch.spec.secret_ref.is_none() {
        let defect = "exactly one of spec.patch and spec.secretRef is required".to_owned();
        return Err(PatchError::Invalid(quoted(&name, SHOWN), defect));
    }
    let known = Typos::of(stored.map_or("", |it| &it.patch));
    if let Some(typo) = Typos::of(&patch.spec.patch).first_added(&known) {
        let defect = format!("spec.patch: {typo}");
        return Err(PatchError::Invalid(quoted(&name, SHOWN), defect));
    }
    let given = patch.clone();
    patch.metadata = ObjectMeta {
        name: Some(name),
        labels: patch.metadata.labels,
        ..ObjectMeta::default()
    };
    copy_allowed(&given, &mut patch);
    Ok(patch)
}

/// Copies the one annotation that is a part of the meaning of a patch.
pub(super) fn copy_allowed(from: &TalosConfigPatch, to: &mut TalosConfigPatch) {
    if let Some(names) = from.annotations().get(ALLOW_UNKNOWN) {
        to.annotations_mut()
            .insert(ALLOW_UNKNOWN.to_owned(), names.clone());
    }
}

/// Writes the path of a field as Kubernetes does.
fn field(path: &Path<'_>) -> String {
    match path {
        Path::Root => String::new(),
        Path::Map {
            parent: Path::Root,
            key,
        } => key.clone(),
        Path::Map { parent, key } => format!("{}.{key}", field(parent)),
        Path::Seq { parent, index } => format!("{}[{index}]", field(parent)),
        Path::Some { parent }
        | Path::NewtypeStruct { parent }
        | Path::NewtypeVariant { parent } => field(parent),
    }
}

/// Makes an object from the text of a patch.
fn unnamed(text: String, name: &str, cluster: &str, machines: &[TalosMachine]) -> TalosConfigPatch {
    // Some settings are only for machines of one role.
    let mut roles = machines.iter().map(|machine| machine.spec.role);
    let role = roles.next().flatten();
    let role = role.filter(|_| roles.all(|other| other == role));
    // A host name is only for one machine.
    let only = machines.iter().filter(|_| machines.len() == 1);
    let spec = TalosConfigPatchSpec {
        cluster_ref: LocalReference::new(cluster),
        target: role.map(|role| MachineTarget {
            role: Some(role),
            machines: only.map(ResourceExt::name_any).collect(),
            ..MachineTarget::default()
        }),
        priority: LAST,
        contract: None,
        patch: text,
        secret_ref: None,
    };
    TalosConfigPatch::new(name, spec)
}

/// Sends the patch to the API server, which tests it without storing it. So the errors and warnings are those of admission.
pub async fn test_patch(client: &Client, patch: &TalosConfigPatch) -> Result<(), ActionError> {
    match dry_run(client, patch).await {
        // The controller has just written the status of the stored patch.
        Err(ActionError::Kube(kube::Error::Api(status))) if status.is_conflict() => {
            dry_run(client, patch).await
        }
        tested => tested,
    }
}

async fn dry_run(client: &Client, patch: &TalosConfigPatch) -> Result<(), ActionError> {
    let Some(mut stored) = object::find(client, patch).await? else {
        return object::create(client, patch, true).await.map(drop);
    };
    stored.spec = patch.spec.clone();
    copy_allowed(patch, &mut stored);
    let params = PostParams {
        dry_run: true,
        field_manager: Some(object::FIELD_MANAGER.to_owned()),
    };
    let patches = object::siblings(client, &stored);
    let name = stored.name_any();
    let tested = patches.replace(&name, &params, &stored);
    bounded("testing the patch", tested).await.map(drop)
}

#[cfg(test)]
mod tests;
