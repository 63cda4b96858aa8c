//! The guard against the deletion of all patches of a cluster at once [pruning-changes-nothing].

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The objects whose loss counts as a pruning, and whether they are gone.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct PruneGuard {
    /// Objects that count: Git (from Flux or Argo CD), Applied (from kubectl apply) or All.
    pub scope: PruneScope,
    /// Time when Ichor found all of them deleted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pruned_at: Option<Time>,
}

/// The patches and storages that count as the folder of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum PruneScope {
    /// The objects that Flux or Argo CD owns.
    Git,
    /// The objects that come from an applied file. A patch from "ichor config patch" is not among them.
    Applied,
    /// All objects, whatever their origin.
    All,
}
