//! The entries of operations and reclaims, which are their own history.

use super::changes::{change_id, describe, on_machine, sort_by_time};
use super::entry::{Decision, Delivered, Entry, Kind, OnMachine};
use crate::actions::operation::{self, State, about, failure, machine_state, progress, word};
use crate::actions::view::overview::{assess_operation, assess_reclaim};
use ichor_core::OperationExt as _;
use ichor_core::common::requester::{Requester, Stamp, user_name};
use ichor_core::history::{self, change_of_reboot};
use ichor_core::operations::Request;
use ichor_crds::{
    CHANGE_CAUSE, ClusterChange, MachineOperationPhase, MachineOperationStatus, MachineReclaim,
    ReclaimPhase, TalosMachine, TalosOperation, VersionedComponent, is_copied,
};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use std::collections::{BTreeMap, HashMap};

/// Returns the entry of an operation. A copy has none: it was created by a restore or an apply, and
/// has done nothing.
pub(super) fn operation(
    operation: &TalosOperation,
    changes: &[ClusterChange],
    machines: &[TalosMachine],
) -> Option<Entry> {
    let state = State::of(operation);
    if state == State::Copied {
        return None;
    }
    let status = operation.status.as_ref();
    let from_version = status.and_then(|status| status.from_version.clone());
    let to_version = Request::of(&operation.spec).version();
    let title = match (&from_version, to_version) {
        (Some(from), Some(to)) => {
            format!(
                "{} {from} → {to}",
                operation::kind_title(operation.spec.kind)
            )
        }
        (None, _) | (_, None) => operation::title(operation),
    };
    let delivered = delivered_changes(operation, changes);
    let progress = Some(progress(operation)).filter(|text| !text.is_empty());
    Some(Entry {
        level: assess_operation(operation).level,
        progress: progress.filter(|_| state != State::Completed),
        message: failure(operation)
            .or_else(|| operation::message(operation))
            .map(str::to_owned),
        from_version,
        to_version: to_version.map(str::to_owned),
        changes: delivered
            .into_iter()
            .map(|change| Delivered {
                id: change_id(change),
                description: describe(&change.content),
            })
            .collect(),
        machines: machines_of_operation(operation, machines),
        ..request(Kind::Operation, operation, title, word(operation))?
    })
}

/// Returns the changes that the reboots of an operation activate, oldest first.
fn delivered_changes<'a>(
    operation: &TalosOperation,
    changes: &'a [ClusterChange],
) -> Vec<&'a ClusterChange> {
    let delivered: BTreeMap<_, _> = operation
        .entries()
        .iter()
        .filter(|entry| entry.skipped_change.is_none())
        .filter_map(|entry| {
            let time = entry
                .started_at
                .as_ref()
                .map_or(Timestamp::MAX, |time| time.0);
            change_of_reboot(changes, entry.change.as_ref()?, time)
        })
        .map(|change| (change.number, change))
        .collect();
    delivered.into_values().collect()
}

/// Returns what an operation has done to each machine that it has not skipped.
fn machines_of_operation(operation: &TalosOperation, machines: &[TalosMachine]) -> Vec<OnMachine> {
    let request = Request::of(&operation.spec);
    let upgraded = upgraded_machines(operation, machines);
    // The entries of a Kubernetes upgrade are only those of its current stage.
    if let Request::KubernetesUpgrade(_) = request {
        return upgraded;
    }
    let mut from_versions: HashMap<_, _> = upgraded
        .into_iter()
        .map(|machine| (machine.name, machine.from_version))
        .collect();
    let of_entry = |entry: &MachineOperationStatus| OnMachine {
        name: entry.name.clone(),
        hostname: entry.hostname.clone(),
        time: match entry.phase {
            MachineOperationPhase::Stopped => entry.stopped_at.as_ref().map(|time| time.0),
            MachineOperationPhase::Completed => entry.completed_at.as_ref().map(|time| time.0),
            MachineOperationPhase::Pending
            | MachineOperationPhase::InProgress
            | MachineOperationPhase::Held => None,
        },
        state: machine_state(operation, entry).to_owned(),
        from_version: from_versions.remove(&entry.name).flatten(),
    };
    let mut found: Vec<_> = operation
        .entries()
        .iter()
        .filter(|entry| entry.phase != MachineOperationPhase::Held)
        .map(of_entry)
        .collect();
    // An operation on one machine has no entry until it begins.
    if operation.entries().is_empty() {
        let is_subject =
            |machine: &&TalosMachine| about(operation) == machine.metadata.name.as_deref();
        let waiting = machines.iter().filter(is_subject);
        found.extend(waiting.map(|machine| on_machine(machine, None, "waiting")));
    }
    found
}

/// Returns the machines that have got the version of an upgrade since it began.
fn upgraded_machines(operation: &TalosOperation, machines: &[TalosMachine]) -> Vec<OnMachine> {
    let request = Request::of(&operation.spec);
    let component = if let Request::TalosUpgrade(_) = request {
        VersionedComponent::Talos
    } else if let Request::KubernetesUpgrade(_) = request {
        VersionedComponent::Kubelet
    } else {
        return Vec::new();
    };
    let started_at = operation
        .status
        .as_ref()
        .and_then(|it| it.started_at.as_ref());
    let (Some(started_at), Some(version)) = (started_at, request.version()) else {
        return Vec::new();
    };
    let mut upgraded: Vec<_> = machines
        .iter()
        .filter_map(|machine| {
            let change = history::version_changes(machine).iter().find(|change| {
                change.component == component && change.to == version && change.at >= *started_at
            })?;
            Some(OnMachine {
                from_version: Some(change.from.clone()),
                ..on_machine(machine, Some(change.at.0), "done")
            })
        })
        .collect();
    sort_by_time(&mut upgraded);
    upgraded
}

/// Returns the entry of a reclaim, unless it is a copy or belongs to another cluster. The reclaim of
/// a foreign machine belongs to no cluster, and is listed for each.
pub(super) fn reclaim(reclaim: &MachineReclaim, cluster: &str) -> Option<Entry> {
    let status = reclaim.status.clone().unwrap_or_default();
    let inspection = status.inspection.as_ref();
    let named = reclaim
        .spec
        .cluster_ref
        .as_ref()
        .map(|cluster| &cluster.name);
    let former = inspection.and_then(|seen| seen.managed_cluster.as_ref());
    let clusters: Vec<_> = named.into_iter().chain(former).collect();
    let is_elsewhere = !clusters.is_empty() && !clusters.iter().any(|name| *name == cluster);
    if is_elsewhere || (is_copied(reclaim) && !status.phase.is_final()) {
        return None;
    }
    let hostname = inspection.and_then(|seen| seen.hostname.clone());
    let address = &reclaim.spec.address;
    let title = match &hostname {
        Some(hostname) => format!("Reclaim of {hostname} at {address}"),
        None => format!("Reclaim of {address}"),
    };
    let phase = format!("{:?}", status.phase);
    let is_wiped = status.phase == ReclaimPhase::Done;
    let machine = inspection.map(|seen| OnMachine {
        name: seen.identity.uuid.clone(),
        hostname,
        time: status.completed_at.as_ref().map(|time| time.0),
        state: if is_wiped {
            "wiped".to_owned()
        } else {
            phase.clone()
        },
        from_version: None,
    });
    let assessment = assess_reclaim(reclaim);
    Some(Entry {
        level: assessment.level,
        message: Some(assessment.message).filter(|text| !text.is_empty()),
        machines: Vec::from_iter(machine),
        ..request(Kind::Reclaim, reclaim, title, &phase)?
    })
}

/// Returns the entry of a request, with what its metadata say.
fn request(kind: Kind, object: &impl ResourceExt, title: String, outcome: &str) -> Option<Entry> {
    let metadata = object.meta();
    let time = object.creation_timestamp()?.0;
    Some(Entry {
        users: Vec::from_iter(user_name(metadata)),
        author: Requester::of(metadata).map(Requester::in_words),
        cause: object
            .annotations()
            .get(CHANGE_CAUSE)
            .and_then(|note| ichor_core::history::public_note(note)),
        decision: Stamp::of_decision(metadata).map(|stamp| Decision {
            by: stamp.by.to_owned(),
            at: stamp.at,
        }),
        ..Entry::new(kind, object.name_any(), time, title, outcome)
    })
}
