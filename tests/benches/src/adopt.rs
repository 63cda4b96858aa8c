//! Measures how the time and the memory of `ichor adopt` grow with the number of machines.

use crate::process;
use anyhow::Result;
use ichor_ground::{ExistingCluster, ExistingMachine, World};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use tokio::process::Command;

/// A shared patch, a secret one, and one that differs on each machine.
const PATCHES: [&str; 3] = [
    "machine: {time: {servers: [time.example.com]}}",
    "machine: {registries: {config: {registry.example.com: {auth: {username: a, password: b}}}}}",
    "machine: {network: {interfaces: [{interface: eth0, addresses: [ADDRESS/24]}]}}",
];

/// Arguments of the measurement.
#[derive(clap::Args)]
pub struct Args {
    /// The program to measure.
    #[arg(long)]
    ichor: PathBuf,
    /// Sizes of the clusters.
    #[arg(long, value_delimiter = ',', default_value = "100,1000")]
    machines: Vec<usize>,
}

/// Adopts a cluster of each size with a new control plane, and prints a table.
pub async fn run(args: Args) -> Result<()> {
    let mut out = std::io::stdout();
    writeln!(
        out,
        "| machines | time | relative | peak memory |\n|---|---|---|---|"
    )?;
    let mut first = None;
    for count in args.machines {
        let world = World::start_unaudited(&args.ichor).await?;
        let measured = measure(&world, &args.ichor, count).await;
        world.stop().await?;
        let (seconds, peak) = measured?;
        let relative = seconds / *first.get_or_insert(seconds);
        writeln!(
            out,
            "| {count} | {seconds:.1} s | {relative:.1} | {peak:.0} MiB |"
        )?;
    }
    Ok(())
}

/// Returns the seconds and the peak memory of the command.
async fn measure(world: &World, ichor: &Path, count: usize) -> Result<(f64, f64)> {
    let machines = (0..count).map(|number| {
        let role = if number < 3 { "cp" } else { "worker" };
        ExistingMachine::new(&format!("{role}-{number}"), "v1.9", "v1.13.9", &PATCHES)
    });
    let machines: Vec<_> = machines.collect();
    let cluster = ExistingCluster::start(&world.plane, "large", &machines).await?;
    let mut command = Command::new(ichor);
    command
        .args(["adopt", "--cluster=large", "--yes", "--talosconfig"])
        .arg(cluster.talosconfig())
        .env("KUBECONFIG", world.plane.admin_kubeconfig())
        .stdout(Stdio::null());
    process::time_and_peak(&mut command).await
}
