//! Objects from a backup or an export start nothing [copies-start-nothing].

use super::lookups::{CP, OTHER, operation, stub};
use crate::ports::{Access, LookupError};
use crate::stub::Stub;
use crate::test_webhook::{create, object, update, with};
use ichor_core::common::applied::LAST_APPLIED;
use ichor_core::git::repeats;
use ichor_crds::AUTOMATIC;
use k8s_openapi::api::coordination::v1::Lease;
use serde_json::{Value, json};

const NOW: &str = "2026-11-29T12:00:00Z";
const COPIED: &str = "ichor.maesh.dev/copied";
const AT: &str = "ichor.maesh.dev/requested-at";
const BY: &str = "ichor.maesh.dev/requested-by";
const UID: &str = "ichor.maesh.dev/requested-by-uid";
const ID: &str = "ichor.maesh.dev/request-id";

fn reclaim() -> Value {
    let spec =
        json!({"address": "10.5.0.7", "clusterRef": {"name": "prod"}, "clusterCredentials": true});
    object("MachineReclaim", "reclaim-1", spec)
}

fn shutdown() -> Value {
    let spec = json!({"clusterRef": {"name": "prod"}, "kind": "shutdown"});
    object("TalosOperation", "op-1", spec)
}

fn on_machine(kind: &str) -> Value {
    let mut block = json!({"name": "cp-1", "machine": CP});
    if matches!(kind, "reset" | "remove") {
        block["confirm"] = json!("cp-1");
    }
    operation(kind, "node", block)
}

/// `object` with annotations, as the API server sends it in a request at [`NOW`].
fn with_annotations(object: Value, annotations: Value) -> Value {
    let backup =
        json!({"manager": "kubectl-create", "operation": "Update", "time": "2026-11-01T12:00:00Z"});
    let request = json!({"manager": "velero", "operation": "Update", "time": NOW});
    let changes = [
        ("/metadata/annotations", annotations),
        ("/metadata/managedFields", json!([request, backup])),
    ];
    with(object, &changes)
}

/// The annotations of admission in an object that a user created at this time.
fn recorded(user: &str, at: &str) -> Value {
    json!({BY: user, UID: format!("uid-of-{user}"), AT: at, ID: "0d7b1f9e-6a53-4c38-8f5e-2c1b7a9d4e60"})
}

#[tokio::test]
async fn a_new_object_with_annotations_of_admission_is_marked() {
    let alice = |at: &str| recorded("alice", at);
    for (what, annotations, is_copy) in [
        ("no annotations", json!({}), false),
        ("another annotation", json!({"a": "b"}), false),
        ("a retry", json!({"ichor.maesh.dev/retry": "true"}), false),
        // Another mutating webhook changed the object, so the API server calls this one again.
        ("this request", alice(NOW), false),
        ("59 seconds ago", alice("2026-11-29T11:59:01Z"), false),
        ("a minute ago", alice("2026-11-29T11:59:00Z"), true),
        ("in the future", alice("2026-11-29T12:01:00Z"), true),
        ("not a time", alice("now"), true),
        ("another user", recorded("bob", NOW), true),
        (
            "another user with the same name",
            with(
                alice(NOW),
                &[("/ichor.maesh.dev~1requested-by-uid", json!("9"))],
            ),
            true,
        ),
        (
            "no time of the request",
            with(
                alice(NOW),
                &[("/ichor.maesh.dev~1requested-at", Value::Null)],
            ),
            true,
        ),
        ("only the ID", json!({ID: "x"}), true),
        ("only the mark", json!({COPIED: "false"}), true),
    ] {
        for object in [reclaim(), shutdown()] {
            let object = with_annotations(object, annotations.clone());
            let response = create(stub(), &object).await;
            response.check("");
            let stored = &response.object["metadata"]["annotations"];
            let mark = stored[COPIED].as_str();
            assert_eq!(mark, is_copy.then_some("true"), "{what}: {stored}");
            assert_eq!(stored[AT], NOW, "{what}: {stored}");
            assert_eq!(stored[BY], "alice", "{what}: {stored}");
            let warns = response
                .warnings
                .iter()
                .any(|text| text.contains("is a copy"));
            assert_eq!(warns, is_copy, "{what}: {:?}", response.warnings);
            assert!(response.warnings.iter().all(|text| text.len() <= 256));
        }
    }
}

fn written_by(manager: &str, object: Value) -> Value {
    let is_server_side = matches!(manager, "kubectl" | "kustomize-controller");
    let operation = if is_server_side { "Apply" } else { "Update" };
    let entry = json!({"manager": manager, "operation": operation, "time": NOW});
    with(object, &[("/metadata/managedFields", json!([entry]))])
}

/// [git-repeats-nothing]
#[tokio::test]
async fn a_recorded_shutdown_from_git_is_a_copy_and_one_from_kubectl_gets_a_warning() {
    const FLUX: &str = "kustomize-controller";
    const COPY: &str = "Remove its file from Git. To start it instead: kubectl annotate";
    const APPLIED: &str = "the next apply runs it again";
    let first = serde_json::from_value(written_by(FLUX, shutdown())).expect("an operation");
    let mut lease = Lease::default();
    assert!(repeats::record(&mut lease, [&first]));
    let changed = |pointer, value| with(shutdown(), &[(pointer, value)]);
    let hurried = changed("/spec/shutdown", json!({"within": "3m"}));
    let renamed = changed("/metadata/name", json!("op-2"));
    let elsewhere = changed("/spec/clusterRef/name", json!("lab"));
    for (what, manager, object, want) in [
        ("the same", FLUX, shutdown(), COPY),
        ("Argo CD", "argocd-controller", shutdown(), COPY),
        ("another spec", FLUX, hurried, COPY),
        ("another name", FLUX, renamed, ""),
        ("another cluster", FLUX, elsewhere, ""),
        ("another kind", FLUX, on_machine("powerOff"), ""),
        ("kubectl apply", "kubectl", shutdown(), APPLIED),
        ("a reboot", "kubectl", on_machine("reboot"), ""),
        ("kubectl create", "kubectl-create", shutdown(), ""),
    ] {
        let mut stub = stub();
        stub.objects.insert("leases", vec![json!(lease)]);
        let clusters = ["prod", "lab"].map(crate::stub::cluster);
        stub.objects.insert("talosclusters", clusters.to_vec());
        let response = create(stub, &written_by(manager, object)).await;
        response.check_warning(want);
        let mark = &response.object["metadata"]["annotations"][COPIED];
        assert_eq!(mark == "true", want == COPY, "{what}");
    }
}

/// [git-repeats-nothing]
#[tokio::test]
async fn an_applied_wipe_is_a_copy_if_it_is_on_record_or_its_cluster_is_new() {
    const OLD: &str = "2026-11-29T11:00:00Z";
    const NEW: &str = "2026-11-29T11:00:01Z";
    let restore = json!({"backupRef": {"name": "nightly"}, "snapshot": "s1", "confirm": "prod"});
    let replace = json!({"machine": CP, "replacement": OTHER, "confirm": CP});
    let wipes = [
        on_machine("reset"),
        on_machine("remove"),
        operation("replaceControlPlane", "replaceControlPlane", replace),
        operation("etcdRestore", "etcdRestore", restore),
    ];
    // Columns: the field manager, whether the request is on record, the creation of its cluster, and the result.
    for (manager, is_recorded, created, is_copy) in [
        ("kubectl", false, OLD, false),
        ("kubectl", true, OLD, true),
        ("kubectl", false, NEW, true),
        ("kubectl-client-side-apply", true, OLD, true),
        ("helm", true, OLD, true),
        ("argocd-controller", true, OLD, true),
        ("kustomize-controller", false, NEW, true),
        ("kubectl-create", true, NEW, false),
        ("ichor-cli", true, NEW, false),
    ] {
        for wipe in &wipes {
            let wipe = written_by(manager, wipe.clone());
            let mut stub = with_applied_cluster(created);
            if is_recorded {
                let first = serde_json::from_value(wipe.clone()).expect("an operation");
                let mut lease = Lease::default();
                assert!(repeats::record(&mut lease, [&first]));
                stub.objects.insert("leases", vec![json!(lease)]);
            }
            let response = create(stub, &wipe).await;
            response.check("");
            let mark = &response.object["metadata"]["annotations"][COPIED];
            assert_eq!(mark == "true", is_copy, "{is_recorded} {created} {wipe}");
            if is_copy {
                response.check_warning("To start it instead: kubectl annotate");
            }
        }
    }

    let mut generated = written_by("argocd-controller", on_machine("reset"));
    generated["metadata"]["name"] = json!("");
    generated["metadata"]["generateName"] = json!("reset-");
    for object in [generated, written_by("kustomize-controller", shutdown())] {
        let response = create(with_applied_cluster(NEW), &object).await;
        response.check("");
        assert!(response.object["metadata"]["annotations"][COPIED].is_null());
    }

    // The cluster may arrive between the two webhooks.
    let mut early = stub();
    early.objects.remove("talosclusters");
    let response = create(early, &written_by("kubectl", on_machine("reset"))).await;
    response.check("no TalosCluster with this name");
    assert_eq!(response.object["metadata"]["annotations"][COPIED], "true");
}

fn with_applied_cluster(created: &str) -> Stub {
    let mut cluster = written_by("kubectl", crate::stub::cluster("prod"));
    cluster["metadata"]["creationTimestamp"] = json!(created);
    let mut stub = stub();
    stub.objects.insert("talosclusters", vec![cluster]);
    stub
}

/// [git-repeats-nothing], and record 0095's second amendment.
#[tokio::test]
async fn the_applied_file_of_a_cluster_or_a_wipe_may_not_request_a_retry() {
    const REFUSED: &str = "may not be set in an applied file";
    const RETRY: &str = "ichor.maesh.dev/retry";
    let retried = |object: &Value, manager: &str| {
        let mut object = written_by(manager, object.clone());
        object["metadata"]["annotations"][RETRY] = json!("true");
        object["metadata"]["managedFields"][0]["fieldsV1"] =
            json!({"f:metadata": {"f:annotations": {"f:ichor.maesh.dev/retry": {}}}});
        object
    };
    let lab = crate::stub::cluster("lab");
    for (plain, refusal) in [
        (lab, REFUSED),
        (on_machine("reset"), REFUSED),
        (on_machine("reboot"), ""),
    ] {
        create(stub(), &retried(&plain, "kubectl"))
            .await
            .check(refusal);
        let mut restored = retried(&plain, "kubectl");
        restored["metadata"]["managedFields"][0]["fieldsV1"]["f:metadata"]["f:annotations"]
            [format!("f:{BY}")] = json!({});
        create(stub(), &restored)
            .await
            .check_warning("is set in an applied file");

        let mut ignored = plain.clone();
        ignored["metadata"]["annotations"][RETRY] = json!("false");
        for manager in [
            "kubectl",
            "kubectl-client-side-apply",
            "helm",
            "argocd-controller",
        ] {
            let applied = retried(&plain, manager);
            update(stub(), &plain, &applied).await.check(refusal);
            update(stub(), &ignored, &applied).await.check(refusal);
            update(stub(), &applied, &applied).await.check("");
        }
        // The applied file of a stored object may have the annotation.
        let mut stored = plain.clone();
        let file = json!({"metadata": {"annotations": {RETRY: "true"}}}).to_string();
        stored["metadata"]["annotations"][LAST_APPLIED] = json!(file);
        for manager in ["kubectl-annotate", "ichor-cli", "curl"] {
            update(stub(), &stored, &retried(&stored, manager))
                .await
                .check_warning("");
        }
    }
}

/// The caller is not the controller's usual service account, whose shutdown skips the webhook.
#[tokio::test]
async fn the_shutdown_for_a_power_cut_is_a_copy_unless_the_controller_creates_it() {
    for (managers, label, is_copy) in [
        (&["ichor-controller"][..], AUTOMATIC, false),
        (&[], AUTOMATIC, false),
        (&["kubectl-create"], AUTOMATIC, true),
        (&["kustomize-controller"], AUTOMATIC, true),
        (&["ichor-controller", "velero"], AUTOMATIC, true),
        (&["kubectl-create"], "other", false),
    ] {
        let entries = managers
            .iter()
            .map(|manager| json!({"manager": manager, "operation": "Update", "time": NOW}));
        let changes = [
            ("/metadata/labels", json!({label: "true"})),
            ("/metadata/managedFields", entries.collect()),
            ("/spec/shutdown", json!({"within": "3m"})),
        ];
        let response = create(stub(), &with(shutdown(), &changes)).await;
        response.check("");
        let mark = &response.object["metadata"]["annotations"][COPIED];
        assert_eq!(mark == "true", is_copy, "{managers:?} {label}");
    }
}

/// [failed-lookups-deny]
#[tokio::test]
async fn a_request_from_git_is_denied_if_the_record_cannot_be_read() {
    let failing = Stub {
        lookup: Err(LookupError::Deadline),
        ..stub()
    };
    let object = written_by("kustomize-controller", shutdown());
    let response = create(failing, &object).await;
    response.check("cannot check whether this request has run before");
}

/// Objects that declare a state can be restored: they have no mark.
#[tokio::test]
async fn restored_clusters_and_machines_have_no_mark() {
    let storage = json!({"clusterRef": {"name": "prod"}, "volumes": []});
    let restored = with_annotations(
        object("TalosStorage", "stored", storage),
        with(
            recorded("bob", NOW),
            &[("/ichor.maesh.dev~1copied", json!("true"))],
        ),
    );
    let response = create(stub(), &restored).await;
    let annotations = &response.object["metadata"]["annotations"];
    assert_eq!(annotations[BY], "alice");
    assert!(
        annotations[COPIED].is_null() && annotations[AT].is_null(),
        "{annotations}"
    );
}

#[tokio::test]
async fn only_a_change_of_the_copy_itself_removes_the_mark() {
    let annotations = with(
        recorded("alice", NOW),
        &[("/ichor.maesh.dev~1copied", json!("true"))],
    );
    let copy = with_annotations(on_machine("reset"), annotations);
    let original = with_annotations(on_machine("reset"), recorded("bob", "2026-11-01T12:00:00Z"));
    let started = with_annotations(on_machine("reset"), recorded("alice", NOW));
    let marked = |value: &str| {
        with(
            copy.clone(),
            &[(
                "/metadata/annotations/ichor.maesh.dev~1copied",
                json!(value),
            )],
        )
    };
    for (what, old, new, want) in [
        ("the mark is removed", &copy, started.clone(), None),
        ("another value", &copy, marked("no"), Some("true")),
        (
            "a file without annotations",
            &copy,
            on_machine("reset"),
            Some("true"),
        ),
        ("the backup again", &copy, original, Some("true")),
        (
            "a mark for a started request",
            &started,
            marked("true"),
            None,
        ),
    ] {
        let response = update(stub(), old, &new).await;
        response.check("");
        let stored = &response.object["metadata"]["annotations"];
        assert_eq!(stored[COPIED].as_str(), want, "{what}: {stored}");
        assert_eq!(stored[AT], NOW, "{what}: {stored}");
    }
}

#[tokio::test]
async fn to_start_a_copy_requires_the_verb_of_its_kind() {
    let restore = json!({"backupRef": {"name": "nightly"}, "snapshot": "s1", "confirm": "prod"});
    let replace = json!({"machine": CP, "replacement": OTHER, "confirm": CP});
    let wipe = |name: &str| format!("wipe ichor.maesh.dev talosmachines ichor-system {name}");
    let change = || "update ichor.maesh.dev talosoperations ichor-system op-1".to_owned();
    for (object, want) in [
        (
            reclaim(),
            "reclaim ichor.maesh.dev machinereclaims ichor-system reclaim-1".to_owned(),
        ),
        (on_machine("reset"), wipe(CP)),
        (on_machine("remove"), wipe(CP)),
        (
            operation("replaceControlPlane", "replaceControlPlane", replace),
            wipe(CP),
        ),
        (operation("etcdRestore", "etcdRestore", restore), wipe("")),
        (on_machine("reboot"), change()),
        (on_machine("powerOff"), change()),
        (shutdown(), change()),
    ] {
        let started = with_annotations(object.clone(), recorded("alice", NOW));
        let copy = with(
            started.clone(),
            &[(
                "/metadata/annotations/ichor.maesh.dev~1copied",
                json!("true"),
            )],
        );
        let response = update(stub(), &copy, &started).await;
        response.check("");
        assert_eq!(response.access_reviews, [want], "{object}");
        // The request that starts the work is recorded.
        assert_ne!(
            response.object["metadata"]["annotations"][ID],
            copy["metadata"]["annotations"][ID]
        );
        let denied = Stub {
            verb: Ok(Access::Denied),
            ..stub()
        };
        update(denied, &copy, &started).await.check("requires verb");
        let labelled = with(
            copy.clone(),
            &[("/metadata/finalizers", json!(["example.com/hold"]))],
        );
        let response = update(stub(), &copy, &labelled).await;
        response.check("");
        assert_eq!(response.access_reviews, [""; 0]);
    }
}

/// A copy does not block other requests.
#[tokio::test]
async fn a_copy_is_not_in_progress() {
    let pending = json!({
        "approval": "Pending", "clusterRef": {"name": "prod"}, "role": "worker", "endpoint": "10.5.0.7",
        "identity": {"uuid": CP}, "install": {"disk": "/dev/sda"},
        "maintenanceFingerprint": "5MyYvGEYNLhaDCqSeI9zIZPmSsO3a7hQnaMsmcjM2aU=",
    });
    let pending = object("TalosMachine", CP, pending);
    let approved = with(pending.clone(), &[("/spec/approval", json!("Approved"))]);
    let second = with(reclaim(), &[("/metadata/name", json!("reclaim-2"))]);
    for (annotations, waits) in [(json!({COPIED: "true"}), false), (json!({}), true)] {
        let add = |mut stub: Stub, resource: &'static str, object: Value| {
            let object = with(object, &[("/metadata/annotations", annotations.clone())]);
            stub.objects.insert(resource, vec![object]);
            stub
        };
        let refusal = |text: &'static str| if waits { text } else { "" };
        for stub in [
            add(Stub::default(), "machinereclaims", reclaim()),
            add(Stub::default(), "talosoperations", on_machine("remove")),
        ] {
            let response = update(stub, &pending, &approved).await;
            response.check(refusal("is in progress on this machine"));
        }
        let first = add(stub(), "machinereclaims", reclaim());
        create(first, &second)
            .await
            .check(refusal("is not finished"));
        let other = add(stub(), "talosoperations", shutdown());
        let response = create(other, &on_machine("reboot")).await;
        let mut warnings = response.warnings.iter();
        let warns = warnings.any(|text| text.contains("is not finished"));
        assert_eq!(warns, waits, "{:?}", response.warnings);
    }
}
