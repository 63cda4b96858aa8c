//! The traits through which steps read machines and clusters.
//!
//! The controller, the restore on the command line and the tests implement these traits. No read
//! changes anything.

mod cluster;
mod machine;
mod restore;
mod rotation;

pub use cluster::{AddressProbe, ClusterReader, SignsOfLife};
pub use machine::{Components, Connection, Contact, Controllers, Kubelet, Report};
pub use restore::{EtcdData, EtcdHost, RestoreImpact, RestoreReader};
pub use rotation::{
    Credentials, Keychain, LastSnapshot, NetworkWorkloads, NewCa, NewCas, Workload, WorkloadKind,
};

use super::error::StepError;
use k8s_openapi::jiff::Timestamp;

/// The proof that a machine was just read. It holds the connection for the next call, so that the
/// call reaches the machine that was checked [same-connection].
///
/// The type parameter for a proof is named `F`, and its values are named `fresh`. Steps only pass a
/// proof on, so the trait has no methods, and tests can use `()`.
pub trait Proof: Send + 'static {}

impl<F: Send + 'static> Proof for F {}

/// Serves the reads of one task.
pub trait Reader<F>: Sync {
    /// Returns the current time.
    fn now(&self) -> Timestamp;

    /// Returns the reader for the steps of an etcd restore.
    fn restore(&self) -> &dyn RestoreReader<F>;

    /// Returns the reader for all other steps. This fails on the command line, whose restore runs
    /// without the API server that stores Ichor's objects.
    fn cluster(&self) -> Result<&dyn ClusterReader<F>, StepError>;
}
