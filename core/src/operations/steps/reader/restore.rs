//! What the steps of a restore read. They need only the machines, the secrets bundle and the snapshot.

use super::machine::Contact;
use crate::cluster::volumes::Impact;
use crate::operations::steps::error::StepError;
use crate::operations::steps::task::Task;
use crate::talos::calls::Stage;
use async_trait::async_trait;
use ichor_crds::EtcdRestore;
use k8s_openapi::jiff::Timestamp;

/// Reads for a restore.
#[async_trait]
pub trait RestoreReader<F>: Sync {
    /// Whether this process runs in the cluster that is restored.
    async fn is_own_cluster(&self) -> Result<bool, StepError>;

    /// Reads the machine on the connection that will carry the next call [same-connection].
    async fn etcd_host(&self, task: &Task) -> Result<Contact<(EtcdHost, F)>, StepError>;

    /// Fails unless this process has a verified copy of the snapshot [verify-before-wiping].
    async fn require_snapshot(&self, restore: &EtcdRestore) -> Result<(), StepError>;

    /// Determines what the restore does to the data of the cluster.
    async fn restore_impact(&self, restore: &EtcdRestore) -> RestoreImpact;

    /// Says what is wrong with the API server of a control plane, if that is known to have answered before [ask-the-api-server].
    async fn api_server_problem(&self, task: &Task) -> Result<Option<String>, StepError>;

    /// Lists the Nodes whose kubelets have sent no heartbeat since this time.
    async fn silent_nodes(&self, since: Timestamp) -> Result<Vec<String>, StepError>;
}

/// What a restore does to the data of its cluster.
#[derive(Clone, Debug)]
pub enum RestoreImpact {
    /// The command line has shown it to a person before the start.
    Confirmed,
    /// Kubernetes says this.
    Known(Impact),
    /// Kubernetes does not answer.
    Unknown {
        /// What the backup has recorded.
        recorded: Option<Impact>,
    },
}

/// A machine, as a restore sees it.
#[derive(Clone, Debug)]
pub struct EtcdHost {
    /// Its boot ID, if it reports one.
    pub boot_id: Option<String>,
    /// Its stage.
    pub stage: Stage,
    /// Its etcd.
    pub etcd: EtcdData,
    /// Whether the data folder of etcd is a partition [name-what-is-wiped].
    pub has_etcd_partition: bool,
    /// Whether it has the type `init`, and so starts an empty etcd by itself.
    pub is_init: bool,
}

/// The state of etcd on a machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EtcdData {
    /// The machine is a worker.
    Worker,
    /// The machine starts, and its data may not be mounted yet.
    Starting,
    /// etcd has no data, and waits for a Bootstrap or for members to join.
    Blank,
    /// etcd does not run, and its data folder cannot be listed. A wipe may repair that.
    Unlisted,
    /// etcd has data, but is no healthy voting member.
    NotVoting,
    /// etcd is a healthy voting member.
    Voting,
}
