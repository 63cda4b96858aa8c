//! Takes the snapshot before an upgrade.

use super::context::Context;
use ichor_core::Next;
use ichor_core::backup::{Before, before};
use ichor_core::operations::{Halt, OperationFacts, Report, halted};
use std::time::Duration;

/// Returns what an upgrade does instead of starting its first machines, until it has a snapshot.
pub async fn snapshot_first(
    context: &Context,
    snapshot: &OperationFacts,
) -> Result<Option<Report>, kube::Error> {
    let all = context.services.snapshots.backups.all();
    let backups: Vec<_> = all.iter().map(|it| &***it).collect();
    let mut absent = Vec::new();
    let decision = loop {
        match before(&snapshot.operation, &backups, &absent, snapshot.now) {
            Before::Taken(backup, name) if !context.services.snapshots.has(backup, name).await => {
                absent.push(name);
            }
            decision => break decision,
        }
    };
    Ok(match decision {
        Before::Nothing => None,
        Before::Taken(_, name) => {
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
