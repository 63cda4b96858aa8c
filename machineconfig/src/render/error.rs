//! Why no configuration can be rendered. The texts contain no secrets.

use crate::Error;
use crate::talos::releases::version::{Minor, NEWEST_TALOS, OLDEST_TALOS};

/// Why no configuration can be rendered. A user must change one of the objects.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RenderError {
    /// The version contract of the cluster is not supported.
    #[error(
        "contract {contract} of the TalosCluster is not supported; set spec.versionContract to a contract from {OLDEST_TALOS} to {NEWEST_TALOS}"
    )]
    Contract {
        /// The contract.
        contract: String,
    },
    /// A field of the machine is missing, or cannot be expressed in a configuration.
    #[error("{field} of the TalosMachine {problem}")]
    Machine {
        /// The field, such as `spec.install`.
        field: &'static str,
        /// The problem and its remedy.
        problem: &'static str,
    },
    /// The contract of the cluster is too old for a volume.
    #[error(
        "volume {volume:?} of a TalosStorage requires contract {contract} or newer; change spec.versionContract of the TalosCluster, or the volume"
    )]
    Volume {
        /// The name of the volume.
        volume: String,
        /// The first contract with the required settings.
        contract: Minor,
    },
    /// A patch does not apply.
    #[error("TalosConfigPatch {name} does not apply: {error}")]
    Patch {
        /// The name of the patch.
        name: String,
        /// The problem.
        error: Error,
    },
    /// Two settings conflict, or a value has the wrong type.
    #[error(transparent)]
    Config(#[from] Error),
}
