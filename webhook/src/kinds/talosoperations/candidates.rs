//! Finds the machines that a name may refer to (record 0095). Only if there are none, it lists some machines of the
//! cluster for the error message.

use crate::kinds::talosmachines::link_addresses;
use crate::lookups::{Found, Lookups};
use crate::ports::{LookupError, Selector};
use crate::review::denial::FailedLookup;
use crate::review::object_names::named;
use ichor_core::Parsed;
use ichor_core::operations::Kind;
use ichor_crds::{
    AccessMode, NodeAddress, SystemUuid, TalosMachine, TalosOperationSpec, is_object_name,
    node_name,
};
use std::sync::Arc;

/// Maximum number of machines in an error message.
pub(super) const NAMED: usize = 10;

/// The result of resolving a name.
pub(super) struct Candidates {
    /// The matching machines of the cluster. If the name matches several kinds of names, only the first kind counts.
    pub(super) machines: Found<TalosMachine>,
    /// Some machines of the cluster, if none matches.
    pub(super) others: Found<TalosMachine>,
}

/// Resolves `spec.node.name` of an operation on one machine.
pub(super) async fn find(
    spec: &TalosOperationSpec,
    lookups: &Lookups<'_>,
) -> Result<Option<Candidates>, FailedLookup> {
    let (Some(node), Some(cluster)) = (Kind::of(spec).node(), named(Some(&spec.cluster_ref)))
    else {
        return Ok(None);
    };
    let found = candidates(lookups, cluster, &node.name).await;
    found
        .map(Some)
        .map_err(|error| error.about("which machine spec.node.name refers to"))
}

async fn candidates(
    lookups: &Lookups<'_>,
    cluster: &str,
    name: &str,
) -> Result<Candidates, LookupError> {
    let mut found = Candidates {
        machines: Vec::new(),
        others: Vec::new(),
    };
    for selectors in selectors(name) {
        found.machines = resolve(name, machines(lookups, cluster, selectors).await?);
        if !found.machines.is_empty() {
            return Ok(found);
        }
    }
    // The status may not contain the Node name yet. For Ichor's own cluster, the Node itself reports the UUID of its
    // machine.
    let uuid = node(lookups, cluster, name).await?;
    let uuids = uuid.into_iter().flat_map(|uuid| [uuid, uuid.swapped()]);
    let called = uuids.map(|uuid| Selector::name(uuid.to_string())).collect();
    found.machines = machines(lookups, cluster, called).await?;
    if found.machines.is_empty() {
        let all = Selector::Field("spec.clusterRef.name", cluster.to_owned());
        // No selector matches the first label of a hostname.
        let mut others: Found<TalosMachine> = lookups.select(vec![all]).await?;
        let is_node = |machine: &&Arc<Parsed<TalosMachine>>| {
            let hostname = machine.spec.hostname.as_deref();
            hostname.and_then(node_name).as_deref() == Some(name)
        };
        found.machines = others.iter().filter(is_node).cloned().collect();
        others.truncate(NAMED + 1);
        found.others = others;
    }
    Ok(found)
}

/// "The TalosMachine name first; otherwise the machine whose `spec.hostname` is that name; otherwise the machine whose
/// Kubernetes Node has that name (or the address match)" (record 0095).
fn resolve(name: &str, mut machines: Found<TalosMachine>) -> Found<TalosMachine> {
    let uuid = name.parse::<SystemUuid>().ok();
    let address = name.parse::<NodeAddress>().ok();
    let is_own = |machine: &TalosMachine| {
        machine.metadata.name.as_deref() == Some(name)
            || (uuid.is_some() && machine.spec.identity.system_uuid() == uuid)
    };
    let is_hostname = |machine: &TalosMachine| machine.spec.hostname.as_deref() == Some(name);
    let is_node = |machine: &TalosMachine| {
        let status = machine.status.as_ref();
        let called = status.and_then(|status| status.node_name.as_deref()) == Some(name);
        called || address.is_some_and(|address| is_at(machine, address))
    };
    let ways: [&dyn Fn(&TalosMachine) -> bool; 3] = [&is_own, &is_hostname, &is_node];
    let is_called = ways
        .into_iter()
        .find(|is_called| machines.iter().any(|machine| is_called(machine)));
    match is_called {
        Some(is_called) => machines.retain(|machine| is_called(machine)),
        None => machines.clear(),
    }
    machines
}

/// Whether the machine has this address now. Its address before a move does not count (record 0086).
fn is_at(machine: &TalosMachine, address: NodeAddress) -> bool {
    let dialled = machine.dial_endpoint().map(str::parse) == Some(Ok(address));
    dialled || link_addresses(&machine.spec).any(|its| its == address)
}

/// Selectors in the order of [`resolve`], so that most names require only one request. The name of a TalosMachine is a
/// UUID. No selector matches an address in a list, so all machines with static addresses are read.
fn selectors(name: &str) -> [Vec<Selector>; 3] {
    let by = |field, value: &str| Selector::Field(field, value.to_owned());
    let uuid = name.parse::<SystemUuid>();
    let own = uuid.iter().map(|uuid| Selector::name(uuid.to_string()));
    let mut node = vec![by("status.nodeName", name)];
    if let Ok(address) = name.parse::<NodeAddress>() {
        let text = address.to_string();
        node.extend([
            by("spec.endpoint", &text),
            by("status.observedEndpoint", &text),
            by("spec.network.addressing", "static"),
        ]);
    }
    [own.collect(), vec![by("spec.hostname", name)], node]
}

/// Lists the matching machines of the cluster.
async fn machines(
    lookups: &Lookups<'_>,
    cluster: &str,
    selectors: Vec<Selector>,
) -> Result<Found<TalosMachine>, LookupError> {
    let mut machines: Found<TalosMachine> = lookups.select(selectors).await?;
    machines.retain(|machine| {
        let its = machine.spec.cluster_ref.as_ref();
        its.is_some_and(|its| its.name == cluster)
    });
    Ok(machines)
}

/// The system UUID of the Node, if it is distinctive.
async fn node(
    lookups: &Lookups<'_>,
    cluster: &str,
    name: &str,
) -> Result<Option<SystemUuid>, LookupError> {
    if !is_object_name(name) {
        return Ok(None);
    }
    let cluster = lookups.named_cluster(cluster).await?;
    let access = cluster.map(|cluster| cluster.spec.kubernetes_access);
    if access != Some(AccessMode::OwnCluster) {
        return Ok(None);
    }
    let uuid = lookups.node_system_uuid(name).await?;
    let uuid = uuid.and_then(|text| text.parse::<SystemUuid>().ok());
    Ok(uuid.filter(|uuid| uuid.is_distinctive()))
}
