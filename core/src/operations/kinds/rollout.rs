//! What all rollouts share: their order, and their result.

use super::Cluster;
use crate::cluster::manifests::source;
use crate::common::text::listed;
use crate::talos::membership::{is_powered_off, node_of};
use ichor_crds::{
    MachineOperationPhase, MachineOperationStatus, MachineRole, TalosCluster, TalosMachine,
};

/// Returns the selected machines in batches: control planes one at a time, then the workers, and Ichor's own machine last.
pub(super) fn batches<'a>(
    cluster: &Cluster<'a>,
    max_unavailable: Option<i32>,
    is_selected: impl Fn(&TalosMachine) -> bool,
) -> Vec<Vec<&'a TalosMachine>> {
    let mut machines = cluster.machines.clone();
    machines.retain(|machine| is_selected(machine));
    machines.sort_by_key(|it| (&it.spec.hostname, &it.metadata.name));
    let is_own = |it: &&TalosMachine| {
        cluster.own_node.is_some() && node_of(it).as_deref() == cluster.own_node
    };
    let (own, others): (Vec<_>, Vec<_>) = machines.into_iter().partition(is_own);
    let is_worker = |it: &&TalosMachine| it.spec.role == Some(MachineRole::Worker);
    let (workers, control_planes): (Vec<_>, Vec<_>) = others.into_iter().partition(is_worker);
    let size = max_unavailable.and_then(|it| usize::try_from(it).ok());
    let workers = workers.chunks(size.unwrap_or(1).max(1));
    let all = control_planes.chunks(1).chain(workers).chain(own.chunks(1));
    all.map(<[_]>::to_vec).collect()
}

/// Puts machines of a cluster in the order of a rollout.
pub fn one_at_a_time<'a>(
    object: &'a TalosCluster,
    machines: Vec<&'a TalosMachine>,
    own_node: Option<&'a str>,
) -> Vec<&'a TalosMachine> {
    let cluster = Cluster {
        object,
        machines,
        own_node,
    };
    batches(&cluster, None, |_| true).concat()
}

/// Returns the control plane through which a step for the whole cluster is made.
pub(super) fn one_control_plane<'a>(cluster: &Cluster<'a>) -> Vec<Vec<&'a TalosMachine>> {
    let all = cluster
        .machines
        .iter()
        .copied()
        .filter(|it| is_control_plane(it));
    source(all).map(|it| vec![it]).into_iter().collect()
}

pub fn is_control_plane(machine: &TalosMachine) -> bool {
    machine.spec.role == Some(MachineRole::ControlPlane)
}

/// Says why an upgrade skips a machine.
pub fn hold(machine: &TalosMachine) -> Option<String> {
    let why = machine
        .spec
        .upgrade_hold
        .as_ref()
        .filter(|why| !why.is_empty());
    why.map(|why| format!("upgradeHold: {why}"))
        .or_else(|| off(machine))
}

/// Skips a worker that Ichor has powered off [off-on-purpose].
pub(super) fn off(machine: &TalosMachine) -> Option<String> {
    is_powered_off(machine).then(|| "it is powered off".to_owned())
}

/// Counts the machines that are `done`, and names those that need a look.
pub(super) fn result(done: &str, machines: &[MachineOperationStatus]) -> String {
    let is_done = |it: &&MachineOperationStatus| it.phase == MachineOperationPhase::Completed;
    let number = machines.iter().filter(is_done).count();
    let result = format!("{number} of {} selected machines {done}", machines.len());
    with_notes(result, machines)
}

/// Adds the machines that need a look to a result.
pub(super) fn with_notes(result: String, machines: &[MachineOperationStatus]) -> String {
    let noted = machines.iter().filter_map(|it| {
        let name = it.hostname.as_ref().unwrap_or(&it.name);
        Some(format!("{name} ({})", it.message.as_ref()?))
    });
    match noted.collect::<Vec<_>>().as_slice() {
        [] => result,
        noted => format!("{result}. Check {}", listed(noted)),
    }
}
