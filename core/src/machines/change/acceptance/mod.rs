//! The rules that keep a risky change from a machine. Most such changes wait until a person accepts
//! them in `spec.accept` of the TalosCluster [accept-risky-changes]. A change of the cluster's keys
//! is never sent [keys-never-change].

mod messages;

pub use messages::accept_command;

use super::text::try_again;
use super::{tries, verdict};
use crate::MachineExt as _;
use crate::cluster::vip;
use crate::config::configuration::{Update, hash};
use crate::config::restarts::may_lose_resolver;
use crate::config::risks::{change, cluster_settings, of_difference, unknown_changes};
use crate::config::untried::Untried;
use crate::last_change::{ChangeState, Content, Failure, unproven_content};
use crate::machines::hold::Hold;
use crate::machines::{Facts, Settings, Upkeep, keys_differ};
use ichor_crds::conditions::machine as reason;
use ichor_crds::{Acceptance, RiskyChange};
use ichor_machineconfig::network::virtual_addresses;
use ichor_machineconfig::{Config, Effect, Keys, Part};
use messages::{Cause, Missing, describe};

/// Maximum number of entries in `status.awaitingAcceptance`.
const LISTED_MAX: usize = 32;

/// Whether Ichor knows that the objects describe the machine, because it has sent the machine a
/// configuration or has found it running the rendered one. Otherwise, a difference may only mean
/// that the objects are being restored, and that a patch is still missing.
fn has_known_configuration(facts: &Facts) -> bool {
    facts
        .machine
        .status
        .as_ref()
        .is_some_and(|status| status.applied_at.is_some() || status.matched_at.is_some())
}

/// Whether the machine had the rendered configuration before, and somebody has changed it.
pub(crate) fn is_drift(facts: &Facts, update: &Update) -> bool {
    has_known_configuration(facts) && facts.machine.applied_hash() == Some(update.rendered.hash())
}

/// Holds an update that would replace keys on the machine, with the reason `BundleDiffers`. With
/// other keys, a cluster cannot read its Secrets, or its members do not trust each other.
///
/// The exception is drift, which is corrected unless all control planes have left the keys of the
/// bundle. Drift of the encryption keys or the token issuers is never corrected, because Secrets
/// and tokens may already depend on the new values.
pub(crate) fn key_change_hold(facts: &Facts, upkeep: &Upkeep, settings: &Settings) -> Option<Hold> {
    let update = upkeep.update()?;
    let others = facts
        .others
        .control_planes
        .iter()
        .map(|other| other.object());
    let is_rotated = keys_differ(
        facts.objects.keys.as_deref(),
        others.chain([&facts.machine]),
    );
    let protects_data = update
        .risks
        .keys
        .iter()
        .any(|field| Keys::protects_data(field));
    if update.risks.keys.is_empty() || (is_drift(facts, update) && !is_rotated && !protects_data) {
        return None;
    }
    let text = messages::other_keys(facts.cluster.as_ref().ok()?, &update.risks.keys);
    // Ichor does not watch Secrets, so it polls for a corrected bundle.
    Some(Hold::person(reason::BUNDLE_DIFFERS, text).with_recheck(settings.recheck))
}

/// Holds an update until `spec.accept` has all entries that it requires. The reason is
/// `AwaitingAcceptance`, or `NetworkTryFailed` or `ChangeUndone` if the change was sent before.
pub(crate) fn update_hold(facts: &Facts, upkeep: &Upkeep, settings: &Settings) -> Option<Hold> {
    let cluster = facts.cluster.as_ref().ok()?;
    let update = upkeep.update()?;
    let is_missing = |change: &RiskyChange| !cluster.spec.accept.contains(&change.acceptance());
    let failed_try = tries::same_failed_try(facts, update);
    let is_undone = verdict::judged_state(facts, settings) == ChangeState::Failed(Failure::Undone)
        && verdict::repeats_undone(facts, update);
    // Without differences, somebody has applied the undone change again by hand. Then it needs no
    // acceptance, and the machine only has to stay healthy.
    let undone = if is_undone && !update.differences.is_empty() {
        try_again(&facts.machine)
    } else {
        None
    };
    // The `tryAgain` entry, if the update repeats a change. A failed try is asked about first.
    let try_again_entry = match &failed_try {
        Some(entry) if is_missing(entry) => Some(entry.clone()),
        _ => undone.or_else(|| failed_try.clone()),
    };
    let mut required: Vec<RiskyChange> = try_again_entry
        .iter()
        .cloned()
        .chain(risky_changes(facts, upkeep, update))
        .collect();
    // Below, one combined entry replaces the changes that Talos cannot try. Accepting each of those
    // changes on its own is just as valid, so check that first.
    if !cut_to_limit(required.clone()).iter().any(is_missing) {
        return None;
    }
    let untried = untriable_changes(facts, upkeep, update)
        .filter(|untried| untried.changes.iter().any(is_missing));
    if let Some(untried) = untried {
        required.retain(|change| {
            !untried.changes.contains(change) || update.risks.unknown.contains(change)
        });
        required.push(untried.entry.clone());
    }
    let required = cut_to_limit(required);
    let entries: Vec<&RiskyChange> = required
        .iter()
        .filter(|change| is_missing(change))
        .collect();
    if entries.is_empty() {
        return None;
    }
    let (reason, cause) = if failed_try.as_ref().is_some_and(is_missing) {
        (reason::NETWORK_TRY_FAILED, Cause::FailedTry)
    } else if try_again_entry.as_ref().is_some_and(is_missing) {
        (reason::CHANGE_UNDONE, Cause::Undone)
    } else if update.risks.unknown.iter().any(is_missing) {
        (reason::AWAITING_ACCEPTANCE, Cause::UnknownSettings)
    } else if !has_known_configuration(facts) {
        (reason::AWAITING_ACCEPTANCE, Cause::UnknownMachine)
    } else if update.corrections.is_empty() {
        (reason::AWAITING_ACCEPTANCE, Cause::Risky)
    } else {
        (reason::AWAITING_ACCEPTANCE, Cause::NewRelease)
    };
    let missing = Missing {
        cause,
        entries,
        untried: untried.filter(|untried| is_missing(&untried.entry)),
    };
    let text = missing.explain(facts, cluster, update);
    Some(Hold {
        awaits: required,
        ..Hold::person(reason, text).with_recheck(settings.probe)
    })
}

/// Holds a first configuration with `AwaitingAcceptance` if it has a setting that Ichor does not
/// know, or an endpoint or a pod network that no control plane runs.
pub(crate) fn first_configuration_hold(facts: &Facts, settings: &Settings) -> Option<Hold> {
    facts.waiting()?;
    let cluster = facts.cluster.as_ref().ok()?;
    let running: Vec<_> = facts
        .others
        .control_planes
        .iter()
        .flat_map(|other| &other.status)
        .flat_map(|status| &status.cluster_settings)
        .collect();
    let first = Config::parse(facts.rendered()?.text()).ok()?;
    let differing = cluster_settings(&first)
        .into_iter()
        .filter(|new| !running.contains(&new) && !cluster.spec.accept.contains(new))
        .filter_map(|new| {
            let old = running.iter().find(|old| old.setting == new.setting)?;
            Some(change(&new.setting, &new.value, Some(&old.value)))
        });
    let unknown = unknown_changes(None, &first, facts.rendered()?.concealed());
    let awaits = cut_to_limit(differing.chain(unknown.clone()).collect());
    let missing = awaits
        .iter()
        .find(|entry| !cluster.spec.accept.contains(&entry.acceptance()))?;
    let text = if unknown.contains(missing) {
        messages::unknown_first_setting(cluster, missing)
    } else {
        messages::other_first_setting(cluster, missing)
    };
    Some(Hold {
        awaits,
        ..Hold::person(reason::AWAITING_ACCEPTANCE, text).with_recheck(settings.recheck)
    })
}

/// Holds the first configuration of a control plane with `AwaitingAcceptance` if the endpoint is a
/// VIP, and the configuration lacks that VIP [endpoint-survives].
pub(crate) fn missing_vip_hold(facts: &Facts, settings: &Settings) -> Option<Hold> {
    if facts.waiting().is_none() || !facts.machine.is_control_plane() {
        return None;
    }
    let cluster = facts.cluster.as_ref().ok()?;
    let address = vip::required(cluster)?;
    let first = Config::parse(facts.rendered()?.text()).ok()?;
    if virtual_addresses(&first).contains(&address.parse().ok()?) {
        return None;
    }
    let text = messages::missing_vip(address);
    Some(Hold {
        awaits: vec![change(Acceptance::WITHOUT_VIP, address, None)],
        ..Hold::person(reason::AWAITING_ACCEPTANCE, text).with_recheck(settings.recheck)
    })
}

/// Whether the machine's addresses must be read, to check that a new list of subnets selects one of
/// them. A revert and a correction of drift must not depend on that check.
pub fn needs_subnet_check(facts: &Facts) -> bool {
    let Some(update) = facts.update() else {
        return false;
    };
    if update.risks.subnets.is_empty() || is_drift(facts, update) {
        return false;
    }
    let Some(new_parts) = parts_beyond_revert(facts, update) else {
        return true;
    };
    update
        .risks
        .subnets
        .iter()
        .any(|(list, _)| new_parts.iter().any(|part| part.path.contains(list.field)))
}

/// If an update reverts a part of an unproven change, returns the update's remaining parts. Returns
/// `None` if the update reverts nothing.
fn parts_beyond_revert<'a>(facts: &Facts, update: &'a Update) -> Option<Vec<&'a Part>> {
    let mut unproven: Vec<_> = facts
        .others
        .unsettled
        .iter()
        .map(|other| other.object())
        .chain([&facts.machine])
        .filter_map(unproven_content)
        .collect();
    // Ignore records that name only whole sections. They have no values, so any edit of those
    // sections would look like a revert.
    unproven.retain(|change| matches!(change, Content::Parts(_)));
    let is_new = |part: &&Part| !unproven.iter().any(|change| change.is_reverted_by(part));
    let new_parts: Vec<_> = update.parts.iter().filter(is_new).collect();
    (new_parts.len() < update.parts.len()).then_some(new_parts)
}

/// Returns the changes that require an acceptance.
fn risky_changes(facts: &Facts, upkeep: &Upkeep, update: &Update) -> Vec<RiskyChange> {
    let mut changes = update.risks.unknown.clone();
    if is_drift(facts, update) {
        return changes;
    }
    let shared = update
        .shared
        .iter()
        .map(|address| change(Acceptance::SHARED_ADDRESS, &address.to_string(), None));
    let guarded = update.risks.to_accept(upkeep.effect()).cloned();
    changes.extend(guarded.chain(shared));
    let is_revert =
        || parts_beyond_revert(facts, update).is_some_and(|new_parts| new_parts.is_empty());
    changes.retain(|change| change.setting != Acceptance::OUTSIDE_SUBNETS || !is_revert());
    changes.extend(lost_resolver(facts, upkeep, update));
    if let Some(addresses) = &upkeep.addresses {
        let outside = update
            .risks
            .subnets
            .iter()
            .filter(|(list, _)| !list.selects_any(addresses));
        changes.extend(outside.map(|(_, entry)| entry.clone()));
    }
    // A change of the only API server is normally protected by try mode. Talos cannot try a change
    // that needs a reboot, so that change needs an acceptance instead.
    if upkeep.effect() != Effect::Immediate && tries::risks_only_api_server(facts, update) {
        changes.extend(update.risks.api_server.iter().cloned());
    }
    let unexplained = if has_known_configuration(facts) {
        &update.corrections
    } else {
        &update.differences
    };
    let others: Vec<_> = unexplained
        .iter()
        .map(of_difference)
        .filter(|entry| !changes.contains(entry))
        .collect();
    changes.extend(others);
    if !has_known_configuration(facts) && changes.is_empty() {
        changes.push(change(Acceptance::NEXT_BOOT, "running", None));
    }
    changes
}

/// Returns the loss of a resolver that running CoreDNS Pods use, unless a reboot into the update
/// restarts those Pods. The revert of an unproven change must get through, because the machine may
/// resolve no name without it.
fn lost_resolver(facts: &Facts, upkeep: &Upkeep, update: &Update) -> Option<RiskyChange> {
    let lost = update.risks.resolver.as_ref()?;
    let is_revert = parts_beyond_revert(facts, update)
        .is_some_and(|new_parts| !new_parts.iter().any(|part| may_lose_resolver(part, lost)));
    (upkeep.effect() == Effect::Immediate && !is_revert).then(|| lost.clone())
}

/// Returns the [`risky_changes`] changes that Talos cannot try because they need a reboot, with the
/// one entry that accepts them together. A machine whose configuration Ichor has never known gets
/// no such entry, because each of its differences needs an acceptance anyway.
fn untriable_changes<'a>(
    facts: &Facts,
    upkeep: &Upkeep,
    update: &'a Update,
) -> Option<&'a Untried> {
    if is_drift(facts, update)
        || upkeep.effect() == Effect::Immediate
        || !has_known_configuration(facts)
    {
        None
    } else if tries::risks_only_api_server(facts, update) {
        update.risks.untried_with_api_server.as_ref()
    } else {
        update.risks.untried_network.as_ref()
    }
}

/// Shortens a list to `LISTED_MAX` entries. The last entry then stands for all changes that do not
/// fit, and identifies them by their number and a hash.
fn cut_to_limit(mut changes: Vec<RiskyChange>) -> Vec<RiskyChange> {
    if changes.len() > LISTED_MAX {
        let others = changes.split_off(LISTED_MAX - 1);
        let lines: Vec<String> = others.iter().map(describe).collect();
        let value = format!("{} ({:.16})", others.len(), hash(&lines.join("\n")));
        changes.push(change(Acceptance::OTHER_SETTINGS, &value, None));
    }
    changes
}
