//! The sixth part of the demo: alice upgrades Talos, and removes a worker.

use crate::person::Person;
use crate::print;
use crate::step::Step;
use anyhow::{Context, Result, ensure};
use ichor_simulator::{Fleet, NodeHandle};

/// Exit code of a command whose operation waits for a person.
const WAITING: i32 = 3;

/// Runs the steps, and fails at the first one with an unexpected result.
pub(crate) async fn run(alice: &Person, fleet: &Fleet) -> Result<()> {
    print("\n=== 6. Operations ===");
    let worker = fleet.node("edge-worker-1")?;
    upgrade(alice, fleet.nodes(), &worker).await?;
    remove(alice, &worker).await
}

/// Upgrades Talos. One machine falls back at first.
async fn upgrade(alice: &Person, nodes: &[NodeHandle], worker: &NodeHandle) -> Result<()> {
    print(
        "\nalice upgrades Talos. On edge-worker-1, the new version does not boot, and Talos falls back to the old one.",
    );
    worker.fail_next_boot();
    let upgrade = "ichor upgrade talos v1.15.1 --cluster edge --yes --watch";
    let output = alice
        .show(
            Step::new(upgrade)
                .exiting(WAITING)
                .showing(&["   done  ", "paused  "]),
        )
        .await?;
    print("\nalice resumes the operation, and Ichor installs the image again.");
    let resume = format!("ichor operation resume {} --watch", created(&output)?);
    alice
        .show(Step::new(&resume).showing(&["edge-worker-1   done", "machines are done"]))
        .await?;
    ensure!(
        nodes.iter().all(|node| node.talos_version() == "v1.15.1"),
        "not all machines were upgraded"
    );
    print(
        "\nShe declares the new version. With upgradePolicy: automatic, this change would have started the upgrade.",
    );
    let declare =
        r#"kubectl patch taloscluster edge --type=merge -p '{"spec":{"talosVersion":"v1.15.1"}}'"#;
    alice.run(declare).await.map(drop)
}

/// Removes a worker from the cluster.
async fn remove(alice: &Person, worker: &NodeHandle) -> Result<()> {
    print(
        "\nalice removes edge-worker-1. To wipe a managed machine, she needs the verb wipe, and types its name.",
    );
    alice
        .show(
            Step::new("ichor machine remove edge-worker-1 --watch")
                .typing(worker.name())
                .showing(&["Type ", "is wiped and removed"]),
        )
        .await?;
    let left = alice
        .run_unseen("ichor machine list --cluster edge")
        .await?;
    ensure!(
        !left.contains(worker.name()),
        "edge-worker-1 is still a machine of the cluster"
    );
    ensure!(
        worker.in_maintenance(),
        "edge-worker-1 is not in maintenance mode"
    );
    got_one(worker, "Reset")
}

/// Returns the name of the operation that a command has created.
fn created(output: &str) -> Result<&str> {
    let mut words = output.split_whitespace();
    let name = words.find_map(|word| word.strip_prefix("talosoperation.ichor.maesh.dev/"));
    name.context("the command has printed no operation")
}

/// Ichor sends a request at most once.
fn got_one(node: &NodeHandle, request: &str) -> Result<()> {
    let (name, count) = (node.name(), node.calls_of(request).len());
    ensure!(
        count == 1,
        "{name} got {count} requests {request} instead of one"
    );
    Ok(())
}
