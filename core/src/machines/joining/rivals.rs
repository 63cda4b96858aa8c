//! Finds values that must be unique but are shared by two approved machines [unique-approved-machines]. As in admission, each machine's spec is
//! compared with the other's spec, address and Kubernetes Node.

use crate::talos::address::{declared, dialed_address};
use crate::talos::membership::is_configured;
use ichor_crds::{NodeAddress, TalosMachine, node_name};

/// Names the value that two machines share, such as `UUID`.
pub(crate) fn shared(one: &TalosMachine, other: &TalosMachine) -> Option<String> {
    let uuid = |machine: &TalosMachine| machine.spec.identity.system_uuid();
    let uuids = uuid(one).zip(uuid(other));
    if uuids.is_some_and(|(one, other)| one.same_board(other)) {
        return Some("UUID".to_owned());
    }
    let node = taken_node(one, other).or_else(|| taken_node(other, one));
    if let Some(name) = node.filter(|_| one.spec.cluster_ref == other.spec.cluster_ref) {
        return Some(format!("Kubernetes Node name ({name})"));
    }
    // Configured machines may swap DHCP leases. Ichor follows them to their new addresses.
    let observed = !is_configured(one);
    let address = taken_address(one, other, observed);
    let address = address.or_else(|| taken_address(other, one, observed))?;
    Some(format!("address ({address})"))
}

/// Returns the name that `one` gives its Kubernetes Node if `other` has it, too.
fn taken_node(one: &TalosMachine, other: &TalosMachine) -> Option<String> {
    let status = other.status.as_ref();
    let registered = status.and_then(|status| status.node_name.clone());
    let theirs = [named_node(other), registered];
    named_node(one).filter(|name| theirs.iter().flatten().any(|its| its == name))
}

/// Returns the Kubernetes Node name that follows from a machine's spec.
pub(crate) fn named_node(machine: &TalosMachine) -> Option<String> {
    machine.spec.hostname.as_deref().and_then(node_name)
}

/// Returns an address that is in the specs of both machines. With `observed`, the observed address of `other` is compared too.
fn taken_address(one: &TalosMachine, other: &TalosMachine, observed: bool) -> Option<NodeAddress> {
    let found = dialed_address(other).filter(|_| observed);
    let theirs: Vec<_> = declared(other).chain(found).collect();
    declared(one).find(|address| theirs.contains(address))
}
