//! Makes an upgrade wait for a recent etcd snapshot, and requests a snapshot if there is none.

use super::context::Context;
use ichor_core::Next;
use ichor_core::backup::{SnapshotNeed, snapshot_before_start};
use ichor_core::operations::{Halt, OperationFacts, Report, halted};
use std::time::Duration;

/// Holds an upgrade back until its status names a recent etcd snapshot, if the upgrade needs one.
///
/// Returns `None` if the upgrade may start on its first machines. If a suitable snapshot exists,
/// returns a report that records the snapshot's name in the status. Otherwise, requests a snapshot
/// and returns a report that makes the upgrade wait.
pub async fn await_snapshot(
    context: &Context,
    facts: &OperationFacts,
) -> Result<Option<Report>, kube::Error> {
    let stored = context.services.snapshots.backups.all();
    let backups: Vec<_> = stored.iter().map(|backup| backup.object()).collect();
    // The status of a backup may list a snapshot that has vanished from the store. Look up the
    // chosen snapshot in the store. If it is absent, decide again without it
    // [the-store-is-the-truth].
    let mut absent = Vec::new();
    let decision = loop {
        match snapshot_before_start(&facts.operation, &backups, &absent, facts.now) {
            SnapshotNeed::Taken(backup, name)
                if !context.services.snapshots.is_in_store(backup, name).await =>
            {
                absent.push(name);
            }
            decision => break decision,
        }
    };
    Ok(match decision {
        SnapshotNeed::Nothing => None,
        SnapshotNeed::Taken(_, name) => {
            let mut status = facts.status();
            status.snapshot = Some(name.to_owned());
            Some(Report {
                status: Some(status),
                next: Next::After(Duration::ZERO),
            })
        }
        SnapshotNeed::Request(backups, wait) => {
            for backup in backups {
                context
                    .services
                    .snapshots
                    .set_requested(backup, true)
                    .await?;
            }
            Some(halted(facts, Halt::Wait(wait), &context.settings))
        }
    })
}
