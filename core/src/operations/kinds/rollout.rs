//! The parts that all rollouts share: the order of the machines, the reasons to skip one, and the
//! final message.

use super::Cluster;
use super::canary::runs_ichor;
use crate::MachineExt as _;
use crate::cluster::manifests::source_machine;
use crate::common::text::listed;
use crate::operations::steps::delivery::NO_LONGER_NEEDED;
use crate::operations::tally::{counted, is_counted};
use crate::talos::membership::is_powered_off;
use ichor_crds::{
    MachineOperationPhase, MachineOperationStatus, MachineRole, TalosCluster, TalosMachine,
};

/// Returns the selected machines in batches: control planes one at a time, then the workers, and
/// Ichor's own machine last.
pub(super) fn batches<'a>(
    cluster: &Cluster<'a>,
    max_unavailable: Option<i32>,
    is_selected: impl Fn(&TalosMachine) -> bool,
) -> Vec<Vec<&'a TalosMachine>> {
    let mut machines = cluster.machines.clone();
    machines.retain(|machine| is_selected(machine));
    machines.sort_by_key(|machine| (&machine.spec.hostname, &machine.metadata.name));
    let (own, others): (Vec<_>, Vec<_>) = machines
        .into_iter()
        .partition(|machine| runs_ichor(machine, cluster.own_node));
    let (workers, control_planes): (Vec<_>, Vec<_>) = others
        .into_iter()
        .partition(|machine| machine.spec.role == Some(MachineRole::Worker));
    let workers_per_batch = max_unavailable
        .and_then(|limit| usize::try_from(limit).ok())
        .unwrap_or(1)
        .max(1);
    control_planes
        .chunks(1)
        .chain(workers.chunks(workers_per_batch))
        .chain(own.chunks(1))
        .map(<[_]>::to_vec)
        .collect()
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

/// Returns a single batch with the control plane that runs a step on behalf of the whole cluster.
/// There is no batch if the cluster has no control plane.
pub(super) fn one_control_plane<'a>(cluster: &Cluster<'a>) -> Vec<Vec<&'a TalosMachine>> {
    let control_planes = cluster
        .machines
        .iter()
        .copied()
        .filter(|machine| machine.is_control_plane());
    source_machine(control_planes)
        .map(|machine| vec![machine])
        .into_iter()
        .collect()
}

/// Returns why an upgrade skips a machine, if it does.
pub fn skip_reason(machine: &TalosMachine) -> Option<String> {
    match &machine.spec.upgrade_hold {
        Some(why) if !why.is_empty() => Some(format!("upgradeHold: {why}")),
        _ => skip_if_powered_off(machine),
    }
}

/// Returns the reason for skipping a worker if Ichor has powered it off [off-on-purpose].
pub(super) fn skip_if_powered_off(machine: &TalosMachine) -> Option<String> {
    is_powered_off(machine).then(|| "it is powered off".to_owned())
}

/// Returns the final message of a rollout. `outcome` says what happened to the completed machines,
/// such as "were rebooted".
pub(super) fn result(outcome: &str, machines: &[MachineOperationStatus]) -> String {
    let completed = machines
        .iter()
        .filter(|entry| entry.phase == MachineOperationPhase::Completed)
        .count();
    let total = counted(machines);
    let result = format!("{completed} of {total} selected machines {outcome}");
    with_notes(result, machines)
}

/// Returns what the user should know about a finished machine.
pub(super) fn note_of(entry: &MachineOperationStatus) -> Option<String> {
    let skipped = entry
        .skipped_change
        .as_ref()
        .map(|cause| format!("It was rebooted without its pending change: {cause}"));
    let message = entry
        .message
        .clone()
        .filter(|text| text != NO_LONGER_NEEDED);
    let notes: Vec<String> = skipped.into_iter().chain(message).collect();
    (!notes.is_empty()).then(|| notes.join(". "))
}

/// Appends the machines that have such a note to `result`, so that the user checks them.
pub(super) fn with_notes(result: String, machines: &[MachineOperationStatus]) -> String {
    let notes: Vec<_> = machines
        .iter()
        .filter(|entry| is_counted(entry))
        .filter_map(|entry| {
            let name = entry.hostname.as_ref().unwrap_or(&entry.name);
            Some(format!("{name} ({})", note_of(entry)?))
        })
        .collect();
    if notes.is_empty() {
        result
    } else {
        format!("{result}. Check {}", listed(&notes))
    }
}
