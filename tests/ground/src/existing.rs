//! A simulated cluster that runs without Ichor. Talos's own generator has made its configurations [let-talos-judge].

use crate::etcd::GeneratedSnapshot;
use crate::leftovers::{self, Objects};
use crate::{ControlPlane, oracle, recorded};
use anyhow::{Context as _, Result};
use ichor_machineconfig::{Allowed, Config, Patch};
use ichor_simulator::pki::{Algorithm, Authority, Bundle};
use ichor_simulator::{
    ClusterSpec, Fleet, FleetSpec, ImageSpec, NodeSpec, Role, StartMode, Subnet, Timings,
};
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use tempfile::TempDir;

/// Number of machines in one subnet.
const SUBNET: u8 = 200;

/// An address in the certificate of every control plane, at which none listens. Clusters differ in their port.
const VIP: IpAddr = IpAddr::V4(Ipv4Addr::new(127, 96, 0, 1));

/// A machine of such a cluster.
#[derive(Clone, Debug)]
pub struct ExistingMachine {
    /// Its host name. It is a control plane if that contains "cp".
    pub name: String,
    /// The release of talosctl that has generated its configuration, such as `v1.7`.
    pub contract: &'static str,
    /// The version of Talos that it runs.
    pub talos: &'static str,
    /// The patches of its configuration. `ADDRESS` in them stands for its address.
    pub patches: Vec<String>,
    /// The image that it runs. Its configuration names the stock installer.
    pub image: ImageSpec,
    /// Changes the specification of its node before it starts.
    pub adjust: fn(&mut NodeSpec),
    /// The key of its Talos CA, if that is not the default of its Talos.
    pub os_ca: Option<Algorithm>,
}

impl ExistingMachine {
    /// Returns a machine whose host name is set in the form of its contract.
    pub fn new(name: &str, contract: &'static str, talos: &'static str, patches: &[&str]) -> Self {
        let hostname = if ["v1.12", "v1.13", "v1.14", "v1.15"].contains(&contract) {
            format!("{{apiVersion: v1alpha1, kind: HostnameConfig, auto: 'off', hostname: {name}}}")
        } else {
            format!("machine: {{network: {{hostname: {name}}}}}")
        };
        let patches = patches.iter().map(|it| (*it).to_owned());
        Self {
            name: name.to_owned(),
            contract,
            talos,
            patches: std::iter::once(hostname).chain(patches).collect(),
            image: ImageSpec::default(),
            adjust: |_| {},
            os_ca: None,
        }
    }
}

/// The running cluster. Unless it is behind a VIP, its Kubernetes API is the control plane in which Ichor runs.
pub struct ExistingCluster {
    /// Its name.
    pub name: String,
    /// The nodes.
    pub fleet: Fleet,
    /// A free address for another machine.
    pub spare: IpAddr,
    folder: TempDir,
    _objects: Objects,
}

/// Where the configurations of the machines come from.
#[derive(Clone, Copy)]
enum Source {
    Oracle,
    Recording,
}

/// What surrounds the machines.
struct Setup<'a> {
    source: Source,
    /// Where Ichor runs.
    plane: &'a ControlPlane,
    /// Where the machines register their Nodes.
    kubernetes: &'a ControlPlane,
    endpoint: String,
    timings: Timings,
}

impl<'a> Setup<'a> {
    /// Describes a cluster in which Ichor runs.
    fn inside(source: Source, plane: &'a ControlPlane) -> Self {
        Self {
            source,
            plane,
            kubernetes: plane,
            endpoint: plane.url().to_owned(),
            // The machines have known each other for long.
            timings: Timings {
                discovery: 0,
                heartbeat: Timings::real().heartbeat,
                ..Timings::default()
            },
        }
    }
}

impl ExistingCluster {
    /// Starts the machines, and writes a talosconfig.
    pub async fn start(
        plane: &ControlPlane,
        name: &str,
        machines: &[ExistingMachine],
    ) -> Result<Self> {
        Self::start_from(Setup::inside(Source::Oracle, plane), name, machines).await
    }

    /// Does the same without the oracle, with configurations that Talos has generated earlier. They exist for the contracts from v1.9.
    pub async fn start_recorded(
        plane: &ControlPlane,
        name: &str,
        machines: &[ExistingMachine],
    ) -> Result<Self> {
        Self::start_from(Setup::inside(Source::Recording, plane), name, machines).await
    }

    /// Does the same for a cluster that Ichor manages from outside. Its machines register their Nodes in `kubernetes`.
    pub async fn start_outside(
        plane: &ControlPlane,
        kubernetes: &ControlPlane,
        name: &str,
        machines: &[ExistingMachine],
    ) -> Result<Self> {
        let setup = Setup {
            plane,
            ..Setup::inside(Source::Recording, kubernetes)
        };
        Self::start_from(setup, name, machines).await
    }

    /// Does the same with kubelets that send a heartbeat every second, for steps that wait for one.
    pub async fn start_beating(
        plane: &ControlPlane,
        name: &str,
        machines: &[ExistingMachine],
    ) -> Result<Self> {
        let mut setup = Setup::inside(Source::Recording, plane);
        setup.timings.heartbeat = 1000;
        Self::start_from(setup, name, machines).await
    }

    /// Starts a cluster that Ichor manages from outside. Its endpoint is a VIP of all control planes, which hold the data of the real etcd of
    /// `kubernetes`. No other test may use that control plane.
    pub async fn start_behind_vip(
        (plane, kubernetes): (&ControlPlane, &ControlPlane),
        name: &str,
        machines: &[ExistingMachine],
        timings: Timings,
    ) -> Result<Self> {
        let server: SocketAddr = kubernetes.url().trim_start_matches("https://").parse()?;
        let vip = SocketAddr::new(VIP, server.port());
        let mut machines = machines.to_vec();
        for machine in machines.iter_mut().filter(|it| it.name.contains("cp")) {
            machine.patches.extend([
                format!(
                    "cluster: {{controlPlane: {{localAPIServerPort: {}}}}}",
                    vip.port()
                ),
                format!("{{apiVersion: v1alpha1, kind: Layer2VIPConfig, name: {VIP}, link: eth0}}"),
            ]);
        }
        let setup = Setup {
            kubernetes,
            endpoint: format!("https://{vip}"),
            timings,
            ..Setup::inside(Source::Recording, plane)
        };
        let cluster = Self::start_from(setup, name, &machines).await?;
        cluster.fleet.set_etcd_data(name, kubernetes.etcd())?;
        cluster.fleet.serve_vip(name, vip, server).await?;
        Ok(cluster)
    }

    async fn start_from(
        setup: Setup<'_>,
        name: &str,
        machines: &[ExistingMachine],
    ) -> Result<Self> {
        let Setup {
            source,
            plane,
            kubernetes,
            endpoint,
            timings,
        } = setup;
        if let Err(error) = leftovers::delete_ended(plane).await {
            // They only slow down this test.
            eprintln!("objects of ended clusters are left: {error:#}");
        }
        let (now, folder) = (time::OffsetDateTime::now_utc(), TempDir::new()?);
        let (since, until) = (now - time::Duration::DAY, now + time::Duration::days(3650));
        let algorithm = if let Some(chosen) = machines.iter().find_map(|it| it.os_ca) {
            chosen
        } else if machines.iter().all(|it| it.talos.starts_with("v1.15")) {
            Algorithm::P384
        } else {
            Algorithm::Ed25519
        };
        let os_ca = Authority::valid(algorithm, Some("talos"), since, until)?;
        let kubernetes_ca = Authority {
            certificate: kubernetes.ca.certificate.clone(),
            key: kubernetes.ca.key.clone(),
        };
        let bundle = Bundle::around(&os_ca, &kubernetes_ca)?.yaml()?;
        let secrets = folder.path().join("secrets.yaml");
        std::fs::write(&secrets, &bundle)?;
        let (mut nodes, mut generated) = (Vec::new(), HashMap::new());
        for machines in machines.chunks(SUBNET.into()) {
            let subnet = Subnet::claim()?;
            for (number, machine) in (1..=SUBNET).zip(machines) {
                let role = if machine.name.contains("cp") {
                    "controlplane"
                } else {
                    "worker"
                };
                let key = (machine.contract, role);
                if let Entry::Vacant(entry) = generated.entry(key) {
                    let text = match source {
                        Source::Oracle => generate(&secrets, name, &endpoint, key).await?,
                        Source::Recording => recorded::config(&bundle, name, &endpoint, key)?,
                    };
                    entry.insert(Config::parse(&text)?);
                }
                let config = generated.get(&key).context("a configuration")?;
                nodes.push(node(name, machine, subnet.address(number), config)?);
            }
        }
        let fleet = Fleet::start(FleetSpec {
            clusters: vec![ClusterSpec {
                name: name.to_owned(),
                bundle: Some(bundle),
                endpoint: Some(endpoint),
                kubeconfig: Some(kubernetes.admin_kubeconfig().display().to_string()),
                ..ClusterSpec::default()
            }],
            nodes,
            timings,
            ..FleetSpec::default()
        })
        .await?;
        fleet.set_etcd_data(name, GeneratedSnapshot::new(fleet.secrets(name)?)?)?;
        let cluster = Self {
            name: name.to_owned(),
            fleet,
            spare: Subnet::claim()?.address(1),
            folder,
            _objects: Objects::new(plane, name),
        };
        let talosconfig = cluster.fleet.admin_talosconfig(name)?;
        std::fs::write(cluster.talosconfig(), talosconfig)?;
        Ok(cluster)
    }

    /// Returns the file with the talosconfig of an administrator.
    pub fn talosconfig(&self) -> PathBuf {
        self.folder().join("talosconfig")
    }

    /// Returns a folder that is deleted with the cluster. It has the file `secrets.yaml`.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }
}

async fn generate(
    secrets: &Path,
    cluster: &str,
    endpoint: &str,
    (contract, role): (&str, &str),
) -> Result<String> {
    let out = secrets.with_file_name("generated.yaml");
    let flags = [
        "gen-config".to_owned(),
        format!("--secrets={}", secrets.display()),
        format!("--cluster={cluster}"),
        format!("--endpoint={endpoint}"),
        format!("--role={role}"),
        format!("--contract={contract}"),
        format!("--install-image=ghcr.io/siderolabs/installer:{contract}.0"),
        // No release of Kubernetes runs on both Talos 1.9 and 1.15.
        format!(
            "--kubernetes-version=1.{}.3",
            if contract == "v1.15" { 33 } else { 32 }
        ),
        format!("--out={}", out.display()),
    ];
    let (ok, reply) = oracle::run(&flags.each_ref().map(String::as_str)).await?;
    anyhow::ensure!(ok, "{reply}");
    Ok(std::fs::read_to_string(out)?)
}

fn node(
    cluster: &str,
    machine: &ExistingMachine,
    address: IpAddr,
    generated: &Config,
) -> Result<NodeSpec> {
    let mut config = generated.clone();
    for patch in &machine.patches {
        let patch = patch.replace("ADDRESS", &address.to_string());
        config = Patch::parse_allowing(&patch, &Allowed::all())?.apply(&config)?;
    }
    let mut node = NodeSpec {
        name: machine.name.clone(),
        address,
        mode: StartMode::Configured,
        role: if machine.name.contains("cp") {
            Role::ControlPlane
        } else {
            Role::Worker
        },
        cluster: Some(cluster.to_owned()),
        config: Some(config.to_yaml()),
        talos_version: machine.talos.to_owned(),
        image: machine.image.clone(),
        ..NodeSpec::default()
    };
    (machine.adjust)(&mut node);
    Ok(node)
}
