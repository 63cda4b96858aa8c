//! What the steps of a rotation read.

use super::machine::{Connection, Contact};
use crate::operations::steps::error::StepError;
use crate::operations::steps::task::Task;
use async_trait::async_trait;
use ichor_crds::{ClusterCa, RotatedCas, TalosCluster, TalosEtcdBackup};
use k8s_openapi::jiff::Timestamp;
use zeroize::Zeroizing;

/// The CAs of a cluster and of its rotation, with their keys.
#[async_trait]
pub trait Keychain<F>: Send + Sync {
    /// Returns the certificates of the rotation.
    fn new_cas(&self) -> &NewCas;

    /// Returns the key of the CA with this certificate; `None` if no Secret has it.
    fn key(&self, ca: ClusterCa, certificate: &str) -> Option<Zeroizing<String>>;

    /// Whether the CA with this certificate can sign a client certificate now: a Secret has its key, and it has not expired.
    fn can_issue(&self, ca: ClusterCa, certificate: &str) -> bool;

    /// Returns a new CA that another cluster has, with the name of that cluster.
    async fn shared_ca(&self) -> Result<Option<(ClusterCa, String)>, StepError>;

    /// Returns the credentials that the cluster would have with these records in its status.
    async fn credentials(
        &self,
        rotated: RotatedCas,
    ) -> Result<Box<dyn Credentials<F> + '_>, StepError>;
}

/// The credentials of a cluster in one pass of a rotation.
#[async_trait]
pub trait Credentials<F>: Send + Sync {
    /// Dials the machine.
    async fn connect(&self, task: &Task)
    -> Result<Contact<Box<dyn Connection<F> + '_>>, StepError>;

    /// Says why the API server of a control plane does not work with them, if it has ever answered.
    async fn api_server_problem(&self, task: &Task) -> Result<Option<String>, StepError>;

    /// Returns the last heartbeat of a kubelet, through the endpoint; `None` if it has never sent one.
    async fn heartbeat(&self, node: &str) -> Result<Option<Timestamp>, StepError>;
}

/// A cluster, and the CAs that an operation has for it.
#[derive(Clone, Debug)]
pub struct NewCas {
    /// The cluster. It comes from the API server, because its status decides about the credentials, and the last step may have changed it.
    pub cluster: TalosCluster,
    /// The name of the Secret with the new CAs.
    pub secret: String,
    /// The CAs to rotate.
    pub cas: Vec<NewCa>,
}

/// The certificates of one CA to rotate.
#[derive(Clone, Debug)]
pub struct NewCa {
    /// Which CA.
    pub ca: ClusterCa,
    /// The new certificate.
    pub certificate: String,
    /// The certificate in the secrets bundle.
    pub in_bundle: String,
}

/// What decides about the restart of Pods after the API servers have got new certificates.
#[derive(Clone, Debug)]
pub struct Pods {
    /// The namespaces in which `kube-root-ca.crt` lacks the new CA.
    pub outdated_namespaces: Vec<String>,
    /// The workloads of the network. Each needs those before it.
    pub workloads: Vec<Workload>,
}

/// A workload of kube-proxy, the pod network or the cluster's DNS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Workload {
    /// Its kind.
    pub kind: WorkloadKind,
    /// Its namespace.
    pub namespace: String,
    /// Its name.
    pub name: String,
    /// Whether it has the mark of this restart.
    pub is_restarted: bool,
    /// Whether all its Pods are new and available.
    pub is_rolled_out: bool,
}

/// The kind of a [`Workload`], as Kubernetes names it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WorkloadKind {
    /// A DaemonSet.
    DaemonSet,
    /// A Deployment.
    Deployment,
}

/// Whether a cluster has a snapshot with its new CAs.
#[derive(Clone, Debug)]
pub enum LastSnapshot {
    /// It has no active backup.
    WithoutBackup,
    /// The snapshot with this name has them.
    Taken(String),
    /// There is none yet.
    Missing {
        /// The backups that are not taking one.
        idle: Vec<TalosEtcdBackup>,
        /// What the rotation waits for.
        why: String,
    },
}
