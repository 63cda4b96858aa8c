//! The kinds that admission validates. Each has a folder and a line in [`KINDS`]. The router, the initial series of the
//! metrics and the webhook configurations are built from that list.

mod machinereclaims;
mod talosaccessrequests;
pub(crate) mod talosclusters;
mod talosconfigpatches;
mod talosetcdbackups;
mod talosmachines;
mod talosoperations;
mod talosstorages;
#[cfg(test)]
mod tests;

use crate::metrics::Metrics;
use crate::request::AdmissionKind as _;
use crate::review::bounds;
use crate::routes::{Webhooks, of};
use crate::state::WebhookState;
use axum::Router;
use prometheus_client::registry::Registry;

/// The webhooks of every kind. Append new kinds at the end: the seeds of the fuzz targets refer to a kind by its index.
pub(crate) const KINDS: &[Webhooks] = &[
    of::<ichor_crds::MachineReclaim>(),
    of::<ichor_crds::TalosMachine>(),
    of::<ichor_crds::TalosOperation>(),
    of::<ichor_crds::TalosCluster>(),
    of::<ichor_crds::TalosConfigPatch>(),
    of::<ichor_crds::TalosAccessRequest>(),
    of::<ichor_crds::TalosEtcdBackup>(),
    of::<ichor_crds::TalosStorage>(),
];

/// Path of the mutating webhook for machinereclaims.
pub const MUTATE_MACHINERECLAIMS: &str = ichor_crds::MachineReclaim::PATHS.mutate;
/// Path of the validating webhook for machinereclaims.
pub const VALIDATE_MACHINERECLAIMS: &str = ichor_crds::MachineReclaim::PATHS.validate;

/// The resources that admission validates.
pub fn resources() -> impl Iterator<Item = &'static str> {
    KINDS.iter().map(|kind| kind.paths.resource)
}

/// The routes of the webhook.
pub fn router(state: WebhookState) -> Router {
    bounds::prepare();
    lazy_router(state)
}

/// The same for a command, which builds the limits only of the kinds that it reviews.
pub(crate) fn lazy_router(state: WebhookState) -> Router {
    let routes = KINDS.iter().map(|kind| (kind.routes)());
    routes.fold(Router::new(), Router::merge).with_state(state)
}

impl Metrics {
    /// Registers the metrics in `registry`, with the initial series of every kind.
    pub fn register(registry: &mut Registry) -> Self {
        let metrics = Self::without_series(registry);
        for kind in KINDS {
            metrics.start_at_zero(kind.paths);
        }
        metrics
    }
}
