//! Measures admission with real access reviews and a real API server.

use crate::admission::{Ground, Load, Measured, half_of_each, interleaved};
use crate::kinds::{self, Kinds};
use crate::review::{BUCKET, BUNDLE, CALLER, CLUSTER};
use crate::serve::worker;
use anyhow::{Result, ensure};
use ichor_ground::World;
use ichor_ground::controller::NAMESPACE;
use ichor_simulator::pki::Bundle;
use ichor_webhook::VALIDATE_MACHINERECLAIMS;
use serde_json::{Value, json};

/// Concurrent reviews on each of the eight connections when all kinds are measured. More of them would only wait for the API server.
const STREAMS: usize = 1;

/// Both webhooks use the controller's account. The API server shares the machine with them and with the load generator. The first round is
/// not counted, and fills the caches of both.
pub async fn measure(ground: &Ground, world: &World) -> Result<(Measured, Kinds)> {
    objects(world).await?;
    let kubeconfig = world
        .plane
        .folder()
        .join(format!("{}.kubeconfig", world.options.name));
    let mut servers = [
        ground.webhook(world).await?,
        ground.peer(Some(&kubeconfig)).await?,
    ];
    for server in &mut servers {
        server.audit_log = Some(world.plane.audit_log().to_owned());
    }
    let load = Load::of(VALIDATE_MACHINERECLAIMS);
    let measured = interleaved(ground, &servers, &load, half_of_each).await?;
    let kinds = kinds::measure(ground, &servers, STREAMS).await?;
    Ok((measured, kinds))
}

/// Creates the objects that the reviews refer to, apart from the cluster, and the rights of the caller.
async fn objects(world: &World) -> Result<()> {
    world.operator(CALLER).await?;
    let kubectl = world.plane.kubectl();
    let user = format!("--user={CALLER}");
    let bind = [
        "create",
        "rolebinding",
        "caller-is-admin",
        "--clusterrole=ichor-admin",
    ];
    let output = kubectl
        .try_run(&[&bind[..], &[&user, "-n", NAMESPACE]].concat())
        .await?;
    ensure!(output.ok, "bind the admin role: {}", output.err);
    // The reviews have patches for this contract.
    let contract = json!({"spec": {"versionContract": "v1.13"}});
    let changed = kubectl
        .merge("taloscluster", CLUSTER, &contract, &[])
        .await?;
    ensure!(changed.ok, "change the contract: {}", changed.err);
    let bundle = Bundle::generate()?.yaml()?;
    let items = [
        secret(BUNDLE, ichor_crds::BUNDLE_KEY, &bundle),
        secret(BUCKET, "accessKeyID", "bench"),
        // This address belongs to this machine, but nothing listens there.
        worker("127.7.0.17"),
    ];
    let list = json!({"apiVersion": "v1", "kind": "List", "items": items});
    kubectl.apply(&list.to_string()).await.map(drop)
}

/// Returns a Secret with one key.
pub fn secret(name: &str, key: &str, value: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Secret", "metadata": {"name": name, "namespace": NAMESPACE},
        "stringData": {key: value},
    })
}
