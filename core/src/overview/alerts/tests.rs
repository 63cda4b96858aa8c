use super::*;
use crate::overview::tests::{condition, machine, now};
use serde_json::{Value, json};

const RECENTLY: &str = "2026-12-01T11:59:00Z";

fn with_conditions(name: &str, conditions: &[Value]) -> Value {
    let mut machine = machine(name, "Converged");
    machine["status"]["conditions"] = json!(conditions);
    machine
}

fn unreachable() -> Value {
    condition("Healthy", "False", "Unreachable", "")
}

fn waiting(reason: &str) -> Value {
    condition("Reconciling", "True", reason, "")
}

fn operation(mut spec: Value, status: &Value) -> Value {
    spec["clusterRef"] = json!({"name": "prod"});
    json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosOperation", "metadata": {"name": "x"},
        "spec": spec, "status": status,
    })
}

/// Decodes the objects, and returns what `read` finds in their listing.
fn listed<T>(machines: &[Value], operations: &[Value], read: impl Fn(&Listing<'_>) -> T) -> T {
    let machines: Vec<TalosMachine> = serde_json::from_value(json!(machines)).expect("machines");
    let operations: Vec<TalosOperation> =
        serde_json::from_value(json!(operations)).expect("operations");
    read(&Listing::of(
        &Vec::from_iter(&machines),
        &Vec::from_iter(&operations),
        now(),
    ))
}

/// Returns a line for each state of a machine, with its name and its reason or patches.
fn machine_lines(listing: &Listing<'_>) -> Vec<String> {
    let describe = |found: &MachineState<'_>| {
        let line = format!(
            "{} {} {}{}",
            found.machine.name_any(),
            found.state.as_str(),
            found.reason,
            found.patches.join(",")
        );
        line.trim_end().to_owned()
    };
    listing.machines.iter().map(describe).collect()
}

#[test]
fn only_a_machine_in_trouble_or_at_work_is_listed() {
    let healthy = || condition("Healthy", "True", "Healthy", "");
    let volume = || condition("VolumeFailed", "True", "VolumeFailed", "");
    let off = condition("PoweredOff", "True", "PoweredOff", "");
    let unread = condition("Ready", "False", "TalosClientNotConfigured", "");
    for (conditions, want) in [
        (vec![healthy()], vec![]),
        (vec![healthy(), waiting("OutsideMaintenanceWindow")], vec![]),
        (
            vec![healthy(), waiting("RebootRequired")],
            vec!["a Waiting RebootRequired"],
        ),
        (
            vec![healthy(), volume()],
            vec!["a VolumeFailed VolumeFailed"],
        ),
        (vec![unreachable()], vec!["a Unhealthy Unreachable"]),
        (
            vec![unreachable(), off, volume()],
            vec!["a Unhealthy Unreachable"],
        ),
        (vec![unread], vec!["a Unhealthy TalosClientNotConfigured"]),
    ] {
        let machine = with_conditions("a", &conditions);
        assert_eq!(
            listed(&[machine], &[], machine_lines),
            want,
            "{conditions:?}"
        );
    }
}

#[test]
fn a_machine_that_has_not_joined_is_not_unhealthy() {
    for (reason, want) in [
        ("Joining", vec!["a NotJoined Joining"]),
        ("Rejected", vec![]),
    ] {
        let mut machine = with_conditions("a", &[unreachable(), waiting(reason)]);
        machine["status"]["nodeName"] = Value::Null;
        assert_eq!(listed(&[machine], &[], machine_lines), want);
    }
}

#[test]
fn a_failed_change_replaces_the_other_states_of_its_machine_until_it_is_released() {
    use ichor_crds::conditions::change::{CORRECTED, LOST};
    let dead = with_conditions("b", &[unreachable()]);
    for (status, reason, want) in [
        ("True", LOST, vec!["a ChangeFailed tuning,zram"]),
        (
            "False",
            CORRECTED,
            vec!["a Unhealthy Unreachable", "a Waiting NotRunning"],
        ),
    ] {
        let conditions = [
            unreachable(),
            waiting("NotRunning"),
            condition("ChangeFailed", status, reason, ""),
            condition("FailedPatches", "True", "ChangeFailed", "tuning, zram"),
        ];
        let machines = [with_conditions("a", &conditions), dead.clone()];
        let want = [want, vec!["b Unhealthy Unreachable"]].concat();
        assert_eq!(listed(&machines, &[], machine_lines), want);
    }
}

#[test]
fn only_a_running_step_excuses_an_unhealthy_machine() {
    let asked = json!({"name": "a", "phase": "InProgress", "recordedAt": RECENTLY, "bootID": "1"});
    let drained = json!({"name": "a", "phase": "InProgress"});
    let queued = json!({"name": "a", "phase": "Pending"});
    let other = json!({"name": "b", "phase": "InProgress", "recordedAt": RECENTLY});
    let ended = |time: &str, boot: Option<&str>| json!({"name": "a", "phase": "Completed", "completedAt": time, "bootID": boot});
    let just_rebooted = ended(RECENTLY, Some("1"));
    let not_rebooted = ended(RECENTLY, None);
    let rebooted_long_ago = ended("2026-12-01T11:00:00Z", Some("1"));
    for (phase, failure, entry, is_excused) in [
        ("InProgress", None, &asked, true),
        ("Completed", None, &just_rebooted, true),
        ("Completed", None, &not_rebooted, false),
        ("Completed", None, &rebooted_long_ago, false),
        ("InProgress", None, &drained, false),
        ("InProgress", None, &queued, false),
        ("InProgress", None, &other, false),
        ("Paused", None, &queued, false),
        ("Paused", None, &asked, false),
        ("Paused", Some("it has not returned"), &asked, false),
    ] {
        let status = json!({"phase": phase, "failureReason": failure, "machines": [entry]});
        let reboot = operation(json!({"kind": "reboot", "node": {"name": "a"}}), &status);
        let machine = with_conditions("a", &[unreachable()]);
        let lines = listed(&[machine], &[reboot], machine_lines);
        assert_eq!(lines.is_empty(), is_excused, "{status}");
    }
}

#[test]
fn a_machine_that_keeps_restarting_is_listed_although_it_is_healthy_now() {
    for (kind, count, want) in [
        ("boots", 2, vec![]),
        ("boots", 3, vec!["a Restarting UnexplainedBoots"]),
        ("kubelet", 3, vec!["a Restarting KubeletExits"]),
    ] {
        let mut crashing = machine("a", "Converged");
        crashing["status"]["restarts"] =
            json!({kind: {"count": count, "since": RECENTLY, "lastAt": RECENTLY}});
        assert_eq!(listed(&[crashing], &[], machine_lines), want);
    }
}

#[test]
fn a_shutdown_names_the_machines_for_which_it_waits() {
    for (phase_of_b, want) in [
        ("Stopped", vec![]),
        ("InProgress", vec!["b Overdue"]),
        ("Completed", vec!["a Overdue"]),
    ] {
        let entries = [("a", "Stopped"), ("b", phase_of_b)]
            .map(|(name, phase)| json!({"name": name, "phase": phase, "recordedAt": RECENTLY}));
        let status = json!({"phase": "ShutDown", "machines": entries});
        let shutdown = operation(json!({"kind": "shutdown"}), &status);
        let machines = ["a", "b"].map(|name| machine(name, "Converged"));
        assert_eq!(listed(&machines, &[shutdown], machine_lines), want);
    }
}

#[test]
fn an_upgrade_is_listed_from_its_first_step_to_its_end() {
    use State::{Delayed, StepFailed, Upgrading};
    let talos = json!({"kind": "talosUpgrade", "talosUpgrade": {"version": "v1.14.3"}});
    let kubernetes =
        json!({"kind": "kubernetesUpgrade", "kubernetesUpgrade": {"version": "v1.37.2"}});
    let reboot = json!({"kind": "reboot", "node": {"name": "a"}});
    let status = |phase: &str, machine: &str| json!({"phase": phase, "startedAt": RECENTLY, "machines": [{"name": "a", "phase": machine}]});
    let waits = |reason: &str, machine: &str| {
        let mut status = status("Paused", machine);
        status["conditions"] = json!([condition("Waiting", "True", reason, "")]);
        status
    };
    let in_stage = |stage: &str| {
        let mut status = status("InProgress", "Pending");
        status["stage"] = json!(stage);
        status
    };
    let mut failed = status("Paused", "InProgress");
    failed["failureReason"] = json!("it runs the old version");
    let window = "OutsideMaintenanceWindow";
    let mut missed = waits(window, "Pending");
    missed["conditions"] = json!([
        condition("Waiting", "True", window, ""),
        condition("NeedsManualAction", "True", "HealthCheckFailed", ""),
    ]);
    for (spec, status, want) in [
        (&talos, missed, vec![Delayed]),
        (&talos, status("InProgress", "Pending"), vec![]),
        (&talos, waits(window, "Pending"), vec![]),
        (&talos, waits("Paused", "Pending"), vec![Delayed]),
        (&talos, status("InProgress", "InProgress"), vec![Upgrading]),
        (&talos, waits(window, "Completed"), vec![Upgrading]),
        (
            &talos,
            waits("Paused", "Completed"),
            vec![Delayed, Upgrading],
        ),
        (&talos, failed, vec![StepFailed, Upgrading]),
        (&talos, status("Completed", "Completed"), vec![]),
        (&kubernetes, in_stage("APIs"), vec![]),
        (&kubernetes, in_stage("images"), vec![Upgrading]),
        (&reboot, status("InProgress", "InProgress"), vec![]),
    ] {
        let found: Vec<State> = listed(&[], &[operation(spec.clone(), &status)], |listing| {
            listing.operations.iter().map(|(_, state)| *state).collect()
        });
        assert_eq!(found, want, "{spec} {status}");
    }
}

#[test]
fn above_the_limit_the_oldest_objects_of_each_state_keep_their_names() {
    let recent = |mut condition: Value| {
        condition["lastTransitionTime"] = json!(RECENTLY);
        condition
    };
    let mut machines = vec![
        with_conditions("a-late", &[recent(waiting("RebootRequired"))]),
        with_conditions("dead", &[recent(unreachable())]),
    ];
    for number in 0..NAMED_MAX {
        let name = format!("worker-{number}");
        machines.push(with_conditions(&name, &[waiting("RebootRequired")]));
    }
    let status = json!({"phase": "Paused", "failureReason": "why"});
    let operations = vec![operation(json!({"kind": "shutdown"}), &status); NAMED_MAX + 2];
    listed(&machines, &operations, |listing| {
        let lines = machine_lines(listing);
        assert_eq!(lines.len(), NAMED_MAX + 1);
        assert!(lines.contains(&"dead Unhealthy Unreachable".to_owned()));
        assert!(!lines.contains(&"a-late Waiting RebootRequired".to_owned()));
        assert_eq!(listing.operations.len(), NAMED_MAX);
        let unnamed = [State::Unhealthy, State::Waiting, State::StepFailed];
        assert_eq!(unnamed.map(|state| listing.unnamed(state)), [0, 1, 2]);
    });
}
