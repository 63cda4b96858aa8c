//! The metrics of the backup reconciler.

use crate::kit::Stored;
use ichor_crds::TalosEtcdBackup;
use ichor_crds::conditions::{READY, STALE};
use kube::ResourceExt as _;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct Labels {
    talosetcdbackup: String,
    taloscluster: String,
}

/// The gauges for each TalosEtcdBackup. All clones update the same gauges.
#[derive(Clone, Debug, Default)]
pub struct BackupMetrics {
    last_success: Family<Labels, Gauge>,
    ready: Family<Labels, Gauge>,
    stale: Family<Labels, Gauge>,
}

impl BackupMetrics {
    /// Creates the metrics and registers them in `registry`.
    pub fn register(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        registry.register(
            "ichor_backup_last_success_timestamp_seconds",
            "Time of the newest snapshot of a TalosEtcdBackup, in Unix time; reported by the leader",
            metrics.last_success.clone(),
        );
        registry.register(
            "ichor_backup_ready",
            "Whether a TalosEtcdBackup is ready; reported by the leader",
            metrics.ready.clone(),
        );
        registry.register(
            "ichor_backup_stale",
            "Whether the newest snapshot of a TalosEtcdBackup is older than twice the interval of its schedule; reported by the leader",
            metrics.stale.clone(),
        );
        metrics
    }

    /// Sets the gauges from the statuses of the backups. The gauges are cleared first, so that the
    /// series of a deleted backup disappear.
    pub(super) fn report(&self, backups: &[Stored<TalosEtcdBackup>]) {
        for family in [&self.last_success, &self.ready, &self.stale] {
            family.clear();
        }
        for backup in backups {
            let labels = Labels {
                talosetcdbackup: backup.name_any(),
                taloscluster: backup.spec.cluster_ref.name.clone(),
            };
            let status = backup.status.as_ref();
            for (family, kind) in [(&self.ready, READY), (&self.stale, STALE)] {
                let is_true = status
                    .iter()
                    .flat_map(|status| &status.conditions)
                    .any(|condition| condition.type_ == kind && condition.status == "True");
                family.get_or_create(&labels).set(is_true.into());
            }
            if let Some(time) = status.and_then(|status| status.last_successful_time.as_ref()) {
                self.last_success
                    .get_or_create(&labels)
                    .set(time.0.as_second());
            }
        }
    }
}
