//! Checks whether the drains of a plan can end, and where their Pods go.

use super::{Facts, Finding, Hold, Readings, Verdict, by_machine, judge};
use crate::cluster::drain::{self, DrainSettings, Obstacle};
use crate::cluster::nodes::Capacity;
use crate::cluster::volumes::guards::{Database, Guard, Guarded};
use crate::common::text::listed;
use crate::last_change::staged_hash;
use crate::operations::kinds::{Batch, Request};
use crate::operations::steps::always_drains;
use crate::operations::withdrawal::is_automatic;
use crate::talos::membership::is_running;
use ichor_crds::{Acceptance, OperationKind};
use std::collections::{BTreeMap, BTreeSet};

/// Pods that the drain settings protect stop the drain, which then names them. Nobody would resume the operation of a policy, so it is held.
pub(super) fn forbidden_pods(facts: &Facts<'_>, readings: &Readings) -> Vec<Finding> {
    let emptied = emptied_nodes(facts, readings);
    if emptied.is_empty() {
        return Vec::new();
    }
    let question = "which Pods would block a drain";
    let found = judge(&readings.obstacles, question, |obstacles| {
        let pods = obstacles.iter().map(|obstacle| &obstacle.pod);
        let pods: Vec<_> = pods
            .filter(|pod| emptied.contains(&pod.node))
            .cloned()
            .collect();
        let settings = DrainSettings::of(Some(facts.cluster));
        let plan = drain::plan(&pods, &settings, false);
        let entries = plan
            .forbidden()
            .map(|pod| Acceptance::new(Acceptance::BLOCKING_POD, pod.to_string()));
        let (hold, limit) = if is_automatic(facts.operation) {
            (
                Hold::UntilAccepted(entries.collect()),
                ". Going on evicts none of them, so the drain fails while they exist",
            )
        } else {
            (Hold::Warning, "")
        };
        Vec::from_iter(plan.missing_settings().map(|why| {
            Finding::warning(format!("a drain would be blocked: {why}{limit}")).holding(hold)
        }))
    });
    if is_automatic(facts.operation) {
        required(facts, found)
    } else {
        found
    }
}

/// Ichor leaves Pods on their Node, but the older Upgrade call evicts them.
pub(super) fn without_evictions(facts: &Facts<'_>, readings: &Readings) -> Vec<Finding> {
    if !matches!(facts.request(), Request::TalosUpgrade(_)) {
        return Vec::new();
    }
    let drains = facts.drains();
    let mut found = Vec::new();
    for batch in &facts.plan.batches {
        let mut drained = drains.iter();
        let nodes = drained.find(|(other, _)| std::ptr::eq(*other, batch));
        let case = match (nodes, &readings.capacity) {
            (None, _) if batch.drains() => continue,
            (None, _) => "even with --no-drain or spec.drain.enabled: false",
            (Some((_, nodes)), Ok(capacity)) if capacity.has_any_beside(nodes) => continue,
            (Some(_), Ok(_) | Err(_)) => "even if no other Node can take its Pods",
        };
        let older = batch.machines.iter().filter(|machine| {
            let status = machine.status.as_ref();
            let version = status.and_then(|status| status.talos_version.as_deref());
            let record = status.and_then(|status| status.image_record.as_ref());
            version.is_some_and(always_drains)
                || record.is_some_and(|record| record.extra_kernel_arguments.is_some())
        });
        let text = format!(
            "before v1.13, or with machine.install.extraKernelArgs, Talos drains the Node itself, {case}"
        );
        found.extend(older.map(|machine| (machine.label(), Finding::warning(&text))));
    }
    by_machine(found)
}

/// If the other Nodes are sick or full, the evicted Pods run nowhere.
pub(super) fn last_healthy_node(facts: &Facts<'_>, readings: &Readings) -> Vec<Finding> {
    let drains = facts.drains();
    if drains.is_empty() {
        return Vec::new();
    }
    let question = "whether a healthy Node is left";
    let found = judge(&readings.capacity, question, |capacity| {
        let last = drains.iter().filter_map(|(_, nodes)| {
            let sick = capacity.sick_beside(nodes);
            let is_last = !capacity.healthy.is_empty() && !capacity.has_healthy_beside(nodes);
            if is_last && !sick.is_empty() {
                return Some(without_healthy(&capacity.healthy, &sick));
            }
            without_room(facts, nodes, capacity)
        });
        last.collect()
    });
    required(facts, found)
}

fn without_healthy(healthy: &[String], sick: &[String]) -> Finding {
    let text = format!(
        "the drain of {} leaves no healthy Node, because these are not ready: {}. Repair them first",
        listed(healthy),
        listed(sick)
    );
    let entries = healthy
        .iter()
        .map(|node| Acceptance::new(Acceptance::LAST_HEALTHY_NODE, node));
    Finding::warning(text).holding(Hold::UntilAccepted(entries.collect()))
}

/// Finds a drain beside Nodes that are ready, but all have `DiskPressure`. A staged change may give them more space, or be a revert, so its
/// reboot only gets a warning.
fn without_room(facts: &Facts<'_>, nodes: &[String], capacity: &Capacity) -> Option<Finding> {
    let (drained, full): (Vec<String>, Vec<String>) = capacity
        .healthy
        .iter()
        .cloned()
        .partition(|node| nodes.contains(node));
    let loses_room = drained.iter().any(|node| !capacity.full.contains(node));
    if !loses_room || full.is_empty() || capacity.has_room_beside(nodes) {
        return None;
    }
    let finding = Finding::warning(format!(
        "the drain of {} leaves no Node for its Pods, because these have DiskPressure: {}. Free disk space there first",
        listed(&drained),
        listed(&full)
    ));
    let has_staged = facts
        .rebooted()
        .any(|machine| staged_hash(machine).is_some());
    if has_staged && facts.operation.spec.kind == OperationKind::Reboot {
        return Some(finding);
    }
    let entries = drained
        .iter()
        .map(|node| Acceptance::new(Acceptance::LAST_HEALTHY_NODE, node));
    Some(finding.holding(Hold::UntilAccepted(entries.collect())))
}

/// Such a budget never lets the drain end, which has evicted all other Pods by then.
pub(super) fn closed_budgets(facts: &Facts<'_>, readings: &Readings) -> Vec<Finding> {
    let emptied = emptied_nodes(facts, readings);
    if emptied.is_empty() {
        return Vec::new();
    }
    let question = "whether a PodDisruptionBudget never allows an eviction";
    let found = judge(&readings.obstacles, question, |obstacles| {
        let mut pods: BTreeMap<&String, Vec<String>> = BTreeMap::new();
        for Obstacle { pod, budgets } in obstacles {
            for budget in budgets.iter().filter(|_| emptied.contains(&pod.node)) {
                pods.entry(budget).or_default().push(pod.to_string());
            }
        }
        pods.into_iter()
            .map(|(budget, pods)| closed(budget, &pods))
            .collect()
    });
    required(facts, found)
}

fn closed(budget: &str, pods: &[String]) -> Finding {
    let text = format!(
        "PodDisruptionBudget {budget} allows no eviction even when all its Pods are ready, so the drain waits for {} until it fails. \
         Add a replica, relax the PodDisruptionBudget, or delete these Pods during the drain",
        listed(pods)
    );
    let entry = Acceptance::new(Acceptance::CLOSED_BUDGET, budget);
    Finding::warning(text).holding(Hold::UntilAccepted(vec![entry]))
}

/// The same for the budgets of operators. A failed read only warns, because a drain may work without the certificate that it needs.
pub(super) fn guarded(facts: &Facts<'_>, readings: &Readings) -> Vec<Finding> {
    let emptied = emptied_nodes(facts, readings);
    if emptied.is_empty() {
        return Vec::new();
    }
    let mut found = judge(
        &readings.guards,
        "whether Longhorn or CloudNativePG would block a drain",
        |guards| {
            let guards = guards.iter().filter(|guard| emptied.contains(&guard.node));
            guards.filter_map(|guard| of_guard(facts, guard)).collect()
        },
    );
    // A held operation reads again for days, and one timeout must not start its drain.
    let stored = facts
        .operation
        .status
        .iter()
        .filter(|_| readings.guards.is_err())
        .flat_map(|status| &status.findings);
    let own = stored.filter(|finding| {
        finding.setting == Acceptance::LAST_REPLICA
            || (finding.setting == Acceptance::CLOSED_BUDGET
                && finding.value.ends_with(&Database::budget("")))
    });
    found.extend(own.map(|finding| {
        Finding::warning(&finding.message).holding(Hold::UntilAccepted(vec![finding.acceptance()]))
    }));
    found
}

fn of_guard(facts: &Facts<'_>, guard: &Guard) -> Option<Finding> {
    let node = &guard.node;
    let (entry, text) = match &guard.object {
        Guarded::Database(name) => (
            Acceptance::new(Acceptance::CLOSED_BUDGET, Database::budget(name)),
            format!(
                "database {name} of CloudNativePG has its only instance on {node}, and never allows its eviction. Add an instance, or set enablePDB: false in its spec"
            ),
        ),
        // A wipe moves the replica, or asks about its data.
        Guarded::LastReplica(_) if facts.kind().wipes() => return None,
        Guarded::LastReplica(claim) => (
            Acceptance::new(Acceptance::LAST_REPLICA, claim),
            format!(
                "{node} has the last replica of {claim}, so Longhorn blocks its drain. Add a replica outside this batch, or set Longhorn's node-drain-policy to block-for-eviction-if-contains-last-replica (for a strict-local volume, to allow-if-replica-is-stopped)"
            ),
        ),
    };
    Some(Finding::warning(text).holding(Hold::UntilAccepted(vec![entry])))
}

/// Returns the Nodes from which all Pods are evicted. If the other Nodes are not known, these are all that are drained.
fn emptied_nodes(facts: &Facts<'_>, readings: &Readings) -> BTreeSet<String> {
    let keeps_pods = |batch: &Batch<'_>, nodes: &[String]| {
        let capacity = readings.capacity.as_ref();
        batch.reboots() && capacity.is_ok_and(|capacity| !capacity.has_any_beside(nodes))
    };
    let drains = facts.drains().into_iter();
    drains
        .filter(|(batch, nodes)| !keeps_pods(batch, nodes))
        .flat_map(|(_, nodes)| nodes)
        .collect()
}

/// Lets a failed read hold the drain of a machine that runs. For another one, the operation may be what repairs the Kubernetes API.
fn required(facts: &Facts<'_>, mut found: Vec<Finding>) -> Vec<Finding> {
    let drains = facts.drains();
    let mut machines = drains.iter().flat_map(|(batch, _)| &batch.machines);
    let is_needed = machines.any(|machine| is_running(machine));
    for finding in &mut found {
        if is_needed && matches!(finding.verdict, Verdict::Unread(_)) {
            finding.hold = Hold::UntilRead;
        }
    }
    found
}
