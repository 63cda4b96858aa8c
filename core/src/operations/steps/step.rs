//! The steps that the runner knows.

use super::{Cilium, Restore, Rotate};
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
    /// Wait for the confirmation of the claims that a wipe destroys, and let Longhorn move its replicas.
    Evacuate,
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
    /// Release the unused space in the database of the machine's member of etcd.
    Defragment,
    /// For the whole cluster: disarm the alarm NOSPACE of etcd, if there is room again.
    DisarmAlarms,
    /// A step of the rotation of CAs.
    Rotate(Rotate),
}

impl Step {
    /// Returns all steps.
    fn all() -> impl Iterator<Item = Self> {
        let plain = [
            Self::PullImage,
            Self::Evacuate,
            Self::Drain,
            Self::LeaveEtcd,
            Self::Install,
            Self::Reboot,
            Self::Verify,
            Self::PowerOff,
            Self::Reset,
            Self::Uncordon,
            Self::DeleteNode,
            Self::DeleteMachine,
            Self::Join,
            Self::Prepare,
            Self::CheckApis,
            Self::ApplyManifests,
        ];
        plain
            .into_iter()
            .chain(Component::ALL.map(Self::Update))
            .chain(Restore::ALL.map(Self::Restore))
            .chain(Cilium::ALL.map(Self::Cilium))
            .chain([Self::Defragment, Self::DisarmAlarms])
            .chain(Rotate::all().map(Self::Rotate))
    }

    /// Says what the step does, for people. Better words belong here, because the identifier cannot change.
    pub fn label(self) -> &'static str {
        self.id()
    }

    /// Returns the label for a stored identifier. A step of a newer release is shown as it is stored.
    pub fn label_of(id: &str) -> &str {
        Self::all()
            .find(|it| it.id() == id)
            .map_or(id, |it| it.label())
    }

    /// Returns the identifier in `status.machines[].step`, at which an operation continues after an upgrade of Ichor.
    pub fn id(self) -> &'static str {
        match self {
            Self::PullImage => "pulling the image",
            Self::Install => "installing",
            Self::Verify => "checking the version",
            Self::Evacuate => "checking the volumes",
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
            Self::Restore(step) => step.id(),
            Self::Cilium(step) => step.id(),
            Self::Defragment => "defragmenting etcd",
            Self::DisarmAlarms => "checking the alarms of etcd",
            Self::Rotate(step) => step.id(),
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
            Self::Defragment | Self::DisarmAlarms => reason::DEFRAGMENTING,
            Self::Rotate(_) => reason::ROTATING,
            Self::ApplyManifests => reason::APPLYING_MANIFESTS,
            Self::Evacuate => reason::EVACUATING,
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
            Self::Update(_) | Self::Rotate(Rotate::Pass(..)) => Some("ApplyConfiguration"),
            Self::Defragment => Some("EtcdDefragment"),
            Self::DisarmAlarms => Some("EtcdAlarmDisarm"),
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

#[cfg(test)]
mod tests {
    use super::*;

    /// Unfinished operations of users have these texts. A new step adds one, and none may change.
    #[test]
    fn the_identifiers_are_those_that_releases_have_stored() {
        let stored = "pulling the image, checking the volumes, draining, leaving etcd, installing, rebooting, checking the version, powering off, resetting, \
            uncordoning, deleting the Node, deleting the TalosMachine, joining etcd, checking and pulling images, looking for removed APIs, \
            applying the manifests, updating kube-apiserver, updating kube-controller-manager, updating kube-scheduler, updating kube-proxy, \
            updating the kubelet, checking the snapshot, wiping etcd, checking that etcd is wiped, uploading the snapshot, restoring etcd, \
            waiting for Kubernetes, joining the restored etcd, restarting the kubelet, restarting the pod network, starting Helm, running Helm, \
            waiting for Cilium, defragmenting etcd, checking the alarms of etcd, checking the new CAs, \
            restarting kube-proxy, the pod network and CoreDNS, finishing the rotation, accepting the new Talos CA, issuing from the new Talos CA, \
            dropping the old Talos CA, accepting the new Kubernetes CA, issuing from the new Kubernetes CA, dropping the old Kubernetes CA";
        let ids: Vec<_> = Step::all().map(Step::id).collect();
        assert_eq!(ids.join(", "), stored);
    }
}
