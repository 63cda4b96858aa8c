//! What the runner carries out after a decision.

use super::job::Progress;
use super::step::Step;
use crate::cluster::volumes::Wipe;
use crate::config::image::Registration;
use crate::node::halt::Halt;
use crate::support::version::Minor;
use ichor_machineconfig::Component;

/// What to carry out.
#[derive(Debug)]
pub enum Action<F> {
    /// Nothing. The reading has decided the progress.
    None(Box<Progress<F>>),
    /// Find out what this wipe does to the volumes.
    Evacuate(Wipe),
    /// Cordon the Kubernetes Node, and evict its pods.
    Drain {
        /// The name of the Node.
        node: String,
        /// The boot ID of the machine.
        boot: Option<String>,
    },
    /// Pull an installer image.
    Pull {
        /// The proof, which holds the connection.
        fresh: F,
        /// The image.
        image: String,
        /// Whether the machine has the calls of v1.13.
        has_lifecycle: bool,
        /// The schematic that its Image Factory must learn first.
        registration: Option<Box<Registration>>,
    },
    /// Pull images of Kubernetes.
    Prepare(F, Vec<(Component, String)>),
    /// Look for APIs of the cluster that are removed in this release.
    CheckApis(Minor),
    /// Apply the bootstrap manifests of the machine to its cluster.
    ApplyManifests(F),
    /// Change only Kubernetes objects: uncordon or delete the Node, or delete the TalosMachine.
    CleanUp(Step),
}

impl<F> From<Progress<F>> for Action<F> {
    fn from(progress: Progress<F>) -> Self {
        Self::None(Box::new(progress))
    }
}

pub(super) type Decided<F> = Result<Action<F>, Halt>;

impl<F> Action<F> {
    /// Whether the step cannot be made.
    pub fn is_halt(&self) -> bool {
        matches!(self, Self::None(progress) if matches!(progress.state, super::State::Halted(_)))
    }
}
