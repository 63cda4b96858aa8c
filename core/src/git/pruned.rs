//! Notices that the whole folder of a cluster was deleted, by a tool or with kubectl [pruning-changes-nothing].
//!
//! The condition `Pruned` records that the cluster has had at least two patches and storages. Its reason says which of them count.

use crate::support::time::as_stored;
use ichor_crds::conditions::{CHANGE_FAILED, PRUNED, READY, cluster as reason};
use ichor_crds::{Acceptance, TalosCluster, TalosClusterStatus, TalosConfigPatch, condition};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use k8s_openapi::jiff::Timestamp;

/// The number of patches and storages of a cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Count {
    /// Those that Flux or Argo CD owns.
    pub from_git: usize,
    /// All of them.
    pub all: usize,
    /// Those for which [`is_new_and_failed`] holds.
    pub failed: usize,
}

/// Whether the objects of a cluster may still be changing [whole-commits].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Edits {
    /// More may follow.
    Ongoing,
    /// The quiet time has passed.
    Stopped,
}

/// Whether the patches and storages are gone.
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
    /// Judges a cluster that has so many patches and storages now.
    pub fn of(cluster: &TalosCluster, count: Count) -> Self {
        let left = if is_from_git(cluster) {
            count.from_git
        } else {
            count.all
        };
        let (Some(record), 0) = (record(cluster), left) else {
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

/// Whether the deletion of a patch is the revert of a failed change. If a cluster has no other objects, it loses nothing that has ever worked.
pub fn is_new_and_failed(patch: &TalosConfigPatch) -> bool {
    let mut conditions = patch.status.iter().flat_map(|status| &status.conditions);
    patch.metadata.generation == Some(1)
        && patch.spec.secret_ref.is_none()
        && conditions.any(|one| one.type_ == READY && one.reason == CHANGE_FAILED)
}

/// Whether only the objects of Flux or Argo CD count.
pub fn is_from_git(cluster: &TalosCluster) -> bool {
    record(cluster).is_some_and(|record| {
        [reason::OWNED_BY_GIT, reason::PRUNED].contains(&record.reason.as_str())
    })
}

/// Updates the condition `Pruned`. It stays while one object is left, because the objects are deleted one by one. Without a tool, it stays so
/// only until the edits stop: a person who deletes the last patch later means just that patch.
pub fn report(
    status: &mut TalosClusterStatus,
    cluster: &TalosCluster,
    count: Count,
    edits: Edits,
    now: Timestamp,
) {
    let is_gone = Folder::of(cluster, count) != Folder::Intact;
    let may_be_going = count.all == 1 && edits == Edits::Ongoing && record(cluster).is_some();
    let (reason, text) = if is_gone && is_from_git(cluster) {
        (
            reason::PRUNED,
            "all patches and TalosStorages that Flux or Argo CD owned are gone. Machines keep their settings until the objects return, or you accept the loss",
        )
    } else if is_gone {
        (
            reason::ALL_DELETED,
            "all patches and TalosStorages were deleted at once. Machines keep their settings until the objects return, or you accept the loss",
        )
    } else if count.from_git >= 2 || (count.from_git == 1 && is_from_git(cluster)) {
        (
            reason::OWNED_BY_GIT,
            "Flux or Argo CD owns patches or TalosStorages",
        )
    } else if (count.all >= 2 && count.failed < count.all) || may_be_going {
        (reason::DECLARED, "the cluster has patches or TalosStorages")
    } else {
        return status.conditions.retain(|one| one.type_ != PRUNED);
    };
    condition(
        &mut status.conditions,
        PRUNED,
        is_gone,
        reason,
        text,
        cluster.metadata.generation,
        as_stored(now),
    );
}

/// Whether the record in this status ends when the edits stop.
pub fn ends_with_edits(status: &TalosClusterStatus, count: Count) -> bool {
    let mut conditions = status.conditions.iter();
    count.all == 1 && conditions.any(|one| one.type_ == PRUNED && one.reason == reason::DECLARED)
}

fn record(cluster: &TalosCluster) -> Option<&Condition> {
    let mut conditions = cluster.status.as_ref()?.conditions.iter();
    conditions.find(|one| one.type_ == PRUNED)
}
