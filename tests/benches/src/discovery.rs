//! Measures how long discovery takes: in a large network that drops every packet, and with many machines in maintenance mode.

use crate::figures::number;
use crate::live::secret;
use crate::report::{Table, thousands};
use crate::scale::create;
use crate::slow::allow_files;
use anyhow::{Result, bail};
use ichor_crds::{BUNDLE_KEY, TalosCluster, TalosMachine, YES};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::wait::within;
use ichor_ground::{World, eventually};
use ichor_simulator::pki::Bundle;
use ichor_simulator::{Fleet, FleetSpec, NodeSpec, PORT, Subnet};
use kube::api::ListParams;
use kube::{Api, ResourceExt};
use serde_json::{Value, json};
use std::net::IpAddr;
use std::time::{Duration, Instant};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::time::timeout;

/// The annotation that requests a discovery. Ichor removes it at the end.
const DISCOVER_NOW: &str = "ichor.maesh.dev/discover-now";
/// The network that drops every packet. No simulated machine has such an address.
const SILENT: &str = "127.9.0.0/16";
/// Number of /24 networks with machines. They belong to two clusters.
const NETWORKS: usize = 8;
/// Number of machines in each of these networks.
const EACH: u8 = 250;
const MACHINES: usize = NETWORKS * EACH as usize;
/// Number of files that this process may open. Each machine needs one, and another one while it is read.
const OPEN_FILES: u64 = 6_000;

/// The results.
pub struct Discovered {
    /// Time for the network that drops every packet.
    silent: Duration,
    /// Time for the networks with machines.
    machines: Duration,
    /// Number of machines that have a TalosMachine then.
    registered: usize,
}

/// Listens at an IPv4 address of this machine, or at all of them if it is unspecified, and accepts no connections. When the backlog is full,
/// Linux drops the packets of further clients.
pub async fn drop_packets(address: IpAddr) -> Result<TcpListener> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind((address, PORT).into())?;
    let listener = socket.listen(1)?;
    for _ in 0..10 {
        // Linux connects to itself if the address is unspecified.
        let connecting = TcpStream::connect((address, PORT));
        match timeout(Duration::from_secs(2), connecting).await {
            Ok(connected) => drop(connected?),
            Err(_) => return Ok(listener),
        }
    }
    bail!("this system accepts connections although the backlog of the listener is full")
}

/// Measures both. `silence` is the result of [`drop_packets`].
pub async fn measure(world: &World, silence: TcpListener) -> Result<Discovered> {
    eventually("the controller to lead", async || {
        Ok(world.controller.leads().await?.then_some(()))
    })
    .await?;
    let silent = discover(world, &[("silent", &[SILENT.to_owned()])]).await?;
    drop(silence);
    let (_fleet, networks) = machines().await?;
    let (one, other) = networks.split_at(NETWORKS / 2);
    let machines = discover(world, &[("one", one), ("other", other)]).await?;
    let api: Api<TalosMachine> = Api::namespaced(world.plane.client().await?, NAMESPACE);
    let registered = api.list_metadata(&ListParams::default()).await?;
    Ok(Discovered {
        silent,
        machines,
        registered: registered.items.len(),
    })
}

/// Starts machines in maintenance mode. Returns them with their networks.
async fn machines() -> Result<(Fleet, Vec<String>)> {
    allow_files(OPEN_FILES)?;
    let (mut nodes, mut networks) = (Vec::new(), Vec::new());
    for _ in 0..NETWORKS {
        let subnet = Subnet::claim()?;
        networks.push(format!("{}/24", subnet.address(0)));
        for host in 1..=EACH {
            let (name, address) = (format!("new-{}", nodes.len()), subnet.address(host));
            nodes.push(NodeSpec::maintenance(&name, &address.to_string())?);
        }
    }
    let fleet = Fleet::start(FleetSpec {
        nodes,
        ..FleetSpec::default()
    });
    Ok((fleet.await?, networks))
}

/// Creates clusters with these names and networks. Returns the time until their discovery has ended.
async fn discover(world: &World, clusters: &[(&str, &[String])]) -> Result<Duration> {
    for (name, _) in clusters {
        let secret = secret(name, BUNDLE_KEY, &Bundle::generate()?.yaml()?);
        world.plane.kubectl().apply(&secret.to_string()).await?;
    }
    let api: Api<TalosCluster> = Api::namespaced(world.plane.client().await?, NAMESPACE);
    let begin = Instant::now();
    let objects = clusters.iter();
    create(
        &api,
        objects.map(|(name, networks)| cluster(name, networks)),
    )
    .await?;
    within(
        Duration::from_mins(10),
        "the discovery to end",
        async || {
            let clusters = api.list_metadata(&ListParams::default()).await?;
            let mut clusters = clusters.iter();
            let is_running = clusters.any(|it| it.annotations().contains_key(DISCOVER_NOW));
            Ok((!is_running).then_some(()))
        },
    )
    .await?;
    Ok(begin.elapsed())
}

fn cluster(name: &str, networks: &[String]) -> Value {
    json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosCluster",
        "metadata": {"name": name, "namespace": NAMESPACE, "annotations": {DISCOVER_NOW: YES}},
        "spec": {
            // Nothing listens there.
            "endpoint": "https://127.8.0.1:6443", "talosVersion": "v1.14.0", "kubernetesVersion": "v1.37.2",
            "secretsBundleRef": {"name": name}, "kubernetesAccess": "bundle",
            // No other round begins during the measurement.
            "discovery": {"cidrs": networks, "interval": "24h"},
        },
    })
}

/// Returns the table of the report.
pub fn table(discovered: &Discovered) -> Table {
    let seconds = |time: Duration| format!("{:.0}", time.as_secs_f64());
    let (silent, machines) = (seconds(discovered.silent), seconds(discovered.machines));
    let [all, registered] = [MACHINES, discovered.registered].map(|it| thousands(number(it)));
    Table {
        title: "Discovery of machines".to_owned(),
        summary: format!(
            "Discovery takes {silent} s in a /16 network that drops every packet, and registers {registered} of {all} machines in {machines} s."
        ),
        head: vec!["network", "machines", "registered", "time, s"],
        rows: vec![
            vec![SILENT.to_owned(), "0".to_owned(), "0".to_owned(), silent],
            vec![format!("{NETWORKS} × /24"), all, registered, machines],
        ],
    }
}
