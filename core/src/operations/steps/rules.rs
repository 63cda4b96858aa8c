//! The traits that steps implement, and the flow that all steps share: read, then decide once.
//!
//! A step is either a `PlainStep`, whose work may be repeated, or a `CallingStep`, which sends a
//! Talos call at most once. `Rules` gives both kinds the same interface.

use super::action::{Action, Decision};
use super::declaration::{Declaration, Lock};
use super::error::StepError;
use super::reader::{Proof, Reader};
use super::task::{Progress, State, Task};
use crate::cluster::etcd::Etcd;
use crate::talos::calls::{Method, Order};
use crate::talos::presence::Presence;
use async_trait::async_trait;
use ichor_crds::MachineOperationStatus;

/// A step whose work may be repeated. It cannot record a call.
#[async_trait]
pub(super) trait PlainStep: Sync {
    /// Everything that the step reads. `F` is the proof that the machine was just read, and holds
    /// the connection to the machine.
    type Facts<F: Proof>: Send;

    /// Returns the properties of the step.
    fn declaration(&self) -> Declaration;

    /// Returns whether the step needs the disruption lock.
    fn lock(&self, _task: &Task) -> Lock {
        Lock::Required
    }

    /// Reads the facts for `decide`.
    async fn read<F: Proof>(
        &self,
        task: &Task,
        reader: &dyn Reader<F>,
    ) -> Result<Self::Facts<F>, StepError>;

    /// Chooses the action from the facts, without any further read.
    fn decide<F: Proof>(&self, task: &Task, facts: Self::Facts<F>) -> Decision<F>;
}

/// A step with a Talos call that is recorded first, and sent at most once [at-most-once].
///
/// `read` and `decide` run until the call is recorded. Afterwards, only `read_effect` and `judge`
/// run. `judge` receives no connection, so it cannot send the call again.
#[async_trait]
pub(super) trait CallingStep: Sync {
    /// The methods that the step may call.
    const METHODS: &'static [Method];

    /// Everything that the step reads before its call. `F` is the proof that the machine was just
    /// read, and holds the connection for the call [same-connection].
    type Facts<F: Proof>: Send;

    /// Everything that the step reads after its call was recorded.
    type Evidence: Send;

    /// Returns the properties of the step.
    fn declaration(&self) -> Declaration;

    /// Reads the facts for `decide`.
    async fn read<F: Proof>(
        &self,
        task: &Task,
        reader: &dyn Reader<F>,
    ) -> Result<Self::Facts<F>, StepError>;

    /// Chooses the action from the facts. To send the call, return the progress from `record`.
    fn decide<F: Proof>(&self, task: &Task, facts: Self::Facts<F>) -> Decision<F>;

    /// Reads the evidence for `judge`.
    async fn read_effect<F: Proof>(
        &self,
        task: &Task,
        reader: &dyn Reader<F>,
    ) -> Result<Self::Evidence, StepError>;

    /// Decides whether the call has worked [verify-the-effect].
    fn judge<F>(&self, task: &Task, evidence: Self::Evidence) -> Result<Progress<F>, StepError>;

    /// Whether the machine is back on a new boot, healthy or not.
    fn is_on_new_boot(_evidence: &Self::Evidence) -> bool {
        false
    }

    /// Whether the recorded call has had its effect, so that a deleted operation can release its
    /// lock [hold-lock-until-gone]. `etcd` has the members as the other control planes list them.
    fn has_had_effect(entry: &MachineOperationStatus, presence: &Presence, etcd: &Etcd) -> bool;

    /// Whether Ichor may send the recorded call again by itself. Return true only for a call that
    /// does no harm the second time.
    fn may_repeat(&self, _task: &Task) -> bool {
        false
    }

    /// Whether the call is recorded in this attempt.
    fn is_recorded(&self, task: &Task) -> bool {
        was_requested(Self::METHODS, &task.entry) && task.entry.recorded_at.is_some()
    }

    /// Returns the progress that makes this step the current one and records its call. The runner
    /// sends `order` only after it has stored that progress.
    fn record<F>(&self, task: &Task, order: Order<F>) -> Result<Progress<F>, StepError> {
        let id = self.declaration().id;
        let method = order.method();
        // `is_recorded` only recognises the declared methods. With any other method, the step would
        // send the call again in every reconcile.
        if !Self::METHODS.contains(&method) {
            return Err(StepError::fail(format!(
                "the step \"{id}\" does not declare the call {}, so it was not sent. This is a bug in Ichor",
                method.name()
            )));
        }
        if self.is_recorded(task) && !self.may_repeat(task) {
            return Err(StepError::fail(format!(
                "the step \"{id}\" has recorded its call already, so it was not sent again. This is a bug in Ichor"
            )));
        }
        Ok(task.with_record(id, order))
    }
}

/// Whether the last recorded call, of this attempt or an earlier one, used one of `methods`.
pub(super) fn was_requested(methods: &[Method], entry: &MachineOperationStatus) -> bool {
    let recorded = entry.recorded_request.as_deref();
    methods.iter().any(|method| recorded == Some(method.name()))
}

/// The common interface of a `PlainStep` and a `CallingStep`. Unlike those traits, it can be used
/// as a trait object.
#[async_trait]
pub(super) trait Rules<F>: Send + Sync {
    fn declaration(&self) -> Declaration;
    fn methods(&self) -> &'static [Method];
    fn lock(&self, task: &Task) -> Lock;
    fn has_had_effect(
        &self,
        entry: &MachineOperationStatus,
        presence: &Presence,
        etcd: &Etcd,
    ) -> bool;
    async fn decide(&self, task: &mut Task, reader: &dyn Reader<F>) -> Decision<F>;
}

/// Wraps a `PlainStep` as `Rules`.
pub(super) fn plain<F: Proof>(step: &impl PlainStep) -> Box<dyn Rules<F> + '_> {
    Box::new(Plain(step))
}

/// Wraps a `CallingStep` as `Rules`.
pub(super) fn calling<F: Proof>(step: &impl CallingStep) -> Box<dyn Rules<F> + '_> {
    Box::new(Calling(step))
}

struct Plain<'a, S>(&'a S);

#[async_trait]
impl<S: PlainStep, F: Proof> Rules<F> for Plain<'_, S> {
    fn declaration(&self) -> Declaration {
        self.0.declaration()
    }

    fn methods(&self) -> &'static [Method] {
        &[]
    }

    fn lock(&self, task: &Task) -> Lock {
        self.0.lock(task)
    }

    /// Always true, because a plain step begins only after the previous step's call has had its
    /// effect.
    fn has_had_effect(&self, _: &MachineOperationStatus, _: &Presence, _: &Etcd) -> bool {
        true
    }

    async fn decide(&self, task: &mut Task, reader: &dyn Reader<F>) -> Decision<F> {
        let facts = self.0.read(task, reader).await?;
        task.now = reader.now();
        self.0.decide(task, facts)
    }
}

struct Calling<'a, S>(&'a S);

impl<S: CallingStep> Calling<'_, S> {
    /// Whether the call is recorded and may not be repeated, so that the step only watches for its
    /// effect.
    fn awaits_effect(&self, task: &Task) -> bool {
        self.0.is_recorded(task) && !self.0.may_repeat(task)
    }
}

#[async_trait]
impl<S: CallingStep, F: Proof> Rules<F> for Calling<'_, S> {
    fn declaration(&self) -> Declaration {
        self.0.declaration()
    }

    fn methods(&self) -> &'static [Method] {
        S::METHODS
    }

    fn lock(&self, task: &Task) -> Lock {
        if self.awaits_effect(task) {
            Lock::Kept
        } else {
            Lock::Required
        }
    }

    fn has_had_effect(
        &self,
        entry: &MachineOperationStatus,
        presence: &Presence,
        etcd: &Etcd,
    ) -> bool {
        S::has_had_effect(entry, presence, etcd)
    }

    async fn decide(&self, task: &mut Task, reader: &dyn Reader<F>) -> Decision<F> {
        if !self.awaits_effect(task) {
            let facts = self.0.read(task, reader).await?;
            task.now = reader.now();
            // The time in which a call may be repeated can end during the read.
            if !self.awaits_effect(task) {
                return self.0.decide(task, facts);
            }
        }
        let evidence = self.0.read_effect(task, reader).await?;
        task.now = reader.now();
        // A machine that has booted but is not healthy yet normally stays cordoned. The runner
        // uncordons it early only if no other Node can run Pods.
        let may_take_pods = S::is_on_new_boot(&evidence) && task.entry.cordoned == Some(true);
        let progress = self.0.judge(task, evidence)?;
        if may_take_pods && matches!(progress.state, State::Watching) {
            return Ok(Action::UncordonLast(Box::new(progress)));
        }
        Ok(progress.into())
    }
}
