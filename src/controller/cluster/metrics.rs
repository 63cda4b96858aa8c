//! The metrics of the cluster reconciler.

use crate::kit::Stored;
use crate::runtime::metrics::gauge;
use ichor_crds::conditions::cluster::{
    BOOTSTRAP_LOST, CONFLICT, PAUSED, READY, SECRETS_BUNDLE_UNAVAILABLE, VERSIONS_DIFFER,
};
use ichor_crds::{EtcdAlarm, TalosCluster};
use kube::ResourceExt as _;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

const REASONS: [&str; 6] = [
    READY,
    SECRETS_BUNDLE_UNAVAILABLE,
    CONFLICT,
    BOOTSTRAP_LOST,
    PAUSED,
    VERSIONS_DIFFER,
];

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct ReasonLabels {
    reason: &'static str,
}

/// Many installations of Prometheus add their own label `cluster`.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct AuthorityLabels {
    taloscluster: String,
    ca: String,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct ClusterLabels {
    taloscluster: String,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct AlarmLabels {
    taloscluster: String,
    alarm: &'static str,
}

/// The metrics of the cluster reconciler. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct ClusterMetrics {
    stored: Family<ReasonLabels, Gauge>,
    ca_expiry: Family<AuthorityLabels, Gauge>,
    etcd_size: Family<ClusterLabels, Gauge>,
    etcd_used: Family<ClusterLabels, Gauge>,
    etcd_quota: Family<ClusterLabels, Gauge>,
    etcd_alarms: Family<AlarmLabels, Gauge>,
}

impl ClusterMetrics {
    /// Registers the families in `registry`.
    pub fn register(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        registry.register(
            "ichor_clusters",
            "Stored TalosClusters by the reasons of their conditions; reported by the leader",
            metrics.stored.clone(),
        );
        registry.register(
            "ichor_cluster_ca_expiry_timestamp_seconds",
            "Expiry of each CA in the secrets bundle of a TalosCluster, in Unix time; reported by the leader",
            metrics.ca_expiry.clone(),
        );
        registry.register(
            "ichor_etcd_size_bytes",
            "Rounded size of the fullest database of etcd in a TalosCluster; reported by the leader",
            metrics.etcd_size.clone(),
        );
        registry.register(
            "ichor_etcd_used_bytes",
            "Rounded part of that database that is in use; reported by the leader",
            metrics.etcd_used.clone(),
        );
        registry.register(
            "ichor_etcd_quota_bytes",
            "Quota of that database; reported by the leader",
            metrics.etcd_quota.clone(),
        );
        registry.register(
            "ichor_etcd_alarm",
            "Whether the etcd of a TalosCluster has this alarm; reported by the leader",
            metrics.etcd_alarms.clone(),
        );
        metrics
    }

    /// Counts the clusters, and reports when their CAs expire. One that is ready but lost its Bootstrap has two reasons.
    pub(super) fn count(&self, clusters: &[Stored<TalosCluster>]) {
        for reason in REASONS {
            let with_reason = clusters.iter().filter(|one| has_reason(one, reason));
            let number = gauge(with_reason.count());
            self.stored
                .get_or_create(&ReasonLabels { reason })
                .set(number);
        }
        // A deleted cluster has no series.
        self.ca_expiry.clear();
        for cluster in clusters {
            for (ca, end) in cluster.status.iter().flat_map(|it| &it.ca_expiry) {
                let labels = AuthorityLabels {
                    taloscluster: cluster.name_any(),
                    ca: ca.clone(),
                };
                self.ca_expiry.get_or_create(&labels).set(end.0.as_second());
            }
        }
        self.set_etcd(clusters);
    }

    fn set_etcd(&self, clusters: &[Stored<TalosCluster>]) {
        self.etcd_size.clear();
        self.etcd_used.clear();
        self.etcd_quota.clear();
        self.etcd_alarms.clear();
        for cluster in clusters {
            let Some(etcd) = cluster.status.as_ref().and_then(|it| it.etcd.as_ref()) else {
                continue;
            };
            let labels = ClusterLabels {
                taloscluster: cluster.name_any(),
            };
            self.etcd_size.get_or_create(&labels).set(etcd.size_bytes);
            self.etcd_used.get_or_create(&labels).set(etcd.used_bytes);
            if let Some(quota) = etcd.quota_bytes {
                self.etcd_quota.get_or_create(&labels).set(quota);
            }
            for alarm in EtcdAlarm::ALL {
                let labels = AlarmLabels {
                    taloscluster: cluster.name_any(),
                    alarm: alarm.name(),
                };
                let is_raised = i64::from(etcd.alarms.contains(&alarm));
                self.etcd_alarms.get_or_create(&labels).set(is_raised);
            }
        }
    }
}

fn has_reason(cluster: &TalosCluster, reason: &str) -> bool {
    let mut conditions = cluster.status.iter().flat_map(|status| &status.conditions);
    conditions.any(|condition| condition.reason == reason)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::metrics::text;
    use ichor_core::Parsed;
    use serde_json::json;
    use std::sync::Arc;

    fn cluster(reasons: &[&str]) -> Stored<TalosCluster> {
        let condition = |reason: &&str| {
            json!({
                "type": reason, "status": "True", "reason": reason, "message": "",
                "lastTransitionTime": "2026-01-01T00:00:00Z",
            })
        };
        let conditions: Vec<_> = reasons.iter().map(condition).collect();
        let object = json!({
            "metadata": {"name": "prod"},
            "spec": {
                "endpoint": "https://10.5.0.2:6443", "talosVersion": "v1.14.3", "kubernetesVersion": "v1.36.1",
                "secretsBundleRef": {"name": "prod-bundle"}, "kubernetesAccess": "self",
            },
            "status": {
                "conditions": conditions, "caExpiry": {"etcd": "2033-05-18T03:33:20Z"},
                "etcd": {"sizeBytes": 3, "usedBytes": 2, "quotaBytes": 4, "alarms": ["NOSPACE"]},
            },
        });
        Arc::new(Parsed::read(&object).expect("an object"))
    }

    #[test]
    fn clusters_are_counted_by_all_their_reasons() {
        let mut registry = Registry::default();
        let metrics = ClusterMetrics::register(&mut registry);
        let clusters = [
            cluster(&[READY]),
            cluster(&[READY, BOOTSTRAP_LOST]),
            cluster(&[READY, PAUSED, VERSIONS_DIFFER]),
            cluster(&[CONFLICT]),
            cluster(&[]),
        ];
        for (clusters, numbers) in [
            (&clusters[..], [3, 0, 1, 1, 1, 1]),
            (&clusters[..0], [0; 6]),
        ] {
            metrics.count(clusters);
            let text = text(&registry).expect("text");
            let expiry = "_timestamp_seconds{taloscluster=\"prod\",ca=\"etcd\"} 2000000000\n";
            assert_eq!(text.contains(expiry), !clusters.is_empty(), "{text}");
            for line in [
                "ichor_etcd_size_bytes{taloscluster=\"prod\"} 3\n",
                "ichor_etcd_used_bytes{taloscluster=\"prod\"} 2\n",
                "ichor_etcd_quota_bytes{taloscluster=\"prod\"} 4\n",
                "ichor_etcd_alarm{taloscluster=\"prod\",alarm=\"NOSPACE\"} 1\n",
                "ichor_etcd_alarm{taloscluster=\"prod\",alarm=\"CORRUPT\"} 0\n",
            ] {
                assert_eq!(text.contains(line), !clusters.is_empty(), "{text}");
            }
            for (reason, number) in REASONS.iter().zip(numbers) {
                let line = format!("ichor_clusters{{reason=\"{reason}\"}} {number}\n");
                assert!(text.contains(&line), "{line} is missing in\n{text}");
            }
        }
    }
}
