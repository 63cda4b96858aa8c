//! Requires that changes and operations reach the control planes in a safe order.

use super::controller::LIMITS;
use super::patches::{Patches, Setting};
use super::world::{Machine, ROUND, World};
use crate::last_change::ChangeState;

impl World {
    pub fn note_passable(&mut self, indexes: std::ops::Range<usize>) {
        for index in indexes {
            let machine = &self.machines[index];
            let is_at_rest = machine.is_installed
                && !(machine.is_silent() || machine.runs.harm())
                && ChangeState::of(&machine.object) == ChangeState::Settled
                && !may_keep_rebooting(machine)
                && self.request(index).is_none();
            if !is_at_rest {
                self.machines[index].passable_at = Some(self.elapsed);
            }
        }
    }

    /// Requires that a control plane at rest is not the first to get a change that a worker at rest could take [order-by-harm].
    pub fn check_order(&mut self, index: usize) {
        // The control plane has just stored its record, so it counts as it was at the start of the round.
        self.note_passable(self.control_planes..self.machines.len());
        let runs = self.machines[index].runs;
        let wanted = self.wanted(index);
        let is_unproven = |setting| {
            self.machines
                .iter()
                .flat_map(|machine| &machine.recent)
                .any(|part| part.0 == setting)
        };
        let is_for_workers = wanted.changed(runs).any(|at| at != Setting::Etcd as usize);
        let is_new = is_for_workers
            && wanted
                .parts_since(runs)
                .all(|part| !self.sent.contains(&part) && !is_unproven(part.0));
        // The store may show its status two rounds late.
        let could_take_it = |machine: &Machine| {
            machine.exists
                && machine.runs == runs
                && machine
                    .passable_at
                    .is_none_or(|at| at + 3 * ROUND < self.elapsed)
        };
        let passes_worker = self.is_control_plane(index)
            && could_take_it(&self.machines[index])
            && self.machines[self.control_planes..]
                .iter()
                .any(could_take_it);
        self.require(
            !(is_new && passes_worker),
            "a control plane gets a change before a healthy worker",
        );
    }

    /// Requires that no working member of etcd restarts while another one is down [restart-etcd-with-quorum].
    pub fn check_etcd_restart(&self, index: usize, next: Patches) {
        let runs = self.machines[index].runs;
        let restarts = next.changed(runs).any(|at| at == Setting::Etcd as usize);
        let is_other_down =
            (0..self.control_planes).any(|other| other != index && !self.runs_etcd(other));
        self.require(
            !(restarts && self.runs_etcd(index) && is_other_down),
            "a member of etcd restarts while another one is down",
        );
    }

    /// Requires that a control plane in service gets nothing new while an operation waits for the return of another one.
    pub fn check_change_beside_operation(&mut self, index: usize, next: Patches) {
        let runs = self.machines[index].runs;
        let recent = || self.machines.iter().flat_map(|machine| &machine.recent);
        let is_correction = next
            .changed(runs)
            .any(|at| recent().any(|part| part.0 == at));
        if !self.is_control_plane(index) || next == runs || runs.stall() {
            return;
        }
        let is_beside =
            (0..self.control_planes).any(|other| other != index && self.is_rebooting(other));
        self.require(
            is_correction || !is_beside,
            "a control plane is changed while an operation reboots another one",
        );
        if !is_correction {
            self.machines[index].changed_at = Some(self.elapsed);
        }
    }

    /// Requires that an operation reboots no control plane before the verdict on the new change of another one.
    pub fn check_reboot_beside_change(&self, index: usize) {
        let is_on_trial = |machine: &Machine| {
            let is_new = machine
                .changed_at
                .is_some_and(|at| self.elapsed < at + LIMITS.settle);
            is_new && !ChangeState::of(&machine.object).is_judged()
        };
        let is_beside = (0..self.control_planes)
            .any(|other| other != index && is_on_trial(&self.machines[other]));
        self.require(
            !self.is_control_plane(index) || !is_beside,
            "an operation reboots a control plane while another one has an unproven change",
        );
    }
}

/// Whether a machine has booted too often to test a change [remember-restarts]. Its status may lack the last boot.
fn may_keep_rebooting(machine: &Machine) -> bool {
    let restarts = machine
        .object
        .status
        .iter()
        .flat_map(|status| &status.restarts);
    restarts
        .flat_map(|restarts| &restarts.boots)
        .any(|series| series.count >= 2)
}
