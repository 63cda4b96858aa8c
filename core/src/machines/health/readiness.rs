//! Decides whether a machine that runs as part of its cluster is also healthy [one-health-check].

use crate::MachineExt as _;
use crate::machines::Settings;
use crate::machines::change::reboot::is_rebooting;
use crate::machines::facts::Trial;
use crate::machines::facts::identity::is_same;
use crate::machines::facts::pod_network::awaits_pod_network;
use crate::machines::facts::{Facts, Reading};
use crate::machines::hold::{Hold, set_condition};
use crate::talos::health::{Etcd, NO_LEADER};
use crate::talos::membership::{has_joined, health, is_healthy, is_running, ready};
use ichor_crds::conditions::{ETCD_HAS_LEADER, health as health_reason, machine as reason};
use ichor_crds::text::bounded;
use ichor_crds::{EXPLANATION_MAX, HealthState, MachineHealth, TalosMachineStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use std::time::Duration;

/// The message of a machine that is ready although its Node is not.
pub const NO_POD_NETWORK: &str =
    "the machine runs, but its Node is not ready until you install a CNI";

/// Returns the hold `Unhealthy` if a health check fails. This hold blocks no change, because the
/// change may be the repair.
pub(crate) fn unhealthy_hold(facts: &Facts, settings: &Settings) -> Option<Hold> {
    let problem = facts.running()?.health.problem()?;
    if awaits_pod_network(facts) {
        return None;
    }
    Some(Hold::time(
        reason::UNHEALTHY,
        problem,
        polling_interval(facts, settings),
    ))
}

/// Sets `status.health` and `status.lastHealthyBootID`. Unlike the condition `Ready`, the health depends
/// only on the reading, and not on a change that waits. It is removed if Ichor has not tried to read
/// the machine.
pub(crate) fn set_health(status: &mut TalosMachineStatus, facts: &Facts) {
    let unreachable = |text: &str| (HealthState::Unreachable, Some(text.to_owned()));
    let not_running = |text: &str| (HealthState::NotRunning, Some(text.to_owned()));
    let (state, problem) = match &facts.reading {
        Reading::Nothing => {
            status.health = None;
            return;
        }
        Reading::Failed(_) => unreachable("the machine cannot be read"),
        Reading::Maintenance(_) => not_running("the machine is in maintenance mode"),
        Reading::Running(seen) if !is_same(&facts.machine, &seen.identity) => {
            unreachable("another machine responds at its address")
        }
        Reading::Running(_) if status.node_name.is_none() => {
            not_running("the machine has not joined its cluster")
        }
        Reading::Running(seen) => match seen.health.problem() {
            Some(problem) if !awaits_pod_network(facts) => (HealthState::Unhealthy, Some(problem)),
            _ if seen.stage.as_deref() != Some("running") => {
                not_running("Talos is not at stage running")
            }
            Some(_) | None => (HealthState::Healthy, None),
        },
    };
    if state == HealthState::Healthy {
        status.last_healthy_boot_id = None;
    } else if is_healthy(&facts.machine) {
        status.last_healthy_boot_id = facts.machine.boot_id().map(str::to_owned);
    }
    let since = match status.health.take() {
        Some(before) if before.is_healthy() == (state == HealthState::Healthy) => before.since,
        Some(_) | None => Time(facts.now),
    };
    status.health = Some(MachineHealth {
        state,
        since,
        problem: problem.map(|problem| bounded(&problem, EXPLANATION_MAX)),
    });
}

/// Sets or removes the condition `EtcdHasLeader`, which shows whether the cluster has lost its
/// quorum. A control plane that `runs` as part of its cluster always has a leader, so it does not
/// get the condition.
pub(crate) fn set_etcd_leader_condition(
    status: &mut TalosMachineStatus,
    facts: &Facts,
    runs: bool,
) {
    let seen = facts
        .running()
        .filter(|seen| !runs && is_same(&facts.machine, &seen.identity));
    let value = seen.and_then(|seen| match seen.health.etcd {
        Etcd::Member => Some((true, health_reason::HEALTHY, "")),
        Etcd::Unhealthy if !seen.health.is_corrupt() => {
            Some((false, health_reason::UNHEALTHY, NO_LEADER))
        }
        Etcd::Unhealthy
        | Etcd::NotRead
        | Etcd::Starting
        | Etcd::Absent
        | Etcd::Stopped
        | Etcd::Learner => None,
    });
    set_condition(status, facts, ETCD_HAS_LEADER, value);
}

/// Whether the machine's Node must be read from Kubernetes. Once the machine has been healthy on
/// its current boot, Talos's own report is enough.
pub fn needs_node(facts: &Facts) -> bool {
    let machine = &facts.machine;
    facts.running().is_some_and(|seen| {
        let was_healthy = is_running(machine)
            && ready(machine).is_some_and(|ready| ready.reason != reason::UNHEALTHY)
            && health(machine).is_none_or(MachineHealth::is_healthy)
            && machine
                .status
                .as_ref()
                .is_some_and(|status| status.boot_id == seen.boot_id);
        !was_healthy && seen.stage.as_deref() == Some("running")
    })
}

/// Returns the polling interval for a machine that is not running yet. The interval is short while
/// the machine joins, reboots or has just begun to respond, because it is then usually running
/// within seconds.
pub(crate) fn polling_interval(facts: &Facts, settings: &Settings) -> Duration {
    let may_be_starting = facts.ages.unhealthy < settings.settle && facts.trial != Trial::Failed;
    if has_joined(&facts.machine) && !is_rebooting(facts, settings) && !may_be_starting {
        settings.recheck
    } else {
        settings.watch
    }
}
