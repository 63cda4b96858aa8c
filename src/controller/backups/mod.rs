//! Reconciles TalosEtcdBackups: lists the store, takes a snapshot if one is due ([`take`]), and deletes the old ones. The store is the truth, and
//! the status only repeats it.

mod metrics;
mod objects;
mod take;

pub use metrics::BackupMetrics as Metrics;

use super::services::Services;
use crate::access::store::{Store as Destination, StoreError};
use crate::access::{Managed, ReadError};
use crate::kit::events::Events;
use crate::kit::status::{self, Reported};
use crate::kit::{Key, Kind, Manager, Next, Reconciler, Store, spec_changed};
use crate::runtime::clock;
use ichor_core::Notice;
use ichor_core::backup::{
    self, File, Listing, Problem, SNAPSHOTS_MAX, due, expired, is_inside, is_requested,
    is_taken_by, needs_replacement, note_listing,
};
use ichor_core::operations::is_restoring;
use ichor_core::operations::steps::Halt;
use ichor_crds::conditions::{backup as reason, machine::OPERATION_IN_PROGRESS};
use ichor_crds::{
    ActiveSnapshot, SnapshotCause, TalosConfigPatch, TalosEtcdBackup, TalosEtcdBackupStatus,
    TalosMachine, TalosOperation, TalosStorage,
};
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{Api, ResourceExt as _};
use std::path::PathBuf;
use std::sync::Arc;
use tokio::sync::Mutex;
use tokio_util::sync::CancellationToken;
use tracing::Instrument as _;

/// Name of the controller in metrics.
pub const NAME: &str = TalosEtcdBackup::NAME;
/// Number of backups that are reconciled at the same time. Each snapshot needs some tens of megabytes.
const WORKERS: u16 = 2;

/// The flags of this reconciler.
#[derive(Clone, Debug, clap::Args)]
#[group(id = "backups")]
pub struct Args {
    /// Folder in which each PersistentVolumeClaim of a backup is mounted under its name.
    #[arg(long, value_name = "FOLDER", default_value = "/var/lib/ichor/claims")]
    pub backup_claims_dir: PathBuf,
    /// The ports that the NetworkPolicy of the controller allows, to explain why a store cannot be reached [default: all].
    #[arg(long, value_name = "PORT,...", value_delimiter = ',')]
    pub backup_egress_ports: Vec<u16>,
}

/// Adds the reconciler.
pub fn add(args: &Args, metrics: &Metrics, manager: &mut Manager, services: &Arc<Services>) {
    let (all, metrics) = (services.snapshots.backups.clone(), metrics.clone());
    manager.metrics.on_scrape(move || metrics.count(&all.all()));
    let reconciler = Backups {
        events: manager.events.clone(),
        leases: manager.api(),
        machines: manager.store(),
        patches: manager.store(),
        storages: manager.store(),
        operations: manager.store(),
        services: Arc::clone(services),
        ports: args.backup_egress_ports.clone(),
        marking: Mutex::default(),
        stop: manager.stop(),
    };
    manager.add(Arc::new(reconciler), WORKERS);
}

struct Backups {
    events: Events,
    leases: Api<Lease>,
    machines: Store<TalosMachine>,
    patches: Store<TalosConfigPatch>,
    storages: Store<TalosStorage>,
    operations: Store<TalosOperation>,
    services: Arc<Services>,
    ports: Vec<u16>,
    /// Held while the mark of a restore is set for a snapshot. It is true until the mark is removed again.
    marking: Mutex<bool>,
    stop: CancellationToken,
}

/// Why the work has ended early.
enum Failure {
    /// The status says it.
    Problem(Problem),
    /// The API server failed, or this process is no longer the leader.
    Transient(anyhow::Error),
}

impl From<Problem> for Failure {
    fn from(problem: Problem) -> Self {
        Self::Problem(problem)
    }
}

impl From<kube::Error> for Failure {
    fn from(error: kube::Error) -> Self {
        Self::Transient(error.into())
    }
}

impl Reconciler for Backups {
    type Kind = TalosEtcdBackup;

    fn wakes_on(before: &TalosEtcdBackup, now: &TalosEtcdBackup) -> bool {
        spec_changed(before, now) || (is_requested(now) && !is_requested(before))
    }

    async fn reconcile(&self, name: &str) -> anyhow::Result<Next> {
        let Some(stored) = self
            .services
            .snapshots
            .backups
            .get(name)
            .filter(|it| it.is_complete())
        else {
            // It was deleted, or cannot be decoded.
            return Ok(Next::OnEvent);
        };
        let span = tracing::info_span!(
            "backup",
            request_id = ichor_crds::request_id(&**stored),
            backup = name
        );
        let work = Box::pin(self.update(TalosEtcdBackup::clone(&stored))).instrument(span);
        // A snapshot may take minutes, and the next leader takes it again.
        let next = self.stop.run_until_cancelled(work).await;
        if let Ok(mut is_marked) = self.marking.try_lock() {
            self.unmark(&mut is_marked).await?;
        }
        next.unwrap_or(Ok(Next::OnEvent))
    }
}

impl Backups {
    async fn update(&self, mut backup: TalosEtcdBackup) -> anyhow::Result<Next> {
        let (snapshots, mut status) = (
            &self.services.snapshots,
            backup.status.clone().unwrap_or_default(),
        );
        let cluster = self
            .services
            .machines
            .managed(&backup.spec.cluster_ref.name)
            .await;
        let is_inside = cluster.as_ref().is_ok_and(|cluster| {
            let machines = self.machines.find(&Key::Cluster(cluster.name.clone()));
            is_inside(
                &backup,
                &cluster.object,
                machines.iter().map(|it| &***it),
                self.services.machines.runs_in(cluster),
            )
        });
        let was_requested = is_requested(&backup);
        let problem = match Box::pin(self.work(&mut backup, &mut status, cluster)).await {
            Ok(()) => None,
            Err(Failure::Problem(problem)) => Some(problem),
            Err(Failure::Transient(error)) => return Err(error),
        };
        let next = backup::report(
            &mut status,
            &backup,
            (problem, is_inside),
            self.services.recheck,
            clock::now(),
        );
        if backup.status.as_ref().is_some_and(|it| it.active.is_some()) {
            // An edit during the snapshot must not make Ichor take it again.
            let latest = snapshots
                .backups
                .get(backup.metadata.name.as_deref().unwrap_or_default());
            let latest = latest.filter(|it| {
                it.metadata.uid == backup.metadata.uid
                    && it.status.as_ref().is_some_and(|it| it.active.is_some())
            });
            backup = latest.map_or(backup, |it| TalosEtcdBackup::clone(&it));
        }
        status::write(&snapshots.api, &self.events, &backup, status, next).await?;
        // Whoever waits for the request reads its result from the status.
        if was_requested {
            snapshots.request(&backup, false).await?;
        }
        Ok(next)
    }

    async fn work(
        &self,
        backup: &mut TalosEtcdBackup,
        status: &mut TalosEtcdBackupStatus,
        cluster: Result<Managed, ReadError>,
    ) -> Result<(), Failure> {
        let snapshots = &self.services.snapshots;
        let store = snapshots
            .store(backup)
            .await
            .map_err(|it| Failure::Transient(it.into()))??;
        self.list(backup, &store, status, SNAPSHOTS_MAX).await?;
        let interrupted = status
            .active
            .take()
            .filter(|active| status.snapshots.iter().all(|it| it.name != active.name));
        if let Some(active) = &interrupted
            && matches!(store.record(&active.name).await, Ok(None))
        {
            // Without its record, it never counted.
            store.delete(&active.name).await.ok();
        }
        let cluster = cluster.map_err(|error| match error {
            ReadError::Transient(error) => Failure::Transient(error),
            ReadError::Machine(failure) => match Halt::from(failure) {
                Halt::Wait(wait) => Problem::new(wait.reason, wait.message).into(),
                Halt::Fail(why) => Problem::new(reason::SNAPSHOT_FAILED, why).into(),
            },
        })?;
        let now = clock::now();
        let replacement = needs_replacement(backup, status).then_some(SnapshotCause::Schedule);
        let Some(cause) = due(backup, now)
            .or(interrupted.map(|it| it.cause))
            .or(replacement)
        else {
            return Ok(());
        };
        if self
            .operations
            .all()
            .iter()
            .any(|it| it.spec.cluster_ref.name == cluster.name && is_restoring(it))
        {
            return Err(Problem::new(
                OPERATION_IN_PROGRESS,
                "no snapshot is taken while etcd is being restored",
            )
            .into());
        }
        let failed =
            |error: anyhow::Error| Problem::new(reason::SNAPSHOT_FAILED, format!("{error:#}"));
        let source = self.services.machines.snapshot_source(&cluster).await;
        let source = source.map_err(|it| {
            failed(anyhow::anyhow!(
                "no healthy member of etcd responds: {}",
                it.message()
            ))
        })?;
        // A name has whole seconds, and must not replace a snapshot.
        let mut times = (0..)
            .map(|seconds| backup::name(backup, now + jiff::SignedDuration::from_secs(seconds)));
        let name = times
            .find(|name| status.snapshots.iter().all(|it| it.name != *name))
            .unwrap_or_default();
        let active = ActiveSnapshot {
            name,
            started_at: Some(Time(now)),
            machine: source.machine.metadata.name.clone(),
            cause,
        };
        let begun = TalosEtcdBackupStatus {
            active: Some(active.clone()),
            ..status.clone()
        };
        let written = status::put(&snapshots.api, backup, begun).await?;
        status::publish(&self.events, &*backup, &written).await;
        *backup = written;
        let take = |store| Box::pin(self.take(backup, &cluster, (&source, store), &active));
        let taken = store.upload(take).await;
        self.services
            .machines
            .still_leads()
            .map_err(|it| Failure::Transient(anyhow::anyhow!(it.message())))?;
        let taken = match taken {
            Ok(taken) => taken,
            Err(error) => {
                // If the store is down, the next attempt deletes what is left.
                status.active = store.delete(&active.name).await.is_err().then_some(active);
                return Err(Problem {
                    has_read_etcd: true,
                    ..failed(error)
                }
                .into());
            }
        };
        (status.last_schedule_time, status.last_successful_time) =
            (Some(Time(now)), Some(Time(clock::now())));
        status.snapshots.insert(0, taken.clone());
        status.snapshots.truncate(SNAPSHOTS_MAX);
        if backup.spec.retention.is_some() {
            let files = self.list(backup, &store, status, usize::MAX).await?;
            for file in expired(backup, &files, &taken) {
                let failed = |it| {
                    Problem::new(
                        reason::RETENTION_FAILED,
                        format!("snapshot {} could not be deleted: {it}", file.name),
                    )
                };
                store.delete(&file.name).await.map_err(failed)?;
                status.snapshots.retain(|it| it.name != file.name);
            }
        }
        Ok(())
    }

    /// Lists the store, and puts the snapshots of the backup into the status.
    async fn list(
        &self,
        backup: &TalosEtcdBackup,
        store: &Destination,
        status: &mut TalosEtcdBackupStatus,
        limit: usize,
    ) -> Result<Vec<File>, Problem> {
        let name = backup.name_any();
        let files = store
            .list(|it| is_taken_by(it, &name), &status.snapshots, limit)
            .await
            .map_err(|error| self.unavailable(backup, &error))?;
        // Another cluster may use the same folder.
        let cluster = self.services.clusters.named(&backup.spec.cluster_ref.name);
        let id = cluster.and_then(|it| it.status.as_ref()?.cluster_id.clone());
        let listing = Listing {
            location: &ichor_crds::text::bounded(store.place(), 1024),
            files: &files,
            cluster_id: id.as_deref(),
        };
        note_listing(status, backup, listing, clock::now());
        Ok(files)
    }

    fn unavailable(&self, backup: &TalosEtcdBackup, error: &StoreError) -> Problem {
        let url = backup
            .spec
            .destination
            .s3
            .as_ref()
            .and_then(|it| reqwest::Url::parse(&it.endpoint).ok());
        match url.and_then(|it| it.port_or_known_default()) {
            Some(port)
                if error.is_unreachable
                    && !self.ports.is_empty()
                    && !self.ports.contains(&port) =>
            {
                let text = format!(
                    "the NetworkPolicy of Ichor does not allow port {port}; add it to the chart value networkPolicy.egressPorts. {error}"
                );
                Problem::new(reason::PORT_BLOCKED, text)
            }
            _ => Problem::new(reason::STORE_UNAVAILABLE, error.to_string()),
        }
    }
}

impl Reported for TalosEtcdBackup {
    fn conditions(status: &mut TalosEtcdBackupStatus) -> &mut Vec<Condition> {
        &mut status.conditions
    }

    fn notices(old: Option<&TalosEtcdBackupStatus>, new: &Self) -> Vec<Notice> {
        new.status
            .as_ref()
            .map(|new| backup::notices(old, new))
            .unwrap_or_default()
    }
}
