//! Finds the name servers and time servers that a change has lost [ask-talos-about-use]. Talos stays
//! ready without them, but it pulls no image without names, and its next boot waits for the time.
//!
//! Ichor checks the servers of a kind before it sends a change of them, and then until that change
//! is proven. Their silence is a defect, unless they were silent before.

use super::suspicion::{is_accepted, is_own_reading, runs_unproven};
use crate::common::text::{LINE_MAX, listed, shorten};
use crate::last_change::{ServerKind, unproven_content};
use crate::machines::{Facts, Servers};
use crate::talos::time_sync;
use ichor_crds::{TalosMachine, TalosMachineStatus};
use ichor_machineconfig::{Concealed, Config};

/// Path prefixes of the settings for name servers.
const NAME_SERVER_PATHS: [&str; 2] = ["machine.network.nameservers", "ResolverConfig"];

/// Whether the servers of a kind must be checked, because the machine runs an unproven change of
/// them, or because an earlier change has lost them.
pub fn needs_server_check(facts: &Facts, kind: ServerKind) -> bool {
    is_own_reading(facts)
        && ((were_changed(facts, kind) && runs_unproven(facts)) || kind.is_lost_on(&facts.machine))
}

/// Whether the servers of a kind must be checked before the machine gets a change of them. The
/// result later shows whether they were silent already.
pub fn needs_server_baseline(facts: &Facts, kind: ServerKind) -> bool {
    let is_due = facts.upkeep.iter().any(|upkeep| upkeep.dry_run.is_some());
    is_due && are_updated(facts, kind)
}

/// Whether the machine's unproven change has a setting for the servers of a kind.
pub(crate) fn were_changed(facts: &Facts, kind: ServerKind) -> bool {
    unproven_content(&facts.machine)
        .is_some_and(|change| change.paths().iter().any(|path| has_setting(kind, path)))
}

/// Whether a check of the servers has failed in this reading.
pub(crate) fn has_unread_servers(facts: &Facts) -> bool {
    ServerKind::ALL
        .into_iter()
        .any(|kind| facts.checks.servers(kind) == Servers::Unreadable)
}

/// Whether the servers of some kind were checked, and none of them was seen to respond. Such a
/// machine cannot prove a change of them, even if that change is not blamed.
pub(crate) fn may_lack_servers(facts: &Facts) -> bool {
    ServerKind::ALL
        .into_iter()
        .any(|kind| match facts.checks.servers(kind) {
            Servers::Silent | Servers::Unreadable => true,
            Servers::NotNeeded | Servers::Responding => false,
        })
}

/// Whether a change of Ichor has left the machine without a responding server of a kind.
pub(super) fn has_lost(facts: &Facts, kind: ServerKind) -> bool {
    let was_lost = kind.is_lost_on(&facts.machine);
    let is_lost = match facts.checks.servers(kind) {
        Servers::Silent => was_lost || kind.may_have_worked_on(&facts.machine),
        Servers::Unreadable => was_lost,
        Servers::NotNeeded | Servers::Responding => false,
    };
    is_lost && needs_server_check(facts, kind) && !is_accepted(facts)
}

/// Returns the first kind of servers that a change has lost.
pub(super) fn lost(facts: &Facts) -> Option<ServerKind> {
    ServerKind::ALL
        .into_iter()
        .find(|kind| has_lost(facts, *kind))
}

/// Records whether the servers respond before a change of them is sent.
pub(super) fn write_baseline(status: &mut TalosMachineStatus, facts: &Facts) {
    for kind in ServerKind::ALL {
        if needs_server_baseline(facts, kind) {
            kind.record_in(status).silent_before =
                Some(facts.checks.servers(kind) == Servers::Silent);
        }
    }
}

/// Describes the loss of the servers of a kind.
pub(super) fn describe(facts: &Facts, kind: ServerKind) -> String {
    match kind {
        ServerKind::Name => {
            "no name server of the machine responds any more, so Flux or Argo CD may not get a revert. If so, suspend that tool, and correct the \
             servers with kubectl"
                .to_owned()
        }
        ServerKind::Time => {
            let names = time_server_names(facts)
                .map_or_default(|names| format!(" ({names})"));
            format!(
                "no time server of the machine responds any more{names}, so its next boot may hang"
            )
        }
    }
}

/// Describes a loss of servers that the status remembers.
pub(super) fn describe_earlier(machine: &TalosMachine) -> Option<String> {
    let lost = ServerKind::ALL
        .into_iter()
        .find(|kind| kind.is_lost_on(machine))?;
    let server = match lost {
        ServerKind::Name => "name server",
        ServerKind::Time => "time server",
    };
    Some(format!(
        "No {server} of the machine responded with the change"
    ))
}

/// Lists the time servers of the machine, if its objects still declare them. Only the objects show
/// which addresses come from a Secret [never-show-secrets].
fn time_server_names(facts: &Facts) -> Option<String> {
    if are_updated(facts, ServerKind::Time) {
        return None;
    }
    let rendered = &facts.update()?.rendered;
    let config = Config::parse(rendered.text()).ok()?;
    let names: Vec<String> = time_sync::servers(&config)
        .map(|server| {
            if rendered.concealed().contains(server) {
                Concealed::HIDDEN.to_owned()
            } else {
                server.to_owned()
            }
        })
        .collect();
    let has_public_name = names.iter().any(|name| name != Concealed::HIDDEN);
    has_public_name.then(|| shorten(&listed(&names), LINE_MAX / 4))
}

/// Whether the machine's pending update changes a setting for the servers of a kind.
fn are_updated(facts: &Facts, kind: ServerKind) -> bool {
    facts.update().is_some_and(|update| {
        update
            .parts
            .iter()
            .any(|part| has_setting(kind, &part.path))
    })
}

fn has_setting(kind: ServerKind, path: &str) -> bool {
    match kind {
        ServerKind::Name => NAME_SERVER_PATHS
            .iter()
            .any(|start| path.starts_with(start)),
        ServerKind::Time => time_sync::has_setting(path),
    }
}
