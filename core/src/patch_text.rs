//! The text of a patch. For one with `secretRef`, the reader of the Secret puts the text into `spec.patch` of its own copy, which is never stored
//! or printed. Without this, the patch cannot be parsed, so an unread Secret never counts as "no patch".

use ichor_crds::TalosConfigPatchSpec;
use ichor_machineconfig::{Concealed, Patch};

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

/// Returns the values of those patches that come from Secrets.
pub fn concealed<'a>(specs: impl IntoIterator<Item = &'a TalosConfigPatchSpec>) -> Concealed {
    let secret = specs.into_iter().filter(|spec| spec.secret_ref.is_some());
    let patches: Vec<_> = secret.filter_map(|spec| parse(spec).ok()).collect();
    Concealed::of(&patches)
}
