//! Validates the settings of Cilium. Its Job is an administrator of the cluster, so choosing what it runs needs the right to write patches.

use super::{Facts, Snapshot};
use crate::review::field::FieldError;
use ichor_core::cilium::{values_error, values_hash};
use ichor_crds::{CiliumSettings, GROUP, TalosClusterSpec};

fn settings(spec: Option<&TalosClusterSpec>) -> Option<&CiliumSettings> {
    spec?.cni.as_ref()?.cilium.as_ref()
}

/// Checks the fields that have changed, because stored ones had no rules.
pub(super) fn fields(facts: &Facts) -> Vec<FieldError> {
    let (Some(new), old) = (
        settings(facts.spec()),
        settings(facts.old()).cloned().unwrap_or_default(),
    ) else {
        return Vec::new();
    };
    let is_word = |text: &str| !text.contains(|it: char| !it.is_ascii_graphic() || it == '$');
    let is_chart = |text: &&String| {
        let is_reference = text.starts_with("oci://") && text.ends_with("/cilium");
        is_word(text)
            && !text.contains('@')
            && text.rsplit('.').next() != Some("tgz")
            && (is_reference || text.starts_with("https://") || text.starts_with("http://"))
    };
    let chart = "must be the URL of a Helm repository without a password, or a reference without a tag such as oci://registry.example.com/charts/cilium";
    // A restored cluster may run with the typos in its values.
    let values = if facts.is_restored {
        values_hash(new).err()
    } else {
        values_error(new, &old)
    };
    let errors = [
        ("values", values.filter(|_| new.values != old.values)),
        (
            "chart",
            new.chart
                .as_ref()
                .filter(|it| !is_chart(it) && new.chart != old.chart)
                .map(|_| chart.to_owned()),
        ),
        (
            "helmImage",
            new.helm_image
                .as_ref()
                .filter(|it| !is_word(it))
                .map(|_| "must be an image such as docker.io/alpine/helm:4.3.0".to_owned()),
        ),
    ];
    errors
        .into_iter()
        .filter_map(|(field, why)| {
            Some(FieldError::forbidden(
                format!("spec.cni.cilium.{field}"),
                why?,
            ))
        })
        .collect()
}

/// Whether the request changes what the Job runs, or switches such settings on.
pub(super) fn needs_right(facts: &Facts) -> bool {
    let choice = |spec: Option<&TalosClusterSpec>| {
        let chosen = CiliumSettings {
            version: None,
            ..settings(spec)?.clone()
        };
        (chosen != CiliumSettings::default()).then_some((chosen, spec?.cni.as_ref()?.provider))
    };
    facts.spec().is_some() && choice(facts.spec()) != choice(facts.old())
}

pub(super) fn caller_may_patch(snapshot: &Snapshot) -> Vec<FieldError> {
    let why = format!(
        "the Job that applies Cilium is an administrator of the cluster, so changing values, chart or helmImage requires verb \"create\" on talosconfigpatches.{GROUP} (granted by role ichor-admin)"
    );
    snapshot
        .findings
        .lacks_patch_right
        .then(|| FieldError::forbidden("spec.cni.cilium", why))
        .into_iter()
        .collect()
}
