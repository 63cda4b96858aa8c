//! Tests `ichor machine logs`, the live part of `ichor machine show`, and `ichor support`, with the controller that signs.

use crate::cli::running::Running;
use crate::cli::terminal::{check_output, one_line};
use crate::common::{ichor, world};
use anyhow::{Context as _, Result, ensure};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::kubectl::CommandOutput;
use ichor_ground::{ClusterSetup, GroundCluster, Kubectl, eventually};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::Read as _;
use std::process::Stdio;
use tempfile::TempDir;
use tokio::process::Command;

/// A person with one role, and their own computer.
struct Person {
    kubectl: Kubectl,
    home: TempDir,
}

impl Person {
    async fn new(user: &str, role: &str) -> Result<Self> {
        let plane = &world().await?.plane;
        let bind =
            format!("create rolebinding {user} --clusterrole={role} --user={user} -n {NAMESPACE}");
        plane
            .kubectl()
            .run(&bind.split(' ').collect::<Vec<_>>())
            .await?;
        plane
            .kubectl()
            .granted(user, &[], "list", "talosmachines")
            .await?;
        Ok(Self {
            kubectl: plane.kubectl_as(user, &[])?,
            home: TempDir::new()?,
        })
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(ichor());
        command.current_dir(&self.home).args(line.split(' '));
        command.env("TALOS_HOME", self.home.path());
        command
    }

    async fn run(&self, line: &str) -> Result<CommandOutput> {
        self.kubectl.exec(self.command(line), &[], "").await
    }
}

#[tokio::test]
async fn a_sick_machine_is_read_with_the_rights_of_each_person() -> Result<()> {
    let setup = ClusterSetup {
        workers: 1,
        orphans: 0,
        os_ca: ichor_simulator::pki::Algorithm::MlDsa65,
        ..ClusterSetup::new("sick")
    };
    let cluster = world().await?.cluster(&setup).await?;
    cluster.settled().await?;
    let worker = cluster.node("worker-1")?;
    worker.set_disk_full(true);
    let (viewer, inspector, admin) = tokio::try_join!(
        Person::new("viola", "ichor-viewer"),
        Person::new("ines", "ichor-inspector"),
        Person::new("adele", "ichor-admin"),
    )?;

    let (show, logs) = ("machine show sick-worker-1", "machine logs sick-worker-1");
    let refusal = "Ask an administrator for the role ichor-inspector";
    check_output(&viewer.run(logs).await?, 1, &[refusal])?;
    check_output(&viewer.run(show).await?, 0, &["role worker", refusal])?;

    let next = "ichor machine logs sick-worker-1 kubelet --tail 50";
    let words = [
        "uptime",
        "of 4 CPUs",
        "37% of 8.0 GiB",
        "/var 100% of 21.4 GB",
        "failing kubelet",
        next,
    ];
    check_output(&inspector.run(show).await?, 0, &words)?;
    worker.write_log("kubelet", "\x1b[2J<b>last</b>\n");
    let output = inspector.run(&format!("{logs} kubelet --tail 2")).await?;
    check_output(
        &output,
        0,
        &[r"no space left on device \u{1b}[2J<b>last</b>"],
    )?;
    ensure!(output.out.lines().count() == 2, "{output:?}");
    let output = inspector.run(&format!("{logs} kublet")).await?;
    check_output(&output, 1, &["no log kublet", "kernel, apid"])?;
    let output = inspector
        .run("completion bash --names -- machine logs --cluster sick")
        .await?;
    ensure!(output.out == "sick-cp-1\nsick-worker-1\n", "{output:?}");

    let command = inspector.command(&format!("{logs} -f --tail 1"));
    let following = Running::of(command, &inspector.kubectl, Stdio::piped())?;
    eventually("a follower", async || {
        Ok((worker.log_followers() == 1).then_some(()))
    })
    .await?;
    worker.write_log("kernel", "a new line\n");
    following.wait_for_output("a new line").await?;
    let shown = following.output();
    ensure!(shown.matches("kern:").count() == 1, "{shown}");
    drop(following);
    eventually("its end", async || {
        Ok((worker.log_followers() == 0).then_some(()))
    })
    .await?;

    let command = inspector.command(&format!("{logs} -f --tail 1"));
    let following = Running::of(command, &inspector.kubectl, Stdio::piped())?;
    following.wait_for_output("a new line").await?;
    worker.drop_connections().await?;
    following.expect_exit(0, &["when it reboots"]).await?;

    Box::pin(check_etcd(&viewer, &inspector)).await?;
    Box::pin(check_planned(&admin)).await?;
    Box::pin(check_archive(&cluster, &admin)).await?;

    let listed = viewer.run("access list").await?;
    let line = listed.out.lines().find(|it| it.contains(" sick "));
    let cells: Vec<_> = line.context("a request")?.split_whitespace().collect();
    ensure!(
        cells[4] == "None" && cells.ends_with(&["Issued"]),
        "{listed:?}"
    );
    let requests = viewer.run("access list -o json").await?;
    let requests: Value = serde_json::from_str(&requests.out)?;
    let all = requests["items"].as_array().context("a list")?.iter();
    let own: Vec<_> = all
        .filter(|it| it["spec"]["clusterRef"]["name"] == "sick")
        .collect();
    ensure!(own.len() == 1, "all commands use one request: {own:?}");
    let certificate = own[0]["status"]["certificate"]
        .as_str()
        .context("a certificate")?;
    let summary = ichor_certs::access::Summary::of(certificate.as_bytes()).context("PEM")?;
    let left = summary
        .not_after
        .duration_since(ichor::runtime::clock::now());
    ensure!(
        summary.organizations == ["os:reader"] && left.as_mins() <= 60,
        "{summary:?}"
    );
    Ok(())
}

/// Only an inspector sees the members as they are now.
async fn check_etcd(viewer: &Person, inspector: &Person) -> Result<()> {
    let line = "etcd status --cluster sick";
    let words = ["sick-cp-1 unknown", "for the role ichor-inspector"];
    check_output(&viewer.run(line).await?, 0, &words)?;
    check_output(&inspector.run(line).await?, 0, &["sick-cp-1", "leader yes"])
}

/// An operation that was created with a pause has no machines in its status.
async fn check_planned(admin: &Person) -> Result<()> {
    let reboot = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosOperation",
        "metadata": {"name": "sick-reboot", "namespace": NAMESPACE},
        "spec": {"clusterRef": {"name": "sick"}, "kind": "reboot", "paused": true, "node": {"name": "sick-worker-1"}},
    });
    admin.kubectl.apply(&reboot.to_string()).await?;
    let shown = admin.run("operation show sick-reboot").await?;
    check_output(&shown, 0, &["planned sick-worker-1"])?;
    let cancelled = admin.run("operation cancel sick-reboot --yes").await?;
    check_output(&cancelled, 0, &["cancelled"])
}

/// A log quotes the whole bundle and the value of a Secret patch, and one machine is off.
async fn check_archive(cluster: &GroundCluster, admin: &Person) -> Result<()> {
    let text = "machine: {env: {MOTTO: marmalade}}";
    let metadata = json!({"name": "sick-motto", "namespace": NAMESPACE});
    let secret = json!({
        "apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": {"patch": text},
    });
    let patch = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosConfigPatch", "metadata": metadata,
        "spec": {"clusterRef": {"name": "sick"}, "secretRef": {"name": "sick-motto"}},
    });
    cluster.kubectl().apply(&secret.to_string()).await?;
    cluster.kubectl().apply(&patch.to_string()).await?;
    let bundle = cluster.fleet.bundle("sick")?;
    let quotes = format!("{bundle}\nthe motto is marmalade today\n");
    cluster.node("worker-1")?.write_log("kubelet", &quotes);
    cluster.node("cp-1")?.power_off();

    let line = "support --cluster sick --file report.tar.gz";
    let output = admin.run(line).await?;
    check_output(
        &output,
        0,
        &[
            "sick-cp-1 cannot be read",
            "machines in it: 1",
            "may hold other secrets",
        ],
    )?;
    ensure!(!one_line(&output).contains("machines/sick"), "{output:?}");
    check_output(&admin.run(line).await?, 1, &["already exists"])?;

    let file = std::fs::File::open(admin.home.path().join("report.tar.gz"))?;
    let mut files = BTreeMap::new();
    for entry in tar::Archive::new(flate2::read::GzDecoder::new(file)).entries()? {
        let (mut entry, mut text) = (entry?, String::new());
        entry.read_to_string(&mut text)?;
        files.insert(entry.path()?.display().to_string(), text);
    }
    for (name, want) in [
        ("logs/kubelet.log", "the motto is (hidden) today"),
        ("logs/kernel.log", "a new line"),
        ("summary.txt", "failing"),
        (
            "resources/MachineStatuses.runtime.talos.dev.yaml",
            "kubelet not healthy",
        ),
        ("objects/talosmachines.yaml", "sick-worker-1"),
        ("unanswered.txt", "sick-cp-1"),
    ] {
        let found = files.iter().find(|(path, _)| path.ends_with(name));
        ensure!(
            found.is_some_and(|it| it.1.contains(want)),
            "{name}: {found:?}"
        );
    }
    // A long value is on a line of its own, after a sign such as `>-`.
    let words = bundle.split_whitespace().map(|it| it.trim_matches('"'));
    let values = words.filter(|it| it.len() > 8 && !it.ends_with(':'));
    let values: Vec<_> = values.chain(["marmalade", "\x1b"]).collect();
    ensure!(values.len() > 12, "the bundle has too few values");
    for (path, text) in &files {
        ensure!(
            !values.iter().any(|it| text.contains(it)),
            "{path} has a secret"
        );
    }
    Ok(())
}
