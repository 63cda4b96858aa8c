//! Tests the cases of the gate that the simulation does not have [one-gate].

use super::undone::{changed, sent};
use super::upkeep::{ENV, SYSCTL, at_delivery, joined, member, objects, outcome, spec, update};
use super::*;
use crate::config::configuration::hash;
use crate::config::sections::fingerprint;
use crate::last_change::Content;
use crate::last_change::{ChangeState, Failure, Release};
use crate::machines::change::claims::claims;
use crate::talos::health::Node;
use ichor_machineconfig::Config;

const OTHER_SYSCTL: &str = "machine: {sysctls: {vm.y: \"1\"}}";

pub(super) fn judged(mut facts: Facts) -> TalosMachine {
    facts.machine.status = Some(reported(&facts).status);
    facts.machine
}

pub(super) fn render(patch: &str) -> Rendered {
    objects(&joined("worker"), patch)
        .render_first(&secrets())
        .expect("a render")
}

pub(super) fn silent(machine: TalosMachine, wanted: Option<&str>) -> Facts {
    let mut facts = facts(machine, Reading::Failed(failure(Cause::Unreachable)));
    facts.objects.first = FirstRender::NotNeeded;
    facts.objects.uncompared = Fetched::from_attempt(wanted.map(render));
    facts.trial = Trial::Failed;
    facts
}

pub(super) fn sick(machine: TalosMachine, runs: &str, wanted: &str) -> Facts {
    let mut facts = member(machine, runs, wanted);
    running(&mut facts).health.node = Node::NotReady(None);
    facts.trial = Trial::Failed;
    facts
}

/// A worker that has not answered since it got a patch.
pub(super) fn lost(patch: &str) -> TalosMachine {
    judged(silent(changed(patch), None))
}

pub(super) fn is_held(failed: &TalosMachine, runs: &str, wanted: &str) -> bool {
    let mut facts = member(joined("worker"), runs, wanted);
    facts.others.unsettled = vec![stored(failed.clone())];
    facts.others.renders = [(uuid(1), render(wanted))].into();
    facts.others.claims = claims([failed], &cluster(), facts.now, SETTINGS.claim_limits());
    outcome(&at_delivery(&facts)).1 == reason::CLUSTER_TRANSITIONING
}

#[test]
fn a_machine_is_held_if_it_would_newly_get_any_part() {
    let both = format!("{SYSCTL}\n---\n{OTHER_SYSCTL}");
    for (what, failed, runs, wanted, want) in [
        ("one of two parts", both.as_str(), "", SYSCTL, true),
        (
            "another setting of the section",
            SYSCTL,
            "",
            OTHER_SYSCTL,
            false,
        ),
        ("it has the part already", SYSCTL, SYSCTL, &both, false),
        ("a revert", SYSCTL, SYSCTL, "", false),
    ] {
        assert_eq!(is_held(&lost(failed), runs, wanted), want, "{what}");
    }
}

#[test]
fn a_silent_machine_is_corrected_only_by_a_render_without_its_change() {
    let holds = ChangeState::Failed(Failure::Lost);
    for (wanted, want) in [
        (None, holds),
        (Some(SYSCTL), holds),
        (Some(""), ChangeState::Released(Release::Corrected)),
    ] {
        assert_eq!(
            ChangeState::of(&judged(silent(lost(SYSCTL), wanted))),
            want,
            "{wanted:?}"
        );
    }
}

#[test]
fn the_hold_returns_with_the_patch() {
    let corrected = judged(silent(lost(SYSCTL), Some("")));
    for (wanted, want) in [(None, false), (Some(""), false), (Some(SYSCTL), true)] {
        let machine = judged(silent(corrected.clone(), wanted));
        let has_failed = ChangeState::of(&machine).failure().is_some();
        assert_eq!(has_failed, want, "{wanted:?}");
        // The machine may still run the part, whatever its objects say.
        assert!(is_held(&machine, "", SYSCTL), "{wanted:?}");
        assert!(!is_held(&machine, "", OTHER_SYSCTL), "{wanted:?}");
    }
    assert!(!is_held(&judged(member(corrected, "", "")), "", SYSCTL));
}

#[test]
fn a_failed_part_reaches_no_sick_machine() {
    let mut facts = sick(judged(sick(joined("worker"), "", "")), "", SYSCTL);
    assert_eq!(outcome(&facts).0, "apply");
    facts.others.unsettled = vec![stored(lost(SYSCTL))];
    assert_eq!(outcome(&facts).0, "report");
}

#[test]
fn a_request_delays_no_verdict_on_a_trial() {
    let mut facts = silent(changed(SYSCTL), None);
    facts.requests.is_awaited = true;
    facts.requests.was_told_to_stop = true;
    assert!(is_held(&judged(facts), "", SYSCTL));
}

#[test]
fn an_edit_while_the_kubelet_restarts_becomes_part_of_the_change() {
    let mut facts = sick(
        changed(SYSCTL),
        SYSCTL,
        &format!("{SYSCTL}\n---\n{OTHER_SYSCTL}"),
    );
    facts.trial = Trial::Watched(SETTINGS.watch);
    facts.machine.status = Some(sent(&facts).report.status);
    assert!(is_held(
        &judged(silent(facts.machine, None)),
        "",
        OTHER_SYSCTL
    ));
}

#[test]
fn a_repair_after_consent_stays_if_the_change_fails_on_another_machine() {
    let mut held = member(joined("worker"), "", SYSCTL);
    held.others.unsettled = vec![stored(lost(SYSCTL))];
    let mut accepted = silent(lost(SYSCTL), None);
    spec(&mut accepted).accept = vec![reported(&held).status.awaiting_acceptance[0].acceptance()];
    let mut repaired = sick(judged(accepted), "", SYSCTL);
    assert!(matches!(plan(&repaired), Plan::Apply(_)));
    repaired.others.unsettled = held.others.unsettled;
    assert!(matches!(plan(&repaired), Plan::Report(_)));
}

#[test]
fn a_machine_that_stays_sick_holds_its_correction_but_never_its_revert() {
    let label = "machine: {nodeLabels: {a: b}}";
    for (wanted, want) in [
        ("", false),
        (label, false),
        (&SYSCTL.replace('1', "2"), true),
    ] {
        let mut machine = lost(SYSCTL);
        machine.status = Some(sent(&sick(machine.clone(), SYSCTL, wanted)).report.status);
        assert_eq!(
            is_held(&judged(sick(machine, wanted, wanted)), SYSCTL, wanted),
            want,
            "{wanted}"
        );
    }
}

#[test]
fn an_older_fault_does_not_count_against_a_change() {
    let mut facts = sick(judged(sick(joined("worker"), "", "")), "", SYSCTL);
    facts.now += SETTINGS.overdue;
    facts.machine.status = Some(sent(&facts).report.status);
    assert!(!is_held(
        &judged(sick(facts.machine, SYSCTL, SYSCTL)),
        "",
        SYSCTL
    ));
}

#[test]
fn an_operation_that_stops_a_sick_machine_does_not_fail_its_change() {
    let mut facts = sick(judged(sick(joined("worker"), "", "")), "", SYSCTL);
    facts.now += SETTINGS.overdue;
    let mut status = sent(&facts).report.status;
    status.trial = Some(Box::default());
    facts.machine.status = Some(status);
    for (what, is_awaited, was_told_to_stop, was_powered_off, want) in [
        ("no request", false, false, false, true),
        ("before the call", true, false, false, true),
        ("after the call", true, true, false, false),
        ("the request has failed", false, true, false, true),
        ("powered off", false, false, true, false),
    ] {
        let read = |machine: TalosMachine| {
            let mut reading = silent(machine, None);
            reading.now = facts.now;
            reading.requests.is_awaited = is_awaited;
            reading.requests.was_told_to_stop = was_told_to_stop;
            reading.requests.was_powered_off = was_powered_off;
            judged(reading)
        };
        // The second reading starts from what the first one has stored.
        let machine = read(read(facts.machine.clone()));
        assert_eq!(is_held(&machine, "", SYSCTL), want, "{what}");
    }
}

#[test]
fn a_wipe_does_not_end_a_hold() {
    let mut wiped = facts(lost(SYSCTL), in_maintenance(1));
    wiped.others.control_planes = vec![stored(judged(member(joined("controlplane"), "", "")))];
    assert!(
        matches!(plan(&wiped), Plan::Configure(_)),
        "without the patch"
    );
    wiped.objects.first = FirstRender::Rendered(render(SYSCTL));
    let machine = judged(wiped.clone());
    assert!(is_held(&machine, "", SYSCTL));
    spec(&mut wiped).accept =
        vec![machine.status.expect("a status").awaiting_acceptance[0].acceptance()];
    assert!(matches!(plan(&wiped), Plan::Configure(_)), "with consent");
}

#[test]
fn an_old_record_and_a_large_change_stand_for_their_sections() {
    let mut old = changed(SYSCTL);
    let record = old
        .status
        .get_or_insert_default()
        .unproven_change
        .get_or_insert_default();
    record.parts = vec!["machine.sysctls".to_owned()];
    record.hash = Some(fingerprint(
        &Config::parse(render(SYSCTL).text()).expect("a configuration"),
        &record.parts,
    ));
    let sysctls: serde_json::Map<_, _> = (0..200)
        .map(|number| (format!("vm.x{number}"), json!("1")))
        .collect();
    let large = json!({"machine": {"sysctls": sysctls}}).to_string();
    assert!(matches!(
        Content::Parts(Vec::new()).followed_by(&update(&old, "", &large)),
        Content::Sections { .. }
    ));
    for (machine, patch) in [(old, SYSCTL), (changed(&large), &large)] {
        let failed = judged(silent(machine, Some(patch)));
        assert!(is_held(&failed, "", OTHER_SYSCTL) && !is_held(&failed, "", ENV));
        assert!(!is_held(&judged(silent(failed, Some(""))), patch, ""));
    }
}

#[test]
fn a_trial_without_a_record_keeps_holding_its_change() {
    let mut old = joined("worker");
    let id = hash(r#"objects [("machine.sysctls.vm.x", Some("1"))]"#);
    old.status
        .get_or_insert_default()
        .trial
        .get_or_insert_default()
        .change = Some(id);
    assert!(is_held(&old, "", SYSCTL) && !is_held(&old, "", OTHER_SYSCTL));
}

#[test]
fn a_correction_is_not_staged_elsewhere_before_its_trial_has_passed() {
    let other_value = SYSCTL.replace('1', "2");
    let mut corrected = judged(sick(changed(SYSCTL), SYSCTL, SYSCTL));
    let mut status = sent(&sick(corrected.clone(), SYSCTL, &other_value))
        .report
        .status;
    status.trial = Some(Box::default());
    corrected.status = Some(status);
    for (trial, want) in [
        (Trial::Watched(SETTINGS.watch), true),
        (Trial::Passed, false),
    ] {
        let mut facts = member(corrected.clone(), &other_value, &other_value);
        facts.trial = trial;
        let with_reboot = format!("{other_value}\n---\n{ENV}");
        assert_eq!(is_held(&judged(facts), "", &with_reboot), want, "{trial:?}");
    }
}

#[test]
fn an_edit_is_recorded_while_a_revert_may_have_repaired_the_machine() {
    let mut reverted = judged(sick(changed(SYSCTL), SYSCTL, SYSCTL));
    reverted.status = Some(sent(&sick(reverted.clone(), SYSCTL, "")).report.status);
    for (trial, want) in [
        (Trial::Watched(SETTINGS.watch), true),
        (Trial::Failed, false),
    ] {
        let mut facts = sick(reverted.clone(), "", &SYSCTL.replace('1', "2"));
        facts.trial = trial;
        let record = sent(&facts).report.status.unproven_change;
        assert_eq!(record.is_some(), want, "{trial:?}");
    }
}
