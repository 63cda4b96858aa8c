//! Decides whether a machine that runs as part of its cluster is also healthy [one-health-check].

use super::Settings;
use super::facts::Facts;
use super::hold::Hold;
use super::reboot::is_rebooting;
use super::trial::Trial;
use crate::node::health::Node;
use crate::node::membership::{has_joined, is_running, ready};
use ichor_crds::conditions::machine as reason;
use ichor_crds::{Acceptance, TalosMachineStatus};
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
