//! Scenarios that random schedules have found. Each one breaks a requirement of the world if the
//! rule in its name is missing.

use super::events::Event::{
    Accept, AddMachine, BlockDrain, Commit, Deliver, Edit, HideBoot, Pause, PowerOff, Reboot,
    RebootByIchor, Remove, Repair, Rolling, Stage, Upgrade,
};
use super::patches::Setting::{Env, Kubelet, Label, Link, Name, Sysctl};
use super::patches::Value::{Absent, Good, Kills, Sickens, Stalls, Unusable};
use super::recovery::STUCK;
use super::scenario::Fault::{
    EditInSecret, Fails, KilledBeforeCall, MoreEdits, NoResponse, OldSources, Stale,
};
use super::scenario::Step::{Do, First, Inject, OnlyWorkers, Run};
use super::scenario::{play, play_unless_inherited};
use super::schedule::Work::{Machine, Operations};
use super::world::World;
use crate::common::accessors::waiting_reason;
use ichor_crds::conditions::reclaim::UNREACHABLE;

#[test]
fn the_fault_of_a_try_that_locked_ichor_out_does_not_hide_that_of_the_next() {
    play(&[
        Do(Edit(Link, Kills)),
        First(&[Machine(4)]),
        Do(Edit(Sysctl, Unusable)),
        Run(1),
        Do(Remove),
        Run(5),
        Do(Edit(Link, Good)),
        Run(3),
        Inject(MoreEdits(3)),
        Run(3),
    ]);
}

#[test]
fn a_machine_that_misses_its_second_reboot_keeps_its_change_from_the_next() {
    play(&[
        OnlyWorkers,
        Do(Rolling(true)),
        Do(Edit(Env, Kills)),
        Run(1),
        Do(Edit(Sysctl, Unusable)),
        Run(1),
        Do(Edit(Env, Stalls)),
        Run(2),
        Do(Edit(Env, Sickens)),
        First(&[Operations]),
        Run(1),
        Do(Commit(Sysctl, Unusable)),
        Inject(OldSources(3)),
        Run(10),
    ]);
}

#[test]
fn a_bad_setting_that_returns_before_its_revert_is_proven_stays_held() {
    play(&[
        Do(Commit(Sysctl, Unusable)),
        Run(4),
        Do(Edit(Sysctl, Absent)),
        Run(1),
        Do(Edit(Sysctl, Unusable)),
        Run(3),
        Do(Edit(Env, Kills)),
        Run(1),
        Do(Repair),
        Run(3),
    ]);
}

#[test]
fn an_edit_that_looks_undone_does_not_release_what_the_broken_machine_still_runs() {
    play(&[
        Do(Edit(Env, Stalls)),
        Do(Commit(Sysctl, Unusable)),
        Run(1),
        Do(Deliver(3)),
        Run(7),
        Do(Commit(Sysctl, Good)),
        Inject(NoResponse(3)),
        Run(1),
        Do(Pause(true)),
        Do(Edit(Label, Good)),
        Run(1),
        Do(Commit(Sysctl, Absent)),
        Do(Pause(false)),
        Do(HideBoot(3)),
        Run(3),
    ]);
}

#[test]
fn a_staged_edit_that_kills_the_failed_machine_reaches_no_other() {
    play(&[
        Do(Rolling(true)),
        Do(Edit(Label, Good)),
        Run(1),
        Do(Edit(Env, Stalls)),
        Run(8),
        Do(Edit(Env, Kills)),
        Run(1),
        Do(Repair),
        Run(8),
    ]);
}

#[test]
fn a_machine_that_has_recovered_holds_nothing_while_it_waits_for_a_reboot() {
    play(&[
        Do(BlockDrain(4)),
        Do(Commit(Sysctl, Good)),
        Do(PowerOff(4)),
        Run(2),
        Do(Commit(Env, Kills)),
        Do(Reboot(4)),
        Do(Edit(Env, Good)),
    ]);
}

#[test]
fn an_older_change_is_not_blamed_for_what_a_recovering_machine_boots() {
    play(&[
        Do(Rolling(true)),
        Do(Edit(Label, Good)),
        Run(1),
        Do(Edit(Env, Stalls)),
        Run(8),
        Do(Edit(Env, Absent)),
        Run(2),
        Do(Edit(Env, Sickens)),
        Run(8),
    ]);
}

#[test]
fn what_a_lost_machine_boots_right_after_its_repair_stays_held() {
    play(&[
        Do(Rolling(true)),
        Do(Commit(Env, Kills)),
        Run(7),
        Do(Edit(Env, Sickens)),
        Run(3),
        Do(Edit(Name, Sickens)),
        Run(1),
        Do(Repair),
        Run(9),
        Do(Edit(Env, Good)),
        Run(1),
    ]);
}

#[test]
fn a_dropped_change_does_not_look_undone_if_the_report_is_lost() {
    play(&[
        Do(Commit(Env, Sickens)),
        Run(1),
        Do(Deliver(3)),
        Do(Repair),
        Run(2),
        Do(Edit(Env, Absent)),
        Inject(Fails(0, "store_report")),
        Do(Upgrade),
        Run(5),
    ]);
}

#[test]
fn the_reboot_policy_leaves_a_machine_that_waits_for_a_stuck_control_plane() {
    play(&[
        Do(Edit(Env, Stalls)),
        Run(1),
        Do(Stage),
        Run(1),
        Do(Reboot(1)),
        Do(Edit(Env, Sickens)),
        Do(Rolling(true)),
        Run(14),
        Do(Edit(Env, Good)),
    ]);
}

#[test]
fn the_reboot_policy_leaves_a_failed_worker_that_is_powered_off() {
    play_unless_inherited(
        STUCK,
        &[
            OnlyWorkers,
            Do(Rolling(true)),
            Do(Edit(Env, Sickens)),
            Run(9),
            Do(Edit(Env, Kills)),
            First(&[Operations, Operations, Operations]),
            Run(1),
            Do(PowerOff(3)),
            First(&[]),
            Do(Edit(Env, Good)),
        ],
    );
}

#[test]
fn two_broken_control_planes_boot_their_revert_while_etcd_works() {
    play_unless_inherited(
        STUCK,
        &[
            Do(Edit(Env, Sickens)),
            Run(1),
            Do(Stage),
            Run(1),
            Do(Reboot(0)),
            Do(Edit(Sysctl, Unusable)),
            Do(Reboot(2)),
            Run(9),
            Inject(Fails(0, "controller_log")),
            Run(2),
        ],
    );
}

#[test]
fn an_accepted_try_that_cannot_be_repeated_holds_no_new_machine() {
    play_unless_inherited(
        STUCK,
        &[
            Do(Edit(Link, Good)),
            Run(2),
            Inject(KilledBeforeCall(0)),
            Run(14),
            Do(Edit(Env, Kills)),
            Run(1),
            Do(Deliver(1)),
            Do(AddMachine),
            Run(1),
        ],
    );
}

#[test]
fn a_confirmed_try_does_not_make_a_sick_machine_look_ready() {
    play(&[
        Do(Rolling(true)),
        Do(Edit(Link, Good)),
        First(&[Machine(4)]),
        Run(2),
        First(&[Operations, Machine(4)]),
        Run(1),
        Do(Edit(Env, Sickens)),
        Run(3),
        Inject(EditInSecret),
        Do(Edit(Link, Absent)),
        Run(1),
        Inject(Stale(4, "store_report")),
        Run(6),
    ]);
}

#[test]
fn a_worker_goes_first_after_a_failed_try_has_held_it() {
    play(&[
        Do(Edit(Env, Stalls)),
        Run(1),
        Do(Deliver(0)),
        Do(Rolling(true)),
        Run(1),
        Do(Edit(Link, Kills)),
        Run(1),
        Do(Repair),
        Run(1),
        Do(Edit(Env, Absent)),
        Run(2),
        Do(PowerOff(3)),
        Run(2),
        First(&[Machine(4)]),
        Run(3),
        Do(Edit(Link, Good)),
        Run(1),
    ]);
}

#[test]
fn no_machine_stages_what_a_repaired_machine_is_trying_again() {
    play(&[
        Do(Rolling(true)),
        Do(Edit(Env, Sickens)),
        Do(Edit(Sysctl, Kills)),
        Run(8),
        Do(Edit(Env, Absent)),
        Run(3),
        Do(Repair),
        Run(1),
        Do(Edit(Env, Stalls)),
        Run(1),
    ]);
}

#[test]
fn an_older_staged_change_does_not_hide_that_a_try_was_undone() {
    play(&[
        Do(Edit(Env, Sickens)),
        Run(1),
        Do(Edit(Link, Kills)),
        Do(Edit(Env, Absent)),
        Run(1),
        Do(Edit(Env, Sickens)),
        Run(4),
        Do(PowerOff(3)),
        Do(Edit(Link, Good)),
    ]);
}

#[test]
fn a_stage_after_a_repair_by_hand_claims_all_of_its_parts() {
    for rounds_before_repair in 0..4 {
        play(&[
            Do(Rolling(true)),
            First(&[Machine(4)]),
            Do(Edit(Kubelet, Unusable)),
            Run(8 + rounds_before_repair),
            Do(Edit(Env, Kills)),
            Do(Edit(Kubelet, Absent)),
            Do(Repair),
            Run(8),
        ]);
    }
}

#[test]
fn a_failed_part_stays_held_when_it_replaces_its_staged_correction() {
    play(&[
        Do(Edit(Env, Sickens)),
        Run(2),
        Do(Deliver(3)),
        Run(6),
        Do(Edit(Env, Kills)),
        Run(2),
        Do(Edit(Env, Sickens)),
        Run(3),
        Do(Rolling(true)),
        Run(8),
    ]);
}

#[test]
fn the_verdict_on_an_earlier_attempt_does_not_end_the_trial_of_the_next() {
    play(&[
        Do(Edit(Label, Good)),
        Run(1),
        Do(Commit(Sysctl, Unusable)),
        Inject(KilledBeforeCall(3)),
        Run(1),
        Inject(Fails(3, "visit")),
        Inject(Stale(3, "store_record")),
        Run(6),
    ]);
}

#[test]
fn a_repaired_machine_does_not_get_what_has_failed_on_another() {
    play(&[
        Do(Edit(Name, Sickens)),
        First(&[Machine(4)]),
        Do(AddMachine),
        Run(2),
        Do(Edit(Sysctl, Unusable)),
        Inject(OldSources(4)),
        Run(3),
        Do(Edit(Sysctl, Kills)),
        Do(Repair),
        Run(1),
    ]);
}

#[test]
fn a_machine_that_is_repaired_before_its_reboot_does_not_stage_what_has_failed_on_another() {
    play(&[
        Do(Edit(Name, Sickens)),
        First(&[Machine(4)]),
        Do(AddMachine),
        Run(3),
        Do(Edit(Sysctl, Unusable)),
        Inject(OldSources(4)),
        Run(7),
        Do(Edit(Env, Stalls)),
        Run(3),
        Do(Edit(Sysctl, Kills)),
        Run(3),
        Do(Repair),
        Run(1),
    ]);
}

#[test]
fn a_failed_read_does_not_make_a_staged_failure_safe_to_boot() {
    play(&[
        Do(Rolling(true)),
        Do(Edit(Env, Stalls)),
        First(&[Machine(4), Operations, Operations]),
        Run(1),
        First(&[Machine(0), Operations, Operations]),
        Run(2),
        Do(Upgrade),
        Run(6),
        Inject(Fails(0, "compare")),
        Inject(Stale(0, "store_report")),
        Run(2),
        Inject(Fails(0, "next_configuration")),
        Inject(Fails(0, "next_configuration")),
        Run(3),
    ]);
}

#[test]
fn a_begun_upgrade_does_not_boot_a_change_that_has_failed_meanwhile() {
    play(&[
        Do(Edit(Env, Kills)),
        Run(2),
        Do(Upgrade),
        Run(2),
        Run(14),
        Do(Repair),
        Run(6),
    ]);
}

#[test]
fn no_machine_stages_a_booted_change_whose_verdict_is_late() {
    play(&[
        Do(Edit(Env, Sickens)),
        Run(1),
        Do(Deliver(0)),
        Run(2),
        Inject(Fails(0, "store_report")),
        Inject(Fails(0, "store_report")),
        Inject(Fails(0, "store_report")),
        Run(3),
        Do(Edit(Label, Good)),
        First(&[Machine(3)]),
        Run(1),
    ]);
}

#[test]
fn a_retried_change_stays_held_if_its_first_call_is_lost() {
    play(&[
        Do(Edit(Env, Stalls)),
        Do(Commit(Sysctl, Unusable)),
        Run(1),
        Do(Deliver(3)),
        Run(7),
        Do(Edit(Env, Absent)),
        Run(1),
        Do(Repair),
        Inject(KilledBeforeCall(3)),
        Run(2),
        Do(Edit(Env, Kills)),
        First(&[Machine(4)]),
        Run(1),
    ]);
}

#[test]
fn the_reboot_policy_awaits_the_verdict_on_what_an_upgrade_has_booted() {
    for value in [Sickens, Kills] {
        play(&[
            Do(Edit(Env, value)),
            Run(1),
            Do(Upgrade),
            Run(2),
            Do(Rolling(true)),
            First(&[Operations, Operations, Operations]),
            Run(6),
            Inject(Fails(0, "store_report")),
            Run(4),
        ]);
    }
}

#[test]
fn an_accepted_try_of_a_broken_machine_that_cannot_be_repeated_holds_no_worker() {
    play_unless_inherited(
        STUCK,
        &[
            Do(Edit(Env, Sickens)),
            Run(1),
            Do(Stage),
            Run(1),
            Do(Reboot(0)),
            Do(Reboot(1)),
            Run(5),
            Do(Edit(Link, Good)),
            Inject(KilledBeforeCall(0)),
            Run(8),
            Do(Edit(Env, Kills)),
            Run(3),
            Do(Reboot(1)),
            Run(5),
        ],
    );
}

#[test]
fn a_setting_that_a_sick_machine_runs_does_not_hold_the_reboot_into_its_revert() {
    play(&[
        OnlyWorkers,
        Do(PowerOff(4)),
        Do(Edit(Env, Sickens)),
        Do(AddMachine),
        Run(5),
        Do(Edit(Sysctl, Good)),
        Run(5),
        Do(Edit(Env, Kills)),
        Run(1),
        Do(Rolling(true)),
        Run(10),
    ]);
}

#[test]
fn a_worker_goes_first_with_the_edit_of_the_failed_try_of_a_control_plane() {
    play(&[
        Do(Rolling(true)),
        Do(Edit(Env, Stalls)),
        Run(3),
        Do(Edit(Link, Kills)),
        Run(7),
        Do(Edit(Env, Absent)),
        Run(2),
        Do(Repair),
        Run(8),
        Do(Edit(Sysctl, Good)),
        Do(Edit(Link, Good)),
        First(&[Machine(1), Machine(2), Machine(3), Machine(4)]),
        Run(2),
    ]);
}

#[test]
fn one_failed_read_does_not_let_a_repaired_machine_get_what_has_failed_on_another() {
    play(&[
        Do(PowerOff(3)),
        Do(Commit(Sysctl, Unusable)),
        Run(2),
        Do(Repair),
        Run(5),
        Do(Commit(Sysctl, Sickens)),
        Run(8),
        Inject(Fails(4, "controller_log")),
        Run(1),
    ]);
}

#[test]
fn a_rollout_does_not_boot_a_setting_whose_trial_is_failing() {
    play(&[
        OnlyWorkers,
        Do(Rolling(true)),
        Do(Edit(Name, Sickens)),
        Run(2),
        Inject(Fails(3, "store_report")),
        Inject(Fails(3, "store_report")),
        Run(2),
        Do(Commit(Env, Good)),
        Inject(Fails(3, "store_record")),
        First(&[Machine(4), Operations, Operations]),
        Run(1),
        First(&[Operations, Operations, Operations]),
        Run(3),
    ]);
}

#[test]
fn the_reboot_policy_leaves_a_worker_that_is_powered_off_before_its_verdict() {
    play_unless_inherited(
        STUCK,
        &[
            OnlyWorkers,
            Do(Rolling(true)),
            Do(Edit(Env, Sickens)),
            Run(7),
            Do(Edit(Link, Good)),
            Run(3),
            Do(PowerOff(3)),
            Do(Edit(Link, Absent)),
            Do(Edit(Env, Good)),
        ],
    );
}

#[test]
fn an_edit_during_a_trial_does_not_hide_an_unread_fault() {
    play(&[
        Do(Commit(Sysctl, Unusable)),
        Run(1),
        Do(Edit(Label, Absent)),
        Inject(Fails(3, "are_sources_current")),
        Run(1),
        Inject(Fails(3, "controller_log")),
        Run(1),
        First(&[Machine(4)]),
        Run(8),
    ]);
}

#[test]
fn the_failed_try_of_a_worker_that_is_off_with_a_staged_change_holds_no_new_machine() {
    play(&[
        Do(Edit(Link, Kills)),
        Run(8),
        Do(Edit(Env, Good)),
        Run(1),
        Do(Accept),
        Run(1),
        Do(PowerOff(3)),
        Do(AddMachine),
    ]);
}

#[test]
fn a_worker_that_is_powered_off_while_sick_with_its_change_gets_a_verdict() {
    for value in [Sickens, Stalls] {
        play(&[
            Do(Edit(Env, value)),
            Run(3),
            Do(Deliver(3)),
            Do(PowerOff(3)),
            Run(8),
            Do(AddMachine),
            Run(2),
        ]);
    }
}

#[test]
fn the_failed_try_of_a_revert_can_be_accepted_while_its_machine_is_off() {
    play(&[
        Do(Edit(Link, Good)),
        Run(2),
        Do(Edit(Link, Absent)),
        Run(1),
        Do(PowerOff(3)),
        Do(AddMachine),
    ]);
}

#[test]
fn a_part_that_a_try_has_reverted_on_a_broken_machine_is_not_undone_when_it_returns() {
    play(&[
        Do(Commit(Sysctl, Sickens)),
        Run(8),
        Do(Edit(Label, Absent)),
        Do(Edit(Link, Good)),
        Run(1),
        Do(Edit(Label, Good)),
        Run(3),
    ]);
}

#[test]
fn a_change_is_not_staged_on_a_record_that_only_the_store_still_has() {
    play(&[
        Do(Edit(Env, Good)),
        Run(1),
        Do(RebootByIchor(3)),
        Run(1),
        Inject(Fails(3, "send")),
        Inject(Stale(3, "store_report")),
        Run(3),
    ]);
}

#[test]
fn a_reboot_that_waits_for_a_dead_machine_does_not_keep_the_stages_of_the_others() {
    let mut world = World::new(0);
    for event in [Edit(Env, Kills), Stage] {
        world.happen(event);
        world.run(3);
    }
    assert!(world.machines.iter().all(|machine| machine.saved.kill()));
    world.happen(Reboot(3));
    world.happen(RebootByIchor(3));
    world.run(10);
    assert_eq!(waiting_reason(&world.operations[0]), Some(UNREACHABLE));
    world.check_disks_at_rest();
}

#[test]
fn a_fault_that_a_silent_boot_has_hidden_fails_the_part_that_is_sent_again() {
    play(&[
        Do(Edit(Env, Kills)),
        Do(Edit(Sysctl, Unusable)),
        Run(3),
        Do(Deliver(3)),
        Run(10),
        Do(Edit(Env, Absent)),
        Run(3),
        Do(Repair),
        Run(20),
    ]);
}

#[test]
fn an_accepted_change_fails_again_if_it_returns_after_a_repair_by_hand() {
    let mut world = World::new(0);
    world.happen(Edit(Sysctl, Unusable));
    world.run(8);
    let broken = world.broken();
    world.happen(Accept);
    world.run(1);
    world.repair(broken[0]);
    world.run(20);
    assert_eq!(world.broken().len(), 1);
}
