//! Notices that the settings of a pruned folder are back, although its objects are not applied
//! from files again [pruning-changes-nothing].
//!
//! An object from `kubectl create` or `ichor config patch` may be a lost one or an unrelated one.
//! Only the machines can tell, because they still run the lost settings.

use super::pruned::lost_at;
use crate::common::digest::{Digest, digest};
use crate::common::time::elapsed;
use ichor_crds::TalosCluster;
use k8s_openapi::jiff::Timestamp;
use kube::core::ObjectMeta;
use std::collections::BTreeSet;
use std::time::Duration;

/// How much earlier than its report a loss may have happened. `kubectl replace --force` creates the
/// new objects before the controller has reported the loss of the old ones.
const REPORT_DELAY_MAX: Duration = Duration::from_secs(15);

/// Whether an object was created after the loss that the cluster has reported at `lost_at`.
pub(crate) fn is_created_since_loss(created: Timestamp, lost_at: Timestamp) -> bool {
    elapsed(created, lost_at) <= REPORT_DELAY_MAX
}

/// Identifies the patches and TalosStorages of a cluster at one moment, within this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Revision {
    generations: Digest,
    last_created: Option<Timestamp>,
}

impl Revision {
    /// Takes the metadata of the objects, in any order.
    pub fn of<'a>(objects: impl IntoIterator<Item = &'a ObjectMeta>) -> Self {
        let mut generations = BTreeSet::new();
        let mut last_created = None;
        for object in objects {
            generations.insert((&object.uid, object.generation));
            let created = object.creation_timestamp.as_ref().map(|time| time.0);
            last_created = last_created.max(created);
        }
        Self {
            generations: digest(generations),
            last_created,
        }
    }

    /// Whether these objects make up for the loss that the cluster reports: one of them was created
    /// since the loss, and no machine would lose a setting.
    ///
    /// `lossless` has an entry for each approved machine: the revision of its last comparison, if
    /// that took nothing away. Without any machine, nothing shows that the settings are back.
    pub fn restores(self, cluster: &TalosCluster, lossless: &[Option<Self>]) -> bool {
        let (Some(lost_at), Some(created)) = (lost_at(cluster), self.last_created) else {
            return false;
        };
        is_created_since_loss(created, lost_at)
            && !lossless.is_empty()
            && lossless.iter().all(|compared| *compared == Some(self))
    }
}
