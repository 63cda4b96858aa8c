//! The request for a restore from the command line.

use super::Location;
use crate::access::store::Identities;
use ichor_crds::NodeAddress;
use std::path::PathBuf;
use std::time::Duration;

/// The arguments of a restore. The type has no `Debug`, because it holds keys.
#[derive(Default)]
pub struct Request {
    /// Where the snapshots are.
    pub location: Location,
    /// The name of the snapshot; `None` for the newest.
    pub snapshot: Option<String>,
    /// The keys that decrypt the snapshot.
    pub identities: Identities,
    /// YAML or JSON texts with the cluster's objects. If there are none, the objects that are
    /// stored with the snapshot are used.
    pub objects: Vec<String>,
    /// The text of the secrets bundle, to use instead of the bundle among the objects.
    pub bundle: Option<String>,
    /// The name of the cluster, if the objects contain several clusters.
    pub cluster: Option<String>,
    /// The addresses of the control planes. If there are none, those in the objects are used.
    pub control_planes: Vec<NodeAddress>,
    /// The addresses of workers, in addition to those in the objects.
    pub workers: Vec<NodeAddress>,
    /// The installation disk for each new machine, by its address.
    pub disks: Vec<(NodeAddress, String)>,
    /// The network link that gets the static addresses of each new machine, by its address.
    pub links: Vec<(NodeAddress, String)>,
    /// The folder that keeps the progress and a copy of the snapshot between runs.
    pub folder: PathBuf,
    /// Whether a step that has failed runs again (record 0095).
    pub retry: bool,
    /// Time limit for each stage.
    pub timeout: Duration,
}
