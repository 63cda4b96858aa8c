//! Requires that approved machines of all clusters have unique UUIDs and addresses, and those of one cluster unique
//! hostnames [unique-approved-machines]. Only the first label of a hostname is compared, because it becomes the name of
//! the Node.

use super::{Facts, Snapshot, addresses, called, is_approved, uuids};
use crate::ports::Selector;
use crate::review::field::FieldError;
use ichor_core::operations::remove_unreachable_command;
use ichor_crds::{NodeAddress, TalosMachine, TalosMachineSpec, node_name};

/// Selects machines that may have the same values, when a machine is approved or an approved one gets another hostname
/// or address. No selector matches the first label of a hostname, so a new hostname requires all machines. No selector
/// matches an address in a list, so all machines with static addresses are read.
pub(super) fn selectors(facts: &Facts) -> Vec<Selector> {
    let Some(spec) = facts.spec().filter(|spec| is_approved(spec)) else {
        return Vec::new();
    };
    let old = facts.old().filter(|old| is_approved(old));
    if old.is_some_and(|old| old.hostname == spec.hostname && addresses(old) == addresses(spec)) {
        return Vec::new();
    }
    let names = uuids(spec)
        .into_iter()
        .flatten()
        .map(|uuid| Selector::name(uuid.to_string()));
    if spec.hostname.is_some() && old.is_none_or(|old| old.hostname != spec.hostname) {
        return vec![Selector::All];
    }
    let addresses = addresses(spec).into_iter().flat_map(|address| {
        let at = |field| Selector::Field(field, address.to_string());
        [at("spec.endpoint"), at("status.observedEndpoint")]
    });
    let lists = Selector::Field("spec.network.addressing", "static".to_owned());
    names.chain(addresses).chain([lists]).collect()
}

/// The values that are compared. Equal ones have the same text here.
pub(super) fn values(spec: &TalosMachineSpec) -> Vec<(&'static str, String)> {
    let board = spec.identity.system_uuid();
    let board = board.map(|uuid| ("board", uuid.min(uuid.swapped()).to_string()));
    let hostname = spec.hostname.as_ref();
    let node = hostname.map(|text| ("node", node_name(text).unwrap_or_else(|| text.clone())));
    let addresses = addresses(spec).into_iter();
    let addresses = addresses.map(|address| ("address", address.to_string()));
    board.into_iter().chain(node).chain(addresses).collect()
}

/// Completes `approved machine …` in errors.
const SAME: &str = "already has this value";

pub(super) fn among_approved(snapshot: &Snapshot) -> Vec<FieldError> {
    let facts = &snapshot.facts;
    let Some(spec) = facts.spec() else {
        return Vec::new();
    };
    let mine = addresses(spec);
    let uuid = spec.identity.system_uuid();
    let machines = snapshot.findings.machines.iter();
    let others = machines.filter(|other| other.is_approved() && name(other) != facts.name);
    let mut errors = Vec::new();
    for other in others {
        let taken = |path: &'static str, value: &str, what: &str| {
            let cluster = other.spec.cluster_ref.as_ref();
            let cluster = cluster.map_or("no cluster".to_owned(), |cluster| {
                format!("cluster {}", cluster.name)
            });
            let called = called(&other.spec, name(other));
            let why = format!(
                "approved machine {} ({called}) of {cluster} {what}; use another value, or remove that machine first. With Git, first commit the removal of its file, then run ichor machine remove, and then commit the new machine{}. Only if it is destroyed or stays off: {}",
                name(other),
                other.note(),
                remove_unreachable_command(other)
            );
            FieldError::duplicate(path, value, why)
        };
        if let (Some(mine), Some(theirs)) = (uuid, other.spec.identity.system_uuid())
            && mine.same_board(theirs)
        {
            errors.push(taken("spec.identity.uuid", &spec.identity.uuid, SAME));
        }
        if let Some(hostname) = &spec.hostname
            && other.spec.cluster_ref == spec.cluster_ref
            && let Some(what) = same_node(hostname, other)
        {
            errors.push(taken("spec.hostname", hostname, &what));
        }
        let theirs = dialled(other);
        // The addresses of this machine are sorted.
        if let Some(address) = theirs.iter().find(|its| mine.binary_search(its).is_ok()) {
            let path =
                if spec.endpoint.as_deref().and_then(|text| text.parse().ok()) == Some(*address) {
                    "spec.endpoint"
                } else {
                    "spec.network.addresses"
                };
            errors.push(taken(path, &address.to_string(), SAME));
        }
    }
    errors
}

/// Why a machine with `hostname` would have the same Node name as `other`. Completes `approved machine …`.
fn same_node(hostname: &str, other: &TalosMachine) -> Option<String> {
    let theirs = other.spec.hostname.as_deref();
    if theirs == Some(hostname) {
        return Some(SAME.to_owned());
    }
    let node = node_name(hostname)?;
    if let Some(theirs) = theirs.filter(|it| node_name(it).as_ref() == Some(&node)) {
        return Some(format!(
            "has hostname {theirs}, and both would be Node {node:?}"
        ));
    }
    // The name may come from DHCP or from an earlier hostname.
    let running = other.status.as_ref()?.node_name.as_ref();
    (running == Some(&node)).then(|| format!("is already Node {node:?}"))
}

/// The addresses of another machine: those in its spec, and the observed one.
fn dialled(other: &TalosMachine) -> Vec<NodeAddress> {
    let seen = other
        .dial_endpoint()
        .and_then(|text| text.parse::<NodeAddress>().ok());
    let mut all = addresses(&other.spec);
    all.extend(seen);
    all
}

fn name(machine: &TalosMachine) -> &str {
    machine.metadata.name.as_deref().unwrap_or_default()
}
