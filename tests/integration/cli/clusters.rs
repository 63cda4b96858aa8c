//! Tests `ichor cluster` and the lists of machines. The message about an unknown cluster names the first clusters in alphabetical order, which
//! another test checks. Therefore, the names of these clusters start with S or a later letter.

use crate::cli::running::{Held, RequestFilter, Running, find_word, is_post, program};
use crate::cli::terminal::{check_order, check_output, one_line, run};
use crate::common::{ichor, world};
use anyhow::{Context, Result, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ichor_ground::controller::NAMESPACE;
use ichor_ground::kubectl::CommandOutput;
use ichor_ground::proxy::When;
use ichor_ground::{ClusterSetup, Kubectl, eventually, oracle};
use ichor_simulator::Bundle;
use serde_json::Value;
use std::path::Path;
use std::process::Stdio;
use tempfile::TempDir;

const ENDPOINT: &str = "https://10.9.0.10:6443";

/// Returns a user who has only the role `ichor-admin`.
async fn administrator(user: &str) -> Result<Kubectl> {
    let plane = &world().await?.plane;
    bind("ichor-admin", user).await?;
    plane.kubectl_as(user, &[])
}

/// Gives a user their first role, and waits until it takes effect.
pub async fn bind(role: &str, user: &str) -> Result<()> {
    create_binding(role, &format!("--user={user}"), user).await?;
    let admin = world().await?.plane.kubectl();
    admin.granted(user, &[], "get", "talosclusters").await
}

async fn create_binding(role: &str, subject: &str, name: &str) -> Result<()> {
    let (name, role) = (format!("{name}-{role}"), format!("--clusterrole={role}"));
    let create = [
        "create",
        "rolebinding",
        &name,
        &role,
        subject,
        "-n",
        NAMESPACE,
    ];
    let admin = world().await?.plane.kubectl();
    admin.run(&create).await.map(drop)
}

/// Runs `ichor cluster create NAME --endpoint URL` with more flags.
async fn create(
    person: &Kubectl,
    name: &str,
    flags: &[&str],
    input: &str,
) -> Result<CommandOutput> {
    let args = ["cluster", "create", name, "--endpoint", ENDPOINT];
    run(person, &[&args[..], flags].concat(), input).await
}

/// Returns the names of the Secrets that were stored for a cluster.
async fn secrets(cluster: &str) -> Result<Vec<String>> {
    let admin = world().await?.plane.kubectl();
    let all = admin
        .run(&["get", "secrets", "-n", NAMESPACE, "-o", "name"])
        .await?;
    let prefix = format!("secret/{cluster}-bundle-");
    let own = all.lines().filter(|name| name.starts_with(&prefix));
    Ok(own.map(str::to_owned).collect())
}

async fn object(kind: &str, name: &str) -> Result<Option<Value>> {
    let get = ["get", kind, name, "-n", NAMESPACE, "-o", "json"];
    let get = [&get[..], &["--ignore-not-found"]].concat();
    let text = world().await?.plane.kubectl().run(&get).await?;
    let object = (!text.is_empty()).then(|| serde_json::from_str(&text));
    Ok(object.transpose()?)
}

/// Returns the bundle that a cluster uses.
async fn bundle(cluster: &str) -> Result<String> {
    let cluster = object("taloscluster", cluster).await?;
    let cluster = cluster.context("the cluster")?;
    let name = cluster["spec"]["secretsBundleRef"]["name"].as_str();
    let secret = object("secret", name.context("a name")?).await?;
    let secret = secret.context("the Secret")?;
    let data = secret["data"]["bundle"].as_str().context("the bundle")?;
    Ok(String::from_utf8(STANDARD.decode(data)?)?)
}

/// Fails if the output contains a key or token of the bundle.
fn ensure_no_secrets(output: &CommandOutput, bundle: &str) -> Result<()> {
    fn walk(value: &Value, texts: &mut Vec<String>) {
        for (name, value) in value.as_object().into_iter().flatten() {
            match value.as_str() {
                Some(text) if name != "id" && name != "crt" => texts.push(text.to_owned()),
                Some(_) => {}
                None => walk(value, texts),
            }
        }
    }
    let mut texts = Vec::new();
    walk(&serde_saphyr::from_str(bundle)?, &mut texts);
    ensure!(texts.len() == 9, "{} secrets", texts.len());
    // In a Secret, the whole bundle is encoded.
    texts.push(STANDARD.encode(bundle));
    let printed = format!("{}{}", output.out, output.err);
    ensure!(
        !texts.iter().any(|text| printed.contains(text)),
        "the output contains a secret"
    );
    Ok(())
}

fn text(path: &Path) -> Result<&str> {
    path.to_str().context("a path that is UTF-8")
}

#[tokio::test]
async fn a_new_cluster_with_pqc_needs_talos_1_15_and_talos_accepts_its_keys() -> Result<()> {
    let pia = administrator("pia").await?;
    for (flag, code, words) in [
        ("--talos-version=v1.14.9", 1, "needs Talos v1.15"),
        ("--bundle=secrets.yaml", 2, "cannot be used with"),
    ] {
        let refused = create(&pia, "quantum", &["--with-pqc", flag], "").await?;
        check_output(&refused, code, &[words])?;
    }
    check_output(&create(&pia, "quantum", &["--with-pqc"], "").await?, 0, &[])?;
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(file.path(), bundle("quantum").await?)?;
    let talosconfig = [
        "gen-talosconfig",
        "--cluster=quantum",
        "--secrets",
        text(file.path())?,
    ];
    let (made, report) = oracle::run(&talosconfig).await?;
    ensure!(made, "{report}");
    let same_keys = ["--bundle", text(file.path())?, "--dry-run"];
    for (flag, code, words) in [
        ("--talos-version=v1.14.9", 1, "needs Talos v1.15"),
        ("-oyaml", 0, "talosVersion: v1.15.0"),
    ] {
        let output = create(&pia, "twin", &[&same_keys[..], &[flag]].concat(), "").await?;
        check_output(&output, code, &[words])?;
    }
    ichor_ground::eventually("the status", async || {
        let cluster = object("taloscluster", "quantum")
            .await?
            .context("the cluster")?;
        ensure!(cluster["spec"]["versionContract"] == "v1.15");
        Ok((cluster["status"]["postQuantumCA"] == true).then_some(()))
    })
    .await
}

/// [let-talos-judge]: Talos's own library reads the new bundle, and accepts the configurations that it makes from it.
#[tokio::test]
async fn a_new_cluster_has_secrets_that_talos_accepts() -> Result<()> {
    let adam = administrator("adam").await?;
    let output = create(&adam, "scratch", &[], "").await?;
    let words = [
        "secret/scratch-bundle-",
        "taloscluster.ichor.maesh.dev/scratch created",
        "base64 -d > scratch.yaml",
        "ichor cluster show scratch",
    ];
    check_output(&output, 0, &words)?;
    let created = bundle("scratch").await?;
    ensure_no_secrets(&output, &created)?;

    let folder = TempDir::new()?;
    let file = |name: &str| folder.path().join(name);
    let (secrets_file, config) = (file("secrets.yaml"), file("config.yaml"));
    std::fs::write(&secrets_file, &created)?;
    let of_cluster = ["--secrets", text(&secrets_file)?, "--cluster", "scratch"];
    let talosconfig = [&["gen-talosconfig"], &of_cluster[..]].concat();
    let (made, report) = oracle::run(&talosconfig).await?;
    ensure!(made, "{report}");
    for role in ["controlplane", "worker"] {
        let flags = ["--endpoint", ENDPOINT, "--role", role];
        let to_file = ["--out", text(&config)?];
        let generate = [&["gen-config"], &of_cluster[..], &flags, &to_file].concat();
        let (made, report) = oracle::run(&generate).await?;
        ensure!(made, "{role}: {report}");
        let (valid, report) = oracle::run(&["validate", "--file", text(&config)?]).await?;
        ensure!(valid, "{role}: {report}");
    }

    let before = object("taloscluster", "scratch").await?;
    let output = create(&adam, "scratch", &["--talos-version", "v1.13.5"], "").await?;
    let words = [
        "already exists, and was not changed",
        "cluster show scratch",
    ];
    check_output(&output, 1, &words)?;
    let spec = |object: Option<Value>| object.map(|object| object["spec"].clone());
    ensure!(spec(object("taloscluster", "scratch").await?) == spec(before));
    ensure!(secrets("scratch").await?.len() == 1);
    Ok(())
}

#[tokio::test]
async fn an_existing_bundle_is_stored_unchanged() -> Result<()> {
    let agnes = administrator("agnes").await?;
    let folder = TempDir::new()?;
    let file = folder.path().join("secrets.yaml");
    for (cluster, input) in [("supplied", false), ("streamed", true)] {
        let own = Bundle::generate()?.yaml()?;
        std::fs::write(&file, &own)?;
        let (from, typed) = if input {
            ("-", own.as_str())
        } else {
            (text(&file)?, "")
        };
        let output = create(&agnes, cluster, &["--bundle", from], typed).await?;
        check_output(&output, 0, &["created", "only monitors its machines"])?;
        ensure!(!one_line(&output).contains("base64"), "{output:?}");
        ensure_no_secrets(&output, &own)?;
        ensure!(bundle(cluster).await? == own, "{cluster} has other secrets");
    }

    let own = Bundle::generate()?.yaml()?;
    let key = own.replace("certs:", "certificates:");
    let output = create(&agnes, "unreadable", &["--bundle", "-"], &key).await?;
    check_output(&output, 1, &["has no Talos API CA"])?;
    ensure_no_secrets(&output, &own)?;
    let partial = own.replace("etcd:", "other:");
    let flags = ["--bundle", "-", "--bootstrap"];
    let output = create(&agnes, "unreadable", &flags, &partial).await?;
    check_output(&output, 1, &["has no certs.etcd.crt"])?;
    let missing = ["--bundle", "/nonexistent"];
    let output = create(&agnes, "unreadable", &missing, "").await?;
    check_output(
        &output,
        1,
        &["reading the secrets bundle from /nonexistent"],
    )?;
    ensure!(secrets("unreadable").await?.is_empty());
    Ok(())
}

/// A dry run stores nothing. What it prints can be applied, and contains no secrets.
#[tokio::test]
async fn the_printed_cluster_has_no_secrets() -> Result<()> {
    let anton = administrator("anton").await?;
    let own = Bundle::generate()?.yaml()?;
    let with = |flags: &[&'static str]| [&["--bundle", "-"], flags].concat();
    let output = create(&anton, "tried", &with(&["--dry-run=server"]), &own).await?;
    let words = ["tried created (server dry run)", "does not exist yet"];
    check_output(&output, 0, &words)?;
    ensure_no_secrets(&output, &own)?;

    let without_kubeconfig = world().await?.plane.kubectl_with("/nonexistent".as_ref());
    let dry = |format| with(&["--dry-run=client", "-o", format]);
    let output = create(&without_kubeconfig, "tried", &dry("name"), &own).await?;
    ensure!(output.out == "taloscluster.ichor.maesh.dev/tried\n");
    let output = create(&without_kubeconfig, "tried", &dry("yaml"), &own).await?;
    check_output(&output, 0, &["kind: TalosCluster"])?;
    ensure_no_secrets(&output, &own)?;
    ensure!(object("taloscluster", "tried").await?.is_none());
    ensure!(secrets("tried").await?.is_empty());
    anton.apply(&output.out).await?;

    let output = create(&anton, "stored", &with(&["-o", "json"]), &own).await?;
    check_output(&output, 0, &["\"kind\": \"TalosCluster\""])?;
    ensure_no_secrets(&output, &own)?;
    ensure!(bundle("stored").await? == own);
    Ok(())
}

/// The TalosCluster is created after the Secret. If it is refused, the Secret is deleted, or the command that deletes it is printed.
#[tokio::test]
async fn a_refused_cluster_leaves_no_secret_without_a_word() -> Result<()> {
    let bundle = Bundle::generate()?.yaml()?;
    let flags = ["--bundle", "-", "--kubernetes-version", "v1.20.0"];
    let albert = administrator("albert").await?;
    let output = create(&albert, "unwanted", &flags, &bundle).await?;
    let words = [
        "Talos v1.14 supports Kubernetes",
        "with the secrets bundle was deleted again",
    ];
    check_output(&output, 1, &words)?;
    ensure!(secrets("unwanted").await?.is_empty(), "{output:?}");

    // This user may create both objects, but not delete them.
    let world = world().await?;
    let admin = world.plane.kubectl();
    let (verbs, kinds) = (
        "--verb=create,get,update",
        "--resource=secrets,talosclusters.ichor.maesh.dev",
    );
    let role = ["create", "role", "keeper", verbs, kinds, "-n", NAMESPACE];
    admin.run(&role).await?;
    let binding = ["create", "rolebinding", "keeper", "--role=keeper"];
    let binding = [&binding[..], &["--user=keeper", "-n", NAMESPACE]].concat();
    admin.run(&binding).await?;
    admin.granted("keeper", &[], "get", "secrets").await?;
    let keeper = world.plane.kubectl_as("keeper", &[])?;
    let output = create(&keeper, "unwanted", &flags, &bundle).await?;
    let words = ["could not be deleted", "kubectl delete secret unwanted-"];
    check_output(&output, 1, &words)?;
    ensure!(secrets("unwanted").await?.len() == 1, "{output:?}");
    Ok(())
}

/// Starts `ichor cluster create` as an administrator behind a proxy that holds a request.
async fn start(name: &str, file: &Path, filter: RequestFilter) -> Result<(Held, Running)> {
    let held = Held::at(name, filter).await?;
    let account = format!("--serviceaccount={NAMESPACE}:{name}");
    create_binding("ichor-admin", &account, name).await?;
    let user = format!("system:serviceaccount:{NAMESPACE}:{name}");
    let admin = world().await?.plane.kubectl();
    admin.granted(&user, &[], "create", "talosclusters").await?;
    let mut command = program(ichor());
    command.args(["cluster", "create", name, "--endpoint", ENDPOINT]);
    command.args(["--bundle", text(file)?]);
    let running = Running::of(command, &held.kubectl, Stdio::piped())?;
    Ok((held, running))
}

#[tokio::test]
async fn a_stopped_creation_leaves_nothing_or_names_it() -> Result<()> {
    let folder = TempDir::new()?;
    let file = folder.path().join("secrets.yaml");
    std::fs::write(&file, Bundle::generate()?.yaml()?)?;

    // The Secret exists.
    let name = "stopped-secret";
    let filter: RequestFilter = |seen| is_post(seen, When::After, "/secrets");
    let (mut held, command) = start(name, &file, filter).await?;
    held.reached().await?;
    command.signal("INT").await?;
    let words = ["Interrupted;", "with the secrets bundle was deleted again"];
    command.expect_exit(130, &words).await?;
    ensure!(secrets(name).await?.is_empty());
    ensure!(object("taloscluster", name).await?.is_none());

    // Both objects exist. The command that is printed deletes both.
    let name = "stopped-cluster";
    let filter: RequestFilter = |seen| is_post(seen, When::After, "/talosclusters");
    let (mut held, command) = start(name, &file, filter).await?;
    held.reached().await?;
    command.signal("TERM").await?;
    let removal = format!("kubectl delete taloscluster/{name} secret/{name}-bundle-");
    let words = ["Terminated; the cluster was created", &removal];
    let output = command.expect_exit(143, &words).await?;
    let secret = find_word(&output, &format!("{name}-bundle-"))?;
    let (cluster, secret) = (format!("taloscluster/{name}"), format!("secret/{secret}"));
    ensure!(secrets(name).await? == [secret.as_str()], "{output}");
    let delete = ["delete", &cluster, &secret, "-n", NAMESPACE];
    let delete = [&delete[..], &["--ignore-not-found"]].concat();
    let admin = world().await?.plane.kubectl();
    // The policy that protects a bundle learns a moment later that its cluster is gone.
    let deleted = async || Ok(admin.run(&delete).await.ok());
    eventually("the deletion of both objects", deleted).await?;
    ensure!(secrets(name).await?.is_empty() && object("taloscluster", name).await?.is_none());

    // The API server has not received the TalosCluster yet.
    let name = "stopped-early";
    let filter: RequestFilter = |seen| is_post(seen, When::Before, "/talosclusters");
    let (mut held, command) = start(name, &file, filter).await?;
    held.reached().await?;
    command.signal("INT").await?;
    let removal = format!("kubectl delete taloscluster/{name} secret/{name}-bundle-");
    let words = ["it is not known whether TalosCluster", &removal];
    command.expect_exit(130, &words).await.map(drop)
}

#[tokio::test]
async fn clusters_and_machines_are_listed_and_shown() -> Result<()> {
    let world = world().await?;
    let setup = ClusterSetup {
        workers: 1,
        ..ClusterSetup::new("visible")
    };
    let cluster = world.cluster(&setup).await?;
    let worker = cluster.node("worker-1")?;
    let (uuid, hostname) = (worker.uuid().to_lowercase(), worker.hostname());
    let viewer = world.plane.kubectl_as("viewer", &[])?;
    bind("ichor-viewer", "viewer").await?;
    let show = async |line: &str| {
        let args: Vec<&str> = line.split(' ').collect();
        run(&viewer, &args, "").await
    };

    let ready = eventually("the cluster to be ready", async || {
        let output = show("cluster show visible").await?;
        Ok(output.out.contains("  ready       yes").then_some(output))
    });
    let words = [
        "cluster visible",
        "machines 1 control plane, 1 worker",
        "ready yes: every machine is healthy",
        "ichor machine list --cluster visible",
    ];
    check_order(&ready.await?, &words)?;
    let mut command = tokio::process::Command::new(crate::common::ichor());
    command.env("ICHOR_CLUSTER", "visible");
    let output = viewer.exec(command, &["cluster", "show"], "").await?;
    check_output(&output, 0, &["cluster visible"])?;
    let output = show("cluster list").await?;
    check_output(&output, 0, &["NAME", "ENDPOINT", "TALOS", "visible"])?;
    ensure!(!output.out.contains("REASON"), "{output:?}");
    let output = show("cluster show visible -o wide").await?;
    check_output(&output, 0, &["REASON", "visible"])?;
    ensure!(output.out.lines().count() == 2, "{output:?}");

    let output = show("machine list --cluster visible").await?;
    check_output(&output, 0, &["HOSTNAME", &uuid, &hostname])?;
    check_output(&output, 0, &["STATE TALOS", &worker.talos_version()])?;
    ensure!(output.out.lines().count() == 3, "{output:?}");
    let output = show("machine list --cluster visible -o json").await?;
    let list: Value = serde_json::from_str(&output.out)?;
    let items = list["items"].as_array().context("items")?;
    ensure!(list["kind"] == "List" && items.len() == 2, "{list}");
    ensure!(items.iter().all(|item| item["kind"] == "TalosMachine"));
    for name in [&uuid, &hostname] {
        let output = show(&format!("machine show {name}")).await?;
        let words = [
            "machine",
            &uuid,
            &hostname,
            "worker, cluster visible",
            "approved",
        ];
        check_order(&output, &words)?;
        let output = show(&format!("machine show {name} -o name")).await?;
        let want = format!("talosmachine.ichor.maesh.dev/{uuid}\n");
        ensure!(output.out == want, "{output:?}");
    }

    for line in [
        "cluster show none",
        "cluster show --cluster none",
        "status --cluster none",
        "machine show none",
        "machine list --cluster none",
        "machine list --cluster none -o json",
        "operation list --cluster none",
    ] {
        check_output(&show(line).await?, 1, &["none not found"])?;
    }
    Ok(())
}
