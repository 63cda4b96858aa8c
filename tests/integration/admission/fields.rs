//! Tests the fields of a request: credentials, addresses, namespaces, and one active request per machine.

use crate::admission::webhook_only::{
    CAROL, accepted, create, object, orphan, patch, refused, stored, webhook_only,
};
use anyhow::{Result, ensure};
use ichor_ground::controller::NAMESPACE;
use serde_json::json;

/// Record 0136: "exactly one of …". Requests with both credentials, with none, or without the cluster are refused.
#[tokio::test]
async fn exactly_one_credential_is_required() -> Result<()> {
    let admin = webhook_only().await?.plane.kubectl();
    for (spec, why) in [
        (
            json!({"address": "10.4.0.1", "clusterRef": {"name": "prod"}, "clusterCredentials": true, "credentialSecretRef": {"name": "x"}}),
            "spec.credentialSecretRef: Forbidden: may not be set together with clusterCredentials: true",
        ),
        (
            json!({"address": "10.4.0.1"}),
            "spec.credentialSecretRef: Required value: set either",
        ),
        (
            json!({"address": "10.4.0.1", "clusterRef": {"name": "prod"}}),
            "spec.credentialSecretRef: Required value: set either",
        ),
        (
            json!({"address": "10.4.0.1", "clusterCredentials": true}),
            "spec.clusterRef: Required value: clusterCredentials: true requires the cluster",
        ),
        (
            json!({"address": "worker-7", "clusterRef": {"name": "prd"}, "clusterCredentials": true}),
            "spec.address: Invalid value: \"worker-7\"",
        ),
        // The message has every error [report-all-errors].
        (
            json!({"address": "worker-7", "clusterRef": {"name": "prd"}, "clusterCredentials": true}),
            "* spec.clusterRef.name: Not found: \"prd\": no TalosCluster with this name in namespace ichor-system; existing: other, ",
        ),
        (
            json!({"address": "10.4.0.1", "clusterRef": {"name": "prod"}, "clusterCredentials": true, "confirmUUID": "4c4c4544-0042-3510-8052-b4c04f463133"}),
            "spec.confirmUUID: Forbidden: may not be set on create; wait for status.inspection",
        ),
    ] {
        refused(&create(&admin, "refused", &spec, &[]).await?, why)?;
    }
    Ok(())
}

/// [caller-must-read-secret]: the Secret must exist with the right type, and the caller must have the right to get it. Otherwise Ichor
/// would be a confused deputy.
#[tokio::test]
async fn a_talosconfig_secret_requires_its_type_and_the_right_to_get_it() -> Result<()> {
    let admin = webhook_only().await?.plane.kubectl();
    for (name, kind) in [
        ("pasted", "ichor.maesh.dev/talosconfig"),
        ("opaque", "Opaque"),
    ] {
        let secret = json!({"apiVersion": "v1", "kind": "Secret", "type": kind, "metadata": {"name": name, "namespace": NAMESPACE}, "stringData": {"talosconfig": "x"}});
        admin.apply(&secret.to_string()).await?;
    }
    let named =
        |secret: &str| json!({"address": "10.6.0.1", "credentialSecretRef": {"name": secret}});
    for (secret, why) in [
        (
            "opaque",
            "spec.credentialSecretRef.name: Invalid value: \"opaque\": the Secret has type \"Opaque\"",
        ),
        (
            "absent",
            "spec.credentialSecretRef.name: Not found: \"absent\"",
        ),
    ] {
        refused(&create(&admin, "pasted", &named(secret), &[]).await?, why)?;
    }
    // A caller without the right to get the Secret does not learn whether it exists.
    for secret in ["pasted", "absent"] {
        let why =
            format!("user \"carol\" cannot get Secret \"{secret}\" in namespace ichor-system");
        refused(
            &create(&admin, "pasted", &named(secret), CAROL).await?,
            &why,
        )?;
    }
    accepted(&create(&admin, "pasted", &named("pasted"), &[]).await?)
}

/// [reapply-changes-nothing]: applying the same file again changes nothing, also with another field manager.
#[tokio::test]
async fn applying_a_canonical_address_again_changes_nothing() -> Result<()> {
    let admin = webhook_only().await?.plane.kubectl();
    let other = object("canonical", &orphan("FC00:22:0::2")).to_string();
    refused(
        &admin.pipe(&["create", "-f", "-"], &other).await?,
        "spec.address: Invalid value: \"FC00:22:0::2\": write this address as fc00:22::2",
    )?;
    let file = object("canonical", &orphan("fc00:22::2")).to_string();
    let mut first = None;
    for manager in ["one", "one", "two"] {
        let manager = format!("--field-manager={manager}");
        let apply = ["apply", "--server-side", &manager, "-f", "-"];
        accepted(&admin.pipe(&apply, &file).await?)?;
        let now = stored(&admin, "canonical").await?;
        let now = (now["spec"].clone(), now["metadata"]["generation"].clone());
        let first = first.get_or_insert_with(|| now.clone());
        ensure!(*first == now, "{first:?} became {now:?}");
    }
    refused(
        &create(&admin, "twin", &orphan("fc00:22::2"), &[]).await?,
        "MachineReclaim \"canonical\" is not finished",
    )
}

/// A second reclaim of the UUID or address is refused [one-actor-per-machine].
#[tokio::test]
async fn a_second_active_reclaim_of_an_address_is_refused() -> Result<()> {
    let admin = webhook_only().await?.plane.kubectl();
    accepted(&create(&admin, "first", &orphan("10.11.0.1"), &[]).await?)?;
    refused(
        &create(&admin, "second", &orphan("10.11.0.1"), CAROL).await?,
        "spec.address: Duplicate value: \"10.11.0.1\": MachineReclaim \"first\" is not finished; continue it with ichor machine reclaim --request first, or delete it with kubectl delete machinereclaim first -n ichor-system",
    )?;
    admin
        .run(&["delete", "machinereclaim", "first", "-n", NAMESPACE])
        .await?;
    accepted(&create(&admin, "second", &orphan("10.11.0.1"), CAROL).await?)
}

/// Record 0136: "The cluster must live in the Ichor namespace (where the controller reads it)".
#[tokio::test]
async fn requests_in_other_namespaces_are_refused() -> Result<()> {
    let admin = webhook_only().await?.plane.kubectl();
    let mut elsewhere = object("elsewhere", &orphan("10.12.0.1"));
    elsewhere["metadata"]["namespace"] = json!("default");
    let output = admin
        .pipe(&["create", "-f", "-"], &elsewhere.to_string())
        .await?;
    refused(
        &output,
        "metadata.namespace: Invalid value: \"default\": Ichor reads MachineReclaims in namespace ichor-system only",
    )
}

/// Consent before the inspection is also refused in a later update [consent-after-inspection].
#[tokio::test]
async fn consent_before_the_inspection_is_refused() -> Result<()> {
    let admin = webhook_only().await?.plane.kubectl();
    accepted(&create(&admin, "unseen", &orphan("10.13.0.1"), &[]).await?)?;
    let typed = json!({"spec": {"confirmUUID": "4c4c4544-0042-3510-8052-b4c04f463133"}});
    refused(
        &patch(&admin, "unseen", "merge", &typed, &[]).await?,
        "spec.confirmUUID: Forbidden: may not be set before the machine is inspected",
    )
}
