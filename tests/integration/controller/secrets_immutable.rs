//! The Secret of the serving certificate is immutable. The controller has no right to delete Secrets, so it reports the remedy, and serves
//! the stored certificate until it expires [stay-up-when-unready].

use crate::common::ichor;
use anyhow::{Result, ensure};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{Controller, World, eventually};
use serde_json::json;

const SECRET: &str = "ichor-webhook-tls";
const REMEDY: &str = "kubectl delete secret ichor-webhook-tls -n ichor-system";

#[tokio::test]
async fn the_remedy_for_an_immutable_serving_secret_is_reported() -> Result<()> {
    let (plane, mut options) = World::exclusive(ichor()).await?;
    let kubectl = plane.kubectl();
    let delete = ["delete", "secret", SECRET, "-n", NAMESPACE];

    // Another client created the Secret, without a certificate.
    let strange = json!({
        "apiVersion": "v1", "kind": "Secret", "type": "ichor.maesh.dev/talosconfig", "immutable": true,
        "metadata": {"name": SECRET, "namespace": NAMESPACE},
    });
    kubectl.apply(&strange.to_string()).await?;
    let mut first = Controller::spawn(&plane, &options).await?;
    eventually("the remedy in the response of /readyz", async || {
        let (code, why) = first.get("/readyz").await?;
        Ok((code == 503 && why.contains(REMEDY)).then_some(()))
    })
    .await?;
    kubectl.run(&delete).await?;
    first.ready().await?;

    // The certificate of this Secret is valid, but a replica that starts later has to renew it.
    let immutable = json!({"immutable": true}).to_string();
    let patch = ["patch", "secret", SECRET, "-n", NAMESPACE, "--type=merge"];
    kubectl
        .run(&[&patch[..], &["-p", &immutable]].concat())
        .await?;
    first.kill().await?;
    options.name = "renewing".to_owned();
    let options = options
        .with("--serving-ca-lifetime", "1000d")
        .with("--serving-ca-renew-before", "500d");
    let second = Controller::start(&plane, &options).await?;
    eventually("the remedy in the log", async || {
        Ok(second.log().contains(REMEDY).then_some(()))
    })
    .await?;
    let rotated = "ichor_serving_certificate_rotations_total{";
    ensure!(!second.get("/metrics").await?.1.contains(rotated));
    kubectl.run(&delete).await?;
    eventually("a new certificate", async || {
        let (_, metrics) = second.get("/metrics").await?;
        Ok(metrics.contains(rotated).then_some(()))
    })
    .await?;
    second.ready().await
}
