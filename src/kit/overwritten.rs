//! Remembers the versions of objects that this process may have overwritten. A store keeps such a version until the watch brings the write.

use super::digest::{Digest, digest};
use kube::Resource;
use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Maximum number of versions. It covers the writes of a large rollout in the seconds that it takes to notice a dead watch.
const VERSIONS_MAX: usize = 4096;

/// The last note of each version, oldest first.
#[derive(Debug, Default)]
pub(super) struct Overwritten(Mutex<VecDeque<Note>>);

/// A version, as one writer has noted it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Note {
    version: Digest,
    id: u64,
}

impl Overwritten {
    /// Adds the version of an object.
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

    /// Removes a version that the API server still had, unless another writer has noted it since.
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
