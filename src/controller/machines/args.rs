//! The flags of the machine reconciler.

use crate::runtime::duration;
use ichor_core::machines::change::claims::ClaimLimits;
use std::time::Duration;

/// The flags of the machine reconciler.
#[derive(Clone, Debug, clap::Args)]
#[allow(
    clippy::struct_field_names,
    reason = "each flag begins with the name of its reconciler"
)]
pub struct MachineArgs {
    /// Time between two checks of a machine that is joining its cluster.
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = duration::parse)]
    pub machine_watch_interval: Duration,
    /// Time between two checks of a machine that runs.
    #[arg(long, value_name = "DURATION", default_value = "2m", value_parser = duration::parse)]
    pub machine_probe_interval: Duration,
    /// Time between two quick checks of a healthy machine's readiness. Two failures in a row bring its next full check forward. 0s switches
    /// the quick checks off.
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = duration::parse)]
    pub machine_readiness_interval: Duration,
    /// Time for which the objects of a cluster must be unchanged before a change begins, so that all objects of a Git commit are applied first.
    #[arg(long, value_name = "DURATION", default_value = "15s", value_parser = duration::parse)]
    pub machine_quiet_time: Duration,
    /// Time after the leader starts, or its API server recovers, during which Ichor does not correct drift on the control planes of its own cluster. This keeps a manual repair in place.
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = duration::parse)]
    pub machine_repair_time: Duration,
    /// Time for which a machine must remain ready after a change before other machines get the change.
    #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = duration::parse)]
    pub machine_settle_time: Duration,
    /// Time to wait for a machine to leave maintenance mode after its configuration was sent. After this time, you have to restart the machine.
    #[arg(long, value_name = "DURATION", default_value = "2m", value_parser = duration::parse)]
    pub machine_observe_timeout: Duration,
    /// Maximum time for which other machines wait for a machine that is joining its cluster, or whose change has neither succeeded nor failed.
    #[arg(long, value_name = "DURATION", default_value = "30m", value_parser = duration::parse)]
    pub machine_overdue: Duration,
    /// Time to wait for etcd to run after its bootstrap. After this time, Ichor assumes that the bootstrap had no effect.
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = duration::parse)]
    pub machine_bootstrap_timeout: Duration,
    /// Time after which Talos reverts a change of links, routes or the firewall, unless Ichor has confirmed it on a new connection.
    #[arg(long, value_name = "DURATION", default_value = "2m", value_parser = duration::parse)]
    pub machine_try_timeout: Duration,
    /// Time after which Talos reverts a change of the only API server of the cluster in which Ichor runs, unless the API server works with the change. For a change of that control plane's kubelet, the time is at most 270s.
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = duration::parse)]
    pub machine_api_try_timeout: Duration,
    /// Time that Ichor waits after it sends a change in try mode, before it connects again to confirm the change. At most half of --machine-try-timeout is used.
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = duration::parse)]
    pub machine_try_delay: Duration,
    /// Maximum number of machines that are checked at the same time. Each may need seconds if it does not respond.
    #[arg(long, value_name = "NUMBER", default_value_t = 128, value_parser = clap::value_parser!(u16).range(1..=1024))]
    pub machine_concurrency: u16,
}

impl MachineArgs {
    /// Returns the time limits for a machine that tests a change.
    pub fn claim_limits(&self) -> ClaimLimits {
        ClaimLimits {
            settle: self.machine_settle_time,
            overdue: self.machine_overdue,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: MachineArgs,
    }

    #[test]
    fn a_plan_assumes_the_default_limits_of_a_test() {
        let args = Line::parse_from(["controller"]).args;
        assert_eq!(args.claim_limits(), ClaimLimits::DEFAULT);
    }
}
