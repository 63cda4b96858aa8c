//! Decides which upgrade follows from the specs of a cluster with `upgradePolicy: automatic`.
//!
//! A goal is a version with its installer image. The status of the cluster keeps each goal for which an operation was started, or that needed
//! none, for as long as the specs have it. So only a change of the specs starts an operation.

use super::Snapshot;
use super::kinds::{hold, talos_goal};
use crate::operation::is_over;
use crate::text::{hash, namespace_flag};
use crate::version::{Minor, is_older};
use ichor_crds::{
    AUTOMATIC, AutomaticUpgrade, KubernetesUpgrade, MachineOperationPhase, MachineOperationStatus,
    OperationKind, TalosCluster, TalosMachine, TalosOperation, TalosOperationSpec, TalosUpgrade,
    UpgradePolicy, YES,
};
use ichor_machineconfig::without_variant;
use kube::ResourceExt as _;
use std::collections::BTreeMap;

/// Maximum number of skipped machines in a record.
const HELD_MAX: usize = 64;

/// What the policy does now.
#[derive(Debug, Default)]
pub struct Decision {
    /// The operation to create. If it exists already, a process was killed before it wrote the status.
    pub start: Option<TalosOperation>,
    /// The goals for the status, once the operation exists.
    pub handled: Vec<AutomaticUpgrade>,
    /// Why machines differ from the specs, or what is done about it.
    pub note: Option<String>,
}

/// What the specs ask of the machines, for Talos or Kubernetes.
struct Wish<'a> {
    spec: TalosOperationSpec,
    /// The machines that do not run each goal.
    goals: BTreeMap<String, Vec<&'a TalosMachine>>,
    is_downgrade: bool,
    /// Whether the target works with what the machines run of the other one.
    is_compatible: bool,
}

/// Decides for a cluster with these machines and operations.
pub fn decide(
    cluster: &TalosCluster,
    machines: &[&TalosMachine],
    operations: &[&TalosOperation],
) -> Decision {
    if cluster.spec.upgrade_policy != Some(UpgradePolicy::Automatic) {
        return Decision::default();
    }
    let mut handled = cluster
        .status
        .as_ref()
        .map(|it| it.automatic_upgrades.clone())
        .unwrap_or_default();
    let joined = machines
        .iter()
        .copied()
        .filter(|it| it.is_approved() && talos(it).is_some());
    let joined: Vec<_> = joined.collect();
    if joined.is_empty() {
        return Decision {
            handled,
            ..Decision::default()
        };
    }
    let mut wishes = [
        for_talos(cluster, &joined),
        for_kubernetes(cluster, &joined),
    ];
    // After a restore, a machine has no version until it is read again.
    let asked = all_handled(cluster, machines).unwrap_or_default();
    handled.retain(|it| asked.iter().any(|asked| asked.goal == it.goal));
    for (goal, left) in wishes.iter().flat_map(|it| &it.goals) {
        if left.is_empty() && handled.iter().all(|it| it.goal != *goal) {
            handled.push(record(goal, None));
        }
    }
    remember(&mut handled, &wishes, operations);
    let mut outdated = wishes.iter().flat_map(|it| it.goals.values()).flatten();
    let on_hold = outdated.find(|it| hold(it).is_some()).map(|it| {
        let name = it.spec.hostname.clone().unwrap_or_else(|| it.name_any());
        format!("the upgrade policy skips machines with spec.upgradeHold, such as {name}")
    });
    for left in wishes.iter_mut().flat_map(|it| it.goals.values_mut()) {
        left.retain(|it| hold(it).is_none());
    }
    let mut open = wishes
        .iter()
        .filter(|it| it.goals.values().any(|left| !left.is_empty()));
    let next = open.clone().find(|it| it.is_compatible && !it.is_downgrade);
    let unfinished = operations.iter().find(|it| !is_over(it));
    let (mut start, flag) = (None, namespace_flag(cluster.metadata.namespace.as_deref()));
    let note = match (next, unfinished) {
        (None, _) => open.next().map(|wish| {
            let why = if wish.is_downgrade {
                "never downgrades"
            } else {
                "waits, because Talos and Kubernetes would not be compatible"
            };
            format!("the upgrade policy {why}")
        }),
        (Some(_), Some(other)) => Some(format!(
            "an operation is not finished (ichor operation show {}{flag})",
            other.name_any()
        )),
        (Some(wish), None) if !is_new(wish, &handled) => Some(
            "the upgrade policy has handled these versions before, and does not start again; use ichor upgrade"
                .to_owned(),
        ),
        (Some(_), None) if cluster.spec.paused == Some(true) => {
            Some("the upgrade policy waits, because spec.paused is set".to_owned())
        }
        (Some(wish), None) => {
            let operation = operation(cluster, wish, &handled);
            handled.retain(|it| !wish.goals.contains_key(&it.goal));
            let name = operation.name_any();
            handled.extend(
                wish.goals
                    .keys()
                    .map(|goal| record(goal, Some(name.clone()))),
            );
            start = Some(operation);
            Some(format!(
                "an operation is not finished (ichor operation show {name}{flag})"
            ))
        }
    };
    Decision {
        start,
        handled,
        note: note.or(on_hold),
    }
}

/// Returns a record for each goal in the specs; `None` without the policy.
pub(crate) fn all_handled(
    cluster: &TalosCluster,
    machines: &[&TalosMachine],
) -> Option<Vec<AutomaticUpgrade>> {
    let approved: Vec<_> = machines
        .iter()
        .copied()
        .filter(|it| it.is_approved())
        .collect();
    let wishes = [
        for_talos(cluster, &approved),
        for_kubernetes(cluster, &approved),
    ];
    let goals = wishes.iter().flat_map(|it| it.goals.keys());
    (cluster.spec.upgrade_policy == Some(UpgradePolicy::Automatic))
        .then(|| goals.map(|goal| record(goal, None)).collect())
}

fn record(goal: &str, operation: Option<String>) -> AutomaticUpgrade {
    let (goal, held) = (goal.to_owned(), Vec::new());
    AutomaticUpgrade {
        goal,
        operation,
        held,
    }
}

/// Updates the records from the operations. The process that has created one may not have written the status.
fn remember(
    handled: &mut Vec<AutomaticUpgrade>,
    wishes: &[Wish<'_>],
    operations: &[&TalosOperation],
) {
    for operation in operations.iter().filter(|it| is_automatic(it)) {
        let name = &operation.metadata.name;
        if !is_over(operation) && handled.iter().all(|it| it.operation != *name) {
            let wishes = wishes
                .iter()
                .filter(|it| asks_for(&it.spec, &operation.spec));
            for goal in wishes.flat_map(|it| it.goals.keys()) {
                handled.retain(|it| it.goal != *goal);
                handled.push(record(goal, name.clone()));
            }
        }
        let entries = operation.status.iter().flat_map(|it| &it.machines);
        let held =
            entries.filter(|it| it.phase == MachineOperationPhase::Held && is_over(operation));
        for record in handled.iter_mut().filter(|it| it.operation == *name) {
            record.held = held
                .clone()
                .take(HELD_MAX)
                .map(|it| it.name.clone())
                .collect();
        }
    }
}

/// Whether a machine needs a goal that was not handled, or was on hold then.
fn is_new(wish: &Wish<'_>, handled: &[AutomaticUpgrade]) -> bool {
    wish.goals.iter().any(|(goal, left)| {
        let record = handled.iter().find(|it| it.goal == *goal);
        left.iter()
            .any(|machine| record.is_none_or(|it| it.held.contains(&machine.name_any())))
    })
}

/// Its name follows from what was known, so that two processes cannot create two.
fn operation(
    cluster: &TalosCluster,
    wish: &Wish<'_>,
    handled: &[AutomaticUpgrade],
) -> TalosOperation {
    let prefix = if wish.spec.kind == OperationKind::TalosUpgrade {
        "talos-upgrade-"
    } else {
        "kubernetes-upgrade-"
    };
    let left: BTreeMap<_, _> = wish
        .goals
        .values()
        .flatten()
        .map(|it| (&it.metadata.name, it.metadata.generation))
        .collect();
    let id = short_hash(&format!(
        "{:?} {:?} {handled:?} {left:?}",
        cluster.metadata.uid, cluster.metadata.generation
    ));
    let mut operation = TalosOperation::new(&format!("{prefix}{id}"), wish.spec.clone());
    // Only then is it deleted after `--operation-history`.
    operation.metadata.generate_name = Some(prefix.to_owned());
    operation
        .labels_mut()
        .insert(AUTOMATIC.to_owned(), YES.to_owned());
    operation
}

fn for_talos<'a>(cluster: &TalosCluster, machines: &[&'a TalosMachine]) -> Wish<'a> {
    let version = &cluster.spec.talos_version;
    let block = TalosUpgrade {
        version: version.clone(),
        ..TalosUpgrade::default()
    };
    let mut goals: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for machine in machines {
        let upgrade = talos_goal(&block, cluster, machine);
        let runs = machine
            .status
            .as_ref()
            .and_then(|it| it.running_image.as_deref());
        let is_reached = match (&upgrade, runs) {
            (Ok(upgrade), Some(runs)) => {
                upgrade.is_reached(talos(machine).unwrap_or_default(), runs)
            }
            _ => talos(machine) == Some(version),
        };
        let image = upgrade
            .map_or_else(Some, |it| it.image)
            .map(|it| format!(" {}", short_hash(&it)));
        let left = goals
            .entry(format!("Talos {version}{}", image.unwrap_or_default()))
            .or_default();
        left.extend((!is_reached).then_some(*machine));
    }
    let mut spec = TalosOperationSpec::new(&cluster.name_any(), OperationKind::TalosUpgrade);
    spec.talos_upgrade = Some(block);
    let mut free = machines.iter().filter(|it| hold(it).is_none());
    Wish {
        spec,
        goals,
        is_downgrade: free
            .clone()
            .filter_map(|it| talos(it))
            .any(|it| is_older(version, it)),
        is_compatible: free.all(|it| works(Some(version), kubernetes(it))),
    }
}

fn for_kubernetes<'a>(cluster: &TalosCluster, machines: &[&'a TalosMachine]) -> Wish<'a> {
    let version = &cluster.spec.kubernetes_version;
    let left = machines
        .iter()
        .copied()
        .filter(|it| kubernetes(it).is_some_and(|it| it != version));
    let mut spec = TalosOperationSpec::new(&cluster.name_any(), OperationKind::KubernetesUpgrade);
    spec.kubernetes_upgrade = Some(KubernetesUpgrade {
        version: version.clone(),
        max_unavailable: None,
    });
    let mut free = machines.iter().filter(|it| hold(it).is_none());
    Wish {
        spec,
        goals: [(format!("Kubernetes {version}"), left.collect())].into(),
        is_downgrade: free
            .clone()
            .filter_map(|it| kubernetes(it))
            .any(|it| is_older(version, it)),
        is_compatible: free.all(|it| works(talos(it), Some(version))),
    }
}

fn works(talos: Option<&str>, kubernetes: Option<&str>) -> bool {
    let both = talos
        .and_then(Minor::of)
        .zip(kubernetes.and_then(Minor::of));
    both.is_none_or(|(talos, kubernetes)| talos.runs(kubernetes))
}

/// A machine that has not joined its cluster reports the version that it has booted.
fn talos(machine: &TalosMachine) -> Option<&str> {
    let status = machine
        .status
        .as_ref()
        .filter(|it| it.node_name.is_some() && it.stage.as_deref() != Some("maintenance"))?;
    status.talos_version.as_deref()
}

fn kubernetes(machine: &TalosMachine) -> Option<&str> {
    machine
        .status
        .as_ref()?
        .kubernetes_version
        .as_deref()
        .map(without_variant)
}

fn short_hash(text: &str) -> String {
    hash(text).chars().rev().take(8).collect()
}

fn asks_for(wish: &TalosOperationSpec, started: &TalosOperationSpec) -> bool {
    wish.talos_upgrade == started.talos_upgrade
        && wish.kubernetes_upgrade == started.kubernetes_upgrade
}

/// Whether Ichor has started the operation by itself.
pub(super) fn is_automatic(operation: &TalosOperation) -> bool {
    operation.spec.is_rollout() && operation.labels().contains_key(AUTOMATIC)
}

/// Whether the cluster no longer asks for an automatic upgrade, and no machine is in progress.
pub(super) fn is_withdrawn(snapshot: &Snapshot, entries: &[MachineOperationStatus]) -> bool {
    let Some(cluster) = snapshot.cluster.as_ref().filter(|_| {
        is_automatic(&snapshot.operation) && snapshot.operation.spec.cilium_upgrade.is_none()
    }) else {
        return false;
    };
    let (spec, wanted) = (&snapshot.operation.spec, &cluster.spec);
    let is_wanted = spec
        .talos_upgrade
        .as_ref()
        .is_some_and(|it| it.version == wanted.talos_version)
        || spec
            .kubernetes_upgrade
            .as_ref()
            .is_some_and(|it| it.version == wanted.kubernetes_version);
    let is_idle = entries
        .iter()
        .all(|it| it.phase != MachineOperationPhase::InProgress);
    // The statuses have only the versions of the kubelets, so nothing would report a control plane that is upgraded in part.
    let has_changed = entries
        .iter()
        .any(|it| it.phase == MachineOperationPhase::Completed);
    let may_stop = match snapshot
        .operation
        .status
        .as_ref()
        .and_then(|it| it.stage.as_deref())
    {
        None | Some("APIs" | "images" | "manifests") => true,
        Some("kube-apiserver") => !has_changed,
        Some(stage) => stage == "kubelet" && has_changed,
    };
    is_idle && may_stop && !(is_wanted && wanted.upgrade_policy == Some(UpgradePolicy::Automatic))
}

#[cfg(test)]
#[path = "policy_tests.rs"]
mod tests;
