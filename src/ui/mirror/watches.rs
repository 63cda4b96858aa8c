//! Fills a table from watches of the API server.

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
/// The kind of the one entry with the overview.
const OVERVIEW: &str = "Overview";
/// The kind of the entries for forbidden kinds.
const FORBIDDEN: &str = "Forbidden";

/// The pause after an error grows from the first to the second.
const PAUSE_FIRST: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// Time between two readings of the controller's Lease. Users may get it, but not watch it.
const LEASE_INTERVAL: Duration = Duration::from_secs(10);
/// Minimum time between two assessments of everything, which take some milliseconds with thousands of machines.
const ASSESS_INTERVAL: Duration = Duration::from_millis(200);

enum Content {
    Summary(Box<(Summary, Digest)>),
    /// What discovery has found at an address.
    Finding(Box<Event>),
}

enum Change {
    ListBegan,
    Set(Arc<str>, Option<Content>),
    ListEnded,
    Controller(Installation),
    Failed(ConnectError),
}

type Changes = BoxStream<'static, (&'static str, Change)>;

/// Keeps the table up to date until the credentials are rejected.
pub async fn run(client: &Client, namespace: &str, table: &watch::Sender<Table>) -> ConnectError {
    let findings = watcher::Config::default().fields("involvedObject.kind=TalosCluster");
    let finding = |it: Event| {
        it.annotations()
            .contains_key(ENDPOINT)
            .then_some(Content::Finding(Box::new(it)))
    };
    let all = [
        summaries(client, namespace, summary::cluster),
        summaries(client, namespace, summary::machine),
        summaries(client, namespace, summary::operation),
        summaries(client, namespace, summary::backup),
        summaries(client, namespace, summary::reclaim),
        summaries(client, namespace, |it| Summary::Patch(summary::patch(it))),
        summaries(client, namespace, summary::access_request),
        controller(client, namespace),
        changes(
            EVENT,
            Api::namespaced(client.clone(), namespace),
            findings,
            finding,
        ),
    ];
    let mut progress = Progress::new(namespace, all.len());
    let mut batches = select_all(all).ready_chunks(500);
    let mut assessments = tokio::time::interval(ASSESS_INTERVAL);
    assessments.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            batch = batches.next() => {
                let Some(batch) = batch else {
                    return ConnectError::unavailable("The watch has ended.");
                };
                table.send_if_modified(|table| progress.apply(table, batch));
            }
            _ = assessments.tick(), if progress.is_outdated => {
                table.send_if_modified(|table| progress.assess(table));
            }
        }
        if let Some(error) = progress.rejected.take() {
            return error;
        }
    }
}

fn summaries<K>(client: &Client, namespace: &str, summary: fn(&K) -> Summary) -> Changes
where
    K: Assessed + Resource<Scope = NamespaceResourceScope> + Debug,
{
    let objects = Api::<Parsed<K>>::namespaced(client.clone(), namespace);
    // A page of whole objects is in memory at once.
    let config = watcher::Config::default().page_size(250);
    changes(K::KIND, objects, config, move |it| {
        Some(Content::Summary(Box::new((
            summary(&it),
            it.digest(clock::now()),
        ))))
    })
}

/// Reads the state of the controller again and again. Each reading also renews the states that depend on the time.
fn controller(client: &Client, namespace: &str) -> Changes {
    let start = (client.clone(), namespace.to_owned(), Duration::ZERO);
    let readings = futures::stream::unfold(start, |(client, namespace, pause)| async move {
        tokio::time::sleep(pause).await;
        let change = Change::Controller(read_installation(&client, &namespace).await);
        Some(((LEASE, change), (client, namespace, LEASE_INTERVAL)))
    });
    readings.boxed()
}

fn changes<K>(
    kind: &'static str,
    objects: Api<K>,
    config: watcher::Config,
    content: impl Fn(K) -> Option<Content> + Send + 'static,
) -> Changes
where
    K: Resource + Clone + DeserializeOwned + Debug + Send + 'static,
{
    use watcher::Error::{InitialListFailed, WatchError, WatchFailed, WatchStartFailed};
    // A change of rights, or the end of a token, takes effect when a watch is renewed.
    let config = config.timeout(60);
    // A watch that is back says nothing until an object changes. So a new list follows each error.
    let start = move || watcher(objects.clone(), config.clone()).boxed();
    let events = futures::stream::unfold(
        (start(), Duration::ZERO, false),
        move |(mut events, mut pause, has_failed)| {
            let again = has_failed.then(&start);
            async move {
                if let Some(again) = again {
                    tokio::time::sleep(pause).await;
                    (events, pause) = (again, (pause * 2 + PAUSE_FIRST).min(PAUSE_MAX));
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
        Ok(watcher::Event::Apply(it) | watcher::Event::InitApply(it)) => {
            Change::Set(K::name_any(&it).into(), content(it))
        }
        Ok(watcher::Event::Delete(it)) => Change::Set(it.name_any().into(), None),
        Err(InitialListFailed(error) | WatchStartFailed(error) | WatchFailed(error)) => {
            Change::Failed(failed(ActionError::Kube(error)))
        }
        // The watch was too far behind.
        Err(WatchError(status)) if status.code == 410 => Change::ListBegan,
        Err(WatchError(status)) => Change::Failed(failed(kube::Error::Api(status))),
        Err(other) => Change::Failed(failed(other)),
    };
    events.map(move |event| (kind, change(event))).boxed()
}

/// What is known besides the table.
struct Progress {
    namespace: String,
    inventory: Inventory,
    /// Whether something has changed since the last assessment.
    is_outdated: bool,
    kinds: usize,
    listed: HashSet<&'static str>,
    /// The objects that a list in progress has not returned yet.
    unseen: HashMap<&'static str, HashSet<Arc<str>>>,
    outages: BTreeMap<&'static str, String>,
    clusters: BTreeMap<Arc<str>, ichor_api::Cluster>,
    findings: HashMap<Arc<str>, Event>,
    rejected: Option<ConnectError>,
}

impl Progress {
    fn new(namespace: &str, kinds: usize) -> Self {
        Self {
            namespace: namespace.to_owned(),
            inventory: Inventory::new(controller_not_known("it has not been read yet")),
            is_outdated: false,
            kinds,
            listed: HashSet::new(),
            unseen: HashMap::new(),
            outages: BTreeMap::new(),
            clusters: BTreeMap::new(),
            findings: HashMap::new(),
            rejected: None,
        }
    }

    /// Returns whether the table has changed.
    fn apply(&mut self, table: &mut Table, batch: Vec<(&'static str, Change)>) -> bool {
        let mut changed = false;
        for (kind, change) in batch {
            changed |= match change {
                Change::ListBegan => {
                    self.unseen.insert(kind, self.names(table, kind));
                    false
                }
                Change::Set(name, content) => self.set(table, (kind, name), content),
                Change::Controller(installation) => {
                    self.listed.insert(kind);
                    self.inventory.set_installation(installation);
                    false
                }
                Change::ListEnded => self.end_list(table, kind, None),
                Change::Failed(error) if error.code == ErrorCode::PermissionDenied => {
                    self.unseen.insert(kind, self.names(table, kind));
                    self.end_list(table, kind, Some(Summary::Forbidden(kind.to_owned())))
                }
                Change::Failed(error) => {
                    self.outages
                        .insert(kind, error.message.clone().unwrap_or_default());
                    self.rejected = self
                        .rejected
                        .take()
                        .or((error.code == ErrorCode::Unauthenticated).then_some(error));
                    false
                }
            };
        }
        self.is_outdated = true;
        if !table.synced && self.listed.len() == self.kinds {
            self.assess(table);
            table.sync();
            changed = true;
        }
        let outage = self.outages.values().next().cloned().unwrap_or_default();
        std::mem::replace(&mut table.outage, outage) != table.outage || changed
    }

    fn names(&self, table: &Table, kind: &'static str) -> HashSet<Arc<str>> {
        match kind {
            EVENT => self.findings.keys().cloned().collect(),
            CLUSTER => self.clusters.keys().cloned().collect(),
            _ => table
                .of_kind(kind)
                .map(|(key, _)| Arc::clone(&key.1))
                .collect(),
        }
    }

    fn end_list(
        &mut self,
        table: &mut Table,
        kind: &'static str,
        forbidden: Option<Summary>,
    ) -> bool {
        self.listed.insert(kind);
        self.outages.remove(kind);
        self.inventory.set_forbidden(kind, forbidden.is_some());
        let gone = self.unseen.remove(kind).unwrap_or_default();
        let mut changed = false;
        for name in gone {
            changed |= self.set(table, (kind, name), None);
        }
        table.set((FORBIDDEN, kind.into()), forbidden) || changed
    }

    fn set(&mut self, table: &mut Table, key: Key, content: Option<Content>) -> bool {
        if let Some(unseen) = self.unseen.get_mut(key.0) {
            unseen.remove(&key.1);
        }
        match content {
            Some(Content::Finding(event)) => drop(self.findings.insert(key.1, *event)),
            Some(Content::Summary(content)) => {
                let (summary, digest) = *content;
                self.inventory.insert(&key.1, digest);
                match summary {
                    Summary::Cluster(cluster) => drop(self.clusters.insert(key.1, cluster)),
                    Summary::Machine(mut machine) => {
                        machine.state =
                            summary::machine_state(&self.inventory, &key.1, clock::now()).into();
                        return table.set(key, Some(Summary::Machine(machine)));
                    }
                    other => return table.set(key, Some(other)),
                }
            }
            None => {
                self.inventory.remove(key.0, &key.1);
                match key.0 {
                    EVENT => drop(self.findings.remove(&key.1)),
                    CLUSTER => drop(self.clusters.remove(&key.1)),
                    _ => {}
                }
                return table.set(key, None);
            }
        }
        false
    }

    /// Sets everything that depends on several objects. Returns whether the table has changed.
    fn assess(&mut self, table: &mut Table) -> bool {
        self.is_outdated = false;
        // With a part of the objects, a cluster could look better or worse than it is.
        if self.listed.len() < self.kinds {
            return false;
        }
        let now = clock::now();
        let mut changed = self.set_clusters(table, now);
        let outdated = table.of_kind(MACHINE).filter_map(|(key, summary)| {
            let Summary::Machine(machine) = summary else {
                return None;
            };
            let state = summary::machine_state(&self.inventory, &key.1, now);
            let is_outdated = machine.state.as_option() != Some(&state);
            is_outdated.then(|| {
                (
                    key.clone(),
                    ichor_api::Machine {
                        state: state.into(),
                        ..machine.clone()
                    },
                )
            })
        });
        for (key, machine) in outdated.collect::<Vec<_>>() {
            changed |= table.set(key, Some(Summary::Machine(machine)));
        }
        let overview = summary::overview(&self.inventory, &self.namespace, now);
        table.set((OVERVIEW, "".into()), Some(overview)) || changed
    }

    /// "Both are derived from the latest Event per address and drop an address that a non-rejected TalosMachine of the cluster now has"
    /// (record 0136).
    fn set_clusters(&mut self, table: &mut Table, now: Timestamp) -> bool {
        let mut changed = false;
        for (name, cluster) in &self.clusters {
            let events = self
                .findings
                .values()
                .filter(|it| it.involved_object.name.as_deref() == Some(name));
            let addresses = table
                .of_kind(MACHINE)
                .filter_map(|(_, summary)| match summary {
                    Summary::Machine(it) if *it.cluster == **name && it.approval != "Rejected" => {
                        it.address.parse().ok()
                    }
                    _ => None,
                });
            let taken: LazyCell<HashSet<NodeAddress>, _> = LazyCell::new(|| addresses.collect());
            let [orphan_addresses, already_configured_addresses]: [Vec<String>; 2] =
                [Reason::Orphan, Reason::AlreadyConfigured].map(|reason| {
                    let found = discovery::addresses(events.clone(), reason).into_iter();
                    found
                        .filter(|it| !taken.contains(it))
                        .map(|it| it.to_string())
                        .collect()
                });
            drop(taken);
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
