//! Requires that each wait is explained, and that reverts and corrections get through.

use super::events::Event;
use super::operations::is_working;
use super::patches::{Patches, Setting, Value};
use super::world::{Machine, World};
use crate::OperationExt as _;
use crate::last_change::{self, ChangeState, has_failed_try};
use crate::machines::tests::ready;
use crate::operations::reboot_policy::{is_policy_reboot, missing_operation};
use crate::talos::membership::{has_joined, is_running};
use ichor_crds::Acceptance;

/// The message of the only requirement that is not about safety.
pub const STUCK: &str = "a correction does not get through";

/// Rounds after which each revert and correction must have arrived.
const ARRIVED: usize = 120;

impl World {
    /// Requires that each machine runs its objects, or says what it waits for.
    pub fn check_explained(&mut self) {
        // The machine may be next in its rollout.
        if self.has_silent_wait() {
            self.run(1);
        }
        self.require(
            !self.has_silent_wait() || self.is_ichor_down(),
            "a machine waits silently",
        );
    }

    fn has_silent_wait(&self) -> bool {
        let mut statuses = self.objects().flat_map(|other| &other.status);
        let is_rolling_out = statuses.any(|status| status.trial.is_some());
        self.existing().any(|index| {
            let machine = &self.machines[index];
            let Some(status) = &machine.object.status else {
                return true;
            };
            let (is_ready, _, message) = ready(status);
            let is_explained = is_ready == "False" && !message.is_empty();
            machine.runs != self.wanted(index) && !is_explained && !is_rolling_out
        })
    }

    /// Reverts or corrects each bad setting, and requires that this gets through. Dead machines stay dead.
    pub fn correct_everything(&mut self) {
        let values = [Value::Absent, Value::Good];
        for (setting, choices) in [
            (Setting::Sysctl, 2),
            (Setting::Env, 2),
            (Setting::Name, 1),
            (Setting::Link, 2),
            (Setting::Kubelet, 2),
            (Setting::Needed, 1),
            (Setting::Etcd, 2),
        ] {
            if self.patches.0[setting as usize].is_bad() {
                let value = match self.fixed_order {
                    Some(_) => Value::Absent,
                    None => values[self.script.below(choices)],
                };
                self.attempt(Event::Edit(setting, value));
            }
        }
        self.converge();
        if self.blocked_drain.is_some() {
            self.run(10);
            // The Pod may need the revert of a change that is proven by now.
            for setting in [Setting::Sysctl, Setting::Label] {
                self.attempt(Event::Edit(setting, Value::Absent));
            }
            self.converge();
            self.blocked_drain = None;
            self.converge();
        }
    }

    /// Requires that the objects arrive within a bound. A pause, an acceptance, a silent machine and a stopped control plane may hold them.
    /// A blocked drain may hold only reboots.
    pub fn converge(&mut self) {
        self.attempt(Event::Pause(false));
        self.attempt(Event::PauseOperations(false));
        self.attempt(Event::Rolling(true));
        for round in 1..ARRIVED {
            if self.is_ichor_down() && self.machines[0].rollback.is_none() {
                self.note("a person repairs the control plane on which Ichor depends");
                self.repair(0);
            }
            self.run(1);
            let dead = (0..self.control_planes)
                .filter(|index| {
                    self.machines[*index].runs.kill() || self.machines[*index].runs.stall()
                })
                .count();
            // A change of the network cannot be tried together with one that needs a reboot.
            self.accept(|entry| entry.setting != Acceptance::TRY_AGAIN);
            if round % 30 == 0 {
                self.decide_for_ichor(dead);
            }
            let is_done = |index: usize| {
                let machine = &self.machines[index];
                let others_dead =
                    dead - usize::from(self.is_control_plane(index) && machine.runs.stall());
                let is_other_stopped = others_dead > 0
                    || (0..self.control_planes)
                        .any(|other| other != index && self.stays_sick(other));
                let guards_quorum = (is_other_stopped && self.is_control_plane(index))
                    || dead == self.control_planes;
                let has_it = if self.awaits_drain(index) {
                    !machine.runs.harm()
                        || machine.saved == self.wanted(index)
                        || machine.exposed_to.is_empty()
                } else {
                    [machine.runs, machine.saved] == [self.wanted(index); 2]
                };
                let lacks_control_plane = !machine.is_installed
                    && (0..self.control_planes).all(|other| self.stays_sick(other));
                machine.is_silent()
                    || lacks_control_plane
                    || guards_quorum
                    || self.awaits_boot_of_link(index)
                    || (has_it && machine.is_installed)
            };
            if self.existing().all(is_done) {
                return;
            }
        }
        self.require(false, STUCK);
    }

    /// Whether a machine lacks a setting that needs a reboot, while a blocked drain may hold all reboots.
    fn awaits_drain(&self, index: usize) -> bool {
        let machine = &self.machines[index];
        let mut pending = self.wanted(index).changed(machine.runs);
        self.blocked_drain.is_some() && pending.any(|setting| setting == Setting::Env as usize)
    }

    /// Whether a machine is out of service until such a reboot.
    fn stays_sick(&self, index: usize) -> bool {
        let machine = &self.machines[index];
        machine.runs.harm() && !is_running(&machine.object) && self.awaits_drain(index)
    }

    /// Whether a working machine waits for a link that is pending on another one after a failed try, and cannot boot because of a blocked drain.
    fn awaits_boot_of_link(&self, index: usize) -> bool {
        let changes_link = |next: Patches, runs: Patches| {
            next.changed(runs).any(|at| at == Setting::Link as usize)
        };
        let is_unconfirmed = self.existing().any(|other| {
            let first = &self.machines[other];
            other != index
                && self.blocked_drain.is_some()
                && has_failed_try(&first.object)
                && changes_link(self.wanted(other), first.runs)
        });
        let machine = &self.machines[index];
        is_unconfirmed
            && !machine.runs.harm()
            && !machine.saved.harm()
            && changes_link(self.wanted(index), machine.runs)
    }

    /// Seven cases need a person, as the reference says.
    fn decide_for_ichor(&mut self, dead_control_planes: usize) {
        // After a reboot, a call that was recorded but never sent looks like a repair by hand.
        let is_undone = |machine: &Machine| {
            ChangeState::of(&machine.object).failure() == Some(last_change::Failure::Undone)
        };
        // The machine cannot show that the rest of its failed change is harmless.
        let cannot_prove = |machine: &Machine| {
            // The name of a link is a part, too.
            let keeps_link =
                |at: usize| at == Setting::Link as usize && self.patches.0[at] != Value::Absent;
            let has_rest = machine
                .recent
                .iter()
                .any(|part| self.patches.have(*part) || keeps_link(part.0));
            has_rest && (machine.runs.harm() || machine.is_off || is_undone(machine))
        };
        // A reboot, a repair, a lost call or a setting that Talos cannot use has ended the try of a good link, or of its removal.
        let link = |patches: Patches| patches.0[Setting::Link as usize];
        let lost_try = |machine: &Machine| {
            has_failed_try(&machine.object)
                && link(machine.tried) == link(self.patches)
                && [self.patches, machine.runs]
                    .map(link)
                    .contains(&Value::Good)
        };
        let mut machines = self.machines.iter();
        if machines.any(|machine| {
            (machine.has_lost_call && is_undone(machine))
                || cannot_prove(machine)
                || lost_try(machine)
        }) {
            self.attempt(Event::Accept);
        }
        for index in self.existing().collect::<Vec<_>>() {
            let Some(status) = &self.machines[index].object.status else {
                continue;
            };
            let (_, _, message) = ready(status);
            // No policy reboots a machine that has never joined its cluster.
            let machine = &self.machines[index];
            let is_broken_before_joining = machine.runs.harm() && !has_joined(&machine.object);
            // A person who has cancelled its operation has declined the change.
            let is_declined = machine.runs != self.wanted(index)
                && missing_operation(&self.cluster, &Vec::from_iter(&self.operations)).is_some();
            // Nor does Ichor reboot a control plane while another one is stopped.
            if message.contains("Only if the staged change is the repair") && machine.runs.harm() {
                self.attempt(Event::Reboot(index));
            } else if is_broken_before_joining
                || is_declined
                || message.contains("another machine restarted")
            {
                self.attempt(Event::RebootByIchor(index));
            }
        }
        // An upgrade that has begun with one control plane keeps the lock while another one is dead.
        // And nobody resumes an operation that has failed.
        self.cancel(|operation| {
            let is_stuck = (dead_control_planes > 0 && is_working(operation))
                || operation.failure_reason().is_some();
            is_stuck && !is_policy_reboot(operation)
        });
    }
}
