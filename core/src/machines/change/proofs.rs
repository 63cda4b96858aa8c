//! Remembers which parts have worked on a machine of each role [one-test-at-a-time].
//!
//! The ID of a change is not enough, because it differs if a patch is for a single machine. Proofs are
//! only in memory, so a new leader begins with one machine again.
//!
//! If each machine has its own value, no part is ever proven for the next machine. So a proof also
//! covers the other values at its place, until the objects are edited.

use super::contact::Arrival;
use super::defects::may_not_boot;
use super::judge::{ReadTransition, judge};
use super::observation::Observation;
use super::servers::may_lack_servers;
use crate::common::digest::{Digest, digest};
use crate::config::configuration::Update;
use crate::config::content::part_digest;
use crate::config::places::{place_change_digest, place_digest};
use crate::last_change::{ChangeState, Content, LastChange};
use crate::machines::{Facts, Settings};
use crate::talos::membership::is_healthy;
use ichor_crds::{MachineRole, TalosMachine};
use ichor_machineconfig::Part;
use kube::ResourceExt as _;
use std::collections::{HashMap, HashSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

/// Maximum number of proofs in a cluster. Patches for single machines add proofs without an end.
const PROOFS_MAX: usize = 16_384;

/// The parts with which a machine of a cluster has stayed healthy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Proofs {
    /// The digests of the proven parts.
    values: HashSet<(Option<MachineRole>, u64)>,
    /// The places at which a value of the current objects is proven.
    places: HashSet<(Option<MachineRole>, u64)>,
    /// Identifies the state of those objects.
    objects: String,
    /// The names of the machines that have failed at a place, since another machine has last proven it.
    failures: HashMap<u64, HashSet<String>>,
    /// The values that each machine has run while it worked, and that Ichor has replaced.
    replaced: HashSet<Digest>,
}

impl Proofs {
    /// Returns the parts of a change that no machine with this role has proven.
    pub fn unproven(&self, change: &Content, role: Option<MachineRole>) -> Content {
        let is_proven = |digest: u64| self.values.contains(&(role, digest));
        match change {
            Content::Parts(parts) => {
                let rest = parts.iter().filter(|part| !is_proven(part_digest(part)));
                Content::Parts(rest.cloned().collect())
            }
            Content::Sections { .. } if digests(change).into_iter().all(is_proven) => {
                Content::NOTHING
            }
            Content::Sections { .. } => change.clone(),
        }
    }

    /// Returns those of the [places](Content::places) at which no machine with this role has proven a value.
    pub(crate) fn unproven_places(&self, places: &Content, role: Option<MachineRole>) -> Content {
        let mut rest = self.unproven(places, role).parts().to_vec();
        rest.retain(|part| !self.places.contains(&(role, place_change_digest(part))));
        Content::Parts(rest)
    }

    /// Whether a part returns a machine to a value with which it has worked.
    pub(crate) fn is_revert(&self, machine: &TalosMachine, part: &Part) -> bool {
        let name = &machine.metadata.name;
        self.replaced
            .contains(&digest((name, part.place, part.after)))
    }

    /// Notes the current state of the objects. An edit may have brought new values to any place.
    pub(crate) fn note_objects(&mut self, objects: &str) {
        if self.objects != objects {
            self.places.clear();
            objects.clone_into(&mut self.objects);
        }
    }

    /// Adds the parts that a machine with this role has proven.
    pub(crate) fn add(&mut self, change: &Content, role: Option<MachineRole>) {
        if self.values.len() >= PROOFS_MAX {
            self.values.clear();
        }
        self.values
            .extend(digests(change).into_iter().map(|digest| (role, digest)));
    }

    /// Learns from a reading that proves the last change of a machine, or that finds it failed.
    pub(crate) fn note_reading(&mut self, facts: &Facts, settings: &Settings) {
        let last = LastChange::of(&facts.machine);
        let Some(change) = last.unproven() else {
            return;
        };
        let seen = Observation::of(facts);
        let transition = judge(&last, &seen, facts.trial, settings.settle).transition;
        let state = transition.state_after(last.state());
        if last.has_verdict() || state.is_judged() {
            self.note_failure(&facts.machine, &change.content, state);
        }
        // A recovery may have other causes than the change.
        if last.state().is_judged() || state.is_judged() {
            return self.remove(digests(&change.content));
        }
        if transition == ReadTransition::Proven
            && seen.contact.arrival(Some(change)) == Arrival::Arrived
            && !may_not_boot(facts)
            && !may_lack_servers(facts)
            && let Some(update) = facts.update()
        {
            let proven = change.content.running_before(update);
            self.add(&proven, facts.machine.spec.role);
            if facts.upkeep.iter().all(|it| it.objects == self.objects) {
                self.add_places(&facts.machine, &proven, update);
            }
        }
    }

    /// Notes the places of a change that has failed, or that corrects a failure.
    fn note_failure(&mut self, machine: &TalosMachine, change: &Content, state: ChangeState) {
        for part in change.parts() {
            let failed = self.failures.entry(place_digest(part)).or_default();
            failed.insert(machine.name_any());
            if state.failure().is_some() {
                self.places
                    .retain(|(_, place)| *place != place_change_digest(part));
            }
        }
    }

    /// Adds the places of a `proven` change, except where the `pending` update has yet another value.
    /// A machine proves no place at which it has failed, because only its own patch may be corrected.
    fn add_places(&mut self, machine: &TalosMachine, proven: &Content, pending: &Update) {
        for part in proven.places().parts() {
            let place = place_digest(part);
            let failed = self.failures.get(&place);
            let has_failed = failed.is_some_and(|names| names.contains(&machine.name_any()));
            let is_outdated = pending.parts.iter().any(|new| place_digest(new) == place);
            if !has_failed && !is_outdated {
                self.failures.remove(&place);
                self.places
                    .insert((machine.spec.role, place_change_digest(part)));
            }
        }
    }

    /// Notes the values that an update replaces. If one of them returns later, it needs a new proof,
    /// because it may no longer work.
    pub(crate) fn note_update(&mut self, machine: &TalosMachine, update: &Update) {
        let replaced = update.parts.iter();
        self.remove(replaced.map(|part| part.before.unwrap_or(part.place)));
        if self.replaced.len() >= PROOFS_MAX {
            self.replaced.clear();
        }
        if is_healthy(machine) && ChangeState::of(machine) == ChangeState::Settled {
            let name = &machine.metadata.name;
            let values = update.parts.iter();
            self.replaced
                .extend(values.map(|part| digest((name, part.place, part.before))));
        }
    }

    fn remove(&mut self, digests: impl IntoIterator<Item = u64>) {
        for digest in digests {
            for role in [MachineRole::ControlPlane, MachineRole::Worker] {
                self.values.remove(&(Some(role), digest));
            }
        }
    }
}

/// Returns a digest for each part. Whole sections have one digest, which includes their fingerprint.
fn digests(change: &Content) -> Vec<u64> {
    match change {
        Content::Parts(parts) => parts.iter().map(part_digest).collect(),
        Content::Sections { names, hash } => {
            let mut hasher = DefaultHasher::new();
            (names, hash).hash(&mut hasher);
            vec![hasher.finish()]
        }
    }
}
