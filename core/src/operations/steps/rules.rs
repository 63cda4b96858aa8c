//! The two forms of a step, and the path that all steps take: read, then decide once.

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
    /// All that the step reads. `F` is the proof of a reading, and holds its connection.
    type Facts<F: Proof>: Send;

    fn declaration(&self) -> Declaration;

    fn lock(&self, _task: &Task) -> Lock {
        Lock::Required
    }

    async fn read<F: Proof>(
        &self,
        task: &Task,
        reader: &dyn Reader<F>,
    ) -> Result<Self::Facts<F>, StepError>;

    fn decide<F: Proof>(&self, task: &Task, facts: Self::Facts<F>) -> Decision<F>;
}

/// A step with a call that is recorded first, and sent at most once [at-most-once]. After the record, only `read_effect` and `judge` run. They
/// have no connection on which they could send the call again.
#[async_trait]
pub(super) trait CallingStep: Sync {
    /// The methods that the step may call.
    const METHODS: &'static [Method];

    /// All that the step reads before its call. `F` is the proof of a reading, and holds the connection for the call [same-connection].
    type Facts<F: Proof>: Send;

    /// All that the step reads after the record of its call.
    type Evidence: Send;

    fn declaration(&self) -> Declaration;

    async fn read<F: Proof>(
        &self,
        task: &Task,
        reader: &dyn Reader<F>,
    ) -> Result<Self::Facts<F>, StepError>;

    fn decide<F: Proof>(&self, task: &Task, facts: Self::Facts<F>) -> Decision<F>;

    async fn read_effect<F: Proof>(
        &self,
        task: &Task,
        reader: &dyn Reader<F>,
    ) -> Result<Self::Evidence, StepError>;

    /// Decides whether the call has worked [verify-the-effect].
    fn judge<F>(&self, task: &Task, evidence: Self::Evidence) -> Result<Progress<F>, StepError>;

    /// Whether the machine is back on a new boot, healthy or not.
    fn has_booted(_evidence: &Self::Evidence) -> bool {
        false
    }

    /// Whether the call of a deleted operation has had its effect, so that its lock can be released [hold-lock-until-gone]. `etcd` is what the
    /// other control planes list.
    fn has_had_effect(entry: &MachineOperationStatus, presence: &Presence, etcd: &Etcd) -> bool;

    /// Whether the recorded call may be sent again without a person. Only a call that does no harm the second time may allow this.
    fn may_repeat(&self, _task: &Task) -> bool {
        false
    }

    /// Whether the call is recorded in this attempt.
    fn is_recorded(&self, task: &Task) -> bool {
        was_requested(Self::METHODS, &task.entry) && task.entry.recorded_at.is_some()
    }

    /// Makes this the current step, with the record of a call. The order is sent when the record is stored.
    fn record<F>(&self, task: &Task, order: Order<F>) -> Result<Progress<F>, StepError> {
        let id = self.declaration().id;
        let method = order.method();
        // The step would not recognise this record, and would send the call in every reconcile.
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

/// Whether the last call that was recorded, in this attempt or an earlier one, has one of these methods.
pub(super) fn was_requested(methods: &[Method], entry: &MachineOperationStatus) -> bool {
    let recorded = entry.recorded_request.as_deref();
    methods.iter().any(|method| recorded == Some(method.name()))
}

/// A step of either form.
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

pub(super) fn plain<F: Proof>(step: &impl PlainStep) -> Box<dyn Rules<F> + '_> {
    Box::new(Plain(step))
}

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

    /// It begins only after the last call has had its effect.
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
        if self.awaits_effect(task) {
            let evidence = self.0.read_effect(task, reader).await?;
            task.now = reader.now();
            let may_take_pods = S::has_booted(&evidence) && task.entry.cordoned == Some(true);
            let progress = self.0.judge(task, evidence)?;
            return Ok(
                if may_take_pods && matches!(progress.state, State::Watching) {
                    Action::UncordonLast(Box::new(progress))
                } else {
                    progress.into()
                },
            );
        }
        let facts = self.0.read(task, reader).await?;
        task.now = reader.now();
        self.0.decide(task, facts)
    }
}
