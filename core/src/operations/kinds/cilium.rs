//! Declares and plans the installation, the handover or the upgrade of Cilium.

use super::declaration::{Kind, SnapshotTime, Verb};
use super::{Cluster, Planner, rollout};
use crate::operations::steps::{StartHelm, Step};
use ichor_crds::{CiliumUpgrade, MachineOperationPhase, MachineOperationStatus, TalosMachine};

pub(super) const BLOCK: &str = "ciliumUpgrade";

pub(super) fn kind(block: &CiliumUpgrade) -> Kind<'_> {
    Kind {
        snapshot: SnapshotTime::First,
        version: Some(&block.version),
        ..Kind::rollout(BLOCK, Verb::Create)
    }
}

impl Planner for &CiliumUpgrade {
    fn refusal(&self, cluster: &Cluster<'_>) -> Option<String> {
        let text = "the cluster has no approved control plane, on which Helm could run";
        self.batches(cluster).is_empty().then(|| text.to_owned())
    }

    fn batches<'a>(&self, cluster: &Cluster<'a>) -> Vec<Vec<&'a TalosMachine>> {
        rollout::one_control_plane(cluster)
    }

    fn steps(&self) -> Vec<Step> {
        let version = self.version.clone();
        vec![
            Step::StartHelm(StartHelm { version }),
            Step::AwaitHelm,
            Step::AwaitCilium,
        ]
    }

    fn result(&self, machines: &[MachineOperationStatus], _: Option<&str>) -> String {
        if machines
            .iter()
            .any(|entry| entry.phase == MachineOperationPhase::Completed)
        {
            return format!(
                "Cilium {} has rolled out, and all Nodes are ready",
                self.version
            );
        }
        "the control plane has left the cluster before Cilium had rolled out; start another operation".to_owned()
    }
}
