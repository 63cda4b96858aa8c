//! Why an adoption fails. The texts contain no secrets.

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
    /// There is no address to begin with.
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
    /// No control plane has the secrets.
    #[error("the secrets bundle is missing: {0}")]
    NoBundle(NoBundle),
    /// The bundle has a defect.
    #[error("the secrets bundle cannot be used: {0}")]
    Bundle(String),
    /// A machine is added to a cluster that does not exist.
    #[error(
        "TalosCluster {0} was not found; check the name with ichor cluster list, or adopt the cluster without --add-machine"
    )]
    NoCluster(String),
    /// No control plane can be adopted.
    #[error("the cluster is not adopted, because none of its control planes can be{}", lines(.0))]
    NoControlPlane(Vec<Blocked>),
    /// These approved machines would be managed without being adopted. The blocked machines may explain it.
    #[error(
        "the cluster is not adopted, because Ichor could then change these approved TalosMachines, which cannot be adopted: {}. Start or repair \
         the machines, or annotate the objects with {ABANDON}=true and delete them{}",
        listed(.0),
        lines(.1)
    )]
    LeftOut(Vec<String>, Vec<Blocked>),
    /// Admission would refuse the TalosCluster.
    #[error(
        "the cluster is not adopted, because {0}. Its values come from the machines, so change them there with talosctl edit machineconfig"
    )]
    InvalidCluster(String),
    /// A Secret of somebody else has the name of a planned one.
    #[error("Secret {0} exists, and is not from an adoption; rename or delete it")]
    ForeignSecret(String),
}

impl AdoptError {
    /// Fails if taking over the cluster with this plan could change a machine.
    pub(super) fn check(plan: &Plan) -> Result<(), Self> {
        if plan.lacks_control_plane() {
            return Err(Self::NoControlPlane(plan.blocked.clone()));
        }
        match plan.left_out() {
            none if none.is_empty() => Ok(()),
            names => Err(Self::LeftOut(names, plan.blocked.clone())),
        }
    }

    pub(super) fn bundle(defect: impl Display) -> Self {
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

fn lines(blocked: &[Blocked]) -> String {
    let lines = blocked
        .iter()
        .take(LISTED_MAX)
        .map(|it| format!("\n  {it}"));
    lines.collect::<Vec<_>>().concat()
}
