//! Tests the status of a TalosConfigPatch.

use super::*;
use serde_json::{Value, json};

const NOW: Timestamp = Timestamp::UNIX_EPOCH;

fn patch(uid: &str, generation: i64) -> TalosConfigPatch {
    let patch = json!({
        "metadata": {"name": "p", "uid": uid, "generation": generation},
        "spec": {"clusterRef": {"name": "prod"}, "patch": "machine: {}"},
    });
    serde_json::from_value(patch).expect("a patch")
}

fn cluster(bootstrap: bool) -> TalosCluster {
    let cluster = json!({
        "metadata": {"name": "prod"},
        "spec": {
            "endpoint": "https://10.5.0.2:6443", "talosVersion": "v1.14.0", "kubernetesVersion": "v1.37.0",
            "secretsBundleRef": {"name": "prod"}, "bootstrap": bootstrap, "kubernetesAccess": "bundle",
        },
    });
    serde_json::from_value(cluster).expect("a cluster")
}

/// Returns a machine whose configuration with the hash "a" was verified with this patch.
fn seen(ready: bool, applied: &str, verified: Option<&TalosConfigPatch>) -> Seen {
    let mut conditions = Vec::new();
    condition(&mut conditions, READY, ready, "Reason", "text", None, NOW);
    let machine = json!({
        "metadata": {"name": "m"},
        "spec": {"approval": "Approved", "identity": {"uuid": "m"}},
        "status": {"appliedHash": applied, "conditions": conditions},
    });
    let machine: TalosMachine = serde_json::from_value(machine).expect("a machine");
    Seen {
        machine: Stored::new(machine.into()),
        verified: verified.map(|patch| Verified::new("a", std::iter::once(patch))),
    }
}

#[test]
fn a_machine_is_counted_only_if_it_is_known_to_have_the_patch() {
    let (current, older, deleted) = (patch("p", 2), patch("p", 1), patch("q", 2));
    for (what, machine, want) in [
        ("verified", seen(true, "a", Some(&current)), true),
        ("not compared", seen(true, "a", None), false),
        ("edited", seen(true, "a", Some(&older)), false),
        ("created again", seen(true, "a", Some(&deleted)), false),
        ("changed since", seen(true, "b", Some(&current)), false),
        ("not ready", seen(false, "a", Some(&current)), false),
    ] {
        let status = report(&current, Some(&cluster(true)), &[machine], NOW);
        assert_eq!(status.machines, Some(1), "{what}");
        assert_eq!(status.applied_machines, Some(i32::from(want)), "{what}");
        assert_eq!(status.conditions[0].status == "True", want, "{what}");
    }
}

#[test]
fn a_patch_without_machines_is_ready_if_ichor_configures_its_cluster() {
    for (bootstrap, want) in [
        (None, reason::CLUSTER_NOT_FOUND),
        (Some(false), reason::EXISTING_CLUSTER),
        (Some(true), READY),
    ] {
        let status = report(&patch("p", 1), bootstrap.map(cluster).as_ref(), &[], NOW);
        assert_eq!(status.conditions[0].reason, want);
    }
}

#[test]
fn a_new_leader_keeps_the_status_of_an_unchanged_patch() {
    let (mut patch, cluster) = (patch("p", 1), cluster(true));
    let before = [seen(true, "a", Some(&patch))];
    patch.status = Some(report(&patch, Some(&cluster), &before, NOW));
    for (generation, ready, want) in [(1, true, READY), (1, false, READY), (2, true, WAITING)] {
        patch.metadata.generation = Some(generation);
        let status = report(&patch, Some(&cluster), &[seen(ready, "a", None)], NOW);
        assert_eq!(status.conditions[0].reason, want, "{generation} {ready}");
    }
}

/// Returns a machine with this reason of `Ready`, and more fields in its status.
fn machine_with(why: &str, more: &Value, verified: Option<&TalosConfigPatch>) -> Seen {
    let mut seen = seen(why == READY, "a", verified);
    let mut machine = json!(seen.machine.object());
    machine["status"]["conditions"][0]["reason"] = why.into();
    machine["status"]["format"] = 1.into();
    for (field, value) in more.as_object().expect("fields") {
        machine["status"][field] = value.clone();
    }
    let machine: TalosMachine = serde_json::from_value(machine).expect("a machine");
    seen.machine = Stored::new(machine.into());
    seen
}

/// Stores the next status of a patch, and returns the reasons of its conditions.
fn report_reasons(patch: &mut TalosConfigPatch, seen: &[Seen]) -> String {
    let status = report(patch, Some(&cluster(true)), seen, NOW);
    let conditions = &patch.status.insert(status).conditions;
    let reasons: Vec<_> = conditions.iter().map(|one| one.reason.as_str()).collect();
    reasons.join(" ")
}

fn unproven() -> Value {
    json!({"unprovenChange": {"parts": ["machine.kubelet"]}})
}

fn failed_by(name: &str) -> Value {
    let condition = |kind, status| json!({"type": kind, "status": status, "reason": "Unhealthy", "message": "", "lastTransitionTime": NOW});
    json!({
        "unprovenChange": {"parts": ["machine.kubelet"]},
        "failedChange": {"verdict": "Unhealthy", "patches": [name]},
        "conditions": [condition(READY, "False"), condition(CHANGE_FAILED, "True")],
    })
}

#[test]
#[rustfmt::skip]
fn a_patch_that_has_worked_waits_only_for_machines_that_lack_it() {
    const OTHER_CAUSE: &str = "Ready MachinesNotReady";
    let (current, older, nothing) = (patch("p", 2), patch("p", 1), json!({}));
    let has = Some(&current);
    for (what, machine, want) in [
        ("at rest", machine_with(READY, &nothing, has), READY),
        ("another patch waits", machine_with(reason::CHANGE_PENDING, &nothing, has), OTHER_CAUSE),
        ("and a new leader", machine_with(reason::CHANGE_PENDING, &nothing, None), OTHER_CAUSE),
        ("another patch is tested", machine_with(reason::TRYING_KUBELET, &unproven(), has), OTHER_CAUSE),
        ("another patch has failed", machine_with(reason::UNHEALTHY, &failed_by("q"), has), OTHER_CAUSE),
        ("another patch waits for a window", machine_with(reason::OUTSIDE_WINDOW, &nothing, has), READY),
        ("sick", machine_with(reason::UNHEALTHY, &nothing, has), OTHER_CAUSE),
        ("this patch has failed", machine_with(reason::UNHEALTHY, &failed_by("p"), has), CHANGE_FAILED),
        ("newly selected", machine_with(reason::CHANGE_PENDING, &nothing, Some(&older)), WAITING),
        ("drifted", machine_with(reason::NODE_DRIFTED, &nothing, has), WAITING),
        ("drifted, and a new leader", machine_with(reason::NODE_DRIFTED, &nothing, None), WAITING),
    ] {
        let mut patch = current.clone();
        assert_eq!(report_reasons(&mut patch, &[seen(true, "a", has)]), READY);
        assert_eq!(report_reasons(&mut patch, &[machine]), want, "{what}");
        assert_eq!(report_reasons(&mut patch, &[seen(true, "a", has)]), READY, "{what}");
    }
}

#[test]
fn an_edited_patch_and_a_new_machine_are_waited_for() {
    let mut patch = patch("p", 1);
    let old = seen(true, "a", Some(&patch));
    assert_eq!(
        report_reasons(&mut patch, std::slice::from_ref(&old)),
        READY
    );
    let with_new = [old, seen(false, "b", None)];
    for _ in 0..2 {
        assert_eq!(report_reasons(&mut patch, &with_new), WAITING);
    }
    patch.metadata.generation = Some(2);
    let sick = [machine_with(reason::UNHEALTHY, &unproven(), Some(&patch))];
    for _ in 0..2 {
        assert_eq!(report_reasons(&mut patch, &sick), WAITING);
    }
}

#[test]
#[rustfmt::skip]
fn a_text_is_kept_until_the_next_one_has_worked() {
    let large = format!("# {}", "a".repeat(TalosConfigPatchStatus::LAST_WORKING_PATCH_MAX));
    let (nothing, healthy) = (json!({}), json!({"health": {"state": "Healthy", "since": NOW}}));
    let mut patch = patch("p", 0);
    for (step, text, why, more, is_verified, want) in [
        ("no verdict yet", "first", READY, &unproven(), true, None),
        ("it has worked", "first", READY, &nothing, true, Some("first")),
        ("a new leader sees the edit", "bad", READY, &nothing, false, Some("first")),
        ("ready before the verdict", "bad", READY, &unproven(), true, Some("first")),
        ("it fails", "bad", reason::UNHEALTHY, &failed_by("p"), true, Some("first")),
        ("a second bad edit", "worse", reason::UNHEALTHY, &unproven(), true, Some("first")),
        ("a sick machine", "worse", reason::UNHEALTHY, &nothing, true, Some("first")),
        ("another patch needs a reboot", "second", reason::REBOOT_REQUIRED, &healthy, true, Some("second")),
        ("a credential", "password: hunter2", READY, &nothing, true, None),
        ("no credential", "third", READY, &nothing, true, Some("third")),
        ("too large", large.as_str(), READY, &nothing, true, None),
    ] {
        if patch.spec.patch != text {
            text.clone_into(&mut patch.spec.patch);
            patch.metadata.generation = patch.metadata.generation.map(|last| last + 1);
        }
        let machine = machine_with(why, more, is_verified.then_some(&patch));
        let status = report(&patch, Some(&cluster(true)), &[machine], NOW);
        assert_eq!(status.last_working_patch.as_deref(), want, "{step}");
        patch.status = Some(status);
    }
}

#[test]
fn a_kept_text_is_dropped_once_its_credential_is_recognized() {
    let mut patch = patch("p", 1);
    let text = "{kind: KubeCredentialProviderConfig, configFiles: [{name: a, content: mountain}]}";
    patch.status.get_or_insert_default().last_working_patch = Some(text.to_owned());
    assert_eq!(
        report(&patch, Some(&cluster(true)), &[], NOW).last_working_patch,
        None
    );
}

#[test]
fn no_text_is_kept_for_a_secret_or_without_machines() {
    let kept = |patch: &TalosConfigPatch, seen: &[Seen]| {
        report(patch, Some(&cluster(true)), seen, NOW).last_working_patch
    };
    let mut patch = patch("p", 1);
    assert_eq!(kept(&patch, &[]), None);
    let inline = [seen(true, "a", Some(&patch))];
    assert_eq!(kept(&patch, &inline).as_deref(), Some("machine: {}"));
    patch.status = Some(report(&patch, Some(&cluster(true)), &inline, NOW));
    // The reconciler puts the text of the Secret into `spec.patch`.
    patch.spec.secret_ref = Some(ichor_crds::PatchSecretRef::new("text"));
    patch.metadata.generation = Some(2);
    assert_eq!(kept(&patch, &inline), None);
    assert_eq!(kept(&patch, &[seen(true, "a", Some(&patch))]), None);
}

#[test]
fn a_patch_is_ready_only_with_the_current_version_of_its_secret() {
    let (mut patch, cluster) = (patch("p", 1), cluster(true));
    let version = |text: &str| Ok(Some(text.to_owned()));
    patch.status = Some(report_with_secret(
        &patch,
        &version("1"),
        Some(&cluster),
        &[],
        NOW,
    ));
    let verified = [seen(true, "a", Some(&patch))];
    patch.status = Some(report(&patch, Some(&cluster), &verified, NOW));
    let restarted = [seen(true, "a", None)];
    for (secret, machines, want) in [
        (version("1"), &verified, READY),
        (version("1"), &restarted, READY),
        (version("2"), &verified, WAITING),
        (version("2"), &restarted, WAITING),
        (Err("gone".to_owned()), &verified, reason::RENDER_FAILED),
    ] {
        let status = report_with_secret(&patch, &secret, Some(&cluster), machines, NOW);
        assert_eq!(status.conditions[0].reason, want, "{secret:?}");
        assert_eq!(status.secret_version, secret.ok().flatten());
    }
}

#[test]
fn a_host_name_is_unique_wherever_it_is_set() {
    let machine = |name: &str, approval: &str, hostname: Option<&str>, node: Option<&str>| {
        let machine = json!({
            "metadata": {"name": name}, "status": {"nodeName": node},
            "spec": {"approval": approval, "clusterRef": {"name": "prod"}, "identity": {"uuid": name}, "hostname": hostname},
        });
        serde_json::from_value::<TalosMachine>(machine).expect("a machine")
    };
    let machines = [
        machine("a", "Approved", Some("in-spec.example.com"), None),
        machine("b", "Approved", None, Some("from-dhcp")),
        machine("c", "Approved", None, None),
        machine("d", "Pending", Some("pending"), None),
    ];
    let mut named = patch("p", 1);
    "machine: {network: {hostname: In_Patch}}".clone_into(&mut named.spec.patch);
    named.spec.target = serde_json::from_value(json!({"machines": ["c"]})).expect("a target");
    let patches = [named];
    let own = hostnames::of_machine(&machines[2], &patches);
    assert_eq!(own.as_deref(), Some("In_Patch"));
    assert!(hostnames::is_contested(
        &machines[0],
        "in-patch",
        patches.iter()
    ));
    assert!(!hostnames::is_contested(
        &machines[0],
        "free",
        patches.iter()
    ));
    for (machine, hostname, want) in [
        ("new", "free", ""),
        ("new", "pending", ""),
        ("c", "in-patch", ""),
        (
            "new",
            "in-spec",
            "machine a is also Node \"in-spec\" (spec.hostname)",
        ),
        ("new", "from-dhcp.example.com", "(status.nodeName)"),
        ("a", "in-patch", "(TalosConfigPatch p)"),
        ("new", "--", "gives no name for a Node"),
    ] {
        let checked =
            |cluster| hostnames::check(cluster, machine, hostname, machines.iter(), patches.iter());
        assert_eq!(checked("lab").is_ok(), hostname != "--", "{hostname}");
        let error = checked("prod").err().unwrap_or_default();
        assert!(error.contains(want), "{hostname}: {error}");
        assert_eq!(error.is_empty(), want.is_empty(), "{hostname}: {error}");
    }
}

/// [contract-with-patches]
#[test]
fn a_patch_for_another_contract_is_not_ready() {
    for (contract, want) in [("v1.13", reason::RENDER_FAILED), ("v1.14", READY)] {
        let mut patch = patch("p", 1);
        patch.spec.contract = Some(contract.to_owned());
        let status = report(&patch, Some(&cluster(true)), &[], NOW);
        assert_eq!(status.conditions[0].reason, want);
    }
}
