//! The [`Reader`] trait: what the reconcile of a machine can read over the network. No read changes
//! a machine or an object.

use super::process::Process;
use crate::Parsed;
use crate::cluster::etcd::Etcd;
use crate::config::configuration::Rendered;
use crate::config::links::{Links, Network};
use crate::last_change::Content;
use crate::machines::{
    Comparison, Connection, ControllerLog, DryRun, Evidence, Facts, FirstRender, Leader, Reading,
    Servers, Stored,
};
use crate::talos::calls::ReadFailure;
use crate::talos::controllers::Subnets;
use crate::talos::health::Health;
use crate::talos::volumes::Volumes;
use async_trait::async_trait;
use ichor_crds::{NodeAddress, TalosCluster, TalosMachine, TalosOperation};
use k8s_openapi::jiff::Timestamp;
use std::net::IpAddr;

/// The connection on which a machine was read.
pub type ReadOn<R> = Connection<<R as Reader>::Maintenance, <R as Reader>::Running>;

/// Reads from machines, Secrets and the API server.
#[async_trait]
pub trait Reader: Process {
    /// A cluster with its secrets.
    type Cluster: Send + Sync;
    /// The connection to a machine in maintenance mode.
    type Maintenance: Send + Sync;
    /// The connection to a configured machine.
    type Running: Send + Sync;

    /// Reads the secrets of a cluster.
    async fn open_cluster(&self, name: &str) -> Result<Self::Cluster, Unread>;

    /// Returns the TalosCluster whose secrets were read.
    fn cluster_object(cluster: &Self::Cluster) -> &TalosCluster;

    /// Returns where Ichor's leader runs, if it runs in this cluster.
    fn leader_in(&self, cluster: &Self::Cluster) -> Option<Leader>;

    /// Fails if the process has lost its lease.
    fn require_lease(&self) -> Result<(), Unread>;

    /// Connects to a machine and reads its state. `at` overrides the machine's own address. If the
    /// secrets in `cluster` are outdated, this may replace them.
    async fn visit(
        &self,
        cluster: &mut Self::Cluster,
        machine: &TalosMachine,
        at: Option<NodeAddress>,
    ) -> Result<(Reading, ReadOn<Self>), Unread>;

    /// Looks for a machine that may have moved, and returns its new address with the reading.
    /// `tried` is the address from its last try, which the machine may have kept.
    async fn search(
        &self,
        cluster: &Self::Cluster,
        machine: &TalosMachine,
        tried: Option<NodeAddress>,
    ) -> Option<(NodeAddress, (Reading, ReadOn<Self>))>;

    /// Adds the state of the Kubernetes Node to the health of a machine.
    async fn add_node(
        &self,
        cluster: &Self::Cluster,
        connection: &Self::Running,
        health: &mut Health,
    );

    /// Reads the log of Talos's controllers.
    async fn controller_log(&self, connection: &Self::Running) -> ControllerLog;

    /// Checks from the machine whether its name servers respond.
    async fn name_servers(&self, connection: &Self::Running) -> Servers;

    /// Checks from the machine whether its time servers respond. A query may get lost, so it is
    /// repeated, unless the servers `were_silent` at the last check.
    async fn time_servers(&self, connection: &Self::Running, were_silent: bool) -> Servers;

    /// Compares the links of a machine with those in its configuration.
    async fn links(&self, connection: &Self::Running) -> Result<Option<Links>, Unread>;

    /// Checks whether the subnets in the machine's running configuration select any of its
    /// addresses.
    async fn subnets(&self, connection: &Self::Running, machine: &TalosMachine) -> Subnets;

    /// Reads the declared volumes of a machine.
    async fn volumes(&self, connection: &Self::Running) -> Volumes;

    /// Asks the machine and the other control planes about the members of etcd.
    async fn etcd_members(
        &self,
        cluster: &Self::Cluster,
        connection: &Self::Running,
    ) -> Result<Etcd, Unread>;

    /// Reads when the kubelet has exited since its service was last started, the oldest first.
    async fn kubelet_exits(&self, connection: &Self::Running) -> Result<Vec<Timestamp>, Unread>;

    /// Reads the addresses that a machine has now, including virtual ones.
    async fn addresses(&self, connection: &Self::Running) -> Result<Vec<IpAddr>, Unread>;

    /// Reads the addresses and links from which Talos picks the addresses of the kubelet and of
    /// etcd.
    async fn network(&self, connection: &Self::Running) -> Result<Network, Unread>;

    /// Reads the hash of the configuration for the next boot; `None` if Talos does not return it.
    async fn next_configuration(
        &self,
        connection: &Self::Running,
    ) -> Result<Option<String>, Unread>;

    /// Asks Talos whether it accepts a configuration, and whether that needs a reboot.
    async fn dry_run(
        &self,
        connection: &Self::Running,
        rendered: &Rendered,
    ) -> Result<DryRun, Unread>;

    /// Collects the evidence of whether the cluster already has etcd; `None` if the machine does
    /// not respond.
    async fn evidence(
        &self,
        cluster: &Self::Cluster,
        machine: &TalosMachine,
        connection: &Self::Running,
    ) -> anyhow::Result<Option<Evidence>>;

    /// Returns a text that identifies the state of the objects from which configurations are
    /// rendered. For the Secret of a patch, it uses the version in the status of that patch.
    fn objects_state(&self, cluster: &Self::Cluster) -> String;

    /// Reads the configuration of a machine, and compares it with the rendered one.
    async fn compare(
        &self,
        cluster: &Self::Cluster,
        facts: &Facts,
        connection: &Self::Running,
    ) -> Result<Compared, Unread>;

    /// Returns the hash of the keys in the secrets bundle.
    async fn keys(&self, cluster: &Self::Cluster) -> Result<String, Unread>;

    /// Renders the first configuration of a machine.
    async fn render_first(
        &self,
        cluster: &Self::Cluster,
        facts: &Facts,
    ) -> Result<FirstConfiguration, Unread>;

    /// Registers the schematic of a new machine with its Image Factory, so that the machine can
    /// pull its installer.
    async fn register_schematic(&self, facts: &Facts) -> Result<(), String>;

    /// Renders what the objects declare for a machine whose configuration was not read; `None` if
    /// that fails.
    async fn render_declared(
        &self,
        cluster: &Self::Cluster,
        machine: &TalosMachine,
    ) -> Option<Rendered>;

    /// Returns the names of the patches from which the parts of `change` come; `None` if the
    /// patches cannot be rendered.
    async fn patches_of_change(
        &self,
        cluster: &Self::Cluster,
        machine: &TalosMachine,
        change: &Content,
    ) -> Option<Vec<String>>;

    /// Reads a machine from the API server.
    async fn live_machine(&self, name: &str) -> anyhow::Result<Option<Parsed<TalosMachine>>>;

    /// Reads from the API server the machines that [`Process::concerning_others`] takes from the store.
    async fn live_concerning_others(&self, cluster: &str) -> anyhow::Result<Vec<Stored>>;

    /// Reads a cluster from the API server.
    async fn live_cluster(&self, name: &str) -> anyhow::Result<Option<Parsed<TalosCluster>>>;

    /// Reads the unfinished operations of a cluster from the API server.
    async fn live_operations(&self, cluster: &str) -> anyhow::Result<Vec<TalosOperation>>;

    /// Whether the stores have the patches and storages that the API server has, and Ichor's
    /// namespace is not being deleted.
    async fn are_sources_current(&self, cluster: &str) -> anyhow::Result<bool>;
}

/// Why a read has failed.
#[derive(Debug)]
pub enum Unread {
    /// The API server has failed, or the process is no longer the leader. The reconcile is retried.
    Retry(anyhow::Error),
    /// The machine or its cluster's secrets cannot be read. The reconcile continues, and reports
    /// this failure.
    Failed(ReadFailure),
}

impl Unread {
    /// Returns the failure that belongs into the facts, or the error that ends the reconcile.
    pub(super) fn into_fact(self) -> anyhow::Result<ReadFailure> {
        match self {
            Self::Failed(failure) => Ok(failure),
            Self::Retry(error) => Err(error),
        }
    }
}

/// The result of a comparison.
#[derive(Debug)]
pub struct Compared {
    /// How the running configuration differs from the rendered one.
    pub comparison: Comparison,
    /// Like [`Reader::objects_state`], but with the versions of the Secrets that the render has
    /// read. `None` if it has read no Secret.
    pub objects: Option<String>,
}

/// The first configuration of a machine.
#[derive(Debug)]
pub struct FirstConfiguration {
    /// Hash of the keys in the secrets bundle.
    pub keys: String,
    /// The configuration, or the reason why it cannot be rendered.
    pub rendered: FirstRender,
}
