//! Warns if a change has left a machine without working name servers or time servers. Talos stays
//! ready in that case, so the health check does not notice.

use crate::HasConditions as _;
use crate::last_change::{ChangeState, unproven_content};
use crate::machines::hold::set_condition;
use crate::machines::{Facts, Servers, Trial, is_same};
use ichor_crds::TalosMachineStatus;
use ichor_crds::conditions::SERVERS_UNREACHABLE;

/// Path prefixes of the settings for name servers and time servers.
const PATHS: [&str; 4] = [
    "machine.network.nameservers",
    "machine.time",
    "ResolverConfig",
    "TimeSyncConfig",
];

/// Whether the servers must be checked: after a change of them has passed its trial, and for as
/// long as the condition `ServersUnreachable` is set. A check at each reading during the trial
/// would exceed the rate limits of public time servers.
pub fn needs_servers(facts: &Facts) -> bool {
    let machine = &facts.machine;
    let is_of_servers = |path: &String| PATHS.iter().any(|start| path.starts_with(start));
    let were_changed = ChangeState::of(machine) != ChangeState::Staged
        && unproven_content(machine).is_some_and(|change| change.paths().iter().any(is_of_servers));
    facts
        .running()
        .is_some_and(|seen| is_same(machine, &seen.identity))
        && facts.trial == Trial::Passed
        && (were_changed || machine.condition(SERVERS_UNREACHABLE).is_some())
}

/// Sets or removes the condition `ServersUnreachable`. The message names no server, because the
/// addresses may come from a Secret.
pub(crate) fn set_servers_condition(status: &mut TalosMachineStatus, facts: &Facts) {
    let text = match facts.checks.servers {
        None if facts.waiting().is_none() => return,
        None | Some(Servers::NoProblemFound) => None,
        Some(Servers::NoNameServer) => Some(
            "no name server of the machine responds, so it cannot pull images, and Flux or Argo CD may not get a revert. Suspend that tool, and correct the servers with kubectl",
        ),
        Some(Servers::NotChecked) => Some(
            "the check of the new name servers or time servers has failed, and is repeated. Do not reboot the machine yet",
        ),
        Some(Servers::NoTimeServer) => Some(
            "no time server of the machine responds, so its next boot may hang. Correct the servers before it reboots",
        ),
    };
    set_condition(
        status,
        facts,
        SERVERS_UNREACHABLE,
        text.map(|text| (true, SERVERS_UNREACHABLE, text)),
    );
}
