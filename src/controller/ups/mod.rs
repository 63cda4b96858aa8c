//! Watches the UPS of each TalosCluster that has `spec.powerCut`.
//!
//! The reconciler is woken by a change of the spec, and then polls. It reads the UPS, creates a
//! shutdown operation if `ichor_core::operations::power_policy` asks for one, and writes the
//! condition `MainsPower`. It has its own queue and no backoff, because any delay uses up the
//! battery.

mod metrics;

pub use metrics::UpsMetrics as Metrics;

use crate::access::ups;
use crate::controller::services::Services;
use crate::kit::events::Events;
use crate::kit::memory::Memory;
use crate::kit::{Key, Manager, Next, Reconciler, Store, status};
use crate::runtime::{clock, duration};
use ichor_core::cluster::mains_power;
use ichor_core::common::requester::CONTROLLER_MANAGER;
use ichor_core::common::text::remote;
use ichor_core::operations::power_policy::{self, Facts, Policy, Watch};
use ichor_crds::{TalosCluster, TalosClusterStatus, TalosMachine, TalosOperation, UpsAddress};
use kube::api::PostParams;
use kube::{Api, ResourceExt as _};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::time::timeout;

/// Name of the controller in metrics.
pub const NAME: &str = "ups";
/// Number of clusters whose UPS is read at the same time. It is high because each read may be
/// waiting for a UPS server that does not respond.
const WORKERS: u16 = 32;
/// Time limit for a request to the API server, so that a request that hangs does not delay the next
/// reading of the UPS.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// The flags of this reconciler.
#[derive(Clone, Debug, clap::Args)]
#[group(id = "ups")]
pub struct Args {
    /// Time between two readings of a UPS.
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = duration::parse)]
    ups_interval: Duration,
    /// If a UPS on battery does not respond for this long, Ichor assumes that its battery is empty.
    #[arg(long, value_name = "DURATION", default_value = "15s", value_parser = duration::parse)]
    ups_silence: Duration,
}

/// Adds the reconciler to the manager.
pub fn add(args: &Args, metrics: &Metrics, manager: &mut Manager, services: &Arc<Services>) {
    let clusters = manager.store::<TalosCluster>();
    let metrics = metrics.clone();
    manager
        .metrics
        .on_scrape(move || metrics.report(&clusters.all()));
    let reconciler = UpsReconciler {
        args: args.clone(),
        clusters: manager.api(),
        machines: manager.store(),
        operations: manager.store(),
        new_operations: manager.api(),
        events: manager.events.clone(),
        last_responses: Memory::default(),
        services: Arc::clone(services),
    };
    manager.add(Arc::new(reconciler), WORKERS);
}

struct UpsReconciler {
    args: Args,
    clusters: Api<TalosCluster>,
    machines: Store<TalosMachine>,
    operations: Store<TalosOperation>,
    new_operations: Api<TalosOperation>,
    events: Events,
    /// The address of the UPS that responded last and the time of its response, by cluster name.
    last_responses: Memory<(UpsAddress, Instant)>,
    services: Arc<Services>,
}

impl Reconciler for UpsReconciler {
    type Kind = TalosCluster;
    const NAME: &'static str = NAME;

    async fn reconcile(&self, name: &str) -> anyhow::Result<Next> {
        let Some(cluster) = self.services.clusters.named(name) else {
            self.forget(name);
            return Ok(Next::OnEvent);
        };
        // `Ok(None)` means that the cluster has no `spec.powerCut`, and `Err` that the field is
        // invalid.
        let status = match cluster.spec.power_cut.as_ref().map(Policy::of).transpose() {
            Ok(Some(policy)) => {
                let machines = self.machines.find(&Key::Cluster(name.to_owned()));
                let policy = policy.for_machines(machines.iter().map(|machine| machine.object()));
                self.poll_and_decide(&cluster, &policy).await
            }
            Ok(None) if cluster.status.as_ref().and_then(mains_power).is_none() => {
                self.forget(name);
                return Ok(Next::OnEvent);
            }
            unwatched @ (Ok(None) | Err(_)) => {
                self.forget(name);
                power_policy::report_unwatched(&cluster, unwatched.err().as_deref(), clock::now())
            }
        };
        let next = Next::After(self.args.ups_interval);
        let write = status::write(&self.clusters, &self.events, cluster.object(), status, next);
        if !matches!(timeout(REQUEST_TIMEOUT, Box::pin(write)).await, Ok(Ok(_))) {
            tracing::debug!(cluster = name, "the state of the UPS could not be written");
        }
        Ok(next)
    }

    async fn deleted(&self, cluster: &TalosCluster) {
        self.forget(&cluster.name_any());
    }
}

impl UpsReconciler {
    /// Reads the UPS, and creates the shutdown if it is due. Returns the new status of the cluster.
    async fn poll_and_decide(&self, cluster: &TalosCluster, policy: &Policy) -> TalosClusterStatus {
        let name = cluster.name_any();
        let mut watch = self.read_ups(cluster, &policy.ups).await;
        let stored = self.operations.all();
        let operations = stored
            .iter()
            .map(|operation| operation.object())
            .filter(|operation| operation.spec.cluster_ref.name == name);
        let facts = Facts {
            cluster,
            policy,
            operations: &operations.collect::<Vec<_>>(),
            silence_limit: self.args.ups_silence,
            now: clock::now(),
        };
        let mut refusal = None;
        if let Some(shutdown) = power_policy::decide(&facts, &mut watch) {
            refusal = self.create_shutdown(&shutdown).await.err();
            let operation = shutdown.name_any();
            tracing::warn!(
                cluster = name,
                operation,
                refusal,
                "shutting down for a power cut"
            );
            if refusal.is_none() {
                self.services.begin(operation.clone());
                watch.started(operation);
            }
        }
        self.services.power.set(name, watch.clone());
        power_policy::report(&facts, &watch, refusal.as_deref())
    }

    /// Reads the UPS, and shares the result with the reconciler of operations. If the address of
    /// the UPS has changed, the readings from the old address are discarded.
    async fn read_ups(&self, cluster: &TalosCluster, address: &UpsAddress) -> Watch {
        let name = &cluster.name_any();
        let last = self.last_responses.get(name);
        let answered_at = last.filter(|(ups, _)| ups == address).map(|(_, at)| at);
        let known = answered_at.and_then(|_| self.services.power.get(name));
        let mut watch = known.unwrap_or_else(|| Watch::new(cluster));
        let result = ups::read(address, self.services.allow_local_addresses).await;
        let now = clock::monotonic();
        match result {
            Ok(reading) => {
                self.last_responses
                    .set(name.to_owned(), (address.clone(), now));
                watch.answered(reading, now);
            }
            Err(error) => watch.failed(error, answered_at.map_or(Duration::ZERO, |at| now - at)),
        }
        self.services.power.set(name.to_owned(), watch.clone());
        watch
    }

    /// Creates the shutdown operation. An error gives the reason for the status. After a timeout,
    /// the operation may exist all the same.
    async fn create_shutdown(&self, shutdown: &TalosOperation) -> Result<(), String> {
        // Admission takes this shutdown for a copy if it has another field manager. The default is
        // from the user agent, which a proxy may replace.
        let params = PostParams {
            field_manager: Some(CONTROLLER_MANAGER.to_owned()),
            ..PostParams::default()
        };
        match timeout(
            REQUEST_TIMEOUT,
            self.new_operations.create(&params, shutdown),
        )
        .await
        {
            Ok(Ok(_)) => Ok(()),
            // Each attempt uses another name. Remove the name from the message, so that the status
            // does not change with each attempt [steady-state-writes-nothing].
            Ok(Err(kube::Error::Api(status))) => Err(remote(
                &status.message.replace(&shutdown.name_any(), "NAME"),
            )),
            Ok(Err(_)) | Err(_) => Err("the API server does not respond".to_owned()),
        }
    }

    fn forget(&self, cluster: &str) {
        self.last_responses.forget(cluster);
        self.services.power.forget(cluster);
    }
}
