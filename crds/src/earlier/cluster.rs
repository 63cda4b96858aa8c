//! Migrates the status of a TalosCluster.
//!
//! Releases up to 0.11.0 stored these facts only in conditions. The user docs describe each of the
//! conditions, so none is removed, and Ichor still derives them in the same form.

use super::find;
use crate::conditions::{
    CILIUM, DEAD_ETCD_MEMBERS, DISK_PRESSURE, ETCD_WIPED, PRUNED, UPS_WARNING, cluster as reason,
};
use crate::{EtcdWipe, PruneGuard, PruneScope, TalosClusterStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

pub(super) fn migrate(status: &mut TalosClusterStatus) {
    let conditions = &status.conditions;
    if let Some(dead) = find(conditions, DEAD_ETCD_MEMBERS) {
        // If the message is damaged, the next reading of etcd finds the members again.
        status.dead_etcd_members = serde_json::from_str(&dead.message).ok();
    }
    if let Some(pressure) = find(conditions, DISK_PRESSURE) {
        status.disk_pressure_nodes = pressure.message.split(", ").map(str::to_owned).collect();
    }
    if let Some(pruned) = find(conditions, PRUNED) {
        status.prune_guard = Some(prune_guard(pruned));
    }
    if let Some(wiped) = find(conditions, ETCD_WIPED) {
        status.etcd_wipe = Some(EtcdWipe {
            wiped_at: wiped.last_transition_time.clone(),
            restore_deleted: wiped.reason == reason::RESTORE_DELETED,
        });
    }
    // A release that wrote no such condition ignored `spec.cni.handover`.
    if let Some(cilium) = find(conditions, CILIUM) {
        status.cni_handover_allowed = Some(cilium.reason != reason::HANDOVER_UNCONFIRMED);
    }
    if let Some(warning) = find(conditions, UPS_WARNING) {
        status.ups_lacks_runtime = warning.reason == reason::RUNTIME_UNKNOWN;
    }
}

/// The time of the condition may be in the user's `spec.accept`, so it is kept exactly.
fn prune_guard(pruned: &Condition) -> PruneGuard {
    let scope = match pruned.reason.as_str() {
        reason::OWNED_BY_GIT | reason::PRUNED => PruneScope::Git,
        reason::DECLARED_IN_FILES | reason::FILES_DELETED => PruneScope::Applied,
        _ => PruneScope::All,
    };
    PruneGuard {
        scope,
        pruned_at: (pruned.status == "True").then(|| pruned.last_transition_time.clone()),
    }
}

#[cfg(test)]
#[path = "cluster_tests.rs"]
mod tests;
