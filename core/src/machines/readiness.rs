//! Decides whether a machine that runs as part of its cluster is also healthy [one-health-check].

use super::Settings;
use super::facts::{Facts, Reading};
use super::hold::Hold;
use super::identity::is_same;
use super::reboot::is_rebooting;
use super::trial::Trial;
use crate::node::health::Node;
use crate::node::membership::{has_joined, health, is_running, ready};
use ichor_crds::conditions::{HEALTHY, health as health_reason, machine as reason};
use ichor_crds::{Acceptance, TalosMachineStatus, condition};
use std::time::Duration;

/// The message of a machine that is ready although its Node is not.
pub const NO_POD_NETWORK: &str =
    "the machine runs, but its Node is not ready until you install a CNI";

/// `Unhealthy`. This blocks no change, because the change may be the repair.
pub(super) fn unhealthy(facts: &Facts, settings: &Settings) -> Option<Hold> {
    let problem = facts.running()?.health.problem();
    let problem = problem.filter(|_| !awaits_pod_network(facts))?;
    Some(Hold::time(
        reason::UNHEALTHY,
        problem,
        pace(facts, settings),
    ))
}

/// Sets the condition `Healthy` from the reading alone, so that no waiting change affects it. A machine that was not read has none.
pub(super) fn show_health(status: &mut TalosMachineStatus, facts: &Facts) {
    let unreachable = |text: &str| (health_reason::UNREACHABLE, text.to_owned());
    let not_running = |text: &str| (health_reason::NOT_RUNNING, text.to_owned());
    let (why, text) = match &facts.reading {
        Reading::Nothing => return status.conditions.retain(|it| it.type_ != HEALTHY),
        Reading::Failed(_) => unreachable("the machine cannot be read"),
        Reading::Maintenance(_) => not_running("the machine is in maintenance mode"),
        Reading::Running(seen) if !is_same(&facts.machine, &seen.identity) => {
            unreachable("another machine answers at its address")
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
    condition(
        &mut status.conditions,
        HEALTHY,
        why == health_reason::HEALTHY,
        why,
        &text,
        facts.machine.metadata.generation,
        facts.now,
    );
}

/// Whether the machine only lacks the pod network of a cluster that has never had one. It counts as ready, because people and tools wait for
/// that before they install a CNI.
pub(super) fn awaits_pod_network(facts: &Facts) -> bool {
    let Some(seen) = facts.running() else {
        return false;
    };
    let others = facts.control_planes.iter().flat_map(|it| &it.status);
    let own = seen
        .control_plane()
        .map(|it| &it.cluster_settings)
        .into_iter();
    let mut settings = own.chain(others.clone().map(|it| &it.cluster_settings));
    let mut statuses = others.chain(&facts.machine.status);
    seen.health.may_lack_only_pod_network()
        && settings.any(|it| installs_no_cni(it))
        && statuses.all(|it| it.pod_network_seen != Some(true))
}

/// Records in the status of a control plane that the cluster has got its pod network.
pub(super) fn note_pod_network(status: &mut TalosMachineStatus, node: &Node) {
    if *node == Node::Ready && installs_no_cni(&status.cluster_settings) {
        status.pod_network_seen = Some(true);
    }
}

fn installs_no_cni(settings: &[Acceptance]) -> bool {
    let mut settings = settings.iter();
    settings.any(|it| it.setting == Acceptance::CNI && it.value == "none")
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
pub(super) fn pace(facts: &Facts, settings: &Settings) -> Duration {
    let may_be_starting = facts.stopped_for < settings.settle && facts.trial != Trial::Failed;
    if has_joined(&facts.machine) && !is_rebooting(facts, settings) && !may_be_starting {
        settings.recheck
    } else {
        settings.watch
    }
}
