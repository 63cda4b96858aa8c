//! The steps that restore etcd. They read only through a [`RestoreReader`], so the command line runs them as well.

mod check_snapshot;
mod join_restored;
mod mark_restore;
mod recover_etcd;
mod restart_kubelet;
mod restart_network;
#[cfg(test)]
mod tests;
mod upload_snapshot;
mod wipe_etcd;

pub use check_snapshot::CheckSnapshot;
pub(super) use join_restored::JoinRestored;
pub(super) use mark_restore::MarkRestore;
pub(super) use recover_etcd::RecoverEtcd;
pub(super) use restart_kubelet::RestartKubelet;
pub(super) use restart_network::RestartNetwork;
pub use upload_snapshot::UploadSnapshot;
pub use wipe_etcd::WipeEtcd;

use super::Step;
use super::action::Decision;
use super::error::StepError;
use super::reader::{Contact, EtcdData, EtcdHost, Reader, RestoreReader};
use super::task::{Progress, State, Task};
use crate::common::time::in_words;
use crate::talos::calls::{Cause, ReadFailure};
use crate::talos::halt::Halt;
use ichor_crds::conditions::reclaim::NOT_READY;

/// Why a controller does not restore its own cluster.
pub const OWN_CLUSTER: &str = "Ichor runs in this cluster, so an operation would be lost with etcd. Restore it from your computer: ichor backup \
                               restore --from URL";

const IS_WORKER: &str = "the machine is a worker, and has no etcd";
const UNLISTED: &str =
    "the data folder of etcd cannot be listed; talosctl list /var/lib/etcd says why";
const HAS_DATA: &str = "the machine has data of etcd again. A control plane that is not part of the restore may still run: switch it off, \
                        make sure that the store has the snapshot, delete this restore, and start another";

/// Returns the reads of a restore, unless this process would be lost with etcd.
async fn open<F>(reader: &dyn Reader<F>) -> Result<&dyn RestoreReader<F>, StepError> {
    let reader = reader.restore();
    if reader.is_own_cluster().await? {
        return Err(StepError::fail(OWN_CLUSTER));
    }
    Ok(reader)
}

/// Says why the restore waits for a control plane that cannot be read.
fn unreadable(task: &Task, failure: ReadFailure) -> StepError {
    if failure.cause == Cause::Maintenance {
        let text = format!(
            "{} is in maintenance mode, and must get its configuration first",
            task.machine.label()
        );
        return StepError::wait(NOT_READY, text);
    }
    failure.into()
}

/// Calls `decide` for a machine whose etcd can start from the snapshot.
fn when_blank<F>(
    task: &Task,
    contact: Contact<(EtcdHost, F)>,
    decide: impl FnOnce(EtcdHost, F) -> Decision<F>,
) -> Decision<F> {
    let (host, fresh) = match contact {
        Contact::Made(read) => read,
        Contact::Failed(failure) => return Err(unreadable(task, failure)),
    };
    let progress = match host.etcd {
        EtcdData::Blank => return decide(host, fresh),
        // The Bootstrap of an earlier attempt was carried out later than expected.
        EtcdData::Voting if Step::RecoverEtcd.was_requested(&task.entry) => {
            task.after(Step::RecoverEtcd.id(), None)
        }
        EtcdData::Voting | EtcdData::NotVoting => failed(task, HAS_DATA),
        EtcdData::Starting => awaited(task, "the machine is starting"),
        EtcdData::Unlisted => awaited(task, UNLISTED),
        EtcdData::Worker => failed(task, IS_WORKER),
    };
    Ok(progress.into())
}

fn failed<F>(task: &Task, why: &str) -> Progress<F> {
    let why = format!("{}: {why}", task.machine.label());
    task.in_progress(State::Halted(Halt::Fail(why)))
}

/// Waits, but not without end [every-wait-ends].
fn awaited<F>(task: &Task, why: &str) -> Progress<F> {
    // The time of the step includes that of the steps before it.
    let limit = task.limits.overdue * 2;
    if task.waited < limit {
        return task.watching(why);
    }
    let label = task.step().map_or("the step", Step::label);
    failed(
        task,
        &format!("{label} has not ended within {}: {why}", in_words(limit)),
    )
}
