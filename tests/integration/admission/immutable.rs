//! Tests immutable fields, and changes of metadata after references were deleted [immutable-until-gone] [let-finalizers-go].

use crate::admission::webhook_only::{
    EDITOR, accepted, add_cluster, create, object, orphan, patch, refused, webhook_only,
};
use anyhow::Result;
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{Kubectl, eventually};
use serde_json::json;

/// [immutable-until-gone] (dynamo#13254): immutable fields cannot be set, cleared or changed by any kind of write, also while the object is
/// being deleted.
#[tokio::test]
async fn immutable_fields_cannot_change_even_during_deletion() -> Result<()> {
    let admin = webhook_only().await?.plane.kubectl();
    accepted(&create(&admin, "fixed", &orphan("10.5.0.1"), &[]).await?)?;
    let pasted = json!({"type": "ichor.maesh.dev/talosconfig", "apiVersion": "v1", "kind": "Secret",
        "metadata": {"name": "fixed", "namespace": NAMESPACE}, "stringData": {"talosconfig": "x"}});
    admin.apply(&pasted.to_string()).await?;
    let secret = json!({"address": "10.5.0.2", "credentialSecretRef": {"name": "fixed"}});
    accepted(&create(&admin, "fixed-secret", &secret, &[]).await?)?;
    changes_are_refused(&admin).await?;

    for name in ["fixed", "fixed-secret"] {
        let hold = json!({"metadata": {"finalizers": ["example.com/hold"]}});
        accepted(&patch(&admin, name, "merge", &hold, EDITOR).await?)?;
        admin
            .run(&[
                "delete",
                "machinereclaim",
                name,
                "-n",
                NAMESPACE,
                "--wait=false",
            ])
            .await?;
    }
    changes_are_refused(&admin).await?;
    for name in ["fixed", "fixed-secret"] {
        let release = json!({"metadata": {"finalizers": null}});
        accepted(&patch(&admin, name, "merge", &release, EDITOR).await?)?;
    }
    Ok(())
}

async fn changes_are_refused(admin: &Kubectl) -> Result<()> {
    for (name, kind, change, why) in [
        (
            "fixed",
            "merge",
            json!({"spec": {"address": "10.5.0.9"}}),
            "spec.address: Invalid value: \"10.5.0.9\": cannot change from \"10.5.0.1\"",
        ),
        (
            "fixed",
            "merge",
            json!({"spec": {"clusterRef": {"name": "other"}}}),
            "spec.clusterRef: Forbidden: cannot change from \"prod\" to \"other\" after creation",
        ),
        (
            "fixed",
            "json",
            json!([{"op": "remove", "path": "/spec/clusterRef"}]),
            "spec.clusterRef: Forbidden: cannot be cleared after creation",
        ),
        (
            "fixed-secret",
            "merge",
            json!({"spec": {"clusterRef": {"name": "prod"}}}),
            "spec.clusterRef: Forbidden: cannot be set to \"prod\" after creation",
        ),
        (
            "fixed",
            "json",
            json!([{"op": "add", "path": "/spec/credentialSecretRef", "value": {"name": "fixed"}}]),
            "spec.credentialSecretRef: Forbidden: cannot be set to \"fixed\"",
        ),
        (
            "fixed",
            "merge",
            json!({"spec": {"clusterCredentials": null, "credentialSecretRef": {"name": "fixed"}}}),
            "spec.clusterCredentials: Forbidden: cannot be set, cleared or changed",
        ),
        (
            "fixed-secret",
            "merge",
            json!({"spec": {"credentialSecretRef": {"name": "other"}}}),
            "spec.credentialSecretRef: Forbidden: cannot change from \"fixed\" to \"other\"",
        ),
    ] {
        refused(&patch(admin, name, kind, &change, &[]).await?, why)?;
    }
    let applied = object(
        "fixed",
        &json!({"address": "10.5.0.1", "clusterRef": {"name": "other"}, "clusterCredentials": true}),
    );
    let apply = ["apply", "--server-side", "--force-conflicts", "-f", "-"];
    refused(
        &admin.pipe(&apply, &applied.to_string()).await?,
        "spec.clusterRef: Forbidden: cannot change from \"prod\" to \"other\"",
    )
}

/// [let-finalizers-go] (ome#846): metadata can change after the references of the object were deleted, and without the verb.
#[tokio::test]
async fn metadata_can_change_after_references_are_deleted() -> Result<()> {
    let admin = webhook_only().await?.plane.kubectl();
    add_cluster(&admin, "passing").await?;
    let spec = json!({"address": "10.9.0.1", "clusterRef": {"name": "passing"}, "clusterCredentials": true});
    let output = create(&admin, "dangling", &spec, &[]).await?;
    accepted(&output)?;
    admin
        .run(&["delete", "taloscluster", "passing", "-n", NAMESPACE])
        .await?;
    let finalizer = json!({"metadata": {"finalizers": ["example.com/hold"]}});
    accepted(&patch(&admin, "dangling", "merge", &finalizer, EDITOR).await?)?;
    admin
        .run(&[
            "delete",
            "machinereclaim",
            "dangling",
            "-n",
            NAMESPACE,
            "--wait=false",
        ])
        .await?;
    refused(
        &patch(
            &admin,
            "dangling",
            "merge",
            &json!({"spec": {"force": true}}),
            &[],
        )
        .await?,
        "spec.clusterRef.name: Not found: \"passing\"",
    )?;
    let release = json!({"metadata": {"finalizers": null}});
    accepted(&patch(&admin, "dangling", "merge", &release, EDITOR).await?)?;
    eventually("the deletion of the object", async || {
        let output = admin
            .try_run(&["get", "machinereclaim", "dangling", "-n", NAMESPACE])
            .await?;
        Ok(output.err.contains("NotFound").then_some(()))
    })
    .await
}
