//! Measures the controller with a cluster of six machines, and `ichor status` beside `kubectl get`.

use crate::admission::milliseconds;
use crate::figures::median;
use crate::fleet;
use crate::idle::{self, Idle};
use crate::report::Table;
use crate::scale::settled_memory;
use crate::upkeep::{PROBE_INTERVAL, converged, patch};
use anyhow::{Result, ensure};
use ichor_ground::World;
use ichor_simulator::NodeHandle;
use std::path::Path;
use std::time::{Duration, Instant};
use tokio::process::Command;

/// Three control planes and three workers.
const MACHINES: u16 = 6;
/// Number of measured runs of each command.
const RUNS: usize = 21;
/// The exit code of `ichor status` if a person must act. The cluster has no backup.
const WAITING: i32 = 3;

/// The results.
pub struct Small {
    /// What the controller does between two checks of each machine.
    idle: Idle,
    /// Its calls to all machines in that time.
    calls: usize,
    /// Time from the creation of a patch until the last machine has it.
    patched: Duration,
    /// Median time of `ichor status`, in milliseconds.
    status: f64,
    /// Median time of `kubectl get`, in milliseconds.
    kubectl: f64,
}

/// Starts the machines, and measures the controller and the commands.
pub async fn measure(world: &World, ichor: &Path) -> Result<Small> {
    let (fleet, objects) = fleet::start(&world.plane, MACHINES).await?;
    objects.create(&world.plane).await?;
    converged(&world.controller, MACHINES).await?;
    // The last Events may still be written.
    settled_memory(&world.controller).await?;
    fleet.nodes().iter().for_each(NodeHandle::forget_calls);
    let idle = idle::measure(world, PROBE_INTERVAL).await?;
    let calls = fleet.nodes().iter().map(|node| node.calls().len()).sum();
    let kubectl = world.plane.kubectl().bin().join("kubectl");
    let get = ["get", "talosmachines", "--all-namespaces"];
    let mut status_times = Vec::new();
    let mut kubectl_times = Vec::new();
    for _ in 0..=RUNS {
        status_times.push(time(world, ichor, &["status"], WAITING).await?);
        kubectl_times.push(time(world, &kubectl, &get, 0).await?);
    }
    // The first run fills kubectl's cache of the API's resources.
    Ok(Small {
        idle,
        calls,
        patched: patch(world, fleet.nodes()).await?,
        status: median(status_times.into_iter().skip(1)),
        kubectl: median(kubectl_times.into_iter().skip(1)),
    })
}

/// Runs a program as an administrator, and returns its milliseconds. It must end with `exit_code`.
pub async fn time(
    world: &World,
    program: &Path,
    arguments: &[&str],
    exit_code: i32,
) -> Result<f64> {
    let admin = world.plane.kubectl();
    let begin = Instant::now();
    let output = admin.exec(Command::new(program), arguments, "").await?;
    let elapsed = begin.elapsed();
    ensure!(
        output.code == Some(exit_code),
        "{arguments:?} did not end with the exit code {exit_code}: {output:?}"
    );
    Ok(milliseconds(elapsed))
}

/// Returns the table of the report.
pub fn table(small: &Small) -> Table {
    let (_, memory) = small.idle.memory;
    let cpu = milliseconds(small.idle.cpu);
    let share = small.idle.cpu.div_duration_f64(PROBE_INTERVAL) * 100.0;
    let writes: usize = small.idle.writes.values().sum();
    let ratio = small.status / small.kubectl;
    let rows = [
        ("memory, MiB", format!("{:.0}", memory.now)),
        ("peak memory, MiB", format!("{:.0}", memory.peak)),
        ("CPU time in two minutes, ms", format!("{cpu:.0}")),
        ("writes in two minutes without a change", writes.to_string()),
        ("calls to machines in that time", small.calls.to_string()),
        (
            "time until the last machine has a patch, s",
            format!("{:.1}", small.patched.as_secs_f64()),
        ),
        ("`ichor status`, ms", format!("{:.0}", small.status)),
        (
            "`kubectl get talosmachines`, ms",
            format!("{:.0}", small.kubectl),
        ),
    ];
    Table {
        title: format!("A cluster of {MACHINES} machines"),
        summary: format!(
            "The controller uses {:.0} MiB and {share:.2}% of a core. `ichor status` takes {ratio:.2} times as long as `kubectl get`.",
            memory.now
        ),
        head: vec!["figure", "value"],
        rows: rows
            .map(|(figure, value)| vec![figure.to_owned(), value])
            .into(),
    }
}
