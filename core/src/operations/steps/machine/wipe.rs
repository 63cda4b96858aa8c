//! What the steps of a wipe share. Their machine may be wiped already, and its volumes may have changed since the first check.

use super::members::leaves_by_itself;
use crate::cluster::etcd::Etcd;
use crate::cluster::volumes::{Fate, Impact, UNKNOWN, Wipe, unconfirmed};
use crate::operations::steps::action::Decision;
use crate::operations::steps::error::{Read, StepError};
use crate::operations::steps::reader::{ClusterReader, Connection, Contact, Report};
use crate::operations::steps::task::Task;
use crate::operations::steps::{Step, volumes};
use crate::talos::calls::{Cause, EtcdAnswer};
use crate::talos::membership::node_of;
use ichor_crds::NodeAddress;
use std::slice::from_ref;

/// Where the machine of a task is.
pub(super) enum Whereabouts<'a, F> {
    /// It runs with its configuration.
    Running(Box<dyn Connection<F> + 'a>),
    /// It is in maintenance mode, so it runs no Pods and has no configuration, as after a wipe [maintenance-is-wiped].
    Wiped,
    /// It is not at its address, but in maintenance mode at this one.
    Moved(NodeAddress),
}

/// Looks for the machine. Unless the task wipes it, it must run.
pub(super) async fn find<'a, F>(
    task: &Task,
    reader: &'a dyn ClusterReader<F>,
) -> Result<Whereabouts<'a, F>, StepError> {
    let failure = match reader.connect(task).await? {
        Contact::Made(connection) => return Ok(Whereabouts::Running(connection)),
        Contact::Failed(failure) => failure,
    };
    if task.wipes() && failure.cause == Cause::Maintenance {
        return Ok(Whereabouts::Wiped);
    }
    let is_away = matches!(failure.cause, Cause::Unreachable | Cause::NotReady);
    if task.wipes()
        && is_away
        && let Some(address) = reader.moved(task).await
    {
        return Ok(Whereabouts::Moved(address));
    }
    Err(failure.into())
}

/// Whether a control plane boots while etcd runs nowhere, as the first one of a cluster does. No Kubernetes API could drain it. Only `force`
/// wipes such a machine.
pub(super) fn lacks_cluster(report: &Report, etcd: Option<&Etcd>) -> bool {
    let is_silent =
        etcd.is_some_and(|etcd| etcd.answer == EtcdAnswer::Silent && etcd.members.is_empty());
    is_silent && report.is_at("booting")
}

/// Whether a control plane leaves etcd in its reset. If its own attempt has failed, it may fail in the same way again.
pub(super) fn leaves_in_reset(task: &Task, etcd: &Etcd) -> bool {
    leaves_by_itself(etcd) && !Step::Reset.was_requested(&task.entry)
}

/// The second check of the volumes, before a call that cannot be taken back. Replicas may have failed since the first one.
pub(in crate::operations::steps) enum Recheck {
    /// The task has had no first check, because its machine has no Node or is gone, or because an earlier release has begun it.
    NotDue,
    /// What the wipe does now; `None` if Kubernetes does not say.
    Made(Option<Impact>),
}

impl Recheck {
    pub(super) async fn read<F>(task: &Task, reader: &dyn ClusterReader<F>) -> Self {
        match node_of(&task.machine).filter(|_| task.entry.volumes.is_some()) {
            Some(node) => Self::Made(reader.impact(&Wipe::of(&node, Fate::Abrupt)).await),
            None => Self::NotDue,
        }
    }

    /// Calls `decide` with the result in the entry of the task, unless a loss waits for its confirmation. The result is stored even if the
    /// machine could not be read, because Kubernetes may not answer at the next look.
    pub(super) fn guard<M, F>(
        self,
        task: &Task,
        machine: Read<M>,
        decide: impl FnOnce(&Task, M) -> Decision<F>,
    ) -> Decision<F> {
        let impact = match self {
            Self::NotDue => return decide(task, machine?),
            Self::Made(impact) => impact.map(|impact| with_confirmed(task, impact)),
        };
        let task = volumes::noted(task, impact.as_ref());
        if let Some(wait) = volumes::awaited_confirmation(&task) {
            return Ok(wait.into());
        }
        let decision = machine
            .map_err(StepError::from)
            .and_then(|machine| decide(&task, machine));
        decision.or_else(|error| Ok(task.halted(error.into_halt()?).into()))
    }
}

/// Adds the claims that the first check has found, and a person has confirmed. Only that check asks the machine about its volumes.
fn with_confirmed(task: &Task, mut impact: Impact) -> Impact {
    let earlier = task.entry.volumes.iter().flat_map(|check| &check.lost);
    let earlier = earlier.filter(|claim| *claim != UNKNOWN);
    let is_confirmed =
        |claim: &&String| unconfirmed(from_ref(*claim), &task.terms.confirmed_losses).is_empty();
    let doubts = task.entry.volumes.iter().flat_map(|check| &check.uncertain);
    let doubts = doubts.filter(|claim| is_confirmed(claim) && !impact.lost.contains(claim));
    impact.uncertain.extend(doubts.cloned());
    impact.lost.extend(earlier.filter(is_confirmed).cloned());
    for list in [&mut impact.lost, &mut impact.uncertain] {
        list.sort_unstable();
        list.dedup();
    }
    impact
}
