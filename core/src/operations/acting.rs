//! Tells the reconciler of a machine what requests do to it.

use super::conflicts::{awaits_endpoint, holds_configurations, is_over, may_act_on};
use super::kinds::{Kind, NodeAction, Request};
use super::reboot_policy::is_policy_reboot;
use crate::Parsed;
use crate::machines::Actor;
use crate::reclaim::CompetingReclaim;
use ichor_crds::{MachineOperationPhase, MachineReclaim, TalosMachine, TalosOperation};
use kube::ResourceExt;

/// Whether a machine replaces another control plane of its cluster, and joins before that one leaves.
pub fn replaces<'a>(
    machine: &TalosMachine,
    operations: impl IntoIterator<Item = &'a Parsed<TalosOperation>>,
) -> bool {
    let name = machine.name_any();
    operations.into_iter().any(|operation| {
        let block = Kind::of(&operation.spec).replacement();
        let is_for_it =
            block.is_some_and(|it| it.replacement == name && it.unreachable != Some(true));
        is_for_it && !is_over(operation)
    })
}

/// Finds the request that acts on a machine [one-actor-per-machine]. The caller passes the reclaims for its UUID and addresses.
pub fn actor<'a>(
    machine: &TalosMachine,
    reclaims: impl IntoIterator<Item = &'a Parsed<MachineReclaim>>,
    operations: impl IntoIterator<Item = &'a Parsed<TalosOperation>>,
) -> Option<Actor> {
    let name = machine.name_any();
    let mut reclaims = reclaims.into_iter();
    let reclaim = reclaims.find(|one| CompetingReclaim::of(one).active);
    let reclaim = reclaim.map(|one| Actor::Reclaim(one.name_any()));
    let cluster = machine.spec.cluster_ref.as_ref();
    let acting = operations.into_iter().filter(|one| {
        cluster == Some(&one.spec.cluster_ref)
            && match awaits_endpoint(one) {
                Some(restored) => restored != name,
                None => may_act_on(one, &name) || holds_configurations(one),
            }
    });
    // The reboot policy gives way to every other request.
    let operation = acting.min_by_key(|one| is_policy_reboot(one));
    reclaim.or_else(|| operation.map(|one| Actor::Operation(one.name_any())))
}

/// Returns the boot on which `actor` has recorded the reboot of a machine.
pub fn rebooted_on<'a>(
    machine: &TalosMachine,
    actor: &Actor,
    operations: impl IntoIterator<Item = &'a Parsed<TalosOperation>>,
) -> Option<String> {
    let Actor::Operation(name) = actor else {
        return None;
    };
    let operation = operations.into_iter().find(|it| it.name_any() == *name)?;
    let mut entries = operation.status.as_ref()?.machines.iter();
    let entry = entries.find(|it| it.name == machine.name_any())?;
    let is_reboot = entry.recorded_request.as_deref() == Some("Reboot");
    entry.boot_id.clone().filter(|_| is_reboot)
}

/// Whether `actor` still expects its machine to return. Until it fails, a silent machine may only be rebooting.
pub fn awaits<'a>(
    actor: &Actor,
    operations: impl IntoIterator<Item = &'a Parsed<TalosOperation>>,
) -> bool {
    let Actor::Operation(name) = actor else {
        return true;
    };
    let operation = operations
        .into_iter()
        .find(|operation| operation.metadata.name.as_ref() == Some(name));
    operation
        .and_then(|operation| operation.status.as_ref()?.failure_reason.as_ref())
        .is_none()
}

/// Whether a completed power-off has ended the boot on which a machine was seen last [off-on-purpose]. One of a release up to 0.5.0 lacks
/// `warned`, and does not count: an upgrade that waits for that machine would start with the upgrade of Ichor.
pub fn has_powered_off<'a>(
    machine: &TalosMachine,
    operations: impl IntoIterator<Item = &'a TalosOperation>,
) -> bool {
    let boot = machine
        .status
        .as_ref()
        .and_then(|status| status.boot_id.as_ref());
    let power_offs = operations.into_iter().filter(|operation| {
        matches!(
            Request::of(&operation.spec),
            Request::Node(NodeAction::PowerOff, _)
        )
    });
    let mut entries = power_offs
        .flat_map(|operation| &operation.status)
        .flat_map(|status| &status.machines);
    boot.is_some()
        && entries.any(|entry| {
            entry.phase == MachineOperationPhase::Stopped
                && entry.warned == Some(true)
                && entry.boot_id.as_ref() == boot
                && entry.name == machine.name_any()
        })
}
