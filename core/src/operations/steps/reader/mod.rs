//! What steps can read. The controller, the command line's restore and the tests serve these reads. No read changes anything.

mod cluster;
mod machine;
mod restore;
mod rotation;

pub use cluster::{Absence, ClusterReader, Sighting};
pub use machine::{Components, Connection, Contact, Kubelet, Report};
pub use restore::{EtcdData, EtcdHost, RestoreImpact, RestoreReader};
pub use rotation::{
    Credentials, Keychain, LastSnapshot, NewCa, NewCas, Pods, Workload, WorkloadKind,
};

use super::error::StepError;
use k8s_openapi::jiff::Timestamp;

/// The proof that a machine was just read. It holds the connection for the next call [same-connection].
pub trait Proof: Send + 'static {}

impl<F: Send + 'static> Proof for F {}

/// Serves the reads of one task.
pub trait Reader<F>: Sync {
    /// Returns the time.
    fn now(&self) -> Timestamp;

    /// Returns the reads of a restore.
    fn restore(&self) -> &dyn RestoreReader<F>;

    /// Returns all other reads. This fails on the command line, which has no API server of Ichor.
    fn cluster(&self) -> Result<&dyn ClusterReader<F>, StepError>;
}
