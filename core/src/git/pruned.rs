//! Notices that all patches and TalosStorages of a cluster were deleted together, as happens when
//! its folder is removed from Git or deleted with kubectl [pruning-changes-nothing].
//!
//! A cluster gets `status.pruneGuard` once it has had at least two such objects. The field says
//! which objects count, and since when they are gone. If they return in a way that does not count,
//! [`super::restored`] notices that.

use crate::common::time::truncate_to_seconds;
use ichor_crds::conditions::{CHANGE_FAILED, PRUNED, READY, cluster as reason};
use ichor_crds::{
    Acceptance, PruneGuard, PruneScope, TalosCluster, TalosClusterStatus, TalosConfigPatch,
    condition,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;

/// The number of patches and TalosStorages of a cluster, by origin.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Count {
    /// The objects that Flux or Argo CD owns.
    pub from_git: usize,
    /// All objects, whatever their origin.
    pub all: usize,
    /// The patches for which [`is_new_and_failed`] is true.
    pub failed: usize,
    /// The objects that come from an applied file.
    pub applied: usize,
    /// The patches that count in both `applied` and `failed`.
    pub applied_and_failed: usize,
}

impl Count {
    fn in_scope(self, scope: PruneScope) -> usize {
        match scope {
            PruneScope::Git => self.from_git,
            PruneScope::Applied => self.applied,
            PruneScope::All => self.all,
        }
    }
}

/// Returns the scope that the status of a cluster records.
pub(crate) fn scope(cluster: &TalosCluster) -> PruneScope {
    guard(cluster).map_or(PruneScope::All, |guard| guard.scope)
}

/// Returns the message which says that the objects of a scope are gone.
pub(crate) fn describe_loss(scope: PruneScope) -> &'static str {
    match scope {
        PruneScope::Git => "all patches and TalosStorages that Flux or Argo CD owned are gone",
        PruneScope::Applied => {
            "all patches and TalosStorages from applied files were deleted at once"
        }
        PruneScope::All => "all patches and TalosStorages were deleted at once",
    }
}

/// Returns the reason and the message of the condition `Pruned`.
fn describe(scope: PruneScope, is_gone: bool) -> (&'static str, String) {
    let remedy = match scope {
        // Name the way back that always works. Objects from `kubectl create` end the hold only
        // once every machine has been compared with them.
        PruneScope::Applied => "the files are applied again",
        PruneScope::Git | PruneScope::All => "the objects return",
    };
    let lost = || {
        format!(
            "{}. Machines keep their settings until {remedy}, or you accept the loss",
            describe_loss(scope)
        )
    };
    match (scope, is_gone) {
        (PruneScope::Git, true) => (reason::PRUNED, lost()),
        (PruneScope::Applied, true) => (reason::FILES_DELETED, lost()),
        (PruneScope::All, true) => (reason::ALL_DELETED, lost()),
        (PruneScope::Git, false) => (
            reason::OWNED_BY_GIT,
            "Flux or Argo CD owns patches or TalosStorages".to_owned(),
        ),
        (PruneScope::Applied, false) => (
            reason::DECLARED_IN_FILES,
            "the cluster has patches or TalosStorages from applied files".to_owned(),
        ),
        (PruneScope::All, false) => (
            reason::DECLARED,
            "the cluster has patches or TalosStorages".to_owned(),
        ),
    }
}

/// Whether the objects of a cluster may still be changing [whole-commits].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Edits {
    /// The last edit was so recent that more edits of the same commit may follow.
    Ongoing,
    /// No object has changed for a while (the quiet time of [`super::quiet`]).
    Stopped,
}

/// Whether the patches and storages are gone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Folder {
    /// Some objects are left, there never were two, or a person has accepted their loss.
    Intact,
    /// The objects are gone, but the status of the cluster does not say so yet.
    Unreported,
    /// The objects are gone. Machines keep their settings until the TalosCluster has this
    /// acceptance.
    Pruned(Acceptance),
}

impl Folder {
    /// Compares the guard of a cluster with the current `count` of its objects.
    pub fn of(cluster: &TalosCluster, count: Count) -> Self {
        let Some(guard) = guard(cluster) else {
            return Self::Intact;
        };
        if count.in_scope(guard.scope) > 0 {
            return Self::Intact;
        }
        let Some(pruned_at) = &guard.pruned_at else {
            return Self::Unreported;
        };
        let acceptance = acceptance(pruned_at.0);
        if cluster.spec.accept.contains(&acceptance) {
            Self::Intact
        } else {
            Self::Pruned(acceptance)
        }
    }
}

/// Returns when the controller noticed the loss that the status of a cluster reports.
pub fn lost_at(cluster: &TalosCluster) -> Option<Timestamp> {
    Some(guard(cluster)?.pruned_at.as_ref()?.0)
}

/// Returns the acceptance of a loss. It contains the time, so that it does not cover a later loss.
pub fn acceptance(lost_at: Timestamp) -> Acceptance {
    Acceptance::new(Acceptance::PRUNED, lost_at.to_string())
}

/// Whether a patch was never edited and its change has failed, so that deleting it is a revert. A
/// cluster that has only such patches loses nothing that has ever worked when they are deleted.
pub fn is_new_and_failed(patch: &TalosConfigPatch) -> bool {
    patch.metadata.generation == Some(1)
        && patch.spec.secret_ref.is_none()
        && patch
            .status
            .iter()
            .flat_map(|status| &status.conditions)
            .any(|condition| condition.type_ == READY && condition.reason == CHANGE_FAILED)
}

/// Sets or removes `status.pruneGuard`, and derives the condition `Pruned`.
///
/// The objects of a folder are deleted one by one, so the guard stays while a single object is
/// left. Without Flux or Argo CD, the guard stays only until the edits stop: a person who
/// deletes the last patch some time later means to delete just that patch.
pub(crate) fn report(
    status: &mut TalosClusterStatus,
    cluster: &TalosCluster,
    count: Count,
    edits: Edits,
    now: Timestamp,
) {
    let folder = Folder::of(cluster, count);
    report_folder(status, cluster, &folder, count, edits, now);
}

/// Like [`report`], for a caller that knows more about the `folder` than the count shows.
pub fn report_folder(
    status: &mut TalosClusterStatus,
    cluster: &TalosCluster,
    folder: &Folder,
    count: Count,
    edits: Edits,
    now: Timestamp,
) {
    let is_gone = *folder != Folder::Intact;
    let scope = if is_gone {
        Some(scope(cluster))
    } else {
        scope_to_watch(cluster, count, edits)
    };
    let Some(scope) = scope else {
        status.prune_guard = None;
        status
            .conditions
            .retain(|condition| condition.type_ != PRUNED);
        return;
    };
    // The time of a loss never changes, because `spec.accept` may have it.
    let recorded = status.prune_guard.take().and_then(|guard| guard.pruned_at);
    let now = truncate_to_seconds(now);
    let pruned_at = is_gone.then(|| recorded.unwrap_or(Time(now)));
    status.prune_guard = Some(PruneGuard { scope, pruned_at });
    let (reason, text) = describe(scope, is_gone);
    condition(
        &mut status.conditions,
        PRUNED,
        is_gone,
        reason,
        &text,
        cluster.metadata.generation,
        now,
    );
}

/// Returns the scope whose loss would count as pruning; `None` if the cluster has too few objects.
fn scope_to_watch(cluster: &TalosCluster, count: Count, edits: Edits) -> Option<PruneScope> {
    let recorded = guard(cluster).map(|guard| guard.scope);
    let are_edits_ongoing = edits == Edits::Ongoing;

    // A scope is watched from two objects on. If all of them are new patches that have failed,
    // their deletion is a revert, and no loss.
    let has_git_folder = count.from_git >= 2;
    let has_applied_folder = count.applied >= 2 && count.applied_and_failed < count.applied;
    let has_any_folder = count.all >= 2 && count.failed < count.all;

    // A single object may be the rest of a folder that is being deleted, so a watched scope stays
    // watched. Outside Git, that lasts only until the edits stop.
    let is_last_from_git = count.from_git == 1 && recorded == Some(PruneScope::Git);
    let is_last_applied =
        count.applied == 1 && are_edits_ongoing && recorded == Some(PruneScope::Applied);
    let is_last_of_all = count.all == 1 && are_edits_ongoing && recorded.is_some();

    if has_git_folder || is_last_from_git {
        Some(PruneScope::Git)
    } else if has_applied_folder || is_last_applied {
        Some(PruneScope::Applied)
    } else if has_any_folder || is_last_of_all {
        Some(PruneScope::All)
    } else {
        None
    }
}

/// Whether the guard is kept only because edits are ongoing. The cluster must then be
/// reconciled again when they stop.
pub fn expires_when_edits_stop(status: &TalosClusterStatus, count: Count) -> bool {
    status
        .prune_guard
        .as_ref()
        .is_some_and(|guard| guard.scope != PruneScope::Git && count.in_scope(guard.scope) == 1)
}

fn guard(cluster: &TalosCluster) -> Option<&PruneGuard> {
    cluster.status.as_ref()?.prune_guard.as_ref()
}
