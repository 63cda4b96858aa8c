//! Tests which parts need no further test [one-test-at-a-time].

use super::claims::claim_on;
use super::gate::{judged, sick};
use super::undone::changed;
use super::upkeep::{ENV, SYSCTL, joined, member, update};
use super::*;
use crate::last_change::{Content, unproven_content};
use crate::machines::change::claims::ClaimEnd;
use crate::machines::change::proofs::Proofs;
use ichor_crds::MachineRole::{ControlPlane, Worker};

const LABEL: &str = "machine: {nodeLabels: {a: b}}";

fn content(patch: &str) -> Content {
    unproven_content(&changed(patch)).expect("a record")
}

fn proven(patch: &str, role: MachineRole) -> Proofs {
    let mut proofs = Proofs::default();
    proofs.add(&content(patch), Some(role));
    proofs
}

/// A worker that Ichor has first seen on the boot into `ENV` this long ago.
fn booted(age: Duration) -> Facts {
    let mut facts = member(changed(ENV), ENV, ENV);
    running(&mut facts).boot_id = Some("boot-3".to_owned());
    facts.machine = judged(facts.clone());
    facts.now += age;
    facts
}

#[test]
#[rustfmt::skip]
fn only_a_machine_that_has_stayed_healthy_with_a_part_proves_it() {
    let on_trial = Facts { trial: Trial::Watched(SETTINGS.watch), ..member(changed(SYSCTL), SYSCTL, SYSCTL) };
    let failed = judged(sick(changed(SYSCTL), SYSCTL, SYSCTL));
    let mut reverted = member(changed(ENV), "", "");
    upkeep::upkeep(&mut reverted).staged = Some("hash".to_owned());
    let cases = vec![
        ("passed", member(changed(SYSCTL), SYSCTL, SYSCTL), SYSCTL, true),
        ("on trial", on_trial, SYSCTL, false),
        ("undone", member(changed(SYSCTL), "", SYSCTL), SYSCTL, false),
        ("recovered", member(failed, SYSCTL, SYSCTL), SYSCTL, false),
        ("staged", member(changed(ENV), "", ENV), ENV, false),
        ("reverted before its boot", reverted, ENV, false),
        ("just booted", booted(Duration::ZERO), ENV, false),
        ("settled", booted(SETTINGS.settle), ENV, true),
    ];
    for (what, facts, patch, want) in cases {
        let mut proofs = Proofs::default();
        proofs.note_reading(&facts, &SETTINGS);
        let is_proven = |role| proofs.unproven(&content(patch), Some(role)).is_empty();
        assert_eq!((is_proven(Worker), is_proven(ControlPlane)), (want, false), "{what}");
    }
}

/// The ID of a change differs if a patch is for a single machine.
#[test]
fn a_proof_is_for_a_part_and_not_for_a_change() {
    let both = content(&format!("{SYSCTL}\n---\n{LABEL}"));
    let rest = proven(SYSCTL, Worker).unproven(&both, Some(Worker));
    assert_eq!(rest, content(LABEL));
}

#[test]
fn a_failure_and_another_value_end_a_proof() {
    let mut failed = proven(SYSCTL, ControlPlane);
    failed.note_reading(&sick(changed(SYSCTL), SYSCTL, SYSCTL), &SETTINGS);
    let is_proven =
        |proofs: &Proofs, role| proofs.unproven(&content(SYSCTL), Some(role)).is_empty();
    assert!(!is_proven(&failed, ControlPlane));
    for (runs, wanted, stays) in [
        ("", SYSCTL, true),
        (SYSCTL, "", false),
        (SYSCTL, &SYSCTL.replace('1', "2"), false),
    ] {
        let mut proofs = proven(SYSCTL, Worker);
        proofs.note_update(&joined("worker"), &update(&joined("worker"), runs, wanted));
        assert_eq!(is_proven(&proofs, Worker), stays, "{runs} {wanted}");
    }
}

#[test]
fn a_machine_may_return_to_a_value_with_which_it_has_worked() {
    let other = SYSCTL.replace('1', "2");
    let healthy = judged(member(joined("worker"), SYSCTL, SYSCTL));
    let broken = judged(sick(changed(SYSCTL), SYSCTL, SYSCTL));
    for (machine, want) in [(healthy, true), (broken, false)] {
        let mut proofs = Proofs::default();
        proofs.note_update(&machine, &update(&machine, SYSCTL, &other));
        let is_revert =
            |machine, wanted| proofs.is_revert(machine, &update(machine, &other, wanted).parts[0]);
        assert_eq!(is_revert(&machine, SYSCTL), want);
        assert!(!is_revert(&machine, ""));
        let second = super::machine(2, "worker");
        assert!(!is_revert(&second, SYSCTL));
    }
}

#[test]
fn a_claim_holds_only_while_it_can_prove_something_that_is_needed() {
    // The role of the proof, that of the claim, and that of the machine that wants the part.
    for (proof, claiming, wanting, holds) in [
        (Worker, Worker, Worker, false),
        (Worker, Worker, ControlPlane, false),
        (Worker, ControlPlane, Worker, false),
        (Worker, ControlPlane, ControlPlane, true),
        (ControlPlane, Worker, Worker, true),
    ] {
        let mut claim = claim_on(ENV, ClaimEnd::Verdict);
        claim.role = Some(claiming);
        let rest = claim.against(Some(wanting), &proven(ENV, proof));
        assert_eq!(rest.is_some(), holds, "{proof:?} {claiming:?} {wanting:?}");
    }
}
