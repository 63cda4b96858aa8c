//! What steps read on a connection to their machine.

use crate::cilium::ControlPlane;
use crate::cluster::defragment::Members;
use crate::cluster::etcd::Etcd;
use crate::config::configuration::Rendered;
use crate::config::install_settings::InstallSettings;
use crate::operations::steps::error::StepError;
use crate::talos::calls::ReadFailure;
use async_trait::async_trait;
use ichor_crds::{BootImage, TalosCluster};
use ichor_machineconfig::Component;
use serde_json::Value;

/// The result of dialling a machine. For some steps, a failure is a fact: the machine is off, or wiped.
#[derive(Debug)]
pub enum Contact<T> {
    /// The right machine has answered, with its configuration.
    Made(T),
    /// It has not, for this reason.
    Failed(ReadFailure),
}

impl<T> Contact<T> {
    /// Converts what was read.
    pub fn map<U>(self, convert: impl FnOnce(T) -> U) -> Contact<U> {
        match self {
            Self::Made(read) => Contact::Made(convert(read)),
            Self::Failed(failure) => Contact::Failed(failure),
        }
    }

    /// Returns what was read, for a step that cannot go on without it.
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
    /// Returns what the machine has reported when it was dialled.
    fn report(&self) -> &Report;

    /// Returns the cluster with whose credentials it was dialled.
    fn cluster(&self) -> &TalosCluster;

    /// Runs the health check, and returns why the machine does not pass it [one-health-check].
    async fn problem(&self) -> Result<Option<String>, StepError>;

    /// Reads the members of etcd; `None` for a worker.
    async fn etcd(&self) -> Result<Option<Etcd>, StepError>;

    /// Reads the databases of all members of etcd.
    async fn etcd_databases(&self) -> Result<Members, StepError>;

    /// Reads the labels of the partitions that a reset must wipe together with EPHEMERAL [name-what-is-wiped].
    async fn separate_partitions(&self) -> Result<Vec<String>, StepError>;

    /// Reads the names of the volumes in `/var/mnt` that a reset keeps.
    async fn kept_mounts(&self) -> Result<Vec<String>, StepError>;

    /// Reads the image that the machine runs.
    async fn image(&self) -> Result<BootImage, StepError>;

    /// Reads the command line of its kernel, which may contain secrets.
    async fn kernel_command_line(&self) -> Result<String, StepError>;

    /// Reads what its configuration says about installations.
    async fn install_settings(&self) -> Result<InstallSettings, StepError>;

    /// Reads which versions of Kubernetes it runs.
    async fn components(&self) -> Result<Components, StepError>;

    /// Reads its configuration; `None` if it has none.
    async fn configuration(&self) -> Result<Option<Rendered>, StepError>;

    /// Reads the bootstrap manifests of a control plane.
    async fn manifests(&self) -> Result<Vec<Value>, StepError>;

    /// Reads what a control plane says about the network of its cluster.
    async fn control_plane(&self) -> Result<ControlPlane, StepError>;

    /// Ends the reading. The proof is valid for a short time, so the reads on which a call depends come last.
    fn into_fresh(self: Box<Self>) -> F;
}

/// What every machine reports when it is dialled. `None` means that it does not report the value.
#[derive(Clone, Debug)]
pub struct Report {
    /// Name with which its kubelet registers.
    pub node_name: Option<String>,
    /// Its boot ID.
    pub boot_id: Option<String>,
    /// The identity that Talos stores in STATE.
    pub node_identity: Option<String>,
    /// Its stage, as Talos names it.
    pub stage: Option<String>,
    /// Its version of Talos.
    pub version: String,
    /// Whether it is a control plane.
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
    /// Whether it is a control plane for whose static Pods Talos has no status.
    pub lacks_statuses: bool,
    /// What Kubernetes says about its kubelet.
    pub kubelet: Kubelet,
}

/// What Kubernetes says about a kubelet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Kubelet {
    /// Its Node reports this version.
    Reports(String),
    /// It registers no Node, and so reports no version.
    WithoutNode,
    /// Kubernetes does not answer.
    Unknown,
}
