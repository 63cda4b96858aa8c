//! Tests what a watch says.

use super::tests::{reading, with_condition, with_status};
use super::*;
use crate::overview::inventory::{OPERATION, PATCH};
use crate::overview::tests::{cluster, condition, inventory, machine, now, other};
use crate::overview::{Activities, Assessment, Digest, Item, Level, SCHEDULED};
use ichor_crds::TalosOperation;
use ichor_crds::conditions::MACHINE_OFF;
use serde_json::{Value, json};

/// The objects of one reading. The operation's item has to be among the `items`.
#[derive(Default)]
struct Objects {
    cluster: Option<Value>,
    machines: Vec<Value>,
    operation: Option<Value>,
    items: Vec<Item>,
    patches: Vec<Value>,
}

impl Objects {
    fn of(machine: Value, items: &[Item]) -> Self {
        Self {
            machines: vec![machine],
            items: items.to_vec(),
            ..Self::default()
        }
    }

    fn progress(self) -> Progress {
        let cluster = self.cluster.unwrap_or_else(cluster);
        let mut all = inventory(cluster.clone(), &self.machines);
        let mut pending = Pending::default();
        pending.add_cluster(&serde_json::from_value(cluster).expect("a cluster"));
        for machine in self.machines {
            pending.add_machine(&serde_json::from_value(machine).expect("a machine"), now());
        }
        for patch in self.patches {
            pending.add_patch(&serde_json::from_value(patch).expect("a patch"));
        }
        let mut activities = Activities::default();
        if let Some(operation) = self.operation {
            let operation = serde_json::from_value(operation).expect("an operation");
            pending.add_operation(&operation, now());
            activities = Activities::of(&operation, now());
        }
        for item in self.items {
            let digest = if item.kind == OPERATION {
                Digest::Operation(item, activities.clone(), Vec::new())
            } else {
                Digest::Other(item)
            };
            all.insert("x", digest);
        }
        Progress::of(&all, &pending, None, now())
    }
}

/// Returns the lines that a watch prints for these readings.
fn lines(readings: impl IntoIterator<Item = Objects>) -> Vec<String> {
    let mut journal = Journal::default();
    let mut lines = Vec::new();
    for objects in readings {
        let progress = objects.progress();
        for entry in journal.add(&progress) {
            lines.push(format!("{:?} {entry}", entry.tone));
        }
    }
    lines
}

fn healthy() -> Value {
    machine("a", "Converged")
}

/// A machine that got a change 15 seconds ago.
fn changed(machine: Value) -> Value {
    let machine = with_status(machine, "trial", json!({"change": "c", "wasReady": true}));
    let machine = with_status(machine, "unprovenChange", json!({"change": "c"}));
    let machine = with_status(machine, "appliedAt", json!("2026-12-01T11:59:45Z"));
    noted(machine, Some("2026-12-01T11:59:45Z"))
}

const SEEN_AT: &str = "2026-12-01T11:50:00Z";

fn content() -> Value {
    json!({"edits": [{"id": 7, "kind": "Patch", "name": "x", "action": "Added"}]})
}

/// A machine that has noted the patch `x`, and has got it at this time.
fn noted(machine: Value, received_at: Option<&str>) -> Value {
    let receipts = Vec::from_iter(received_at.map(|at| json!({"at": at, "edits": [7]})));
    let change = json!({"seenAt": SEEN_AT, "content": content(), "receivedAt": received_at});
    with_status(
        machine,
        "history",
        json!({"lastChange": change, "receipts": receipts}),
    )
}

/// A reading whose cluster has the patch `x` as a change, which `done` of `total` machines have got.
fn with_change(machines: Vec<Value>, outcome: &str, done: i32, total: i32) -> Objects {
    let change = json!({
        "number": 1, "seenAt": SEEN_AT, "content": content(), "outcome": outcome,
        "changedMachines": done, "machines": total,
    });
    Objects {
        cluster: Some(with_status(
            cluster(),
            "history",
            json!({"changes": [change]}),
        )),
        machines,
        ..Objects::default()
    }
}

/// Returns the lines that are not about one machine.
fn job_lines(readings: impl IntoIterator<Item = Objects>) -> Vec<String> {
    let mut found = lines(readings);
    found.retain(|line| line.contains("Patch") || line.contains("Ichor is about"));
    found
}

fn with_health(machine: Value, status: &str, since: &str) -> Value {
    let mut machine = with_condition(machine, "Healthy", status, "Unhealthy");
    machine["status"]["conditions"][1]["lastTransitionTime"] = json!(since);
    machine
}

fn applied(reason: &str) -> Item {
    Item {
        subject: "Patch x".to_owned(),
        assessment: Assessment::new(Level::Working, reason, "").called("Applied"),
        ..other(PATCH, Level::Working)
    }
}

fn upgrade(status: &Value) -> Value {
    json!({
        "metadata": {"name": "x"}, "status": status,
        "spec": {"clusterRef": {"name": "prod"}, "kind": "talosUpgrade", "talosUpgrade": {"version": "v1.14.3"}},
    })
}

#[test]
fn a_patch_is_done_when_its_machines_have_stayed_healthy() {
    let down = with_health(
        changed(machine("a", "Unhealthy")),
        "False",
        "2026-12-01T11:59:50Z",
    );
    let recovered = with_health(changed(healthy()), "True", "2026-12-01T11:59:55Z");
    let proven = noted(healthy(), Some("2026-12-01T11:59:45Z"));
    let applied = [changed(healthy()), down, recovered, proven]
        .map(|machine| with_change(vec![machine], "Applied", 1, 1));
    let want = [
        "Working Patch x: on 1 of 1 machine so far",
        "Working a: healthy, has the change, and must stay healthy for about 45 seconds, to show that it is safe",
        "Working a: not healthy, has the change, and may only be restarting. Unless it recovers, Ichor waits for about 4 minutes",
        "Working a: healthy, has the change, and must stay healthy for about 55 seconds, to show that it is safe",
        "Fault a: healthy, versions not known",
        "Done Patch x: applied on 1 of 1 machine",
    ];
    assert_eq!(lines(applied), want);
}

#[test]
fn a_change_has_a_fixed_total_and_an_estimate_once_a_machine_is_done() {
    let due = |name| machine(name, "ChangePending");
    let open = |name| noted(due(name), None);
    let got = |name, at| noted(machine(name, "Converged"), Some(at));
    let first = || got("a", "2026-12-01T11:58:40Z");
    let second = got("b", "2026-12-01T11:59:50Z");
    let readings = [
        // Each machine notes the change only in its turn, and the cluster counts it later still.
        with_change(
            vec![open("a"), due("b"), due("c"), due("d")],
            "Pending",
            0,
            1,
        ),
        with_change(vec![first(), due("b"), due("c"), due("d")], "Applied", 1, 1),
        with_change(vec![first(), second, due("c"), open("d")], "Pending", 1, 2),
    ];
    let want = [
        "Working Patch x: on 0 of 4 machines so far",
        "Working Patch x: on 1 of 4 machines so far",
        "Working Patch x: on 2 of 4 machines so far, about 4 minutes left",
    ];
    assert_eq!(job_lines(readings), want);
}

#[test]
fn only_a_change_that_ends_during_the_watch_reports_its_outcome() {
    for (outcome, want) in [
        ("Applied", "Done Patch x: applied on 1 of 2 machines"),
        ("Failed", "Fault Patch x: failed"),
        (
            "Superseded",
            "Later Patch x: edited again before any machine got it",
        ),
        ("Incomplete", "Later Patch x: has ended on 1 of 2 machines"),
    ] {
        let read = |outcome| with_change(vec![healthy()], outcome, 1, 2);
        assert_eq!(job_lines(["Pending", outcome].map(read))[1..], [want]);
        assert_eq!(job_lines([outcome, outcome].map(read)), [""; 0]);
    }
}

#[test]
fn the_first_line_names_the_edit() {
    let patch = |generation: i64, observed: i64| {
        json!({
            "metadata": {"name": "x", "generation": generation}, "spec": {"clusterRef": {"name": "prod"}},
            "status": {"observedGeneration": observed},
        })
    };
    let rendered = |reason| {
        let first = serde_json::from_value(patch(1, 1)).expect("a patch");
        let sources = [crate::config::sources::of_patch(&first)];
        with_status(machine("a", reason), "history", json!({"sources": sources}))
    };
    let mut renamed = healthy();
    renamed["metadata"]["generation"] = json!(2);
    renamed["spec"]["hostname"] = json!("cp-1");
    #[rustfmt::skip]
    let cases = [
        (rendered("Converged"), vec![patch(1, 1)], None),
        (rendered("Converged"), vec![patch(2, 1)], Some("Ichor is about to act on patch x")),
        (rendered("ChangePending"), vec![patch(2, 2)], Some("Ichor is about to act on patch x")),
        (machine("a", "ChangePending"), vec![patch(1, 1)], Some("Ichor is about to act on patch x")),
        (rendered("Unhealthy"), vec![], Some("Ichor is about to act on the deletion of patch x")),
        (rendered("CurrentConfigUnavailable"), vec![], None),
        (rendered("ChangePending"), vec![patch(1, 1)], Some("Ichor has seen an edit, and waits briefly for further ones")),
        (renamed, vec![], Some("Ichor is about to act on machine cp-1")),
    ];
    for (machine, patches, want) in cases {
        let objects = Objects {
            patches,
            ..Objects::of(machine, &[])
        };
        let want = Vec::from_iter(want.map(|text| format!("Working {text}")));
        assert_eq!(lines([objects]), want);
    }

    // The watch does not deny the work that it has just announced.
    let deleted = Objects::of(rendered("Unhealthy"), &[]).progress();
    let mut watch = Watch::new(&deleted);
    watch.observe(&deleted, now());
    let countdown = watch.countdown().expect("a countdown");
    assert_eq!(
        (countdown.limit, countdown.explain(now())),
        (REST_TIME, None)
    );
}

#[test]
fn a_new_machine_waits_for_no_change_of_others() {
    for (reason, want) in [
        (
            "AwaitingApproval",
            "a: approved, and Ichor is about to connect to it",
        ),
        (
            "ChangePending",
            "a: new, and about to get its configuration",
        ),
    ] {
        let new = with_status(machine("a", reason), "stage", json!("maintenance"));
        assert_eq!(lines([Objects::of(new, &[])]), [format!("Working {want}")]);
    }
}

#[test]
fn a_degraded_machine_needs_the_user() {
    let degraded = with_condition(healthy(), "VolumeFailed", "True", "VolumeFailed");
    let found = lines([healthy(), degraded].map(|machine| Objects::of(machine, &[])));
    assert!(found[0].starts_with("NeedsUser a: degraded"), "{found:?}");
}

#[test]
fn a_patch_for_a_powered_off_machine_is_not_applied() {
    let readings = [
        Objects::of(healthy(), &[]),
        Objects::of(healthy(), &[applied(MACHINE_OFF)]),
    ];
    assert_eq!(
        lines(readings),
        ["Later Patch x: not applied on the machines that are off"]
    );
}

#[test]
fn a_trial_that_outlasts_the_default_promises_no_time() {
    let slow = noted(changed(healthy()), Some("2026-12-01T11:50:00Z"));
    let found = lines([Objects::of(slow, &[])]);
    assert!(
        found[0].contains("must stay healthy a little longer"),
        "{found:?}"
    );
}

#[test]
fn an_upgrade_shows_its_steps_and_the_time_that_is_left() {
    let at = |step: &str, reason: &str, recorded: Option<&str>| {
        let entries = json!([
            {"name": "b", "phase": "Completed", "startedAt": "2026-12-01T11:50:00Z", "completedAt": "2026-12-01T11:53:00Z"},
            {"name": "a", "phase": "InProgress", "step": step, "recordedAt": recorded, "batch": 2, "startedAt": "2026-12-01T11:59:00Z"},
            {"name": "c", "phase": "Pending", "batch": 3},
            {"name": "d", "phase": "Pending", "batch": 3},
        ]);
        Objects {
            operation: Some(upgrade(
                &json!({"phase": "InProgress", "machines": entries}),
            )),
            ..Objects::of(machine("a", reason), &[other(OPERATION, Level::InProgress)])
        }
    };
    let sent = Some("2026-12-01T11:59:00Z");
    let readings = [
        at("draining", "Converged", None),
        at("rebooting", "Converged", sent),
        at("rebooting", "CurrentConfigUnavailable", sent),
        at("rebooting", "Unhealthy", sent),
        // A drain does not explain why a machine is silent.
        at("draining", "CurrentConfigUnavailable", None),
    ];
    let want = [
        "Working TalosOperation: in progress, about 5 minutes left",
        "Working a: draining",
        "Working a: rebooting",
        "Fault a: unreachable, needs repair",
    ];
    assert_eq!(lines(readings), want);
}

#[test]
fn a_machine_that_awaits_its_upgrade_needs_nobody() {
    let mut scheduled = other(OPERATION, Level::InProgress);
    scheduled.assessment.word = SCHEDULED;
    let window = condition("Waiting", "True", "OutsideMaintenanceWindow", "");
    let outdated = with_condition(healthy(), "VersionsDiffer", "True", "VersionsDiffer");
    let readings = [changed(outdated.clone()), outdated].map(|machine| Objects {
        operation: Some(upgrade(&json!({"phase": "Paused", "conditions": [window]}))),
        ..Objects::of(machine, std::slice::from_ref(&scheduled))
    });
    let found = lines(readings);
    assert_eq!(found.len(), 2, "{found:?}");
    assert!(found[1].starts_with("Later a: healthy"), "{found:?}");
}

#[test]
fn a_join_that_a_dead_member_blocks_names_it_and_ends_the_watch() {
    let joining = |message: &str| {
        let mut joining = machine("a", "Joining");
        joining["status"]["conditions"][0]["message"] = json!(message);
        with_status(joining, "appliedAt", json!("2026-12-01T11:59:00Z"))
    };
    let blocked = with_condition(joining("cp-3 is dead"), "Stalled", "True", "Joining");
    let readings = [
        joining("no etcd yet"),
        joining("cp-3 may be in the way"),
        blocked.clone(),
    ];
    let want = [
        "Working a: joining (no etcd yet)",
        "Working a: joining (cp-3 may be in the way)",
        "NeedsUser a: joining (cp-3 is dead)",
    ];
    assert_eq!(
        lines(readings.map(|machine| Objects::of(machine, &[]))),
        want
    );

    let entries = json!([{"name": "a", "phase": "InProgress", "step": "Joining"}]);
    let during_operation = || Objects {
        operation: Some(upgrade(
            &json!({"phase": "InProgress", "machines": entries}),
        )),
        ..Objects::of(blocked.clone(), &[other(OPERATION, Level::InProgress)])
    };
    assert_eq!(during_operation().progress().work, Work::None);
    let found = lines([Objects::of(healthy(), &[]), during_operation()]);
    assert!(found.contains(&want[2].to_owned()), "{found:?}");

    let mut objects = Objects::of(blocked, &[]);
    assert_eq!(
        Objects::of(objects.machines[0].clone(), &[])
            .progress()
            .work,
        Work::None
    );
    objects.machines.push(machine("b", "ClusterTransitioning"));
    let progress = objects.progress();
    assert_eq!(progress.work, Work::MayBeHeld);
    assert!(progress.faults.is_empty());
}

#[test]
fn an_operation_of_the_reboot_policy_has_a_line_only_if_it_has_failed() {
    for (level, is_automatic, want) in [
        (Level::InProgress, true, true),
        (Level::Working, true, true),
        (Level::Broken, true, false),
        (Level::InProgress, false, false),
    ] {
        let mut operation = json!({
            "metadata": {"name": "x", "generateName": "reboot-policy-"}, "status": {"phase": "InProgress"},
            "spec": {"clusterRef": {"name": "prod"}, "kind": "reboot", "rollingReboot": {"onlyRequired": true}},
        });
        if is_automatic {
            operation["metadata"]["labels"] = json!({ichor_crds::AUTOMATIC: "true"});
        }
        let objects = Objects {
            operation: Some(operation),
            ..Objects::of(healthy(), &[other(OPERATION, level)])
        };
        let entry = &objects.progress().entries[&entries::Subject::new(OPERATION, "x")];
        assert_eq!(entry.is_silent, want, "{level:?} {is_automatic}");
    }
}

#[test]
fn a_failed_operation_that_is_paused_is_a_failure_and_no_work() {
    let read = |is_paused: bool, level, reason| {
        let status =
            json!({"phase": "Paused", "failureReason": "it hangs", "observedGeneration": 1});
        let mut operation = upgrade(&status);
        operation["metadata"]["generation"] = json!(1 + u8::from(is_paused));
        operation["spec"]["paused"] = json!(is_paused);
        let item = Item {
            assessment: Assessment::new(level, reason, ""),
            ..other(OPERATION, level)
        };
        let objects = Objects {
            operation: Some(operation),
            ..Objects::of(healthy(), &[item])
        };
        objects.progress()
    };
    let paused = read(true, Level::Waiting, "Paused");
    assert_eq!(paused.work, Work::None);
    assert_eq!(paused.faults, read(false, Level::Broken, "Failed").faults);
    assert_eq!(
        paused.paused_failures,
        ["operation x has failed, and is paused: it hangs"]
    );
}

#[test]
fn each_wait_at_the_end_says_why_and_how_long() {
    #[rustfmt::skip]
    let cases = [
        ("busy", None),
        ("failed", None),
        ("rest", Some("Ichor reports no work. The watch ends in 20 seconds, unless a recent edit starts some")),
        ("sick", Some("a new fault has appeared. The watch ends in 90 seconds, unless it goes away")),
        ("stopped", Some("Ichor's controller does not run. The watch ends in 7 minutes, unless it returns")),
    ];
    let old_faults = [
        (
            "halted",
            Some("the remaining work may be held. The watch ends in 60 seconds, unless it goes on"),
        ),
        (
            "unsent",
            Some("Ichor has yet to send a change. The watch ends in 5 minutes, unless it is sent"),
        ),
    ];
    let after_work = cases.map(|(word, want)| ("busy", word, want));
    let from_start = old_faults.map(|(word, want)| (word, word, want));
    for (first, word, want) in after_work.into_iter().chain(from_start) {
        let mut watch = Watch::new(&reading(first).expect("a reading"));
        for word in [first, word] {
            watch.observe(&reading(word).expect("a reading"), now());
        }
        let found = watch
            .countdown()
            .and_then(|countdown| countdown.explain(now()));
        assert_eq!(found.as_deref(), want, "{word}");
    }
}

#[test]
fn a_commit_may_be_missing_if_git_owns_objects_and_no_edit_was_seen() {
    let read = |label: &str, generation: i64, observed: i64, reason: &str| {
        let mut cluster = cluster();
        cluster["metadata"]["labels"] = json!({label: "talos"});
        cluster["metadata"]["generation"] = json!(generation);
        cluster["status"]["observedGeneration"] = json!(observed);
        let objects = Objects {
            cluster: Some(cluster),
            ..Objects::of(machine("a", reason), &[])
        };
        objects.progress()
    };
    let flux = "kustomize.toolkit.fluxcd.io/name";
    // Columns: the label, and of the second reading the generation, the observed generation and the
    // machine's reason.
    for (label, generation, observed, reason, want) in [
        (flux, 1, 1, "Converged", Some("Flux")),
        (
            "argocd.argoproj.io/instance",
            1,
            1,
            "Converged",
            Some("Argo CD"),
        ),
        ("team", 1, 1, "Converged", None),
        (flux, 2, 1, "Converged", None),
        (flux, 2, 2, "Converged", None),
        (flux, 1, 1, "ChangePending", None),
    ] {
        let first = read(label, 1, 1, "Converged");
        let mut watch = Watch::new(&first);
        watch.observe(&first, now());
        watch.observe(&read(label, generation, observed, reason), now());
        assert_eq!(
            watch.silent_git_tool(),
            want,
            "{label} {generation} {observed} {reason}"
        );
    }
}

#[test]
fn a_user_who_leaves_gets_the_commands_that_the_operation_allows() {
    let node = json!({"name": "a", "machine": "a"});
    let restore = json!({"backupRef": {"name": "nightly"}, "snapshot": "s", "confirm": "prod"});
    let sent = json!([{"name": "a", "phase": "InProgress", "recordedRequest": "Reset"}]);
    let running = json!({"phase": "InProgress"});
    #[rustfmt::skip]
    let cases = [
        ("reboot", "rollingReboot", json!({}), running.clone(), "follow pause cancel"),
        ("reset", "node", node.clone(), running.clone(), "follow pause cancel"),
        ("reset", "node", node, json!({"phase": "InProgress", "machines": sent}), "follow pause"),
        ("etcdRestore", "etcdRestore", restore.clone(), json!({"phase": "Pending"}), "follow pause cancel"),
        ("etcdRestore", "etcdRestore", restore, running, "follow cancel"),
        ("shutdown", "shutdown", json!({"within": "3m"}), json!({"phase": "ShutDown"}), "follow"),
    ];
    for (kind, field, block, status, want) in cases {
        let operation = json!({
            "metadata": {"name": "x"}, "status": status,
            "spec": {"clusterRef": {"name": "prod"}, "kind": kind, field: block},
        });
        let operation: TalosOperation = serde_json::from_value(operation).expect("an operation");
        let found: Vec<String> = steps_after_leaving(&operation)
            .iter()
            .filter_map(|step| step.command("ichor-system"))
            .collect();
        let want: Vec<String> = want
            .split(' ')
            .map(|verb| format!("ichor operation {verb} x"))
            .collect();
        assert_eq!(found, want, "{kind}");
    }
}
