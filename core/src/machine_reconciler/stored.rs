//! Collects what the stores know about a machine.

use super::memory::Timer;
use super::process::{Process, cluster_of};
use super::timers::{age, tried_for};
use crate::git::pruned::Count;
use crate::machines::{
    ControllerLog, Facts, Leader, NameServers, Reading, Stored, Trial, reboot_since,
};
use crate::node::calls::{Cause, ReadFailure};
use crate::operations::acting::{awaits, has_powered_off, rebooted_on, replaces, request};
use crate::operations::awaits_endpoint;
use crate::operations::beside::operation_on;
use crate::operations::reboot_policy::{self, RebootProgress};
use ichor_crds::TalosMachine;
use kube::ResourceExt as _;
use std::time::Duration;

/// Returns the facts of a machine that was not read yet.
pub fn facts(process: &impl Process, machine: &TalosMachine) -> Facts {
    let name = machine.name_any();
    let cluster = machine.spec.cluster_ref.as_ref();
    let control_planes = cluster.map(|cluster| process.control_planes(&cluster.name));
    let control_planes = approved_others(control_planes.unwrap_or_default(), machine);
    let status = machine.status.as_ref();
    let reclaims = process.reclaims(machine);
    let operations = process.operations();
    let operations = || operations.iter().map(|one| &**one);
    let applied = status.and_then(|status| status.applied_at.as_ref());
    let age =
        |timer, at: Option<_>| at.map_or(Duration::ZERO, |_| age(process, machine, timer, at));
    let request = request(machine, reclaims.iter().map(|one| &**one), operations());
    Facts {
        now: process.now(),
        applied_for: age(Timer::Applied, applied.map(|at| at.0)),
        rivals: approved_others(process.rivals(machine), machine),
        rebooted_on: (request.as_ref()).and_then(|it| rebooted_on(machine, it, operations())),
        is_awaited: request.iter().any(|request| awaits(request, operations())),
        request,
        policy_reboot: policy_reboot(process, machine),
        replaces: replaces(machine, operations()),
        restore_awaits_endpoint: operations().any(|it| awaits_endpoint(it) == Some(&name)),
        cluster: Err(ReadFailure::new(
            Cause::ClusterNotFound,
            "the machine has no cluster",
        )),
        bootstrap_for: Duration::ZERO,
        operation_beside: operation_on(&control_planes, operations().map(|operation| &**operation)),
        control_planes,
        configuration: None,
        reading: Reading::Nothing,
        trial: Trial::default(),
        stopped_for: Duration::ZERO,
        upkeep: None,
        reboot_for: age(Timer::Reboot, reboot_since(machine)),
        tried_for: tried_for(process, machine),
        unsettled: unsettled(process, machine),
        uncompared: None,
        failed_patches: None,
        refused_patches: None,
        servers: None,
        controller_log: ControllerLog::NotNeeded,
        name_servers: NameServers::NotNeeded,
        links: None,
        subnets: None,
        volumes: None,
        volumes_unready_for: Duration::ZERO,
        was_powered_off: has_powered_off(machine, operations().map(|operation| &**operation)),
        edits_end_in: None,
        declared: Count::default(),
        keys: None,
        moved_to: None,
        evidence: None,
        leader: Leader::default(),
        machine: machine.clone(),
    }
}

/// Returns the other machines of the cluster that the gate must see.
pub fn unsettled(process: &impl Process, machine: &TalosMachine) -> Vec<Stored> {
    approved_others(process.unsettled(cluster_of(machine)), machine)
}

fn approved_others(mut found: Vec<Stored>, machine: &TalosMachine) -> Vec<Stored> {
    found.retain(|other| other.is_approved() && other.metadata.name != machine.metadata.name);
    found
}

fn policy_reboot(process: &impl Process, machine: &TalosMachine) -> RebootProgress {
    let name = cluster_of(machine);
    let Some(cluster) = process.cluster(name) else {
        return RebootProgress::None;
    };
    let all = process.operations();
    let all = all.iter().map(|it| &***it);
    let own: Vec<_> = all.filter(|it| it.spec.cluster_ref.name == name).collect();
    reboot_policy::progress(&cluster, &machine.name_any(), &own)
}
