//! The rules that keep a risky change from a machine: until a person accepts it [accept-risky-changes], or for good [keys-never-change].

mod messages;

pub(crate) use messages::accept_command;

use super::text::try_again;
use super::{tries, verdict};
use crate::cluster::vip;
use crate::config::configuration::{Update, hash};
use crate::config::risks::{change, cluster_settings, of_difference, unknown_changes};
use crate::config::untried::Untried;
use crate::last_change::{ChangeState, Content, Failure, unproven_content};
use crate::machines::change::reboot::recorded;
use crate::machines::change::settings::learned;
use crate::machines::hold::Hold;
use crate::machines::{Facts, Settings, Upkeep, keys_differ};
use ichor_crds::conditions::machine as reason;
use ichor_crds::{Acceptance, RiskyChange};
use ichor_machineconfig::network::virtual_addresses;
use ichor_machineconfig::{Config, Effect, Keys, Part};
use messages::{Cause, Missing, describe};

/// Maximum number of changes in a status.
const LISTED_MAX: usize = 32;

/// Whether Ichor knows that the objects describe the machine: it has sent it a configuration, or has found it running the rendered one. After a
/// restore, patches may still be missing.
fn has_record(facts: &Facts) -> bool {
    let status = facts.machine.status.as_ref();
    let is_known = status.is_some_and(|it| it.applied_at.is_some() || it.matched_at.is_some());
    is_known || recorded(facts).is_some()
}

/// Whether the machine had the rendered configuration before, and somebody has changed it.
pub(crate) fn is_drift(facts: &Facts, update: &Update) -> bool {
    let status = facts.machine.status.as_ref();
    let applied = status.and_then(|status| status.applied_hash.as_deref());
    has_record(facts) && applied == Some(update.rendered.hash())
}

/// `BundleDiffers`: with other keys, a cluster cannot read its Secrets, or its members do not trust each other. Drift is corrected only while a
/// control plane still has the keys of the bundle. Drift of the encryption or the issuers is never corrected, because Secrets and tokens may
/// depend on it.
pub(crate) fn keys(facts: &Facts, upkeep: &Upkeep, settings: &Settings) -> Option<Hold> {
    let update = upkeep.update()?;
    let others = facts.others.control_planes.iter().map(|other| &***other);
    let is_rotated = keys_differ(
        facts.objects.keys.as_deref(),
        others.chain([&facts.machine]),
    );
    let is_in_use = update
        .risks
        .keys
        .iter()
        .any(|field| Keys::protects_data(field));
    if update.risks.keys.is_empty() || (is_drift(facts, update) && !is_rotated && !is_in_use) {
        return None;
    }
    let text = messages::other_keys(facts.cluster.as_ref().ok()?, &update.risks.keys);
    // Secrets are not watched.
    Some(Hold::person(reason::BUNDLE_DIFFERS, text).with_recheck(settings.recheck))
}

/// `AwaitingAcceptance`, and `NetworkTryFailed` or `ChangeUndone` for a change that was sent before.
pub(crate) fn acceptance(facts: &Facts, upkeep: &Upkeep, settings: &Settings) -> Option<Hold> {
    let (cluster, update) = (facts.cluster.as_ref().ok()?, upkeep.update()?);
    let failed_try = tries::same_failed_try(facts, update);
    let is_undone = verdict::judged_state(facts, settings) == ChangeState::Failed(Failure::Undone)
        && verdict::repeats_undone(facts, update);
    // A machine that has got the change back by hand only has to stay healthy.
    let undone = try_again(&facts.machine).filter(|_| is_undone && !update.differences.is_empty());
    let again = failed_try
        .clone()
        .filter(|tried| !cluster.spec.accept.contains(&tried.acceptance()))
        .or(undone)
        .or(failed_try.clone());
    let required = again.iter().cloned().chain(risky(facts, upkeep, update));
    let mut required: Vec<RiskyChange> = required.collect();
    let is_missing = |change: &RiskyChange| !cluster.spec.accept.contains(&change.acceptance());
    // Entries for single settings still count, also the one for those that did not fit into a status.
    if !within_limit(required.clone()).iter().any(is_missing) {
        return None;
    }
    let untried =
        untried(facts, upkeep, update).filter(|untried| untried.changes.iter().any(is_missing));
    if let Some(untried) = untried {
        required.retain(|change| {
            !untried.changes.contains(change) || update.risks.unknown.contains(change)
        });
        required.push(untried.entry.clone());
    }
    let required = within_limit(required);
    let entries: Vec<&RiskyChange> = required
        .iter()
        .filter(|change| is_missing(change))
        .collect();
    if entries.is_empty() {
        return None;
    }
    let (reason, cause) = if failed_try.as_ref().is_some_and(is_missing) {
        (reason::NETWORK_TRY_FAILED, Cause::FailedTry)
    } else if again.as_ref().is_some_and(is_missing) {
        (reason::CHANGE_UNDONE, Cause::Undone)
    } else if update.risks.unknown.iter().any(is_missing) {
        (reason::AWAITING_ACCEPTANCE, Cause::UnknownSettings)
    } else if !has_record(facts) {
        (reason::AWAITING_ACCEPTANCE, Cause::UnknownMachine)
    } else if update.corrections.is_empty() && learned(facts, update).is_empty() {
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

/// `AwaitingAcceptance` for a new machine that would get another endpoint or pod network than all control planes run, or a setting that
/// Ichor does not know.
pub(crate) fn of_new_machine(facts: &Facts, settings: &Settings) -> Option<Hold> {
    facts.waiting()?;
    let cluster = facts.cluster.as_ref().ok()?;
    let statuses = facts
        .others
        .control_planes
        .iter()
        .flat_map(|other| &other.status);
    let running: Vec<_> = statuses.flat_map(|it| &it.cluster_settings).collect();
    let first = Config::parse(facts.rendered()?.text()).ok()?;
    let wanted = cluster_settings(&first).into_iter();
    let wanted = wanted.filter(|it| !running.contains(&it) && !cluster.spec.accept.contains(it));
    let awaits = wanted.filter_map(|new| {
        let old = running.iter().find(|it| it.setting == new.setting)?;
        Some(change(&new.setting, &new.value, Some(&old.value)))
    });
    let unknown = unknown_changes(None, &first, facts.rendered()?.concealed());
    let awaits = within_limit(awaits.chain(unknown.clone()).collect());
    let mut missing = awaits.iter();
    let missing = missing.find(|it| !cluster.spec.accept.contains(&it.acceptance()))?;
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

/// `AwaitingAcceptance` for a new control plane that could not hold the VIP of the endpoint [endpoint-survives].
pub(crate) fn of_missing_vip(facts: &Facts, settings: &Settings) -> Option<Hold> {
    facts.waiting().filter(|_| facts.is_control_plane())?;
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

/// Whether the addresses of the machine are read for a new list of subnets. A revert must not depend on them, and the preflight judges a
/// list that is staged already.
pub fn needs_subnet_check(facts: &Facts) -> bool {
    let Some(update) = facts.update() else {
        return false;
    };
    if update.risks.subnets.is_empty()
        || recorded(facts) == Some(update.rendered.hash())
        || is_drift(facts, update)
    {
        return false;
    }
    let Some(new_parts) = beyond_reverts(facts, update) else {
        return true;
    };
    let mut lists = update.risks.subnets.iter();
    lists.any(|(list, _)| new_parts.iter().any(|part| part.path.contains(list.field)))
}

/// Returns the parts of an update that revert no unproven change, if any part reverts one.
fn beyond_reverts<'a>(facts: &Facts, update: &'a Update) -> Option<Vec<&'a Part>> {
    let others = facts.others.unsettled.iter().map(|other| &***other);
    let mut unproven: Vec<_> = others
        .chain([&facts.machine])
        .filter_map(unproven_content)
        .collect();
    // A record without values would pass each edit of its sections as a revert.
    unproven.retain(|change| matches!(change, Content::Parts(_)));
    let is_new = |part: &&Part| !unproven.iter().any(|change| change.is_reverted_by(part));
    let new_parts: Vec<_> = update.parts.iter().filter(is_new).collect();
    (new_parts.len() < update.parts.len()).then_some(new_parts)
}

/// Returns the changes that require an acceptance.
fn risky(facts: &Facts, upkeep: &Upkeep, update: &Update) -> Vec<RiskyChange> {
    // A configuration that Ichor has staged takes effect at the next boot anyway.
    if recorded(facts) == Some(update.rendered.hash()) {
        return Vec::new();
    }
    let learned = learned(facts, update).into_iter().map(of_difference);
    let mut changes: Vec<RiskyChange> = update
        .risks
        .unknown
        .iter()
        .cloned()
        .chain(learned)
        .collect();
    if is_drift(facts, update) {
        return changes;
    }
    let shared = update.shared.iter();
    let shared = shared.map(|it| change(Acceptance::SHARED_ADDRESS, &it.to_string(), None));
    let guarded = update.risks.to_accept(upkeep.effect()).cloned();
    changes.extend(guarded.chain(shared));
    let is_revert = || beyond_reverts(facts, update).is_some_and(|new_parts| new_parts.is_empty());
    changes.retain(|change| change.setting != Acceptance::OUTSIDE_SUBNETS || !is_revert());
    if let Some(addresses) = &upkeep.addresses {
        let outside = update
            .risks
            .subnets
            .iter()
            .filter(|(list, _)| !list.selects_any(addresses));
        changes.extend(outside.map(|(_, entry)| entry.clone()));
    }
    // Talos cannot try a change that needs a reboot.
    if upkeep.effect() != Effect::Immediate && tries::risks_only_api_server(facts, update) {
        changes.extend(update.risks.api_server.iter().cloned());
    }
    let unexplained = if has_record(facts) {
        &update.corrections
    } else {
        &update.differences
    };
    let all = unexplained.iter().map(of_difference);
    let others: Vec<_> = all.filter(|it| !changes.contains(it)).collect();
    changes.extend(others);
    if !has_record(facts) && changes.is_empty() {
        changes.push(change(Acceptance::NEXT_BOOT, "running", None));
    }
    changes
}

/// Returns those of the [`risky`] changes that one entry accepts together. A machine without a record asks for each difference anyway.
fn untried<'a>(facts: &Facts, upkeep: &Upkeep, update: &'a Update) -> Option<&'a Untried> {
    let is_known = recorded(facts) == Some(update.rendered.hash()) || is_drift(facts, update);
    if is_known || upkeep.effect() == Effect::Immediate || !has_record(facts) {
        None
    } else if tries::risks_only_api_server(facts, update) {
        update.risks.untried_with_api_server.as_ref()
    } else {
        update.risks.untried_network.as_ref()
    }
}

/// Replaces the changes that do not fit into a status by one that identifies them.
fn within_limit(mut changes: Vec<RiskyChange>) -> Vec<RiskyChange> {
    if changes.len() > LISTED_MAX {
        let others = changes.split_off(LISTED_MAX - 1);
        let lines: Vec<String> = others.iter().map(describe).collect();
        let value = format!("{} ({:.16})", others.len(), hash(&lines.join("\n")));
        changes.push(change(Acceptance::OTHER_SETTINGS, &value, None));
    }
    changes
}
