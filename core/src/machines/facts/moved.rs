//! Decides where to look for a machine that is not at its address (record 0086). It may get another one when it starts with its configuration.

use crate::machines::facts::identity::is_same;
use crate::machines::facts::{Facts, Reading};
use crate::talos::address::addresses;
use crate::talos::calls::Cause;
use ichor_crds::{NodeAddress, TalosMachine};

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
