//! Determines when a machine gets its change, relative to the other machines of its cluster
//! [order-by-harm]. The result is a [`Turn`], with which the machine queues in the rollout.

use super::rollout::{Rank, Turn, awaits_correction};
use super::rules::needs_repair;
use crate::MachineExt as _;
use crate::common::text::host_of;
use crate::config::configuration::Update;
use crate::config::places::place_change_digest;
use crate::last_change::{ChangeState, Failure, unproven_content};
use crate::machines::change::verdict::is_silent_or_unhealthy;
use crate::machines::health::restarts::keeps_restarting;
use crate::machines::{Facts, Running, Settings, Trial};
use crate::talos::health::Etcd;
use crate::talos::readyz::Answer;
use kube::ResourceExt as _;
use std::net::IpAddr;

/// Maximum number of places in a turn. The limit saves memory, because thousands of machines
/// may be waiting at once.
const MARKS_MAX: usize = 32;

/// Whether the machine's current addresses must be read. Among several control planes, the one that
/// holds the endpoint goes last.
pub fn needs_addresses(facts: &Facts) -> bool {
    facts.machine.is_control_plane() && !facts.others.control_planes.is_empty()
}

/// Whether one of the machine's `addresses` is the cluster's endpoint, or is a VIP, to which the
/// endpoint's host name may resolve.
pub fn holds_endpoint(facts: &Facts, addresses: &[IpAddr]) -> bool {
    let vips = facts
        .running()
        .and_then(Running::control_plane)
        .into_iter()
        .flat_map(|settings| &settings.virtual_addresses);
    let is_held = |text: &str| {
        text.parse()
            .is_ok_and(|address| addresses.contains(&address))
    };
    vips.map(String::as_str).any(is_held)
        || facts
            .cluster
            .iter()
            .any(|cluster| host_of(&cluster.spec.endpoint).is_some_and(|host| is_held(&host)))
}

/// Returns the turn that the machine needs for an update.
pub(super) fn turn(facts: &Facts, update: &Update, settings: &Settings) -> Turn {
    let seen = facts.running();
    let endpoint = seen.and_then(|seen| seen.health.endpoint.as_ref());
    let is_etcd_member = seen.is_some_and(|seen| seen.health.etcd == Etcd::Member);
    Turn {
        machine: facts.machine.name_any(),
        boot: seen.and_then(|seen| seen.boot_id.clone()),
        was_ready: seen.is_some_and(|seen| seen.health.is_good()),
        endpoint_worked: endpoint.is_some_and(|probe| probe.answer == Answer::Ready),
        change: update.id(),
        marks: update
            .parts
            .iter()
            .take(MARKS_MAX)
            .map(place_change_digest)
            .collect(),
        rank: rank(facts, update),
        alone: facts.machine.is_control_plane(),
        // A repair does not wait for other machines. Working etcd members must still change one at
        // a time, even if their API servers are down. The exception is a restore, where etcd has
        // only one member.
        repairs: (!is_etcd_member || facts.requests.restore_awaits_endpoint)
            && needs_repair(facts, settings),
        follows_failure: follows_failure(facts, update),
    }
}

/// Whether the update touches a section in which a change has broken another machine, and so may be
/// the correction of that change.
fn follows_failure(facts: &Facts, update: &Update) -> bool {
    !ChangeState::of(&facts.machine).is_judged()
        && facts
            .others
            .unsettled
            .iter()
            .filter(|other| awaits_correction(other))
            .filter_map(|other| unproven_content(other))
            .any(|change| change.shares_section(update))
}

/// Ranks the machine by the harm that a bad change would do there.
fn rank(facts: &Facts, update: &Update) -> Rank {
    let is_restored = is_restored_control_plane(facts, update);
    // A new value at the place of another machine's part may have the same mistake.
    let mut unproven = facts
        .others
        .unsettled
        .iter()
        .filter_map(|other| unproven_content(other))
        .filter(|change| !change.running_before(update).is_empty() || change.parts().is_empty())
        .chain(unproven_content(&facts.machine).filter(|_| !is_restored));
    let is_correction = update.differences.is_empty()
        || (ChangeState::of(&facts.machine).is_judged() && !is_restored)
        || unproven.any(|change| {
            change.is_touched_by(update)
                && !change
                    .parts_still_in(&update.rendered)
                    .is_newly_delivered_by(update)
        });
    if is_correction || facts.requests.restore_awaits_endpoint {
        return Rank::First;
    }
    let is_down = is_silent_or_unhealthy(facts);
    // The next restart would fail a good change, or hide a bad one.
    let is_unsteady = keeps_restarting(facts);
    if !facts.machine.is_control_plane() {
        return if is_down || is_unsteady {
            Rank::Later
        } else {
            Rank::First
        };
    }
    let holds_endpoint = facts
        .upkeep
        .as_ref()
        .is_some_and(|upkeep| upkeep.holds_endpoint);
    // A control plane that is down goes first, because the cluster misses it least. But during the
    // trial of another change, it may only be restarting.
    let may_be_restarting = matches!(facts.trial, Trial::Watched(_));
    let serves_between_restarts = is_unsteady
        && facts
            .running()
            .is_some_and(|seen| seen.health.outage().is_none());
    if is_down && !may_be_restarting && !serves_between_restarts {
        Rank::First
    } else if holds_endpoint || serves_between_restarts {
        Rank::Last
    } else {
        Rank::Later
    }
}

/// Whether the machine is a healthy control plane whose failed change was undone. It needs no
/// correction, so a worker should try its next change first.
fn is_restored_control_plane(facts: &Facts, update: &Update) -> bool {
    // A released change no longer says how it has failed, but the machine lacks its undone parts.
    let is_undone = ChangeState::of(&facts.machine) == ChangeState::Failed(Failure::Undone)
        || unproven_content(&facts.machine)
            .is_some_and(|failed| !failed.missing_before(update).parts().is_empty());
    facts.machine.is_control_plane() && is_undone && !is_silent_or_unhealthy(facts)
}
