//! Validates the Cilium settings of a TalosCluster.
//!
//! Ichor applies Cilium with a Job that has administrator rights in the managed cluster. Whoever
//! sets `values`, `chart` or `helmImage` decides what runs with these rights, and can take over the
//! cluster. A TalosConfigPatch gives the same power, so changing these fields requires the
//! permission to create TalosConfigPatches.

use super::{Facts, Snapshot};
use crate::review::field::FieldError;
use ichor_core::cilium::{values_error, values_hash};
use ichor_crds::{CiliumSettings, GROUP, TalosClusterSpec};

fn cilium_settings(spec: Option<&TalosClusterSpec>) -> Option<&CiliumSettings> {
    spec?.cni.as_ref()?.cilium.as_ref()
}

/// Validates `values`, `chart` and `helmImage`. Unchanged values and charts are not checked,
/// because they may have been stored before these rules existed.
pub(super) fn fields(facts: &Facts) -> Vec<FieldError> {
    let Some(new) = cilium_settings(facts.spec()) else {
        return Vec::new();
    };
    let old = cilium_settings(facts.old()).cloned().unwrap_or_default();
    let mut errors = Vec::new();
    let mut forbid = |field: &str, why: String| {
        errors.push(FieldError::forbidden(
            format!("spec.cni.cilium.{field}"),
            why,
        ));
    };
    if new.values != old.values {
        // A restored cluster may already run with the typos in its values, so the values only have
        // to be usable by Helm.
        let error = if facts.is_restored() {
            values_hash(new).err()
        } else {
            values_error(new, &old)
        };
        if let Some(why) = error {
            forbid("values", why);
        }
    }
    if new.chart != old.chart && new.chart.as_ref().is_some_and(|chart| !is_chart(chart)) {
        let why = "must be the URL of a Helm repository without a password, or a reference without a tag such as oci://registry.example.com/charts/cilium";
        forbid("chart", why.to_owned());
    }
    if new
        .helm_image
        .as_ref()
        .is_some_and(|image| !is_literal_token(image))
    {
        let why = "must be an image such as docker.io/alpine/helm:4.3.0";
        forbid("helmImage", why.to_owned());
    }
    errors
}

/// Whether a text has only visible ASCII characters, and no `$`.
fn is_literal_token(text: &str) -> bool {
    !text.contains(|character: char| !character.is_ascii_graphic() || character == '$')
}

/// Whether a text is the URL of a Helm repository without credentials, or an OCI reference to the
/// Cilium chart without a tag.
fn is_chart(text: &str) -> bool {
    let is_reference = text.starts_with("oci://") && text.ends_with("/cilium");
    is_literal_token(text)
        && !text.contains('@')
        && text.rsplit('.').next() != Some("tgz")
        && (is_reference || text.starts_with("https://") || text.starts_with("http://"))
}

/// Whether the request needs the permission to create patches: it changes a Cilium setting other
/// than the version, or it changes the CNI provider while such a setting is present.
pub(super) fn needs_patch_permission(facts: &Facts) -> bool {
    let job_inputs = |spec: Option<&TalosClusterSpec>| {
        let chosen = CiliumSettings {
            version: None,
            ..cilium_settings(spec)?.clone()
        };
        (chosen != CiliumSettings::default()).then_some((chosen, spec?.cni.as_ref()?.provider))
    };
    facts.spec().is_some() && job_inputs(facts.spec()) != job_inputs(facts.old())
}

/// Rejects a request for which [`needs_patch_permission`] is true if the caller may not create
/// patches.
pub(super) fn caller_may_patch(snapshot: &Snapshot) -> Vec<FieldError> {
    if !snapshot.findings.lacks_patch_permission {
        return Vec::new();
    }
    let why = format!(
        "the Job that applies Cilium is an administrator of the cluster, so changing values, chart or helmImage requires verb \"create\" on talosconfigpatches.{GROUP} (granted by role ichor-admin)"
    );
    vec![FieldError::forbidden("spec.cni.cilium", why)]
}
