//! The request for a restore from the command line.

use super::Location;
use crate::access::store::Identities;
use ichor_crds::NodeAddress;
use std::path::PathBuf;
use std::time::Duration;

/// What to restore. There is no `Debug`.
#[derive(Default)]
pub struct Request {
    /// Where the snapshots are.
    pub location: Location,
    /// Name of the snapshot, instead of the newest.
    pub snapshot: Option<String>,
    /// The keys that decrypt it.
    pub identities: Identities,
    /// Texts with the objects of the cluster, instead of those beside the snapshot.
    pub objects: Vec<String>,
    /// The secrets bundle, if the objects do not have it.
    pub bundle: Option<String>,
    /// The cluster, if the objects have several.
    pub cluster: Option<String>,
    /// The control planes, instead of those in the objects.
    pub control_planes: Vec<NodeAddress>,
    /// Workers besides those in the objects.
    pub workers: Vec<NodeAddress>,
    /// The disks of new machines.
    pub disks: Vec<(NodeAddress, String)>,
    /// The links of new machines for their static addresses.
    pub links: Vec<(NodeAddress, String)>,
    /// The state folder.
    pub folder: PathBuf,
    /// Whether a step that has failed runs again (record 0095).
    pub retry: bool,
    /// Time limit for each stage.
    pub timeout: Duration,
}
