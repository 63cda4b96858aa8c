//! What this replica admitted last. A cache may not contain it yet, so lookups that could find it are live
//! [refuse-only-after-live-read].

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// Time within which an admitted object is stored. A cache that is complete up to a later time contains it.
const STORED_WITHIN: Duration = Duration::from_secs(5);
/// Maximum size of the table, about 6 MB. If machines are approved in bulk, few of their fields share a slot.
const SLOTS: u64 = 1 << 17;

/// A field of an object with its value, such as `("spec.hostname", "worker-7")`.
pub(crate) type Field<'a> = (&'a str, &'a str);

/// Stands for any field: every object has it.
pub(crate) const ANY: Field<'static> = ("", "");

/// An object, by a hash of its resource and name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ObjectId(u64);

impl ObjectId {
    /// An object that still gets its name [expect-empty-names], or one of several objects.
    const UNKNOWN: Self = Self(0);

    pub(crate) fn new(resource: &str, name: &str) -> Self {
        if name.is_empty() {
            Self::UNKNOWN
        } else {
            Self(hash((resource, name)))
        }
    }
}

/// The last admissions by field. The size of the table is limited, and fields may share a slot. So an admission is never
/// forgotten early: when there are too many of them, all lookups are live.
#[derive(Default)]
pub(crate) struct RecentAdmissions(Mutex<BTreeMap<usize, Admission>>);

#[derive(Clone, Copy)]
struct Admission {
    at: Instant,
    object: ObjectId,
}

impl RecentAdmissions {
    /// Remembers that `object` was admitted with these fields, one of which is [`ANY`].
    pub(crate) fn add<'a>(
        &self,
        resource: &str,
        fields: impl IntoIterator<Item = Field<'a>>,
        object: ObjectId,
        now: Instant,
    ) {
        let mut slots = self.lock();
        for field in fields {
            let slot = slot(resource, field);
            let last = slots.get(&slot);
            let is_shared = last.is_some_and(|last| last.is_of_another(object));
            let object = if is_shared { ObjectId::UNKNOWN } else { object };
            slots.insert(slot, Admission { at: now, object });
        }
    }

    /// Whether another object than `object` was admitted with one of these fields, and may be missing in a cache that
    /// is `complete_until` this time. No rule compares an object with itself.
    pub(crate) fn has_other<'a>(
        &self,
        resource: &str,
        fields: impl IntoIterator<Item = Field<'a>>,
        object: ObjectId,
        complete_until: Instant,
    ) -> bool {
        let slots = self.lock();
        let has = |field: Field<'_>| {
            let last = slots.get(&slot(resource, field));
            last.is_some_and(|last| {
                last.is_of_another(object) && last.may_be_missing(complete_until)
            })
        };
        has(ANY) && fields.into_iter().any(has)
    }

    /// Notes that the cache agrees with a live read of the object that began at `read_at`. The cache
    /// then answers lookups by this name again. For a kind that rarely changes, the watch may take a minute to confirm this.
    pub(crate) fn confirm(&self, resource: &str, name: &str, read_at: Instant) {
        let object = ObjectId::new(resource, name);
        let slot = slot(resource, ("metadata.name", name));
        let mut slots = self.lock();
        let last = slots.get(&slot);
        if last.is_some_and(|last| !last.is_of_another(object) && !last.may_be_missing(read_at)) {
            slots.remove(&slot);
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<usize, Admission>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Admission {
    /// Whether it may be the admission of another object than `object`.
    fn is_of_another(self, object: ObjectId) -> bool {
        self.object == ObjectId::UNKNOWN || self.object != object
    }

    /// Whether the object may be missing in a cache that is `complete_until` this time.
    fn may_be_missing(self, complete_until: Instant) -> bool {
        complete_until.saturating_duration_since(self.at) < STORED_WITHIN
    }
}

fn slot(resource: &str, field: Field<'_>) -> usize {
    usize::try_from(hash((resource, field)) % SLOTS).unwrap_or_default()
}

/// Returns the same value in every process, so that tests are repeatable.
fn hash(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    const RECLAIMS: &str = "machinereclaims";
    const ADDRESS: Field<'_> = ("spec.address", "10.5.0.7");

    #[test]
    fn other_objects_with_the_same_field_are_remembered_until_the_cache_has_them() {
        let (recent, start) = (RecentAdmissions::default(), Instant::now());
        let object = |name| ObjectId::new(RECLAIMS, name);
        let minute = Duration::from_mins(1);
        recent.add(RECLAIMS, [ANY, ADDRESS], object("a"), start + minute);
        let other = ("spec.address", "10.5.0.8");
        for (resource, field, name, millis, want) in [
            (RECLAIMS, ADDRESS, "b", 0, true),
            (RECLAIMS, ADDRESS, "b", 64_999, true),
            (RECLAIMS, ADDRESS, "b", 65_000, false),
            (RECLAIMS, ADDRESS, "a", 0, false),
            (RECLAIMS, ADDRESS, "", 0, true),
            (RECLAIMS, ANY, "b", 0, true),
            (RECLAIMS, other, "b", 0, false),
            ("talosmachines", ADDRESS, "b", 0, false),
        ] {
            let until = start + Duration::from_millis(millis);
            let found = recent.has_other(resource, [field], object(name), until);
            assert_eq!(found, want, "{resource} {field:?} {name} {millis}");
        }
        // If two objects were admitted, each one is compared with the other, however late that was.
        for name in ["b", "a"] {
            recent.add(RECLAIMS, [ANY, ADDRESS], object(name), start + minute * 2);
            assert!(recent.has_other(RECLAIMS, [ADDRESS], object(name), start));
        }
    }

    #[test]
    fn a_full_table_makes_every_lookup_live_until_the_cache_is_complete() {
        let (recent, start) = (RecentAdmissions::default(), Instant::now());
        let addresses: Vec<String> = (0..SLOTS * 16).map(|number| number.to_string()).collect();
        let fields = addresses.iter().map(|text| ("spec.address", text.as_str()));
        recent.add(RECLAIMS, fields.chain([ANY]), ObjectId::UNKNOWN, start);
        let is_live = |until| recent.has_other(RECLAIMS, [ADDRESS], ObjectId::UNKNOWN, until);
        assert!(is_live(start));
        assert!(!is_live(start + STORED_WITHIN));
    }
}
