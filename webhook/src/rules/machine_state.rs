//! The state of a machine according to its status: configured, running its configuration, or in maintenance mode.

use ichor_crds::TalosMachineStatus;

/// The stage of a machine that accepts a configuration from any client.
const MAINTENANCE: &str = "maintenance";

/// Whether a configuration was applied.
pub(crate) fn is_configured(status: &TalosMachineStatus) -> bool {
    status.applied_hash.is_some()
}

/// Whether the machine runs the applied configuration. After a reset it is in maintenance mode again and does not.
pub(crate) fn runs_configuration(status: &TalosMachineStatus) -> bool {
    is_configured(status) && !is_in_maintenance(status)
}

/// Whether the machine was last seen in maintenance mode.
pub(crate) fn is_in_maintenance(status: &TalosMachineStatus) -> bool {
    status.stage.as_deref() == Some(MAINTENANCE)
}
