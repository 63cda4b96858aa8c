//! Decides what a TalosCluster reports about its secrets and versions, and builds its Events.

pub mod access;
pub mod budgets;
pub mod database;
pub mod defragment;
pub mod disruption;
pub mod downgrade;
pub mod drain;
pub mod etcd;
pub mod handover;
mod health;
pub mod lease;
pub mod manifests;
pub mod nodes;
pub mod pressure;
pub mod quorum;
pub mod skew;
pub mod unmanaged;
pub mod ups;
mod versions;
pub mod vip;
pub mod volumes;
pub mod warnings;
pub mod webhook_check;
pub mod workloads;

pub use health::{add_health, affects_health};
pub use versions::{add_versions, declares_versions, versions};

pub use crate::config::reach::runs_ichor;

use crate::Notice;
use crate::config::encryption::COMPLETE_BUNDLE;
use ichor_crds::conditions::{
    BOOTSTRAP_LOST, ETCD_WIPED, MAINS_POWER, PAUSED, READY, UNMANAGED_NODES, UPS_WARNING,
    cluster as reason,
};
use ichor_crds::{TalosCluster, TalosClusterStatus, condition};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use k8s_openapi::jiff::Timestamp;

/// Returns the condition of a cluster whose etcd stays empty until a person restores it again.
pub fn deleted_restore(status: &TalosClusterStatus) -> Option<&Condition> {
    let mut conditions = status.conditions.iter();
    conditions.find(|wiped| wiped.type_ == ETCD_WIPED && wiped.reason == reason::RESTORE_DELETED)
}

/// What is known about the secrets of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Secrets {
    /// Ichor manages the cluster with them. The bundle has this cluster ID.
    Usable(String),
    /// They have this cluster ID, but other keys than the control planes run [keys-never-change].
    Differ(String),
    /// They are missing or invalid, or not those that the cluster had before, for this reason.
    Unavailable(String),
    /// Another cluster used them first, as this text says [one-bundle-per-cluster].
    Conflict(String),
}

/// Returns the new status of a cluster. The cluster ID stays while the bundle cannot be used. A cluster in conflict has none, so that a copy
/// of its last secrets does not compete with the cluster that uses them now.
pub fn report(cluster: &TalosCluster, secrets: Secrets, now: Timestamp) -> TalosClusterStatus {
    let mut status = cluster.status.clone().unwrap_or_default();
    let generation = cluster.metadata.generation;
    status.observed_generation = generation;
    let (ready, reason, message) = match secrets {
        Secrets::Usable(id) => {
            status.cluster_id = Some(id);
            let message = "the secrets bundle is readable".to_owned();
            (true, reason::READY, message)
        }
        Secrets::Differ(id) => {
            status.cluster_id = Some(id);
            let message = format!(
                "Secret {} has other keys than the control planes, and Ichor sends them to no machine. Store the bundle that the cluster uses ({COMPLETE_BUNDLE})",
                cluster.spec.secrets_bundle_ref.name
            );
            (false, reason::BUNDLE_DIFFERS, message)
        }
        Secrets::Unavailable(defect) => (false, reason::SECRETS_BUNDLE_UNAVAILABLE, defect),
        Secrets::Conflict(why) => {
            status.cluster_id = None;
            let message = format!(
                "{why}. Ichor does nothing for this TalosCluster: delete it, or create it again with its own bundle"
            );
            (false, reason::CONFLICT, message)
        }
    };
    let conditions = &mut status.conditions;
    condition(conditions, READY, ready, reason, &message, generation, now);
    if cluster.spec.paused == Some(true) {
        let (reason, text) = (
            reason::PAUSED,
            "Ichor starts no new changes on the machines of this cluster",
        );
        condition(conditions, PAUSED, true, reason, text, generation, now);
    } else {
        conditions.retain(|one| one.type_ != PAUSED);
    }
    status
}

/// Returns an Event if the Bootstrap of the cluster was lost since `old`, one if its UPS has another state, and one for Nodes without a machine.
pub fn notices(old: Option<&TalosClusterStatus>, new: &TalosClusterStatus) -> Vec<Notice> {
    let is_known = old.and_then(bootstrap_lost).is_some();
    let lost = bootstrap_lost(new).filter(|_| !is_known);
    let notice = lost.map(|lost| Notice {
        warning: true,
        reason: lost.reason.clone(),
        note: lost.message.clone(),
    });
    let before = old.and_then(mains_power).map(|power| &power.reason);
    let changed = mains_power(new).filter(|power| Some(&power.reason) != before);
    let power = changed.map(|power| Notice {
        warning: power.status != "True",
        reason: power.reason.clone(),
        note: power.message.clone(),
    });
    let known = old.and_then(unmanaged_nodes).map(|nodes| &nodes.message);
    let nodes = unmanaged_nodes(new).filter(|nodes| Some(&nodes.message) != known);
    let nodes = nodes.map(|nodes| Notice {
        warning: true,
        reason: nodes.reason.clone(),
        note: nodes.message.clone(),
    });
    notice.into_iter().chain(power).chain(nodes).collect()
}

/// Returns the condition that names its Nodes without a machine.
pub fn unmanaged_nodes(status: &TalosClusterStatus) -> Option<&Condition> {
    status
        .conditions
        .iter()
        .find(|one| one.type_ == UNMANAGED_NODES)
}

/// Returns the condition that reports the UPS of a cluster.
pub fn mains_power(status: &TalosClusterStatus) -> Option<&Condition> {
    let mut conditions = status.conditions.iter();
    conditions.find(|one| one.type_ == MAINS_POWER)
}

/// Returns the condition that says why its UPS would fail.
pub fn ups_warning(status: &TalosClusterStatus) -> Option<&Condition> {
    let mut conditions = status.conditions.iter();
    conditions.find(|one| one.type_ == UPS_WARNING)
}

fn bootstrap_lost(status: &TalosClusterStatus) -> Option<&Condition> {
    let mut conditions = status.conditions.iter();
    conditions.find(|one| one.type_ == BOOTSTRAP_LOST)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cluster_id_stays_until_another_cluster_uses_the_secrets() {
        let spec = serde_json::json!({
            "endpoint": "https://10.5.0.2:6443", "talosVersion": "v1.14.3", "kubernetesVersion": "v1.36.1",
            "secretsBundleRef": {"name": "prod-bundle"}, "kubernetesAccess": "self",
        });
        let spec = serde_json::from_value(spec).expect("a spec");
        let mut cluster = TalosCluster::new("prod", spec);
        let usable = || Secrets::Usable("id".to_owned());
        let unavailable = || Secrets::Unavailable("the CA expired".to_owned());
        let conflict =
            Secrets::Conflict("TalosCluster \"old\" used these secrets first".to_owned());
        for (secrets, id, reason, words) in [
            (
                unavailable(),
                None,
                reason::SECRETS_BUNDLE_UNAVAILABLE,
                "expired",
            ),
            (usable(), Some("id"), reason::READY, "readable"),
            (
                unavailable(),
                Some("id"),
                reason::SECRETS_BUNDLE_UNAVAILABLE,
                "expired",
            ),
            (conflict, None, reason::CONFLICT, "\"old\""),
            (usable(), Some("id"), reason::READY, "readable"),
        ] {
            let status = report(&cluster, secrets, Timestamp::UNIX_EPOCH);
            let ready = &status.conditions[0];
            assert_eq!((status.cluster_id.as_deref(), &*ready.reason), (id, reason));
            assert!(ready.message.contains(words), "{}", ready.message);
            cluster.status = Some(status);
        }
    }

    #[test]
    fn a_lost_bootstrap_gets_one_event() {
        let mut status = TalosClusterStatus::default();
        assert!(notices(None, &status).is_empty());
        let before = status.clone();
        condition(
            &mut status.conditions,
            BOOTSTRAP_LOST,
            true,
            reason::BOOTSTRAP_LOST,
            "etcd does not run",
            None,
            Timestamp::UNIX_EPOCH,
        );
        let notices = [
            notices(Some(&before), &status),
            notices(Some(&status), &status),
        ];
        assert!(notices[0][0].warning && notices[1].is_empty());
    }
}
