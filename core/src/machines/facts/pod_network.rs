//! Recognizes a new cluster that waits for its CNI.

use super::Facts;
use crate::talos::health::Node;
use ichor_crds::{Acceptance, TalosMachineStatus};

/// Whether the machine only lacks the pod network of a cluster that has never had one. It counts as ready, because people and tools wait for
/// that before they install a CNI.
pub(crate) fn awaits_pod_network(facts: &Facts) -> bool {
    let Some(seen) = facts.running() else {
        return false;
    };
    let others = facts.others.control_planes.iter().flat_map(|it| &it.status);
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
pub(crate) fn note_pod_network(status: &mut TalosMachineStatus, node: &Node) {
    if *node == Node::Ready && installs_no_cni(&status.cluster_settings) {
        status.pod_network_seen = Some(true);
    }
}

fn installs_no_cni(settings: &[Acceptance]) -> bool {
    let mut settings = settings.iter();
    settings.any(|it| it.setting == Acceptance::CNI && it.value == "none")
}
