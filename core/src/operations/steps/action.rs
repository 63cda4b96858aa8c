//! What a step asks its runner to carry out. All of it may be repeated. A call that is sent at most once is a part of a [`Progress`] instead.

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

/// What a step has decided.
pub(super) type Decision<F> = Result<Action<F>, StepError>;

/// The function of a step that turns the result of its action into progress.
pub type Then<T, F> = Box<dyn FnOnce(&Task, T) -> Progress<F> + Send>;

/// What to carry out. A `progress` is stored if the action succeeds. There is no `Debug`, because manifests and Helm's values may have secrets.
#[allow(missing_docs, reason = "each variant describes its fields")]
pub enum Action<F> {
    /// Nothing. The facts have decided the progress.
    None(Box<Progress<F>>),
    /// Ask Longhorn to move the replicas of a node.
    MoveReplicas {
        node: Box<LonghornNode>,
        progress: Box<Progress<F>>,
    },
    /// Cordon the Node with this name, and evict the Pods that may be evicted now. The error says why Kubernetes is unavailable.
    Drain {
        node: String,
        boot_id: Option<String>,
        then: Then<Result<Drained, String>, F>,
    },
    /// Take back the cordon of the machine's Node.
    Uncordon(Then<Change, F>),
    /// Do the same if no other Node can run Pods. DNS, Flux and Argo CD must run to bring the revert for a boot that is not healthy.
    UncordonLast(Box<Progress<F>>),
    /// Delete the machine's Node, and then its node in Longhorn if that was evacuated.
    DeleteNode(Then<NodeDeletion, F>),
    /// Delete the TalosMachine.
    DeleteMachine(Then<Change, F>),
    /// Pull an installer image.
    PullInstaller(Box<Pull<F>>, Then<Result<(), Halt>, F>),
    /// Pull images of Kubernetes.
    PullComponents {
        fresh: F,
        images: Vec<(Component, String)>,
        then: Then<Result<(), Halt>, F>,
    },
    /// Apply bootstrap manifests, and delete the obsolete objects in `prune`. Without `prune`, only update objects that exist. The text says
    /// what has changed.
    ApplyManifests {
        manifests: Vec<Value>,
        prune: Option<Vec<String>>,
        then: Then<Result<Option<String>, Halt>, F>,
    },
    /// Change the Jobs that run Helm.
    Helm(HelmAction, Then<Outcome, F>),
    /// Write rotated CAs into the status of a cluster, unless that has changed since it was read.
    RecordCas {
        cluster: Box<TalosCluster>,
        rotated: Box<RotatedCas>,
        progress: Box<Progress<F>>,
    },
    /// Restart the Pods of workloads, and mark them with this time. The error says why Kubernetes is unavailable.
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
    /// Do work for a restore. The error says why it has failed.
    Restore(RestoreAction<F>, Then<Result<(), String>, F>),
}

/// Work for a restore. It needs no API server of Ichor, so the command line can do it, too.
#[derive(Debug)]
pub enum RestoreAction<F> {
    /// Upload the verified copy of this snapshot.
    Upload(F, Box<EtcdRestore>),
    /// Tell an Ichor that runs in the restored cluster about the restore.
    Mark,
    /// Restart the kubelet.
    RestartKubelet(F),
    /// Delete the Pods of kube-proxy, the pod network and the cluster's DNS.
    RestartNetwork,
}

/// The pull of an installer image.
#[derive(Debug)]
pub struct Pull<F> {
    /// The proof, which holds the connection.
    pub fresh: F,
    /// The image.
    pub image: String,
    /// Its version of Talos.
    pub version: String,
    /// Whether the machine has the calls of v1.13.
    pub has_lifecycle: bool,
    /// The schematics whose extensions must exist for the version.
    pub checked: Vec<Registration>,
    /// The schematic that its Image Factory must learn first.
    pub registration: Option<Registration>,
}

/// The result of one look at the Pods of a Node.
#[derive(Debug)]
pub struct Drained {
    /// Whether Ichor must uncordon the Node later; `None` if the machine has no Node of its own.
    pub cordoned: Option<bool>,
    /// The state of the drain.
    pub drain: Drain,
}

/// The result of a change of a Kubernetes object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// The object is changed or gone.
    Done,
    /// It is being deleted, and waits for this.
    Pending(String),
    /// It is left to the person, for this reason.
    Left(String),
    /// It could not be changed now, for this reason.
    Unavailable(String),
}

/// The result of the deletion of a Node.
#[derive(Debug)]
pub struct NodeDeletion {
    /// What has become of the Node.
    pub change: Change,
    /// What a person must still delete in Longhorn.
    pub left_in_longhorn: Option<String>,
}

impl<F> From<Progress<F>> for Action<F> {
    fn from(progress: Progress<F>) -> Self {
        Self::None(Box::new(progress))
    }
}

impl<F> Action<F> {
    /// Whether the step cannot be made.
    pub(super) fn is_halt(&self) -> bool {
        matches!(self, Self::None(progress) if matches!(progress.state, State::Halted(_)))
    }
}
