//! Requires that a bad change stays on one machine [one-gate]. The world knows by itself which
//! setting has broken which machine.

use super::controller::LIMITS;
use super::patches::{Part, Patches};
use super::world::World;
use crate::MachineExt as _;
use crate::last_change::{ChangeState, has_failed_try};
use crate::talos::membership::{is_powered_off, is_silent};
use std::time::Duration;

/// Rounds after which Ichor must know that a change has failed.
pub const NOTICED: usize = 5;

/// How a machine gets a configuration.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Way {
    Stage,
    /// It is applied or tried.
    Apply,
    Install,
    BootByPolicy,
    BootByUpgrade,
    BootByPerson,
}

/// What has really broken a machine.
pub struct Failure {
    /// The bad settings, for as long as the objects have them. A setting that Ichor has installed
    /// with the machine has no record, so it is not among them.
    fatal: Vec<Part>,
    /// Whether another setting of its change was edited since. The failed machine gets every edit.
    is_edited: bool,
    began_at: Duration,
    /// Rounds since then in which Ichor ran, and no operation waited for the machine.
    age: usize,
    /// Whether the store does not show its boot yet, and no operation could know of the failure: a
    /// person has booted the machine, or has repaired it before its first reading.
    is_unseen_boot: bool,
}

impl World {
    /// Notes that a working machine is about to run a configuration that breaks it.
    pub fn note_failure(&mut self, index: usize, next: Patches, way: Way) {
        let machine = &mut self.machines[index];
        if !machine.runs.harm() && next.harm() && machine.failure.is_none() {
            let parts = next.parts_since(machine.runs);
            machine.failure = Some(Failure {
                fatal: parts
                    .filter(|part| part.1.is_bad() && machine.recent.contains(part))
                    .filter(|part| !machine.excused.contains(part))
                    .collect(),
                is_edited: false,
                began_at: self.elapsed,
                age: 0,
                is_unseen_boot: way == Way::BootByPerson,
            });
        }
    }

    /// Notes that a person has repaired a machine, so that its operation finds it healthy.
    pub fn note_repair(&mut self, index: usize) {
        let machine = &mut self.machines[index];
        let is_unread = machine.object.boot_id() != Some(&machine.boot.to_string())
            && !is_silent(&machine.object);
        if let Some(failure) = &mut machine.failure {
            failure.is_unseen_boot |= is_unread;
        }
    }

    /// Notes which boots the store shows. Call this between two reconciles, because one that has
    /// begun has read the store already.
    pub fn note_seen_boots(&mut self) {
        for machine in &mut self.machines {
            let stored = machine.stale.as_ref().unwrap_or(&machine.object);
            let is_seen = stored.boot_id() == Some(&machine.boot.to_string())
                || (machine.runs.kill() && is_silent(stored) && is_silent(&machine.object));
            if let Some(failure) = &mut machine.failure {
                failure.is_unseen_boot &= !is_seen;
            }
        }
    }

    pub fn age_failures(&mut self) {
        for index in 0..self.machines.len() {
            let machine = &self.machines[index];
            let is_awaited = self.request(index).is_some()
                || machine.rollback.is_some()
                || machine.stale.is_some()
                || self.is_ichor_down();
            if let Some(failure) = &mut self.machines[index].failure {
                failure.age += usize::from(!is_awaited);
            }
        }
    }

    /// A failure ends with the last fatal setting, with its machine, and when that is healthy with the setting.
    pub fn end_failures(&mut self) {
        for machine in &mut self.machines {
            machine.excused.retain(|part| self.patches.have(*part));
            machine.failure.take_if(|failure| {
                failure.is_edited |= machine.recent.iter().any(|part| !self.patches.have(*part));
                let is_cured = |part: Part| machine.runs.have(part) && !machine.runs.harm();
                failure
                    .fatal
                    .retain(|part| self.patches.have(*part) && !is_cured(*part));
                // Nothing shows that a machine was powered on if it dies in that boot.
                let is_unseen = machine.runs.kill()
                    && is_powered_off(&machine.object)
                    && !ChangeState::of(&machine.object).is_judged();
                !machine.exists || failure.fatal.is_empty() || is_unseen
            });
        }
    }

    /// Ends the failures that a person has seen in a status, and has accepted.
    pub fn excuse_reported_failures(&mut self) {
        for machine in &mut self.machines {
            if ChangeState::of(&machine.object).is_judged() || has_failed_try(&machine.object) {
                let failure = machine.failure.take();
                machine
                    .excused
                    .extend(failure.into_iter().flat_map(|failure| failure.fatal));
            }
        }
    }

    /// Requires that a working machine does not get a setting that has broken a machine.
    ///
    /// Staging harms nothing yet, so it is allowed until Ichor must have noticed the failure. Any
    /// other way is a spread from the first moment, unless Ichor cannot know of a person's boot.
    pub fn check_spread(&mut self, index: usize, next: Patches, way: Way) {
        self.note(&format!("{way:?} {index}: {next:?}"));
        let runs = self.machines[index].runs;
        if runs.harm() || !next.harm() {
            return;
        }
        let mut is_late = false;
        for (other, machine) in self.machines.iter().enumerate() {
            let Some(failure) = &machine.failure else {
                continue;
            };
            let gets_it = next
                .parts_since(runs)
                .any(|part| failure.fatal.contains(&part));
            if !gets_it || (other == index && failure.is_edited) {
                continue;
            }
            let fault = format!("a failed change has spread: {way:?}");
            self.require(failure.age < NOTICED, &fault);
            if way != Way::Stage && !failure.is_unseen_boot {
                self.require(self.elapsed >= failure.began_at + LIMITS.overdue, &fault);
                is_late = true;
            }
        }
        self.late_spreads += usize::from(is_late);
    }
}
