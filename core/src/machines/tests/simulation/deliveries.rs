//! Scenarios in which a change is sent with its reboot, or must not be [send-with-reboot].

use super::LONG;
use super::events::Event::{
    AddMachine, BlockDrain, Cancel, Deliver, Edit, PauseOperations, PowerCut, PowerOff, Reboot,
    RebootByIchor, Restart, Rolling, RollingReboot, Stage, Upgrade,
};
use super::patches::Setting::{Env, Link, Sysctl};
use super::patches::Value::{self, Absent, Good, Kills, Sickens};
use super::scenario::Fault::{
    KilledAfterCall, KilledAfterReboot, KilledBeforeCall, KilledBeforeReboot, NoResponse,
    OldOperations,
};
use super::schedule::Work::{Machine, Operations};
use super::world::{Size, World};
use crate::last_change::trial_record;

impl World {
    fn with_pending(size: Size, value: Value) -> Self {
        let mut world = Self::of_size(0, size);
        world.fixed_order = Some(&[]);
        world.happen(Edit(Env, value));
        world.run(2);
        world
    }

    /// Returns the machines that have the setting on their disks.
    fn disks(&self) -> Vec<usize> {
        let has_it = |index: &usize| self.machines[*index].saved.0[Env as usize] != Absent;
        self.existing().filter(has_it).collect()
    }

    /// Lets the operations go on until a machine has the setting on its disk.
    fn work_until_staged(&mut self, index: usize) {
        let is_staged = (0..10).any(|_| {
            self.work(vec![Operations, Machine(index)]);
            self.disks() == [index]
        });
        self.require(is_staged, "nothing is staged");
    }
}

#[test]
fn a_power_cut_boots_no_pending_change_before_and_after_its_failure() {
    let mut world = World::with_pending(Size::FULL, Kills);
    for (event, broken) in [
        (PowerCut, &[][..]),
        (Rolling(true), &[3]),
        (PowerCut, &[3]),
        (Upgrade, &[3]),
    ] {
        world.happen(event);
        world.run(LONG);
        assert_eq!(world.broken(), broken, "{event:?}");
        assert_eq!(world.disks(), broken, "{event:?}");
    }
}

#[test]
fn each_machine_reboots_once() {
    for size in [Size::FULL, Size::inside(0), Size::inside(2)] {
        for event in [
            Rolling(true),
            RollingReboot(true),
            RollingReboot(false),
            Upgrade,
        ] {
            let mut world = World::with_pending(size, Good);
            world.happen(event);
            world.run(2 * LONG);
            for machine in &world.machines {
                let is_done = machine.boot % 1000 == 1 && machine.runs == world.patches;
                world.require(is_done, &format!("{size:?}, {event:?}"));
            }
        }
    }
}

#[test]
fn a_cancellation_and_a_pause_take_the_change_from_the_disk() {
    for event in [Cancel, PauseOperations(true)] {
        for fault in [KilledBeforeCall(3), KilledAfterCall(3), NoResponse(3)] {
            let mut world = World::with_pending(Size::FULL, Kills);
            world.happen(RebootByIchor(3));
            world.work_until_staged(3);
            world.happen(event);
            world.injected.push(fault);
            world.run(3);
            world.require(world.injected.is_empty(), "the fault has not happened");
            world.happen(PowerCut);
            assert_eq!(world.broken(), [0; 0], "{event:?} {fault:?}");
        }
    }
}

#[test]
fn a_killed_process_leaves_the_change_on_one_machine() {
    for fault in [
        KilledBeforeCall(3),
        KilledAfterCall(3),
        KilledBeforeReboot,
        KilledAfterReboot,
    ] {
        let mut world = World::with_pending(Size::FULL, Kills);
        world.injected.push(fault);
        world.happen(Rolling(true));
        world.run(2 * LONG);
        world.require(world.injected.is_empty(), "the fault has not happened");
        world.happen(PowerCut);
        world.require(world.broken().len() <= 1, &format!("{fault:?}"));
    }
}

#[test]
fn a_stage_stays_if_only_the_store_lacks_its_request() {
    let mut world = World::with_pending(Size::FULL, Good);
    world.happen(RebootByIchor(3));
    world.work_until_staged(3);
    world.injected.push(OldOperations(3));
    world.work(vec![Machine(3)]);
    assert_eq!((world.disks(), &world.injected), (vec![3], &vec![]));
}

#[test]
fn a_new_leader_knows_a_stage_that_its_store_lacks() {
    let mut world = World::with_pending(Size::FULL, Kills);
    let before = world.machines[3].object.clone();
    world.happen(RebootByIchor(3));
    world.work_until_staged(3);
    world.happen(Restart);
    world.machines[3].stale = Some(before);
    world.happen(AddMachine);
    world.work(vec![Machine(5), Machine(5)]);
    assert!(!world.machines[5].is_installed);
}

#[test]
fn a_new_leader_knows_a_trial_that_its_store_gets_late() {
    let mut world = World::of_size(0, Size::FULL);
    world.fixed_order = Some(&[]);
    let before = world.machines[4].object.clone();
    world.happen(Edit(Sysctl, Kills));
    world.injected.push(KilledAfterCall(4));
    while !world.injected.is_empty() {
        world.work(vec![Machine(4)]);
    }
    world.machines[4].stale = Some(before);
    world.work(vec![Machine(4), Machine(3), Machine(3)]);
    assert_eq!(world.broken(), [4]);
}

#[test]
fn a_new_leader_keeps_the_trial_of_a_try_that_its_store_lacks() {
    let mut world = World::of_size(0, Size::FULL);
    world.fixed_order = Some(&[]);
    world.happen(PowerOff(3));
    let before = world.machines[4].object.clone();
    world.happen(Edit(Link, Good));
    world.injected.push(KilledAfterCall(4));
    while !world.injected.is_empty() {
        world.work(vec![Machine(4)]);
    }
    world.machines[4].stale = Some(before);
    // The rollout begins from the store, in the reconcile of a machine that sends nothing.
    world.work(vec![Machine(3), Machine(4)]);
    assert!(trial_record(&world.machines[4].object).is_some());
}

#[test]
fn an_accepted_stage_reaches_all_disks_and_is_withdrawn_when_it_fails() {
    let mut world = World::with_pending(Size::outside(3, 0), Sickens);
    world.happen(Stage);
    world.run(2);
    assert_eq!(world.disks(), [0, 1, 2]);
    world.happen(Reboot(1));
    world.run(LONG);
    assert_eq!(world.disks(), [1]);
}

#[test]
fn a_broken_machine_gets_its_revert_at_once_while_its_operation_waits() {
    let mut world = World::with_pending(Size::FULL, Sickens);
    world.happen(RollingReboot(true));
    while world.broken().is_empty() {
        world.run(1);
    }
    world.happen(Edit(Env, Absent));
    world.run(2);
    assert!(world.request(3).is_some());
    world.happen(PowerCut);
    assert_eq!(world.broken(), [0; 0]);
}

#[test]
fn an_upgrade_goes_without_a_failed_change_and_says_so() {
    let mut world = World::with_pending(Size::FULL, Sickens);
    world.happen(Deliver(4));
    world.run(LONG);
    world.happen(Upgrade);
    world.run(2 * LONG);
    assert_eq!(world.disks(), [4]);
    assert!(
        world.machines[..4]
            .iter()
            .all(|machine| machine.is_upgraded)
    );
    assert!(format!("{:?}", world.operations).contains("without its pending change"));
}

#[test]
fn a_drain_holds_no_new_machine() {
    let mut world = World::with_pending(Size::outside(3, 0), Good);
    world.happen(BlockDrain(0));
    world.happen(Rolling(true));
    world.run(2);
    assert!(world.has_met_blocked_drain.get());
    world.happen(AddMachine);
    world.run(1);
    assert!(world.machines[3].is_installed);
}
