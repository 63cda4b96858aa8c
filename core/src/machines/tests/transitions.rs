//! Tests that each transition of a change is reached and documented.

use super::gate::{judged, lost, sick, silent};
use super::undone::{changed, sent, undone};
use super::upkeep::{ENV, SYSCTL, joined, member, spec, upkeep};
use super::*;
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

/// Returns the transitions of this thread since the last call.
pub(super) fn take() -> BTreeSet<String> {
    TAKEN.take()
}

/// Returns the variants of both enums, in the order of the source.
pub(super) fn in_code() -> Vec<&'static str> {
    [
        (include_str!("../change/judge.rs"), "enum ReadTransition {"),
        (include_str!("../change/send.rs"), "enum SendTransition {"),
    ]
    .into_iter()
    .flat_map(|(source, start)| {
        let (_, body) = source.split_once(start).expect("the enum");
        body.lines().take_while(|line| *line != "}")
    })
    .filter(|line| !line.contains("///"))
    .filter_map(|line| line.trim().strip_suffix(','))
    .collect()
}

#[test]
fn the_page_about_changes_lists_the_transitions_of_the_code() {
    let page = include_str!("../../../../docs/development/changes.md");
    let (_, tables) = page.split_once("## The transitions").expect("a heading");
    let listed: Vec<&str> = tables
        .lines()
        .filter_map(|line| Some(line.strip_prefix("| `")?.split_once('`')?.0))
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

#[test]
fn each_transition_has_a_case() {
    let unhealthy = || judged(sick(changed(SYSCTL), SYSCTL, SYSCTL));
    let cases = vec![
        ("Unchanged", member(joined("worker"), "", "")),
        ("Proven", member(changed(SYSCTL), SYSCTL, SYSCTL)),
        ("Wiped", facts(changed(SYSCTL), in_maintenance(1))),
        ("Dropped", with_dropped_change()),
        ("AwaitsBoot", member(changed(ENV), "", ENV)),
        ("NotArrived", with_lost_call()),
        ("Arrived", watched(member(changed(SYSCTL), SYSCTL, SYSCTL))),
        ("Undone", member(changed(SYSCTL), "", SYSCTL)),
        ("Unhealthy", sick(changed(SYSCTL), SYSCTL, SYSCTL)),
        ("Lost", silent(changed(SYSCTL), None)),
        ("Corrected", silent(lost(SYSCTL), Some(""))),
        ("Accepted", with_try_again()),
        ("New", member(joined("worker"), "", SYSCTL)),
        ("Revert", watched(member(changed(SYSCTL), SYSCTL, ""))),
        (
            "InRecovery",
            watched(member(lost(SYSCTL), SYSCTL, WITH_LABEL)),
        ),
        ("BesideFailure", sick(unhealthy(), SYSCTL, WITH_LABEL)),
        ("Correction", sick(unhealthy(), SYSCTL, OTHER_VALUE)),
        ("RevertOfFailure", sick(unhealthy(), SYSCTL, "")),
        ("Discard", with_failed_staged_change()),
    ];
    assert_eq!(
        cases.iter().map(|case| case.0).collect::<Vec<_>>(),
        in_code()
    );
    let mut wrong = Vec::new();
    for (transition, facts) in cases {
        take();
        plan(&facts);
        let taken = take();
        if !taken.contains(transition) {
            wrong.push(format!("{transition}: {taken:?}"));
        }
    }
    assert_eq!(wrong, [""; 0]);
}
