//! Collects the changes of other machines that the gate needs: those that have failed, and those
//! that are claimed [one-test-at-a-time].
//!
//! Only one process sends configurations. It notes each record in its [`Ledger`] before it stores the
//! record, so the gate knows every claim although the store may lag.

use super::memory::Ledger;
use super::process::{Process, cluster_of};
use super::reader::Reader;
use super::turns::with_rollout;
use crate::config::places::place_digest;
use crate::last_change::{Content, trial_record, unproven_content};
use crate::machines::change::claims::claims;
use crate::machines::change::gate::{concerns_others, is_unsettled, needs_claims};
use crate::machines::change::places::machines_to_render;
use crate::machines::change::proofs::Proofs;
use crate::machines::{Facts, Stored, is_held_by_gate};
use ichor_crds::{TalosMachine, TalosMachineStatus};
use ichor_machineconfig::Part;
use kube::ResourceExt as _;
use std::sync::Arc;

/// Sets `facts.others.unsettled` to what is known now. If the machine lacks a configuration, this also
/// sets `facts.others.claims`.
pub fn refresh(process: &impl Process, facts: &mut Facts) {
    let cluster = cluster_of(&facts.machine).to_owned();
    process
        .memory()
        .with_ledger(&cluster, |ledger| refresh_from(ledger, process, facts));
}

/// Does the same for a machine that was just rendered, and also renders the other machines at whose places
/// it would get a value. If such a render fails, the places of that machine stay held. `objects` identifies
/// the current state of the cluster's objects.
pub async fn refresh_with_renders<R: Reader>(
    process: &R,
    facts: &mut Facts,
    cluster: &R::Cluster,
    objects: &str,
) {
    process
        .memory()
        .with_ledger(cluster_of(&facts.machine), |ledger| {
            ledger.proofs.note_objects(objects);
        });
    refresh(process, facts);
    for name in machines_to_render(facts) {
        if let Some(other) = process.machine(&name)
            && let Some(render) = process.render_declared(cluster, &other).await
        {
            facts.others.renders.insert(name, render);
        }
    }
}

fn refresh_from(ledger: &Ledger, process: &impl Process, facts: &mut Facts) {
    // It is not known which version of a machine is newer, so both count.
    let mut others = process.concerning_others(cluster_of(&facts.machine));
    others.extend(ledger.recorded.values().cloned());
    others
        .retain(|other| other.is_approved() && other.metadata.name != facts.machine.metadata.name);
    if needs_claims(facts)
        && let Ok(cluster) = &facts.cluster
    {
        let machines = others.iter().map(|other| other.object());
        let limits = process.settings().claim_limits();
        facts.others.claims = claims(machines, cluster, process.now(), limits)
            .iter()
            .filter_map(|claim| claim.against(facts.machine.spec.role, &ledger.proofs))
            .collect();
    }
    facts.others.reverted_places = reverted_places(&ledger.proofs, facts, &others);
    others.retain(|other| is_unsettled(other));
    facts.others.unsettled = others;
}

/// Returns the places at which a machine would return to a value that has worked on it. Such a revert
/// needs a test like any other change if one of the `others` tests the same revert, or has failed with it.
fn reverted_places(proofs: &Proofs, facts: &Facts, others: &[Stored]) -> Vec<u64> {
    let is_in_doubt = |part: &Part| {
        others.iter().any(|other| {
            let places = unproven_content(other).map_or(Content::NOTHING, |it| it.places());
            places.parts().iter().any(|theirs| {
                place_digest(theirs) == place_digest(part) && proofs.is_revert(other, theirs)
            })
        })
    };
    facts
        .update()
        .into_iter()
        .flat_map(|update| &update.parts)
        .filter(|part| proofs.is_revert(&facts.machine, part) && !is_in_doubt(part))
        .map(|part| part.place)
        .collect()
}

/// Asks the gate for the last time. If it lets the update pass, other machines know the `record` from
/// now on. Returns whether it does.
pub fn claim(
    process: &impl Process,
    facts: &mut Facts,
    record: Option<&TalosMachineStatus>,
) -> bool {
    let cluster = cluster_of(&facts.machine).to_owned();
    process.memory().with_ledger(&cluster, |ledger| {
        refresh_from(ledger, process, facts);
        if is_held_by_gate(facts, process.settings()) {
            return false;
        }
        if let Some(update) = facts.update() {
            ledger.proofs.note_update(&facts.machine, update);
        }
        if let Some(record) = record {
            let recorded = TalosMachine {
                status: Some(record.clone()),
                ..facts.machine.clone()
            };
            if concerns_others(&recorded) {
                ledger
                    .recorded
                    .insert(recorded.name_any(), Arc::new(recorded.into()));
            }
        }
        true
    })
}

/// Removes a machine from the ledger once the store shows what the API server has. Only the reconcile of
/// that machine may call this, because it must have no record on its way.
pub async fn release(process: &impl Reader, machine: &TalosMachine) {
    let (cluster, name) = (cluster_of(machine), machine.name_any());
    let memory = process.memory();
    if !memory.with_ledger(cluster, |ledger| ledger.recorded.contains_key(&name)) {
        return;
    }
    let Ok(live) = process.live_machine(&name).await else {
        return;
    };
    let unseen = live.filter(|live| concerns_others(live) && !is_in_store(process, live));
    memory.with_ledger(cluster, |ledger| match unseen {
        Some(live) => ledger.recorded.insert(name, Arc::new(live)),
        None => ledger.recorded.remove(&name),
    });
}

/// Reads the last records of the previous leader, before this process first gives a turn or sends a configuration to
/// the cluster of `machine`. Returns whether the store has lacked one.
pub async fn catch_up(process: &impl Reader, machine: &TalosMachine) -> anyhow::Result<bool> {
    let cluster = cluster_of(machine);
    let memory = process.memory();
    if memory.with_ledger(cluster, |ledger| ledger.has_caught_up) {
        return Ok(false);
    }
    let live = process.live_concerning_others(cluster).await?;
    // The rollout may have begun from the store before the store had these records.
    for machine in &live {
        resume_trial(process, machine);
    }
    let mut unseen = live;
    unseen.retain(|live| !is_in_store(process, live));
    memory.with_ledger(cluster, |ledger| {
        for live in &unseen {
            let recorded = ledger.recorded.entry(live.name_any());
            recorded.or_insert_with(|| Arc::clone(live));
        }
        ledger.has_caught_up = true;
    });
    for live in &unseen {
        process.wake(live.name_any());
    }
    Ok(!unseen.is_empty())
}

/// Continues a trial of the previous leader. Once this process has caught up, it knows all trials.
pub fn resume_trial(process: &impl Process, machine: &TalosMachine) {
    if trial_record(machine).is_none() {
        return;
    }
    process.memory().with_ledger(cluster_of(machine), |ledger| {
        if !ledger.has_caught_up {
            with_rollout(process, machine, |rollout| {
                rollout.resume(machine, process.now(), process.instant());
            });
        }
    });
}

fn is_in_store(process: &impl Process, live: &TalosMachine) -> bool {
    process
        .machine(&live.name_any())
        .is_some_and(|stored| stored.status == live.status)
}
