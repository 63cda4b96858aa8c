//! Metrics of the process. If controller-runtime has the same metric, its name is used [common-metric-names]. The number of series
//! has a limit, whatever people and machines do. docs/reference/metrics.md explains each metric, and a test compares the names.

mod live;
mod process;
mod queues;
mod requests;
mod talos;

pub use requests::CountRequests;
pub use talos::TalosMetrics;

use crate::runtime::queue::Queue;
use live::Live;
use process::ProcessMetrics;
use queues::QueueMetrics;

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;
use std::sync::Arc;
use std::time::Duration;

/// The label of a controller.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct ControllerLabels {
    controller: &'static str,
}

/// The labels of a reconcile.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct ResultLabels {
    controller: &'static str,
    result: &'static str,
}

/// The label of a lease.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct LeaseLabels {
    name: String,
}

/// The metrics that all reconcilers have. Clones share them.
#[derive(Clone, Debug)]
pub struct Metrics {
    reconciles: Family<ResultLabels, Counter>,
    errors: Family<ControllerLabels, Counter>,
    time: Family<ControllerLabels, Histogram, fn() -> Histogram>,
    active: Family<ControllerLabels, Gauge>,
    concurrency: Family<ControllerLabels, Gauge>,
    leading: Family<LeaseLabels, Gauge>,
    resets: Counter,
    undecodable: Family<ControllerLabels, Gauge>,
    queues: QueueMetrics,
    requests: CountRequests,
    talos: TalosMetrics,
    process: ProcessMetrics,
    live: Live,
}

fn reconcile_histogram() -> Histogram {
    Histogram::new(exponential_buckets(0.005, 2.0, 14))
}

impl Metrics {
    /// Registers the families in `registry`.
    pub fn register(registry: &mut Registry) -> Self {
        let metrics = Self {
            reconciles: Family::default(),
            errors: Family::default(),
            time: Family::new_with_constructor(reconcile_histogram),
            active: Family::default(),
            concurrency: Family::default(),
            leading: Family::default(),
            resets: Counter::default(),
            undecodable: Family::default(),
            queues: QueueMetrics::register(registry),
            requests: CountRequests::register(registry),
            talos: TalosMetrics::register(registry),
            process: ProcessMetrics::register(registry),
            live: Live::default(),
        };
        metrics.register_families(registry);
        metrics
    }

    /// Adds a controller, whose metrics start at 0. If a counter first appeared with the value 1, an alert on its increase would miss the
    /// first failure.
    pub fn controller(&self, controller: &'static str) {
        let labels = ControllerLabels { controller };
        drop(self.errors.get_or_create(&labels));
        drop(self.undecodable.get_or_create(&labels));
    }

    fn register_families(&self, registry: &mut Registry) {
        registry.register(
            "controller_runtime_reconcile",
            "Reconciles by controller and result",
            self.reconciles.clone(),
        );
        registry.register(
            "controller_runtime_reconcile_errors",
            "Reconciles that ended with an error, by controller",
            self.errors.clone(),
        );
        registry.register(
            "controller_runtime_reconcile_time_seconds",
            "Duration of reconciles, in seconds",
            self.time.clone(),
        );
        registry.register(
            "controller_runtime_active_workers",
            "Workers that are running a reconcile",
            self.active.clone(),
        );
        registry.register(
            "controller_runtime_max_concurrent_reconciles",
            "Maximum number of concurrent reconciles",
            self.concurrency.clone(),
        );
        registry.register(
            "leader_election_master_status",
            "Whether this process holds the lease",
            self.leading.clone(),
        );
        registry.register(
            "ichor_resets_sent",
            "Resets sent to machines",
            self.resets.clone(),
        );
        registry.register(
            "ichor_undecodable_objects",
            "Objects of the API server that cannot be decoded",
            self.undecodable.clone(),
        );
    }

    /// Sets the number of workers of a controller.
    pub fn workers(&self, controller: &'static str, number: u16) {
        let labels = ControllerLabels { controller };
        self.concurrency
            .get_or_create(&labels)
            .set(i64::from(number));
        self.active.get_or_create(&labels).set(0);
    }

    /// Adds the queue of a controller to the metrics.
    pub(crate) fn queue(&self, controller: &'static str, queue: Arc<Queue<String>>) {
        let queues = self.queues.clone();
        self.live.add(move || queues.update(controller, &queue));
    }

    /// Returns the layer that counts requests to the API server.
    pub fn requests(&self) -> CountRequests {
        self.requests.clone()
    }

    /// Returns the observer that counts calls of the Talos API.
    pub fn talos(&self) -> TalosMetrics {
        self.talos.clone()
    }

    /// Records the start of a reconcile. The object had been due for `waited`.
    pub fn begin(&self, controller: &'static str, waited: Duration) {
        self.active
            .get_or_create(&ControllerLabels { controller })
            .inc();
        self.queues.taken(controller, waited);
    }

    /// Records the end of a reconcile. `result` is `success`, `requeue_after`, `requeue` (with a backoff) or `error`.
    pub fn end(&self, controller: &'static str, result: &'static str, took: Duration) {
        let labels = ControllerLabels { controller };
        self.active.get_or_create(&labels).dec();
        self.time.get_or_create(&labels).observe(took.as_secs_f64());
        self.reconciles
            .get_or_create(&ResultLabels { controller, result })
            .inc();
        if result == "error" {
            self.errors.get_or_create(&labels).inc();
        }
        if matches!(result, "error" | "requeue") {
            self.queues.retried(controller);
        }
    }

    /// Records an error that keeps a reconciler from starting.
    pub(crate) fn reconcile_blocked(&self, controller: &'static str) {
        self.errors
            .get_or_create(&ControllerLabels { controller })
            .inc();
    }

    /// Sets whether this process holds a lease.
    pub(crate) fn leading(&self, lease: &str, held: bool) {
        let name = lease.to_owned();
        self.leading
            .get_or_create(&LeaseLabels { name })
            .set(i64::from(held));
    }

    /// Counts a reset that is sent.
    pub(crate) fn reset_sent(&self) {
        self.resets.inc();
    }

    /// Calls `update` before each scrape, for metrics that are calculated only then.
    pub(crate) fn on_scrape(&self, update: impl Fn() + Send + Sync + 'static) {
        self.live.add(update);
    }

    /// Updates the metrics that are only read for a scrape.
    pub(crate) fn refresh(&self) {
        self.process.update();
        self.live.update();
    }

    /// Sets the number of undecodable objects of a kind.
    pub(crate) fn undecodable(&self, controller: &'static str, number: usize) {
        self.undecodable
            .get_or_create(&ControllerLabels { controller })
            .set(gauge(number));
    }
}

/// Returns a number as the value of a gauge.
pub fn gauge(number: usize) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

/// All metrics in the text format that Prometheus scrapes.
pub fn text(registry: &Registry) -> Result<String, std::fmt::Error> {
    let mut text = String::new();
    encode(&mut text, registry)?;
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metrics_have_the_names_of_controller_runtime() {
        let mut registry = Registry::default();
        let metrics = Metrics::register(&mut registry);
        metrics.workers("machinereclaim", 8);
        metrics.begin("machinereclaim", Duration::from_millis(3));
        metrics.end("machinereclaim", "error", Duration::from_millis(5));
        metrics.leading("ichor-controller", true);
        let text = text(&registry).expect("text");
        for line in [
            "controller_runtime_reconcile_total{controller=\"machinereclaim\",result=\"error\"} 1",
            "controller_runtime_reconcile_errors_total{controller=\"machinereclaim\"} 1",
            "controller_runtime_max_concurrent_reconciles{controller=\"machinereclaim\"} 8",
            "controller_runtime_active_workers{controller=\"machinereclaim\"} 0",
            "leader_election_master_status{name=\"ichor-controller\"} 1",
            "workqueue_retries_total{controller=\"machinereclaim\",name=\"machinereclaim\"} 1",
            "workqueue_queue_duration_seconds_count{controller=\"machinereclaim\",name=\"machinereclaim\"} 1",
        ] {
            assert!(text.contains(line), "{line} is missing in\n{text}");
        }
    }
}
