//! Applies the examples twice with the webhook. The second time changes nothing. Then tries the manifests of the documentation.

use crate::common::ichor;
use crate::examples::folders::apply;
use crate::examples::ground::{NAMESPACE, examples, is_request};
use anyhow::{Result, ensure};
use ichor_ground::{Controller, Kubectl, World};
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
    check_documentation(&admin).await
}

/// Sends the objects in the documentation, and its patches of cluster prod, as dry runs. They may refer to the examples.
async fn check_documentation(admin: &Kubectl) -> Result<()> {
    let (mut objects, mut patches) = (0, 0);
    for page in crate::documents::pages()? {
        let text = std::fs::read_to_string(&page)?;
        let blocks = text.split("```yaml\n").skip(1);
        let blocks = blocks.filter_map(|rest| rest.split("```").next());
        for object in blocks.filter(|block| block.contains("apiVersion: ichor.maesh.dev/")) {
            let create = ["create", "--dry-run=server", "-f", "-"];
            let output = admin.pipe(&create, object).await?;
            ensure!(output.ok, "{}: {}", page.display(), output.err);
            objects += 1;
        }
        let lines = text.lines();
        for line in lines.filter(|line| line.starts_with("kubectl patch taloscluster prod ")) {
            let mut parts = line.split('\'');
            let words = parts.next().unwrap_or_default().split_whitespace();
            let args = words.skip(1).chain(parts.next());
            let args: Vec<&str> = args.chain(["--dry-run=server"]).collect();
            let output = admin.try_run(&args).await?;
            ensure!(output.ok, "{}: {line}: {}", page.display(), output.err);
            patches += 1;
        }
    }
    ensure!(
        objects > 3 && patches > 1,
        "only {objects} objects and {patches} patches were found"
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
