//! Collects what the stores know about a machine.

use super::memory::Timer;
use super::process::{Process, cluster_of};
use super::timers::{age, tried_for};
use crate::machines::{
    Ages, Declarations, ExtraChecks, Facts, Leader, Others, Reading, Requests, Stored, Trial,
    reboot_since,
};
use crate::operations::acting::{actor, awaits, has_powered_off, rebooted_on, replaces};
use crate::operations::awaits_endpoint;
use crate::operations::beside::operation_on;
use crate::operations::reboot_policy::{self, RebootProgress};
use crate::talos::calls::{Cause, ReadFailure};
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
    let actor = actor(machine, reclaims.iter().map(|one| &**one), operations());
    let now = process.now();
    let ages = Ages {
        applied: age(Timer::Applied, applied.map(|at| at.0)),
        reboot: age(Timer::Reboot, reboot_since(machine)),
        tried: tried_for(process, machine),
        ..Ages::default()
    };
    let requests = Requests {
        is_awaited: actor.iter().any(|actor| awaits(actor, operations())),
        rebooted_on: actor
            .as_ref()
            .and_then(|actor| rebooted_on(machine, actor, operations())),
        actor,
        was_powered_off: has_powered_off(machine, operations().map(|operation| &**operation)),
        policy_reboot: policy_reboot(process, machine),
        replaces: replaces(machine, operations()),
        restore_awaits_endpoint: operations()
            .any(|operation| awaits_endpoint(operation) == Some(&name)),
        operation_beside: operation_on(&control_planes, operations().map(|operation| &**operation)),
    };
    Facts {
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
            unsettled: unsettled(process, machine),
        },
        requests,
        leader: Leader::default(),
        reading: Reading::Nothing,
        moved_to: None,
        checks: ExtraChecks::default(),
        upkeep: None,
        trial: Trial::default(),
        ages,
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
