//! Reports in the status of a cluster how many of its machines are healthy, and which versions they
//! run.

use super::versions::{ReportedVersions, VERSIONS_MAX, versions};
use crate::common::text::listed;
use crate::talos::membership::health;
use ichor_crds::conditions::{HEALTHY, health as reason};
use ichor_crds::{TalosCluster, TalosClusterStatus, TalosMachine, condition};
use k8s_openapi::jiff::Timestamp;
use std::collections::BTreeSet;

/// Returns whether an approved machine is healthy; `None` if that is not known. A machine that an
/// operation has down is not healthy, whatever its last reading says.
fn is_healthy(machine: &TalosMachine) -> Option<bool> {
    let is_down = machine.status.as_ref()?.down_for_operation.is_some();
    Some(health(machine)?.is_healthy() && !is_down)
}

/// Whether a change of a machine changes the health of its cluster.
pub fn affects_health(before: &TalosMachine, now: &TalosMachine) -> bool {
    before.is_approved() != now.is_approved() || is_healthy(before) != is_healthy(now)
}

/// Sets the condition `Healthy`, and the status fields that `kubectl get` shows as columns. Only
/// approved machines count.
pub fn add_health(
    status: &mut TalosClusterStatus,
    cluster: &TalosCluster,
    machines: &[&TalosMachine],
    now: Timestamp,
) {
    let approved: Vec<&TalosMachine> = machines
        .iter()
        .copied()
        .filter(|machine| machine.is_approved())
        .collect();
    status.running_talos = running_versions(&approved, |reported| reported.talos);
    status.running_kubernetes = running_versions(&approved, |reported| reported.kubernetes);

    let unhealthy = labels_with_health(&approved, Some(false));
    let unread = labels_with_health(&approved, None);
    let total = approved.len();
    let healthy = total - unhealthy.len() - unread.len();
    status.healthy_machines = Some(format!("{healthy}/{total}"));

    let count = format!("{healthy} of {total} machines are healthy");
    let (condition_reason, text) = if !unhealthy.is_empty() {
        let text = format!("{count}. Not healthy: {}", listed(&unhealthy));
        (reason::UNHEALTHY, text)
    } else if !unread.is_empty() {
        let text = format!("{count}. Not read: {}", listed(&unread));
        (reason::NOT_KNOWN, text)
    } else if total == 0 {
        (reason::NOT_KNOWN, "it has no approved machine".to_owned())
    } else {
        (reason::HEALTHY, count)
    };
    condition(
        &mut status.conditions,
        HEALTHY,
        condition_reason == reason::HEALTHY,
        condition_reason,
        &text,
        cluster.metadata.generation,
        now,
    );
    // `condition` writes only `True` or `False`, so the status `Unknown` is set afterwards.
    if let Some(unknown) = status
        .conditions
        .iter_mut()
        .find(|condition| condition.reason == reason::NOT_KNOWN)
    {
        "Unknown".clone_into(&mut unknown.status);
    }
}

/// Lists the distinct versions that the machines run. `select` chooses Talos or Kubernetes.
fn running_versions(
    machines: &[&TalosMachine],
    select: fn(ReportedVersions<'_>) -> Option<&str>,
) -> Option<String> {
    let distinct: BTreeSet<&str> = machines
        .iter()
        .filter_map(|machine| select(versions(machine)))
        .collect();
    let shown: Vec<&str> = distinct.into_iter().take(VERSIONS_MAX).collect();
    (!shown.is_empty()).then(|| shown.join(","))
}

/// Returns the sorted labels of the machines for which [`is_healthy`] returns `wanted`.
fn labels_with_health(machines: &[&TalosMachine], wanted: Option<bool>) -> Vec<String> {
    let mut labels: Vec<String> = machines
        .iter()
        .copied()
        .filter(|machine| is_healthy(machine) == wanted)
        .map(TalosMachine::label)
        .collect();
    labels.sort_unstable();
    labels
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operations::tests::{at, machine, snapshot};
    use ichor_crds::{MachineHealth, OperationKind};

    #[test]
    fn a_cluster_is_healthy_only_if_every_machine_is_known_to_be() {
        let cluster = snapshot(OperationKind::Reboot).cluster.expect("a cluster");
        let member = |(is_healthy, version): &(Option<bool>, &str)| {
            let mut member = machine("a", "cp-1", "controlplane");
            let status = member.status.get_or_insert_default();
            status.node_name = Some("cp-1".to_owned());
            status.talos_version = Some((*version).to_owned());
            status.health = is_healthy.map(|is_healthy| MachineHealth {
                state: if is_healthy {
                    ichor_crds::HealthState::Healthy
                } else {
                    ichor_crds::HealthState::Unhealthy
                },
                since: k8s_openapi::apimachinery::pkg::apis::meta::v1::Time(at(0)),
                problem: None,
            });
            member
        };
        let well = (Some(true), "v1");
        // Columns: the health and Talos version of each machine, the status of `Healthy`, the
        // count of healthy machines, and the running versions.
        for (members, want, count, running) in [
            (vec![], "Unknown", "0/0", None),
            (vec![well, well], "True", "2/2", Some("v1")),
            (
                vec![well, (Some(false), "v2")],
                "False",
                "1/2",
                Some("v1,v2"),
            ),
            (vec![well, (None, "v1")], "Unknown", "1/2", Some("v1")),
        ] {
            let members: Vec<_> = members.iter().map(member).collect();
            let mut status = TalosClusterStatus::default();
            add_health(&mut status, &cluster, &Vec::from_iter(&members), at(0));
            assert_eq!(status.conditions[0].status, want, "{count}");
            assert_eq!(status.healthy_machines.as_deref(), Some(count));
            assert_eq!(status.running_talos.as_deref(), running);
        }
    }
}
