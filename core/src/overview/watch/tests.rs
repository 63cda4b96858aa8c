use super::*;
use crate::overview::controller::controller;
use crate::overview::inventory::{MACHINE, OPERATION, PATCH};
use crate::overview::tests::{cluster, condition, inventory, machine, now, other};
use crate::overview::{Assessment, Digest, Item, Level, SCHEDULED};
use serde_json::{Value, json};

const A_MINUTE_AGO: &str = "2026-12-01T11:59:00Z";

pub(super) fn with_condition(mut object: Value, kind: &str, status: &str, reason: &str) -> Value {
    let conditions = object["status"]["conditions"].as_array_mut();
    conditions
        .expect("conditions")
        .push(condition(kind, status, reason, ""));
    object
}

pub(super) fn with_status(mut object: Value, field: &str, value: Value) -> Value {
    object["status"][field] = value;
    object
}

/// A machine that a change broke two hours ago.
pub(super) fn failed(reason: &str) -> Value {
    let sick = with_condition(machine("a", reason), "Healthy", "False", "Unhealthy");
    with_condition(sick, "ChangeFailed", "True", "Unhealthy")
}

fn read(machines: &[Value], item: Option<Item>, watched: Option<&str>) -> Progress {
    let mut all = inventory(cluster(), machines);
    let mut pending = Pending::default();
    for machine in machines {
        let machine = serde_json::from_value(machine.clone()).expect("a machine");
        pending.add_machine(&machine, now());
    }
    if let Some(item) = item {
        all.insert("x", Digest::Other(item));
    }
    Progress::of(&all, &pending, watched, now())
}

#[test]
fn only_work_that_goes_on_by_itself_is_in_progress() {
    let plain = |reason| machine("a", reason);
    let mut edited = plain("Converged");
    edited["metadata"]["generation"] = json!(2);
    let corrected = with_status(failed("NotRunning"), "configHash", json!("new"));
    let applied_at = |time| with_status(failed("Unhealthy"), "appliedAt", json!(time));
    let patch = || Some(other(PATCH, Level::InProgress));
    let operation = |level| Some(other(OPERATION, level));
    let mut scheduled = other(OPERATION, Level::InProgress);
    scheduled.assessment.word = SCHEDULED;
    #[rustfmt::skip]
    let cases = [
        ("converged", plain("Converged"), None, Work::None),
        ("a new generation", edited, None, Work::InProgress),
        ("the quiet time", plain("ChangePending"), None, Work::InProgress),
        ("on trial", with_status(plain("Converged"), "trial", json!({"change": "c"})), None, Work::InProgress),
        ("a patch on its way", plain("Converged"), patch(), Work::InProgress),
        ("a patch that needs a reboot", plain("RebootRequired"), patch(), Work::None),
        ("paused", plain("Paused"), patch(), Work::None),
        ("a maintenance window", plain("OutsideMaintenanceWindow"), Some(scheduled), Work::None),
        ("an operation", plain("Converged"), operation(Level::InProgress), Work::InProgress),
        ("queued", plain("ClusterTransitioning"), None, Work::InProgress),
        ("behind a failed operation", plain("ClusterTransitioning"), operation(Level::Broken), Work::MayBeHeld),
        ("broken without a correction", failed("Unhealthy"), None, Work::None),
        ("a correction in the quiet time", failed("ChangePending"), None, Work::InProgress),
        ("a correction behind the fault", corrected.clone(), None, Work::MayBeRefused),
        ("a held correction", with_condition(corrected, "Stalled", "True", "NotRunning"), None, Work::None),
        ("a correction was sent", applied_at(A_MINUTE_AGO), None, Work::InProgress),
        ("a correction has not helped", applied_at("2026-12-01T11:50:00Z"), None, Work::None),
    ];
    for (name, machine, item, want) in cases {
        let machines = [machine];
        assert_eq!(read(&machines, item.clone(), None).work, want, "{name}");
        let elsewhere = read(&machines, item, Some("lab"));
        assert_eq!(elsewhere.work, Work::None, "{name}");
        assert!(elsewhere.faults.is_empty(), "{name}");
    }
}

#[test]
fn work_that_awaits_a_powered_off_machine_is_not_in_progress() {
    let silent = machine("a", "CurrentConfigUnavailable");
    let off = with_condition(silent, "Waiting", "True", "MachineOff");
    let queued = machine("b", "ClusterTransitioning");
    let progress = read(&[off.clone(), queued], None, None);
    assert_eq!(progress.work, Work::None);
    assert!(progress.faults.is_empty());

    let mut all = inventory(cluster(), &[off]);
    all.insert("x", Digest::Other(other(OPERATION, Level::InProgress)));
    for (reason, want) in [
        ("Unreachable", Work::MayBeHeld),
        ("ClusterTransitioning", Work::InProgress),
        ("HealthCheckFailed", Work::InProgress),
    ] {
        let reboot = json!({
            "metadata": {"name": "x"}, "spec": {"clusterRef": {"name": "prod"}, "kind": "reboot", "node": {"name": "a"}},
            "status": {"phase": "Paused", "conditions": [condition("Waiting", "True", reason, "")]},
        });
        let mut pending = Pending::default();
        pending.add_operation(
            &serde_json::from_value(reboot).expect("an operation"),
            now(),
        );
        let progress = Progress::of(&all, &pending, None, now());
        assert_eq!(progress.work, want, "{reason}");
    }
}

/// Returns the reading that a word stands for, or `None` if the API server is away.
pub(super) fn reading(word: &str) -> Option<Progress> {
    let plain = |reason| machine("a", reason);
    let failed_operation = Some(other(OPERATION, Level::Broken));
    let (machine, item) = match word {
        "away" => return None,
        "stopped" | "refused" => {
            let mut all = inventory(cluster(), &[]);
            all.set_forbidden(MACHINE, word == "refused");
            if word == "stopped" {
                all.leader = Assessment::new(Level::Broken, "NotRunning", "");
            }
            return Some(Progress::of(&all, &Pending::default(), None, now()));
        }
        "expired" => {
            let mut all = inventory(cluster(), &[plain("Converged")]);
            let lease = json!({"metadata": {}, "spec": {"renewTime": "2026-12-01T11:59:40.000000Z", "leaseDurationSeconds": 15}});
            all.leader = controller(
                Some(&serde_json::from_value(lease).expect("a Lease")),
                "lab",
                now(),
            );
            return Some(Progress::of(&all, &Pending::default(), None, now()));
        }
        "unsent" => (
            with_status(failed("NotRunning"), "configHash", json!("new")),
            None,
        ),
        "rest" => (plain("Converged"), None),
        "busy" => (plain("ChangePending"), None),
        "sick" => (plain("Unhealthy"), None),
        "failed" => (failed("Unhealthy"), None),
        "healing" => (
            with_status(failed("Unhealthy"), "appliedAt", json!(A_MINUTE_AGO)),
            None,
        ),
        "halted" => (plain("ClusterTransitioning"), failed_operation),
        unknown => unreachable!("{unknown}"),
    };
    Some(read(&[machine], item, None))
}

/// Reads once a second. A script has readings with their durations, and the last one stays.
fn play(script: &str) -> Option<(i64, End)> {
    let readings: Vec<_> = script
        .split(", ")
        .flat_map(|step| {
            let (word, seconds) = step.split_once(' ').unwrap_or((step, "1000"));
            vec![reading(word); seconds.parse().expect("seconds")]
        })
        .collect();
    let mut watch = Watch::new(readings[0].as_ref().expect("a first reading"));
    (0..).zip(readings).find_map(|(second, reading)| {
        let Some(progress) = reading else {
            watch.interrupt();
            return None;
        };
        let time = Timestamp::from_second(second).expect("a time");
        Some((second, watch.observe(&progress, time)?))
    })
}

#[test]
fn a_watch_ends_at_rest_or_with_a_new_fault() {
    use End::{AtRest, ControllerStopped, Failure, LastingFault};
    for (script, want) in [
        ("rest", Some((20, AtRest))),
        ("busy", None),
        ("rest 16, busy 84, rest", Some((120, AtRest))),
        ("busy 10, failed", Some((13, Failure))),
        ("busy 10, halted", Some((13, Failure))),
        ("busy 10, sick", Some((100, LastingFault))),
        (
            "busy 10, sick 60, busy 10, sick 60, rest",
            Some((160, AtRest)),
        ),
        ("failed", Some((20, AtRest))),
        ("unsent", Some((300, AtRest))),
        (
            "rest 15, expired 45, stopped",
            Some((435, ControllerStopped)),
        ),
        ("halted", Some((60, AtRest))),
        ("failed 10, healing 200, rest", Some((230, AtRest))),
        ("failed 10, busy 10, failed", Some((23, Failure))),
        ("rest 10, away 600, rest", Some((630, AtRest))),
        ("busy 10, away 600, stopped 300, rest", Some((930, AtRest))),
        ("busy 10, sick 80, away 60, sick 10, busy", None),
        ("healing 10, away 10, refused 60, healing", None),
        ("refused 10, failed", Some((20, AtRest))),
        ("busy 10, refused 60, rest", Some((90, AtRest))),
        ("busy 10, refused", Some((100, LastingFault))),
        ("busy 10, stopped", Some((430, ControllerStopped))),
        ("stopped", Some((20, ControllerStopped))),
    ] {
        assert_eq!(play(script), want, "{script}");
    }
}
