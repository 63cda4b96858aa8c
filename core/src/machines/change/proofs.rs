//! Remembers which parts have worked on a machine of each role [one-test-at-a-time].
//!
//! The ID of a change is not enough, because it differs if a patch is for a single machine. Proofs are
//! only in memory, so a new leader begins with one machine again.

use super::contact::Arrival;
use super::defects::may_not_boot;
use super::judge::{ReadTransition, judge};
use super::observation::Observation;
use super::servers::may_lack_servers;
use crate::config::configuration::Update;
use crate::config::content::part_digest;
use crate::last_change::{Content, LastChange};
use crate::machines::{Facts, Settings};
use ichor_crds::MachineRole;
use std::collections::HashSet;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

/// Maximum number of proofs in a cluster. Patches for single machines add proofs without an end.
const PROOFS_MAX: usize = 16_384;

/// The parts with which a machine of a cluster has stayed healthy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Proofs(HashSet<(Option<MachineRole>, u64)>);

impl Proofs {
    /// Returns the parts of a change that no machine with this role has proven.
    pub fn unproven(&self, change: &Content, role: Option<MachineRole>) -> Content {
        let is_proven = |digest: u64| self.0.contains(&(role, digest));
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

    /// Adds the parts that a machine with this role has proven.
    pub(crate) fn add(&mut self, change: &Content, role: Option<MachineRole>) {
        if self.0.len() >= PROOFS_MAX {
            self.0.clear();
        }
        self.0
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
        // A recovery may have other causes than the change.
        if last.state().is_judged() || transition.state_after(last.state()).is_judged() {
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
        }
    }

    /// Forgets the values that an update replaces. If one of them returns later, it may no longer work.
    pub(crate) fn note_update(&mut self, update: &Update) {
        let replaced = update.parts.iter();
        self.remove(replaced.map(|part| part.before.unwrap_or(part.place)));
    }

    fn remove(&mut self, digests: impl IntoIterator<Item = u64>) {
        for digest in digests {
            for role in [MachineRole::ControlPlane, MachineRole::Worker] {
                self.0.remove(&(Some(role), digest));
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
