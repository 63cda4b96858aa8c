//! The trait through which a step reads its machine, the machine's cluster and Ichor's own objects.
//!
//! Only the controller and the tests implement this trait. The restore on the command line cannot,
//! because it runs without the API server that stores Ichor's objects.

use super::machine::{Connection, Contact};
use super::rotation::{Keychain, LastSnapshot, NetworkWorkloads};
use crate::cilium::{BeforeHelm, HelmRun, PodNetwork};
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

/// Reads the machine of a task, and its cluster. `F` is the [`Proof`](super::Proof) that a
/// connection returns when its reads are done.
#[async_trait]
pub trait ClusterReader<F>: Sync {
    /// Connects to the machine. A failure has the cause `Maintenance` only if the machine in
    /// maintenance mode has the identity of the task's machine [match-whole-identity].
    async fn connect(&self, task: &Task)
    -> Result<Contact<Box<dyn Connection<F> + '_>>, StepError>;

    /// Returns how long the machine has not responded. Call this only after a connection attempt
    /// has just found the machine unreachable.
    fn silent_for(&self, task: &Task) -> Duration;

    /// Checks what responds at the address of the machine.
    async fn probe_address(&self, task: &Task) -> Result<AddressProbe, StepError>;

    /// Looks for the machine at the other addresses in its spec, and returns the address at which
    /// it is in maintenance mode [follow-moved-machines].
    async fn find_new_address(&self, task: &Task) -> Option<NodeAddress>;

    /// Checks whether a machine that the user has declared gone is still alive.
    async fn signs_of_life(&self, task: &Task) -> Result<SignsOfLife, StepError>;

    /// Reads the etcd members through the other control planes, so the task's machine may be down.
    /// The list is empty for a worker.
    async fn etcd_from_peers(&self, task: &Task) -> Result<Etcd, StepError>;

    /// Whether another control plane shows that this member has left etcd.
    async fn is_member_known_gone(&self, task: &Task, member: &str) -> bool;

    /// Returns `StepError::Wait` unless the Kubernetes endpoint and the API servers of the other
    /// control planes work [ask-the-api-server].
    async fn require_api_servers(&self, task: &Task) -> Result<(), StepError>;

    /// Whether Ichor's current objects still result in the configuration that is staged on the
    /// machine, and a reboot policy still wants its reboot [read-live-before-acting].
    async fn is_staged_config_wanted(&self, task: &Task) -> Result<bool, StepError>;

    /// Determines which data of the cluster a wipe would destroy; `None` if Kubernetes does not
    /// respond.
    async fn impact(&self, wipe: &Wipe) -> Option<Impact>;

    /// Reads the Longhorn node with this name.
    async fn longhorn_node(&self, name: &str) -> Result<Option<LonghornNode>, StepError>;

    /// Lists the APIs that the cluster uses and that the Kubernetes `release` removes.
    async fn removed_apis(&self, release: Minor) -> Result<Vec<String>, StepError>;

    /// Reads the workloads for which the operation with this ID waits, with their Pods.
    async fn rollouts(&self, operation: &str) -> Result<Vec<Rollout>, StepError>;

    /// Reads the facts that decide whether a new Helm Job for Cilium may start.
    async fn helm_preconditions(&self) -> Result<BeforeHelm, StepError>;

    /// Reads the Job with this name, which runs Helm.
    async fn helm_run(&self, name: &str) -> Result<HelmRun, StepError>;

    /// Reads the DaemonSets of the pod network, and the Nodes.
    async fn pod_network(&self) -> Result<PodNetwork, StepError>;

    /// Reads the TalosCluster from the API server, with its current CAs and the new CAs of the
    /// rotation.
    async fn keychain(&self, rotation: &CaRotation)
    -> Result<Box<dyn Keychain<F> + '_>, StepError>;

    /// Reads the facts that decide which network Pods to restart in a CA rotation:
    ///
    /// - the namespaces whose ConfigMap `kube-root-ca.crt` still lacks the CA `certificate`;
    /// - the network workloads, and whether each has been restarted already, which is the case if
    ///   its restart annotation has the time `restarted_at`.
    async fn network_workloads(
        &self,
        certificate: &str,
        restarted_at: Timestamp,
    ) -> Result<NetworkWorkloads, StepError>;

    /// Looks for an etcd snapshot of the cluster that was started at or after `since`.
    fn snapshot_since(&self, since: Timestamp) -> LastSnapshot;
}

/// The result of probing the address of a machine.
#[derive(Clone, Debug)]
pub struct AddressProbe {
    /// What responds at the address.
    pub presence: Presence,
    /// How long the machine has not responded.
    pub silent_for: Duration,
}

/// The evidence on whether a machine that the user has declared gone is still alive.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SignsOfLife {
    /// A known address of the machine that still responds, either as this machine or without an
    /// identity.
    pub responding_address: Option<String>,
    /// The name of the machine's Node, if the Node is ready.
    pub ready_node: Option<String>,
    /// The members of etcd, as the other control planes see them; empty for a worker.
    pub etcd: Etcd,
}
