//! Checks that the Kubernetes endpoint survives when an operation wipes, removes or powers off a
//! machine [endpoint-survives].

use super::{Facts, Finding, Hold, Readings, RunningEndpoint, check_reading};
use crate::cluster::vip::can_hold;
use crate::common::text::listed;
use crate::operations::endpoint::{
    self, Departure, Manner, has_failed_endpoint, is_down, may_revert_endpoint,
};
use crate::operations::kinds::is_member;
use crate::talos::address::{dns_name, has_host, is_host_of};
use crate::talos::membership::{has_joined, is_in_maintenance, is_ready};
use crate::{MachineExt as _, OperationExt as _};
use ichor_crds::{DriftPolicy, MachineOperationPhase, TalosMachine};
use kube::ResourceExt as _;
use std::collections::BTreeMap;

impl<'a> Facts<'a> {
    /// Returns the machines that may use the departing machine as their endpoint, and must
    /// therefore be read.
    ///
    /// There are none once the steps of the departing machine have begun. From then on no other
    /// control plane gets a change [one-control-plane-at-a-time], so a wait for their new endpoint
    /// would never end.
    pub fn endpoint_users(&self) -> Vec<&'a TalosMachine> {
        let Some(departure) = self.departure() else {
            return Vec::new();
        };
        let name = departure.machine.name_any();
        let has_begun = self
            .operation
            .entries()
            .iter()
            .any(|entry| entry.name == name && entry.phase != MachineOperationPhase::Pending);
        if has_begun
            || !departure.machine.is_control_plane()
            || departure.manner == Manner::PoweredOff
            || endpoint::loss(self.cluster, departure).is_some()
        {
            return Vec::new();
        }
        self.machines
            .iter()
            .filter(|other| {
                other.name_any() != name
                    && is_member(&self.operation.spec, other)
                    && has_joined(other)
                    && !is_in_maintenance(other)
            })
            .collect()
    }

    /// Returns the machine that leaves the cluster in this plan. The batch in which a replacement
    /// joins has none.
    fn departure(&self) -> Option<Departure<'a>> {
        let departure = self.request().departure(self.machines)?;
        self.plan
            .batches
            .iter()
            .flat_map(|batch| &batch.machines)
            .any(|machine| machine.metadata.name == departure.machine.metadata.name)
            .then_some(departure)
    }
}

/// Finds a departure after which `spec.endpoint` leads to no machine. The planner refuses this too,
/// but the objects may have changed while the operation was held.
pub(super) fn lost_in_spec(facts: &Facts<'_>, _: &Readings) -> Vec<Finding> {
    let finding = facts.departure().and_then(|departure| {
        let finding = Finding::warning(endpoint::loss(facts.cluster, departure)?);
        Some(if departure.must_keep_endpoint() {
            finding.holding(Hold::Refused)
        } else {
            finding
        })
    });
    Vec::from_iter(finding)
}

/// Warns if a control plane departs while the endpoint is a DNS name, because Ichor cannot see
/// where the name points. If it is the name of the machine itself, [`lost_in_spec`] covers the
/// case.
pub(super) fn dns_name_unchecked(facts: &Facts<'_>, _: &Readings) -> Vec<Finding> {
    let endpoint = &facts.cluster.spec.endpoint;
    let (Some(departure), Some(record)) = (facts.departure(), dns_name(endpoint)) else {
        return Vec::new();
    };
    if !departure.machine.is_control_plane() || is_host_of(departure.machine, endpoint) {
        return Vec::new();
    }
    vec![Finding::unknown(format!(
        "the endpoint is the DNS name {record}. Check where it points: if it leads only to {}, point it to another control plane first",
        departure.machine.label()
    ))]
}

/// Holds a departure while other machines still use the departing machine as their endpoint.
pub(super) fn still_in_use(facts: &Facts<'_>, readings: &Readings) -> Vec<Finding> {
    let users = facts.endpoint_users();
    match facts.departure() {
        Some(departure) if !users.is_empty() => check_reading(
            &readings.endpoints,
            "which endpoint the other machines use",
            |endpoints| findings_for_users(facts, departure, &users, endpoints),
        ),
        Some(_) | None => Vec::new(),
    }
}

/// Sorts the `users` by what was read from them: machines that the operation waits for, machines
/// that it only warns about, and machines that do not respond.
fn findings_for_users(
    facts: &Facts<'_>,
    departure: Departure<'_>,
    users: &[&TalosMachine],
    endpoints: &BTreeMap<String, RunningEndpoint>,
) -> Vec<Finding> {
    let endpoint = &facts.cluster.spec.endpoint;
    let mut awaited = Vec::new();
    let mut not_awaited = Vec::new();
    let mut silent = Vec::new();
    for user in users {
        let may_use_departing = match endpoints.get(&user.name_any()) {
            Some(RunningEndpoint::Url(url)) => {
                (url != endpoint && depends_on(departure.machine, users, url))
                    || may_revert_endpoint(user)
            }
            Some(RunningEndpoint::Silent) if is_down(user) || is_ready(user) => {
                silent.push(user.label());
                continue;
            }
            // The wait never resumes once it has ended. So a single failed connection must not end
            // it for a machine that still has a change to get.
            Some(RunningEndpoint::Silent | RunningEndpoint::Unread) | None => true,
        };
        if may_use_departing && departure.must_keep_endpoint() && !is_left_alone(facts, user) {
            awaited.push(user.label());
        } else if may_use_departing {
            not_awaited.push(user.label());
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
    if !not_awaited.is_empty() {
        findings.push(Finding::warning(format!(
            "these machines may still use {name} as their endpoint, and the operation does not wait for them: {}",
            listed(&not_awaited)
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

/// Whether a URL stops working without `machine`: its host is an address of the machine, or a VIP
/// that none of the `others` can hold.
fn depends_on(machine: &TalosMachine, others: &[&TalosMachine], url: &str) -> bool {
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
