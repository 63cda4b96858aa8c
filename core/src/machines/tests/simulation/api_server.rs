//! The API server of the simulation, and the stores that follow it.

use super::scenario::Fault;
use super::world::World;
use crate::last_change::ChangeState;
use crate::last_change::is_trying;
use crate::machines::Stored;
use ichor_crds::{TalosMachine, TalosMachineStatus, TalosOperation};

/// The record of a call whose outcome is not stored yet.
#[derive(Clone, Copy, PartialEq)]
pub enum OpenRecord {
    Unsent,
    Sent,
    /// A revert ends the record only with its answer. If the change returns at once, the revert looks like a repair by hand.
    SentRevert,
}

impl World {
    pub fn stored(&self, selects: impl Fn(&TalosMachine) -> bool) -> Vec<Stored> {
        let cached = self.existing().map(|index| {
            let machine = &self.machines[index];
            machine.stale.as_ref().unwrap_or(&machine.object)
        });
        cached.filter(|machine| selects(machine)).cloned().collect()
    }

    pub fn visible_operations(&self, index: usize) -> &[TalosOperation] {
        if self.looks_beside || self.request(index).is_some() {
            &self.operations
        } else {
            &[]
        }
    }

    pub fn store_record(
        &mut self,
        index: usize,
        read: &TalosMachine,
        status: TalosMachineStatus,
    ) -> anyhow::Result<TalosMachine> {
        anyhow::ensure!(
            !self.fault(Fault::Fails(index, self.serving), 10),
            "the record is not stored"
        );
        self.write(index, read, status)?;
        let wanted = self.wanted(index);
        let machine = &mut self.machines[index];
        machine.open_record = Some(OpenRecord::Unsent);
        if is_trying(&machine.object) {
            machine.tried = wanted;
        }
        Ok(TalosMachine::clone(&machine.object))
    }

    pub fn store_report(
        &mut self,
        index: usize,
        read: &TalosMachine,
        status: TalosMachineStatus,
    ) -> anyhow::Result<()> {
        anyhow::ensure!(
            !self.fault(Fault::Fails(index, self.serving), 60),
            "the status is not stored"
        );
        self.write(index, read, status)?;
        self.machines[index].open_record = None;
        Ok(())
    }

    /// Notes a record that the reconcile leaves without the outcome of its call.
    pub fn end_reconcile(&mut self, index: usize) {
        let wanted = self.wanted(index);
        let machine = &mut self.machines[index];
        if machine
            .open_record
            .take()
            .is_some_and(|record| record != OpenRecord::Sent)
        {
            machine.recent.extend(wanted.parts_since(machine.runs));
            self.sent.extend(wanted.parts_since(machine.runs));
            machine.is_disturbed = true;
            machine.has_lost_call = true;
            self.note(&format!("the call to {index} or its answer is lost"));
        }
    }

    fn write(
        &mut self,
        index: usize,
        read: &TalosMachine,
        mut status: TalosMachineStatus,
    ) -> anyhow::Result<()> {
        if self.inherits_changes {
            status.inherited.change = status.has_open_change().then_some(true);
        }
        let is_late = self.fault(Fault::Stale(index, self.serving), 15);
        anyhow::ensure!(
            read.status == self.machines[index].object.status,
            "a conflict"
        );
        self.trace_status(index, &status);
        let machine = &mut self.machines[index];
        let record = status.unproven_change.as_ref();
        let is_undone = record.is_some_and(|record| record.undone == Some(true));
        if record.is_none() && machine.saved == machine.runs {
            machine.recent.clear();
        }
        if is_late && machine.stale.is_none() && machine.object.status.as_ref() != Some(&status) {
            machine.stale = Some(machine.object.clone());
        }
        let was_staged = ChangeState::of(&machine.object) == ChangeState::Staged;
        machine.set_status(Some(status));
        let blames_power_off =
            machine.is_off && was_staged && ChangeState::of(&machine.object) != ChangeState::Staged;
        // A part that returns to the objects while the machine boots its correction is held as undone.
        let has_returned = machine
            .left_at_boot
            .iter()
            .any(|part| self.patches.have(*part));
        let is_explained = !is_undone || machine.is_disturbed || has_returned;
        self.require(!blames_power_off, "a power-off has judged a staged change");
        self.require(
            is_explained,
            "a change counts as undone, but nothing has undone it",
        );
        Ok(())
    }
}
