//! Decides which upgrade follows from the specs of a cluster with `upgradePolicy: automatic`.
//!
//! A goal is a version together with its installer image. A goal is handled once an operation was
//! started for it, or if no machine needed one. The cluster's `status.automaticUpgrades` keeps a
//! record of each handled goal for as long as the specs contain that goal.
//!
//! So the policy starts an operation only when the specs change, when a machine joins late, or when
//! the hold of a machine ends. It does not repeat an upgrade that a person has cancelled.

use super::kinds::{Kind, Request, skip_reason};
use super::reboot_policy::is_policy_reboot;
use super::withdrawal::{CATCH_UP, has_corrected_image, is_automatic};
use crate::cluster::skew::{self, Product, Running};
use crate::common::automatic::automatic_operation;
use crate::common::text::hash;
use crate::common::version::{Minor, is_older};
use crate::config::image::{Installer, Source, Upgrade};
use crate::earlier::upgrade_policy::is_left_to_person;
use crate::operations::is_over;
use crate::{MachineExt as _, OperationExt as _};
use ichor_crds::{
    ADOPTED, AutomaticUpgrade, KubernetesUpgrade, MachineOperationPhase, OperationKind,
    TalosCluster, TalosMachine, TalosOperation, TalosOperationSpec, TalosUpgrade,
    UpcomingOperation, UpgradePolicy,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt as _;
use std::collections::BTreeMap;

/// Maximum number of skipped machines in a record.
const HELD_MAX: usize = 64;

/// What the policy does now.
#[derive(Debug, Default)]
pub struct Decision {
    /// The operation to create. It already exists if an earlier process created it, and was killed
    /// before it wrote the status of the cluster.
    pub start: Option<TalosOperation>,
    /// The handled goals. Write them to the status only after the operation has been created.
    pub handled: Vec<AutomaticUpgrade>,
    /// Why machines differ from the specs, or what is done about it.
    pub note: Option<String>,
    /// The upgrades that follow the present operations, in order.
    pub upcoming: Vec<UpcomingOperation>,
}

/// What the specs ask of the machines, for Talos or Kubernetes.
struct Target<'a> {
    product: Product,
    version: &'a str,
    /// For each goal, the machines that have not reached it.
    goals: BTreeMap<String, Vec<&'a TalosMachine>>,
    /// The intermediate version that the oldest machines need first, if `version` would skip a
    /// minor release [no-skipped-minors].
    intermediate: Option<String>,
    /// Whether a machine that is not on hold runs a newer version than `version`.
    is_downgrade: bool,
    /// Whether the next version is compatible with the versions of the other product that the
    /// machines run.
    is_compatible: bool,
    /// Like `is_compatible`, but ignoring the workers that are powered off.
    is_compatible_with_running: bool,
}

impl<'a> Target<'a> {
    fn new(product: Product, cluster: &'a TalosCluster, machines: &[&'a TalosMachine]) -> Self {
        let (version, goals) = match product {
            Product::Talos => (&cluster.spec.talos_version, talos_goals(cluster, machines)),
            Product::Kubernetes => (
                &cluster.spec.kubernetes_version,
                kubernetes_goals(cluster, machines),
            ),
        };
        let upgradable: Vec<_> = machines
            .iter()
            .filter(|machine| skip_reason(machine).is_none())
            .map(|machine| Running::of(machine))
            .collect();
        // A worker that is powered off is not upgraded, but it must still be compatible with the
        // other machines when it returns.
        let with_powered_off: Vec<_> = machines
            .iter()
            .filter(|machine| !machine.has_upgrade_hold())
            .map(|machine| Running::of(machine))
            .collect();
        let intermediate = skew::next_step(product, &upgradable, version);
        let next = Minor::of(intermediate.as_ref().unwrap_or(version));
        let is_downgrade = upgradable
            .iter()
            .filter_map(|running| running.version(product))
            .any(|current| is_older(version, current));
        Self {
            product,
            version,
            goals,
            intermediate,
            is_downgrade,
            is_compatible: next
                .is_none_or(|minor| skew::refusals(product, &with_powered_off, minor).is_empty()),
            is_compatible_with_running: next
                .is_some_and(|minor| skew::refusals(product, &upgradable, minor).is_empty()),
        }
    }

    /// Returns the targets for Talos and for Kubernetes, in the order in which they are preferred.
    fn both(cluster: &'a TalosCluster, machines: &[&'a TalosMachine]) -> [Self; 2] {
        [Product::Talos, Product::Kubernetes].map(|product| Self::new(product, cluster, machines))
    }

    /// Explains why the policy cannot start this upgrade.
    fn describe_wait(&self) -> String {
        let why = if self.is_downgrade {
            "never downgrades. Restore the version, or for Talos, run ichor upgrade talos VERSION --downgrade"
        } else if self.is_compatible_with_running {
            "waits, because a worker that is powered off would be too old. Power it on, or set its spec.upgradeHold"
        } else {
            "waits, because Talos and Kubernetes would be incompatible"
        };
        format!("the upgrade policy {why}")
    }

    /// Returns the goal for the intermediate version, if there is one. Its record is kept only
    /// until the oldest machines have reached that version.
    fn intermediate_goal(&self) -> Option<String> {
        let name = self.product.name();
        let step = self.intermediate.as_ref()?;
        Some(format!("{name} {step} on the way to {}", self.version))
    }

    /// Returns the request for the next version.
    fn spec(&self, cluster: &TalosCluster) -> TalosOperationSpec {
        let version = self
            .intermediate
            .as_deref()
            .unwrap_or(self.version)
            .to_owned();
        let new = |kind| TalosOperationSpec::new(&cluster.name_any(), kind);
        match self.product {
            Product::Talos => TalosOperationSpec {
                talos_upgrade: Some(TalosUpgrade {
                    version,
                    ..TalosUpgrade::default()
                }),
                ..new(OperationKind::TalosUpgrade)
            },
            Product::Kubernetes => TalosOperationSpec {
                kubernetes_upgrade: Some(KubernetesUpgrade {
                    version,
                    max_unavailable: None,
                }),
                ..new(OperationKind::KubernetesUpgrade)
            },
        }
    }

    /// Records that `operation` handles the intermediate version if there is one, and otherwise all
    /// goals of this target.
    fn record_start(&self, handled: &mut Vec<AutomaticUpgrade>, operation: &str) {
        let records = match self.intermediate_goal() {
            Some(goal) => vec![new_record(&goal, &[])],
            None => self.records().collect(),
        };
        for mut record in records {
            record.operation = Some(operation.to_owned());
            replace_record(handled, record);
        }
    }

    /// Whether `operation` has already upgraded a machine that still has not reached its goal. This
    /// happens if the schematic has changed since, and the operation will not return to that
    /// machine.
    fn has_machine_missed_by(&self, operation: &TalosOperation) -> bool {
        self.intermediate.is_none()
            && operation.entries().iter().any(|entry| {
                self.outdated()
                    .filter(|machine| machine.name_any() == entry.name)
                    .any(|machine| {
                        entry.phase == MachineOperationPhase::Completed
                            || (entry.recorded_request.is_some() && is_booting(machine))
                    })
            })
    }

    /// Returns the machines that have not reached their goal.
    fn outdated(&self) -> impl Iterator<Item = &'a TalosMachine> {
        self.goals.values().flatten().copied()
    }

    /// Returns a new record for each goal.
    fn records(&self) -> impl Iterator<Item = AutomaticUpgrade> {
        self.goals.iter().map(|(goal, left)| new_record(goal, left))
    }
}

/// Decides whether to start an upgrade, given all machines and operations of the cluster.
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
        .map_or_default(|status| status.automatic_upgrades.clone());
    let joined: Vec<_> = machines
        .iter()
        .copied()
        .filter(|machine| machine.is_approved() && talos_version(machine).is_some())
        .collect();
    if joined.is_empty() {
        return Decision {
            handled,
            ..Decision::default()
        };
    }
    let mut targets = Target::both(cluster, &joined);
    forget_old_goals(cluster, machines, &mut handled, &targets);
    record_goals_without_operation(cluster, &mut handled, &targets);
    exempt_stalled_boots(&mut handled, &targets);
    record_operations(cluster, &joined, &mut handled, &targets, operations);

    let on_hold = targets
        .iter()
        .flat_map(Target::outdated)
        .find_map(describe_skipped);
    for left in targets
        .iter_mut()
        .flat_map(|target| target.goals.values_mut())
    {
        left.retain(|machine| skip_reason(machine).is_none());
    }
    let mut open = targets
        .iter()
        .filter(|target| target.outdated().next().is_some());
    let next = open
        .clone()
        .find(|target| target.is_compatible && !target.is_downgrade);
    let unfinished = operations
        .iter()
        .find(|operation| !is_over(operation) && !is_policy_reboot(operation));
    // If machines still need a handled goal and no operation is left, a person has cancelled the
    // upgrade. The policy then neither repeats it nor starts the next one.
    let is_stopped =
        unfinished.is_none() && next.is_some_and(|target| !needs_new_operation(target, &handled));
    let mut start = None;
    let note = match (next, unfinished) {
        (None, _) => open.next().map(Target::describe_wait),
        (Some(_), Some(other)) => Some(format!("operation {} is not finished", other.name_any())),
        (Some(_), None) if is_stopped => Some(
            "the upgrade policy has handled these versions before, and does not start again; use ichor upgrade"
                .to_owned(),
        ),
        (Some(_), None) if cluster.spec.paused == Some(true) => {
            Some("the upgrade policy waits, because the cluster is paused".to_owned())
        }
        (Some(_), None) if is_being_adopted(cluster) => {
            Some("the upgrade policy waits, because ichor adopt has not finished".to_owned())
        }
        (Some(target), None) => {
            let operation = new_operation(cluster, target, &handled);
            let name = operation.name_any();
            target.record_start(&mut handled, &name);
            start = Some(operation);
            Some(format!("operation {name} is not finished"))
        }
    };
    let present: Vec<_> = operations
        .iter()
        .copied()
        .filter(|operation| !is_over(operation))
        .chain(&start)
        .collect();
    Decision {
        upcoming: if is_stopped {
            Vec::new()
        } else {
            upcoming(cluster, &targets, &handled, &present)
        },
        start,
        handled,
        note: note.or(on_hold),
    }
}

/// Drops the records of the goals that the specs no longer contain.
fn forget_old_goals(
    cluster: &TalosCluster,
    machines: &[&TalosMachine],
    handled: &mut Vec<AutomaticUpgrade>,
    targets: &[Target<'_>],
) {
    // The targets only cover machines with a known version. After a restore, a machine has none
    // until it is read again, but the record of its goal must stay. So use all machines here.
    let in_specs = all_handled(cluster, machines).unwrap_or_default();
    let steps: Vec<_> = targets
        .iter()
        .filter_map(Target::intermediate_goal)
        .collect();
    handled.retain(|record| {
        in_specs.iter().any(|wanted| wanted.goal == record.goal) || steps.contains(&record.goal)
    });
}

/// Records the goals for which no operation is to be started: those that are left to a person,
/// and those that all machines have reached.
fn record_goals_without_operation(
    cluster: &TalosCluster,
    handled: &mut Vec<AutomaticUpgrade>,
    targets: &[Target<'_>],
) {
    if is_left_to_person(cluster) {
        for record in targets.iter().flat_map(Target::records) {
            replace_record(handled, record);
        }
    }
    for (goal, left) in targets.iter().flat_map(|target| &target.goals) {
        if left.is_empty() && handled.iter().all(|record| record.goal != *goal) {
            handled.push(new_record(goal, &[]));
        }
    }
}

/// Appends a record, and drops any earlier record of the same goal.
fn replace_record(handled: &mut Vec<AutomaticUpgrade>, record: AutomaticUpgrade) {
    handled.retain(|old| old.goal != record.goal);
    handled.push(record);
}

/// Explains why the policy skips a machine, if it does.
fn describe_skipped(machine: &TalosMachine) -> Option<String> {
    skip_reason(machine)?;
    let which = if machine.has_upgrade_hold() {
        "with spec.upgradeHold"
    } else {
        "that are powered off"
    };
    Some(format!(
        "the upgrade policy skips machines {which}, such as {}",
        machine.label()
    ))
}

/// Whether `ichor adopt` is still working on the cluster. No policy starts an operation until then:
/// the TalosCluster is written before its machines, so their images and holds may still be missing.
pub(super) fn is_being_adopted(cluster: &TalosCluster) -> bool {
    cluster.labels().contains_key(ADOPTED) && !cluster.is_managed()
}

/// Returns the upgrades that the policy will start after the `present` operations, in order.
fn upcoming(
    cluster: &TalosCluster,
    targets: &[Target<'_>],
    handled: &[AutomaticUpgrade],
    present: &[&TalosOperation],
) -> Vec<UpcomingOperation> {
    let is_busy = present.iter().any(|operation| !is_policy_reboot(operation));
    let is_covered = |target: &Target<'_>| {
        present.iter().any(|operation| {
            operation.spec.kind == target.spec(cluster).kind
                && Kind::of(&operation.spec).version == Some(target.version)
        })
    };
    let follows = |target: &&Target<'_>| {
        let is_owed =
            needs_new_operation(target, handled) || (is_busy && target.intermediate.is_some());
        // An incompatible version is listed while an operation is running, because an upgrade of
        // the other product may make it compatible.
        is_owed && !target.is_downgrade && (target.is_compatible || is_busy) && !is_covered(target)
    };
    let mut open: Vec<_> = targets.iter().filter(follows).collect();
    open.sort_by_key(|target| !target.is_compatible);
    open.into_iter()
        .map(|target| UpcomingOperation {
            kind: target.spec(cluster).kind,
            version: Some(target.version.to_owned()),
        })
        .collect()
}

/// Returns a record for each goal in the specs, or `None` if the upgrade policy is not automatic.
pub(crate) fn all_handled(
    cluster: &TalosCluster,
    machines: &[&TalosMachine],
) -> Option<Vec<AutomaticUpgrade>> {
    let approved: Vec<_> = machines
        .iter()
        .copied()
        .filter(|machine| machine.is_approved())
        .collect();
    let targets = Target::both(cluster, &approved);
    (cluster.spec.upgrade_policy == Some(UpgradePolicy::Automatic))
        .then(|| targets.iter().flat_map(Target::records).collect())
}

/// Builds the record of a goal. `left` are the machines that have not reached it yet.
fn new_record(goal: &str, left: &[&TalosMachine]) -> AutomaticUpgrade {
    AutomaticUpgrade {
        goal: goal.to_owned(),
        last_joined_at: left
            .iter()
            .filter_map(|machine| joined_at(machine))
            .max()
            .cloned(),
        ..AutomaticUpgrade::default()
    }
}

fn is_booting(machine: &TalosMachine) -> bool {
    machine.stage() == Some("booting")
}

fn joined_at(machine: &TalosMachine) -> Option<&Time> {
    machine.status.as_ref()?.joined_at.as_ref()
}

/// Keeps the policy from upgrading a machine that is stuck at the stage `booting`, if its goal was
/// recorded as reached.
///
/// The goal may have been recorded before the machine's image was read. With that image, the machine
/// would look as if it had joined late. No spec has changed, so a person has to start this upgrade.
fn exempt_stalled_boots(handled: &mut [AutomaticUpgrade], targets: &[Target<'_>]) {
    for target in targets {
        let reached = handled
            .iter_mut()
            .filter(|record| record.operation.is_none() && record.last_joined_at.is_none());
        for record in reached {
            let left = target.goals.get(&record.goal).into_iter().flatten();
            record.last_joined_at = left
                .filter(|machine| {
                    talos_version(machine) == Some(target.version) && is_booting(machine)
                })
                .filter_map(|machine| joined_at(machine))
                .max()
                .cloned();
        }
    }
}

/// Updates the records from the automatic operations that exist.
///
/// An operation has no record if the process that created it was killed before it wrote the status.
/// Once an operation has ended, its records list the machines that it skipped.
fn record_operations(
    cluster: &TalosCluster,
    machines: &[&TalosMachine],
    handled: &mut Vec<AutomaticUpgrade>,
    targets: &[Target<'_>],
    operations: &[&TalosOperation],
) {
    for operation in operations
        .iter()
        .filter(|operation| is_automatic(operation))
    {
        let name = &operation.metadata.name;
        let is_active = !is_over(operation) && !has_corrected_image(operation, cluster, machines);
        if is_active && handled.iter().all(|record| record.operation != *name) {
            for target in targets {
                let is_same_request =
                    Request::of(&target.spec(cluster)) == Request::of(&operation.spec);
                if is_same_request && !target.has_machine_missed_by(operation) {
                    target.record_start(handled, &operation.name_any());
                }
            }
        }
        let held = operation
            .entries()
            .iter()
            .filter(|entry| entry.phase == MachineOperationPhase::Held && is_over(operation));
        for record in handled
            .iter_mut()
            .filter(|record| record.operation == *name)
        {
            record.held = held
                .clone()
                .take(HELD_MAX)
                .map(|entry| entry.name.clone())
                .collect();
        }
    }
}

/// Whether a target needs an operation that the policy has not started before.
///
/// That is the case if a machine's goal has no record, or if the machine was on hold or had not
/// joined when the goal was handled. The upgrade to each intermediate version is started only once.
fn needs_new_operation(target: &Target<'_>, handled: &[AutomaticUpgrade]) -> bool {
    let record_of = |goal: &String| handled.iter().find(|record| record.goal == *goal);
    let is_owed = target.goals.iter().any(|(goal, left)| {
        left.iter().any(|machine| {
            record_of(goal).is_none_or(|record| {
                record.held.contains(&machine.name_any())
                    || joined_at(machine) > record.last_joined_at.as_ref()
            })
        })
    });
    is_owed
        && target
            .intermediate_goal()
            .is_none_or(|goal| record_of(&goal).is_none())
}

/// Builds the operation for a target. Its name is derived from the inputs of the decision, so two
/// processes choose the same name, and only one operation is created.
fn new_operation(
    cluster: &TalosCluster,
    target: &Target<'_>,
    handled: &[AutomaticUpgrade],
) -> TalosOperation {
    let purpose = if target.intermediate.is_some() {
        CATCH_UP
    } else {
        "upgrade-"
    };
    let prefix = format!("{}-{purpose}", target.product.name().to_lowercase());
    let left: BTreeMap<_, _> = target
        .outdated()
        .map(|machine| (&machine.metadata.name, machine.metadata.generation))
        .collect();
    let occasion = format!(
        "{:?} {:?} {:?} {handled:?} {left:?}",
        cluster.metadata.uid, cluster.metadata.generation, target.intermediate
    );
    automatic_operation(&prefix, &occasion, target.spec(cluster))
}

/// Returns each Talos goal with the machines that have not reached it.
fn talos_goals<'a>(
    cluster: &TalosCluster,
    machines: &[&'a TalosMachine],
) -> BTreeMap<String, Vec<&'a TalosMachine>> {
    let version = &cluster.spec.talos_version;
    let mut goals: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for machine in machines {
        let left = goals
            .entry(talos_goal(cluster, machine, version))
            .or_default();
        if !has_talos(cluster, machine, version) {
            left.push(*machine);
        }
    }
    goals
}

/// Whether a machine needs no upgrade to reach a Talos version. A different image requires an
/// upgrade only if somebody has requested that image [keep-what-runs].
pub(crate) fn has_talos(cluster: &TalosCluster, machine: &TalosMachine, version: &str) -> bool {
    if let Ok(upgrade) = Upgrade::new(version, None, machine, &cluster.spec)
        && upgrade.is_requested()
        && let Some(image) = machine.running_image()
    {
        return upgrade.is_reached(talos_version(machine).unwrap_or_default(), image);
    }
    talos_version(machine) == Some(version)
}

/// Returns the name of a machine's Talos goal. The name is stored in the status of the cluster, so
/// its form must never change.
fn talos_goal(cluster: &TalosCluster, machine: &TalosMachine, version: &str) -> String {
    let image = match Source::of(&machine.spec, &cluster.spec) {
        Ok(None) => return format!("Talos {version}"),
        Ok(Some(Source::Image(image))) => Installer::parse(&image).at_version(version),
        Ok(Some(schematic)) => Ok(schematic.identity()),
        Err(why) => Err(why),
    };
    let (Ok(text) | Err(text)) = image;
    format!("Talos {version} {}", short_hash(&text))
}

/// Returns the only Kubernetes goal with the machines that have not reached it.
fn kubernetes_goals<'a>(
    cluster: &TalosCluster,
    machines: &[&'a TalosMachine],
) -> BTreeMap<String, Vec<&'a TalosMachine>> {
    let version = &cluster.spec.kubernetes_version;
    let differs = |machine: &&TalosMachine| {
        Running::of(machine)
            .kubernetes
            .is_some_and(|running| running != version)
    };
    let left = machines.iter().copied().filter(differs);
    [(format!("Kubernetes {version}"), left.collect())].into()
}

/// Returns the Talos version of a machine, if it has joined the cluster.
fn talos_version(machine: &TalosMachine) -> Option<&str> {
    Running::joined(machine)?.talos
}

fn short_hash(text: &str) -> String {
    hash(text).chars().rev().take(8).collect()
}

#[cfg(test)]
#[path = "policy_tests.rs"]
mod tests;
