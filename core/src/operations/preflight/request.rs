//! Checks the request itself for what a person may have overlooked.

use super::facts::has_run;
use super::{Facts, Finding, Hold, Readings, by_machine, judge};
use crate::cluster::downgrade::Downgrade;
use crate::cluster::versions;
use crate::common::text::listed;
use crate::common::version::is_older;
use crate::config::breaking;
use crate::operations::kinds::{Request, Scope, is_control_plane};
use crate::talos::membership::{health, is_running};
use ichor_crds::TalosMachine;
use ichor_crds::conditions::{READY, machine::CURRENT_CONFIG_UNAVAILABLE};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::ResourceExt as _;
use std::collections::BTreeSet;

/// The machines may have changed since admission has asked the same [go-back-one-minor].
pub(super) fn downgrade(facts: &Facts<'_>, _: &Readings) -> Vec<Finding> {
    let Request::TalosUpgrade(block) = facts.request() else {
        return Vec::new();
    };
    if block.downgrade != Some(true) {
        return Vec::new();
    }
    let request = Downgrade {
        version: &block.version,
        cluster: &facts.cluster.spec,
        machines: &Vec::from_iter(facts.machines),
    };
    let selected: Vec<&TalosMachine> = facts.plan.upgrades.iter().map(|it| it.0).collect();
    let refusals = request.refusals(&selected).into_iter();
    let refused = |why| Finding::warning(format!("the downgrade is refused: {why}"));
    refusals
        .map(|why| refused(why).holding(Hold::Refused))
        .collect()
}

/// These are only warnings, because a release may differ from its notes.
pub(super) fn breaking_changes(facts: &Facts<'_>, readings: &Readings) -> Vec<Finding> {
    if !facts
        .new_releases()
        .iter()
        .any(|(_, release)| breaking::has_rows(*release))
    {
        return Vec::new();
    }
    judge(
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

pub(super) fn etcd(facts: &Facts<'_>, _: &Readings) -> Vec<Finding> {
    Vec::from_iter(facts.plan.etcd.map(Finding::warning))
}

pub(super) fn surprises(facts: &Facts<'_>, _: &Readings) -> Vec<Finding> {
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
        not_gone(facts),
        already_sick(facts),
        kubelet_versions(facts),
        is_pointless.then(|| "no object differed at the last comparison".to_owned()),
        is_paused.then(|| "the operation waits while the cluster is paused".to_owned()),
    ];
    texts.into_iter().flatten().map(Finding::warning).collect()
}

/// Names the machines that an upgrade skips, and those that did not answer at their last check.
pub(super) fn machines_left_out(facts: &Facts<'_>, _: &Readings) -> Vec<Finding> {
    let held = facts.plan.held.iter();
    let skipped = held.map(|(machine, why)| format!("{} is skipped: {why}", machine.label()));
    let machines = facts.plan.batches.iter().flat_map(|batch| &batch.machines);
    let away: BTreeSet<_> = machines
        .filter(|machine| {
            ready(machine).is_some_and(|ready| ready.reason == CURRENT_CONFIG_UNAVAILABLE)
        })
        .map(|machine| machine.label())
        .collect();
    let awaited = (facts.kind().skips_held && !away.is_empty()).then(|| {
        format!(
            "the upgrade would wait for unreachable machines: {}. To skip one, set spec.upgradeHold of its TalosMachine",
            listed(&Vec::from_iter(away))
        )
    });
    skipped.chain(awaited).map(Finding::warning).collect()
}

/// A machine that was not healthy before its reboot does not have to be healthy after it.
fn already_sick(facts: &Facts<'_>) -> Option<String> {
    let sick = facts.machines.iter().filter(|machine| {
        has_run(machine) && health(machine).is_some_and(|health| health.status == "False")
    });
    let names: Vec<_> = sick.map(TalosMachine::label).collect();
    (facts.kind().is_rollout() && !names.is_empty())
        .then(|| format!("already not healthy: {}", listed(&names)))
}

fn joined_replacement(facts: &Facts<'_>) -> Option<String> {
    let new = named(facts, &facts.kind().replacement()?.replacement)?;
    let members = facts.machines.iter();
    let members = members
        .filter(|machine| is_control_plane(machine) && has_run(machine))
        .count();
    has_run(new).then(|| {
        format!(
            "{} has joined already, so this only removes a control plane: {} of {members} will remain",
            new.label(),
            members.saturating_sub(1)
        )
    })
}

fn not_gone(facts: &Facts<'_>) -> Option<String> {
    let unreachable = match facts.kind().scope {
        Scope::Node(node) => node.unreachable,
        Scope::Replacement(block) => block.unreachable,
        Scope::Cluster(_) => None,
    };
    let machine = named(facts, facts.kind().machine()?)?;
    (unreachable == Some(true) && is_running(machine)).then(|| {
        format!(
            "{} was running at its last check; the operation pauses unless it is gone",
            machine.label()
        )
    })
}

fn kubelet_versions(facts: &Facts<'_>) -> Option<String> {
    let (version, _) = facts.new_kubernetes()?;
    let machines = facts.machines.iter();
    let running: Vec<_> = machines
        .filter_map(|machine| versions(machine)[1])
        .collect();
    if let Some(newer) = running.iter().find(|own| is_older(version, own)) {
        return Some(format!("this is a downgrade from {newer}"));
    }
    let is_reached = !running.is_empty() && running.iter().all(|own| *own == version);
    is_reached.then(|| format!("all kubelets already run {version}"))
}

fn named<'a>(facts: &Facts<'a>, name: &str) -> Option<&'a TalosMachine> {
    let mut machines = facts.machines.iter();
    machines.find(|machine| machine.name_any() == name)
}

fn ready(machine: &TalosMachine) -> Option<&Condition> {
    let mut conditions = machine.status.as_ref()?.conditions.iter();
    conditions.find(|condition| condition.type_ == READY)
}
