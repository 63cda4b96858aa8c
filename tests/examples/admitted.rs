//! Applies the examples twice with the webhook. The second time changes nothing.

use crate::common::ichor;
use crate::examples::folders::apply;
use crate::examples::ground::{NAMESPACE, examples, is_request};
use anyhow::{Result, ensure};
use ichor_ground::{Controller, World};
use ichor_simulator::pki::Bundle;
use serde_json::{Value, json};

#[tokio::test]
async fn every_example_is_admitted_and_can_be_applied_again() -> Result<()> {
    let (plane, mut options) = World::without_controller(ichor()).await?;
    // The objects must not be reconciled, because their addresses belong to no simulated machine.
    options.role = "webhook";
    options.flags = vec!["--log-format=text".to_owned()];
    let _webhook = Controller::start(&plane, &options).await?;
    let admin = plane.kubectl();
    for secret in secrets()? {
        admin.apply(&secret.to_string()).await?;
    }
    let mut objects = examples()?;
    // The objects that requests refer to are created first.
    objects.sort_by_key(is_request);
    let first = apply(&admin, &objects, &[]).await?;
    ensure!(first.ok, "{}", first.err);
    let second = apply(&admin, &objects, &[]).await?;
    let mut lines = second.out.lines();
    let unchanged = lines.all(|line| line.ends_with("unchanged"));
    ensure!(second.ok && unchanged, "{second:?}");
    // Another client that applies the same objects causes no conflict either.
    for manager in ["--field-manager=one", "--field-manager=two"] {
        let other = apply(&admin, &objects, &["--server-side", manager]).await?;
        ensure!(other.ok, "{}", other.err);
    }
    let generations = "jsonpath={.items[*].metadata.generation}";
    let get = ["get", "ichor", "-n", NAMESPACE, "-o", generations];
    let output = admin.run(&get).await?;
    ensure!(
        output.split_whitespace().eq(vec!["1"; objects.len()]),
        "something changed: {output}"
    );
    Ok(())
}

/// Returns the Secrets that the comments of the examples mention.
fn secrets() -> Result<Vec<Value>> {
    let secret = |name: &str, kind: &str, data: Value| {
        json!({
            "apiVersion": "v1", "kind": "Secret", "type": kind,
            "metadata": {"name": name, "namespace": NAMESPACE}, "stringData": data,
        })
    };
    let bundle = Bundle::generate()?.yaml()?;
    let keys = json!({"accessKeyID": "id", "secretAccessKey": "key"});
    Ok(vec![
        secret("prod-secrets", "Opaque", json!({"bundle": bundle})),
        secret(
            "old-lab",
            "ichor.maesh.dev/talosconfig",
            json!({"talosconfig": "x"}),
        ),
        secret("backup-s3", "Opaque", keys),
        secret("restore-identity", "Opaque", json!({"identity": "x"})),
    ])
}
