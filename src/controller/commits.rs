//! Notes each edit of the objects of a cluster, so that changes wait for the rest of a commit [whole-commits].

use crate::kit::digest::{Digest, digest};
use crate::kit::memory::Memory;
use crate::kit::{Kind, Manager, Store, Waker, spec_changed};
use crate::runtime::clock;
use ichor_core::common::applied::is_applied;
use ichor_core::git::pruned::{Count, is_new_and_failed};
use ichor_core::git::quiet::Burst;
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
    quiet: Duration,
    /// The last edits, by the name of their cluster.
    bursts: Memory<Option<Burst>>,
    /// The text that was last read from the Secret of each patch, by the name of the patch.
    texts: Memory<Digest>,
}

impl Commits {
    /// Starts to watch the objects. Those that exist count as edited now, because the process may have started in the middle of a commit.
    pub fn watch(manager: &mut Manager, quiet: Duration) -> Arc<Self> {
        let commits = Arc::new(Self {
            quiet,
            bursts: Memory::default(),
            texts: Memory::default(),
        });
        let noting = || {
            let commits = Arc::clone(&commits);
            move |cluster: &str| commits.note(cluster)
        };
        let note = noting();
        manager.on_change::<TalosCluster>(spec_changed, move |cluster| note(&cluster.name_any()));
        let note = noting();
        manager.on_change::<TalosStorage>(spec_changed, move |storage| {
            note(&storage.spec.cluster_ref.name);
        });
        let note = noting();
        manager.on_change::<TalosConfigPatch>(
            |before, now| {
                spec_changed(before, now)
                    || before.annotations().get(ALLOW_UNKNOWN)
                        != now.annotations().get(ALLOW_UNKNOWN)
            },
            move |patch| note(&patch.spec.cluster_ref.name),
        );
        let note = noting();
        manager.on_change::<TalosMachine>(
            |before, now| spec_changed(before, now) || before.labels() != now.labels(),
            move |machine| {
                // Discovery writes the others at any time.
                if let Some(cluster) = machine
                    .spec
                    .cluster_ref
                    .as_ref()
                    .filter(|_| machine.is_approved())
                {
                    note(&cluster.name);
                }
            },
        );
        commits
    }

    /// Notes the text that a patch has just got from its Secret. Secrets are not watched, so an edit counts from its first reading.
    pub fn note_text(&self, patch: &TalosConfigPatch) {
        let text = digest(&patch.spec.patch);
        // Another reader must not find the new text before the edit is noted.
        self.texts.note(&patch.name_any(), |known| {
            if std::mem::replace(known, text) != text {
                self.note(&patch.spec.cluster_ref.name);
            }
        });
    }

    /// Returns the time for which a decision must wait that began to read the objects of a cluster at `read_at`.
    pub fn wait(&self, cluster: &str, read_at: Instant) -> Option<Duration> {
        self.bursts
            .get(cluster)??
            .wait(read_at, clock::monotonic(), self.quiet)
    }

    fn note(&self, cluster: &str) {
        self.bursts.note(cluster, |burst| {
            *burst = Some(Burst::after_edit(*burst, clock::monotonic(), self.quiet));
        });
    }
}

/// Counts the patches and storages of a cluster.
pub fn count_declared(
    cluster: &str,
    patches: &Store<TalosConfigPatch>,
    storages: &Store<TalosStorage>,
) -> Count {
    let mut count = Count::default();
    for patch in patches.all() {
        if patch.spec.cluster_ref.name == cluster {
            add(&mut count, &**patch, is_new_and_failed(&patch));
        }
    }
    for storage in storages.all() {
        if storage.spec.cluster_ref.name == cluster {
            add(&mut count, &**storage, false);
        }
    }
    count
}

fn add(count: &mut Count, object: &impl Resource, has_failed: bool) {
    count.all += 1;
    count.from_git += usize::from(Tool::of(object.meta()).is_some());
    count.failed += usize::from(has_failed);
    if is_applied(object) {
        count.applied += 1;
        count.applied_and_failed += usize::from(has_failed);
    }
}

/// Wakes the objects of a cluster when that arrives, or when Ichor begins to manage it. Until then, they report that they have no effect.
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
