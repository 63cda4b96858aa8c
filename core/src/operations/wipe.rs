//! Determines how far the wipe of an operation has progressed, and what a resume would destroy
//! [dedicated-verbs].

use super::kinds::{Class, Kind, all_steps, stage_titles};
use super::steps::{Purpose, Step};
use crate::OperationExt as _;
use ichor_crds::{
    MachineOperationPhase, MachineOperationStatus, TalosOperation, TalosOperationSpec,
};

/// Whether a resume at this stage requires the RBAC verb `wipe`.
///
/// Once a restore or a rotation is past its destructive stages, it only finishes a repair, so any
/// operator may resume it. The admission policy `ichor-wipe` implements the same rule.
pub fn guards_resume(spec: &TalosOperationSpec, stage: Option<&str>) -> bool {
    let kind = Kind::of(spec);
    // Whether `stage` comes after the last destructive stage.
    let is_past_destruction = stage_titles(spec)
        .into_iter()
        .map(|(name, _)| name)
        .skip_while(|name| Some(name) != kind.destructive_stages.last())
        .skip(1)
        .any(|name| Some(name) == stage);
    kind.wipes() && !is_past_destruction
}

/// Whether an operation will wipe something, but has not made its first destructive call yet. Until
/// then, it can be cancelled without any loss.
pub(crate) fn is_yet_to_begin(operation: &TalosOperation) -> bool {
    let kind = Kind::of(&operation.spec);
    let stage = stage_of(operation);
    if !guards_resume(&operation.spec, stage) {
        return false;
    }
    // If Talos refuses a reset, `recorded_request` is cleared. But the member has already left etcd
    // by then, which `etcd_member_id` still shows.
    let has_made_destructive_call = wiped_entries(operation).any(|entry| {
        entry.recorded_request.is_some()
            || entry.etcd_member_id.is_some()
            || is_finished(operation, entry)
    });
    let destructive_stage_index = kind
        .destructive_stages
        .iter()
        .position(|name| Some(*name) == stage);
    match destructive_stage_index {
        // A restore or a rotation has not reached its first destructive stage.
        None if kind.machine().is_none() => true,
        // The operation is on one machine, or in its first destructive stage.
        None | Some(0) => !has_made_destructive_call,
        // An earlier stage has already destroyed something.
        Some(_) => false,
    }
}

/// Whether the pause of its machine or cluster stops an operation in the middle of its steps. That
/// is so for a reset, a removal or a replacement that has destroyed nothing yet.
pub fn stops_for_pause(operation: &TalosOperation) -> bool {
    Kind::of(&operation.spec).machine().is_some() && is_yet_to_begin(operation)
}

/// Describes what a resume would destroy, such as `wipe machine worker-7`. Control characters in
/// names are not escaped.
pub fn effect_of_resume(operation: &TalosOperation) -> Option<String> {
    let spec = &operation.spec;
    if !guards_resume(spec, stage_of(operation)) {
        return None;
    }
    let kind = Kind::of(spec);
    let cluster = &spec.cluster_ref.name;
    let requested_name = kind.node().map(|node| node.name.as_str());
    let Some(name) = requested_name.or(kind.machine()) else {
        return Some(if kind.class == Class::Restore {
            format!("wipe etcd and the local volumes on all control planes of cluster {cluster}")
        } else {
            format!("replace the CAs of cluster {cluster}")
        });
    };
    let entry = wiped_entries(operation).next();
    if entry.is_some_and(|entry| is_finished(operation, entry)) {
        return None;
    }
    let name = entry
        .and_then(|entry| entry.hostname.as_deref())
        .or(operation.replaced_hostname())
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

/// Returns the entries of the machines that the operation wipes. This excludes the new machine of a
/// replacement.
fn wiped_entries(operation: &TalosOperation) -> impl Iterator<Item = &MachineOperationStatus> {
    let named = Kind::of(&operation.spec).machine();
    operation
        .entries()
        .iter()
        .filter(move |entry| named.is_none_or(|name| entry.name == name))
}

/// Whether at most the clean-up is left for a machine.
fn is_finished(operation: &TalosOperation, entry: &MachineOperationStatus) -> bool {
    entry.phase == MachineOperationPhase::Completed
        || all_steps(&operation.spec).iter().any(|step| {
            step.purpose() == Purpose::CleanUp && entry.step.as_deref() == Some(step.id())
        })
}
