//! What the steps of a job need from their request.

use crate::config::image::{Registration, Upgrade};
use ichor_crds::{CaRotation, EtcdRestore};

/// The data of the steps of one job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    /// The steps need only the machine.
    None,
    /// For the reboot policy.
    Staged {
        /// The boot on which the machine got its configuration for the next one.
        boot: Option<String>,
    },
    /// For an upgrade of Talos.
    Talos {
        /// What the machine must run afterwards.
        upgrade: Box<Upgrade>,
        /// The schematics of all machines of the upgrade, while none is done. Their extensions are checked before the first drain.
        schematics: Vec<Registration>,
    },
    /// The version of Kubernetes that the cluster must run afterwards.
    Kubernetes(String),
    /// The obsolete objects to delete when the manifests are applied.
    Prune(Vec<String>),
    /// For the Job of Cilium.
    Cilium {
        /// The version of its chart.
        version: String,
        /// Distinguishes the Job from those of other operations and attempts.
        attempt: String,
    },
    /// The snapshot to restore.
    Restore(Box<EtcdRestore>),
    /// The CAs to rotate.
    Rotation(Box<CaRotation>),
}
