//! The metrics of discovery.

use super::history::History;
use crate::runtime::clock;
use crate::runtime::metrics::gauge;
use ichor_core::setup::discovery::Reason;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;
use std::time::Instant;

/// What can answer at an address. These counters start at 0.
const RESULTS: [&str; 4] = ["maintenance", "configured", "silence", "other"];

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct ResultLabels {
    result: &'static str,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct ReasonLabels {
    reason: &'static str,
}

/// The metrics of discovery. Clones share them.
#[derive(Clone, Debug)]
pub struct DiscoveryMetrics {
    probes: Family<ResultLabels, Counter>,
    reported: Family<ReasonLabels, Gauge>,
    rounds: Histogram,
}

impl DiscoveryMetrics {
    /// Registers the families in `registry`.
    pub fn register(registry: &mut Registry) -> Self {
        let metrics = Self {
            probes: Family::default(),
            reported: Family::default(),
            rounds: Histogram::new(exponential_buckets(0.25, 2.0, 12)),
        };
        for result in RESULTS {
            drop(metrics.probes.get_or_create(&ResultLabels { result }));
        }
        registry.register(
            "ichor_discovery_probes",
            "Probed addresses, by what answered",
            metrics.probes.clone(),
        );
        registry.register(
            "ichor_discovery_reported_addresses",
            "Addresses with a machine that needs attention, by reason; reported by the leader",
            metrics.reported.clone(),
        );
        registry.register(
            "ichor_discovery_round_duration_seconds",
            "Duration of rounds that probe all addresses of a cluster, in seconds",
            metrics.rounds.clone(),
        );
        metrics
    }

    /// Counts a probed address.
    pub(super) fn probed(&self, result: &'static str) {
        self.probes.get_or_create(&ResultLabels { result }).inc();
    }

    /// Records the end of a round.
    pub(super) fn ended(&self, begun: Instant) {
        let took = clock::monotonic().saturating_duration_since(begun);
        self.rounds.observe(took.as_secs_f64());
    }

    /// Counts the reported addresses.
    pub(super) fn count(&self, history: &History) {
        for reason in Reason::ALL {
            let labels = ReasonLabels {
                reason: reason.as_str(),
            };
            let number = gauge(history.count(reason));
            self.reported.get_or_create(&labels).set(number);
        }
    }
}
