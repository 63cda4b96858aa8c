//! The third part of the demo: alice reboots a machine that hangs, upgrades Talos, shuts down the new cluster, and removes a worker.

use crate::person::Person;
use crate::print;
use anyhow::{Context, Result, ensure};
use ichor_ground::eventually;
use ichor_simulator::{Action, Fault, Fleet, NodeHandle};

/// Exit code of a command whose operation waits for a person.
const WAITING: i32 = 3;

/// The command asks for the name of the machine, because it will be wiped.
const REMOVE: &str = "ichor node remove edge-worker-1 --watch --timeout 1m <<'EOF'
edge-worker-1
EOF";

/// Runs the steps, and fails at the first one with an unexpected result.
pub(crate) async fn run(alice: &Person, fleet: &Fleet) -> Result<()> {
    print("\n=== 3. Operations ===");
    let worker = fleet.node("edge-worker-1")?;
    reboot(alice, &worker).await?;
    upgrade(alice, fleet.nodes(), &worker).await?;
    shut_down(alice, fleet.nodes()).await?;
    remove(alice, &worker).await
}

/// Reboots a machine that hangs.
async fn reboot(alice: &Person, worker: &NodeHandle) -> Result<()> {
    print(
        "\nalice reboots edge-worker-1, but the machine hangs. In this demo, Ichor waits 10 seconds for it instead of 10 minutes. Then the operation pauses.",
    );
    let hang = Action::Stall { serving: false };
    worker.fault(Fault::on("Reboot", hang).times(1));
    let reboot = "ichor node reboot edge-worker-1 --yes --watch --timeout 1m";
    let output = alice.run_with_code(reboot, WAITING).await?;
    let name = created(&output)?;
    alice.run(&format!("ichor operation show {name}")).await?;

    print(
        "\nalice switches the machine off and on, and resumes the operation. Ichor sees that the machine has started again, so it does not reboot it twice.",
    );
    worker.power_off();
    worker.power_on();
    let resume = format!("ichor operation resume {name} --watch --timeout 1m");
    alice.run(&resume).await?;
    got_one(worker, "Reboot")
}

/// Upgrades Talos. One machine falls back at first.
async fn upgrade(alice: &Person, nodes: &[NodeHandle], worker: &NodeHandle) -> Result<()> {
    print(
        "\nalice upgrades Talos. On edge-worker-1, the new version does not boot, and Talos falls back to the old one.",
    );
    worker.fail_next_boot();
    let upgrade = "ichor upgrade talos v1.14.3 --cluster edge --yes --watch --timeout 3m";
    let output = alice.run_with_code(upgrade, WAITING).await?;
    print("\nalice resumes the operation, and Ichor installs the image again.");
    let resume = format!(
        "ichor operation resume {} --watch --timeout 1m",
        created(&output)?
    );
    alice.run(&resume).await?;
    ensure!(
        nodes.iter().all(|node| node.talos_version() == "v1.14.3"),
        "not all machines were upgraded"
    );
    Ok(())
}

/// Shuts down the cluster, and switches its machines on again.
async fn shut_down(alice: &Person, nodes: &[NodeHandle]) -> Result<()> {
    print("\nalice shuts down the whole cluster.");
    let shutdown = "ichor cluster shutdown edge --yes";
    let output = alice.run(shutdown).await?;
    let name = created(&output)?;
    eventually("all machines of the cluster edge to be off", async || {
        let is_off = nodes.iter().all(|node| !node.is_on());
        Ok(is_off.then_some(()))
    })
    .await?;
    alice.run("ichor operation list --cluster edge").await?;

    print(
        "\nAll machines are off. Somebody switches them on again. The operation completes by itself when all of them are back.",
    );
    nodes.iter().for_each(NodeHandle::power_on);
    let follow = format!("ichor operation follow {name} --timeout 1m");
    alice.run(&follow).await?;
    nodes.iter().try_for_each(|node| got_one(node, "Shutdown"))
}

/// Removes a worker from the cluster.
async fn remove(alice: &Person, worker: &NodeHandle) -> Result<()> {
    print("\nalice removes edge-worker-1. She types its name, because the machine is wiped.");
    alice.run(REMOVE).await?;
    let left = alice.run("ichor machine list --cluster edge").await?;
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
