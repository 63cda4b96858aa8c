//! Decisions for TalosMachines: when a machine gets its first configuration, which control plane bootstraps etcd, how a running machine is kept up to
//! date, and why a machine is not ready.
//!
//! [`decide`] turns the [`Facts`] into one [`Plan`], which leaves no choice to its executor.

pub mod change;
mod conditions;
mod facts;
mod health;
mod history;
mod hold;
mod inside;
mod installer_error;
mod joining;
pub mod patches;
mod plan;
mod power;
pub mod readiness_check;
mod rules;
mod status;
pub mod storages;
#[cfg(test)]
mod tests;
mod upkeep;

pub use crate::talos::address::{addresses, is_spec_endpoint};
pub use crate::talos::membership::{is_locked_out, is_powered_off, is_running, node_of};
pub use change::acceptance::accept_command;
pub(crate) use change::acceptance::needs_subnet_check;
pub use change::defects::is_known_not_to_boot;
pub(crate) use change::defects::{add_defects, needs_controller_log};
pub(crate) use change::reboot::reboot_since;
pub(crate) use change::servers::{needs_server_baseline, needs_server_check};
pub use change::settings::first_settings_record;
pub(crate) use change::tries::risks_only_kubelet;
pub(crate) use change::tries::{changes_kubelet, may_miss_try, tried_address};
pub use change::tries::{tries_api_server, tries_kubelet};
pub(crate) use change::verdict::{needs_failed_patches, needs_render};
pub(crate) use conditions::{derive_conditions, derive_healthy};
pub use facts::comparison::{Comparison, DryRun};
pub(crate) use facts::comparison::{Outcome, Upkeep};
pub use facts::groups::FirstRender;
pub(crate) use facts::groups::{
    Actor, Ages, Declarations, ExtraChecks, Fetched, Others, PlannedBoot, RebootRequest, Requests,
};
pub use facts::identity::{describe_new_hardware, has_other_parts, is_same, recognise};
pub use facts::keys::{control_plane_keys, keys_differ, keys_hash};
pub(crate) use facts::moved::may_have_moved;
pub use facts::moved::other_addresses;
pub use facts::{
    ControlPlaneSettings, ControllerLog, Discovered, Evidence, Facts, Leader, Reading, Running,
    RunningConfiguration, Servers, Stored, Trace, Waiting, configures_machines,
};
pub(crate) use facts::{RebootProgress, Trial, is_rolling, lacks_configuration};
pub(crate) use health::api_server::record_answers;
pub(crate) use health::links::needs_links;
pub use health::readiness::NO_POD_NETWORK;
pub(crate) use health::readiness::needs_node;
pub(crate) use health::readiness::set_health;
pub(crate) use health::restarts::{add_restarting_kubelet, needs_kubelet_exits};
pub(crate) use health::servers::needs_servers;
pub(crate) use health::subnets::needs_subnets;
pub(crate) use health::volumes::{has_unready_volumes, needs_volumes};
pub(crate) use hold::Hold;
pub use installer_error::INSTALLER_HAS_RUN;
pub(crate) use installer_error::describe_failed_installation;
pub(crate) use joining::bootstrap::needs_evidence;
pub(crate) use joining::lost::{LOST_CAUSE, REVERT_FIRST, TO_DISCARD, apply_arguments};
pub use joining::lost::{has_lost_configuration, lost_configuration_message};
pub(crate) use joining::order::is_joining;
pub use joining::order::{affects_others, is_new, is_waiting, may_be_joining};
pub use joining::record::{
    BootstrapPlan, ConfigurationOrder, ConfigurationPlan, bootstrapped, configured,
};
pub use joining::versions::{install_image, kubernetes_version};
pub use plan::Connection;
pub(crate) use plan::{Plan, decide};
pub(crate) use power::{is_left_off, staged_warning};
pub use rules::needs_edit;
pub(crate) use rules::responds_unhealthy;
pub(crate) use status::report::LONG_WAITS;
pub use status::report::Report;
pub use status::{first_status, notices};
pub(crate) use upkeep::expected;
pub use upkeep::{ApplyPlan, may_uncordon, node_settings, report_node_failure};
pub(crate) use upkeep::{
    ConfirmPlan, Intent, Rank, Rollout, Turn, WithdrawalPlan, adapt_effects, converged,
    earlier_dry_run, holds_endpoint, is_held_by_gate, may_be_in_foreign_try, needs_addresses,
    needs_comparison, needs_dry_run, needs_etcd_members, needs_staged, report_operation,
    report_refusal, report_turn, report_wait,
};

use change::claims::ClaimLimits;
use std::time::Duration;

/// Number of settle times in which a trial ends, if it can only pass.
pub(crate) const SETTLES_PER_TRIAL: u32 = 3;

/// Number of settle times in which the static Pods restart. The API server needs about a minute,
/// and the other two then wait in a back-off.
pub(crate) const STATIC_PODS_SETTLES: u32 = 4;

/// The intervals and timeouts of the machine reconciler.
#[derive(Clone, Copy, Debug, Default)]
pub struct Settings {
    /// Retry interval for transient failures (record 0060).
    pub recheck: Duration,
    /// Polling interval for a machine that is joining its cluster.
    pub watch: Duration,
    /// Polling interval for a running machine (record 0086).
    pub probe: Duration,
    /// How long a machine must remain ready after a change before others follow.
    pub settle: Duration,
    /// Maximum time that a machine may stay in maintenance mode after its configuration was sent, or run after its reboot was requested.
    pub observe: Duration,
    /// Time after which a machine that has not joined its cluster, or has not come back to it, no longer delays others
    /// [dead-machines-do-not-block].
    pub overdue: Duration,
    /// Time after which a Bootstrap that has not started etcd is considered lost.
    pub bootstrap: Duration,
    /// Time after which Talos reverts a change of the network that was not confirmed.
    pub try_timeout: Duration,
    /// The same for a change of the only API server.
    pub api_try_timeout: Duration,
    /// Time that Talos gets to change the network before a new connection proves anything.
    pub try_delay: Duration,
}

impl Settings {
    /// Returns the time limits of a claim [one-test-at-a-time].
    pub fn claim_limits(&self) -> ClaimLimits {
        ClaimLimits {
            settle: self.settle,
            overdue: self.overdue,
        }
    }
}
