//! Checks that neither the spec nor another machine needs a departing machine as the endpoint [endpoint-survives].

use super::{Facts, Finding, Hold, Readings, RunningEndpoint, judge};
use crate::cluster::vip::can_hold;
use crate::common::text::listed;
use crate::operations::endpoint::{
    self, Departure, Manner, has_failed_endpoint, is_down, may_go_back,
};
use crate::operations::kinds::{is_control_plane, is_member};
use crate::talos::address::{dns_name, has_host, is_host_of};
use crate::talos::membership::{has_joined, is_in_maintenance, is_ready};
use ichor_crds::{DriftPolicy, MachineOperationPhase, TalosMachine};
use kube::ResourceExt as _;
use std::collections::BTreeMap;

impl<'a> Facts<'a> {
    /// Returns the machines whose endpoint must be read. Once the entry of the departing machine has begun, no other control plane gets a
    /// change [one-control-plane-at-a-time], so a wait for them would never end.
    pub fn endpoint_users(&self) -> Vec<&'a TalosMachine> {
        let Some(departure) = self.departure() else {
            return Vec::new();
        };
        let name = departure.machine.name_any();
        let mut entries = self
            .operation
            .status
            .iter()
            .flat_map(|status| &status.machines);
        let has_begun = entries
            .any(|entry| entry.name == name && entry.phase != MachineOperationPhase::Pending);
        if has_begun
            || !is_control_plane(departure.machine)
            || departure.manner == Manner::PoweredOff
            || endpoint::loss(self.cluster, departure).is_some()
        {
            return Vec::new();
        }
        let others = self.machines.iter().filter(|other| {
            other.name_any() != name
                && is_member(&self.operation.spec, other)
                && has_joined(other)
                && !is_in_maintenance(other)
        });
        others.collect()
    }

    /// The join of a replacement takes no machine away.
    fn departure(&self) -> Option<Departure<'a>> {
        let departure = self.request().departure(self.machines)?;
        let mut planned = self.plan.batches.iter().flat_map(|batch| &batch.machines);
        planned
            .any(|machine| machine.metadata.name == departure.machine.metadata.name)
            .then_some(departure)
    }
}

/// The planner refuses the same, but the objects may have changed while the operation was held.
pub(super) fn in_spec(facts: &Facts<'_>, _: &Readings) -> Vec<Finding> {
    let finding = facts.departure().and_then(|departure| {
        let finding = Finding::warning(endpoint::loss(facts.cluster, departure)?);
        Some(if departure.is_guarded() {
            finding.holding(Hold::Refused)
        } else {
            finding
        })
    });
    Vec::from_iter(finding)
}

/// Ichor cannot see where a DNS name leads, unless it is the machine's own name.
pub(super) fn behind_name(facts: &Facts<'_>, _: &Readings) -> Vec<Finding> {
    let endpoint = &facts.cluster.spec.endpoint;
    let (Some(departure), Some(record)) = (facts.departure(), dns_name(endpoint)) else {
        return Vec::new();
    };
    if !is_control_plane(departure.machine) || is_host_of(departure.machine, endpoint) {
        return Vec::new();
    }
    vec![Finding::unknown(format!(
        "the endpoint is the DNS name {record}. Check where it points: if it leads only to {}, point it to another control plane first",
        departure.machine.label()
    ))]
}

pub(super) fn on_machines(facts: &Facts<'_>, readings: &Readings) -> Vec<Finding> {
    let users = facts.endpoint_users();
    match facts.departure() {
        Some(departure) if !users.is_empty() => judge(
            &readings.endpoints,
            "which endpoint the other machines use",
            |read| of_users(facts, departure, &users, read),
        ),
        Some(_) | None => Vec::new(),
    }
}

fn of_users(
    facts: &Facts<'_>,
    departure: Departure<'_>,
    users: &[&TalosMachine],
    read: &BTreeMap<String, RunningEndpoint>,
) -> Vec<Finding> {
    let endpoint = &facts.cluster.spec.endpoint;
    let mut awaited = Vec::new();
    let mut left = Vec::new();
    let mut silent = Vec::new();
    for user in users {
        let may_need_it = match read.get(&user.name_any()) {
            Some(RunningEndpoint::Url(url)) => {
                (url != endpoint && ends_with(departure.machine, users, url)) || may_go_back(user)
            }
            Some(RunningEndpoint::Silent) if is_down(user) || is_ready(user) => {
                silent.push(user.label());
                continue;
            }
            // The wait ends for good, so one failed dial must not end it for a machine that has a change to get.
            Some(RunningEndpoint::Silent | RunningEndpoint::Unread) | None => true,
        };
        if may_need_it && departure.is_guarded() && !is_left_alone(facts, user) {
            awaited.push(user.label());
        } else if may_need_it {
            left.push(user.label());
        }
    }
    let name = departure.machine.label();
    let mut findings = Vec::new();
    if !awaited.is_empty() {
        let remedy = if has_failed_endpoint(departure.machine) {
            "That change has failed. Cancel this operation, because it holds the revert on its machine"
        } else if facts.cluster.is_managed() {
            "If they do not get it, ichor status shows why"
        } else {
            "Ichor only watches this cluster, so change them with talosctl"
        };
        let text = format!(
            "{name} stays until these machines work with the endpoint {endpoint}: {}. {remedy}",
            listed(&awaited)
        );
        findings.push(Finding::warning(text).holding(Hold::UntilChanged));
    }
    if !left.is_empty() {
        findings.push(Finding::warning(format!(
            "these machines may still use {name} as their endpoint, and the operation does not wait for them: {}",
            listed(&left)
        )));
    }
    if !silent.is_empty() {
        findings.push(Finding::unknown(format!(
            "these machines do not respond, so it is not known whether they use {name} as their endpoint: {}",
            listed(&silent)
        )));
    }
    findings
}

/// Whether a URL ends with a machine: it has its own address, or a VIP that none of the `others` can hold.
fn ends_with(machine: &TalosMachine, others: &[&TalosMachine], url: &str) -> bool {
    let mut vips = machine
        .status
        .iter()
        .flat_map(|status| &status.virtual_addresses);
    is_host_of(machine, url)
        || vips.any(|vip| has_host(url, vip) && !others.iter().any(|other| can_hold(other, vip)))
}

/// Whether a person has told Ichor not to change a machine.
fn is_left_alone(facts: &Facts<'_>, machine: &TalosMachine) -> bool {
    let policy = machine
        .spec
        .drift_policy
        .or(facts.cluster.spec.drift_policy);
    machine.spec.paused == Some(true) || policy == Some(DriftPolicy::WarnOnly)
}
