//! Remembers the versions of objects that this process may have overwritten. A store keeps such a version until the watch brings the write.

use super::digest::{Digest, digest};
use kube::Resource;
use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Maximum number of versions. It covers the writes of a large rollout in the seconds that it takes to notice a dead watch.
const VERSIONS_MAX: usize = 4096;

/// The versions, oldest first.
#[derive(Debug, Default)]
pub(super) struct Overwritten(Mutex<VecDeque<Digest>>);

impl Overwritten {
    /// Adds the version of an object.
    pub(super) fn note(&self, object: &impl Resource) {
        let version = version_of(object);
        let mut versions = self.lock();
        versions.retain(|known| *known != version);
        if versions.len() == VERSIONS_MAX {
            versions.pop_front();
        }
        versions.push_back(version);
    }

    /// Removes the version of an object, because the API server still has it.
    pub(super) fn forget(&self, object: &impl Resource) {
        let version = version_of(object);
        self.lock().retain(|known| *known != version);
    }

    /// Whether this version of an object may have been overwritten.
    pub(super) fn contains(&self, object: &impl Resource) -> bool {
        self.lock().contains(&version_of(object))
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<Digest>> {
        // Nothing panics while the versions are locked.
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
        for version in (0..=VERSIONS_MAX).chain([3, 3]) {
            overwritten.note(&object("a", version));
        }
        overwritten.forget(&object("a", 2));
        for (case, uid, version, want) in [
            ("the oldest", "a", 0, false),
            ("a retry displaces nothing", "a", 1, true),
            ("forgotten", "a", 2, false),
            ("another object", "b", 1, false),
        ] {
            assert_eq!(overwritten.contains(&object(uid, version)), want, "{case}");
        }
    }
}
