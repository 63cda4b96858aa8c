//! Decisions for TalosMachines: when a machine gets its first configuration, which control plane bootstraps etcd, how a running machine is kept up to
//! date, and why a machine is not ready.
//!
//! [`decide`] turns the [`Facts`] into one [`Plan`], which leaves no choice to its executor.

mod acceptance;
mod api_server;
mod bootstrap;
mod comparison;
mod facts;
mod hardware;
mod hold;
mod identity;
mod installation;
mod keys;
mod moved;
mod order;
pub mod patches;
mod plan;
mod readiness;
mod reboot;
mod record;
mod report;
mod rivals;
mod rules;
mod settings;
mod status;
pub mod storages;
#[cfg(test)]
mod tests;
mod trial;
mod tries;
mod unproven;
mod upkeep;
mod versions;

pub use crate::node::address::{addresses, is_spec_endpoint};
pub use crate::node::membership::{health, is_running, node_of};
pub use api_server::record_answers;
pub use bootstrap::needs_evidence;
pub use comparison::{Comparison, Outcome, Upkeep, change};
pub use facts::{
    ControlPlaneSettings, Discovered, Evidence, Facts, Reading, Running, RunningConfiguration,
    Stored, Trace, Waiting, configures_machines, lacks_configuration, rebooted_on, replaces,
    request,
};
pub use identity::{describe_new_uuid, has_other_parts, is_same, recognise};
pub use installation::{INSTALLER_HAS_RUN, describe_failed_installation};
pub use keys::{control_plane_keys, keys_differ, keys_hash};
pub use moved::{may_have_moved, other_addresses};
pub use order::{affects_others, is_new, is_waiting, may_be_joining};
pub use plan::{Connection, Plan, decide};
pub use readiness::{NO_POD_NETWORK, needs_node};
pub use reboot::reboot_since;
pub use record::{BootstrapPlan, ConfigurationOrder, ConfigurationPlan, bootstrapped, configured};
pub use report::{ALSO_UNHEALTHY, Report};
pub use rules::{is_unwell, needs_edit};
pub use settings::first_settings_record;
pub use status::{ONLY_WATCHED, first_status, notices};
pub use trial::Trial;
pub use tries::{
    has_failed_try, is_trying, may_miss_try, tried_address, tries_api_server, try_record,
};
pub use unproven::has_undone_change;
pub use upkeep::{
    ApplyPlan, Change, ConfirmPlan, Rollout, Turn, converged, may_uncordon, needs_comparison,
    needs_dry_run, needs_staged, node_settings, report_refusal, report_turn, report_wait,
};
pub use versions::{install_image, kubernetes_version};

use std::time::Duration;

/// The intervals and timeouts of the machine reconciler.
#[derive(Clone, Copy, Debug)]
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
