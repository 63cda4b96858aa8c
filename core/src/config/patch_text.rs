//! The text of a patch. For one with `secretRef`, the reader of the Secret puts the text into `spec.patch` of its own copy, which is never stored
//! or printed. Without this, the patch cannot be parsed, so an unread Secret never counts as "no patch".

pub use ichor_machineconfig::contract_of;

use crate::common::text::listed;
use ichor_crds::{ALLOW_UNKNOWN, TalosClusterSpec, TalosConfigPatch, TalosConfigPatchSpec};
use ichor_machineconfig::{
    Allowed, CRI_FILE, Concealed, Config, Finding, Patch, Typos, repeated_customization,
};
use kube::ResourceExt as _;
use std::borrow::Cow;
use std::collections::BTreeMap;

/// The contract that splits the old configuration into documents.
pub const SPLIT_CONTRACT: &str = "v1.14";

/// Whether the text of the patch is in a Secret that was not read.
pub fn is_unread(spec: &TalosConfigPatchSpec) -> bool {
    spec.secret_ref.is_some() && spec.patch.is_empty()
}

/// Returns the unknown kinds and fields that a patch with these annotations may have [name-unknown-settings].
pub fn allowed(annotations: &BTreeMap<String, String>) -> Allowed {
    let list = annotations.get(ALLOW_UNKNOWN);
    list.map(|list| Allowed::named(list)).unwrap_or_default()
}

/// Returns those that any of these patches may have.
pub fn allowed_by<'a>(patches: impl IntoIterator<Item = &'a TalosConfigPatch>) -> Allowed {
    let lists = patches.into_iter().filter_map(|patch| {
        Some(
            patch
                .metadata
                .annotations
                .as_ref()?
                .get(ALLOW_UNKNOWN)?
                .as_str(),
        )
    });
    Allowed::named(&lists.collect::<Vec<_>>().join(","))
}

/// Parses a patch. The error repeats nothing from a Secret.
pub fn parse(spec: &TalosConfigPatchSpec, allowed: &Allowed) -> Result<Patch, String> {
    Patch::parse_allowing(&spec.patch, allowed).map_err(|error| match &spec.secret_ref {
        None => error.to_string(),
        Some(secret) if is_unread(spec) => format!("Secret {} was not read", secret.name),
        Some(secret) => format!("Secret {}: {}", secret.name, error.without_names()),
    })
}

/// Returns the part of a patch that a machine gets. The main document may have settings for control planes on a worker, so a patch that names its
/// contract may have their documents, too [contract-with-patches].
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

/// Describes that a patch names another contract than its cluster [contract-with-patches].
pub fn other_contract(spec: &TalosConfigPatchSpec, cluster: &TalosClusterSpec) -> Option<String> {
    let (own, clusters) = (spec.contract.as_ref()?, contract_of(cluster));
    (own != clusters).then(|| {
        format!(
            "it is written for contract {own}, but the cluster has {clusters}. Its machines keep their configuration until spec.contract of the patch equals spec.versionContract of the cluster"
        )
    })
}

/// Describes that a machine would get the format of contract v1.14 before all patches for it exist. `patches` are those of the cluster
/// [contract-with-patches].
pub fn awaited<'a>(
    cluster: &TalosClusterSpec,
    patches: impl Iterator<Item = &'a TalosConfigPatchSpec>,
    current: &Config,
) -> Option<String> {
    let (wanted, contract) = (
        usize::try_from(cluster.contract_patches?).ok()?,
        contract_of(cluster),
    );
    // A hand-written configuration may have one of these documents, and a migration brings all.
    let has = |kind: &str| {
        current
            .documents()
            .iter()
            .any(|document| document.kind() == kind)
    };
    let is_migrated = [
        "DiscoveryIdentityConfig",
        "KubeAPIServerCAConfig",
        "KubeNetworkConfig",
    ]
    .into_iter()
    .all(has);
    if contract != SPLIT_CONTRACT || is_migrated {
        return None;
    }
    let found = patches
        .filter(|it| it.contract.as_deref() == Some(contract))
        .count();
    (found < wanted).then(|| {
        format!(
            "{found} of {wanted} patches for contract {contract} exist, and the machine keeps its configuration until all do. Apply the others, or lower spec.contractPatches of the TalosCluster"
        )
    })
}

/// Describes the first typo of a patch that is in use. The patch keeps its meaning [refuse-likely-typos].
pub fn typo_warning(spec: &TalosConfigPatchSpec) -> Option<String> {
    let typo = Typos::of(&spec.patch).first()?;
    Some(format!("probably has a typo: {typo}"))
}

/// Adds to a problem of containerd's customization the patches that have this file. No single one of them is at fault.
pub(crate) fn with_file_sources<'a>(
    finding: &Finding,
    config: &Config,
    patches: impl IntoIterator<Item = &'a TalosConfigPatch>,
) -> String {
    let sources = patches
        .into_iter()
        .filter(|patch| patch.spec.patch.contains(CRI_FILE));
    let mut names: Vec<String> = sources.map(TalosConfigPatch::name_any).collect();
    names.sort_unstable();
    let problem = &finding.text;
    if names.len() < 2 || repeated_customization(config).as_ref() != Some(finding) {
        return problem.clone();
    }
    format!("TalosConfigPatches {}: {problem}", listed(&names))
}

/// Describes the first list item of a patch that has no value.
pub fn empty_item_warning(spec: &TalosConfigPatchSpec) -> Option<String> {
    let line = Typos::empty_item(&spec.patch)?;
    Some(format!(
        "has an empty list item in line {line}, as after the substitution of a variable that is not set; give it a value, or remove the line"
    ))
}

/// Returns the values of those patches that come from Secrets, and the keys that typos have split from values in any patch.
pub fn concealed<'a>(specs: impl IntoIterator<Item = &'a TalosConfigPatchSpec>) -> Concealed {
    let specs: Vec<_> = specs.into_iter().collect();
    let secret = specs.iter().filter(|spec| spec.secret_ref.is_some());
    let patches: Vec<_> = secret
        .filter_map(|spec| parse(spec, &Allowed::all()).ok())
        .collect();
    let mut concealed = Concealed::of(&patches);
    for spec in specs {
        concealed.add_typos(Typos::of(&spec.patch));
    }
    concealed
}

/// Like [`concealed`], for the person who has just read or supplied these patches: a diff shows the values of the inline ones. Nothing that is
/// stored or logged may use this [never-show-secrets].
pub fn concealed_from_reader<'a>(
    specs: impl IntoIterator<Item = &'a TalosConfigPatchSpec>,
) -> Concealed {
    let specs: Vec<_> = specs.into_iter().collect();
    let mut hidden = concealed(specs.iter().copied()).for_preview();
    for spec in specs {
        // A typo can move a password out of its field.
        if spec.secret_ref.is_none()
            && Typos::of(&spec.patch).first().is_none()
            && let Ok(patch) = parse(spec, &Allowed::all())
        {
            hidden.reveal(&patch);
        }
    }
    hidden
}
