//! Checks that the drains of a plan can finish, and that the evicted Pods can run elsewhere.

use super::{BootSource, Facts, Finding, Hold, Readings, Verdict, by_machine, check_reading};
use crate::MachineExt as _;
use crate::cluster::drain::{self, DrainSettings, Obstacle};
use crate::cluster::nodes::Capacity;
use crate::cluster::volumes::guards::{Database, Guard, Guarded};
use crate::common::text::listed;
use crate::operations::kinds::{Batch, Request};
use crate::operations::steps::always_drains;
use crate::operations::withdrawal::is_automatic;
use crate::talos::membership::is_running;
use ichor_crds::{Acceptance, OperationKind};
use std::collections::{BTreeMap, BTreeSet};

/// Finds the Pods that the drain settings do not allow to evict.
///
/// Usually this is a warning, because the drain stops and names these Pods. Nobody would resume an
/// operation that a policy has started, so such an operation is held before the drain.
pub(super) fn forbidden_pods(facts: &Facts<'_>, readings: &Readings) -> Vec<Finding> {
    let emptied = emptied_nodes(facts, readings);
    if emptied.is_empty() {
        return Vec::new();
    }
    let question = "which Pods would block a drain";
    let findings = check_reading(&readings.obstacles, question, |obstacles| {
        let pods: Vec<_> = obstacles
            .iter()
            .map(|obstacle| &obstacle.pod)
            .filter(|pod| emptied.contains(&pod.node))
            .cloned()
            .collect();
        let settings = DrainSettings::of(Some(facts.cluster));
        let plan = drain::plan(&pods, &settings, false);
        let entries = plan
            .forbidden()
            .map(|pod| Acceptance::new(Acceptance::BLOCKING_POD, pod.to_string()));
        let (hold, caveat) = if is_automatic(facts.operation) {
            (
                Hold::UntilAccepted(entries.collect()),
                ". Going on evicts none of them, so the drain fails while they exist",
            )
        } else {
            (Hold::Warning, "")
        };
        Vec::from_iter(plan.missing_settings().map(|why| {
            Finding::warning(format!("a drain would be blocked: {why}{caveat}")).holding(hold)
        }))
    });
    if is_automatic(facts.operation) {
        hold_if_unread(facts, findings)
    } else {
        findings
    }
}

/// Warns where Ichor would leave the Pods on their Node, but the older Upgrade call of Talos drains
/// the Node anyway.
pub(super) fn drains_by_talos(facts: &Facts<'_>, readings: &Readings) -> Vec<Finding> {
    if !matches!(facts.request(), Request::TalosUpgrade(_)) {
        return Vec::new();
    }
    let drains = facts.drains();
    let mut findings = Vec::new();
    for batch in &facts.plan.batches {
        let drained = drains.iter().find(|(other, _)| std::ptr::eq(*other, batch));
        let case = match (drained, &readings.capacity) {
            (None, _) if batch.drains() => continue,
            (None, _) => "even with --no-drain or spec.drain.enabled: false",
            (Some((_, nodes)), Ok(capacity)) if capacity.has_any_outside(nodes) => continue,
            (Some(_), Ok(_) | Err(_)) => "even if no other Node can take its Pods",
        };
        let drained_by_talos = batch.machines.iter().filter(|machine| {
            let record = machine
                .status
                .as_ref()
                .and_then(|status| status.image_record.as_ref());
            machine.talos_version().is_some_and(always_drains)
                || record.is_some_and(|record| record.extra_kernel_arguments.is_some())
        });
        let text = format!(
            "before v1.13, or with machine.install.extraKernelArgs, Talos drains the Node itself, {case}"
        );
        findings.extend(drained_by_talos.map(|machine| (machine.label(), Finding::warning(&text))));
    }
    by_machine(findings)
}

/// Holds a drain if all other Nodes are unhealthy or have `DiskPressure`, because the evicted Pods
/// could run nowhere.
pub(super) fn last_healthy_node(facts: &Facts<'_>, readings: &Readings) -> Vec<Finding> {
    let drains = facts.drains();
    if drains.is_empty() {
        return Vec::new();
    }
    let question = "whether a healthy Node is left";
    let findings = check_reading(&readings.capacity, question, |capacity| {
        drains
            .iter()
            .filter_map(|(_, nodes)| {
                let sick = capacity.unready_outside(nodes);
                let is_last = !capacity.healthy.is_empty() && !capacity.has_healthy_outside(nodes);
                if is_last && !sick.is_empty() {
                    return Some(no_healthy_node_finding(&capacity.healthy, &sick));
                }
                no_room_finding(facts, nodes, capacity)
            })
            .collect()
    });
    hold_if_unread(facts, findings)
}

fn no_healthy_node_finding(healthy: &[String], sick: &[String]) -> Finding {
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

/// Finds a drain after which all ready Nodes have `DiskPressure`. A reboot that activates a change
/// only gets a warning, because that change may be a revert, or may give the Nodes more space.
fn no_room_finding(facts: &Facts<'_>, nodes: &[String], capacity: &Capacity) -> Option<Finding> {
    let (drained, full): (Vec<String>, Vec<String>) = capacity
        .healthy
        .iter()
        .cloned()
        .partition(|node| nodes.contains(node));
    let loses_room = drained.iter().any(|node| !capacity.full.contains(node));
    if !loses_room || full.is_empty() || capacity.has_room_outside(nodes) {
        return None;
    }
    let finding = Finding::warning(format!(
        "the drain of {} leaves no Node for its Pods, because these have DiskPressure: {}. Free disk space there first",
        listed(&drained),
        listed(&full)
    ));
    let activates_change = facts.rebooted().any(|machine| {
        BootSource::of_reboot(machine)
            .config_hash(machine)
            .is_some()
    });
    if activates_change && facts.operation.spec.kind == OperationKind::Reboot {
        return Some(finding);
    }
    let entries = drained
        .iter()
        .map(|node| Acceptance::new(Acceptance::LAST_HEALTHY_NODE, node));
    Some(finding.holding(Hold::UntilAccepted(entries.collect())))
}

/// Holds a drain that a PodDisruptionBudget would block even when all its Pods are ready. Such a
/// drain evicts all other Pods, and then fails.
pub(super) fn closed_budgets(facts: &Facts<'_>, readings: &Readings) -> Vec<Finding> {
    let emptied = emptied_nodes(facts, readings);
    if emptied.is_empty() {
        return Vec::new();
    }
    let question = "whether a PodDisruptionBudget never allows an eviction";
    let findings = check_reading(&readings.obstacles, question, |obstacles| {
        let mut pods: BTreeMap<&String, Vec<String>> = BTreeMap::new();
        for Obstacle { pod, budgets } in obstacles {
            if !emptied.contains(&pod.node) {
                continue;
            }
            for budget in budgets {
                pods.entry(budget).or_default().push(pod.to_string());
            }
        }
        pods.into_iter()
            .map(|(budget, pods)| closed_budget_finding(budget, &pods))
            .collect()
    });
    hold_if_unread(facts, findings)
}

fn closed_budget_finding(budget: &str, pods: &[String]) -> Finding {
    let text = format!(
        "PodDisruptionBudget {budget} allows no eviction even when all its Pods are ready, so the drain waits for {} until it fails. \
         Add a replica, relax the PodDisruptionBudget, or delete these Pods during the drain",
        listed(pods)
    );
    let entry = Acceptance::new(Acceptance::CLOSED_BUDGET, budget);
    Finding::warning(text).holding(Hold::UntilAccepted(vec![entry]))
}

/// Holds a drain that Longhorn or CloudNativePG would block. A failed read is only a warning,
/// because the read needs a certificate that the drain may not need.
pub(super) fn storage_guards(facts: &Facts<'_>, readings: &Readings) -> Vec<Finding> {
    let emptied = emptied_nodes(facts, readings);
    if emptied.is_empty() {
        return Vec::new();
    }
    let mut findings = check_reading(
        &readings.guards,
        "whether Longhorn or CloudNativePG would block a drain",
        |guards| {
            guards
                .iter()
                .filter(|guard| emptied.contains(&guard.node))
                .filter_map(|guard| guard_finding(facts, guard))
                .collect()
        },
    );
    // A held operation repeats this read for days. Keep its earlier findings when a read fails,
    // because a single timeout would otherwise start the drain.
    if readings.guards.is_err() {
        findings.extend(stored_guard_findings(facts));
    }
    findings
}

/// Returns the findings about Longhorn and CloudNativePG from the status of the operation.
fn stored_guard_findings(facts: &Facts<'_>) -> Vec<Finding> {
    facts
        .operation
        .status
        .iter()
        .flat_map(|status| &status.findings)
        .filter(|finding| {
            finding.setting == Acceptance::LAST_REPLICA
                || (finding.setting == Acceptance::CLOSED_BUDGET
                    && finding.value.ends_with(&Database::budget("")))
        })
        .map(|finding| {
            Finding::warning(&finding.message)
                .holding(Hold::UntilAccepted(vec![finding.acceptance()]))
        })
        .collect()
}

fn guard_finding(facts: &Facts<'_>, guard: &Guard) -> Option<Finding> {
    let node = &guard.node;
    let (entry, text) = match &guard.object {
        Guarded::Database(name) => (
            Acceptance::new(Acceptance::CLOSED_BUDGET, Database::budget(name)),
            format!(
                "database {name} of CloudNativePG has its only instance on {node}, and never allows its eviction. Add an instance, or set enablePDB: false in its spec"
            ),
        ),
        // A wipe has its own step, which moves the replica or asks to confirm its loss.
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

/// Returns the Nodes from which all Pods are evicted. A reboot evicts nothing if the cluster has no
/// other Node. If the Nodes could not be read, every drained Node counts.
fn emptied_nodes(facts: &Facts<'_>, readings: &Readings) -> BTreeSet<String> {
    let keeps_pods = |batch: &Batch<'_>, nodes: &[String]| {
        let capacity = readings.capacity.as_ref();
        batch.reboots() && capacity.is_ok_and(|capacity| !capacity.has_any_outside(nodes))
    };
    facts
        .drains()
        .into_iter()
        .filter(|(batch, nodes)| !keeps_pods(batch, nodes))
        .flat_map(|(_, nodes)| nodes)
        .collect()
}

/// Makes each failed read hold the operation, if it drains a machine that is running. If none of
/// these machines runs, the read stays a warning, because the operation may be what repairs the
/// Kubernetes API.
fn hold_if_unread(facts: &Facts<'_>, mut findings: Vec<Finding>) -> Vec<Finding> {
    let drains_running_machine = facts
        .drains()
        .iter()
        .flat_map(|(batch, _)| &batch.machines)
        .any(|machine| is_running(machine));
    for finding in &mut findings {
        if drains_running_machine && matches!(finding.verdict, Verdict::Unread(_)) {
            finding.hold = Hold::UntilRead;
        }
    }
    findings
}
