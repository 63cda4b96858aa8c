//! Finds the edits of a commit that may release waiting work, such as the end of a pause.
//!
//! A forecast assumes that the machines run the old objects. Such an edit suggests that they may
//! not, so the forecast reports its effect as unknown.

use crate::operations::steps::storage;
use ichor_crds::{
    Acceptance, DriftPolicy, RebootPolicy, TalosClusterSpec, TalosMachine, UpgradePolicy,
};
use std::collections::BTreeSet;

/// Describes the edits of a cluster's spec whose effect is unknown. `needed` has the acceptances
/// that the commit itself needs. Any other new acceptance may release an earlier change.
pub(super) fn by_cluster_edits(
    old: &TalosClusterSpec,
    new: &TalosClusterSpec,
    needed: &BTreeSet<Acceptance>,
) -> Vec<String> {
    let stops_holding = |holds: fn(&TalosClusterSpec) -> bool| holds(old) && !holds(new);
    let mut unknown = describe_releasing_edits([
        ("paused", stops_holding(|spec| spec.paused == Some(true))),
        ("manage", stops_holding(|spec| !spec.is_managed())),
        (
            "rebootPolicy",
            stops_holding(|spec| spec.reboot_policy != Some(RebootPolicy::Rolling)),
        ),
        (
            "upgradePolicy",
            stops_holding(|spec| spec.upgrade_policy != Some(UpgradePolicy::Automatic)),
        ),
        ("waitForStorage", stops_holding(storage::is_awaited)),
        (
            "maintenanceWindows",
            !old.maintenance_windows.is_empty()
                && old.maintenance_windows != new.maintenance_windows,
        ),
        (
            "healthChecks",
            old.health_checks
                .iter()
                .any(|check| !new.health_checks.contains(check)),
        ),
        ("drain", old.drain != new.drain),
        (
            "accept",
            new.accept
                .iter()
                .any(|entry| !old.accept.contains(entry) && !needed.contains(entry)),
        ),
    ]);
    if old.cni != new.cni {
        unknown.push("what the edit of spec.cni does to the Pods of the network".to_owned());
    }
    unknown
}

/// Describes the edits that may release waiting work on one machine. A machine that `is_in_sync`
/// has no drift to correct.
pub(super) fn by_machine_edits(
    old: &TalosMachine,
    old_cluster: &TalosClusterSpec,
    new: &TalosMachine,
    new_cluster: &TalosClusterSpec,
    is_in_sync: bool,
) -> Vec<String> {
    let stops_holding = |holds: fn(&TalosMachine, &TalosClusterSpec) -> bool| {
        holds(old, old_cluster) && !holds(new, new_cluster)
    };
    describe_releasing_edits([
        (
            "paused",
            stops_holding(|machine, _| machine.spec.paused == Some(true)),
        ),
        (
            "driftPolicy",
            !is_in_sync
                && stops_holding(|machine, cluster| {
                    machine.spec.drift_policy.or(cluster.drift_policy)
                        == Some(DriftPolicy::WarnOnly)
                }),
        ),
        (
            "upgradeHold",
            stops_holding(|machine, _| machine.has_upgrade_hold()),
        ),
        (
            "maintenanceFingerprint",
            old.spec.maintenance_fingerprint != new.spec.maintenance_fingerprint,
        ),
    ])
}

/// Returns a text for each field whose edit may release work. Each pair has the name of a field in
/// the spec, and whether its edit may do so.
fn describe_releasing_edits(edits: impl IntoIterator<Item = (&'static str, bool)>) -> Vec<String> {
    edits
        .into_iter()
        .filter(|(_, releases)| *releases)
        .map(|(field, _)| {
            format!("whether earlier work waits for this edit of spec.{field}; ichor status shows such work")
        })
        .collect()
}
