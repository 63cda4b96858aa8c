//! The reads that steps make over a connection to their machine.

use crate::cilium::ControlPlane;
use crate::cluster::defragment::Members;
use crate::cluster::etcd::Etcd;
use crate::config::configuration::Rendered;
use crate::config::install_settings::InstallSettings;
use crate::operations::steps::error::StepError;
use crate::talos::calls::ReadFailure;
use crate::talos::crash_loop::Exits;
use async_trait::async_trait;
use ichor_crds::{BootImage, TalosCluster};
use ichor_machineconfig::{Component, Trust};
use serde_json::Value;

/// The result of connecting to a machine. Some steps expect a failure, because it shows that the
/// machine is off or wiped.
#[derive(Debug)]
pub enum Contact<T> {
    /// The expected machine has responded, and has a configuration.
    Made(T),
    /// The connection has failed for this reason.
    Failed(ReadFailure),
}

impl<T> Contact<T> {
    /// Converts the value of a successful contact.
    pub fn map<U>(self, convert: impl FnOnce(T) -> U) -> Contact<U> {
        match self {
            Self::Made(read) => Contact::Made(convert(read)),
            Self::Failed(failure) => Contact::Failed(failure),
        }
    }

    /// Returns the value of a successful contact, or the failure as an error. For steps that cannot
    /// continue without the machine.
    pub fn required(self) -> Result<T, StepError> {
        match self {
            Self::Made(read) => Ok(read),
            Self::Failed(failure) => Err(failure.into()),
        }
    }
}

/// A connection to the machine of a task.
#[async_trait]
pub trait Connection<F>: Send + Sync {
    /// Returns what the machine reported when the connection was opened.
    fn report(&self) -> &Report;

    /// Returns the cluster whose credentials the connection uses.
    fn cluster(&self) -> &TalosCluster;

    /// Runs the health check, and returns why the machine does not pass it [one-health-check].
    async fn health_problem(&self) -> Result<Option<String>, StepError>;

    /// Reads what keeps exiting on the machine. The result is empty if Talos does not say.
    async fn exits(&self) -> Result<Exits, StepError>;

    /// Reads the members of etcd; `None` for a worker.
    async fn etcd(&self) -> Result<Option<Etcd>, StepError>;

    /// Reads the databases of all members of etcd.
    async fn etcd_databases(&self) -> Result<Members, StepError>;

    /// Reads the labels of the partitions that a reset must wipe together with EPHEMERAL
    /// [name-what-is-wiped].
    async fn separate_partitions(&self) -> Result<Vec<String>, StepError>;

    /// Reads the names of the volumes in `/var/mnt` that a reset keeps.
    async fn kept_mounts(&self) -> Result<Vec<String>, StepError>;

    /// Reads the image that the machine runs.
    async fn image(&self) -> Result<BootImage, StepError>;

    /// Reads the machine's kernel command line, which may contain secrets.
    async fn kernel_command_line(&self) -> Result<String, StepError>;

    /// Reads the installation settings in the machine's configuration.
    async fn install_settings(&self) -> Result<InstallSettings, StepError>;

    /// Reads the versions of the Kubernetes components that the machine runs.
    async fn components(&self) -> Result<Components, StepError>;

    /// Whether etcd runs with exactly these CAs, and the API server has them in its files.
    async fn uses_etcd_cas(&self, trust: &Trust) -> Result<bool, StepError>;

    /// Reads whether the controller manager and the scheduler run with their current secrets.
    async fn controllers(&self) -> Result<Controllers, StepError>;

    /// Reads the machine's configuration; `None` if the machine has none.
    async fn configuration(&self) -> Result<Option<Rendered>, StepError>;

    /// Reads the bootstrap manifests of a control plane.
    async fn manifests(&self) -> Result<Vec<Value>, StepError>;

    /// Reads what a control plane says about the network of its cluster.
    async fn control_plane(&self) -> Result<ControlPlane, StepError>;

    /// Ends the reads, and returns the proof that the machine was just read, which every call that
    /// changes the machine needs. The proof is valid only for a short time, so a step must make the
    /// reads on which its call depends last.
    fn into_fresh(self: Box<Self>) -> F;
}

/// What every machine reports when a connection is opened. A field is `None` if the machine does
/// not report the value.
#[derive(Clone, Debug)]
pub struct Report {
    /// The Node name with which the machine's kubelet registers.
    pub node_name: Option<String>,
    /// The ID of the current boot.
    pub boot_id: Option<String>,
    /// The node identity that Talos stores in the STATE partition.
    pub node_identity: Option<String>,
    /// The machine's stage as Talos names it, such as `running`.
    pub stage: Option<String>,
    /// The Talos version that the machine runs.
    pub version: String,
    /// Whether the machine is a control plane.
    pub is_control_plane: bool,
}

impl Report {
    /// Whether the machine is at this stage.
    pub(in crate::operations::steps) fn is_at(&self, stage: &str) -> bool {
        self.stage.as_deref() == Some(stage)
    }
}

/// The components of Kubernetes on a machine.
#[derive(Clone, Debug)]
pub struct Components {
    /// The static Pods that are ready, with their versions.
    pub ready: Vec<(Component, String)>,
    /// Whether the machine is a control plane, but Talos reports no status for its static Pods.
    pub lacks_statuses: bool,
    /// What Kubernetes reports about the machine's kubelet.
    pub kubelet: Kubelet,
}

/// Whether the controller manager and the scheduler run as Talos has last defined them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Controllers {
    /// Each one is ready, or is switched off.
    Current,
    /// This one has yet to restart, or is not ready.
    Pending(Component),
    /// Talos has not got their state from the kubelet for minutes.
    Unreported,
}

/// What Kubernetes reports about a kubelet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Kubelet {
    /// The kubelet's Node reports this version.
    Reports(String),
    /// The kubelet registers no Node, and so reports no version.
    WithoutNode,
    /// Kubernetes does not respond.
    Unknown,
}
