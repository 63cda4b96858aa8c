//! The steps that operations are made of.
//!
//! Each step has one file with its data, its declaration, its reads and its decision. If the step
//! sends a call, the file also says how to recognise that the call has worked.
//!
//! A [`Task`] is a machine with its steps and its progress. [`decide`] reads the facts for the
//! current step through a [`Reader`], and returns an [`Action`]. Each action ends in a
//! [`Progress`], which the owner of the task stores.
//!
//! A rollout starts its next tasks only inside a maintenance window ([`window`]), and only while
//! the health checks of its cluster pass ([`check`]).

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
pub(super) mod verdict;
pub mod volumes;
pub mod window;

pub use crate::talos::halt::{Halt, Wait};
pub use crate::talos::limits::Limits;
pub use crate::talos::presence::Presence;
pub use action::{Action, Change, Drained, NodeDeletion, Pull, RestoreAction, Then};
pub(crate) use cilium::StartHelm;
pub use declaration::Lock;
pub(crate) use declaration::{Declaration, Purpose};
pub(super) use effect::has_finished_reboot;
pub use error::StepError;
pub(crate) use kubernetes::{ApplyManifests, CheckApis, Prepare, Update};
pub(crate) use machine::delivery;
pub(crate) use machine::{ADVICE_IF_MACHINE_STAYS_DOWN, ADVICE_IF_TALOS_HANGS, always_drains};
pub(crate) use reader::Proof;
pub use reader::{
    AddressProbe, ClusterReader, Components, Connection, Contact, Controllers, Credentials,
    EtcdData, EtcdHost, Keychain, Kubelet, LastSnapshot, NetworkWorkloads, NewCa, NewCas, Reader,
    Report, RestoreImpact, RestoreReader, SignsOfLife, Workload, WorkloadKind,
};
pub(crate) use restore::{CheckSnapshot, OWN_CLUSTER, UploadSnapshot, WipeEtcd};
pub(crate) use rotation::{CheckCas, FinishRotation, Pass, RestartPods};
pub(crate) use task::record;
pub(crate) use task::{PolicyReboot, Terms, UpgradeGoal};
pub use task::{Progress, State, Task};

use crate::MachineExt as _;
use crate::cluster::etcd::Etcd;
use crate::talos::calls::Method;
use ichor_crds::{MachineOperationStatus, TalosMachine};
use rules::{Rules, calling, plain};

/// A step for one machine. A step that affects the whole cluster runs on one control plane.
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

/// Reads the facts for the current step of a task, and returns the step's action. The caller must
/// first acquire the disruption lock if [`Task::lock`] requires it.
pub async fn decide<F: Proof>(
    task: &mut Task,
    reader: &dyn Reader<F>,
) -> Result<Action<F>, StepError> {
    let Some(step) = task.step().cloned() else {
        return Err(StepError::fail("the operation has no such step"));
    };
    let action = step.rules().decide(task, reader).await?;
    // Check the API servers only if the step itself would continue. The step's own refusal, such as
    // a missing etcd quorum, is more useful than a report that the API server of a dead machine
    // does not respond.
    if task.is_starting_outside_rollout() && !action.is_halt() {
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

    /// Returns the description of the step for users.
    pub fn label(&self) -> &'static str {
        self.declaration().label
    }

    /// Returns the effect that the step has on its machine.
    pub fn purpose(&self) -> Purpose {
        self.declaration().purpose
    }

    /// Whether the step applies to the machine.
    pub fn applies(&self, machine: &TalosMachine) -> bool {
        self.declaration().is_for_workers || machine.is_control_plane()
    }

    /// Whether the step sends a call that must be recorded first [at-most-once].
    pub(crate) fn has_call(&self) -> bool {
        !self.methods().is_empty()
    }

    /// Returns the Talos methods that the step may record and call.
    pub(crate) fn methods(&self) -> &'static [Method] {
        self.rules::<()>().methods()
    }

    /// Whether the call of this step was recorded, in this attempt or an earlier one.
    pub(crate) fn was_requested(&self, entry: &MachineOperationStatus) -> bool {
        rules::was_requested(self.methods(), entry)
    }

    /// Whether the step's recorded call has had its effect, so that a deleted operation can release
    /// its lock. `etcd` has the members as the other control planes list them.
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
    /// Returns whether the current step needs the disruption lock.
    pub fn lock(&self) -> Lock {
        self.step()
            .map_or(Lock::Unneeded, |step| step.rules::<()>().lock(self))
    }
}
