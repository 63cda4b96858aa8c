//! Limits on the API requests of all reviews together.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::Semaphore;

/// Maximum number of concurrent API requests.
pub(crate) const AT_ONCE: usize = 32;
/// Maximum number of reviews that hold a large part of one kind in memory; each may use many MiB.
pub(crate) const BROAD_AT_ONCE: usize = 2;

/// The semaphores that all reviews share.
pub(crate) struct LookupLimits {
    /// For API requests.
    pub(crate) requests: Semaphore,
    /// For reviews that hold the objects of a broad selector, by resource: lists of machines do not delay lists of
    /// clusters.
    broad: Mutex<BTreeMap<String, Arc<Semaphore>>>,
}

impl Default for LookupLimits {
    fn default() -> Self {
        Self {
            requests: Semaphore::new(AT_ONCE),
            broad: Mutex::default(),
        }
    }
}

impl LookupLimits {
    /// The semaphore for reviews that hold a large part of `resource`.
    pub(crate) fn broad(&self, resource: &str) -> Arc<Semaphore> {
        let mut broad = self.broad.lock().unwrap_or_else(PoisonError::into_inner);
        let permits = broad.entry(resource.to_owned());
        Arc::clone(permits.or_insert_with(|| Arc::new(Semaphore::new(BROAD_AT_ONCE))))
    }
}
