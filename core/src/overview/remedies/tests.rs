use crate::overview::controller::controller;
use crate::overview::tests::{cluster, condition, inventory, machine, now, other};
use crate::overview::*;
use ichor_crds::{TalosConfigPatch, TalosOperation};
use serde_json::{Value, json};

pub(super) const FLUX: &str = "kustomize.toolkit.fluxcd.io/name";

pub(super) fn with(mut object: Value, conditions: &[Value]) -> Value {
    let all = object["status"]["conditions"].as_array_mut();
    all.expect("conditions").extend_from_slice(conditions);
    object
}

pub(super) fn add_operation(all: &mut Inventory, mut spec: Value, status: &Value) {
    spec["clusterRef"] = json!({"name": "prod"});
    let object = json!({"metadata": {"name": "x"}, "spec": spec, "status": status});
    insert_operation(all, object);
}

/// Adds a whole operation, whose name is `x`.
pub(super) fn insert_operation(all: &mut Inventory, object: Value) {
    let object: TalosOperation = serde_json::from_value(object).expect("an operation");
    let state = operation::State::of(&object);
    let level = if state == operation::State::Working {
        Level::InProgress
    } else {
        Level::Broken
    };
    let steps = operation_steps(state, &object);
    all.insert(
        "x",
        Digest::Operation(
            other("TalosOperation", level),
            Activities::of(&object, now()),
            steps,
        ),
    );
}

/// Returns the subjects and the steps of each entry of `ichor status`.
pub(super) fn status(all: &Inventory) -> Vec<(String, String)> {
    let found = briefs(&all.items(now()), all, now()).into_iter();
    found
        .map(|brief| {
            (
                brief.subjects.join(" "),
                sentences(&brief.steps, "ichor-system"),
            )
        })
        .collect()
}

#[test]
fn the_revert_of_a_failed_patch_comes_before_another_try() {
    let mut failed = with(
        machine("b", "NetworkTryFailed"),
        &[
            condition("ChangeFailed", "True", "Undone", ""),
            condition("FailedPatches", "True", "ChangeFailed", "firewall"),
        ],
    );
    failed["status"]["awaitingAcceptance"] = json!([{"setting": "tryAgain", "value": "1"}]);
    let machines = [machine("a", "NetworkTryFailed"), failed];
    let secret = json!({"secretRef": {"name": "rules"}});
    for (metadata, spec, applied, want) in [
        (
            json!({"generation": 1}),
            json!({}),
            0,
            "Revert patch firewall: kubectl delete talosconfigpatch firewall -n ichor-system",
        ),
        (
            json!({"generation": 2}),
            json!({}),
            0,
            "Revert or correct patch firewall: kubectl edit talosconfigpatch firewall -n ichor-system",
        ),
        (
            json!({"generation": 1}),
            json!({}),
            1,
            "Revert or correct patch firewall: kubectl edit talosconfigpatch firewall -n ichor-system",
        ),
        (
            json!({"generation": 1, "labels": {FLUX: "apps"}}),
            json!({}),
            0,
            "Revert or correct patch firewall in Git, from which Flux applies it.",
        ),
        (
            json!({"generation": 1}),
            secret,
            0,
            "Revert or correct patch firewall in Secret rules.",
        ),
        (
            Value::Null,
            json!({}),
            0,
            "Revert or correct patch firewall, in Git if it comes from there.",
        ),
    ] {
        let mut all = inventory(cluster(), &machines);
        all.set_forbidden("TalosConfigPatch", metadata.is_null());
        if !metadata.is_null() {
            let mut patch = json!({"metadata": metadata, "spec": spec, "status": {"appliedMachines": 0, "configuredMachines": applied}});
            patch["metadata"]["name"] = "firewall".into();
            patch["spec"]["clusterRef"] = json!({"name": "prod"});
            let patch: TalosConfigPatch = serde_json::from_value(patch).expect("a patch");
            all.insert(
                "firewall",
                Digest::Patch(
                    other("TalosConfigPatch", Level::Working),
                    revert(&patch),
                    None,
                ),
            );
        }
        let steps = format!(
            "{want}\nOnly if the change is not the cause, send it again: ichor cluster accept prod --only tryAgain"
        );
        assert_eq!(
            status(&all),
            [("Patch firewall has failed on b".to_owned(), steps)]
        );
        assert_eq!(all.machine("a", now()).level, Level::Waiting);
    }
    let reverted = status(&inventory(cluster(), &machines));
    assert!(
        reverted.iter().all(|(_, steps)| !steps.contains("accept")),
        "{reverted:?}"
    );
}

#[test]
fn the_patches_of_a_template_are_reverted_together() {
    let changed = |mut machine: Value, patches: &[&str]| {
        let edit = |name| json!({"id": 1, "kind": "Patch", "name": name, "action": "Added"});
        let edits: Vec<_> = patches.iter().map(edit).collect();
        let status = &mut machine["status"];
        status["history"] = json!({"lastChange": {"seenAt": now(), "content": {"edits": edits}}});
        status["awaitingAcceptance"] = json!([{"setting": "tryAgain", "value": "1"}]);
        status["talosVersion"] = json!("v1.14.0");
        machine
    };
    let failed = with(
        machine("a", "NetworkTryFailed"),
        &[
            condition("ChangeFailed", "True", "Undone", ""),
            condition("FailedPatches", "True", "ChangeFailed", "for-a"),
        ],
    );
    let alone = "Revert patch for-a: kubectl delete talosconfigpatch for-a -n ichor-system";
    let deleted = "Other machines wait with their own value of this setting. Revert all their patches, and correct any files \
                   before the next apply: kubectl delete talosconfigpatch for-b for-a -n ichor-system";
    let edited = "Other machines wait with their own value of this setting. Revert or correct patches for-b, for-a together, \
                  in Git if they come from there.";
    // The patches that machine b waits for, the generation of patch for-b, and the first step.
    for (awaited, generation, want) in [
        (&["for-b"][..], Some(1), deleted),
        (&["for-b", "shared"], Some(1), deleted),
        (&["for-b"], Some(2), edited),
        (&["for-b"], None, alone),
        (&["for-a", "for-b"], Some(1), alone),
        (&["shared"], Some(1), alone),
    ] {
        let machines = [
            changed(failed.clone(), &["for-a", "shared"]),
            changed(machine("b", "NetworkTryFailed"), awaited),
        ];
        let mut all = inventory(cluster(), &machines);
        for (name, generation) in [
            ("for-a", Some(1)),
            ("shared", Some(1)),
            ("for-b", generation),
        ] {
            let Some(generation) = generation else {
                continue;
            };
            let patch = json!({"metadata": {"name": name, "generation": generation}, "spec": {"clusterRef": {"name": "prod"}}});
            let patch: TalosConfigPatch = serde_json::from_value(patch).expect("a patch");
            let item = other("TalosConfigPatch", Level::Working);
            all.insert(name, Digest::Patch(item, revert(&patch), None));
        }
        let steps = &status(&all)[0].1;
        assert_eq!(steps.lines().next(), Some(want), "{awaited:?}");
        assert_eq!(steps.lines().count(), 2, "{steps}");
    }
}

#[test]
fn no_reboot_is_advised_while_an_operation_does_it_or_would_refuse_it() {
    let pending = with(
        machine("a", "RebootRequired"),
        &[condition("NeedsReboot", "True", "NeedsReboot", "")],
    );
    let rolling = json!({"kind": "reboot", "rollingReboot": {"onlyRequired": true}});
    let entry = |name: &str, phase: &str, boot: &str| json!({"phase": "InProgress", "machines": [{"name": name, "phase": phase, "bootID": boot, "completedAt": now()}]});
    let calm = inventory(cluster(), std::slice::from_ref(&pending));
    assert_eq!(
        status(&calm)[0].1,
        "To reboot: ichor cluster reboot prod --required"
    );
    let waits = "Another operation must end first. To see it: ichor operation show x";
    let paused = json!({"kind": "reboot", "rollingReboot": {}, "paused": true});
    let mut failed = entry("a", "Pending", "");
    failed["failureReason"] = "why".into();
    for (spec, progress, level, want) in [
        (&rolling, Value::Null, Level::InProgress, ""),
        (&rolling, entry("a", "Pending", ""), Level::InProgress, ""),
        (
            &rolling,
            entry("a", "InProgress", "boot-1"),
            Level::InProgress,
            "",
        ),
        (
            &rolling,
            entry("a", "Completed", "boot-1"),
            Level::InProgress,
            "",
        ),
        // It has got another pending change since its reboot.
        (
            &rolling,
            entry("a", "Completed", "boot-0"),
            Level::Waiting,
            waits,
        ),
        (&rolling, entry("b", "Pending", ""), Level::Waiting, waits),
        (&paused, entry("a", "Pending", ""), Level::Waiting, waits),
        (&rolling, failed, Level::Waiting, waits),
        (
            &json!({"kind": "etcdDefragment"}),
            Value::Null,
            Level::Waiting,
            waits,
        ),
    ] {
        let mut all = calm.clone();
        add_operation(&mut all, spec.clone(), &progress);
        let steps = sentences(&all.machine_steps("a", now()), "ichor-system");
        assert_eq!(
            (all.machine("a", now()).level, steps.as_str()),
            (level, want),
            "{progress}"
        );
    }
}

#[test]
fn a_machine_that_only_a_reboot_repairs_gets_steps_that_are_admitted() {
    let sick = |reason| {
        let mut machine = with(
            machine("a", reason),
            &[
                condition("NeedsReboot", "True", "NeedsReboot", ""),
                condition("Healthy", "False", "Unhealthy", "etcd is not running"),
            ],
        );
        machine["status"]["staged"] =
            json!({"configHash": "a", "state": "Saved", "purpose": "Repair", "bootID": "boot-1"});
        machine
    };
    let rolling = json!({"kind": "reboot", "rollingReboot": {}});
    let single = json!({"kind": "reboot", "node": {"name": "a", "machine": "a"}});
    let entries = json!([{"name": "a", "phase": "InProgress", "bootID": "boot-0", "recordedRequest": "Reboot"}]);
    let waiting = json!({"phase": "InProgress", "machines": entries});
    let failed = json!({"phase": "Paused", "failureReason": "why", "machines": entries});
    for (reason, spec, progress, needs_cancellation) in [
        ("RebootRequired", &rolling, &failed, false),
        ("RebootRequired", &rolling, &waiting, true),
        ("RebootRequired", &single, &failed, true),
        ("NotRunning", &rolling, &failed, false),
        ("NotRunning", &rolling, &waiting, true),
    ] {
        let mut all = inventory(cluster(), &[sick(reason)]);
        add_operation(&mut all, spec.clone(), progress);
        let steps = sentences(&all.machine_steps("a", now()), "ichor-system");
        assert!(
            steps.ends_with("machine reboot a --cluster prod"),
            "{steps}"
        );
        let cancels = steps.contains("ichor operation cancel x");
        assert_eq!(cancels, needs_cancellation, "{steps}");
        assert!(!steps.contains("Only if"), "{steps}");
    }

    // After a power cut, a pending change has nothing to do with the fault.
    let mut starting = sick("RebootRequired");
    starting["status"]["staged"] = Value::Null;
    let all = inventory(cluster(), &[starting]);
    let steps = sentences(&all.machine_steps("a", now()), "ichor-system");
    assert!(
        steps.contains("Only if that change repairs this fault"),
        "{steps}"
    );
}

#[test]
fn a_removal_is_the_last_step_and_only_for_a_machine_that_nothing_explains() {
    let silent = machine("a", "CurrentConfigUnavailable");
    let reboot = json!({"kind": "reboot", "rollingReboot": {}});
    let away = json!([{"name": "a", "phase": "InProgress", "bootID": "boot-1"}]);
    for (neighbour, progress, is_offered) in [
        ("Converged", None, true),
        ("NotRunning", None, false),
        (
            "Converged",
            Some(json!({"phase": "InProgress", "machines": away})),
            false,
        ),
        ("Converged", Some(json!({"phase": "InProgress"})), false),
        (
            "Converged",
            Some(
                json!({"phase": "Paused", "failureReason": "it did not return", "machines": away}),
            ),
            true,
        ),
    ] {
        let mut all = inventory(cluster(), &[silent.clone(), machine("b", neighbour)]);
        if let Some(progress) = &progress {
            add_operation(&mut all, reboot.clone(), progress);
        }
        let steps = sentences(&all.machine_steps("a", now()), "lab");
        let remove = ".\nOnly if it is destroyed or stays off: ichor machine remove a --cluster prod --unreachable -n lab";
        assert_eq!(steps.ends_with(remove), is_offered, "{progress:?}: {steps}");
        assert_eq!(
            steps.contains("remove"),
            is_offered,
            "{progress:?}: {steps}"
        );
    }
}

#[test]
fn a_difference_of_versions_leads_to_its_upgrade_or_to_the_spec() {
    let differs = [condition("VersionsDiffer", "True", "VersionsDiffer", "")];
    for (talos, kubernetes, want) in [
        (
            ["v1.13.9", "v1.14.0"],
            "v1.36.1",
            "To upgrade: ichor upgrade talos v1.14.0 --cluster prod",
        ),
        (
            ["v1.14.0", "v1.14.2"],
            "v1.37.0",
            "Set spec.talosVersion of the TalosCluster to v1.14.2 in Git, from which Flux applies it.",
        ),
        (
            ["v1.14.0"; 2],
            "v1.35.4",
            "An upgrade cannot skip a minor release. To list the versions that fit: ichor upgrade kubernetes --cluster prod",
        ),
        (
            ["v1.14.0"; 2],
            "v1.36.1",
            "To upgrade: ichor upgrade kubernetes v1.37.0 --cluster prod",
        ),
        (
            ["v1.14.2"; 2],
            "v1.37.0",
            "Set spec.talosVersion of the TalosCluster to v1.14.2 in Git, from which Flux applies it.",
        ),
        (["v1.14.0", "v1.15.0; reboot"], "v1.37.0", ""),
    ] {
        let mut prod = with(cluster(), &differs);
        prod["metadata"]["labels"] = json!({FLUX: "apps"});
        let machines = [0, 1].map(|index| {
            let mut one = machine(["a", "b"][index], "Converged");
            one["status"]["talosVersion"] = talos[index].into();
            one["status"]["kubernetesVersion"] = kubernetes.into();
            one
        });
        let all = inventory(prod, &machines);
        assert_eq!(status(&all)[0].1, want);
        assert_eq!(all.cluster_standing("prod", now()).level, Level::Waiting);
    }
}

#[test]
#[rustfmt::skip]
fn a_cilium_that_is_newer_than_the_spec_leads_to_the_spec_first() {
    let command = "ichor upgrade cilium v1.18.2 --cluster prod";
    let set = |version: &str| format!("Set spec.cni.cilium.version of the TalosCluster to {version}.");
    for (running, want) in [
        ("v1.19.1", format!("{}\nTo go back to the older version instead: {command}", set("v1.19.1"))),
        ("v1.20.0", set("v1.20.0")),
        ("v1.18.2", format!("When the spec is right, apply it: {command}")),
        ("v1.17.9", format!("When the spec is right, apply it: {command}")),
    ] {
        let mut prod = with(cluster(), &[condition("Cilium", "False", "CiliumDiffers", "")]);
        prod["spec"]["cni"] = json!({"provider": "cilium", "cilium": {"version": "v1.18.2"}});
        prod["status"]["ciliumVersion"] = running.into();
        assert_eq!(status(&inventory(prod, &[machine("a", "Converged")]))[0].1, want);
    }
}

#[test]
fn a_name_from_a_machine_adds_nothing_to_a_command() {
    let mut sick = machine("a", "Unhealthy");
    sick["status"]["nodeName"] = "a; reboot".into();
    assert_eq!(
        status(&inventory(cluster(), &[sick]))[0].1,
        "To see why: ichor machine show a"
    );
}

#[test]
fn each_warning_of_a_machine_has_a_step() {
    for (kind, want) in [
        ("ControllerWarning", "before the machine reboots"),
        ("LinkMissing", "Correct the name of the link"),
    ] {
        let warned = with(
            machine("a", "Converged"),
            &[condition(kind, "True", kind, "")],
        );
        let all = inventory(cluster(), &[warned]);
        let found = status(&all);
        assert!(found[0].1.contains(want), "{found:?}");
        assert!(all.machine_steps("a", now())[0].text.contains(want));
    }
    let finding =
        json!({"setting": "failingController", "value": "a", "message": "a may not come back"});
    let waiting = condition("Waiting", "True", "FindingUnconfirmed", "");
    let mut all = inventory(cluster(), &[machine("a", "Converged")]);
    let held = json!({"phase": "Paused", "conditions": [waiting], "findings": [finding]});
    add_operation(
        &mut all,
        json!({"kind": "reboot", "rollingReboot": {}}),
        &held,
    );
    assert!(
        status(&all)[0]
            .1
            .starts_with("Correct what would keep the machine from booting"),
        "{:?}",
        status(&all)
    );
}

#[test]
fn the_controller_may_be_away_for_a_while_when_its_only_control_plane_restarts() {
    let upgrade = json!({"kind": "kubernetesUpgrade", "kubernetesUpgrade": {"version": "v1.37.1"}});
    let reboot = json!({"kind": "reboot", "rollingReboot": {}});
    for (renewed, access, machines, operation, want) in [
        (
            "11:55",
            "self",
            1,
            Some((&upgrade, "worker")),
            Level::InProgress,
        ),
        ("11:55", "self", 1, Some((&reboot, "a")), Level::InProgress),
        ("11:55", "self", 1, Some((&reboot, "worker")), Level::Broken),
        ("11:45", "self", 1, Some((&upgrade, "a")), Level::Broken),
        ("11:55", "bundle", 1, Some((&upgrade, "a")), Level::Broken),
        ("11:55", "self", 2, Some((&upgrade, "a")), Level::Broken),
        ("11:55", "self", 1, None, Level::Broken),
    ] {
        let mut prod = cluster();
        prod["spec"]["kubernetesAccess"] = access.into();
        let mut all = inventory(
            prod,
            &[machine("a", "Converged"), machine("b", "Converged")][..machines],
        );
        let lease = json!({"metadata": {}, "spec": {"renewTime": format!("2026-12-01T{renewed}:00.000000Z"), "leaseDurationSeconds": 15}});
        all.leader = controller(
            Some(&serde_json::from_value(lease).expect("a Lease")),
            "lab",
            now(),
        );
        if let Some((spec, name)) = operation {
            let entry = json!({"name": name, "phase": "InProgress", "bootID": "1"});
            let status = json!({"phase": "InProgress", "machines": [entry]});
            add_operation(&mut all, spec.clone(), &status);
        }
        assert_eq!(
            all.items(now())[0].assessment.level,
            want,
            "{renewed} {access} {machines}"
        );
    }
}

#[test]
fn a_machine_that_falls_silent_after_a_change_may_have_an_empty_configuration() {
    let silent = with(
        machine("a", "CurrentConfigUnavailable"),
        &[condition("ChangeFailed", "True", "Lost", "why")],
    );
    let steps = inventory(cluster(), &[silent]).machine_steps("a", now());
    let text = sentences(&steps, "ichor-system");
    assert!(text.starts_with("Revert or correct"), "{text}");
    assert!(text.contains("config not found"), "{text}");
}

#[test]
fn a_failed_change_is_one_entry_for_people_and_keeps_its_items() {
    let failed = with(
        machine("b", "NotRunning"),
        &[
            condition(
                "ChangeFailed",
                "True",
                "Unhealthy",
                "a change of maxPod has failed: why",
            ),
            condition("FailedPatches", "True", "ChangeFailed", "typo"),
        ],
    );
    let waiting = |name, reason| {
        let mut other = with(
            machine(name, reason),
            &[condition("UnsafeToReboot", "True", "ChangeFailed", "")],
        );
        other["status"]["awaitingAcceptance"] = json!([{"setting": "tryAgain", "value": "1"}]);
        other
    };
    let mut all = inventory(
        cluster(),
        &[
            waiting("a", "ClusterTransitioning"),
            failed,
            waiting("c", "Unhealthy"),
        ],
    );
    let ready = condition("Ready", "False", "ChangeFailed", "");
    // The second patch has worked for a while.
    for (created, verb) in [
        (ready["lastTransitionTime"].clone(), "delete"),
        (json!("2026-01-01T00:00:00Z"), "edit"),
    ] {
        let patch = json!({
            "metadata": {"name": "typo", "generation": 1, "creationTimestamp": created}, "spec": {"clusterRef": {"name": "prod"}},
            "status": {"appliedMachines": 0, "configuredMachines": 1, "conditions": [ready]},
        });
        let item = Item {
            names: vec!["typo".to_owned()],
            assessment: Assessment::new(Level::Broken, "ChangeFailed", ""),
            ..other("TalosConfigPatch", Level::Broken)
        };
        all.insert(
            "typo",
            Digest::Patch(
                item,
                revert(&serde_json::from_value(patch).expect("a patch")),
                None,
            ),
        );
        let items = all.items(now());
        let found = briefs(&items, &all, now());
        assert_eq!(
            (items.len(), found.len()),
            (4, 2),
            "the sick machine keeps its entry"
        );
        assert_eq!(found[0].subjects, ["Patch typo has failed on b"]);
        assert_eq!(
            found[0].cause,
            "a change of maxPod has failed\nOn b: why\nThese machines wait: a, c\nDo not reboot these machines, which have staged it: a, c"
        );
        assert!(
            found[0].steps[0]
                .sentence("")
                .contains(&format!("kubectl {verb} "))
        );
        assert_eq!(
            found[0].steps.last().and_then(|step| step.dialog.clone()),
            Some(Dialog::TryAgain)
        );
        assert_eq!(all.cluster_steps("prod", now()), found[0].steps);
    }
}

#[test]
fn no_list_calls_a_degraded_machine_fine() {
    for (kind, reason, want) in [
        (
            "ControllerWarning",
            "BreaksNextBoot",
            "degraded, may not boot",
        ),
        ("OutsideSubnets", "OutsideSubnets", "degraded, may not boot"),
        ("VolumeFailed", "VolumeFailed", "degraded, volume failed"),
        (
            "VolumeFailed",
            "VolumesNotRead",
            "degraded, volumes not known",
        ),
        ("DiskPressure", "DiskPressure", "degraded, disk pressure"),
    ] {
        let warning = [condition(kind, "True", reason, "a")];
        let all = if kind == "DiskPressure" {
            inventory(with(cluster(), &warning), &[machine("a", "Converged")])
        } else {
            inventory(cluster(), &[with(machine("a", "Converged"), &warning)])
        };
        assert_eq!(all.machine_standing("a", now()).to_string(), want);
        assert_eq!(all.cluster_standing("prod", now()).to_string(), want);
        assert_eq!(
            [
                all.machine("a", now()).word,
                all.cluster("prod", now()).word
            ],
            ["Waiting"; 2]
        );
        let found = briefs(&all.items(now()), &all, now());
        assert_eq!(
            (found.len(), found[0].level, found[0].steps.len()),
            (1, Level::Waiting, 1),
            "{reason}"
        );
        assert!(found[0].cause.starts_with("a: "));
    }
}

#[test]
fn a_setting_that_several_machines_lack_is_one_item() {
    let machines = ["a", "b"].map(|name| {
        with(
            machine(name, "Converged"),
            &[condition(
                "ControllerWarning",
                "True",
                "SettingNotApplied",
                name,
            )],
        )
    });
    let all = inventory(cluster(), &machines);
    assert_eq!(all.items(now()).len(), 1);
    assert!(status(&all)[0].1.contains("narrow spec.target"));
}

#[test]
#[rustfmt::skip]
fn a_wait_that_needs_a_person_has_a_way_out() {
    let upgrade = json!({"kind": "talosUpgrade", "talosUpgrade": {"version": "v1.14.3"}});
    let reboot = json!({"kind": "reboot", "rollingReboot": {}});
    let reset = json!({"kind": "reset", "node": {"name": "a", "machine": "a"}});
    for (spec, cause, want) in [
        (&upgrade, "TwoControlPlanes", vec!["ichor operation cancel x", "ichor upgrade talos v1.14.3 --cluster prod"]),
        (&reboot, "TwoControlPlanes", vec!["ichor operation cancel x", "ichor cluster reboot prod --required"]),
        (&reset, "MachinePaused", vec!["ichor operation cancel x", "wipe machine a with its local volumes, remove spec.paused from the TalosMachine"]),
        (&upgrade, "ClusterPaused", vec!["To continue, remove spec.paused from the TalosCluster"]),
        (&upgrade, "MemberUnhealthy", vec!["ichor etcd status prod"]),
        (&reset, "KubernetesUnavailable", vec!["the DNS record api.example points"]),
        (&reboot, "OfALaterRelease", vec!["Fix the cause"]),
    ] {
        let mut object = json!({
            "metadata": {"name": "x"}, "spec": spec,
            "status": {"phase": "Paused", "conditions": [condition("NeedsManualAction", "True", cause, "why")]},
        });
        object["spec"]["clusterRef"] = json!({"name": "prod"});
        let object: TalosOperation = serde_json::from_value(object).expect("an operation");
        let mut item = other("TalosOperation", Level::Waiting);
        item.assessment.reason = operation::impasse(&object).expect("an impasse").reason.to_owned();
        let mut named = cluster();
        named["spec"]["endpoint"] = "https://api.example:6443".into();
        let mut all = inventory(named, &[machine("a", "Converged")]);
        let steps = operation_steps(operation::State::of(&object), &object);
        all.insert("x", Digest::Operation(item.clone(), Activities::default(), steps));
        let advice = sentences(&all.steps(&item, now()), "ichor-system");
        assert_eq!(advice.lines().count(), want.len(), "{advice}");
        assert!(advice.lines().zip(want).all(|(line, part)| line.contains(part)), "{advice}");
    }
}

#[test]
fn a_held_wipe_that_is_paused_offers_its_cancellation() {
    let entry = json!({"name": "a", "phase": "InProgress", "volumes": {"lost": ["shop/db"]}});
    let pause = condition("NeedsManualAction", "True", "MachinePaused", "why");
    let object = json!({
        "metadata": {"name": "x"},
        "spec": {"clusterRef": {"name": "prod"}, "kind": "reset", "node": {"name": "a", "machine": "a"}},
        "status": {"phase": "Paused", "machines": [entry], "conditions": [pause]},
    });
    let object: TalosOperation = serde_json::from_value(object).expect("an operation");
    let state = operation::State::of(&object);
    assert_eq!(state, operation::State::Unconfirmed);
    let advice = state.next(&object);
    assert!(advice.contains("ichor operation cancel x"), "{advice}");
    assert!(advice.contains("remove spec.paused"), "{advice}");
}

#[test]
fn the_end_of_a_pause_names_the_wipe_that_it_starts() {
    let mut all = inventory(cluster(), &[machine("a", "Paused")]);
    let advice = |all: &Inventory| sentences(&all.machine_steps("a", now()), "ichor-system");
    assert!(advice(&all).starts_with("To continue, remove spec.paused"));
    add_operation(
        &mut all,
        json!({"kind": "reset", "node": {"name": "a", "machine": "a"}}),
        &json!({"phase": "Paused"}),
    );
    assert!(advice(&all).contains("let operation x wipe the machine"));
}

#[test]
fn deleted_patches_are_shown_beside_an_operation() {
    let pruned = with(
        cluster(),
        &[condition("Pruned", "True", "FilesDeleted", "")],
    );
    let mut all = inventory(pruned, &[machine("a", "Converged")]);
    add_operation(&mut all, json!({"kind": "etcdDefragment"}), &Value::Null);
    assert!(status(&all)[0].1.ends_with("ichor cluster accept prod"));
}

#[test]
fn a_pause_promises_no_change_unless_a_wipe_has_gone_too_far() {
    let mut paused = machine("a", "Converged");
    paused["spec"]["paused"] = true.into();
    for (call, want) in [
        (None, "Ichor changes nothing there"),
        (Some("Reset"), "does not stop operation x"),
    ] {
        let mut all = inventory(cluster(), std::slice::from_ref(&paused));
        let entry = json!({"name": "a", "phase": "InProgress", "step": "resetting", "recordedRequest": call});
        add_operation(
            &mut all,
            json!({"kind": "reset", "node": {"name": "a", "machine": "a"}}),
            &json!({"phase": "InProgress", "machines": [entry]}),
        );
        let advice = all.advice("prod", now());
        assert!(
            advice.iter().any(|advice| advice.message.contains(want)),
            "{advice:?}"
        );
    }
}

#[test]
fn a_change_that_waits_for_a_control_plane_that_is_off_needs_a_person() {
    let machines = [
        machine("a", "ClusterTransitioning"),
        machine("b", "CurrentConfigUnavailable"),
    ];
    let mut all = inventory(cluster(), &machines);
    assert_eq!(all.machine("a", now()).level, Level::InProgress);
    let off = json!({"name": "b", "phase": "Stopped", "bootID": "boot-1", "stoppedAt": now()});
    add_operation(
        &mut all,
        json!({"kind": "powerOff", "node": {"name": "b", "machine": "b"}}),
        &json!({"phase": "Completed", "machines": [off]}),
    );
    assert_eq!(all.machine("a", now()).level, Level::Waiting);
    let advice = sentences(&all.machine_steps("a", now()), "ichor-system");
    assert!(advice.starts_with("Power on"), "{advice}");
}

#[test]
fn a_healthy_machine_and_a_paused_cluster_name_a_waiting_wipe() {
    let reset = json!({"kind": "reset", "node": {"name": "b", "machine": "b"}});
    let replace = json!({"kind": "replaceControlPlane", "replaceControlPlane": {"machine": "b", "replacement": "a", "confirm": "b"}});
    for spec in [reset, replace] {
        let paused = with(cluster(), &[condition("Paused", "True", "Paused", "")]);
        let mut all = inventory(paused, &[machine("a", "Paused"), machine("b", "Converged")]);
        add_operation(&mut all, spec, &json!({"phase": "Paused"}));
        assert_eq!(
            all.machine_steps("b", now())[0].sentence("ichor-system"),
            "An operation will wipe this machine. To see it: ichor operation show x"
        );
        for steps in [
            all.machine_steps("a", now()),
            all.cluster_steps("prod", now()),
        ] {
            assert_eq!(
                sentences(&steps, "ichor-system"),
                "To continue, and let operation x wipe the machine b, remove spec.paused from the TalosCluster."
            );
        }
    }
}

#[test]
fn no_reboot_is_advised_while_another_machine_is_about_to_need_reboot() {
    let needs_reboot = [
        condition("NeedsReboot", "True", "NeedsReboot", ""),
        condition("Healthy", "True", "Healthy", ""),
    ];
    let pending = with(machine("a", "RebootRequired"), &needs_reboot);
    let waiting = |reason| with(machine("b", reason), &needs_reboot);
    let mut settling = waiting("ClusterTransitioning");
    settling["status"]["trial"] = json!({"change": "1"});
    for (other, is_advised) in [
        (settling, false),
        (waiting("ChangePending"), false),
        (machine("b", "TryingNetwork"), false),
        (waiting("RebootRequired"), true),
        (waiting("Paused"), true),
        // Without a trial, this wait may last for ever.
        (waiting("ClusterTransitioning"), true),
        (machine("b", "ChangePending"), true),
    ] {
        let all = inventory(cluster(), &[pending.clone(), other.clone()]);
        let advice = sentences(&all.machine_steps("a", now()), "ichor-system");
        assert_eq!(advice.contains("--required"), is_advised, "{other}");
    }
}

#[test]
fn beside_a_sick_member_the_advice_is_to_stage_the_repair_and_to_restart_by_hand() {
    let offer = json!([{"setting": "stage", "value": "1"}]);
    let stage = json!({"configHash": "a", "state": "Saved", "purpose": "Accepted"});
    for (field, value, other_reason, want) in [
        (
            "awaitingAcceptance",
            &offer,
            "NotRunning",
            "cluster accept prod",
        ),
        ("staged", &stage, "NotRunning", "its power button"),
        ("staged", &stage, "Converged", "--required"),
    ] {
        let mut own = with(
            machine("a", "RebootRequired"),
            &[condition("NeedsReboot", "True", "NeedsReboot", "")],
        );
        own["status"][field] = value.clone();
        let all = inventory(cluster(), &[own, machine("b", other_reason)]);
        let advice = sentences(&all.machine_steps("a", now()), "ichor-system");
        assert!(advice.contains(want), "{advice}");
        let shows_whole_message = all.machine("a", now()).cause.is_none();
        assert_eq!(shows_whole_message, *value == offer, "{field}");
    }
}
