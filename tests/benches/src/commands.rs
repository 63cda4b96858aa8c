//! Measures how the time of each command that reads objects or files grows with the machines and with the patches.

use crate::figures::median;
use anyhow::{Context as _, Result, ensure};
use ichor_ground::{ExistingCluster, ExistingMachine, World};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::Instant;
use tokio::process::Command;

/// Number of runs of each command, of which the median counts.
const RUNS: usize = 3;
/// Patches that all machines share. `NUMBER` makes each copy different.
const SHARED: [&str; 4] = [
    "machine:\n  sysctls:\n    net.core.setting_NUMBER: '1'\n",
    "machine:\n  nodeLabels:\n    example.com/label-NUMBER: 'yes'\n",
    "machine:\n  registries:\n    mirrors:\n      registry-NUMBER.example.com:\n        endpoints: [https://mirror.example.com]\n",
    "machine:\n  env:\n    SETTING_NUMBER: a\n",
];
/// A patch with a warning, whose cause must be found among the others.
const MISSPELT: &str = "machine:\n  kubelet:\n    extraConfig:\n      maxPod: 200\n";
/// A patch that differs on each machine.
const OWN: &str = "machine: {network: {interfaces: [{interface: eth0, addresses: [ADDRESS/24]}]}}";
/// The commands, each with words that it must print. `OUT` is a new folder.
const COMMANDS: [(&str, &str, &str); 9] = [
    (
        "config validate",
        "config validate --allow-local-addresses old",
        ": 0 errors",
    ),
    (
        "config diff --objects",
        "config diff --allow-local-addresses --objects new --against old",
        "machines change",
    ),
    (
        "config render",
        "config render worker-4",
        "net.core.setting_0",
    ),
    (
        "config migrate",
        "config migrate --contract v1.14 old",
        "--write",
    ),
    ("cluster export", "cluster export --out OUT", ""),
    (
        "cluster export --for-git",
        "cluster export --for-git --out OUT",
        "",
    ),
    ("status", "status", "large"),
    ("history", "history", "worker-4"),
    ("config diff", "config diff --cluster large", ""),
];

/// Arguments of the measurement.
#[derive(clap::Args)]
pub struct Args {
    /// The program to measure.
    #[arg(long)]
    ichor: PathBuf,
    /// The usual number of machines.
    #[arg(long, default_value_t = 6)]
    machines: usize,
    /// The usual number of patches that all machines share.
    #[arg(long, default_value_t = 20)]
    patches: usize,
}

/// Measures the usual size, ten times its machines and ten times its patches, and prints a table.
pub async fn run(args: Args) -> Result<()> {
    let Args {
        machines, patches, ..
    } = args;
    let ichor = args.ichor.canonicalize()?;
    let usual = measure_size(&ichor, machines, patches).await?;
    let more_machines = measure_size(&ichor, machines * 10, patches).await?;
    let more_patches = measure_size(&ichor, machines, patches * 10).await?;
    let mut out = std::io::stdout();
    writeln!(
        out,
        "| command | {machines} machines, {patches} patches | {} machines | ratio | {} patches | ratio |\n|---|---|---|---|---|---|",
        machines * 10,
        patches * 10
    )?;
    for (((name, usual), (_, wide)), (_, deep)) in usual.iter().zip(more_machines).zip(more_patches)
    {
        writeln!(
            out,
            "| `{name}` | {usual:.2} s | {wide:.2} s | {:.1} | {deep:.2} s | {:.1} |",
            wide / usual,
            deep / usual
        )?;
    }
    Ok(())
}

/// Returns the seconds of each command, with a new control plane.
async fn measure_size(
    ichor: &Path,
    machines: usize,
    patches: usize,
) -> Result<Vec<(&'static str, f64)>> {
    let world = World::start_unaudited(ichor).await?;
    let times = measure(&world, ichor, machines, patches).await;
    world.stop().await?;
    times
}

async fn measure(
    world: &World,
    ichor: &Path,
    machines: usize,
    patches: usize,
) -> Result<Vec<(&'static str, f64)>> {
    let folder = tempfile::tempdir()?;
    let shared = write_patches(&folder.path().join("patches"), patches)?;
    let texts: Vec<_> = shared.iter().map(String::as_str).chain([OWN]).collect();
    let machines: Vec<_> = (0..machines)
        .map(|number| {
            let role = if number < 3 { "cp" } else { "worker" };
            ExistingMachine::new(&format!("{role}-{number}"), "v1.13", "v1.14.0", &texts)
        })
        .collect();
    let cluster = ExistingCluster::start(&world.plane, "large", &machines).await?;
    let time = async |line: &str, words: &str| {
        let mut command = Command::new(ichor);
        command
            .args(line.split(' '))
            .current_dir(&folder)
            .env("KUBECONFIG", world.plane.admin_kubeconfig())
            .env("TALOSCONFIG", cluster.talosconfig());
        let begin = Instant::now();
        let output = command.output().await?;
        let seconds = begin.elapsed().as_secs_f64();
        let has_words = String::from_utf8_lossy(&output.stdout).contains(words);
        let code = match line {
            // The cluster has no backup.
            "status" => 3,
            _ if line.contains("--against") => 1,
            _ => 0,
        };
        ensure!(
            output.status.code() == Some(code) && has_words,
            "{line}: {output:?}"
        );
        Ok(seconds)
    };
    let median_time = async |line: &str, words: &str| {
        let mut times = Vec::new();
        for _ in 0..RUNS {
            let parent = tempfile::tempdir()?;
            let out = parent.path().join("out");
            times.push(
                time(
                    &line.replace("OUT", out.to_str().context("a path in UTF-8")?),
                    words,
                )
                .await?,
            );
        }
        anyhow::Ok(median(times))
    };

    let adopt = "adopt --cluster large --patches patches --yes";
    let to_files = median_time(&format!("{adopt} --output-dir OUT"), "").await?;
    let mut times = vec![
        ("adopt --patches --output-dir", to_files),
        ("adopt --patches", time(adopt, "").await?),
    ];
    for side in ["old", "new"] {
        time(&format!("cluster export --for-git --out {side}"), "").await?;
    }
    let edited = folder.path().join("new/config-patches.yaml");
    let text = std::fs::read_to_string(&edited)?;
    std::fs::write(edited, text.replace("setting_0: '1'", "setting_0: '2'"))?;
    for (name, line, words) in COMMANDS {
        times.push((name, median_time(line, words).await?));
    }
    Ok(times)
}

/// Writes `count` plain patches into a new folder, and returns their texts.
fn write_patches(folder: &Path, count: usize) -> Result<Vec<String>> {
    std::fs::create_dir(folder)?;
    let numbered = SHARED.iter().cycle().enumerate();
    let texts: Vec<_> = numbered
        .map(|(number, text)| text.replace("NUMBER", &number.to_string()))
        .take(count.saturating_sub(1))
        .chain([MISSPELT.to_owned()])
        .collect();
    for (number, text) in texts.iter().enumerate() {
        std::fs::write(folder.join(format!("patch-{number:04}.yaml")), text)?;
    }
    Ok(texts)
}
