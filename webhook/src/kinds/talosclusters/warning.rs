//! Warnings about valid requests that are probably mistakes [warn-about-likely-mistakes].

use super::{Facts, Snapshot};
use crate::kinds::talosconfigpatches::trial::broken_by;
use crate::rules::common::short;
use crate::rules::installer_image::{overlay_warning, unpublished_image_warning};
use ichor_core::cluster::warnings::PlanWarning;
use ichor_core::common::text::namespace_flag;
use ichor_core::common::warning::{Warning, WarningKind};
use ichor_core::config::contract::missing_patches;
use ichor_core::config::lifetime::spelling_suggestion;
use ichor_core::setup::discovery::DISCOVER_NOW;
use ichor_crds::{ABANDON, Acceptance, RETRY, TalosClusterSpec};
use kube::ResourceExt;

/// A new contract changes the configuration of every machine.
pub(super) fn contract(snapshot: &Snapshot) -> Option<String> {
    let (spec, old) = snapshot.facts.change_of_spec()?;
    let (new, was) = (
        spec.version_contract.as_ref()?,
        old.version_contract.as_ref()?,
    );
    (new != was).then(|| {
        format!("spec.versionContract changes from {was} to {new}: the configuration of every machine is rendered again, and machines may need a reboot")
    })
}

/// Such an entry accepts nothing.
pub(super) fn misspelt_acceptance(snapshot: &Snapshot) -> Option<Warning> {
    let mut entries = snapshot.facts.spec()?.accept.iter();
    let (entry, meant) = entries.find_map(|entry| Some((entry, spelling_suggestion(entry)?)))?;
    let text = format!(
        "no change has the setting {}; did you mean {meant}?",
        short(&entry.setting)
    );
    Some(Warning::at("spec.accept", WarningKind::Mistake, text))
}

/// Machines that run do not get another endpoint until a person accepts it [accept-risky-changes].
pub(super) fn unaccepted_endpoint(snapshot: &Snapshot) -> Option<String> {
    let facts = &snapshot.facts;
    let (spec, old) = facts.change_of_spec()?;
    let has_machines = !facts.status()?.talos_versions.is_empty();
    let accepted = Acceptance::new(Acceptance::ENDPOINT, &spec.endpoint);
    let waits = has_machines && spec.endpoint != old.endpoint && !spec.accept.contains(&accepted);
    waits.then(|| {
        format!(
            "spec.endpoint changes, and with it the issuer of service account tokens. Machines wait until you accept this: ichor cluster accept {}{}",
            facts.name,
            namespace_flag(Some(&facts.namespace))
        )
    })
}

/// Whether an update names another image.
pub(super) fn changes_image(facts: &Facts) -> bool {
    facts.change_of_spec().is_some_and(|(new, old)| {
        new.schematic != old.schematic || new.install_image != old.install_image
    })
}

/// Warns about the first machine whose overlay the new image changes.
pub(super) fn overlays(snapshot: &Snapshot) -> Option<String> {
    let spec = snapshot
        .facts
        .spec()
        .filter(|_| changes_image(&snapshot.facts))?;
    let mut machines = snapshot.findings.machines.iter();
    machines.find_map(|machine| overlay_warning(machine, spec))
}

/// Warns about an image that the machines cannot pull.
pub(super) fn installer(snapshot: &Snapshot) -> Option<Warning> {
    let spec = snapshot.facts.spec()?;
    let image = spec.install_image.as_ref()?;
    unpublished_image_warning("spec.installImage", image, &spec.talos_version)
}

pub(super) fn abandoned(snapshot: &Snapshot) -> Option<String> {
    snapshot
        .facts
        .annotates(ABANDON)
        .then(|| PlanWarning::AbandonedCluster.text())
}

/// Warns about a request to retry in an applied file [warn-about-repeated-requests].
pub(super) fn retry(snapshot: &Snapshot) -> Option<String> {
    snapshot.facts.applied_annotations.contains(RETRY).then(|| {
        format!(
            "{RETRY} is set in an applied file, so every apply may request another bootstrap of etcd. Remove it from the file and use: kubectl annotate taloscluster NAME -n {} {RETRY}=true",
            snapshot.facts.namespace
        )
    })
}

/// Warns about a request for discovery in an applied file [warn-about-repeated-requests].
pub(super) fn discover_now(snapshot: &Snapshot) -> Option<String> {
    snapshot.facts.applied_annotations.contains(DISCOVER_NOW).then(|| {
        format!(
            "{DISCOVER_NOW} is set in an applied file, so every apply starts a discovery. Remove it from the file and use: ichor machine discover --cluster NAME{}",
            namespace_flag(Some(&snapshot.facts.namespace))
        )
    })
}

/// Maximum size of the patches to test, in bytes. Testing the largest allowed patch takes about a second.
const TRIED: usize = 1 << 20;

/// Warns about stored patches that are invalid with the new contract, and were valid with the old one if there was one.
pub(super) fn patches(snapshot: &Snapshot) -> Option<Warning> {
    let new = new_contract(&snapshot.facts)?;
    let old = snapshot.facts.old();
    let patches = match snapshot.findings.patches.as_ref()? {
        Ok(patches) => patches.iter().map(|patch| &***patch),
        Err(unknown) => {
            return Some(
                format!(
                    "the stored TalosConfigPatches were not tested with the new contract: {}",
                    unknown.error
                )
                .into(),
            );
        }
    };
    let its = patches.filter(|patch| patch.spec.cluster_ref.name == snapshot.facts.name);
    if missing_patches(new, its.clone().map(|patch| &patch.spec)).is_some() {
        return None;
    }
    let (mut broken, mut first, mut tried, mut left) = (0, None, 0, 0);
    for patch in its {
        tried += patch.spec.patch.len();
        if tried > TRIED {
            left += 1;
        } else if let Some(why) = broken_by(&patch.spec, new, old) {
            broken += 1;
            first.get_or_insert_with(|| (patch.name_any(), why));
        }
    }
    let Some((name, why)) = first else {
        return (left > 0).then(|| format!("{left} of the stored TalosConfigPatches were not tested with the new contract, because they are too large together; each is tested when it changes").into());
    };
    let more = match broken - 1 + left {
        0 => String::new(),
        more => format!(" (and up to {more} more)"),
    };
    let why: String = why.chars().take(120).collect();
    let text = format!(
        "TalosConfigPatch {}{more} is invalid with the new contract: {why}",
        short(&name)
    );
    Some(Warning::new(WarningKind::BreaksOther, text))
}

/// The spec, if the cluster is new or its contract changes.
pub(super) fn new_contract(facts: &Facts) -> Option<&TalosClusterSpec> {
    let (new, old) = (facts.spec()?, facts.old());
    let same = old.is_some_and(|old| new.version_contract == old.version_contract);
    (!same).then_some(new)
}
