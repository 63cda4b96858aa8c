//! Sets the conditions `Ready` and `Paused` of a TalosCluster, finds its other conditions, and
//! builds its Events.

use crate::Notice;
use crate::config::encryption::COMPLETE_BUNDLE;
use ichor_crds::conditions::{
    BOOTSTRAP_LOST, ETCD_WIPED, MAINS_POWER, PAUSED, READY, UNMANAGED_NODES, UPS_WARNING,
    cluster as reason,
};
use ichor_crds::{TalosCluster, TalosClusterStatus, condition};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use k8s_openapi::jiff::Timestamp;

/// Returns the condition that says that a restore was deleted after it had wiped etcd. etcd then
/// stays empty until a person starts another restore.
pub fn deleted_restore(status: &TalosClusterStatus) -> Option<&Condition> {
    if status.etcd_wipe.as_ref()?.restore_deleted {
        find_condition(status, ETCD_WIPED)
    } else {
        None
    }
}

/// What is known about the secrets bundle of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Secrets {
    /// Ichor can manage the cluster with the bundle. Holds the bundle's cluster ID.
    Usable(String),
    /// The keys in the bundle differ from those that the control planes use [keys-never-change].
    /// Holds the bundle's cluster ID.
    Differ(String),
    /// The bundle is missing or invalid, or is not the bundle that the cluster had before. Holds
    /// the reason.
    Unavailable(String),
    /// Another TalosCluster used the bundle first [one-bundle-per-cluster]. Holds a message that
    /// names that cluster.
    Conflict(String),
}

/// Returns the cluster's status with an updated cluster ID and the conditions `Ready` and `Paused`.
///
/// The stored cluster ID is kept while the bundle is unavailable. It is cleared in a conflict, so
/// that a copy of this cluster's last secrets does not compete with the cluster that uses them now.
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
        let text = "Ichor starts no new changes on the machines of this cluster";
        condition(
            conditions,
            PAUSED,
            true,
            reason::PAUSED,
            text,
            generation,
            now,
        );
    } else {
        conditions.retain(|condition| condition.type_ != PAUSED);
    }
    status
}

/// Returns the Events for what has changed since the status `old`: a lost Bootstrap call, a new
/// state of the UPS, and a new list of unmanaged Nodes.
pub fn notices(old: Option<&TalosClusterStatus>, new: &TalosClusterStatus) -> Vec<Notice> {
    let warning = |condition: &Condition| Notice {
        warning: true,
        reason: condition.reason.clone(),
        note: condition.message.clone(),
    };
    let mut events = Vec::new();

    if let Some(lost) = bootstrap_lost(new)
        && old.and_then(bootstrap_lost).is_none()
    {
        events.push(warning(lost));
    }

    let old_reason = old.and_then(mains_power).map(|power| &power.reason);
    if let Some(power) = mains_power(new)
        && Some(&power.reason) != old_reason
    {
        events.push(Notice {
            warning: power.status != "True",
            ..warning(power)
        });
    }

    let old_message = old.and_then(unmanaged_nodes).map(|nodes| &nodes.message);
    if let Some(nodes) = unmanaged_nodes(new)
        && Some(&nodes.message) != old_message
    {
        events.push(warning(nodes));
    }
    events
}

/// Returns the condition that lists the Nodes without an approved TalosMachine.
pub fn unmanaged_nodes(status: &TalosClusterStatus) -> Option<&Condition> {
    find_condition(status, UNMANAGED_NODES)
}

/// Returns the condition that says whether the cluster's UPS has mains power.
pub fn mains_power(status: &TalosClusterStatus) -> Option<&Condition> {
    find_condition(status, MAINS_POWER)
}

/// Returns the condition that says why the cluster's UPS would fail.
pub fn ups_warning(status: &TalosClusterStatus) -> Option<&Condition> {
    find_condition(status, UPS_WARNING)
}

fn bootstrap_lost(status: &TalosClusterStatus) -> Option<&Condition> {
    find_condition(status, BOOTSTRAP_LOST)
}

fn find_condition<'a>(status: &'a TalosClusterStatus, kind: &str) -> Option<&'a Condition> {
    status
        .conditions
        .iter()
        .find(|condition| condition.type_ == kind)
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
