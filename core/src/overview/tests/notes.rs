//! Tests what the status says about storages, deleted patches and a forbidden namespace.

use super::*;

fn status(all: &Inventory) -> String {
    let found = briefs(&all.items(now()), all, now()).into_iter();
    found
        .map(|brief| {
            let steps = sentences(&brief.steps, "ichor-system");
            format!("{}: {}\n{steps}\n", brief.subjects.join(" "), brief.cause)
        })
        .collect::<Vec<_>>()
        .concat()
}

#[test]
fn only_a_storage_without_effect_is_listed() {
    for (level, is_listed) in [(Inactive, true), (Working, false), (Broken, false)] {
        let mut all = inventory(cluster(), &[machine("a", "Converged")]);
        let mut storage = other("TalosStorage", level);
        storage.assessment.reason = "NotRunning".to_owned();
        all.insert("x", Digest::Storage(storage, None));
        assert_eq!(status(&all).contains("spec.target"), is_listed, "{level:?}");
        assert_eq!(all.cluster("prod", now()).level, Working);
        all.remove("TalosStorage", "x");
        assert_eq!(status(&all), "");
    }
}

#[test]
fn a_stage_that_no_operation_boots_is_listed_even_after_its_revert() {
    for (purpose, is_paused, want) in [
        (json!("Accepted"), false, Some("remove stage")),
        (json!("Accepted"), true, Some("end the pause")),
        (json!("Reboot"), true, Some("end the pause")),
        (json!(null), true, Some("end the pause")),
        (json!("Reboot"), false, None),
        (json!("Repair"), true, None),
    ] {
        let mut staged = machine("a", "Converged");
        staged["status"]["staged"] =
            json!({"configHash": "a", "state": "Saved", "purpose": purpose});
        if is_paused {
            set_condition(&mut staged, "Paused", "True", "Paused");
        }
        let text = status(&inventory(cluster(), &[staged]));
        assert_eq!(
            text.contains("any boot activates it"),
            want.is_some(),
            "{text}"
        );
        assert!(text.contains(want.unwrap_or_default()), "{text}");
    }
}

#[test]
fn a_failed_change_of_the_kubelet_leads_to_its_log() {
    let kubelet = "machine.kubelet.extraArgs 1 >2";
    for (part, verdict, controllers, want) in [
        (kubelet, "Unhealthy", json!([]), Some("kubelet")),
        (kubelet, "Undone", json!([]), Some("kubelet")),
        (
            kubelet,
            "Unhealthy",
            json!(["k8s.KubeletSpecController"]),
            Some("controller-runtime"),
        ),
        (kubelet, "Lost", json!([]), None),
        (kubelet, "Corrected", json!([]), None),
        ("machine.sysctls 1 >2", "Unhealthy", json!([]), None),
    ] {
        let failed = json!({
            "metadata": {"name": "a"}, "spec": {"approval": "Approved", "identity": {"uuid": "a"}},
            "status": {"format": 1, "unprovenChange": {"parts": [part]}, "failedChange": {"verdict": verdict}, "failedControllers": controllers},
        });
        let failed = serde_json::from_value(failed).expect("a machine");
        assert_eq!(cause_log(&failed), want, "{part} {verdict}");
    }
}

#[test]
fn returned_patches_wait_for_the_machine_that_is_down() {
    let after = "2026-12-01T11:00:00Z";
    let before = "2026-12-01T09:00:00Z";
    let down = "CurrentConfigUnavailable";
    for (created, reason_of_a, reason_of_b, waits) in [
        (after, "Converged", down, true),
        (before, "Converged", down, false),
        (after, "AwaitingAcceptance", down, false),
        (after, "Converged", "Converged", false),
    ] {
        let mut pruned = cluster();
        set_condition(&mut pruned, "Pruned", "True", "FilesDeleted");
        let mut machines = [machine("a", reason_of_a), machine("b", reason_of_b)];
        if reason_of_a == "AwaitingAcceptance" {
            machines[0]["status"]["awaitingAcceptance"] =
                json!([{"setting": "pruned", "value": EARLIER}]);
        }
        let mut all = inventory(pruned, &machines);
        let patch = other("TalosConfigPatch", Working);
        all.insert(
            "x",
            Digest::Patch(patch, Step::say(""), created.parse().ok()),
        );
        let text = status(&all);
        assert_eq!(text.contains("Ichor waits for b,"), waits, "{text}");
        assert_eq!(text.contains("deleted objects again"), !waits, "{text}");
        assert!(reasons(&all).contains(&"FilesDeleted".to_owned()));
    }
}

#[test]
fn a_forbidden_namespace_is_named_once() {
    let mut all = Inventory::new(controller_not_known("the role ichor-viewer allows that"));
    all.namespace = "default".to_owned();
    for kind in ["TalosCluster", "TalosMachine", "TalosOperation"] {
        all.set_forbidden(kind, true);
    }
    assert!(!status(&all).contains("Namespace"));
    all.set_forbidden("TalosEtcdBackup", true);
    let text = status(&all);
    assert!(text.starts_with("Namespace default: "), "{text}");
    assert_eq!(text.matches("ichor-viewer").count(), 1, "{text}");
    assert_eq!(all.items(now()).len(), 5, "programs still get each item");
}
