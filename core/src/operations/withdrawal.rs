//! Recognises automatic operations, and ends an upgrade that the spec of its cluster no longer asks for.

use super::OperationFacts;
use super::kinds::{Kind, Request, all_steps};
use crate::common::earlier;
use crate::common::version::Minor;
use crate::config::image::Upgrade;
use crate::operations::steps::Purpose;
use ichor_crds::conditions::operation as reason;
use ichor_crds::{
    AUTOMATIC, MachineOperationPhase, MachineOperationStatus, TalosCluster, TalosMachine,
    TalosOperation, UpgradePolicy,
};
use kube::ResourceExt as _;

/// Ends the prefix in the name of an operation to a version on the way to that of the spec.
pub(super) const CATCH_UP: &str = "catch-up-";

/// The result of a withdrawn upgrade.
pub(super) const WITHDRAWN: &str = "the upgrade has stopped, because the TalosCluster no longer asks for it. Machines that are upgraded keep their version";

/// Whether an operation has ended because it was withdrawn. Its phase is `Completed`.
pub fn was_withdrawn(operation: &TalosOperation) -> bool {
    let mut conditions = operation.status.iter().flat_map(|it| &it.conditions);
    conditions.any(|it| it.reason == reason::WITHDRAWN || earlier::is_withdrawal(&it.message))
}

/// Whether Ichor has started the operation by itself.
pub(super) fn is_automatic(operation: &TalosOperation) -> bool {
    Kind::of(&operation.spec).is_rollout() && operation.labels().contains_key(AUTOMATIC)
}

/// Whether the operation ends now: it is unwanted, and no machine is left in the middle of its steps.
pub(super) fn is_withdrawn(snapshot: &OperationFacts, entries: &[MachineOperationStatus]) -> bool {
    let is_idle = entries.iter().all(|it| {
        it.phase != MachineOperationPhase::InProgress || is_unchanged(&snapshot.operation, it)
    });
    // The statuses have only the versions of the kubelets, so nothing would report a control plane that is upgraded in part.
    let has_changed = entries
        .iter()
        .any(|it| it.phase == MachineOperationPhase::Completed);
    let status = snapshot.operation.status.as_ref();
    let may_stop = match status.and_then(|it| it.stage.as_deref()) {
        None | Some("APIs" | "images" | "manifests") => true,
        Some("kube-apiserver") => !has_changed,
        Some(stage) => stage == "kubelet" && has_changed,
    };
    let machines: Vec<_> = snapshot.machines.iter().collect();
    let cluster = snapshot.cluster.as_ref();
    let is_corrected = cluster.is_some_and(|it| is_corrected(&snapshot.operation, it, &machines));
    is_idle && may_stop && (is_corrected || is_unwanted(snapshot))
}

/// Whether an automatic upgrade has failed to get an image, and the specs name another one now. The policy starts a new operation for that,
/// which waits for a maintenance window again.
pub(super) fn is_corrected(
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
            .find(|it| it.metadata.name.as_ref() == Some(name))?;
        let runs = machine.status.as_ref()?.running_image.as_deref()?;
        let upgrade = Upgrade::new(&block.version, None, machine, &cluster.spec).ok()?;
        Some(upgrade.choose(runs).ok()?.image)
    };
    let entries = operation.status.iter().flat_map(|it| &it.machines);
    let mut failed = entries.filter(|it| it.failed == Some(true) && is_unchanged(operation, it));
    is_automatic(operation)
        && failed.any(|entry| match (&entry.image, chosen_now(&entry.name)) {
            (Some(tried), Some(chosen)) => *tried != chosen,
            _ => false,
        })
}

/// Whether the policy has started this upgrade of Talos or Kubernetes, and would not start it now.
pub(super) fn is_unwanted(snapshot: &OperationFacts) -> bool {
    let operation = &snapshot.operation;
    let Some(cluster) = snapshot
        .cluster
        .as_ref()
        .filter(|_| is_automatic(operation))
    else {
        return false;
    };
    let wanted = &cluster.spec;
    let (version, goal) = match Request::of(&operation.spec) {
        Request::TalosUpgrade(block) => (&block.version, &wanted.talos_version),
        Request::KubernetesUpgrade(block) => (&block.version, &wanted.kubernetes_version),
        _ => return false,
    };
    let prefix = operation.metadata.generate_name.as_deref();
    let is_on_the_way =
        prefix.is_some_and(|it| it.ends_with(CATCH_UP)) && Minor::of(version) < Minor::of(goal);
    wanted.upgrade_policy != Some(UpgradePolicy::Automatic) || (version != goal && !is_on_the_way)
}

/// Whether a machine has at most pulled images.
fn is_unchanged(operation: &TalosOperation, entry: &MachineOperationStatus) -> bool {
    let only_prepares = all_steps(&operation.spec)
        .iter()
        .any(|step| entry.step.as_deref() == Some(step.id()) && step.purpose() == Purpose::Prepare);
    only_prepares && entry.cordoned != Some(true)
}
