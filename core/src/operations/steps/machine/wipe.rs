//! Helpers for the steps that wipe a machine.
//!
//! Each of these steps must expect that the machine is already wiped, and that its volumes have
//! changed since the step `Evacuate` checked them.

use super::members::leaves_by_itself;
use crate::cluster::etcd::{Etcd, Standing};
use crate::cluster::volumes::{Fate, Impact, UNKNOWN, Wipe, unconfirmed};
use crate::operations::steps::action::Decision;
use crate::operations::steps::error::{ReadResult, StepError};
use crate::operations::steps::reader::{ClusterReader, Connection, Contact, Report};
use crate::operations::steps::task::Task;
use crate::operations::steps::{Step, volumes};
use crate::talos::calls::{Cause, EtcdAnswer};
use crate::talos::membership::node_of;
use ichor_crds::NodeAddress;
use std::slice::from_ref;

/// Where the machine of a task is.
pub(super) enum Whereabouts<'a, F> {
    /// The machine runs with its configuration.
    Running(Box<dyn Connection<F> + 'a>),
    /// The machine is in maintenance mode. It runs no Pods and has no configuration, so it counts
    /// as wiped [maintenance-is-wiped].
    Wiped,
    /// The machine is in maintenance mode at this other address [follow-moved-machines].
    Moved(NodeAddress),
}

/// Connects to the machine, or finds it in maintenance mode.
///
/// Maintenance mode is an error unless the task wipes the machine.
pub(super) async fn locate_machine<'a, F>(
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
        && let Some(address) = reader.find_new_address(task).await
    {
        return Ok(Whereabouts::Moved(address));
    }
    Err(failure.into())
}

/// Whether the machine is a control plane that still waits for its etcd, in a cluster in which etcd runs
/// nowhere, as before the bootstrap. There is then no Kubernetes API to drain it. Only an operation with
/// `force` wipes such a machine.
pub(super) fn awaits_first_etcd(report: &Report, etcd: Option<&Etcd>) -> bool {
    etcd.is_some_and(|etcd| {
        let is_starting = report.is_at("booting") || etcd.standing == Standing::NeverRan;
        is_starting && etcd.answer == EtcdAnswer::Silent && etcd.members.is_empty()
    })
}

/// Whether the control plane can leave etcd by itself, in a graceful reset.
///
/// It gets only one try, because a graceful reset that has failed may fail in the same way again.
pub(super) fn leaves_in_reset(task: &Task, etcd: &Etcd) -> bool {
    leaves_by_itself(etcd) && !Step::Reset.was_requested(&task.entry)
}

/// The second check of the volumes, just before a call that cannot be undone [name-lost-claims].
///
/// Replicas on other machines may have failed since the first check, in the step `Evacuate`.
pub(in crate::operations::steps) enum VolumeRecheck {
    /// There was no first check to repeat, for example because the machine has no Node or is gone.
    NotDue,
    /// What the wipe would destroy now; `None` if the volumes cannot be listed.
    Made(Option<Impact>),
}

impl VolumeRecheck {
    pub(super) async fn read<F>(task: &Task, reader: &dyn ClusterReader<F>) -> Self {
        if task.entry.volumes.is_none() {
            return Self::NotDue;
        }
        match node_of(&task.machine) {
            Some(node) => Self::Made(reader.impact(&Wipe::of(&node, Fate::Abrupt)).await),
            None => Self::NotDue,
        }
    }

    /// Waits if the check has found a loss that the user has not confirmed. Otherwise, calls
    /// `decide` with a task whose entry has the result of the check.
    ///
    /// The result is stored even if the machine could not be read, because Kubernetes may not
    /// respond in the next reconcile.
    pub(super) fn decide_if_confirmed<M, F>(
        self,
        task: &Task,
        machine: ReadResult<M>,
        decide: impl FnOnce(&Task, M) -> Decision<F>,
    ) -> Decision<F> {
        let impact = match self {
            Self::NotDue => return decide(task, machine?),
            Self::Made(impact) => impact.map(|impact| with_confirmed_losses(task, impact)),
        };
        let task = volumes::with_impact(task, impact.as_ref());
        if let Some(wait) = volumes::wait_for_confirmation(&task) {
            return Ok(wait.into());
        }
        machine
            .map_err(StepError::from)
            .and_then(|machine| decide(&task, machine))
            .or_else(|error| Ok(task.halted(error.into_halt()?).into()))
    }
}

/// Adds to `impact` the PVCs that the first check has found, and that the user has confirmed. The
/// second check can miss them, because only the first check asks the machine about its volumes.
fn with_confirmed_losses(task: &Task, mut impact: Impact) -> Impact {
    let is_confirmed =
        |claim: &String| unconfirmed(from_ref(claim), &task.terms.confirmed_losses).is_empty();
    if let Some(first_check) = &task.entry.volumes {
        for claim in &first_check.uncertain {
            if is_confirmed(claim) && !impact.lost.contains(claim) {
                impact.uncertain.push(claim.clone());
            }
        }
        for claim in &first_check.lost {
            if claim != UNKNOWN && is_confirmed(claim) {
                impact.lost.push(claim.clone());
            }
        }
    }
    for list in [&mut impact.lost, &mut impact.uncertain] {
        list.sort_unstable();
        list.dedup();
    }
    impact
}
