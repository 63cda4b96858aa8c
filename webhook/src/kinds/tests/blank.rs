//! A field without content does not silently mean "all" or "none" [refuse-likely-typos].

use crate::stub::{Stub, cluster};
use crate::test_webhook::{create, object, update, with};
use serde_json::{Value, json};

const UUID: &str = "4c4c4544-0042-3510-8052-b4c04f463133";
const APPLIED: &str = "/metadata/annotations/kubectl.kubernetes.io~1last-applied-configuration";

/// An object of each kind with this target, and the path of the target.
fn targeting(target: &Value) -> [(Value, &'static str); 4] {
    let of = |kind, mut spec: Value| {
        spec["clusterRef"] = json!({"name": "prod"});
        let mut object = object(kind, "a", spec);
        object["metadata"]["annotations"] = json!({
            "ichor.maesh.dev/requested-by": "alice", "ichor.maesh.dev/requested-by-uid": "uid-of-alice",
        });
        object
    };
    let volume =
        json!({"name": "db", "diskSelector": {"match": "!system_disk"}, "maxSize": "1GiB"});
    #[rustfmt::skip]
    let all = [
        (of("TalosConfigPatch", json!({"patch": "machine: {env: {A: b}}", "target": target})), "spec.target"),
        (of("TalosStorage", json!({"volumes": [volume], "target": target})), "spec.target"),
        (of("TalosOperation", json!({"kind": "reboot", "rollingReboot": {"target": target}})), "spec.rollingReboot.target"),
        (of("TalosOperation", json!({"kind": "talosUpgrade", "talosUpgrade": {"version": "v1.13.6", "target": target}})), "spec.talosUpgrade.target"),
    ];
    all
}

/// The object as admission gets it from `kubectl apply`: its nulls are only in the annotation.
fn applied(file: &Value) -> Value {
    fn prune(value: &mut Value) {
        match value {
            Value::Object(fields) => {
                fields.retain(|_, it| !it.is_null());
                fields.values_mut().for_each(prune);
            }
            Value::Array(items) => items.iter_mut().for_each(prune),
            _ => {}
        }
    }
    let mut object = file.clone();
    prune(&mut object);
    if object["metadata"]["annotations"].is_null() {
        object["metadata"]["annotations"] = json!({});
    }
    with(object, &[(APPLIED, json!(file.to_string()))])
}

#[tokio::test]
async fn a_blank_field_of_a_target_is_refused_in_every_kind() {
    #[rustfmt::skip]
    let cases = [
        (json!(null), ""),
        (json!({"machines": null}), ".machines"),
        (json!({"machines": []}), ".machines"),
        (json!({"role": "worker", "machines": null}), ".machines"),
        (json!({"role": null}), ".role"),
        (json!({"selector": {}}), ".selector"),
        (json!({"selector": {"matchLabels": null}}), ".selector.matchLabels"),
        (json!({"selector": {"matchExpressions": []}}), ".selector.matchExpressions"),
    ];
    for (target, field) in cases {
        for (file, path) in targeting(&target) {
            let response = create(Stub::default(), &applied(&file)).await;
            response.check(&format!("{path}{field}: Required value: is empty"));
        }
    }
    for (file, _) in targeting(&json!({})) {
        let response = create(Stub::default(), &applied(&file)).await;
        response.check_warning("the target is empty, so it matches every machine");
    }
}

#[tokio::test]
async fn a_copy_of_an_adopted_patch_may_not_have_a_blank_target() {
    let mut file = targeting(&json!({"machines": null}))[0].0.clone();
    file["metadata"]["labels"] = json!({ichor_crds::ADOPTED: "true"});
    let response = create(Stub::default(), &applied(&file)).await;
    response.check("spec.target.machines: Required value");
}

#[tokio::test]
async fn an_update_does_not_empty_a_target_but_a_stored_one_stays() {
    let listed = json!({"machines": [UUID]});
    for kind in 0..2 {
        let file = |target: &Value| targeting(target)[kind].0.clone();
        let response = update(Stub::default(), &file(&listed), &file(&json!({}))).await;
        response.check("spec.target: Required value: the update empties the target");

        let without = with(file(&listed), &[("/spec/target", Value::Null)]);
        let response = update(Stub::default(), &file(&listed), &without).await;
        response.check_warning("spec.target was removed");

        let workers = file(&json!({"role": "worker"}));
        let response = update(Stub::default(), &file(&listed), &workers).await;
        response.check_warning("spec.target no longer has machines");
        let gpus = file(&json!({"role": "worker", "selector": {"matchLabels": {"gpu": "true"}}}));
        let response = update(Stub::default(), &gpus, &workers).await;
        response.check_warning("spec.target no longer has selector");
        let response = update(Stub::default(), &workers, &file(&listed)).await;
        response.check_warning("");

        let stored = applied(&file(&json!({"machines": null})));
        let narrowed = applied(&file(&json!({"machines": null, "role": "worker"})));
        let response = update(Stub::default(), &stored, &narrowed).await;
        response.check_warning("spec.target.machines is empty");

        // An edit leaves the annotation as it is.
        let edited = with(stored.clone(), &[("/spec/target", listed.clone())]);
        let response = update(Stub::default(), &stored, &edited).await;
        response.check_warning("");
        let response = update(Stub::default(), &edited, &stored).await;
        response.check("spec.target.machines: Required value");

        let fields =
            json!({"f:metadata": {"f:annotations": {"f:ichor.maesh.dev/requested-by": {}}}});
        let managers = json!([{"operation": "Update", "fieldsV1": fields}]);
        let restored = with(stored, &[("/metadata/managedFields", managers)]);
        let response = create(Stub::default(), &restored).await;
        response.check_warning("spec.target.machines is empty");
    }
}

#[tokio::test]
async fn a_blank_protection_causes_a_warning() {
    let blank = |mut file: Value, parent: &str, field: &str| {
        file.pointer_mut(parent).expect("a parent")[field] = Value::Null;
        applied(&file)
    };
    #[rustfmt::skip]
    let cases = [
        (blank(cluster("lab"), "/spec", "maintenanceWindows"), "spec.maintenanceWindows is empty, so rollouts may"),
        (blank(cluster("lab"), "/spec", "healthChecks"), "spec.healthChecks is empty"),
    ];
    for (object, want) in cases {
        create(Stub::default(), &object).await.check_warning(want);
    }
}

/// `object` as this field manager creates it. With `is_restored`, it comes from a backup.
fn created_by(manager: &str, operation: &str, is_restored: bool, object: &Value) -> Value {
    let mut entry = json!({"manager": manager, "operation": operation});
    if is_restored {
        entry["fieldsV1"] =
            json!({"f:metadata": {"f:annotations": {"f:ichor.maesh.dev/requested-by": {}}}});
    }
    with(
        object.clone(),
        &[("/metadata/managedFields", json!([entry]))],
    )
}

#[tokio::test]
async fn an_empty_target_is_refused_if_it_may_be_the_rest_of_a_blank_field() {
    for (file, path) in targeting(&json!({})) {
        let refused = format!("{path}: Required value: is empty");
        let client_side = applied(&file);
        for (object, want) in [
            (
                created_by("kubectl-create", "Update", false, &file),
                refused.as_str(),
            ),
            (created_by("helm", "Update", false, &file), &refused),
            (created_by("kubectl-create", "Update", true, &file), ""),
            (created_by("ichor-cli", "Update", false, &file), ""),
            (created_by("kubectl", "Apply", false, &file), ""),
            (
                created_by("kubectl-client-side-apply", "Update", false, &client_side),
                "",
            ),
        ] {
            create(Stub::default(), &object).await.check(want);
        }
    }
    let stored = created_by(
        "kubectl-create",
        "Update",
        false,
        &targeting(&json!({}))[0].0,
    );
    let edited = with(
        stored.clone(),
        &[("/spec/patch", json!("machine: {env: {A: c}}"))],
    );
    update(Stub::default(), &stored, &edited).await.check("");
}

#[tokio::test]
async fn a_blank_encryption_is_refused_unless_the_volume_is_stored_with_it() {
    let storage = |volumes: &[(&str, Option<Value>)]| {
        let mut file = targeting(&json!({"role": "worker"}))[1].0.clone();
        let template = file["spec"]["volumes"][0].take();
        let volumes = volumes.iter().map(|(name, encryption)| {
            let mut volume = template.clone();
            volume["name"] = json!(name);
            if let Some(encryption) = encryption {
                volume["encryption"] = encryption.clone();
            }
            volume
        });
        file["spec"]["volumes"] = volumes.collect();
        applied(&file)
    };
    let refused = "spec.volumes[0].encryption: Required value: is empty";
    let blank = storage(&[("db", Some(Value::Null))]);
    create(Stub::default(), &blank).await.check(refused);
    let restored = created_by("kubectl-create", "Update", true, &blank);
    let response = create(Stub::default(), &restored).await;
    response.check_warning("spec.volumes[0].encryption is empty, so the volume is not encrypted");

    let encrypted = storage(&[("db", Some(json!({"key": "tpm"})))]);
    let moved = storage(&[("logs", None), ("db", Some(Value::Null))]);
    let other = storage(&[("logs", Some(Value::Null)), ("db", Some(Value::Null))]);
    for (old, new, want) in [
        (&encrypted, &blank, refused),
        (&blank, &moved, ""),
        (&blank, &other, refused),
    ] {
        update(Stub::default(), old, new).await.check(want);
    }
}
