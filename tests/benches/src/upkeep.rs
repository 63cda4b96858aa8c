//! Measures the controller while it keeps many machines at what the objects say.

use crate::confirm::now;
use crate::discovery::drop_packets;
use crate::figures::number;
use crate::fleet::{self, CLUSTER};
use crate::idle::{self, Idle};
use crate::report::{Table, thousands};
use crate::scale::{restart, settled_memory};
use anyhow::Result;
use futures::future::try_join_all;
use ichor_crds::conditions::machine::CONVERGED;
use ichor_ground::controller::NAMESPACE;
use ichor_ground::wait::within;
use ichor_ground::{Controller, World, eventually};
use ichor_simulator::NodeHandle;
use jiff::Timestamp;
use serde_json::json;
use std::future::ready;
use std::net::IpAddr;
use std::time::{Duration, Instant};
use tokio::net::TcpListener;

/// Time between two checks of a machine that runs, by default.
pub const PROBE_INTERVAL: Duration = Duration::from_mins(2);
/// Time for which the checks are watched while some machines are dead.
const WATCHED: Duration = Duration::from_mins(4);
/// Maximum time until all machines run what the objects say.
const TIMEOUT: Duration = Duration::from_mins(20);
/// One of so many machines dies.
const PER_DEAD: usize = 10;
/// A setting that only the patch contains. It takes effect without a reboot.
const SETTING: &str = "vm.max_map_count";

/// The results.
pub struct Upkeep {
    /// Number of machines.
    nodes: u16,
    /// Time from the creation of the objects until all machines were checked.
    checked: Duration,
    /// What the controller does between two checks of each machine.
    idle: Idle,
    /// Time from the creation of a patch until the last machine has it.
    patched: Duration,
    /// Longest time between two checks of a machine while others are dead.
    pause: Duration,
    /// Time from the start of the process until it is ready.
    ready: Duration,
}

/// Starts `nodes` machines, and measures the controller.
pub async fn measure(world: &mut World, nodes: u16) -> Result<Upkeep> {
    let (fleet, objects) = fleet::start(&world.plane, nodes).await?;
    let begin = Instant::now();
    objects.create(&world.plane).await?;
    converged(&world.controller, nodes).await?;
    let checked = begin.elapsed();
    // The last Events may still be written.
    settled_memory(&world.controller).await?;
    let idle = idle::measure(world, PROBE_INTERVAL).await?;
    let patched = patch(world, fleet.nodes()).await?;
    converged(&world.controller, nodes).await?;
    let pause = with_dead(fleet.nodes()).await?;
    Ok(Upkeep {
        nodes,
        checked,
        idle,
        patched,
        pause,
        ready: restart(world).await?.elapsed(),
    })
}

/// Waits until the controller reports that all machines run what the objects say. A list of all objects would slow down the API server.
pub async fn converged(controller: &Controller, nodes: u16) -> Result<()> {
    within(TIMEOUT, "all machines to be up to date", async || {
        Ok(all_report(controller, nodes, CONVERGED)
            .await?
            .then_some(()))
    })
    .await
}

/// Whether all machines have this reason, according to the metrics of the controller.
pub async fn all_report(controller: &Controller, nodes: u16, reason: &str) -> Result<bool> {
    let all = format!("ichor_machines{{reason=\"{reason}\"}} {nodes}");
    let (_, metrics) = controller.get("/metrics").await?;
    Ok(metrics.lines().any(|line| line == all))
}

/// Creates a patch for all machines. Returns the time until the last one has it.
pub async fn patch(world: &World, nodes: &[NodeHandle]) -> Result<Duration> {
    let patch = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosConfigPatch",
        "metadata": {"name": CLUSTER, "namespace": NAMESPACE},
        "spec": {"clusterRef": {"name": CLUSTER}, "patch": format!("machine: {{sysctls: {{{SETTING}: \"262144\"}}}}")},
    });
    let begin = Instant::now();
    world.plane.kubectl().apply(&patch.to_string()).await?;
    let mut left = nodes.iter().peekable();
    within(TIMEOUT, "all machines to have the patch", || {
        while left.next_if(|node| has_patch(node)).is_some() {}
        ready(Ok(left.peek().is_none().then_some(())))
    })
    .await?;
    Ok(begin.elapsed())
}

fn has_patch(node: &NodeHandle) -> bool {
    let config = node.config();
    config.is_some_and(|config| config.contains(SETTING))
}

/// Lets some machines drop every packet. Returns the longest time between two checks of another machine.
async fn with_dead(nodes: &[NodeHandle]) -> Result<Duration> {
    let (others, dead) = nodes.split_at(nodes.len() - nodes.len() / PER_DEAD);
    dead.iter().for_each(NodeHandle::power_off);
    let silent = dead.iter().map(|node| silence(node.address()));
    let _silent = try_join_all(silent).await?;
    others.iter().for_each(NodeHandle::forget_calls);
    let begin = now();
    tokio::time::sleep(WATCHED).await;
    let end = now();
    let pauses = others.iter().map(|node| {
        let calls = node.calls();
        longest_pause(calls.iter().map(|call| call.time), begin, end)
    });
    Ok(pauses.max().unwrap_or_default())
}

/// Takes the address of a machine that was just switched off.
pub async fn silence(address: IpAddr) -> Result<TcpListener> {
    eventually("the address of a machine to be free", async || {
        drop_packets(address).await.map(Some)
    })
    .await
}

/// Returns the longest time without a call between `begin` and `end`.
fn longest_pause(
    calls: impl Iterator<Item = Timestamp>,
    begin: Timestamp,
    end: Timestamp,
) -> Duration {
    let (mut last, mut longest) = (begin, Duration::ZERO);
    for call in calls.chain([end]) {
        longest = longest.max(last.duration_until(call).unsigned_abs());
        last = call;
    }
    longest
}

/// Returns the table of the report.
pub fn table(upkeep: &Upkeep) -> Table {
    let nodes = usize::from(upkeep.nodes);
    let [all, dead] = [nodes, nodes / PER_DEAD].map(|it| thousands(number(it)));
    let (_, memory) = upkeep.idle.memory;
    let share = upkeep.idle.cpu.div_duration_f64(PROBE_INTERVAL) * 100.0;
    let writes = upkeep.idle.writes.iter();
    let writes: Vec<String> = writes
        .map(|(what, times)| format!("{times} × {what}"))
        .collect();
    let seconds = |time: Duration| format!("{:.0}", time.as_secs_f64());
    let patched = seconds(upkeep.patched);
    let rows = [
        ("memory, MiB", format!("{:.0}", memory.now)),
        ("peak memory, MiB", format!("{:.0}", memory.peak)),
        (
            "CPU time of the regular checks, % of a core",
            format!("{share:.1}"),
        ),
        (
            "writes in two minutes without a change",
            if writes.is_empty() {
                "none".to_owned()
            } else {
                writes.join(", ")
            },
        ),
        (
            "time until all machines were checked for the first time, s",
            seconds(upkeep.checked),
        ),
        (
            "time until the last machine has a patch, s",
            patched.clone(),
        ),
        (
            "longest time between two checks of a machine while others are dead, s",
            seconds(upkeep.pause),
        ),
        (
            "time from the start of the controller until it is ready, s",
            format!("{:.2}", upkeep.ready.as_secs_f64()),
        ),
    ];
    Table {
        title: format!("Upkeep of {all} machines, of which {dead} die at the end"),
        summary: format!(
            "The controller uses {:.0} MiB and {share:.1}% of a core. A patch reaches the last machine after {patched} s.",
            memory.now
        ),
        head: vec!["figure", "value"],
        rows: rows
            .map(|(figure, value)| vec![figure.to_owned(), value])
            .into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::process::Memory;

    #[test]
    fn a_machine_that_is_not_checked_any_more_has_a_long_pause() {
        let at = |second| Timestamp::from_second(second).expect("a time");
        for (calls, want) in [
            (vec![], 300),
            (vec![100, 101, 221], 120),
            (vec![10, 20], 280),
            (vec![200, 290], 200),
        ] {
            let pause = longest_pause(calls.into_iter().map(at), at(0), at(300));
            assert_eq!(pause, Duration::from_secs(want));
        }
    }

    #[test]
    fn the_cpu_time_is_a_share_of_a_core() {
        let memory = Memory {
            now: 80.0,
            peak: 90.0,
        };
        let table = table(&Upkeep {
            nodes: 10_000,
            checked: Duration::ZERO,
            idle: Idle {
                writes: [("patch secrets".to_owned(), 3)].into(),
                renewals: 60,
                memory: (memory, memory),
                cpu: Duration::from_secs(30),
            },
            patched: Duration::from_secs(270),
            pause: Duration::ZERO,
            ready: Duration::ZERO,
        });
        assert_eq!(
            table.summary,
            "The controller uses 80 MiB and 25.0% of a core. A patch reaches the last machine after 270 s."
        );
        assert_eq!(table.rows[3][1], "3 × patch secrets");
    }
}
