//! Reads the text of a patch from its Secret, if the caller may do so [caller-must-read-secret].

use super::{Facts, Snapshot};
use crate::lookups::{Lookups, Secret};
use crate::review::denial::FailedLookup;
use crate::review::field::FieldError;
use crate::rules::common::caller_may_read_secret;
use crate::rules::patch_secret::{PatchSecretError, patch_text};
use ichor_core::common::warning::{Warning, WarningKind};
use ichor_crds::{LocalReference, TalosConfigPatchSpec};

/// The Secret of a request.
#[derive(Default)]
pub(super) struct Source {
    /// The new spec with the text from the Secret.
    new: Option<Secret<Result<TalosConfigPatchSpec, PatchSecretError>>>,
    /// The stored spec with the same text, if it has the same reference.
    old: Option<TalosConfigPatchSpec>,
}

impl Source {
    pub(super) async fn read(facts: &Facts, lookups: &Lookups<'_>) -> Result<Self, FailedLookup> {
        let Some((spec, reference)) = facts
            .spec()
            .and_then(|it| Some((it, it.secret_ref.as_ref()?)))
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

    /// The new spec with its text; `None` if the text is not known.
    pub(super) fn spec<'a>(&'a self, facts: &'a Facts) -> Option<&'a TalosConfigPatchSpec> {
        let inline = facts.spec().filter(|it| it.secret_ref.is_none());
        inline.or_else(|| self.new.as_ref()?.content.as_ref()?.as_ref().ok())
    }

    /// The stored spec with its text; `None` if the text is not known.
    pub(super) fn old<'a>(&'a self, facts: &'a Facts) -> Option<&'a TalosConfigPatchSpec> {
        let inline = facts.old().filter(|it| it.secret_ref.is_none());
        inline.or(self.old.as_ref())
    }

    fn error(&self) -> Option<&PatchSecretError> {
        self.new.as_ref()?.content.as_ref()?.as_ref().err()
    }
}

/// The caller must be allowed to read the Secret, and its value must be text.
pub(super) fn readable(snapshot: &Snapshot) -> Vec<FieldError> {
    let source = &snapshot.findings.source;
    let denied =
        caller_may_read_secret(&snapshot.facts, "spec.secretRef.name", source.new.as_ref());
    let defect = source.error().filter(|it| !may_come_later(it));
    let defect = defect.map(|it| FieldError::forbidden("spec.secretRef", it.to_string()));
    denied.into_iter().chain(defect).collect()
}

/// The Secret may be created after the patch [declare-in-any-order].
pub(super) fn missing(snapshot: &Snapshot) -> Option<Warning> {
    let error = snapshot.findings.source.error();
    let error = error.filter(|it| may_come_later(it))?;
    let text = format!("{error}. Until then, the target machines get no configuration");
    Some(Warning::at(
        "spec.secretRef",
        WarningKind::NoPatchSecret,
        text,
    ))
}

fn may_come_later(error: &PatchSecretError) -> bool {
    matches!(
        error,
        PatchSecretError::NoSecret(_) | PatchSecretError::NoKey(_)
    )
}
