//! Warns while a machine runs subnets that select none of its addresses. It works until its next boot, and Talos reports nothing.

use crate::machines::Facts;
use crate::machines::change::defects::{is_own_reading, runs_unproven};
use crate::machines::hold::set_condition;
use crate::talos::controllers::{Subnets, describe_subnets};
use crate::talos::membership::condition_of;
use ichor_crds::conditions::OUTSIDE_SUBNETS;
use ichor_crds::{Acceptance, TalosMachineStatus};

/// Whether the subnets are compared with the addresses now: after a change that `outsideSubnets` may have let pass, and while the warning lasts.
pub fn needs_subnets(facts: &Facts) -> bool {
    let mut accepted = facts
        .cluster
        .iter()
        .flat_map(|cluster| &cluster.spec.accept);
    let may_be_outside =
        runs_unproven(facts) && accepted.any(|entry| entry.setting == Acceptance::OUTSIDE_SUBNETS);
    is_own_reading(facts)
        && (may_be_outside || condition_of(&facts.machine, OUTSIDE_SUBNETS).is_some())
}

/// Sets or removes the condition `OutsideSubnets`.
pub(crate) fn show_subnets(status: &mut TalosMachineStatus, facts: &Facts) {
    let text = match &facts.checks.subnets {
        None | Some(Subnets::Unread) if facts.waiting().is_none() => return,
        None | Some(Subnets::Unread | Subnets::NoProblemFound) => None,
        Some(Subnets::WithoutAddress(fields)) => {
            Some(format!("{} after a boot", describe_subnets(fields)))
        }
    };
    let value = text.as_deref().map(|text| (true, OUTSIDE_SUBNETS, text));
    set_condition(status, facts, OUTSIDE_SUBNETS, value);
}
