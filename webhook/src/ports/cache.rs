//! Caches of Ichor's objects, which answer lookups that lead to an admission [refuse-only-after-live-read].

use crate::ports::Selector;
use ichor_core::config::fleet::BlockVerdicts;
use ichor_core::{InPart, Parsed};
use std::any::{Any, TypeId};
use std::collections::HashMap;
use std::sync::Arc;
use tokio::time::Instant;

/// Objects of one kind in Ichor's namespace that this process watches.
pub trait Cache<K>: Send + Sync {
    /// The time up to which the cache has all changes. `None` if it must not be used: it is not filled yet, or has
    /// heard nothing from the API server for too long.
    fn complete_until(&self) -> Option<Instant>;

    /// The objects that match `selector`. `None` if they must be read from the API server: the cache must not be used,
    /// or does not know the field.
    fn find(&self, selector: &Selector) -> Option<Vec<Arc<Parsed<K>>>>;
}

/// The caches of all kinds. A kind without one is read from the API server.
#[derive(Default)]
pub struct Caches {
    /// A `Box<dyn Cache<K>>` by the type `K`.
    by_kind: HashMap<TypeId, Box<dyn Any + Send + Sync>>,
    /// Only the caches of a fixed set of objects have these.
    pub(crate) block_verdicts: Option<Arc<BlockVerdicts>>,
}

impl Caches {
    /// Adds the cache of a kind.
    #[must_use]
    pub fn with<K: InPart>(mut self, cache: impl Cache<K> + 'static) -> Self {
        let cache: Box<dyn Cache<K>> = Box::new(cache);
        self.by_kind.insert(TypeId::of::<K>(), Box::new(cache));
        self
    }

    /// The objects that match `selector`, or `None` if they must be read from the API server.
    pub(crate) fn find<K: InPart>(&self, selector: &Selector) -> Option<Vec<Arc<Parsed<K>>>> {
        // An empty value also selects the objects without the field.
        if matches!(selector, Selector::Field(_, value) if value.is_empty()) {
            return None;
        }
        self.of::<K>()?.find(selector)
    }

    /// The time up to which the cache of a kind has all changes, or `None` if it must not be used.
    pub(crate) fn complete_until<K: InPart>(&self) -> Option<Instant> {
        self.of::<K>()?.complete_until()
    }

    fn of<K: InPart>(&self) -> Option<&dyn Cache<K>> {
        let cache = self.by_kind.get(&TypeId::of::<K>())?;
        let cache = cache.downcast_ref::<Box<dyn Cache<K>>>();
        cache.map(|cache| &**cache)
    }
}
