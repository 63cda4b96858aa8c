//! The reads of the steps that rotate a cluster's CAs.

use super::machine::{Connection, Contact};
use crate::operations::steps::error::StepError;
use crate::operations::steps::task::Task;
use async_trait::async_trait;
use ichor_crds::{ClusterCa, RotatedCas, TalosCluster, TalosEtcdBackup, TalosMachine};
use k8s_openapi::jiff::Timestamp;
use zeroize::Zeroizing;

/// The current CAs of a cluster and the new CAs of its rotation, with their keys.
#[async_trait]
pub trait Keychain<F>: Send + Sync {
    /// Returns the certificates of the new CAs.
    fn new_cas(&self) -> &NewCas;

    /// Returns the key of the CA with this certificate; `None` if no Secret contains the key.
    fn key(&self, ca: ClusterCa, certificate: &str) -> Option<Zeroizing<String>>;

    /// Whether the CA with this certificate can sign a client certificate now: a Secret has the
    /// CA's key, and the CA has not expired.
    fn can_issue(&self, ca: ClusterCa, certificate: &str) -> bool;

    /// Checks whether another cluster uses one of the new CAs. Returns that CA and the name of the
    /// other cluster.
    async fn shared_ca(&self) -> Result<Option<(ClusterCa, String)>, StepError>;

    /// Returns the credentials that the cluster would have if `rotated` were the value of its
    /// `status.rotatedCAs`.
    async fn credentials(
        &self,
        rotated: RotatedCas,
    ) -> Result<Box<dyn Credentials<F> + '_>, StepError>;
}

/// The credentials of a cluster in one pass of a rotation.
#[async_trait]
pub trait Credentials<F>: Send + Sync {
    /// Connects to the machine with these credentials.
    async fn connect(&self, task: &Task)
    -> Result<Contact<Box<dyn Connection<F> + '_>>, StepError>;

    /// Returns why a control plane's API server does not work with these credentials. An
    /// unreachable API server is a problem only if it has responded before.
    async fn api_server_problem(&self, task: &Task) -> Result<Option<String>, StepError>;

    /// Reads the time of a kubelet's last heartbeat through the cluster's endpoint; `None` if the
    /// kubelet has never sent one.
    async fn heartbeat(&self, node: &str) -> Result<Option<Timestamp>, StepError>;
}

/// A cluster, and the new CAs that an operation rotates it to.
#[derive(Clone, Debug)]
pub struct NewCas {
    /// The cluster, read from the API server instead of the cache. Its status determines which
    /// credentials to use, and the previous step may just have changed that status.
    pub cluster: TalosCluster,
    /// The name of the Secret with the new CAs.
    pub secret: String,
    /// The CAs to rotate.
    pub cas: Vec<NewCa>,
    /// The approved machines of the cluster. They are listed only until each rotation has begun.
    pub machines: Vec<TalosMachine>,
}

/// The certificates of one CA to rotate.
#[derive(Clone, Debug)]
pub struct NewCa {
    /// The CA that is rotated.
    pub ca: ClusterCa,
    /// The new certificate.
    pub certificate: String,
    /// The certificate in the secrets bundle.
    pub in_bundle: String,
    /// Whether the new key is ML-DSA.
    pub is_post_quantum: bool,
    /// Whether the new key is weaker than that of the CA from which the cluster issues.
    pub is_weaker: bool,
}

/// The facts that decide which Pods to restart after the API servers have got new certificates.
#[derive(Clone, Debug)]
pub struct NetworkWorkloads {
    /// The namespaces in which `kube-root-ca.crt` lacks the new CA.
    pub outdated_namespaces: Vec<String>,
    /// The network workloads, in order: each workload depends on the workloads before it.
    pub workloads: Vec<Workload>,
}

/// A workload of kube-proxy, the pod network or the cluster's DNS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Workload {
    /// The kind of the workload.
    pub kind: WorkloadKind,
    /// The namespace of the workload.
    pub namespace: String,
    /// The name of the workload.
    pub name: String,
    /// Whether the workload is annotated with the time of this restart.
    pub is_restarted: bool,
    /// Whether all Pods of the workload are updated and available.
    pub is_rolled_out: bool,
    /// With the update strategy `OnDelete`, the label of the Pods that a person must delete.
    pub manual_selector: Option<String>,
}

/// The kind of a [`Workload`], as Kubernetes names it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WorkloadKind {
    /// A DaemonSet.
    DaemonSet,
    /// A Deployment.
    Deployment,
}

/// Whether a cluster has an etcd snapshot from after the change of its CAs.
#[derive(Clone, Debug)]
pub enum LastSnapshot {
    /// The cluster has no active backup.
    WithoutBackup,
    /// The snapshot with this name is recent enough.
    Taken(String),
    /// No snapshot is recent enough yet.
    Missing {
        /// The backups that are not taking a snapshot at the moment.
        idle: Vec<TalosEtcdBackup>,
        /// What the rotation waits for.
        why: String,
    },
}
