//! A world where only the webhook checks requests, and helpers to send them.

pub use crate::admission::rules::fixtures::add_cluster;
pub use crate::admission::rules::users::{CAROL, EDITOR, accepted, create_users, refused};
use crate::common::ichor;
use anyhow::{Result, ensure};
use ichor_ground::control_plane::requester;
use ichor_ground::controller::NAMESPACE;
use ichor_ground::kubectl::CommandOutput;
use ichor_ground::{Kubectl, SharedWorld, World, eventually};
use serde_json::{Value, json};

pub const WEBHOOK: &str = "machinereclaims.ichor.maesh.dev";

/// Returns a world without policies and without CEL rules in the CRDs, so that only the webhook checks requests. The secrets bundles of its
/// clusters are deleted, so that no machine is dialled.
pub async fn webhook_only() -> Result<&'static World> {
    static BARE: SharedWorld = SharedWorld::new();
    BARE.get(async {
        let world = World::start_unaudited(ichor()).await?;
        let admin = world.plane.kubectl();
        create_users(&admin).await?;
        for cluster in ["prod", "other"] {
            add_cluster(&admin, cluster).await?;
        }
        // The API server sees deletions in order, so the binding that is probed below goes last.
        for which in ["--field-selector=metadata.name!=ichor-reclaim", "--all"] {
            admin
                .run(&["delete", "validatingadmissionpolicybinding", which])
                .await?;
        }
        without_cel(&admin).await?;
        eventually("refusals by the webhook instead of the CRD and the policies", async || {
            let both = json!({"address": "10.0.0.1", "clusterRef": {"name": "prod"}, "clusterCredentials": true, "credentialSecretRef": {"name": "x"}});
            let output = create(&admin, "probe", &both, &["--dry-run=server"]).await?;
            let editor = create(&admin, "probe", &orphan("10.0.0.1"), &[EDITOR[0], "--dry-run=server"]).await?;
            Ok((output.err.contains("may not be set together with") && editor.err.contains(WEBHOOK)).then_some(()))
        })
        .await?;
        Ok(world)
    })
    .await
}

/// Removes the CEL rules from the CRDs.
async fn without_cel(admin: &Kubectl) -> Result<()> {
    let get = [
        "get",
        "crd",
        "-l",
        "app.kubernetes.io/name=ichor",
        "-o",
        "json",
    ];
    let mut crds: Value = serde_json::from_str(&admin.run(&get).await?)?;
    strip(&mut crds);
    // The CRD that is probed afterwards changes last.
    if let Some(items) = crds["items"].as_array_mut() {
        items.sort_by_key(|crd| crd["spec"]["names"]["kind"] == "MachineReclaim");
    }
    let output = admin
        .pipe(&["replace", "-f", "-"], &crds.to_string())
        .await?;
    ensure!(output.ok, "{}", output.err);
    Ok(())
}

fn strip(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.remove("x-kubernetes-validations");
            fields.values_mut().for_each(strip);
        }
        Value::Array(items) => items.iter_mut().for_each(strip),
        _ => {}
    }
}

pub fn orphan(address: &str) -> Value {
    json!({"address": address, "clusterRef": {"name": "prod"}, "clusterCredentials": true})
}

pub fn object(name: &str, spec: &Value) -> Value {
    let key = if name.ends_with('-') {
        "generateName"
    } else {
        "name"
    };
    json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "MachineReclaim",
        "metadata": {key: name, "namespace": NAMESPACE}, "spec": spec,
    })
}

pub async fn create(
    kubectl: &Kubectl,
    name: &str,
    spec: &Value,
    flags: &[&str],
) -> Result<CommandOutput> {
    let args = [&["create", "-f", "-"], flags].concat();
    kubectl.pipe(&args, &object(name, spec).to_string()).await
}

pub async fn patch(
    kubectl: &Kubectl,
    name: &str,
    kind: &str,
    patch: &Value,
    flags: &[&str],
) -> Result<CommandOutput> {
    let (kind, text) = (format!("--type={kind}"), patch.to_string());
    let args = [
        "patch",
        "machinereclaim",
        name,
        "-n",
        NAMESPACE,
        &kind,
        "-p",
        &text,
    ];
    kubectl.try_run(&[&args, flags].concat()).await
}

pub async fn stored(kubectl: &Kubectl, name: &str) -> Result<Value> {
    let text = kubectl
        .run(&["get", "machinereclaim", name, "-n", NAMESPACE, "-o", "json"])
        .await?;
    Ok(serde_json::from_str(&text)?)
}

/// Returns the annotations of the last audit event of `user` about `address`.
pub async fn audited(world: &World, user: &str, address: &str) -> Result<Value> {
    eventually("the audit event of the request", async || {
        let events = world.plane.audit_events()?.into_iter();
        let mut matching = events.filter(|event| {
            requester(event) == Some(user)
                && event["annotations"][format!("{WEBHOOK}/address")] == address
        });
        Ok(matching
            .next_back()
            .map(|event| event["annotations"].clone()))
    })
    .await
}
