//! The fourth part of the demo: alice creates a cluster from nothing. Its machines are found, approved and configured.

use crate::kubernetes;
use crate::person::Person;
use crate::print;
use crate::step::Step;
use crate::surroundings::Surroundings;
use anyhow::{Context, Result, ensure};
use ichor_crds::{BUNDLE_KEY, TalosCluster};
use ichor_ground::ControlPlane;
use ichor_ground::controller::NAMESPACE;
use ichor_simulator::{ClusterSpec, Fleet, FleetSpec, NodeHandle, NodeSpec, Subnet};
use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use std::net::SocketAddr;
use tokio::net::TcpSocket;

/// The host names of the machines. Those with "cp" become control planes.
const HOSTS: [&str; 4] = ["edge-cp-1", "edge-cp-2", "edge-cp-3", "edge-worker-1"];

/// Runs the steps, and fails at the first one with an unexpected result. The machines run until the returned fleet is dropped.
pub(crate) async fn run(
    alice: &Person,
    plane: &ControlPlane,
    around: &Surroundings,
) -> Result<Fleet> {
    let subnet = Subnet::claim()?;
    // The socket refuses connections until the cluster has a Kubernetes API. A cluster whose API answers gets no Bootstrap.
    let socket = TcpSocket::new_v4()?;
    socket.bind(SocketAddr::new(subnet.address(100), 0))?;

    print("\n=== 4. A new cluster ===");
    print("\nalice creates the cluster edge. Ichor creates its keys, and stores them in a Secret.");
    let (endpoint, network) = (socket.local_addr()?, subnet.address(0));
    let create = format!(
        "ichor cluster create edge --talos-version v1.15.0 --endpoint https://{endpoint} --discovery-cidrs {network}/24"
    );
    alice
        .show(Step::new(&create).showing(&[" created"]))
        .await?;
    around.give_factory(alice, "edge").await?;

    print("\nFour machines are booted with Talos, and wait for a configuration. Ichor finds them.");
    let fleet = start(plane, subnet).await;
    let fleet = fleet.context("the simulated machines did not start")?;
    alice
        .show(Step::new("ichor machine discover --cluster edge").showing(&["found  "]))
        .await?;

    print(
        "\nalice approves the first one with the fingerprint on its console, so that no other machine gets the keys.",
    );
    let (first, others) = fleet.nodes().split_first().context("no machine")?;
    alice
        .show(Step::new(&approval(first)?).showing(&["will be installed", "done  "]))
        .await?;
    print(
        "\nShe approves the others in the same way. Ichor installs them, and bootstraps etcd once.",
    );
    for node in others {
        alice.run_unseen(&approval(node)?).await?;
    }
    alice.wait_until_ready("edge").await?;
    alice.run("ichor machine list --cluster edge").await?;

    let nodes = fleet.nodes().iter();
    let bootstraps: usize = nodes.map(|node| node.calls_of("Bootstrap").len()).sum();
    ensure!(
        bootstraps == 1,
        "the machines got {bootstraps} Bootstraps instead of one"
    );
    let ca = fleet.secrets("edge")?.kubernetes_ca()?;
    kubernetes::serve(socket.listen(64)?, &ca, &around.edge)?;
    let kubeconfig = kubernetes::kubeconfig(&ca, endpoint, plane.folder())?;
    fleet.maintain_kubernetes_nodes("edge", &kubeconfig).await?;
    Ok(fleet)
}

/// Starts the machines. They get the keys from the Secret in `plane`.
async fn start(plane: &ControlPlane, subnet: Subnet) -> Result<Fleet> {
    let cluster = ClusterSpec {
        name: "edge".to_owned(),
        bundle: Some(bundle(plane).await?),
        bootstrapped: Some(false),
        ..ClusterSpec::default()
    };
    Fleet::start(FleetSpec {
        clusters: vec![cluster],
        nodes: (1..).zip(HOSTS).map(|it| machine(subnet, it)).collect(),
        ..FleetSpec::default()
    })
    .await
}

/// Returns the secrets that Ichor has created for the cluster.
async fn bundle(plane: &ControlPlane) -> Result<String> {
    let client = plane.client().await?;
    let clusters: Api<TalosCluster> = Api::namespaced(client.clone(), NAMESPACE);
    let secrets: Api<Secret> = Api::namespaced(client, NAMESPACE);
    let cluster = clusters.get("edge").await?;
    let secret = secrets.get(&cluster.spec.secrets_bundle_ref.name).await?;
    let bundle = secret.data.unwrap_or_default().remove(BUNDLE_KEY);
    let bundle = bundle.context("the Secret of the cluster has no bundle")?;
    Ok(String::from_utf8(bundle.0)?)
}

/// Returns a machine in maintenance mode. The order of the UUIDs is that of the host names.
fn machine(subnet: Subnet, (number, host): (u8, &str)) -> NodeSpec {
    NodeSpec {
        name: host.to_owned(),
        address: subnet.address(number),
        talos_version: "v1.15.0".to_owned(),
        manufacturer: "Intel".to_owned(),
        product: "NUC".to_owned(),
        serial: Some(format!("G6JY{number}")),
        uuid: Some(format!("5f0e8400-3c55-4b1d-9a58-2f8c1e1d7a0{number}")),
        ..NodeSpec::default()
    }
}

/// Returns the command that approves a machine.
fn approval(node: &NodeHandle) -> Result<String> {
    let (uuid, host, fingerprint) = (node.uuid(), node.name(), node.fingerprint());
    let flags = if host.contains("cp") {
        "--role controlplane"
    } else {
        "--role worker"
    };
    let disks = node.disks();
    let disk = &disks.first().context("the machine has no disk")?.serial;
    Ok(format!(
        "ichor machine approve {uuid} {flags} --hostname {host} \\\n    --disk {disk} --fingerprint {fingerprint}"
    ))
}
