//! The webhook with a real API server and kubectl.

// Clippy's exception for tests does not include helper functions.
#![allow(clippy::expect_used)]

mod paging;
mod world;

use ichor_ground::controller::NAMESPACE;
use serde_json::json;
use world::{World, orphan, reclaim, stored, try_create, try_patch};

const UUID: &str = "4c4c4544-0042-3510-8052-b4c04f463133";
const BY: &str = "ichor.maesh.dev/requested-by";

#[tokio::test]
async fn without_the_verb_a_request_is_forbidden() {
    let world = World::shared().await;
    // A user who may write the objects, but lacks verb `reclaim`.
    let role = [
        "create",
        "role",
        "writer",
        "-n",
        NAMESPACE,
        "--verb=create,get,patch,update",
        "--resource=machinereclaims.ichor.maesh.dev",
    ];
    world.admin.run(&role).await.expect("a role");
    let bind = [
        "create",
        "rolebinding",
        "dev",
        "-n",
        NAMESPACE,
        "--role=writer",
        "--user=dev",
    ];
    world.admin.run(&bind).await.expect("a binding");
    let granted = world.admin.granted("dev", &[], "create", "machinereclaims");
    granted.await.expect("the binding takes effect");
    let dev = world.plane.kubectl_as("dev", &[]).expect("dev");
    let refused = "Error from server (Forbidden): error when creating \"STDIN\": admission webhook \"machinereclaims.ichor.maesh.dev\" denied the request: user \"dev\" cannot reclaim machines in namespace ichor-system: requires verb \"reclaim\" on machinereclaims.ichor.maesh.dev (granted by role ichor-operator)\n";
    for object in [
        reclaim("dev-1", &orphan("10.1.0.1")),
        reclaim("", &orphan("10.1.0.1")),
    ] {
        let output = try_create(&dev, &object, &[]).await;
        assert_eq!((output.ok, output.err.as_str()), (false, refused));
    }
    let audit = world.audited("dev", "10.1.0.1").await;
    assert_eq!(
        audit["machinereclaims.ichor.maesh.dev/decision"],
        "denied: Forbidden"
    );
    // A change of the spec also requires the verb; a label does not.
    let alice = world.operator("alice-verb").await;
    assert!(
        try_create(&alice, &reclaim("not-devs", &orphan("10.1.0.2")), &[])
            .await
            .ok
    );
    let output = try_patch(&dev, "not-devs", &json!({"spec": {"force": true}}), &[]).await;
    assert!(
        !output.ok && output.err.contains("cannot reclaim machines"),
        "{}",
        output.err
    );
    let output = try_patch(
        &dev,
        "not-devs",
        &json!({"metadata": {"labels": {"a": "b"}}}),
        &[],
    )
    .await;
    assert!(output.ok, "{}", output.err);
}

/// [check-the-whole-caller]: the groups of the caller count, and so does impersonation.
#[tokio::test]
async fn groups_and_impersonation_are_checked() {
    let world = World::shared().await;
    let bind = [
        "create",
        "rolebinding",
        "wipers",
        "-n",
        NAMESPACE,
        "--clusterrole=ichor-operator",
        "--group=wipers",
    ];
    world.admin.run(&bind).await.expect("a binding");
    let granted = world
        .admin
        .granted("fred", &["wipers"], "reclaim", "machinereclaims");
    granted.await.expect("the binding takes effect");
    let fred = world.plane.kubectl_as("fred", &["wipers"]).expect("fred");
    let output = try_create(&fred, &reclaim("by-group", &orphan("10.2.0.1")), &[]).await;
    assert!(output.ok, "{}", output.err);
    let object = reclaim("as-another", &orphan("10.2.0.2"));
    // The administrator has every permission, and the impersonated user has none.
    let output = try_create(&world.admin, &object, &["--as=nobody"]).await;
    assert!(
        !output.ok && output.err.contains("\"nobody\""),
        "{}",
        output.err
    );
    let output = try_create(&world.admin, &object, &["--as=gina", "--as-group=wipers"]).await;
    assert!(output.ok, "{}", output.err);
    let object = stored(&world.admin, "as-another").await;
    assert_eq!(object["metadata"]["annotations"][BY], "gina");
}

#[tokio::test]
async fn the_requester_is_recorded_and_addresses_are_canonical() {
    let world = World::shared().await;
    let alice = world.operator("alice-fill").await;
    let output = try_create(&alice, &reclaim("filled", &orphan("FC00:22:0::2")), &[]).await;
    let right = "\"FC00:22:0::2\": write this address as fc00:22::2";
    assert!(!output.ok && output.err.contains(right), "{}", output.err);
    let mut object = reclaim("filled", &orphan("fc00:22::2"));
    object["metadata"]["annotations"] = json!({BY: "mallory"});
    let output = try_create(&alice, &object, &[]).await;
    assert!(output.ok, "{}", output.err);
    let first = stored(&alice, "filled").await;
    assert_eq!(first["metadata"]["annotations"][BY], "alice-fill");
    // A manual change is reverted, and applying the same file again changes nothing.
    let annotate = json!({"metadata": {"annotations": {BY: "mallory"}}});
    assert!(try_patch(&alice, "filled", &annotate, &[]).await.ok);
    let remove = json!({"metadata": {"annotations": {BY: null}}});
    assert!(try_patch(&alice, "filled", &remove, &[]).await.ok);
    let apply = ["apply", "--server-side", "--force-conflicts", "-f", "-"];
    let output = alice
        .pipe(&apply, &object.to_string())
        .await
        .expect("kubectl runs");
    assert!(output.ok, "{}", output.err);
    let last = stored(&alice, "filled").await;
    assert_eq!(
        last["metadata"]["annotations"],
        first["metadata"]["annotations"]
    );
    assert_eq!(
        last["metadata"]["generation"],
        first["metadata"]["generation"]
    );
    assert_eq!(last["spec"], first["spec"]);
}

#[tokio::test]
async fn references_are_resolved_as_the_caller() {
    let world = World::shared().await;
    let alice = world.operator("alice-refs").await;
    let mut unknown = orphan("10.3.0.1");
    unknown["clusterRef"]["name"] = json!("prd");
    let output = try_create(&alice, &reclaim("unknown", &unknown), &[]).await;
    // Another test creates the cluster "gone" for a moment.
    assert_eq!(
        output.err.replace("existing: gone, ", "existing: "),
        "The MachineReclaim \"unknown\" is invalid: spec.clusterRef.name: Not found: \"prd\": no TalosCluster with this name in namespace ichor-system; existing: prod\n"
    );
    let pasted = |secret: &str| {
        reclaim(
            "",
            &json!({"address": "10.3.0.2", "credentialSecretRef": {"name": secret}}),
        )
    };
    for (name, kind) in [
        ("opaque", "Opaque"),
        ("pasted", "ichor.maesh.dev/talosconfig"),
    ] {
        let kind = format!("--type={kind}");
        let create = [
            "create",
            "secret",
            "generic",
            name,
            "-n",
            NAMESPACE,
            &kind,
            "--from-literal=talosconfig=x",
        ];
        world.admin.run(&create).await.expect("a Secret");
    }
    for secret in ["pasted", "absent"] {
        let output = try_create(&alice, &pasted(secret), &[]).await;
        let want = format!("user \"alice-refs\" cannot get Secret \"{secret}\"");
        assert!(!output.ok && output.err.contains(&want), "{}", output.err);
    }
    let role = [
        "create",
        "role",
        "reader",
        "-n",
        NAMESPACE,
        "--verb=get",
        "--resource=secrets",
        "--resource-name=pasted",
        "--resource-name=opaque",
        "--resource-name=absent",
    ];
    world.admin.run(&role).await.expect("a role");
    let bind = [
        "create",
        "rolebinding",
        "reader",
        "-n",
        NAMESPACE,
        "--role=reader",
        "--user=alice-refs",
    ];
    world.admin.run(&bind).await.expect("a binding");
    for (secret, want) in [
        ("opaque", Some("the Secret has type \"Opaque\"")),
        ("absent", Some("Not found: \"absent\"")),
        ("pasted", None),
    ] {
        let output = ichor_ground::eventually("the role takes effect", async || {
            let output = try_create(&alice, &pasted(secret), &[]).await;
            Ok((!output.err.contains("cannot get Secret")).then_some(output))
        });
        let output = output.await.expect("a verdict");
        assert_eq!(output.ok, want.is_none(), "{}", output.err);
        assert!(
            output.err.contains(want.unwrap_or_default()),
            "{}",
            output.err
        );
    }
}

/// Record 0136: the confirmation, and the fields that are immutable after it [consent-is-final].
#[tokio::test]
async fn consent_requires_an_inspection_and_is_final() {
    let world = World::shared().await;
    let alice = world.operator("alice-consent").await;
    let mut early = orphan("10.4.0.1");
    early["confirmUUID"] = json!(UUID);
    let output = try_create(&alice, &reclaim("early", &early), &[]).await;
    assert!(
        !output.ok
            && output
                .err
                .contains("spec.confirmUUID: Forbidden: may not be set on create"),
        "{}",
        output.err
    );
    assert!(
        try_create(&alice, &reclaim("consent", &orphan("10.4.0.1")), &[])
            .await
            .ok
    );
    let output = try_create(&alice, &reclaim("second", &orphan("10.4.0.1")), &[]).await;
    assert!(
        output.err.contains(
            "spec.address: Duplicate value: \"10.4.0.1\": MachineReclaim \"consent\" is not finished"
        ),
        "{}",
        output.err
    );
    let typed = |uuid: &str| json!({"spec": {"confirmUUID": uuid}});
    let output = try_patch(&alice, "consent", &typed(UUID), &[]).await;
    assert!(
        output.err.contains("before the machine is inspected"),
        "{}",
        output.err
    );
    let inspection = json!({"identity": {"uuid": UUID}});
    let status = json!({"phase": "AwaitingConfirmation", "inspection": inspection});
    world.report("consent", &status).await;
    let output = try_patch(
        &alice,
        "consent",
        &typed("4c4c4544-0042-3510-8052-b4c04f463134"),
        &[],
    )
    .await;
    assert!(
        output.ok && output.err.starts_with("Warning: spec.confirmUUID"),
        "{}",
        output.err
    );
    let output = try_patch(&alice, "consent", &typed(&UUID.to_uppercase()), &[]).await;
    assert!(output.ok && output.err.is_empty(), "{}", output.err);
    let typed = &stored(&alice, "consent").await["spec"]["confirmUUID"];
    assert_eq!(*typed, UUID.to_uppercase());
    // The rule in the CRD fails first [rules-hold-without-webhook].
    let both = json!({"spec": {"confirmUUID": null, "force": true}});
    let output = try_patch(&alice, "consent", &both, &[]).await;
    // Older releases of Kubernetes print the type of the value.
    let errors = output.err.replace("\"object\": ", "");
    assert!(
        errors.starts_with("The MachineReclaim \"consent\" is invalid: \n* spec.confirmUUID: Invalid value: confirmUUID cannot change after the machine's UUID is confirmed")
            && errors.contains("\n* spec.force: Invalid value: force cannot change after the machine is inspected"),
        "{}",
        output.err
    );
    let output = try_patch(
        &alice,
        "consent",
        &json!({"spec": {"address": "10.4.0.9"}}),
        &[],
    )
    .await;
    assert!(!output.ok && output.err.contains("spec"), "{}", output.err);
}

#[tokio::test]
async fn a_finalizer_can_be_removed_without_the_referenced_objects() {
    let world = World::shared().await;
    let alice = world.operator("alice-gone").await;
    world
        .admin
        .apply(&world::cluster("gone"))
        .await
        .expect("a cluster");
    let mut spec = orphan("10.6.0.1");
    spec["clusterRef"]["name"] = json!("gone");
    let mut object = reclaim("held", &spec);
    object["metadata"]["finalizers"] = json!(["example.com/held"]);
    let output = try_create(&alice, &object, &[]).await;
    assert!(output.ok, "{}", output.err);
    let delete = ["delete", "taloscluster", "gone", "-n", NAMESPACE];
    world.admin.run(&delete).await.expect("delete the object");
    let delete = [
        "delete",
        "machinereclaim",
        "held",
        "-n",
        NAMESPACE,
        "--wait=false",
    ];
    alice.run(&delete).await.expect("it is marked");
    let output = try_patch(&alice, "held", &json!({"spec": {"force": true}}), &[]).await;
    assert!(
        !output.ok && output.err.contains("spec.clusterRef.name: Not found"),
        "{}",
        output.err
    );
    let output = try_patch(
        &alice,
        "held",
        &json!({"metadata": {"finalizers": null}}),
        &[],
    )
    .await;
    assert!(output.ok, "{}", output.err);
}

#[tokio::test]
async fn dry_runs_and_generated_names_are_validated_and_audited() {
    let world = World::shared().await;
    let alice = world.operator("alice-dry").await;
    let output = try_create(
        &alice,
        &reclaim("", &orphan("10.7.0.1")),
        &["--dry-run=server"],
    )
    .await;
    assert!(
        output.ok && output.out.contains("created (server dry run)"),
        "{}{}",
        output.out,
        output.err
    );
    let audit = world.audited("alice-dry", "10.7.0.1").await;
    for (key, want) in [
        ("decision", "allowed"),
        ("cluster", "prod"),
        ("credential-source", "cluster"),
        ("force", "false"),
        ("force-ungraceful", "false"),
    ] {
        assert_eq!(
            audit[format!("machinereclaims.ichor.maesh.dev/{key}")],
            want,
            "{audit}"
        );
    }
    // The dry run stored nothing that would conflict.
    let output = try_create(&alice, &reclaim("", &orphan("10.7.0.1")), &[]).await;
    assert!(output.ok, "{}", output.err);
}

#[tokio::test]
async fn requests_live_in_the_namespace_of_ichor() {
    let world = World::shared().await;
    let mut object = reclaim("elsewhere", &orphan("10.8.0.1"));
    object["metadata"]["namespace"] = json!("default");
    let output = try_create(&world.admin, &object, &[]).await;
    assert!(
        output.err.contains("metadata.namespace: Invalid value: \"default\": Ichor reads MachineReclaims in namespace ichor-system only"),
        "{}",
        output.err
    );
}
