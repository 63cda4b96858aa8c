//! The versions of Talos and Kubernetes that run in a cluster.

pub(crate) use ichor_core::version::{Minor, NEWEST_TALOS, OLDEST_TALOS};

use crate::machine_state::{is_in_maintenance, runs_configuration};
use ichor_core::Parsed;
use ichor_crds::{TalosMachine, TalosMachineStatus};
use std::sync::Arc;

/// The oldest and the newest minor release that run in a cluster.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RunningVersions {
    pub(crate) oldest: Minor,
    pub(crate) newest: Minor,
}

impl RunningVersions {
    /// The Talos versions of `machines`, or `specified` if no machine has reported one.
    pub(crate) fn talos(
        machines: &[Arc<Parsed<TalosMachine>>],
        specified: Option<&str>,
    ) -> Option<Self> {
        Self::seen(
            machines,
            |status| status.talos_version.as_deref(),
            specified,
        )
    }

    /// The Kubernetes versions of `machines`, or `specified` if no machine has reported one.
    pub(crate) fn kubernetes(
        machines: &[Arc<Parsed<TalosMachine>>],
        specified: Option<&str>,
    ) -> Option<Self> {
        Self::seen(
            machines,
            |status| status.kubernetes_version.as_deref(),
            specified,
        )
    }

    /// The versions of approved, configured machines. Other machines report the version that they were booted with.
    /// Machines with an upgrade hold are ignored, because upgrades skip them.
    fn seen(
        machines: &[Arc<Parsed<TalosMachine>>],
        version: impl Fn(&TalosMachineStatus) -> Option<&str>,
        specified: Option<&str>,
    ) -> Option<Self> {
        let held = |machine: &TalosMachine| {
            let hold = machine.spec.upgrade_hold.as_ref();
            hold.is_some_and(|why| !why.is_empty())
        };
        let machines = machines.iter();
        let machines = machines.filter(|machine| is_seen_running(machine) && !held(machine));
        let mut minors: Vec<Minor> = machines
            .filter_map(|machine| Minor::of(version(machine.status.as_ref()?)?))
            .collect();
        if minors.is_empty() {
            minors.extend(specified.and_then(Minor::of));
        }
        Some(Self {
            oldest: *minors.iter().min()?,
            newest: *minors.iter().max()?,
        })
    }

    /// Why `what` cannot be upgraded to `target` in one step; `None` if it can.
    pub(crate) fn upgrade_error(&self, what: &str, target: Minor) -> Option<String> {
        let Self { oldest, newest } = self;
        if target < *newest {
            return Some(format!(
                "is older than the running {what} {newest}: a downgrade to an earlier minor release is not supported"
            ));
        }
        oldest.skips_minor(target).then(|| {
            format!("skips a minor release after the running {what} {oldest}: upgrade one minor release at a time, first to {}", oldest.next())
        })
    }
}

/// Whether a machine may run a configuration: every approved machine that is not known to be in maintenance mode.
/// `status.appliedHash` is not checked, because a restored machine has no status, and a missing field must not weaken a
/// rule (docs/reference/security.md).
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
