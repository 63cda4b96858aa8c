//! Applies folders of a GitOps repository and exports of a backup tool, which may have any order [declare-in-any-order]. The controller's
//! webhook admits objects before the objects that they refer to exist. The user has only the role `ichor-admin`.

use crate::common::{ichor, world};
use crate::examples::ground::{NAMESPACE, examples, is_request};
use anyhow::{Context, Result, ensure};
use ichor_crds::conditions::{cluster, reclaim};
use ichor_ground::kubectl::CommandOutput;
use ichor_ground::{ClusterSetup, Kubectl, Request, World, eventually};
use ichor_simulator::pki::Bundle;
use serde::Serialize;
use serde_json::{Value, json};

const CLIENT: [&str; 1] = ["--server-side=false"];
const FLUX: [&str; 2] = ["--server-side", "--field-manager=kustomize-controller"];

/// Two runs are enough: with an order and its reverse, every pair of objects is applied in both orders.
#[tokio::test]
async fn a_folder_can_be_applied_and_restored_in_any_order() -> Result<()> {
    let world = World::start_unaudited(ichor()).await?;
    let (carol, dave) = (admin(&world, "carol").await?, admin(&world, "dave").await?);
    let folder = folder()?;

    // Flux and Argo CD first apply the whole folder as a dry run.
    for flags in [&CLIENT[..], &FLUX] {
        for object in &folder {
            let dry = [flags, &["--dry-run=server"]].concat();
            let output = apply(&carol, std::slice::from_ref(object), &dry).await?;
            ensure!(output.ok, "{flags:?}: {}", output.err);
        }
    }
    let reversed: Vec<Value> = folder.iter().rev().cloned().collect();
    let (clusters, others): (Vec<Value>, Vec<Value>) = folder
        .iter()
        .cloned()
        .partition(|object| object["kind"] == "TalosCluster");
    let cluster_last = [others, clusters].concat();
    for (order, flags) in [
        (&folder, &CLIENT[..]),
        (&cluster_last, &FLUX),
        (&reversed, &FLUX),
        (&reversed, &CLIENT),
    ] {
        reset(&carol).await?;
        let output = apply(&carol, order, flags).await?;
        ensure!(output.ok, "{flags:?}: {}", output.err);
        reports(&carol, "prod", cluster::READY, "").await?;
    }

    let export = exported(&carol).await?;
    ensure!(export.len() == folder.len(), "{}", export.len());
    reset(&carol).await?;
    let output = create(&dave, &export).await?;
    ensure!(output.ok, "{}", output.err);
    let by = ["get", "taloscluster", "prod", "-n", NAMESPACE, "-o", "json"];
    let cluster: Value = serde_json::from_str(&dave.run(&by).await?)?;
    let creator = &cluster["metadata"]["annotations"]["ichor.maesh.dev/requested-by"];
    ensure!(creator == "dave", "{creator}");
    check_decided_request(&carol, &dave).await
}

/// The export of a decided request cannot be created again, and the message says so.
async fn check_decided_request(carol: &Kubectl, dave: &Kubectl) -> Result<()> {
    let mut requests = exported(carol).await?;
    requests.retain(|object| object["kind"] == "TalosAccessRequest");
    let request = requests.first_mut().context("an access request")?;
    request["spec"]["approval"] = json!("Approved");
    request["metadata"]["name"] = json!("restored");
    let output = create(dave, &requests).await?;
    let why = "must be Pending on create";
    ensure!(!output.ok && output.err.contains(why), "{output:?}");
    Ok(())
}

/// References that did not exist at admission are checked before the controller uses them.
#[tokio::test]
async fn a_secret_that_is_created_after_its_cluster_is_checked() -> Result<()> {
    let world = world().await?;
    let carol = admin(world, "carol").await?;
    let first = world.cluster(&ClusterSetup::new("first")).await?;
    reports(&carol, "first", cluster::READY, "").await?;

    let mut copy = folder()?;
    copy.retain(|object| object["kind"] == "TalosCluster");
    copy[0]["metadata"]["name"] = json!("copy");
    copy[0]["spec"]["secretsBundleRef"]["name"] = json!("copied");
    let output = apply(&carol, &copy, &CLIENT).await?;
    let warning = "Secret \"copied\" does not exist yet";
    ensure!(output.ok && output.err.contains(warning), "{output:?}");
    let unavailable = cluster::SECRETS_BUNDLE_UNAVAILABLE;
    reports(&carol, "copy", unavailable, "Secret copied does not exist").await?;

    let junk = secret("copied", json!({"bundle": "junk"}));
    ensure!(apply(&carol, &[junk], &CLIENT).await?.ok);
    let junk = "Secret copied: the secrets bundle";
    reports(&carol, "copy", unavailable, junk).await?;

    // Another Secret contains the same cluster ID. Only the cluster that was created first is reconciled.
    let same = secret("copied", json!({"bundle": first.bundle.yaml()?}));
    ensure!(apply(&carol, &[same], &CLIENT).await?.ok);
    let why = "TalosCluster \"first\" used these secrets first and has the same cluster ID";
    reports(&carol, "copy", cluster::CONFLICT, why).await?;
    let orphan = first.node("orphan-1")?;
    let request = Request::create(&carol, orphan.address(), "copy").await?;
    let waits = |status: &ichor_crds::MachineReclaimStatus| {
        let mut conditions = status.conditions.iter();
        let reason = reclaim::SECRETS_BUNDLE_UNAVAILABLE;
        conditions.any(|c| c.reason == reason && c.message.contains(why))
    };
    request.until("the request to wait", waits).await?;
    ensure!(orphan.calls().is_empty(), "{:?}", orphan.calls());

    reports(&carol, "first", cluster::READY, "").await?;
    let own = secret("copied", json!({"bundle": Bundle::generate()?.yaml()?}));
    ensure!(apply(&carol, &[own], &CLIENT).await?.ok);
    reports(&carol, "copy", cluster::READY, "").await?;

    // A new contract is compared with the stored patches.
    let older = json!({"spec": {"versionContract": "v1.12"}});
    let output = carol.merge("taloscluster", "copy", &older, &[]).await?;
    let warning = "the configuration of every machine is rendered again";
    ensure!(output.ok && output.err.contains(warning), "{output:?}");
    Ok(())
}

/// A caller without the verb get on a Secret is refused with the same message, whether the Secret exists or not.
#[tokio::test]
async fn a_missing_secret_also_requires_the_verb_get() -> Result<()> {
    let world = world().await?;
    let frank = admin(world, "frank").await?;
    let editor = user_with_role(world, "erin", "cluster-editor").await?;
    let rules = json!({
        "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole", "metadata": {"name": "cluster-editor"},
        "rules": [{"apiGroups": ["ichor.maesh.dev"], "resources": ["*"], "verbs": ["get", "create", "patch"]}],
    });
    world.plane.kubectl().apply(&rules.to_string()).await?;
    for there in [false, true] {
        for kind in ["TalosCluster", "TalosEtcdBackup"] {
            let mut one = folder()?;
            one.retain(|object| object["kind"] == kind);
            let output = apply(&editor, &one, &["--dry-run=server"]).await?;
            let says = output.err.contains("user \"erin\" cannot get Secret");
            ensure!(
                !output.ok && says && !output.err.contains("no Secret"),
                "{there}: {output:?}"
            );
        }
        let mut secrets = folder()?;
        secrets.retain(|object| object["kind"] == "Secret");
        ensure!(apply(&frank, &secrets, &CLIENT).await?.ok);
    }
    Ok(())
}

/// Returns the examples of declared objects, and their Secrets. Their machines have loopback addresses, because the controller dials them.
fn folder() -> Result<Vec<Value>> {
    let mut folder = vec![
        secret(
            "prod-secrets",
            json!({"bundle": Bundle::generate()?.yaml()?}),
        ),
        secret(
            "backup-s3",
            json!({"accessKeyID": "id", "secretAccessKey": "key"}),
        ),
    ];
    for example in examples()? {
        if !is_request(&example) {
            let text = serde_json::to_string(&example)?;
            folder.push(serde_json::from_str(&text.replace("10.5.", "127.5."))?);
        }
    }
    // The order of their references.
    let needs = [
        "Secret",
        "TalosCluster",
        "TalosConfigPatch",
        "TalosMachine",
        "TalosStorage",
    ];
    folder.sort_by_key(|object| {
        let kind = object["kind"].as_str().unwrap_or_default();
        needs
            .iter()
            .position(|it| *it == kind)
            .unwrap_or(needs.len())
    });
    Ok(folder)
}

#[allow(clippy::needless_pass_by_value, reason = "callers pass json! literals")]
fn secret(name: &str, data: Value) -> Value {
    json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name, "namespace": NAMESPACE}, "stringData": data})
}

async fn admin(world: &World, user: &str) -> Result<Kubectl> {
    user_with_role(world, user, "ichor-admin").await
}

async fn user_with_role(world: &World, user: &str, role: &str) -> Result<Kubectl> {
    let (role, subject) = (format!("--clusterrole={role}"), format!("--user={user}"));
    let bind = [
        "create",
        "rolebinding",
        user,
        "-n",
        NAMESPACE,
        &role,
        &subject,
    ];
    world.plane.kubectl().run(&bind).await?;
    world.plane.kubectl_as(user, &[])
}

/// Applies `objects` in this order.
pub async fn apply(
    kubectl: &Kubectl,
    objects: &[impl Serialize],
    flags: &[&str],
) -> Result<CommandOutput> {
    let list = json!({"apiVersion": "v1", "kind": "List", "items": objects}).to_string();
    let args = [&["apply", "-f", "-"], flags].concat();
    kubectl.pipe(&args, &list).await
}

async fn create(kubectl: &Kubectl, objects: &[Value]) -> Result<CommandOutput> {
    let list = json!({"apiVersion": "v1", "kind": "List", "items": objects}).to_string();
    kubectl.pipe(&["create", "-f", "-"], &list).await
}

/// Waits until the condition Ready of the cluster has this reason and a message that contains `words`.
async fn reports(kubectl: &Kubectl, cluster: &str, reason: &str, words: &str) -> Result<()> {
    eventually(&format!("{cluster} to be {reason}: {words}"), async || {
        let get = [
            "get",
            "taloscluster",
            cluster,
            "-n",
            NAMESPACE,
            "-o",
            "json",
        ];
        let cluster: Value = serde_json::from_str(&kubectl.run(&get).await?)?;
        let conditions = &cluster["status"]["conditions"];
        let mut all = conditions.as_array().into_iter().flatten();
        let wanted = all.any(|it| {
            let says = it["message"].as_str().unwrap_or_default().contains(words);
            it["type"] == "Ready" && it["reason"] == reason && says
        });
        ensure!(wanted, "{conditions}");
        Ok(Some(()))
    })
    .await
}

/// Deletes every object of the folder.
async fn reset(kubectl: &Kubectl) -> Result<()> {
    let abandon = [
        "annotate",
        "talosmachines",
        "--all",
        "-n",
        NAMESPACE,
        "ichor.maesh.dev/abandon=true",
    ];
    // An error is ignored, because there may be no machines. A machine that is still approved is not deleted below.
    kubectl.try_run(&abandon).await?;
    // Clusters are deleted after their machines.
    for kinds in ["talosmachines", "ichor"] {
        kubectl
            .run(&["delete", kinds, "--all", "-n", NAMESPACE])
            .await?;
    }
    let secrets = [
        "delete",
        "secret",
        "prod-secrets",
        "backup-s3",
        "-n",
        NAMESPACE,
        "--ignore-not-found",
    ];
    // The policy for bundles may not know yet that the cluster is gone.
    eventually("the Secrets to be deleted", async || {
        kubectl.run(&secrets).await.map(|_| Some(()))
    })
    .await
}

/// Returns the declared objects and their Secrets like the export of a backup tool, sorted by kind.
async fn exported(kubectl: &Kubectl) -> Result<Vec<Value>> {
    let output = kubectl
        .run(&["get", "ichor,secrets", "-n", NAMESPACE, "-o", "json"])
        .await?;
    let mut list: Value = serde_json::from_str(&output)?;
    let items = list["items"].as_array_mut().context("items")?;
    let named = |object: &Value| {
        ["prod-secrets", "backup-s3"]
            .iter()
            .any(|name| object["metadata"]["name"] == *name)
    };
    items.retain(|object| object["kind"] != "Secret" || named(object));
    for object in items.iter_mut() {
        let fields = object.as_object_mut().context("an object")?;
        fields.remove("status");
        let metadata = fields["metadata"].as_object_mut().context("metadata")?;
        metadata.retain(|key, _| {
            ["name", "namespace", "labels", "annotations"].contains(&key.as_str())
        });
    }
    items.sort_by_key(|object| object["kind"].as_str().unwrap_or_default().to_owned());
    Ok(items.clone())
}
