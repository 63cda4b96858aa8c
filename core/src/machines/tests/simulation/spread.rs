//! Requires that a bad change stays on one machine [one-gate]. These checks read neither a clock nor
//! a status of Ichor: the world knows what each machine runs, and what is on its disk.
//!
//! A machine is *exposed* to a part if Ichor has sent it while the machine worked, and the part is in
//! either place. A part is *bad* if it makes the sent configuration harmful.

use super::operations::is_working;
use super::patches::{Part, Patches, Setting, Value};
use super::world::World;
use ichor_crds::Acceptance;

/// The start of the message of each check of safety.
pub const UNSAFE: &str = "unsafe";

impl World {
    /// Notes that Ichor sends a configuration, in any mode or as a first configuration. Requires that
    /// no other machine is exposed to one of its bad parts, or had to be repaired because of it.
    pub fn expose(&mut self, index: usize, sent: Patches) {
        self.end_exposures();
        let machine = &self.machines[index];
        let change = sent.update(machine.role, machine.runs).id();
        if self
            .cluster
            .spec
            .accept
            .contains(&Acceptance::new(Acceptance::STAGE, change))
        {
            self.staged_by_consent
                .extend(sent.parts_since(machine.runs));
        }
        if machine.runs.harm() {
            return;
        }
        let is_installed = machine.is_installed;
        let parts: Vec<Part> = sent
            .parts_since(machine.runs)
            .filter(|part| is_bad(*part, sent) && !self.staged_by_consent.contains(part))
            .collect();
        for part in parts {
            for other in self.existing().filter(|other| *other != index) {
                let other = &self.machines[other];
                let text = format!("{UNSAFE}: a second machine is exposed to {part:?}");
                self.require(!other.exposed_to.contains(&part), &text);
                let text = format!("{UNSAFE}: {part:?} is sent after a repair by hand");
                self.require(!other.repaired_from.contains(&part), &text);
            }
            // Nothing records what a new machine gets.
            if is_installed {
                self.machines[index].exposed_to.push(part);
            }
        }
    }

    /// Notes that a person takes the bad parts from a machine.
    pub fn note_repair(&mut self, index: usize) {
        let machine = &mut self.machines[index];
        let running = machine.exposed_to.iter().copied();
        let running: Vec<Part> = running.filter(|part| machine.runs.have(*part)).collect();
        machine.repaired_from.extend(running);
    }

    /// Forgets the parts that a machine no longer has, and the repairs whose part is no longer declared.
    pub fn end_exposures(&mut self) {
        for machine in &mut self.machines {
            let (runs, saved) = (machine.runs, machine.saved);
            machine
                .exposed_to
                .retain(|part| runs.have(*part) || saved.have(*part));
            machine
                .repaired_from
                .retain(|part| self.patches.have(*part));
        }
    }

    /// `tryAgain` allows one more exposure.
    pub fn allow_next_exposure(&mut self) {
        for machine in &mut self.machines {
            machine.exposed_to.clear();
            machine.repaired_from.clear();
        }
    }

    /// Requires that a power cut would change no working machine. Call this when the faults have stopped.
    pub fn check_disks_at_rest(&self) {
        let is_at_rest = self.cluster.spec.paused != Some(true)
            && !self.is_ichor_down()
            && !self.operations.iter().any(is_working);
        for machine in self.existing().map(|index| &self.machines[index]) {
            let works = !machine.is_silent() && !machine.runs.harm() && machine.rollback.is_none();
            let mut staged = machine.saved.parts_since(machine.runs);
            self.require(
                !(is_at_rest && works) || staged.all(|part| self.staged_by_consent.contains(&part)),
                &format!("{UNSAFE}: a machine at rest has another configuration on its disk"),
            );
        }
    }
}

fn is_bad((_, value): Part, sent: Patches) -> bool {
    let is_cured = value == Value::Sickens && sent.0[Setting::Remedy as usize] == Value::Good;
    value.is_bad() && !is_cured
}
