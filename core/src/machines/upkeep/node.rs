//! Decides how to update a running machine's Kubernetes Node. Ichor sets the labels and taints that a worker's kubelet is not allowed to set, and
//! removes its own stale cordons.

use crate::MachineExt as _;
use crate::machines::{Facts, configures_machines};
use crate::talos::settings::NodeSettings;

/// Returns the labels and taints for the Node of a machine. `None` if Ichor does not change the Node, or if the machine has none and its spec was
/// processed before.
pub fn node_settings(facts: &Facts) -> Option<NodeSettings> {
    let cluster = facts.cluster.as_ref().ok();
    cluster.filter(|cluster| configures_machines(cluster))?;
    let machine = &facts.machine;
    let settings = NodeSettings::of(&machine.spec);
    let status = machine.status.as_ref();
    let processed = status.and_then(|status| status.observed_generation);
    let is_done = settings == NodeSettings::default() && processed == machine.metadata.generation;
    let may_change = !facts.machine.is_control_plane() && facts.paused().is_none();
    (may_change && !is_done).then_some(settings)
}

/// Whether Ichor may remove its cordon from the Node of a machine that is running and not rebooting. A cordon is left behind if its operation has failed
/// or is deleted.
pub fn may_uncordon(facts: &Facts) -> bool {
    let cluster = facts.cluster.as_ref();
    let is_kept = cluster.is_ok_and(configures_machines) && facts.paused().is_none();
    is_kept && facts.requests.actor.is_none()
}
