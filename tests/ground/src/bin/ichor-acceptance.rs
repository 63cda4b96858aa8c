//! Prepares the acceptance suite of `tests/go/acceptance` and runs it (`make acceptance`).
//!
//! Ichor runs in a control plane on this computer, and manages the cluster from outside. Without `ACCEPTANCE_TALOSCONFIG`, the cluster is
//! simulated. `ACCEPTANCE_ICHOR` is the path of another program to test, such as that of a release.

use anyhow::{Context as _, Result, ensure};
use ichor_ground::pki::KubernetesCa;
use ichor_ground::scheduler::bind_daemons;
use ichor_ground::{
    ControlPlane, Controller, ControllerOptions, ExistingCluster, ExistingMachine, World,
    eventually, paths,
};
use ichor_simulator::{DiskSpec, NodeHandle, NodeSpec, Timings};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{ExitCode, Stdio};
use std::time::Duration;
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;
use tokio::signal::unix::{SignalKind, signal};

/// Name of the simulated cluster.
const SIMULATED: &str = "simulated";

const LINK: &str =
    "{apiVersion: v1alpha1, kind: LinkConfig, name: eth0, addresses: [{address: ADDRESS/24}]}";

/// Patches for a version of Kubernetes from which the simulated Talos can upgrade to the next minor release.
const KUBELET: &str = "machine: {kubelet: {image: ghcr.io/siderolabs/kubelet:v1.35.4}}";
const CONTROL_PLANE: &str = "cluster:
  apiServer: {image: registry.k8s.io/kube-apiserver:v1.35.4}
  controllerManager: {image: registry.k8s.io/kube-controller-manager:v1.35.4}
  scheduler: {image: registry.k8s.io/kube-scheduler:v1.35.4}
  proxy: {image: registry.k8s.io/kube-proxy:v1.35.4}";

#[tokio::main]
async fn main() -> ExitCode {
    run().await.unwrap_or_else(|error| {
        writeln!(std::io::stderr(), "The suite did not run: {error:#}").ok();
        ExitCode::FAILURE
    })
}

async fn run() -> Result<ExitCode> {
    let ichor = match variable("ACCEPTANCE_ICHOR") {
        Some(path) => path
            .canonicalize()
            .with_context(|| format!("ACCEPTANCE_ICHOR {}", path.display()))?,
        None => std::env::current_exe()?.with_file_name("ichor"),
    };
    let is_real = variable("ACCEPTANCE_TALOSCONFIG").is_some();
    for name in [
        "ACCEPTANCE_SPARE",
        "ACCEPTANCE_KUBERNETES",
        "ACCEPTANCE_TALOS",
    ] {
        ensure!(
            is_real || variable(name).is_none(),
            "{name} is only for your own cluster; set ACCEPTANCE_TALOSCONFIG, too"
        );
    }
    writeln!(std::io::stderr(), "Starting Ichor on this computer …")?;
    let (plane, options) = World::without_controller(&ichor).await?;
    let claims = plane.folder().join("claims");
    std::fs::create_dir_all(claims.join("acceptance"))?;
    let options =
        with_intervals(options, is_real).with("--backup-claims-dir", &claims.display().to_string());
    let mut controller = Controller::start(&plane, &options).await?;

    let output = paths::target().join("acceptance");
    std::fs::create_dir_all(&output)?;
    // The log of this run must not lie beside an earlier report.
    std::fs::remove_file(output.join("report.md")).ok();
    // Ctrl-C ends the suite. This process goes on, and deletes the control plane, which has the keys of the cluster.
    let _interrupts = signal(SignalKind::interrupt())?;
    let mut suite = Command::new(paths::acceptance()?);
    suite
        .arg("--ichor")
        .arg(&ichor)
        .arg("--kubeconfig")
        .arg(plane.admin_kubeconfig())
        .arg("--report")
        .arg(output.join("report.md"))
        .kill_on_drop(true);
    let passed = if is_real {
        suite.status().await?.success()
    } else {
        simulate(suite, &plane).await?
    };
    std::fs::write(output.join("controller.log"), controller.log())?;
    controller.kill().await?;
    plane.stop().await?;
    Ok(ExitCode::from(u8::from(!passed)))
}

/// Returns an environment variable that is not empty.
fn variable(name: &str) -> Option<PathBuf> {
    let value = std::env::var_os(name).filter(|it| !it.is_empty());
    value.map(PathBuf::from)
}

/// Gives a real cluster the intervals that users have, and shortens them for the simulator.
fn with_intervals(mut options: ControllerOptions, is_real: bool) -> ControllerOptions {
    if is_real {
        let is_kept = |flag: &str| {
            ["--lease-", "--lock-", "--log-"]
                .iter()
                .any(|it| flag.starts_with(it))
        };
        options.flags.retain(|flag| is_kept(flag));
        return options;
    }
    options
        .with_watching("500ms", "2m")
        .with("--machine-probe-interval", "3s")
        .with("--machine-settle-time", "4s")
        .with("--machine-try-delay", "1s")
        .with("--machine-try-timeout", "20s")
        .with("--operation-silence", "1s")
        .with("--storage-interval", "3s")
}

/// Runs the suite against three control planes, a worker and a spare machine. Returns whether it has passed.
async fn simulate(mut suite: Command, plane: &ControlPlane) -> Result<bool> {
    let kubernetes = ControlPlane::start_unaudited(KubernetesCa::generate()?).await?;
    let machines = ["cp-1", "cp-2", "cp-3", "worker-1"].map(|name| {
        ExistingMachine::new(
            name,
            "v1.13",
            "v1.15.0",
            if name.contains("cp") {
                &[LINK, KUBELET, CONTROL_PLANE]
            } else {
                &[LINK, KUBELET]
            },
        )
    });
    // As on real machines, an API server starts more slowly than Ichor looks at it.
    let timings = Timings {
        discovery: 0,
        api_server_stop: 500,
        api_server_down: 1500,
        api_server_ready: 4000,
        linger: 1000,
        kexec: 1000,
        kubelet: 500,
        node: 1000,
        ..Timings::default()
    };
    let planes = (plane, &kubernetes);
    let mut cluster =
        ExistingCluster::start_behind_vip(planes, SIMULATED, &machines, timings).await?;
    let worker = cluster.fleet.node("worker-1")?;
    worker.attach_disk(DiskSpec::virtio("vdb", "DATA"));
    let spare = cluster.spare.to_string();
    let machine = NodeSpec {
        talos_version: "v1.15.0".to_owned(),
        ..NodeSpec::maintenance("spare", &spare)?
    };
    cluster.fleet.add(machine).await?;
    // The suite finds the machines through their Nodes.
    eventually("the Nodes of the cluster", async || {
        let names = kubernetes
            .kubectl()
            .run(&["get", "nodes", "-o", "name"])
            .await?;
        Ok((names.lines().count() == machines.len()).then_some(()))
    })
    .await?;

    let talosconfig: &Path = &cluster.talosconfig();
    let mut suite = suite
        .arg("--simulated")
        .env("ACCEPTANCE_TALOSCONFIG", talosconfig)
        .env("ACCEPTANCE_SPARE", spare)
        .env("ACCEPTANCE_KUBERNETES", "v1.36.1")
        .env("ACCEPTANCE_TALOS", "v1.15.1")
        .stdin(Stdio::piped())
        .spawn()?;
    writeln!(
        std::io::stderr(),
        "The cluster is simulated, so its name is typed for you."
    )?;
    let mut input = suite.stdin.take().context("the suite has no input")?;
    input.write_all(format!("{SIMULATED}\n").as_bytes()).await?;
    let passed = tokio::select! {
        status = suite.wait() => status?.success(),
        error = serve_endpoint(&kubernetes, cluster.fleet.nodes()) => return Err(error),
    };
    drop(cluster);
    kubernetes.stop().await?;
    Ok(passed)
}

/// Gives the real API server behind the endpoint the CAs of the first simulated control plane, and runs its DaemonSets.
async fn serve_endpoint(kubernetes: &ControlPlane, nodes: &[NodeHandle]) -> anyhow::Error {
    loop {
        if let Some(first) = nodes.iter().find(|it| it.kubernetes_cas().is_some())
            && let Err(error) = kubernetes.follow_cas(first).await
        {
            return error;
        }
        // The API server is down during a restore.
        bind_daemons(kubernetes).await.ok();
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}
