//! Measures the preview of a commit that changes every machine, beside `config validate` of the same folder.

use crate::figures::median;
use anyhow::{Result, ensure};
use serde_json::{Value, json};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

const PATCHES: u32 = 30;

/// Arguments of the measurement.
#[derive(clap::Args)]
pub struct Args {
    /// The program to measure.
    #[arg(long)]
    ichor: PathBuf,
}

/// Runs both commands in turns, and prints a table of the medians.
pub fn run(args: &Args) -> Result<()> {
    let mut out = std::io::stdout();
    writeln!(
        out,
        "| machines | diff | validate | ratio |\n|---|---|---|---|"
    )?;
    for (machines, rounds) in [(10, 21), (100, 5), (1_000, 3)] {
        let folder = tempfile::tempdir()?;
        write(&folder.path().join("old.yaml"), machines, 1)?;
        write(&folder.path().join("new.yaml"), machines, 2)?;
        let time = |line: &str, words: &str| {
            let begin = Instant::now();
            let output = Command::new(args.ichor.canonicalize()?)
                .args(line.split(' '))
                .current_dir(&folder)
                .output()?;
            ensure!(
                String::from_utf8_lossy(&output.stdout).contains(words),
                "{output:?}"
            );
            Ok(begin.elapsed().as_secs_f64())
        };
        let mut diffs = Vec::new();
        let mut validations = Vec::new();
        for _ in 0..rounds {
            diffs.push(time(
                "config diff --objects new.yaml --against old.yaml",
                &format!("{machines} of {machines} machines change"),
            )?);
            validations.push(time("config validate new.yaml", ": 0 errors")?);
        }
        let [diff, validate] = [diffs, validations].map(median);
        writeln!(
            out,
            "| {machines} | {diff:.3} s | {validate:.3} s | {:.2} |",
            diff / validate
        )?;
    }
    Ok(())
}

/// Writes a cluster whose first patch sets `value`.
fn write(file: &Path, machines: u32, value: u32) -> Result<()> {
    let object = |kind: &str, name: &str, spec: Value| {
        format!(
            "---\n{}\n",
            json!({"apiVersion": "ichor.maesh.dev/v1alpha1", "kind": kind, "metadata": {"name": name}, "spec": spec})
        )
    };
    let mut text = object(
        "TalosCluster",
        "prod",
        json!({
            "endpoint": "https://10.6.0.1:6443", "talosVersion": "v1.13.5", "kubernetesVersion": "v1.35.4",
            "secretsBundleRef": {"name": "prod"}, "kubernetesAccess": "bundle", "bootstrap": true,
        }),
    );
    for number in 0..machines {
        let uuid = format!("4c4c4544-0042-3510-8052-b4c04f46{number:04}");
        text += &object(
            "TalosMachine",
            &uuid,
            json!({
                "clusterRef": {"name": "prod"}, "identity": {"uuid": uuid}, "approval": "Approved", "hostname": format!("node-{number}"),
                "role": if number < 3 { "controlplane" } else { "worker" }, "endpoint": format!("10.5.{}.{}", number / 200, number % 200 + 1),
                "install": {"disk": "/dev/sda"}, "maintenanceFingerprint": "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=",
            }),
        );
    }
    for number in 0..PATCHES {
        let value = if number == 0 { value } else { 0 };
        let patch = format!(
            "machine: {{sysctls: {{vm.a{number}: '{value}'}}, nodeLabels: {{a{number}: b}}}}"
        );
        text += &object(
            "TalosConfigPatch",
            &format!("patch-{number}"),
            json!({"clusterRef": {"name": "prod"}, "patch": patch}),
        );
    }
    Ok(std::fs::write(file, text)?)
}
