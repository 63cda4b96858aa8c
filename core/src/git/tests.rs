use super::pruned::{Count, Edits, Folder};
use super::quiet::EditSeries;
use super::restored::Revision;
use super::*;
use crate::common::applied::LAST_APPLIED;
use crate::overview::operation::State;
use crate::overview::{revert, sentences};
use ichor_crds::{PruneScope, TalosCluster};
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};
use std::time::{Duration, Instant};

#[test]
fn a_change_waits_for_the_end_of_the_edits() {
    let quiet = Duration::from_secs(15);
    let start = Instant::now();
    let at = |second| start + Duration::from_secs(second);
    let steady: Vec<_> = (0..=420).step_by(10).collect();
    let later = [&steady[..31], &[400]].concat();
    for (what, edits, read, now, want) in [
        ("one edit", &[0][..], 1, 1, Some(14)),
        ("the quiet time is over", &[0], 15, 15, None),
        ("a second edit", &[0, 10], 15, 15, Some(10)),
        ("a slow reading", &[0, 2], 1, 60, Some(0)),
        ("steady edits", &steady[..30], 295, 295, Some(5)),
        ("five minutes of them", &steady[..31], 301, 301, None),
        ("two more", &steady, 421, 421, Some(14)),
        ("the next commit", &later, 401, 401, Some(14)),
    ] {
        let mut burst = None;
        for second in edits {
            burst = Some(EditSeries::after_edit(burst, at(*second), quiet));
        }
        let wait = burst.expect("an edit").wait(at(read), at(now), quiet);
        assert_eq!(wait.map(|time| time.as_secs()), want, "{what}");
    }
}

fn cluster() -> TalosCluster {
    let spec = json!({
        "endpoint": "https://10.5.0.2:6443", "talosVersion": "v1.14.3", "kubernetesVersion": "v1.36.1",
        "secretsBundleRef": {"name": "prod"}, "kubernetesAccess": "self",
    });
    TalosCluster::new("prod", serde_json::from_value(spec).expect("a spec"))
}

#[test]
fn only_a_new_spec_makes_a_cluster_wait() {
    let mut cluster = cluster();
    for (what, generation, is_edited, waits) in [
        ("at rest", 1, false, false),
        ("a restart", 1, true, false),
        ("a new spec", 2, true, true),
        ("a moment later", 2, true, true),
        ("the edits have ended", 2, false, false),
    ] {
        cluster.metadata.generation = Some(generation);
        let mut status = cluster.status.clone().unwrap_or_default();
        status.observed_generation = Some(generation);
        quiet::report(&mut status, &cluster, is_edited, Timestamp::UNIX_EPOCH);
        assert_eq!(!status.conditions.is_empty(), waits, "{what}");
        cluster.status = Some(status);
    }
}

#[test]
fn each_loss_of_a_folder_needs_its_own_acceptance() {
    let mut cluster = cluster();
    let rows = [
        ("one patch", 1, false),
        ("it is deleted", 0, false),
        ("two", 2, false),
        ("one is left", 1, false),
        ("none is left", 0, true),
        ("one returns", 1, false),
        ("accept", 0, true),
        ("it is accepted", 0, false),
        ("new ones", 3, false),
        ("another accident", 0, true),
    ];
    for (second, (what, from_git, waits)) in (0..).zip(rows) {
        // The patches of commands do not count beside those of a tool.
        let owned = Count {
            from_git,
            all: from_git + 2,
            applied: from_git,
            ..Count::default()
        };
        assert_eq!(
            Folder::of(&cluster, owned) != Folder::Intact,
            waits,
            "{what}"
        );
        let mut status = cluster.status.clone().unwrap_or_default();
        pruned::report(
            &mut status,
            &cluster,
            owned,
            Edits::Stopped,
            Timestamp::from_second(second).expect("a time"),
        );
        cluster.status = Some(status);
        let folder = Folder::of(&cluster, owned);
        assert_eq!(matches!(folder, Folder::Pruned(_)), waits, "{what}");
        if let ("accept", Folder::Pruned(consent)) = (what, folder) {
            cluster.spec.accept.push(consent);
        }
    }
}

#[test]
fn without_a_tool_only_the_loss_of_all_objects_at_once_is_held() {
    use Edits::{Ongoing, Stopped};
    for (what, history, is_held) in [
        ("the only patch", &[(1, Ongoing)][..], false),
        ("two at once", &[(2, Stopped)], true),
        (
            "one after the other",
            &[(3, Stopped), (2, Ongoing), (1, Ongoing)],
            true,
        ),
        (
            "the last one later",
            &[(2, Stopped), (1, Ongoing), (1, Stopped), (1, Ongoing)],
            false,
        ),
        (
            "long after the loss",
            &[(2, Stopped), (0, Ongoing), (0, Stopped)],
            true,
        ),
    ] {
        let mut cluster = cluster();
        for (all, edits) in history.iter().copied().chain([(0, Ongoing)]) {
            let mut status = cluster.status.clone().unwrap_or_default();
            let count = Count {
                all,
                ..Count::default()
            };
            pruned::report(&mut status, &cluster, count, edits, Timestamp::UNIX_EPOCH);
            assert_eq!(
                pruned::expires_when_edits_stop(&status, count),
                all == 1 && !status.conditions.is_empty(),
                "{what}"
            );
            cluster.status = Some(status);
        }
        assert_eq!(
            matches!(Folder::of(&cluster, Count::default()), Folder::Pruned(_)),
            is_held,
            "{what}"
        );
    }
}

#[test]
fn patches_of_commands_do_not_hide_the_loss_of_the_applied_ones() {
    use Edits::{Ongoing, Stopped};
    // Each step has the numbers of applied objects, of failed ones among them, and of others.
    #[rustfmt::skip]
    let rows = [
        ("two at once", &[(2, 0, 1, Stopped), (0, 0, 1, Ongoing)][..], true),
        ("one after the other", &[(2, 0, 2, Stopped), (1, 0, 2, Ongoing), (0, 0, 2, Ongoing)], true),
        ("the last one later", &[(2, 0, 2, Stopped), (1, 0, 2, Stopped), (0, 0, 2, Ongoing)], false),
        ("the only one", &[(1, 0, 2, Ongoing), (1, 0, 2, Ongoing), (0, 0, 2, Ongoing)], false),
        ("the only one, with all others", &[(1, 0, 1, Stopped), (0, 0, 0, Ongoing)], true),
        ("the others", &[(2, 0, 2, Stopped), (2, 0, 0, Ongoing)], false),
        ("a command after the loss", &[(2, 0, 0, Stopped), (0, 0, 0, Stopped), (0, 0, 2, Stopped)], true),
        ("one returns", &[(2, 0, 1, Stopped), (0, 0, 1, Stopped), (1, 0, 1, Ongoing)], false),
        ("all have failed", &[(2, 0, 1, Stopped), (2, 2, 1, Stopped), (1, 1, 1, Ongoing), (0, 0, 1, Ongoing)], false),
        ("one has failed", &[(2, 1, 1, Stopped), (0, 0, 1, Ongoing)], true),
    ];
    for (what, history, is_held) in rows {
        let mut cluster = cluster();
        let mut count = Count::default();
        for &(applied, failed, others, edits) in history {
            count = Count {
                from_git: 0,
                all: applied + others,
                failed,
                applied,
                applied_and_failed: failed,
            };
            let mut status = cluster.status.clone().unwrap_or_default();
            pruned::report(&mut status, &cluster, count, edits, Timestamp::UNIX_EPOCH);
            let ends = pruned::expires_when_edits_stop(&status, count);
            cluster.status = Some(status);
            let is_last = applied == 1 && pruned::scope(&cluster) == PruneScope::Applied;
            assert!(ends || !is_last, "{what}");
        }
        let folder = Folder::of(&cluster, count);
        assert_eq!(matches!(folder, Folder::Pruned(_)), is_held, "{what}");
    }
}

#[test]
fn a_loss_ends_with_a_new_object_once_no_machine_would_lose_a_setting() {
    let guard = json!({"scope": "Applied", "prunedAt": "2026-01-01T12:00:00Z"});
    let mut cluster = cluster();
    cluster.status = serde_json::from_value(json!({"pruneGuard": guard})).expect("a status");
    let revision = |created: &str, generation: i64| {
        let metadata = json!({"uid": created, "generation": generation, "creationTimestamp": format!("2026-01-01T{created}Z")});
        Revision::of([&serde_json::from_value(metadata).expect("metadata")])
    };
    let none = Revision::of([]);
    let old = revision("11:59:00", 1);
    let replaced = revision("11:59:59", 1);
    let new = revision("12:05:00", 1);
    let edited = revision("12:05:00", 2);
    #[rustfmt::skip]
    let rows = [
        ("created again", new, &[Some(new), Some(new)][..], true),
        ("replaced before the report", replaced, &[Some(replaced)], true),
        ("one machine is unread, or would lose a setting", new, &[Some(new), None], false),
        ("one was compared before the creation", new, &[Some(new), Some(none)], false),
        ("edited since the comparison", edited, &[Some(new)], false),
        ("only an older object", old, &[Some(old)], false),
        ("no object", none, &[Some(none)], false),
        ("no machine", new, &[], false),
    ];
    for (what, objects, lossless, want) in rows {
        assert_eq!(objects.restores(&cluster, lossless), want, "{what}");
    }
}

#[test]
fn a_loss_and_its_time_can_be_read_from_the_condition_alone() {
    let (noticed, later) = (
        Timestamp::UNIX_EPOCH,
        Timestamp::from_second(100).expect("a time"),
    );
    for (from_git, applied) in [(2, 2), (0, 2), (0, 0)] {
        let before = Count {
            from_git,
            applied,
            all: 2,
            ..Count::default()
        };
        let gone = Count::default();
        let mut cluster = cluster();
        for (count, now) in [(before, later), (gone, noticed), (gone, later)] {
            let mut status = cluster.status.clone().unwrap_or_default();
            pruned::report(&mut status, &cluster, count, Edits::Stopped, now);
            let mut stored = json!(cluster);
            stored["status"] = json!({"conditions": status.conditions});
            cluster = serde_json::from_value(stored).expect("a cluster");
            let read = cluster.status.as_ref().expect("a status");
            assert_eq!(read.prune_guard, status.prune_guard, "{before:?} {count:?}");
        }
        let held = Folder::Pruned(pruned::acceptance(noticed));
        assert_eq!(Folder::of(&cluster, gone), held, "{before:?}");
    }
}

#[test]
fn the_revert_of_the_first_patches_is_no_loss_of_a_folder() {
    for (generations, is_held) in [([1, 1], false), ([1, 2], true)] {
        let failed = json!({"type": "Ready", "status": "False", "reason": "ChangeFailed", "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z"});
        let patches = generations.map(|generation| {
            let patch = json!({"metadata": {"generation": generation}, "spec": {"clusterRef": {"name": "prod"}, "patch": "{}"}, "status": {"conditions": [failed]}});
            serde_json::from_value(patch).expect("a patch")
        });
        let mut cluster = cluster();
        for failed in [
            0,
            patches
                .into_iter()
                .filter(pruned::is_new_and_failed)
                .count(),
        ] {
            let mut status = cluster.status.clone().unwrap_or_default();
            let count = Count {
                all: 2,
                failed,
                ..Count::default()
            };
            pruned::report(
                &mut status,
                &cluster,
                count,
                Edits::Stopped,
                Timestamp::UNIX_EPOCH,
            );
            cluster.status = Some(status);
        }
        assert_eq!(
            Folder::of(&cluster, Count::default()) != Folder::Intact,
            is_held,
            "{generations:?}"
        );
    }
}

#[test]
fn the_advice_for_an_applied_object_names_its_file() {
    for (manager, generation, want) in [
        ("kubectl", 2, "in its file, and apply that again."),
        (
            "kubectl",
            1,
            "correct its file before the next apply: kubectl delete",
        ),
        ("kubectl-create", 2, "kubectl edit"),
        ("ichor-cli", 2, "kubectl edit"),
    ] {
        let metadata =
            json!({"name": "a", "generation": generation, "managedFields": [{"manager": manager}]});
        let patch =
            json!({"metadata": metadata, "spec": {"clusterRef": {"name": "prod"}, "patch": "{}"}});
        let step = revert(&serde_json::from_value(patch).expect("a patch"));
        let advice = sentences(&[step], "ichor-system");
        assert!(advice.contains(want), "{manager}: {advice}");
    }
    let copy = json!({
        "metadata": {"name": "a", "managedFields": [{"manager": "argocd-controller"}]},
        "spec": {"clusterRef": {"name": "prod"}, "kind": "shutdown"},
    });
    let advice = State::Copied.next(&serde_json::from_value(copy).expect("an operation"));
    let want = "Remove its file from Git. To carry it out instead: kubectl annotate";
    assert!(advice.contains(want), "{advice}");
}

fn entry(manager: &str, operation: &str, spec: &Value) -> Value {
    json!({"manager": manager, "operation": operation, "fieldsV1": {"f:spec": spec}})
}

#[test]
fn only_ichor_gives_up_fields_and_only_those_that_a_tool_applies() {
    let own = json!({".": {}, "f:paused": {}, "f:target": {".": {}, "f:role": {}}});
    let applied = json!({"f:target": {"f:role": {}}});
    for (owner, tool, operation, left) in [
        (
            "ichor-cli",
            "kustomize-controller",
            "Apply",
            &json!({"f:paused": {}}),
        ),
        (
            "ichor",
            "argocd-controller",
            "Apply",
            &json!({"f:paused": {}}),
        ),
        ("ichor-cli", "argocd-controller", "Update", &own),
        ("ichor-cli", "kubectl", "Apply", &json!({"f:paused": {}})),
        ("ichor-cli", "kubectl", "Update", &own),
        ("ichor-cli", "terraform", "Apply", &own),
        ("terraform", "kustomize-controller", "Apply", &own),
    ] {
        let mut entries = vec![
            entry(owner, "Update", &own),
            entry(tool, operation, &applied),
        ];
        assert_eq!(fields::hand_over(&mut entries), *left != own);
        assert_eq!(
            entries,
            [
                entry(owner, "Update", left),
                entry(tool, operation, &applied)
            ]
        );
        assert!(
            !fields::hand_over(&mut entries),
            "{owner} and {tool}, again"
        );
    }
}

#[test]
fn fields_outside_git_are_listed_from_the_last_item_to_the_first() {
    let own = json!({"f:drain": {"f:force": {}}, "f:names": {r#"v:"a""#: {}, r#"v:"b""#: {}, r#"v:"c""#: {}}, "f:volumes": {r#"k:{"name":"x"}"#: {}}});
    let applied = json!({"f:names": {r#"v:"b""#: {}}, "f:volumes": {r#"k:{"name":"y"}"#: {}}});
    let object = json!({
        "metadata": {"managedFields": [entry("ichor-cli", "Update", &own), entry("kustomize-controller", "Apply", &applied)]},
        "spec": {"default": 1, "drain": {"force": true}, "names": ["a", "b", "c"], "volumes": [{"name": "y"}, {"name": "x"}]},
    });
    assert_eq!(
        fields::ichor_only_fields(&object),
        [
            "/spec/drain",
            "/spec/names/2",
            "/spec/names/0",
            "/spec/volumes/1"
        ]
    );
}

#[test]
fn fields_that_a_tool_applies_on_the_client_side_are_in_git() {
    let spec = json!({"drain": {"force": true, "timeout": "1m"}, "endpoint": "a", "names": ["a"]});
    let own = json!({"f:drain": {"f:force": {}, "f:timeout": {}}, "f:endpoint": {}, "f:names": {r#"v:"a""#: {}}});
    let partial = json!({"drain": {"timeout": "1m"}, "endpoint": "b", "names": []});
    let key = format!("f:{LAST_APPLIED}");
    let claims = json!({"f:metadata": {"f:annotations": {key: {}}}, "f:spec": {}});
    for (manager, file, want) in [
        ("argocd-controller", &spec, ""),
        ("argocd-controller", &partial, "/spec/drain/force"),
        ("kubectl", &spec, "/spec/drain /spec/endpoint /spec/names"),
    ] {
        let text = json!({"spec": file}).to_string();
        let entries = json!([entry("ichor-cli", "Update", &own), {"manager": manager, "operation": "Update", "fieldsV1": claims}]);
        let object = json!({"metadata": {"annotations": {LAST_APPLIED: text}, "managedFields": entries}, "spec": spec});
        assert_eq!(
            fields::ichor_only_fields(&object).join(" "),
            want,
            "{manager}"
        );
    }
}

#[test]
fn an_edit_names_each_field_but_shows_no_patch() {
    let old = json!({"install": {"disk": "/dev/sda"}, "role": "worker"});
    let new = json!({"install": {"diskSelector": {"serial": "S1"}}, "patch": "password", "role": "worker"});
    assert_eq!(
        edit::describe("spec", &old, &new, "show"),
        [
            "in Git, remove spec.install.disk",
            r#"in Git, set spec.install.diskSelector.serial: "S1""#,
            "in Git, set spec.patch to its new value. Once it is stored, this prints it: show",
        ]
    );
}
