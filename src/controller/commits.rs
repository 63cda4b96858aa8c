//! Tracks when the objects of each cluster were last edited. Tools apply a Git commit one object at
//! a time, so a change of a machine waits until the edits have stopped [whole-commits].

use crate::kit::digest::{Digest, digest};
use crate::kit::memory::Memory;
use crate::kit::{Kind, Manager, Store, Waker, spec_changed};
use crate::runtime::clock;
use ichor_core::Parsed;
use ichor_core::common::applied::is_applied;
use ichor_core::git::pruned::{Count, is_new_and_failed};
use ichor_core::git::quiet::EditSeries;
use ichor_core::git::restored::Revision;
use ichor_core::git::tools::Tool;
use ichor_crds::{
    ALLOW_UNKNOWN, LocalReference, TalosCluster, TalosConfigPatch, TalosMachine, TalosStorage,
};
use kube::{Resource, ResourceExt as _};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The recent edits of all clusters.
#[derive(Debug)]
pub struct Commits {
    /// Time without edits after which a commit counts as complete.
    quiet_period: Duration,
    /// The latest series of edits, by cluster name.
    edit_series: Memory<Option<EditSeries>>,
    /// Digest of the text that was last read from each patch's Secret, by patch name.
    secret_digests: Memory<Digest>,
}

impl Commits {
    /// Starts to watch the objects. Existing objects count as just edited, because the process may
    /// have started in the middle of a commit.
    pub fn watch(manager: &mut Manager, quiet_period: Duration) -> Arc<Self> {
        let commits = Arc::new(Self {
            quiet_period,
            edit_series: Memory::default(),
            secret_digests: Memory::default(),
        });
        let recorder = || {
            let commits = Arc::clone(&commits);
            move |cluster: &str| commits.note_edit(cluster)
        };
        let note = recorder();
        manager.on_change::<TalosCluster>(spec_changed, move |cluster| note(&cluster.name_any()));
        let note = recorder();
        manager.on_change::<TalosStorage>(spec_changed, move |storage| {
            note(&storage.spec.cluster_ref.name);
        });
        let note = recorder();
        manager.on_change::<TalosConfigPatch>(
            |before, now| {
                spec_changed(before, now)
                    || before.annotations().get(ALLOW_UNKNOWN)
                        != now.annotations().get(ALLOW_UNKNOWN)
            },
            move |patch| note(&patch.spec.cluster_ref.name),
        );
        let note = recorder();
        manager.on_change::<TalosMachine>(
            |before, now| spec_changed(before, now) || before.labels() != now.labels(),
            move |machine| {
                // Only approved machines count. Discovery may write the other machines at any time.
                if let Some(cluster) = &machine.spec.cluster_ref
                    && machine.is_approved()
                {
                    note(&cluster.name);
                }
            },
        );
        commits
    }

    /// Notes the text that was just read from a patch's Secret. Secrets are not watched, so an edit
    /// of a Secret counts from the moment when the new text is first read.
    pub fn note_secret_text(&self, patch: &TalosConfigPatch) {
        let text = digest(&patch.spec.patch);
        // Note the edit while `secret_digests` is locked. Otherwise a concurrent reader could find
        // the new text already known, and go on without waiting for the edit.
        self.secret_digests
            .with_or_default(&patch.name_any(), |known| {
                if std::mem::replace(known, text) != text {
                    self.note_edit(&patch.spec.cluster_ref.name);
                }
            });
    }

    /// Returns how long a decision must wait for the edits of a cluster to stop, or `None` if it
    /// may go on. `read_at` is when the decision began to read the objects.
    pub fn remaining_wait(&self, cluster: &str, read_at: Instant) -> Option<Duration> {
        self.edit_series
            .get(cluster)??
            .wait(read_at, clock::monotonic(), self.quiet_period)
    }

    /// Records that an object of the cluster was edited just now.
    fn note_edit(&self, cluster: &str) {
        self.edit_series.with_or_default(cluster, |series| {
            *series = Some(EditSeries::after_edit(
                *series,
                clock::monotonic(),
                self.quiet_period,
            ));
        });
    }
}

/// Counts the TalosConfigPatches and TalosStorages of a cluster, so that Ichor can notice when they
/// all vanish [pruning-changes-nothing].
pub fn count_declared(
    cluster: &str,
    patches: &Store<TalosConfigPatch>,
    storages: &Store<TalosStorage>,
) -> Count {
    let mut count = Count::default();
    for patch in patches.all() {
        if patch.spec.cluster_ref.name == cluster {
            add_to_count(&mut count, patch.object(), is_new_and_failed(&patch));
        }
    }
    for storage in storages.all() {
        if storage.spec.cluster_ref.name == cluster {
            add_to_count(&mut count, storage.object(), false);
        }
    }
    count
}

/// Identifies those of the TalosConfigPatches and TalosStorages that belong to a cluster.
pub fn revision(
    cluster: &str,
    patches: &[Arc<Parsed<TalosConfigPatch>>],
    storages: &[Arc<Parsed<TalosStorage>>],
) -> Revision {
    let patches = patches
        .iter()
        .filter(|patch| patch.spec.cluster_ref.name == cluster)
        .map(|patch| &patch.metadata);
    let storages = storages
        .iter()
        .filter(|storage| storage.spec.cluster_ref.name == cluster)
        .map(|storage| &storage.metadata);
    Revision::of(patches.chain(storages))
}

fn add_to_count(count: &mut Count, object: &impl Resource, has_failed: bool) {
    count.all += 1;
    count.from_git += usize::from(Tool::of(object.meta()).is_some());
    count.failed += usize::from(has_failed);
    if is_applied(object) {
        count.applied += 1;
        count.applied_and_failed += usize::from(has_failed);
    }
}

/// Reconciles the objects that refer to a cluster when the TalosCluster is created, or when Ichor
/// begins to manage it. Until then, their statuses say that they have no effect.
pub fn wake_on_adoption<K: Kind>(
    manager: &mut Manager,
    waker: &Waker,
    objects: Store<K>,
    cluster_of: fn(&K) -> &LocalReference,
) {
    manager.wake_on::<TalosCluster>(
        waker,
        |before, now| before.is_managed() != now.is_managed(),
        move |cluster| {
            let mut own = objects.all();
            own.retain(|object| cluster_of(object).name == cluster.name_any());
            own.iter().map(|object| object.name_any()).collect()
        },
    );
}
