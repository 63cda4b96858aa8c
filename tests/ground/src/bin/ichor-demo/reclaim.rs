//! The first part of the demo: admission refuses three requests, and alice then wipes an orphan.

use crate::person::Person;
use crate::print;
use crate::step::Step;
use crate::surroundings::Surroundings;
use anyhow::{Context, Result, ensure};
use ichor_crds::ABANDON;
use ichor_ground::{ControlPlane, ExistingCluster, ExistingMachine};
use std::net::IpAddr;

/// The orphan that alice wipes.
const WIPED_ORPHAN: &str = "prod-orphan-1";
/// The orphan that is left for the user.
pub(crate) const LEFT_ORPHAN: &str = "prod-orphan-2";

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
) -> Result<ExistingCluster> {
    print("\n=== 1. Who may wipe a machine ===");
    for command in BOB {
        plane
            .kubectl()
            .run(&command.split(' ').collect::<Vec<_>>())
            .await?;
    }
    let cluster = start(alice, plane, around).await?;
    plane
        .kubectl()
        .granted("bob", &[], "create", "machinereclaims")
        .await?;
    let orphan = cluster.fleet.node(WIPED_ORPHAN)?;
    let (address, uuid) = (orphan.address(), orphan.uuid());
    print(&format!(
        "\nThe machine at {address} is an orphan: it runs the configuration of the cluster prod, but has no TalosMachine."
    ));
    request(alice, address).await?;
    ensure!(
        resets(&cluster) == 0,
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
        resets(&cluster) == 1,
        "expected one reset, got {}",
        resets(&cluster)
    );
    ensure!(
        orphan.in_maintenance(),
        "the machine is not in maintenance mode"
    );
    let nodes = ["get", "nodes", "-o", "name"];
    let nodes = around.prod.kubectl().run(&nodes).await?;
    ensure!(
        !nodes.contains(WIPED_ORPHAN),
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

/// Starts the cluster prod, and lets Ichor manage it. Two of its workers then lose their
/// TalosMachines, which makes them orphans.
async fn start(
    alice: &Person,
    plane: &ControlPlane,
    around: &Surroundings,
) -> Result<ExistingCluster> {
    let machine = |name: &str| ExistingMachine::new(name, "v1.15", "v1.15.0", &[]);
    let orphan = |name: &str| ExistingMachine {
        // Its name comes from DHCP, so `adopt --add-machine` finds no setting that the objects lack.
        patches: Vec::new(),
        adjust: |node| {
            node.manufacturer = "Dell Inc.".into();
            node.product = "PowerEdge R640".into();
            node.user_volumes = vec!["data".to_owned()];
        },
        ..machine(name)
    };
    let machines = [
        machine("prod-cp-1"),
        machine("prod-worker-1"),
        orphan(WIPED_ORPHAN),
        orphan(LEFT_ORPHAN),
    ];
    let cluster = ExistingCluster::start_outside(plane, &around.prod, "prod", &machines)
        .await
        .context("the simulated cluster did not start")?;
    let talosconfig = cluster.talosconfig();
    let adopt = format!(
        "ichor adopt --cluster prod --talosconfig {} --yes",
        talosconfig.display()
    );
    alice.run_unseen(&adopt).await?;
    around.give_factory(alice, "prod").await?;
    for name in [WIPED_ORPHAN, LEFT_ORPHAN] {
        let object = format!("talosmachine {}", cluster.fleet.node(name)?.uuid());
        let abandon = format!("kubectl annotate {object} {ABANDON}=true");
        alice.run_unseen(&abandon).await?;
        let delete = format!("kubectl delete {object}");
        alice.run_unseen(&delete).await?;
    }
    alice.wait_until_ready("prod").await?;
    Ok(cluster)
}

/// Returns the number of resets that the machines have got, including rejected ones.
fn resets(cluster: &ExistingCluster) -> usize {
    let nodes = cluster.fleet.nodes().iter();
    nodes.map(|node| node.calls_of("Reset").len()).sum()
}
