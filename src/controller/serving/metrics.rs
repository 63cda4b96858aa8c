//! Metrics of the serving certificate.

use ichor_certs::serving::{Step, Validity};
use jiff::SignedDuration;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct CertificateLabels {
    certificate: &'static str,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct StepLabels {
    step: &'static str,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct ResultLabels {
    result: &'static str,
}

#[derive(Clone, Debug, Default)]
pub(super) struct CertificateMetrics {
    expiry: Family<CertificateLabels, Gauge>,
    lifetime: Family<CertificateLabels, Gauge>,
    rotations: Family<StepLabels, Counter>,
    reloads: Family<ResultLabels, Counter>,
}

impl CertificateMetrics {
    pub(super) fn register(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        registry.register(
            "ichor_serving_certificate_expiry_timestamp_seconds",
            "Expiry of the served certificate (leaf) and of the CA that verifies it (ca), in Unix time",
            metrics.expiry.clone(),
        );
        registry.register(
            "ichor_serving_certificate_lifetime_seconds",
            "Total lifetime of the served certificate (leaf) and of the CA that verifies it (ca), in seconds",
            metrics.lifetime.clone(),
        );
        registry.register(
            "ichor_serving_certificate_rotations",
            "Rotation steps of Ichor's own serving CA and certificate that this process carried out",
            metrics.rotations.clone(),
        );
        registry.register(
            "ichor_serving_certificate_reloads",
            "Certificates that this process started to serve (served) or rejected (refused)",
            metrics.reloads.clone(),
        );
        // An alert on the increase of a counter that first appears at 1 misses the first refusal.
        for result in ["served", "refused"] {
            drop(metrics.reloads.get_or_create(&ResultLabels { result }));
        }
        metrics
    }

    /// Sets the expiry and lifetime of `certificate`, whose start was set back by `backdated`.
    pub(super) fn valid(
        &self,
        certificate: &'static str,
        validity: Option<Validity>,
        backdated: SignedDuration,
    ) {
        let labels = CertificateLabels { certificate };
        let (from, until) = validity.map_or((0, 0), |validity| {
            (
                validity.not_before.as_second(),
                validity.not_after.as_second(),
            )
        });
        self.expiry.get_or_create(&labels).set(until);
        self.lifetime
            .get_or_create(&labels)
            .set((until - from - backdated.as_secs()).max(0));
    }

    pub(super) fn rotated(&self, step: Step) {
        let step = match step {
            Step::MakeAll => "make_all",
            Step::AddAuthority => "add_ca",
            Step::IssueLeaf => "issue_leaf",
            Step::DropExpired => "drop_expired",
            Step::Keep => return,
        };
        self.rotations.get_or_create(&StepLabels { step }).inc();
    }

    pub(super) fn reloaded(&self, result: &'static str) {
        self.reloads.get_or_create(&ResultLabels { result }).inc();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::reconcilers::ReconcilerMetrics;
    use crate::runtime::metrics::{self, Metrics};
    use std::path::Path;

    const READ_BY_ALERTS: [&str; 8] = [
        "controller_runtime_reconcile_errors_total{",
        "controller_runtime_webhook_latency_seconds_count{",
        "controller_runtime_webhook_requests_total{",
        "ichor_admission_decisions_total{",
        "ichor_reclaims_ended_total{",
        "ichor_serving_certificate_reloads_total{",
        "ichor_undecodable_objects{",
        "ichor_webhook_unreachable ",
    ];

    /// tests/go/alerts evaluates the alerts with these series.
    #[test]
    fn the_alert_tests_use_the_series_that_a_new_process_exposes() {
        let mut registry = Registry::default();
        let metrics = Metrics::register(&mut registry);
        ReconcilerMetrics::register(&mut registry, &metrics);
        ichor_webhook::Metrics::register(&mut registry);
        CertificateMetrics::register(&mut registry);
        crate::controller::webhook_check::register_metric(&mut registry);
        let text = metrics::text(&registry).expect("text");
        let is_read = |line: &&str| READ_BY_ALERTS.iter().any(|name| line.starts_with(name));
        let mut series: Vec<&str> = text.lines().filter(is_read).collect();
        series.sort_unstable();
        let exposed = series.join("\n") + "\n";
        let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/go/alerts/start.prom");
        if std::env::var_os("ICHOR_GENERATE").is_some() {
            std::fs::write(&file, &exposed).expect("written");
        }
        let committed = std::fs::read_to_string(&file).unwrap_or_default();
        assert!(
            committed == exposed,
            "tests/go/alerts/start.prom is stale: run `make generate`"
        );
    }
}
