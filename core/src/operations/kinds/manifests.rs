//! Declares and plans the update of the objects from the bootstrap manifests.

use super::declaration::{Class, Kind, Verb};
use super::{Cluster, Planner, rollout};
use crate::operations::steps::{self, Step};
use ichor_crds::{ApplyManifests, MachineOperationStatus, TalosMachine};

/// Declares the update. If it fails, a second operation may start, to apply the corrected
/// manifests.
pub(super) fn kind() -> Kind<'static> {
    Kind {
        passed_by: &[Class::Direct, Class::Restore],
        ..Kind::direct("applyManifests", Verb::Create)
    }
}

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
        let prune = Some(self.prune.clone());
        vec![
            Step::ApplyManifests(steps::ApplyManifests { prune }),
            Step::AwaitWorkloads,
        ]
    }

    fn result(&self, machines: &[MachineOperationStatus], _: Option<&str>) -> String {
        let changed = machines.iter().find_map(|entry| entry.message.clone());
        changed.unwrap_or_else(|| "no object had to change".to_owned())
    }
}
