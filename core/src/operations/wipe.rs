//! Determines how far an operation has come with its wipe, and so what a resume would do [dedicated-verbs].

use super::kinds::{Class, Kind, all_steps, stage_titles};
use super::steps::{Purpose, Step};
use ichor_crds::{
    MachineOperationPhase, MachineOperationStatus, TalosOperation, TalosOperationSpec,
};

/// Whether a resume at this stage needs the verb `wipe`. After their first destructive stages, a restore and a rotation only finish a repair,
/// so any operator may resume them. The policy `ichor-wipe` repeats this.
pub fn guards_resume(spec: &TalosOperationSpec, stage: Option<&str>) -> bool {
    let kind = Kind::of(spec);
    let stages = stage_titles(spec).into_iter().map(|(name, _)| name);
    let mut later = stages
        .skip_while(|name| Some(name) != kind.destructive_stages.last())
        .skip(1);
    kind.wipes() && !later.any(|name| Some(name) == stage)
}

/// Whether an operation wipes something, and has not sent its first call for that. A cancellation then loses nothing.
pub fn is_ahead(operation: &TalosOperation) -> bool {
    let kind = Kind::of(&operation.spec);
    let stage = stage_of(operation);
    if !guards_resume(&operation.spec, stage) {
        return false;
    }
    // A refused reset takes its record back, but the member has left etcd by then.
    let has_call = entries(operation).any(|entry| {
        entry.recorded_request.is_some()
            || entry.etcd_member_id.is_some()
            || is_finished(operation, entry)
    });
    match kind
        .destructive_stages
        .iter()
        .position(|name| Some(*name) == stage)
    {
        None if kind.machine().is_none() => true,
        None | Some(0) => !has_call,
        Some(_) => false,
    }
}

/// Whether the pause of its machine or cluster stops an operation in the middle of its steps. That
/// is so for a reset, a removal or a replacement that has destroyed nothing yet.
pub fn stops_for_pause(operation: &TalosOperation) -> bool {
    Kind::of(&operation.spec).machine().is_some() && is_ahead(operation)
}

/// Says what a resume destroys, such as `wipe machine worker-7`. Hidden characters are not escaped.
pub fn of_resume(operation: &TalosOperation) -> Option<String> {
    let spec = &operation.spec;
    if !guards_resume(spec, stage_of(operation)) {
        return None;
    }
    let kind = Kind::of(spec);
    let cluster = &spec.cluster_ref.name;
    let typed = kind.node().map(|node| node.name.as_str());
    let Some(name) = typed.or(kind.machine()) else {
        return Some(if kind.class == Class::Restore {
            format!("wipe etcd and the local volumes on all control planes of cluster {cluster}")
        } else {
            format!("replace the CAs of cluster {cluster}")
        });
    };
    let entry = entries(operation).next();
    if entry.is_some_and(|entry| is_finished(operation, entry)) {
        return None;
    }
    let name = entry
        .and_then(|entry| entry.hostname.as_deref())
        .unwrap_or(name);
    Some(if all_steps(spec).contains(&Step::Reset) {
        format!("wipe machine {name} with its local volumes")
    } else {
        format!("remove machine {name} from cluster {cluster}")
    })
}

fn stage_of(operation: &TalosOperation) -> Option<&str> {
    operation.status.as_ref()?.stage.as_deref()
}

/// Returns the entries of the machines that are wiped. The new machine of a replacement is none of them.
fn entries(operation: &TalosOperation) -> impl Iterator<Item = &MachineOperationStatus> {
    let named = Kind::of(&operation.spec).machine();
    let all = operation.status.iter().flat_map(|status| &status.machines);
    all.filter(move |entry| named.is_none_or(|name| entry.name == name))
}

/// Whether at most the clean-up is left for a machine.
fn is_finished(operation: &TalosOperation, entry: &MachineOperationStatus) -> bool {
    entry.phase == MachineOperationPhase::Completed
        || all_steps(&operation.spec).iter().any(|step| {
            step.purpose() == Purpose::CleanUp && entry.step.as_deref() == Some(step.id())
        })
}
