//! Notices that a tool has deleted the whole folder of a cluster [pruning-changes-nothing].

use crate::support::time::as_stored;
use ichor_crds::conditions::{PRUNED, cluster as reason};
use ichor_crds::{Acceptance, TalosCluster, TalosClusterStatus, condition};
use k8s_openapi::jiff::Timestamp;

/// Whether the patches and storages from Git are gone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Folder {
    /// Some are left, there never were two, or a person has accepted their loss.
    Intact,
    /// They are gone, and the status of the cluster does not say so yet.
    Unreported,
    /// They are gone. Machines lose their settings only with this acceptance.
    Pruned(Acceptance),
}

impl Folder {
    /// Judges a cluster for which the tools own so many patches and storages now.
    pub fn of(cluster: &TalosCluster, owned: usize) -> Self {
        let mut conditions = cluster.status.iter().flat_map(|status| &status.conditions);
        let Some(record) = conditions.find(|one| one.type_ == PRUNED && owned == 0) else {
            return Self::Intact;
        };
        // The next accident has another time, and so needs another acceptance.
        let consent = Acceptance::new(
            Acceptance::PRUNED,
            record.last_transition_time.0.to_string(),
        );
        if record.status != "True" {
            Self::Unreported
        } else if cluster.spec.accept.contains(&consent) {
            Self::Intact
        } else {
            Self::Pruned(consent)
        }
    }
}

/// Updates the condition `Pruned`. It stays while one object is left, because a tool deletes them one by one.
pub fn report(
    status: &mut TalosClusterStatus,
    cluster: &TalosCluster,
    owned: usize,
    now: Timestamp,
) {
    let is_recorded = status.conditions.iter().any(|one| one.type_ == PRUNED);
    let (is_pruned, reason, text) = if Folder::of(cluster, owned) != Folder::Intact {
        (
            true,
            reason::PRUNED,
            "all patches and TalosStorages that Flux or Argo CD owned are gone. Machines keep their settings until the objects return, or you accept the loss",
        )
    } else if owned >= 2 || (owned == 1 && is_recorded) {
        (
            false,
            reason::OWNED_BY_GIT,
            "Flux or Argo CD owns patches or TalosStorages",
        )
    } else {
        return status.conditions.retain(|one| one.type_ != PRUNED);
    };
    condition(
        &mut status.conditions,
        PRUNED,
        is_pruned,
        reason,
        text,
        cluster.metadata.generation,
        as_stored(now),
    );
}
