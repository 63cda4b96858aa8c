//! Rejects a second reclaim of the same UUID or address [one-actor-per-machine]. Two concurrent requests may both pass;
//! the controller's mark for each UUID then decides.

use crate::kinds::machinereclaims::{Snapshot, inspected, matched, typed};
use crate::request::Change;
use crate::review::field::FieldError;
use ichor_core::Parsed;
use ichor_core::common::text::namespace_flag;
use ichor_crds::{MachineReclaim, NodeAddress, is_copied};
use std::sync::Arc;

/// On create, no other unfinished reclaim may have the same address. On confirmation, no other one may be confirmed for
/// the same UUID.
pub(crate) fn one_reclaim_per_machine(snapshot: &Snapshot) -> Vec<FieldError> {
    let others = snapshot.findings.reclaims.iter();
    let mut others =
        others.filter(|other| is_unfinished(other) && name(other) != snapshot.facts.name);
    let namespace = &snapshot.facts.namespace;
    let error = match &snapshot.facts.change {
        Change::Create { spec } => {
            let address = spec.address.parse::<NodeAddress>();
            let taken =
                others.find(|other| address.is_ok() && other.spec.address.parse() == address);
            taken.map(|other| {
                FieldError::duplicate("spec.address", &spec.address, wait(other, namespace))
            })
        }
        Change::Spec { spec, .. } => {
            let uuid = typed(spec);
            let acts = |other: &&Arc<Parsed<MachineReclaim>>| {
                let status = other.status.clone().unwrap_or_default();
                let machine = inspected(&status).filter(|_| matched(&other.spec, &status));
                // If the other reclaim cannot be read completely, its UUID counts as confirmed.
                let machine =
                    machine.or_else(|| typed(&other.spec).filter(|_| !other.is_complete()));
                matches!((uuid, machine), (Some(mine), Some(theirs)) if mine.same_board(theirs))
            };
            let text = spec.confirm_uuid.as_deref().unwrap_or_default();
            let taken = others.find(acts);
            taken.map(|other| {
                FieldError::duplicate("spec.confirmUUID", text, wait(other, namespace))
            })
        }
        Change::Metadata | Change::Delete { .. } => None,
    };
    error.into_iter().collect()
}

/// Whether the reclaim is in progress, or will be. A copy starts nothing [copies-start-nothing].
pub(crate) fn is_unfinished(reclaim: &MachineReclaim) -> bool {
    let status = reclaim.status.as_ref();
    !is_copied(reclaim) && !status.is_some_and(|status| status.phase.is_final())
}

fn name(reclaim: &MachineReclaim) -> &str {
    reclaim.metadata.name.as_deref().unwrap_or_default()
}

fn wait(other: &Parsed<MachineReclaim>, namespace: &str) -> String {
    let name = name(other);
    let flag = namespace_flag(Some(namespace));
    format!(
        "MachineReclaim {name:?} is not finished; continue it with ichor machine reclaim --request {name}{flag}, or delete it with kubectl delete machinereclaim {name} -n {namespace}{}",
        other.note()
    )
}
