//! Determines the order in which machines join their cluster.

use crate::common::time::elapsed;
use crate::talos::membership::{
    has_joined, is_configured, is_in_maintenance, is_ready, is_running, ready,
};
use ichor_crds::conditions::machine as reason;
use ichor_crds::{MachineRole, TalosMachine};
use k8s_openapi::jiff::Timestamp;
use std::time::Duration;

/// Whether Ichor has configured the machine, and it has not joined its cluster since then. If the status of a machine was lost, it is not new.
pub fn is_new(machine: &TalosMachine) -> bool {
    let status = machine.status.as_ref();
    status.is_some_and(|status| status.applied_at.is_some()) && !has_joined(machine)
}

/// Whether a control plane's etcd member may still be unnamed: the machine is less than ten minutes old, or has not joined since its first
/// configuration.
pub fn may_be_joining(machine: &TalosMachine, now: Timestamp) -> bool {
    const YOUNG: Duration = Duration::from_mins(10);
    let status = machine.status.as_ref();
    let applied = status.and_then(|status| status.applied_at.as_ref());
    let times = [machine.metadata.creation_timestamp.as_ref(), applied];
    let mut times = times.into_iter().flatten();
    times.any(|at| elapsed(at.0, now) < YOUNG) || is_new(machine)
}

/// Returns the reason why a control plane is not ready while its etcd or its API server does not work.
pub(crate) fn etcd_reason(machine: &TalosMachine) -> &'static str {
    // Every reboot of a member begins like this.
    if has_joined(machine) {
        reason::NOT_RUNNING
    } else {
        reason::JOINING
    }
}

/// Whether the machine is joining its cluster. One that takes longer than `overdue` no longer delays others [dead-machines-do-not-block].
pub(crate) fn is_joining(machine: &TalosMachine, now: Timestamp, overdue: Duration) -> bool {
    let status = machine.status.as_ref();
    let applied = status.and_then(|status| status.applied_at.as_ref());
    applied.is_some_and(|at| elapsed(at.0, now) < overdue) && !has_joined(machine)
}

/// Whether the machine is in line for its first configuration: it was just approved, or is waiting for its turn or the end of a commit.
pub(crate) fn is_next(machine: &TalosMachine) -> bool {
    let reason = ready(machine).map(|ready| ready.reason.as_str());
    let waits = [
        reason::AWAITING_APPROVAL,
        reason::CHANGE_PENDING,
        reason::CLUSTER_TRANSITIONING,
    ];
    let status = machine.status.as_ref();
    let seen = status.and_then(|status| status.maintenance_fingerprint.as_ref());
    let is_approved_again = reason == Some(reason::MAINTENANCE_CERTIFICATE_CHANGED)
        && seen.is_some()
        && seen == machine.spec.maintenance_fingerprint.as_ref();
    // A machine that was wiped still has the record of its earlier configuration.
    let needs_configuration = !is_configured(machine) || is_in_maintenance(machine);
    needs_configuration
        && (is_approved_again || reason.is_none_or(|reason| waits.contains(&reason)))
}

/// Whether one approved machine has priority over another. Configured machines come first, then older ones. Names break ties.
pub(crate) fn precedes(one: &TalosMachine, other: &TalosMachine) -> bool {
    rank(one) < rank(other)
}

fn rank(machine: &TalosMachine) -> (bool, Option<Timestamp>, Option<&str>) {
    let meta = &machine.metadata;
    let created = meta.creation_timestamp.as_ref().map(|at| at.0);
    (!is_configured(machine), created, meta.name.as_deref())
}

/// Whether a machine may be waiting for another one in its cluster.
pub fn is_waiting(machine: &TalosMachine) -> bool {
    machine.is_approved() && !is_ready(machine)
}

/// Whether a change to a machine may unblock others in its cluster.
pub fn affects_others(before: &TalosMachine, now: &TalosMachine) -> bool {
    let progress = |machine: &TalosMachine| {
        [
            machine.is_approved(),
            is_configured(machine),
            has_joined(machine),
            is_next(machine),
            is_running(machine),
            is_in_maintenance(machine),
        ]
    };
    now.spec.role == Some(MachineRole::ControlPlane) && progress(before) != progress(now)
}
