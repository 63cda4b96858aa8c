//! The steps that the runner knows.

use super::{Cilium, Restore};
use ichor_crds::conditions::{machine, operation as reason, reclaim};
use ichor_crds::{MachineOperationStatus, MachineRole, TalosMachine};
use ichor_machineconfig::Component;

/// The method that installs an image and then reboots the machine.
pub(super) const OLD_UPGRADE: &str = "Upgrade";

/// A step for one machine. A step for the whole cluster is made through one control plane.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Pull the installer image, so that a wrong one costs no drain.
    PullImage,
    /// Cordon the Node and evict its pods.
    Drain,
    /// Remove the machine from etcd through another member, unless it can leave by itself in its reset.
    LeaveEtcd,
    /// Install the image beside the running version.
    Install,
    /// Reboot the machine. With the older call, Talos installs the image in the same request.
    Reboot,
    /// Check that the machine runs the installed version.
    Verify,
    /// Switch the machine off.
    PowerOff,
    /// Wipe the machine, which returns in maintenance mode.
    Reset,
    /// Take back the cordon.
    Uncordon,
    /// Delete the Kubernetes Node.
    DeleteNode,
    /// Delete the TalosMachine.
    DeleteMachine,
    /// Wait until a new control plane votes in etcd, and is healthy.
    Join,
    /// Check that the machine can run a version of Kubernetes, and pull its images.
    Prepare,
    /// Change the image of a component of Kubernetes, and wait until it runs.
    Update(Component),
    /// For the whole cluster: look for APIs that are in use, and that the next version of Kubernetes removes.
    CheckApis,
    /// For the whole cluster: update the objects from the bootstrap manifests.
    ApplyManifests,
    /// A step of the restore of etcd.
    Restore(Restore),
    /// For the whole cluster: a step for Cilium.
    Cilium(Cilium),
}

impl Step {
    /// Returns the name in `status.machines[].step`.
    pub fn name(self) -> &'static str {
        match self {
            Self::PullImage => "pulling the image",
            Self::Install => "installing",
            Self::Verify => "checking the version",
            Self::Drain => "draining",
            Self::LeaveEtcd => "leaving etcd",
            Self::Reboot => "rebooting",
            Self::PowerOff => "powering off",
            Self::Reset => "resetting",
            Self::Uncordon => "uncordoning",
            Self::DeleteNode => "deleting the Node",
            Self::DeleteMachine => "deleting the TalosMachine",
            Self::Join => "joining etcd",
            Self::Prepare => "checking and pulling images",
            Self::Update(Component::ApiServer) => "updating kube-apiserver",
            Self::Update(Component::ControllerManager) => "updating kube-controller-manager",
            Self::Update(Component::Scheduler) => "updating kube-scheduler",
            Self::Update(Component::Proxy) => "updating kube-proxy",
            Self::Update(Component::Kubelet) => "updating the kubelet",
            Self::CheckApis => "looking for removed APIs",
            Self::ApplyManifests => "applying the manifests",
            Self::Restore(step) => step.name(),
            Self::Cilium(step) => step.name(),
        }
    }

    /// Returns the reason in the conditions while the step is in progress.
    pub fn reason(self) -> &'static str {
        match self {
            Self::PullImage
            | Self::Install
            | Self::Verify
            | Self::Prepare
            | Self::Update(_)
            | Self::Cilium(_)
            | Self::CheckApis => reason::UPGRADING,
            Self::Join => machine::JOINING,
            Self::Restore(_) => reason::RESTORING,
            Self::ApplyManifests => reason::APPLYING_MANIFESTS,
            Self::Drain => machine::DRAINING,
            Self::LeaveEtcd => reason::LEAVING_ETCD,
            Self::Reboot => machine::REBOOTING,
            Self::PowerOff => reason::POWERING_OFF,
            Self::Reset => reclaim::RESETTING,
            Self::Uncordon | Self::DeleteNode | Self::DeleteMachine => reason::CLEANING_UP,
        }
    }

    /// Returns the method of the Talos API that the step calls.
    pub(super) fn request(self) -> Option<&'static str> {
        match self {
            Self::LeaveEtcd => Some("EtcdRemoveMemberByID"),
            Self::Install => Some("LifecycleService.Upgrade"),
            Self::Reboot => Some("Reboot"),
            Self::PowerOff => Some("Shutdown"),
            Self::Reset | Self::Restore(Restore::Wipe | Restore::WipeAgain) => Some("Reset"),
            Self::Restore(Restore::Recover) => Some("Bootstrap"),
            Self::Update(_) => Some("ApplyConfiguration"),
            _ => None,
        }
    }

    /// Whether the step applies to the machine. A worker is no member of etcd.
    pub fn applies(self, machine: &TalosMachine) -> bool {
        self != Self::LeaveEtcd || machine.spec.role == Some(MachineRole::ControlPlane)
    }

    /// Whether the request of this step was recorded, in this attempt or an earlier one.
    pub(crate) fn was_requested(self, entry: &MachineOperationStatus) -> bool {
        let last = entry.recorded_request.as_deref();
        last.is_some()
            && (last == self.request() || (self == Self::Reboot && last == Some(OLD_UPGRADE)))
    }

    /// Whether the request of this step is recorded in this attempt, so it is never sent again.
    pub(super) fn is_recorded(self, entry: &MachineOperationStatus) -> bool {
        self.was_requested(entry) && entry.recorded_at.is_some()
    }
}
