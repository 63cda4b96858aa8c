//! The text of a patch. For one with `secretRef`, the reader of the Secret puts the text into `spec.patch` of its own copy, which is never stored
//! or printed. Without this, the patch cannot be parsed, so an unread Secret never counts as "no patch".

use ichor_crds::TalosConfigPatchSpec;
use ichor_machineconfig::{Concealed, Patch, Typos};

/// Whether the text of the patch is in a Secret that was not read.
pub fn is_unread(spec: &TalosConfigPatchSpec) -> bool {
    spec.secret_ref.is_some() && spec.patch.is_empty()
}

/// Parses a patch. The error repeats nothing from a Secret.
pub fn parse(spec: &TalosConfigPatchSpec) -> Result<Patch, String> {
    Patch::parse(&spec.patch).map_err(|error| match &spec.secret_ref {
        None => error.to_string(),
        Some(secret) if is_unread(spec) => format!("Secret {} was not read", secret.name),
        Some(secret) => format!("Secret {}: {}", secret.name, error.without_names()),
    })
}

/// Describes the first typo of a patch that is in use. The patch keeps its meaning [refuse-likely-typos].
pub fn typo_warning(spec: &TalosConfigPatchSpec) -> Option<String> {
    let typo = Typos::of(&spec.patch).first()?;
    Some(format!("probably has a typo: {typo}"))
}

/// Returns the values of those patches that come from Secrets, and the keys that typos have split from values in any patch.
pub fn concealed<'a>(specs: impl IntoIterator<Item = &'a TalosConfigPatchSpec>) -> Concealed {
    let specs: Vec<_> = specs.into_iter().collect();
    let secret = specs.iter().filter(|spec| spec.secret_ref.is_some());
    let patches: Vec<_> = secret.filter_map(|spec| parse(spec).ok()).collect();
    let mut concealed = Concealed::of(&patches);
    for spec in specs {
        concealed.add_typos(Typos::of(&spec.patch));
    }
    concealed
}
