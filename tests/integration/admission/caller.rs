//! Tests which callers may reclaim, and how the requester is recorded [check-the-whole-caller] [expect-empty-names].

use crate::admission::webhook_only::{
    CAROL, EDITOR, WEBHOOK, accepted, add_cluster, audited, create, object, orphan, patch, refused,
    stored, webhook_only,
};
use crate::common::ichor;
use anyhow::{Result, ensure};
use ichor_crds::REQUESTED_BY;
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{World, eventually};
use serde_json::{Value, json};

/// RBAC rights to write the objects do not include the right to wipe machines.
#[tokio::test]
async fn a_reclaim_requires_the_verb_reclaim() -> Result<()> {
    let world = webhook_only().await?;
    let admin = world.plane.kubectl();
    let text = "admission webhook \"machinereclaims.ichor.maesh.dev\" denied the request: user \"editor\" cannot reclaim machines in namespace ichor-system: requires verb \"reclaim\" on machinereclaims.ichor.maesh.dev (granted by role ichor-operator)";
    for name in ["by-editor", "by-editor-"] {
        let output = create(&admin, name, &orphan("10.1.0.1"), EDITOR).await?;
        refused(&output, text)?;
        refused(&output, "Error from server (Forbidden)")?;
    }
    accepted(&create(&admin, "by-admin", &orphan("10.1.0.2"), &[]).await?)?;
    for change in [
        json!({"force": true}),
        json!({"confirmUUID": "4c4c4544-0042-3510-8052-b4c04f463133"}),
    ] {
        refused(
            &patch(
                &admin,
                "by-admin",
                "merge",
                &json!({"spec": change}),
                EDITOR,
            )
            .await?,
            text,
        )?;
    }
    let label = json!({"metadata": {"labels": {"a": "b"}}});
    accepted(&patch(&admin, "by-admin", "merge", &label, EDITOR).await?)?;
    let audit = audited(world, "editor", "10.1.0.2").await?;
    ensure!(
        audit[format!("{WEBHOOK}/decision")] == "denied: Forbidden",
        "{audit}"
    );
    Ok(())
}

/// [check-the-whole-caller] (temporal-worker-controller#265, tektoncd/results#634): the verb may be bound to a group only. For an
/// impersonated user, the rights of that user apply, not those of the impersonator.
#[tokio::test]
async fn verbs_apply_to_groups_and_impersonated_users() -> Result<()> {
    let world = webhook_only().await?;
    let admin = world.plane.kubectl();
    accepted(&create(&admin, "by-group", &orphan("10.2.0.1"), CAROL).await?)?;
    refused(
        &create(&admin, "by-name", &orphan("10.2.0.2"), &["--as=carol"]).await?,
        "carol",
    )?;
    let real = world.plane.kubectl_as("fred", &["reclaimers"])?;
    accepted(&create(&real, "by-fred", &orphan("10.2.0.3"), &[]).await?)?;
    // An administrator who impersonates a user without the verb is refused.
    refused(
        &create(&admin, "as-editor", &orphan("10.2.0.4"), EDITOR).await?,
        "\"editor\"",
    )?;
    let by = stored(&admin, "by-group").await?;
    ensure!(
        by["metadata"]["annotations"][REQUESTED_BY] == "carol",
        "{by}"
    );
    Ok(())
}

/// [failed-lookups-deny]: if the access review fails, the request is denied, and the message says so.
#[tokio::test]
async fn a_failed_access_review_denies_the_request() -> Result<()> {
    let world = World::start_unaudited(ichor()).await?;
    let admin = world.plane.kubectl();
    add_cluster(&admin, "prod").await?;
    accepted(&create(&admin, "before", &orphan("10.3.0.1"), &[]).await?)?;
    let rules = json!([{"op": "replace", "path": "/rules", "value": [
        {"apiGroups": ["admissionregistration.k8s.io"], "resources": ["mutatingwebhookconfigurations", "validatingwebhookconfigurations"], "verbs": ["get", "update"]}]}]);
    admin
        .run(&[
            "patch",
            "clusterrole",
            "ichor-controller",
            "--type=json",
            "-p",
            &rules.to_string(),
        ])
        .await?;
    let output = eventually("the right to be revoked", async || {
        let output = create(&admin, "after-", &orphan("10.3.0.2"), &["--dry-run=server"]).await?;
        Ok((!output.ok).then_some(output))
    })
    .await?;
    refused(
        &output,
        "cannot check whether user \"kubernetes-admin\" has verb \"reclaim\"",
    )?;
    Ok(())
}

/// [expect-empty-names] (kubernetes#46107, kyverno#13583) and [audit-every-decision].
#[tokio::test]
async fn a_request_with_a_generated_name_is_audited() -> Result<()> {
    let world = webhook_only().await?;
    let admin = world.plane.kubectl();
    let mut spec = orphan("10.7.0.1");
    spec["force"] = json!(true);
    let output = create(&admin, "generated-", &spec, CAROL).await?;
    accepted(&output)?;
    ensure!(
        output
            .err
            .contains("Warning: spec.force has no effect until"),
        "{output:?}"
    );
    let audit = audited(world, "carol", "10.7.0.1").await?;
    for (key, want) in [
        ("decision", "allowed"),
        ("cluster", "prod"),
        ("credential-source", "cluster"),
        ("force", "true"),
        ("force-ungraceful", "false"),
    ] {
        ensure!(audit[format!("{WEBHOOK}/{key}")] == want, "{key}: {audit}");
    }
    let refused_spec =
        json!({"address": "10.7.0.2", "clusterRef": {"name": "prd"}, "clusterCredentials": true});
    refused(
        &create(&admin, "generated-", &refused_spec, CAROL).await?,
        "Not found",
    )?;
    let audit = audited(world, "carol", "10.7.0.2").await?;
    ensure!(
        audit[format!("{WEBHOOK}/decision")] == "denied: Invalid",
        "{audit}"
    );
    Ok(())
}

/// [record-the-requester]: admission records the requester, and no user can set or change the annotation.
#[tokio::test]
async fn the_requester_is_the_creator_and_cannot_change() -> Result<()> {
    let admin = webhook_only().await?.plane.kubectl();
    let mut forged = object("requester", &orphan("10.10.0.1"));
    forged["metadata"]["annotations"] = json!({REQUESTED_BY: "mallory"});
    accepted(
        &admin
            .pipe(
                &["create", "-f", "-", CAROL[0], CAROL[1]],
                &forged.to_string(),
            )
            .await?,
    )?;
    for value in [json!("mallory"), Value::Null] {
        let change = json!({"metadata": {"annotations": {REQUESTED_BY: value}}});
        accepted(&patch(&admin, "requester", "merge", &change, &[]).await?)?;
        let now = stored(&admin, "requester").await?;
        ensure!(
            now["metadata"]["annotations"][REQUESTED_BY] == "carol",
            "{now}"
        );
    }
    let replaced = admin
        .pipe(&["replace", "-f", "-"], &forged.to_string())
        .await?;
    accepted(&replaced)?;
    let now = stored(&admin, "requester").await?;
    ensure!(
        now["metadata"]["annotations"][REQUESTED_BY] == "carol",
        "{now}"
    );
    Ok(())
}

/// [dry-runs-change-nothing]: a dry run is checked like any other request and has no effect.
#[tokio::test]
async fn a_dry_run_has_no_effect() -> Result<()> {
    let world = webhook_only().await?;
    let admin = world.plane.kubectl();
    let dry = "--dry-run=server";
    refused(
        &create(&admin, "dry", &orphan("10.8.0.1"), &[dry, EDITOR[0]]).await?,
        "cannot reclaim",
    )?;
    accepted(&create(&admin, "dry", &orphan("10.8.0.1"), &[dry]).await?)?;
    let absent = admin
        .try_run(&["get", "machinereclaim", "dry", "-n", NAMESPACE])
        .await?;
    refused(&absent, "NotFound")?;
    // A dry run does not block the real request, and a change in a dry run has no effect either.
    accepted(&create(&admin, "dry", &orphan("10.8.0.1"), &[]).await?)?;
    let before = stored(&admin, "dry").await?;
    accepted(
        &patch(
            &admin,
            "dry",
            "merge",
            &json!({"spec": {"force": true}}),
            &[dry],
        )
        .await?,
    )?;
    let after = stored(&admin, "dry").await?;
    ensure!(before["spec"] == after["spec"], "{after}");
    Ok(())
}
