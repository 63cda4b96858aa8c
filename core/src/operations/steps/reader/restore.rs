//! The reads of the steps that restore etcd.
//!
//! These reads need only the machines, the secrets bundle and the snapshot, so the command line can
//! offer them, too.

use super::machine::Contact;
use crate::cluster::volumes::Impact;
use crate::operations::steps::error::StepError;
use crate::operations::steps::task::Task;
use crate::talos::calls::Stage;
use async_trait::async_trait;
use ichor_crds::EtcdRestore;
use k8s_openapi::jiff::Timestamp;

/// Reads machines and their cluster for an etcd restore.
#[async_trait]
pub trait RestoreReader<F>: Sync {
    /// Whether this process runs in the cluster that is restored.
    async fn is_own_cluster(&self) -> Result<bool, StepError>;

    /// Reads the state of etcd on the machine. `F` holds the connection that was used, and that
    /// must also carry the next call [same-connection].
    async fn etcd_host(&self, task: &Task) -> Result<Contact<(EtcdHost, F)>, StepError>;

    /// Fails unless this process has a verified copy of the snapshot [verify-before-wiping].
    async fn require_snapshot(&self, restore: &EtcdRestore) -> Result<(), StepError>;

    /// Determines which data of the cluster the restore would destroy.
    async fn restore_impact(&self, restore: &EtcdRestore) -> RestoreImpact;

    /// Returns the problem with a control plane's API server, if any. An unreachable API server is
    /// a problem only if it is known to have responded before [ask-the-api-server].
    async fn api_server_problem(&self, task: &Task) -> Result<Option<String>, StepError>;

    /// Lists the Nodes whose kubelets have sent no heartbeat since this time.
    async fn silent_nodes(&self, since: Timestamp) -> Result<Vec<String>, StepError>;
}

/// The data of a cluster that a restore would destroy.
#[derive(Clone, Debug)]
pub enum RestoreImpact {
    /// The command line has already shown the impact to the user, before the restore started.
    Confirmed,
    /// The impact, according to the cluster's Kubernetes API.
    Known(Impact),
    /// Kubernetes does not respond.
    Unknown {
        /// The impact that the backup recorded with its snapshots, if any.
        recorded: Option<Impact>,
    },
}

/// The state of a machine that matters to a restore.
#[derive(Clone, Debug)]
pub struct EtcdHost {
    /// The machine's boot ID, if it reports one.
    pub boot_id: Option<String>,
    /// The machine's stage.
    pub stage: Stage,
    /// The state of etcd on the machine.
    pub etcd: EtcdData,
    /// Why the last recovery has failed, as a text that is fit for a status. Talos says that since 1.15.
    pub recovery_error: Option<String>,
    /// Whether etcd's data directory is a separate partition [name-what-is-wiped].
    pub has_etcd_partition: bool,
    /// Whether the machine has the type `init`, and so starts an empty etcd by itself.
    pub is_init: bool,
}

/// The state of etcd on a machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EtcdData {
    /// The machine is a worker.
    Worker,
    /// The machine is starting, and etcd's data may not be mounted yet.
    Starting,
    /// etcd has no data, and waits for a Bootstrap call or for a cluster to join.
    Blank,
    /// etcd is not running, and its data directory cannot be listed. A wipe may repair the
    /// directory.
    Unlisted,
    /// etcd has data, but is not a healthy voting member.
    NotVoting,
    /// etcd is a healthy voting member.
    Voting,
}
