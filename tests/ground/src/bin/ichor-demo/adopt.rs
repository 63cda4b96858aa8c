//! The second part of the demo: alice adopts a cluster that was made with talosctl years ago.

use crate::person::Person;
use crate::print;
use crate::step::Step;
use anyhow::{Context as _, Result, ensure};
use ichor_ground::{ControlPlane, ExistingCluster, ExistingMachine};

const TIME: &str = "machine: {time: {servers: [time.example.com]}}";
const REGISTRY: &str = "machine: {registries: {config: {registry.example.com: {auth: {username: puller, password: only-a-demo}}}}}";
const METRICS: &str = "cluster: {controllerManager: {extraArgs: {bind-address: 0.0.0.0}}}";
const LINK: &str = "machine: {network: {interfaces: [{interface: eth0, addresses: [ADDRESS/24]}]}}";

/// Runs the steps. The machines run until the returned cluster is dropped.
pub(crate) async fn run(alice: &Person, plane: &ControlPlane) -> Result<ExistingCluster> {
    print("\n=== 2. An existing cluster ===");
    print(
        "\nThe cluster home was made with talosctl 1.9 and some patches, and has been upgraded since. alice has its talosconfig.",
    );
    let home = start(plane, plane, "home").await?;
    let talosconfig = home.talosconfig();
    let adopt = format!(
        "ichor adopt --cluster home --talosconfig {} --yes",
        talosconfig.display()
    );
    alice
        .show(Step::new(&adopt).showing(&["  secrets  ", "done  "]))
        .await?;
    alice.wait_until_ready("home").await?;
    alice.run("ichor machine list --cluster home").await?;
    let mut nodes = home.fleet.nodes().iter();
    let is_unchanged = nodes.all(|it| it.calls_of("ApplyConfiguration").is_empty());
    ensure!(is_unchanged, "the adoption has changed a machine");
    Ok(home)
}

/// Starts a cluster that runs without Ichor, with `kubernetes` as its API.
pub(crate) async fn start(
    plane: &ControlPlane,
    kubernetes: &ControlPlane,
    name: &str,
) -> Result<ExistingCluster> {
    let machine = |host: &str, talos, own| {
        ExistingMachine::new(
            &format!("{name}-{host}"),
            "v1.9",
            talos,
            &[TIME, REGISTRY, own],
        )
    };
    let machines = [
        machine("cp-1", "v1.13.9", METRICS),
        machine("worker-1", "v1.13.9", LINK),
        machine("worker-2", "v1.12.11", LINK),
    ];
    let started = ExistingCluster::start_outside(plane, kubernetes, name, &machines).await;
    started.context("the simulated machines did not start")
}
