//! Parses the patches in a user's file, and tests them against admission without storing them.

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

/// The highest priority that a patch can have. A plain Talos patch gets this priority, so that it
/// is applied after the stored patches.
const HIGHEST_PRIORITY: i32 = 1000;

/// Maximum number of characters of a name that an error message quotes.
const QUOTED_NAME_MAX: usize = 253;

/// Why a file with patches cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum PatchError {
    /// The file has no content.
    #[error("it contains no patch")]
    Empty,
    /// The text of the patch probably does not say what its author means.
    #[error("{0}")]
    Typo(Error),
    /// The file has an object of another kind, whose effect the result would lack. The value is the
    /// position of that object, counted from 1.
    #[error("object {0} is not a TalosConfigPatch of {version}; give only such objects, or only the text of one spec.patch", version = TalosConfigPatch::api_version(&()))]
    OtherKind(usize),
    /// An object cannot be decoded.
    #[error("TalosConfigPatch {0} is not valid: {1}")]
    Invalid(String, String),
    /// An object has fields that its kind does not have.
    #[error("TalosConfigPatch {0} is not valid: {list}", list = .1.join(", "))]
    UnknownFields(String, Vec<String>),
    /// Two objects have the same name, so the second would replace the first.
    #[error("it contains TalosConfigPatch {0} twice; rename one of them")]
    Twice(String),
    /// No object belongs to the cluster.
    #[error("the TalosConfigPatch is for cluster {0}, so it does not apply")]
    OtherCluster(String),
}

/// Parses a file with patches for these machines of a cluster.
///
/// The file contains either TalosConfigPatches, as documents or in a List, or a plain Talos patch.
/// At least one TalosConfigPatch must belong to `cluster`. A plain patch becomes a TalosConfigPatch
/// called `name`. A typo is accepted if the `stored` patch of the same name already has it
/// [old-defects-may-stay].
pub fn parse_patches(
    text: String,
    name: &str,
    cluster: &str,
    machines: &[TalosMachine],
    stored: &[TalosConfigPatch],
) -> Result<Vec<TalosConfigPatch>, PatchError> {
    // A text that is not valid YAML is treated as a plain patch. The later error about that patch
    // names the line.
    let objects = serde_saphyr::from_multiple(&text).map(items);
    let objects = match objects {
        Ok(objects) if objects.is_empty() => return Err(PatchError::Empty),
        Ok(objects) if objects.iter().any(is_patch) => objects,
        _ if let Some(typo) = Typos::of(&text).first() => return Err(PatchError::Typo(typo)),
        _ => return Ok(vec![from_plain_text(text, name, cluster, machines)]),
    };
    let mut patches: Vec<TalosConfigPatch> = Vec::new();
    for (number, object) in (1..).zip(objects) {
        let has_other_version = object["apiVersion"]
            .as_str()
            .is_some_and(|version| version != TalosConfigPatch::api_version(&()));
        if !is_patch(&object) || has_other_version {
            return Err(PatchError::OtherKind(number));
        }
        let patch = decode(object, name, stored)?;
        if patches
            .iter()
            .any(|earlier| earlier.name_any() == patch.name_any())
        {
            return Err(PatchError::Twice(quoted(
                &patch.name_any(),
                QUOTED_NAME_MAX,
            )));
        }
        patches.push(patch);
    }
    let is_for_cluster = |patch: &TalosConfigPatch| patch.spec.cluster_ref.name == cluster;
    if let Some(first) = patches.first()
        && !patches.iter().any(is_for_cluster)
    {
        return Err(PatchError::OtherCluster(
            first.spec.cluster_ref.name.clone(),
        ));
    }
    Ok(patches)
}

/// Adds `patches` to the objects of a machine, as far as they apply to the machine, and removes its
/// old patches with the same names. Returns whether any patch was added or removed.
pub fn replace_patches(objects: &mut Objects, patches: &[TalosConfigPatch]) -> bool {
    let mut is_affected = false;
    for patch in patches {
        let count = objects.patches.len();
        objects
            .patches
            .retain(|old| old.name_any() != patch.name_any());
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

/// Decodes a TalosConfigPatch as strictly as `kubectl apply` does. The status and the metadata that
/// the API server has added are dropped.
fn decode(
    mut object: Value,
    default_name: &str,
    stored: &[TalosConfigPatch],
) -> Result<TalosConfigPatch, PatchError> {
    let name = object["metadata"]["name"]
        .as_str()
        .unwrap_or(default_name)
        .to_owned();
    // Validate the name, because it becomes part of a request URL.
    if let Some(Err(defect)) = object["metadata"]["name"].as_str().map(names::object) {
        let defect = format!("metadata.name is {defect}");
        return Err(PatchError::Invalid(quoted(&name, QUOTED_NAME_MAX), defect));
    }
    if let Some(fields) = object.as_object_mut() {
        fields.retain(|field, _| !["apiVersion", "kind", "status"].contains(&field.as_str()));
    }
    let blank_fields = blank::fields(&object["spec"]);
    let mut unknown = Vec::new();
    let mut note_unknown = |path: Path<'_>| {
        unknown.push(format!(
            "unknown field {}",
            quoted(&field_path(&path), QUOTED_NAME_MAX)
        ));
    };
    let decoded = serde_path_to_error::deserialize(serde_ignored::Deserializer::new(
        without_empty_metadata(object),
        &mut note_unknown,
    ));
    // Report unknown fields before a decoding error. A misspelled field causes both, and the
    // misspelled name helps the user more.
    if !unknown.is_empty() {
        return Err(PatchError::UnknownFields(
            quoted(&name, QUOTED_NAME_MAX),
            unknown,
        ));
    }
    let stored_spec = stored
        .iter()
        .find(|patch| patch.name_any() == name)
        .map(|patch| &patch.spec);
    let keeps_target =
        |patch: &TalosConfigPatch| stored_spec.is_some_and(|spec| spec.target == patch.spec.target);
    // A blank field in the target would make the patch apply to more machines than intended. It is
    // accepted only if the stored patch already has the same target.
    if let Some(path) = blank_fields.iter().find(|path| blank::widens_target(path))
        && !decoded.as_ref().is_ok_and(keeps_target)
    {
        let defect = format!("{} {}", quoted(path, QUOTED_NAME_MAX), blank::WIDENS_TARGET);
        return Err(PatchError::Invalid(quoted(&name, QUOTED_NAME_MAX), defect));
    }
    let mut patch: TalosConfigPatch = decoded
        .map_err(|error| PatchError::Invalid(quoted(&name, QUOTED_NAME_MAX), error.to_string()))?;
    let has_text = !patch.spec.patch.is_empty();
    let has_secret = patch.spec.secret_ref.is_some();
    if has_text == has_secret {
        let defect = "exactly one of spec.patch and spec.secretRef is required".to_owned();
        return Err(PatchError::Invalid(quoted(&name, QUOTED_NAME_MAX), defect));
    }
    let stored_typos = Typos::of(stored_spec.map_or("", |spec| &spec.patch));
    if let Some(typo) = Typos::of(&patch.spec.patch).first_added(&stored_typos) {
        let defect = format!("spec.patch: {typo}");
        return Err(PatchError::Invalid(quoted(&name, QUOTED_NAME_MAX), defect));
    }
    let given = patch.clone();
    patch.metadata = ObjectMeta {
        name: Some(name),
        labels: patch.metadata.labels,
        ..ObjectMeta::default()
    };
    copy_allow_unknown(&given, &mut patch);
    Ok(patch)
}

/// Copies the [`ALLOW_UNKNOWN`] annotation, the only annotation that affects the meaning of a
/// patch.
pub(super) fn copy_allow_unknown(from: &TalosConfigPatch, to: &mut TalosConfigPatch) {
    if let Some(names) = from.annotations().get(ALLOW_UNKNOWN) {
        to.annotations_mut()
            .insert(ALLOW_UNKNOWN.to_owned(), names.clone());
    }
}

/// Writes the path of a field as Kubernetes does.
fn field_path(path: &Path<'_>) -> String {
    match path {
        Path::Root => String::new(),
        Path::Map {
            parent: Path::Root,
            key,
        } => key.clone(),
        Path::Map { parent, key } => format!("{}.{key}", field_path(parent)),
        Path::Seq { parent, index } => format!("{}[{index}]", field_path(parent)),
        Path::Some { parent }
        | Path::NewtypeStruct { parent }
        | Path::NewtypeVariant { parent } => field_path(parent),
    }
}

/// Wraps a plain Talos patch in a TalosConfigPatch for these machines.
///
/// If all machines have the same role, the target names that role, because some settings are only
/// valid for one role. If there is just one machine, the target also names the machine, because a
/// setting such as the host name is only valid for a single machine.
fn from_plain_text(
    text: String,
    name: &str,
    cluster: &str,
    machines: &[TalosMachine],
) -> TalosConfigPatch {
    let first_role = machines.first().and_then(|machine| machine.spec.role);
    let have_same_role = machines
        .iter()
        .all(|machine| machine.spec.role == first_role);
    let role = if have_same_role { first_role } else { None };
    let only_machine = match machines {
        [machine] => vec![machine.name_any()],
        _ => Vec::new(),
    };
    let spec = TalosConfigPatchSpec {
        cluster_ref: LocalReference::new(cluster),
        target: role.map(|role| MachineTarget {
            role: Some(role),
            machines: only_machine,
            ..MachineTarget::default()
        }),
        priority: HIGHEST_PRIORITY,
        contract: None,
        patch: text,
        secret_ref: None,
    };
    TalosConfigPatch::new(name, spec)
}

/// Sends the patch to the API server as a dry run, so that the user gets the errors and warnings of
/// admission. Nothing is stored.
pub async fn test_patch(client: &Client, patch: &TalosConfigPatch) -> Result<(), ActionError> {
    match dry_run(client, patch).await {
        // A conflict occurs if the controller has just written the stored patch's status. Try once
        // more.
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
    copy_allow_unknown(patch, &mut stored);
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
