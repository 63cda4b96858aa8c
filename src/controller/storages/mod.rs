//! Reconciles TalosStorages: shows the volumes of each machine as Talos reports them. The machine reconciler adds the volumes to the
//! configurations.

use crate::access::{Managed, ReadError};
use crate::controller::commits::wake_on_adoption;
use crate::controller::services::Services;
use crate::kit::events::Events;
use crate::kit::status::{self, Reported};
use crate::kit::{Key, Kind, Manager, Next, Reconciler, Store, Stored};
use crate::runtime::{clock, duration};
use futures::stream::{FuturesUnordered, StreamExt as _};
use ichor_core::Notice;
use ichor_core::machines::storages::{
    Seen, add_pending, notices, report, report_unavailable, shows,
};
use ichor_core::machines::{configures_machines, patches};
use ichor_core::talos::calls::ReadFailure;
use ichor_crds::{TalosMachine, TalosStorage, TalosStorageStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::Api;
use prometheus_client::registry::Registry;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;
use tracing::Instrument as _;

/// Name of the controller in metrics.
pub const NAME: &str = TalosStorage::NAME;

/// Number of storages that are reconciled at the same time.
const WORKERS: u16 = 2;
/// Number of machines that are read at the same time for each of them.
const MACHINES: usize = 64;

/// The flags of this reconciler.
#[derive(Clone, Debug, clap::Args)]
#[group(id = "storages")]
pub struct Args {
    /// Time between two readings of the volumes that a TalosStorage declares.
    #[arg(long, value_name = "DURATION", default_value = "2m", value_parser = duration::parse)]
    pub storage_interval: Duration,
}

/// The metrics of this reconciler: only those that all reconcilers have.
#[derive(Clone, Debug)]
pub struct Metrics;

impl Metrics {
    /// Registers nothing.
    pub fn register(_: &mut Registry) -> Self {
        Self
    }
}

/// Adds the reconciler.
pub fn add(args: &Args, _: &Metrics, manager: &mut Manager, services: &Arc<Services>) {
    let reconciler = StorageReconciler {
        api: manager.api(),
        events: manager.events.clone(),
        storages: manager.store(),
        machines: manager.store(),
        services: Arc::clone(services),
        interval: args.storage_interval,
        stop: manager.stop(),
    };
    let storages = reconciler.storages.clone();
    let waker = manager.add(Arc::new(reconciler), WORKERS);
    wake_on_adoption(manager, &waker, storages, |object| &object.spec.cluster_ref);
}

struct StorageReconciler {
    api: Api<TalosStorage>,
    events: Events,
    storages: Store<TalosStorage>,
    machines: Store<TalosMachine>,
    services: Arc<Services>,
    interval: Duration,
    stop: CancellationToken,
}

impl Reconciler for StorageReconciler {
    type Kind = TalosStorage;

    async fn reconcile(&self, name: &str) -> anyhow::Result<Next> {
        let stored = self.storages.get(name);
        let Some(storage) = stored.filter(|storage| storage.is_complete()) else {
            // It was deleted, or cannot be decoded.
            return Ok(Next::OnEvent);
        };
        let request_id = ichor_crds::request_id(&**storage);
        let span = tracing::info_span!("storage", request_id, storage = name);
        let work = Box::pin(self.update(&storage)).instrument(span);
        // Many silent machines take minutes, and the next leader reads all of them again. So they do not delay the end of the process.
        let ended = self.stop.run_until_cancelled(work).await;
        ended.unwrap_or(Ok(Next::OnEvent))
    }
}

impl StorageReconciler {
    /// Reads the volumes of a storage, and writes its status.
    async fn update(&self, storage: &TalosStorage) -> anyhow::Result<Next> {
        let cluster = &storage.spec.cluster_ref.name;
        let mut again = self.interval;
        let status = match self.services.machines.managed(cluster).await {
            Ok(cluster) => {
                let seen = self.read(storage, &cluster).await?;
                let configured = seen.iter().filter(|_| configures_machines(&cluster.object));
                let configured: Vec<_> = configured
                    .map(|one| patches::Seen {
                        machine: Arc::clone(&one.machine),
                        verified: self
                            .services
                            .verified
                            .get(one.machine.metadata.uid.as_deref().unwrap_or_default()),
                    })
                    .collect();
                let mut status = report(storage, seen, clock::now());
                if add_pending(&mut status, storage, &configured, clock::now()) {
                    again = again.min(self.services.recheck);
                }
                status
            }
            Err(error) => report_unavailable(storage, &failure(error)?, clock::now()),
        };
        let next = Next::After(again);
        status::write(&self.api, &self.events, storage, status, next).await?;
        Ok(next)
    }

    /// Reads the machines that the storage shows.
    async fn read(&self, storage: &TalosStorage, cluster: &Managed) -> anyhow::Result<Vec<Seen>> {
        let mut machines = self.machines.find(&Key::Cluster(cluster.name.clone()));
        machines.retain(|machine| shows(storage, machine));
        let mut waiting = machines.into_iter();
        let (mut visits, mut seen) = (FuturesUnordered::new(), Vec::new());
        loop {
            let next = waiting.by_ref().take(MACHINES - visits.len());
            visits.extend(next.map(|machine| self.visit(cluster, machine)));
            match visits.next().await {
                Some(visit) => seen.push(visit?),
                None => break,
            }
        }
        // Without the lease, no machine answers.
        let leads = self.services.machines.still_leads();
        leads.or_else(|error| failure(error).map(drop))?;
        Ok(seen)
    }

    async fn visit(
        &self,
        cluster: &Managed,
        machine: Stored<TalosMachine>,
    ) -> anyhow::Result<Seen> {
        let read = self.services.machines.user_volumes(cluster, &machine);
        let volumes = match Box::pin(read).await {
            Ok(volumes) => Ok(volumes),
            Err(error) => Err(failure(error)?),
        };
        Ok(Seen { machine, volumes })
    }
}

/// Returns the failure of a machine or a cluster, which is reported. Any other failure is an error.
fn failure(error: ReadError) -> anyhow::Result<ReadFailure> {
    match error {
        ReadError::Machine(failure) => Ok(failure),
        ReadError::Transient(error) => Err(error),
    }
}

impl Reported for TalosStorage {
    fn conditions(status: &mut TalosStorageStatus) -> &mut Vec<Condition> {
        &mut status.conditions
    }

    fn notices(old: Option<&TalosStorageStatus>, new: &Self) -> Vec<Notice> {
        let new = new.status.as_ref();
        new.map_or_default(|new| notices(old, new))
    }
}
