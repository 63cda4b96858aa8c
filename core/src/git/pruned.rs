//! Notices that the whole folder of a cluster was deleted, by a tool or with kubectl [pruning-changes-nothing].
//!
//! The condition `Pruned` records that the cluster has had at least two patches and storages. Its reason says which of them count.

use crate::common::time::as_stored;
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
    /// Those that come from an applied file.
    pub applied: usize,
    /// Those that are both applied and failed.
    pub applied_and_failed: usize,
}

impl Count {
    fn of(self, scope: Scope) -> usize {
        match scope {
            Scope::Git => self.from_git,
            Scope::Applied => self.applied,
            Scope::All => self.all,
        }
    }
}

/// The patches and storages that count as the folder of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// Those that Flux or Argo CD owns.
    Git,
    /// Those that come from an applied file. A patch from `ichor config patch` does not.
    Applied,
    /// All of them.
    All,
}

impl Scope {
    /// Returns the scope that the status of a cluster records.
    pub fn of(cluster: &TalosCluster) -> Self {
        record(cluster).map_or(Self::All, Self::of_record)
    }

    /// Says that the folder is gone.
    pub fn loss(self) -> &'static str {
        match self {
            Self::Git => "all patches and TalosStorages that Flux or Argo CD owned are gone",
            Self::Applied => {
                "all patches and TalosStorages from applied files were deleted at once"
            }
            Self::All => "all patches and TalosStorages were deleted at once",
        }
    }

    fn of_record(record: &Condition) -> Self {
        match record.reason.as_str() {
            reason::OWNED_BY_GIT | reason::PRUNED => Self::Git,
            reason::DECLARED_IN_FILES | reason::FILES_DELETED => Self::Applied,
            _ => Self::All,
        }
    }

    /// Returns the reason and the message of the condition.
    fn describe(self, is_gone: bool) -> (&'static str, String) {
        let remedy = match self {
            // An object from `kubectl create` does not count as applied.
            Self::Applied => "the files are applied again",
            Self::Git | Self::All => "the objects return",
        };
        let lost = || {
            format!(
                "{}. Machines keep their settings until {remedy}, or you accept the loss",
                self.loss()
            )
        };
        match (self, is_gone) {
            (Self::Git, true) => (reason::PRUNED, lost()),
            (Self::Applied, true) => (reason::FILES_DELETED, lost()),
            (Self::All, true) => (reason::ALL_DELETED, lost()),
            (Self::Git, false) => (
                reason::OWNED_BY_GIT,
                "Flux or Argo CD owns patches or TalosStorages".to_owned(),
            ),
            (Self::Applied, false) => (
                reason::DECLARED_IN_FILES,
                "the cluster has patches or TalosStorages from applied files".to_owned(),
            ),
            (Self::All, false) => (
                reason::DECLARED,
                "the cluster has patches or TalosStorages".to_owned(),
            ),
        }
    }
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
        let left = count.of(Scope::of(cluster));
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
    let recorded = record(cluster).map(Scope::of_record);
    let is_edited = edits == Edits::Ongoing;
    let scope = if is_gone {
        Scope::of(cluster)
    } else if count.from_git >= 2 || (count.from_git == 1 && recorded == Some(Scope::Git)) {
        Scope::Git
    } else if (count.applied >= 2 && count.applied_and_failed < count.applied)
        || (count.applied == 1 && is_edited && recorded == Some(Scope::Applied))
    {
        Scope::Applied
    } else if (count.all >= 2 && count.failed < count.all)
        || (count.all == 1 && is_edited && recorded.is_some())
    {
        Scope::All
    } else {
        return status.conditions.retain(|one| one.type_ != PRUNED);
    };
    let (reason, text) = scope.describe(is_gone);
    condition(
        &mut status.conditions,
        PRUNED,
        is_gone,
        reason,
        &text,
        cluster.metadata.generation,
        as_stored(now),
    );
}

/// Whether the record in this status ends when the edits stop.
pub fn ends_with_edits(status: &TalosClusterStatus, count: Count) -> bool {
    let mut conditions = status.conditions.iter();
    let record = conditions.find(|one| one.type_ == PRUNED);
    record
        .map(Scope::of_record)
        .is_some_and(|scope| scope != Scope::Git && count.of(scope) == 1)
}

fn record(cluster: &TalosCluster) -> Option<&Condition> {
    let mut conditions = cluster.status.as_ref()?.conditions.iter();
    conditions.find(|one| one.type_ == PRUNED)
}
