//! The steps of operations. Each has one file with its data, its declaration, what it reads, its decision, and for a call what shows its effect.
//!
//! A [`Task`] is a machine with its steps and its progress. [`decide`] reads for the current step through a [`Reader`], and returns an
//! [`Action`]. Each action ends in a [`Progress`], which the owner of the task stores. A rollout starts its next tasks only inside a maintenance
//! window ([`window`]), and while the health checks of its cluster pass ([`check`]).

mod action;
mod baseline;
pub mod check;
mod cilium;
mod declaration;
mod effect;
mod error;
mod etcd;
mod kubernetes;
mod machine;
pub mod pull;
mod reader;
pub mod removed;
mod restore;
mod rotation;
mod rules;
pub mod storage;
mod task;
#[cfg(test)]
pub(crate) mod tests;
pub mod volumes;
pub mod window;

pub use crate::talos::halt::{Halt, Wait};
pub use crate::talos::limits::Limits;
pub use crate::talos::outcome::Outcome;
pub use crate::talos::presence::Presence;
pub use action::{Action, Change, Drained, NodeDeletion, Pull, RestoreAction, Then};
pub use cilium::StartHelm;
pub use declaration::{Declaration, Lock, Purpose};
pub(super) use effect::is_back;
pub use error::StepError;
pub use kubernetes::{ApplyManifests, CheckApis, Prepare, Update};
pub use machine::{IF_IT_HANGS, IF_IT_STAYS_DOWN, always_drains};
pub use reader::{
    Absence, ClusterReader, Components, Connection, Contact, Credentials, EtcdData, EtcdHost,
    Keychain, Kubelet, LastSnapshot, NewCa, NewCas, Pods, Proof, Reader, Report, RestoreImpact,
    RestoreReader, Sighting, Workload, WorkloadKind,
};
pub use restore::{CheckSnapshot, OWN_CLUSTER, UploadSnapshot, WipeEtcd};
pub use rotation::{CheckCas, FinishRotation, Pass, RestartPods};
pub(crate) use task::record;
pub use task::{Progress, Record, StagedConfiguration, State, Task, Terms, UpgradeGoal};

use crate::cluster::etcd::Etcd;
use crate::talos::calls::Method;
use ichor_crds::{MachineOperationStatus, MachineRole, TalosMachine};
use rules::{Rules, calling, plain};

/// A step for one machine. A step for the whole cluster is made through one control plane.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the file of each step describes it")]
pub enum Step {
    PullImage,
    Evacuate,
    Drain,
    LeaveEtcd,
    Install,
    Reboot,
    Verify,
    PowerOff,
    Reset,
    Uncordon,
    DeleteNode,
    DeleteMachine,
    Join,

    CheckApis(CheckApis),
    Prepare(Prepare),
    Update(Update),
    ApplyManifests(ApplyManifests),
    AwaitWorkloads,

    Defragment,
    DisarmAlarms,

    StartHelm(StartHelm),
    AwaitHelm,
    AwaitCilium,

    CheckSnapshot(CheckSnapshot),
    WipeEtcd(WipeEtcd),
    UploadSnapshot(UploadSnapshot),
    RecoverEtcd,
    MarkRestore,
    JoinRestored,
    RestartKubelet,
    RestartNetwork,

    CheckCas(CheckCas),
    Pass(Pass),
    RestartPods(RestartPods),
    FinishRotation(FinishRotation),
}

/// Reads what the current step of a task needs, and decides about it. The caller acquires the disruption lock first if [`Task::lock`] says so.
pub async fn decide<F: Proof>(
    task: &mut Task,
    reader: &dyn Reader<F>,
) -> Result<Action<F>, StepError> {
    let Some(step) = task.step().cloned() else {
        return Err(StepError::fail("the operation has no such step"));
    };
    let action = step.rules().decide(task, reader).await?;
    // A refusal, such as for the quorum, says more than the API server of a dead machine.
    if task.begins_alone() && !action.is_halt() {
        reader.cluster()?.require_api_servers(task).await?;
    }
    Ok(action)
}

impl Step {
    fn rules<F: Proof>(&self) -> Box<dyn Rules<F> + '_> {
        match self {
            Self::PullImage => plain(&machine::PullImage),
            Self::Evacuate => plain(&machine::Evacuate),
            Self::Drain => plain(&machine::DrainNode),
            Self::LeaveEtcd => calling(&machine::LeaveEtcd),
            Self::Install => calling(&machine::Install),
            Self::Reboot => calling(&machine::Reboot),
            Self::Verify => plain(&machine::Verify),
            Self::PowerOff => calling(&machine::PowerOff),
            Self::Reset => calling(&machine::Reset),
            Self::Uncordon => plain(&machine::Uncordon),
            Self::DeleteNode => plain(&machine::DeleteNode),
            Self::DeleteMachine => plain(&machine::DeleteMachine),
            Self::Join => plain(&machine::Join),
            Self::CheckApis(step) => plain(step),
            Self::Prepare(step) => plain(step),
            Self::Update(step) => calling(step),
            Self::ApplyManifests(step) => plain(step),
            Self::AwaitWorkloads => plain(&kubernetes::AwaitWorkloads),
            Self::Defragment => calling(&etcd::Defragment),
            Self::DisarmAlarms => calling(&etcd::DisarmAlarms),
            Self::StartHelm(step) => plain(step),
            Self::AwaitHelm => plain(&cilium::AwaitHelm),
            Self::AwaitCilium => plain(&cilium::AwaitCilium),
            Self::CheckSnapshot(step) => plain(step),
            Self::WipeEtcd(step) => calling(step),
            Self::UploadSnapshot(step) => plain(step),
            Self::RecoverEtcd => calling(&restore::RecoverEtcd),
            Self::MarkRestore => plain(&restore::MarkRestore),
            Self::JoinRestored => plain(&restore::JoinRestored),
            Self::RestartKubelet => plain(&restore::RestartKubelet),
            Self::RestartNetwork => plain(&restore::RestartNetwork),
            Self::CheckCas(step) => plain(step),
            Self::Pass(step) => calling(step),
            Self::RestartPods(step) => plain(step),
            Self::FinishRotation(step) => plain(step),
        }
    }

    /// Returns what the step declares about itself.
    pub fn declaration(&self) -> Declaration {
        self.rules::<()>().declaration()
    }

    /// Returns the identifier in `status.machines[].step`.
    pub fn id(&self) -> &'static str {
        self.declaration().id
    }

    /// Says what the step does, for people.
    pub fn label(&self) -> &'static str {
        self.declaration().label
    }

    /// Returns what the step means for its machine.
    pub fn purpose(&self) -> Purpose {
        self.declaration().purpose
    }

    /// Whether the step applies to the machine.
    pub fn applies(&self, machine: &TalosMachine) -> bool {
        self.declaration().is_for_workers || machine.spec.role == Some(MachineRole::ControlPlane)
    }

    /// Whether the step sends a call that is recorded first.
    pub(crate) fn has_call(&self) -> bool {
        !self.methods().is_empty()
    }

    /// Returns the methods that it may call in this way.
    pub(crate) fn methods(&self) -> &'static [Method] {
        self.rules::<()>().methods()
    }

    /// Whether the call of this step was recorded, in this attempt or an earlier one.
    pub(crate) fn was_requested(&self, entry: &MachineOperationStatus) -> bool {
        rules::was_requested(self.methods(), entry)
    }

    /// Whether the recorded call of a deleted operation has had its effect. `etcd` is what the other control planes list.
    pub(crate) fn has_had_effect(
        &self,
        entry: &MachineOperationStatus,
        presence: &Presence,
        etcd: &Etcd,
    ) -> bool {
        self.rules::<()>().has_had_effect(entry, presence, etcd)
    }
}

impl Task {
    /// Returns what the current step needs of the disruption lock.
    pub fn lock(&self) -> Lock {
        self.step()
            .map_or(Lock::Unneeded, |step| step.rules::<()>().lock(self))
    }
}
