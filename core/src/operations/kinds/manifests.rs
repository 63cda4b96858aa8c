//! Plans the update of the objects from the bootstrap manifests.

use super::{Cluster, Planner, rollout};
use crate::procedure::{Step, Terms};
use ichor_crds::{ApplyManifests, MachineOperationStatus, TalosMachine};

impl Planner for ApplyManifests {
    fn refusal(&self, cluster: &Cluster<'_>) -> Option<String> {
        let text =
            "the cluster has no approved control plane, from which the manifests could be read";
        self.batches(cluster).is_empty().then(|| text.to_owned())
    }

    fn batches<'a>(&self, cluster: &Cluster<'a>) -> Vec<Vec<&'a TalosMachine>> {
        rollout::one_control_plane(cluster)
    }

    fn steps(&self) -> Vec<Step> {
        vec![Step::ApplyManifests]
    }

    fn terms(&self) -> Terms {
        Terms {
            prune: self.prune.clone(),
            ..Terms::default()
        }
    }

    fn result(&self, machines: &[MachineOperationStatus], _: Option<&str>) -> String {
        let changed = machines.iter().find_map(|it| it.message.clone());
        changed.unwrap_or_else(|| "no object had to change".to_owned())
    }
}
