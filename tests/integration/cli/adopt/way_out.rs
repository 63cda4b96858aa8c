//! Tests the work without an API server, and how a cluster is exported and left [a-way-out].

use super::{admin, adopt, matched, pair, sentinels, stored, unchanged};
use crate::cli::terminal::{check_output, run};
use anyhow::{Context as _, Result, ensure};
use ichor_crds::DriftPolicy;
use ichor_ground::controller::NAMESPACE;
use ichor_ground::kubectl::CommandOutput;
use ichor_ground::{ExistingCluster, ensure_eq, eventually, oracle};
use ichor_machineconfig::{Config, diff};
use serde_json::json;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

const COMMENTED: &str =
    "# For the database\nmachine:\n  sysctls:\n    vm.overcommit_memory: \"1\"\n";
/// The image from which simulated machines with Talos v1.13.9 were installed.
const INSTALLER: &str = "factory.talos.dev/metal-installer/376567988ad370138ad8b2698212367b8edcb69b5fd68c80be1f2ec7d603b4ba:v1.13.9";

/// Runs `ichor`. `HERE` stands for the folder of the cluster.
async fn ichor(cluster: &ExistingCluster, line: &str, input: &str) -> Result<CommandOutput> {
    let line = line.replace("HERE", &cluster.folder().display().to_string());
    run(&admin().await?, &line.split(' ').collect::<Vec<_>>(), input).await
}

async fn kubectl(line: &str) -> Result<String> {
    let words: Vec<_> = line.split(' ').chain(["-n", NAMESPACE]).collect();
    admin().await?.run(&words).await
}

/// Lets the controller send a patch to all machines.
async fn patch(cluster: &ExistingCluster) -> Result<()> {
    let name = &cluster.name;
    let line = format!("config patch {name}-database - --cluster {name} --yes");
    check_output(&ichor(cluster, &line, COMMENTED).await?, 0, &[])?;
    eventually("the patch on all machines", async || {
        let mut configs = cluster
            .fleet
            .nodes()
            .iter()
            .map(|it| it.config().unwrap_or_default());
        Ok(configs.all(|it| it.contains("overcommit")).then_some(()))
    })
    .await?;
    matched(cluster.fleet.nodes()).await
}

fn is_private(path: &Path) -> Result<bool> {
    Ok(path.metadata()?.permissions().mode() & 0o777 == 0o600)
}

#[tokio::test]
async fn files_from_git_give_the_bytes_of_the_controller_without_an_api_server() -> Result<()> {
    let cluster = pair("offline", "v1.11", "v1.12.11").await?;
    let git = cluster.folder().join("git");
    let path = git.to_str().context("UTF-8")?;
    check_output(&adopt(&cluster, &["--output-dir", path], "").await?, 0, &[])?;
    admin()
        .await?
        .run(&["apply", "--server-side", "-R", "-f", path])
        .await?;
    matched(cluster.fleet.nodes()).await?;
    patch(&cluster).await?;
    let object = kubectl("get talosconfigpatch offline-database -o yaml").await?;
    fs::write(
        git.join("database.yaml"),
        format!("\u{feff}---\n{object}\n---\n").replace('\n', "\r\n"),
    )?;
    // Admission has stored the contract, and the file has a later version of Talos.
    let declared = fs::read_to_string(git.join("cluster.yaml"))?;
    let lines = declared
        .lines()
        .filter(|it| !it.contains("versionContract"));
    fs::write(
        git.join("cluster.yaml"),
        lines.collect::<Vec<_>>().join("\n"),
    )?;

    let offline = "--kubeconfig /nonexistent --objects HERE/git";
    let render =
        |name: &str| format!("config render {name} {offline} --show-secrets --file HERE/made.yaml");
    let made = cluster.folder().join("made.yaml");
    for node in cluster.fleet.nodes() {
        let output = ichor(&cluster, &render(node.name()), "").await?;
        check_output(
            &output,
            0,
            &[
                ", which fits the machines best",
                "the machine runs this configuration",
            ],
        )?;
        sentinels(&cluster)?.ensure_absent("the output", &format!("{output:?}"))?;
        ensure!(
            fs::read_to_string(&made).ok() == node.config() && is_private(&made)?,
            "{}",
            node.name()
        );
    }
    look_at_a_machine(&cluster, offline).await?;
    render_by_address(&cluster, offline).await?;

    let secrets = git.join("secrets/secrets.yaml");
    let plain = fs::read_to_string(&secrets)?;
    let over_keys = render("offline-cp").replace("made.yaml", "git/secrets/secrets.yaml");
    check_output(
        &ichor(&cluster, &over_keys, "").await?,
        1,
        &["is not a machine configuration"],
    )?;
    fs::write(
        git.join("database.yaml"),
        object.replace("name: offline\n", "name: ofline\n"),
    )?;
    let left_out = ["offline-database is left out", "ofline"];
    check_output(
        &ichor(&cluster, &render("offline-cp"), "").await?,
        0,
        &left_out,
    )?;
    fs::write(
        &secrets,
        plain.replace("---\n", "---\nsops: {version: 3.9.0}\n"),
    )?;
    let worker = render("offline-worker");
    check_output(
        &ichor(&cluster, &worker, "").await?,
        1,
        &["Secret offline-bundle-", "secrets.yaml is encrypted"],
    )?;
    check_output(
        &ichor(&cluster, &format!("{worker} --objects -"), &plain).await?,
        0,
        &[],
    )?;
    fs::remove_file(&secrets)?;
    check_output(
        &ichor(&cluster, &worker, "").await?,
        1,
        &["Secret offline-bundle-", "add --bundle"],
    )?;
    let only_bundle = ichor(
        &cluster,
        &format!("{worker} --bundle -"),
        &cluster.fleet.bundle("offline")?,
    )
    .await?;
    check_output(&only_bundle, 1, &["the objects have no Secret offline-"])?;

    fs::write(&secrets, plain)?;
    cluster
        .fleet
        .nodes()
        .iter()
        .for_each(ichor_simulator::NodeHandle::power_off);
    let unchecked = [
        "no machine has responded",
        "versions of Talos and Kubernetes",
        "if a CA was rotated",
    ];
    check_output(&ichor(&cluster, &worker, "").await?, 0, &unchecked)
}

/// Makes a talosconfig with the `offline` flags, and reads the control plane with it.
async fn look_at_a_machine(cluster: &ExistingCluster, offline: &str) -> Result<()> {
    let issued = ichor(
        cluster,
        &format!("talosconfig {offline} --file HERE/issued"),
        "",
    )
    .await?;
    check_output(&issued, 0, &["current context"])?;
    let control_plane = cluster.fleet.node("offline-cp")?;
    control_plane.write_log("kubelet", "a line of the kubelet\n");
    let direct = format!(
        "{} --kubeconfig /nonexistent --talosconfig HERE/issued",
        control_plane.address()
    );
    let shown = ichor(cluster, &format!("machine show {direct}"), "").await?;
    check_output(
        &shown,
        0,
        &["v1.12.11", "stage running", "api server", "etcd"],
    )?;
    let log = ichor(cluster, &format!("machine logs {direct} kubelet"), "").await?;
    check_output(&log, 0, &["a line of the kubelet"])
}

/// Lets Talos's library do what the README says to `talosctl gen config`. Returns the file that this makes, and its content.
async fn generate(folder: &Path, command: &str) -> Result<(String, Config)> {
    let words: Vec<_> = command.split_whitespace().collect();
    let values = |flag: &str| -> Vec<&str> {
        words
            .windows(2)
            .filter(|it| it[0] == flag)
            .map(|it| it[1])
            .collect()
    };
    let paths = |flag| {
        let paths = values(flag).into_iter().map(|it| {
            folder
                .join(it.trim_start_matches('@'))
                .display()
                .to_string()
        });
        paths.collect::<Vec<_>>().join(",")
    };
    // talosctl makes both roles. It gives each the common patches, and then its own.
    ensure!(
        values("--config-patch").is_empty() && !words.contains(&"--force"),
        "{command}"
    );
    let patches = match values("--output-types").concat().as_str() {
        "controlplane" => "--config-patch-control-plane",
        _ => "--config-patch-worker",
    };
    ensure!(!Path::new(&paths("--output")).exists(), "{command}");
    let flags = [
        ("cluster", words[0].to_owned()),
        ("endpoint", words[1].to_owned()),
        ("secrets", paths("--with-secrets")),
        ("patches", paths(patches)),
        ("role", values("--output-types").concat()),
        ("contract", values("--talos-version").concat()),
        (
            "kubernetes-version",
            values("--kubernetes-version").concat(),
        ),
        ("install-disk", values("--install-disk").concat()),
    ];
    let flags = flags.map(|(name, value)| format!("--{name}={value}"));
    let arguments: Vec<_> = std::iter::once("gen-config")
        .chain(flags.iter().map(String::as_str))
        .collect();
    let (is_made, reply) = oracle::run(&arguments).await?;
    let text = reply["text"]
        .as_str()
        .filter(|_| is_made)
        .with_context(|| reply.to_string())?;
    Ok((
        paths("--output").replace("/generated/", "/machines/"),
        Config::parse(text)?,
    ))
}

#[tokio::test]
async fn talos_makes_the_same_configurations_from_an_export_and_leaving_changes_no_machine()
-> Result<()> {
    let cluster = pair("leaving", "v1.13", "v1.13.9").await?;
    let observed = adopt(&cluster, &["--observe", "--yes"], "").await?;
    check_output(
        &observed,
        0,
        &["changes the configuration of no running machine"],
    )?;
    ensure_eq!(
        stored(&cluster).await?.and_then(|it| it.spec.drift_policy),
        Some(DriftPolicy::WarnOnly)
    );
    matched(cluster.fleet.nodes()).await?;
    kubectl(r#"patch taloscluster leaving --type=merge -p {"spec":{"driftPolicy":null}}"#).await?;
    patch(&cluster).await?;

    let releases = ichor(&cluster, "upgrade kubernetes --cluster leaving", "").await?;
    check_output(&releases, 0, &["fits. Name one of its patch releases"])?;

    let (export, folder) = (
        "cluster export leaving --out HERE/out",
        cluster.folder().join("out"),
    );
    let exported = ichor(&cluster, export, "").await?;
    check_output(&exported, 0, &["NOT ENCRYPTED"])?;
    sentinels(&cluster)?.ensure_absent("the output", &format!("{exported:?}"))?;
    check_output(&ichor(&cluster, export, "").await?, 1, &["never replaced"])?;
    ensure_eq!(
        fs::read_to_string(folder.join("patches/leaving-database.yaml"))?,
        COMMENTED
    );
    let readme = fs::read_to_string(folder.join("README.md"))?;
    let commands: Vec<_> = readme.split("talosctl gen config ").skip(1).collect();
    ensure_eq!(commands.len(), 2);
    for command in commands {
        ensure!(
            command.contains("@patches/leaving-database.yaml"),
            "{readme}"
        );
        ensure!(command.contains(INSTALLER), "{readme}");
        let (file, made) = generate(
            &folder,
            command
                .split("talosctl apply-config")
                .next()
                .unwrap_or_default(),
        )
        .await?;
        let node = cluster
            .fleet
            .nodes()
            .iter()
            .find(|it| file.ends_with(&format!("{}.yaml", it.name())));
        let runs = node
            .and_then(ichor_simulator::NodeHandle::config)
            .context("a machine")?;
        ensure_eq!(diff(&made, &Config::parse(&runs)?), []);
        ensure!(
            fs::read_to_string(&file)? == runs && is_private(Path::new(&file))?,
            "{file}"
        );
    }
    cluster
        .fleet
        .nodes()
        .iter()
        .for_each(ichor_simulator::NodeHandle::forget_calls);
    Box::pin(leave(&cluster)).await?;
    for node in cluster.fleet.nodes() {
        ensure_eq!(node.applies(), []);
    }
    Ok(())
}

async fn leave(cluster: &ExistingCluster) -> Result<()> {
    let leave = "cluster leave leaving --out HERE/out --yes";
    kubectl("annotate talosconfigpatch leaving-database argocd.argoproj.io/tracking-id=a").await?;
    check_output(
        &ichor(cluster, leave, "").await?,
        1,
        &["Argo CD manages", "--cascade=false", "--detached"],
    )?;
    let leave = format!("{leave} --detached");
    let operation = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosOperation", "metadata": {"name": "leaving", "namespace": NAMESPACE},
        "spec": {"clusterRef": {"name": "leaving"}, "kind": "shutdown", "paused": true},
    });
    admin().await?.apply(&operation.to_string()).await?;
    check_output(&ichor(cluster, &leave, "").await?, 1, &["is not finished"])?;
    kubectl("delete talosoperation leaving").await?;
    let worker = cluster.fleet.node("leaving-worker")?;
    worker.power_off();
    let elsewhere = leave.replace("HERE/out", "HERE/other");
    check_output(
        &ichor(cluster, &elsewhere, "").await?,
        1,
        &["does not reach every machine", "leaving-worker"],
    )?;
    worker.power_on();
    unchanged(cluster).await?;

    // The finalizer interrupts the command after its first deletion.
    kubectl(r#"patch taloscluster leaving --type=merge -p {"metadata":{"finalizers":["example.com/hold"]}}"#).await?;
    eventually("the interruption", async || {
        check_output(
            &ichor(cluster, &leave, "").await?,
            1,
            &["a finalizer keeps"],
        )
        .map(Some)
    })
    .await?;
    kubectl(r#"patch taloscluster leaving --type=merge -p {"metadata":{"finalizers":null}}"#)
        .await?;
    check_output(
        &ichor(cluster, &leave, "").await?,
        0,
        &["has left cluster leaving", "kubectl delete secret leaving-"],
    )?;
    let left = kubectl("get talosclusters,talosmachines,talosconfigpatches -o yaml").await?;
    ensure!(!left.contains("name: leaving"), "{left}");
    Ok(())
}

async fn render_by_address(cluster: &ExistingCluster, offline: &str) -> Result<()> {
    let address = cluster.fleet.node("offline-cp")?.address();
    let unknown = ichor(cluster, &format!("config render 2001:db8::7 {offline}"), "").await?;
    check_output(
        &unknown,
        1,
        &[&format!("(controlplane, {address})"), "(worker, "],
    )?;
    let rendered = ichor(cluster, &format!("config render {address} {offline}"), "").await?;
    check_output(&rendered, 0, &["type: controlplane"])
}
