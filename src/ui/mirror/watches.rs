//! Keeps a user's table of summaries up to date, from watches of the API server.
//!
//! Most summaries come from a single object. The states of clusters and machines, and the overview,
//! depend on several objects. They are computed in a periodic assessment, from the digest that is
//! kept of each object.

use super::table::{Key, Table};
use crate::actions::api::error::ActionError;
use crate::actions::machine::discovery;
use crate::actions::view::overview::{Assessed, read_installation};
use crate::runtime::clock;
use crate::ui::error::failed;
use crate::ui::summary::{self, Summary};
use connectrpc::{ConnectError, ErrorCode};
use futures::stream::{BoxStream, StreamExt as _, select_all};
use ichor_core::Parsed;
use ichor_core::overview::{Digest, Installation, Inventory, controller_not_known};
use ichor_core::setup::discovery::{ENDPOINT, Reason};
use ichor_crds::NodeAddress;
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::core::v1::Event;
use k8s_openapi::jiff::Timestamp;
use kube::runtime::watcher::{self, watcher};
use kube::{Api, Client, Resource, ResourceExt as _};
use serde::de::DeserializeOwned;
use std::cell::LazyCell;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::MissedTickBehavior;

const CLUSTER: &str = "TalosCluster";
const MACHINE: &str = "TalosMachine";
const EVENT: &str = "Event";
const LEASE: &str = "Lease";
/// The pseudo-kind of the table entry that holds the overview.
const OVERVIEW: &str = "Overview";
/// The pseudo-kind of the table entries that name a kind which the user may not read.
const FORBIDDEN: &str = "Forbidden";

/// The pause before a failed watch restarts doubles each time, and grows by this much.
const BACKOFF_STEP: Duration = Duration::from_millis(500);
/// Maximum pause before a failed watch restarts.
const BACKOFF_MAX: Duration = Duration::from_secs(10);

/// Time between two reads of the controller's Lease. It is polled, because users have permission to
/// get it, but not to watch it.
const LEASE_INTERVAL: Duration = Duration::from_secs(10);
/// Minimum time between two assessments of all objects. An assessment takes some milliseconds with
/// thousands of machines.
const ASSESS_INTERVAL: Duration = Duration::from_millis(200);

/// Maximum number of changes that are applied to the table at once.
const CHANGES_PER_BATCH: usize = 500;

/// The part of a watched object that is kept.
enum Content {
    Summary(Box<(Summary, Digest)>),
    /// An Event in which discovery reports what it found at an address.
    DiscoveryEvent(Box<Event>),
}

/// An update from the watch of one kind.
enum Change {
    ListBegan,
    /// The named object was added or changed. `None` removes it.
    Set(Arc<str>, Option<Content>),
    ListEnded,
    /// The controller's Lease was read.
    Controller(Installation),
    Failed(ConnectError),
}

/// A stream of changes, each with the name of its kind.
type Changes = BoxStream<'static, (&'static str, Change)>;

/// Keeps the table up to date until the credentials are rejected.
pub async fn run(client: &Client, namespace: &str, table: &watch::Sender<Table>) -> ConnectError {
    let cluster_events = watcher::Config::default().fields("involvedObject.kind=TalosCluster");
    let keep_discovery_event = |event: Event| {
        event
            .annotations()
            .contains_key(ENDPOINT)
            .then_some(Content::DiscoveryEvent(Box::new(event)))
    };
    let streams = [
        watch_summaries(client, namespace, summary::cluster),
        watch_summaries(client, namespace, summary::machine),
        watch_summaries(client, namespace, summary::operation),
        watch_summaries(client, namespace, summary::backup),
        watch_summaries(client, namespace, summary::reclaim),
        watch_summaries(client, namespace, |patch| {
            Summary::Patch(summary::patch(patch))
        }),
        watch_summaries(client, namespace, summary::access_request),
        poll_controller(client, namespace),
        watch_changes(
            EVENT,
            Api::namespaced(client.clone(), namespace),
            cluster_events,
            keep_discovery_event,
        ),
    ];
    let mut tracker = Tracker::new(namespace, streams.len());
    let mut batches = select_all(streams).ready_chunks(CHANGES_PER_BATCH);
    let mut assessments = tokio::time::interval(ASSESS_INTERVAL);
    assessments.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            batch = batches.next() => {
                let Some(batch) = batch else {
                    return ConnectError::unavailable("The watch has ended.");
                };
                table.send_if_modified(|table| tracker.apply(table, batch));
            }
            _ = assessments.tick(), if tracker.needs_assessment => {
                table.send_if_modified(|table| tracker.assess(table));
            }
        }
        if let Some(error) = tracker.authentication_error.take() {
            return error;
        }
    }
}

/// Watches one of Ichor's kinds, and reduces each object to its summary and its digest.
fn watch_summaries<K>(client: &Client, namespace: &str, summary: fn(&K) -> Summary) -> Changes
where
    K: Assessed + Resource<Scope = NamespaceResourceScope> + Debug,
{
    let objects = Api::<Parsed<K>>::namespaced(client.clone(), namespace);
    // A page of the list is held in memory as whole objects, so keep the pages small.
    let config = watcher::Config::default().page_size(250);
    watch_changes(K::KIND, objects, config, move |object| {
        let content = (summary(&object), object.digest(clock::now()));
        Some(Content::Summary(Box::new(content)))
    })
}

/// Polls the controller's Lease. Each read also triggers an assessment, which refreshes the states
/// that depend on the current time.
fn poll_controller(client: &Client, namespace: &str) -> Changes {
    let start = (client.clone(), namespace.to_owned(), Duration::ZERO);
    let readings = futures::stream::unfold(start, |(client, namespace, pause)| async move {
        tokio::time::sleep(pause).await;
        let change = Change::Controller(read_installation(&client, &namespace).await);
        Some(((LEASE, change), (client, namespace, LEASE_INTERVAL)))
    });
    readings.boxed()
}

/// Watches one kind, and restarts the watch after each error. `content` selects the part of an
/// object that is kept.
fn watch_changes<K>(
    kind: &'static str,
    objects: Api<K>,
    config: watcher::Config,
    content: impl Fn(K) -> Option<Content> + Send + 'static,
) -> Changes
where
    K: Resource + Clone + DeserializeOwned + Debug + Send + 'static,
{
    use watcher::Error::{InitialListFailed, WatchError, WatchFailed, WatchStartFailed};
    // The API server checks permissions and tokens only when a watch starts. The timeout renews the
    // watch, so that a revoked permission or an expired token takes effect.
    let config = config.timeout(60);
    // A resumed watch sends nothing until an object changes, so the end of an outage would go
    // unnoticed. Each error therefore starts a new watcher, which begins with a list.
    let start = move || watcher(objects.clone(), config.clone()).boxed();
    let events = futures::stream::unfold(
        (start(), Duration::ZERO, false),
        move |(mut events, mut pause, has_failed)| {
            let restarted = has_failed.then(&start);
            async move {
                if let Some(restarted) = restarted {
                    tokio::time::sleep(pause).await;
                    events = restarted;
                    pause = (pause * 2 + BACKOFF_STEP).min(BACKOFF_MAX);
                }
                let event = events.next().await?;
                if matches!(event, Ok(watcher::Event::Apply(_))) {
                    pause = Duration::ZERO;
                }
                let has_failed = event.is_err();
                Some((event, (events, pause, has_failed)))
            }
        },
    );
    let change = move |event| match event {
        Ok(watcher::Event::Init) => Change::ListBegan,
        Ok(watcher::Event::InitDone) => Change::ListEnded,
        Ok(watcher::Event::Apply(object) | watcher::Event::InitApply(object)) => {
            Change::Set(K::name_any(&object).into(), content(object))
        }
        Ok(watcher::Event::Delete(object)) => Change::Set(object.name_any().into(), None),
        Err(InitialListFailed(error) | WatchStartFailed(error) | WatchFailed(error)) => {
            Change::Failed(failed(ActionError::Kube(error)))
        }
        // 410 Gone means that the watch fell too far behind. A new list follows.
        Err(WatchError(status)) if status.code == 410 => Change::ListBegan,
        Err(WatchError(status)) => Change::Failed(failed(kube::Error::Api(status))),
        Err(other) => Change::Failed(failed(other)),
    };
    events.map(move |event| (kind, change(event))).boxed()
}

/// Applies changes to the table, and keeps the data from which states are derived.
struct Tracker {
    namespace: String,
    inventory: Inventory,
    /// Whether something has changed since the last assessment.
    needs_assessment: bool,
    /// Number of kinds that are watched or polled.
    kind_count: usize,
    /// The kinds that were listed once, or that the user may not read.
    listed_kinds: HashSet<&'static str>,
    /// For each list in progress, the known objects that it has not returned yet. Those that remain
    /// at the end of the list were deleted.
    unseen: HashMap<&'static str, HashSet<Arc<str>>>,
    /// The error of each kind whose watch is failing.
    outages: BTreeMap<&'static str, String>,
    /// The clusters without their states. They enter the table during an assessment.
    clusters: BTreeMap<Arc<str>, ichor_api::Cluster>,
    /// Discovery's Events, by name.
    discovery_events: HashMap<Arc<str>, Event>,
    /// Set when the API server rejects the user's credentials, which ends all watches.
    authentication_error: Option<ConnectError>,
}

impl Tracker {
    fn new(namespace: &str, kind_count: usize) -> Self {
        Self {
            namespace: namespace.to_owned(),
            inventory: Inventory::new(controller_not_known("it has not been read yet")),
            needs_assessment: false,
            kind_count,
            listed_kinds: HashSet::new(),
            unseen: HashMap::new(),
            outages: BTreeMap::new(),
            clusters: BTreeMap::new(),
            discovery_events: HashMap::new(),
            authentication_error: None,
        }
    }

    /// Applies a batch of changes. Returns whether the table has changed.
    fn apply(&mut self, table: &mut Table, batch: Vec<(&'static str, Change)>) -> bool {
        let mut changed = false;
        for (kind, change) in batch {
            changed |= match change {
                Change::ListBegan => {
                    self.unseen.insert(kind, self.known_names(table, kind));
                    false
                }
                Change::Set(name, content) => self.set(table, (kind, name), content),
                Change::Controller(installation) => {
                    self.listed_kinds.insert(kind);
                    self.inventory.set_installation(installation);
                    false
                }
                Change::ListEnded => self.end_list(table, kind, None),
                Change::Failed(error) if error.code == ErrorCode::PermissionDenied => {
                    self.unseen.insert(kind, self.known_names(table, kind));
                    self.end_list(table, kind, Some(Summary::Forbidden(kind.to_owned())))
                }
                Change::Failed(error) => {
                    self.outages
                        .insert(kind, error.message.clone().unwrap_or_default());
                    if self.authentication_error.is_none()
                        && error.code == ErrorCode::Unauthenticated
                    {
                        self.authentication_error = Some(error);
                    }
                    false
                }
            };
        }
        self.needs_assessment = true;
        if !table.synced && self.listed_kinds.len() == self.kind_count {
            self.assess(table);
            table.mark_synced();
            changed = true;
        }
        let outage = self.outages.values().next().cloned().unwrap_or_default();
        changed |= table.outage != outage;
        table.outage = outage;
        changed
    }

    /// Returns the names of the known objects of a kind.
    fn known_names(&self, table: &Table, kind: &'static str) -> HashSet<Arc<str>> {
        match kind {
            EVENT => self.discovery_events.keys().cloned().collect(),
            CLUSTER => self.clusters.keys().cloned().collect(),
            _ => table
                .of_kind(kind)
                .map(|((_, name), _)| Arc::clone(name))
                .collect(),
        }
    }

    /// Ends the list of a kind, and removes the objects that it did not return. `forbidden` is set
    /// if the user may not list the kind. Returns whether the table has changed.
    fn end_list(
        &mut self,
        table: &mut Table,
        kind: &'static str,
        forbidden: Option<Summary>,
    ) -> bool {
        self.listed_kinds.insert(kind);
        self.outages.remove(kind);
        self.inventory.set_forbidden(kind, forbidden.is_some());
        let gone = self.unseen.remove(kind).unwrap_or_default();
        let mut changed = false;
        for name in gone {
            changed |= self.set(table, (kind, name), None);
        }
        table.set((FORBIDDEN, kind.into()), forbidden) || changed
    }

    /// Stores an object, or removes it for `None`. Returns whether the table has changed.
    fn set(&mut self, table: &mut Table, key: Key, content: Option<Content>) -> bool {
        let (kind, name) = key;
        if let Some(unseen) = self.unseen.get_mut(kind) {
            unseen.remove(&name);
        }
        match content {
            Some(Content::DiscoveryEvent(event)) => {
                self.discovery_events.insert(name, *event);
            }
            Some(Content::Summary(content)) => {
                let (summary, digest) = *content;
                self.inventory.insert(&name, digest);
                match summary {
                    Summary::Cluster(cluster) => {
                        self.clusters.insert(name, cluster);
                    }
                    Summary::Machine(mut machine) => {
                        machine.state =
                            summary::machine_state(&self.inventory, &name, clock::now()).into();
                        return table.set((kind, name), Some(Summary::Machine(machine)));
                    }
                    other => return table.set((kind, name), Some(other)),
                }
            }
            None => {
                self.inventory.remove(kind, &name);
                match kind {
                    EVENT => {
                        self.discovery_events.remove(&name);
                    }
                    CLUSTER => {
                        self.clusters.remove(&name);
                    }
                    _ => {}
                }
                return table.set((kind, name), None);
            }
        }
        false
    }

    /// Updates the states of clusters and machines, and the overview, which all depend on several
    /// objects. Returns whether the table has changed.
    fn assess(&mut self, table: &mut Table) -> bool {
        self.needs_assessment = false;
        // Wait until every kind is listed. With only some of the objects, a cluster could look
        // better or worse than it is.
        if self.listed_kinds.len() < self.kind_count {
            return false;
        }
        let now = clock::now();
        let mut changed = self.set_clusters(table, now);
        let outdated = table.of_kind(MACHINE).filter_map(|(key, summary)| {
            let Summary::Machine(machine) = summary else {
                return None;
            };
            let (_, name) = key;
            let state = summary::machine_state(&self.inventory, name, now);
            if machine.state.as_option() == Some(&state) {
                return None;
            }
            let updated = ichor_api::Machine {
                state: state.into(),
                ..machine.clone()
            };
            Some((key.clone(), updated))
        });
        for (key, machine) in outdated.collect::<Vec<_>>() {
            changed |= table.set(key, Some(Summary::Machine(machine)));
        }
        let overview = summary::overview(&self.inventory, &self.namespace, now);
        table.set((OVERVIEW, "".into()), Some(overview)) || changed
    }

    /// Writes each cluster to the table, with its state and the addresses at which discovery found
    /// orphans or configured machines. Returns whether the table has changed.
    ///
    /// Both lists of addresses come from the latest Event for each address. They leave out an
    /// address that now belongs to a TalosMachine of the cluster, unless that machine is rejected
    /// (record 0136).
    fn set_clusters(&mut self, table: &mut Table, now: Timestamp) -> bool {
        let mut changed = false;
        for (name, cluster) in &self.clusters {
            let events = self
                .discovery_events
                .values()
                .filter(|event| event.involved_object.name.as_deref() == Some(name));
            let addresses = table
                .of_kind(MACHINE)
                .filter_map(|(_, summary)| match summary {
                    Summary::Machine(machine)
                        if *machine.cluster == **name && machine.approval != "Rejected" =>
                    {
                        machine.address.parse().ok()
                    }
                    _ => None,
                });
            let machine_addresses: LazyCell<HashSet<NodeAddress>, _> =
                LazyCell::new(|| addresses.collect());
            let [orphan_addresses, already_configured_addresses]: [Vec<String>; 2] =
                [Reason::Orphan, Reason::AlreadyConfigured].map(|reason| {
                    discovery::addresses(events.clone(), reason)
                        .into_iter()
                        .filter(|address| !machine_addresses.contains(address))
                        .map(|address| address.to_string())
                        .collect()
                });
            // `machine_addresses` borrows the table, which is written below.
            drop(machine_addresses);
            self.inventory.set_orphans(name, orphan_addresses.clone());
            let cluster = ichor_api::Cluster {
                state: summary::cluster_state(&self.inventory, name, now).into(),
                already_configured_addresses,
                orphan_addresses,
                ..cluster.clone()
            };
            changed |= table.set((CLUSTER, Arc::clone(name)), Some(Summary::Cluster(cluster)));
        }
        changed
    }
}
