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
        self.with_existing(uid, |found| found.clone())
    }

    /// Calls `access` with what was found about a machine. Returns `None` if nothing was found yet.
    pub fn with_existing<R>(&self, uid: &str, access: impl FnOnce(&mut T) -> R) -> Option<R> {
        self.lock().get_mut(&digest(uid)).map(access)
    }

    /// Calls `access` with what was found about a machine, starting from the default if nothing
    /// was.
    pub fn with_or_default<R>(&self, uid: &str, access: impl FnOnce(&mut T) -> R) -> R
    where
        T: Default,
    {
        access(self.lock().entry(digest(uid)).or_default())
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
