//! Tests that each transition of a change is reached and documented.

use super::gate::{judged, lost, sick, silent};
use super::tries::BLOCK;
use super::undone::{changed, sent, undone};
use super::upkeep::{ENV, SYSCTL, at_delivery, joined, member, reconciled, spec, upkeep};
use super::*;
use crate::last_change::{ChangeState, Failure, LastChange};
use crate::machines::change::verdict::judged_state;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fmt::Debug;

const OTHER_VALUE: &str = "machine: {sysctls: {vm.x: \"2\"}}";
const WITH_LABEL: &str = "machine: {sysctls: {vm.x: \"1\"}, nodeLabels: {a: b}}";

thread_local! {
    static TAKEN: RefCell<BTreeSet<String>> = RefCell::default();
}

/// Notes a transition whose record goes into a status.
pub(in crate::machines) fn note(transition: impl Debug) {
    TAKEN.with_borrow_mut(|taken| taken.insert(format!("{transition:?}")));
}

/// Requires that the status decodes to the state that `judge` has decided. This runs after each
/// reading in all tests, including the simulation.
pub(in crate::machines) fn check_stored(
    judged: ChangeState,
    status: &ichor_crds::TalosMachineStatus,
) {
    let stored = LastChange::in_status(status);
    // The one known difference: a change has no verdict beside the record of a failed try. `judge`
    // sees it as arrived, or as staged by an earlier release, but the status decodes as undone, and so
    // holds the other machines.
    let is_beside_failed_try = matches!(judged, ChangeState::Staged | ChangeState::Settling)
        && stored.tried.is_some()
        && stored.state() == ChangeState::Failed(Failure::Undone);
    if !is_beside_failed_try {
        assert_eq!(
            stored.state(),
            judged,
            "the stored state is not the judged one"
        );
    }
}

/// Returns the transitions of this thread since the last call.
pub(super) fn take() -> BTreeSet<String> {
    TAKEN.take()
}

/// Returns the variants of both enums, in the order of the source.
pub(super) fn in_code() -> Vec<&'static str> {
    [
        variants(include_str!("../change/judge.rs"), "ReadTransition"),
        variants(include_str!("../change/send.rs"), "SendTransition"),
    ]
    .concat()
}

/// Returns the variants of the enum with this name.
pub(in crate::machines) fn variants(source: &'static str, name: &str) -> Vec<&'static str> {
    let (_, body) = source
        .split_once(&format!("enum {name} {{"))
        .expect("the enum");
    body.lines()
        .take_while(|line| *line != "}")
        .filter(|line| !line.contains("///"))
        .filter_map(|line| line.trim().strip_suffix(','))
        .collect()
}

/// Returns the first and the last cell of each row under a heading of the page about changes.
pub(in crate::machines) fn documented(heading: &str) -> Vec<(&'static str, &'static str)> {
    let page = include_str!("../../../../docs/development/changes.md");
    let (_, section) = page.split_once(heading).expect("the heading");
    section
        .lines()
        .take_while(|line| !line.starts_with("## "))
        .filter_map(|line| {
            let (name, rest) = line.strip_prefix("| `")?.split_once('`')?;
            Some((name, rest.strip_suffix(" |")?.rsplit_once("| ")?.1))
        })
        .collect()
}

#[test]
fn the_page_about_changes_lists_the_transitions_of_the_code() {
    let listed: Vec<_> = documented("## The transitions")
        .iter()
        .map(|row| row.0)
        .collect();
    assert_eq!(listed, in_code());
}

fn watched(mut facts: Facts) -> Facts {
    facts.trial = Trial::Watched(SETTINGS.watch);
    facts
}

fn with_lost_call() -> Facts {
    let mut facts = member(joined("worker"), "", SYSCTL);
    facts.machine.status = sent(&facts).announced;
    facts
}

fn with_try_again() -> Facts {
    let mut held = member(joined("worker"), "", SYSCTL);
    held.others.unsettled = vec![stored(lost(SYSCTL))];
    let mut facts = silent(lost(SYSCTL), None);
    spec(&mut facts).accept = vec![reported(&held).status.awaiting_acceptance[0].acceptance()];
    facts
}

/// A worker whose staged change has failed elsewhere, and whose objects have an edit that is held.
fn with_failed_staged_change() -> Facts {
    let both = "machine: {env: {A: b, C: d}}";
    let mut facts = member(changed(both), "", ENV);
    upkeep(&mut facts).staged = crate::last_change::staged_hash(&facts.machine).map(str::to_owned);
    facts.others.unsettled = vec![stored(undone(both))];
    facts
}

fn with_dropped_change() -> Facts {
    let mut facts = with_failed_staged_change();
    let configuration = running(&mut facts).configuration.get_or_insert_default();
    upkeep(&mut facts).staged = Some(configuration.hash.clone());
    facts
}

/// Returns a case for each state to which a transition can lead.
fn cases() -> Vec<(&'static str, Facts)> {
    let unhealthy = || judged(sick(changed(SYSCTL), SYSCTL, SYSCTL));
    let beside_other_value =
        |patch: &str| sick(unhealthy(), SYSCTL, &format!("{OTHER_VALUE}\n---\n{patch}"));
    let mut confirmed = changed(BLOCK);
    confirmed.status.get_or_insert_default().network_try = None;
    vec![
        ("Unchanged", member(joined("worker"), "", "")),
        ("Proven", member(changed(SYSCTL), SYSCTL, SYSCTL)),
        ("Wiped", facts(changed(SYSCTL), in_maintenance(1))),
        ("Dropped", with_dropped_change()),
        ("AwaitsBoot", at_delivery(&member(changed(ENV), "", ENV))),
        ("NotArrived", with_lost_call()),
        ("Arrived", watched(member(changed(SYSCTL), SYSCTL, SYSCTL))),
        ("Undone", member(changed(SYSCTL), "", SYSCTL)),
        ("Unhealthy", sick(changed(SYSCTL), SYSCTL, SYSCTL)),
        ("Lost", silent(changed(SYSCTL), None)),
        ("Corrected", silent(lost(SYSCTL), Some(""))),
        ("Accepted", with_try_again()),
        ("New", member(joined("worker"), "", SYSCTL)),
        ("New", member(joined("worker"), "", BLOCK)),
        ("New", at_delivery(&member(joined("worker"), "", ENV))),
        ("Revert", watched(member(confirmed, BLOCK, ""))),
        ("Revert", watched(member(changed(SYSCTL), SYSCTL, ""))),
        (
            "InRecovery",
            watched(member(lost(SYSCTL), SYSCTL, WITH_LABEL)),
        ),
        ("BesideFailure", sick(unhealthy(), SYSCTL, WITH_LABEL)),
        ("Correction", sick(unhealthy(), SYSCTL, OTHER_VALUE)),
        ("Correction", beside_other_value(BLOCK)),
        ("Correction", beside_other_value(ENV)),
        ("RevertOfFailure", sick(unhealthy(), SYSCTL, "")),
        ("Withdrawal", with_failed_staged_change()),
    ]
}

#[test]
fn each_transition_leads_to_the_states_that_the_page_lists() {
    let cases = cases();
    for (transition, listed) in documented("## The transitions") {
        let mut reached = BTreeSet::new();
        for (_, facts) in cases.iter().filter(|case| case.0 == transition) {
            take();
            let mut state = ChangeState::of(&reconciled(facts));
            let taken = take();
            assert!(taken.contains(transition), "{transition}: {taken:?}");
            // A call may follow the reading, so the stored state can be a later one.
            if variants(include_str!("../change/judge.rs"), "ReadTransition").contains(&transition)
            {
                state = judged_state(facts, &SETTINGS);
            }
            reached.insert(match state {
                _ if listed == "as before" && state == ChangeState::of(&facts.machine) => listed,
                _ if listed == "as judged" && state == judged_state(facts, &SETTINGS) => listed,
                ChangeState::Settled => "Settled",
                ChangeState::Unanswered => "Unanswered",
                ChangeState::Trying => "Trying",
                ChangeState::Staged => "Staged",
                ChangeState::Settling => "Settling",
                ChangeState::Failed(_) => "Failed",
                ChangeState::Released(_) => "Released",
            });
        }
        let listed: BTreeSet<_> = listed
            .split(", ")
            .flat_map(|states| states.split(" or "))
            .collect();
        assert_eq!(reached, listed, "{transition}");
    }
}

/// A Pod of release 0.11.0 may lead once more during an upgrade.
#[test]
fn no_hold_lifts_if_release_0_11_0_writes_over_a_status() {
    let mut holds = 0;
    for (name, facts) in cases() {
        let reconciled = reconciled(&facts);
        for machine in [facts.machine, reconciled] {
            if machine.status.is_none() {
                continue;
            }
            let again = crate::earlier::tests::overwritten(&machine);
            let [before, after] = [&machine, &again].map(LastChange::of);
            assert_eq!(after.record.failed, before.record.failed, "{name}");
            assert_eq!(after.state(), before.state(), "{name}");
            holds += usize::from(before.state().failure().is_some());
        }
    }
    assert!(holds > 5, "{holds}");
}
