//! Decides where to look for a machine that is not at its address (record 0086). It may get another one when it starts with its configuration.

use super::facts::{Facts, Reading};
use super::identity::is_same;
use super::rivals::addresses;
use crate::machine::Cause;
use ichor_crds::{NodeAddress, TalosMachine, TalosMachineStatus};

/// Whether the machine may have moved: nothing answers at its known address, or another machine does.
pub fn may_have_moved(facts: &Facts) -> bool {
    match &facts.reading {
        Reading::Failed(failure) => matches!(
            failure.cause,
            Cause::InvalidAddress
                | Cause::Unreachable
                | Cause::NotReady
                | Cause::WrongCa
                | Cause::Rejected
        ),
        _ => facts
            .identity()
            .is_some_and(|seen| !is_same(&facts.machine, seen)),
    }
}

/// Returns the other addresses in the spec of a machine.
pub fn other_addresses(machine: &TalosMachine) -> Vec<NodeAddress> {
    let known = machine.dial_endpoint().and_then(|text| text.parse().ok());
    let mut others: Vec<_> = addresses(machine).collect();
    others.retain(|address| Some(*address) != known);
    others.sort_unstable();
    others.dedup();
    others
}

/// Whether an address is the `spec.endpoint` of a machine.
pub fn is_spec_endpoint(machine: &TalosMachine, address: NodeAddress) -> bool {
    let endpoint = machine.spec.endpoint.as_deref();
    endpoint.and_then(|text| text.parse::<NodeAddress>().ok()) == Some(address)
}

/// Records where a machine was found. A machine that has returned to its `spec.endpoint` needs no observed address.
pub(crate) fn record_address(
    status: &mut TalosMachineStatus,
    machine: &TalosMachine,
    address: NodeAddress,
) {
    let is_away = !is_spec_endpoint(machine, address);
    status.observed_endpoint = is_away.then(|| address.to_string());
    status.observed_endpoint_for = machine.spec.endpoint.clone().filter(|_| is_away);
}
