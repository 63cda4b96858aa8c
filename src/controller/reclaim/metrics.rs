//! The metrics of the reclaim reconciler.

use crate::kit::Store;
use crate::runtime::metrics::gauge;
use ichor_crds::{MachineReclaim, ReclaimPhase};
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

const PHASES: [ReclaimPhase; 8] = [
    ReclaimPhase::Pending,
    ReclaimPhase::Inspecting,
    ReclaimPhase::AwaitingConfirmation,
    ReclaimPhase::Resetting,
    ReclaimPhase::AwaitingMaintenance,
    ReclaimPhase::Done,
    ReclaimPhase::Refused,
    ReclaimPhase::Failed,
];

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct PhaseLabels {
    phase: String,
}

impl From<ReclaimPhase> for PhaseLabels {
    fn from(phase: ReclaimPhase) -> Self {
        Self {
            phase: format!("{phase:?}"),
        }
    }
}

/// The metrics of the reclaim reconciler. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct ReclaimMetrics {
    ended: Family<PhaseLabels, Counter>,
    stored: Family<PhaseLabels, Gauge>,
}

impl ReclaimMetrics {
    /// Registers the families in `registry`.
    pub fn register(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        registry.register(
            "ichor_reclaims_ended",
            "Reclaims that ended, by phase",
            metrics.ended.clone(),
        );
        registry.register(
            "ichor_reclaims",
            "Stored MachineReclaims by phase; reported by the leader",
            metrics.stored.clone(),
        );
        // An alert on the increase of a counter that first appears at 1 misses the first failure.
        for phase in PHASES.into_iter().filter(|phase| phase.is_final()) {
            drop(metrics.ended.get_or_create(&phase.into()));
        }
        metrics
    }

    /// Counts a request that ended.
    pub(super) fn ended(&self, phase: ReclaimPhase) {
        self.ended.get_or_create(&phase.into()).inc();
    }

    /// Counts the requests in the store.
    pub(super) fn count(&self, requests: &Store<MachineReclaim>) {
        let all = requests.all();
        for phase in PHASES {
            let phases = all.iter().filter(|one| one.is_complete());
            let phases = phases.map(|one| one.status.as_ref().map(|it| it.phase));
            let number = phases
                .filter(|one| one.unwrap_or_default() == phase)
                .count();
            self.stored.get_or_create(&phase.into()).set(gauge(number));
        }
    }
}
