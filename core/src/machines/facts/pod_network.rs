//! Recognizes a new cluster that waits for its CNI.

use super::Facts;
use crate::talos::health::Node;
use ichor_crds::{Acceptance, TalosMachineStatus};

/// Whether the machine's only problem is that its cluster has never had a pod network. Such a
/// machine counts as ready, because people and tools wait for ready machines before they install a
/// CNI.
pub(crate) fn awaits_pod_network(facts: &Facts) -> bool {
    let Some(seen) = facts.running() else {
        return false;
    };
    if !seen.health.may_lack_only_pod_network() {
        return false;
    }
    let other_statuses = || {
        facts
            .others
            .control_planes
            .iter()
            .flat_map(|other| &other.status)
    };
    let needs_own_cni = seen
        .control_plane()
        .is_some_and(|own| installs_no_cni(&own.cluster_settings))
        || other_statuses().any(|status| installs_no_cni(&status.cluster_settings));
    let had_pod_network = other_statuses()
        .chain(&facts.machine.status)
        .any(|status| status.pod_network_seen == Some(true));
    needs_own_cni && !had_pod_network
}

/// Records in the status of a control plane that the cluster has got its pod network.
pub(crate) fn note_pod_network(status: &mut TalosMachineStatus, node: &Node) {
    if *node == Node::Ready && installs_no_cni(&status.cluster_settings) {
        status.pod_network_seen = Some(true);
    }
}

fn installs_no_cni(settings: &[Acceptance]) -> bool {
    settings
        .iter()
        .any(|entry| entry.setting == Acceptance::CNI && entry.value == "none")
}
