//! The warnings of admission that a command also gives in its own plan. Kubernetes passes on only their texts, so both sides take them from here.

use ichor_crds::ABANDON;

/// A warning that the command line does not print twice.
#[derive(Clone, Copy, Debug)]
pub enum Planned {
    /// One of two control planes reboots.
    NoQuorum,
    /// A TalosCluster is abandoned.
    AbandonedCluster,
    /// A TalosMachine is abandoned.
    AbandonedMachine,
}

impl Planned {
    /// All of them.
    pub const ALL: [Self; 3] = [
        Self::NoQuorum,
        Self::AbandonedCluster,
        Self::AbandonedMachine,
    ];

    /// Returns the warning.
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
