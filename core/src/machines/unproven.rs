//! Keeps `status.unprovenChange`, so that a change which has broken a machine is not sent again after its repair [repair-by-hand-wins].

use super::Settings;
use super::comparison::{Comparison, Upkeep};
use super::facts::Facts;
use super::hold::Hold;
use super::reboot::recorded;
use crate::config::configuration::{Rendered, Update};
use crate::config::parts;
use crate::config::risks::change;
use crate::support::time::as_stored;
use ichor_crds::conditions::machine::CLUSTER_TRANSITIONING;
use ichor_crds::{Acceptance, RiskyChange, TalosMachine, TalosMachineStatus, UnprovenChange};
use ichor_machineconfig::Config;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use std::collections::BTreeSet;

/// Maximum number of parts in a record.
const PARTS_MAX: usize = 128;

fn record(machine: &TalosMachine) -> Option<&UnprovenChange> {
    machine.status.as_ref()?.unproven_change.as_deref()
}

/// Whether the change of the machine was undone when it was last compared. It may be paused or down by now.
pub fn has_undone_change(machine: &TalosMachine) -> bool {
    record(machine).is_some_and(|it| it.undone == Some(true))
}

/// Identifies the configuration that the machine runs. A repair changes this, even if it restores the same text.
fn revision(facts: &Facts) -> Option<String> {
    let seen = facts.running()?;
    let version = seen.configuration.as_ref()?.version;
    Some(format!("{}/{version}", seen.boot_id.as_ref()?))
}

/// Returns the record in the status of an accepted change, as it is before Talos answers.
pub(super) fn unanswered(
    accepted: &TalosMachineStatus,
    facts: &Facts,
    update: &Update,
) -> Option<Box<UnprovenChange>> {
    let mut record = accepted.unproven_change.clone()?;
    if !update.differences.is_empty() {
        record.replaces = revision(facts);
    }
    Some(record)
}

/// Records a change. `staged_on` is the current boot if the change needs another one. The parts of an earlier unproven change stay, because
/// either may be the cause of a fault.
pub(super) fn note(
    status: &mut TalosMachineStatus,
    facts: &Facts,
    update: &Update,
    staged_on: Option<String>,
) {
    if update.differences.is_empty() {
        return;
    }
    let earlier = status.unproven_change.take().unwrap_or_default();
    let changed = update.differences.iter().map(parts::of);
    let all: BTreeSet<String> = changed.chain(earlier.parts).collect();
    let parts: Vec<String> = all.into_iter().take(PARTS_MAX).collect();
    let hash = fingerprint(&update.rendered, &parts);
    let is_still_staged = staged_on.is_some() && earlier.staged_on == staged_on;
    let recorded_at = earlier.recorded_at.filter(|_| is_still_staged);
    status.unproven_change = Some(Box::new(UnprovenChange {
        parts,
        hash,
        recorded_at: recorded_at.or(Some(Time(as_stored(facts.now)))),
        staged_on,
        replaces: None,
        undone: None,
    }));
}

fn fingerprint(rendered: &Rendered, parts: &[String]) -> Option<String> {
    let config = Config::parse(rendered.text()).ok()?;
    Some(parts::fingerprint(&config, parts))
}

/// Whether the machine differs from its objects in a part of the record.
fn differs_in(record: &UnprovenChange, update: &Update) -> bool {
    let mut changed = update.differences.iter().map(parts::of);
    changed.any(|part| record.parts.contains(&part))
}

fn awaits_boot(record: &UnprovenChange, facts: &Facts) -> bool {
    let boot = facts.running().and_then(|seen| seen.boot_id.as_ref());
    boot.is_some() && record.staged_on.as_ref() == boot
}

/// Notes what a comparison shows. The record ends when the machine runs its parts as the objects declare them, and `is_well`.
pub(super) fn update_record(status: &mut TalosMachineStatus, facts: &Facts, is_well: bool) {
    let (Some(record), Some(upkeep)) = (&mut status.unproven_change, &facts.upkeep) else {
        return;
    };
    let differing = match &upkeep.comparison {
        Comparison::Unchanged => None,
        Comparison::Update(update) => Some(update).filter(|it| differs_in(record, it)),
        Comparison::Waits(_) | Comparison::Unreadable | Comparison::NotRendered(_) => return,
    };
    record.undone = differing.and_then(|it| undone(facts, it)).map(|_| true);
    if is_well && differing.is_none() {
        status.unproven_change = None;
    }
}

/// Whether somebody else has saved a configuration for the next boot of a machine that runs an unproven change.
pub(super) fn may_have_staged_repair(facts: &Facts, upkeep: &Upkeep) -> bool {
    let is_foreign = upkeep
        .staged
        .as_deref()
        .is_some_and(|it| Some(it) != recorded(facts));
    is_foreign && record(&facts.machine).is_some_and(|it| !awaits_boot(it, facts))
}

/// Returns the acceptance that a change needs because it was undone, and the objects still ask for it.
pub(super) fn undone(facts: &Facts, update: &Update) -> Option<RiskyChange> {
    let record = record(&facts.machine)?;
    let has_not_arrived = record.replaces.is_some() && record.replaces == revision(facts);
    let at = record.recorded_at.as_ref()?.0.to_string();
    let is_undone = !awaits_boot(record, facts)
        && !has_not_arrived
        && differs_in(record, update)
        && record.hash == fingerprint(&update.rendered, &record.parts);
    is_undone.then(|| change(Acceptance::TRY_AGAIN, &at, None))
}

/// `ClusterTransitioning`: the repaired machine is healthy again, which must not let the change go on to others.
pub(super) fn undone_elsewhere(
    facts: &Facts,
    upkeep: &Upkeep,
    settings: &Settings,
) -> Option<Hold> {
    let update = upkeep.update()?;
    // Two machines of one batch must not wait for each other.
    let own = record(&facts.machine).filter(|own| differs_in(own, update));
    let is_staged = own.is_some_and(|own| awaits_boot(own, facts));
    if own.is_some() && !is_staged {
        return None;
    }
    let mut others = facts.undone_elsewhere.iter();
    let other = others.find(|it| record(it).is_some_and(|record| differs_in(record, update)))?;
    let staged = is_staged.then_some(" Do not reboot this machine, which has staged it.");
    Some(hold_for(other, staged.unwrap_or_default(), settings))
}

/// `ClusterTransitioning` for a first configuration with an undone change.
pub(super) fn of_new_machine(facts: &Facts, settings: &Settings) -> Option<Hold> {
    facts.waiting()?;
    let is_same = |record: &UnprovenChange| {
        let hash = facts
            .rendered()
            .and_then(|it| fingerprint(it, &record.parts));
        hash.is_some() && hash == record.hash
    };
    let mut others = facts.undone_elsewhere.iter();
    Some(hold_for(
        others.find(|it| record(it).is_some_and(is_same))?,
        "",
        settings,
    ))
}

fn hold_for(other: &TalosMachine, warning: &str, settings: &Settings) -> Hold {
    let text = format!(
        "a change of the same settings was undone on machine {}, so no other machine gets one.{warning} Correct the objects, or accept it there",
        other.label()
    );
    Hold::time(CLUSTER_TRANSITIONING, text, settings.recheck)
}
