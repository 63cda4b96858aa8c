//! Starts, confirms and ends a try. A change of the network [try-network-changes], or of the API
//! server or the kubelet of the only control plane [try-the-only-api-server], is recorded and then
//! sent in Talos's try mode. It becomes permanent when Ichor confirms it on a new connection.
//! Otherwise, Talos reverts it.
//!
//! While the try is open, the machine is not compared and gets no other call. A comparison would
//! see the tried configuration, and even a dry run would cancel the rollback.

use crate::Next;
use crate::common::time::{elapsed, truncate_to_seconds};
use crate::config::configuration::Update;
use crate::last_change::{ChangeState, Failure, has_failed_try, try_record};
use crate::machines::change::defects::{Usability, may_keep_old_pods, usability, write_defects};
use crate::machines::change::reboot::{postpone, unpublish};
use crate::machines::change::record::record_update;
use crate::machines::change::send::Mode;
use crate::machines::change::text::in_patches;
use crate::machines::change::tries::{
    has_ready_node, risks_only_api_server, risks_only_kubelet, running_hash, runs_tried,
    tries_api_server, tries_etcd, tries_kubelet,
};
use crate::machines::conditions::derive_conditions;
use crate::machines::health::readiness::{set_health, unhealthy_hold};
use crate::machines::history;
use crate::machines::hold::set_ready;
use crate::machines::{ControllerLog, Facts, Report, Settings, rules};
use crate::talos::address::record_address;
use crate::talos::health::{ApiServer, Node};
use ichor_crds::conditions::machine as reason;
use ichor_crds::{TalosMachineStatus, TryRecord};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use std::time::Duration;

/// Maximum duration of a try of the kubelet's settings. It is below the five minutes after which
/// Kubernetes evicts the Pods of an unreachable Node.
const KUBELET_TRY_MAX: Duration = Duration::from_secs(270);

/// The call that saves the running configuration for the next boot. `C` is the type of the
/// connection on which the machine was just read [same-connection].
#[derive(Debug)]
pub struct ConfirmPlan<C> {
    /// The connection on which the call is sent.
    pub connection: C,
    /// Hash of the running configuration, which the call sends again.
    pub hash: String,
    /// The report to write if Talos accepts the call.
    pub report: Report,
}

/// Returns the time after which Talos must revert a change; `None` if the change is not tried.
pub(super) fn try_timeout(facts: &Facts, update: &Update, settings: &Settings) -> Option<Duration> {
    if risks_only_kubelet(facts, update) {
        return Some(kubelet_timeout(settings));
    }
    let network = update.risks.network.as_ref().map(|_| settings.try_timeout);
    let api_server = risks_only_api_server(facts, update).then_some(settings.api_try_timeout);
    network.max(api_server)
}

fn kubelet_timeout(settings: &Settings) -> Duration {
    settings.api_try_timeout.min(KUBELET_TRY_MAX)
}

/// Returns the reason of the condition `Ready` during this try, and a text that says what must work
/// for the confirmation.
fn reason_and_requirement(record: &TryRecord) -> (&'static str, &'static str) {
    match record.api_server {
        Some(true) => (
            reason::TRYING_API_SERVER,
            "its API server works with them, and Ichor can use it",
        ),
        Some(false) => (
            reason::TRYING_KUBELET,
            "its kubelet stays healthy with them. That takes up to five minutes, in which the webhook may be down",
        ),
        None => (reason::TRYING_NETWORK, "Ichor can still connect"),
    }
}

/// Records the start of a try. Returns the status to store before the call, and the report to write
/// after it.
pub(super) fn begin_try(
    facts: &Facts,
    update: &Update,
    timeout: Duration,
    mut report: Report,
    settings: &Settings,
) -> (TalosMachineStatus, Report) {
    let now = truncate_to_seconds(facts.now);
    // `Some(false)` marks a try of the only control plane that changes just its kubelet.
    let api_server = if risks_only_api_server(facts, update) {
        Some(true)
    } else if risks_only_kubelet(facts, update) {
        Some(false)
    } else {
        None
    };
    let record = Box::new(TryRecord {
        config_hash: Some(update.rendered.hash().to_owned()),
        network_hash: update.risks.network.clone(),
        api_server,
        address: update.risks.moves_to.map(|address| address.to_string()),
        recorded_at: Some(Time(now)),
        deadline: now.checked_add(timeout).ok().map(Time),
        failed: None,
    });
    let mode = if record.api_server.is_some() {
        Mode::TryOnlyControlPlane
    } else {
        Mode::TryNetwork
    };
    let mut announced = record_update(&mut report.status, facts, update, mode, settings);
    announced.network_try = Some(record.clone());
    postpone(&mut announced);
    let (reason, condition) = reason_and_requirement(&record);
    report.status.network_try = Some(record);
    let text = format!(
        "the machine is trying new settings{}, and Talos reverts them unless {condition}. Changed settings: {}",
        in_patches(&update.tried_patches),
        update.changed_paths()
    );
    set_ready(
        &mut report.status,
        &facts.machine,
        false,
        reason,
        &text,
        facts.now,
    );
    report.next = Next::After(settings.try_delay);
    (announced, report)
}

/// Whether the API server has started with the tried settings, and is ready.
fn has_new_api_server(facts: &Facts) -> bool {
    facts.running().is_some_and(|seen| {
        let health = &seen.health;
        let is_new = match health.api_server {
            ApiServer::Ready => health.readyz.is_some(),
            // Talos cannot get the state of the Pod from the kubelet. But it defined the new Pod
            // minutes ago, so if the Node is ready, the kubelet has stopped the old process by now.
            ApiServer::Unknown => health.has_answered() && health.node == Node::Ready,
            ApiServer::NotReady | ApiServer::ImageNotPulled | ApiServer::Outdated => false,
        };
        is_new && health.outage().is_none() && !health.has_outdated_etcd
    })
}

/// Whether the kubelet has stayed healthy with the tried settings for long enough. Kubernetes needs
/// almost a minute to notice a kubelet that runs but does not report.
fn has_new_kubelet(facts: &Facts, settings: &Settings) -> bool {
    let needed = settings.settle.min(kubelet_timeout(settings) / 4);
    let Some(healthy_since) = facts.running().and_then(|seen| seen.kubelet_healthy_since) else {
        return false;
    };
    // The old kubelet keeps running if Talos cannot use the settings, which only its log shows. A log
    // that stays unreadable must not fail the try, so it is awaited for half of the time.
    if facts.checks.controller_log == ControllerLog::Unreadable
        && facts.ages.tried < kubelet_timeout(settings) / 2
    {
        return false;
    }
    // Count from the start of the try at the earliest. After a change of containerd, the healthy
    // kubelet may be the old one, which has yet to stop.
    let tried_at = try_record(&facts.machine).and_then(|record| record.recorded_at.as_ref());
    let since = tried_at.map_or(healthy_since, |tried_at| healthy_since.max(tried_at.0));
    elapsed(since, facts.now) >= needed && has_ready_node(facts)
}

/// Plans the confirmation of a try; `None` if it cannot be confirmed yet. The machine must run the
/// tried configuration and work with it. The connection must have been made after `try_delay`,
/// because Talos changes the network only after it has responded.
pub(in crate::machines) fn confirm<C>(
    facts: &Facts,
    connection: C,
    settings: &Settings,
) -> Option<ConfirmPlan<C>> {
    if !runs_tried(facts) || facts.ages.tried < settings.try_delay {
        return None;
    }
    let is_for_api_server = tries_api_server(&facts.machine);
    let is_for_kubelet = tries_kubelet(&facts.machine);
    // If an earlier change has failed here, its defects do not count against a try of the network.
    // Otherwise, the try would fail too, and would hold the revert of that earlier change. The
    // verdict on the earlier change stays.
    let has_failed_before = !is_for_api_server
        && !is_for_kubelet
        && ChangeState::of(&facts.machine) == ChangeState::Failed(Failure::Unhealthy);
    let has_defect = usability(facts) != Usability::Usable && !has_failed_before;
    let awaits_api_server =
        is_for_api_server && (may_keep_old_pods(facts) || !has_new_api_server(facts));
    let awaits_kubelet = is_for_kubelet && !has_new_kubelet(facts, settings);
    // The old etcd may still be stopping, and the API server outlives it.
    let awaits_etcd = tries_etcd(&facts.machine)
        && facts.ages.tried < settings.settle.min(settings.api_try_timeout / 4);
    if has_defect || awaits_api_server || awaits_kubelet || awaits_etcd {
        return None;
    }
    let machine = &facts.machine;
    let now = facts.now;
    let hash = running_hash(facts)?.to_owned();
    let mut status = machine.status.clone().unwrap_or_default();
    let reason = if status.applied_hash.as_ref() == Some(&hash) {
        reason::DRIFT_CORRECTED
    } else {
        reason::APPLIED
    };
    status.applied_hash = Some(hash.clone());
    status.applied_at = Some(Time(truncate_to_seconds(now)));
    status.network_try = None;
    status.staged = None;
    history::note_accepted(&mut status, now);
    unpublish(&mut status);
    if let Some(address) = facts.moved_to {
        record_address(&mut status, machine, address);
    }
    let text = if is_for_api_server {
        "the API server works, so its changed settings are now permanent"
    } else if is_for_kubelet {
        "the kubelet works, so its changed settings are now permanent"
    } else {
        "a new connection works, so the changed network settings are now permanent"
    };
    // A sick machine must not look ready, or the reboot policy would go on to the next one.
    match rules::outage(facts, settings).or_else(|| unhealthy_hold(facts, settings)) {
        None => set_ready(&mut status, machine, true, reason, text, now),
        Some(hold) => set_ready(&mut status, machine, false, hold.reason, &hold.message, now),
    }
    let mut report = Report::without_judging(status, settings.watch);
    report.needs_person = false;
    Some(ConfirmPlan {
        connection,
        hash,
        report,
    })
}

/// Builds the report for an open try that cannot be confirmed now. Marks the try as failed once
/// Talos must have reverted it.
pub(in crate::machines) fn report_open_try(facts: &Facts, settings: &Settings) -> Report {
    let mut status = facts.machine.status.clone().unwrap_or_default();
    // The health normally stays as it is during a try, because a change of the network can make a
    // healthy machine unreachable. But it must show a kubelet that is down, or a defect.
    let has_defect = usability(facts) != Usability::Usable;
    if (tries_kubelet(&facts.machine) || has_defect) && runs_tried(facts) {
        set_health(&mut status, facts);
    }
    write_defects(&mut status, facts);
    derive_conditions(&mut status, &facts.machine, facts.now);
    let mut record = try_record(&facts.machine).cloned().unwrap_or_default();
    let times = record.recorded_at.as_ref().zip(record.deadline.as_ref());
    let timeout = times.map_or(Duration::ZERO, |(from, to)| elapsed(from.0, to.0));
    // Normally, this process times the try itself. A process that started only after the try has no
    // such timer, so it checks instead that the deadline has passed and the configuration is gone.
    let is_overdue = |deadline: &Time| elapsed(deadline.0, facts.now) >= settings.try_delay;
    let runs_other = running_hash(facts).is_some() && !runs_tried(facts);
    let is_reverted = runs_other && record.deadline.as_ref().is_some_and(is_overdue);
    if is_reverted || facts.ages.tried >= timeout + settings.try_delay {
        // The next reading shows what has become of the machine.
        record.failed = Some(true);
    }
    let (reason, condition) = reason_and_requirement(&record);
    let guards_control_plane = record.api_server.is_some();
    status.network_try = Some(Box::new(record));
    if has_failed_try(&facts.machine) && runs_tried(facts) && guards_control_plane {
        let text = "the control plane does not work with the tried settings, and Talos has not reverted them, as after a dry run of talosctl. \
                    Reboot the machine with talosctl to return to its saved configuration";
        set_ready(
            &mut status,
            &facts.machine,
            false,
            reason::UNHEALTHY,
            text,
            facts.now,
        );
        let mut report = Report::without_judging(status, settings.recheck);
        report.needs_person = true;
        return report;
    }
    let is_reported = status
        .conditions
        .iter()
        .any(|existing| existing.reason == reason);
    if !is_reported {
        let text = format!(
            "the machine is trying new settings, and Talos reverts them unless {condition}"
        );
        set_ready(&mut status, &facts.machine, false, reason, &text, facts.now);
    }
    let delay_left = settings.try_delay.checked_sub(facts.ages.tried);
    let mut report = Report::without_judging(status, delay_left.unwrap_or(settings.watch));
    report.needs_person = false;
    report
}
