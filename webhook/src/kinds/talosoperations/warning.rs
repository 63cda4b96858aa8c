//! Warnings about valid requests that are probably mistakes [warn-about-likely-mistakes].

use super::{Snapshot, kind_name};
use crate::request::Origin;
use crate::rules::common::short;
use ichor_core::cluster::warnings::PlanWarning;
use ichor_core::git::repeats::Harm;
use ichor_core::operations::{Kind, NodeAction, Request, waits_for};
use ichor_crds::{MachineRole, OperationPhase, RETRY, TalosOperation, YES};

/// Warns about the risks of removing a machine that is not wiped.
pub(super) fn unreachable(snapshot: &Snapshot) -> Option<String> {
    let node = Kind::of(snapshot.facts.created()?).node()?;
    (node.unreachable == Some(true)).then(|| {
        "spec.node.unreachable: power the machine off first, because Kubernetes starts its Pods elsewhere. It is not wiped: its disk still contains the keys of the cluster".to_owned()
    })
}

/// Warns about the reboot of one of two control planes.
pub(super) fn quorum(snapshot: &Snapshot) -> Option<String> {
    let spec = snapshot.facts.created()?;
    let cluster = snapshot.findings.cluster.as_ref()?.found()?;
    let request = Request::of(spec);
    let role = match request {
        Request::RollingReboot(_) | Request::TalosUpgrade(_) => {
            request.kind().target().and_then(|it| it.role)
        }
        Request::Node(NodeAction::Reboot, _) => {
            let candidates = snapshot.findings.candidates.as_ref()?;
            candidates.machines.first()?.spec.role
        }
        _ => return None,
    };
    let has_two = cluster.status.as_ref()?.control_planes == Some(2);
    (has_two && role != Some(MachineRole::Worker)).then(|| PlanWarning::NoQuorum.text())
}

/// Warns that the operation has to wait for another one in the cluster, with the text of record 0067.
pub(super) fn waits(snapshot: &Snapshot) -> Option<String> {
    let spec = snapshot.facts.created()?;
    let mut others = snapshot.findings.operations.iter();
    let other = others.find(|other| waits_for(spec, other))?;
    let name = other.metadata.name.as_deref().unwrap_or_default();
    let (kind, phase) = (kind_name(other.spec.kind), phase(other));
    Some(format!(
        "operation \"{name}\" ({kind}) on this cluster is not finished (phase \"{phase:?}\")"
    ))
}

/// Warns if the snapshot is not listed, or belongs to another cluster.
pub(super) fn snapshot(snapshot: &Snapshot) -> Option<String> {
    let spec = snapshot.facts.spec()?;
    let restore = Request::of(spec).restore()?;
    let backup = snapshot.findings.backup.as_ref()?;
    if backup.spec.cluster_ref != spec.cluster_ref {
        let other = short(&backup.spec.cluster_ref.name);
        return Some(format!(
            "the snapshots of this TalosEtcdBackup belong to cluster {other} and are encrypted with the secrets of that cluster"
        ));
    }
    let mut listed = backup.status.iter().flat_map(|status| &status.snapshots);
    let name = short(&restore.snapshot);
    (!listed.any(|one| ichor_core::backup::is_named(&one.name, &restore.snapshot))).then(|| {
        format!("status.snapshots of the TalosEtcdBackup does not list {name}: the restore pauses if the destination does not have it")
    })
}

/// Warns about a retry annotation in a file that may be applied repeatedly [warn-about-repeated-requests].
pub(super) fn retry(snapshot: &Snapshot) -> Option<String> {
    let facts = &snapshot.facts;
    let created = facts.created().is_some() && facts.annotations.contains_key(RETRY);
    let applied = facts.applied_annotations.contains(RETRY);
    (created || applied).then(|| {
        format!(
            "{RETRY} is set in an applied file, so every apply runs a failed step again. Remove it from the file and use: kubectl annotate talosoperation NAME -n {} {RETRY}=true",
            facts.namespace
        )
    })
}

/// "Any value other than `true` is ignored and left in place" (record 0095, second amendment).
pub(super) fn retry_value(snapshot: &Snapshot) -> Option<String> {
    let facts = &snapshot.facts;
    let value = facts.annotations.get(RETRY).filter(|value| *value != YES)?;
    let changed = facts.old_annotations.get(RETRY) != Some(value);
    changed.then(|| {
        format!(
            "{RETRY}: {} is ignored; only \"{YES}\" starts a retry",
            short(value)
        )
    })
}

/// Warns about a shutdown or a power-off in a file that kubectl may apply again. A script may intend the
/// repeat, so it is not marked as a copy [git-repeats-nothing].
pub(super) fn applied(snapshot: &Snapshot) -> Option<String> {
    let facts = &snapshot.facts;
    let is_outage = Harm::of(facts.created()?.kind) == Some(Harm::Outage);
    (is_outage && facts.origin == Some(Origin::AppliedFile)).then(|| {
        "this request comes from an applied file. If its object is deleted, the next apply runs it again. Remove the file afterwards, or use kubectl create".to_owned()
    })
}

fn phase(operation: &TalosOperation) -> OperationPhase {
    operation
        .status
        .as_ref()
        .map_or_default(|status| status.phase)
}
