//! Decides whether a configured machine may move to the contract of its cluster
//! [contract-with-patches].

use super::configuration::{Objects, Update};
use super::lookup::find;
use super::patch_text::contract_of;
use crate::common::version::{Feature, Minor};
use ichor_crds::{TalosClusterSpec, TalosConfigPatchSpec, TalosMachine};
use ichor_machineconfig::Config;

pub(super) const WITHOUT_ANONYMOUS: &str = "KubeAuthenticationConfig: without configuration.anonymous, the API server allows anonymous requests on every path; add anonymous to the patch, with its conditions";

/// Fails if a machine that runs `current` must keep its configuration, because `update` moves it to
/// another contract too early or unsafely. `patches` are all patches of the cluster.
pub(crate) fn check<'a>(
    objects: &Objects,
    patches: impl Iterator<Item = &'a TalosConfigPatchSpec>,
    current: &Config,
    update: &Update,
) -> Result<(), String> {
    let cluster = &objects.cluster.spec;
    let contract = contract_of(cluster);
    if !is_moving(&objects.machine, contract, current, update) {
        return Ok(());
    }
    if let Some((found, wanted)) = missing_patches(cluster, patches) {
        return Err(format!(
            "{found} of {wanted} patches for contract {contract} exist, and the machine keeps its configuration until all do. Apply the others, or lower spec.contractPatches of the TalosCluster"
        ));
    }
    let rendered = Config::parse(update.rendered.text());
    if rendered.is_ok_and(|rendered| drops_anonymous(current, &rendered)) {
        return Err(anonymous_refusal(contract));
    }
    Ok(())
}

/// Returns how many patches for the cluster's contract exist and how many a migration has announced, if
/// some are still to come.
pub fn missing_patches<'a>(
    cluster: &TalosClusterSpec,
    patches: impl Iterator<Item = &'a TalosConfigPatchSpec>,
) -> Option<(usize, usize)> {
    let wanted = usize::try_from(cluster.contract_patches?).ok()?;
    let contract = Some(contract_of(cluster));
    let found = patches
        .filter(|patch| patch.contract.as_deref() == contract)
        .count();
    (found < wanted).then_some((found, wanted))
}

/// Whether a machine has yet to move to a contract to which `ichor config migrate` leads.
fn is_moving(machine: &TalosMachine, contract: &str, current: &Config, update: &Update) -> bool {
    if !Feature::KubernetesDocuments.is_in_contract(contract) {
        return false;
    }
    let settings = machine
        .status
        .as_ref()
        .and_then(|status| status.settings.as_ref());
    match settings.and_then(|settings| settings.contract.as_deref()) {
        // A revert to an older contract never waits.
        Some(recorded) => Minor::of_release(recorded) < Minor::of_release(contract),
        // The record begins with the first comparison that passes. No earlier release of Ichor had this
        // contract, and patches may remove each of its documents, so any change may be the move.
        None if Feature::ExactMerges.is_in_contract(contract) => !update.differences.is_empty(),
        // Require all three documents: a migration adds them all, whereas a hand-written
        // configuration may have just one.
        None => ![
            "DiscoveryIdentityConfig",
            "KubeAPIServerCAConfig",
            "KubeNetworkConfig",
        ]
        .into_iter()
        .all(|kind| find(current, kind, "").is_some()),
    }
}

/// Whether a change drops `configuration.anonymous` from the API server's authentication. That field
/// limits the paths that anonymous requests may use.
pub(super) fn drops_anonymous(before: &Config, after: &Config) -> bool {
    let has = |config, pointer| find(config, "KubeAuthenticationConfig", pointer).is_some();
    has(before, "/configuration/anonymous")
        && has(after, "/configuration")
        && !has(after, "/configuration/anonymous")
}

pub(super) fn anonymous_refusal(contract: &str) -> String {
    format!(
        "under contract {contract}, a patch replaces the whole configuration of KubeAuthenticationConfig and drops anonymous, so the API server would allow anonymous requests on every path. Add anonymous to that patch, or use ichor config migrate --contract {contract}"
    )
}
