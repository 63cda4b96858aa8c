//! Warns about settings in a patch that silently do not work. The warnings never repeat a value,
//! because it may be secret.

use super::trial::contract;
use super::{Snapshot, text_field};
use crate::lookups::ClusterLookup;
use ichor_core::common::warning::{Warning, WarningKind};
use ichor_core::config::configuration::install_image;
use ichor_core::config::ignored;
use ichor_core::config::image::has_other_schematic;
use ichor_core::config::patch_text::allowed;
use ichor_core::config::target::applies;
use ichor_crds::{MachineRole, TalosConfigPatchSpec, TalosMachine};
use ichor_machineconfig::Merging;
use ichor_machineconfig::{Allowed, CONTRACTS, Config, Patch, sample};

/// Warns about values that Talos accepts but cannot use. The warning names the first such setting,
/// and counts the others. A new value that does harm is refused with the rendered configurations.
pub(super) fn value(snapshot: &Snapshot) -> Option<Warning> {
    let spec = snapshot.findings.source.spec(&snapshot.facts)?;
    if !ignored::may_be_in(&spec.patch) {
        return None;
    }
    let allowed = allowed(&snapshot.facts.annotations);
    let mut values = ignored::values(&apply_to_sample(snapshot, spec)?, &allowed);
    // Values with an unexpanded variable come last. The offline check of files drops warnings of
    // the kind `Variable`, so a real mistake would be lost if such a value came first.
    values.sort_by_key(|value| value.has_variable);
    let (first, others) = values.split_first()?;
    let more = match others.len() {
        0 => String::new(),
        more => format!(" (and {more} more)"),
    };
    let text = format!("{first}{more}");
    let kind = if first.has_variable {
        WarningKind::Variable
    } else {
        WarningKind::Mistake
    };
    Some(Warning::at(text_field(spec), kind, text))
}

/// Warns if the patch sets an installer image with another schematic. With talosctl, that is the
/// way to get other extensions, but Ichor's upgrades ignore it.
pub(super) fn schematic(snapshot: &Snapshot) -> Option<Warning> {
    let findings = &snapshot.findings;
    let spec = findings.source.spec(&snapshot.facts)?;
    // Most patches set no installer, and parsing a large one takes long.
    if !spec.patch.contains("installer") {
        return None;
    }
    let cluster = findings.cluster.as_ref().and_then(ClusterLookup::found)?;
    let patched = apply_to_sample(snapshot, spec)?;
    let machines: Vec<&TalosMachine> = findings
        .sources
        .machines
        .iter()
        .map(|machine| machine.object())
        .filter(|machine| applies(&spec.cluster_ref, spec.target.as_ref(), machine))
        .collect();
    let text = "upgrades ignore the schematic of the installer in this patch; remove the image, and choose extensions in spec.schematic of the TalosCluster or spec.install.schematic of the TalosMachine";
    has_other_schematic(install_image(&patched)?, &cluster.spec, &machines)
        .then(|| Warning::at(text_field(spec), WarningKind::Mistake, text))
}

/// Applies the patch to a sample configuration with Talos's defaults, so that every suspicious
/// value in the result comes from the patch. If the contract is not known because the cluster does
/// not exist yet, uses the newest contract to which the patch applies.
fn apply_to_sample(snapshot: &Snapshot, spec: &TalosConfigPatchSpec) -> Option<Config> {
    let patch = Patch::parse_allowing(&spec.patch, &Allowed::all()).ok()?;
    let role = spec.target.as_ref().and_then(|target| target.role);
    let known = contract(snapshot);
    let contracts = known.as_ref().map_or(CONTRACTS, std::slice::from_ref);
    contracts.iter().rev().find_map(|contract| {
        let base = sample(contract, role != Some(MachineRole::Worker))?;
        patch.apply_skipping(base, Merging::of(contract)).ok()
    })
}
