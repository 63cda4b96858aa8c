//! A fleet of machines and their shared state: etcd of each cluster, and the CA keys that trustd uses.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, Weak};

use anyhow::{Context, Result};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use crate::config::{self, Loaded, MachineConfig};
use crate::data::EtcdData;
use crate::etcd::Etcd;
use crate::kube::{KubernetesApi, maintain_nodes};
use crate::lock;
use crate::node::{Machine, Node, NodeHandle, Vip, WeakNode};
use crate::pki::{Authority, Bundle};
use crate::spec::{ClusterSpec, FleetSpec, NodeSpec, Role, StartMode, Timings};

/// The port of the Talos API.
pub const PORT: u16 = 50_000;

/// State that all machines of a fleet share.
pub struct Shared {
    /// Stops everything when it is cancelled.
    pub root: CancellationToken,
    /// Durations of operations.
    pub timings: Timings,
    /// Makes the kubelets report at once.
    pub kubelets: Arc<Notify>,
    /// The Kubernetes API of each cluster that has one, by the ID of the cluster.
    pub(crate) kubernetes: Mutex<HashMap<String, KubernetesApi>>,
    /// The endpoint of each cluster that has a VIP, by the ID of the cluster.
    pub(crate) vips: Mutex<HashMap<String, Arc<Vip>>>,
    /// The data that tests have set, by the ID of the cluster.
    pub(crate) data: Mutex<HashMap<String, Arc<dyn EtcdData>>>,
    /// The etcd of each cluster by its ID, and those that a Bootstrap has replaced.
    pub(crate) etcd: Mutex<HashMap<String, Etcd>>,
    nodes: Mutex<Vec<WeakNode>>,
    /// The secrets of the clusters that were bootstrapped before the fleet started.
    bundles: Vec<Bundle>,
    /// The first Kubernetes CA of each cluster, by its ID.
    kubernetes_cas: HashMap<String, Authority>,
}

impl Shared {
    /// Returns all existing machines.
    pub(crate) fn nodes(&self) -> Vec<Arc<Node>> {
        lock(&self.nodes).iter().filter_map(Weak::upgrade).collect()
    }

    /// Returns the machine at an address.
    pub(crate) fn at(&self, address: IpAddr) -> Option<Arc<Node>> {
        self.nodes()
            .into_iter()
            .find(|node| node.read(|state| state.address == address))
    }

    /// Returns the CA that signs a node's server certificate: the node's own, or that of a control plane through trustd.
    ///
    /// If the fleet has no control plane of a bootstrapped cluster, its bundle is used, as if the control planes were elsewhere.
    pub(crate) fn signer_for(&self, config: &MachineConfig) -> Option<Authority> {
        let ca = config.ca.as_ref()?;
        if !ca.key.is_empty() {
            return Some(ca.clone());
        }
        let mut known = false;
        for node in self.nodes() {
            let found = node.read(|state| {
                let other = state.config.as_ref()?.ca.clone()?;
                (other.certificate == ca.certificate && !other.key.is_empty())
                    .then_some((other, state.serving && state.runtime))
            });
            match found {
                Some((authority, true)) => return Some(authority),
                Some((_, false)) => known = true,
                None => {}
            }
        }
        if known {
            return None;
        }
        let authorities = self.bundles.iter().filter_map(|bundle| bundle.os_ca().ok());
        authorities
            .into_iter()
            .find(|authority| authority.certificate == ca.certificate)
    }

    /// Returns the CAs of the clients that a node accepts. A worker gets them from trustd, with its certificate (`controllers/secrets/api.go`).
    pub(crate) fn accepted_by(&self, config: &MachineConfig) -> Vec<String> {
        let is_worker = config.ca.as_ref().is_some_and(|it| it.key.is_empty());
        let of_trustd = |node: Arc<Node>| {
            node.read(|state| {
                let other = state
                    .config
                    .as_ref()
                    .filter(|_| state.serving && state.runtime)?;
                let signs = other.ca.as_ref().is_some_and(|it| {
                    !it.key.is_empty() && config.accepted_cas.contains(&it.certificate)
                });
                signs.then(|| other.accepted_cas.clone())
            })
        };
        let learned = is_worker.then(|| self.nodes().into_iter().find_map(of_trustd));
        learned
            .flatten()
            .unwrap_or_else(|| config.accepted_cas.clone())
    }

    /// Returns the CA with which a control plane issues certificates for Kubernetes; `None` unless its cluster is one of the fleet.
    pub(crate) fn kubernetes_ca(&self, config: &MachineConfig) -> Option<Authority> {
        let first = self.kubernetes_cas.get(&config.cluster_id)?;
        Some(config.kubernetes_ca.as_ref().unwrap_or(first).clone())
    }

    /// Returns whether the Kubernetes API of a cluster can run: its etcd has members, or its control planes are elsewhere.
    pub(crate) fn is_bootstrapped(&self, cluster: &str) -> bool {
        let etcd = lock(&self.etcd)
            .get(cluster)
            .is_some_and(|etcd| !etcd.members().is_empty());
        let is_control_plane = |node: &Arc<Node>| {
            node.read(|state| {
                let config = state.config.as_ref();
                state.is_control_plane() && config.is_some_and(|it| it.cluster_id == cluster)
            })
        };
        etcd || !self.nodes().iter().any(is_control_plane)
    }
}

impl Node {
    /// Reads or changes the etcd of the machine's cluster.
    pub(crate) fn with_etcd<T>(&self, act: impl FnOnce(&mut Etcd) -> T) -> T {
        let key = self.read(|state| {
            state
                .former_etcd
                .clone()
                .unwrap_or_else(|| state.cluster_id())
        });
        act(lock(&self.shared.etcd).entry(key).or_default())
    }
}

struct Cluster {
    spec: ClusterSpec,
    bundle: Bundle,
}

/// A running fleet. Dropping it stops every listener, connection and sequence.
pub struct Fleet {
    shared: Arc<Shared>,
    nodes: Vec<NodeHandle>,
    clusters: Vec<Cluster>,
    port: u16,
}

impl Fleet {
    /// Starts a fleet. When this returns, every machine that starts with an API answers.
    pub async fn start(spec: FleetSpec) -> Result<Self> {
        let clusters = spec
            .clusters
            .into_iter()
            .map(Cluster::new)
            .collect::<Result<Vec<_>>>()?;
        let shared = Arc::new(Shared {
            root: CancellationToken::new(),
            timings: spec.timings,
            kubelets: Arc::default(),
            kubernetes: Mutex::default(),
            vips: Mutex::default(),
            data: Mutex::default(),
            etcd: Mutex::default(),
            nodes: Mutex::default(),
            kubernetes_cas: clusters
                .iter()
                .map(|it| &it.bundle)
                .filter_map(|it| Some((it.cluster_id().to_owned(), it.kubernetes_ca().ok()?)))
                .collect(),
            bundles: clusters
                .iter()
                .filter(|cluster| cluster.spec.bootstrapped.unwrap_or(true))
                .map(|cluster| cluster.bundle.clone())
                .collect(),
        });
        let mut fleet = Self {
            shared,
            nodes: Vec::new(),
            clusters,
            port: spec.port.unwrap_or(PORT),
        };
        // Control planes start first, because they sign the workers' certificates.
        let (first, later): (Vec<_>, Vec<_>) = spec
            .nodes
            .into_iter()
            .partition(|node| node.role == Role::ControlPlane);
        for node in first.into_iter().chain(later) {
            fleet.add(node).await?;
        }
        for cluster in &fleet.clusters {
            if let Some(file) = &cluster.spec.kubeconfig {
                maintain_nodes(&fleet.shared, file, &cluster.bundle).await?;
            }
        }
        Ok(fleet)
    }

    /// Adds a machine to a running fleet.
    pub async fn add(&mut self, spec: NodeSpec) -> Result<NodeHandle> {
        anyhow::ensure!(
            self.nodes.iter().all(|node| node.name() != spec.name),
            "two nodes are named {:?}",
            spec.name
        );
        let configured = spec.mode == StartMode::Configured;
        let node = Node::new(Machine::new(spec, self.port)?, Arc::clone(&self.shared));
        if configured {
            self.configure(&node)?;
        }
        lock(&self.shared.nodes).push(Arc::downgrade(&node));
        node.enter_initial_state()
            .await
            .with_context(|| format!("starting node {:?}", node.machine.name))?;
        let handle = NodeHandle { node };
        self.nodes.push(handle.clone());
        Ok(handle)
    }

    fn configure(&self, node: &Arc<Node>) -> Result<()> {
        let spec = &node.machine.spec;
        let name = spec
            .cluster
            .as_deref()
            .with_context(|| format!("node {:?} is configured but names no cluster", spec.name))?;
        let text = match &spec.config {
            Some(text) => text.clone(),
            None => self.machine_config(name, &node.machine.hostname, spec.role)?,
        };
        let Loaded::Complete(config) =
            config::load(text.as_bytes(), node.minor_version(), false, false)
                .map_err(anyhow::Error::msg)?
        else {
            anyhow::bail!("the generated configuration has no v1alpha1 document");
        };
        node.change(|state| {
            state.save(Some((*config).clone()));
            state.config = Some(*config);
        });
        let bootstrapped = self.cluster(name)?.spec.bootstrapped.unwrap_or(true);
        if spec.role == Role::ControlPlane && bootstrapped {
            let id = node.with_etcd(|etcd| {
                let id = etcd.join(&spec.name, &node.machine.hostname, spec.address)?;
                etcd.start(id, &node.machine.hostname);
                etcd.promote(id);
                Some(id)
            });
            node.change(|state| {
                state.member = id;
                state.etcd_running = true;
            });
        }
        Ok(())
    }

    /// Returns the machine with this name.
    pub fn node(&self, name: &str) -> Result<NodeHandle> {
        let node = self.nodes.iter().find(|node| node.name() == name);
        node.cloned()
            .with_context(|| format!("the fleet has no node {name:?}"))
    }

    /// Returns all machines.
    pub fn nodes(&self) -> &[NodeHandle] {
        &self.nodes
    }

    /// Returns the secrets of a cluster.
    pub fn secrets(&self, cluster: &str) -> Result<&Bundle> {
        Ok(&self.cluster(cluster)?.bundle)
    }

    /// Returns the secrets of a cluster in the format of `talosctl gen secrets`.
    pub fn bundle(&self, cluster: &str) -> Result<String> {
        self.secrets(cluster)?.yaml()
    }

    /// Returns a talosconfig with an `os:admin` certificate and the cluster's control planes as endpoints.
    pub fn admin_talosconfig(&self, cluster: &str) -> Result<String> {
        let members = self.nodes.iter().map(|node| &node.node.machine.spec);
        let endpoints: Vec<String> = members
            .filter(|spec| {
                spec.cluster.as_deref() == Some(cluster) && spec.role == Role::ControlPlane
            })
            .map(|spec| spec.address.to_string())
            .collect();
        self.secrets(cluster)?
            .admin_talosconfig(cluster, &endpoints)
    }

    /// Returns a machine configuration of a cluster for a node in maintenance mode.
    pub fn machine_config(&self, cluster: &str, hostname: &str, role: Role) -> Result<String> {
        let cluster = self.cluster(cluster)?;
        let endpoint = cluster
            .spec
            .endpoint
            .as_deref()
            .unwrap_or("https://127.0.0.1:6443");
        config::generate(
            &cluster.bundle,
            &cluster.spec.name,
            endpoint,
            hostname,
            role,
        )
    }

    /// Starts to maintain the Kubernetes Nodes of a cluster's machines, if the control plane was started after the fleet.
    pub async fn maintain_kubernetes_nodes(&self, cluster: &str, kubeconfig: &str) -> Result<()> {
        maintain_nodes(&self.shared, kubeconfig, self.secrets(cluster)?).await
    }

    /// Makes the endpoint of a cluster a VIP. While its holder has a ready API server, `address` leads to the Kubernetes API at `server`.
    pub async fn serve_vip(
        &self,
        cluster: &str,
        address: SocketAddr,
        server: SocketAddr,
    ) -> Result<()> {
        let id = self.secrets(cluster)?.cluster_id().to_owned();
        let vip = Vip::serve(&self.shared, address, server).await?;
        lock(&self.shared.vips).insert(id, vip);
        Ok(())
    }

    /// Returns the etcd members of a cluster in the order in which they joined.
    pub fn etcd_members(&self, cluster: &str) -> Result<Vec<crate::etcd::Member>> {
        let id = self.cluster(cluster)?.bundle.cluster_id().to_owned();
        Ok(lock(&self.shared.etcd)
            .get(&id)
            .map_or_default(|etcd| etcd.members().to_vec()))
    }

    /// Returns how often the etcd of a cluster has lost its quorum.
    pub fn etcd_outages(&self, cluster: &str) -> Result<u32> {
        let id = self.secrets(cluster)?.cluster_id();
        Ok(lock(&self.shared.etcd)
            .get(id)
            .map_or(0, |etcd| etcd.outages))
    }

    /// Sets the source of a cluster's snapshots, which also receives its recoveries.
    pub fn set_etcd_data(&self, cluster: &str, data: impl EtcdData + 'static) -> Result<()> {
        let id = self.secrets(cluster)?.cluster_id().to_owned();
        lock(&self.shared.data).insert(id, Arc::new(data));
        Ok(())
    }

    /// Lets all control planes of a cluster lose their etcd data at once. Those with power boot again and wait for a Bootstrap.
    pub fn destroy_etcd(&self, cluster: &str) -> Result<()> {
        let id = self.secrets(cluster)?.cluster_id();
        for handle in &self.nodes {
            if handle
                .node
                .read(|state| state.is_control_plane() && state.cluster_id() == id)
            {
                handle.lose_etcd_data();
            }
        }
        Ok(())
    }

    fn cluster(&self, name: &str) -> Result<&Cluster> {
        let cluster = self
            .clusters
            .iter()
            .find(|cluster| cluster.spec.name == name);
        cluster.with_context(|| format!("the fleet has no cluster {name:?}"))
    }
}

impl Drop for Fleet {
    fn drop(&mut self) {
        self.shared.root.cancel();
    }
}

impl Cluster {
    fn new(spec: ClusterSpec) -> Result<Self> {
        let bundle = match (&spec.bundle, &spec.bundle_file) {
            (Some(text), _) => Bundle::parse(text)?,
            (None, Some(file)) => Bundle::parse(
                &std::fs::read_to_string(file).with_context(|| format!("reading bundle {file}"))?,
            )?,
            (None, None) if spec.p384 => Bundle::with_os_ca(crate::pki::Algorithm::P384)?,
            (None, None) => Bundle::generate()?,
        };
        Ok(Self { spec, bundle })
    }
}
