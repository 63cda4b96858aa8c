//! Constant load during certificate rotations: reviews that are sent directly to the webhooks of all replicas, on new and old connections,
//! and dry runs through the API server, which reuses its connections. Every failure is recorded.

use crate::rotation::client::Connection;
use crate::rotation::fleet::{Fleet, bundle};
use anyhow::{Context, Result, ensure};
use hyper::body::Bytes;
use ichor_crds::MachineReclaim;
use ichor_ground::controller::NAMESPACE;
use ichor_ground::eventually;
use ichor_ground::handshake::TlsSettings;
use ichor_webhook::MUTATE_MACHINERECLAIMS;
use kube::Api;
use kube::api::PostParams;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;

/// The environment variable with the rates.
const RATE: &str = "ICHOR_ROTATION_RATE";
/// Requests per second of one client, which waits for each response.
const REQUESTS_PER_CLIENT: u32 = 8;
/// Maximum number of dry runs that are in progress when a replica is killed, at the default rate.
const IN_FLIGHT: usize = 8;
/// Reviews on one connection. Every fourth client never opens another connection.
const REVIEWS_PER_CONNECTION: u64 = 10;
/// Maximum number of recorded failures.
const FAILURES_MAX: usize = 20;

/// Requests per second.
#[derive(Clone, Copy, Debug)]
pub struct Rates {
    /// Sent directly to the webhooks.
    pub direct: u32,
    /// Sent through the API server.
    pub via_api_server: u32,
}

impl Rates {
    /// Returns the rates of `ICHOR_ROTATION_RATE` (`DIRECT,API_SERVER`; the goal is `500,50`), or a low default that leaves processor time
    /// for other tests.
    pub fn from_environment() -> Result<Self> {
        let Ok(text) = std::env::var(RATE) else {
            return Ok(Self {
                direct: 60,
                via_api_server: 10,
            });
        };
        let (direct, via_api_server) = text
            .split_once(',')
            .context("ICHOR_ROTATION_RATE must have the form DIRECT,API_SERVER")?;
        Ok(Self {
            direct: direct.trim().parse()?,
            via_api_server: via_api_server.trim().parse()?,
        })
    }
}

/// Counters of the load.
#[derive(Debug, Default)]
pub struct Counters {
    pub reviews: AtomicU64,
    pub handshakes: AtomicU64,
    pub dry_runs: AtomicU64,
    /// Dry runs that the webhook did not answer within 5 s, the limit of the API server. On a busy machine, this is not related to
    /// certificates, so it is a failure only if `ICHOR_ROTATION_RATE` is set.
    late: AtomicU64,
    failed: AtomicU64,
    failures: Mutex<Vec<String>>,
    leaves: Mutex<BTreeMap<SocketAddr, BTreeSet<Vec<u8>>>>,
    /// Number of open connections by target.
    busy: Mutex<BTreeMap<SocketAddr, usize>>,
}

impl Counters {
    fn fail_dry_run(&self, error: kube::Error) {
        let late = error.to_string().contains("context deadline exceeded");
        if late && std::env::var_os(RATE).is_none() {
            self.late.fetch_add(1, Ordering::Relaxed);
        } else {
            self.fail("through the API server", &error.into());
        }
    }

    fn fail(&self, what: &str, error: &anyhow::Error) {
        self.failed.fetch_add(1, Ordering::Relaxed);
        let mut failures = lock(&self.failures);
        if failures.len() < FAILURES_MAX {
            failures.push(format!("{what}: {error:#}"));
        }
    }

    /// Returns the number of different leaf certificates that a replica has served.
    pub fn leaves(&self, webhook: SocketAddr) -> usize {
        lock(&self.leaves).get(&webhook).map_or(0, BTreeSet::len)
    }
}

/// Counts a connection while it is open.
struct Busy<'a>(&'a Counters, SocketAddr);

impl<'a> Busy<'a> {
    fn with(counters: &'a Counters, target: SocketAddr) -> Self {
        *lock(&counters.busy).entry(target).or_default() += 1;
        Self(counters, target)
    }
}

impl Drop for Busy<'_> {
    fn drop(&mut self) {
        *lock(&self.0.busy).entry(self.1).or_default() -= 1;
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Load that continues until it is stopped.
pub struct Load {
    pub counters: Arc<Counters>,
    targets: watch::Sender<Vec<SocketAddr>>,
    tasks: JoinSet<()>,
}

impl Load {
    /// Starts load on these webhooks and on the API server of the fleet. The dry runs create `request`.
    pub async fn start(
        fleet: &Fleet,
        targets: Vec<SocketAddr>,
        request: &MachineReclaim,
        rates: Rates,
    ) -> Result<Self> {
        let counters = Arc::<Counters>::default();
        let (targets, seen) = watch::channel(targets);
        let ca_bundle = Arc::new(Mutex::new(fleet.agreed_bundle().await?));
        let mut tasks = JoinSet::new();
        tasks.spawn(update_ca_bundle(
            fleet.client.clone(),
            Arc::clone(&ca_bundle),
        ));
        for number in 0..clients(rates.direct) {
            let client = DirectClient {
                number,
                alpn: if number % 2 == 0 { "h2" } else { "http/1.1" },
                reuses: number % 4 == 3,
                counters: Arc::clone(&counters),
                targets: seen.clone(),
                ca_bundle: Arc::clone(&ca_bundle),
            };
            tasks.spawn(client.run(every(rates.direct)));
        }
        for _ in 0..clients(rates.via_api_server) {
            let requests = Api::namespaced(fleet.client.clone(), NAMESPACE);
            tasks.spawn(dry_runs(
                requests,
                request.clone(),
                Arc::clone(&counters),
                every(rates.via_api_server),
            ));
        }
        Ok(Self {
            counters,
            targets,
            tasks,
        })
    }

    /// Sends direct reviews only to these webhooks from now on, and waits until all connections to others are closed.
    pub async fn set_targets(&self, targets: Vec<SocketAddr>) -> Result<()> {
        self.targets.send_replace(targets.clone());
        eventually("other connections to be closed", async || {
            let busy = lock(&self.counters.busy);
            let left = busy
                .iter()
                .all(|(target, number)| *number == 0 || targets.contains(target));
            Ok(left.then_some(()))
        })
        .await
    }

    /// Fails if there was any failure.
    pub fn check(&self) -> Result<()> {
        let failures = lock(&self.counters.failures).join("\n");
        let failed = self.counters.failed.load(Ordering::Relaxed);
        ensure!(failed == 0, "{failed} failed:\n{failures}");
        Ok(())
    }

    /// Like [`Self::check`], but ignores dry runs that failed because a replica was killed. The API server does not repeat a review after
    /// its connection broke.
    pub fn check_except_killed(&self) -> Result<()> {
        let failures = lock(&self.counters.failures);
        let broke = [
            "EOF",
            "connection reset",
            "connection refused",
            "broken pipe",
        ];
        let excused = |failure: &&String| {
            failure.starts_with("through") && broke.iter().any(|text| failure.contains(text))
        };
        let others: Vec<_> = failures.iter().filter(|one| !excused(one)).collect();
        ensure!(others.is_empty(), "failed: {others:#?}");
        ensure!(failures.len() <= IN_FLIGHT, "too many: {failures:#?}");
        Ok(())
    }

    /// Stops the load and returns its counters.
    pub async fn end(mut self, title: &str) -> Arc<Counters> {
        self.tasks.shutdown().await;
        let count = |of: &AtomicU64| of.load(Ordering::Relaxed);
        println!(
            "{title}: {} direct reviews and {} handshakes, {} dry runs through the API server, {} late, {} failed",
            count(&self.counters.reviews),
            count(&self.counters.handshakes),
            count(&self.counters.dry_runs),
            count(&self.counters.late),
            count(&self.counters.failed)
        );
        self.counters
    }
}

/// Returns the number of clients for a rate, at least two.
fn clients(rate: u32) -> u32 {
    rate.div_ceil(REQUESTS_PER_CLIENT).max(2)
}

/// Returns the time between two requests of one client.
fn every(rate: u32) -> Duration {
    Duration::from_secs(1) * clients(rate) / rate.max(1)
}

/// Updates the trusted CAs with the stored ones, with a delay like that of the API server's watch.
async fn update_ca_bundle(client: kube::Client, ca_bundle: Arc<Mutex<Vec<u8>>>) {
    loop {
        // While only one of the configurations is updated, the previous CAs are used.
        if let Ok(stored) = bundle(&client).await {
            *lock(&ca_bundle) = stored;
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

struct DirectClient {
    number: u32,
    alpn: &'static str,
    reuses: bool,
    counters: Arc<Counters>,
    targets: watch::Receiver<Vec<SocketAddr>>,
    ca_bundle: Arc<Mutex<Vec<u8>>>,
}

impl DirectClient {
    async fn run(self, every: Duration) {
        let body = review();
        let mut ticks = ticks(every);
        let mut turn = self.number as usize;
        loop {
            let targets = self.targets.borrow().clone();
            let target = targets[turn % targets.len()];
            turn += 1;
            if let Err(error) = self.use_connection(target, &body, &mut ticks).await {
                self.counters
                    .fail(&format!("directly to {target} over {}", self.alpn), &error);
                ticks.tick().await;
            }
        }
    }

    /// Sends reviews on one connection until their maximum number, or until the replica is no longer a target.
    async fn use_connection(
        &self,
        target: SocketAddr,
        body: &Bytes,
        ticks: &mut tokio::time::Interval,
    ) -> Result<()> {
        let _busy = Busy::with(&self.counters, target);
        let tls = TlsSettings {
            bundle: lock(&self.ca_bundle).clone(),
            ..TlsSettings::default()
        };
        let mut connection = Connection::open(target, &tls, self.alpn)
            .await
            .context("handshake")?;
        self.counters.handshakes.fetch_add(1, Ordering::Relaxed);
        lock(&self.counters.leaves)
            .entry(target)
            .or_default()
            .insert(connection.leaf.clone());
        let mut sent = 0;
        while self.reuses || sent < REVIEWS_PER_CONNECTION {
            ticks.tick().await;
            if !self.targets.borrow().contains(&target) {
                break;
            }
            if !connection.review(MUTATE_MACHINERECLAIMS, body).await? {
                ensure!(
                    sent > 0,
                    "the connection was closed before the first review"
                );
                break;
            }
            self.counters.reviews.fetch_add(1, Ordering::Relaxed);
            sent += 1;
        }
        Ok(())
    }
}

async fn dry_runs(
    requests: Api<MachineReclaim>,
    request: MachineReclaim,
    counters: Arc<Counters>,
    every: Duration,
) {
    let dry = PostParams {
        dry_run: true,
        ..PostParams::default()
    };
    let mut ticks = ticks(every);
    loop {
        ticks.tick().await;
        match requests.create(&dry, &request).await {
            Ok(_) => drop(counters.dry_runs.fetch_add(1, Ordering::Relaxed)),
            Err(error) => counters.fail_dry_run(error),
        }
    }
}

fn ticks(every: Duration) -> tokio::time::Interval {
    let mut ticks = tokio::time::interval(every);
    // On a busy machine, late requests are not made up for.
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}

/// Returns a review of a creation, like those of the API server.
fn review() -> Bytes {
    let kind = json!({"group": "ichor.maesh.dev", "version": "v1alpha1", "kind": "MachineReclaim"});
    let resource =
        json!({"group": "ichor.maesh.dev", "version": "v1alpha1", "resource": "machinereclaims"});
    let review = json!({
        "apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview",
        "request": {
            "uid": "705ab4f5-6393-11e8-b7cc-42010a800002",
            "kind": kind, "resource": resource, "requestKind": kind, "requestResource": resource,
            "name": "reclaim-x7k2p", "namespace": NAMESPACE, "operation": "CREATE", "dryRun": true,
            "userInfo": {"username": "alice", "groups": ["system:authenticated"]},
            "object": {
                "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "MachineReclaim",
                "metadata": {"name": "reclaim-x7k2p", "namespace": NAMESPACE},
                "spec": {"address": "10.5.0.7", "clusterRef": {"name": "prod"}, "clusterCredentials": true},
            },
            "oldObject": null,
            "options": {"kind": "CreateOptions", "apiVersion": "meta.k8s.io/v1"},
        },
    });
    Bytes::from(review.to_string())
}

/// Returns the request of the dry runs, for the machine at `address` of a managed cluster.
pub fn request(cluster: &str, address: &str) -> Result<MachineReclaim> {
    let request = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "MachineReclaim",
        "metadata": {"generateName": "dry-", "namespace": NAMESPACE},
        "spec": {"address": address, "clusterRef": {"name": cluster}, "clusterCredentials": true},
    });
    Ok(serde_json::from_value(request)?)
}
