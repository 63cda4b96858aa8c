//! Checks the request itself for what a person may have overlooked.

use super::facts::has_run;
use super::{Facts, Finding, Hold, Readings, by_machine, check_reading};
use crate::cluster::downgrade::Downgrade;
use crate::cluster::versions;
use crate::common::text::listed;
use crate::common::version::is_older;
use crate::machines::{TO_DISCARD, has_lost_configuration};
use crate::operations::kinds::{NodeAction, Request, Scope};
use crate::talos::membership::{health, is_running};
use crate::{HasConditions as _, MachineExt as _};
use ichor_crds::TalosMachine;
use ichor_crds::conditions::{READY, machine::CURRENT_CONFIG_UNAVAILABLE};
use kube::ResourceExt as _;
use std::collections::BTreeSet;

/// Refuses a downgrade of Talos that is not safe [go-back-one-minor]. Admission has made the same
/// check, but the machines may have changed since then.
pub(super) fn downgrade(facts: &Facts<'_>, _: &Readings) -> Vec<Finding> {
    let Request::TalosUpgrade(block) = facts.request() else {
        return Vec::new();
    };
    if block.downgrade != Some(true) {
        return Vec::new();
    }
    let request = Downgrade {
        version: &block.version,
        cluster: facts.cluster,
        machines: &Vec::from_iter(facts.machines),
    };
    let selected: Vec<&TalosMachine> = facts
        .plan
        .upgrades
        .iter()
        .map(|(machine, _)| *machine)
        .collect();
    let refused = |why| Finding::warning(format!("the downgrade is refused: {why}"));
    request
        .refusals(&selected)
        .into_iter()
        .map(|why| refused(why).holding(Hold::Refused))
        .collect()
}

/// Refuses the reset of a machine that has only lost its configuration. It would take the machine out of etcd, and leave its data
/// [maintenance-is-wiped].
pub(super) fn reset_without_wipe(facts: &Facts<'_>, _: &Readings) -> Vec<Finding> {
    let Request::Node(NodeAction::Reset, node) = facts.request() else {
        return Vec::new();
    };
    facts
        .machines
        .iter()
        .filter(|machine| machine.metadata.name == node.machine && has_lost_configuration(machine))
        .map(|machine| {
            let text = format!(
                "the reset is refused: {} has lost its configuration, so Ichor cannot wipe the data on its disk. ichor status shows the repair. {TO_DISCARD}",
                machine.label()
            );
            Finding::warning(text).holding(Hold::Refused)
        })
        .collect()
}

/// Warns about settings that the new release of Talos breaks. Only those that stop a machine hold
/// its upgrade, which `boot::new_release` finds in the machine's own configuration.
pub(super) fn breaking_changes(facts: &Facts<'_>, readings: &Readings) -> Vec<Finding> {
    if facts.breaking_steps().is_empty() {
        return Vec::new();
    }
    check_reading(
        &readings.breaks,
        "which settings the new Talos breaks",
        |found| {
            by_machine(
                found
                    .iter()
                    .map(|(machine, text)| (machine.clone(), Finding::warning(text))),
            )
        },
    )
}

/// Passes on the planner's warning about etcd, if it has one.
pub(super) fn etcd(facts: &Facts<'_>, _: &Readings) -> Vec<Finding> {
    Vec::from_iter(facts.plan.etcd.map(Finding::warning))
}

/// Warns where the operation would do less than a person expects, or something else.
pub(super) fn unexpected_effects(facts: &Facts<'_>, _: &Readings) -> Vec<Finding> {
    let cluster = facts.cluster;
    let differs = cluster
        .status
        .iter()
        .any(|status| !status.manifests.is_empty());
    let is_pointless =
        matches!(facts.request(), Request::ApplyManifests(_)) && cluster.is_managed() && !differs;
    let is_paused = facts.kind().is_rollout() && cluster.spec.paused == Some(true);
    let texts = [
        joined_replacement(facts),
        still_running(facts),
        already_unhealthy(facts),
        kubelet_versions(facts),
        is_pointless.then(|| "no object differed at the last comparison".to_owned()),
        is_paused.then(|| "the operation waits while the cluster is paused".to_owned()),
    ];
    texts.into_iter().flatten().map(Finding::warning).collect()
}

/// Names the machines that an upgrade skips, and those that it would wait for because they did not
/// respond at their last check.
pub(super) fn machines_left_out(facts: &Facts<'_>, _: &Readings) -> Vec<Finding> {
    let skipped = facts
        .plan
        .held
        .iter()
        .map(|(machine, why)| format!("{} is skipped: {why}", machine.label()));
    let unreachable: BTreeSet<_> = facts
        .plan
        .batches
        .iter()
        .flat_map(|batch| &batch.machines)
        .filter(|machine| {
            machine
                .condition(READY)
                .is_some_and(|ready| ready.reason == CURRENT_CONFIG_UNAVAILABLE)
        })
        .map(|machine| machine.label())
        .collect();
    let awaited = (facts.kind().skips_held && !unreachable.is_empty()).then(|| {
        format!(
            "the upgrade would wait for unreachable machines: {}. To skip one, set spec.upgradeHold of its TalosMachine",
            listed(&Vec::from_iter(unreachable))
        )
    });
    skipped.chain(awaited).map(Finding::warning).collect()
}

/// Names the machines that are unhealthy before a rollout. The rollout does not require them to be
/// healthy after their reboot.
fn already_unhealthy(facts: &Facts<'_>) -> Option<String> {
    let names: Vec<_> = facts
        .machines
        .iter()
        .filter(|machine| {
            has_run(machine) && health(machine).is_some_and(|health| !health.is_healthy())
        })
        .map(TalosMachine::label)
        .collect();
    (facts.kind().is_rollout() && !names.is_empty())
        .then(|| format!("already not healthy: {}", listed(&names)))
}

/// Warns if the replacement of a control plane has already joined, so that the cluster only
/// shrinks.
fn joined_replacement(facts: &Facts<'_>) -> Option<String> {
    let new = find_machine(facts, &facts.kind().replacement()?.replacement)?;
    let members = facts
        .machines
        .iter()
        .filter(|machine| machine.is_control_plane() && has_run(machine))
        .count();
    has_run(new).then(|| {
        format!(
            "{} has joined already, so this only removes a control plane: {} of {members} will remain",
            new.label(),
            members.saturating_sub(1)
        )
    })
}

/// Warns if the request says that its machine is unreachable, but the machine was running at its
/// last check.
fn still_running(facts: &Facts<'_>) -> Option<String> {
    let unreachable = match facts.kind().scope {
        Scope::Node(node) => node.unreachable,
        Scope::Replacement(block) => block.unreachable,
        Scope::Cluster(_) => None,
    };
    let machine = find_machine(facts, facts.kind().machine()?)?;
    (unreachable == Some(true) && is_running(machine)).then(|| {
        format!(
            "{} was running at its last check; the operation pauses unless it is gone",
            machine.label()
        )
    })
}

/// Warns if a Kubernetes upgrade is a downgrade, or if all kubelets already run its version.
fn kubelet_versions(facts: &Facts<'_>) -> Option<String> {
    let (version, _) = facts.new_kubernetes()?;
    let running: Vec<_> = facts
        .machines
        .iter()
        .filter_map(|machine| versions(machine).kubernetes)
        .collect();
    if let Some(newer) = running.iter().find(|kubelet| is_older(version, kubelet)) {
        return Some(format!("this is a downgrade from {newer}"));
    }
    let is_reached = !running.is_empty() && running.iter().all(|kubelet| *kubelet == version);
    is_reached.then(|| format!("all kubelets already run {version}"))
}

fn find_machine<'a>(facts: &Facts<'a>, name: &str) -> Option<&'a TalosMachine> {
    facts
        .machines
        .iter()
        .find(|machine| machine.name_any() == name)
}
