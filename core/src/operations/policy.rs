//! Decides which upgrade follows from the specs of a cluster with `upgradePolicy: automatic`.
//!
//! A goal is a version with its installer image. The status of the cluster keeps each goal for which an operation was started, or that needed
//! none, for as long as the specs have it. So only a change of the specs starts an operation, or a machine that joins late or whose hold ends.

use super::kinds::{Kind, Request, hold};
use super::reboot_policy::is_policy_reboot;
use super::withdrawal::{CATCH_UP, is_automatic, is_corrected};
use crate::cluster::skew::{self, Product, Running};
use crate::common::automatic::automatic;
use crate::common::earlier;
use crate::common::text::hash;
use crate::common::version::{Minor, is_older};
use crate::config::image::{Installer, Source, Upgrade};
use crate::operations::is_over;
use ichor_crds::conditions::VERSIONS_DIFFER;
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
    /// The operation to create. If it exists already, a process was killed before it wrote the status.
    pub start: Option<TalosOperation>,
    /// The goals for the status, once the operation exists.
    pub handled: Vec<AutomaticUpgrade>,
    /// Why machines differ from the specs, or what is done about it.
    pub note: Option<String>,
    /// The upgrades that follow the present operations, in order.
    pub upcoming: Vec<UpcomingOperation>,
}

/// What the specs ask of the machines, for Talos or Kubernetes.
struct Wish<'a> {
    product: Product,
    version: &'a str,
    /// The machines that do not run each goal.
    goals: BTreeMap<String, Vec<&'a TalosMachine>>,
    /// The version that the oldest machines need first [no-skipped-minors].
    step: Option<String>,
    is_downgrade: bool,
    /// Whether the next version works with what the machines run of the other product.
    is_compatible: bool,
    /// The same without the workers that are off.
    fits_running: bool,
}

impl<'a> Wish<'a> {
    fn new(product: Product, cluster: &'a TalosCluster, machines: &[&'a TalosMachine]) -> Self {
        let (version, goals) = match product {
            Product::Talos => (&cluster.spec.talos_version, talos_goals(cluster, machines)),
            Product::Kubernetes => (
                &cluster.spec.kubernetes_version,
                kubernetes_goals(cluster, machines),
            ),
        };
        let free = machines.iter().filter(|it| hold(it).is_none());
        let free: Vec<_> = free.map(|it| Running::of(it)).collect();
        // A worker that is off makes no step, but must still fit the others when it returns.
        let counted = machines
            .iter()
            .filter(|machine| !machine.has_upgrade_hold());
        let counted: Vec<_> = counted.map(|machine| Running::of(machine)).collect();
        let step = skew::next_step(product, &free, version);
        let next = Minor::of(step.as_ref().unwrap_or(version));
        let mut running = free.iter().filter_map(|it| it.version(product));
        Self {
            product,
            version,
            goals,
            step,
            fits_running: next
                .is_some_and(|minor| skew::refusals(product, &free, minor).is_empty()),
            is_downgrade: running.any(|it| is_older(version, it)),
            is_compatible: next.is_none_or(|it| skew::refusals(product, &counted, it).is_empty()),
        }
    }

    fn both(cluster: &'a TalosCluster, machines: &[&'a TalosMachine]) -> [Self; 2] {
        [Product::Talos, Product::Kubernetes].map(|it| Self::new(it, cluster, machines))
    }

    fn describe_wait(&self) -> String {
        let why = if self.is_downgrade {
            "never downgrades. Restore the version, or for Talos, run ichor upgrade talos VERSION --downgrade"
        } else if self.fits_running {
            "waits, because a worker that is powered off would be too old. Power it on, or set its spec.upgradeHold"
        } else {
            "waits, because Talos and Kubernetes would be incompatible"
        };
        format!("the upgrade policy {why}")
    }

    /// Returns the goal of its step. It is kept only until the oldest machines have made that.
    fn step_goal(&self) -> Option<String> {
        let (name, step) = (self.product.name(), self.step.as_ref()?);
        Some(format!("{name} {step} on the way to {}", self.version))
    }

    /// Returns the request for the next version.
    fn spec(&self, cluster: &TalosCluster) -> TalosOperationSpec {
        let version = self.step.as_deref().unwrap_or(self.version).to_owned();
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

    /// Notes that an operation carries out the step, or else the goals.
    fn note_start(&self, handled: &mut Vec<AutomaticUpgrade>, operation: &str) {
        let goals = match self.step_goal() {
            Some(goal) => vec![record(&goal, &[])],
            None => self.records().collect(),
        };
        for mut goal in goals {
            goal.operation = Some(operation.to_owned());
            handled.retain(|it| it.goal != goal.goal);
            handled.push(goal);
        }
    }

    /// Whether an operation has already given its image to a machine that needs this wish, because the schematic has changed since.
    fn is_passed_by(&self, operation: &TalosOperation) -> bool {
        let mut entries = operation.status.iter().flat_map(|status| &status.machines);
        self.step.is_none()
            && entries.any(|entry| {
                let mut left = self
                    .goals
                    .values()
                    .flatten()
                    .filter(|machine| machine.name_any() == entry.name);
                left.any(|machine| {
                    entry.phase == MachineOperationPhase::Completed
                        || (entry.recorded_request.is_some() && is_booting(machine))
                })
            })
    }

    fn records(&self) -> impl Iterator<Item = AutomaticUpgrade> {
        self.goals.iter().map(|(goal, left)| record(goal, left))
    }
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
    let mut wishes = Wish::both(cluster, &joined);
    // After a restore, a machine has no version until it is read again.
    let asked = all_handled(cluster, machines).unwrap_or_default();
    let steps: Vec<_> = wishes.iter().filter_map(Wish::step_goal).collect();
    handled
        .retain(|it| asked.iter().any(|asked| asked.goal == it.goal) || steps.contains(&it.goal));
    if was_refused_before(cluster) {
        for record in wishes.iter().flat_map(Wish::records) {
            handled.retain(|it| it.goal != record.goal);
            handled.push(record);
        }
    }
    for (goal, left) in wishes.iter().flat_map(|it| &it.goals) {
        if left.is_empty() && handled.iter().all(|it| it.goal != *goal) {
            handled.push(record(goal, &[]));
        }
    }
    leave_stalled_boots(&mut handled, &wishes);
    remember(cluster, &joined, &mut handled, &wishes, operations);
    let outdated = wishes.iter().flat_map(|it| it.goals.values()).flatten();
    let on_hold = outdated.copied().find_map(describe_skipped);
    for left in wishes.iter_mut().flat_map(|it| it.goals.values_mut()) {
        left.retain(|it| hold(it).is_none());
    }
    let mut open = wishes
        .iter()
        .filter(|it| it.goals.values().any(|left| !left.is_empty()));
    let next = open.clone().find(|it| it.is_compatible && !it.is_downgrade);
    let unfinished = operations
        .iter()
        .find(|it| !is_over(it) && !is_policy_reboot(it));
    // Nothing follows an upgrade that a person has cancelled.
    let is_stopped = unfinished.is_none() && next.is_some_and(|wish| !is_new(wish, &handled));
    let mut start = None;
    let note = match (next, unfinished) {
        (None, _) => open.next().map(Wish::describe_wait),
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
        (Some(wish), None) => {
            let operation = operation(cluster, wish, &handled);
            let name = operation.name_any();
            wish.note_start(&mut handled, &name);
            start = Some(operation);
            Some(format!("operation {name} is not finished"))
        }
    };
    let present = operations.iter().copied().filter(|it| !is_over(it));
    let present: Vec<_> = present.chain(&start).collect();
    Decision {
        upcoming: if is_stopped {
            Vec::new()
        } else {
            upcoming(cluster, &wishes, &handled, &present)
        },
        start,
        handled,
        note: note.or(on_hold),
    }
}

fn describe_skipped(machine: &TalosMachine) -> Option<String> {
    hold(machine)?;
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

/// An adoption writes the cluster before its machines, whose own images and holds are still missing. No policy starts until it has ended.
pub(super) fn is_being_adopted(cluster: &TalosCluster) -> bool {
    cluster.labels().contains_key(ADOPTED) && !cluster.is_managed()
}

/// Returns the upgrades that no `present` operation completes, and that the policy will start.
fn upcoming(
    cluster: &TalosCluster,
    wishes: &[Wish<'_>],
    handled: &[AutomaticUpgrade],
    present: &[&TalosOperation],
) -> Vec<UpcomingOperation> {
    let is_busy = present.iter().any(|it| !is_policy_reboot(it));
    let is_covered = |wish: &Wish<'_>| {
        present.iter().any(|it| {
            it.spec.kind == wish.spec(cluster).kind
                && Kind::of(&it.spec).version == Some(wish.version)
        })
    };
    let follows = |wish: &&Wish<'_>| {
        let is_owed = is_new(wish, handled) || (is_busy && wish.step.is_some());
        // The upgrade of the other product may make it compatible.
        is_owed && !wish.is_downgrade && (wish.is_compatible || is_busy) && !is_covered(wish)
    };
    let mut open: Vec<_> = wishes.iter().filter(follows).collect();
    open.sort_by_key(|wish| !wish.is_compatible);
    open.into_iter()
        .map(|wish| UpcomingOperation {
            kind: wish.spec(cluster).kind,
            version: Some(wish.version.to_owned()),
        })
        .collect()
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
    let wishes = Wish::both(cluster, &approved);
    (cluster.spec.upgrade_policy == Some(UpgradePolicy::Automatic))
        .then(|| wishes.iter().flat_map(Wish::records).collect())
}

/// Returns the record of a goal that these machines do not run yet.
fn record(goal: &str, left: &[&TalosMachine]) -> AutomaticUpgrade {
    AutomaticUpgrade {
        goal: goal.to_owned(),
        last_joined_at: left.iter().filter_map(|it| joined_at(it)).max().cloned(),
        ..AutomaticUpgrade::default()
    }
}

fn is_booting(machine: &TalosMachine) -> bool {
    machine
        .status
        .iter()
        .any(|status| status.stage.as_deref() == Some("booting"))
}

fn joined_at(machine: &TalosMachine) -> Option<&Time> {
    machine.status.as_ref()?.joined_at.as_ref()
}

/// Whether Ichor 0.2.0 has found no operation for this spec, because that release could not let a machine catch up. An upgrade of Ichor starts
/// no operation, so the difference waits for a person.
fn was_refused_before(cluster: &TalosCluster) -> bool {
    let mut conditions = cluster.status.iter().flat_map(|it| &it.conditions);
    conditions.any(|it| {
        it.type_ == VERSIONS_DIFFER
            && it.observed_generation == cluster.metadata.generation
            && earlier::is_refusal_of_policy(&it.message)
    })
}

/// Releases up to 0.5.0 have read no image at stage `booting`, and have recorded the goal of such a machine as reached. Now that its image is
/// read, it would look like one that has joined late. An upgrade of Ichor starts no operation, so the difference waits for a person.
fn leave_stalled_boots(handled: &mut [AutomaticUpgrade], wishes: &[Wish<'_>]) {
    for wish in wishes {
        let is_stalled =
            |machine: &&&TalosMachine| talos(machine) == Some(wish.version) && is_booting(machine);
        for record in handled
            .iter_mut()
            .filter(|record| record.operation.is_none() && record.last_joined_at.is_none())
        {
            let stalled = wish
                .goals
                .get(&record.goal)
                .into_iter()
                .flatten()
                .filter(is_stalled);
            record.last_joined_at = stalled
                .filter_map(|machine| joined_at(machine))
                .max()
                .cloned();
        }
    }
}

/// Updates the records from the operations. The process that has created one may not have written the status.
fn remember(
    cluster: &TalosCluster,
    machines: &[&TalosMachine],
    handled: &mut Vec<AutomaticUpgrade>,
    wishes: &[Wish<'_>],
    operations: &[&TalosOperation],
) {
    for operation in operations.iter().filter(|it| is_automatic(it)) {
        let name = &operation.metadata.name;
        let goes_on = !is_over(operation) && !is_corrected(operation, cluster, machines);
        if goes_on && handled.iter().all(|it| it.operation != *name) {
            let is_started = |it: &&Wish<'_>| {
                Request::of(&it.spec(cluster)) == Request::of(&operation.spec)
                    && !it.is_passed_by(operation)
            };
            for wish in wishes.iter().filter(is_started) {
                wish.note_start(handled, &operation.name_any());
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

/// Whether a machine needs a goal that was not handled, or was on hold or had not joined then. Each step on its way is started once.
fn is_new(wish: &Wish<'_>, handled: &[AutomaticUpgrade]) -> bool {
    let record = |goal: &String| handled.iter().find(|it| it.goal == *goal);
    let is_owed = wish.goals.iter().any(|(goal, left)| {
        left.iter().any(|machine| {
            record(goal).is_none_or(|it| {
                it.held.contains(&machine.name_any())
                    || joined_at(machine) > it.last_joined_at.as_ref()
            })
        })
    });
    is_owed && wish.step_goal().is_none_or(|goal| record(&goal).is_none())
}

/// Its name follows from what was known, so that two processes cannot create two.
fn operation(
    cluster: &TalosCluster,
    wish: &Wish<'_>,
    handled: &[AutomaticUpgrade],
) -> TalosOperation {
    let purpose = wish.step.as_ref().map_or("upgrade-", |_| CATCH_UP);
    let prefix = format!("{}-{purpose}", wish.product.name().to_lowercase());
    let left: BTreeMap<_, _> = wish
        .goals
        .values()
        .flatten()
        .map(|it| (&it.metadata.name, it.metadata.generation))
        .collect();
    let occasion = format!(
        "{:?} {:?} {:?} {handled:?} {left:?}",
        cluster.metadata.uid, cluster.metadata.generation, wish.step
    );
    automatic(&prefix, &occasion, wish.spec(cluster))
}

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
        left.extend((!has_talos(cluster, machine, version)).then_some(*machine));
    }
    goals
}

/// Whether a machine needs no upgrade to a version. An image that nobody has asked for starts none [keep-what-runs].
pub(crate) fn has_talos(cluster: &TalosCluster, machine: &TalosMachine, version: &str) -> bool {
    let upgrade = Upgrade::new(version, None, machine, &cluster.spec).ok();
    let runs = machine.status.as_ref();
    let runs = runs.and_then(|it| it.running_image.as_deref());
    match upgrade.filter(Upgrade::is_requested).zip(runs) {
        Some((upgrade, runs)) => upgrade.is_reached(talos(machine).unwrap_or_default(), runs),
        None => talos(machine) == Some(version),
    }
}

/// Names the goal of a machine. Statuses keep the name, so it must be the same in every release.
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

fn kubernetes_goals<'a>(
    cluster: &TalosCluster,
    machines: &[&'a TalosMachine],
) -> BTreeMap<String, Vec<&'a TalosMachine>> {
    let version = &cluster.spec.kubernetes_version;
    let differs = |it: &&TalosMachine| Running::of(it).kubernetes.is_some_and(|it| it != version);
    let left = machines.iter().copied().filter(differs);
    [(format!("Kubernetes {version}"), left.collect())].into()
}

fn talos(machine: &TalosMachine) -> Option<&str> {
    Running::joined(machine)?.talos
}

fn short_hash(text: &str) -> String {
    hash(text).chars().rev().take(8).collect()
}

#[cfg(test)]
#[path = "policy_tests.rs"]
mod tests;
