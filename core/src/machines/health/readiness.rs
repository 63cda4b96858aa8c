//! Decides whether a machine that runs as part of its cluster is also healthy [one-health-check].

use crate::machines::Settings;
use crate::machines::change::reboot::is_rebooting;
use crate::machines::facts::Trial;
use crate::machines::facts::identity::is_same;
use crate::machines::facts::pod_network::awaits_pod_network;
use crate::machines::facts::{Facts, Reading};
use crate::machines::hold::{Hold, set_condition};
use crate::talos::health::{Etcd, NO_LEADER};
use crate::talos::membership::{has_joined, health, is_running, ready};
use ichor_crds::TalosMachineStatus;
use ichor_crds::conditions::{
    ETCD_HAS_LEADER, HEALTHY, health as health_reason, machine as reason,
};
use std::time::Duration;

/// The message of a machine that is ready although its Node is not.
pub const NO_POD_NETWORK: &str =
    "the machine runs, but its Node is not ready until you install a CNI";

/// `Unhealthy`. This blocks no change, because the change may be the repair.
pub(crate) fn unhealthy(facts: &Facts, settings: &Settings) -> Option<Hold> {
    let problem = facts.running()?.health.problem();
    let problem = problem.filter(|_| !awaits_pod_network(facts))?;
    Some(Hold::time(
        reason::UNHEALTHY,
        problem,
        pace(facts, settings),
    ))
}

/// Sets the condition `Healthy` from the reading alone, so that no waiting change affects it. A machine that was not read has none.
pub(crate) fn show_health(status: &mut TalosMachineStatus, facts: &Facts) {
    let unreachable = |text: &str| (health_reason::UNREACHABLE, text.to_owned());
    let not_running = |text: &str| (health_reason::NOT_RUNNING, text.to_owned());
    let (why, text) = match &facts.reading {
        Reading::Nothing => return status.conditions.retain(|it| it.type_ != HEALTHY),
        Reading::Failed(_) => unreachable("the machine cannot be read"),
        Reading::Maintenance(_) => not_running("the machine is in maintenance mode"),
        Reading::Running(seen) if !is_same(&facts.machine, &seen.identity) => {
            unreachable("another machine responds at its address")
        }
        Reading::Running(_) if status.node_name.is_none() => {
            not_running("the machine has not joined its cluster")
        }
        Reading::Running(seen) => match seen.health.problem() {
            Some(problem) if !awaits_pod_network(facts) => (health_reason::UNHEALTHY, problem),
            _ if seen.stage.as_deref() != Some("running") => {
                not_running("Talos is not at stage running")
            }
            Some(_) | None => (health_reason::HEALTHY, String::new()),
        },
    };
    set_condition(
        status,
        facts,
        HEALTHY,
        Some((why == health_reason::HEALTHY, why, &text)),
    );
}

/// Sets the condition `EtcdHasLeader`, from which views tell whether the cluster has lost its quorum. A control plane that `runs` has a leader.
pub(crate) fn show_leader(status: &mut TalosMachineStatus, facts: &Facts, runs: bool) {
    let seen = facts
        .running()
        .filter(|seen| !runs && is_same(&facts.machine, &seen.identity));
    let value = seen.and_then(|seen| match seen.health.etcd {
        Etcd::Member => Some((true, health_reason::HEALTHY, "")),
        Etcd::Unhealthy if !seen.health.is_corrupt() => {
            Some((false, health_reason::UNHEALTHY, NO_LEADER))
        }
        Etcd::Unhealthy | Etcd::NotRead | Etcd::Starting | Etcd::Absent | Etcd::Learner => None,
    });
    set_condition(status, facts, ETCD_HAS_LEADER, value);
}

/// Whether Kubernetes must be asked about the Node. Once the machine has been healthy on this boot, the report of Talos is enough.
pub fn needs_node(facts: &Facts) -> bool {
    let (machine, status) = (&facts.machine, facts.machine.status.as_ref());
    facts.running().is_some_and(|seen| {
        let was_healthy = is_running(machine)
            && ready(machine).is_some_and(|it| it.reason != reason::UNHEALTHY)
            && health(machine).is_none_or(|it| it.status == "True")
            && status.is_some_and(|it| it.boot_id == seen.boot_id);
        !was_healthy && seen.stage.as_deref() == Some("running")
    })
}

/// Returns the polling interval for a machine that is not running yet. A member that has just started to answer is usually running within seconds.
pub(crate) fn pace(facts: &Facts, settings: &Settings) -> Duration {
    let may_be_starting = facts.ages.stopped < settings.settle && facts.trial != Trial::Failed;
    if has_joined(&facts.machine) && !is_rebooting(facts, settings) && !may_be_starting {
        settings.recheck
    } else {
        settings.watch
    }
}
