//! Determines the stage of a shutdown, and which machines to look at.

use super::deadline::{has_stopped_all_since, is_incomplete};
use crate::operations::{OperationFacts, Request, Settings};
use ichor_crds::{
    MachineOperationPhase, MachineOperationStatus, MachineRole, OperationPhase, TalosMachine,
    TalosOperation, TalosOperationStatus, is_copied, node_name,
};
use kube::ResourceExt;

/// Maximum number of workers that are asked in one step. Otherwise, the first readings would be too old when the last machine was read.
const WORKERS: usize = 64;

/// Which machines to look at.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Visit {
    /// None.
    Nothing,
    /// Read machines, under the disruption lock, on the connections that will carry the requests.
    Ask {
        /// Names of the machines.
        machines: Vec<String>,
        /// Names of those that were asked before. Check first what answers at their addresses.
        asked: Vec<String>,
        /// Names of those that are asked in the last stage, and whose boots are not known yet.
        later: Vec<String>,
    },
    /// Check what answers at the addresses of these machines.
    Watch {
        /// Names of the machines.
        machines: Vec<String>,
        /// Whether the workers have exceeded their time, and the budgets have to be read.
        is_late: bool,
    },
}

/// Determines which machines to look at. Workers come first, and all others only when no worker runs any more.
pub fn visit(snapshot: &OperationFacts, settings: &Settings) -> Visit {
    let operation = &snapshot.operation;
    if snapshot.superseded_by.is_some() {
        return Visit::Nothing;
    }
    let phase = |machine: &TalosMachine| recorded(operation, machine).map(|it| it.phase);
    if is_shut_down(operation) {
        let is_back = |machine: &TalosMachine| {
            let phase = phase(machine);
            phase.is_none() || phase == Some(MachineOperationPhase::Completed)
        };
        return Visit::Watch {
            machines: names(snapshot, |machine| !is_back(machine)),
            is_late: false,
        };
    }
    let is_worker = |machine: &TalosMachine| !stops_in_last_stage(snapshot, machine);
    let is_deleted = operation.metadata.deletion_timestamp.is_some();
    let may_ask = operation.spec.paused != Some(true) && !is_deleted;
    let was_asked = |it: &TalosMachine| {
        let entry = recorded(operation, it);
        entry.is_some_and(|entry| entry.boot_id.is_some())
    };
    let ask = |machines: Vec<String>, later: Vec<String>| Visit::Ask {
        machines,
        asked: names(snapshot, was_asked),
        later,
    };
    let mut workers = names(snapshot, |it| is_worker(it) && phase(it).is_none());
    workers.truncate(WORKERS);
    if may_ask && !workers.is_empty() {
        let is_known = |it: &TalosMachine| {
            let entry = entry(operation, it);
            entry.is_some_and(|it| {
                it.boot_id.is_some() || it.phase != MachineOperationPhase::Pending
            })
        };
        let later = names(snapshot, |it| !is_worker(it) && !is_known(it));
        return ask(workers, later);
    }
    let stops = |it: &TalosMachine| phase(it) == Some(MachineOperationPhase::InProgress);
    let machines = names(snapshot, |it| is_worker(it) && stops(it));
    if !machines.is_empty() {
        return Visit::Watch {
            machines,
            is_late: snapshot.waited() >= settings.workers,
        };
    }
    if may_ask {
        let rest = names(snapshot, |it| !is_worker(it) && phase(it).is_none());
        ask(rest, Vec::new())
    } else {
        Visit::Nothing
    }
}

/// Whether `other` is a shutdown of the same cluster that has begun since a person asked for this one, which has not begun. If this one began when
/// the other one is completed, it would power off a cluster that has just started [shut-down-once]. One with a deadline gives way only to
/// a shutdown that has reached its last stage since then.
pub fn is_superseded(operation: &TalosOperation, other: &TalosOperation) -> bool {
    let (status, theirs) = (operation.status.as_ref(), other.status.as_ref());
    let has_begun = |status: Option<&TalosOperationStatus>| {
        status.is_some_and(|status| !status.machines.is_empty())
    };
    let retried = status.and_then(|status| status.last_retry.as_ref());
    let asked = retried.or(operation.metadata.creation_timestamp.as_ref());
    let completed = theirs.and_then(|status| status.completed_at.as_ref());
    let is_past = completed
        .zip(asked)
        .is_some_and(|(completed, asked)| completed.0 <= asked.0);
    let gives_way = if Request::of(&operation.spec).has_deadline() {
        asked.is_some_and(|asked| has_stopped_all_since(other, asked.0))
    } else {
        // One with a deadline notes boots before its first record, and may still be withdrawn then.
        let mut entries = theirs.into_iter().flat_map(|status| &status.machines);
        let is_committed = if Request::of(&other.spec).has_deadline() {
            is_incomplete(other) || entries.any(|entry| entry.recorded_at.is_some())
        } else {
            has_begun(theirs)
        };
        is_committed && !has_begun(status) && !is_past
    };
    Request::of(&other.spec).is_shutdown()
        && other.spec.cluster_ref == operation.spec.cluster_ref
        && other.metadata.uid != operation.metadata.uid
        && !is_copied(other)
        && gives_way
}

/// "Only approved machines are stopped", whatever their upgrade holds say.
fn names(snapshot: &OperationFacts, keep: impl Fn(&TalosMachine) -> bool) -> Vec<String> {
    let approved = snapshot.machines.iter().filter(|it| it.is_approved());
    let mut names: Vec<String> = approved
        .filter(|it| keep(it))
        .map(ResourceExt::name_any)
        .collect();
    names.sort_unstable();
    names
}

/// Returns the entry of a machine if its request is recorded, or if it did not answer at the first look.
pub(super) fn recorded<'a>(
    operation: &'a TalosOperation,
    machine: &TalosMachine,
) -> Option<&'a MachineOperationStatus> {
    entry(operation, machine).filter(|it| it.recorded_at.is_some())
}

/// Returns the entry of a machine.
pub(super) fn entry<'a>(
    operation: &'a TalosOperation,
    machine: &TalosMachine,
) -> Option<&'a MachineOperationStatus> {
    let name = machine.metadata.name.as_ref()?;
    let mut machines = operation.status.as_ref()?.machines.iter();
    machines.find(|it| it.name == *name)
}

/// Whether every machine was asked.
pub(super) fn is_shut_down(operation: &TalosOperation) -> bool {
    let status = operation.status.as_ref();
    status.is_some_and(|status| status.phase == OperationPhase::ShutDown)
}

/// "every control plane, then the controller's own node last".
pub(super) fn stops_in_last_stage(snapshot: &OperationFacts, machine: &TalosMachine) -> bool {
    machine.spec.role != Some(MachineRole::Worker) || is_own(snapshot, machine)
}

/// Whether this process runs on the machine. A machine of another cluster may have the same name. The host name may be a full domain name, and a
/// patch may have changed the name of the Node.
pub(super) fn is_own(snapshot: &OperationFacts, machine: &TalosMachine) -> bool {
    let hostname = machine.spec.hostname.as_deref().and_then(node_name);
    let status = machine.status.as_ref();
    let registered = status.and_then(|status| status.node_name.clone());
    let own = snapshot.own_node.as_ref();
    let has_name = own.is_some() && (own == hostname.as_ref() || own == registered.as_ref());
    snapshot.is_own_cluster && has_name
}
