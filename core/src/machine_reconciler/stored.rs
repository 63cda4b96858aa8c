//! Collects what the stores know about a machine.

use super::memory::Timer;
use super::others;
use super::process::{Process, cluster_of};
use super::timers::{age, run_try_timer};
use crate::MachineExt as _;
use crate::cluster::roles::max_control_planes;
use crate::machines::{
    Ages, Declarations, ExtraChecks, Facts, Leader, Others, Reading, Requests, Stored, Trial,
    reboot_since,
};
use crate::operations::acting::{
    actor, entry_with_stop, expects_return, has_batch, is_reboot, joins_as_replacement,
    last_power_off, planned_boot, reboot_request,
};
use crate::operations::beside::operation_on;
use crate::operations::reboot_policy::{self, RebootProgress};
use crate::operations::steps::Step;
use crate::operations::{awaits_endpoint, holds_configurations};
use crate::talos::calls::{Cause, ReadFailure};
use ichor_crds::TalosMachine;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use std::time::Duration;

/// Returns the facts that are known without contacting the machine. `gather` fills in the rest.
pub fn facts(process: &impl Process, machine: &TalosMachine) -> Facts {
    let name = machine.name_any();
    let control_planes = match &machine.spec.cluster_ref {
        Some(cluster) => approved_others(process.control_planes(&cluster.name), machine),
        None => Vec::new(),
    };
    let reference = machine.spec.cluster_ref.as_ref();
    let cluster = reference.and_then(|cluster| process.cluster(&cluster.name));
    let reclaims = process.reclaims(machine);
    let operations = process.operations();
    let operations = || operations.iter().map(|operation| &**operation);
    let age_of = |timer: Timer, status_time: Option<Timestamp>| {
        if status_time.is_some() {
            age(process, machine, timer, status_time)
        } else {
            Duration::ZERO
        }
    };
    let actor = actor(
        machine,
        reclaims.iter().map(|reclaim| &**reclaim),
        operations(),
    );
    let now = process.now();
    let ages = Ages {
        applied: age_of(Timer::Applied, machine.applied_at()),
        reboot: age_of(Timer::Reboot, reboot_since(machine)),
        tried: run_try_timer(process, machine),
        ..Ages::default()
    };
    let power_off = last_power_off(machine, operations().map(|operation| &**operation));
    let stop = actor
        .as_ref()
        .and_then(|actor| entry_with_stop(machine, actor, operations()));
    let requests = Requests {
        is_awaited: actor
            .iter()
            .any(|actor| expects_return(machine, actor, operations())),
        was_told_to_stop: stop.is_some(),
        rebooted_on: stop
            .filter(|entry| Step::Reboot.was_requested(entry))
            .and_then(|entry| entry.boot_id.clone()),
        holds_configurations: is_upgrading(process, machine),
        is_in_batch: actor.iter().any(|actor| has_batch(actor, operations())),
        is_reboot: actor.iter().any(|actor| is_reboot(actor, operations())),
        reboot: reboot_request(machine, operations().map(|operation| &**operation)),
        actor,
        was_powered_off: power_off.is_some(),
        power_off_began_at: power_off.and_then(|entry| Some(entry.started_at.as_ref()?.0)),
        planned_boot: planned_boot(machine, operations().map(|operation| &**operation)),
        policy_reboot: policy_reboot(process, machine),
        replaces: joins_as_replacement(machine, operations()),
        restore_awaits_endpoint: operations()
            .any(|operation| awaits_endpoint(operation) == Some(&name)),
        operation_beside: operation_on(&control_planes, operations().map(|operation| &**operation)),
    };
    let mut facts = Facts {
        now,
        machine: machine.clone(),
        cluster: Err(ReadFailure::new(
            Cause::ClusterNotFound,
            "the machine has no cluster",
        )),
        objects: Declarations::default(),
        others: Others {
            rivals: approved_others(process.rivals(machine), machine),
            control_planes,
            max_control_planes: cluster.map(|cluster| max_control_planes(&cluster)),
            ..Others::default()
        },
        requests,
        leader: Leader::default(),
        reading: Reading::Nothing,
        moved_to: None,
        checks: ExtraChecks::default(),
        upkeep: None,
        trial: Trial::default(),
        ages,
    };
    others::refresh(process, &mut facts);
    facts
}

fn approved_others(mut found: Vec<Stored>, machine: &TalosMachine) -> Vec<Stored> {
    found.retain(|other| other.is_approved() && other.metadata.name != machine.metadata.name);
    found
}

/// Returns how far the cluster's reboot policy has got with this machine.
fn policy_reboot(process: &impl Process, machine: &TalosMachine) -> RebootProgress {
    let name = cluster_of(machine);
    let Some(cluster) = process.cluster(name) else {
        return RebootProgress::None;
    };
    let operations = process.operations();
    let of_cluster: Vec<_> = operations
        .iter()
        .map(|operation| operation.object())
        .filter(|operation| operation.spec.cluster_ref.name == name)
        .collect();
    reboot_policy::progress(&cluster, &machine.name_any(), &of_cluster)
}

/// Whether an operation changes the configurations in the cluster of a machine.
pub fn is_upgrading(process: &impl Process, machine: &TalosMachine) -> bool {
    let cluster = cluster_of(machine);
    process.operations().iter().any(|operation| {
        operation.spec.cluster_ref.name == cluster && holds_configurations(operation)
    })
}
