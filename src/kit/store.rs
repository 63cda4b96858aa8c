//! Stores the objects of one kind in Ichor's namespace. Each process watches them once, and all readers share them: the webhook on every
//! replica, and the reconcilers on the leader.

use super::index::{Objects, Stored};
use super::keys::{Key, Kind};
use super::signs::Signs;
use crate::runtime::clock;
use ichor_core::Parsed;
use ichor_webhook::{Cache, Selector};
use kube::ResourceExt;
use std::fmt::Debug;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// A change of an object.
#[derive(Debug)]
pub enum Change<K> {
    /// The object was created or changed.
    Applied {
        /// The object.
        object: Stored<K>,
        /// Its last state; `None` if it is new.
        before: Option<Stored<K>>,
    },
    /// The object was deleted. This is its last state.
    Deleted(Stored<K>),
}

type Subscriber<K> = Box<dyn FnMut(&Change<K>) + Send>;

/// The objects of a kind. Clones share them.
pub struct Store<K: Kind>(Arc<Shared<K>>);

struct Shared<K: Kind> {
    objects: RwLock<Objects<K>>,
    subscribers: Mutex<Vec<Subscriber<K>>>,
    /// Number of the last list that was requested. The first one has the number 1.
    requested: watch::Sender<u64>,
    /// Number of the last list that is complete.
    listed: watch::Sender<u64>,
    signs: Mutex<Signs>,
    /// Time after which the webhook no longer uses the objects if the API server is not heard.
    timeout: Duration,
}

impl<K: Kind> Clone for Store<K> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<K: Kind> Debug for Store<K> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Store").field(&self.all().len()).finish()
    }
}

impl<K: Kind> Store<K> {
    /// Creates an empty store. The webhook uses its objects while the last sign of the API server is not older than `timeout`.
    pub(super) fn new(timeout: Duration) -> Self {
        Self(Arc::new(Shared {
            objects: RwLock::new(Objects::new()),
            subscribers: Mutex::default(),
            requested: watch::Sender::new(1),
            listed: watch::Sender::new(0),
            signs: Mutex::default(),
            timeout,
        }))
    }

    /// Returns the object with this name.
    pub fn get(&self, name: &str) -> Option<Stored<K>> {
        self.objects().get(name)
    }

    /// Returns the objects with this key.
    pub fn find(&self, key: &Key) -> Vec<Stored<K>> {
        self.objects().with_key(key)
    }

    /// Returns all objects.
    pub fn all(&self) -> Vec<Stored<K>> {
        self.objects().all()
    }

    /// Waits until the first list is complete.
    pub async fn synced(&self) {
        self.has_listed(1).await;
    }

    /// Requests a new list, and waits until it is complete. Then the objects are at least as new as this call.
    pub(super) async fn refresh(&self) {
        let mut number = 0;
        self.0.requested.send_modify(|requested| {
            *requested += 1;
            number = *requested;
        });
        self.has_listed(number).await;
    }

    async fn has_listed(&self, number: u64) {
        let mut listed = self.0.listed.subscribe();
        // The sender lives as long as the store.
        listed.wait_for(|listed| *listed >= number).await.ok();
    }

    /// Returns the number of the last list that was requested.
    pub(super) fn requested(&self) -> watch::Receiver<u64> {
        self.0.requested.subscribe()
    }

    /// Notes that the list with this number is complete.
    pub(super) fn listed(&self, number: u64) {
        *self.signs() = Signs::listed();
        self.0.listed.send_replace(number);
    }

    /// Notes that the API server has accepted a watch.
    pub(super) fn watch_began(&self) {
        self.signs().watch_began(clock::monotonic());
    }

    /// Notes a part of a watch, such as an event or a bookmark.
    pub(super) fn heard(&self) {
        self.signs().add(clock::monotonic());
    }

    /// Notes that changes are missing until the next list or the next part of a watch.
    pub(super) fn lost(&self) {
        *self.signs() = Signs::default();
    }

    /// Calls `subscriber` for each object as if it were new, and then at every change.
    pub(super) fn subscribe(&self, mut subscriber: impl FnMut(&Change<K>) + Send + 'static) {
        let mut subscribers = self.subscribers();
        for object in self.all() {
            subscriber(&Change::Applied {
                object,
                before: None,
            });
        }
        subscribers.push(Box::new(subscriber));
    }

    /// Stores an object in place of its last state. Readers see one or the other.
    pub(super) fn apply(&self, object: Parsed<K>) {
        let object = Arc::new(object);
        let mut subscribers = self.subscribers();
        let mut before = self.objects_mut().replace(Arc::clone(&object));
        // It was deleted while the watch was interrupted, and another object has its name now.
        if let Some(other) = before.take_if(|before| before.uid() != object.uid()) {
            publish(&mut subscribers, &Change::Deleted(other));
        }
        publish(&mut subscribers, &Change::Applied { object, before });
    }

    /// Removes the object with this name.
    pub(super) fn remove(&self, name: &str) {
        let mut subscribers = self.subscribers();
        let removed = self.objects_mut().remove(name);
        if let Some(object) = removed {
            publish(&mut subscribers, &Change::Deleted(object));
        }
    }

    /// Locks the subscribers. This comes before any change of the objects, so that a new subscriber misses none.
    fn subscribers(&self) -> MutexGuard<'_, Vec<Subscriber<K>>> {
        let subscribers = self.0.subscribers.lock();
        subscribers.unwrap_or_else(PoisonError::into_inner)
    }

    fn objects(&self) -> RwLockReadGuard<'_, Objects<K>> {
        // Nothing panics while the objects are locked.
        let objects = self.0.objects.read();
        objects.unwrap_or_else(PoisonError::into_inner)
    }

    fn objects_mut(&self) -> RwLockWriteGuard<'_, Objects<K>> {
        let objects = self.0.objects.write();
        objects.unwrap_or_else(PoisonError::into_inner)
    }

    fn signs(&self) -> MutexGuard<'_, Signs> {
        let signs = self.0.signs.lock();
        signs.unwrap_or_else(PoisonError::into_inner)
    }
}

fn publish<K>(subscribers: &mut [Subscriber<K>], change: &Change<K>) {
    for subscriber in subscribers {
        subscriber(change);
    }
}

impl<K: Kind> Cache<K> for Store<K> {
    fn complete_until(&self) -> Option<Instant> {
        let now = clock::monotonic();
        let until = self.signs().complete_until(now)?;
        let is_recent = now.saturating_duration_since(until) < self.0.timeout;
        is_recent.then(|| until.into())
    }

    fn find(&self, selector: &Selector) -> Option<Vec<Stored<K>>> {
        Cache::<K>::complete_until(self)?;
        match selector {
            Selector::All => Some(self.all()),
            // It selects the objects without the field, which the index does not contain.
            Selector::Field(_, value) if value.is_empty() => None,
            Selector::Field("metadata.name", name) => Some(self.get(name).into_iter().collect()),
            Selector::Field(field, value) => self.objects().with_field(field, value),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kit::signs::CATCH_UP;
    use ichor_crds::MachineReclaim;
    use serde_json::json;
    use std::sync::atomic::{AtomicBool, Ordering};

    const TIMEOUT: Duration = Duration::from_secs(90);

    fn request(name: &str, generation: i64) -> Parsed<MachineReclaim> {
        let object = json!({
            "metadata": {"name": name, "uid": name, "generation": generation},
            "spec": {"address": "10.5.0.7"},
        });
        Parsed::read(&object).expect("an object")
    }

    #[test]
    fn an_object_is_there_while_it_changes() {
        let store = Store::new(TIMEOUT);
        let object = request("a", 1);
        let keys = object.keys();
        store.apply(object.clone());
        std::thread::scope(|scope| {
            let changes = scope.spawn(|| (0..20_000).for_each(|_| store.apply(object.clone())));
            while !changes.is_finished() {
                assert!(store.get("a").is_some(), "missing by name");
                assert_eq!(store.find(&keys[0]).len(), 1, "missing by key");
            }
        });
    }

    /// An object changes all the time while subscribers are added.
    #[test]
    fn a_new_subscriber_gets_the_present_state_and_every_later_change() {
        let store = Store::new(TIMEOUT);
        store.apply(request("a", 0));
        let is_done = AtomicBool::new(false);
        let (last, all) = std::thread::scope(|scope| {
            let changes = scope.spawn(|| {
                let mut generation = 0;
                while !is_done.load(Ordering::SeqCst) {
                    generation += 1;
                    store.apply(request("a", generation));
                }
                generation
            });
            let generation = || store.get("a").and_then(|one| one.metadata.generation);
            let subscribe = |_| {
                let before = generation();
                while generation() == before {
                    assert!(!changes.is_finished(), "it panicked");
                }
                let seen = Arc::new(Mutex::new(Vec::new()));
                store.subscribe({
                    let seen = Arc::clone(&seen);
                    move |change| {
                        let Change::Applied { object, before } = change else {
                            panic!("nothing was deleted");
                        };
                        let mut seen = seen.lock().expect("no panic");
                        assert_eq!(before.is_none(), seen.is_empty());
                        seen.push(object.metadata.generation.expect("a generation"));
                    }
                });
                seen
            };
            let all: Vec<_> = (0..100).map(subscribe).collect();
            is_done.store(true, Ordering::SeqCst);
            (changes.join().expect("no panic"), all)
        });
        for seen in all {
            let seen = seen.lock().expect("no panic");
            let all: Vec<i64> = (seen[0]..=last).collect();
            assert_eq!(*seen, all);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_webhook_uses_a_store_while_the_api_server_is_heard() {
        type Step = fn(&Store<MachineReclaim>);
        let store = Store::new(TIMEOUT);
        let steps: [(&str, Step, Duration, bool); 11] = [
            ("no list is complete", Store::watch_began, CATCH_UP, false),
            (
                "the watch has not begun",
                |it| it.listed(1),
                CATCH_UP,
                false,
            ),
            (
                "changes may follow",
                Store::watch_began,
                CATCH_UP / 2,
                false,
            ),
            ("it has caught up", |_| (), CATCH_UP / 2, true),
            ("a bookmark", Store::heard, TIMEOUT / 2, true),
            ("the next watch", Store::watch_began, TIMEOUT / 2, false),
            ("it is heard again", Store::heard, CATCH_UP / 2, false),
            ("it has caught up again", |_| (), CATCH_UP / 2, true),
            ("the watch failed", Store::lost, Duration::ZERO, false),
            ("it sent nothing yet", Store::watch_began, CATCH_UP, false),
            ("it sent something", Store::heard, CATCH_UP, true),
        ];
        for (what, step, time, used) in steps {
            step(&store);
            tokio::time::sleep(time).await;
            let found = Cache::find(&store, &Selector::All);
            assert_eq!(found.is_some(), used, "{what}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn selectors_are_answered_as_by_the_api_server() {
        let store = Store::new(TIMEOUT);
        store.apply(request("a", 1));
        store.apply(request("b", 1));
        store.heard();
        tokio::time::sleep(CATCH_UP).await;
        let field = |field, value: &str| Selector::Field(field, value.to_owned());
        for (selector, want) in [
            (Selector::All, Some(2)),
            (Selector::name("a"), Some(1)),
            (Selector::name("c"), Some(0)),
            (field("spec.address", "10.5.0.7"), Some(2)),
            (field("spec.address", "10.5.0.8"), Some(0)),
            (field("spec.address", ""), None),
            (field("spec.force", "true"), None),
        ] {
            let found = Cache::find(&store, &selector);
            assert_eq!(found.map(|found| found.len()), want, "{selector:?}");
        }
    }
}
