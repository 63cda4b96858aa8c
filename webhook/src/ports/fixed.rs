//! Serves a fixed set of objects as caches and as paged lists, for admission without an API server.

use crate::ports::cache::{Cache, Caches};
use crate::ports::{LookupError, Page, Selector};
use ichor_core::{InPart, Parsed};
use ichor_crds::{
    MachineReclaim, Selectable, TalosCluster, TalosConfigPatch, TalosMachine, TalosOperation,
    TalosStorage,
};
use kube::ResourceExt;
use serde_json::Value;
use serde_json::value::to_raw_value;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::time::Instant;

/// A cache whose objects never change.
struct FixedCache<K>(Vec<CachedObject<K>>);

struct CachedObject<K> {
    /// The name and the selectable fields.
    fields: Vec<(&'static str, String)>,
    object: Arc<Parsed<K>>,
}

impl<K: InPart + Sync + Selectable> FixedCache<K> {
    fn new(objects: &BTreeMap<&'static str, Vec<Value>>) -> Self {
        let cached = objects
            .get(&*K::plural(&()))
            .into_iter()
            .flatten()
            .filter_map(Parsed::<K>::read)
            .map(CachedObject::new)
            .collect();
        Self(cached)
    }
}

impl<K: InPart + Selectable> CachedObject<K> {
    fn new(object: Parsed<K>) -> Self {
        let status = object.status().map_or_default(K::status_fields);
        let fields = K::spec_fields(object.spec())
            .into_iter()
            .chain(status)
            .map(|(field, value)| (field, value.to_owned()))
            .chain([("metadata.name", object.name_any())])
            .collect();
        Self {
            fields,
            object: object.into(),
        }
    }

    fn matches(&self, selector: &Selector) -> bool {
        match selector {
            Selector::All => true,
            Selector::Field(field, value) => self
                .fields
                .iter()
                .any(|(name, text)| name == field && text == value),
        }
    }
}

impl<K: InPart + Sync + Selectable> Cache<K> for FixedCache<K> {
    fn complete_until(&self) -> Option<Instant> {
        // The objects never change, so the cache is always up to date.
        Some(Instant::now())
    }

    fn find(&self, selector: &Selector) -> Option<Vec<Arc<Parsed<K>>>> {
        let found = self.0.iter().filter(|cached| cached.matches(selector));
        Some(found.map(|cached| Arc::clone(&cached.object)).collect())
    }
}

/// Builds one cache for each cached kind, and fills it from `objects`. The keys of `objects` are
/// plural resource names, such as `talosmachines`.
pub fn caches(objects: &BTreeMap<&'static str, Vec<Value>>) -> Caches {
    Caches::default()
        .with(FixedCache::<TalosCluster>::new(objects))
        .with(FixedCache::<TalosMachine>::new(objects))
        .with(FixedCache::<MachineReclaim>::new(objects))
        .with(FixedCache::<TalosOperation>::new(objects))
        .with(FixedCache::<TalosConfigPatch>::new(objects))
        .with(FixedCache::<TalosStorage>::new(objects))
}

/// Returns one page of the objects that match `selector`. The continue token `from` is the number
/// of matching objects to skip.
pub(crate) fn page(
    objects: Option<&Vec<Value>>,
    selector: &Selector,
    limit: u32,
    from: Option<&str>,
) -> Result<Page, LookupError> {
    let matching = objects
        .into_iter()
        .flatten()
        .filter(|object| selector.matches(object));
    // A token that is not a number skips all objects, which gives an empty last page.
    let from: usize = from.map_or(Ok(0), str::parse).unwrap_or(usize::MAX);
    let mut rest = matching.skip(from);
    let items: Result<_, _> = rest
        .by_ref()
        .take(limit as usize)
        .map(to_raw_value)
        .collect();
    Ok(Page {
        items: items.map_err(|_| LookupError::Unreadable)?,
        next: rest.next().map(|_| (from + limit as usize).to_string()),
    })
}
