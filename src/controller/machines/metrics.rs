//! The metrics of the machine reconciler.

use crate::kit::{Store, Stored};
use crate::runtime::clock;
use ichor_core::MachineExt as _;
use ichor_core::overview::alerts::machine::{Lasting, restarts, sickness, volume_failure, wait};
use ichor_crds::TalosMachine;
use ichor_crds::conditions::machine::{AWAITING_APPROVAL, UNHEALTHY};
use ichor_crds::conditions::restart::UNEXPLAINED_BOOTS;
use ichor_crds::conditions::{READY, VOLUME_FAILED};
use k8s_openapi::jiff::Timestamp;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use std::collections::HashMap;
use std::hash::Hash;

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct ReasonLabels {
    reason: String,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct WaitLabels {
    reason: String,
    /// Whether the machine has been a member of its cluster.
    joined: bool,
}

/// The metrics of the machine reconciler. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct MachineMetrics {
    stored: Family<ReasonLabels, Gauge>,
    waits: Family<WaitLabels, Gauge>,
    unhealthy: Family<ReasonLabels, Gauge>,
    failed_volumes: Family<ReasonLabels, Gauge>,
    restarting: Family<ReasonLabels, Gauge>,
}

impl MachineMetrics {
    /// Registers the families in `registry`.
    pub fn register(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        registry.register(
            "ichor_machines",
            "Stored TalosMachines by the reason of their condition Ready; reported by the leader",
            metrics.stored.clone(),
        );
        registry.register(
            "ichor_machine_wait_seconds",
            "Longest time for which a TalosMachine has been waiting, in seconds, by reason; reported by the leader",
            metrics.waits.clone(),
        );
        registry.register(
            "ichor_machine_unhealthy_seconds",
            "Longest time for which a member of a cluster has not been healthy, in seconds, by reason; reported by the leader",
            metrics.unhealthy.clone(),
        );
        registry.register(
            "ichor_machines_with_failed_volumes",
            "TalosMachines with a declared volume that does not work, by the reason of their condition VolumeFailed; reported by the leader",
            metrics.failed_volumes.clone(),
        );
        registry.register(
            "ichor_machines_restarting",
            "TalosMachines that keep restarting, by the reason of their condition KeepsRestarting; reported by the leader",
            metrics.restarting.clone(),
        );
        metrics
    }

    /// Updates the metrics from the machines in the store.
    pub(super) fn count(&self, machines: &Store<TalosMachine>) {
        self.update(&machines.all(), clock::now());
    }

    fn update(&self, machines: &[Stored<TalosMachine>], now: Timestamp) {
        // A family without a series is not exposed.
        let reason = AWAITING_APPROVAL.to_owned();
        let none_pending = WaitLabels {
            reason: reason.clone(),
            joined: false,
        };
        let mut numbers = HashMap::from([(ReasonLabels { reason }, 0)]);
        let mut waits = HashMap::from([(none_pending, 0)]);
        let reason = UNHEALTHY.to_owned();
        let mut unhealthy = HashMap::from([(ReasonLabels { reason }, 0)]);
        let reason = VOLUME_FAILED.to_owned();
        let mut failed_volumes = HashMap::from([(ReasonLabels { reason }, 0)]);
        let reason = UNEXPLAINED_BOOTS.to_owned();
        let mut restarting = HashMap::from([(ReasonLabels { reason }, 0)]);
        let seconds = |lasting: Lasting<'_>| now.as_second() - lasting.since.as_second();
        for machine in machines {
            if let Some(failure) = volume_failure(machine) {
                let reason = failure.reason.to_owned();
                *failed_volumes.entry(ReasonLabels { reason }).or_default() += 1;
            }
            if let Some(fault) = restarts(machine) {
                let reason = fault.reason.to_owned();
                *restarting.entry(ReasonLabels { reason }).or_default() += 1;
            }
            if let Some(sickness) = sickness(machine) {
                let reason = sickness.reason.to_owned();
                let longest = unhealthy.entry(ReasonLabels { reason }).or_default();
                *longest = seconds(sickness).max(*longest);
            }
            *numbers.entry(ready_reason(machine)).or_default() += 1;
            if let Some(wait) = wait(machine) {
                let labels = WaitLabels {
                    reason: wait.reason.to_owned(),
                    joined: machine.node_name().is_some(),
                };
                let longest = waits.entry(labels).or_default();
                *longest = seconds(wait).max(*longest);
            }
        }
        replace(&self.stored, numbers);
        replace(&self.waits, waits);
        replace(&self.unhealthy, unhealthy);
        replace(&self.failed_volumes, failed_volumes);
        replace(&self.restarting, restarting);
    }
}

fn ready_reason(machine: &TalosMachine) -> ReasonLabels {
    let mut conditions = machine.status.iter().flat_map(|it| &it.conditions);
    let ready = conditions.find(|condition| condition.type_ == READY);
    let reason = ready.map_or("Unknown", |condition| condition.reason.as_str());
    ReasonLabels {
        reason: reason.to_owned(),
    }
}

/// Replaces all series of a family.
fn replace<L: Clone + Eq + Hash>(family: &Family<L, Gauge>, values: HashMap<L, i64>) {
    family.clear();
    for (labels, value) in values {
        family.get_or_create(&labels).set(value);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::metrics::text;
    use ichor_core::common::status::set_progress;
    use ichor_crds::conditions::machine::{
        APPLIED, CLUSTER_TRANSITIONING, DRAIN_BLOCKED, JOINING, NOT_RUNNING,
    };
    use ichor_crds::{RebootRecord, TalosMachineStatus, condition};
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
    use serde_json::json;
    use std::sync::Arc;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).expect("a time")
    }

    /// Returns a machine whose condition `Ready` got these reasons, each at a second.
    fn machine(node: Option<&str>, reasons: &[(i64, &str)]) -> Stored<TalosMachine> {
        drained(node, reasons, None)
    }

    /// Returns such a machine whose drain began at a second.
    fn drained(
        node: Option<&str>,
        reasons: &[(i64, &str)],
        since: Option<i64>,
    ) -> Stored<TalosMachine> {
        let spec = json!({"approval": "Approved", "identity": {"uuid": ""}});
        let spec = serde_json::from_value(spec).expect("a spec");
        let mut machine = TalosMachine::new("a", spec);
        let mut status = TalosMachineStatus {
            node_name: node.map(str::to_owned),
            reboot: since.map(|second| {
                Box::new(RebootRecord {
                    drain_started_at: Some(Time(at(second))),
                    ..RebootRecord::default()
                })
            }),
            ..TalosMachineStatus::default()
        };
        for &(second, reason) in reasons {
            let (all, now) = (&mut status.conditions, at(second));
            condition(all, READY, reason == APPLIED, reason, "", None, now);
            set_progress(all, reason == AWAITING_APPROVAL, now);
        }
        machine.status = Some(status);
        Arc::new(machine.into())
    }

    #[test]
    fn only_a_member_that_is_not_known_to_be_healthy_is_sick() {
        for (node, is_healthy, want) in [
            (Some("a"), Some(true), None),
            (Some("a"), Some(false), Some(300)),
            (Some("a"), None, Some(1200)),
            (None, Some(false), None),
        ] {
            let mut waiting = TalosMachine::clone(&machine(node, &[(100, CLUSTER_TRANSITIONING)]));
            if let Some(is_healthy) = is_healthy {
                let all = &mut waiting.status.get_or_insert_default().conditions;
                condition(all, "Healthy", is_healthy, UNHEALTHY, "", None, at(1000));
            }
            let seconds = sickness(&waiting).map(|sickness| 1300 - sickness.since.as_second());
            assert_eq!(seconds, want, "{node:?} {is_healthy:?}");
        }
    }

    #[test]
    fn the_longest_wait_for_each_reason_is_shown() {
        let mut registry = Registry::default();
        let metrics = MachineMetrics::register(&mut registry);
        let machines = [
            machine(None, &[(400, AWAITING_APPROVAL)]),
            machine(None, &[(700, AWAITING_APPROVAL)]),
            machine(None, &[(100, AWAITING_APPROVAL), (1000, JOINING)]),
            machine(Some("node-1"), &[(100, APPLIED), (1200, NOT_RUNNING)]),
            machine(Some("node-2"), &[(100, JOINING), (200, APPLIED)]),
            drained(
                Some("node-3"),
                &[(100, CLUSTER_TRANSITIONING), (1250, DRAIN_BLOCKED)],
                Some(1100),
            ),
        ];
        let waits = |machines: &[_]| {
            metrics.update(machines, at(1300));
            let text = text(&registry).expect("text");
            let lines = text.lines();
            let waits = lines.filter_map(|line| line.strip_prefix("ichor_machine_wait_seconds"));
            let mut waits: Vec<String> = waits.map(str::to_owned).collect();
            waits.sort_unstable();
            waits
        };
        let expected = [
            "{reason=\"AwaitingApproval\",joined=\"false\"} 900",
            "{reason=\"DrainBlocked\",joined=\"true\"} 200",
            "{reason=\"Joining\",joined=\"false\"} 300",
            "{reason=\"NotRunning\",joined=\"true\"} 100",
        ];
        assert_eq!(waits(&machines), expected);
        let none = ["{reason=\"AwaitingApproval\",joined=\"false\"} 0"];
        assert_eq!(waits(&[]), none);
    }
}
