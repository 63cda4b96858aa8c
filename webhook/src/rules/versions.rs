//! Determines the versions of Talos and Kubernetes that run in a cluster, for the rules about
//! upgrades.

pub(crate) use ichor_core::common::version::{Minor, NEWEST_TALOS, OLDEST_TALOS};

use crate::rules::machine_state::{is_in_maintenance, runs_configuration};
use ichor_core::Parsed;
use ichor_core::cluster::skew::{Product, Running};
use ichor_crds::{TalosClusterSpec, TalosMachine};
use std::sync::Arc;

/// Returns the versions that the approved, configured machines run.
///
/// Other machines are ignored, because they report the version of their boot medium. So are
/// machines with an upgrade hold, because upgrades skip them. If no machine has reported a version
/// of Talos or Kubernetes, the version in the `stored` spec is used instead.
pub(crate) fn running<'a>(
    machines: impl IntoIterator<Item = &'a Arc<Parsed<TalosMachine>>>,
    stored: Option<&'a TalosClusterSpec>,
) -> Vec<Running<'a>> {
    let mut versions: Vec<_> = machines
        .into_iter()
        .filter(|machine| is_seen_running(machine) && !machine.has_upgrade_hold())
        .map(|machine| Running::of(machine))
        .collect();
    let is_unknown = |product| {
        versions
            .iter()
            .all(|running| running.version(product).and_then(Minor::of).is_none())
    };
    let is_talos_unknown = is_unknown(Product::Talos);
    let is_kubernetes_unknown = is_unknown(Product::Kubernetes);
    if versions.is_empty() {
        versions.push(Running::default());
    }
    if let Some(spec) = stored {
        for running in &mut versions {
            if is_talos_unknown {
                running.talos = Some(spec.talos_version.as_str());
            }
            if is_kubernetes_unknown {
                running.kubernetes = Some(spec.kubernetes_version.as_str());
            }
        }
    }
    versions
}

/// Whether a machine may run a configuration. That is true of every approved machine that is not
/// known to be in maintenance mode. A status with unreadable fields does not prove that mode.
///
/// `status.appliedHash` is not checked, because a restored machine has no status, and a missing
/// field must not weaken a rule (docs/development/threat-model.md).
pub(crate) fn may_run(machine: &Parsed<TalosMachine>) -> bool {
    let awaits_configuration = machine.status.as_ref().is_some_and(is_in_maintenance);
    machine.is_approved() && (!awaits_configuration || !machine.is_complete())
}

/// Whether a machine is approved, and its status shows that it runs its configuration. A machine
/// with unreadable fields is assumed to run it.
fn is_seen_running(machine: &Parsed<TalosMachine>) -> bool {
    let status = machine.status.as_ref();
    let runs = status.is_some_and(runs_configuration);
    machine.is_approved() && (runs || !machine.is_complete())
}
