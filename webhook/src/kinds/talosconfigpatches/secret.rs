//! Reads the text of a TalosConfigPatch from the Secret that `spec.secretRef` names.
//!
//! The caller must be allowed to `get` that Secret. Otherwise a patch would make the controller use
//! its own permissions on the caller's behalf [caller-must-read-secret].

use super::{Facts, Snapshot};
use crate::lookups::{Lookups, Secret};
use crate::review::denial::FailedLookup;
use crate::review::field::FieldError;
use crate::rules::common::caller_may_read_secret;
use crate::rules::patch_secret::{PatchSecretError, patch_text};
use ichor_core::common::warning::{Warning, WarningKind};
use ichor_crds::{LocalReference, TalosConfigPatchSpec};

/// The specs of a patch that has `spec.secretRef`, with the text from the Secret filled in.
#[derive(Default)]
pub(super) struct Source {
    /// The new spec with the text from the Secret, or why the Secret has no usable text. `None` for
    /// an inline patch.
    new: Option<Secret<Result<TalosConfigPatchSpec, PatchSecretError>>>,
    /// The stored spec with the text from the Secret, if the request does not change
    /// `spec.secretRef`.
    old: Option<TalosConfigPatchSpec>,
}

impl Source {
    /// Reads the Secret that the new spec refers to. The result is empty for an inline patch.
    pub(super) async fn read(facts: &Facts, lookups: &Lookups<'_>) -> Result<Self, FailedLookup> {
        let Some((spec, reference)) = facts
            .spec()
            .and_then(|spec| Some((spec, spec.secret_ref.as_ref()?)))
        else {
            return Ok(Self::default());
        };
        let name = LocalReference::new(&reference.name);
        let Some(Secret { name, content }) = lookups.whole_secret(&name).await? else {
            return Ok(Self::default());
        };
        let text = content.map(|found| patch_text(reference, found.as_deref()));
        let with_text = |spec: &TalosConfigPatchSpec| {
            let fill = |patch| TalosConfigPatchSpec {
                patch,
                ..spec.clone()
            };
            text.clone().map(|text| text.map(fill))
        };
        let old = facts.old().filter(|old| old.secret_ref == spec.secret_ref);
        let content = with_text(spec);
        Ok(Self {
            new: Some(Secret { name, content }),
            old: old.and_then(|old| with_text(old)?.ok()),
        })
    }

    /// Returns the new spec with its text, whether inline or from the Secret. Returns `None` if the
    /// text is not known.
    pub(super) fn spec<'a>(&'a self, facts: &'a Facts) -> Option<&'a TalosConfigPatchSpec> {
        let inline = facts.spec().filter(|spec| spec.secret_ref.is_none());
        inline.or_else(|| self.new.as_ref()?.content.as_ref()?.as_ref().ok())
    }

    /// Returns the stored spec with its text, whether inline or from the Secret. Returns `None` if
    /// the text is not known.
    pub(super) fn old<'a>(&'a self, facts: &'a Facts) -> Option<&'a TalosConfigPatchSpec> {
        let inline = facts.old().filter(|spec| spec.secret_ref.is_none());
        inline.or(self.old.as_ref())
    }

    fn error(&self) -> Option<&PatchSecretError> {
        self.new.as_ref()?.content.as_ref()?.as_ref().err()
    }
}

/// Requires that the caller may read the Secret, and that its value is usable as a patch. A missing
/// Secret or key is not an error here: see [`missing`].
pub(super) fn readable(snapshot: &Snapshot) -> Vec<FieldError> {
    let source = &snapshot.findings.source;
    let denied =
        caller_may_read_secret(&snapshot.facts, "spec.secretRef.name", source.new.as_ref());
    let defect = source
        .error()
        .filter(|error| !is_missing_secret_or_key(error))
        .map(|error| FieldError::forbidden("spec.secretRef", error.to_string()));
    denied.into_iter().chain(defect).collect()
}

/// Warns if the Secret or its key does not exist. That is not an error, because the Secret may be
/// created after the patch [declare-in-any-order].
pub(super) fn missing(snapshot: &Snapshot) -> Option<Warning> {
    let error = snapshot
        .findings
        .source
        .error()
        .filter(|error| is_missing_secret_or_key(error))?;
    let text = format!("{error}. Until then, the target machines get no configuration");
    Some(Warning::at(
        "spec.secretRef",
        WarningKind::NoPatchSecret,
        text,
    ))
}

fn is_missing_secret_or_key(error: &PatchSecretError) -> bool {
    matches!(
        error,
        PatchSecretError::NoSecret(_) | PatchSecretError::NoKey(_)
    )
}
