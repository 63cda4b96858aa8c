//! The sixth part of the demo: alice reclaims an orphan of another cluster.

use crate::person::Person;
use crate::print;
use crate::surroundings::Surroundings;
use anyhow::{Context, Result, ensure};
use ichor_ground::{ClusterSetup, ControlPlane, GroundCluster};

/// Runs the steps, and fails at the first one with an unexpected result. The machines run until the returned cluster is dropped.
pub(crate) async fn run(
    alice: &Person,
    plane: &ControlPlane,
    around: &Surroundings,
) -> Result<GroundCluster> {
    print("\n=== 6. An orphan ===");
    let cluster = GroundCluster::start(plane, &around.prod, &setup()).await;
    let cluster = cluster.context("the simulated cluster did not start")?;
    around.give_factory(alice, "prod").await?;
    cluster.settled().await?;
    let orphan = cluster.node("orphan-1")?;
    let (address, uuid) = (orphan.address(), orphan.uuid());
    print(
        "\nIchor also manages the cluster prod, whose machines have approved TalosMachines. prod-orphan-1 has none: it was removed without a wipe and still runs.",
    );
    print(
        "Ichor inspects it with a certificate from the cluster's own secrets, and wipes it only after alice has typed its UUID.",
    );
    alice
        .run(&format!(
            "ichor machine reclaim {address} --cluster prod <<'EOF'\n{uuid}\nEOF"
        ))
        .await?;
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
    let nodes = around.prod.kubectl().run(&nodes).await?;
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
        access: "bundle",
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
