//! Runs the decisions about changes on a model of a cluster, with real renders [one-gate].
//!
//! `world` has the machines, and `events` what people do to them. `schedule` runs the real reconcilers of machines
//! and operations on it. `spread`, `order` and `recovery` have the requirements. `ICHOR_SEEDS=0..10000` selects other schedules
//! than the usual ones, and `ICHOR_DIGESTS` names a file for the digest of each one. `deliveries`, `own_values`, `regressions` and `overlaps` have explicit scenarios.

mod api_server;
mod calls;
mod controller;
mod deliveries;
mod events;
mod executor;
mod operations;
mod order;
mod overlaps;
mod own_values;
mod patches;
mod recovery;
mod regressions;
mod scenario;
mod schedule;
mod spread;
mod talos;
mod trace;
mod world;

use super::transitions;
use events::Event;
pub(super) use operations::completed_power_off;
use patches::{Setting, Value};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Mutex;
use trace::Trace;
use world::{Size, World};

/// Six seeds of each size.
const SEEDS: Range<u64> = 0..24;
/// At most one of so many seeds may hold too much.
const HOLDS_ONCE_IN: usize = 200;

/// Rounds after which every time limit has passed.
const LONG: usize = 14;

#[test]
fn a_failed_change_stays_and_a_correction_gets_through() {
    let seeds = std::env::var("ICHOR_SEEDS").map_or(SEEDS, |text| {
        let (first, end) = text.split_once("..").expect("a range");
        first.parse().expect("a number")..end.parse().expect("a number")
    });
    assert!(
        !seeds.is_empty(),
        "ICHOR_SEEDS must select a seed, as 7..8 does"
    );
    let (results, taken) = play_all(seeds);
    let mut missed = transitions::in_code();
    missed.retain(|transition| !taken.contains(*transition));
    println!("transitions that no seed has reached: {missed:?}");
    if let Some(path) = std::env::var_os("ICHOR_DIGESTS") {
        let lines: Vec<_> = results
            .iter()
            .map(|(seed, played)| match played {
                Ok(digest) => format!("{seed} {digest}\n"),
                Err(fault) => format!("{seed} FAILED {fault}\n"),
            })
            .collect();
        std::fs::write(path, lines.concat()).expect("ICHOR_DIGESTS names a writable file");
    }
    let (holds, faults): (Vec<_>, Vec<_>) = results
        .iter()
        .filter_map(|(seed, played)| Some((seed, played.as_ref().err()?)))
        .partition(|(_, fault)| *fault == recovery::STUCK);
    println!("seeds that hold too much: {holds:?}");
    assert_eq!(faults, []);
    // A few schedules end in a rare wait for a person. More of them show a new fault.
    assert!(holds.len() <= results.len() / HOLDS_ONCE_IN, "{holds:?}");
}

/// Returns the digest of each seed, or the requirement that it has broken, and the transitions that
/// any seed has reached.
fn play_all(seeds: Range<u64>) -> (BTreeMap<u64, Result<String, String>>, BTreeSet<String>) {
    // Each thread renders the configurations for itself, which pays off only with many seeds.
    let threads = if seeds.end - seeds.start > 100 {
        std::thread::available_parallelism().map_or(1, usize::from)
    } else {
        1
    };
    let results = Mutex::new(BTreeMap::new());
    let taken = Mutex::new(BTreeSet::new());
    std::thread::scope(|scope| {
        for first in 0..threads {
            let share = seeds.clone().skip(first).step_by(threads);
            scope.spawn(|| {
                for seed in share {
                    let played = std::panic::catch_unwind(|| play(seed, Trace::if_requested()))
                        .map_err(|panic| broken_requirement(&*panic));
                    results.lock().expect("no panic").insert(seed, played);
                }
                taken.lock().expect("no panic").extend(transitions::take());
            });
        }
    });
    (
        results.into_inner().expect("no panic"),
        taken.into_inner().expect("no panic"),
    )
}

fn broken_requirement(panic: &dyn std::any::Any) -> String {
    let text = panic.downcast_ref::<String>().map_or("", String::as_str);
    let first_line = text.lines().next().unwrap_or_default();
    let without_seed = first_line.split_once(": ").map(|(_, fault)| fault);
    without_seed.unwrap_or(first_line).to_owned()
}

#[test]
fn two_runs_of_a_seed_have_the_same_digest_and_other_seeds_do_not() {
    let digest = play(2, Trace::new());
    assert_eq!(play(2, Trace::new()), digest);
    assert_ne!(play(3, Trace::new()), digest);
}

/// Returns a cluster whose first worker has booted a bad setting together with a label, and has staged an edit of that setting.
fn with_staged_edit(edit: Value) -> World {
    let mut world = World::new(0);
    for event in [
        Event::Commit(Setting::Env, Value::Sickens),
        Event::Deliver(3),
        Event::Edit(Setting::Env, edit),
    ] {
        world.happen(event);
        world.run(LONG);
    }
    assert_eq!(world.broken(), [3]);
    assert_eq!(world.machines[3].saved, world.wanted(3));
    world
}

#[test]
fn a_staged_edit_stays_held_if_its_machine_dies_and_the_rest_is_reverted() {
    let mut world = with_staged_edit(Value::Kills);
    for event in [
        Event::Reboot(3),
        Event::Edit(Setting::Label, Value::Absent),
        Event::Rolling(true),
    ] {
        world.happen(event);
        world.run(LONG);
    }
    assert_eq!(world.broken(), [3]);
    world.correct_everything();
}

#[test]
fn a_staged_edit_does_not_release_the_value_that_the_machine_still_runs() {
    let mut world = with_staged_edit(Value::Good);
    world.happen(Event::Commit(Setting::Env, Value::Sickens));
    for _ in 0..LONG {
        world.run(1);
        let is_staged = |index: &usize| world.machines[*index].saved.harm();
        assert_eq!(world.existing().filter(is_staged).collect::<Vec<_>>(), [3]);
    }
    world.correct_everything();
}

#[test]
fn a_person_reboots_two_stuck_control_planes_into_their_correction() {
    let mut world = World::of_size(0, Size::outside(3, 0));
    for event in [Event::Edit(Setting::Env, Value::Stalls), Event::Stage] {
        world.happen(event);
        world.run(2);
    }
    world.happen(Event::Reboot(0));
    world.happen(Event::Reboot(1));
    world.run(LONG);
    assert_eq!(world.broken(), [0, 1]);
    world.happen(Event::Edit(Setting::Env, Value::Good));
    world.run(LONG);
    world.happen(Event::PowerCut);
    assert_eq!(world.broken(), [0; 0]);
    world.converge();
}

/// Runs the schedule of a seed.
fn play(seed: u64, trace: Trace) -> String {
    let mut world = world_of_seed(seed);
    world.trace = trace;
    play_in(world)
}

/// In two of five seeds, each machine has its own values.
fn world_of_seed(seed: u64) -> World {
    if seed % 5 < 2 {
        World::with_own_values(seed, Size::of_seed(seed))
    } else {
        World::of_size(seed, Size::of_seed(seed))
    }
}

fn play_in(mut world: World) -> String {
    world.has_faults = true;
    world.attempt(Event::Rolling(world.seed.is_multiple_of(2)));
    for _ in 0..10 {
        let event = world.any_event();
        world.attempt(event);
        let rounds = [0, 1, 1, 3, 5, LONG][world.script.below(6)];
        world.run(rounds);
    }
    world.has_faults = false;
    world.run(5);
    world.check_explained();
    world.check_disks_at_rest();
    world.correct_everything();
    world.trace.digest()
}

#[test]
fn without_the_gate_each_check_of_safety_fails() {
    let cases: [(&str, &[Event]); 4] = [
        (
            "a second machine",
            &[Event::Edit(Setting::Sysctl, Value::Kills)],
        ),
        (
            "a second machine",
            &[Event::Edit(Setting::Needed, Value::Sickens)],
        ),
        (
            "after a repair by hand",
            &[
                Event::Edit(Setting::Env, Value::Sickens),
                Event::Deliver(3),
                Event::Repair,
                Event::Deliver(4),
            ],
        ),
        (
            "on its disk",
            &[
                Event::Edit(Setting::Env, Value::Kills),
                Event::Stage,
                Event::Reboot(3),
            ],
        ),
    ];
    for (fault, events) in cases {
        for start in [World::of_size, World::with_own_values] {
            let play = |has_gate: bool| {
                let mut world = start(0, Size::FULL);
                world.has_gate = has_gate;
                for event in events {
                    world.attempt(*event);
                    world.run(LONG);
                }
                world.check_disks_at_rest();
            };
            play(true);
            let panic = std::panic::catch_unwind(|| play(false)).expect_err(fault);
            let broken = broken_requirement(&*panic);
            assert!(
                broken.starts_with(spread::UNSAFE) && broken.contains(fault),
                "{broken}"
            );
        }
    }
}

/// Returns a cluster in which a bad value has broken one machine, long ago.
fn broken_by(setting: Setting, value: Value) -> World {
    let mut world = World::new(0);
    world.happen(Event::Rolling(true));
    world.happen(Event::Edit(setting, value));
    world.run(LONG);
    assert_eq!(world.broken().len(), 1);
    world
}

#[test]
fn a_pause_another_patch_and_a_new_machine_do_not_spread_a_failed_change() {
    let mut world = broken_by(Setting::Sysctl, Value::Kills);
    for event in [
        Event::Pause(true),
        Event::Pause(false),
        Event::Edit(Setting::Label, Value::Good),
        Event::Restart,
        Event::AddMachine,
        Event::Edit(Setting::Env, Value::Good),
    ] {
        world.happen(event);
        world.run(3);
    }
    assert_eq!(world.broken().len(), 1);
    world.correct_everything();
}

#[test]
fn an_upgrade_does_not_boot_into_a_change_that_was_repaired_by_hand() {
    let mut world = World::new(0);
    for event in [
        Event::Edit(Setting::Env, Value::Sickens),
        Event::Deliver(0),
        Event::Repair,
        Event::Upgrade,
    ] {
        world.happen(event);
        world.run(LONG);
    }
    assert_eq!(world.broken(), [0; 0]);
    world.correct_everything();
}

#[test]
fn a_label_is_no_correction_for_the_reboot_policy() {
    let mut world = World::new(0);
    world.only_workers = true;
    for event in [
        Event::Rolling(true),
        Event::Edit(Setting::Env, Value::Kills),
        Event::Edit(Setting::Label, Value::Good),
    ] {
        world.happen(event);
        world.run(LONG);
    }
    assert_eq!(world.broken().len(), 1);
    world.correct_everything();
}

#[test]
fn the_reboot_policy_stays_with_its_failed_machine() {
    for seed in 0..6 {
        let mut world = World::new(seed);
        world.happen(Event::Rolling(true));
        world.happen(Event::Edit(Setting::Env, Value::Sickens));
        world.run(LONG + 2);
        let mut statuses = world
            .operations
            .iter()
            .flat_map(|operation| &operation.status);
        world.require(
            statuses.all(|status| status.failure_reason.is_some()),
            "the policy has gone on",
        );
    }
}

#[test]
fn good_changes_keep_their_order_and_their_dry_runs_when_requests_fail() {
    for seed in 0..60 {
        let mut world = World::new(seed);
        world.only_workers = false;
        // Another worker would hide that this one has lost its place.
        world.machines[4].exists = false;
        world.has_faults = true;
        for value in [Value::Good, Value::Absent] {
            world.happen(Event::Edit(Setting::Sysctl, value));
            world.run(LONG);
        }
        world.has_faults = false;
        world.converge();
    }
}

#[test]
fn two_control_planes_stop_at_once_if_changes_and_operations_ignore_each_other() {
    for fault in [
        "while another one has an unproven change",
        "while an operation reboots another one",
    ] {
        let finds_it = |seed| {
            let careless = || {
                let mut world = World::new(seed);
                world.looks_beside = false;
                world.only_workers = false;
                world.has_faults = true;
                world.happen(Event::Upgrade);
                world.happen(Event::Edit(Setting::Sysctl, Value::Good));
                world.run(LONG);
            };
            std::panic::catch_unwind(careless).is_err_and(|panic| {
                panic
                    .downcast_ref::<String>()
                    .expect("a message")
                    .contains(fault)
            })
        };
        assert!((0..200).any(finds_it), "{fault}");
    }
}

#[test]
fn a_setting_that_talos_cannot_use_stays_on_one_machine_which_is_not_rebooted() {
    let mut world = broken_by(Setting::Sysctl, Value::Unusable);
    let broken = world.broken()[0];
    let boot = world.machines[broken].boot;
    world.happen(Event::Upgrade);
    world.run(3 * LONG);
    assert_eq!(world.broken(), [broken]);
    assert_eq!(world.machines[broken].boot, boot);
    world.correct_everything();
    assert_eq!(world.cluster.spec.accept, []);
}

#[test]
fn an_unread_boot_id_undoes_nothing() {
    let mut world = World::new(0);
    for event in [Event::Edit(Setting::Env, Value::Good), Event::HideBoot(3)] {
        world.happen(event);
        world.run(2);
    }
    world.correct_everything();
}

#[test]
fn an_added_setting_repairs_a_machine_and_ends_the_hold() {
    for setting in [Setting::Sysctl, Setting::Env, Setting::Name] {
        let mut world = broken_by(setting, Value::Sickens);
        world.happen(Event::Edit(Setting::Remedy, Value::Good));
        world.converge();
    }
}

#[test]
fn consent_or_a_removal_lets_a_change_reach_one_more_machine() {
    for (event, broken) in [(Event::Accept, 2), (Event::Remove, 1)] {
        let mut world = broken_by(Setting::Sysctl, Value::Kills);
        world.happen(event);
        world.run(LONG);
        assert_eq!(world.broken().len(), broken, "{event:?}");
    }
}

#[test]
fn an_edit_of_the_harmless_part_of_a_commit_does_not_spread_the_fatal_one() {
    for setting in [Setting::Sysctl, Setting::Env] {
        for value in [Value::Kills, Value::Sickens] {
            let mut world = World::new(1);
            for event in [
                Event::Rolling(true),
                Event::Commit(setting, value),
                Event::Commit(setting, value),
            ] {
                world.happen(event);
                world.run(LONG);
            }
            assert_eq!(world.broken().len(), 1);
            world.happen(Event::Edit(setting, Value::Absent));
            world.converge();
            assert_eq!(world.cluster.spec.accept, [], "a full revert");
        }
    }
}

#[test]
fn a_worker_that_is_off_holds_no_reboot_and_no_upgrade() {
    let mut world = World::new(0);
    for event in [
        Event::Edit(Setting::Env, Value::Good),
        Event::PowerOff(3),
        Event::Upgrade,
    ] {
        world.happen(event);
        world.run(LONG);
    }
    world.converge();
    let upgraded: Vec<_> = world
        .machines
        .iter()
        .map(|machine| machine.is_upgraded)
        .collect();
    assert_eq!(upgraded, [true, true, true, false, true]);
    assert_eq!(world.cluster.spec.accept, []);
}

#[test]
fn a_revert_passes_the_blocked_drain_of_another_control_plane() {
    let mut world = World::new(0);
    world.happen(Event::Edit(Setting::Sysctl, Value::Good));
    world.converge();
    for event in [
        Event::BlockDrain(2),
        Event::Edit(Setting::Env, Value::Good),
        Event::Edit(Setting::Sysctl, Value::Absent),
    ] {
        world.happen(event);
        world.run(2 * LONG);
    }
    let has_arrived = world.machines[0].runs == world.wanted(0);
    world.require(has_arrived, "the revert waits");
    world.correct_everything();
}

#[test]
fn the_reboot_policy_boots_a_stuck_machine_into_its_revert() {
    let mut world = World::new(1);
    for event in [
        Event::Edit(Setting::Env, Value::Stalls),
        Event::Deliver(3),
        Event::Edit(Setting::Env, Value::Absent),
        Event::Rolling(true),
    ] {
        world.happen(event);
        world.run(LONG);
    }
    world.require(world.broken().is_empty(), "the revert waits");
}

#[test]
fn a_pause_or_a_manual_policy_ends_a_drain_that_awaits_a_verdict() {
    for event in [Event::Pause(true), Event::Rolling(false)] {
        let mut world = World::new(0);
        world.only_workers = true;
        world.fixed_order = Some(&[]);
        world.happen(Event::Rolling(true));
        world.happen(Event::Commit(Setting::Env, Value::Sickens));
        world.run(3);
        world.happen(Event::BlockDrain(3));
        world.happen(Event::Edit(Setting::Env, Value::Good));
        world.run(1);
        world.require(
            world.broken() == [3] && world.request(3).is_some(),
            "no second drain",
        );
        world.happen(event);
        world.work(vec![schedule::Work::Operations; 3]);
        world.require(world.request(3).is_none(), "the drain goes on");
    }
}

#[test]
fn an_inherited_change_stays_inherited_until_an_edit() {
    let is_inherited = |world: &World| {
        crate::earlier::change::may_have_inherited_change(&world.machines[3].object)
    };
    let mut world = World::new(0);
    world.inherits_changes = true;
    world.happen(Event::Edit(Setting::Env, Value::Good));
    world.run(LONG);
    world.inherits_changes = false;
    world.happen(Event::Restart);
    world.run(LONG);
    assert!(is_inherited(&world));
    world.happen(Event::Edit(Setting::Label, Value::Good));
    world.run(LONG);
    assert!(!is_inherited(&world));
}
