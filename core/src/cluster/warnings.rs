//! The admission warnings that the command line also prints in its own plan.
//!
//! Kubernetes passes on only the text of a warning. The webhook and the command line both take the
//! texts from here, so that the command line can recognize a warning that it has already printed.

use ichor_crds::ABANDON;

/// An admission warning that the plan of a command already contains.
#[derive(Clone, Copy, Debug)]
pub enum PlanWarning {
    /// One of two control planes reboots.
    NoQuorum,
    /// A TalosCluster is abandoned.
    AbandonedCluster,
    /// A TalosMachine is abandoned.
    AbandonedMachine,
}

impl PlanWarning {
    /// Every variant.
    pub const ALL: [Self; 3] = [
        Self::NoQuorum,
        Self::AbandonedCluster,
        Self::AbandonedMachine,
    ];

    /// Returns the text of the warning.
    pub fn text(self) -> String {
        match self {
            Self::NoQuorum => "the cluster has two control planes, so etcd has no quorum and the Kubernetes API is down while one of them reboots".to_owned(),
            Self::AbandonedCluster => format!("{ABANDON}=true: after this cluster is deleted, its machines keep running unmanaged"),
            Self::AbandonedMachine => format!(
                "{ABANDON}=true: after this TalosMachine is deleted, the machine keeps running with its configuration and keys until ichor machine reclaim wipes it"
            ),
        }
    }
}
