//! Warns if a machine has no working name server or time server after a change of them that has not
//! failed, for example because the servers were silent before. Talos stays ready in that case, so
//! the health check does not notice.

use crate::HasConditions as _;
use crate::last_change::{ChangeState, ServerKind};
use crate::machines::change::servers::were_changed;
use crate::machines::hold::set_condition;
use crate::machines::{Facts, Servers, Trial, is_same};
use ichor_crds::TalosMachineStatus;
use ichor_crds::conditions::SERVERS_UNREACHABLE;

/// Whether the servers must be checked: after a change of them has passed its trial, and for as
/// long as the condition `ServersUnreachable` is set.
pub fn needs_servers(facts: &Facts) -> bool {
    let machine = &facts.machine;
    let has_change = ChangeState::of(machine) != ChangeState::Staged
        && ServerKind::ALL
            .into_iter()
            .any(|kind| were_changed(facts, kind));
    facts
        .running()
        .is_some_and(|seen| is_same(machine, &seen.identity))
        && facts.trial == Trial::Passed
        && (has_change || machine.condition(SERVERS_UNREACHABLE).is_some())
}

/// Sets or removes the condition `ServersUnreachable`. The message names no server, because the
/// addresses may come from a Secret.
pub(crate) fn set_servers_condition(status: &mut TalosMachineStatus, facts: &Facts) {
    let text = match (facts.checks.name_servers, facts.checks.time_servers) {
        _ if facts.waiting().is_some() => None,
        _ if !needs_servers(facts) => return,
        (Servers::NotNeeded, _) | (_, Servers::NotNeeded) => return,
        (Servers::Silent, _) => Some(
            "no name server of the machine responds, so it cannot pull images, and Flux or Argo CD may not get a revert. Suspend that tool, and correct the servers with kubectl",
        ),
        (_, Servers::Silent) => Some(
            "no time server of the machine responds, so its next boot may hang. Correct the servers before it reboots",
        ),
        (Servers::Unreadable, _) | (_, Servers::Unreadable) => Some(
            "the check of the new name servers or time servers has failed, and is repeated. Do not reboot the machine yet",
        ),
        (Servers::Responding, Servers::Responding) => None,
    };
    set_condition(
        status,
        facts,
        SERVERS_UNREACHABLE,
        text.map(|text| (true, SERVERS_UNREACHABLE, text)),
    );
}
