//! Tests reclaims of machines in unmanaged clusters with a talosconfig.

use crate::cli::terminal::{check_output, one_line, run};
use crate::common::{alice, world};
use anyhow::{Context, Result, ensure};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::kubectl::CommandOutput;
use ichor_ground::{ClusterSetup, GroundCluster, Kubectl, eventually};
use serde_json::Value;
use tempfile::TempDir;

/// Returns an operator with additional rights on Secrets, which must include `get`.
pub async fn operator_with(user: &str, verbs: &str) -> Result<Kubectl> {
    let world = world().await?;
    let person = world.operator(user).await?;
    let (role, verbs) = (format!("{user}-secrets"), format!("--verb={verbs}"));
    let admin = world.plane.kubectl();
    let create = ["create", "role", &role, &verbs, "--resource=secrets"];
    admin
        .run(&[&create[..], &["-n", NAMESPACE]].concat())
        .await?;
    let (of, to) = (format!("--role={role}"), format!("--user={user}"));
    let bind = ["create", "rolebinding", &role, &of, &to, "-n", NAMESPACE];
    admin.run(&bind).await?;
    admin.granted(user, &[], "get", "secrets").await?;
    Ok(person)
}

/// Writes the talosconfig of the cluster to a file.
pub fn talosconfig(cluster: &GroundCluster) -> Result<(TempDir, String)> {
    let folder = TempDir::new()?;
    let file = folder.path().join("talosconfig");
    std::fs::write(&file, cluster.fleet.admin_talosconfig(&cluster.name)?)?;
    let file = file.to_str().context("UTF-8")?.to_owned();
    Ok((folder, file))
}

/// Returns the request that the command printed, and the name of its Secret.
fn printed(output: &CommandOutput) -> Result<(Value, String)> {
    let request: Value =
        serde_json::from_str(&output.out).with_context(|| format!("{output:?}"))?;
    let secret = request["spec"]["credentialSecretRef"]["name"].as_str();
    let secret = secret.context("a Secret")?.to_owned();
    Ok((request, secret))
}

/// Returns the Secret if it exists.
async fn stored(cluster: &GroundCluster, name: &str) -> Result<Option<Value>> {
    let get = ["get", "secret", name, "-n", NAMESPACE, "-o", "json"];
    let get = [&get[..], &["--ignore-not-found"]].concat();
    let text = cluster.kubectl().run(&get).await?;
    let secret = (!text.is_empty()).then(|| serde_json::from_str(&text));
    Ok(secret.transpose()?)
}

/// `--talosconfig` requires rights on Secrets, which the operator role does not include. Only one context is stored, and the Secret is
/// deleted with the request.
#[tokio::test]
async fn a_talosconfig_secret_is_deleted_with_its_request() -> Result<()> {
    let (world, alice) = (world().await?, alice().await?);
    let cluster = world.cluster(&ClusterSetup::new("lab")).await?;
    let address = cluster.node("orphan-1")?.address().to_string();
    let (_folder, file) = talosconfig(&cluster)?;
    let args = ["machine", "reclaim", &address, "--talosconfig", &file];
    check_output(
        &run(&alice, &args, "").await?,
        1,
        &[
            "you may not get, patch, delete Secrets in namespace ichor-system",
            "kubectl create secret generic NAME -n ichor-system --type=ichor.maesh.dev/talosconfig",
            "--credential-secret NAME",
        ],
    )?;

    let sally = operator_with("sally", "create,get,patch,delete").await?;
    let wrong = [&args[..], &["--context", "prod"]].concat();
    check_output(
        &run(&sally, &wrong, "").await?,
        1,
        &["has no context \"prod\"; it has: lab"],
    )?;
    let mut config: Value = serde_saphyr::from_str(&std::fs::read_to_string(&file)?)?;
    config["contexts"]["lab"]["proxy-url"] = "http://proxy.example:3128".into();
    std::fs::write(&file, config.to_string())?;
    let right = [&args[..], &["--context", "lab", "-o", "json"]].concat();
    let output = run(&sally, &right, "").await?;
    let (request, secret) = printed(&output)?;
    check_output(
        &output,
        3,
        &[
            "the proxy-url of the talosconfig is not used",
            &format!("responded with the talosconfig in Secret {secret}"),
            "which Ichor needs until the request ends",
            &format!("kubectl delete secret {secret} -n {NAMESPACE}"),
        ],
    )?;
    let kept = stored(&cluster, &secret).await?.context("the Secret")?;
    let owner = &kept["metadata"]["ownerReferences"][0]["uid"];
    ensure!(
        *owner == request["metadata"]["uid"],
        "its owner is {owner}, and the request is {request}"
    );
    let name = request["metadata"]["name"].as_str().context("a name")?;
    sally
        .run(&["delete", "machinereclaim", name, "-n", NAMESPACE])
        .await?;
    eventually("the deletion of the Secret with the request", async || {
        Ok(stored(&cluster, &secret).await?.is_none().then_some(()))
    })
    .await
}

/// An ended request is kept for 90 days, but the key of the other cluster is deleted.
#[tokio::test]
async fn a_talosconfig_secret_is_deleted_when_the_request_ends() -> Result<()> {
    let setup = ClusterSetup {
        workers: 1,
        orphans: 2,
        os_ca: ichor_simulator::pki::Algorithm::MlDsa87,
        ..ClusterSetup::new("key")
    };
    let cluster = world().await?.cluster(&setup).await?;
    let (_folder, file) = talosconfig(&cluster)?;
    let susan = operator_with("susan", "create,get,patch,delete").await?;
    let flags = ["--talosconfig", &file, "-o", "json"];
    for (node, code, word) in [("orphan-1", 0, "done"), ("worker-1", 1, "refused")] {
        let node = cluster.node(node)?;
        let address = node.address().to_string();
        let args = [&["machine", "reclaim", &address], &flags[..]].concat();
        let output = run(&susan, &args, node.uuid()).await?;
        check_output(&output, code, &[word])?;
        let (_, secret) = printed(&output)?;
        ensure!(
            stored(&cluster, &secret).await?.is_none(),
            "{secret} was not deleted: {output:?}"
        );
    }

    // Another user completes the request. This user may read the Secret, but not delete it.
    let orphan = cluster.node("orphan-2")?;
    let address = orphan.address().to_string();
    let args = [&["machine", "reclaim", &address], &flags[..]].concat();
    let (request, secret) = printed(&run(&susan, &args, "").await?)?;
    let name = request["metadata"]["name"].as_str().context("a name")?;
    let again = ["machine", "reclaim", "--request", name];
    let robert = operator_with("robert", "get").await?;
    let output = run(&robert, &again, orphan.uuid()).await?;
    let removal = format!("kubectl delete secret {secret} -n {NAMESPACE}");
    check_output(&output, 0, &["done", "could not be deleted", &removal])?;
    ensure!(
        stored(&cluster, &secret).await?.is_some(),
        "robert deleted {secret}"
    );
    for _ in 0..2 {
        let output = run(&susan, &again, "").await?;
        check_output(&output, 0, &["done"])?;
        ensure!(
            !one_line(&output).contains("kubectl delete secret"),
            "{output:?}"
        );
        ensure!(
            stored(&cluster, &secret).await?.is_none(),
            "{secret} was not deleted: {output:?}"
        );
    }
    Ok(())
}
