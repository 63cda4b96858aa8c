//! Measures `ichor config render` beside `talosctl gen config`, as whole processes. talosctl must be in PATH.

use crate::figures::median;
use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

const ROUNDS: usize = 41;
const UUID: &str = "4c4c4544-0042-3510-8052-b4c04f460001";
/// A secrets bundle that both programs read.
const BUNDLE: &str = include_str!("../../../machineconfig/tests/golden/v1.12/secrets.yaml");
const ICHOR: &str =
    "config render cp-1 --objects objects.yaml --bundle secrets.yaml --show-secrets";
const TALOSCTL: &str = "gen config prod https://127.0.0.1:6443 --with-secrets secrets.yaml --talos-version v1.12 \
    --kubernetes-version v1.35.4 --with-docs=false --with-examples=false --output-types controlplane --output -";

/// Arguments of the measurement.
#[derive(clap::Args)]
pub struct Args {
    /// The program to measure.
    #[arg(long)]
    ichor: PathBuf,
}

/// Runs both programs in turns, and prints a table of the medians.
pub fn run(args: &Args) -> Result<()> {
    let mut out = std::io::stdout();
    writeln!(
        out,
        "| patches | Ichor | talosctl | ratio |\n|---|---|---|---|"
    )?;
    for patches in [2, 20, 200] {
        let folder = tempfile::tempdir()?;
        write_inputs(folder.path(), patches)?;
        let mut ichor = Command::new(args.ichor.canonicalize()?);
        ichor.args(ICHOR.split_whitespace());
        let mut talosctl = Command::new("talosctl");
        talosctl.args(TALOSCTL.split_whitespace());
        talosctl.args((0..patches).map(|number| format!("--config-patch=@{number}.yaml")));

        let last_setting = format!("vm.a{}:", patches - 1);
        let milliseconds = |command: &mut Command| {
            let begin = Instant::now();
            let output = command.current_dir(&folder).output();
            let elapsed = begin.elapsed();
            let output =
                output.with_context(|| format!("start {}", command.get_program().display()))?;
            ensure!(
                String::from_utf8_lossy(&output.stdout).contains(&last_setting),
                "{output:?}"
            );
            Ok(elapsed.as_secs_f64() * 1000.0)
        };
        let (mut ours, mut theirs) = (Vec::new(), Vec::new());
        for _ in 0..ROUNDS {
            ours.push(milliseconds(&mut ichor)?);
            theirs.push(milliseconds(&mut talosctl)?);
        }
        let [ours, theirs] = [ours, theirs].map(median);
        writeln!(
            out,
            "| {patches} | {ours:.1} ms | {theirs:.1} ms | {:.2} |",
            ours / theirs
        )?;
    }
    Ok(())
}

/// Writes the bundle, a cluster with one control plane, and each patch both as an object and as a file.
/// The machine has no address, so Ichor reads only these files.
fn write_inputs(folder: &Path, patches: u32) -> Result<()> {
    let object = |kind: &str, name: &str, spec: Value| json!({"apiVersion": "ichor.maesh.dev/v1alpha1", "kind": kind, "metadata": {"name": name}, "spec": spec});
    let cluster = json!({
        "endpoint": "https://127.0.0.1:6443", "talosVersion": "v1.12.6", "kubernetesVersion": "v1.35.4",
        "secretsBundleRef": {"name": "prod"}, "kubernetesAccess": "bundle",
    });
    let machine = json!({
        "clusterRef": {"name": "prod"}, "identity": {"uuid": UUID}, "approval": "Approved", "hostname": "cp-1",
        "maintenanceFingerprint": "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=",
        "role": "controlplane", "install": {"disk": "/dev/sda"},
    });
    let mut objects = vec![
        object("TalosCluster", "prod", cluster),
        object("TalosMachine", UUID, machine),
    ];
    for number in 0..patches {
        let text = format!(
            "machine:\n  sysctls:\n    vm.a{number}: '1'\n  nodeLabels:\n    a{number}: b\n"
        );
        std::fs::write(folder.join(format!("{number}.yaml")), &text)?;
        let spec = json!({"clusterRef": {"name": "prod"}, "patch": text});
        objects.push(object("TalosConfigPatch", &format!("patch-{number}"), spec));
    }
    let documents: Vec<String> = objects.iter().map(Value::to_string).collect();
    std::fs::write(folder.join("objects.yaml"), documents.join("\n---\n"))?;
    Ok(std::fs::write(folder.join("secrets.yaml"), BUNDLE)?)
}
