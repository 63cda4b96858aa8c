//! Connects reconcilers with the stores that they read and the queues that they process.

use super::Reconciler;
use super::events::{EventQueue, Events};
use super::migrated;
use super::store::{Change, Store};
use super::stores::{Stores, Watched};
use super::undecodable;
use super::workers::{self, Deletions, RESYNC, Workers};
use crate::runtime::metrics::Metrics;
use crate::runtime::queue::Queue;
use crate::runtime::supervisor::Supervisor;
use futures::future::{BoxFuture, FutureExt, Shared, join_all};
use k8s_openapi::NamespaceResourceScope;
use kube::{Api, Client, Resource, ResourceExt};
use std::any::TypeId;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Collects reconcilers and starts them together.
pub struct Manager<'a> {
    /// Client for the API server that stores Ichor's objects.
    pub client: Client,
    /// The namespace of Ichor's objects.
    pub namespace: String,
    /// Writes Events.
    pub events: Events,
    /// Metrics.
    pub metrics: Metrics,
    supervisor: &'a mut Supervisor,
    /// Receives the Events about undecodable objects.
    event_queue: EventQueue,
    stores: Stores,
    /// The new list of each store that a reconciler reads.
    lists: HashMap<TypeId, NewList>,
    /// The lists for which the next reconciler waits.
    awaited: Vec<NewList>,
    /// Number of the first lists in `awaited` for which all reconcilers wait, because the services that they share read these stores. Known
    /// when the first reconciler is added.
    shared: Option<usize>,
    /// The workers of the reconcilers, with the names of their tasks.
    workers: Vec<(String, BoxFuture<'static, anyhow::Result<()>>)>,
}

/// Requests a new list of a store, and waits until it is complete. Before that, the store may not have the last changes of the previous leader.
type NewList = Shared<BoxFuture<'static, ()>>;

/// Adds objects to the queue of one reconciler.
#[derive(Clone, Debug)]
pub struct Waker(Arc<Queue<String>>);

impl Waker {
    /// Wakes the reconciler for the object with this name.
    pub fn wake(&self, name: String) {
        self.0.add(name);
    }

    /// Does the same after `delay`, unless the object is due earlier.
    pub fn wake_after(&self, name: String, delay: Duration) {
        self.0.add_after(name, delay);
    }
}

impl<'a> Manager<'a> {
    /// Creates a manager. Its tasks belong to `supervisor`.
    pub fn new(
        supervisor: &'a mut Supervisor,
        stores: Stores,
        client: Client,
        namespace: &str,
        events: Events,
        metrics: Metrics,
    ) -> Self {
        let (event_queue, queued) = EventQueue::new();
        let writer = events.clone().write_queued(queued, supervisor.stop());
        supervisor.spawn("events", writer);
        Self {
            client,
            namespace: namespace.to_owned(),
            events,
            metrics,
            supervisor,
            event_queue,
            stores,
            lists: HashMap::new(),
            awaited: Vec::new(),
            shared: None,
            workers: Vec::new(),
        }
    }

    /// Returns access to the objects of a kind in Ichor's namespace.
    pub fn api<K>(&self) -> Api<K>
    where
        K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
    {
        Api::namespaced(self.client.clone(), &self.namespace)
    }

    /// Returns the store of a kind, which all callers share. The reconciler that is added next starts when a new list of this kind is
    /// complete, and its migrated statuses are written. If no reconciler was added yet, this applies to all of them.
    pub fn store<K: Watched>(&mut self) -> Store<K> {
        let store = K::store(&self.stores);
        let api = self.api::<K>();
        let list = self.lists.entry(TypeId::of::<K>()).or_insert_with(|| {
            let (events, metrics) = (self.event_queue.clone(), self.metrics.clone());
            store.subscribe(undecodable::report(events.clone(), metrics.clone()));
            let store = store.clone();
            let list = async move {
                store.refresh().await;
                migrated::write_all(&store, &api, &events, &metrics).await;
            };
            list.boxed().shared()
        });
        self.awaited.push(list.clone());
        store.clone()
    }

    /// Adds a reconciler that processes up to `workers` objects at the same time. A kind that cannot be listed stops only the reconcilers that
    /// read it.
    pub fn add<R: Reconciler>(&mut self, reconciler: Arc<R>, workers: u16) -> Waker {
        let name = R::NAME;
        let queue = Arc::new(Queue::default());
        let deletions = Arc::new(Deletions::default());
        let shared = *self.shared.get_or_insert(self.awaited.len());
        let store = self.store::<R::Kind>();
        let lists = join_all(self.awaited.clone());
        self.awaited.truncate(shared);
        store.subscribe(enqueue::<R>(Arc::clone(&queue), Arc::clone(&deletions)));
        let stop = self.supervisor.stop();
        self.spawn(
            format!("{name} resync"),
            resync::<R>(store.clone(), Arc::clone(&queue), stop.clone()),
        );
        let events = self.event_queue.clone();
        let workers = Workers {
            name,
            number: workers,
            queue: Arc::clone(&queue),
            deletions,
            metrics: self.metrics.clone(),
            on_error: Box::new(move |name, error| {
                if let Some(object) = store.get(name) {
                    events.refused_status::<R::Kind>(object.meta(), error);
                }
            }),
        };
        let work = async move {
            tokio::select! {
                () = stop.cancelled() => Ok(()),
                _ = lists => workers::run(workers, reconciler, stop.clone()).await,
            }
        };
        self.workers.push((format!("{name} workers"), work.boxed()));
        Waker(queue)
    }

    /// Wakes a reconciler when an object of kind `K` is created or deleted, or when `wakes_on` finds that it changed. `map` returns the names
    /// of the objects to reconcile.
    pub fn wake_on<K: Watched>(
        &mut self,
        waker: &Waker,
        wakes_on: impl Fn(&K, &K) -> bool + Send + 'static,
        map: impl Fn(&K) -> Vec<String> + Send + 'static,
    ) {
        let waker = waker.clone();
        self.on_change(wakes_on, move |object| {
            for name in map(object) {
                waker.wake(name);
            }
        });
    }

    /// Calls `notify` when an object of kind `K` is created or deleted, or when `differs` finds that it changed.
    pub fn on_change<K: Watched>(
        &mut self,
        differs: impl Fn(&K, &K) -> bool + Send + 'static,
        notify: impl Fn(&K) + Send + 'static,
    ) {
        K::store(&self.stores).subscribe(move |change| {
            let object = match change {
                Change::Applied { object, before } => {
                    let changed = before.as_ref().is_none_or(|before| differs(before, object));
                    changed.then_some(object)
                }
                Change::Deleted(object) => Some(object),
            };
            if let Some(object) = object {
                notify(object);
            }
        });
    }

    /// Starts a task of a reconciler. The task must end soon after [`Supervisor::stop`] is cancelled, and not before.
    pub fn spawn(
        &mut self,
        name: impl Into<String>,
        task: impl Future<Output = anyhow::Result<()>> + Send + 'static,
    ) {
        self.supervisor.spawn(name, task);
    }

    /// Returns the token that is cancelled when the process has to stop.
    pub fn stop(&self) -> CancellationToken {
        self.supervisor.stop()
    }

    /// Starts all reconcilers.
    pub fn start(self) {
        for (name, work) in self.workers {
            self.supervisor.spawn(name, work);
        }
    }
}

/// Returns a subscriber that adds changed and deleted objects to the queue of their reconciler. A retry of an object that has ended stays in
/// the queue, because the object may still hold something, such as a lock.
fn enqueue<R: Reconciler>(
    queue: Arc<Queue<String>>,
    deletions: Arc<Deletions<R::Kind>>,
) -> impl Fn(&Change<R::Kind>) {
    move |change| match change {
        Change::Applied { object, before } => {
            let before = before.as_ref().filter(|before| before.is_complete());
            let changed = before.is_none_or(|before| R::wakes_on(before, object));
            if changed && object.is_complete() && !R::has_ended(object) {
                queue.add(object.name_any());
            }
        }
        Change::Deleted(object) => {
            let name = object.name_any();
            deletions.add(name.clone(), Arc::clone(object));
            queue.add(name);
        }
    }
}

/// Reconciles every object that has not ended once in ten hours, in case an event was missed [rare-full-resync].
async fn resync<R: Reconciler>(
    store: Store<R::Kind>,
    queue: Arc<Queue<String>>,
    stop: CancellationToken,
) -> anyhow::Result<()> {
    loop {
        tokio::select! {
            () = stop.cancelled() => return Ok(()),
            () = tokio::time::sleep(workers::jittered(RESYNC)) => {}
        }
        let all = store.all().into_iter();
        let open = all.filter(|object| object.is_complete() && !R::has_ended(object));
        open.for_each(|object| queue.add(object.name_any()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kit::Next;
    use crate::runtime::test_api_server::TestApiServer;
    use http::{Request, Response, StatusCode};
    use ichor_core::Parsed;
    use ichor_crds::{MachineReclaim, TalosConfigPatch};
    use kube::client::Body;
    use prometheus_client::registry::Registry;
    use serde_json::json;
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::time::Duration;
    use tokio::sync::Notify;
    use tokio::time::timeout;

    /// Notifies the test of each reconcile.
    struct Requests(Arc<Notify>);

    impl Reconciler for Requests {
        type Kind = MachineReclaim;

        fn has_ended(request: &MachineReclaim) -> bool {
            let status = request.status.as_ref();
            status.is_some_and(|status| status.phase.is_final())
        }

        async fn reconcile(&self, _name: &str) -> anyhow::Result<Next> {
            self.0.notify_one();
            Ok(Next::OnEvent)
        }
    }

    /// Returns a client that gets the answer 403 for all TalosConfigPatches while `forbidden` is set.
    fn without_patches(client: Client, forbidden: Arc<AtomicBool>) -> Client {
        let service = tower::service_fn(move |request: Request<Body>| {
            let is_forbidden = request.uri().path().contains("talosconfigpatches")
                && forbidden.load(Ordering::Relaxed);
            let client = client.clone();
            async move {
                if !is_forbidden {
                    return client.send(request).await;
                }
                let status = json!({"kind": "Status", "status": "Failure", "reason": "Forbidden", "code": 403});
                let mut answer = Response::new(Body::from(status.to_string().into_bytes()));
                *answer.status_mut() = StatusCode::FORBIDDEN;
                Ok(answer)
            }
        });
        Client::new(service, "ichor-system")
    }

    #[tokio::test(start_paused = true)]
    async fn a_kind_that_cannot_be_listed_stops_only_the_reconcilers_that_read_it() {
        const LONG: Duration = Duration::from_mins(2);
        let server = TestApiServer::new(Duration::from_millis(1));
        server.store(vec![
            json!({"metadata": {"name": "a", "uid": "a"}, "spec": {"address": "10.5.0.7"}}),
        ]);
        let forbidden = Arc::new(AtomicBool::new(true));
        let client = without_patches(server.client(), Arc::clone(&forbidden));
        let mut supervisor = Supervisor::default();
        let stop = supervisor.stop();
        let stores = Stores::watch(&client, "ichor-system", LONG, &mut supervisor, &stop);
        let events = Events::new(client.clone(), "test".to_owned());
        let metrics = Metrics::register(&mut Registry::default());
        let mut manager = Manager::new(
            &mut supervisor,
            stores,
            client,
            "ichor-system",
            events,
            metrics,
        );
        let [without, with_patches] = [(); 2].map(|()| Arc::new(Notify::new()));
        manager.add(Arc::new(Requests(Arc::clone(&without))), 1);
        manager.store::<TalosConfigPatch>();
        manager.add(Arc::new(Requests(Arc::clone(&with_patches))), 1);
        manager.start();
        let began = timeout(LONG, without.notified()).await;
        began.expect("it does not read the patches");
        let began = timeout(LONG, with_patches.notified()).await;
        began.expect_err("the patches are not listed yet");
        forbidden.store(false, Ordering::Relaxed);
        let began = timeout(LONG, with_patches.notified()).await;
        began.expect("the patches are listed");
    }

    /// The API server stored the end of a request, but its answer was lost. The retry releases the lock of the request.
    #[test]
    fn a_retry_stays_in_the_queue_when_the_object_ends() {
        let (queue, deletions) = (Arc::new(Queue::default()), Arc::new(Deletions::default()));
        let subscriber = enqueue::<Requests>(Arc::clone(&queue), deletions);
        let request = |phase: &str| {
            let object = json!({
                "metadata": {"name": "a", "uid": "a"}, "spec": {"address": "10.5.0.7"},
                "status": {"phase": phase},
            });
            Arc::new(Parsed::read(&object).expect("an object"))
        };
        let (open, ended) = (request("Resetting"), request("Failed"));
        subscriber(&Change::Applied {
            object: Arc::clone(&ended),
            before: None,
        });
        assert!(queue.is_empty(), "it needs no work");
        subscriber(&Change::Applied {
            object: Arc::clone(&open),
            before: None,
        });
        subscriber(&Change::Applied {
            object: ended,
            before: Some(open),
        });
        assert_eq!(queue.len(), 1);
    }
}
