//! The fourth part of the demo: alice reclaims an orphan of another cluster.

use crate::person::Person;
use crate::print;
use anyhow::{Context, Result, ensure};
use ichor_ground::{ClusterSetup, GroundCluster, World};

/// Runs the steps, and fails at the first one with an unexpected result. The machines run until the returned cluster is dropped.
pub(crate) async fn run(alice: &Person, world: &World) -> Result<GroundCluster> {
    print("\n=== 4. An orphan ===");
    let cluster = world.cluster(&setup()).await;
    let cluster = cluster.context("the simulated cluster did not start")?;
    cluster.settled().await?;
    let orphan = cluster.node("orphan-1")?;
    let (address, uuid) = (orphan.address(), orphan.uuid());
    print(
        "\nIchor also manages the cluster prod, whose machines have approved TalosMachines. prod-orphan-1 has none: it was removed without a wipe and still runs.",
    );
    alice.run("kubectl get talosclusters,talosmachines").await?;

    print("\nalice requests the reclaim of the orphan. This does not change the machine yet.");
    let create = format!("kubectl create machinereclaim {address} --cluster prod");
    let created = alice.run(&create).await?;
    let name = created.split_whitespace().next();
    let name = name.context("no name printed")?;
    reaches(alice, name, "AwaitingConfirmation").await?;
    alice.run("kubectl get machinereclaims").await?;

    print(
        "\nThe controller dialled the machine with a certificate from the cluster's own secrets and inspected it.",
    );
    let inspection = format!("kubectl get {name} -o 'jsonpath={{.status.inspection}}'");
    alice.run(&inspection).await?;
    ensure!(
        cluster.resets() == 0,
        "a machine was reset before the UUID was typed"
    );

    print("\nalice confirms the wipe with the machine's UUID.");
    let consent = format!(r#"{{"spec":{{"confirmUUID":"{uuid}"}}}}"#);
    let confirm = format!("kubectl patch {name} --type=merge -p '{consent}'");
    alice.run(&confirm).await?;
    reaches(alice, name, "Done").await?;
    alice.run("kubectl get machinereclaims -o wide").await?;
    alice.run(&format!("kubectl events --for {name}")).await?;

    ensure!(
        cluster.resets() == 1,
        "expected one reset, got {}",
        cluster.resets()
    );
    ensure!(
        orphan.in_maintenance(),
        "the machine is not in maintenance mode"
    );
    let nodes = ["get", "nodes", "-o", "name"];
    let nodes = cluster.kubectl().run(&nodes).await?;
    ensure!(
        !nodes.contains("prod-orphan-1"),
        "the Kubernetes Node was not deleted: {nodes}"
    );
    print(
        "\nThe machine was wiped with one reset and is in maintenance mode. Its Kubernetes Node was deleted.",
    );
    Ok(cluster)
}

fn setup() -> ClusterSetup {
    ClusterSetup {
        control_planes: 3,
        workers: 1,
        orphans: 2,
        adjust: |node| {
            if node.name.contains("orphan") {
                node.manufacturer = "Dell Inc.".into();
                node.product = "PowerEdge R640".into();
                node.user_volumes = vec!["data".to_owned()];
            }
        },
        ..ClusterSetup::new("prod")
    }
}

/// Waits until the reclaim `name` is in `phase`.
async fn reaches(alice: &Person, name: &str, phase: &str) -> Result<()> {
    let wait =
        format!("kubectl wait {name} --for='jsonpath={{.status.phase}}={phase}' --timeout=60s");
    alice.run(&wait).await.map(drop)
}
