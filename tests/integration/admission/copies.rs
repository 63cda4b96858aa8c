//! Requests from a backup or an export start nothing [copies-start-nothing]. Requests that another mutating webhook changes are no copies.

use crate::admission::rules::fixtures::add_cluster;
use crate::admission::webhook_only::accepted;
use crate::common::{alice, world};
use anyhow::{Context as _, Result, ensure};
use axum::routing::post;
use axum::{Json, Router};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ichor_crds::{COPIED, REQUESTED_AT, REQUESTED_BY};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{Kubectl, World, eventually};
use ichor_webhook::{Metrics, ServeOptions, serve, server_config};
use prometheus_client::registry::Registry;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use serde_json::{Value, json};
use std::net::Ipv4Addr;
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

/// The API server calls Ichor's mutating webhook again after another one has changed the object. The second call finds the annotations of
/// the first one.
#[tokio::test]
async fn a_request_that_another_webhook_changes_is_no_copy() -> Result<()> {
    let world = world().await?;
    let (admin, alice) = (world.plane.kubectl(), alice().await?);
    add_cluster(&admin, "copied").await?;
    start_second_webhook(world).await?;
    let mut operation = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosOperation",
        "metadata": {"name": "twice", "namespace": NAMESPACE, "labels": {"second": "webhook"}},
        "spec": {"clusterRef": {"name": "copied"}, "kind": "shutdown"},
    });
    let created = eventually("a change by the second webhook", async || {
        let created = create(&admin, &operation).await?;
        Ok((created["labels"]["changed"] == "yes").then_some(created))
    })
    .await?;
    eventually("the audit event of the second call", async || {
        let events = world.plane.audit_events()?;
        Ok(events.iter().any(is_called_again).then_some(()))
    })
    .await?;
    let annotations = &created["annotations"];
    ensure!(annotations[COPIED].is_null(), "{annotations}");
    ensure!(annotations[REQUESTED_AT].is_string(), "{annotations}");

    operation["metadata"]["annotations"] = annotations.clone();
    let copy = create(&alice, &operation).await?;
    ensure!(copy["labels"]["changed"] == "yes", "{copy}");
    ensure!(copy["annotations"][COPIED] == "true", "{copy}");
    ensure!(copy["annotations"][REQUESTED_BY] == "alice", "{copy}");
    let delete = ["delete", "mutatingwebhookconfiguration", "second"];
    admin.run(&delete).await.map(drop)
}

/// Creates an object as a dry run, and returns its metadata.
async fn create(kubectl: &Kubectl, object: &Value) -> Result<Value> {
    let create = ["create", "-f", "-", "--dry-run=server", "-o", "json"];
    let output = kubectl.pipe(&create, &object.to_string()).await?;
    accepted(&output)?;
    let mut created: Value = serde_json::from_str(&output.out)?;
    Ok(created["metadata"].take())
}

/// Whether the API server called the mutating webhook of operations twice for a request.
fn is_called_again(event: &Value) -> bool {
    let annotations = event["annotations"].as_object();
    annotations.into_iter().flatten().any(|(key, value)| {
        let value = value.as_str().unwrap_or_default();
        key.starts_with("mutation.webhook.admission.k8s.io/round_1_")
            && value.contains("talosoperations.mutate.ichor.maesh.dev")
    })
}

/// Starts a mutating webhook for objects with the label `second`. The API server calls webhooks in the order of their names, so this one is
/// called after Ichor's.
async fn start_second_webhook(world: &World) -> Result<()> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    let address = listener.local_addr()?;
    let ca = &world.plane.ca;
    let pair = ca.server(address.ip(), "second.example.com")?;
    let certificate = CertificateDer::from_pem_slice(pair.certificate.as_bytes())?;
    let key = PrivateKeyDer::from_pem_slice(pair.key.as_bytes())?;
    let provider = ichor_certs::crypto_provider();
    let key = CertifiedKey::from_der(vec![certificate], key, &provider)?;
    let tls = server_config(Arc::new(SingleCertAndKey::from(key)), None)?;
    tokio::spawn(serve(
        listener,
        tls,
        Router::new().route("/", post(add_label)),
        ServeOptions::default(),
        Metrics::register(&mut Registry::default()),
        CancellationToken::new(),
    ));
    let configuration = json!({
        "apiVersion": "admissionregistration.k8s.io/v1", "kind": "MutatingWebhookConfiguration",
        "metadata": {"name": "second"},
        "webhooks": [{
            "name": "second.example.com", "admissionReviewVersions": ["v1"], "sideEffects": "None",
            "clientConfig": {"url": format!("https://{address}/"), "caBundle": STANDARD.encode(&ca.certificate)},
            "objectSelector": {"matchLabels": {"second": "webhook"}},
            "rules": [{
                "apiGroups": ["ichor.maesh.dev"], "apiVersions": ["*"], "resources": ["talosoperations"],
                "operations": ["CREATE"],
            }],
        }],
    });
    let admin = world.plane.kubectl();
    admin.apply(&configuration.to_string()).await.map(drop)
}

/// Answers a review with a patch that adds a label.
async fn add_label(Json(review): Json<Value>) -> Json<Value> {
    let patch = json!([{"op": "add", "path": "/metadata/labels/changed", "value": "yes"}]);
    Json(json!({
        "apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview",
        "response": {
            "uid": review["request"]["uid"], "allowed": true,
            "patchType": "JSONPatch", "patch": STANDARD.encode(patch.to_string()),
        },
    }))
}

/// [old-defects-may-stay]
#[tokio::test]
async fn an_edited_copy_of_a_declaration_is_no_restore() -> Result<()> {
    let admin = world().await?.plane.kubectl();
    let volume =
        json!({"name": "db", "diskSelector": {"match": "!system_disk"}, "maxSize": "1GiB"});
    let target = json!({"machines": ["4c4c4544-0042-3510-8052-b4c04f463135"]});
    for (kind, mut spec, parent, field) in [
        (
            "TalosConfigPatch",
            json!({"patch": "machine: {env: {A: b}}", "target": target}),
            "/spec/target",
            "machines",
        ),
        (
            "TalosStorage",
            json!({"volumes": [volume], "target": target}),
            "/spec/volumes/0",
            "encryption",
        ),
    ] {
        spec["clusterRef"] = json!({"name": "original"});
        let file = json!({
            "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": kind, "metadata": {"name": "original", "namespace": NAMESPACE}, "spec": spec,
        });
        admin.apply(&file.to_string()).await?;
        let get = ["get", kind, "original", "-n", NAMESPACE, "-o=json"];
        let mut copy: Value = serde_json::from_str(&admin.run(&get).await?)?;
        copy["metadata"]["name"] = json!("copy");
        copy["metadata"]["resourceVersion"].take();
        copy.pointer_mut(parent).context(parent)?[field] = Value::Null;
        let apply = ["apply", "--dry-run=server", "-f", "-"];
        // Only the file tells a copy from a restore once the original is gone.
        for _ in 0..2 {
            let output = admin.pipe(&apply, &copy.to_string()).await?;
            ensure!(!output.ok && output.err.contains(field), "{output:?}");
            let delete = [
                "delete",
                kind,
                "original",
                "-n",
                NAMESPACE,
                "--ignore-not-found",
            ];
            admin.run(&delete).await?;
        }
    }
    Ok(())
}
