//! Parses the text of a TalosConfigPatch, checks its contract, and finds its typos and secret
//! values.
//!
//! If a patch has a `secretRef`, the code that reads the Secret puts the text into `spec.patch` of
//! its own copy of the object. That copy is never stored or printed. Until the text is filled in,
//! parsing fails, so an unread Secret is never mistaken for an empty patch.

pub use ichor_machineconfig::contract_of;

use crate::common::text::listed;
use ichor_crds::{ALLOW_UNKNOWN, TalosClusterSpec, TalosConfigPatch, TalosConfigPatchSpec};
use ichor_machineconfig::{
    Allowed, CRI_FILE, Concealed, Config, Finding, Patch, Typos, repeated_customization,
};
use kube::ResourceExt as _;
use std::borrow::Cow;
use std::collections::BTreeMap;

/// Whether the text of the patch is in a Secret that was not read.
pub fn is_unread(spec: &TalosConfigPatchSpec) -> bool {
    spec.secret_ref.is_some() && spec.patch.is_empty()
}

/// Returns the unknown kinds and fields that a patch with these annotations may have
/// [name-unknown-settings].
pub fn allowed(annotations: &BTreeMap<String, String>) -> Allowed {
    let list = annotations.get(ALLOW_UNKNOWN);
    list.map_or_default(|list| Allowed::named(list))
}

/// Returns the unknown kinds and fields that any of these patches may have.
pub fn allowed_by<'a>(patches: impl IntoIterator<Item = &'a TalosConfigPatch>) -> Allowed {
    let lists: Vec<&str> = patches
        .into_iter()
        .filter_map(|patch| patch.annotations().get(ALLOW_UNKNOWN))
        .map(String::as_str)
        .collect();
    Allowed::named(&lists.join(","))
}

/// Parses a patch. The error quotes nothing from a Secret.
pub fn parse(spec: &TalosConfigPatchSpec, allowed: &Allowed) -> Result<Patch, String> {
    Patch::parse_allowing(&spec.patch, allowed).map_err(|error| match &spec.secret_ref {
        None => error.to_string(),
        Some(secret) if is_unread(spec) => format!("Secret {} was not read", secret.name),
        Some(secret) => format!("Secret {}: {}", secret.name, error.without_names()),
    })
}

/// Returns the part of a patch that a machine of this role gets [contract-with-patches].
///
/// Usually that is the whole patch. The main document of a worker may have settings for control
/// planes, so a patch that names its contract may likewise have documents for control planes. A
/// worker does not get those documents.
pub fn for_role<'a>(
    spec: &TalosConfigPatchSpec,
    patch: &'a Patch,
    control_plane: bool,
) -> Cow<'a, Patch> {
    if control_plane || spec.contract.is_none() {
        return Cow::Borrowed(patch);
    }
    Cow::Owned(patch.for_workers())
}

/// Returns an error message if a patch names a different contract than its cluster has
/// [contract-with-patches].
pub fn other_contract(spec: &TalosConfigPatchSpec, cluster: &TalosClusterSpec) -> Option<String> {
    let patch_contract = spec.contract.as_ref()?;
    let cluster_contract = contract_of(cluster);
    (patch_contract != cluster_contract).then(|| {
        format!(
            "it is written for contract {patch_contract}, but the cluster has {cluster_contract}. Its machines keep their configuration until spec.contract of the patch equals spec.versionContract of the cluster"
        )
    })
}

/// Describes the first likely typo in a patch that is already in use. This is only a warning, so
/// the patch keeps its meaning [refuse-likely-typos].
pub(crate) fn typo_warning(spec: &TalosConfigPatchSpec) -> Option<String> {
    let typo = Typos::of(&spec.patch).first()?;
    Some(format!("probably has a typo: {typo}"))
}

/// Returns the text of a finding. If the finding is that several patches write containerd's
/// customization file, the text names all these patches, because none of them is at fault alone.
pub(crate) fn with_file_sources<'a>(
    finding: &Finding,
    config: &Config,
    patches: impl IntoIterator<Item = &'a TalosConfigPatch>,
) -> String {
    let mut names: Vec<String> = patches
        .into_iter()
        .filter(|patch| patch.spec.patch.contains(CRI_FILE))
        .map(TalosConfigPatch::name_any)
        .collect();
    names.sort_unstable();
    let problem = &finding.text;
    if names.len() < 2 || repeated_customization(config).as_ref() != Some(finding) {
        return problem.clone();
    }
    format!("TalosConfigPatches {}: {problem}", listed(&names))
}

/// Describes the first list item of a patch that has no value.
pub fn empty_item_warning(spec: &TalosConfigPatchSpec) -> Option<String> {
    Typos::empty_item(&spec.patch).map(describe_empty_item)
}

/// Describes a list item without a value in this line.
pub fn describe_empty_item(line: usize) -> String {
    format!(
        "has an empty list item in line {line}, as after the substitution of a variable that is not set; give it a value, or remove the line"
    )
}

/// Shortens an error, which may repeat a name as long as the patch.
pub fn shorten_error(error: &str) -> String {
    match error.char_indices().nth(400) {
        Some((end, _)) => format!("{}…", error.get(..end).unwrap_or_default()),
        None => error.to_owned(),
    }
}

/// Returns the texts that no message may contain: the values of patches that come from Secrets, and
/// in any patch the keys that a typo has split off a value. Such a key may be the rest of a
/// password.
pub fn concealed<'a>(specs: impl IntoIterator<Item = &'a TalosConfigPatchSpec>) -> Concealed {
    let specs: Vec<_> = specs.into_iter().collect();
    let patches: Vec<_> = specs
        .iter()
        .filter(|spec| spec.secret_ref.is_some())
        .filter_map(|spec| parse(spec, &Allowed::all()).ok())
        .collect();
    let mut concealed = Concealed::of(&patches);
    for spec in specs {
        concealed.add_typos(Typos::of(&spec.patch));
    }
    concealed
}

/// Like [`concealed`], but lets a diff show the values of inline patches, for a user who has just
/// read or supplied these patches. Never use the result for anything that is stored or logged
/// [never-show-secrets].
pub fn concealed_from_reader<'a>(
    specs: impl IntoIterator<Item = &'a TalosConfigPatchSpec>,
) -> Concealed {
    let specs: Vec<_> = specs.into_iter().collect();
    let mut hidden = concealed(specs.iter().copied()).for_preview();
    for spec in specs {
        // A patch with a typo stays hidden, because the typo may have moved a password into a field
        // that would be shown.
        if spec.secret_ref.is_none()
            && Typos::of(&spec.patch).first().is_none()
            && let Ok(patch) = parse(spec, &Allowed::all())
        {
            hidden.reveal(&patch);
        }
    }
    hidden
}
