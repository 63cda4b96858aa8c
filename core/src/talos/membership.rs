//! Reads from the status of a machine whether it is part of its cluster.

use crate::{HasConditions as _, MachineExt as _};
use ichor_crds::conditions::{LOCKED_OUT, POWERED_OFF, READY, machine as reason, reclaim};
use ichor_crds::{MachineHealth, TalosMachine, node_name};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

/// The stage of a machine without a configuration.
pub(crate) const MAINTENANCE: &str = "maintenance";

/// Returns the name of the machine's Kubernetes Node. If the machine has not reported a name,
/// returns the name that Talos derives from `spec.hostname`.
pub fn node_of(machine: &TalosMachine) -> Option<String> {
    let registered = machine.node_name().map(str::to_owned);
    registered.or_else(|| node_name(machine.spec.hostname.as_deref()?))
}

/// Whether the machine was last seen without a configuration.
pub(crate) fn is_in_maintenance(machine: &TalosMachine) -> bool {
    machine.stage() == Some(MAINTENANCE)
}

/// Whether the status has the hash of a configuration that the machine got.
pub(crate) fn is_configured(machine: &TalosMachine) -> bool {
    machine.applied_hash().is_some()
}

/// Whether the machine has joined its cluster since its first configuration. Ichor records the name
/// of the Kubernetes Node when the machine joins.
pub(crate) fn has_joined(machine: &TalosMachine) -> bool {
    machine.node_name().is_some()
}

/// Whether the machine runs as part of its cluster, and has the desired configuration.
pub(crate) fn is_ready(machine: &TalosMachine) -> bool {
    ready(machine).is_some_and(|ready| ready.status == "True")
}

/// The reasons of the condition `Ready` with which a machine still runs as part of its cluster.
/// Such a machine needs a change, cannot be compared with its desired configuration, or has a fault
/// that affects no other machine.
const STILL_RUNNING_REASONS: [&str; 24] = [
    reason::APPLY_FAILED,
    reason::AWAITING_ACCEPTANCE,
    reason::BUNDLE_DIFFERS,
    reason::CHANGE_PENDING,
    reason::CHANGE_UNDONE,
    reason::CLUSTER_LOCK_HELD,
    reason::CLUSTER_SHUTTING_DOWN,
    reason::CLUSTER_TRANSITIONING,
    reason::CONFIG_DIFF_FAILED,
    reason::DRAINING,
    reason::DRAIN_BLOCKED,
    reason::DRY_RUN_FAILED,
    reason::HEALTH_CHECK_FAILED,
    reason::INSTALL_TIME_ONLY_CHANGE,
    reason::NETWORK_TRY_FAILED,
    reason::NODE_DRIFTED,
    reason::OPERATION_IN_PROGRESS,
    reason::OUTSIDE_WINDOW,
    reason::PAUSED,
    reason::REBOOT_REQUIRED,
    reason::RENDER_FAILED,
    reason::UNHEALTHY,
    reason::UNSUPPORTED_TALOS_VERSION,
    reclaim::KUBERNETES_UNAVAILABLE,
];

/// Whether the machine runs as part of its cluster. Its configuration may be outdated.
pub fn is_running(machine: &TalosMachine) -> bool {
    let has_running_reason =
        ready(machine).is_some_and(|ready| STILL_RUNNING_REASONS.contains(&ready.reason.as_str()));
    is_ready(machine)
        || (has_joined(machine) && machine.stage() == Some("running") && has_running_reason)
}

/// Whether the machine does not respond, although Ichor is neither installing nor rebooting it.
pub(crate) fn is_silent(machine: &TalosMachine) -> bool {
    let reasons = [
        reason::CURRENT_CONFIG_UNAVAILABLE,
        reason::TALOS_CONNECT_FAILED,
        reason::IDENTITY_MISMATCH,
    ];
    ready(machine).is_some_and(|ready| reasons.contains(&ready.reason.as_str()))
}

/// Whether Ichor has powered off this worker, and has not seen it since [off-on-purpose].
pub fn is_powered_off(machine: &TalosMachine) -> bool {
    machine.condition(POWERED_OFF).is_some()
}

/// Whether Ichor's leader runs on the machine, but cannot reach the machine's Talos API.
pub fn is_locked_out(machine: &TalosMachine) -> bool {
    machine.condition(LOCKED_OUT).is_some()
}

/// Returns the condition `Ready`. It is missing if the machine was never reconciled, or if its
/// status was lost.
pub(crate) fn ready(machine: &TalosMachine) -> Option<&Condition> {
    machine.condition(READY)
}

/// Returns the health at the last reading; `None` if it is not known.
pub fn health(machine: &TalosMachine) -> Option<&MachineHealth> {
    machine.status.as_ref()?.health.as_ref()
}

/// Whether the machine has passed its last health check.
pub fn is_healthy(machine: &TalosMachine) -> bool {
    health(machine).is_some_and(MachineHealth::is_healthy)
}
