//! Remembers the resource versions that this process may have overwritten.
//!
//! A cache keeps the old version of an object until the watch delivers the write. A new status that
//! equals the status of such a stale version must still be written, because the API server may have
//! another status by now [steady-state-writes-nothing].

use super::digest::{Digest, digest};
use kube::Resource;
use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Maximum number of remembered versions. It is enough for the writes of a large rollout during the
/// seconds that it takes to notice a dead watch.
const VERSIONS_MAX: usize = 4096;

/// The versions that may have been overwritten, oldest first. Each version has only its latest
/// note.
#[derive(Debug, Default)]
pub(super) struct Overwritten(Mutex<VecDeque<Note>>);

/// One writer's note that it may have overwritten a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Note {
    version: Digest,
    /// Distinguishes the notes of different writers for the same version.
    id: u64,
}

impl Overwritten {
    /// Notes that this version of an object may be overwritten. If the list is full, the oldest
    /// note is dropped.
    pub(super) fn note(&self, object: &impl Resource) -> Note {
        let note = Note {
            version: version_of(object),
            id: rand::random(),
        };
        let mut notes = self.lock();
        notes.retain(|known| known.version != note.version);
        if notes.len() == VERSIONS_MAX {
            notes.pop_front();
        }
        notes.push_back(note);
        note
    }

    /// Withdraws a note after a write that has changed nothing. If another writer has noted the
    /// same version since, that writer's note stays.
    pub(super) fn forget(&self, note: Note) {
        self.lock().retain(|known| *known != note);
    }

    /// Whether this version of an object may have been overwritten.
    pub(super) fn contains(&self, object: &impl Resource) -> bool {
        let version = version_of(object);
        self.lock().iter().any(|known| known.version == version)
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<Note>> {
        // Nothing panics while the notes are locked.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn version_of(object: &impl Resource) -> Digest {
    digest((&object.meta().uid, &object.meta().resource_version))
}

#[cfg(test)]
mod tests {
    use super::*;
    use k8s_openapi::api::core::v1::Secret;

    fn object(uid: &str, version: usize) -> Secret {
        let mut object = Secret::default();
        object.metadata.uid = Some(uid.to_owned());
        object.metadata.resource_version = Some(version.to_string());
        object
    }

    #[test]
    fn only_the_newest_versions_are_kept() {
        let overwritten = Overwritten::default();
        for version in 0..=VERSIONS_MAX {
            overwritten.note(&object("a", version));
        }
        let earlier = overwritten.note(&object("a", 3));
        overwritten.note(&object("a", 3));
        overwritten.forget(earlier);
        overwritten.forget(overwritten.note(&object("a", 2)));
        for (case, uid, version, want) in [
            ("the oldest", "a", 0, false),
            ("a retry displaces nothing", "a", 1, true),
            ("forgotten", "a", 2, false),
            ("noted by another writer", "a", 3, true),
            ("another object", "b", 1, false),
        ] {
            assert_eq!(overwritten.contains(&object(uid, version)), want, "{case}");
        }
    }
}
