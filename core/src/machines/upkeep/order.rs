//! Determines the turn that a machine asks for in the rollout of its change [order-by-harm].

use super::rollout::{Rank, Turn, awaits_correction};
use super::rules::needs_repair;
use crate::common::text::host_of;
use crate::config::configuration::Update;
use crate::last_change::ChangeState;
use crate::last_change::unproven_content;
use crate::machines::change::verdict::is_silent_or_unhealthy;
use crate::machines::{Facts, Running, Settings, Trial};
use crate::talos::health::Etcd;
use crate::talos::readyz::Answer;
use kube::ResourceExt as _;
use std::net::IpAddr;

/// Maximum number of parts by which turns are compared. Thousands of machines may wait with theirs.
const MARKS_MAX: usize = 32;

/// Whether the order depends on the addresses that the machine has now.
pub fn needs_addresses(facts: &Facts) -> bool {
    facts.is_control_plane() && !facts.others.control_planes.is_empty()
}

/// Whether one of these addresses of the machine is the endpoint, or a VIP that may be behind its name.
pub fn holds_endpoint(facts: &Facts, addresses: &[IpAddr]) -> bool {
    let settings = facts.running().and_then(Running::control_plane);
    let vips = settings
        .iter()
        .flat_map(|settings| &settings.virtual_addresses);
    let is_held = |text: &str| {
        text.parse()
            .is_ok_and(|address| addresses.contains(&address))
    };
    vips.map(String::as_str).any(is_held)
        || facts
            .cluster
            .iter()
            .any(|cluster| is_held(host_of(&cluster.spec.endpoint)))
}

pub(super) fn turn(facts: &Facts, update: &Update, settings: &Settings) -> Turn {
    let seen = facts.running();
    let endpoint = seen.and_then(|seen| seen.health.endpoint.as_ref());
    let votes = seen.is_some_and(|seen| seen.health.etcd == Etcd::Member);
    Turn {
        machine: facts.machine.name_any(),
        boot: seen.and_then(|seen| seen.boot_id.clone()),
        was_ready: seen.is_some_and(|seen| seen.health.is_good()),
        endpoint_worked: endpoint.is_some_and(|it| it.answer == Answer::Ready),
        change: update.id(),
        marks: update.marks().take(MARKS_MAX).collect(),
        rank: rank(facts, update),
        alone: facts.is_control_plane(),
        // Members of etcd change one at a time, even if only their API servers are down. A restored etcd has only one.
        repairs: (!votes || facts.requests.restore_awaits_endpoint)
            && needs_repair(facts, settings),
        follows_failure: follows_failure(facts, update),
    }
}

fn follows_failure(facts: &Facts, update: &Update) -> bool {
    let broken = facts
        .others
        .unsettled
        .iter()
        .filter(|other| awaits_correction(other));
    let mut failed = broken.filter_map(|other| unproven_content(other));
    !ChangeState::of(&facts.machine).is_judged()
        && failed.any(|change| change.shares_section(update))
}

fn rank(facts: &Facts, update: &Update) -> Rank {
    let machines = facts
        .others
        .unsettled
        .iter()
        .map(|other| &***other)
        .chain([&facts.machine]);
    let mut unproven = machines.filter_map(unproven_content);
    let is_correction = update.differences.is_empty()
        || ChangeState::of(&facts.machine).is_judged()
        || unproven.any(|change| {
            change.is_touched_by(update) && !change.rest_in(&update.rendered).comes_with(update)
        });
    let holds_endpoint = facts
        .upkeep
        .as_ref()
        .is_some_and(|upkeep| upkeep.holds_endpoint);
    // A control plane that restarts in the trial of another change would otherwise look like the one that the cluster misses least.
    let may_restart = facts.is_control_plane() && matches!(facts.trial, Trial::Watched(_));
    match (
        facts.is_control_plane(),
        is_silent_or_unhealthy(facts) && !may_restart,
    ) {
        _ if is_correction || facts.requests.restore_awaits_endpoint => Rank::First,
        (false, false) | (true, true) => Rank::First,
        (true, false) if holds_endpoint => Rank::Last,
        (true, false) | (false, true) => Rank::Later,
    }
}
