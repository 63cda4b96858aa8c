//! What operations have to do with backups: the snapshot before an upgrade, and the steps of a restore.

use super::context::{Context, purpose};
use crate::access::{Fresh, ReadError};
use crate::runtime::fence::Fence;
use ichor_core::Next;
use ichor_core::backup::{Before, before};
use ichor_core::operations::{Halt, Report, Snapshot, halted};
use ichor_core::procedure::restore::needs_snapshot;
use ichor_core::procedure::{Job, Progress, Restore};
use ichor_crds::TalosOperation;
use std::time::Duration;

/// Returns what an upgrade does instead of starting its first machines, until it has a snapshot.
pub async fn snapshot_first(
    context: &Context,
    snapshot: &Snapshot,
) -> Result<Option<Report>, kube::Error> {
    let all = context.services.snapshots.backups.all();
    let backups: Vec<_> = all.iter().map(|it| &***it).collect();
    Ok(match before(&snapshot.operation, &backups, snapshot.now) {
        Before::Nothing => None,
        Before::Taken(name) => {
            let mut status = snapshot.status();
            status.snapshot = Some(name.to_owned());
            Some(Report {
                status: Some(status),
                next: Next::After(Duration::ZERO),
            })
        }
        Before::Request(backups, wait) => {
            for backup in backups {
                context.services.snapshots.request(backup, true).await?;
            }
            Some(halted(snapshot, Halt::Wait(wait), &context.settings))
        }
    })
}

/// Makes a step of a restore.
pub async fn restore(
    context: &Context,
    operation: &TalosOperation,
    (job, step): (&mut Job, Restore),
    lock: Option<&Fence>,
) -> anyhow::Result<Progress<Fresh>> {
    let (machines, snapshots) = (&context.services.machines, &context.services.snapshots);
    let cluster = match machines.visited(&operation.spec.cluster_ref.name).await {
        Ok(cluster) => cluster,
        Err(ReadError::Machine(failure)) => return Ok(job.halted(failure.into())),
        Err(ReadError::Transient(error)) => return Err(error),
    };
    if machines.runs_in(&cluster) {
        return Ok(job.halted(Halt::Fail(Restore::OWN_CLUSTER.to_owned())));
    }
    let copy = match operation
        .spec
        .etcd_restore
        .as_ref()
        .filter(|_| needs_snapshot(job))
    {
        Some(block) => match snapshots
            .copy(&purpose(operation).uid, block, &cluster)
            .await
        {
            Ok(copy) => Some(copy),
            Err(why) => return Ok(job.halted(Halt::Fail(why))),
        },
        None => None,
    };
    machines
        .restorer(&cluster, job, copy.as_ref(), lock)
        .await
        .step(job, step)
        .await
}
