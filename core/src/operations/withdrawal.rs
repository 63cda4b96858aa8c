//! Decides when an automatic upgrade is withdrawn, because the specs no longer ask for it.

use super::OperationFacts;
use super::kinds::{Kind, Request, all_steps};
use crate::common::version::Minor;
use crate::config::image::Upgrade;
use crate::operations::steps::Purpose;
use crate::{MachineExt as _, OperationExt as _};
use ichor_crds::{
    AUTOMATIC, EarlyEnd, MachineOperationPhase, MachineOperationStatus, TalosCluster, TalosMachine,
    TalosOperation, UpgradePolicy,
};
use kube::ResourceExt as _;

/// The end of the name prefix of a catch-up upgrade, which installs an intermediate version on the
/// way to the version in the spec.
pub(super) const CATCH_UP: &str = "catch-up-";

/// The result of a withdrawn upgrade.
pub(super) const WITHDRAWN: &str = "the upgrade has stopped, because the TalosCluster no longer asks for it. Machines that are upgraded keep their version";

/// Whether an operation has ended because it was withdrawn. Its phase is `Completed`.
pub fn was_withdrawn(operation: &TalosOperation) -> bool {
    let status = operation.status.as_ref();
    status.is_some_and(|status| status.ended_early == Some(EarlyEnd::Withdrawn))
}

/// Whether the operation is a rollout that a policy has started.
pub(super) fn is_automatic(operation: &TalosOperation) -> bool {
    Kind::of(&operation.spec).is_rollout() && operation.labels().contains_key(AUTOMATIC)
}

/// Whether an automatic upgrade ends now. The specs must have dropped its version or corrected its
/// image. The upgrade must also be at a point where it can stop without leaving a machine or the
/// control plane half upgraded.
pub(super) fn must_withdraw(facts: &OperationFacts, entries: &[MachineOperationStatus]) -> bool {
    let operation = &facts.operation;
    let is_idle = entries.iter().all(|entry| {
        entry.phase != MachineOperationPhase::InProgress || is_unchanged(operation, entry)
    });
    let has_completed_a_machine = entries
        .iter()
        .any(|entry| entry.phase == MachineOperationPhase::Completed);
    // A Kubernetes upgrade must not stop between its first API server and its first kubelet. The
    // statuses only have the versions of the kubelets, so nothing would report that the control
    // plane is partly upgraded.
    let stage = operation
        .status
        .as_ref()
        .and_then(|status| status.stage.as_deref());
    let may_stop = match stage {
        None | Some("APIs" | "images" | "manifests") => true,
        Some("kube-apiserver") => !has_completed_a_machine,
        Some("kubelet") => has_completed_a_machine,
        Some(_) => false,
    };
    let machines: Vec<_> = facts.machines.iter().collect();
    let has_new_image = facts
        .cluster
        .as_ref()
        .is_some_and(|cluster| has_corrected_image(operation, cluster, &machines));
    is_idle && may_stop && (has_new_image || is_unwanted(facts))
}

/// Whether an automatic upgrade has failed to pull an image, and the specs now name a different
/// image. The policy then starts a new operation, which waits for a maintenance window again.
pub(super) fn has_corrected_image(
    operation: &TalosOperation,
    cluster: &TalosCluster,
    machines: &[&TalosMachine],
) -> bool {
    let Request::TalosUpgrade(block) = Request::of(&operation.spec) else {
        return false;
    };
    let chosen_now = |name: &String| {
        let machine = machines
            .iter()
            .find(|machine| machine.metadata.name.as_ref() == Some(name))?;
        let running = machine.running_image()?;
        let upgrade = Upgrade::new(&block.version, None, machine, &cluster.spec).ok()?;
        Some(upgrade.choose(running).ok()?.image)
    };
    let mut failed = operation
        .entries()
        .iter()
        .filter(|entry| entry.failed == Some(true) && is_unchanged(operation, entry));
    is_automatic(operation)
        && failed.any(|entry| match (&entry.image, chosen_now(&entry.name)) {
            (Some(tried), Some(chosen)) => *tried != chosen,
            _ => false,
        })
}

/// Whether the policy has started this upgrade of Talos or Kubernetes, and would not start it now.
pub(super) fn is_unwanted(facts: &OperationFacts) -> bool {
    let operation = &facts.operation;
    if !is_automatic(operation) {
        return false;
    }
    let Some(cluster) = &facts.cluster else {
        return false;
    };
    let wanted = &cluster.spec;
    let (version, goal) = match Request::of(&operation.spec) {
        Request::TalosUpgrade(block) => (&block.version, &wanted.talos_version),
        Request::KubernetesUpgrade(block) => (&block.version, &wanted.kubernetes_version),
        _ => return false,
    };
    let prefix = operation.metadata.generate_name.as_deref();
    let is_on_the_way = prefix.is_some_and(|prefix| prefix.ends_with(CATCH_UP))
        && Minor::of(version) < Minor::of(goal);
    wanted.upgrade_policy != Some(UpgradePolicy::Automatic) || (version != goal && !is_on_the_way)
}

/// Whether the operation has done nothing to a machine yet, except perhaps pull images.
fn is_unchanged(operation: &TalosOperation, entry: &MachineOperationStatus) -> bool {
    let only_prepares = all_steps(&operation.spec)
        .iter()
        .any(|step| entry.step.as_deref() == Some(step.id()) && step.purpose() == Purpose::Prepare);
    only_prepares && entry.cordoned != Some(true)
}
