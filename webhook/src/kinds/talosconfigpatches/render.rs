//! Validates a patch by rendering the configurations of the machines that it targets.
//!
//! If the patch targets no machine yet, it is rendered for a sample of the machines that may be
//! added later [declare-in-any-order].

use super::roles::Roles;
use super::{Snapshot, text_field, trial};
use crate::lookups::ClusterLookup;
use crate::review::field::FieldError;
use crate::rules::rendered::{self, Cluster, Sources};
use crate::rules::target::{Overlap, Target};
use ichor_core::common::warning::Warning;
use ichor_core::config::fleet::{Fleet, Verdict};
use ichor_core::config::patch_text::{empty_item_warning, other_contract};
use ichor_core::machines::patches::hostnames;
use ichor_crds::{
    ALLOW_UNKNOWN, MachineRole, MachineTarget, TalosConfigPatch, TalosConfigPatchSpec, TalosMachine,
};
use ichor_machineconfig::Typos;
use kube::ResourceExt;
use serde_json::json;

/// Validates the text of a patch. The patch must have no new typo, pass the checks in `trial`, and
/// then pass the rules for rendered configurations. The verdict is saved for [`findings`].
pub(super) fn patch(snapshot: &Snapshot) -> Vec<FieldError> {
    let Some(spec) = snapshot.findings.source.spec(&snapshot.facts) else {
        return Vec::new();
    };
    if let Some(typo) = new_typo(snapshot, spec) {
        return vec![FieldError::forbidden(text_field(spec), typo)];
    }
    let mut verdict = match trial::patch(snapshot, spec) {
        Ok(contract) => contract.and_then(|contract| judge(snapshot, spec, contract)),
        Err(errors) => return errors,
    };
    if let Some(taken) = hostname_conflict(snapshot, spec) {
        verdict.get_or_insert_default().refusals.push(taken);
    }
    let verdict = snapshot
        .findings
        .verdict
        .get_or_init(|| rendered::excuse_refusals_if(verdict, snapshot.facts.is_restored()));
    rendered::field_errors(text_field(spec), verdict)
}

/// Returns the first likely typo that the request adds. Machines may already run with the typos of
/// a stored or restored patch, so those cause only a warning [refuse-likely-typos].
fn new_typo(snapshot: &Snapshot, spec: &TalosConfigPatchSpec) -> Option<String> {
    if snapshot.facts.is_restored() {
        return None;
    }
    let stored = snapshot.findings.source.old(&snapshot.facts);
    let known = stored.map_or_default(|old| Typos::of(&old.patch));
    let typo = Typos::of(&spec.patch).first_added(&known)?;
    Some(match &spec.secret_ref {
        Some(secret) => format!("Secret {}: {typo}", secret.name),
        None => typo.to_string(),
    })
}

/// Returns an error text if the patch assigns a new host name that another machine already has. The
/// same rule applies to the host name in the spec of a machine [unique-approved-machines].
fn hostname_conflict(snapshot: &Snapshot, spec: &TalosConfigPatchSpec) -> Option<String> {
    let facts = &snapshot.facts;
    let sources = &snapshot.findings.sources;
    let machine = spec.only_machine()?;
    let hostname = hostnames::assigned(spec)?;
    let old = facts
        .old()
        .filter(|old| old.only_machine() == Some(machine));
    if old.and_then(hostnames::assigned).as_ref() == Some(&hostname) {
        return None;
    }
    let machines = sources.machines.iter().map(|stored| stored.object());
    let patches = sources
        .patches
        .iter()
        .map(|stored| stored.object())
        .filter(|patch| patch.metadata.name.as_ref() != Some(&facts.name));
    hostnames::check(
        &spec.cluster_ref.name,
        machine,
        &hostname,
        machines,
        patches,
    )
    .err()
}

/// Warns about an empty list item in the patch.
pub(super) fn empty_item(snapshot: &Snapshot) -> Option<String> {
    let spec = snapshot.findings.source.spec(&snapshot.facts)?;
    Some(format!("the patch {}", empty_item_warning(spec)?))
}

/// Returns the warning from the verdict that [`patch`] has saved.
pub(super) fn findings(snapshot: &Snapshot) -> Option<Warning> {
    rendered::summary_warning(snapshot.findings.verdict.get()?)
}

/// Compares the rendered configurations with and without the change of the patch.
fn judge(snapshot: &Snapshot, spec: &TalosConfigPatchSpec, contract: &str) -> Option<Verdict> {
    let facts = &snapshot.facts;
    let findings = &snapshot.findings;
    let name = facts.name.as_str();
    let found = findings.cluster.as_ref().and_then(ClusterLookup::found);
    let mut cluster = Cluster::of(found, &spec.cluster_ref.name, Some(contract))?;
    let changes_contract = facts.old().is_some_and(|old| old.contract != spec.contract);
    let differs_from_cluster =
        found.is_some_and(|stored| other_contract(spec, &stored.spec).is_some());
    if spec.contract.is_some() && (changes_contract || differs_from_cluster) {
        cluster.assume_contract(contract);
    }
    if let Some(verdict) = judge_in_block(snapshot, spec, &cluster, contract) {
        return Some(verdict);
    }
    let object = |spec: &TalosConfigPatchSpec| TalosConfigPatch::new(name, spec.clone());
    let stored = findings.source.old(facts).map(object);
    let mut patch = object(spec);
    // An annotation lists the unknown settings that are allowed, and so need no warning.
    patch.metadata.annotations = Some(facts.annotations.clone());
    let fleet = findings.sources.fleet(&cluster.object);
    let old = fleet.clone().with_patch(name, stored.as_ref());
    let new = fleet.with_patch(name, Some(&patch));
    judge_target(&cluster, [&old, &new], spec, &findings.sources)
}

/// Returns the verdict on a block of patches that adds no problem, if this patch is in one. That
/// requires a fixed set of objects, which already has the patch that the request creates.
fn judge_in_block(
    snapshot: &Snapshot,
    spec: &TalosConfigPatchSpec,
    cluster: &Cluster<'_>,
    contract: &str,
) -> Option<Verdict> {
    let facts = &snapshot.facts;
    let sources = &snapshot.findings.sources;
    let verdicts = snapshot.findings.block_verdicts.as_ref()?;
    facts.created()?;
    let stored = sources.patches.iter().map(|stored| stored.object());
    stored.clone().find(|patch| {
        patch.metadata.name.as_ref() == Some(&facts.name)
            && patch.spec == *spec
            && patch.annotations().get(ALLOW_UNKNOWN) == facts.annotations.get(ALLOW_UNKNOWN)
    })?;
    let overriding = verdicts.overriding(stored.clone());
    let is_alike = |other: &TalosConfigPatchSpec| {
        other.cluster_ref == spec.cluster_ref
            && other.target == spec.target
            && other.contract == spec.contract
    };
    let mut alike: Vec<_> = stored
        .filter(|patch| is_alike(&patch.spec))
        .map(ResourceExt::name_any)
        .filter(|name| !overriding.contains(name))
        .collect();
    alike.sort_unstable();
    verdicts.clearing(&facts.name, &alike, contract, |block| {
        // No API server waits for this verdict, and it serves for many reviews.
        let new = sources.fleet(&cluster.object).with_work_budget(usize::MAX);
        let old = new.clone().without_patches(block);
        judge_target(cluster, [&old, &new], spec, sources)
    })
}

/// Compares two fleets on the machines that a patch targets, or on samples if it targets none yet.
fn judge_target(
    cluster: &Cluster<'_>,
    fleets: [&Fleet<'_>; 2],
    spec: &TalosConfigPatchSpec,
    sources: &Sources,
) -> Option<Verdict> {
    let [_, new] = fleets;
    let target = spec.target.as_ref();
    let machines = rendered::targeted_machines(new, &spec.cluster_ref, target);
    if !machines.is_empty() {
        return Some(cluster.judge(fleets, machines));
    }
    let roles = Roles::of(spec, sources);
    let verdicts = [MachineRole::ControlPlane, MachineRole::Worker]
        .into_iter()
        .filter(|role| roles.may_be(*role))
        .filter_map(|role| judge_for_future_machine(cluster, fleets, target, role));
    // If the role is not known, the patch only has to fit one of the roles.
    if roles == Roles::Unknown {
        return verdicts.min_by_key(|verdict| verdict.refusals.len());
    }
    verdicts.reduce(|mut merged, other| {
        // A deletion is reported as skipped only if it has no effect for either role.
        merged
            .skipped
            .retain(|deletion| other.skipped.contains(deletion));
        merged.merge(other);
        merged
    })
}

/// Judges the change for a sample machine of this role that may be added later.
///
/// The machine is first rendered with the objects that it is certain to get. If that finds
/// problems, it is rendered again with all objects that it might get. A problem is reported only if
/// it remains, or if the second check is incomplete.
fn judge_for_future_machine(
    cluster: &Cluster<'_>,
    fleets: [&Fleet<'_>; 2],
    target: Option<&MachineTarget>,
    role: MachineRole,
) -> Option<Verdict> {
    let spec = json!({
        "approval": "Approved", "role": role, "identity": {"uuid": ""},
        "install": {"disk": "/dev/sda"}, "network": {"interface": "02:00:00:00:00:01"},
    });
    let machine = TalosMachine::new("of this target", serde_json::from_value(spec).ok()?);
    let judge = |includes: &dyn Fn(Option<&MachineTarget>) -> bool| {
        let [old, new] = fleets.map(|fleet| fleet.for_future_machine(includes));
        cluster.judge([&old, &new], [(&machine, &machine)])
    };
    let own = Target::of(target).of_role(role);
    let mut verdict = judge(&|other| Target::of(other).includes(&own));
    if verdict.adds_no_problem() {
        return Some(verdict);
    }
    let possible = judge(&|other| own.overlap(other) != Overlap::No);
    verdict.is_uncompared |= possible.is_uncompared;
    if !possible.is_partial {
        verdict
            .refusals
            .retain(|refusal| possible.refusals.contains(refusal));
        verdict
            .warnings
            .retain(|warning| possible.warnings.contains(warning));
        verdict.skipped = possible.skipped;
    }
    Some(verdict)
}
