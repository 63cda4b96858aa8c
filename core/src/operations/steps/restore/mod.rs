//! The steps that restore etcd from a snapshot.
//!
//! They read only through a [`RestoreReader`], which needs no API server. So the command line can
//! run them as well as the controller.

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
const DATA_NOT_LISTABLE: &str =
    "the data folder of etcd cannot be listed; talosctl list /var/lib/etcd says why";
const HAS_DATA_AGAIN: &str = "the machine has data of etcd again. A control plane that is not part of the restore may still run: switch it off, \
                        make sure that the store has the snapshot, delete this restore, and start another";

/// Returns the reader for a restore. Fails if this process runs in the cluster to restore, because
/// its operation would be lost with etcd.
async fn restore_reader<F>(reader: &dyn Reader<F>) -> Result<&dyn RestoreReader<F>, StepError> {
    let reader = reader.restore();
    if reader.is_own_cluster().await? {
        return Err(StepError::fail(OWN_CLUSTER));
    }
    Ok(reader)
}

/// Returns the error for a control plane that cannot be read.
fn read_error(task: &Task, failure: ReadFailure) -> StepError {
    if failure.cause == Cause::Maintenance {
        let text = format!(
            "{} is in maintenance mode, and must get its configuration first",
            task.machine.label()
        );
        return StepError::wait(NOT_READY, text);
    }
    failure.into()
}

/// Calls `decide` if the machine's etcd has no data, and so can start from the snapshot. In any
/// other state, the step waits, fails or is skipped.
fn decide_if_etcd_is_blank<F>(
    task: &Task,
    contact: Contact<(EtcdHost, F)>,
    decide: impl FnOnce(EtcdHost, F) -> Decision<F>,
) -> Decision<F> {
    let (host, fresh) = match contact {
        Contact::Made(reading) => reading,
        Contact::Failed(failure) => return Err(read_error(task, failure)),
    };
    let progress = match host.etcd {
        EtcdData::Blank => return decide(host, fresh),
        // An earlier attempt has sent the Bootstrap, and etcd has started after that attempt gave
        // up.
        EtcdData::Voting if Step::RecoverEtcd.was_requested(&task.entry) => {
            task.continue_after(Step::RecoverEtcd.id(), None)
        }
        EtcdData::Voting | EtcdData::NotVoting => fail(task, HAS_DATA_AGAIN),
        EtcdData::Starting => wait_or_fail(task, "the machine is starting"),
        EtcdData::Unlisted => wait_or_fail(task, DATA_NOT_LISTABLE),
        EtcdData::Worker => fail(task, IS_WORKER),
    };
    Ok(progress.into())
}

/// Fails the step, with the name of the machine before the reason.
fn fail<F>(task: &Task, why: &str) -> Progress<F> {
    let why = format!("{}: {why}", task.machine.label());
    task.in_progress(State::Halted(Halt::Fail(why)))
}

/// Reports `why` the step waits, and fails when the time limit is reached [every-wait-ends].
fn wait_or_fail<F>(task: &Task, why: &str) -> Progress<F> {
    // Allow twice the usual time, because `task.waited` includes the task's earlier steps.
    let limit = task.limits.overdue * 2;
    if task.waited < limit {
        return task.watching(why);
    }
    let label = task.step().map_or("the step", Step::label);
    fail(
        task,
        &format!("{label} has not ended within {}: {why}", in_words(limit)),
    )
}
