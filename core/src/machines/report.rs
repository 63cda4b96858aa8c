//! The status updates for a machine and its cluster.

use super::facts::Facts;
use super::hold::Hold;
use super::trial::Trial;
use super::{Settings, api_server, bootstrap, readiness, reboot, status, unproven};
use crate::Next;
use ichor_crds::conditions::{STALLED, machine as reason};
use ichor_crds::{TalosClusterStatus, TalosMachineStatus};
use std::time::Duration;

/// The statuses to write, and when to reconcile the machine again.
#[derive(Clone, Debug)]
pub struct Report {
    /// The status of the machine.
    pub status: TalosMachineStatus,
    /// The status of its cluster, if the machine shows something new about etcd.
    pub cluster: Option<TalosClusterStatus>,
    /// Whether the request for another Bootstrap is removed from the cluster, because it has no effect.
    pub removes_retry: bool,
    /// Whether only a person can make the machine ready.
    pub needs_person: bool,
    /// Whether the machine runs as part of its cluster, and is not rebooting.
    pub is_settled: bool,
    /// When the machine is reconciled again.
    pub next: Next,
}

impl Report {
    /// Writes a status whose condition `Ready` stays as it is until the machine is read again.
    pub(super) fn unread(mut status: TalosMachineStatus, again: Duration) -> Self {
        reboot::postpone(&mut status);
        let mut conditions = status.conditions.iter();
        Self {
            needs_person: conditions.any(|one| one.type_ == STALLED),
            status,
            cluster: None,
            removes_retry: false,
            is_settled: false,
            next: Next::After(again),
        }
    }
}

/// Begins the message of an unhealthy machine whose reason is about a change that waits.
pub const ALSO_UNHEALTHY: &str = "the machine is not healthy";
const LONG_WAITS: [&str; 8] = [
    reason::AWAITING_ACCEPTANCE,
    reason::CHANGE_UNDONE,
    reason::HEALTH_CHECK_FAILED,
    reason::INSTALL_TIME_ONLY_CHANGE,
    reason::NODE_DRIFTED,
    reason::OUTSIDE_WINDOW,
    reason::PAUSED,
    reason::REBOOT_REQUIRED,
];

/// Builds the report for a machine. Without a `hold`, it is ready if it is healthy. `runs` says whether it runs as part of its cluster.
pub(super) fn report(
    facts: &Facts,
    hold: Option<&Hold>,
    runs: bool,
    settings: &Settings,
) -> Report {
    let unhealthy = readiness::unhealthy(facts, settings);
    let is_well = runs && unhealthy.is_none() && facts.trial == Trial::Passed;
    let hold = match (hold.cloned(), unhealthy) {
        // A change may wait for days, and must not hide a fault meanwhile.
        (Some(hold), Some(fault)) if runs && LONG_WAITS.contains(&hold.reason) => Some(Hold {
            message: format!(
                "{ALSO_UNHEALTHY}: {}. Besides, {}",
                fault.message, hold.message
            ),
            ..hold
        }),
        (hold, unhealthy) => hold.or(unhealthy),
    };
    let hold = hold.map(|hold| api_server::offer_acceptance(hold, facts, settings));
    let hold = hold.as_ref();
    let mut status = status::report(facts, hold, runs);
    reboot::note_progress(&mut status, facts, settings);
    unproven::update_record(&mut status, facts, is_well);
    // A converged machine is read again, "so an unreachable node ends up Ready=False" (record 0086).
    let again = match facts.trial {
        Trial::Watched(again) => again,
        _ if facts.is_with_reboot_policy() => settings.watch,
        Trial::Passed | Trial::Failed => settings.probe,
    };
    Report {
        status,
        cluster: bootstrap::report(facts, settings),
        removes_retry: bootstrap::is_retry_void(facts, runs, settings),
        needs_person: hold.is_some_and(|hold| hold.needs_person),
        is_settled: runs && !reboot::is_rebooting(facts, settings),
        next: hold.map_or(Next::After(again), |hold| hold.next),
    }
}
