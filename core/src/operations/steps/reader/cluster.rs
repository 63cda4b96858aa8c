//! What steps read through the controller: their machine, its cluster, and Ichor's own objects.

use super::machine::{Connection, Contact};
use super::rotation::{Keychain, LastSnapshot, Pods};
use crate::cilium::{BeforeHelm, Found, HelmRun};
use crate::cluster::etcd::Etcd;
use crate::cluster::volumes::objects::LonghornNode;
use crate::cluster::volumes::{Impact, Wipe};
use crate::cluster::workloads::Rollout;
use crate::common::version::Minor;
use crate::operations::steps::error::StepError;
use crate::operations::steps::task::Task;
use crate::talos::presence::Presence;
use async_trait::async_trait;
use ichor_crds::{CaRotation, NodeAddress};
use k8s_openapi::jiff::Timestamp;
use std::time::Duration;

/// Reads the machine of a task, and its cluster.
#[async_trait]
pub trait ClusterReader<F>: Sync {
    /// Dials the machine. A failure has the cause `Maintenance` only if this very machine is in maintenance mode [match-whole-identity].
    async fn connect(&self, task: &Task)
    -> Result<Contact<Box<dyn Connection<F> + '_>>, StepError>;

    /// Returns for how long a machine that was just found silent has not answered.
    fn silent_for(&self, task: &Task) -> Duration;

    /// Checks what answers at the address of the machine.
    async fn sighting(&self, task: &Task) -> Result<Sighting, StepError>;

    /// Returns another address in the spec of the machine at which it is in maintenance mode [follow-moved-machines].
    async fn moved(&self, task: &Task) -> Option<NodeAddress>;

    /// Looks for signs of a machine that a person says is gone.
    async fn absence(&self, task: &Task) -> Result<Absence, StepError>;

    /// Reads the members of etcd as the other control planes see them; none for a worker.
    async fn etcd_without(&self, task: &Task) -> Result<Etcd, StepError>;

    /// Whether another control plane shows that this member has left etcd.
    async fn is_member_known_gone(&self, task: &Task, member: &str) -> bool;

    /// Waits unless the endpoint and the API servers of the other control planes work [ask-the-api-server].
    async fn require_api_servers(&self, task: &Task) -> Result<(), StepError>;

    /// Whether the objects still ask for the configuration that is staged on the machine [read-live-before-acting].
    async fn is_staged_wanted(&self, task: &Task) -> Result<bool, StepError>;

    /// Determines what a wipe does to the data of the cluster; `None` if Kubernetes does not say.
    async fn impact(&self, wipe: &Wipe) -> Option<Impact>;

    /// Reads a node of Longhorn.
    async fn longhorn_node(&self, name: &str) -> Result<Option<LonghornNode>, StepError>;

    /// Lists the APIs that are in use, and that this release of Kubernetes removes.
    async fn removed_apis(&self, release: Minor) -> Result<Vec<String>, StepError>;

    /// Reads the workloads for which the operation with this ID waits, with their Pods.
    async fn rollouts(&self, operation: &str) -> Result<Vec<Rollout>, StepError>;

    /// Reads what decides whether Helm may run.
    async fn before_helm(&self) -> Result<BeforeHelm, StepError>;

    /// Reads the Job with this name, which runs Helm.
    async fn helm_run(&self, name: &str) -> Result<HelmRun, StepError>;

    /// Reads the DaemonSets of the pod network, and the Nodes.
    async fn pod_network(&self) -> Result<Found, StepError>;

    /// Reads the cluster from the API server, with its CAs and the new ones of a rotation.
    async fn keychain(&self, rotation: &CaRotation)
    -> Result<Box<dyn Keychain<F> + '_>, StepError>;

    /// Reads which CA new Pods get, and the workloads of the network.
    async fn pods(&self, certificate: &str, restarted_at: Timestamp) -> Result<Pods, StepError>;

    /// Looks for a snapshot of the cluster that was begun since this time.
    fn snapshot_since(&self, since: Timestamp) -> LastSnapshot;
}

/// What answers at the address of a machine.
#[derive(Clone, Debug)]
pub struct Sighting {
    /// What answers.
    pub presence: Presence,
    /// For how long the machine has not answered.
    pub silent_for: Duration,
}

/// The signs of a machine that a person says is gone.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Absence {
    /// A known address at which the machine, or something that does not show what it is, answers.
    pub answers_at: Option<String>,
    /// The name of its Kubernetes Node, if that is ready.
    pub ready_node: Option<String>,
    /// The members of etcd, as the other control planes see them; empty for a worker.
    pub etcd: Etcd,
}
