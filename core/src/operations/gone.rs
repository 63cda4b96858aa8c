//! Advises how an operation can go on without a machine that is not at its address.

use super::kinds::{NodeAction, Request};
use super::{Halt, OperationFacts, Wait};
use crate::common::text::namespace_flag;
use crate::talos::membership::ready;
use ichor_crds::conditions::machine::IDENTITY_MISMATCH;
use ichor_crds::conditions::reclaim::{NOT_READY, UNREACHABLE};
use ichor_crds::{MachineOperationStatus, TalosMachine};
use kube::ResourceExt as _;

/// Returns the command that removes a machine without wiping it.
pub fn remove_unreachable_command(machine: &TalosMachine) -> String {
    let flag = namespace_flag(machine.metadata.namespace.as_deref());
    // Admission has checked `spec.hostname`. The name of the Node comes from the machine.
    match (&machine.spec.hostname, &machine.spec.cluster_ref) {
        (Some(hostname), Some(cluster)) => format!(
            "ichor machine remove {hostname} --cluster {} --unreachable{flag}",
            cluster.name
        ),
        (None, _) | (_, None) => format!(
            "ichor machine remove {} --unreachable{flag}",
            machine.name_any()
        ),
    }
}

/// Says how to remove a machine that never responds, and the risks of that.
pub fn remove_if_gone(machine: &TalosMachine) -> String {
    format!(
        "If the machine has moved, correct spec.endpoint. If it is gone, power it off for good, or its Pods may run twice. Its disks keep the keys of the cluster. \
         Only if it is destroyed or stays off, cancel this operation, and remove it without a wipe: {}",
        remove_unreachable_command(machine)
    )
}

/// Adds advice to the wait for a machine that is unreachable, or whose address another machine has.
/// There is no advice once a request is recorded, because the machine is then expected to be away.
pub(super) fn with_remedy(
    facts: &OperationFacts,
    entry: &MachineOperationStatus,
    halt: Halt,
) -> Halt {
    let Halt::Wait(wait) = &halt else {
        return halt;
    };
    let Some(machine) = facts
        .machines
        .iter()
        .find(|machine| machine.name_any() == entry.name)
    else {
        return halt;
    };
    let is_displaced = wait.reason == NOT_READY
        && ready(machine).is_some_and(|ready| ready.reason == IDENTITY_MISMATCH);
    let is_away = is_displaced || wait.reason == UNREACHABLE;
    if !is_away || entry.recorded_request.is_some() {
        return halt;
    }
    let message = match Request::of(&facts.operation.spec) {
        // These requests do not wait for the machine, so the wait has another cause.
        Request::Node(_, node) if node.unreachable == Some(true) => return halt,
        Request::ReplaceControlPlane(block) if block.unreachable == Some(true) => return halt,
        Request::Node(NodeAction::Remove, _) => {
            format!("{}. {}", wait.message, remove_if_gone(machine))
        }
        request if request.kind().skips_held => format!(
            "{}. To skip the machine, set spec.upgradeHold of its TalosMachine",
            wait.message
        ),
        // A restore or a rotation must not get the advice to cancel it halfway.
        request if request.kind().wipes() && request.kind().machine().is_none() => return halt,
        _ => wait.message.clone(),
    };
    let cause = if is_displaced {
        IDENTITY_MISMATCH
    } else {
        wait.cause
    };
    Halt::Wait(Wait::new(wait.reason, message).because(cause))
}
