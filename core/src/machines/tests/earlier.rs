//! Tests the decisions about the records of earlier releases. Upgrading Ichor changes no running configuration.

use super::gate::{is_held, judged, lost, silent};
use super::undone::changed;
use super::upkeep::{ENV, SYSCTL, joined, member, objects, outcome, reconciled, spec, update};
use super::*;
use crate::config::configuration::hash;
use crate::config::sections::fingerprint;
use crate::earlier::tests::overwritten;
use crate::last_change::{ChangeState, staged_record, unsafe_to_reboot};
use crate::machines::change::claims::ClaimEnd;
use ichor_crds::StageState;
use ichor_crds::conditions::CHANGE_FAILED;
use ichor_machineconfig::Config;
use serde_json::Value;

const WITH_LABEL: &str = "machine: {sysctls: {vm.x: \"1\"}, nodeLabels: {a: b}}";

/// Returns a worker whose status also has these fields.
fn with_status(fields: Value) -> TalosMachine {
    let mut machine = joined("worker");
    let mut status = json!(machine.status);
    let Value::Object(fields) = fields else {
        panic!("no fields");
    };
    status.as_object_mut().expect("a status").extend(fields);
    machine.status = serde_json::from_value(status).expect("a status");
    overwritten(&machine)
}

/// Releases up to 0.3.0 recorded a reboot without an operation, and without the ID of its change.
fn with_reboot(is_draining: bool, is_accepted: bool) -> TalosMachine {
    let staged = update(&joined("worker"), "", ENV).rendered;
    let time = |is_set: bool| if is_set { ago(Duration::ZERO) } else { None };
    with_status(json!({"reboot": {
        "configHash": staged.hash(), "bootID": "boot-2", "recordedAt": time(true),
        "drainStartedAt": time(is_draining), "acceptedAt": time(is_accepted),
    }}))
}

/// Release 0.11.0 staged a change on all machines, and marked them if it failed on one.
fn with_stage() -> TalosMachine {
    let staged = update(&joined("worker"), "", ENV);
    let warning = json!({"type": "UnsafeToReboot", "status": "True", "reason": "UnsafeToReboot", "message": "it has failed", "lastTransitionTime": now()});
    with_status(json!({
        "bootID": "boot-2",
        "reboot": {"configHash": staged.rendered.hash(), "bootID": "boot-2", "change": staged.id()},
        "unprovenChange": changed(ENV).status.and_then(|status| status.unproven_change),
        "conditions": [warning],
    }))
}

/// Release 0.4.0 recorded whole sections. Up to 0.5.0, their lists were not sorted.
fn with_sections() -> TalosMachine {
    let rendered = objects(&joined("worker"), SYSCTL).render_first(&secrets());
    let config = Config::parse(rendered.expect("a render").text()).expect("a configuration");
    let mut machine = changed(SYSCTL);
    let status = machine.status.get_or_insert_default();
    let record = status.unproven_change.get_or_insert_default();
    record.parts = vec!["machine.sysctls".to_owned()];
    record.hash = Some(fingerprint(&config, &record.parts));
    machine
}

fn with_verdict(mut machine: TalosMachine, reason: &str, message: &str) -> TalosMachine {
    for verdict in &mut machine.status.get_or_insert_default().conditions {
        if verdict.type_ == CHANGE_FAILED {
            reason.clone_into(&mut verdict.reason);
            message.clone_into(&mut verdict.message);
        }
    }
    overwritten(&machine)
}

#[test]
fn each_old_form_keeps_its_decision() {
    let long_id = hash(r#"objects [("machine.sysctls.vm.x", Some("1"))]"#);
    let failed_try =
        json!({"networkHash": "old", "recordedAt": ago(Duration::ZERO), "failed": true});
    let corrected_in_part = with_verdict(
        judged(silent(lost(WITH_LABEL), Some(""))),
        "Corrected",
        "the objects no longer have the change that has failed",
    );
    // The form; what the machine runs, and what its objects have; then its state, its plan, its
    // reason, and whether another machine waits before it gets SYSCTL.
    let cases = vec![
        (
            with_reboot(true, true),
            "",
            ENV,
            "Settled report Rebooting false",
        ),
        (
            with_reboot(false, true),
            "",
            ENV,
            "Settled withdraw RebootRequired false",
        ),
        (
            with_reboot(false, false),
            "",
            ENV,
            "Settled withdraw RebootRequired false",
        ),
        (
            with_sections(),
            SYSCTL,
            SYSCTL,
            "Settling report Converged false",
        ),
        (
            with_sections(),
            "",
            SYSCTL,
            "Settling report ChangeUndone false",
        ),
        (
            judged(silent(with_sections(), Some(SYSCTL))),
            "",
            SYSCTL,
            "Failed(Lost) report ChangeUndone true",
        ),
        (
            with_status(json!({"trial": {"change": long_id}})),
            SYSCTL,
            SYSCTL,
            "Settled report Converged true",
        ),
        (
            with_status(json!({"networkTry": failed_try})),
            "",
            "",
            "Settled report Converged false",
        ),
        (
            corrected_in_part,
            SYSCTL,
            SYSCTL,
            "Released(Corrected) report Converged false",
        ),
        (
            with_verdict(lost(SYSCTL), "OfAnotherRelease", "it has failed"),
            "",
            SYSCTL,
            "Failed(Unhealthy) report ChangeUndone true",
        ),
    ];
    let want: Vec<_> = cases.iter().map(|case| case.3).collect();
    let got = cases.into_iter().map(|(machine, runs, wanted, _)| {
        let state = ChangeState::of(&machine);
        let holds = is_held(&machine, "", SYSCTL);
        let (plan, reason) = outcome(&member(machine, runs, wanted));
        format!("{state:?} {plan} {reason} {holds}")
    });
    assert_eq!(got.collect::<Vec<_>>(), want);
}

#[test]
fn an_old_stage_counts_as_saved_only_if_talos_has_responded() {
    for (machine, want) in [
        (with_stage(), StageState::Saved),
        (with_reboot(false, true), StageState::Saved),
        (with_reboot(false, false), StageState::Recorded),
    ] {
        let staged = staged_record(&machine).expect("a record");
        assert_eq!((staged.state, staged.purpose), (want, None));
    }
}

#[test]
fn a_stage_of_release_0_11_0_claims_nothing_and_is_withdrawn() {
    assert_eq!(ClaimEnd::of(&with_stage()), None);
    let rows: [(&str, Change, bool); 6] = [
        ("at rest", |_| (), false),
        (
            "failed in a pause",
            |it| {
                spec(it).paused = Some(true);
                super::staged::fail_elsewhere(it);
            },
            false,
        ),
        (
            "deleted in a pause",
            |it| {
                *it = member(with_stage(), "", "");
                spec(it).paused = Some(true);
            },
            false,
        ),
        ("a pause", |it| spec(it).paused = Some(true), true),
        ("silent", |it| *it = silent(with_stage(), None), true),
        (
            "a recorded reboot",
            |it| it.requests.reboot.recorded_on = Some("boot-2".to_owned()),
            true,
        ),
    ];
    for (what, change, stays) in rows {
        let mut facts = member(with_stage(), "", ENV);
        change(&mut facts);
        assert_eq!(outcome(&facts).0 == "report", stays, "{what}");
        let machine = reconciled(&facts);
        assert_eq!(staged_record(&machine).is_some(), stays, "{what}");
        assert_eq!(unsafe_to_reboot(&machine).is_some(), stays, "{what}");
    }
}
