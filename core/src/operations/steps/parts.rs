//! The steps of a restore, those for Cilium, and those of a rotation.

use ichor_crds::ClusterCa::{self, Kubernetes, Talos};
use ichor_crds::RotationPass::{self, Accept, Drop, Issue};

/// A step of a restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Restore {
    /// Check the snapshot, and that the control plane answers.
    Check,
    /// Wipe the data of etcd.
    Wipe,
    /// The same, for a machine that has data again.
    WipeAgain,
    /// Send the snapshot to the machine.
    Upload,
    /// Start etcd from it.
    Recover,
    /// Wait for Kubernetes, and tell an Ichor that runs in the cluster about the restore.
    Mark,
    /// Wait until the control plane votes in etcd.
    Join,
    /// Restart the kubelet, whose watches are ahead of the restored etcd.
    RestartKubelet,
    /// Replace the Pods of kube-proxy, the pod network and the cluster's DNS, for the same reason.
    RestartNetwork,
}

impl Restore {
    pub(super) const ALL: [Self; 9] = [
        Self::Check,
        Self::Wipe,
        Self::WipeAgain,
        Self::Upload,
        Self::Recover,
        Self::Mark,
        Self::Join,
        Self::RestartKubelet,
        Self::RestartNetwork,
    ];

    /// Why a controller does not restore its own cluster.
    pub const OWN_CLUSTER: &str = "Ichor runs in this cluster, so an operation would be lost with etcd. Restore it from your computer: ichor backup \
                                   restore --from URL";

    pub(super) fn id(self) -> &'static str {
        match self {
            Self::Check => "checking the snapshot",
            Self::Wipe => "wiping etcd",
            Self::WipeAgain => "checking that etcd is wiped",
            Self::Upload => "uploading the snapshot",
            Self::Recover => "restoring etcd",
            Self::Mark => "waiting for Kubernetes",
            Self::Join => "joining the restored etcd",
            Self::RestartKubelet => "restarting the kubelet",
            Self::RestartNetwork => "restarting the pod network",
        }
    }
}

/// A step for Cilium.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cilium {
    /// Create the Job of this attempt, unless it exists.
    Start,
    /// Wait for the Job. It is not created again if it is gone.
    Helm,
    /// Wait for the agents and the Nodes.
    Rollout,
}

impl Cilium {
    pub(super) const ALL: [Self; 3] = [Self::Start, Self::Helm, Self::Rollout];

    pub(super) fn id(self) -> &'static str {
        match self {
            Self::Start => "starting Helm",
            Self::Helm => "running Helm",
            Self::Rollout => "waiting for Cilium",
        }
    }
}

/// A step of the rotation of CAs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rotate {
    /// For the whole cluster: check the new CAs, and take over those that a control plane has already.
    Check,
    /// Give the machine the CAs of a pass, and reach it with the credentials of the next one.
    Pass(ClusterCa, RotationPass),
    /// For the whole cluster: wait until Pods get the new Kubernetes CA, and restart those of the network.
    RestartPods,
    /// For the whole cluster: record the end, and take a snapshot.
    Finish,
}

impl Rotate {
    pub(super) fn all() -> impl Iterator<Item = Self> {
        let passes = ClusterCa::ALL.map(|ca| RotationPass::ALL.map(|pass| Self::Pass(ca, pass)));
        [Self::Check, Self::RestartPods, Self::Finish]
            .into_iter()
            .chain(passes.concat())
    }

    pub(super) fn id(self) -> &'static str {
        match self {
            Self::Check => "checking the new CAs",
            Self::Pass(Talos, Accept) => "accepting the new Talos CA",
            Self::Pass(Talos, Issue) => "issuing from the new Talos CA",
            Self::Pass(Talos, Drop) => "dropping the old Talos CA",
            Self::Pass(Kubernetes, Accept) => "accepting the new Kubernetes CA",
            Self::Pass(Kubernetes, Issue) => "issuing from the new Kubernetes CA",
            Self::Pass(Kubernetes, Drop) => "dropping the old Kubernetes CA",
            Self::RestartPods => "restarting kube-proxy, the pod network and CoreDNS",
            Self::Finish => "finishing the rotation",
        }
    }
}
