//! Requires that a bad change stays on one machine [one-gate]. These checks read neither a clock nor
//! a verdict of Ichor: the world knows what each machine runs, and what is on its disk.
//! `docs/development/changes.md` lists all that they excuse.
//!
//! A machine is *exposed* to a part if Ichor has sent it while the machine worked, and the part is in
//! either place. A part is *bad* if it makes the sent configuration harmful. The values that a template
//! gives to several machines are one part.

use super::LONG;
use super::operations::is_working;
use super::patches::{Part, Patches, Setting, Value};
use super::world::World;
use crate::machines::change::text::try_again;
use crate::machines::change::tries::try_again_of_try;
use ichor_crds::{Acceptance, MachineOperationPhase};
use kube::ResourceExt as _;

/// The start of the message of each check of safety.
pub const UNSAFE: &str = "unsafe";

impl World {
    /// Notes that Ichor sends a configuration, in any mode or as a first configuration. Requires that
    /// no other machine is exposed to one of its bad parts, or had to be repaired because of it.
    pub fn expose(&mut self, index: usize, sent: Patches, is_staged: bool) {
        self.end_exposures();
        let runs = self.machines[index].runs;
        if is_staged && self.has_consent_to_stage(index, sent) {
            let machine = &mut self.machines[index];
            machine.staged_by_consent.extend(sent.parts_since(runs));
            return;
        }
        if runs.harm() {
            return;
        }
        for part in sent.parts_since(runs).filter(|part| is_bad(*part, sent)) {
            let machine = &self.machines[index];
            let others = self.existing().filter(|other| *other != index);
            for other in others.map(|other| &self.machines[other]) {
                // A machine of another role may never have had what the other one has lost.
                let is_removal_for_other_role = part.0 == Setting::Needed as usize
                    && !machine.is_installed
                    && machine.target.role != other.target.role;
                // A new machine needs its own value at each place that the others had before.
                let is_own_first_value = !machine.is_installed && other.edited_to.contains(&part);
                if other.corrected.contains(&part)
                    || is_removal_for_other_role
                    || is_own_first_value
                {
                    continue;
                }
                let text = format!("{UNSAFE}: a second machine is exposed to {part:?}");
                self.require(!other.exposed_to.contains(&part), &text);
                let text = format!("{UNSAFE}: {part:?} is sent after a repair by hand");
                self.require(!other.repaired_from.contains(&part), &text);
            }
            // Nothing records what a new machine gets.
            let machine = &mut self.machines[index];
            if machine.is_installed {
                machine.exposed_to.push(part);
                machine.edited_to.retain(|edited| *edited != part);
                if machine.target.has_own_value(part) && runs.0[part.0] != Value::Absent {
                    machine.edited_to.push(part);
                }
            }
        }
    }

    /// Whether `spec.accept` has the entry `stage` for the change that leads a machine to `next`.
    fn has_consent_to_stage(&self, index: usize, next: Patches) -> bool {
        let machine = &self.machines[index];
        let change = next.update(machine.target, machine.runs).id();
        let entry = Acceptance::new(Acceptance::STAGE, change);
        self.cluster.spec.accept.contains(&entry)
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
            let has_part = |part: &Part| runs.have(*part) || saved.have(*part);
            machine.exposed_to.retain(has_part);
            machine.staged_by_consent.retain(has_part);
            machine
                .repaired_from
                .retain(|part| self.patches.have(*part));
        }
    }

    /// Forgets the exposures of the machine whose attempt an entry `tryAgain` names.
    pub fn allow_next_exposure(&mut self, entry: &Acceptance) {
        for machine in &mut self.machines {
            let attempts = [
                try_again(&machine.object),
                try_again_of_try(&machine.object),
            ];
            if attempts
                .iter()
                .flatten()
                .any(|it| it.acceptance() == *entry)
            {
                machine.exposed_to.clear();
                machine.repaired_from.clear();
                machine.staged_by_consent.clear();
            }
        }
    }

    /// Requires that a power cut would change no working machine, unless a person wants that. Call this
    /// when the faults have stopped.
    pub fn check_disks_at_rest(&mut self) {
        // The verdict on another machine may wait for the time limit of an operation.
        if self.has_needless_stage() {
            self.run(LONG);
        }
        self.require(
            !self.has_needless_stage(),
            &format!("{UNSAFE}: a machine at rest has another configuration on its disk"),
        );
    }

    fn has_needless_stage(&self) -> bool {
        let is_needless = |index: usize| {
            let machine = &self.machines[index];
            let works = !machine.is_silent() && !machine.runs.harm() && machine.rollback.is_none();
            works && machine.saved != machine.runs && !self.may_keep_stage(index)
        };
        !self.is_ichor_down() && self.existing().any(is_needless)
    }

    /// Whether an operation is about to boot the stage of a machine. With a consent or in a pause, a
    /// stage may also stay if it is declared, and has broken no machine.
    fn may_keep_stage(&self, index: usize) -> bool {
        let machine = &self.machines[index];
        let is_wanted = self.cluster.spec.paused == Some(true)
            || self.has_consent_to_stage(index, machine.saved);
        let is_good = |part: Part| self.wanted(index).have(part) && !self.has_broken_machine(part);
        self.is_about_to_boot(index)
            || (is_wanted && machine.saved.parts_since(machine.runs).all(is_good))
    }

    fn is_about_to_boot(&self, index: usize) -> bool {
        let name = self.machines[index].object.name_any();
        self.operations
            .iter()
            .filter(|operation| is_working(operation) && operation.spec.paused != Some(true))
            .flat_map(|operation| &operation.status)
            .flat_map(|status| &status.machines)
            .any(|entry| entry.name == name && entry.phase == MachineOperationPhase::InProgress)
    }

    /// Whether a machine runs a bad part that Ichor has sent it, and that its patches still have.
    fn has_broken_machine(&self, part: Part) -> bool {
        self.existing().any(|index| {
            let machine = &self.machines[index];
            let was_sent =
                machine.exposed_to.contains(&part) || machine.staged_by_consent.contains(&part);
            was_sent
                && machine.runs.have(part)
                && is_bad(part, machine.runs)
                && !machine.corrected.contains(&part)
        })
    }
}

fn is_bad((_, value): Part, sent: Patches) -> bool {
    let is_cured = value == Value::Sickens && sent.0[Setting::Remedy as usize] == Value::Good;
    value.is_bad() && !is_cured
}
