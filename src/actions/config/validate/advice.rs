//! Finds the warnings about a rendered configuration that admission does not give for the files.
//!
//! Admission warns about what one patch adds to the others. So it misses a mistake that two patches
//! both make. Its dry run also has no Secrets, and misses the mistakes in them.

use ichor_core::config::configuration::Objects;
use ichor_core::config::fleet::Fleet;
use ichor_core::config::patch_text::allowed_by;
use ichor_machineconfig::{Finding, Secrets, Weight, findings_allowing};
use kube::ResourceExt as _;

/// A warning about a TalosConfigPatch.
pub(super) struct Advice {
    /// The name of the first patch that has the mistake.
    pub(super) patch: String,
    /// The field of that patch for the report.
    pub(super) path: &'static str,
    /// The problem, without secrets.
    pub(super) text: String,
    /// How certain the problem is.
    pub(super) weight: Weight,
}

/// Returns the warnings about a machine's configuration that no single inline patch causes.
pub(super) fn missed_by_admission(objects: &Objects) -> Vec<Advice> {
    let mut missed = warnings(objects).unwrap_or_default();
    // Admission cannot tell whether a Secret has a field that is missing.
    let has_secret = objects
        .patches
        .iter()
        .any(|patch| patch.spec.secret_ref.is_some());
    let is_unconfirmed = |finding: &Finding| has_secret && finding.weight == Weight::Lacking;
    for (index, patch) in objects.patches.iter().enumerate() {
        if missed.is_empty() || patch.spec.secret_ref.is_some() {
            continue;
        }
        let mut others = objects.clone();
        others.patches.remove(index);
        if let Some(remaining) = warnings(&others) {
            missed.retain(|finding| remaining.contains(finding) || is_unconfirmed(finding));
        }
    }
    attribute(objects, missed)
}

/// Returns what admission refuses in the patches from Secrets, such as a harmful value or a wrong
/// merge. The webhook reads the Secret of a patch, but the dry run of the files does not.
pub(super) fn refused_in_secrets(objects: &Objects) -> Vec<Advice> {
    let secrets = Secrets::placeholders("sample");
    let machine = &objects.machine;
    let fleet = Fleet::new(&objects.cluster, [], &objects.patches, []);
    let mut advice = Vec::new();
    for (index, patch) in objects.patches.iter().enumerate() {
        if patch.spec.secret_ref.is_none() {
            continue;
        }
        let mut others = objects.clone();
        others.patches.remove(index);
        let without = Fleet::new(&others.cluster, [], &others.patches, []);
        let mut refusals = fleet.added_merge_conflicts(&without, [machine, machine]);
        if let Ok(before) = others.render(None, &secrets)
            && let Ok(after) = objects.render(None, &secrets)
        {
            refusals.extend(
                fleet
                    .judge(machine, &before, &after, Weight::Invalid)
                    .refusals,
            );
        }
        advice.extend(refusals.into_iter().map(|text| Advice {
            patch: patch.name_any(),
            path: "spec.secretRef",
            text,
            weight: Weight::Rejected,
        }));
    }
    advice
}

/// Removes the patches from the last to the first, and attributes each finding to the patch with
/// which it disappears. A finding that stays comes from a spec, whose admission reports it.
fn attribute(objects: &Objects, mut findings: Vec<Finding>) -> Vec<Advice> {
    if findings.is_empty() {
        return Vec::new();
    }
    let concealed = objects.concealed();
    let mut earlier = objects.clone();
    earlier
        .patches
        .sort_by_key(|patch| (patch.spec.priority, patch.name_any()));
    let mut advice = Vec::new();
    while !findings.is_empty()
        && let Some(patch) = earlier.patches.pop()
    {
        let remaining = warnings(&earlier).unwrap_or_default();
        let path = match patch.spec.secret_ref {
            Some(_) => "spec.secretRef",
            None => "spec.patch",
        };
        for finding in findings.extract_if(.., |finding| !remaining.contains(finding)) {
            advice.push(Advice {
                patch: patch.name_any(),
                path,
                text: concealed.message(&finding.text),
                weight: finding.weight,
            });
        }
    }
    advice
}

/// Returns the findings that never refuse a change, or `None` if the objects cannot be rendered.
fn warnings(objects: &Objects) -> Option<Vec<Finding>> {
    let secrets = Secrets::placeholders("sample");
    let config = objects.render(None, &secrets).ok()?;
    let mut findings = findings_allowing(&config, &allowed_by(&objects.patches));
    findings.retain(|finding| finding.weight < Weight::Dependent);
    Some(findings)
}
