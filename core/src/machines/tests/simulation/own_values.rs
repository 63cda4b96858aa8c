//! Scenarios in which a template gives each machine its own value [one-gate].

use super::LONG;
use super::events::Event::{
    self, Accept, AddMachine, CorrectOne, Edit, Pause, PowerCut, Reboot, Rolling, RollingReboot,
    Stage,
};
use super::patches::Setting::{Env, Name, Needed, Sysctl};
use super::patches::Value::{Absent, Good, Kills, Sickens, Unusable};
use super::world::{Size, World};

const SIX: Size = Size::outside(3, 3);

fn after(size: Size, events: &[Event]) -> World {
    let mut world = World::with_own_values(0, size);
    for event in events {
        world.happen(*event);
        world.run(2 * LONG);
    }
    world
}

/// Returns how many machines boot in each round of a rolling reboot with batches of two.
fn batches(world: &mut World) -> Vec<usize> {
    let boots = |world: &World| world.machines.iter().map(|it| it.boot).sum::<u32>();
    world.happen(RollingReboot(true));
    let mut batches = Vec::new();
    for _ in 0..3 * LONG {
        let before = boots(world);
        world.run(1);
        batches.push((boots(world) - before) as usize);
    }
    batches.retain(|size| *size > 0);
    batches
}

#[test]
fn a_mistake_stays_on_one_worker_until_all_patches_are_corrected() {
    for mistake in [
        Edit(Sysctl, Unusable),
        Edit(Sysctl, Kills),
        Edit(Name, Sickens),
        Edit(Needed, Sickens),
    ] {
        let mut world = after(SIX, &[mistake, AddMachine]);
        let broken = world.broken();
        assert!(matches!(broken[..], [3..=5]), "{mistake:?}: {broken:?}");
        world.correct_everything();
        assert_eq!(world.cluster.spec.accept, [], "{mistake:?}");
    }
}

#[test]
fn a_consent_or_one_corrected_patch_lets_one_more_worker_try() {
    for event in [Accept, CorrectOne] {
        let broken = after(SIX, &[Edit(Sysctl, Kills), event]).broken();
        assert!(
            matches!(broken[..], [3..=5, 3..=5]),
            "{event:?}: {broken:?}"
        );
    }
}

#[test]
fn a_repair_by_hand_stays_while_the_next_machine_fails_with_its_own_value() {
    let events = [Edit(Sysctl, Unusable), Accept];
    assert_eq!(after(SIX, &events).broken().len(), 2);
    for index in after(SIX, &events).broken() {
        let mut world = after(SIX, &events);
        world.repair(index);
        world.run(2 * LONG);
        assert_eq!(world.broken().len(), 1, "machine {index}");
    }
}

#[test]
fn one_worker_boots_first_and_the_others_follow_in_batches() {
    let workers = Size::outside(1, 5);
    let mut world = World::with_own_values(0, workers);
    world.only_workers = true;
    world.fixed_order = Some(&[]);
    for (value, want) in [(Good, &[1, 2, 2][..]), (Kills, &[1])] {
        world.happen(Edit(Env, value));
        world.run(2);
        let mut sizes = batches(&mut world);
        // The first batch has two machines, of which the second waits for the proof.
        sizes[1..].sort_unstable();
        assert_eq!(
            sizes.iter().sum::<usize>(),
            want.iter().sum::<usize>(),
            "{sizes:?}"
        );
        assert_eq!(
            (sizes.first(), sizes.last()),
            (want.first(), want.last()),
            "{sizes:?}"
        );
    }
}

#[test]
fn the_boot_of_one_corrected_patch_lets_no_batch_follow() {
    let mut world = World::with_own_values(0, Size::outside(1, 5));
    world.only_workers = true;
    for event in [Edit(Env, Sickens), Event::Deliver(1), CorrectOne, Reboot(1)] {
        world.happen(event);
        world.run(LONG);
    }
    assert_eq!(world.broken(), [0; 0]);
    assert_eq!(batches(&mut world), [1]);
}

#[test]
fn the_reboot_policy_stays_with_its_failed_machine() {
    let world = after(SIX, &[Rolling(true), Edit(Env, Sickens)]);
    assert_eq!(world.broken().len(), 1);
    let mut statuses = world.operations.iter().flat_map(|it| &it.status);
    assert!(statuses.all(|status| status.failure_reason.is_some()));
}

#[test]
fn a_pause_keeps_no_stage_that_has_failed_or_is_deleted() {
    for start in [World::of_size, World::with_own_values] {
        for (event, broken) in [(Reboot(3), &[3][..]), (Edit(Env, Absent), &[])] {
            let mut world = start(0, SIX);
            for event in [Edit(Env, Kills), Stage, Pause(true), event, PowerCut] {
                world.happen(event);
                world.run(LONG);
            }
            assert_eq!(world.broken(), broken, "{event:?}");
        }
    }
}
