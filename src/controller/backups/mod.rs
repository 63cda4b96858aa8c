//! Reconciles TalosEtcdBackups. A reconcile lists the snapshots in the backup's store, takes a new
//! snapshot if one is due ([`take`]), and deletes the expired snapshots.
//!
//! The store (a bucket or a volume) decides which snapshots exist. The status only mirrors the
//! store [the-store-is-the-truth].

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
    self, File, Listing, Problem, SNAPSHOTS_MAX, apply_listing, due, expired, is_inside,
    is_requested, is_taken_by, lacks_first_snapshot, may_have_snapshot_of, needs_replacement,
};
use ichor_core::operations::is_restoring;
use ichor_core::operations::steps::Halt;
use ichor_crds::conditions::{backup as reason, machine::OPERATION_IN_PROGRESS};
use ichor_crds::{
    ActiveSnapshot, Snapshot, SnapshotCause, TalosConfigPatch, TalosEtcdBackup,
    TalosEtcdBackupStatus, TalosMachine, TalosOperation, TalosStorage,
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
/// Number of backups that are reconciled at the same time. It is small because each snapshot in
/// progress needs tens of megabytes of memory.
const WORKERS: u16 = 2;

/// The flags of this reconciler.
#[derive(Clone, Debug, clap::Args)]
#[group(id = "backups")]
pub struct Args {
    /// Folder in which each PersistentVolumeClaim of a backup is mounted under its name.
    #[arg(long, value_name = "FOLDER", default_value = "/var/lib/ichor/claims")]
    pub backup_claims_dir: PathBuf,
    /// Egress ports that the controller's NetworkPolicy allows. Used only to explain why a backup destination cannot be reached [default: all].
    #[arg(long, value_name = "PORT,...", value_delimiter = ',')]
    pub backup_egress_ports: Vec<u16>,
}

/// Adds the reconciler to the manager.
pub fn add(args: &Args, metrics: &Metrics, manager: &mut Manager, services: &Arc<Services>) {
    let backups = services.snapshots.backups.clone();
    let metrics = metrics.clone();
    manager
        .metrics
        .on_scrape(move || metrics.report(&backups.all()));
    let reconciler = Backups {
        events: manager.events.clone(),
        leases: manager.api(),
        machines: manager.store(),
        patches: manager.store(),
        storages: manager.store(),
        operations: manager.store(),
        services: Arc::clone(services),
        egress_ports: args.backup_egress_ports.clone(),
        restore_mark_is_set: Mutex::default(),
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
    /// The ports that the controller's NetworkPolicy allows. Empty if it allows all ports.
    egress_ports: Vec<u16>,
    /// Whether this process has set the restore mark and still has to remove it. The mark is a
    /// Lease that is set while a snapshot of Ichor's own cluster begins, so that a leader can later
    /// tell that etcd was restored from the snapshot. The worker that takes such a snapshot holds
    /// the mutex for as long as it needs the mark.
    restore_mark_is_set: Mutex<bool>,
    stop: CancellationToken,
}

/// Why a reconcile has ended early.
enum Failure {
    /// A problem that is reported in the status of the backup.
    Problem(Problem),
    /// The API server failed, or this process is no longer the leader. The reconcile is retried.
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
        let stored = self.services.snapshots.backups.get(name);
        let Some(stored) = stored.filter(|backup| backup.is_complete()) else {
            // The backup was deleted, or cannot be decoded.
            return Ok(Next::OnEvent);
        };
        let span = tracing::info_span!(
            "backup",
            request_id = ichor_crds::request_id(stored.object()),
            backup = name
        );
        let work = Box::pin(self.update(TalosEtcdBackup::clone(&stored))).instrument(span);
        // A snapshot may take minutes, so it is cancelled when the controller stops. The next
        // leader takes the snapshot again.
        let next = self.stop.run_until_cancelled(work).await;
        // A cancelled or failed snapshot may have left the restore mark behind. If the mutex is
        // locked, another worker is using the mark and will remove it.
        if let Ok(mut is_marked) = self.restore_mark_is_set.try_lock() {
            self.remove_restore_mark(&mut is_marked).await?;
        }
        next.unwrap_or(Ok(Next::OnEvent))
    }
}

impl Backups {
    /// Does the work of a reconcile, and writes the result to the status.
    async fn update(&self, mut backup: TalosEtcdBackup) -> anyhow::Result<Next> {
        let snapshots = &self.services.snapshots;
        let mut status = backup.status.clone().unwrap_or_default();
        let cluster = self
            .services
            .machines
            .managed(&backup.spec.cluster_ref.name)
            .await;
        let is_store_in_cluster = cluster.as_ref().is_ok_and(|cluster| {
            let machines = self.machines.find(&Key::Cluster(cluster.name.clone()));
            is_inside(
                &backup,
                &cluster.object,
                machines.iter().map(|machine| machine.object()),
                self.services.machines.runs_in(cluster),
            )
        });
        let was_requested = is_requested(&backup);
        let problem =
            match Box::pin(self.list_take_and_prune(&mut backup, &mut status, cluster)).await {
                Ok(()) => None,
                Err(Failure::Problem(problem)) => Some(problem),
                Err(Failure::Transient(error)) => return Err(error),
            };
        let next = backup::report(
            &mut status,
            &backup,
            problem,
            is_store_in_cluster,
            self.services.recheck,
            clock::now(),
        );
        if has_active_snapshot(&backup) {
            // The backup may have been edited while the snapshot was being taken. Write the status
            // to the latest version of the object. Otherwise the write would conflict, and Ichor
            // would take the snapshot again.
            let latest = snapshots
                .backups
                .get(backup.metadata.name.as_deref().unwrap_or_default());
            if let Some(latest) = latest
                && latest.metadata.uid == backup.metadata.uid
                && has_active_snapshot(&latest)
            {
                backup = TalosEtcdBackup::clone(&latest);
            }
        }
        status::write(&snapshots.api, &self.events, &backup, status, next).await?;
        // Remove the request annotation only after the status is written, because a client that
        // waits for the request then reads the result from the status.
        if was_requested {
            snapshots.set_requested(&backup, false).await?;
        }
        Ok(next)
    }

    /// Lists the store, takes a snapshot if one is due, and applies the retention. The results go
    /// into `status`. Before a snapshot begins, it is recorded in the API server, and `backup` is
    /// replaced with the written object.
    async fn list_take_and_prune(
        &self,
        backup: &mut TalosEtcdBackup,
        status: &mut TalosEtcdBackupStatus,
        cluster: Result<Managed, ReadError>,
    ) -> Result<(), Failure> {
        let snapshots = &self.services.snapshots;
        let store = snapshots
            .store(backup)
            .await
            .map_err(|error| Failure::Transient(error.into()))??;
        self.list_into_status(backup, &store, status, SNAPSHOTS_MAX)
            .await?;
        // If the active snapshot is not in the store, an earlier attempt was interrupted.
        let interrupted = status
            .active
            .take()
            .filter(|active| !lists_snapshot(status, &active.name));
        if let Some(active) = &interrupted
            && matches!(store.record(&active.name).await, Ok(None))
        {
            // The metadata file of a snapshot is written last. Without it, the other files are left
            // over from the interrupted attempt, and can be deleted.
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
        let replacement_cause =
            needs_replacement(backup, status).then_some(SnapshotCause::Schedule);
        let due_cause = due(backup, now)
            .or(interrupted.map(|active| active.cause))
            .or(replacement_cause);
        let (cause, reason_without_etcd) = match due_cause {
            Some(cause) => (cause, reason::SNAPSHOT_FAILED),
            None if self.is_first_due(backup, &store, status, &cluster).await? => {
                (SnapshotCause::Schedule, reason::AWAITING_ETCD)
            }
            None => return Ok(()),
        };
        if self.operations.all().iter().any(|operation| {
            operation.spec.cluster_ref.name == cluster.name && is_restoring(operation)
        }) {
            return Err(Problem::new(
                OPERATION_IN_PROGRESS,
                "no snapshot is taken while etcd is being restored",
            )
            .into());
        }
        let source = self
            .services
            .machines
            .snapshot_source(&cluster)
            .await
            .map_err(|error| {
                let why = format!("no healthy member of etcd responds: {}", error.message());
                Problem::new(reason_without_etcd, why)
            })?;

        let active = ActiveSnapshot {
            name: unused_name(backup, status, now),
            started_at: Some(Time(now)),
            machine: source.machine.metadata.name.clone(),
            cause,
        };
        let with_active = TalosEtcdBackupStatus {
            active: Some(active.clone()),
            ..status.clone()
        };
        let written = status::put(&snapshots.api, backup, with_active).await?;
        status::publish(&self.events, &*backup, &written).await;
        *backup = written;
        let take = |store| Box::pin(self.take(backup, &cluster, (&source, store), &active));
        let taken = store.upload(take).await;
        self.services
            .machines
            .still_leads()
            .map_err(|error| Failure::Transient(anyhow::anyhow!(error.message())))?;
        let taken = match taken {
            Ok(taken) => taken,
            Err(error) => {
                // Delete the partial files. If that fails too, the snapshot stays active in the
                // status, so that the next attempt deletes them.
                status.active = store.delete(&active.name).await.is_err().then_some(active);
                return Err(Problem {
                    has_read_etcd: true,
                    ..Problem::new(reason::SNAPSHOT_FAILED, format!("{error:#}"))
                }
                .into());
            }
        };
        status.last_schedule_time = Some(Time(now));
        status.last_successful_time = Some(Time(clock::now()));
        status.snapshots.insert(0, taken.clone());
        status.snapshots.truncate(SNAPSHOTS_MAX);
        if backup.spec.retention.is_some() {
            self.delete_expired(backup, &store, status, &taken).await?;
        }
        Ok(())
    }

    /// Whether the backup takes its first snapshot without waiting for the schedule
    /// [first-snapshot-at-once].
    async fn is_first_due(
        &self,
        backup: &TalosEtcdBackup,
        store: &Destination,
        status: &TalosEtcdBackupStatus,
        cluster: &Managed,
    ) -> Result<bool, Problem> {
        if !lacks_first_snapshot(backup, status) {
            return Ok(false);
        }
        let files = store
            .list(|_| true, &[], usize::MAX)
            .await
            .map_err(|error| self.store_problem(backup, &error))?;
        Ok(!may_have_snapshot_of(cluster.bundle.cluster_id(), &files))
    }

    /// Deletes the snapshots that the retention no longer keeps, now that `newest` was taken.
    async fn delete_expired(
        &self,
        backup: &TalosEtcdBackup,
        store: &Destination,
        status: &mut TalosEtcdBackupStatus,
        newest: &Snapshot,
    ) -> Result<(), Problem> {
        let files = self
            .list_into_status(backup, store, status, usize::MAX)
            .await?;
        for file in expired(backup, &files, newest) {
            let failed = |error| {
                Problem::new(
                    reason::RETENTION_FAILED,
                    format!("snapshot {} could not be deleted: {error}", file.name),
                )
            };
            store.delete(&file.name).await.map_err(failed)?;
            status
                .snapshots
                .retain(|snapshot| snapshot.name != file.name);
        }
        Ok(())
    }

    /// Lists at most `limit` of the backup's snapshots in the store, and notes them in `status`.
    async fn list_into_status(
        &self,
        backup: &TalosEtcdBackup,
        store: &Destination,
        status: &mut TalosEtcdBackupStatus,
        limit: usize,
    ) -> Result<Vec<File>, Problem> {
        let name = backup.name_any();
        let files = store
            .list(|file| is_taken_by(file, &name), &status.snapshots, limit)
            .await
            .map_err(|error| self.store_problem(backup, &error))?;
        // Another cluster may write to the same folder. The cluster ID tells its snapshots apart.
        let cluster = self.services.clusters.named(&backup.spec.cluster_ref.name);
        let cluster_id = cluster.and_then(|cluster| cluster.status.as_ref()?.cluster_id.clone());
        let listing = Listing {
            location: &ichor_crds::text::bounded(store.location(), 1024),
            files: &files,
            cluster_id: cluster_id.as_deref(),
        };
        apply_listing(status, backup, listing, clock::now());
        Ok(files)
    }

    /// Describes an error of the store. If the store is unreachable and the NetworkPolicy does not
    /// allow its port, the problem names that as the cause.
    fn store_problem(&self, backup: &TalosEtcdBackup, error: &StoreError) -> Problem {
        let url = backup
            .spec
            .destination
            .s3
            .as_ref()
            .and_then(|s3| reqwest::Url::parse(&s3.endpoint).ok());
        match url.and_then(|url| url.port_or_known_default()) {
            Some(port)
                if error.is_unreachable
                    && !self.egress_ports.is_empty()
                    && !self.egress_ports.contains(&port) =>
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

/// Whether the status says that a snapshot is in progress.
fn has_active_snapshot(backup: &TalosEtcdBackup) -> bool {
    backup
        .status
        .as_ref()
        .is_some_and(|status| status.active.is_some())
}

fn lists_snapshot(status: &TalosEtcdBackupStatus, name: &str) -> bool {
    status
        .snapshots
        .iter()
        .any(|snapshot| snapshot.name == name)
}

/// Returns a name for a new snapshot. A name contains the time in whole seconds. If the name for
/// `now` is in use, a later second is chosen, so that no snapshot is overwritten.
fn unused_name(
    backup: &TalosEtcdBackup,
    status: &TalosEtcdBackupStatus,
    now: jiff::Timestamp,
) -> String {
    let mut candidates =
        (0..).map(|seconds| backup::name(backup, now + jiff::SignedDuration::from_secs(seconds)));
    candidates
        .find(|name| !lists_snapshot(status, name))
        .unwrap_or_default()
}

impl Reported for TalosEtcdBackup {
    fn conditions(status: &mut TalosEtcdBackupStatus) -> &mut Vec<Condition> {
        &mut status.conditions
    }

    fn notices(old: Option<&TalosEtcdBackupStatus>, new: &Self) -> Vec<Notice> {
        new.status
            .as_ref()
            .map_or_default(|new| backup::notices(old, new))
    }
}
