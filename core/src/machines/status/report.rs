//! Builds the [`Report`] of a reconcile: the new statuses of a machine and its cluster, and the
//! time of the next reconcile.

use crate::Next;
use crate::earlier::change::{forget_ended_change, forget_unsafe_stage};
use crate::last_change::ChangeState;
use crate::machines::change::{defects, reboot, record, stage, verdict};
use crate::machines::conditions::derive_conditions;
use crate::machines::facts::{Facts, Trial};
use crate::machines::health::{api_server, readiness, restarts, volumes};
use crate::machines::hold::Hold;
use crate::machines::joining::bootstrap;
use crate::machines::{Settings, history, status};
use ichor_crds::conditions::operation::FINDING_UNCONFIRMED;
use ichor_crds::conditions::{STALLED, machine as reason};
use ichor_crds::{TalosClusterStatus, TalosMachineStatus};
use std::time::Duration;

/// The statuses to write, and when to reconcile the machine again.
#[derive(Clone, Debug)]
pub struct Report {
    /// The status of the machine.
    pub status: TalosMachineStatus,
    /// The new status of the cluster, if the machine has shown something new about etcd.
    pub cluster: Option<TalosClusterStatus>,
    /// Whether to remove the cluster's request for another Bootstrap, because it would have no
    /// effect.
    pub removes_retry: bool,
    /// Whether only a person can make the machine ready.
    pub needs_person: bool,
    /// Whether the machine runs as part of its cluster, and is not rebooting.
    pub is_settled: bool,
    /// When the machine is reconciled again.
    pub next: Next,
}

impl Report {
    /// Returns a report that writes `status` as it is, without judging the reading, and reconciles
    /// the machine again after `again`. The reboot policy leaves the machine alone meanwhile.
    pub(crate) fn without_judging(mut status: TalosMachineStatus, again: Duration) -> Self {
        reboot::postpone(&mut status);
        Self {
            needs_person: status
                .conditions
                .iter()
                .any(|condition| condition.type_ == STALLED),
            status,
            cluster: None,
            removes_retry: false,
            is_settled: false,
            next: Next::After(again),
        }
    }
}

/// The reasons for which a change may wait for days. If the machine is also unhealthy, the message
/// of `Ready` names that fault too.
pub const LONG_WAITS: [&str; 10] = [
    FINDING_UNCONFIRMED,
    reason::AWAITING_ACCEPTANCE,
    reason::CHANGE_UNDONE,
    reason::DRAIN_BLOCKED,
    reason::HEALTH_CHECK_FAILED,
    reason::INSTALL_TIME_ONLY_CHANGE,
    reason::NODE_DRIFTED,
    reason::OUTSIDE_WINDOW,
    reason::PAUSED,
    reason::REBOOT_REQUIRED,
];

/// Builds the report for a machine. Without a `hold`, a healthy machine is ready. `runs` says
/// whether the machine runs as part of its cluster.
pub(crate) fn report(
    facts: &Facts,
    hold: Option<&Hold>,
    runs: bool,
    settings: &Settings,
) -> Report {
    let unhealthy = readiness::unhealthy_hold(facts, settings);
    // The end of a fault must show as soon beside another hold as without one.
    let fault_poll =
        (runs && unhealthy.is_some()).then(|| readiness::polling_interval(facts, settings));
    let hold = match (hold.cloned(), unhealthy) {
        // A change may wait for days, and must not hide a fault meanwhile.
        (Some(hold), Some(fault)) if runs && LONG_WAITS.contains(&hold.reason) => Some(Hold {
            message: format!(
                "the machine is not healthy: {}. Besides, {}",
                fault.message, hold.message
            ),
            ..hold
        }),
        (hold, unhealthy) => hold.or(unhealthy),
    }
    .map(|hold| api_server::offer_acceptance(hold, facts, settings));
    let hold = hold.as_ref();
    let mut status = status::report(facts, hold, runs);
    reboot::note_progress(&mut status, facts, settings);
    let state = record::record_reading(&mut status, facts, settings);
    defects::write_defects(&mut status, facts);
    volumes::set_volume_condition(&mut status, facts, settings);
    stage::forget_ended_stage(&mut status, facts, state);
    reboot::forget_ended_request(&mut status, facts);
    forget_unsafe_stage(&mut status);
    forget_ended_change(&mut status);
    history::note_reading(&mut status, facts);
    derive_conditions(&mut status, &facts.machine, facts.now);
    // A converged machine is read again, "so an unreachable node ends up Ready=False"
    // (record 0086).
    let again = match facts.trial {
        Trial::Watched(again) => again,
        _ if facts.is_with_reboot_policy() => settings.watch,
        // A change that came with a boot has no trial, so poll until it is proven or has failed.
        _ if state == ChangeState::Settling || state.is_judged() => {
            let healthy_for = verdict::healthy_for(facts).unwrap_or_default();
            let left = settings.settle.checked_sub(healthy_for);
            left.map_or(settings.settle, |left| {
                left.max(settings.watch.min(settings.settle))
            })
        }
        Trial::Passed | Trial::Failed => settings.probe,
    };
    // A hold, a verdict or the end of a try may be waiting for the edits to stop. If so, reconcile
    // again as soon as they have stopped.
    let may_await_edits =
        hold.is_some() || state != ChangeState::Settled || status.network_try.is_some();
    let edits_end_in = if may_await_edits {
        facts.objects.edits_end_in
    } else {
        None
    };
    // An operation waits for the response, and then for the verdict. A stage must not outlast its request.
    let reboot = &facts.requests.reboot;
    let is_delivering =
        reboot.delivery.is_some() || (reboot.recorded_on.is_some() && state == ChangeState::Staged);
    // A batch may have thousands of machines, and shares no unproven part.
    let delivery_poll = is_delivering.then_some(if facts.requests.is_in_batch {
        settings.recheck
    } else {
        settings.watch
    });
    let earlier_deadlines = [
        edits_end_in,
        delivery_poll,
        fault_poll,
        restarts::crash_interval(facts, settings),
        volumes::grace_period_left(facts, settings),
    ]
    .into_iter()
    .flatten();
    let next = match hold.map_or(Next::After(again), |hold| hold.next) {
        Next::After(later) => Next::After(earlier_deadlines.fold(later, Duration::min)),
        Next::OnEvent => Next::OnEvent,
    };
    let stored_cluster_status = facts
        .cluster
        .as_ref()
        .ok()
        .and_then(|cluster| cluster.status.as_ref());
    Report {
        status,
        cluster: bootstrap::report(facts, settings)
            .filter(|new| Some(new) != stored_cluster_status),
        removes_retry: bootstrap::is_retry_void(facts, runs, settings),
        needs_person: hold.is_some_and(|hold| hold.needs_person),
        is_settled: runs && !reboot::is_rebooting(facts, settings),
        next,
    }
}
