//! Tests how a machine is shown while an operation works on it, or waits to upgrade it.

use super::*;

pub(super) fn running(reason: &str) -> Value {
    let mut machine = with_health(machine("a", reason), true);
    machine["status"]["talosVersion"] = "v1.14.0".into();
    machine["status"]["kubernetesVersion"] = "v1.37.0".into();
    machine
}

fn add_operation(all: &mut Inventory, spec: &Value, status: &Value, word: &'static str) {
    let mut object = json!({"metadata": {"name": "x"}, "spec": spec, "status": status});
    object["spec"]["clusterRef"] = json!({"name": "prod"});
    let object = serde_json::from_value(object).expect("an operation");
    let mut item = other("TalosOperation", InProgress);
    item.assessment.word = word;
    let activities = Activities::of(&object, now());
    all.insert("x", Digest::Operation(item, activities, Vec::new()));
}

/// The status of an operation that is at `step` on the machine `a`.
pub(super) fn at_step(step: Option<&str>, request: Option<&str>) -> Value {
    let entry = json!({
        "name": "a", "phase": "InProgress", "step": step, "recordedRequest": request,
        "recordedAt": request.map(|_| EARLIER), "bootID": request.map(|_| "boot-1"),
    });
    json!({"phase": "InProgress", "machines": [entry]})
}

pub(super) fn on_machine(kind: &str) -> Value {
    json!({"kind": kind, "node": {"name": "a", "machine": "a"}})
}

#[test]
fn a_machine_is_in_progress_from_the_recorded_request_until_its_return() {
    let reboot = on_machine("reboot");
    let talos = json!({"kind": "talosUpgrade", "talosUpgrade": {"version": "v1.14.0"}});
    let kubernetes =
        json!({"kind": "kubernetesUpgrade", "kubernetesUpgrade": {"version": "v1.37.0"}});
    let install = Some("LifecycleService.Upgrade");
    let mut settling = at_step(Some("rebooting"), Some("Reboot"));
    settling["machines"][0]["healthySince"] = EARLIER.into();
    let mut failed = at_step(Some("rebooting"), Some("Reboot"));
    failed["failureReason"] = "it has not begun to reboot".into();
    #[rustfmt::skip]
    let cases = [
        (&reboot, at_step(Some("draining"), None), None),
        (&reboot, at_step(Some("rebooting"), None), None),
        (&reboot, at_step(Some("rebooting"), Some("Reboot")), Some("rebooting")),
        (&reboot, settling, None),
        (&reboot, at_step(Some("uncordoning"), Some("Reboot")), None),
        (&reboot, failed, None),
        (&talos, at_step(Some("pulling the image"), None), None),
        (&talos, at_step(Some("installing"), install), Some("installing")),
        (&talos, at_step(Some("rebooting"), Some("Upgrade")), Some("rebooting")),
        (&talos, at_step(Some("checking the version"), Some("Reboot")), None),
        (&kubernetes, at_step(Some("updating the kubelet"), Some("ApplyConfiguration")), Some("updating the kubelet")),
        (&on_machine("reset"), at_step(Some("resetting"), Some("Reset")), Some("resetting")),
        (&on_machine("powerOff"), at_step(Some("powering off"), Some("Shutdown")), Some("powering off")),
        (&json!({"kind": "shutdown"}), at_step(None, Some("Shutdown")), Some("powering off")),
        (&json!({"kind": "etcdDefragment"}), at_step(Some("defragmenting etcd"), Some("EtcdDefragment")), None),
    ];
    for (spec, status, step) in cases {
        let mut all = inventory(cluster(), &[running("Converged")]);
        add_operation(&mut all, spec, &status, "InProgress");
        let found = (
            all.machine_standing("a", now()).to_string(),
            all.machine("a", now()).word,
            all.is_healthy("a", now()),
            all.healthy_machines("prod", now()),
        );
        let (standing, word, count) = match step {
            Some(step) => (format!("in progress, {step}"), "InProgress", "0/1"),
            None => ("healthy, up to date".to_owned(), "Working", "1/1"),
        };
        let want = (standing, word, Some(step.is_none()), count.to_owned());
        assert_eq!(found, want, "{spec} {status}");
        assert_eq!(all.items(now())[0].assessment.level, InProgress);
    }
}

#[test]
fn a_reboot_hides_no_problem_that_outlasts_it() {
    let rebooting = at_step(Some("rebooting"), Some("Reboot"));
    for (reason, want) in [
        ("OperationInProgress", "in progress, rebooting"),
        ("RebootRequired", "in progress, rebooting"),
        ("CurrentConfigUnavailable", "in progress, rebooting"),
        ("RenderFailed", "rebooting, render failed"),
        ("AwaitingAcceptance", "rebooting, needs acceptance"),
    ] {
        let mut all = inventory(cluster(), &[running(reason)]);
        add_operation(&mut all, &on_machine("reboot"), &rebooting, "InProgress");
        assert_eq!(all.machine_standing("a", now()).to_string(), want);
    }
}

#[test]
fn a_reboot_does_not_hide_the_cause_of_a_failed_change() {
    let mut failed = with_health(machine("a", "Unhealthy"), false);
    failed["status"]["conditions"][0]["message"] = "the kubelet is dead".into();
    set_condition(&mut failed, "ChangeFailed", "True", "Unhealthy");
    let mut all = inventory(cluster(), &[failed]);
    let rebooting = at_step(Some("rebooting"), Some("Reboot"));
    add_operation(&mut all, &on_machine("reboot"), &rebooting, "InProgress");
    assert_eq!(
        all.machine("a", now()).cause(),
        "Operation x is in progress: rebooting. Its change has failed: the kubelet is dead"
    );
}

#[test]
fn a_sick_machine_with_a_staged_revert_asks_for_its_reboot() {
    let mut returned = at_step(None, Some("Reboot"));
    returned["phase"] = "Completed".into();
    returned["machines"][0]["phase"] = "Completed".into();
    returned["machines"][0]["completedAt"] = "2026-12-01T11:59:00Z".into();
    let rebooting = at_step(Some("rebooting"), Some("Reboot"));
    for (boot, status, next) in [
        ("boot-2", &returned, Some("ichor machine reboot a")),
        ("boot-2", &rebooting, Some("ichor operation cancel x")),
        // The operation is the reboot into the revert.
        ("boot-1", &rebooting, None),
    ] {
        let mut staged = with_health(machine("a", "RebootRequired"), false);
        staged["status"]["bootID"] = boot.into();
        set_condition(&mut staged, "NeedsReboot", "True", "NeedsReboot");
        let mut all = inventory(cluster(), &[staged]);
        add_operation(&mut all, &on_machine("reboot"), status, "InProgress");
        let level = all.machine("a", now()).level;
        let steps = sentences(&all.machine_steps("a", now()), "ichor-system");
        let Some(next) = next else {
            assert_eq!((level, steps.as_str()), (InProgress, ""));
            continue;
        };
        assert_eq!(level, Broken, "{status}");
        assert!(
            steps.contains("only when you reboot it") && steps.contains(next),
            "{steps}"
        );
    }
}

#[test]
fn an_upgrade_is_scheduled_only_if_it_will_end_every_difference() {
    let scheduled = ("upgrade scheduled", Inactive);
    let differs = ("Talos v1.13.9 instead of v1.14.0", Waiting);
    for (case, want) in [
        ("Talos is older", scheduled),
        ("Kubernetes is older, too", differs),
        (
            "Kubernetes is older, and the policy upgrades it next",
            scheduled,
        ),
        ("the machine is on hold", differs),
        ("the upgrade is to another version", differs),
        ("the upgrade is for other machines", differs),
        ("the upgrade is paused", differs),
    ] {
        let mut prod = cluster();
        let mut outdated = running("Converged");
        outdated["status"]["talosVersion"] = "v1.13.9".into();
        let mut upgrade = json!({"kind": "talosUpgrade", "talosUpgrade": {"version": "v1.14.0"}});
        let mut word = SCHEDULED;
        if case.starts_with("Kubernetes is older") {
            outdated["status"]["kubernetesVersion"] = "v1.36.1".into();
        }
        match case {
            "Kubernetes is older, and the policy upgrades it next" => {
                prod["status"]["upcoming"] = json!([{"kind": "kubernetesUpgrade"}]);
            }
            "the machine is on hold" => outdated["spec"]["upgradeHold"] = "a disk".into(),
            "the upgrade is to another version" => {
                upgrade["talosUpgrade"]["version"] = "v1.13.10".into();
            }
            "the upgrade is for other machines" => {
                upgrade["talosUpgrade"]["target"] = json!({"role": "worker"});
            }
            "the upgrade is paused" => word = "Paused",
            _ => {}
        }
        let mut all = inventory(prod, &[outdated]);
        add_operation(&mut all, &upgrade, &json!({"phase": "Paused"}), word);
        let found = all.machine_standing("a", now());
        assert_eq!((found.progress.as_str(), found.level), want, "{case}");
        assert_eq!(all.machine("a", now()).word, "Working", "{case}");
    }
}

#[test]
fn a_machine_that_was_healthy_after_its_boot_gets_no_time_to_start() {
    let silent = ("CurrentConfigUnavailable", "Unreachable");
    let sick = ("Unhealthy", "Unhealthy");
    // Columns: the fault, the boot that the operation has ended, the last healthy boot, and the level.
    for ((reason, state), ended, last_healthy, want) in [
        (silent, Some("boot-1"), Some("boot-2"), Broken),
        (sick, Some("boot-1"), Some("boot-2"), Broken),
        (silent, Some("boot-1"), Some("boot-1"), InProgress),
        (sick, Some("boot-1"), Some("boot-1"), InProgress),
        (sick, Some("boot-1"), Some("boot-0"), InProgress),
        (sick, Some("boot-1"), None, InProgress),
        (silent, None, Some("boot-2"), Broken),
        (sick, None, Some("boot-2"), InProgress),
    ] {
        let mut down = machine("a", reason);
        let status = &mut down["status"];
        status["format"] = 1.into();
        status["bootID"] = "boot-2".into();
        status["appliedAt"] = "2026-12-01T11:56:00Z".into();
        status["lastHealthyBootID"] = json!(last_healthy);
        status["health"] = json!({"state": state, "since": "2026-12-01T11:59:30Z"});
        let done = json!({"name": "a", "phase": "Completed", "bootID": ended, "completedAt": "2026-12-01T11:57:00Z"});
        let mut all = inventory(cluster(), &[down]);
        let completed = json!({"phase": "Completed", "machines": [done]});
        all.insert("x", operation("reboot", &completed));
        let found = all.machine("a", now()).level;
        assert_eq!(found, want, "{state} {ended:?} {last_healthy:?}");
    }
}
