//! Finds the warnings about a rendered configuration that admission does not give for the files.
//!
//! Admission warns about what one patch adds to the others. So it misses a mistake that two patches
//! both make. Its dry run also has no Secrets, and misses the mistakes in them.

use ichor_core::config::configuration::Objects;
use ichor_core::config::fleet::{BlockVerdicts, Fleet, Verdict, overriding};
use ichor_core::config::patch_text::{allowed_by, contract_of};
use ichor_core::config::tested::TestedPatches;
use ichor_crds::TalosConfigPatch;
use ichor_machineconfig::{Finding, Secrets, Weight, findings_allowing};
use kube::ResourceExt as _;
use std::cell::LazyCell;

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

/// Returns the warnings about a machine's configuration that admission has not given.
pub(super) fn missed_by_admission(objects: &Objects, tested: &TestedPatches) -> Vec<Advice> {
    let mut ordered: Vec<_> = objects.patches.iter().collect();
    ordered.sort_by_key(|patch| (patch.spec.priority, &patch.metadata.name));
    let warnings_with = |patches: &[&TalosConfigPatch]| warnings(objects, patches, tested);
    let has_secret = ordered.iter().any(|patch| patch.spec.secret_ref.is_some());
    let overriding = LazyCell::new(|| overriding(&objects.patches));
    let mut advice = Vec::new();
    for finding in warnings_with(&ordered).unwrap_or_default() {
        let is_absent = |&count: &usize| {
            !warnings_with(&ordered[..count]).is_some_and(|found| found.contains(&finding))
        };
        // Bisect for the patch with which the finding appears, after the last one that has ended it.
        let first = (1..ordered.len())
            .filter(|count| overriding.contains(&ordered[count - 1].name_any()))
            .rfind(is_absent)
            .unwrap_or(0);
        let counts: Vec<_> = (first..ordered.len()).collect();
        let needed = first + counts.partition_point(is_absent);
        // A finding that needs no patch comes from a spec, whose admission reports it.
        let Some(index) = needed.checked_sub(1) else {
            continue;
        };
        let mut others = ordered.clone();
        let patch = others.remove(index);
        let is_inline = patch.spec.secret_ref.is_none();
        // Admission cannot tell whether a Secret has a field that is missing.
        let is_unconfirmed = has_secret && finding.weight == Weight::Lacking;
        let is_reported = is_inline
            && !is_unconfirmed
            && warnings_with(&others).is_some_and(|remaining| !remaining.contains(&finding));
        if !is_reported {
            advice.push(Advice {
                patch: patch.name_any(),
                path: if is_inline {
                    "spec.patch"
                } else {
                    "spec.secretRef"
                },
                text: objects.concealed().message(&finding.text),
                weight: finding.weight,
            });
        }
    }
    advice
}

/// Returns what admission refuses in the patches from Secrets, such as a harmful value or a wrong
/// merge. The webhook reads the Secret of a patch, but the dry run of the files does not.
pub(super) fn refused_in_secrets(objects: &Objects, tested: &TestedPatches) -> Vec<Advice> {
    let mut names: Vec<_> = objects
        .patches
        .iter()
        .filter(|patch| patch.spec.secret_ref.is_some())
        .map(TalosConfigPatch::name_any)
        .collect();
    if names.is_empty() {
        return Vec::new();
    }
    names.sort_unstable();
    let overriding = overriding(&objects.patches);
    let mut alike = names.clone();
    alike.retain(|name| !overriding.contains(name));
    let (blocks, contract) = (BlockVerdicts::default(), contract_of(&objects.cluster.spec));
    let judge = |block: &[String]| refusals_of(objects, block, tested);
    let mut advice = Vec::new();
    for name in &names {
        let verdict = blocks
            .clearing(name, &alike, contract, |block| Some(judge(block)))
            .unwrap_or_else(|| judge(std::slice::from_ref(name)));
        advice.extend(verdict.refusals.into_iter().map(|text| Advice {
            patch: name.clone(),
            path: "spec.secretRef",
            text,
            weight: Weight::Rejected,
        }));
    }
    advice
}

/// Returns a verdict with only the refusals that the patches with these names add to a machine.
fn refusals_of(objects: &Objects, names: &[String], tested: &TestedPatches) -> Verdict {
    let secrets = Secrets::placeholders("sample");
    let machine = &objects.machine;
    let mut others = objects.clone();
    others
        .patches
        .retain(|patch| !names.contains(&patch.name_any()));
    let fleet = Fleet::new(&objects.cluster, [], &objects.patches, []);
    let without = Fleet::new(&others.cluster, [], &others.patches, []);
    let mut verdict = Verdict {
        refusals: fleet
            .added_merge_conflicts(&without, [machine, machine])
            .refusals,
        ..Verdict::default()
    };
    if let Ok(before) = others.render_using(None, &secrets, tested)
        && let Ok(after) = objects.render_using(None, &secrets, tested)
    {
        let judged = fleet.judge(machine, &before, &after, Weight::Invalid);
        verdict.refusals.extend(judged.refusals);
    } else {
        verdict.is_uncompared = true;
    }
    verdict
}

/// Returns the findings that never refuse a change, if the machine gets only `patches`. Returns
/// `None` if it cannot be rendered with them.
fn warnings(
    objects: &Objects,
    patches: &[&TalosConfigPatch],
    tested: &TestedPatches,
) -> Option<Vec<Finding>> {
    let objects = Objects {
        machine: objects.machine.clone(),
        cluster: objects.cluster.clone(),
        patches: patches.iter().copied().cloned().collect(),
        storages: objects.storages.clone(),
    };
    let secrets = Secrets::placeholders("sample");
    let config = objects.render_using(None, &secrets, tested).ok()?;
    let mut findings = findings_allowing(&config, &allowed_by(&objects.patches));
    findings.retain(|finding| finding.weight < Weight::Dependent);
    Some(findings)
}
