//! The first part of the demo: admission refuses three requests, and alice then wipes an orphan.

use crate::person::Person;
use crate::print;
use crate::step::Step;
use crate::surroundings::Surroundings;
use anyhow::{Context, Result, ensure};
use ichor_ground::{ClusterSetup, ControlPlane, GroundCluster};
use std::net::IpAddr;

/// Lets bob create MachineReclaims without the verb `reclaim`, and lets alice act as bob.
const BOB: [&str; 4] = [
    "create role bob -n ichor-system --verb=create --resource=machinereclaims",
    "create rolebinding bob -n ichor-system --role=bob --user=bob",
    "create clusterrole as-bob --verb=impersonate --resource=users --resource-name=bob",
    "create clusterrolebinding as-bob --clusterrole=as-bob --user=alice",
];

/// Runs the steps, and fails at the first one with an unexpected result. The machines run until the returned cluster is dropped.
pub(crate) async fn run(
    alice: &Person,
    plane: &ControlPlane,
    around: &Surroundings,
) -> Result<GroundCluster> {
    print("\n=== 1. Who may wipe a machine ===");
    for command in BOB {
        plane
            .kubectl()
            .run(&command.split(' ').collect::<Vec<_>>())
            .await?;
    }
    let cluster = GroundCluster::start(plane, &around.prod, &setup()).await;
    let cluster = cluster.context("the simulated cluster did not start")?;
    around.give_factory(alice, "prod").await?;
    plane
        .kubectl()
        .granted("bob", &[], "create", "machinereclaims")
        .await?;
    cluster.settled().await?;
    let orphan = cluster.node("orphan-1")?;
    let (address, uuid) = (orphan.address(), orphan.uuid());
    print(&format!(
        "\nThe machine at {address} is an orphan: it runs the configuration of the cluster prod, but has no TalosMachine."
    ));
    request(alice, address).await?;
    ensure!(
        cluster.resets() == 0,
        "a machine was reset without its UUID"
    );
    print(
        "\nThe controller mints a certificate from prod's secrets bundle, and inspects the machine over mutual TLS. alice confirms.",
    );
    let shown = [
        "inspect  ",
        "  machine  ",
        "  wiped  ",
        "  kept  ",
        "Type ",
        "reset  ",
        "done  ",
    ];
    alice
        .show(
            Step::new("ichor machine reclaim --request orphan")
                .typing(uuid)
                .showing(&shown),
        )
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
    Ok(cluster)
}

/// Creates the request, between three that the API server refuses.
async fn request(alice: &Person, address: IpAddr) -> Result<()> {
    let refused = async |command: &str, why: &str| {
        alice
            .show(Step::new(command).exiting(1).showing(&[why]))
            .await
    };
    let create = format!("kubectl create machinereclaim {address} --cluster prod");

    print("bob may create a MachineReclaim, but he lacks the verb reclaim.");
    refused(&format!("{create} --as bob"), r#"requires verb "reclaim""#).await?;

    print(
        "\nalice has the verb. But a request has exactly one credential: that of the cluster, or a stored talosconfig.",
    );
    let both = format!(
        "kubectl create -f - <<'EOF'
apiVersion: ichor.maesh.dev/v1alpha1
kind: MachineReclaim
metadata: {{name: orphan}}
spec: {{address: {address}, clusterRef: {{name: prod}}, clusterCredentials: true, credentialSecretRef: {{name: lab}}}}
EOF"
    );
    refused(&both, "exactly one of").await?;

    print("\nHer next request is admitted. From then on, nobody can change its credential.");
    alice.run(&format!("{create} --name orphan")).await?;
    let edit = r#"kubectl patch machinereclaim orphan --type=merge -p '{"spec":{"clusterCredentials":null,"credentialSecretRef":{"name":"lab"}}}'"#;
    alice
        .show(
            Step::new(edit)
                .exiting(1)
                .showing(&["is invalid", "cannot"]),
        )
        .await
        .map(drop)
}

fn setup() -> ClusterSetup {
    ClusterSetup {
        control_planes: 3,
        workers: 1,
        orphans: 2,
        access: "bundle",
        adjust: |node| {
            "v1.14.0".clone_into(&mut node.talos_version);
            if node.name.contains("orphan") {
                node.manufacturer = "Dell Inc.".into();
                node.product = "PowerEdge R640".into();
                node.user_volumes = vec!["data".to_owned()];
            }
        },
        ..ClusterSetup::new("prod")
    }
}
