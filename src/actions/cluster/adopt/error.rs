//! The errors of an adoption. Their messages contain no secrets.

use crate::actions::api::error::ActionError;
use ichor_core::common::text::listed;
use ichor_core::setup::adopt::{Blocked, NoBundle, Plan};
use ichor_crds::ABANDON;
use ichor_talos::{Class, TalosError};
use jiff::Timestamp;
use std::fmt::Display;

/// Maximum number of machines in a message.
const LISTED_MAX: usize = 10;

/// Why an adoption fails.
#[derive(Debug, thiserror::Error)]
pub enum AdoptError {
    /// A request to the API server failed.
    #[error("the request to the API server failed")]
    Action(#[from] ActionError),
    /// Neither the talosconfig nor the command line gives the address of a machine.
    #[error("the talosconfig has no endpoints and no nodes; name a control plane with --nodes")]
    NoAddress,
    /// The certificate of the talosconfig has expired.
    #[error(
        "the talosconfig expired at {0}; use a newer one, or give the file of talosctl gen secrets with --bundle. --add-machine needs neither"
    )]
    Expired(Timestamp),
    /// No machine can be read.
    #[error("no machine can be read: {0}")]
    Machine(TalosError),
    /// The secrets bundle cannot be taken from any control plane.
    #[error("the secrets bundle is missing: {0}")]
    NoBundle(NoBundle),
    /// The secrets bundle cannot be read, or is invalid.
    #[error("the secrets bundle cannot be used: {0}")]
    Bundle(String),
    /// The user wants to add a machine to a TalosCluster that does not exist.
    #[error(
        "TalosCluster {0} was not found; check the name with ichor cluster list, or adopt the cluster without --add-machine"
    )]
    NoCluster(String),
    /// No control plane can be adopted.
    #[error("the cluster is not adopted, because none of its control planes can be{}", indented_lines(.0))]
    NoControlPlane(Vec<Blocked>),
    /// Some approved TalosMachines cannot be adopted, but Ichor would manage them after taking the
    /// cluster over. The values are their names, and the blocked machines that may explain why.
    #[error(
        "the cluster is not adopted, because Ichor could then change these approved TalosMachines, which cannot be adopted: {}. Start or repair \
         the machines, or annotate the objects with {ABANDON}=true and delete them{}",
        listed(.0),
        indented_lines(.1)
    )]
    LeftOut(Vec<String>, Vec<Blocked>),
    /// Admission would refuse the TalosCluster.
    #[error(
        "the cluster is not adopted, because {0}. Its values come from the machines, so change them there with talosctl edit machineconfig"
    )]
    InvalidCluster(String),
    /// The plan needs the name of an existing Secret that no adoption of this cluster has created.
    #[error("Secret {0} exists, and is not from an adoption; rename or delete it")]
    ForeignSecret(String),
}

impl AdoptError {
    /// Fails if the plan adopts no control plane or leaves out an approved machine. Taking over the
    /// cluster with such a plan could change a machine.
    pub(super) fn check_plan(plan: &Plan) -> Result<(), Self> {
        if plan.lacks_control_plane() {
            return Err(Self::NoControlPlane(plan.blocked.clone()));
        }
        let left_out = plan.unadopted_approved_machines();
        if !left_out.is_empty() {
            return Err(Self::LeftOut(left_out, plan.blocked.clone()));
        }
        Ok(())
    }

    pub(super) fn unusable_bundle(defect: impl Display) -> Self {
        Self::Bundle(defect.to_string())
    }

    /// Whether a later attempt may succeed.
    pub fn is_transient(&self) -> bool {
        match self {
            Self::Action(error) => error.is_transient(),
            Self::Machine(error) => matches!(error.class(), Class::Unreachable | Class::NotReady),
            _ => false,
        }
    }
}

/// Formats the first [`LISTED_MAX`] blocked machines for the end of a message, one on each line.
fn indented_lines(blocked: &[Blocked]) -> String {
    blocked
        .iter()
        .take(LISTED_MAX)
        .map(|machine| format!("\n  {machine}"))
        .collect::<Vec<_>>()
        .concat()
}
