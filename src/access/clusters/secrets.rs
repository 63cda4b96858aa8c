//! Selects the one of two clusters with the same secrets that Ichor manages. Admission rejects the second if it can read
//! both. A cluster may be declared before its Secret, so the rule is checked again whenever the secrets are used
//! [declare-in-any-order]. Then a cluster keeps its secrets, which the ID in its status identifies.

use crate::kit::Stored;
use ichor_crds::TalosCluster;
use ichor_webhook::{ClusterSecrets, SharedSecrets};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;

/// A cluster and its ID; see [`id_of`].
pub type Identified = (Stored<TalosCluster>, Option<String>);

/// Finds a cluster that used the secrets of `cluster` first, and what the two share. `id` is the cluster ID in the bundle of `cluster`.
pub fn earlier(
    cluster: &TalosCluster,
    id: &str,
    all: &[Identified],
) -> Option<(String, SharedSecrets)> {
    let own = ClusterSecrets {
        secret: &cluster.spec.secrets_bundle_ref.name,
        cluster_id: Some(id),
    };
    all.iter().find_map(|(other, other_id)| {
        let theirs = ClusterSecrets {
            secret: &other.spec.secrets_bundle_ref.name,
            cluster_id: other_id.as_deref(),
        };
        let shared = own.shared_with(&theirs)?;
        (precedence(other, id) < precedence(cluster, id)).then(|| (other.name_any(), shared))
    })
}

/// Returns the clusters that would come before `cluster` if they had the same secrets, in this order. The bundles of others do not matter.
/// `id` is the cluster ID in the bundle of `cluster`. Once it is recorded, there are usually none.
pub fn before(
    cluster: &TalosCluster,
    id: &str,
    all: impl Iterator<Item = Stored<TalosCluster>>,
) -> Vec<Stored<TalosCluster>> {
    let own = precedence(cluster, id);
    let is_before = |other: &Stored<TalosCluster>| {
        other.metadata.name != cluster.metadata.name && precedence(other, id) < own
    };
    let mut before: Vec<_> = all.filter(is_before).collect();
    before.sort_by(|one, other| precedence(one, id).cmp(&precedence(other, id)));
    before
}

/// Returns the recorded ID of a cluster or, if it has none, the one in its bundle.
pub fn id_of(cluster: &TalosCluster, in_bundle: Option<&str>) -> Option<String> {
    recorded(cluster).or(in_bundle).map(str::to_owned)
}

/// Returns the recorded ID of a cluster if its bundle has another one: the content of the Secret was replaced.
pub fn replaced<'a>(cluster: &'a TalosCluster, in_bundle: &str) -> Option<&'a str> {
    recorded(cluster).filter(|id| *id != in_bundle)
}

fn recorded(cluster: &TalosCluster) -> Option<&str> {
    cluster.status.as_ref()?.cluster_id.as_deref()
}

/// The order in which clusters have a right to the same secrets; the lowest value wins. A cluster whose status has the ID comes first, so
/// that a copied bundle never stops the original cluster. Then the oldest cluster comes first, then the order of names decides.
fn precedence<'a>(cluster: &'a TalosCluster, id: &str) -> (bool, Option<Timestamp>, &'a str) {
    let meta = &cluster.metadata;
    let created = meta.creation_timestamp.as_ref().map(|time| time.0);
    let seen = recorded(cluster) == Some(id);
    (!seen, created, meta.name.as_deref().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;
    use ichor_core::Parsed;
    use ichor_crds::TalosClusterStatus;
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
    use std::sync::Arc;

    fn cluster(name: &str, secret: &str, created: i64, seen: Option<&str>) -> TalosCluster {
        let spec = serde_json::json!({
            "endpoint": "https://10.5.0.2:6443", "talosVersion": "v1.14.3", "kubernetesVersion": "v1.36.1",
            "secretsBundleRef": {"name": secret}, "kubernetesAccess": "self",
        });
        let mut cluster = TalosCluster::new(name, serde_json::from_value(spec).expect("a spec"));
        cluster.metadata.creation_timestamp = Timestamp::from_second(created).ok().map(Time);
        cluster.status = seen.map(|id| TalosClusterStatus {
            cluster_id: Some(id.to_owned()),
            ..TalosClusterStatus::default()
        });
        cluster
    }

    #[test]
    #[allow(clippy::large_stack_arrays, reason = "the table has whole objects")]
    fn only_one_of_two_clusters_with_the_same_secrets_is_managed() {
        let old = || cluster("old", "a", 1, None);
        for (what, one, other, ids, later) in [
            (
                "different secrets",
                old(),
                cluster("new", "b", 2, None),
                ["1", "2"],
                None,
            ),
            (
                "one Secret",
                old(),
                cluster("new", "a", 2, None),
                ["1", "1"],
                Some("new"),
            ),
            (
                "one ID",
                old(),
                cluster("new", "b", 2, None),
                ["1", "1"],
                Some("new"),
            ),
            (
                "created in the same second",
                old(),
                cluster("p", "b", 1, None),
                ["1", "1"],
                Some("p"),
            ),
            (
                "seen",
                old(),
                cluster("new", "b", 2, Some("1")),
                ["1", "1"],
                Some("old"),
            ),
            (
                "seen with another ID",
                old(),
                cluster("new", "b", 2, Some("9")),
                ["1", "1"],
                Some("new"),
            ),
        ] {
            let stored = |cluster: &TalosCluster| Arc::new(Parsed::from(cluster.clone()));
            let all = [
                (stored(&one), Some(ids[0].to_owned())),
                (stored(&other), Some(ids[1].to_owned())),
            ];
            let stopped = [(&one, ids[0]), (&other, ids[1])]
                .into_iter()
                .filter_map(|(it, id)| {
                    earlier(it, id, &all)?;
                    it.metadata.name.as_deref()
                });
            let stopped: Vec<&str> = stopped.collect();
            assert_eq!(stopped, later.into_iter().collect::<Vec<_>>(), "{what}");
        }
    }

    #[test]
    fn only_clusters_with_an_earlier_right_are_compared() {
        let all = || {
            let all = [
                cluster("old", "a", 1, None),
                cluster("seen", "b", 3, Some("1")),
                cluster("new", "c", 4, None),
            ];
            all.into_iter().map(|one| Arc::new(Parsed::from(one)))
        };
        for (own, want) in [
            (cluster("own", "d", 2, None), vec!["seen", "old"]),
            (cluster("old", "a", 1, None), vec!["seen"]),
            (cluster("own", "d", 4, Some("1")), vec!["seen"]),
            (cluster("own", "d", 2, Some("1")), vec![]),
        ] {
            let found = before(&own, "1", all());
            let found: Vec<_> = found.iter().map(|one| one.name_any()).collect();
            assert_eq!(found, want, "{own:?}");
        }
    }

    /// The content of a Secret may be replaced, for example if external-secrets generates it again, or by a restore.
    #[test]
    fn a_cluster_keeps_its_recorded_id() {
        for (recorded, in_bundle, id, is_replaced) in [
            (None, None, None, false),
            (None, Some("1"), Some("1"), false),
            (Some("1"), None, Some("1"), false),
            (Some("1"), Some("1"), Some("1"), false),
            (Some("1"), Some("2"), Some("1"), true),
        ] {
            let cluster = cluster("old", "a", 1, recorded);
            assert_eq!(id_of(&cluster, in_bundle).as_deref(), id);
            let before = in_bundle.and_then(|in_bundle| replaced(&cluster, in_bundle));
            assert_eq!(before, recorded.filter(|_| is_replaced));
        }
    }
}
