//! Scenarios in which a machine is due for a setting while another one tests it
//! [one-test-at-a-time].

use super::events::Event::{
    Accept, AddMachine, Deliver, Edit, RebootByIchor, Repair, Rolling, Upgrade,
};
use super::patches::Setting::{Env, Kubelet, Link, Remedy, Sysctl};
use super::patches::Value::{Absent, Good, Kills, Sickens, Stalls, Unusable};
use super::scenario::Fault::{Fails, Stale};
use super::scenario::Step::{Do, First, InVain, Inject, OnlyWorkers, Run};
use super::scenario::{play, play_with};
use super::schedule::Work::{Machine, Operations};
use super::world::{Size, World};
use crate::last_change::unproven_content;

#[test]
fn the_policy_does_not_boot_a_setting_that_a_worker_has_on_trial() {
    play(&[
        Do(Rolling(true)),
        Do(Edit(Sysctl, Sickens)),
        Run(1),
        Do(Edit(Env, Good)),
        First(&[
            Machine(0),
            Machine(1),
            Machine(2),
            Machine(4),
            Operations,
            Operations,
            Operations,
        ]),
        Run(1),
        First(&[Operations, Operations, Operations]),
        Run(4),
    ]);
}

#[test]
fn a_begun_reboot_does_not_boot_a_setting_that_a_new_worker_gets_at_once() {
    play(&[
        Do(Edit(Env, Good)),
        Run(1),
        Do(AddMachine),
        Run(2),
        Do(Rolling(true)),
        Do(Edit(Sysctl, Sickens)),
        First(&[
            Machine(0),
            Machine(1),
            Machine(2),
            Operations,
            Operations,
            Operations,
        ]),
        Run(6),
    ]);
}

#[test]
fn no_worker_gets_at_once_what_the_policy_has_booted() {
    play(&[
        Do(Rolling(true)),
        Do(Edit(Sysctl, Kills)),
        Do(Edit(Env, Good)),
        Run(2),
        Do(Edit(Env, Absent)),
        First(&[Machine(4)]),
        Run(4),
    ]);
}

#[test]
fn no_worker_gets_at_once_what_is_staged_although_the_store_lacks_that() {
    play(&[
        Do(Edit(Sysctl, Kills)),
        Do(Edit(Env, Good)),
        Run(1),
        Do(RebootByIchor(3)),
        Run(1),
        Inject(Stale(3, "store_record")),
        First(&[Operations, Operations, Machine(3), Operations]),
        Run(1),
        Do(Edit(Env, Absent)),
        First(&[Machine(4)]),
        Run(4),
    ]);
}

#[test]
fn an_upgrade_does_not_boot_what_an_upgraded_worker_has_on_trial() {
    for rounds in 2..12 {
        play(&[
            OnlyWorkers,
            Do(Edit(Env, Good)),
            Run(1),
            Do(Upgrade),
            Run(rounds),
            Do(Edit(Sysctl, Sickens)),
            Run(6),
        ]);
    }
}

#[test]
fn a_new_worker_is_not_installed_with_a_setting_whose_record_the_store_lacks() {
    play(&[
        Do(Edit(Kubelet, Sickens)),
        Do(AddMachine),
        Inject(Stale(3, "store_record")),
        Run(4),
    ]);
}

#[test]
fn a_trial_does_not_pass_because_a_person_has_repaired_the_machine() {
    play(&[
        Do(Edit(Sysctl, Sickens)),
        Run(1),
        Do(Repair),
        Inject(Fails(3, "compare")),
        Run(1),
        Inject(Stale(3, "store_report")),
        Run(3),
    ]);
}

#[test]
fn a_machine_that_a_person_has_repaired_proves_nothing_for_a_batch() {
    play_with(
        Size::outside(1, 1),
        &[
            Do(Edit(Env, Sickens)),
            Run(1),
            Do(Deliver(1)),
            Run(6),
            Do(Edit(Sysctl, Sickens)),
            Run(1),
            Do(Repair),
            Inject(Fails(1, "compare")),
            Inject(Fails(1, "compare")),
            Inject(Fails(1, "compare")),
            Run(5),
            Do(Edit(Env, Absent)),
            First(&[Machine(1)]),
            Run(6),
        ],
    );
}

#[test]
fn a_trial_does_not_pass_on_one_failed_read_of_the_log() {
    play(&[
        Do(Edit(Kubelet, Unusable)),
        Inject(Stale(3, "store_record")),
        Run(2),
        Inject(Fails(3, "controller_log")),
        Run(3),
    ]);
}

#[test]
fn no_worker_stages_a_failed_change_while_the_only_control_plane_tries_another_one() {
    play_with(
        Size::inside(2),
        &[
            Do(Edit(Env, Sickens)),
            Run(1),
            Do(Deliver(0)),
            Run(8),
            // After this gap, the kubelet has not been down for long enough to skip the try.
            Inject(Fails(0, "visit")),
            Run(1),
            Do(Edit(Kubelet, Good)),
            Run(4),
        ],
    );
}

#[test]
fn a_new_leader_judges_an_old_change_before_it_installs_a_worker() {
    play_with(
        Size::inside(0),
        &[
            Do(Edit(Sysctl, Kills)),
            Run(20),
            Do(AddMachine),
            Do(Repair),
            First(&[Machine(1)]),
            Run(4),
        ],
    );
}

#[test]
fn an_accepted_try_does_not_release_what_its_machine_boots_afterwards() {
    play_with(
        Size::outside(1, 1),
        &[
            OnlyWorkers,
            Do(Edit(Link, Kills)),
            Run(8),
            Do(Edit(Env, Stalls)),
            Do(AddMachine),
            Run(2),
            Do(Accept),
            Do(Rolling(true)),
            Run(8),
        ],
    );
}

#[test]
fn a_failed_read_before_a_change_does_not_make_its_fault_look_older() {
    play(&[
        Do(Edit(Env, Sickens)),
        Inject(Fails(3, "visit")),
        Run(1),
        Inject(Fails(3, "store_report")),
        Run(1),
        Do(Deliver(3)),
        Run(6),
        Do(AddMachine),
        Run(1),
    ]);
}

#[test]
fn no_worker_is_installed_with_what_the_only_control_plane_tries() {
    play_with(
        Size::inside(0),
        &[
            Do(Edit(Kubelet, Sickens)),
            Run(1),
            Do(AddMachine),
            Run(12),
            // Talos has reverted the try.
            InVain(Repair),
        ],
    );
}

#[test]
fn the_only_control_plane_keeps_a_kubelet_setting_only_after_its_try() {
    let mut world = World::of_size(0, Size::inside(0));
    world.happen(Edit(Kubelet, Good));
    world.run(1);
    assert!(world.machines[0].rollback.is_some());
    world.run(4);
    assert_eq!(world.machines[0].saved, world.wanted(0));
}

#[test]
fn one_failed_read_of_the_log_does_not_confirm_a_kubelet_setting_that_talos_cannot_use() {
    let mut world = World::of_size(0, Size::inside(0));
    world.happen(Edit(Kubelet, Unusable));
    world.run(1);
    world.injected = vec![Fails(0, "controller_log"), Fails(0, "controller_log")];
    world.run(12);
    assert_eq!(world.injected, []);
    assert!(!world.machines[0].saved.harm());
}

#[test]
fn an_upgrade_that_waits_for_a_test_does_not_boot_the_change_after_its_revert() {
    let mut world = World::of_size(0, Size::outside(3, 0));
    world.fixed_order = Some(&[]);
    world.happen(Edit(Env, Sickens));
    world.run(1);
    world.happen(Upgrade);
    world.run(4);
    assert_eq!(world.broken(), [0]);
    world.happen(Edit(Env, Absent));
    world.happen(Repair);
    for _ in 0..30 {
        world.run(1);
        world.require(world.broken().is_empty(), "the reverted change was booted");
    }
    assert!(world.machines.iter().all(|machine| machine.is_upgraded));
}

#[test]
fn a_control_plane_that_cannot_stage_its_change_is_upgraded_without_it() {
    let mut world = World::of_size(0, Size::outside(3, 0));
    world.fixed_order = Some(&[]);
    world.happen(Edit(Env, Sickens));
    world.run(1);
    world.happen(Upgrade);
    while world.request(0).is_none() {
        world.work(vec![Operations]);
    }
    world.happen(Edit(Env, Good));
    // Another control plane does not run, so the first one may not stage the correction.
    world.machines[2].runs.0[Sysctl as usize] = Stalls;
    world.work(vec![Machine(2)]);
    world.run(12);
    assert!(world.machines[0].is_upgraded && !world.machines[0].runs.harm());
}

#[test]
fn a_trial_that_has_failed_proves_nothing_when_a_reboot_repairs_its_machine() {
    play(&[
        OnlyWorkers,
        Do(Edit(Sysctl, Unusable)),
        Run(6),
        Do(Edit(Env, Good)),
        Do(Edit(Sysctl, Sickens)),
        Do(Edit(Remedy, Good)),
        Do(Rolling(true)),
        Run(20),
        Do(Edit(Sysctl, Unusable)),
        Run(3),
    ]);
}

#[test]
fn what_a_machine_gets_right_after_its_repair_is_recorded() {
    // Talos restarts the failed controller after pauses of several lengths.
    for rounds in 1..6 {
        let mut world = World::of_size(0, Size::outside(1, 0));
        world.happen(Edit(Sysctl, Unusable));
        world.run(4);
        world.happen(Edit(Sysctl, Kills));
        world.happen(Edit(Kubelet, Unusable));
        world.run(3);
        world.happen(Edit(Sysctl, Absent));
        world.run(rounds);
        world.happen(Repair);
        world.run(3);
        let record = unproven_content(&world.machines[0].object).map(|change| change.paths());
        let has_kubelet = record
            .iter()
            .flatten()
            .any(|path| path.starts_with("machine.kubelet"));
        world.require(has_kubelet, "the setting has no record");
    }
}

#[test]
fn a_failed_read_of_the_operations_leaves_no_record_of_a_try() {
    let mut world = World::of_size(0, Size::outside(3, 0));
    world.fixed_order = Some(&[]);
    world.injected = vec![Fails(0, "live_operations")];
    world.happen(Edit(Link, Good));
    world.run(16);
    assert_eq!(world.injected, []);
    assert_eq!(world.machines[0].saved, world.patches);
}

#[test]
fn work_that_does_not_overlap_waits_for_no_test() {
    let mut world = World::new(0);
    for event in [
        Edit(Sysctl, Good),
        Upgrade,
        Rolling(true),
        Edit(Sysctl, Absent),
    ] {
        world.happen(event);
        for _ in 0..30 {
            world.run(1);
            let statuses = format!(
                "{:?} {:?}",
                world.objects().collect::<Vec<_>>(),
                world.operations
            );
            world.require(!statuses.contains("the same change"), "a needless wait");
        }
    }
    assert!(
        world
            .machines
            .iter()
            .all(|machine| machine.is_upgraded && machine.runs == world.patches)
    );

    world.happen(AddMachine);
    world.happen(AddMachine);
    world.run(1);
    assert!(world.machines.iter().all(|machine| machine.is_installed));
}

#[test]
#[should_panic(expected = "Repair has no effect")]
fn a_scenario_fails_if_an_event_has_no_effect() {
    play(&[Do(Repair)]);
}
