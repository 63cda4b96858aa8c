//! Remembers what was found about machines, so that the next check of an unchanged machine is cheap.

use super::digest::{Digest, digest};
use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// What was found about machines, by UID.
#[derive(Debug)]
pub struct Memory<T>(Mutex<HashMap<Digest, T>>);

impl<T> Default for Memory<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T: Clone> Memory<T> {
    /// Returns what was found about a machine.
    pub fn get(&self, uid: &str) -> Option<T> {
        self.known(uid, |found| found.clone())
    }

    /// Reads or changes what was found about a machine; `None` if nothing was.
    pub fn known<R>(&self, uid: &str, with: impl FnOnce(&mut T) -> R) -> Option<R> {
        self.lock().get_mut(&digest(uid)).map(with)
    }

    /// Adds to what was found about a machine.
    pub fn note<R>(&self, uid: &str, with: impl FnOnce(&mut T) -> R) -> R
    where
        T: Default,
    {
        with(self.lock().entry(digest(uid)).or_default())
    }

    /// Replaces what was found about a machine.
    pub fn set(&self, uid: String, found: T) {
        self.lock().insert(digest(uid), found);
    }

    /// Forgets a machine.
    pub fn forget(&self, uid: &str) {
        self.lock().remove(&digest(uid));
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<Digest, T>> {
        // Nothing panics while the map is locked.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
