//! Tests what machines do with half of a commit [whole-commits], and after their folder was pruned [pruning-changes-nothing].
#![allow(clippy::large_stack_arrays, reason = "the tables have whole facts")]

use super::gate::{is_held, judged, lost};
use super::staged::{accepted_stage, pending};
use super::undone::{changed, undone};
use super::upkeep::{
    ENV, SYSCTL, at_delivery, joined, member, objects, outcome, reconciled, request_delivery, spec,
};
use super::*;
use crate::config::repeats;
use crate::git::pruned;
use crate::last_change::{has_deliverable_change, staged_hash};

const LEFT: Duration = Duration::from_secs(3);

fn during_edits(mut facts: Facts) -> Facts {
    facts.objects.edits_end_in = Some(LEFT);
    facts
}

fn first() -> Facts {
    facts(machine(1, "controlplane"), in_maintenance(1))
}

fn after_prune(mut facts: Facts, from_git: usize) -> Facts {
    let cluster = facts.cluster.as_mut().expect("a cluster");
    for count in [
        pruned::Count {
            from_git,
            all: 2,
            ..pruned::Count::default()
        },
        pruned::Count::default(),
    ] {
        let mut status = cluster.status.clone().unwrap_or_default();
        pruned::report(&mut status, cluster, count, pruned::Edits::Stopped, now());
        cluster.status = Some(status);
    }
    facts
}

#[test]
fn nothing_is_sent_before_the_edits_end() {
    for (what, facts) in [
        ("a change", member(joined("worker"), "", SYSCTL)),
        (
            "one for the next boot",
            at_delivery(&member(joined("worker"), "", ENV)),
        ),
        ("its revert", accepted_stage("")),
        ("a first configuration", first()),
    ] {
        assert!(!matches!(plan(&facts), Plan::Report(_)), "{what}");
        let report = reported(&during_edits(facts));
        assert_eq!(ready(&report.status).1, reason::CHANGE_PENDING, "{what}");
        assert_eq!(report.next, crate::Next::After(LEFT), "{what}");
    }
}

#[test]
fn an_unrelated_edit_changes_no_reason() {
    for facts in [
        member(joined("worker"), "", ""),
        member(pending(), "", ENV),
        at_delivery(&member(changed(ENV), "", ENV)),
        member(undone(SYSCTL), "", SYSCTL),
    ] {
        assert_eq!(outcome(&during_edits(facts.clone())), outcome(&facts));
    }
}

#[test]
fn the_rename_of_a_failed_patch_is_no_revert() {
    let without = member(undone(SYSCTL), "", "");
    assert!(is_held(&judged(during_edits(without.clone())), "", SYSCTL));
    assert!(!is_held(&judged(without), "", SYSCTL));
}

#[test]
fn the_rename_of_a_pending_patch_is_no_revert() {
    for machine in [pending(), changed(ENV)] {
        let mut without = member(machine, "", "");
        request_delivery(&mut without);
        let waiting = reconciled(&during_edits(without.clone()));
        assert!(has_deliverable_change(&waiting));
        assert_eq!(staged_hash(&waiting), staged_hash(&without.machine));
        assert!(!has_deliverable_change(&reconciled(&without)));
    }
}

#[test]
fn a_pruned_folder_takes_nothing_away_but_a_failed_change() {
    let both = format!("{SYSCTL}\n---\n{ENV}");
    let no_quota = "machine: {features: {diskQuotaSupport: false}}";
    for (what, facts, waits) in [
        ("a removal", member(joined("worker"), SYSCTL, ""), true),
        (
            "a return to the default",
            member(joined("worker"), no_quota, ""),
            true,
        ),
        ("a first configuration", first(), true),
        ("an addition", member(joined("worker"), "", SYSCTL), false),
        (
            "the revert of a failed change",
            member(lost(SYSCTL), SYSCTL, ""),
            false,
        ),
        ("that and more", member(lost(SYSCTL), &both, ""), true),
    ] {
        let facts = at_delivery(&facts);
        let by_kubectl = plan(&after_prune(facts.clone(), 0));
        assert_eq!(
            matches!(by_kubectl, Plan::Report(_)),
            waits,
            "{what}, with kubectl"
        );
        let mut facts = after_prune(facts, 2);
        assert_eq!(matches!(plan(&facts), Plan::Report(_)), waits, "{what}");
        if waits {
            spec(&mut facts).accept =
                vec![reported(&facts).status.awaiting_acceptance[0].acceptance()];
            // A machine that has just recovered must stay healthy before it stages a change.
            if let Some(health) = &mut facts.machine.status.get_or_insert_default().health {
                health.state = ichor_crds::HealthState::Healthy;
                health.since.0 -= SETTINGS.settle;
            }
            assert!(!matches!(plan(&facts), Plan::Report(_)), "{what}, accepted");
        }
    }
}

#[test]
fn equal_patches_wait_only_if_they_newly_repeat_items() {
    let files = "machine: {files: [{op: create, path: /var/a}]}";
    for (what, text, runs_both, waits) in [
        ("a list", files, false, true),
        ("no list", SYSCTL, false, false),
        ("as before", files, true, false),
    ] {
        let once = objects(&joined("worker"), text);
        let mut twice = once.clone();
        let mut copy = once.patches[0].clone();
        copy.metadata.name = Some("renamed".to_owned());
        copy.spec.patch = format!("# A copy.\r\n{text}\r\n");
        twice.patches.push(copy);
        let runs = if runs_both { &twice } else { &once }
            .render(None, &secrets())
            .expect("a render");
        let result = repeats::check(&twice, Some(&runs), &secrets());
        assert_eq!(
            result.is_err_and(|why| why.contains("and renamed are equal")),
            waits,
            "{what}"
        );
    }
}
