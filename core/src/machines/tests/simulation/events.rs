//! What people do to the cluster of the simulation.

use super::patches::{Patches, Setting, Value};
use super::scenario::Fault;
use super::world::{WORKER, World};
use crate::last_change::pending_change_id;
use ichor_crds::{Acceptance, RebootPolicy, RiskyChange};
use std::mem::replace;

#[derive(Clone, Copy, Debug)]
pub enum Event {
    Edit(Setting, Value),
    /// A commit has this setting, and edits the label, too.
    Commit(Setting, Value),
    /// A person corrects the patches of a broken machine alone.
    CorrectOne,
    /// An operation switches a worker off.
    PowerOff(usize),
    Pause(bool),
    Rolling(bool),
    /// A person removes the bad settings from a broken machine.
    Repair,
    /// A person deletes the object of a broken worker.
    Remove,
    /// A person presses the button of a machine.
    Reboot(usize),
    /// All machines that are on lose their power, and boot what is on their disks.
    PowerCut,
    /// A person asks Ichor to reboot a machine.
    RebootByIchor(usize),
    /// The same, but no time passes until the machine has booted, and the person then deletes the operation.
    Deliver(usize),
    /// A person asks for a rolling reboot, perhaps only of the machines that require one.
    RollingReboot(bool),
    /// A person deletes the unfinished operations.
    Cancel,
    /// A person pauses or unpauses them.
    PauseOperations(bool),
    Accept,
    /// A person lets Ichor stage the pending changes on all machines.
    Stage,
    /// A person removes those entries again.
    Unstage,
    AddMachine,
    Upgrade,
    Restart,
    /// The next reading of a machine lacks its boot ID.
    HideBoot(usize),
    /// A Pod on this machine cannot be evicted any more.
    BlockDrain(usize),
}

impl World {
    pub fn any_event(&mut self) -> Event {
        let value =
            [Value::Absent, Value::Good, Value::Sickens, Value::Kills][self.script.below(4)];
        let or_absent = |other| if value.is_bad() { other } else { Value::Absent };
        let index = self.script.below(self.machines.len());
        let live = if value.is_bad() && self.script.below(3) == 0 {
            Value::Unusable
        } else {
            value
        };
        match self.script.below(if self.has_live_etcd { 76 } else { 62 }) {
            0..3 => Event::Edit(Setting::Sysctl, live),
            3..7 => Event::Edit(Setting::Env, value),
            7 | 57 => Event::Edit(Setting::Name, or_absent(Value::Sickens)),
            8..11 => Event::Edit(Setting::Label, or_absent(Value::Good)),
            11 => Event::Edit(Setting::Remedy, Value::Good),
            12..14 => Event::Pause(value == Value::Kills),
            14..16 => Event::Repair,
            16 => Event::Remove,
            17..19 => Event::Reboot(index),
            19 => Event::Accept,
            20 => Event::AddMachine,
            21..23 => Event::Upgrade,
            23 => Event::HideBoot(index),
            24..26 => Event::Commit(Setting::Sysctl, live),
            26..28 => Event::Commit(Setting::Env, value),
            28 => Event::Edit(Setting::Link, or_absent(Value::Kills)),
            29 => Event::Edit(Setting::Link, or_absent(Value::Good)),
            30..32 => Event::PowerOff(index.max(self.control_planes)),
            32..34 => Event::Edit(Setting::Env, Value::Stalls),
            34..37 => Event::BlockDrain(index),
            37..40 if value == Value::Kills => Event::Edit(Setting::Kubelet, Value::Unusable),
            37..40 => Event::Edit(Setting::Kubelet, value),
            40..43 => Event::PowerCut,
            43..46 => Event::RebootByIchor(index),
            46..48 => Event::RollingReboot(value.is_bad()),
            48..50 => Event::Cancel,
            50..52 => Event::PauseOperations(value != Value::Absent),
            52..54 => Event::Stage,
            54 => Event::Unstage,
            55..57 => Event::Edit(Setting::Needed, or_absent(Value::Sickens)),
            58..60 => Event::CorrectOne,
            62..72 if value.is_bad() => Event::Edit(Setting::Etcd, Value::Sickens),
            62..72 => Event::Edit(Setting::Etcd, value),
            72..76 if value.is_bad() => Event::Commit(Setting::Etcd, Value::Sickens),
            72..76 => Event::Commit(Setting::Etcd, value),

            _ => Event::Restart,
        }
    }

    /// Lets an event of a written scenario happen. It must have an effect, or the scenario would
    /// not play what it says.
    pub fn happen(&mut self, event: Event) {
        let has_effect = self.attempt(event);
        self.require(has_effect, &format!("{event:?} has no effect"));
    }

    /// Lets an event happen, and returns whether it has had an effect.
    pub fn attempt(&mut self, event: Event) -> bool {
        self.note(&format!("{event:?}"));
        let has_effect = self.carry_out(event);
        if matches!(
            event,
            Event::Edit(..)
                | Event::Commit(..)
                | Event::CorrectOne
                | Event::Unstage
                | Event::Pause(_)
                | Event::Rolling(_)
        ) {
            self.edits += 1;
            let is_in_secret =
                matches!(event, Event::Edit(..)) && self.fault(Fault::EditInSecret, 4);
            if !is_in_secret {
                self.report_edits();
            }
        }
        for machine in &mut self.machines {
            machine.corrected.retain(|part| self.patches.have(*part));
        }
        self.end_exposures();
        has_effect
    }

    fn carry_out(&mut self, event: Event) -> bool {
        let broken = self.broken().pop();
        match event {
            Event::Edit(setting, value) => {
                replace(&mut self.patches.0[setting as usize], value) != value
            }
            Event::Commit(setting, value) => {
                self.patches.0[setting as usize] = value;
                let label = &mut self.patches.0[Setting::Label as usize];
                *label = if *label == Value::Good {
                    Value::Absent
                } else {
                    Value::Good
                };
                true
            }
            Event::CorrectOne => broken.is_some_and(|index| self.correct_one(index)),
            Event::PowerOff(index) => self.power_off(index),
            Event::Pause(is_paused) => {
                self.cluster.spec.paused.replace(is_paused).unwrap_or(false) != is_paused
            }
            Event::Rolling(is_rolling) => {
                let policy = is_rolling.then_some(RebootPolicy::Rolling);
                replace(&mut self.cluster.spec.reboot_policy, policy) != policy
            }
            Event::Repair => {
                let Some(index) = broken else { return false };
                self.repair(index);
                true
            }
            Event::Remove => {
                let Some(index) = broken.filter(|index| !self.is_control_plane(*index)) else {
                    return false;
                };
                self.machines[index].exists = false;
                self.forget(index);
                true
            }
            Event::Reboot(index) => {
                self.machines[index].is_disturbed = true;
                self.boot(index);
                self.machines[index].exists && self.machines[index].is_installed
            }
            Event::PowerCut => {
                self.cut_power();
                true
            }
            Event::RebootByIchor(index) => self.start_reboot(index),
            Event::Deliver(index) => self.reboot_at_once(index),
            Event::RollingReboot(only_required) => self.start_rolling_reboot(only_required),
            Event::Cancel => self.cancel(|_| true),
            Event::PauseOperations(is_paused) => self.pause_operations(is_paused),
            Event::Accept => self.accept(|_| true),
            Event::Stage => self.accept_pending_changes(),
            Event::Unstage => {
                let entries = &mut self.cluster.spec.accept;
                let removed = entries.extract_if(.., |entry| entry.setting == Acceptance::STAGE);
                removed.count() > 0
            }
            Event::AddMachine => {
                self.add_machine(WORKER);
                true
            }
            Event::Upgrade => self.start_upgrade(),
            Event::Restart => {
                self.restart();
                true
            }
            Event::BlockDrain(index) => self.blocked_drain.replace(index) != Some(index),
            Event::HideBoot(index) => !replace(&mut self.machines[index].hides_boot, true),
        }
    }

    /// Accepts the selected entries that machines wait for. Returns whether there were any.
    pub fn accept(&mut self, selects: fn(&Acceptance) -> bool) -> bool {
        let statuses = self.objects().flat_map(|object| &object.status);
        let awaited = statuses.flat_map(|status| &status.awaiting_acceptance);
        let entries: Vec<_> = awaited
            .map(RiskyChange::acceptance)
            .filter(selects)
            .collect();
        for entry in &entries {
            self.allow_next_exposure(entry);
        }
        self.add_acceptances(entries)
    }

    /// Gives a machine good values instead of the bad ones that it runs. Returns whether it had any.
    fn correct_one(&mut self, index: usize) -> bool {
        let wanted = self.wanted(index);
        let machine = &mut self.machines[index];
        let own = [
            Setting::Sysctl,
            Setting::Env,
            Setting::Name,
            Setting::Kubelet,
        ];
        let parts = own.map(|setting| (setting as usize, wanted.0[setting as usize]));
        let before = machine.corrected.len();
        for part in parts {
            if self.has_own_values && part.1.is_bad() && machine.runs.have(part) {
                machine.corrected.push(part);
            }
        }
        machine.corrected.len() > before
    }

    fn accept_pending_changes(&mut self) -> bool {
        let ids = self.objects().filter_map(pending_change_id);
        let entries = ids
            .map(|id| Acceptance::new(Acceptance::STAGE, id))
            .collect();
        self.add_acceptances(entries)
    }

    fn add_acceptances(&mut self, mut entries: Vec<Acceptance>) -> bool {
        entries.retain(|entry| !self.cluster.spec.accept.contains(entry));
        self.edits += entries.len();
        self.cluster.spec.accept.extend_from_slice(&entries);
        self.report_edits();
        !entries.is_empty()
    }

    fn cut_power(&mut self) {
        for index in self.existing().collect::<Vec<_>>() {
            if self.machines[index].is_installed && !self.machines[index].is_off {
                self.machines[index].is_disturbed = true;
                self.boot(index);
            }
        }
        self.restart();
    }

    pub fn repair(&mut self, index: usize) {
        self.note_repair(index);
        let machine = &mut self.machines[index];
        let repaired = |value: Value| if value.is_bad() { Value::Absent } else { value };
        machine.runs = Patches(machine.runs.0.map(repaired));
        machine.saved = machine.runs;
        machine.rollback = None;
        machine.configure(self.elapsed);
        machine.is_disturbed = true;
    }
}
