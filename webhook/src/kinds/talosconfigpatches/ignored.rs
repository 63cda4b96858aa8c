//! Warns about settings of a patch that silently have no effect. No warning repeats a value, which may be secret.

use super::trial::contract;
use super::{Snapshot, text_field};
use crate::lookups::ClusterLookup;
use ichor_core::common::warning::{Warning, WarningKind};
use ichor_core::config::configuration::install_image;
use ichor_core::config::ignored;
use ichor_core::config::image::has_other_schematic;
use ichor_core::config::target::applies;
use ichor_crds::{MachineRole, TalosConfigPatchSpec, TalosMachine};
use ichor_machineconfig::{Allowed, CONTRACTS, Config, Patch, sample};

/// Names the first value that Talos cannot parse, and counts the others.
pub(super) fn value(snapshot: &Snapshot) -> Option<Warning> {
    let spec = snapshot.findings.source.spec(&snapshot.facts)?;
    if !ignored::may_be_in(&spec.patch) {
        return None;
    }
    let mut values = ignored::values(&on_sample(snapshot, spec)?);
    // A check of files leaves out the warning about a variable, which must not hide a mistake.
    values.sort_by_key(|value| value.has_variable);
    let (first, others) = values.split_first()?;
    let more = match others.len() {
        0 => String::new(),
        more => format!(" (and {more} more)"),
    };
    let text = format!(
        "{} has a value that Talos accepts, but that has no effect; each must be {}{more}",
        first.setting, first.wanted
    );
    let kind = if first.has_variable {
        WarningKind::Variable
    } else {
        WarningKind::Mistake
    };
    Some(Warning::at(text_field(spec), kind, text))
}

/// With talosctl, a new installer image is the way to get other extensions.
pub(super) fn schematic(snapshot: &Snapshot) -> Option<Warning> {
    let findings = &snapshot.findings;
    let spec = findings.source.spec(&snapshot.facts)?;
    // Most patches set no installer, and parsing a large one takes long.
    if !spec.patch.contains("installer") {
        return None;
    }
    let cluster = findings.cluster.as_ref().and_then(ClusterLookup::found)?;
    let patched = on_sample(snapshot, spec)?;
    let machines: Vec<&TalosMachine> = findings
        .sources
        .machines
        .iter()
        .map(|machine| &***machine)
        .filter(|machine| applies(&spec.cluster_ref, spec.target.as_ref(), machine))
        .collect();
    let text = "upgrades ignore the schematic of the installer in this patch; remove the image, and choose extensions in spec.schematic of the TalosCluster or spec.install.schematic of the TalosMachine";
    has_other_schematic(install_image(&patched)?, &cluster.spec, &machines)
        .then(|| Warning::at(text_field(spec), WarningKind::Mistake, text))
}

/// Applies the patch to Talos's defaults, so that all values of interest are its own. Before the
/// cluster exists, the contract is the newest one to which the patch applies.
fn on_sample(snapshot: &Snapshot, spec: &TalosConfigPatchSpec) -> Option<Config> {
    let patch = Patch::parse_allowing(&spec.patch, &Allowed::all()).ok()?;
    let role = spec.target.as_ref().and_then(|target| target.role);
    let known = contract(snapshot);
    let contracts = known.as_ref().map_or(CONTRACTS, std::slice::from_ref);
    contracts.iter().rev().find_map(|contract| {
        let base = sample(contract, role != Some(MachineRole::Worker))?;
        patch.apply_skipping(base).ok()
    })
}
