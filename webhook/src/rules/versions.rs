//! The versions of Talos and Kubernetes that run in a cluster.

pub(crate) use ichor_core::common::version::{Minor, NEWEST_CONTRACT, OLDEST_TALOS};

use crate::rules::machine_state::{is_in_maintenance, runs_configuration};
use ichor_core::Parsed;
use ichor_core::cluster::skew::{Product, Running};
use ichor_crds::{TalosClusterSpec, TalosMachine};
use std::sync::Arc;

/// Returns the versions of the approved, configured machines. Other machines report the version that they were booted with. Machines with an
/// upgrade hold are ignored, because upgrades skip them. Where no machine has reported a version, that of the `stored` spec counts.
pub(crate) fn running<'a>(
    machines: impl IntoIterator<Item = &'a Arc<Parsed<TalosMachine>>>,
    stored: Option<&'a TalosClusterSpec>,
) -> Vec<Running<'a>> {
    let machines = machines.into_iter();
    let machines = machines.filter(|it| is_seen_running(it) && !it.has_upgrade_hold());
    let mut all: Vec<_> = machines.map(|it| Running::of(it)).collect();
    let is_unknown = |product| {
        all.iter()
            .all(|it| it.version(product).and_then(Minor::of).is_none())
    };
    let talos = stored.filter(|_| is_unknown(Product::Talos));
    let kubernetes = stored.filter(|_| is_unknown(Product::Kubernetes));
    if all.is_empty() {
        all.push(Running::default());
    }
    for machine in &mut all {
        machine.talos = talos.map(|it| it.talos_version.as_str()).or(machine.talos);
        machine.kubernetes = kubernetes
            .map(|it| it.kubernetes_version.as_str())
            .or(machine.kubernetes);
    }
    all
}

/// Whether a machine may run a configuration: every approved machine that is not known to be in maintenance mode.
/// `status.appliedHash` is not checked, because a restored machine has no status, and a missing field must not weaken a
/// rule (docs/development/threat-model.md).
pub(crate) fn may_run(machine: &Parsed<TalosMachine>) -> bool {
    let waits = machine.status.as_ref().is_some_and(is_in_maintenance);
    machine.is_approved() && (!waits || !machine.is_complete())
}

/// Whether an approved machine runs its configuration, as far as its status is known.
fn is_seen_running(machine: &Parsed<TalosMachine>) -> bool {
    let status = machine.status.as_ref();
    let runs = status.is_some_and(runs_configuration);
    machine.is_approved() && (runs || !machine.is_complete())
}
