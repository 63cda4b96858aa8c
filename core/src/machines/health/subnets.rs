//! Warns if the subnets for a machine's kubelet or etcd select none of its addresses. The machine
//! keeps working until its next boot, and Talos reports nothing.

use crate::HasConditions as _;
use crate::machines::Facts;
use crate::machines::change::suspicion::{is_own_reading, runs_unproven};
use crate::machines::hold::set_condition;
use crate::talos::controllers::{Subnets, describe_subnets};
use ichor_crds::conditions::OUTSIDE_SUBNETS;
use ichor_crds::{Acceptance, TalosMachineStatus};

/// Whether the subnets must be compared with the machine's addresses: after a change that the
/// acceptance `outsideSubnets` may have let through, and for as long as the warning is set.
pub fn needs_subnets(facts: &Facts) -> bool {
    let is_accepted = facts
        .cluster
        .iter()
        .flat_map(|cluster| &cluster.spec.accept)
        .any(|entry| entry.setting == Acceptance::OUTSIDE_SUBNETS);
    let may_be_outside = runs_unproven(facts) && is_accepted;
    is_own_reading(facts) && (may_be_outside || facts.machine.condition(OUTSIDE_SUBNETS).is_some())
}

/// Sets or removes the condition `OutsideSubnets`.
pub(crate) fn set_subnets_condition(status: &mut TalosMachineStatus, facts: &Facts) {
    let text = match &facts.checks.subnets {
        // Without a new comparison, the condition stays as it is. The exception is a machine in
        // maintenance mode (`facts.waiting()`), whose condition the next arm removes.
        None | Some(Subnets::Unread) if facts.waiting().is_none() => return,
        None | Some(Subnets::Unread | Subnets::NoProblemFound) => None,
        Some(Subnets::WithoutAddress(fields)) => {
            Some(format!("{} after a boot", describe_subnets(fields)))
        }
    };
    let value = text.as_deref().map(|text| (true, OUTSIDE_SUBNETS, text));
    set_condition(status, facts, OUTSIDE_SUBNETS, value);
}
