//! Notices that all patches and TalosStorages of a cluster were deleted together, as happens when
//! its folder is removed from Git or deleted with kubectl [pruning-changes-nothing].
//!
//! The condition `Pruned` is false once the cluster has had at least two such objects, and becomes
//! true when they are gone. Its reason records which objects count (see [`Scope`]). If they return
//! in a way that does not count, [`super::restored`] notices that.

use crate::HasConditions as _;
use crate::common::time::truncate_to_seconds;
use ichor_crds::conditions::{CHANGE_FAILED, PRUNED, READY, cluster as reason};
use ichor_crds::{Acceptance, TalosCluster, TalosClusterStatus, TalosConfigPatch, condition};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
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
    fn in_scope(self, scope: Scope) -> usize {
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
    /// The objects that Flux or Argo CD owns.
    Git,
    /// The objects that come from an applied file. A patch from `ichor config patch` is not among
    /// them.
    Applied,
    /// All objects, whatever their origin.
    All,
}

impl Scope {
    /// Returns the scope that the status of a cluster records.
    pub fn of(cluster: &TalosCluster) -> Self {
        pruned_condition(cluster).map_or(Self::All, Self::of_condition)
    }

    /// Returns the message which says that the objects of this scope are gone.
    pub fn loss(self) -> &'static str {
        match self {
            Self::Git => "all patches and TalosStorages that Flux or Argo CD owned are gone",
            Self::Applied => {
                "all patches and TalosStorages from applied files were deleted at once"
            }
            Self::All => "all patches and TalosStorages were deleted at once",
        }
    }

    fn of_condition(pruned: &Condition) -> Self {
        match pruned.reason.as_str() {
            reason::OWNED_BY_GIT | reason::PRUNED => Self::Git,
            reason::DECLARED_IN_FILES | reason::FILES_DELETED => Self::Applied,
            _ => Self::All,
        }
    }

    /// Returns the reason and the message of the condition `Pruned`.
    fn describe(self, is_gone: bool) -> (&'static str, String) {
        let remedy = match self {
            // Name the way back that always works. Objects from `kubectl create` end the hold only
            // once every machine has been compared with them.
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
    /// Compares the condition `Pruned` of a cluster with the current `count` of its objects.
    pub fn of(cluster: &TalosCluster, count: Count) -> Self {
        let Some(pruned) = pruned_condition(cluster) else {
            return Self::Intact;
        };
        if count.in_scope(Scope::of(cluster)) > 0 {
            return Self::Intact;
        }
        let acceptance = acceptance(pruned.last_transition_time.0);
        if pruned.status != "True" {
            Self::Unreported
        } else if cluster.spec.accept.contains(&acceptance) {
            Self::Intact
        } else {
            Self::Pruned(acceptance)
        }
    }
}

/// Returns when the controller noticed the loss that the status of a cluster reports.
pub fn lost_at(cluster: &TalosCluster) -> Option<Timestamp> {
    let pruned = pruned_condition(cluster)?;
    (pruned.status == "True").then_some(pruned.last_transition_time.0)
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

/// Sets or removes the condition `Pruned`.
///
/// The objects of a folder are deleted one by one, so the condition stays while a single object is
/// left. Without Flux or Argo CD, the condition stays only until the edits stop: a person who
/// deletes the last patch some time later means to delete just that patch.
pub fn report(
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
        Some(Scope::of(cluster))
    } else {
        scope_to_watch(cluster, count, edits)
    };
    let Some(scope) = scope else {
        status
            .conditions
            .retain(|condition| condition.type_ != PRUNED);
        return;
    };
    let (reason, text) = scope.describe(is_gone);
    condition(
        &mut status.conditions,
        PRUNED,
        is_gone,
        reason,
        &text,
        cluster.metadata.generation,
        truncate_to_seconds(now),
    );
}

/// Returns the scope whose loss would count as pruning; `None` if the cluster has too few objects.
fn scope_to_watch(cluster: &TalosCluster, count: Count, edits: Edits) -> Option<Scope> {
    let recorded = pruned_condition(cluster).map(Scope::of_condition);
    let are_edits_ongoing = edits == Edits::Ongoing;

    // A scope is watched from two objects on. If all of them are new patches that have failed,
    // their deletion is a revert, and no loss.
    let has_git_folder = count.from_git >= 2;
    let has_applied_folder = count.applied >= 2 && count.applied_and_failed < count.applied;
    let has_any_folder = count.all >= 2 && count.failed < count.all;

    // A single object may be the rest of a folder that is being deleted, so a watched scope stays
    // watched. Outside Git, that lasts only until the edits stop.
    let is_last_from_git = count.from_git == 1 && recorded == Some(Scope::Git);
    let is_last_applied =
        count.applied == 1 && are_edits_ongoing && recorded == Some(Scope::Applied);
    let is_last_of_all = count.all == 1 && are_edits_ongoing && recorded.is_some();

    if has_git_folder || is_last_from_git {
        Some(Scope::Git)
    } else if has_applied_folder || is_last_applied {
        Some(Scope::Applied)
    } else if has_any_folder || is_last_of_all {
        Some(Scope::All)
    } else {
        None
    }
}

/// Whether the condition `Pruned` is kept only because edits are ongoing. The cluster must then be
/// reconciled again when they stop.
pub fn expires_when_edits_stop(status: &TalosClusterStatus, count: Count) -> bool {
    status
        .conditions
        .iter()
        .find(|condition| condition.type_ == PRUNED)
        .map(Scope::of_condition)
        .is_some_and(|scope| scope != Scope::Git && count.in_scope(scope) == 1)
}

/// Returns the stored condition `Pruned`.
fn pruned_condition(cluster: &TalosCluster) -> Option<&Condition> {
    cluster.condition(PRUNED)
}
