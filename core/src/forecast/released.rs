//! Names the edits that let waiting work go on. Such an edit shows that the machines may not run the old objects.

use ichor_crds::{
    Acceptance, DriftPolicy, RebootPolicy, TalosClusterSpec, TalosMachine, UpgradePolicy,
};
use std::collections::BTreeSet;

/// `needed` has the acceptances that the commit itself needs.
pub(super) fn of_cluster(
    old: &TalosClusterSpec,
    new: &TalosClusterSpec,
    needed: &BTreeSet<Acceptance>,
) -> Vec<String> {
    let ends = |holds: fn(&TalosClusterSpec) -> bool| holds(old) && !holds(new);
    let mut found = describe([
        ("paused", ends(|spec| spec.paused == Some(true))),
        ("manage", ends(|spec| !spec.is_managed())),
        (
            "rebootPolicy",
            ends(|spec| spec.reboot_policy != Some(RebootPolicy::Rolling)),
        ),
        (
            "upgradePolicy",
            ends(|spec| spec.upgrade_policy != Some(UpgradePolicy::Automatic)),
        ),
        (
            "waitForStorage",
            ends(|spec| spec.wait_for_storage != Some(false)),
        ),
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
        found.push("what the edit of spec.cni does to the Pods of the network".to_owned());
    }
    found
}

/// Each side is a machine with its cluster.
pub(super) fn of_machine(
    old: (&TalosMachine, &TalosClusterSpec),
    new: (&TalosMachine, &TalosClusterSpec),
) -> Vec<String> {
    let ends = |holds: fn(&TalosMachine, &TalosClusterSpec) -> bool| {
        holds(old.0, old.1) && !holds(new.0, new.1)
    };
    describe([
        (
            "paused",
            ends(|machine, _| machine.spec.paused == Some(true)),
        ),
        (
            "driftPolicy",
            ends(|machine, cluster| {
                machine.spec.drift_policy.or(cluster.drift_policy) == Some(DriftPolicy::WarnOnly)
            }),
        ),
        ("upgradeHold", ends(|machine, _| machine.has_upgrade_hold())),
        (
            "maintenanceFingerprint",
            old.0.spec.maintenance_fingerprint != new.0.spec.maintenance_fingerprint,
        ),
    ])
}

fn describe(edits: impl IntoIterator<Item = (&'static str, bool)>) -> Vec<String> {
    let fields = edits.into_iter().filter(|(_, releases)| *releases);
    fields.map(|(field, _)| format!("whether earlier work waits for this edit of spec.{field}; ichor status shows such work")).collect()
}
