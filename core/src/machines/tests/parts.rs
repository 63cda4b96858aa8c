//! Tests that each unchanged part of a failed change stays held [one-gate].

use super::gate::{is_held, judged, lost, sick, silent};
use super::undone::{changed, sent};
use super::upkeep::{ENV, SYSCTL, joined, member, objects, outcome};
use super::*;
use crate::config::content::patches_of_change;
use crate::last_change::ChangeState;
use crate::last_change::unproven_content;
use ichor_crds::conditions::CHANGE_FAILED;

fn with_label(patch: &str, value: &str) -> String {
    format!("{patch}\n---\nmachine: {{nodeLabels: {{zone: {value}}}}}")
}

#[test]
fn a_dead_machine_holds_every_part_that_its_objects_still_have() {
    for (wanted, want) in [
        (with_label(SYSCTL, "b"), true),
        (SYSCTL.to_owned(), true),
        (with_label("", "a"), true),
        (with_label(&SYSCTL.replace('1', "2"), "b"), false),
        (String::new(), false),
    ] {
        let failed = judged(silent(lost(&with_label(SYSCTL, "a")), Some(&wanted)));
        assert_eq!(is_held(&failed, "", &wanted), want, "{wanted}");
        assert!(
            !is_held(&failed, &with_label(SYSCTL, "a"), &wanted),
            "a machine that runs it: {wanted}"
        );
    }
}

#[test]
fn a_sick_machine_gets_every_edit_and_holds_the_rest_until_it_is_healthy() {
    let commit = with_label(SYSCTL, "a");
    let rest = with_label("", "a");
    let mut facts = sick(
        judged(sick(changed(&commit), &commit, &commit)),
        &commit,
        &rest,
    );
    let plan = sent(&facts);
    for status in [plan.announced, Some(plan.report.status)] {
        facts.machine.status = status;
        assert!(is_held(&facts.machine, "", &rest));
    }
    assert!(!is_held(
        &judged(member(facts.machine, &rest, &rest)),
        "",
        &rest
    ));
}

#[test]
fn an_undone_change_is_sent_again_only_after_an_edit_of_what_was_undone() {
    for (runs, wanted, is_sent) in [
        (with_label("", "a"), with_label(SYSCTL, "b"), false),
        (
            with_label("", "a"),
            with_label(&SYSCTL.replace('1', "2"), "a"),
            true,
        ),
        (String::new(), with_label("", "a"), true),
    ] {
        let facts = member(changed(&with_label(SYSCTL, "a")), &runs, &wanted);
        assert_eq!(
            outcome(&facts).1 != reason::CHANGE_UNDONE,
            is_sent,
            "{wanted}"
        );
    }
}

#[test]
fn a_held_machine_withdraws_its_stage_and_the_record_of_all_its_parts() {
    let commit = with_label(ENV, "a");
    let rest = with_label("", "a");
    for (wanted, stays_pending) in [(&commit, true), (&rest, false)] {
        let mut facts = member(changed(&commit), "", wanted);
        facts.others.unsettled = vec![stored(lost(&rest))];
        let Plan::Withdraw(plan) = plan(&facts) else {
            panic!("the stage stays");
        };
        let status = plan.report.status;
        assert_eq!(status.reboot.is_some(), stays_pending, "{wanted}");
        assert_eq!((status.staged, status.unproven_change), (None, None));
    }
}

#[test]
fn a_part_that_returns_is_held_unless_an_earlier_release_has_released_it() {
    for is_earlier in [false, true] {
        let mut machine = judged(silent(lost(&with_label(SYSCTL, "a")), Some("")));
        if is_earlier {
            machine.status.get_or_insert_default().failed_change =
                Some(Box::new(ichor_crds::Verdict::CorrectedInPart.into()));
        }
        for _ in 0..2 {
            machine = judged(silent(machine, Some(SYSCTL)));
            assert_eq!(ChangeState::of(&machine).failure().is_none(), is_earlier);
        }
    }
}

#[test]
fn only_the_patch_with_the_failed_part_is_named_and_fails() {
    let mut facts = silent(lost(&with_label(SYSCTL, "a")), Some(SYSCTL));
    let mut all = objects(&facts.machine, "machine: {sysctls: {vm.y: '1'}}");
    let mut inotify = all.patches[0].clone();
    inotify.metadata.name = Some("inotify".to_owned());
    SYSCTL.clone_into(&mut inotify.spec.patch);
    all.patches.push(inotify);
    let change = unproven_content(&facts.machine).expect("a change");
    facts.objects.failed_patches = Fetched::Found(Vec::from_iter(
        patches_of_change(&all, &secrets(), &change).expect("a render"),
    ));
    let failed = stored(judged(facts));
    let mut held = member(joined("worker"), "", SYSCTL);
    held.others.unsettled = vec![failed.clone()];
    let status = reported(&held).status;
    assert!(
        ready(&status)
            .2
            .starts_with("a change of machine.sysctls in patch inotify has failed"),
        "{status:?}"
    );
    assert_eq!(status.awaiting_acceptance[0].setting, "tryAgain");
    let seen = [patches::Seen {
        machine: failed,
        verified: None,
    }];
    let reasons = all.patches.iter().map(|patch| {
        patches::report(patch, Some(&cluster()), &seen, now())
            .conditions
            .remove(0)
            .reason
    });
    assert_eq!(reasons.collect::<Vec<_>>(), ["Waiting", CHANGE_FAILED]);
}

#[test]
fn a_bad_correction_under_another_key_is_held_too() {
    let commit = with_label(SYSCTL, "a");
    let renamed = SYSCTL.replace("vm.", "vn.");
    let wanted = with_label(&renamed, "a");
    let mut facts = sick(
        judged(sick(changed(&commit), &commit, &commit)),
        &commit,
        &wanted,
    );
    facts.machine.status = Some(sent(&facts).report.status);
    assert!(is_held(
        &judged(silent(
            judged(sick(facts.machine, &wanted, &wanted)),
            Some(&renamed)
        )),
        "",
        &renamed
    ));
}
