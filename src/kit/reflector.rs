//! Watches the objects of one kind and updates their store.
//!
//! An object that cannot be decoded does not affect others [isolate-undecodable-objects]: the store keeps the fields that can be read.

use super::keys::Kind;
use super::store::Store;
use super::trim;
use futures::{Stream, StreamExt};
use http::Request;
use http_body_util::BodyExt as _;
use ichor_core::Parsed;
use kube::api::ListParams;
use kube::client::Body;
use kube::runtime::WatchStreamExt as _;
use kube::runtime::watcher::{self, Event};
use kube::{Api, Client, ResourceExt};
use std::collections::HashSet;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Objects per page of a list. Pages are small, so that a long list is never in memory twice.
const PAGE: u32 = 50;
/// The API server ends a watch after this time. The client's read timeout is longer, so that only a dead connection reaches it
/// [recover-watches].
pub const WATCH_SECONDS: u32 = 60;
/// Time between two requests for a bookmark. There is at least one in every watch.
const BOOKMARK_INTERVAL: Duration = Duration::from_secs(WATCH_SECONDS as u64 / 2);

/// Watches the objects in `namespace` until `stop`.
///
/// # Errors
/// If the watch ends, which should not happen.
pub(super) async fn run<K: Kind>(
    store: Store<K>,
    client: Client,
    namespace: String,
    stop: CancellationToken,
) -> anyhow::Result<()> {
    let client = listening(client, store.clone());
    let api: Api<Parsed<K>> = Api::namespaced(client, &namespace);
    tokio::select! {
        () = stop.cancelled() => return Ok(()),
        () = watch(&store, &api) => {}
        () = request_bookmarks(&api) => {}
    }
    anyhow::bail!("the watch of {} ended", K::plural(&()))
}

/// Lists and watches the objects. Starts again when a new list is requested.
async fn watch<K: Kind>(store: &Store<K>, api: &Api<Parsed<K>>) {
    let mut requested = store.requested();
    loop {
        let mut reflector = Reflector {
            store: store.clone(),
            number: *requested.borrow_and_update(),
            listed: None,
        };
        let config = watcher::Config::default()
            .page_size(PAGE)
            .timeout(WATCH_SECONDS);
        let stream = watcher::watcher(api.clone(), config).default_backoff();
        tokio::select! {
            () = reflector.follow(stream) => return,
            _ = requested.changed() => {}
        }
    }
}

/// Lists one object regularly, so that the API server sends bookmarks when nothing changes. It sends one shortly before a watch ends, but
/// only if etcd has reported a newer revision since the watch began. Some etcds do that every ten minutes, and when a list needs it.
async fn request_bookmarks<K: Kind>(api: &Api<Parsed<K>>) {
    let one = ListParams::default().limit(1);
    loop {
        tokio::time::sleep(BOOKMARK_INTERVAL).await;
        api.list_metadata(&one).await.ok();
    }
}

/// Returns a client that tells `store` when a watch begins, and when a part of it arrives. This may be a bookmark, which `watcher` does not
/// pass on.
fn listening<K: Kind>(client: Client, store: Store<K>) -> Client {
    let namespace = client.default_namespace().to_owned();
    let service = tower::service_fn(move |request: Request<Body>| {
        let (client, store) = (client.clone(), store.clone());
        async move {
            let query = request.uri().query().unwrap_or_default();
            let is_watch = query.split('&').any(|pair| pair == "watch=true");
            let response = client.send(request).await?;
            let counts = is_watch && response.status().is_success();
            if counts {
                store.watch_began();
            }
            Ok::<_, kube::Error>(response.map(|body| {
                body.inspect_frame(move |frame| {
                    if counts && frame.is_data() {
                        store.heard();
                    }
                })
            }))
        }
    });
    Client::new(service, namespace)
}

/// Updates a store with the events of a watch.
struct Reflector<K: Kind> {
    store: Store<K>,
    /// Number of the list with which the watch begins.
    number: u64,
    /// Names in the list that is being read; `None` between lists.
    listed: Option<HashSet<String>>,
}

impl<K: Kind> Reflector<K> {
    async fn follow(&mut self, stream: impl Stream<Item = watcher::Result<Event<Parsed<K>>>>) {
        let mut stream = std::pin::pin!(stream);
        while let Some(event) = stream.next().await {
            match event {
                Ok(event) => self.handle(event),
                Err(error) => {
                    // The watcher tries again after a growing backoff, and changes are missing until then.
                    tracing::warn!(kind = %K::kind(&()), %error, "a watch failed");
                    self.store.lost();
                }
            }
        }
    }

    fn handle(&mut self, event: Event<Parsed<K>>) {
        match event {
            Event::Init => {
                // Changes arrive again after the list.
                self.store.lost();
                self.listed = Some(HashSet::new());
            }
            Event::InitApply(mut object) | Event::Apply(mut object) => {
                if let Some(listed) = &mut self.listed {
                    listed.insert(object.name_any());
                }
                trim(&mut object);
                if !K::KEEPS_REQUESTER {
                    object.forget_requester();
                }
                // A reconciler requests another list before it reads the store. Until then, only the webhook reads it.
                let is_for_webhook = self.number == 1 && object.is_complete();
                let reduced = is_for_webhook.then(|| object.reduced()).flatten();
                self.store.apply(reduced.map_or(object, Parsed::from));
            }
            Event::Delete(object) => self.store.remove(&object.name_any()),
            Event::InitDone => {
                let listed = self.listed.take().unwrap_or_default();
                for object in self.store.all() {
                    let name = object.name_any();
                    if !listed.contains(&name) {
                        self.store.remove(&name);
                    }
                }
                self.store.listed(self.number);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kit::signs::CATCH_UP;
    use crate::kit::store::Change;
    use crate::runtime::test_api_server::TestApiServer;
    use ichor_crds::{MachineReclaim, TalosMachine};
    use ichor_webhook::{Cache, Selector};
    use serde_json::{Value, json};
    use std::sync::{Arc, Mutex};

    const TIMEOUT: Duration = Duration::from_secs(90);

    fn stored(name: &str, uid: &str, spec: &Value) -> Value {
        json!({"metadata": {"name": name, "uid": uid}, "spec": spec})
    }

    fn request(name: &str, uid: &str, spec: &Value) -> Parsed<MachineReclaim> {
        Parsed::read(&stored(name, uid, spec)).expect("an object")
    }

    /// Processes `events`, and returns the changes that subscribers received, and the store.
    async fn after(
        events: Vec<Event<Parsed<MachineReclaim>>>,
    ) -> (Vec<String>, Store<MachineReclaim>) {
        let store = Store::<MachineReclaim>::new(TIMEOUT);
        let received = Arc::new(Mutex::new(Vec::new()));
        store.subscribe({
            let received = Arc::clone(&received);
            move |change| {
                let (what, object) = match change {
                    Change::Applied { object, .. } => ("applied", object),
                    Change::Deleted(object) => ("deleted", object),
                };
                let uid = object.uid().unwrap_or_default();
                received
                    .lock()
                    .expect("no panic")
                    .push(format!("{what} {uid}"));
            }
        });
        let mut reflector = Reflector {
            store: store.clone(),
            number: 1,
            listed: None,
        };
        let stream = futures::stream::iter(events.into_iter().map(Ok));
        reflector.follow(stream).await;
        let received = received.lock().expect("no panic").clone();
        (received, store)
    }

    /// An object was deleted and created again with the same name while the watch was interrupted.
    #[tokio::test]
    async fn an_object_that_was_created_again_is_a_new_object() {
        let spec = json!({"address": "10.5.0.7"});
        let one = |uid| request("reclaim-1", uid, &spec);
        let listed = |uid| [Event::Init, Event::InitApply(one(uid)), Event::InitDone];
        let mut events = [listed("one"), listed("one"), listed("two")].concat();
        events.push(Event::Apply(one("three")));
        let (received, store) = after(events).await;
        let want = "applied one, applied one, deleted one, applied two, deleted two, applied three";
        assert_eq!(received.join(", "), want);
        assert_eq!(store.all().len(), 1);
    }

    #[tokio::test]
    async fn objects_missing_in_a_new_list_are_removed_and_keys_are_updated() {
        let at = |name: &str, address: &str| request(name, name, &json!({"address": address}));
        let (received, store) = after(vec![
            Event::Init,
            Event::InitApply(at("a", "10.5.0.7")),
            Event::InitApply(at("b", "10.5.0.8")),
            Event::InitDone,
            Event::Init,
            Event::InitApply(at("b", "10.5.0.7")),
            Event::InitDone,
        ])
        .await;
        assert_eq!(received.last().map(String::as_str), Some("deleted a"));
        let find = |address: &str| {
            let keys = at("x", address).keys();
            let found = keys.iter().flat_map(|key| store.find(key));
            found.map(|object| object.name_any()).collect::<Vec<_>>()
        };
        assert_eq!(
            (find("10.5.0.7"), find("10.5.0.8")),
            (vec!["b".to_owned()], vec![])
        );
    }

    #[tokio::test]
    async fn undecodable_objects_are_stored_with_the_fields_that_can_be_read() {
        let odd = json!({"address": "10.5.0.7", "force": "perhaps"});
        let events = (0..1000).map(|number| {
            let name = format!("newer-{number}");
            Event::Apply(request(&name, &name, &odd))
        });
        let (_, store) = after(events.collect()).await;
        assert_eq!(store.all().len(), 1000);
        let stored = store.get("newer-0").expect("stored");
        assert!(!stored.is_complete());
        assert_eq!(stored.spec.address, "10.5.0.7");
    }

    #[test]
    fn the_hardware_of_a_machine_is_stored_only_for_reconcilers() {
        let machine = json!({
            "metadata": {"name": "a"}, "spec": {"approval": "Pending", "identity": {"uuid": "a"}},
            "status": {"stage": "maintenance", "hardware": {}},
        });
        for (number, is_stored) in [(1, false), (2, true)] {
            let store = Store::<TalosMachine>::new(TIMEOUT);
            let mut reflector = Reflector {
                store: store.clone(),
                number,
                listed: None,
            };
            reflector.handle(Event::Apply(Parsed::read(&machine).expect("an object")));
            let stored = store.get("a").expect("an object");
            let status = stored.status.as_ref().expect("a status");
            assert_eq!(status.stage.as_deref(), Some("maintenance"));
            assert_eq!(status.hardware.is_some(), is_stored, "list {number}");
        }
    }

    /// The API server answers a watch with an error if its version is too old. The watcher then lists again.
    #[tokio::test(start_paused = true)]
    async fn a_store_is_not_used_while_changes_are_missing() {
        let store = Store::<MachineReclaim>::new(TIMEOUT);
        let mut reflector = Reflector {
            store: store.clone(),
            number: 1,
            listed: None,
        };
        let list = || vec![Ok(Event::Init), Ok(Event::InitDone)];
        let expired = vec![Err(watcher::Error::WatchError(Box::default()))];
        for (events, used) in [(list(), true), (expired, false), (list(), true)] {
            reflector.follow(futures::stream::iter(events)).await;
            store.watch_began();
            tokio::time::sleep(CATCH_UP).await;
            let found = Cache::find(&store, &Selector::All);
            assert_eq!(found.is_some(), used);
        }
    }

    /// Returns a server with requests for this address, and a store that watches it.
    fn watched(address: &str) -> (TestApiServer, Store<MachineReclaim>) {
        let server = TestApiServer::new(Duration::from_secs(1));
        server.store(requests(address));
        let store = Store::new(TIMEOUT);
        let (client, stop) = (server.client(), CancellationToken::new());
        tokio::spawn(run(store.clone(), client, "ichor-system".to_owned(), stop));
        (server, store)
    }

    /// Several pages of requests for the same address.
    fn requests(address: &str) -> Vec<Value> {
        let names = (0..PAGE * 2).map(|number| number.to_string());
        names
            .map(|name| stored(&name, &name, &json!({"address": address})))
            .collect()
    }

    /// The first page was read before the new list was requested, and the second one arrives after it.
    #[tokio::test(start_paused = true)]
    async fn a_requested_list_does_not_begin_before_its_request() {
        let (server, store) = watched("10.5.0.7");
        tokio::time::sleep(Duration::from_millis(1500)).await;
        assert_eq!(store.all().len(), 50);
        server.store(requests("10.5.0.8"));
        store.refresh().await;
        let all = store.all();
        assert_eq!(all.len(), 100);
        assert!(all.iter().all(|one| one.spec.address == "10.5.0.8"));
    }

    #[tokio::test(start_paused = true)]
    async fn the_store_of_a_quiet_kind_is_used_until_its_watch_is_silent() {
        let (server, store) = watched("10.5.0.7");
        let is_used = || Cache::find(&store, &Selector::All).is_some();
        store.synced().await;
        // The watch begins after a second.
        tokio::time::sleep(Duration::from_secs(1) + CATCH_UP * 2).await;
        for seconds in 0..3600 {
            assert!(is_used(), "after {seconds} s");
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        server.silence_watches(true);
        tokio::time::sleep(Duration::from_mins(4)).await;
        assert!(!is_used(), "it was not heard");
        server.silence_watches(false);
        tokio::time::sleep(Duration::from_mins(4)).await;
        assert!(is_used(), "it was heard again");
    }
}
