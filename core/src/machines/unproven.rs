//! Keeps `status.unprovenChange`, so that a change which has broken a machine is not sent again after its repair [repair-by-hand-wins].

use super::Settings;
use super::comparison::{Comparison, Upkeep};
use super::facts::Facts;
use super::hold::Hold;
use super::record::as_stored;
use crate::config::configuration::Update;
use crate::config::parts;
use crate::config::risks::change;
use crate::node::membership::ready;
use ichor_crds::conditions::machine::{CHANGE_UNDONE, CLUSTER_TRANSITIONING};
use ichor_crds::{Acceptance, RiskyChange, TalosMachine, TalosMachineStatus, UnprovenChange};
use ichor_machineconfig::Config;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use std::collections::BTreeSet;

/// Maximum number of parts in a record.
const PARTS_MAX: usize = 128;

fn record(machine: &TalosMachine) -> Option<&UnprovenChange> {
    machine.status.as_ref()?.unproven_change.as_deref()
}

/// Whether the machine runs, and reports that its change was undone.
pub fn reports_undone_change(machine: &TalosMachine) -> bool {
    ready(machine).is_some_and(|it| it.reason == CHANGE_UNDONE)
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
    let hash = fingerprint(update, &parts);
    let is_still_staged = staged_on.is_some() && earlier.staged_on == staged_on;
    let recorded_at = earlier.recorded_at.filter(|_| is_still_staged);
    status.unproven_change = Some(Box::new(UnprovenChange {
        parts,
        hash,
        recorded_at: recorded_at.or(Some(Time(as_stored(facts.now)))),
        staged_on,
    }));
}

fn fingerprint(update: &Update, parts: &[String]) -> Option<String> {
    let config = Config::parse(update.rendered.text()).ok()?;
    Some(parts::fingerprint(&config, parts))
}

/// Whether the machine differs from its objects in a part of the record.
fn differs_in(record: &UnprovenChange, update: &Update) -> bool {
    let mut changed = update.differences.iter().map(parts::of);
    changed.any(|part| record.parts.contains(&part))
}

/// Whether the machine is known to run the recorded parts as its objects declare them.
pub(super) fn is_in_effect(facts: &Facts) -> bool {
    let (Some(record), Some(upkeep)) = (record(&facts.machine), &facts.upkeep) else {
        return false;
    };
    match &upkeep.comparison {
        Comparison::Unchanged => true,
        Comparison::Update(update) => !differs_in(record, update),
        Comparison::Waits(_) | Comparison::Unreadable | Comparison::NotRendered(_) => false,
    }
}

/// Returns the acceptance that a change needs because it was undone, and the objects still ask for it.
pub(super) fn undone(facts: &Facts, update: &Update) -> Option<RiskyChange> {
    let record = record(&facts.machine)?;
    let awaits_boot = record.staged_on.is_some() && record.staged_on == facts.running()?.boot_id;
    let at = record.recorded_at.as_ref()?.0.to_string();
    let is_undone = !awaits_boot
        && differs_in(record, update)
        && record.hash == fingerprint(update, &record.parts);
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
    if record(&facts.machine).is_some_and(|own| differs_in(own, update)) {
        return None;
    }
    let mut others = facts.undone_elsewhere.iter();
    let other = others.find(|it| record(it).is_some_and(|record| differs_in(record, update)))?;
    let text = format!(
        "a change of the same settings was undone on machine {}, so no other machine gets one. Its condition says what to do",
        other.label()
    );
    Some(Hold::time(CLUSTER_TRANSITIONING, text, settings.recheck))
}
