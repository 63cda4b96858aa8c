//! The actions that a step asks its runner to carry out.
//!
//! The runner is the code in the controller or the command line that does a step's input and
//! output.
//!
//! Every action is safe to repeat. A Talos call that may be sent at most once is not an action. A
//! step requests such a call through its [`Progress`], so that the call is recorded first.

use super::error::StepError;
use super::reader::Workload;
use super::task::{Progress, State, Task};
use crate::cilium::HelmAction;
use crate::cluster::drain::Drain;
use crate::cluster::volumes::objects::LonghornNode;
use crate::config::image::Registration;
use crate::talos::halt::Halt;
use crate::talos::outcome::Outcome;
use ichor_crds::{EtcdRestore, RotatedCas, TalosCluster, TalosEtcdBackup};
use ichor_machineconfig::Component;
use k8s_openapi::jiff::Timestamp;
use serde_json::Value;

/// The action that a step has chosen, or the reason why the step cannot continue.
pub(super) type Decision<F> = Result<Action<F>, StepError>;

/// A step's callback, which turns the result of its action into the progress to store.
pub type Then<T, F> = Box<dyn FnOnce(&Task, T) -> Progress<F> + Send>;

/// The work that the runner does for a step. If a variant has a `progress`, the runner stores that
/// progress after the work has succeeded.
///
/// The type has no `Debug`, because manifests and Helm values may contain secrets.
#[allow(missing_docs, reason = "each variant describes its fields")]
pub enum Action<F> {
    /// Do no work, and only store the progress.
    None(Box<Progress<F>>),
    /// Ask Longhorn to move the replicas of a node.
    MoveReplicas {
        node: Box<LonghornNode>,
        progress: Box<Progress<F>>,
    },
    /// Cordon the named Node, and evict the Pods that may be evicted now. If Kubernetes is
    /// unavailable, `then` receives the reason as an error.
    Drain {
        node: String,
        boot_id: Option<String>,
        then: Then<Result<Drained, String>, F>,
    },
    /// Uncordon the machine's Node.
    Uncordon(Then<Change, F>),
    /// Uncordon the Node of a machine that has booted but is not healthy yet, if no other Node can
    /// run Pods. Otherwise DNS, Flux and Argo CD could not run, and so could not deliver the revert
    /// that repairs the machine.
    UncordonLast(Box<Progress<F>>),
    /// Delete the machine's Node. If the machine's Longhorn node was evacuated, delete the Longhorn
    /// node afterwards.
    DeleteNode(Then<NodeDeletion, F>),
    /// Delete the TalosMachine.
    DeleteMachine(Then<Change, F>),
    /// Pull an installer image.
    PullInstaller(Box<Pull<F>>, Then<Result<(), Halt>, F>),
    /// Pull the images of Kubernetes components.
    PullComponents {
        fresh: F,
        images: Vec<(Component, String)>,
        then: Then<Result<(), Halt>, F>,
    },
    /// Apply bootstrap manifests, and delete the obsolete objects in `prune`. If `prune` is `None`,
    /// only update objects that already exist. `then` receives a summary of the changes.
    ApplyManifests {
        manifests: Vec<Value>,
        prune: Option<Vec<String>>,
        then: Then<Result<Option<String>, Halt>, F>,
    },
    /// Create or delete the Jobs that run Helm.
    Helm(HelmAction, Then<Outcome, F>),
    /// Write rotated CAs into the status of a cluster, unless the cluster has changed since it was
    /// read.
    RecordCas {
        cluster: Box<TalosCluster>,
        rotated: Box<RotatedCas>,
        progress: Box<Progress<F>>,
    },
    /// Restart the Pods of workloads, and annotate them with `restarted_at`. If Kubernetes is
    /// unavailable, `then` receives the reason as an error.
    RestartWorkloads {
        workloads: Vec<Workload>,
        restarted_at: Timestamp,
        then: Then<Result<(), String>, F>,
    },
    /// Request a snapshot of each of these backups.
    RequestSnapshots {
        backups: Vec<TalosEtcdBackup>,
        progress: Box<Progress<F>>,
    },
    /// Carry out one part of an etcd restore. If the work fails, the callback receives the reason.
    Restore(RestoreAction<F>, Then<Result<(), String>, F>),
}

/// One part of an etcd restore. None of these actions needs the API server that stores Ichor's
/// objects, so the command line can carry them out, too.
#[derive(Debug)]
pub enum RestoreAction<F> {
    /// Upload the verified copy of this snapshot.
    Upload(F, Box<EtcdRestore>),
    /// Create the Lease that notifies an Ichor in the restored cluster of the restore.
    Mark,
    /// Restart the kubelet.
    RestartKubelet(F),
    /// Delete the Pods of kube-proxy, the pod network and the cluster's DNS.
    RestartNetwork,
}

/// The pull of an installer image.
#[derive(Debug)]
pub struct Pull<F> {
    /// The proof that the machine was just read. It holds the connection for the pull.
    pub fresh: F,
    /// The reference of the installer image.
    pub image: String,
    /// The Talos version that the image installs.
    pub version: String,
    /// Whether the pull uses the lifecycle API, which Talos has since v1.13.
    pub uses_lifecycle_api: bool,
    /// The schematics to check before the pull: their extensions must exist for `version`.
    pub schematics_to_check: Vec<Registration>,
    /// The schematic to register with its Image Factory before the pull, if any.
    pub registration: Option<Registration>,
}

/// The result of one attempt to drain a Node.
#[derive(Debug)]
pub struct Drained {
    /// Whether Ichor must uncordon the Node later; `None` if the machine has no Node of its own.
    pub cordoned: Option<bool>,
    /// The state of the drain.
    pub drain: Drain,
}

/// The result of changing or deleting a Kubernetes object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// The object is changed or gone.
    Done,
    /// The object is being deleted. The text says what delays the deletion.
    Pending(String),
    /// Ichor leaves the object to the user. The text says why.
    Left(String),
    /// The object cannot be changed at the moment. The text says why.
    Unavailable(String),
}

/// The result of the deletion of a Node.
#[derive(Debug)]
pub struct NodeDeletion {
    /// Whether the Node was deleted.
    pub change: Change,
    /// A message that tells the user what to delete in Longhorn manually, if anything.
    pub left_in_longhorn: Option<String>,
}

impl<F> From<Progress<F>> for Action<F> {
    fn from(progress: Progress<F>) -> Self {
        Self::None(Box::new(progress))
    }
}

impl<F> Action<F> {
    /// Whether the action only reports that the step has to wait or has failed.
    pub(super) fn is_halt(&self) -> bool {
        matches!(self, Self::None(progress) if matches!(progress.state, State::Halted(_)))
    }
}
